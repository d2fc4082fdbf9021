//! One outgoing stream of Raft messages: connects, sends its hello, sends the queued messages in
//! bundles, and starts over when the connection breaks.

use super::address_book::AddressBook;
use super::arrivals::Arrivals;
use super::hello::HelloCheck;
use super::pool::CONNECT_TIMEOUT;
use super::presence::Presence;
use crate::auth::{Auth, Transport};
use crate::base::grouped_log::GroupedLog;
use crate::base::names::Names;
use crate::shard::inbox::{Inbox, ShardMessage};
use crate::shard::outbox::{OutboxEnd, OutboxItem, Priority};
use crate::shard::synced::Reported;
use crate::shard::{convert, heartbeats};
use dlog_core::error::ErrorCode;
use dlog_core::{NodeId, limits};
use dlog_protocol::peer_stream::{self, BEAT_INTERVAL, Halves, MessageReader, MessageWriter, ReadHalf, WriteHalf};
use dlog_protocol::tls::TlsClient;
use dlog_protocol::v1::{PeerBundle, PeerNotice, StreamPriority};
use dlog_protocol::wire::Wire;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Pause after the first failure; doubles up to the longest. It begins small, because the next try
/// shows whether the peer's process has ended, and until then its partitions have no leader.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
/// Longest pause: a node that comes back is found within half an election timeout.
const BACKOFF_LONGEST: Duration = Duration::from_millis(400);
/// The peer must answer the hello within this.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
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
    /// All shards, which are informed when the stream breaks.
    pub inboxes: Vec<Inbox>,
    /// The arrival times of old entries.
    pub arrivals: Arrivals,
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

/// Why a stream is down.
#[derive(Debug)]
struct Down {
    text: String,
    /// The connection was refused: the host is up, but no process listens.
    no_listener: bool,
    /// One node has rejected the other, so waiting doesn't help.
    refused: bool,
}

impl Down {
    fn refused(text: impl Into<String>) -> Down {
        Down { refused: true, ..text.into().into() }
    }
}

impl<T: Into<String>> From<T> for Down {
    fn from(text: T) -> Down {
        Down { text: text.into(), no_listener: false, refused: false }
    }
}

