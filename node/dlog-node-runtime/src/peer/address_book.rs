//! Where the other nodes are. A node may start under a new address at any time, and can enter it in
//! the catalogue only once it hears from a majority. So the catalogue's address is one guess among
//! others, and an address counts as the node's once its hello was admitted there.

use dlog_core::limits::{ADDRESS_BYTES_MAX, NODES_MAX};
use dlog_core::{Boot, NodeId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The most hints that are kept for one node. Each makes the search for it longer.
const HINTS_MAX: usize = 4;

/// The peer addresses (`HOST:PORT`) of all nodes.
#[derive(Default)]
pub struct AddressBook {
    by_node: RwLock<BTreeMap<NodeId, Entry>>,
    /// Counts the connections that were made.
    generation: AtomicU64,
}

#[derive(Default)]
struct Entry {
    /// Where the node answered last.
    found: Option<String>,
    /// The start that answers there, while the connection lasts.
    connected: Option<Boot>,
    /// Its address in the catalogue.
    registered: Option<String>,
    /// What `--initial-cluster`, the node itself or another node has said since it was found, the
    /// latest first.
    hints: VecDeque<String>,
}

impl Entry {
    /// The likeliest first.
    fn addresses(&self) -> impl Iterator<Item = &String> {
        self.found.iter().chain(&self.registered).chain(&self.hints)
    }

    fn connection(&self) -> Option<(&String, Boot)> {
        self.found.as_ref().zip(self.connected)
    }
}

/// A node counts as connected until this is dropped.
pub struct Connected<'a> {
    book: &'a AddressBook,
    node: NodeId,
}

impl AddressBook {
    /// The book of the node that runs this start at this address.
    pub fn new(own: NodeId, boot: Boot, address: &str) -> AddressBook {
        let entry =
            Entry { found: Some(address.to_string()), connected: Some(boot), ..Entry::default() };
        AddressBook {
            by_node: RwLock::new(BTreeMap::from([(own, entry)])),
            generation: AtomicU64::new(0),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<NodeId, Entry>> {
        self.by_node.read().expect("no holder panics")
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<NodeId, Entry>> {
        self.by_node.write().expect("no holder panics")
    }

    /// The likeliest address of `node`, but none at which another node was found since.
    pub fn get(&self, node: NodeId) -> Option<String> {
        let by_node = self.read();
        let entry = by_node.get(&node)?;
        let is_free = |address: &&String| {
            by_node.values().all(|other| other.found.as_ref() != Some(*address))
        };
        entry.found.as_ref().or_else(|| entry.addresses().find(is_free)).cloned()
    }

    /// The addresses at which to look for `node`, the likeliest first.
    pub fn candidates(&self, node: NodeId) -> Vec<String> {
        let mut candidates: Vec<String> = Vec::new();
        for address in self.read().get(&node).into_iter().flat_map(Entry::addresses) {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates.retain(|address| self.node_at(address).is_none_or(|there| there == node));
        candidates
    }

    /// The node that is connected at an address. That may be this one.
    pub fn node_at(&self, address: &str) -> Option<NodeId> {
        let is_there =
            |entry: &Entry| entry.connection().is_some_and(|(found, _)| found == address);
        self.read().iter().find(|(_, entry)| is_there(entry)).map(|(node, _)| *node)
    }

    /// Whether every node of the catalogue has answered somewhere since this one started.
    pub fn has_found_all(&self) -> bool {
        self.read().values().all(|entry| entry.registered.is_none() || entry.found.is_some())
    }

    /// Notes the catalogue's address of a node. An empty one is ignored.
    pub fn set_registered(&self, node: NodeId, address: &str) {
        if !address.is_empty() {
            self.write().entry(node).or_default().registered = Some(address.to_string());
        }
    }

    /// Notes where a node is said to be. This is tried only while the node isn't connected, so a
    /// wrong hint does no harm. Returns `false` if the hint is beyond the limits.
    pub fn hint(&self, node: NodeId, address: &str) -> bool {
        let mut by_node = self.write();
        // Remote input must not exhaust the memory.
        let has_room = by_node.len() < NODES_MAX || by_node.contains_key(&node);
        if !has_room || !(1..=ADDRESS_BYTES_MAX).contains(&address.len()) {
            return false;
        }
        let hints = &mut by_node.entry(node).or_default().hints;
        hints.retain(|hint| hint != address);
        hints.push_front(address.to_string());
        hints.truncate(HINTS_MAX);
        true
    }

    /// Notes that this start of a node has answered at an address, and was admitted.
    pub fn connect(&self, node: NodeId, boot: Boot, address: &str) -> Connected<'_> {
        let mut by_node = self.write();
        for left in by_node.values_mut().filter(|entry| entry.connected.is_none()) {
            left.found.take_if(|found| found.as_str() == address);
        }
        let entry = by_node.entry(node).or_default();
        (entry.found, entry.connected) = (Some(address.to_string()), Some(boot));
        entry.hints.clear();
        self.generation.fetch_add(1, Ordering::Relaxed);
        Connected { book: self, node }
    }

    /// The address and the start of a node that is connected.
    pub fn connection(&self, node: NodeId) -> Option<(String, Boot)> {
        self.read().get(&node)?.connection().map(|(address, boot)| (address.clone(), boot))
    }

    /// The connected nodes, and this one, with their addresses.
    pub fn connections(&self) -> Vec<(NodeId, String)> {
        self.read()
            .iter()
            .filter_map(|(node, entry)| Some((*node, entry.connection()?.0.clone())))
            .collect()
    }

    /// A number that changes whenever [`AddressBook::connections`] gains a node.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Forgets a removed node.
    pub fn forget(&self, node: NodeId) {
        self.write().remove(&node);
    }

    /// Every node with a known address.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.read().keys().copied().collect()
    }
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        if let Some(entry) = self.book.write().get_mut(&self.node) {
            entry.connected = None;
        }
    }
}

#[cfg(test)]
#[path = "address_book_tests.rs"]
mod tests;
