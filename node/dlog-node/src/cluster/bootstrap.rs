//! Forms a cluster: the listed nodes exchange their names and directory ids until each knows all
//! others. Only then each node syncs the set, whose hash is the cluster's id. From then on no node
//! waits for another one to start.

use crate::cluster::readiness::Readiness;
use anyhow::{Context, bail};
use dlog_core::{BootstrapMember, NodeId, text};
use dlog_node_runtime::base::errors::StartError;
use dlog_node_runtime::peer::pool;
use dlog_protocol::tls::TlsClient;
use dlog_protocol::v1::peer_client::PeerClient;
use dlog_protocol::v1::{self, BootstrapRequest, BootstrapResponse};
use dlog_replication::bootstrap::BootstrapSet;
use dlog_storage::{ClusterId, DirectoryId, Identity};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The interval between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// The timeout of one request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// What this node answers to others that form a cluster, before and after it is formed.
pub struct BootstrapState {
    name: String,
    directory: DirectoryId,
    list: BTreeMap<String, String>,
    list_hash: [u8; 32],
    formed: Mutex<Option<v1::BootstrapSet>>,
    tls: Option<TlsClient>,
}

impl BootstrapState {
    /// The state for this node's directory and its `--initial-cluster`.
    pub fn new(
        identity: &Identity,
        list: &BTreeMap<String, String>,
        tls: Option<TlsClient>,
    ) -> BootstrapState {
        let mut hasher = Sha256::new();
        for (name, address) in list {
            hasher.update(format!("{name}={address}\n"));
        }
        let formed = (identity.cluster != ClusterId::default()).then(|| to_wire(identity));
        BootstrapState {
            name: identity.name.clone(),
            directory: identity.directory,
            list: list.clone(),
            list_hash: hasher.finalize().into(),
            formed: Mutex::new(formed),
            tls,
        }
    }

    /// The answer to another node's call.
    pub fn answer(&self, _request: &BootstrapRequest) -> BootstrapResponse {
        BootstrapResponse {
            name: self.name.clone(),
            directory_id: self.directory.0.to_vec().into(),
            list_hash: self.list_hash.to_vec().into(),
            known_set: self.formed.lock().expect("no holder panics").clone(),
        }
    }

    /// Whether the answer comes from this node itself.
    pub fn is_own(&self, answer: &BootstrapResponse) -> bool {
        answer.directory_id[..] == self.directory.0[..]
    }

    /// Notes the set once it is synced.
    pub fn set_formed(&self, identity: &Identity) {
        *self.formed.lock().expect("no holder panics") = Some(to_wire(identity));
    }
}

/// The set of a formed cluster, as a message for others.
pub fn to_wire(identity: &Identity) -> v1::BootstrapSet {
    let members = (1u32..).zip(&identity.bootstrap).map(|(node_id, member)| v1::BootstrapMember {
        name: member.name.clone(),
        directory_id: member.directory.0.to_vec().into(),
        node_id,
    });
    v1::BootstrapSet { cluster_id: identity.cluster.0.to_vec().into(), members: members.collect() }
}

