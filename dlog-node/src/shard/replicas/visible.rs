//! What readers get of a log that has had transactions. Markers are always *hidden*, and so are
//! aborted batches unless the reader asks for uncommitted ones. Other logs take no read for this.

use super::reads::{LogRead, read_with};
use super::{ReplicaHandle, ReplicaProgress};
use dlog_consensus::LogStart;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::{KIB, MIB};
use dlog_core::transaction::AbortIndex;
use dlog_core::{BatchHeader, Offset, TimestampMs, batch};
use dlog_protocol::Isolation;
use dlog_storage::BatchRead;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The bytes of one read of a search.
pub(super) const STEP_BYTES: usize = 256 * KIB;
/// The most records of one step backwards. This bounds the list of their offsets.
const STEP_RECORDS_MAX: u64 = 1 << 16;
/// The most hidden bytes that a measurement of lag passes. The rest counts as lag.
pub(super) const LAG_BYTES_MAX: usize = 8 * MIB;
/// The pause before a read is repeated whose batches weren't in their segment yet.
const REREAD_AFTER: Duration = Duration::from_millis(2);

/// The offset at which a reader's reads must stop.
pub fn bound(progress: &ReplicaProgress, isolation: Isolation) -> Offset {
    let open_from = progress.open_from.filter(|_| isolation == Isolation::Committed);
    open_from.map_or(progress.read_bound, |open_from| open_from.min(progress.read_bound))
}

/// The end of the log for a reader: the last stable offset, or the high watermark.
pub fn end(progress: &ReplicaProgress, isolation: Isolation) -> Offset {
    if isolation == Isolation::Committed { progress.last_stable() } else { progress.high_watermark }
}

/// Removes markers, and the batches of the read's aborts. The read still ends at the same offset.
pub fn drop_hidden(read: &mut BatchRead) {
    let (mut aborts, mut latest) = (read.aborts.iter().peekable(), BTreeMap::new());
    read.batches.retain(|batch| {
        let Ok(header) = BatchHeader::decode(batch) else { return true };
        // A producer's transactions don't overlap, so only its latest one can have this batch.
        while let Some(abort) = aborts.next_if(|abort| abort.first <= header.base_offset) {
            latest.insert(abort.producer.0, abort);
        }
        !header.is_control() && !latest.get(&header.producer_id).is_some_and(|abort| abort.covers(&header))
    });
}

/// The offsets within `range` of each batch that isn't hidden.
fn visible_offsets(mut read: BatchRead, range: &Range<Offset>) -> Vec<Range<Offset>> {
    drop_hidden(&mut read);
    let headers = read.batches.iter().filter_map(|batch| BatchHeader::decode(batch).ok());
    let inside = headers.map(|header| header.base_offset.max(range.start)..header.next_offset().min(range.end));
    inside.filter(|offsets| !offsets.is_empty()).collect()
}

impl ReplicaHandle {
    /// The last stable offset, given a high watermark from a read index. It is behind every
    /// transaction that had ended before that.
    ///
    /// # Errors
    /// Those of [`ReplicaHandle::readable`].
    pub async fn stable_end(&self, high_watermark: Offset, deadline: Instant) -> Result<Offset, ErrorDetail> {
        let open_from = || self.progress().open_from.filter(|open_from| *open_from < high_watermark);
        if open_from().is_some() {
            // A committed marker counts only once it is readable.
            self.readable(high_watermark, deadline).await?;
        }
        Ok(open_from().unwrap_or(high_watermark))
    }

    /// The aborts that a read needs. It must take its bound first.
    pub(super) fn aborts_for(&self, isolation: Isolation) -> Option<Arc<AbortIndex>> {
        (isolation == Isolation::Committed && self.progress().has_transactions).then(|| self.aborts())
    }

