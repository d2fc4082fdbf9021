//! [`Presence`]: the nodes that have a stream open to this one. A node that refuses connections
//! counts as stopped only if it has no such stream.

use dlog_core::NodeId;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Open streams, by the node that they are from.
#[derive(Debug, Default)]
pub struct Presence(Mutex<BTreeMap<NodeId, Streams>>);

#[derive(Debug)]
struct Streams {
    open: usize,
    changed: Instant,
}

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
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&node)
            .is_some_and(|streams| streams.open > 0)
    }

    /// The time since the node's last stream closed. `None` if it has one, or never had one.
    pub fn absent_for(&self, node: NodeId) -> Option<Duration> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&node).filter(|streams| streams.open == 0).map(|streams| streams.changed.elapsed())
    }

    fn change(&self, node: NodeId, to: impl Fn(usize) -> usize) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let open = to(all.get(&node).map_or(0, |streams| streams.open));
        all.insert(node, Streams { open, changed: Instant::now() });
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
        assert_eq!([presence.absent_for(node), presence.absent_for(NodeId(3))], [None, None]);
        drop(second);
        assert!(!presence.has(node) && presence.absent_for(node).is_some());
    }
}
