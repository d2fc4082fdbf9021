//! The sizes and ages of a log's parts, for the plans of retention, compaction and tiering. Nothing
//! here waits for the disk.

use super::LogReader;
use crate::disk::Disk;
use crate::log::clean_part::CleanPart;
use crate::log::retention::SegmentFacts;
use crate::log::view::{SegmentView, View};
use dlog_core::compaction::Copies;
use dlog_core::write::LogPoint;
use dlog_core::{LogIndex, Offset};

/// A segment, and the points between which its frames are.
#[derive(Clone, Copy, Debug)]
pub struct LocalSegment {
    pub before: LogPoint,
    pub last: LogPoint,
    pub facts: SegmentFacts,
}

impl<D: Disk> LogReader<D> {
    /// The segments as they are on the disk, from old to new.
    pub fn local_segments(&self) -> Vec<LocalSegment> {
        let local = |at: &SegmentView<D>| LocalSegment {
            before: at.segment.start,
            last: at.last,
            facts: facts(at),
        };
        self.shared.view().segments_from(|_| false).map(local).collect()
    }

    /// The log's parts as retention sees them, from old to new: the spans of the clean part, then
    /// the later segments. Each record counts once. `None` while the clean part isn't loaded.
    pub fn segments(&self) -> Option<Vec<SegmentFacts>> {
        let view = self.shared.view();
        let mut facts =
            match view.compaction.finished.filter(|finished| view.log_start < finished.to()) {
                Some(finished) => spans(&*self.shared.loaded_clean_part(finished.index())?),
                None => Vec::new(),
            };
        facts.extend(dirty_segments(&view).into_iter().map(|(_, segment)| segment));
        Some(facts)
    }

    /// The segments after the clean part, each with the index of its first frame.
    pub(crate) fn dirty_segments(&self) -> Vec<(LogIndex, SegmentFacts)> {
        dirty_segments(&self.shared.view())
    }

    /// The size of the segments with readable records that no pass of compaction has covered.
    pub fn dirty_bytes(&self) -> u64 {
        let view = self.shared.view();
        let is_dirty = |segment: &SegmentFacts| segment.start.max(view.log_start) < segment.end;
        dirty_segments(&view)
            .iter()
            .filter(|(_, segment)| is_dirty(segment))
            .map(|(_, segment)| segment.bytes)
            .sum()
    }

    /// The point before the first frame of each segment, from old to new.
    pub fn segment_starts(&self) -> Vec<LogPoint> {
        self.shared.view().segments_from(|_| false).map(|at| at.segment.start).collect()
    }

    /// Bytes of the log's segments.
    pub fn bytes(&self) -> u64 {
        self.shared.view().segments_from(|_| false).map(|at| at.end).sum()
    }
}

fn facts<D: Disk>(at: &SegmentView<D>) -> SegmentFacts {
    let start = at.segment.start.next_offset;
    let end = at.last.next_offset;
    let generation = at.segment.generation;
    SegmentFacts { start, end, bytes: at.end, written: at.written, ended: at.ended, generation }
}

fn spans(clean: &CleanPart) -> Vec<SegmentFacts> {
    let mut next = Offset::ZERO;
    let spans = clean.finish.spans.iter().map(|span| {
        let start = std::mem::replace(&mut next, span.end);
        let end = span.end;
        SegmentFacts {
            start,
            end,
            bytes: clean.bytes(start, end),
            written: span.arrived,
            ended: true,
            generation: 0,
        }
    });
    spans.collect()
}

/// The sizes are without chunks. Only their total is known, so it is taken from the first segments
/// that have some.
fn dirty_segments<D: Disk>(view: &View<D>) -> Vec<(LogIndex, SegmentFacts)> {
    let state = view.compaction;
    let mut passes = [state.finished.map(|finished| finished.copies), state.open];
    let dirty = |at: &SegmentView<D>| {
        let first = at.segment.start.index.next();
        let mut bytes = at.end;
        let is_here = |copies: &&mut Copies| copies.first <= at.last.index && first <= copies.last;
        for copies in passes.iter_mut().flatten().filter(is_here) {
            let taken = copies.bytes.min(bytes);
            (bytes, copies.bytes) = (bytes - taken, copies.bytes - taken);
        }
        let start = at.segment.start.next_offset.max(state.to());
        let end = at.last.next_offset.max(state.to());
        (first, SegmentFacts { start, end, bytes, ..facts(at) })
    };
    view.segments_from(|at| at.ended && state.replaces(at.last.index)).map(dirty).collect()
}
