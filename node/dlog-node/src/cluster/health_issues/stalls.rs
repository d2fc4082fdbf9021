//! Reports partitions whose writes wait, and the links that may be the cause.

use crate::state::context::NodeContext;
use dlog_consensus::{PeerStatus, Status};
use dlog_core::{NodeId, units};
use dlog_node_runtime::shard::replicator::TICK;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::time::Duration;

/// A write that has waited for this long has stalled.
const STALLED_AFTER: Duration = Duration::from_secs(3);
const CHECK_LINK: &str =
    "check the MTU of every tunnel and interface between the two: ping -M do -s 1472 HOST";

pub(super) fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let blocked = context.links.links().blocked(context.clock.now());
    let stalled = stalled_here(context).into_iter().take(REASONS_PER_CODE_MAX + 1);
    blocked
        .into_iter()
        .map(|peer| link(context, peer))
        .chain(stalled.map(|status| stall(context, &status)))
        .collect()
}

/// The logs that are led here, and in which a write has stalled.
pub fn stalled_here(context: &NodeContext) -> Vec<Status> {
    let mut stalled = Vec::new();
    for shard in &context.shards {
        let statuses = shard.status.lock().expect("no holder panics");
        stalled.extend(statuses.values().filter(|status| waited(status) >= STALLED_AFTER).cloned());
    }
    stalled
}

fn waited(status: &Status) -> Duration {
    TICK.saturating_mul(u32::try_from(status.waited_ticks).unwrap_or(u32::MAX))
}

fn link(context: &NodeContext, peer: NodeId) -> NodeTrouble {
    NodeTrouble {
        code: "link_blocked".into(),
        subject: format!("{} to {}", context.config.name, context.replicas.names.of_node(peer)),
        detail:
            "small messages pass between them, but large ones don't, so records can't be copied"
                .into(),
        next: CHECK_LINK.into(),
        warning: false,
    }
}

fn stall(context: &NodeContext, status: &Status) -> NodeTrouble {
    let own = &context.config.name;
    let behind = |is_named: fn(&PeerStatus) -> bool| {
        let others =
            status.peers.iter().filter(|peer| peer.voter && peer.replica != status.replica);
        let named = others.filter(|peer| peer.matched <= status.progress.commit && is_named(peer));
        Vec::from_iter(named.map(|peer| context.replicas.names.of_node(peer.replica.node())))
            .join(" and ")
    };
    let is_own_disk = status
        .unpersisted_since
        .is_some_and(|since| context.clock.now().since(since) >= STALLED_AFTER / 2);
    let (cause, next) =
        match (behind(|peer| peer.is_blocked), behind(|peer| !peer.has_room), behind(|_| true)) {
            (blocked, ..) if !blocked.is_empty() => {
                (format!("large messages from {own} don't reach {blocked}"), CHECK_LINK)
            }
            _ if is_own_disk => {
                (format!("the disk of {own} hasn't synced it"), "check what else uses that disk")
            }
            (_, full, _) if !full.is_empty() => {
                (format!("the disk of {full} is full"), "free some space there")
            }
            (.., late) if late.is_empty() => {
                (format!("{own} is behind with its work"), "check the load on that node")
            }
            (.., late) => (
                format!("{own} has no confirmation from {late}"),
                "check the disks, the load and the network there",
            ),
        };
    let waited = units::show_duration(Duration::from_secs(waited(status).as_secs()));
    NodeTrouble {
        code: "writes_stalled".into(),
        subject: context.name_of_log(status.log),
        detail: format!("a write has waited for {waited}: {cause}"),
        next: next.into(),
        warning: false,
    }
}
