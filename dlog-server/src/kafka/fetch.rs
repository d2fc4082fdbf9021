//! Fetch: returns whole batches of many partitions, as they are stored. If there are no new
//! records, the answer waits for some. Clients skip aborted transactions themselves, by a list in
//! the answer.

mod part;
mod redirects;

pub use part::{other_leader, wrong_epoch};
pub use redirects::Redirects;

use super::connection::Session;
use super::fetch_answer::{self, TopicAnswer};
use super::metadata::{broker_id, endpoint};
use super::request::{EncodedResponse, Fault, Request};
use super::{Broker, errors, topic_ids};
use bytes::Bytes;
use dlog_consensus::Role;
use dlog_core::error::ErrorCode;
use dlog_core::{NodeId, PartitionIndex, limits};
use dlog_memory::Reservation;
use dlog_node::api::lookup;
use dlog_node::api::read::{Answer, Read, Wait};
use dlog_node::auth::{Direction, Operation};
use dlog_protocol::{Isolation, TopicRef};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::NodeEndpoint;
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse};
use kafka_protocol::protocol::StrBytes;
use part::{Part, Replicas};
use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for records, even if the client allows more.
const WAIT_MAX: Duration = Duration::from_secs(300);
/// The shortest wait until a majority confirms where a log ends. Without it, a client that allows no wait
/// would not learn that its offset is beyond the end.
const END_WAIT_MIN: Duration = Duration::from_millis(500);
/// The longest wait for the memory of a first batch. Clients give up on a request after 30 seconds.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client that wants no wait still waits for committed records to become readable.
const READABLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a follower at which a request waits checks that it keeps up.
const FOLLOWER_CHECK_EVERY: Duration = Duration::from_millis(500);
/// The replica id of tools that compare replicas.
const ANY_REPLICA: i32 = -2;
/// From this version on, followers answer those tools too.
const FOLLOWERS_SINCE: i16 = 11;
/// From this version on, a client that asks the wrong leader is told the right one.
const LEADERS_SINCE: i16 = 16;

/// Answers once there are as many bytes as the client wants, a limit has cut the answer, or its time
/// is up. Also returns the reservation for the batches.
///
/// # Errors
/// If the client is a Kafka broker that replicates.
pub async fn answer(
    broker: &Broker,
    session: &mut Session,
    request: &Request,
    asked: FetchRequest,
) -> Result<(EncodedResponse, Reservation), Fault> {
    if replica_id(request.version(), &asked) >= 0 {
        return Err(Fault::Refused("replication to a Kafka broker".into()));
    }
    let no_memory = || broker.context().memory().answers.reservation();
    // The request continues a session and may leave out partitions, but dlog never opens one.
    if !matches!(asked.session_epoch, -1 | 0) {
        let error = ResponseError::FetchSessionIdNotFound.code();
        broker.count_error(ApiKey::Fetch, error);
        return Ok((request.answer(&FetchResponse::default().with_error_code(error))?, no_memory()));
    }
    let mut parts = find(broker, request.version(), &asked);
    let replicas = replicas(broker, request.version(), &asked);
    let memory = collect(broker, session, &asked, replicas, &mut parts).await;
    if matches!(replicas, Replicas::Near(_)) {
        parts.iter_mut().for_each(|part| session.redirects.send_to_leader(broker, part));
    }
    parts.iter().for_each(|part| part.count(broker));
    let bytes = parts.iter().flat_map(|part| &part.answer.batches).map(Bytes::len).sum();
    let throttle_ms = broker.throttle_ms(Direction::Consume, bytes);
    let leaders = if request.version() >= LEADERS_SINCE { name_leaders(broker, &mut parts) } else { Vec::new() };
    let mut parts = parts.into_iter();
    let topics = asked.topics.into_iter().filter(|topic| !topic.partitions.is_empty()).map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut parts).map(|(_, part)| part.answer).collect();
        TopicAnswer { name: topic.topic.0, id: topic.topic_id, partitions }
    });
    let answer = fetch_answer::write(
        request,
        isolation(asked.isolation_level) == Isolation::Committed,
        throttle_ms,
        topics.collect(),
        &leaders,
    )?;
    Ok((answer, memory.unwrap_or_else(no_memory)))
}

/// Converts the isolation level of a request.
pub fn isolation(level: i8) -> Isolation {
    if level == 1 { Isolation::Committed } else { Isolation::Uncommitted }
}

