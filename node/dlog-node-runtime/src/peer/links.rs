//! [`LinkWatch`]: what this node knows about its links to its peers, and what those tell of theirs.
//! The streams report to it, and so do `cluster::links` and `cluster::connectivity`.

use crate::shard::outbox::Priority;
use dlog_core::{LogIndex, MonotonicTime, NodeId};
use dlog_replication::connectivity::PeerState;
use dlog_replication::links::{Links, avoids};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// When a peer starts, stops or is cut off, its streams follow each other within this time.
const TOGETHER: Duration = Duration::from_secs(1);

/// The bytes of a peer's streams since this node's start.
#[derive(Debug, Default)]
pub struct PeerBytes {
    pub sent: AtomicU64,
    pub received: AtomicU64,
}

#[derive(Debug, Default)]
pub struct LinkWatch(Mutex<LinkTable>);

#[derive(Debug, Default)]
struct LinkTable {
    links: Links,
    /// The peers whose stream for small messages is up.
    peers: BTreeMap<NodeId, Peer>,
    /// The peers at whose addresses no process has listened since they were last up.
    ended: BTreeSet<NodeId>,
    /// The nodes that others have reached for a while, and this one hasn't.
    cut: BTreeSet<NodeId>,
    /// Whether this node's catalogue has stayed behind a peer's.
    is_behind: bool,
    bytes: BTreeMap<NodeId, Arc<PeerBytes>>,
    /// For [`LinkWatch::take_addresses`].
    addresses: Vec<(NodeId, IpAddr)>,
}

#[derive(Debug)]
struct Peer {
    up_since: Instant,
    /// The last measurements, with the newest first.
    round_trips: [Duration; 3],
    /// When a stream for entries first failed since that was last looked at.
    bulk_failed: Option<Instant>,
    /// How many of its own links it suspects.
    suspect_links: usize,
    /// `None` until it has told it.
    state: Option<PeerState>,
}

impl Peer {
    /// The shortest measurement, since a busy process only ever makes one longer.
    fn round_trip(&self) -> Duration {
        self.round_trips.into_iter().min().unwrap_or_default()
    }
}

impl LinkWatch {
    /// `round_trip` is the time until the answer to the hello.
    pub fn note_up(&self, node: NodeId, priority: Priority, address: IpAddr, round_trip: Duration) {
        if priority == Priority::Consensus {
            let mut state = self.state();
            let up_since = Instant::now();
            let round_trips = [round_trip; 3];
            state.ended.remove(&node);
            state.addresses.push((node, address));
            state.peers.insert(
                node,
                Peer { up_since, round_trips, bulk_failed: None, suspect_links: 0, state: None },
            );
        }
    }

    pub fn note_round_trip(&self, node: NodeId, round_trip: Duration) {
        if let Some(Peer { round_trips, .. }) = self.state().peers.get_mut(&node) {
            *round_trips = [round_trip, round_trips[0], round_trips[1]];
        }
    }

