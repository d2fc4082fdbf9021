//! [`RecoveryGaps`]: the offsets that forced recoveries have skipped in one partition.
//!
//! A gap begins where the surviving log ended, so lost records had its first offsets. Compaction
//! removes its frames, and it then looks like any other hole. So the catalogue remembers it, from
//! level 8 on.

use crate::copy;
use std::fmt;
use std::ops::Range;

/// The least gap. A forced log also goes on at a multiple of it, so that the gap is easy to
/// recognize.
pub const GAP_MIN: u64 = 1_000_000_000;
/// The header of a consume stream that has the gaps of its partition, if there are any.
pub const HEADER: &str = "dlog-recovery-gaps";
/// With a partition's number after it, the name by which Kafka's DescribeConfigs gives the same.
pub const CONFIG_PREFIX: &str = "recovery.gaps.";
/// So many fit into a header.
const KEPT_MAX: usize = 64;

/// In the order of their offsets. The text is like `100-2000000000,2000000007-4000000000`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryGaps(Vec<Range<u64>>);

impl RecoveryGaps {
    /// From the first offset and the end of each.
    pub fn of_bounds(bounds: &[u64]) -> RecoveryGaps {
        let (pairs, _) = bounds.as_chunks();
        let gaps = pairs.iter().map(|&[start, end]| start..end);
        RecoveryGaps(gaps.filter(|gap| !gap.is_empty()).collect())
    }

    pub fn bounds(&self) -> Vec<u64> {
        self.0.iter().flat_map(|gap| [gap.start, gap.end]).collect()
    }

    pub fn parse(text: &str) -> RecoveryGaps {
        let bounds = text.split([',', '-']).map(str::parse).collect::<Result<Vec<u64>, _>>();
        RecoveryGaps::of_bounds(&bounds.unwrap_or_default())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a recovery's gap. It replaces the gaps that its log had not got yet.
    pub fn push(&mut self, gap: Range<u64>) {
        self.0.retain(|earlier| earlier.start < gap.start);
        self.0.iter_mut().for_each(|earlier| earlier.end = earlier.end.min(gap.start));
        self.0.push(gap);
        self.0.drain(..self.0.len().saturating_sub(KEPT_MAX));
    }

    /// Whether a gap can end in this range. If not, there is no need to ask for the gaps.
    pub fn may_end_in(offsets: &Range<u64>) -> bool {
        offsets.start / GAP_MIN < offsets.end / GAP_MIN
    }

    /// The lost offsets that a reader has passed, if this is its next offset. A reader of the
    /// recovered log stops inside a gap only between two of its frames.
    pub fn lost_before(&self, next: u64) -> Option<Range<u64>> {
        let gap = self.0.iter().find(|gap| gap.contains(&next))?;
        (!(next - gap.start).is_multiple_of(copy::GAP_MAX)).then_some(gap.start..next)
    }

    /// The end of the gap that has this offset.
    pub fn end_of(&self, offset: u64) -> Option<u64> {
        self.0.iter().find(|gap| gap.contains(&offset)).map(|gap| gap.end)
    }

    /// How many of these offsets are skipped.
    pub fn count_in(&self, offsets: Range<u64>) -> u64 {
        self.0
            .iter()
            .map(|gap| gap.end.min(offsets.end).saturating_sub(gap.start.max(offsets.start)))
            .sum()
    }
}

impl fmt::Display for RecoveryGaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            &Vec::from_iter(self.0.iter().map(|gap| format!("{}-{}", gap.start, gap.end)))
                .join(","),
        )
    }
}

/// Says that records are lost, for a reader that has passed them.
pub fn lost_text(topic: &str, partition: u32, lost: &Range<u64>) -> String {
    format!(
        "{topic}/{partition} has lost offsets {} to {} in a forced recovery",
        lost.start,
        lost.end - 1
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reader_of_lost_records_stops_inside_a_gap() {
        let gaps = RecoveryGaps::parse(&format!("100-{}", 5 * GAP_MIN));
        for next in [0, 100, 100 + copy::GAP_MAX, 5 * GAP_MIN, 5 * GAP_MIN + 1] {
            assert_eq!(gaps.lost_before(next), None, "{next}");
        }
        assert_eq!(gaps.lost_before(101), Some(100..101));
        assert_eq!(
            [0..100, 90..110, 0..u64::MAX].map(|it| gaps.count_in(it)),
            [0, 10, 5 * GAP_MIN - 100]
        );
    }

    #[test]
    fn a_later_gap_replaces_those_that_it_covers() {
        let mut gaps = RecoveryGaps::parse("10-20,30-40,50-60");
        gaps.push(35..90);
        assert_eq!(gaps.to_string(), "10-20,30-35,35-90");
        assert_eq!(RecoveryGaps::of_bounds(&gaps.bounds()), gaps);
        assert!(["", "x-1", "5-5"].iter().all(|text| RecoveryGaps::parse(text).is_empty()));
    }
}
