//! This node's own problems and warnings, with the same fields as the reasons in the cluster's
//! health.

pub mod addresses;
mod damage;
mod disks;
pub mod fullness;
mod leaders;
mod links;
mod listeners;
pub mod memory;
pub mod mirrors;
mod producers;
pub mod stalls;
mod tier;

use crate::cluster::report::compacts;
use crate::state::context::NodeContext;
use crate::state::oversized::{Refusals, is_oversized};
use crate::state::view::INSECURE;
pub(super) use disks::space;
use dlog_consensus::Role;
use dlog_core::{LogId, text};
use dlog_node_runtime::base::certificates::ends::End;
use dlog_node_runtime::base::clock::agreement::Verdict;
use dlog_node_runtime::base::clock::show_time;
use dlog_node_runtime::shard::replicas::CompactionStatus;
use dlog_protocol::tls::certificates::WARN_AHEAD;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use jiff::Timestamp;

/// The code of a node whose tables have no index.
pub const INDEX_FAILED: &str = "index_failed";

/// All problems of this node.
pub fn health_issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let all = insecure(context)
        .into_iter()
        .chain(listeners::issues(context))
        .chain(clock(context))
        .chain(disks::issues(context));
    let all = all
        .chain(certificate_ends(context))
        .chain(bad_certificate(context))
        .chain(tokens_end(context));
    let retention_waits =
        context.replicas.retention_waits.lock().expect("no holder panics").clone();
    let files_removed = context.replicas.files_removed.lock().expect("no holder panics").clone();
    let all = all
        .chain(unusable_provider(context))
        .chain(failed_index(context))
        .chain(retention_waits)
        .chain(files_removed);
    let all =
        all.chain(stalls::issues(context)).chain(lookups(context)).chain(mirrors::issues(context));
    let all = all
        .chain(damage::issues(context))
        .chain(context.coordinators.issues(context))
        .chain(memory::issue(context))
        .chain(fullness::issues(context));
    let all = all.chain(addresses::issues(context)).chain(oversized(context));
    let all = all.chain(producers::issue(context)).chain(super::tokens::near_limit(context));
    let all = all
        .chain(super::lost_nodes::issues(context))
        .chain(deletions_wait(context))
        .chain(links::issues(context));
    all.chain(compaction(context))
        .chain(tier::issues(context))
        .chain(leaders::issues(context))
        .collect()
}

fn deletions_wait(context: &NodeContext) -> Option<NodeTrouble> {
    context.replicas.deletions_wait().then(|| NodeTrouble {
        code: "deletions_wait".into(),
        subject: context.config.name.clone(),
        detail:
            "the metadata group doesn't confirm the topics' settings, so this node's partitions \
             delete nothing, and their disks fill"
                .into(),
        next:
            "give the metadata group a majority, and check the network between its leader and this \
             node"
                .into(),
        warning: true,
    })
}

/// The compacted partitions that are led here, with their states.
pub fn compacted_here(context: &NodeContext) -> impl Iterator<Item = (LogId, CompactionStatus)> {
    let catalogue = context.catalogue();
    let led =
        context.replicas.all().into_iter().filter(|handle| handle.progress().role == Role::Leader);
    led.filter(move |handle| compacts(&catalogue, handle.log))
        .map(|handle| (handle.log, handle.compaction()))
}

/// Warnings for partitions that compaction doesn't keep small.
fn compaction(context: &NodeContext) -> Vec<NodeTrouble> {
    let mut stalled = Vec::new();
    let mut keeping = Vec::new();
    for (log, status) in compacted_here(context) {
        let subject = || context.name_of_log(log);
        if stalled.len() < REASONS_PER_CODE_MAX {
            stalled.extend(compaction_stalled(&status, subject));
        }
        if keeping.len() < REASONS_PER_CODE_MAX {
            keeping.extend(compaction_keeps_records(&status, subject));
        }
    }
    [stalled, keeping].concat()
}

