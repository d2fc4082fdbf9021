//! The outgoing queues to each peer, limited in bytes. The replicator never waits for them: a
//! message that doesn't fit is dropped and reported, and Raft sends it again.

use super::convert::weight;
use super::heartbeats::Heartbeat;
use crate::shard::inbox::{Inbox, ShardMessage};
use dlog_consensus::{MessageKind, PeerMessage};
use dlog_core::{LogId, NodeId, ShardId, limits};
use dlog_shard::{FairQueue, take_with_room};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use tokio::sync::mpsc;

/// Only a single message makes a larger bundle. A small append waits for the bundle before it, and
/// for the rest of its own: at 5 MB/s, each takes 25 ms.
pub const FULL_BUNDLE_BYTES: usize = 128 * limits::KIB;
const _: () = assert!(FULL_BUNDLE_BYTES <= limits::PEER_BUNDLE_BYTES_MAX);

/// Appends have their own streams to each peer, so that a heartbeat never waits behind a megabyte
/// of entries. All appends of a group use the same stream, so their order holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Votes, heartbeats, answers.
    Consensus,
    /// Appends.
    Bulk,
}

impl Priority {
    /// The stream that a message belongs to.
    pub fn of(message: &PeerMessage) -> Priority {
        match message.kind {
            MessageKind::Append | MessageKind::Snapshot => Priority::Bulk,
            _ => Priority::Consensus,
        }
    }
}

#[derive(Debug)]
pub enum OutboxItem {
    /// All heartbeats of a turn.
    Heartbeats(Vec<Heartbeat>),
    Message(PeerMessage),
}

impl OutboxItem {
    /// Its size in a queue, in bytes.
    pub fn weight(&self) -> usize {
        match self {
            OutboxItem::Heartbeats(heartbeats) => heartbeats.len() * Heartbeat::WEIGHT,
            OutboxItem::Message(message) => weight(message),
        }
    }
}

/// The messages of one replicator turn, by stream. It is used again for the next turn.
#[derive(Default)]
pub struct TurnMessages(BTreeMap<(NodeId, Priority), Turn>);

#[derive(Default)]
struct Turn {
    heartbeats: Vec<Heartbeat>,
    items: Vec<OutboxItem>,
}

impl TurnMessages {
    pub fn push(&mut self, message: PeerMessage) {
        let turn = self.0.entry((message.to.node(), Priority::of(&message))).or_default();
        match Heartbeat::of(&message) {
            Some(heartbeat) => turn.heartbeats.push(heartbeat),
            None => turn.items.push(OutboxItem::Message(message)),
        }
    }
}

impl Turn {
    fn is_empty(&self) -> bool {
        self.heartbeats.is_empty() && self.items.is_empty()
    }

    fn take_items(&mut self) -> Vec<OutboxItem> {
        if !self.heartbeats.is_empty() {
            self.items.insert(0, OutboxItem::Heartbeats(std::mem::take(&mut self.heartbeats)));
        }
        take_with_room(&mut self.items)
    }
}

/// The queue of one stream. The messages of a turn are queued together.
pub struct Outbox {
    sender: mpsc::UnboundedSender<Vec<OutboxItem>>,
    queued: Arc<AtomicUsize>,
}

/// The receiving end of a queue. Taking an item releases its bytes.
pub struct OutboxEnd {
    receiver: mpsc::UnboundedReceiver<Vec<OutboxItem>>,
    /// The items that were received and not taken yet.
    items: FairQueue<OutboxItem>,
    priority: Priority,
    queued: Arc<AtomicUsize>,
}

impl OutboxEnd {
    /// The next item; `None` once the node shuts down.
    pub async fn next(&mut self) -> Option<OutboxItem> {
        loop {
            if let Some(item) = self.try_next() {
                return Some(item);
            }
            let turn = self.receiver.recv().await?;
            self.add(turn);
        }
    }

    /// The next item if one is there.
    pub fn try_next(&mut self) -> Option<OutboxItem> {
        self.try_next_within(usize::MAX)
    }

    /// The next item if one is there, and has at most so many bytes.
    pub fn try_next_within(&mut self, bytes: usize) -> Option<OutboxItem> {
        while let Ok(turn) = self.receiver.try_recv() {
            self.add(turn);
        }
        self.items.peek().filter(|item| item.weight() <= bytes)?;
        self.items.pop().inspect(|item| _ = self.queued.fetch_sub(item.weight(), Ordering::Relaxed))
    }

    fn add(&mut self, turn: Vec<OutboxItem>) {
        for item in turn {
            // Only appends are long enough to be worth passing. All others count as one log.
            let log = match &item {
                OutboxItem::Message(message) if self.priority == Priority::Bulk => message.log,
                _ => LogId::GROUP_ZERO,
            };
            self.items.push(log, item.weight(), item);
        }
    }
}

