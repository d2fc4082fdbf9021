//! One incoming stream of Raft messages. Its hello is checked, then each message is passed to its
//! shard.

use super::Formed;
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_consensus::PeerMessage;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId};
use dlog_memory::{Pool, Reservation};
use dlog_node_runtime::auth::Transport;
use dlog_node_runtime::base::polling::when_woken;
use dlog_node_runtime::peer::hello::{Admitted, HelloRefusal};
use dlog_node_runtime::peer::{arrivals, copies, removed, state};
use dlog_node_runtime::shard::heartbeats::{Heartbeat, Unpacker};
use dlog_node_runtime::shard::inbox::{FromPeers, Inbox};
use dlog_node_runtime::shard::{convert, shard_of};
use dlog_protocol::peer_stream::{
    self, BEAT_INTERVAL, Halves, MessageReader, READ_AHEAD_BYTES, ReadHalf,
};
use dlog_protocol::status::to_message;
use dlog_protocol::v1::{self, PeerBundle, PeerNotice};
use dlog_protocol::wire::Wire;
use dlog_replication::connectivity::PeerState;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The most notices that are queued for a peer that doesn't read them. Further ones are dropped.
const NOTICES_QUEUED: usize = 16;
/// The timeout for the first bundle of a stream.
const FIRST_BUNDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// What the listener knows of the other end of a stream.
pub struct PeerConnection {
    pub transport: Transport,
    pub address: Option<IpAddr>,
}

/// Serves a connection that has sent the preface, until either side ends it.
pub(crate) async fn serve(
    formed: &OnceLock<Formed>,
    stream: Wire,
    connection: PeerConnection,
    settle: impl FnOnce(),
) {
    let (mut bundles, mut notices) = peer_stream::halves(stream);
    // An unauthenticated peer is refused before any of its bytes are buffered.
    let (first, admitted) = match certified(formed, &connection, None) {
        Err(refused) => (PeerBundle::default(), Err(refused)),
        Ok(_) => {
            settle();
            let Ok(Ok(Some(first))) =
                timeout(FIRST_BUNDLE_TIMEOUT, bundles.next::<PeerBundle>()).await
            else {
                return;
            };
            let admitted = admitted(formed, &connection, &first).await;
            (first, admitted)
        }
    };
    match admitted {
        Ok((formed, peer)) => tokio::select! {
            biased;
            _ = when_woken(formed.context.auth.node_refused(&connection.transport)) => {}
            () = carry(formed, peer, first, (bundles, notices)) => {}
        },
        Err(refused) => {
            log_refused(formed.get(), &connection, &first, &refused);
            let HelloRefusal { error, start } = refused;
            // Tell the peer which of its starts is refused, if any, so that it doesn't assume a
            // network error.
            let notice = PeerNotice {
                error: Some(to_message(&error)),
                refused: start,
                ..PeerNotice::default()
            };
            if notices.send(&notice).await.is_ok() {
                notices.finish(bundles).await;
            }
        }
    }
}

/// A refused node retries continuously. In normal operation only a node that joins, or one that was
/// removed, is refused.
fn log_refused(
    formed: Option<&Formed>,
    connection: &PeerConnection,
    first: &PeerBundle,
    refused: &HelloRefusal,
) {
    let node = first.hello.as_ref().map(|hello| hello.name.as_str());
    let error = &refused.error.message;
    let is_passing = refused.error.code == ErrorCode::Unavailable && first.hello.is_some();
    let formed = if is_passing { None } else { formed };
    let Some(formed) = formed else {
        return tracing::debug!(node, error, "rejected a connection from a node");
    };
    let Some(times) = formed.context.grouped_log.warns(error) else { return };
    if refused.start.as_ref().is_some_and(|start| start.removed) {
        tracing::info!(node, error, times, "rejected a connection from a removed node");
    } else {
        tracing::warn!(
            node,
            address = connection.address.map(tracing::field::display),
            error,
            times,
            "rejected a connection from a node"
        );
    }
}

/// Checks that this node runs, and that the connection is authenticated as a node, and as `name` if
/// given.
fn certified<'a>(
    formed: &'a OnceLock<Formed>,
    connection: &PeerConnection,
    name: Option<&str>,
) -> Result<&'a Formed, HelloRefusal> {
    let refused = |error| HelloRefusal { error: Box::new(error), start: None };
    let formed = formed.get().ok_or_else(|| refused(Formed::not_yet()))?;
    formed.context.auth.admit_node(&connection.transport, name).map_err(refused)?;
    Ok(formed)
}

