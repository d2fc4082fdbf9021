//! This node's problems with the object store.

use crate::state::context::NodeContext;
use dlog_core::LogId;
use dlog_node_runtime::tier::remote::Remote;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::time::Duration;

/// A store that fails for this long is unusable. Single failed requests are normal.
const UNUSABLE_AFTER: Duration = Duration::from_secs(10);
/// Uploads are behind once an ended segment has waited for this long.
const BEHIND_AFTER: Duration = Duration::from_secs(10 * 60);

/// All problems. They are only warnings while no topic needs the store.
pub fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let node = &context.config.name;
    let catalogue = context.catalogue();
    let is_needed = catalogue.has_tiered_topics();
    let Some(remote) = context.replicas.tier.remote() else {
        return Vec::from_iter(is_needed.then(|| without_store(node)));
    };
    let of_store = unusable(node, remote.trouble()).into_iter().chain(shared(node, remote));
    let of_store = of_store.chain(if is_needed { outsider(node, remote) } else { None });
    let mut issues =
        Vec::from_iter(of_store.map(|issue| NodeTrouble { warning: !is_needed, ..issue }));
    let tiered = catalogue
        .topics()
        .filter(|info| info.was_tiered)
        .flat_map(|info| catalogue.partitions_of(info.topic));
    let replicas = tiered.filter_map(|partition| context.replicas.get(partition.log));
    let statuses = Vec::from_iter(replicas.map(|replica| (replica.log, replica.tier_status())));
    let damages = statuses
        .iter()
        .filter_map(|(log, status)| Some(damaged(context, *log, status.damage.as_ref()?)));
    issues.extend(damages.take(REASONS_PER_CODE_MAX));
    if let Some((log, slowest)) = statuses.iter().max_by_key(|(_, status)| status.waited) {
        issues.extend(behind(node, &context.name_of_log(*log), slowest.waited));
    }
    issues
}

fn without_store(node: &str) -> NodeTrouble {
    NodeTrouble {
        code: "tier_unusable".into(),
        subject: node.into(),
        detail: "it has no object store, so it can't upload or read tiered records".into(),
        next: "restart it with the same --tier URL as the other nodes".into(),
        warning: false,
    }
}

fn unusable(node: &str, trouble: Option<(Duration, String)>) -> Option<NodeTrouble> {
    let (since, error) = trouble.filter(|(since, _)| *since >= UNUSABLE_AFTER)?;
    Some(NodeTrouble {
        code: "tier_unusable".into(),
        subject: node.into(),
        detail: format!("its object store has failed for {} s: {error}", since.as_secs()),
        next:
            "run `dlog tier check`; until the store works, old records can't be read and the disks \
             fill up"
                .into(),
        warning: false,
    })
}

fn outsider(node: &str, remote: &Remote) -> Option<NodeTrouble> {
    let check = remote.comparison().as_ref()?.outsider.clone()?;
    Some(NodeTrouble {
        code: "tier_unusable".into(),
        subject: check.node,
        detail: format!("{} (found by {node})", check.error?),
        next: "run `dlog tier check`; until all nodes have one store, the disks keep all records"
            .into(),
        warning: false,
    })
}

fn shared(node: &str, remote: &Remote) -> Option<NodeTrouble> {
    remote.is_shared().then(|| NodeTrouble {
        code: "tier_shared".into(),
        subject: node.into(),
        detail: "a copy of this node uses the same object store, so it deletes no objects".into(),
        next: "stop the copy, or give it its own copy of the store".into(),
        warning: false,
    })
}

fn damaged(context: &NodeContext, log: LogId, damage: &str) -> NodeTrouble {
    NodeTrouble {
        code: "tier_damaged".into(),
        subject: context.name_of_log(log),
        detail: format!("{damage} (found by {})", context.config.name),
        next:
            "put the object back from the store's versions or backups, or give its records up with \
             `dlog topic trim`"
                .into(),
        warning: false,
    }
}

fn behind(node: &str, partition: &str, waited: Duration) -> Option<NodeTrouble> {
    (waited >= BEHIND_AFTER).then(|| NodeTrouble {
        code: "tier_behind".into(),
        subject: node.into(),
        detail: format!(
            "an ended segment of {partition} has waited for its upload for {} min",
            waited.as_secs() / 60
        ),
        next:
            "see `dlog tier status`; check the store, --tier-rate, and whether a transaction stays \
             open"
                .into(),
        warning: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_failures_and_short_waits_are_no_issue() {
        let failed =
            |seconds| unusable("n1", Some((Duration::from_secs(seconds), "503".to_owned())));
        assert_eq!((failed(9), behind("n1", "t/0", Duration::from_secs(599))), (None, None));
        assert!(
            failed(10).is_some_and(|issue| !issue.warning && issue.detail.ends_with("10 s: 503"))
        );
        assert!(
            behind("n1", "t/0", BEHIND_AFTER)
                .is_some_and(|issue| issue.warning && issue.detail.contains("t/0"))
        );
    }
}
