//! One outgoing stream of Raft messages: looks for its node, sends the queued messages in bundles,
//! and starts over when the connection breaks. Of the streams to a node, only that for
//! consensus tries several addresses; the others follow it.

use super::address_book::AddressBook;
use super::arrivals::Arrivals;
use super::dial::{Dialed, Down, dial, ended};
use super::hello::{Admitted, HelloCheck};
use super::links::LinkWatch;
use super::presence::Presence;
use crate::auth::{Auth, Transport};
use crate::base::grouped_log::GroupedLog;
use crate::base::names::Names;
use crate::base::polling::when_woken;
use crate::shard::convert;
use crate::shard::heartbeats::Packer;
use crate::shard::inbox::{Inbox, ShardMessage};
use crate::shard::outbox::{FULL_BUNDLE_BYTES, OutboxEnd, OutboxItem, Priority};
use crate::shard::synced::Reported;
use dlog_core::NodeId;
use dlog_protocol::peer_stream::fields::Fields;
use dlog_protocol::peer_stream::{
    BEAT_INTERVAL, MessageReader, MessageWriter, ReadHalf, WriteHalf,
};
use dlog_protocol::v1::{Hello, PeerBundle, PeerNotice, StreamPriority};
use dlog_replication::Catalogue;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Pause after the first failure; doubles up to the longest. It begins small, because the next try
/// shows whether the peer's process has ended, and until then its partitions have no leader.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
/// Longest pause: a node that comes back is found within half an election timeout.
const BACKOFF_LONGEST: Duration = Duration::from_millis(400);
/// How soon an idle stream reports what was synced here, so that all peers know it. A copy of this
/// directory that is older by no more than this may still be admitted by a peer.
const REPORT_SYNCED_INTERVAL: Duration = BEAT_INTERVAL;
/// A node that is unreachable for longer is logged with a warning. A restart takes less.
const MISSED_AFTER: Duration = Duration::from_secs(60);

/// One stream to one peer.
pub struct Outgoing {
    pub node: NodeId,
    /// Says how to connect, and checks the peer's certificate.
    pub auth: Arc<Auth>,
    /// The messages that it carries.
    pub priority: Priority,
    /// Where peers are.
    pub book: Arc<AddressBook>,
    /// The identity of this node.
    pub hello: Arc<HelloCheck>,
    /// The peers that have a stream open to this node.
    pub presence: Arc<Presence>,
    pub links: Arc<LinkWatch>,
    /// The shards that use the stream. They are informed when it breaks.
    pub inboxes: Vec<Inbox>,
    /// The arrival times of old entries.
    pub arrivals: Arrivals,
    /// Has the name that the peer's certificate must have.
    pub catalogue: watch::Receiver<Arc<Catalogue>>,
    /// The nodes' names, for the log.
    pub names: Names,
    /// Recent log lines, to avoid repetition.
    pub grouped_log: Arc<GroupedLog>,
}

/// The state of a stream, as it was logged.
struct Link {
    is_up: bool,
    down_since: Instant,
    missed: bool,
}

impl Outgoing {
    /// Runs until the queue is closed.
    pub async fn run(self, mut queue: OutboxEnd) {
        let mut backoff = BACKOFF_FIRST;
        let mut link = Link { is_up: false, down_since: Instant::now(), missed: false };
        loop {
            let addresses = match self.priority {
                Priority::Consensus => self.book.candidates(self.node),
                Priority::Bulk => Vec::from_iter(self.book.get(self.node)),
            };
            if addresses.is_empty() {
                self.note_down(&mut link, &"no address is known".into());
            }
            for (tried, address) in addresses.iter().enumerate() {
                let Err(down) = self.connect_and_send(address, &mut queue, &mut link).await else {
                    return;
                };
                let was_up = link.is_up;
                // A closed port at a mere guess doesn't show that the process has ended.
                self.note_down(
                    &mut link,
                    &Down { no_listener: down.no_listener && tried == 0, ..down },
                );
                if was_up {
                    backoff = BACKOFF_FIRST;
                    break;
                }
            }
            // Drop the messages that are queued while disconnected. They become stale, and Raft
            // sends them again.
            let pause = tokio::time::sleep(backoff);
            tokio::pin!(pause);
            loop {
                tokio::select! {
                    () = &mut pause => break,
                    item = queue.next() => if item.is_none() { return },
                }
            }
            backoff = (backoff * 2).min(BACKOFF_LONGEST);
        }
    }