async fn admitted<'a>(
    formed: &'a OnceLock<Formed>,
    connection: &PeerConnection,
    first: &PeerBundle,
) -> Result<(&'a Formed, Admitted), HelloRefusal> {
    let formed =
        certified(formed, connection, first.hello.as_ref().map(|hello| hello.name.as_str()))?;
    if let Some(hello) = &first.hello
        && let Some(known) = formed.context.catalogue().node(NodeId(hello.node_id))
    {
        // The certificate must match the node id too, since messages are trusted by that id.
        let error = formed.context.auth.admit_node(&connection.transport, Some(&known.name));
        error.map_err(|error| HelloRefusal { error: Box::new(error), start: None })?;
    }
    if let Some(hello) = &first.hello {
        copies::refuse(&formed.hello, &formed.context.peers, hello).await?;
    }
    let peer = formed.hello.check(first.hello.as_ref())?;
    Ok((formed, removed::refuse(&formed.context.catalogue(), peer)?))
}

async fn carry(
    formed: &Formed,
    peer: Admitted,
    first: PeerBundle,
    (mut bundles, mut notices): Halves,
) {
    let _present = formed.context.presence.enter(peer.node);
    formed.hello.note_synced(peer, &first.synced);
    let hello = first.hello.unwrap_or_default();
    (formed.greet)(peer.node, &hello.peer_address);
    let welcome = formed.hello.welcome(peer, hello.priority());
    if notices.send(&welcome).await.is_err() {
        return;
    }
    let inboxes: Vec<Inbox> = formed.context.shards.iter().map(|s| s.inbox.clone()).collect();
    let (refusals, mut refused) = mpsc::channel(NOTICES_QUEUED);
    let bytes = formed.context.links.bytes(peer.node);
    let hear = async {
        let mut unpacker = Unpacker::new(peer.node, formed.context.node_id());
        // Votes and heartbeats never wait for the memory that appends hold.
        let pool = (hello.priority() != v1::StreamPriority::Consensus)
            .then(|| &formed.context.memory().peers);
        while let Some((bundle, _memory)) = next_bundle(&mut bundles, pool).await {
            bytes.received.fetch_add(bundles.take_count(), Ordering::Relaxed);
            let Some(by_shard) = route(formed, peer, &bundle, &mut unpacker, &refusals) else {
                return;
            };
            for (inbox, messages) in inboxes.iter().zip(by_shard) {
                if messages.bytes > 0 && !inbox.send_peers(messages).await {
                    return;
                }
            }
        }
    };
    let speak = async {
        let mut told = (hello.priority() == v1::StreamPriority::Consensus).then(Told::default);
        let mut catalogue = formed.context.catalogue.clone();
        loop {
            let news = told.as_mut().map(|told| told.news(&formed.context)).unwrap_or_default();
            if notices.send(&news).await.is_err() {
                break;
            }
            tokio::select! {
                Some(refusal) = refused.recv() => if notices.send(&refusal).await.is_err() { break },
                // A peer that misses the change must know of it before its clients do.
                Ok(()) = catalogue.changed(), if told.is_some() => {}
                () = tokio::time::sleep(BEAT_INTERVAL) => {}
            }
        }
    };
    tokio::select! {
        () = hear => {}
        () = when_woken(speak) => {}
        // The peer connects again, and then gets the reason.
        () = when_woken(removed::seen(formed.context.catalogue.clone(), peer.node)) => {}
    }
}

/// The next bundle, with the reservation for its buffer. `None` if the stream must end.
async fn next_bundle(
    bundles: &mut MessageReader<ReadHalf>,
    pool: Option<&Pool>,
) -> Option<(Bytes, Option<Reservation>)> {
    let length = bundles.next_length().await.ok()??;
    let mut memory = if length > READ_AHEAD_BYTES { pool.map(Pool::reservation) } else { None };
    if let Some(memory) = &mut memory {
        memory.resize(length).await.ok()?;
    }
    Some((bundles.next_bytes().await.ok()??, memory))
}

/// What a stream has told its peer.
#[derive(Default)]
struct Told {
    /// The generation of the address book.
    addresses: Option<u64>,
    state: Option<PeerState>,
}

impl Told {
    /// A notice with the addresses of the connected nodes and this node's state. It leaves out
    /// what hasn't changed.
    fn news(&mut self, context: &NodeContext) -> v1::PeerNotice {
        let book = context.peers.book();
        let mut notice = v1::PeerNotice::default();
        let generation = book.generation();
        if self.addresses.replace(generation) != Some(generation) {
            let known = |(node, peer_address): (NodeId, String)| v1::NodeAddress {
                node_id: node.0,
                peer_address,
            };
            notice.addresses = book.connections().into_iter().map(known).collect();
        }
        let own = context.own_state();
        if self.state.as_ref() != Some(&own) {
            notice.state = Some(state::to_message(&own));
            notice.condition = Some(state::to_condition(&own));
            self.state = Some(own);
        }
        notice
    }
}

