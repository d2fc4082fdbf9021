//! The warning that comes before a node refuses new partitions for lack of memory.

use crate::state::context::NodeContext;
use dlog_core::units::show_bytes;
use dlog_protocol::v1::NodeTrouble;

/// The part of a limit from which health warns.
const WARNED_PERCENT: u64 = 80;

/// Whether health warns of a limit that memory sets.
pub fn is_near_limit(used: u64, most: u64) -> bool {
    used >= most / 100 * WARNED_PERCENT
}

pub fn issue(context: &NodeContext) -> Option<NodeTrouble> {
    let memory = show_bytes(context.config.memory.bytes());
    let held = context.catalogue().replica_count(context.node_id());
    let most = context.config.memory.replicas_max();
    is_near_limit(held, most).then(|| NodeTrouble {
        code: "partitions_near_limit".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "it holds {held} replicas, and its {memory} of memory are enough for {most}; further \
             ones are refused"
        ),
        next: "delete topics, add nodes, or give it more memory".into(),
        warning: true,
    })
}
