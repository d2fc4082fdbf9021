//! [`Ages`]: how old a log's records are, by the word of a majority of its replicas. The code is
//! pure.
//!
//! A segment's time comes from one machine's clock, which may have been wrong when it was taken. So
//! nothing is deleted by that time alone. Each replica gives its [`opinion`], and the age that a
//! majority has reached counts. It then grows with the monotonic clock. Opinions are ages and not
//! times, so a constant difference between two clocks has no effect.

use crate::log::offset_times::OffsetTimes;
use crate::log::retention::SegmentFacts;
use crate::log::writer::times::TIME_UNKNOWN;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{MonotonicTime, Offset, TimestampMs};
use std::collections::BTreeMap;

/// Nobody is asked about an active segment that was written to more recently: its end still moves.
const RESTS_AFTER_MS: u64 = 1_000;

/// The confirmed ages of one replica's segments. A restart loses them, and asks again.
#[derive(Clone, Debug, Default)]
pub struct Ages {
    /// How many replicas have confirmed each age, at least.
    majority: usize,
    /// The least age of all records before an offset, in milliseconds, and when it was that.
    confirmed: BTreeMap<Offset, (u64, MonotonicTime)>,
    /// What this replica has seen itself, also before a restart.
    pub seen: OffsetTimes,
}

/// The least age of the committed records before `end`, by one replica's segments and wall clock.
/// A time in the future counts as now. `None` if the replica doesn't have the records.
pub fn opinion(segments: &[SegmentFacts], end: Offset, wall: TimestampMs) -> Option<u64> {
    let from = segments.partition_point(|segment| segment.end < end);
    let segment = segments[from..].iter().find(|segment| segment.start < segment.end)?;
    Some(age_of(segment, wall))
}

fn age_of(segment: &SegmentFacts, wall: TimestampMs) -> u64 {
    u64::try_from(wall.0.saturating_sub(segment.written.0)).unwrap_or(0)
}

impl Ages {
    /// The ages by one replica's word alone.
    pub fn of_one(segments: &[SegmentFacts], now: MonotonicTime, wall: TimestampMs) -> Ages {
        let with_records = segments.iter().filter(|segment| segment.start < segment.end);
        let confirmed =
            with_records.map(|segment| (segment.end, (age_of(segment, wall), now))).collect();
        Ages { majority: 1, confirmed, seen: OffsetTimes::default() }
    }

    /// The ends of segments to ask the replicas about. `bound` is the end of the committed records.
    /// Forgets the ages of segments that are gone, and those that fewer than `majority` confirmed.
    pub fn questions(
        &mut self,
        segments: &[SegmentFacts],
        bound: Offset,
        majority: usize,
        wall: TimestampMs,
    ) -> Vec<Offset> {
        if std::mem::replace(&mut self.majority, majority) < majority {
            self.confirmed.clear();
        }
        self.confirmed
            .retain(|end, _| segments.binary_search_by_key(end, |segment| segment.end).is_ok());
        let rests =
            |segment: &&SegmentFacts| segment.ended || age_of(segment, wall) >= RESTS_AFTER_MS;
        let ends = segments
            .iter()
            .filter(|segment| segment.start < segment.end)
            .filter(rests)
            .map(|it| it.end);
        ends.filter(|end| *end <= bound && !self.confirmed.contains_key(end)).collect()
    }

    /// Takes the voters' opinions about a question. It stays open if they are no majority.
    pub fn answer(&mut self, end: Offset, mut opinions: Vec<u64>, now: MonotonicTime) {
        opinions.sort_unstable_by(|one, other| other.cmp(one));
        let place =
            if mutants::is(Mutant::OneClockDeletes) { 0 } else { self.majority.saturating_sub(1) };
        if let Some(age) = opinions.get(place) {
            self.confirmed.insert(end, (*age, now));
        }
    }

    /// The least age of the records before `end`, in milliseconds.
    pub fn age(&self, end: Offset, now: MonotonicTime) -> Option<u64> {
        let (_, (age, at)) = self.confirmed.range(end..).next()?;
        Some(age.saturating_add(now.since(*at).as_millis() as u64))
    }

    /// The segment with a time that deletion may rely on. Without a confirmed age it counts as new.
    /// `wall` is `None` if the wall clock can't be trusted.
    pub fn dated(
        &self,
        segment: SegmentFacts,
        now: MonotonicTime,
        wall: Option<TimestampMs>,
    ) -> SegmentFacts {
        // Other replicas may have the last records in a later segment, which gets younger with each
        // write.
        let age = self
            .age(segment.end, now)
            .map_or(0, |age| age.max(self.seen.age_before(segment.end, now)));
        let written =
            wall.map_or(TIME_UNKNOWN, |wall| TimestampMs(wall.0.saturating_sub_unsigned(age)));
        SegmentFacts { written, ..segment }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const WALL: TimestampMs = TimestampMs(1_800_000_000_000);
    const START: MonotonicTime = MonotonicTime(0);
    const MONTH: u64 = 30 * 86_400_000;

    /// Segments of ten records with these ages. The last is active.
    fn segments(ages: &[i64]) -> Vec<SegmentFacts> {
        let segment = |(number, age): (u64, &i64)| SegmentFacts {
            start: Offset(10 * number),
            end: Offset(10 * number + 10),
            bytes: 1,
            written: TimestampMs(WALL.0 - age),
            ended: number + 1 < ages.len() as u64,
            generation: number,
        };
        (0..).zip(ages).map(segment).collect()
    }

    #[test]
    fn one_wrong_opinion_makes_nothing_older() {
        let cases: [(&[u64], _); 5] = [
            (&[MONTH, 60, 61], Some(61)),
            (&[0, 60, 61], Some(60)),
            (&[MONTH, 60], Some(60)),
            (&[MONTH], None),
            (&[], None),
        ];
        for (opinions, age) in cases {
            let mut ages = Ages::default();
            assert_eq!(ages.questions(&segments(&[5, 0]), Offset(20), 2, WALL), [Offset(10)]);
            ages.answer(Offset(10), opinions.to_vec(), START);
            assert_eq!(ages.age(Offset(10), START), age, "{opinions:?}");
        }
    }

    #[test]
    fn an_opinion_is_that_of_the_segment_with_the_last_record() {
        let own = segments(&[900, 500, -7_000]);
        let opinions = [1, 10, 11, 30, 31].map(|end| opinion(&own, Offset(end), WALL));
        assert_eq!(opinions, [Some(900), Some(900), Some(500), Some(0), None]);
    }

    #[test]
    fn a_confirmed_age_grows_without_the_wall_clock() {
        let (mut ages, own) = (Ages::default(), segments(&[MONTH as i64, MONTH as i64]));
        assert_eq!(
            ages.questions(&own, Offset(15), 2, WALL),
            [Offset(10)],
            "the rest isn't committed"
        );
        ages.answer(Offset(10), vec![MONTH, 60], START);
        let later = START.plus(Duration::from_secs(1));
        let written = |number: usize, wall| ages.dated(own[number], later, wall).written;
        assert_eq!(written(0, Some(TimestampMs(5_000))), TimestampMs(5_000 - 1_060));
        assert_eq!([written(1, Some(WALL)), written(0, None)], [WALL, TIME_UNKNOWN]);
    }

    #[test]
    fn more_replicas_are_asked_again() {
        let own = segments(&[5_000]);
        let mut ages = Ages::of_one(&own, START, WALL);
        assert_eq!(ages.questions(&own, Offset(10), 1, WALL), []);
        assert_eq!(ages.questions(&own, Offset(10), 2, WALL), [Offset(10)]);
    }
}
