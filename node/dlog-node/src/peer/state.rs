//! Converts a node's [`PeerState`] to and from its message.

use dlog_core::{LogIndex, NodeId};
use dlog_protocol::v1;
use dlog_replication::connectivity::PeerState;

pub fn to_message(state: &PeerState) -> v1::PeerState {
    v1::PeerState {
        catalogue_index: state.catalogue.0,
        reaches: state.reaches.iter().map(|node| node.0).collect(),
        metadata_leader: state.metadata_leader.map(|node| node.0),
        is_behind: state.is_behind,
    }
}

pub fn from_message(message: v1::PeerState) -> PeerState {
    PeerState {
        catalogue: LogIndex(message.catalogue_index),
        reaches: message.reaches.into_iter().map(NodeId).collect(),
        metadata_leader: message.metadata_leader.map(NodeId),
        is_behind: message.is_behind,
    }
}
