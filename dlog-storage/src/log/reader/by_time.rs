//! Searches a log by the timestamps of its records. Markers of transactions don't count.
//!
//! Segments and their indexes know the greatest timestamp that batches have in their headers. That
//! leaves out batches without one, so a search also asks for those ([`crate::log::untimed`]). In
//! the clean part, the directory knows the greatest timestamp of each chunk.

use super::{LogReader, READ_BYTES_MAX};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::segment::OpenSegment;
use crate::log::view::{SegmentView, View};
use dlog_core::batch::{self, BatchHeader};
use dlog_core::limits::SEGMENT_BYTES_DEFAULT;
use dlog_core::{Frame, FrameKind, Offset, TimestampMs};
use std::cmp::Reverse;
use std::ops::Range;

/// Of the segments that were complete before the wanted time, so many bytes are still inspected for
/// untimed batches, since a producer's clock may be ahead. Without this limit, the first search
/// after an upgrade would read the whole log.
const EARLY_BYTES_INSPECTED: u64 = SEGMENT_BYTES_DEFAULT;

/// A segment in which a search has to look.
struct Candidate<'a, D: Disk> {
    segment: &'a SegmentView<D>,
    /// Whether to look for untimed batches, if that wasn't done before.
    inspect: bool,
}

impl<D: Disk> LogReader<D> {
    /// The first readable record below `bound` whose timestamp is `at` or later. The result is
    /// exact, even if timestamps aren't in order. A record that can't be decoded is returned if its
    /// batch may have such a timestamp.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if the search meets damage; [`StorageError::Io`].
    pub fn offset_for_time(
        &self,
        at: TimestampMs,
        bound: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        self.offset_for_time_in(at, Offset::ZERO..bound)
    }

    /// As [`LogReader::offset_for_time`], among the records in a range.
    ///
    /// # Errors
    /// As [`LogReader::offset_for_time`].
    pub fn offset_for_time_in(
        &self,
        at: TimestampMs,
        Range { start: from, end: bound }: Range<Offset>,
    ) -> Result<Option<Offset>, StorageError> {
        self.shared.with_view(|view| {
            let mut range = view.log_start.max(from)..bound;
            if let Some(clean) = self.clean_part_at(view, range.start)? {
                for chunk in
                    clean.chunks_from(range.start).iter().filter(|chunk| chunk.greatest_time >= at)
                {
                    let batches = self.chunk_in(view, chunk)?;
                    if let Some(offset) = batches
                        .iter()
                        .find_map(|(header, batch)| first_at(header, batch, at, range.start))
                    {
                        return Ok(Some(offset).filter(|offset| *offset < bound));
                    }
                }
                range.start = clean.to();
            }
            for Candidate { segment, inspect } in candidates(view, at, &range) {
                let untimed = self.shared.greatest_untimed(segment, inspect)?;
                if segment.greatest_time.max(untimed) < at {
                    continue;
                }
                let by_index = untimed < at;
                let found = self.shared.in_segment(segment, |open| {
                    self.time_in(open, segment, at, by_index, &range)
                })?;
                if found.is_some() {
                    return Ok(found);
                }
            }
            Ok(None)
        })
    }

    fn time_in(
        &self,
        open: &OpenSegment<D>,
        segment: &SegmentView<D>,
        at: TimestampMs,
        by_index: bool,
        range: &Range<Offset>,
    ) -> Result<Option<Offset>, StorageError> {
        // All records before such an entry are too early, or below the log start.
        let walk = open.walk_to(&self.shared.disk, segment.end, self.chunk(0), |entry| {
            (by_index && entry.greatest_time_before < at) || entry.offset <= range.start
        });
        // The search is long only if timestamps aren't in order.
        let mut walk = walk.growing(READ_BYTES_MAX);
        // Every batch is checked, even if it is skipped: only the batch's own CRC covers its
        // greatest timestamp.
        while let Some((_, frame)) = walk.next_checked(|_| true)? {
            if frame.base_offset >= range.end {
                break;
            }
            if let Some(offset) = header_of(&frame)
                .and_then(|header| first_at(&header, &frame.payload, at, range.start))
            {
                return Ok(Some(offset).filter(|offset| *offset < range.end));
            }
        }
        Ok(None)
    }

