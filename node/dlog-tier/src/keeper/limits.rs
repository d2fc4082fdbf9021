//! Applies both kinds of retention: the local limits move the floor, and the topic's own limits
//! move the log start. [`dlog_storage::log::retention`] decides for both.

use super::{Failure, Work};
use crate::object::Object;
use crate::store::Store;
use dlog_core::TimestampMs;
use dlog_core::mutants::{self, Mutant};
use dlog_core::tier::Point;
use dlog_storage::Disk;
use dlog_storage::log::retention::{LogFacts, SegmentFacts, plan};

impl<S: Store, D: Disk> Work<'_, S, D> {
    /// Raises the floor, as far as the store has intact objects for all that replicas would drop.
    pub(super) fn raise_floor(&mut self) -> Result<(), Failure> {
        // This also ends the active segment when it is due, which needs no agreement on the store.
        let due = self.wanted_floor();
        let wanted = if self.leader.may_drop { due } else { None };
        if let (Some(_), Some(first)) = (wanted, self.segments.first()) {
            self.list(first.facts.start)?;
        }
        // Without a listing of this term, every object would seem to be missing.
        let is_listed = wanted.is_some()
            || self.keeper.listed.is_some_and(|(_, term)| term == self.leader.term);
        if is_listed
            && self.fill_local_gaps()?
            && let Some(floor) = wanted.map(|wanted| self.check_through(wanted))
            && floor > self.state.floor
        {
            assert!(floor <= self.state.end, "replicas drop only what was uploaded");
            let time = self.greatest_time_below(floor);
            (self.entry().floor, self.entry().floor_time) = (floor, time);
        }
        Ok(())
    }

    fn greatest_time_below(&mut self, floor: Point) -> Option<TimestampMs> {
        let chain = self.chain();
        // A gap is below the old floor, since the floor passes none.
        let of_gaps = if chain.gaps.is_empty() { TimestampMs(0) } else { self.state.floor_time? };
        let below =
            chain.objects.iter().take_while(|object| object.name.before.index < floor.index);
        Some(below.map(|object| object.name.greatest_time).fold(of_gaps, Ord::max))
    }

    fn wanted_floor(&mut self) -> Option<Point> {
        let end = if mutants::is(Mutant::FloorAboveTieredEnd) {
            self.committed_end()?
        } else {
            self.state.end
        };
        let segments: Vec<SegmentFacts> =
            self.segments.iter().map(|segment| segment.facts).collect();
        let local = LogFacts {
            log_start: self.state.floor.next_offset.max(self.leader.log_start),
            high_watermark: end.next_offset,
            segments: &segments,
            active_ms: self.leader.ages.seen.age_of_first(segments.last(), self.leader.now),
        };
        let plan = plan(&local, self.settings.local, self.leader.wall);
        // Retention ends a segment only for its own sake, and so may wait much longer than
        // `segment.ms`.
        let is_old = self.settings.local.segment_ms.is_some_and(|ms| local.active_ms >= ms);
        let has_records = segments.last().is_some_and(|last| !last.ended && last.start < last.end);
        self.round.end_segment = plan.end_segment || (is_old && has_records);
        let offset = plan.log_start?;
        let last = self.segments.iter().find(|segment| segment.facts.end == offset)?.last;
        Some(end.min(last.into())).filter(|floor| *floor > self.state.floor)
    }

    /// The end of the last committed segment. Only a mutant needs it.
    fn committed_end(&self) -> Option<Point> {
        self.segments
            .iter()
            .map(|segment| segment.last.into())
            .rfind(|last: &Point| last.index <= self.leader.commit)
    }

    /// Plans the log start from the chain and the later segments. The shard plans on the segments
    /// alone, and also ends the active one, so expired records leave the disks without the store.
    pub(super) fn retain(&mut self) {
        let limits = self.settings.whole;
        let tiered = self.state.end.next_offset;
        if limits.bytes.is_none() && limits.ms.is_none() {
            return;
        }
        let mut segments: Vec<SegmentFacts> = self.chain().objects.iter().map(facts_of).collect();
        for facts in
            self.segments.iter().map(|segment| segment.facts).filter(|facts| facts.end > tiered)
        {
            // The bytes of a partly tiered segment would count twice.
            segments.push(if facts.start < tiered {
                SegmentFacts { start: tiered, bytes: 0, ..facts }
            } else {
                facts
            });
        }
        self.date_unknown(&mut segments);
        let whole = LogFacts {
            log_start: self.leader.log_start,
            high_watermark: self.leader.bound,
            segments: &segments,
            active_ms: 0,
        };
        self.round.log_start = plan(&whole, limits, self.leader.wall).log_start;
        assert!(self.round.log_start <= Some(self.leader.bound), "only stable records expire");
    }

    /// Dates the objects that were uploaded without a trusted clock. Their records had arrived by
    /// the time of any later part, and by the time that this replica first saw them.
    fn date_unknown(&self, parts: &mut [SegmentFacts]) {
        let (now, Some(wall)) = (self.leader.now, self.leader.wall) else { return };
        let mut later = wall;
        for part in parts.iter_mut().rev().filter(|part| part.start < part.end) {
            if part.written.0 <= 0 || part.written > wall {
                let age = self.leader.ages.seen.age_before(part.end, now);
                part.written = later.min(TimestampMs(wall.0.saturating_sub_unsigned(age)));
            }
            later = part.written;
        }
    }
}

fn facts_of(object: &Object) -> SegmentFacts {
    let start = object.offsets().start;
    let end = object.offsets().end;
    SegmentFacts {
        start,
        end,
        bytes: object.bytes,
        written: object.name.arrival,
        ended: true,
        generation: 0,
    }
}