fn new_queue(priority: Priority) -> (Outbox, OutboxEnd) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let queued = Arc::<AtomicUsize>::default();
    let end = OutboxEnd {
        receiver,
        items: FairQueue::new(FULL_BUNDLE_BYTES),
        priority,
        queued: Arc::clone(&queued),
    };
    (Outbox { sender, queued }, end)
}

/// Of `n` streams with one priority, shard `s` uses number `s % n`.
fn of_shard(outboxes: &[Outbox], shard: ShardId) -> &Outbox {
    &outboxes[usize::from(shard.0) % outboxes.len()]
}

/// The queues to all peers.
#[derive(Default)]
pub struct Outboxes {
    by_peer: RwLock<BTreeMap<(NodeId, Priority), Vec<Outbox>>>,
}

impl Outboxes {
    /// Opens the queues of so many streams. Returns none if they are open already.
    pub fn open(&self, node: NodeId, priority: Priority, streams: usize) -> Vec<OutboxEnd> {
        let mut map = self.by_peer.write().expect("no holder panics");
        if map.contains_key(&(node, priority)) {
            return Vec::new();
        }
        let (outboxes, ends) = (0..streams).map(|_| new_queue(priority)).unzip();
        map.insert((node, priority), outboxes);
        ends
    }

    /// Bytes that wait for each peer, by priority.
    pub fn queued(&self) -> Vec<(NodeId, Priority, usize)> {
        let map = self.by_peer.read().expect("no holder panics");
        let bytes = |outboxes: &[Outbox]| {
            outboxes.iter().map(|outbox| outbox.queued.load(Ordering::Relaxed)).sum()
        };
        map.iter().map(|((node, priority), outboxes)| (*node, *priority, bytes(outboxes))).collect()
    }

    /// The bytes that wait in a shard's stream of appends to a node.
    pub fn appends_queued(&self, node: NodeId, shard: ShardId) -> usize {
        let map = self.by_peer.read().expect("no holder panics");
        map.get(&(node, Priority::Bulk))
            .map_or(0, |outboxes| of_shard(outboxes, shard).queued.load(Ordering::Relaxed))
    }

    /// Closes the queues to a node that was removed.
    pub fn forget(&self, node: NodeId) {
        self.by_peer.write().expect("no holder panics").retain(|(peer, _), _| *peer != node);
    }

    /// Closes all queues: their streams end once they are empty.
    pub fn close(&self) {
        self.by_peer.write().expect("no holder panics").clear();
    }