/// Divides a bundle's messages among the shards. `None` if the stream must end.
fn route(
    formed: &Formed,
    peer: Admitted,
    bundle: &Bytes,
    unpacker: &mut Unpacker,
    refusals: &mpsc::Sender<PeerNotice>,
) -> Option<Vec<FromPeers>> {
    let own = formed.context.node_id();
    let shards = formed.context.shards.len();
    let refuse = |log, text| refuse(&formed.context, peer.node, log, text, refusals);
    let mut by_shard = Vec::from_iter((0..shards).map(|_| FromPeers::default()));
    let others = convert::read_bundle(bundle, |read| match read {
        Err((log, why)) => refuse(Some(log), why.to_string()),
        Ok(message) => match check_parties(own, peer.node, &message) {
            Err(text) => refuse(Some(message.log), text),
            Ok(()) => {
                let messages = &mut by_shard[shard_of(message.to, shards)];
                messages.bytes += convert::weight(&message);
                messages.messages.push(message);
            }
        },
    });
    let mut others = others.ok()?;
    // Record how far the peer has synced before acting on messages that depend on it.
    formed.hello.note_synced(peer, &others.synced);
    // A shard's cache counts only its own batches, so they may keep little else in memory.
    for messages in by_shard.iter_mut().filter(|messages| 4 * messages.bytes < 3 * bundle.len()) {
        convert::copy_batches(&mut messages.messages);
    }
    for heartbeat in unpacker.unpack(&mut others).map_err(|text| refuse(None, text)).ok()? {
        let messages = &mut by_shard[shard_of(heartbeat.to(), shards)];
        messages.bytes += Heartbeat::WEIGHT;
        messages.heartbeats.push(heartbeat);
    }
    for arrival in arrivals::unpack(own, &others) {
        by_shard[shard_of(arrival.0, shards)].arrivals.push(arrival);
    }
    Some(by_shard)
}

/// Tells a peer why one of its messages was dropped.
fn refuse(
    context: &NodeContext,
    peer: NodeId,
    log: Option<LogId>,
    text: String,
    refusals: &mpsc::Sender<PeerNotice>,
) {
    if let Some(times) = context.grouped_log.warns(&text) {
        let names = &context.replicas.names;
        let node = names.of_node(peer);
        let partition = log.map(|log| names.of_log(log));
        tracing::warn!(node, partition, error = text, times, "rejected a message from a node");
    }
    let error = ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Connection, text);
    let notice = PeerNotice {
        error: Some(to_message(&error)),
        log: log.map(|log| log.0),
        ..PeerNotice::default()
    };
    // A peer that doesn't read its notices doesn't get them.
    let _ = refusals.try_send(notice);
}

/// A stream carries messages of its own node's replicas to ours, and nothing else.
fn check_parties(own: NodeId, peer: NodeId, message: &PeerMessage) -> Result<(), String> {
    if message.from.node() != peer {
        return Err(format!("replica {} does not belong to node {peer}", message.from));
    }
    if message.to.node() != own {
        return Err(format!("replica {} does not belong to this node", message.to));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn stream_of(lengths: &[usize]) -> MessageReader<ReadHalf> {
        let framed =
            |length: &usize| [(*length as u32).to_be_bytes().to_vec(), vec![0; *length]].concat();
        MessageReader::new(Box::new(std::io::Cursor::new(Vec::from_iter(
            lengths.iter().flat_map(framed),
        ))))
    }

    #[tokio::test]
    async fn a_long_bundle_waits_for_memory_and_a_short_one_needs_none() {
        let (pool, long) = (Pool::new(0), 100_000);
        let (mut first, mut second) = (stream_of(&[long]), stream_of(&[READ_AHEAD_BYTES, long]));
        let held = next_bundle(&mut first, Some(&pool)).await.expect("one may exceed the limit");
        assert_eq!((held.0.len(), pool.used()), (long, long));
        assert!(
            next_bundle(&mut second, Some(&pool)).await.is_some_and(|(_, memory)| memory.is_none())
        );
        let mut waiting = std::pin::pin!(next_bundle(&mut second, Some(&pool)));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(held);
        assert_eq!(waiting.await.map(|(bundle, _)| bundle.len()), Some(long));
        assert_eq!(pool.used(), 0);
    }
}
