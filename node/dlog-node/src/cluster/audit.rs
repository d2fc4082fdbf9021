//! Records who changes what: in the command itself, for `dlog audit`, and in this node's log.

use super::registration::command;
use crate::state::context::NodeContext;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_core::limits::AUDIT_TEXT_BYTES_MAX;
use dlog_core::{NodeId, TopicId};
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::tls::Fingerprint;
use dlog_replication::access::{ChangeAccess, PasswordName};
use dlog_replication::catalogue::AuditEntry;
use dlog_replication::command::NoteChange;
use dlog_replication::{Catalogue, Command, CommandBody, NodeState, TopicSettings};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long the answer to a change waits for its entry. It is enough for several elections.
const NOTE_TIMEOUT: Duration = Duration::from_secs(5);

/// The entry that a command carries.
pub fn entry(context: &NodeContext, caller: &Caller, what: &str) -> AuditEntry {
    let (kept, rest) = what.split_at(what.floor_char_boundary(AUDIT_TEXT_BYTES_MAX));
    AuditEntry {
        user: caller.name().to_owned(),
        login: caller.login_id(),
        at_ms: wall_clock().0,
        node: context.config.name.clone(),
        what: format!("{kept}{}", if rest.is_empty() { "" } else { " …" }),
    }
}

/// The line in the log for one change. It is written when this is dropped, so a caller can't avoid
/// it by disconnecting.
pub struct Line {
    caller: Caller,
    what: String,
    /// `None` while that isn't known.
    is_applied: Option<bool>,
}

impl Line {
    pub fn begin(caller: &Caller, what: String) -> Line {
        Line { caller: caller.clone(), what, is_applied: None }
    }

    pub fn answered(&mut self, is_applied: bool) {
        self.is_applied = Some(is_applied);
    }

    pub fn failed(&mut self, error: &ErrorDetail) {
        self.is_applied = (error.outcome == Outcome::Rejected).then_some(false);
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let Line { caller, what, is_applied } = &*self;
        let (user, login) =
            (!caller.is_anonymous()).then(|| (caller.name(), caller.login_id())).unzip();
        let address = caller.address().map(tracing::field::display);
        match is_applied {
            Some(true) => tracing::info!(what, user, login, address, "a change was made"),
            None => tracing::info!(what, user, login, address, "a change may have been made"),
            Some(false) => {}
        }
    }
}

/// Makes a change outside the catalogue, and records it as `what`, unless it is refused. The entry
/// is written by a task of its own, so a caller can't avoid it by disconnecting.
pub async fn record<T>(
    context: &Arc<NodeContext>,
    caller: &Caller,
    what: Option<String>,
    change: impl Future<Output = Result<T, ErrorDetail>>,
    is_applied: fn(&T) -> bool,
) -> Result<T, ErrorDetail> {
    let Some(what) = what else { return change.await };
    let line = Line::begin(caller, dlog_core::text::escape(&what).into_owned());
    let (finish, finished) = oneshot::channel();
    let noting = tokio::spawn(note(Arc::clone(context), line, finished));
    let result = change.await;
    match &result {
        Ok(answer) => _ = finish.send(is_applied(answer)),
        Err(error) if error.outcome == Outcome::Rejected => _ = finish.send(false),
        Err(_) => drop(finish),
    }
    let _ = noting.await;
    result
}

async fn note(context: Arc<NodeContext>, mut line: Line, finished: oneshot::Receiver<bool>) {
    line.is_applied = finished.await.ok();
    if line.is_applied == Some(false) {
        return;
    }
    let what = if line.is_applied.is_some() {
        line.what.clone()
    } else {
        format!("{} (outcome unknown)", line.what)
    };
    let audit = Some(entry(&context, &line.caller, &what));
    let noting = Command { audit, ..command(CommandBody::NoteChange(NoteChange {})) };
    drop(line);
    if let Err(error) = context.group_zero.execute(&noting, NOTE_TIMEOUT).await {
        tracing::warn!(what, %error, "the audit may lack a change");
    }
}