    /// Tells the log and the shards that the node can't be reached.
    fn note_down(&self, link: &mut Link, down: &Down) {
        self.log_down(link, down);
        self.links.note_down(self.node, self.priority);
        // All its messages were delivered before its streams count as closed.
        let has_ended = down.no_listener
            && self.priority == Priority::Consensus
            && !self.presence.has(self.node);
        if has_ended {
            self.links.note_ended(self.node);
        }
        for inbox in &self.inboxes {
            inbox.send(ShardMessage::Unreachable { node: self.node });
            if has_ended {
                inbox.send(ShardMessage::Ended { node: self.node });
            }
        }
    }

    /// Only one of a peer's streams is logged, unless only another is down.
    fn log_down(&self, link: &mut Link, down: &Down) {
        let node = self.names.of_node(self.node);
        let error = &down.text;
        let speaks = self.priority == Priority::Consensus;
        tracing::debug!(node, error, priority = ?self.priority, "a stream to a node is down");
        if std::mem::take(&mut link.is_up) {
            (link.down_since, link.missed) = (Instant::now(), false);
            if speaks {
                tracing::info!(node, error, "lost the connection to a node; reconnecting");
            }
        }
        let is_missed = down.refused || link.down_since.elapsed() >= MISSED_AFTER;
        if is_missed && !link.missed && (speaks || self.presence.has(self.node)) {
            link.missed = true;
            tracing::warn!(node, error, "a node can't be reached; still retrying");
        }
    }

    /// `Ok` when the queue is closed, else why the stream ended.
    async fn connect_and_send(
        &self,
        address: &str,
        queue: &mut OutboxEnd,
        link: &mut Link,
    ) -> Result<(), Down> {
        let priority = match self.priority {
            Priority::Consensus => StreamPriority::Consensus,
            Priority::Bulk => StreamPriority::Bulk,
        };
        let dialed =
            dial(&self.auth, &self.hello, &self.names.of_node(self.node), address, priority)
                .await?;
        let Dialed { transport, ip, hello, halves: (mut notices, mut bundles), round_trip } =
            dialed;
        let peer = self.admit(address, &transport, &hello)?;
        link.is_up = true;
        self.links.note_up(self.node, self.priority, ip, round_trip);
        let _connected = (self.priority == Priority::Consensus).then(|| {
            tracing::info!(node = hello.name.as_str(), address, "connected to a node");
            self.book.connect(self.node, peer.boot, address)
        });
        // Sending and receiving go on at the same time: a peer that is cut off accepts no bundle,
        // and only its silence shows it.
        let broken = async {
            tokio::select! {
                why = self.receive_notices(&mut notices) => why,
                error = self.auth.node_refused(&transport) => error.message,
            }
        };
        tokio::select! {
            sent = self.send(queue, Packer::default(), &mut bundles) => sent?,
            why = when_woken(broken) => return Err(why.into()),
        }
        // The node was removed, or this one stops. What it has last told must not count for ever.
        self.links.note_down(self.node, self.priority);
        bundles.finish(notices).await;
        Ok(())
    }

