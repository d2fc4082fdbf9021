//! Finds a group's first unread record. Lag is measured every few seconds and mustn't depend on the
//! object store. So a search there runs in the background, and its result is kept.

use super::PartitionReader;
use super::first_records::FirstBatch;
use super::visible::STEP_BYTES;
use crate::tier::Flight;
use dlog_core::limits::MIB;
use dlog_core::{BatchHeader, Offset, TimestampMs, batch};
use dlog_shard::read::{Local, drop_hidden, from_replica};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// The most hidden bytes that a measurement passes. The rest counts as lag until a later one has
/// gone on.
const LAG_BYTES_MAX: usize = 64 * MIB;
/// How many long runs of hidden offsets a replica remembers.
const RUNS_MAX: usize = 16;
/// How long a result is kept that no measurement asks for.
const UNUSED_KEPT: Duration = Duration::from_secs(60);

/// The searches of one replica, by the offset at which they began.
pub(crate) type Searches = BTreeMap<Offset, Search>;

pub(crate) struct Search {
    /// Ends with the offset after the hidden ones, or with nothing if a read has failed.
    flight: Flight<Option<Offset>>,
    /// Where it stops at the latest.
    end: Offset,
    used_at: Instant,
}

impl Search {
    /// Whether it has failed, or has found no record and the store has more batches by now.
    fn is_outdated(&self, local_start: Offset) -> bool {
        self.flight
            .result()
            .is_some_and(|found| found.is_none_or(|next| (self.end..local_start).contains(&next)))
    }
}

impl PartitionReader {
    /// Starts to pass the hidden offsets from `offset` on, if that one is only in the store. The
    /// future gives the offset after them, or `offset` if the store hasn't answered by the
    /// deadline.
    pub fn pass_hidden_tiered(
        &self,
        offset: Offset,
        deadline: Instant,
    ) -> impl Future<Output = Offset> + use<> {
        let is_needed = self.replica.progress().has_transactions && self.is_only_in_store(offset);
        let flight = is_needed.then(|| self.search_from(offset));
        let found = async move { tokio::time::timeout_at(deadline, flight?.wait()).await.ok()?? };
        async move { found.await.unwrap_or(offset) }
    }

    fn search_from(&self, offset: Offset) -> Flight<Option<Offset>> {
        let local_start = self.replica.local_start();
        let end = self.bound(&self.replica.progress());
        let mut searches = self.replica.tiering.searches.lock().expect("no holder panics");
        if let Some(search) =
            searches.get_mut(&offset).filter(|search| !search.is_outdated(local_start))
        {
            search.used_at = Instant::now();
            return search.flight.clone();
        }
        searches.retain(|_, search| search.used_at.elapsed() < UNUSED_KEPT);
        let (flight, task) = Flight::of(self.clone().first_visible(offset..end));
        tokio::spawn(task);
        searches.insert(offset, Search { flight: flight.clone(), end, used_at: Instant::now() });
        flight
    }

    /// As [`PartitionReader::blocking_first_visible`], through the store and on into the segments.
    async fn first_visible(self, Range { start: mut next, end }: Range<Offset>) -> Option<Offset> {
        let _turn = self.replica.tiering.objects.background_turn().await?;
        while next < end {
            let (visible, after) = self.read_visible(next..end, Instant::now()).await.ok()?;
            if let Some(first) = visible.first() {
                return Some(first.start);
            }
            next = after.min(end);
        }
        Some(next)
    }

    /// Passes the hidden offsets at the start of a range, as far as that is cheap. Returns the next
    /// offset, and the greatest timestamp of the batch there. It blocks, so that the lag in
    /// thousands of partitions can be measured with one change of thread. It doesn't read the
    /// object store: [`PartitionReader::pass_hidden_tiered`] does. Once `bytes_left` are used up,
    /// it reads no batch only for its time.
    pub fn blocking_first_visible(
        &self,
        range: Range<Offset>,
        bytes_left: &mut usize,
    ) -> (Offset, Option<TimestampMs>) {
        if self.is_only_in_store(range.start) {
            return (
                range.start,
                self.replica.tiering.objects.time_near(self.replica.tiered(), range.start),
            );
        }
        let firsts = || self.replica.tiering.first_records.lock().expect("no holder panics");
        if let Some(batch) = firsts().get(range.start, self.replica.compacted().to) {
            return (range.start.max(batch.base), batch.time);
        }
        let progress = self.replica.progress();
        if *bytes_left == 0 && !progress.has_transactions {
            return (range.start, None);
        }
        let runs = || self.replica.tiering.hidden_runs.lock().expect("no holder panics");
        let known = runs().iter().filter(|run| run.contains(&range.start)).map(|run| run.end).max();
        let from = known.unwrap_or(range.start).min(range.end);
        let (next, batch, passed) = self.pass_hidden(from..range.end, bytes_left);
        if passed > STEP_BYTES {
            let mut runs = runs();
            runs.push_front(range.start..next);
            runs.truncate(RUNS_MAX);
        }
        // A later one may still be aborted.
        if let Some(batch) = batch.filter(|batch| batch.end <= progress.last_stable()) {
            firsts().insert(range.start, batch);
        }
        (next, batch.and_then(|batch| batch.time))
    }

    /// Also returns the bytes of the hidden batches that it has read.
    fn pass_hidden(
        &self,
        range: Range<Offset>,
        bytes_left: &mut usize,
    ) -> (Offset, Option<FirstBatch>, usize) {
        let range = range.start..range.end.min(self.replica.progress().durable_bound);
        let aborts = self.aborts();
        let mut next = range.start;
        let mut bytes_max = 1;
        let mut passed = 0;
        while next < range.end
            && passed < LAG_BYTES_MAX
            && let Some(reader) = self.replica.reader()
            && let Ok(Local::Batches(mut read)) = from_replica(
                (reader, &self.replica.tail),
                next..range.end,
                bytes_max,
                aborts.as_deref(),
            )
            && read.next > next
        {
            let bytes = read.bytes();
            *bytes_left = bytes_left.saturating_sub(bytes);
            drop_hidden(&mut read);
            if let Some(first) = read.batches.first()
                && let Ok(header) = BatchHeader::decode(first)
            {
                let time = Some(batch::greatest_timestamp(&header, first))
                    .filter(|at| *at != TimestampMs::NONE);
                let batch =
                    FirstBatch { base: header.base_offset, end: header.next_offset(), time };
                return (next.max(batch.base), Some(batch), passed);
            }
            passed += bytes;
            (next, bytes_max) = (read.next, (2 * passed).min(STEP_BYTES));
        }
        (next, None, passed)
    }
}