/// Describes a client's command for the audit log.
pub fn describe(catalogue: &Catalogue, body: &CommandBody) -> String {
    let topic = |id| {
        catalogue.topic(TopicId(id)).map_or_else(|| id.to_string(), |info| info.name.to_string())
    };
    let node = |id: &u32| catalogue.node_name(NodeId(*id));
    match body {
        CommandBody::CreateTopic(create) => {
            format!("create topic {}{}", create.name, settings(create.settings.as_ref()))
        }
        CommandBody::DeleteTopic(delete) => format!("delete topic {}", delete.name),
        CommandBody::AlterTopic(alter) => {
            let defaults: String =
                alter.defaults.iter().map(|key| format!(" {key}=(default)")).collect();
            let replicas = if alter.replicas == 0 {
                String::new()
            } else {
                format!(" to {} replicas", alter.replicas)
            };
            format!(
                "alter topic {}{replicas}{}{defaults}",
                alter.name,
                settings(alter.settings.as_ref())
            )
        }
        CommandBody::AddPartitions(add) => {
            format!("alter topic {} to {} partitions", add.name, add.partitions)
        }
        CommandBody::PreferLeader(prefer) => {
            format!("let {} lead {}/{}", node(&prefer.node), topic(prefer.topic), prefer.partition)
        }
        CommandBody::SetReplicas(set) => {
            let nodes = Vec::from_iter(set.nodes.iter().map(node)).join(",");
            format!("move {}/{} to {nodes}", topic(set.topic), set.partition)
        }
        CommandBody::SetNodeState(set) => {
            format!(
                "set node {} to {}",
                node(&set.node),
                NodeState::from_number(set.state).map_or("?", NodeState::name)
            )
        }
        CommandBody::AdmitNode(admit) => {
            format!("admit node {} at {}", admit.name, admit.peer_address)
        }
        CommandBody::CreateCoordinators(_) => {
            "create the coordinators of consumer groups".to_owned()
        }
        CommandBody::RaiseLevel(raise) => format!("finish the upgrade to level {}", raise.level),
        CommandBody::ChangeAccess(change) => access(catalogue, change),
        CommandBody::SetGroupSession(set) => match set.session_ms {
            0 => format!("reset the session timeout of group {:?}", set.group),
            millis => format!("set the session timeout of group {:?} to {millis} ms", set.group),
        },
        CommandBody::SetTopicDefaults(set) => {
            let counts = [("partitions", set.partitions), ("replicas", set.replicas)].into_iter();
            let counts = counts.chain(
                set.expirations.unwrap_or_default().listed().map(|(name, it)| (name, Some(it))),
            );
            let counts = counts.filter_map(|(name, count)| match count? {
                0 => Some(format!("{name}=default")),
                count => Some(format!("{name}={count}")),
            });
            let values = set.settings.all_own().map(|(setting, value)| (setting.name, value));
            let values =
                values.chain(set.replication.iter().flat_map(|settings| settings.listed()));
            let values = values.map(|(name, value)| format!("{name}={value}"));
            let removed = set.removed.iter().map(|name| format!("{name}=default"));
            format!(
                "change the defaults of topics: {}",
                Vec::from_iter(counts.chain(values).chain(removed)).join(", ")
            )
        }
        CommandBody::SetTierStore(set) => format!("choose the object store {:032x}", set.id()),
        other => format!("{other:?}"),
    }
}

fn settings(settings: Option<&TopicSettings>) -> String {
    let set = settings.into_iter().flat_map(TopicSettings::all_own);
    set.map(|(setting, value)| format!(" {}={value}", setting.name)).collect()
}

fn access(catalogue: &Catalogue, change: &ChangeAccess) -> String {
    let mut parts: Vec<String> = Vec::new();
    parts.extend(
        change
            .closed
            .map(|closed| if closed { "close the cluster" } else { "open the cluster" }.to_owned()),
    );
    parts.extend(change.delete_users.iter().map(|name| format!("delete user {name}")));
    let missing = change.ensure_users.iter().filter(|name| !catalogue.access().has_user(name));
    parts.extend(
        change.create_users.iter().chain(missing).map(|name| format!("create user {name}")),
    );
    let password = |verb, name: &PasswordName| {
        format!("{verb} the password of {} for {}", name.user, name.mechanism)
    };
    parts.extend(change.delete_passwords.iter().map(|name| password("delete", name)));
    parts.extend(change.set_passwords.iter().map(|new| password("set", &new.name)));
    for set in &change.set_quotas {
        for (direction, rate) in [("produce", set.produce), ("consume", set.consume)] {
            parts.extend(rate.map(|rate| match rate {
                0 => format!("remove the {direction} quota of {}", set.user),
                _ => format!("let {} {direction} {rate} bytes a second", set.user),
            }));
        }
    }
    parts.extend(
        change.revoke_grants.iter().map(|grant| format!("revoke {grant} from {}", grant.user)),
    );
    parts.extend(
        change.create_grants.iter().map(|grant| format!("grant {grant} to {}", grant.user)),
    );
    for (verb, users) in
        [("forbid", &change.forbid_certificates), ("allow", &change.allow_certificates)]
    {
        parts.extend(users.iter().map(|user| format!("{verb} certificates for {user}")));
    }
    parts.extend(change.end_tokens.iter().map(|end| match end.at_ms {
        Some(at_ms) => {
            format!(
                "revoke token {} as of {}",
                end.id,
                dlog_node_runtime::base::clock::show_time(at_ms)
            )
        }
        None => format!("revoke token {}", end.id),
    }));
    parts.extend(
        change
            .create_tokens
            .iter()
            .map(|token| format!("create token {} for {}", token.id, token.user)),
    );
    let fingerprints = change
        .revoke_certificates
        .iter()
        .filter_map(|bytes| bytes[..].try_into().ok().map(Fingerprint));
    parts.extend(fingerprints.map(|fingerprint| format!("revoke certificate {fingerprint}")));
    parts.join("; ")
}
