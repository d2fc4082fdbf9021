//! Converts a node's [`PeerState`] to and from its messages.

use dlog_core::{LogIndex, NodeId};
use dlog_protocol::{message, v1};
use dlog_replication::connectivity::{Check, Checks, PeerState};

pub fn to_message(state: &PeerState) -> v1::PeerState {
    v1::PeerState {
        catalogue_index: state.catalogue.0,
        reaches: state.reaches.iter().map(|node| node.0).collect(),
        metadata_leader: state.metadata_leader.map(|node| node.0),
        is_behind: state.is_behind,
    }
}

pub fn to_condition(state: &PeerState) -> v1::NodeCondition {
    let checks = state.checks;
    let passed = |check| (check != Check::Unknown).then_some(check == Check::Passed);
    message!(NodeCondition {
        leaders: state.leaders.iter().map(|node| node.0).collect(),
        has_index: passed(checks.index),
        reaches_store: passed(checks.store),
        clock_agrees: passed(checks.clock),
    })
}

pub fn from_messages(message: v1::PeerState, condition: v1::NodeCondition) -> PeerState {
    let check = |passed| match passed {
        Some(true) => Check::Passed,
        Some(false) => Check::Failed,
        None => Check::Unknown,
    };
    let checks = Checks {
        index: check(condition.has_index),
        store: check(condition.reaches_store),
        clock: check(condition.clock_agrees),
    };
    PeerState {
        catalogue: LogIndex(message.catalogue_index),
        reaches: message.reaches.into_iter().map(NodeId).collect(),
        metadata_leader: message.metadata_leader.map(NodeId),
        is_behind: message.is_behind,
        leaders: condition.leaders.into_iter().map(NodeId).collect(),
        checks,
    }
}
