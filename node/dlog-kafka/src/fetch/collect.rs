//! Waits until a Fetch has enough to answer, and reads it. A wake-up visits only the partitions
//! that have changed.

use super::isolation;
use super::part::Replicas;
use super::parts::Parts;
use crate::Broker;
use crate::connection::Session;
use dlog_core::limits;
use dlog_memory::Reservation;
use dlog_node::api::read::{Answer, Read, Wait};
use dlog_node_runtime::auth::Direction;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for records, even if the client allows more.
const WAIT_MAX: Duration = Duration::from_secs(300);
/// The shortest wait until a majority confirms where a log ends. Without it, a client that allows
/// no wait would not learn that its offset is beyond the end.
const END_WAIT_MIN: Duration = Duration::from_millis(500);
/// The longest wait for the memory of a first batch. Clients give up on a request after 30 seconds.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client that wants no wait still waits for committed records to become readable.
const READABLE_TIMEOUT: Duration = Duration::from_secs(2);

/// What a request has found so far.
#[derive(Default)]
struct ReadyParts {
    /// The keys of the parts that have records for the client.
    ready: BTreeSet<u64>,
    /// Their bytes, as far as they are known.
    bytes: usize,
    /// Only a read can tell their bytes.
    is_uncounted: bool,
    /// A part has an answer that must not wait.
    is_settled: bool,
}

/// Fills the parts with batches or errors. Returns the reservation for the batches, if it read any.
pub(super) async fn collect(
    broker: &Broker,
    session: &mut Session,
    asked: &FetchRequest,
    replicas: Replicas<'_>,
    parts: &mut Parts,
) -> Option<Reservation> {
    let began = Instant::now();
    let mut deadline = began + Duration::from_millis(asked.max_wait_ms.max(0) as u64).min(WAIT_MAX);
    let bytes_min = usize::try_from(asked.min_bytes).unwrap_or_default();
    let bytes_max =
        usize::try_from(asked.max_bytes).unwrap_or_default().min(limits::KAFKA_ANSWER_BYTES_MAX);
    // An answer has the bytes of one second at most, so that the client's pauses stay short.
    let bytes_max = broker
        .caller
        .quota(Direction::Consume)
        .map_or(bytes_max, |rate| bytes_max.min(rate as usize));
    let mut permissions_changed = std::pin::pin!(broker.context().auth().changed());
    let mut memory_needed = std::pin::pin!(broker.budget.needed_by_others());
    let mut found = ReadyParts::default();
    let mut enough = bytes_min.max(1);
    // A client that was just refused waits as usual, but briefly: another part may get records.
    let mut hold_end = broker.paced.as_ref().and_then(|paced| paced.hold_end());
    let mut is_held = false;
    loop {
        let next_check = (!matches!(replicas, Replicas::Leader)).then(|| parts.check_followers());
        for key in parts.take_changed() {
            let Some(part) = parts.visit(broker, key, isolation(asked.isolation_level)) else {
                continue;
            };
            if bytes_min == 0 || asked.max_wait_ms <= 0 {
                part.until_readable(began + READABLE_TIMEOUT).await;
            }
            part.refresh(broker, replicas, deadline.max(began + END_WAIT_MIN)).await;
            if let Replicas::Near(rack) = replicas {
                session.redirects.send_to_follower(broker, part, rack);
            }
            let news = part.count_news();
            (found.bytes, found.is_uncounted) =
                (found.bytes + news.unwrap_or(0), found.is_uncounted || news.is_none());
            // A failover must not wait.
            hold_end.take_if(|_| part.leader.is_some());
            found.is_settled |= part.is_settled();
            found.ready.extend(part.has_more().then_some(key));
        }
        let is_late = Instant::now() >= deadline;
        let is_due = is_late
            || found.is_settled
            || found.is_uncounted
            || found.bytes >= enough.min(bytes_max);
        if is_due && !found.ready.is_empty() {
            let mut reading = Answer::new(broker.context().memory(), session.reads_memory);
            reading.memory_timeout = MEMORY_TIMEOUT;
            let is_cut = read(broker, &mut reading, (parts, &mut found), bytes_max).await;
            session.reads_memory = reading.is_cached;
            // What is ready doesn't wait for the object store.
            if found.ready.iter().any(|key| matches!(parts.get(*key).wait, Some(Wait::Store(_)))) {
                enough = 1;
            }
            let is_refused = reading.bytes() == 0 && hold_end.is_some();
            if is_cut || (found.is_settled && !is_refused) || is_late || reading.bytes() >= enough {
                break Some(reading.finish());
            }
            // The batches may stay only as long as their memory is reserved.
            found.ready.iter().for_each(|key| parts.drop_batches(*key));
            (found.bytes, found.is_uncounted) = (reading.bytes(), false);
        }
        if found.is_settled
            && let Some(hold_end) = hold_end.take()
        {
            found.is_settled = false;
            is_held = true;
            deadline = deadline.min(hold_end);
            enough = 1;
        }
        if found.is_settled
            || is_late
            || (bytes_min == 0 && found.ready.is_empty())
            || parts.is_empty()
        {
            break None;
        }
        tokio::select! {
            biased;
            // The client repeats the request, and its permissions are checked again.
            () = &mut permissions_changed => {
                parts.change_all();
                break None;
            }
            () = &mut memory_needed => deadline = Instant::now(),
            () = next_request(broker), if is_held => break None,
            () = parts.any_change() => {}
            () = tokio::time::sleep_until(next_check.map_or(deadline, |at| at.min(deadline))) => {}
            // When the node stops, the client continues at another one.
            () = broker.closing.cancelled() => break None,
        }
    }
}

async fn next_request(broker: &Broker) {
    if let Some(paced) = &broker.paced {
        paced.next_request.cancelled().await;
    }
}

/// Reads the parts that have records, in their order. Returns whether a limit has cut the answer,
/// so that waiting for more records would not make it longer.
async fn read(
    broker: &Broker,
    reading: &mut Answer<'_>,
    (parts, found): (&mut Parts, &mut ReadyParts),
    bytes_max: usize,
) -> bool {
    let mut is_cut = false;
    for key in parts.in_turn(&found.ready) {
        let part = parts.get(key);
        let (Some((reader, _)), Some(from), true) = (&part.reader, part.from(), part.has_more())
        else {
            continue;
        };
        let before = reading.bytes();
        let end = part.read_bound;
        if before >= bytes_max.max(1) {
            return true;
        }
        let wanted = part.bytes_max().min(bytes_max - before);
        let Some(read) = reading.read(reader, from..end, wanted).await.transpose() else {
            return true;
        };
        match read {
            // Only the first batch of the answer may exceed the limit, so that the client can go
            // on.
            Ok(Read::Batches(_)) if before > 0 && reading.bytes() > bytes_max => return true,
            Ok(Read::Batches(read)) => {
                is_cut |= read.next < end;
                (part.answer.batches, part.answer.aborts) = (read.batches, read.aborts);
            }
            Ok(Read::Wait(wait)) => part.wait = Some(wait),
            Ok(Read::BeforeStart(_)) => part.refuse(ResponseError::OffsetOutOfRange),
            Err(error) => part.answer.error = broker.number_of_read(&error),
        }
        found.is_settled |= part.is_settled();
    }
    is_cut
}