fn replica_id(version: i16, asked: &FetchRequest) -> i32 {
    if version >= 15 { asked.replica_state.replica_id.0 } else { asked.replica_id.0 }
}

fn replicas<'a>(broker: &Broker, version: i16, asked: &'a FetchRequest) -> Replicas<'a> {
    if version >= FOLLOWERS_SINCE && replica_id(version, asked) == ANY_REPLICA {
        return Replicas::Any;
    }
    let rack = asked.rack_id.as_str();
    let exists =
        !rack.is_empty() && broker.context().catalogue().nodes().any(|node| node.rack.as_deref() == Some(rack));
    if exists { Replicas::Near(rack) } else { Replicas::Leader }
}

/// Fills the parts with batches or errors. Returns the reservation for the batches, if it read any.
async fn collect(
    broker: &Broker,
    session: &mut Session,
    asked: &FetchRequest,
    replicas: Replicas<'_>,
    parts: &mut [Part],
) -> Option<Reservation> {
    let mut deadline = Instant::now() + Duration::from_millis(asked.max_wait_ms.max(0) as u64).min(WAIT_MAX);
    let confirm_by = Instant::now() + END_WAIT_MIN;
    let bytes_min = usize::try_from(asked.min_bytes).unwrap_or_default();
    let bytes_max = usize::try_from(asked.max_bytes).unwrap_or_default().min(limits::KAFKA_ANSWER_BYTES_MAX);
    // An answer has the bytes of one second at most, so that the client's pauses stay short.
    let bytes_max = broker.caller.quota(Direction::Consume).map_or(bytes_max, |rate| bytes_max.min(rate as usize));
    let mut permissions_changed = std::pin::pin!(broker.context().auth().changed());
    let mut memory_needed = std::pin::pin!(broker.budget.needed_by_others());
    let _awaiting: Vec<_> =
        parts.iter().filter_map(|part| Some(part.reader.as_ref()?.0.replica.await_news())).collect();
    if bytes_min == 0 || asked.max_wait_ms <= 0 {
        until_readable(parts).await;
    }
    loop {
        let (mut is_settled, mut has_more) = (false, false);
        for part in parts.iter_mut() {
            part.refresh(broker, replicas, deadline.max(confirm_by)).await;
            if let Replicas::Near(rack) = replicas {
                session.redirects.send_to_follower(broker, part, rack);
            }
            is_settled |= part.is_settled();
            has_more |= part.has_more();
        }
        let is_late = Instant::now() >= deadline;
        if has_more {
            let mut reading = Answer::new(broker.context().memory(), session.reads_memory);
            reading.memory_timeout = MEMORY_TIMEOUT;
            let is_cut = read(broker, &mut reading, parts, bytes_max).await;
            session.reads_memory = reading.is_cached;
            is_settled |= parts.iter().any(Part::is_settled);
            let is_fetching = parts.iter().any(|part| matches!(part.wait, Some(Wait::Store(_))));
            // What is ready doesn't wait for the object store.
            let enough = if is_fetching { 1 } else { bytes_min.max(1) };
            if is_cut || is_settled || is_late || reading.bytes() >= enough {
                break Some(reading.finish());
            }
            // The batches may stay only as long as their memory is reserved.
            for part in parts.iter_mut() {
                (part.answer.batches, part.answer.aborts) = (Vec::new(), Vec::new());
            }
        }
        if is_settled || is_late || (bytes_min == 0 && !has_more) || parts.is_empty() {
            break None;
        }
        let follows = parts.iter().any(|part| part.follows);
        let wake_at = if follows { deadline.min(Instant::now() + FOLLOWER_CHECK_EVERY) } else { deadline };
        tokio::select! {
            biased;
            // The client repeats the request, and its permissions are checked again.
            () = &mut permissions_changed => break None,
            () = &mut memory_needed => deadline = Instant::now(),
            () = any_change(parts) => {}
            () = tokio::time::sleep_until(wake_at) => {}
            // When the node stops, the client continues at another one.
            () = broker.closing.cancelled() => break None,
        }
    }
}

/// Waits until the records that are committed now can be read. A client that has just got their
/// acknowledgement expects them.
async fn until_readable(parts: &[Part]) {
    let deadline = Instant::now() + READABLE_TIMEOUT;
    for replica in parts.iter().filter_map(|part| Some(&part.reader.as_ref()?.0.replica)) {
        let progress = replica.progress();
        if progress.role == Role::Leader && progress.read_bound < progress.high_watermark {
            // After the deadline, the client gets what is readable.
            let _ = replica.readable(progress.high_watermark, deadline).await;
        }
    }
}

