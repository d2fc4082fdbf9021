//! [`Presence`]: the nodes that have a stream open to this one. A node that refuses connections
//! counts as stopped only if it has no such stream.

use dlog_core::NodeId;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Open streams, by the node that they are from.
#[derive(Debug, Default)]
pub struct Presence(Mutex<BTreeMap<NodeId, usize>>);

/// One stream, open until this is dropped.
#[derive(Debug)]
pub struct Present<'a> {
    presence: &'a Presence,
    node: NodeId,
}

impl Presence {
    /// A stream of this node is open.
    pub fn enter(&self, node: NodeId) -> Present<'_> {
        self.change(node, |streams| streams + 1);
        Present { presence: self, node }
    }

    /// Whether the node has an open stream.
    pub fn has(&self, node: NodeId) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&node).is_some_and(|streams| *streams > 0)
    }

    fn change(&self, node: NodeId, to: impl Fn(usize) -> usize) {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let streams = open.entry(node).or_default();
        *streams = to(*streams);
    }
}

impl Drop for Present<'_> {
    fn drop(&mut self) {
        self.presence.change(self.node, |streams| streams.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_here_while_it_has_a_stream() {
        let (presence, node) = (Presence::default(), NodeId(2));
        let first = presence.enter(node);
        let second = presence.enter(node);
        drop(first);
        assert!(presence.has(node) && !presence.has(NodeId(3)));
        drop(second);
        assert!(!presence.has(node));
    }
}
