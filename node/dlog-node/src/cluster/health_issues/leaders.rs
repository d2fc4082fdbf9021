//! Reports the peers in whose place this node leads because of a fault.

use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::leadership::Reason;

/// All leaders report the same text, so that health lists it once.
pub(super) fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let displaced = context.leaderships.balancer().displaced(context.clock.now());
    let issue = |(node, reason): (NodeId, Reason)| NodeTrouble {
        code: "leaders_displaced".into(),
        subject: context.replicas.names.of_node(node),
        detail: format!("other nodes lead in its place, because {reason}"),
        next: if reason == Reason::RepeatedLoss {
            "look for restarts and lost connections in its log; its leaderships return after a \
             backoff"
        } else {
            "remove that cause, and its leaderships return"
        }
        .into(),
        warning: true,
    };
    displaced.into_iter().map(issue).collect()
}
