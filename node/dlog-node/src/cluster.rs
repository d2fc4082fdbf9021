//! The background tasks of a node: membership, placement, leadership, compaction and upgrades. They
//! work from the reports of all nodes, which are gathered here too.

pub mod admission;
pub mod ages;
pub mod audit;
pub mod auth_rules;
pub mod bootstrap;
pub mod cleaner;
pub mod clocks;
pub mod compare;
pub mod confirmations;
pub mod connectivity;
pub(crate) mod first_answers;
pub mod health_issues;
pub mod indexing;
pub mod joining;
pub mod leaders;
pub mod leadership;
pub mod links;
pub mod lost_nodes;
pub(crate) mod migration;
pub mod planner;
mod producer_expiry;
pub mod reach;
pub mod readiness;
pub mod reconciler;
pub mod registration;
pub mod removed_files;
pub mod report;
pub mod sampling;
pub mod snapshots;
pub mod tier_check;
pub mod tier_watch;
pub mod tiering;
pub mod timers;
pub mod tokens;
pub mod topology;
pub mod unread;
pub mod upgrade;
pub mod voters;

use crate::state::context::NodeContext;
use dlog_consensus::Role;
use dlog_core::LogId;

/// Whether this node leads the metadata group.
fn leads_here(context: &NodeContext) -> bool {
    context
        .replicas
        .get(LogId::GROUP_ZERO)
        .is_some_and(|handle| handle.progress().role == Role::Leader)
}
