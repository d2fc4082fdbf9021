//! Searches a replica by timestamps: its tiered records first, and then those on the disk.

use super::ReplicaHandle;
use crate::base::errors::shutting_down;
use crate::tier::objects::Found;
use crate::tier::{Batches, unavailable};
use bytes::Bytes;
use dlog_core::error::ErrorDetail;
use dlog_core::{BatchHeader, Offset, TimestampMs};
use dlog_storage::reader::{first_at, greatest_in};
use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Which record to find by its timestamp.
#[derive(Clone, Copy, Debug)]
pub enum TimeQuery {
    /// The first one with this timestamp or a later one.
    AtOrAfter(TimestampMs),
    /// The one with the greatest timestamp.
    Greatest,
}

impl ReplicaHandle {
    /// Finds a record below `end` by its timestamp, once all of them are readable here. It may be
    /// an aborted one, but no marker.
    ///
    /// # Errors
    /// Those of [`ReplicaHandle::readable`], and if the log can't be read.
    pub async fn find_time(
        &self,
        query: TimeQuery,
        end: Offset,
        deadline: Instant,
    ) -> Result<Option<Offset>, ErrorDetail> {
        self.readable(end, deadline).await?;
        match query {
            TimeQuery::AtOrAfter(at) => self.offset_for_time(at, Offset::ZERO..end, deadline).await,
            TimeQuery::Greatest => self.offset_of_greatest_time(end, deadline).await,
        }
    }

    /// The first record of a range whose timestamp is `at` or later.
    pub(super) async fn offset_for_time(
        &self,
        at: TimestampMs,
        Range { start, end }: Range<Offset>,
        deadline: Instant,
    ) -> Result<Option<Offset>, ErrorDetail> {
        let (local, mut from) = (self.first_to_search(), start.max(self.log_start()));
        while from < local.min(end) && at <= self.greatest_tiered_time() {
            let (batches, next) = self.block_with_time(from, at, deadline).await?;
            let search = move |batches: Arc<Batches>| {
                with_headers(&batches, from).find_map(|(header, batch)| first_at(&header, &batch, at, from))
            };
            if let Some(found) = in_block(batches, search).await? {
                return Ok(Some(found).filter(|found| *found < end));
            }
            from = next;
        }
        Ok(self.read(false, move |reader| reader.offset_for_time_in(at, start.max(local)..end)).await?.flatten())
    }

    async fn offset_of_greatest_time(&self, end: Offset, deadline: Instant) -> Result<Option<Offset>, ErrorDetail> {
        let local = self.first_to_search();
        let found = self.read(false, move |reader| reader.offset_of_greatest_time(local..end)).await?.flatten();
        let tiered = self.log_start()..local.min(end);
        if tiered.is_empty() {
            return Ok(found);
        }
        let stamps = match found {
            Some(offset) => self.stamps_of(offset, end).await?,
            None => None,
        };
        let mut greatest = stamps.map_or(TimestampMs::NONE, |(time, _)| time);
        if greatest < self.greatest_tiered_time() {
            let chain = timeout_at(deadline, self.tiering.objects.fresh_chain(self.tiered())).await;
            let mut objects = chain.map_err(|_| too_slow())??.objects.clone();
            objects.sort_by_key(|object| Reverse(object.name.greatest_time));
            for object in objects {
                let offsets = object.offsets().start.max(tiered.start)..object.offsets().end.min(tiered.end);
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
            let (above, range) = (TimestampMs(greatest.0.saturating_add(1)), offsets.clone());
            let (batches, next) = self.block_with_time(range.start, above, deadline).await?;
            let search = move |batches: Arc<Batches>| {
                let all = with_headers(&batches, range.start);
                all.filter_map(|(header, batch)| greatest_in(&header, &batch, &range, false)).max()
            };
            (greatest, offsets.start) = (in_block(batches, search).await?.unwrap_or(greatest).max(greatest), next);
        }
        Ok(greatest)
    }

    /// Where the search on the disk begins. For a tiered log that is the floor, since segments
    /// below it may go at any moment.
    fn first_to_search(&self) -> Offset {
        self.reader().map(|reader| reader.tier().floor.next_offset).unwrap_or_default()
    }

    /// No record below the floor has a greater timestamp. Read it after the floor, which only rises.
    fn greatest_tiered_time(&self) -> TimestampMs {
        let tier = self.reader().map(|reader| reader.tier());
        tier.map_or(TimestampMs::NONE, |tier| tier.floor_time.unwrap_or(tier.greatest_time))
    }

    /// The block with an offset if it may have this timestamp or a later one, and where to go on.
    async fn block_with_time(
        &self,
        offset: Offset,
        time: TimestampMs,
        deadline: Instant,
    ) -> Result<(Option<Arc<Batches>>, Offset), ErrorDetail> {
        Ok(match timeout_at(deadline, self.find_tiered(offset, time)).await.map_err(|_| too_slow())?? {
            Found::Block(place, batches) => (Some(batches), place.block().last.next_offset),
            Found::Nothing(next) => (None, next),
        })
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
    batches.ending_after(from).filter_map(|(batch, _)| Some((BatchHeader::decode(&batch).ok()?, batch)))
}

fn too_slow() -> ErrorDetail {
    unavailable("the store didn't answer in time; try again")
}
