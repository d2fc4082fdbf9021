//! Joins an existing cluster: a node with an empty directory asks the nodes of `--join` until one
//! admits it.
//!
//! The node is identified by its name and its directory id, which is durable before it asks. So if
//! it is killed at any moment, the next start asks again and gets the same node id. Once the answer
//! is saved, the directory belongs to the cluster, and `--join` only checks that it is still the
//! same cluster.

use crate::cluster::bootstrap::{self, BootstrapState};
use crate::cluster::readiness::Readiness;
use anyhow::{bail, ensure};
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_core::{BootstrapMember, NodeId};
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::errors::StartError;
use dlog_node_runtime::peer::pool::{connector, endpoint};
use dlog_protocol::status::from_status;
use dlog_protocol::v1::peer_client::PeerClient;
use dlog_protocol::v1::{JoinRequest, JoinResponse};
use dlog_replication::bootstrap::BootstrapSet;
use dlog_storage::{ClusterId, DirectoryId, Identity};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The interval between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// The asked node first connects to this node's address, and the catalogue has to accept the new
/// node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// The answers of the nodes in `--join`. This node itself may be listed, and doesn't count.
#[derive(Debug, Default)]
struct Neighbours {
    /// The clusters that they belong to, each with the addresses of its nodes.
    clusters: BTreeMap<ClusterId, Vec<String>>,
    /// Those that don't answer, or belong to no cluster yet, with the reason.
    silent: Vec<String>,
}

impl Neighbours {
    async fn ask(state: &Arc<BootstrapState>, addresses: &[String]) -> Neighbours {
        let mut asked = JoinSet::new();
        for address in addresses.iter().cloned() {
            let state = Arc::clone(state);
            asked.spawn(async move { (bootstrap::ask(&state, &address).await, address) });
        }
        let mut found = Neighbours::default();
        while let Some(Ok((answer, address))) = asked.join_next().await {
            match answer {
                Ok(answer) if state.is_own(&answer) => {}
                Ok(answer) => {
                    let set = answer
                        .known_set
                        .as_ref()
                        .and_then(|set| set.cluster_id[..].try_into().ok());
                    match set.map(ClusterId) {
                        Some(cluster) => found.clusters.entry(cluster).or_default().push(address),
                        None => {
                            found.silent.push(format!("{address} (it belongs to no cluster yet)"))
                        }
                    }
                }
                Err(error) => found.silent.push(format!("{address} ({error})")),
            }
        }
        found.silent.sort();
        found
    }
}

/// Asks to join until a node accepts, and puts the answer into `identity`. The caller saves it.
///
/// # Errors
/// `--join` lists nodes of two clusters, or this node alone; or the cluster refuses this node for
/// good.
pub async fn join(
    state: &Arc<BootstrapState>,
    config: &NodeConfig,
    identity: &mut Identity,
    readiness: &Readiness,
) -> anyhow::Result<()> {
    let tell = |waits: &[String]| {
        readiness.waits(format!("waiting to join the cluster: {}", waits.join(", ")))
    };
    tell(&config.join);
    loop {
        let Neighbours { clusters, silent: mut waits } = Neighbours::ask(state, &config.join).await;
        if clusters.len() > 1 {
            let of_each: Vec<String> =
                clusters.iter().map(|(id, nodes)| format!("{} of {id}", nodes[0])).collect();
            bail!(
                "--join lists nodes of {} clusters ({}): name only those of one",
                clusters.len(),
                of_each.join(", ")
            );
        }
        if clusters.is_empty() && waits.is_empty() {
            bail!(
                "--join lists no other node than this one: list nodes of the cluster that it \
                 should join"
            );
        }
        for address in clusters.values().flatten() {
            match ask_to_join(config, identity, address).await {
                Ok(answer) => return adopt(identity, &answer),
                // Without a definite rejection, the node may have been admitted. So it asks again.
                Err(error) if error.is_retryable() || error.outcome == Outcome::Unknown => {
                    waits.push(format!("{address} ({})", error.message))
                }
                Err(error) => return Err(refused(config, address, &error)),
            }
        }
        tell(&waits);
        tokio::time::sleep(ASK_EVERY).await;
    }
}

async fn ask_to_join(
    config: &NodeConfig,
    identity: &Identity,
    address: &str,
) -> Result<JoinResponse, ErrorDetail> {
    let unavailable =
        |text: String| ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Bootstrap, text);
    let connector = connector(config.tls_to_peers().as_ref());
    let channel = endpoint(address).map_err(unavailable)?.connect_with_connector_lazy(connector);
    let request = JoinRequest {
        name: identity.name.clone(),
        directory_id: identity.directory.0.to_vec().into(),
        peer_address: config.peer_advertise.clone(),
        level: dlog_replication::LEVEL,
    };
    let mut client = PeerClient::new(channel);
    match tokio::time::timeout(ANSWER_TIMEOUT, client.join(request)).await {
        Ok(answer) => {
            answer.map(tonic::Response::into_inner).map_err(|status| from_status(&status))
        }
        Err(_) => Err(unavailable("no answer in time".to_string())),
    }
}

