//! Counts and finds the records that a reader gets. Only a log that has had transactions is read
//! for this.

use super::{PartitionReader, Read};
use dlog_consensus::LogStart;
use dlog_core::Offset;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::KIB;
use dlog_shard::read::visible_offsets;
use dlog_storage::BatchRead;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// The bytes of one read of a search.
pub(super) const STEP_BYTES: usize = 256 * KIB;
/// The most records of one step backwards. This bounds the list of their offsets.
const STEP_RECORDS_MAX: u64 = 1 << 16;

impl PartitionReader {
    /// The number of readable records in a range, with aborted ones and markers.
    ///
    /// # Errors
    /// If the log's clean part can't be read.
    pub async fn count_records(&self, range: Range<Offset>) -> Result<u64, ErrorDetail> {
        let is_dense = self.is_dense_from(range.start);
        let offsets = range.end.0.saturating_sub(range.start.0);
        Ok(self
            .with_segments(is_dense, |reader| reader.count_records(range))
            .await?
            .unwrap_or(offsets))
    }

    /// The offset from which on the log has a little more than these bytes.
    ///
    /// # Errors
    /// If the log can't be read.
    pub async fn start_of_last_bytes(&self, bytes: u64) -> Result<Offset, ErrorDetail> {
        let found = self.with_segments(false, move |reader| reader.start_of_last_bytes(bytes));
        Ok(found.await?.unwrap_or_default())
    }

    /// The offset at which the last `count` records below `end` begin; the log start if there are
    /// fewer.
    async fn last_records(&self, count: u64, end: Offset) -> Result<Offset, ErrorDetail> {
        let if_dense = Offset(end.0.saturating_sub(count));
        let found = self.with_segments(self.is_dense_from(if_dense), move |reader| {
            reader.last_records(count, end)
        });
        Ok(found.await?.unwrap_or(if_dense))
    }

    /// Whether the offsets from this one on have no gaps, so that counting needs no disk.
    fn is_dense_from(&self, offset: Offset) -> bool {
        self.replica.reader().is_none_or(|reader| offset >= reader.compaction().to())
    }

    /// As [`PartitionReader::last_records`], counting only what the reader gets. Logs are read
    /// forwards only, so it goes back in doubling steps.
    ///
    /// # Errors
    /// If the log can't be read, or isn't readable up to `end` at the deadline.
    pub async fn last_visible_records(
        &self,
        count: u64,
        mut end: Offset,
        deadline: Instant,
    ) -> Result<Offset, ErrorDetail> {
        let at_most = self.last_records(count, end).await?;
        if !self.replica.progress().has_transactions
            || count == 0
            || at_most <= self.replica.log_start()
        {
            return Ok(at_most);
        }
        let mut missing = count;
        let mut step = count.min(STEP_RECORDS_MAX / 2);
        'search: loop {
            step = step.saturating_mul(2);
            let start = self.last_records(step, end).await?;
            if start >= end {
                return Ok(start);
            }
            let mut all = Vec::new();
            let mut next = start;
            while next < end {
                let visible;
                (visible, next) = self.read_visible(next..end, deadline).await?;
                all.extend(visible);
                // Longer steps only serve to cross the gaps of a copy.
                if step > STEP_RECORDS_MAX && !all.is_empty() {
                    step = STEP_RECORDS_MAX / 2;
                    continue 'search;
                }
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
    pub async fn measure_log_start(&self, offset: Offset, within: Duration) -> LogStart {
        let progress = self.replica.progress();
        let deadline = Instant::now() + within;
        if !progress.has_transactions
            || offset <= self.replica.log_start()
            || offset > progress.last_stable()
        {
            return offset.into();
        }
        let search = async {
            let last = self.last_visible_records(1, offset, deadline).await.ok()?;
            // Without any visible record, the search has ended at the log start.
            let (visible, _) = self.read_visible(last..offset, deadline).await.ok()?;
            Some(visible.last().map_or(last, |offsets| offsets.end).max(self.replica.log_start()))
        };
        let hidden_from =
            tokio::time::timeout_at(deadline, search).await.ok().flatten().unwrap_or(offset);
        LogStart { offset, hidden: offset.0.saturating_sub(hidden_from.0) }
    }

    /// Reads the first batches of a range. Returns the offsets that the reader gets of them, and
    /// the offset after them, which is above the range's start.
    pub(super) async fn read_visible(
        &self,
        range: Range<Offset>,
        deadline: Instant,
    ) -> Result<(Vec<Range<Offset>>, Offset), ErrorDetail> {
        loop {
            // The range may end inside a batch or a gap, so it can't be the bound.
            match self.fetch(range.start..self.bound(&self.replica.progress()), STEP_BYTES).await? {
                Read::BeforeStart(log_start) => return Ok((Vec::new(), log_start)),
                Read::Batches(read @ BatchRead { next, .. }) => {
                    return Ok((visible_offsets(read, &range), next));
                }
                Read::Wait(wait) if Instant::now() < deadline => wait.over().await,
                Read::Wait(_) => {
                    let text = format!(
                        "offset {} is not readable at this replica yet; try again in a moment",
                        range.start
                    );
                    return Err(ErrorDetail::rejected(
                        ErrorCode::NotYetAvailable,
                        Stage::Storage,
                        text,
                    ));
                }
            }
        }
    }
}
