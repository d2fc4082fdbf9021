//! [`OffsetTimes`]: since when a replica has had its segments and its log start. Every replica
//! notes them, so a new leader goes on with the waits of retention, compaction and tiering.

use crate::disk::Disk;
use crate::log::reader::LogReader;
use crate::log::retention::SegmentFacts;
use crate::timeline::Timeline;
use dlog_core::{MonotonicTime, Offset};
use std::time::Duration;

/// The beginnings and ends of so many segments are noted. Older ones have the times of their files.
pub const SEGMENTS_REMEMBERED: usize = 4;
const ARRIVALS_KEPT: usize = 2 * SEGMENTS_REMEMBERED;

#[derive(Clone, Debug, Default, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct OffsetTimes {
    /// The offset below which all records had arrived.
    pub arrivals: Timeline,
    pub log_starts: Timeline,
}

impl OffsetTimes {
    /// Notes a segment that has got its first record, or has ended. `bound` is the end of the
    /// committed records. Returns whether anything is new.
    pub fn note_segments<D: Disk>(
        &mut self,
        now: MonotonicTime,
        log: &LogReader<D>,
        bound: Offset,
    ) -> bool {
        let view = log.shared.view();
        let end = view.last.next_offset;
        let first = view.active.as_ref().map_or(end, |active| active.segment.start.next_offset);
        // A pass of compaction may end inside a follower's segment.
        let first = first.max(view.compaction.to());
        self.arrivals.note_last(now, (first.0 + 1).min(end.0).min(bound.0), ARRIVALS_KEPT)
    }

    /// Notes the committed log start for a wait of `delay`. Returns whether it is new.
    pub fn note_log_start(
        &mut self,
        now: MonotonicTime,
        log_start: Offset,
        delay: Duration,
    ) -> bool {
        self.log_starts.note_for(now, log_start.0, delay)
    }

    /// The least age of the records before `end`, in milliseconds.
    pub fn age_before(&self, end: Offset, now: MonotonicTime) -> u64 {
        self.arrivals.age_of(end.0, now).as_millis() as u64
    }

    /// The same for the first record of a segment; 0 if there is none.
    pub fn age_of_first(&self, segment: Option<&SegmentFacts>, now: MonotonicTime) -> u64 {
        let with_records = segment.filter(|segment| segment.start < segment.end);
        with_records.map_or(0, |segment| self.age_before(segment.start.plus(1), now))
    }
}
