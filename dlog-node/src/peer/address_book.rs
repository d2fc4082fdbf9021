//! The peer address of every node. It first comes from `--initial-cluster` or from the node itself.
//! The catalogue's address replaces both.

use dlog_core::NodeId;
use dlog_core::limits::{ADDRESS_BYTES_MAX, NODES_MAX};
use std::collections::BTreeMap;
use std::sync::RwLock;

/// Node id to `HOST:PORT`.
#[derive(Default)]
pub struct AddressBook {
    by_node: RwLock<BTreeMap<NodeId, String>>,
}

impl AddressBook {
    /// Where `node` answers, if known.
    pub fn get(&self, node: NodeId) -> Option<String> {
        self.by_node.read().expect("no holder panics").get(&node).cloned()
    }

    /// Notes an address. An empty one is ignored.
    pub fn set(&self, node: NodeId, address: &str) {
        if !address.is_empty() {
            self.by_node.write().expect("no holder panics").insert(node, address.to_string());
        }
    }

    /// Stores the address that a node advertises, if no other is known. A joining node needs this,
    /// since its first messages come from nodes that aren't in its catalogue yet. Returns whether
    /// the address is new.
    pub fn learn(&self, node: NodeId, address: &str) -> bool {
        let mut by_node = self.by_node.write().expect("no holder panics");
        // Remote input must not exhaust the memory.
        let possible = (1..=ADDRESS_BYTES_MAX).contains(&address.len()) && by_node.len() < NODES_MAX;
        let is_new = possible && !by_node.contains_key(&node);
        if is_new {
            by_node.insert(node, address.to_string());
        }
        is_new
    }

    /// Forgets a removed node.
    pub fn forget(&self, node: NodeId) {
        self.by_node.write().expect("no holder panics").remove(&node);
    }

    /// Every node with a known address.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.by_node.read().expect("no holder panics").keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nodes_own_word_counts_where_nothing_is_known() {
        let book = AddressBook::default();
        assert!(book.learn(NodeId(1), "a:1"));
        assert!(!book.learn(NodeId(1), "b:1"), "it said otherwise before");
        book.set(NodeId(1), "c:1");
        assert!(!book.learn(NodeId(1), "a:1"));
        assert_eq!(book.get(NodeId(1)).as_deref(), Some("c:1"));
        assert!(!book.learn(NodeId(2), "") && !book.learn(NodeId(2), &"x".repeat(ADDRESS_BYTES_MAX + 1)));
        let learned = (2..).take_while(|node| book.learn(NodeId(*node), "x:1")).count();
        assert_eq!(learned, NODES_MAX - 1, "no more than a cluster may have");
    }
}