    /// Checks that this stream's node has answered. Any other is left before its start is recorded,
    /// since it may be a copy of a node that runs.
    fn admit(&self, address: &str, transport: &Transport, hello: &Hello) -> Result<Admitted, Down> {
        if hello.node_id != self.node.0 {
            return Err(Down::refused(format!(
                "{address} is node {}, not node {}",
                hello.node_id, self.node
            )));
        }
        let name = self.catalogue.borrow().node(self.node).map(|info| info.name.clone());
        self.auth
            .admit_node(transport, name.as_deref())
            .map_err(|error| Down::refused(error.message))?;
        if self.book.connection(self.node).is_some() && self.hello.is_new_start(hello) {
            return Err("an earlier start of the node is still connected".into());
        }
        self.hello.check(Some(hello)).map_err(|refused| Down::refused(refused.error.message))
    }

    /// Sends the queued messages until the queue is closed.
    async fn send(
        &self,
        queue: &mut OutboxEnd,
        mut packer: Packer,
        bundles: &mut MessageWriter<WriteHalf>,
    ) -> Result<(), String> {
        let mut reported = Reported::default();
        let bytes = self.links.bytes(self.node);
        let mut beat = tokio::time::interval(REPORT_SYNCED_INTERVAL);
        beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let bundle = tokio::select! {
                // Any bundle does the work of a beat.
                biased;
                item = queue.next() => match item {
                    Some(item) => {
                        let mut bundle = bundle(item, queue, &self.arrivals, &mut packer, bundles.fields());
                        // Read after the last message was taken: see `synced`.
                        bundle.synced = self.hello.synced().take_risen(&mut reported);
                        bundle
                    }
                    None => return Ok(()),
                },
                _ = beat.tick() => {
                    // One of the streams is enough.
                    let reports_synced = self.priority == Priority::Consensus;
                    let synced = if reports_synced { self.hello.synced().take_risen(&mut reported) } else { Vec::new() };
                    PeerBundle { synced, ..PeerBundle::default() }
                }
            };
            bundles.send(&bundle).await.map_err(|error| ended(&error))?;
            bytes.sent.fetch_add(bundles.take_count(), Ordering::Relaxed);
        }
    }

    /// Receives the peer's notices until the stream ends, and returns why it ended.
    async fn receive_notices(&self, notices: &mut MessageReader<ReadHalf>) -> String {
        loop {
            match notices.next::<PeerNotice>().await {
                Ok(Some(PeerNotice { error: Some(error), .. })) => {
                    if let Some(times) = self.grouped_log.warns(&error.message) {
                        let node = self.names.of_node(self.node);
                        tracing::warn!(
                            node,
                            error = error.message,
                            times,
                            "a node rejected a message from this one"
                        );
                    }
                }
                Ok(Some(PeerNotice { addresses, state, condition, .. })) => {
                    if let (Some(state), Some(condition)) = (state, condition) {
                        let state = super::state::from_messages(state, condition);
                        self.links.note_state(self.node, state);
                    }
                    for known in addresses {
                        self.book.hint(NodeId(known.node_id), &known.peer_address);
                    }
                }
                Ok(None) => return "the peer ended the stream".to_string(),
                Err(error) => return ended(&error),
            }
        }
    }
}

/// A bundle of `first` and further queued messages, up to the size limit. Its `messages` go to
/// `fields`.
fn bundle(
    first: OutboxItem,
    queue: &mut OutboxEnd,
    arrivals: &Arrivals,
    packer: &mut Packer,
    fields: &mut Fields,
) -> PeerBundle {
    let mut bundle = PeerBundle::default();
    let mut heartbeats = Vec::new();
    let mut bytes = 0;
    let mut next = Some(first);
    while let Some(item) = next {
        bytes += item.weight();
        match item {
            OutboxItem::Heartbeats(of_turn) => heartbeats.extend(of_turn),
            OutboxItem::Message(message) => {
                arrivals.add(&message, &mut bundle);
                convert::write(message, fields);
            }
        }
        next = queue.try_next_within(FULL_BUNDLE_BYTES.saturating_sub(bytes));
    }
    packer.pack(heartbeats, &mut bundle);
    bundle
}
