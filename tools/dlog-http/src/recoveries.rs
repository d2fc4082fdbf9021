//! The gaps of forced recoveries in a read. Their offsets don't count as records, and a caller that
//! has read lost records gets a warning.

use super::page::Ranges;
use super::problem::Problem;
use super::routes::Call;
use dlog_core::recovery_gaps::{RecoveryGaps, lost_text};
use std::collections::BTreeMap;

/// The gaps that lie in the ranges of a read, by partition.
pub struct Recoveries(BTreeMap<u32, RecoveryGaps>);

impl Recoveries {
    pub async fn find(call: &Call, ranges: &Ranges) -> Result<Recoveries, Problem> {
        let mut gaps = BTreeMap::new();
        for (partition, range) in ranges.iter().filter(|(_, range)| RecoveryGaps::may_end_in(range))
        {
            gaps.insert(
                *partition,
                call.admin().recovery_gaps(call.name(), *partition, range.clone()).await?,
            );
        }
        Ok(Recoveries(gaps))
    }

    /// One for each range that begins after lost records.
    pub fn warnings(&self, topic: &str, ranges: &Ranges) -> Vec<String> {
        let lost = |(partition, gaps): (&u32, &RecoveryGaps)| {
            Some(lost_text(topic, *partition, &gaps.lost_before(ranges.get(partition)?.start)?))
        };
        self.0.iter().filter_map(lost).collect()
    }

    /// How many offsets of these ranges are in gaps.
    pub fn skipped(&self, ranges: &Ranges) -> u64 {
        self.0
            .iter()
            .filter_map(|(partition, gaps)| Some(gaps.count_in(ranges.get(partition)?.clone())))
            .sum()
    }
}