    /// The first record with the greatest timestamp of all readable records in a range; `None`
    /// if there are no records. Reads at least one whole segment.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if the search meets damage; [`StorageError::Io`].
    pub fn offset_of_greatest_time(
        &self,
        range: Range<Offset>,
    ) -> Result<Option<Offset>, StorageError> {
        // An earlier version may have stored a header whose greatest timestamp no record has.
        for trust_headers in [true, false] {
            let greatest = self
                .shared
                .with_view(|view| self.greatest_time(view, range.clone(), trust_headers))?;
            if greatest == TimestampMs::NONE {
                break;
            }
            if let Some(offset) = self.offset_for_time_in(greatest, range.clone())? {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    fn greatest_time(
        &self,
        view: &View<D>,
        Range { start: from, end: bound }: Range<Offset>,
        trust_headers: bool,
    ) -> Result<TimestampMs, StorageError> {
        let mut range = view.log_start.max(from)..bound;
        let mut greatest = TimestampMs::NONE;
        if let Some(clean) = self.clean_part_at(view, range.start)? {
            let mut chunks = clean.chunks_from(range.start).to_vec();
            chunks.sort_by_key(|chunk| Reverse(chunk.greatest_time));
            for chunk in chunks {
                if chunk.greatest_time <= greatest {
                    break;
                }
                let batches = self.chunk_in(view, &chunk)?;
                let times = batches.iter().filter_map(|(header, batch)| {
                    greatest_in(header, batch, &range, trust_headers)
                });
                greatest = times.fold(greatest, Ord::max);
            }
            range.start = clean.to();
        }
        let in_headers = view.segments_from(|_| false).map(|segment| segment.greatest_time).max();
        let mut segments = Vec::new();
        for Candidate { segment, inspect } in
            candidates(view, in_headers.unwrap_or(TimestampMs::NONE), &range)
        {
            segments.push((
                segment.greatest_time.max(self.shared.greatest_untimed(segment, inspect)?),
                segment,
            ));
        }
        segments.sort_by_key(|(at_most, _)| Reverse(*at_most));
        for (at_most, segment) in segments {
            // The segment's greatest timestamp may come from a truncated frame, so it is only an
            // upper bound.
            if at_most <= greatest {
                break;
            }
            let found = self.shared.in_segment(segment, |open| {
                let walk = open.walk_to(&self.shared.disk, segment.end, self.chunk(0), |entry| {
                    entry.offset <= range.start
                });
                let mut walk = walk.growing(READ_BYTES_MAX);
                let mut greatest = TimestampMs::NONE;
                while let Some((_, frame)) =
                    walk.next_checked(|_| true)?.filter(|(_, frame)| frame.base_offset < bound)
                {
                    let found = header_of(&frame).and_then(|header| {
                        greatest_in(&header, &frame.payload, &range, trust_headers)
                    });
                    greatest = greatest.max(found.unwrap_or(greatest));
                }
                Ok(greatest)
            })?;
            greatest = greatest.max(found);
        }
        Ok(greatest)
    }
}

/// The segments with records in `range`, for a search for the time `at`.
fn candidates<'a, D: Disk>(
    view: &'a View<D>,
    at: TimestampMs,
    &Range { start, end }: &Range<Offset>,
) -> impl Iterator<Item = Candidate<'a, D>> + use<'a, D> {
    let readable = view.segments_from(move |segment| segment.last.next_offset <= start);
    let segments: Vec<_> =
        readable.take_while(|segment| segment.segment.start.next_offset < end).collect();
    let early: Vec<u64> =
        segments.iter().take_while(|segment| segment.written < at).map(|early| early.end).collect();
    let first = first_inspected(&early);
    segments
        .into_iter()
        .enumerate()
        .map(move |(number, segment)| Candidate { segment, inspect: number >= first })
}

/// The number of the first segment to inspect, given the sizes of the early ones.
fn first_inspected(early: &[u64]) -> usize {
    let mut bytes = 0;
    let enough = early.iter().rposition(|size| {
        bytes += size;
        bytes >= EARLY_BYTES_INSPECTED
    });
    enough.unwrap_or(0)
}

/// The header of a frame's batch, if it has one.
fn header_of(frame: &Frame) -> Option<BatchHeader> {
    (frame.kind == FrameKind::Records).then(|| BatchHeader::decode(&frame.payload).ok())?
}

/// The greatest timestamp of a batch's records in `range`.
pub fn greatest_in(
    header: &BatchHeader,
    batch: &[u8],
    range: &Range<Offset>,
    trust_header: bool,
) -> Option<TimestampMs> {
    if header.next_offset() <= range.start || header.is_control() {
        return None;
    }
    if trust_header && header.base_offset >= range.start && header.next_offset() <= range.end {
        return Some(batch::greatest_timestamp(header, batch));
    }
    let inside = batch::timestamps(header, batch).filter(|(offset, _)| range.contains(offset));
    inside.map(|(_, time)| time).max()
}

/// The first record of a batch at or above `floor` whose timestamp is `at` or later, or may be.
pub fn first_at(
    header: &BatchHeader,
    batch: &[u8],
    at: TimestampMs,
    floor: Offset,
) -> Option<Offset> {
    if header.next_offset() <= floor
        || header.is_control()
        || batch::greatest_timestamp(header, batch) < at
    {
        return None;
    }
    let mut unread = header.base_offset;
    for (offset, time) in batch::timestamps(header, batch) {
        if offset >= floor && time >= at {
            return Some(offset);
        }
        unread = offset.plus(1);
    }
    (unread < header.next_offset()).then(|| unread.max(floor))
}

#[cfg(test)]
#[path = "by_time_tests.rs"]
mod tests;