/// Puts the leaders into the answers of the partitions that need them, and returns their addresses.
fn name_leaders(broker: &Broker, parts: &mut [Part]) -> Vec<NodeEndpoint> {
    for part in parts.iter_mut() {
        part.answer.leader = part.leader.map(|(node, term)| (broker_id(node).0, errors::epoch(term)));
    }
    let nodes: BTreeSet<NodeId> = parts.iter().filter_map(|part| Some(part.leader?.0)).collect();
    let address = |node: NodeId| {
        let (host, port) = endpoint(broker.context(), node)?;
        let rack = broker.context().catalogue().node(node).and_then(|info| info.rack.clone());
        let address = NodeEndpoint::default().with_node_id(broker_id(node)).with_rack(rack.map(StrBytes::from_string));
        Some(address.with_host(StrBytes::from_string(host)).with_port(port))
    };
    nodes.into_iter().filter_map(address).collect()
}

fn find(broker: &Broker, version: i16, asked: &FetchRequest) -> Vec<Part> {
    let context = broker.context();
    let catalogue = context.catalogue();
    let mut parts = Vec::new();
    for topic in &asked.topics {
        let named = match version {
            13.. => topic_ids::topic_of(context.cluster_id(), topic.topic_id)
                .map(TopicRef::Id)
                .ok_or(ResponseError::UnknownTopicId),
            _ => topic.topic.parse().map(TopicRef::Name).map_err(|_| ResponseError::UnknownTopicOrPartition),
        };
        let info = named.map_err(|error| error.code()).and_then(|named| {
            lookup::topic_for(&broker.caller, Operation::Read, &catalogue, &named).map_err(|error| match named {
                TopicRef::Id(_) if error.code != ErrorCode::PermissionDenied => ResponseError::UnknownTopicId.code(),
                _ => errors::number(&error),
            })
        });
        for partition in &topic.partitions {
            let index = PartitionIndex(u32::try_from(partition.partition).unwrap_or(u32::MAX));
            let log = info.and_then(|info| {
                lookup::partition(&catalogue, info, index).map(|found| found.log).map_err(|e| errors::number(&e))
            });
            parts.push(Part::new(broker, partition.clone(), log, isolation(asked.isolation_level)));
        }
    }
    parts
}

/// Reads the partitions in the order of the request. Returns whether a limit has cut the answer, so
/// that waiting for more records would not make it longer.
async fn read(broker: &Broker, reading: &mut Answer<'_>, parts: &mut [Part], bytes_max: usize) -> bool {
    let mut is_cut = false;
    for part in parts.iter_mut().filter(|part| part.has_more()) {
        let (Some((reader, _)), Some(from)) = (&part.reader, part.from()) else { continue };
        let (before, end) = (reading.bytes(), part.read_bound);
        if before >= bytes_max.max(1) {
            return true;
        }
        let wanted = usize::try_from(part.asked.partition_max_bytes).unwrap_or_default().min(bytes_max - before);
        let Some(read) = reading.read(reader, from..end, wanted).await.transpose() else { return true };
        match read {
            // Only the first batch of the answer may exceed the limit, so that the client can go on.
            Ok(Read::Batches(_)) if before > 0 && reading.bytes() > bytes_max => return true,
            Ok(Read::Batches(read)) => {
                is_cut |= read.next < end;
                (part.answer.batches, part.answer.aborts) = (read.batches, read.aborts);
            }
            Ok(Read::Wait(wait)) => part.wait = Some(wait),
            Ok(Read::BeforeStart(_)) => part.refuse(ResponseError::OffsetOutOfRange),
            Err(error) => part.answer.error = broker.number_of_read(&error),
        }
    }
    is_cut
}

/// Waits until one of the partitions has changed, or its read can be repeated.
async fn any_change(parts: &mut [Part]) {
    let mut changes: Vec<Pin<Box<dyn Future<Output = ()> + Send + '_>>> = Vec::new();
    for part in parts {
        match (part.wait.take(), &mut part.reader) {
            (Some(wait), _) => changes.push(Box::pin(wait.over())),
            (None, Some((_, watch))) => changes.push(Box::pin(async { drop(watch.changed().await) })),
            (None, None) => {}
        }
    }
    std::future::poll_fn(|context| match changes.iter_mut().any(|change| change.as_mut().poll(context).is_ready()) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}