fn compaction_stalled(
    status: &CompactionStatus,
    subject: impl Fn() -> String,
) -> Option<NodeTrouble> {
    let reason = status.stalled.as_ref()?;
    Some(NodeTrouble {
        code: "compaction_stalled".into(),
        subject: subject(),
        detail: format!(
            "compaction is due but makes no progress, so the partition grows: {reason}"
        ),
        next: "remove that cause; compaction then continues automatically".into(),
        warning: true,
    })
}

fn compaction_keeps_records(
    status: &CompactionStatus,
    subject: impl Fn() -> String,
) -> Option<NodeTrouble> {
    let kept = match (status.keyless, status.unreadable) {
        (0, 0) => return None,
        (keyless, 0) => format!("{keyless} records without a key"),
        (0, unreadable) => {
            format!("{unreadable} unreadable records, and all tombstones after them")
        }
        (keyless, unreadable) => {
            format!(
                "{keyless} records without a key, {unreadable} unreadable ones, and all tombstones \
                 after those"
            )
        }
    };
    Some(NodeTrouble {
        code: "compaction_keeps_records".into(),
        subject: subject(),
        detail: format!("compaction can't remove {kept}"),
        next: "correct the producer that wrote them; only `dlog topic trim` or retention deletes \
               such records"
            .into(),
        warning: true,
    })
}

fn oversized(context: &NodeContext) -> Vec<NodeTrouble> {
    let catalogue = context.catalogue();
    let issue = |(topic, Refusals { count, largest_bytes, .. })| {
        let topic = catalogue.topic(topic).filter(|topic| is_oversized(topic, largest_bytes))?;
        let limit = topic.settings.max_batch_bytes();
        Some(NodeTrouble {
            code: "batches_refused".into(),
            subject: format!("{} on {}", topic.name, context.config.name),
            detail: format!(
                "max.batch.bytes acts as {limit}, so batches that it allows were refused: {count}, \
                 the largest of at least {largest_bytes} bytes"
            ),
            next: format!(
                "keep its producers' batches and records below 16 MiB, then: {}",
                text::command(
                    "dlog topic alter",
                    &[topic.name.as_str()],
                    "--config max.batch.bytes=16MiB"
                )
            ),
            warning: true,
        })
    };
    context.oversized.recent().into_iter().filter_map(issue).take(REASONS_PER_CODE_MAX).collect()
}

fn certificate_ends(context: &NodeContext) -> Option<NodeTrouble> {
    let name = &context.config.name;
    let certificates = context.auth.certificates()?;
    let now = Timestamp::now();
    let is_warning = |end: &End| end.is_unhealthy_from.is_none_or(|from| now < from);
    let end = certificates
        .ends
        .iter()
        .filter(|end| end.warns_from < now)
        .min_by_key(|end| (is_warning(end), end.at))?;
    let End { file, subject, at, .. } = end;
    let next = match end.is_unhealthy_from {
        Some(_) => format!(
            "copy a new certificate into its folder ({}); if the CA is expiring, create a new CA",
            text::command("dlog cert node DIR", &[name], "")
        ),
        None => format!("replace that certificate in {file}; the node needs no restart"),
    };
    Some(NodeTrouble {
        code: "certificate_expires".into(),
        subject: name.clone(),
        detail: format!(
            "{subject:?} in its {file} expires at {at}; after that, connections to it will fail"
        ),
        next,
        warning: is_warning(end),
    })
}

fn bad_certificate(context: &NodeContext) -> Option<NodeTrouble> {
    Some(NodeTrouble {
        code: "certificate_bad".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "it can't load the new certificates, so it keeps its old ones and would fail to \
             restart: {}",
            context.auth.certificate_problem()?
        ),
        next: "copy ca.crt, tls.crt and tls.key into its folder again; it needs no restart".into(),
        warning: false,
    })
}

/// One warning for all names that resolve slowly or not at all, since they share their cause.
fn lookups(context: &NodeContext) -> Option<NodeTrouble> {
    let troubles = dlog_protocol::names::troubles();
    let (name, trouble) = troubles.first()?;
    let others = if troubles.len() > 1 {
        format!(", and so with {} more", troubles.len() - 1)
    } else {
        String::new()
    };
    Some(NodeTrouble {
        code: "name_lookup".into(),
        subject: context.config.name.clone(),
        detail: format!("it has trouble with the name {}{others}: {trouble}", text::escape(name)),
        next: "check that name, and each name server in /etc/resolv.conf; the node uses the last \
               known addresses"
            .into(),
        warning: true,
    })
}

