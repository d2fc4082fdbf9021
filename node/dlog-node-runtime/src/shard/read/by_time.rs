//! Searches a replica by timestamps: its tiered records first, and then those on the disk.

use super::{PartitionReader, Read};
use crate::base::errors::shutting_down;
use crate::tier::objects::AtOffset;
use crate::tier::{Batches, unavailable};
use bytes::Bytes;
use dlog_core::error::ErrorDetail;
use dlog_core::limits::MIB;
use dlog_core::{BatchHeader, Offset, Term, TimestampMs, batch};
use dlog_storage::log::reader::{first_at, greatest_in};
use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// How much of a log's open transactions is searched for a marker.
const MARKER_SEARCH_BYTES: usize = 4 * MIB;

/// Which record to find by its timestamp.
#[derive(Clone, Copy, Debug)]
pub enum TimeQuery {
    /// The first one with this timestamp or a later one.
    AtOrAfter(TimestampMs),
    /// The one with the greatest timestamp.
    Greatest,
}

impl PartitionReader {
    /// Finds a record below `end` by its timestamp, once all of them are readable here. It is no
    /// marker. The one with the greatest timestamp may be aborted, whatever the isolation.
    ///
    /// # Errors
    /// If the log can't be read, or isn't readable up to `end` at the deadline.
    pub async fn find_time(
        &self,
        query: TimeQuery,
        end: Offset,
        deadline: Instant,
    ) -> Result<Option<Offset>, ErrorDetail> {
        self.replica.in_segments(end, deadline).await?;
        let TimeQuery::AtOrAfter(at) = query else {
            return self.offset_of_greatest_time(end, deadline).await;
        };
        let mut from = Offset::ZERO;
        while from < end {
            let found = self.offset_for_time(at, from..end, deadline).await?;
            // The search itself skips markers.
            let Some(offset) = found else { return Ok(found) };
            if self.aborts().is_none() {
                return Ok(found);
            }
            let (visible, next) = self.read_visible(offset..end, deadline).await?;
            from = visible.first().map_or(next, |offsets| offsets.start);
            if from == offset {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The timestamp of a readable record below `end`, and the term in which it was appended.
    /// `None` if the record is gone.
    ///
    /// # Errors
    /// If the log can't be read.
    pub async fn stamps_of(
        &self,
        offset: Offset,
        end: Offset,
    ) -> Result<Option<(TimestampMs, Term)>, ErrorDetail> {
        let Read::Batches(read) = self.fetch(offset..end, 1).await? else { return Ok(None) };
        Ok(read.batches.first().and_then(|first: &Bytes| {
            let header = BatchHeader::decode(first).ok()?;
            let found = batch::timestamps(&header, first).find(|(at, _)| *at == offset);
            Some((found.map_or(TimestampMs::NONE, |(_, time)| time), header.term()?))
        }))
    }

    /// The time of a recent marker below `end`. It looks from the last stable entry on, which is a
    /// marker or comes before one if only transactions write to the log.
    ///
    /// # Errors
    /// If the log can't be read.
    pub async fn last_marker_time(&self, end: Offset) -> Result<Option<TimestampMs>, ErrorDetail> {
        let progress = self.replica.progress();
        let stable = progress.open_from.map_or(end, |open_from| open_from.min(end));
        let from = Offset(stable.0.saturating_sub(1)).max(self.replica.log_start());
        if !progress.has_transactions || from >= end {
            return Ok(None);
        }
        let Read::Batches(read) = self.fetch(from..end, MARKER_SEARCH_BYTES).await? else {
            return Ok(None);
        };
        let headers = read.batches.iter().filter_map(|batch| BatchHeader::decode(batch).ok());
        Ok(headers.filter(BatchHeader::is_control).map(|marker| marker.max_timestamp).max())
    }

    /// The first record of a range whose timestamp is `at` or later.
    async fn offset_for_time(
        &self,
        at: TimestampMs,
        Range { start, end }: Range<Offset>,
        deadline: Instant,
    ) -> Result<Option<Offset>, ErrorDetail> {
        let local = self.first_to_search();
        let mut from = start.max(self.replica.log_start());
        while from < local.min(end) && at <= self.greatest_tiered_time() {
            let (batches, next) = self.block_with_time(from, at, deadline).await?;
            let search = move |batches: Arc<Batches>| {
                with_headers(&batches, from)
                    .find_map(|(header, batch)| first_at(&header, &batch, at, from))
            };
            if let Some(found) = in_block(batches, search).await? {
                return Ok(Some(found).filter(|found| *found < end));
            }
            from = next;
        }
        Ok(self
            .with_segments(false, move |reader| {
                reader.offset_for_time_in(at, start.max(local)..end)
            })
            .await?
            .flatten())
    }

    async fn offset_of_greatest_time(
        &self,
        end: Offset,
        deadline: Instant,
    ) -> Result<Option<Offset>, ErrorDetail> {
        let local = self.first_to_search();
        let found = self
            .with_segments(false, move |reader| reader.offset_of_greatest_time(local..end))
            .await?
            .flatten();
        let tiered = self.replica.log_start()..local.min(end);
        if tiered.is_empty() {
            return Ok(found);
        }
        let stamps = match found {
            Some(offset) => self.stamps_of(offset, end).await?,
            None => None,
        };
        let mut greatest = stamps.map_or(TimestampMs::NONE, |(time, _)| time);
        if greatest < self.greatest_tiered_time() {
            let chain = timeout_at(
                deadline,
                self.replica.tiering.objects.fresh_chain(self.replica.tiered()),
            )
            .await;
            let mut objects = chain.map_err(|_| too_slow())??.objects.clone();
            objects.sort_by_key(|object| Reverse(object.name.greatest_time));
            for object in objects {
                let offsets =
                    object.offsets().start.max(tiered.start)..object.offsets().end.min(tiered.end);
                greatest = self.greatest_tiered_above(greatest, offsets, deadline).await?;
            }
        }
        // This also meets the gaps that could have had an equal timestamp.
        self.offset_for_time(greatest, Offset::ZERO..end, deadline).await
    }

    /// The greatest timestamp of tiered records, but at least `greatest`.
    async fn greatest_tiered_above(
        &self,
        mut greatest: TimestampMs,
        mut offsets: Range<Offset>,
        deadline: Instant,
    ) -> Result<TimestampMs, ErrorDetail> {
        while !offsets.is_empty() {
            let above = TimestampMs(greatest.0.saturating_add(1));
            let range = offsets.clone();
            let (batches, next) = self.block_with_time(range.start, above, deadline).await?;
            let search = move |batches: Arc<Batches>| {
                let all = with_headers(&batches, range.start);
                all.filter_map(|(header, batch)| greatest_in(&header, &batch, &range, false)).max()
            };
            (greatest, offsets.start) =
                (in_block(batches, search).await?.unwrap_or(greatest).max(greatest), next);
        }
        Ok(greatest)
    }

    /// Where the search on the disk begins. For a tiered log that is the floor, since segments
    /// below it may go at any moment.
    fn first_to_search(&self) -> Offset {
        self.replica.reader().map(|reader| reader.tier().floor.next_offset).unwrap_or_default()
    }

    /// No record below the floor has a greater timestamp. Read it after the floor, which only
    /// rises.
    fn greatest_tiered_time(&self) -> TimestampMs {
        let tier = self.replica.reader().map(|reader| reader.tier());
        tier.map_or(TimestampMs::NONE, |tier| tier.floor_time.unwrap_or(tier.greatest_time))
    }

    /// The block with an offset if it may have this timestamp or a later one, and where to go on.
    async fn block_with_time(
        &self,
        offset: Offset,
        time: TimestampMs,
        deadline: Instant,
    ) -> Result<(Option<Arc<Batches>>, Offset), ErrorDetail> {
        Ok(
            match timeout_at(deadline, self.find_tiered(offset, time))
                .await
                .map_err(|_| too_slow())??
            {
                AtOffset::Block(place, batches) => (Some(batches), place.block().last.next_offset),
                AtOffset::Nothing(next) => (None, next),
            },
        )
    }
}

/// Runs a search on a thread that may block, since it decompresses batches.
async fn in_block<T: Send + 'static>(
    batches: Option<Arc<Batches>>,
    search: impl FnOnce(Arc<Batches>) -> Option<T> + Send + 'static,
) -> Result<Option<T>, ErrorDetail> {
    let Some(batches) = batches else { return Ok(None) };
    tokio::task::spawn_blocking(move || search(batches)).await.map_err(|_| shutting_down())
}

fn with_headers(batches: &Batches, from: Offset) -> impl Iterator<Item = (BatchHeader, Bytes)> {
    batches
        .ending_after(from)
        .filter_map(|(batch, _)| Some((BatchHeader::decode(&batch).ok()?, batch)))
}

fn too_slow() -> ErrorDetail {
    unavailable("the store didn't answer in time; try again")
}
