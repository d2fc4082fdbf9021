//! Reads a replica's records from the object store, and says how far it is tiered.

use super::ReplicaHandle;
use super::reads::LogRead;
use super::tiered_lag::Searches;
use crate::tier::objects::{ANY_TIME, Damage, Found, LogObjects, Tiered};
use crate::tier::{Batches, Flight, Place, Tier};
use bytes::Bytes;
use dlog_consensus::Role;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::{BatchHeader, LogId, Offset, TimestampMs};
use dlog_protocol::Isolation;
use dlog_storage::BatchRead;
use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for asking the leader whether retention has deleted a missing object.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the error of a fetch waits for its reader.
const ERROR_KEPT: Duration = Duration::from_secs(5);

/// The tiering of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierStatus {
    /// The first offset on the disk. Like the next one, it is at least the log start.
    pub local_start: Offset,
    pub tiered_end: Offset,
    /// The size of the ended segments that wait for their upload. Only a leader knows.
    pub behind_bytes: u64,
    /// How long one of them has waited.
    pub waited: Duration,
    /// Which records are missing or wrong in the store.
    pub damage: Option<String>,
}

/// A fetch that a read has started. It ends with an error and its time, or with nothing.
#[derive(Clone, Debug)]
pub struct Fetching(Flight<Option<(ErrorDetail, Instant)>>);

impl Fetching {
    /// Waits until the same read has its batches or its error.
    pub async fn wait(self) {
        if self.0.wait().await.is_none() {
            // The node stops, and that ends the reader too.
            std::future::pending().await
        }
    }
}

/// What a replica's handle knows about its tiering.
pub(crate) struct Tiering {
    pub objects: LogObjects,
    /// By the offset that was asked for.
    fetches: Mutex<BTreeMap<Offset, Fetching>>,
    keeping: Mutex<Keeping>,
    pub(super) searches: Mutex<Searches>,
}

/// What the replica's keeper has told.
#[derive(Debug, Default)]
pub(crate) struct Keeping {
    pub uploads: bool,
    /// The first gap of the chain.
    pub gap: Option<Range<Offset>>,
    /// The end of a segment that waits, and since when it does.
    waiting: Option<(Offset, Instant)>,
}

impl Tiering {
    pub fn new(tier: Arc<Tier>, log: LogId) -> Tiering {
        Tiering {
            objects: LogObjects::new(tier, log),
            fetches: Mutex::default(),
            keeping: Mutex::default(),
            searches: Mutex::default(),
        }
    }

    pub fn keeping(&self) -> MutexGuard<'_, Keeping> {
        self.keeping.lock().expect("no holder panics")
    }
}

impl ReplicaHandle {
    pub(crate) fn tiered(&self) -> Tiered {
        Tiered { log_start: self.log_start(), end: self.reader().map(|reader| reader.tier().end).unwrap_or_default() }
    }

    /// The offsets that the store has. It is empty for a log that was never tiered.
    pub fn tiered_offsets(&self) -> Range<Offset> {
        let Tiered { log_start, end } = self.tiered();
        log_start..end.next_offset.max(log_start)
    }

    /// The first offset that is read from the disk.
    pub fn local_start(&self) -> Offset {
        let dropped = self.reader().map(|reader| reader.local_start().next_offset).unwrap_or_default();
        let tiered = self.tiered_offsets();
        // A compacted log has dropped its first frames too, but not their records.
        dropped.clamp(tiered.start, tiered.end)
    }

    /// The present status. It never waits.
    pub fn tier_status(&self) -> TierStatus {
        let (tiered, leads) = (self.tiered(), self.progress().role == Role::Leader);
        let (tiered_end, mut keeping) = (self.tiered_offsets().end, self.tiering.keeping());
        let segments = self.reader().filter(|_| leads && keeping.uploads).map(|reader| reader.local_segments());
        let mut waiting = dlog_tier::waiting_segments(segments.as_deref().unwrap_or_default(), tiered_end);
        let behind_bytes = waiting.clone().map(|segment| segment.facts.bytes).sum();
        let earlier = keeping.waiting.filter(|(end, _)| *end > tiered_end);
        keeping.waiting = waiting.next_back().map(|newest| earlier.unwrap_or((newest.facts.end, Instant::now())));
        let gap = keeping.gap.clone().filter(|gap| leads && gap.end > tiered.log_start);
        let damage = self.tiering.objects.damage().or(gap.map(|offsets| Damage { offsets, cause: None }));
        TierStatus {
            local_start: self.local_start(),
            tiered_end,
            behind_bytes,
            waited: keeping.waiting.map(|(_, since)| since.elapsed()).unwrap_or_default(),
            damage: damage.map(|damage| damage.to_string()),
        }
    }

