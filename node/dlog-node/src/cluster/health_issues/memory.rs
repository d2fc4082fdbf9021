//! Warnings that come before a node refuses new partitions or groups for lack of memory.

use crate::state::context::NodeContext;
use crate::state::groups::room::REMEDY;
use dlog_core::units::show_bytes;
use dlog_protocol::v1::NodeTrouble;

/// The part of a limit from which health warns.
const WARNED_PERCENT: u64 = 80;

pub fn issues(context: &NodeContext) -> impl Iterator<Item = NodeTrouble> {
    let budget = context.config.memory;
    let memory = show_bytes(budget.bytes());
    let is_near = |used: u64, most: u64| used >= most / 100 * WARNED_PERCENT;
    let warning = |code: &str, detail: String, next: &str| NodeTrouble {
        code: code.into(),
        subject: context.config.name.clone(),
        detail,
        next: next.into(),
        warning: true,
    };
    let held = context.catalogue().replica_count(context.node_id());
    let most = budget.replicas_max();
    let partitions = is_near(held, most).then(|| {
        let detail = format!(
            "it holds {held} replicas, and its {memory} of memory are enough for {most}; further \
             ones are refused"
        );
        warning("partitions_near_limit", detail, "delete topics, add nodes, or give it more memory")
    });
    let room = &context.groups.room;
    let groups = is_near(room.used_bytes(), budget.of_groups()).then(|| {
        let detail = format!(
            "its {} groups take {} of the {} that its {memory} of memory have for them; beyond \
             that, new groups are refused",
            room.groups(),
            show_bytes(room.used_bytes()),
            show_bytes(budget.of_groups())
        );
        warning("groups_near_limit", detail, REMEDY)
    });
    partitions.into_iter().chain(groups)
}