    /// `None` unless the node is connected.
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.state().peers.get(&node).map(Peer::round_trip)
    }

    pub fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        self.state().peers.iter().map(|(node, peer)| (*node, peer.round_trip())).collect()
    }

    pub fn bytes(&self, node: NodeId) -> Arc<PeerBytes> {
        Arc::clone(self.state().bytes.entry(node).or_default())
    }

    pub fn note_down(&self, node: NodeId, priority: Priority) {
        let peers = &mut self.state().peers;
        match (priority, peers.get_mut(&node)) {
            (Priority::Consensus, _) => drop(peers.remove(&node)),
            (Priority::Bulk, Some(peer)) if peer.up_since.elapsed() >= TOGETHER => {
                peer.bulk_failed.get_or_insert_with(Instant::now);
            }
            (Priority::Bulk, _) => {}
        }
    }

    pub fn note_ended(&self, node: NodeId) {
        self.state().ended.insert(node);
    }

    pub fn has_ended(&self, node: NodeId) -> bool {
        self.state().ended.contains(&node)
    }

    /// Counts the streams for entries that have failed alone. Returns the peers that small messages
    /// reach, and since when.
    pub fn look(&self, now: MonotonicTime) -> Vec<(NodeId, Instant)> {
        let LinkTable { links, peers, .. } = &mut *self.state();
        for (node, peer) in peers.iter_mut() {
            if peer.bulk_failed.take_if(|at| at.elapsed() >= TOGETHER).is_some() {
                links.note_failure(*node, now);
            }
        }
        peers.iter().map(|(node, peer)| (*node, peer.up_since)).collect()
    }

    /// A large probe has failed. It counts only if small messages have passed since `up_since`.
    pub fn note_failed_probe(&self, node: NodeId, up_since: Instant, now: MonotonicTime) {
        let mut state = self.state();
        if state.peers.get(&node).is_some_and(|peer| peer.up_since == up_since) {
            state.links.note_failure(node, now);
        }
    }

    pub fn note_suspect_links(&self, node: NodeId, count: usize) {
        self.state().peers.entry(node).and_modify(|peer| peer.suspect_links = count);
    }

    pub fn note_state(&self, node: NodeId, told: PeerState) {
        self.state().peers.entry(node).and_modify(|peer| peer.state = Some(told));
    }

    pub fn connected(&self) -> BTreeSet<NodeId> {
        self.state().peers.keys().copied().collect()
    }

    pub fn peer_states(&self) -> BTreeMap<NodeId, PeerState> {
        self.state()
            .peers
            .iter()
            .filter_map(|(node, peer)| Some((*node, peer.state.clone()?)))
            .collect()
    }

    /// The connected peers that say that they lead partitions.
    pub fn leaders(&self) -> BTreeSet<NodeId> {
        let leads = |(node, peer): &(&NodeId, &Peer)| {
            peer.state.as_ref().is_some_and(|state| state.leaders.contains(node))
        };
        self.state().peers.iter().filter(leads).map(|(node, _)| *node).collect()
    }

    /// The addresses at which peers were connected since the last call, in their order.
    pub fn take_addresses(&self) -> Vec<(NodeId, IpAddr)> {
        std::mem::take(&mut self.state().addresses)
    }

    /// The last command that the catalogue of a connected peer has.
    pub fn newest_catalogue(&self) -> LogIndex {
        self.state()
            .peers
            .values()
            .filter_map(|peer| Some(peer.state.as_ref()?.catalogue))
            .max()
            .unwrap_or_default()
    }

    pub fn is_peer_behind(&self, node: NodeId) -> bool {
        self.state()
            .peers
            .get(&node)
            .and_then(|peer| peer.state.as_ref())
            .is_some_and(|state| state.is_behind)
    }

    pub fn is_behind(&self) -> bool {
        self.state().is_behind
    }

    /// Returns the earlier value.
    pub fn set_behind(&self, is_behind: bool) -> bool {
        std::mem::replace(&mut self.state().is_behind, is_behind)
    }

    /// The nodes that run, but whose links to this one are cut.
    pub fn cut(&self) -> BTreeSet<NodeId> {
        self.state().cut.clone()
    }

    /// Returns the earlier value.
    pub fn set_cut(&self, cut: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        std::mem::replace(&mut self.state().cut, cut)
    }

    pub fn links(&self) -> Links {
        self.state().links.clone()
    }

    /// The peers to which no leadership should return yet.
    pub fn avoided(&self, now: MonotonicTime) -> Vec<NodeId> {
        let state = self.state();
        let own = state.links.suspect(now);
        let avoided =
            state.peers.iter().filter(|(node, peer)| avoids(&own, **node, peer.suspect_links));
        avoided.map(|(node, _)| *node).collect()
    }

    fn state(&self) -> MutexGuard<'_, LinkTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