    /// The number and the bytes of the chain's objects; `None` if the store can't be listed.
    pub async fn tiered_objects(&self) -> Option<(u64, u64)> {
        let chain = self.tiering.objects.fresh_chain(self.tiered()).await.ok()?;
        Some((chain.objects.len() as u64, chain.objects.iter().map(|object| object.bytes).sum()))
    }

    /// As [`LogObjects::find`]. A record that is deleted meanwhile gives the new log start.
    pub(super) async fn find_tiered(&self, offset: Offset, time: TimestampMs) -> Result<Found, ErrorDetail> {
        let found = self.tiering.objects.find(self.tiered(), offset, time).await;
        if let Some(damage) = found.as_ref().err().filter(|error| error.code == ErrorCode::CorruptData) {
            // This replica may be cut off, and not know that the log start has passed the object.
            let deadline = Instant::now() + CONFIRM_TIMEOUT;
            let confirm = async { self.readable(self.read_index(deadline).await?, deadline).await };
            confirm.await.map_err(|error| {
                let text = format!("{}; they may also have expired, which only a leader knows", damage.message);
                ErrorDetail::rejected(error.code, damage.stage, text)
            })?;
        }
        let log_start = self.log_start().max(self.progress().log_start);
        if offset < log_start { Ok(Found::Nothing(log_start)) } else { found }
    }

    /// As [`ReplicaHandle::read_batches`], from one block of the store.
    pub(super) async fn read_tiered(
        &self,
        range: Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<LogRead, ErrorDetail> {
        let (place, batches) = match self.find_tiered(range.start, ANY_TIME).await? {
            Found::Block(place, batches) => (place, batches),
            Found::Nothing(log_start) => return Ok(LogRead::BeforeStart(log_start)),
        };
        let read = take(&place, &batches, &range, bytes_max, isolation);
        self.tiering.objects.note_read(&place, read.next, range.end.min(self.local_start()));
        Ok(LogRead::Batches(read))
    }

    /// As [`ReplicaHandle::read_tiered`], if that needn't wait. Otherwise the fetch goes on without
    /// the reader, and its error waits for the next read of the offset.
    pub(super) fn read_tiered_if_ready(
        self: &Arc<Self>,
        range: Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<Result<LogRead, Fetching>, ErrorDetail> {
        let (offset, mut fetches) = (range.start, self.tiering.fetches.lock().expect("no holder panics"));
        fetches.retain(|_, fetch| {
            fetch.0.result().is_none_or(|error| error.is_some_and(|(_, at)| at.elapsed() < ERROR_KEPT))
        });
        if let Some(fetch) = fetches.get(&offset).cloned() {
            let Some(ended) = fetch.0.result() else { return Ok(Err(fetch)) };
            fetches.remove(&offset);
            ended.map_or(Ok(()), |(error, _)| Err(error))?;
        }
        let read = pin!(self.read_tiered(range, bytes_max, isolation));
        if let Poll::Ready(read) = read.poll(&mut Context::from_waker(Waker::noop())) {
            return read.map(Ok);
        }
        let handle = Arc::clone(self);
        let (flight, task) =
            Flight::of(async move { Some((handle.find_tiered(offset, ANY_TIME).await.err()?, Instant::now())) });
        tokio::spawn(task);
        Ok(Err(fetches.entry(offset).or_insert(Fetching(flight)).clone()))
    }
}

/// The first batches of a block that are in a range. Their aborts come from the same object.
fn take(place: &Place, batches: &Batches, range: &Range<Offset>, bytes_max: usize, isolation: Isolation) -> BatchRead {
    let (mut read, mut bytes) = (BatchRead::none(range.start), 0);
    for (batch, next) in batches.ending_after(range.start) {
        if next > range.end || (bytes > 0 && bytes + batch.len() > bytes_max) {
            break;
        }
        (bytes, read.next) = (bytes + batch.len(), next);
        read.batches.push(batch);
    }
    if 2 * bytes < batches.bytes() {
        // Slices would keep the whole block in memory, outside every limit.
        read.batches.iter_mut().for_each(|batch| *batch = Bytes::copy_from_slice(batch));
    }
    let is_transactional = |batch: &Bytes| BatchHeader::decode(batch).is_ok_and(|header| header.is_transactional());
    if isolation == Isolation::Committed && read.batches.iter().any(is_transactional) {
        let offsets = range.start..read.next;
        read.aborts = place.summary.aborts.iter().copied().filter(|abort| abort.overlaps(&offsets)).collect();
    }
    read
}