    /// The first record below `end` that the reader gets, and whose timestamp is `at` or later.
    ///
    /// # Errors
    /// As [`ReplicaHandle::find_time`].
    pub(crate) async fn find_visible_time(
        &self,
        at: TimestampMs,
        end: Offset,
        isolation: Isolation,
        deadline: Instant,
    ) -> Result<Option<Offset>, ErrorDetail> {
        self.readable(end, deadline).await?;
        let mut from = Offset::ZERO;
        while from < end {
            let found = self.offset_for_time(at, from..end, deadline).await?;
            // The search itself skips markers.
            let Some(offset) = found.filter(|_| self.aborts_for(isolation).is_some()) else { return Ok(found) };
            let (visible, next) = self.read_visible(offset..end, isolation, deadline).await?;
            from = visible.first().map_or(next, |offsets| offsets.start);
            if from == offset {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// As [`ReplicaHandle::last_records`], counting only what the reader gets. Logs are read
    /// forwards only, so it goes back in doubling steps.
    ///
    /// # Errors
    /// If the log can't be read, or isn't readable up to `end` at the deadline.
    pub(crate) async fn last_visible_records(
        &self,
        count: u64,
        mut end: Offset,
        isolation: Isolation,
        deadline: Instant,
    ) -> Result<Offset, ErrorDetail> {
        let at_most = self.last_records(count, end).await?;
        if !self.progress().has_transactions || count == 0 || at_most <= self.log_start() {
            return Ok(at_most);
        }
        let (mut missing, mut step) = (count, count.min(STEP_RECORDS_MAX));
        loop {
            step = (2 * step).min(STEP_RECORDS_MAX);
            let start = self.last_records(step, end).await?;
            if start >= end {
                return Ok(start);
            }
            let (mut all, mut next) = (Vec::new(), start);
            while next < end {
                let visible;
                (visible, next) = self.read_visible(next..end, isolation, deadline).await?;
                all.extend(visible);
            }
            for offsets in all.iter().rev() {
                let records = offsets.end.0 - offsets.start.0;
                if records >= missing {
                    return Ok(Offset(offsets.end.0 - missing));
                }
                missing -= records;
            }
            end = start;
        }
    }

    /// Counts the hidden offsets right below a new log start, while they can still be read. If that
    /// fails or takes longer than `within`, none count: a deletion must not depend on a read.
    pub(crate) async fn measure_log_start(&self, offset: Offset, within: Duration) -> LogStart {
        let (progress, deadline) = (self.progress(), Instant::now() + within);
        if !progress.has_transactions || offset <= self.log_start() || offset > progress.last_stable() {
            return offset.into();
        }
        let search = async {
            let last = self.last_visible_records(1, offset, Isolation::Committed, deadline).await.ok()?;
            // Without any visible record, the search has ended at the log start.
            let (visible, _) = self.read_visible(last..offset, Isolation::Committed, deadline).await.ok()?;
            Some(visible.last().map_or(last, |offsets| offsets.end).max(self.log_start()))
        };
        let hidden_from = tokio::time::timeout_at(deadline, search).await.ok().flatten().unwrap_or(offset);
        LogStart { offset, hidden: offset.0.saturating_sub(hidden_from.0) }
    }

    /// See [`AbortIndex::hidden_below`].
    pub(crate) fn hidden_below(&self, log_start: Offset) -> u64 {
        self.aborts().hidden_below(log_start)
    }

    /// Whether a record was deleted that a reader at `next` has yet to read.
    pub fn has_lost(&self, next: Offset, log_start: Offset) -> bool {
        next < log_start && log_start.since(next) > self.hidden_below(log_start)
    }

    /// Reads the first batches of a range. Returns the offsets that the reader gets of them, and the
    /// offset after them, which is above the range's start.
    pub(super) async fn read_visible(
        &self,
        range: Range<Offset>,
        isolation: Isolation,
        deadline: Instant,
    ) -> Result<(Vec<Range<Offset>>, Offset), ErrorDetail> {
        loop {
            // The range may end inside a batch or a gap, so it can't be the bound.
            let readable = range.start..bound(&self.progress(), isolation);
            match self.read_batches(readable, STEP_BYTES, isolation).await? {
                LogRead::BeforeStart(log_start) => return Ok((Vec::new(), log_start)),
                LogRead::Batches(read) if read.next > range.start => {
                    let next = read.next;
                    return Ok((visible_offsets(read, &range), next));
                }
                LogRead::Batches(_) if Instant::now() < deadline => tokio::time::sleep(REREAD_AFTER).await,
                LogRead::Batches(_) => {
                    let text =
                        format!("offset {} is not readable at this replica yet; try again in a moment", range.start);
                    return Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Storage, text));
                }
            }
        }
    }

    /// Passes the hidden offsets at the start of a range, as far as that is cheap. Returns the next
    /// offset, and the greatest timestamp of the batch there. It blocks, so that the lag in
    /// thousands of partitions can be measured with one change of thread. It doesn't read the
    /// object store: [`ReplicaHandle::pass_hidden_tiered`] does.
    pub(crate) fn blocking_first_visible(&self, range: Range<Offset>) -> (Offset, Option<TimestampMs>) {
        if (self.log_start()..self.local_start()).contains(&range.start) {
            return (range.start, self.tiering.objects.time_near(self.tiered(), range.start));
        }
        let (aborts, mut next) = (self.aborts_for(Isolation::Committed), range.start);
        let (mut bytes_max, mut passed) = (1, 0);
        while next < range.end
            && passed < LAG_BYTES_MAX
            && let Some(reader) = self.reader()
            && let Ok(mut read) = read_with(reader, next..range.end, bytes_max, aborts.as_deref())
            && read.next > next
        {
            passed += read.batches.iter().map(|batch| batch.len()).sum::<usize>();
            drop_hidden(&mut read);
            if let Some(first) = read.batches.first()
                && let Ok(header) = BatchHeader::decode(first)
            {
                let time = Some(batch::greatest_timestamp(&header, first)).filter(|at| *at != TimestampMs::NONE);
                return (next.max(header.base_offset), time);
            }
            (next, bytes_max) = (read.next, (2 * passed).min(STEP_BYTES));
        }
        (next, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use dlog_core::transaction::{Abort, Marker, ProducerEpoch};
    use dlog_core::{BatchBuilder, Codec, ProducerId, Record, Term};

    /// Two records of a transaction; with `None`, plain ones of producer 1.
    fn records(producer: Option<i64>) -> Bytes {
        let mut builder = BatchBuilder::new(Codec::None).producer(ProducerId(producer.unwrap_or(1)), 0, 0);
        builder.set_transactional(producer.is_some());
        (0..2).for_each(|_| builder.push(&Record::new(TimestampMs(1), "v")).expect("fits"));
        builder.build().expect("a batch")
    }

    fn marker(id: i64, commits: bool) -> Bytes {
        Marker { producer: ProducerEpoch { id: ProducerId(id), epoch: 0 }, number: 1, commits }.batch(TimestampMs(1))
    }

    #[test]
    fn only_markers_and_the_batches_of_aborts_are_hidden() {
        let log = [
            (0, records(Some(1))),
            (2, records(Some(2))),
            (4, records(Some(1))),
            (6, marker(1, false)),
            (7, records(Some(1))),
            (9, marker(2, true)),
            (10, marker(1, true)),
            (11, records(None)),
            (13, records(Some(1))),
            (15, records(Some(2))),
        ];
        let abort =
            |id, first, marker| Abort { producer: ProducerId(id), first: Offset(first), marker: Offset(marker) };
        let visible = |skipped: usize, aborts: &[Abort], range: Range<u64>| {
            let batches = log[skipped..].iter().map(|(at, bytes)| batch::stamp(bytes, Offset(*at), Term(1), None));
            let (batches, aborts) = (batches.collect(), aborts.to_vec());
            let read = BatchRead { batches, next: Offset(17), from_cache: false, aborts };
            let offsets = visible_offsets(read, &(Offset(range.start)..Offset(range.end)));
            Vec::from_iter(offsets.into_iter().flat_map(|offsets| offsets.start.0..offsets.end.0))
        };
        let aborts = [abort(1, 0, 6), abort(1, 13, 30)];
        assert_eq!(visible(0, &aborts, 0..17), [2, 3, 7, 8, 11, 12, 15, 16]);
        assert_eq!(visible(2, &aborts, 5..12), [7, 8, 11], "the abort began before the read");
        assert_eq!(visible(0, &[], 1..14), [1, 2, 3, 4, 5, 7, 8, 11, 12, 13]);
    }
}