    /// Queues the messages of one turn. If a peer's queue is full, its messages are dropped, and
    /// their senders are informed. Messages to this node or to an unknown one are dropped silently.
    pub fn send(&self, messages: &mut TurnMessages, shard: ShardId, inbox: &Inbox) {
        if messages.0.values().all(Turn::is_empty) {
            return;
        }
        let map = self.by_peer.read().expect("no holder panics");
        let mut lost = BTreeSet::new();
        for (stream, turn) in messages.0.iter_mut().filter(|(_, turn)| !turn.is_empty()) {
            let mut turn = turn.take_items();
            let Some(outboxes) = map.get(stream) else { continue };
            let outbox = of_shard(outboxes, shard);
            let before = outbox.queued.load(Ordering::Relaxed);
            let mut bytes = 0;
            turn.retain(|item| {
                let weight = item.weight();
                let fits = before + bytes + weight <= limits::PEER_QUEUE_BYTES_MAX;
                if fits {
                    bytes += weight;
                } else if let OutboxItem::Message(message) = item {
                    lost.insert((message.from, message.to));
                }
                fits
            });
            // Count the bytes before the receiver can subtract them.
            outbox.queued.fetch_add(bytes, Ordering::Relaxed);
            if outbox.sender.send(turn).is_err() {
                outbox.queued.fetch_sub(bytes, Ordering::Relaxed);
            }
        }
        // The other logs have lost nothing, and would send all that they have in flight again.
        for (replica, peer) in lost {
            inbox.send(ShardMessage::Dropped { replica, peer });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use dlog_consensus::WireEntry;
    use dlog_core::{FrameKind, LogIndex, ReplicaId, Term};

    fn turn_of(messages: impl IntoIterator<Item = PeerMessage>) -> TurnMessages {
        let mut turn = TurnMessages::default();
        messages.into_iter().for_each(|message| turn.push(message));
        turn
    }

    fn payload(item: Option<OutboxItem>) -> Option<usize> {
        match item? {
            OutboxItem::Message(message) => Some(message.entries[0].payload.len()),
            OutboxItem::Heartbeats(_) => None,
        }
    }

    fn append(bytes: usize) -> PeerMessage {
        PeerMessage {
            log: LogId(1),
            from: ReplicaId::new(NodeId(1), 1),
            to: ReplicaId::new(NodeId(2), 1),
            kind: MessageKind::Append,
            term: Term(1),
            log_term: Term(0),
            index: LogIndex(0),
            commit: LogIndex(0),
            commit_term: Term(0),
            entries: vec![WireEntry {
                term: Term(1),
                index: LogIndex(1),
                kind: FrameKind::Records,
                payload: Bytes::from(vec![0; bytes]),
            }],
            reject: false,
            reject_hint: LogIndex(0),
            context: Default::default(),
            priority: 0,
            snapshot: None,
        }
    }

    #[test]
    fn a_full_queue_drops_and_tells() {
        let (inbox, mut queue) = Inbox::new();
        let outboxes = Outboxes::default();
        let mut end = outboxes.open(NodeId(2), Priority::Bulk, 1).remove(0);
        assert!(outboxes.open(NodeId(2), Priority::Bulk, 1).is_empty(), "it is open already");
        let size = limits::PEER_QUEUE_BYTES_MAX / 2;
        outboxes.send(&mut turn_of([append(size), append(size), append(1)]), ShardId(0), &inbox);
        assert!(
            matches!(queue.try_recv(), Ok(ShardMessage::Dropped { peer, .. }) if peer == append(0).to)
        );
        assert_eq!(
            outboxes.queued(),
            [(NodeId(2), Priority::Bulk, weight(&append(size)) + weight(&append(1)))]
        );
        assert_eq!(payload(end.try_next()), Some(size), "the first fits");
        assert_eq!(payload(end.try_next()), Some(1), "a small one fits behind it");
        assert!(end.try_next().is_none());
        outboxes.send(&mut turn_of([append(size)]), ShardId(0), &inbox);
        assert!(end.try_next().is_some(), "taking gives the bytes back");
        assert!(queue.try_recv().is_err());
    }

    #[test]
    fn each_shard_keeps_to_one_stream() {
        let outboxes = Outboxes::default();
        let mut ends = outboxes.open(NodeId(2), Priority::Bulk, 2);
        for shard in [0, 1, 2, 1, 0] {
            outboxes.send(&mut turn_of([append(shard.into())]), ShardId(shard), &Inbox::new().0);
        }
        assert_eq!(outboxes.queued(), [(NodeId(2), Priority::Bulk, 5 * weight(&append(0)) + 4)]);
        let shards = ends
            .iter_mut()
            .map(|end| Vec::from_iter(std::iter::from_fn(|| payload(end.try_next()))));
        assert_eq!(Vec::from_iter(shards), [vec![0, 2, 0], vec![1, 1]]);
    }

    #[test]
    fn a_small_append_passes_those_of_other_logs() {
        let outboxes = Outboxes::default();
        let mut end = outboxes.open(NodeId(2), Priority::Bulk, 1).remove(0);
        outboxes.send(
            &mut turn_of([append(90_000), append(180_000), append(2)]),
            ShardId(0),
            &Inbox::new().0,
        );
        assert_eq!(payload(end.try_next()), Some(90_000));
        outboxes.send(
            &mut turn_of([PeerMessage { log: LogId(2), ..append(100) }]),
            ShardId(0),
            &Inbox::new().0,
        );
        assert_eq!(
            Vec::from_iter(std::iter::from_fn(|| payload(end.try_next_within(5000)))),
            [100]
        );
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| payload(end.try_next()))), [180_000, 2]);
    }

    #[test]
    fn heartbeats_of_a_turn_go_together_before_the_rest() {
        let outboxes = Outboxes::default();
        let mut end = outboxes.open(NodeId(2), Priority::Consensus, 1).remove(0);
        let of_kind = |kind| PeerMessage { kind, entries: Vec::new(), ..append(0) };
        let (heartbeat, vote) =
            (of_kind(MessageKind::Heartbeat), of_kind(MessageKind::RequestVote));
        outboxes.send(
            &mut turn_of([heartbeat.clone(), vote.clone(), heartbeat.clone()]),
            ShardId(0),
            &Inbox::new().0,
        );
        let expected = Heartbeat::of(&heartbeat).expect("it says no more");
        assert!(
            matches!(end.try_next(), Some(OutboxItem::Heartbeats(both)) if both == [expected; 2])
        );
        assert!(matches!(end.try_next(), Some(OutboxItem::Message(message)) if message == vote));
        assert!(end.try_next().is_none());
        assert_eq!(outboxes.queued(), [(NodeId(2), Priority::Consensus, 0)]);
    }
}