fn failed_index(context: &NodeContext) -> Option<NodeTrouble> {
    Some(NodeTrouble {
        code: INDEX_FAILED.into(),
        subject: context.config.name.clone(),
        detail: format!(
            "it has no index for its tables, so it serves no key or condition: {}",
            context.tables.trouble()?
        ),
        next:
            "let the node create and write the folder kv in its data directory; it tries every ten \
             seconds"
                .into(),
        warning: false,
    })
}

fn unusable_provider(context: &NodeContext) -> Option<NodeTrouble> {
    Some(NodeTrouble {
        code: "oidc_unusable".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "it can't read the identity provider's keys, and keeps those of the last answer: {}",
            context.auth.provider_problem()?
        ),
        next:
            "check the provider and the node's --oidc settings; a node that restarts now accepts \
             no JWT"
                .into(),
        warning: true,
    })
}

/// Tokens that expire soon. Only the leader of group 0 reports them, so each is listed once.
fn tokens_end(context: &NodeContext) -> Vec<NodeTrouble> {
    if context
        .replicas
        .get(LogId::GROUP_ZERO)
        .is_none_or(|replica| replica.progress().role != Role::Leader)
    {
        return Vec::new();
    }
    let catalogue = context.catalogue();
    let now = Timestamp::now();
    let soon = now.as_millisecond()..(now + WARN_AHEAD).as_millisecond();
    let health_issues = catalogue.access().tokens().filter_map(|token| {
        let end = token.expires_ms.filter(|end| soon.contains(end) && !token.is_revoked)?;
        Some(NodeTrouble {
            code: "token_expires".into(),
            subject: format!("token {}", token.id),
            detail: format!("this token of {} expires at {}", token.user, show_time(end)),
            next: format!(
                "{}, distribute the new login, then dlog token revoke {}",
                text::command("dlog token create", &[&token.user], ""),
                token.id
            ),
            warning: true,
        })
    });
    health_issues.take(REASONS_PER_CODE_MAX).collect()
}

fn insecure(context: &NodeContext) -> Option<NodeTrouble> {
    (context.config.beyond_loopback() && context.auth.is_open()).then(|| NodeTrouble {
        code: INSECURE.into(),
        subject: context.config.name.clone(),
        detail: "the node listens on a non-loopback address without authentication, so anyone who \
                 reaches it has full access (--insecure)"
            .into(),
        next: "keep its ports inside a trusted network, or turn authentication on (dlog cluster \
               close --help)"
            .into(),
        warning: true,
    })
}

fn clock(context: &NodeContext) -> Option<NodeTrouble> {
    let Verdict::Differs(by_ms) = context.clock_agreement.verdict() else { return None };
    Some(NodeTrouble {
        code: "clocks_differ".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "its wall clock and those of other nodes differ by up to {} s; retention by age is \
             suspended for the partitions that it leads",
            by_ms / 1000
        ),
        next: "compare `date -u` on all nodes and set the clock that is wrong".into(),
        warning: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_warns_with_its_reason_and_its_counts() {
        let subject = || "t/0".to_owned();
        let well = CompactionStatus { running: true, ..CompactionStatus::default() };
        assert_eq!(
            (compaction_stalled(&well, subject), compaction_keeps_records(&well, subject)),
            (None, None)
        );
        let bad = CompactionStatus {
            stalled: Some("n2 has no room".into()),
            keyless: 3,
            unreadable: 4,
            ..well
        };
        let stalled = compaction_stalled(&bad, subject).expect("a warning");
        assert!(stalled.warning && stalled.detail.ends_with(": n2 has no room"), "{stalled:?}");
        let kept = compaction_keeps_records(&bad, subject).expect("a warning");
        assert!(
            kept.warning && kept.detail.contains("3 records without a key, 4 unreadable"),
            "{kept:?}"
        );
    }
}