/// Asks all listed nodes until the set is known, and puts it into `identity`. The caller saves it.
///
/// # Errors
/// Two lists, two nodes with one name, or a set without this directory. The error says what to do.
pub async fn form(
    state: &Arc<BootstrapState>,
    identity: &mut Identity,
    readiness: &Readiness,
) -> anyhow::Result<()> {
    let named = |(name, address): (&String, &String)| format!("{name} ({address})");
    let others = || state.list.iter().filter(|(name, _)| **name != state.name);
    let mut silent: Vec<String> = others().map(named).collect();
    let mut errors = String::new();
    let mut heard: BTreeMap<String, DirectoryId> =
        BTreeMap::from([(state.name.clone(), state.directory)]);
    loop {
        if !silent.is_empty() {
            readiness
                .waits(format!("waiting for {} to form the cluster{errors}", silent.join(", ")));
        }
        errors.clear();
        silent.clear();
        for (name, address) in others() {
            match ask(state, address).await {
                Ok(answer) => match check_answer(state, name, address, &answer)? {
                    Verdict::Member(directory) => {
                        heard.insert(name.clone(), directory);
                    }
                    Verdict::Formed(members) => return adopt(identity, members),
                },
                Err(error) => {
                    tracing::debug!(%name, %address, error, "no bootstrap answer yet");
                    silent.push(named((name, address)));
                    errors += &format!("; {name}: {error}");
                }
            }
        }
        // Require answers from all nodes in the same round, so that a node that was wiped meanwhile
        // isn't in the set.
        if silent.is_empty() && heard.len() == state.list.len().max(1) {
            return adopt(identity, heard.into_iter().collect());
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

enum Verdict {
    Member(DirectoryId),
    Formed(Vec<(String, DirectoryId)>),
}

/// Asks the node at an address for its identity.
///
/// # Errors
/// Why there is no answer.
pub async fn ask(state: &BootstrapState, address: &str) -> Result<BootstrapResponse, String> {
    let call = async {
        let channel = pool::connect(address, state.tls.as_ref()).await?;
        let request = BootstrapRequest {
            name: state.name.clone(),
            directory_id: state.directory.0.to_vec().into(),
            list_hash: state.list_hash.to_vec().into(),
            known_set: None,
        };
        let answer = PeerClient::new(channel).bootstrap(request).await.map_err(|status| {
            if status.code() == tonic::Code::Unimplemented {
                "this is a port for clients; give that of --peer-listen".to_owned()
            } else {
                status.message().to_owned()
            }
        })?;
        Ok(answer.into_inner())
    };
    tokio::time::timeout(ANSWER_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| Err("no answer in time".to_string()))
}

fn check_answer(
    state: &BootstrapState,
    name: &str,
    address: &str,
    answer: &BootstrapResponse,
) -> anyhow::Result<Verdict> {
    if answer.name != name {
        bail!(
            "the node at {address} calls itself {}, not {name}: give each node the name that \
             --initial-cluster gives its address",
            answer.name
        );
    }
    let directory =
        directory(&answer.directory_id).with_context(|| format!("node {name} at {address}"))?;
    if let Some(set) = &answer.known_set {
        let members = set
            .members
            .iter()
            .map(|m| Ok((m.name.clone(), self::directory(&m.directory_id)?)))
            .collect::<anyhow::Result<Vec<_>>>()?;
        if members.contains(&(state.name.clone(), state.directory)) {
            return Ok(Verdict::Formed(members));
        }
        let message = if members.iter().any(|(member, _)| *member == state.name) {
            format!(
                "the cluster that {name} belongs to was formed with another data directory of {0}: \
                 this one is wiped or new. Put the old directory back; or, if it is lost, remove \
                 the node with `{1}`, and start this one with --join {address} instead of \
                 --initial-cluster",
                state.name,
                text::command("dlog node remove", &[&state.name], "--force")
            )
        } else {
            format!(
                "{name} belongs to a cluster that was formed without this node: join it with \
                 --join {address} instead of --initial-cluster, or start with empty directories on \
                 every node to form another"
            )
        };
        return Err(StartError::needs_operator(message));
    }
    if answer.list_hash[..] != state.list_hash[..] {
        bail!(
            "{name} at {address} was started with another --initial-cluster; give every node the \
             same list"
        );
    }
    if directory == state.directory {
        bail!(
            "{name} at {address} has this node's own directory id: one directory is a copy of the \
             other; empty one of them"
        );
    }
    Ok(Verdict::Member(directory))
}

/// Decodes a directory id.
///
/// # Errors
/// If its length is wrong.
pub fn directory(bytes: &[u8]) -> anyhow::Result<DirectoryId> {
    Ok(DirectoryId(bytes.try_into().context("a directory id has 16 bytes")?))
}

fn adopt(identity: &mut Identity, members: Vec<(String, DirectoryId)>) -> anyhow::Result<()> {
    let set = BootstrapSet::new(members.into_iter().map(|(name, directory)| (name, directory.0)))?;
    identity.cluster = ClusterId(set.cluster_id());
    identity.node = set.node_of(&identity.name).unwrap_or(NodeId(0));
    identity.bootstrap = set
        .members()
        .map(|m| BootstrapMember { name: m.name, directory: DirectoryId(m.directory) })
        .collect();
    anyhow::ensure!(
        identity.node != NodeId(0),
        "the bootstrap set doesn't include this node ({})",
        identity.name
    );
    Ok(())
}

/// Rebuilds the bootstrap set of a formed cluster, for the first members of the metadata group.
///
/// # Errors
/// If the set is invalid, which means that the directory is damaged.
pub fn set_of(identity: &Identity) -> anyhow::Result<BootstrapSet> {
    let members = identity.bootstrap.iter().map(|m| (m.name.clone(), m.directory.0));
    Ok(BootstrapSet::new(members)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(name: &str, directory: u8, list: &[(&str, &str)]) -> BootstrapState {
        let identity = Identity::new(name, 1, DirectoryId([directory; 16]));
        let list = list.iter().map(|(n, a)| (n.to_string(), a.to_string())).collect();
        BootstrapState::new(&identity, &list, None)
    }

    const LIST: &[(&str, &str)] = &[("a", "h:1"), ("b", "h:2")];

    #[test]
    fn answers_are_judged() {
        let a = state("a", 1, LIST);
        let judge_b = |b: &BootstrapState| {
            check_answer(&a, "b", "h:2", &b.answer(&BootstrapRequest::default()))
        };
        assert!(matches!(judge_b(&state("b", 2, LIST)), Ok(Verdict::Member(DirectoryId([2, ..])))));
        let refused = |b: &BootstrapState, says: &str| {
            let error = format!("{:#}", judge_b(b).err().expect("refused"));
            assert!(error.contains(says), "{error}");
        };
        refused(&state("x", 2, LIST), "calls itself x");
        refused(&state("b", 2, &LIST[..1]), "another --initial-cluster");
        refused(&state("b", 1, LIST), "own directory id");
    }

    #[test]
    fn a_formed_set_lets_its_own_members_pass_and_no_other() {
        let a = state("a", 1, LIST);
        let b = state("b", 2, LIST);
        let formed = |directory_of_a: u8| {
            let mut identity = Identity::new("b", 1, DirectoryId([2; 16]));
            let members = vec![
                ("a".to_string(), DirectoryId([directory_of_a; 16])),
                ("b".to_string(), DirectoryId([2; 16])),
            ];
            adopt(&mut identity, members).expect("a good set");
            b.set_formed(&identity);
            check_answer(&a, "b", "h:2", &b.answer(&BootstrapRequest::default()))
        };
        assert!(matches!(formed(1), Ok(Verdict::Formed(members)) if members.len() == 2));
        let error = formed(9).err().expect("a wiped directory");
        assert!(matches!(error.downcast_ref(), Some(StartError::NeedsOperator(_))));
    }
}