/// A permanent rejection: retrying with this name and directory can't succeed.
fn refused(config: &NodeConfig, address: &str, error: &ErrorDetail) -> anyhow::Error {
    let message = format!(
        "the cluster at {address} refuses to admit node {}: {}",
        config.name, error.message
    );
    match error.code {
        ErrorCode::UnsafeRefused => StartError::needs_operator(message),
        _ => anyhow::anyhow!(message),
    }
}

fn adopt(identity: &mut Identity, answer: &JoinResponse) -> anyhow::Result<()> {
    let founders = answer.founders.clone().unwrap_or_default();
    let mut members = Vec::new();
    for member in founders.members {
        members.push((member.name, bootstrap::directory(&member.directory_id)?.0));
    }
    let set = BootstrapSet::new(members)?;
    ensure!(
        set.cluster_id()[..] == founders.cluster_id[..] && answer.node_id != 0,
        "the cluster's response is inconsistent: check that all nodes run the same version"
    );
    identity.cluster = ClusterId(set.cluster_id());
    identity.node = NodeId(answer.node_id);
    identity.bootstrap = set
        .members()
        .map(|m| BootstrapMember { name: m.name, directory: DirectoryId(m.directory) })
        .collect();
    Ok(())
}

/// The addresses in `--join` or in `--initial-cluster`.
pub fn listed_addresses(config: &NodeConfig) -> Vec<String> {
    config.join.iter().chain(config.initial_cluster.values()).cloned().collect()
}

/// Checks that the listed nodes, as far as they answer, are of the cluster of this directory. One
/// is enough, since an address that a node has left may be in other hands by now.
///
/// # Errors
/// They belong to another: this directory is not for it.
pub async fn check_cluster(
    state: &Arc<BootstrapState>,
    config: &NodeConfig,
    identity: &Identity,
) -> anyhow::Result<()> {
    let Neighbours { clusters, .. } = Neighbours::ask(state, &listed_addresses(config)).await;
    let Some((other, nodes)) = clusters.first_key_value() else {
        return Ok(());
    };
    if clusters.contains_key(&identity.cluster) {
        return Ok(());
    }
    let flag = if config.join.is_empty() { "--initial-cluster" } else { "--join" };
    let alone = match &identity.bootstrap[..] {
        [only] if only.directory == identity.directory => {
            ", which it formed by itself when it was started without --join"
        }
        _ => "",
    };
    Err(StartError::needs_operator(format!(
        "the data directory {} belongs to cluster {}{alone}; {} belongs to cluster {other}. Use an \
         empty directory to join that one, or leave {flag} out to stay in the old one",
        config.data_dir.display(),
        identity.cluster,
        nodes[0],
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_protocol::v1;

    fn answer() -> JoinResponse {
        let set = BootstrapSet::new([("n1".to_string(), [1; 16])]).expect("valid");
        let member =
            v1::BootstrapMember { name: "n1".into(), directory_id: vec![1; 16].into(), node_id: 1 };
        let founders = v1::BootstrapSet {
            cluster_id: set.cluster_id().to_vec().into(),
            members: vec![member],
        };
        JoinResponse { founders: Some(founders), node_id: 4 }
    }

    #[test]
    fn an_answer_is_adopted_only_if_it_fits_together() {
        let mut identity = Identity::new("n4", 1, DirectoryId([4; 16]));
        adopt(&mut identity, &answer()).expect("a good answer");
        assert_eq!((identity.node, identity.bootstrap.len()), (NodeId(4), 1));
        assert_ne!(identity.cluster, ClusterId::default());
        assert_eq!(bootstrap::set_of(&identity).expect("a set").cluster_id(), identity.cluster.0);

        let mut fresh = Identity::new("n4", 1, DirectoryId([4; 16]));
        let nobody = JoinResponse { node_id: 0, ..answer() };
        let mut other = answer();
        other.founders.as_mut().expect("founders").members[0].name = "n2".into();
        for bad in [JoinResponse::default(), nobody, other] {
            adopt(&mut fresh, &bad).expect_err("it contradicts itself");
        }
        assert_eq!(
            fresh,
            Identity::new("n4", 1, DirectoryId([4; 16])),
            "and nothing is taken of it"
        );
    }

    #[test]
    fn a_taken_name_needs_an_operator_and_a_wrong_one_a_correction() {
        let config = crate::testing::config("d".as_ref());
        let error =
            |code| refused(&config, "h:1", &ErrorDetail::rejected(code, Stage::Apply, "why"));
        assert!(matches!(
            error(ErrorCode::UnsafeRefused).downcast_ref(),
            Some(StartError::NeedsOperator(_))
        ));
        assert!(!error(ErrorCode::InvalidArgument).is::<StartError>());
    }
}