impl Outgoing {
    /// Runs until the queue is closed.
    pub async fn run(self, mut queue: OutboxEnd) {
        let mut backoff = BACKOFF_FIRST;
        let mut link = Link { is_up: false, down_since: Instant::now(), missed: false };
        loop {
            let Err(down) = self.connect_and_send(&mut queue, &mut backoff, &mut link).await else {
                return;
            };
            self.log_down(&mut link, &down);
            let no_listener = down.no_listener;
            // All its messages were delivered before its streams count as closed.
            let ended = no_listener && self.priority == Priority::Consensus && !self.presence.has(self.node);
            for inbox in &self.inboxes {
                inbox.send(ShardMessage::Unreachable { node: self.node });
                if ended {
                    inbox.send(ShardMessage::Ended { node: self.node });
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

    /// Only one of a peer's two streams is logged, unless only the other is down.
    fn log_down(&self, link: &mut Link, down: &Down) {
        let (node, error) = (self.names.of_node(self.node), &down.text);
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
        queue: &mut OutboxEnd,
        backoff: &mut Duration,
        link: &mut Link,
    ) -> Result<(), Down> {
        let address = self.book.get(self.node).ok_or("no address is known")?;
        let (transport, (mut notices, mut bundles)) = connect(&address, self.auth.tls_to_peers().as_ref()).await?;
        let priority = match self.priority {
            Priority::Consensus => StreamPriority::Consensus,
            Priority::Bulk => StreamPriority::Bulk,
        };
        let first = PeerBundle { hello: Some(self.hello.own(priority)), ..PeerBundle::default() };
        bundles.send(&first).await.map_err(|error| ended(&error))?;
        let answer = timeout(HELLO_TIMEOUT, notices.next::<PeerNotice>()).await;
        let first =
            answer.map_err(|_| format!("{address} did not answer the hello"))?.map_err(|error| ended(&error))?;
        let first = first.ok_or("the peer ended the stream")?;
        let name = first.hello.as_ref().map(|hello| hello.name.as_str());
        self.auth.admit_node(&transport, name).map_err(|error| Down::refused(error.message))?;
        if let Some(error) = &first.error {
            if let Some(start) = &first.refused {
                self.hello.note_refused(&self.names.of_node(self.node), start, &error.message);
            }
            let is_starting = error.code == u32::from(ErrorCode::Unavailable.number());
            return Err(Down { refused: !is_starting, ..error.message.as_str().into() });
        }
        let peer = self.hello.check(first.hello.as_ref()).map_err(|refused| Down::refused(refused.error.message))?;
        if peer.node != self.node {
            return Err(Down::refused(format!("{address} is node {}, not node {}", peer.node, self.node)));
        }
        link.is_up = true;
        if self.priority == Priority::Consensus {
            tracing::info!(node = name, address, "connected to a node");
        }
        *backoff = BACKOFF_FIRST;
        // Sending and receiving go on at the same time: a peer that is cut off accepts no bundle,
        // and only its silence shows it.
        tokio::select! {
            sent = self.send(queue, &mut bundles) => sent?,
            why = self.receive_notices(&mut notices) => return Err(why.into()),
            error = self.auth.node_refused(&transport) => return Err(error.message.into()),
        }
        bundles.finish(notices).await;
        Ok(())
    }

    /// Sends the queued messages until the queue is closed.
    async fn send(&self, queue: &mut OutboxEnd, bundles: &mut MessageWriter<WriteHalf>) -> Result<(), String> {
        let mut reported = Reported::default();
        let mut beat = tokio::time::interval(REPORT_SYNCED_INTERVAL);
        beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let bundle = tokio::select! {
                item = queue.next() => match item {
                    Some(item) => {
                        let bundle = bundle(item, queue, &self.arrivals);
                        // Read after the last message was taken: see `synced`.
                        PeerBundle { synced: self.hello.synced().take_risen(&mut reported), ..bundle }
                    }
                    None => return Ok(()),
                },
                _ = beat.tick() => {
                    // One of the two streams is enough.
                    let reports_synced = self.priority == Priority::Consensus;
                    let synced = if reports_synced { self.hello.synced().take_risen(&mut reported) } else { Vec::new() };
                    PeerBundle { synced, ..PeerBundle::default() }
                }
            };
            bundles.send(&bundle).await.map_err(|error| ended(&error))?;
        }
    }

    /// Receives the peer's notices until the stream ends, and returns why it ended.
    async fn receive_notices(&self, notices: &mut MessageReader<ReadHalf>) -> String {
        loop {
            match notices.next::<PeerNotice>().await {
                Ok(Some(PeerNotice { error: Some(error), .. })) => {
                    if let Some(times) = self.grouped_log.warns(&error.message) {
                        let node = self.names.of_node(self.node);
                        tracing::warn!(node, error = error.message, times, "a node rejected a message from this one");
                    }
                }
                Ok(Some(_)) => {}
                Ok(None) => return "the peer ended the stream".to_string(),
                Err(error) => return ended(&error),
            }
        }
    }
}

/// A connection to a peer's listener that carries messages.
async fn connect(address: &str, tls: Option<&TlsClient>) -> Result<(Transport, Halves), Down> {
    let begun = async {
        let wire = match tls {
            Some(tls) => tls.connect(address).await?,
            None => Wire::Plain(TcpStream::connect(address).await?),
        };
        io::Result::Ok((Transport::of(&wire), peer_stream::begin(wire).await?))
    };
    let begun = timeout(CONNECT_TIMEOUT, begun).await.map_err(|_| format!("the connection to {address} timed out"))?;
    begun.map_err(|error| Down {
        text: format!("{address}: {error}"),
        no_listener: error.kind() == io::ErrorKind::ConnectionRefused,
        refused: false,
    })
}

fn ended(error: &io::Error) -> String {
    format!("the stream broke: {error}")
}

/// A bundle of `first` and further queued messages, up to the size limit.
fn bundle(first: OutboxItem, queue: &mut OutboxEnd, arrivals: &Arrivals) -> PeerBundle {
    let mut bundle = PeerBundle::default();
    let mut bytes = 0;
    let mut next = Some(first);
    while let Some(item) = next {
        bytes += item.weight();
        match item {
            OutboxItem::Heartbeats(heartbeats) => heartbeats::pack(&heartbeats, &mut bundle),
            OutboxItem::Message(message) => {
                arrivals.add(&message, &mut bundle);
                bundle.messages.push(convert::to_wire(message));
            }
        }
        next = if bytes < limits::PEER_BUNDLE_BYTES_MAX { queue.try_next() } else { None };
    }
    bundle
}
