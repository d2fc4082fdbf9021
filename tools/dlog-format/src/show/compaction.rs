//! Shows the state of compaction as a table and as JSON.

use crate::show::{table, to_value};
use crate::units;
use dlog_client::v1::Compaction;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// How far a partition is compacted
#[derive(Serialize, ToSchema)]
#[schema(as = Compaction)]
pub struct CompactionJson {
    /// The offset below which the partition is compacted
    to: u64,
    /// The number of records below `to`
    records: u64,
    /// The size of the records from `to` on
    dirty_bytes: u64,
    /// One past the highest offset of a removed tombstone, or 0
    tombstones_below: u64,
    /// Whether a pass is requested or in progress
    running: bool,
}

impl CompactionJson {
    pub fn new(compaction: &Compaction) -> Self {
        let Compaction { to, records, dirty_bytes, tombstones_below, running, .. } = *compaction;
        CompactionJson { to, records, dirty_bytes, tombstones_below, running }
    }
}

#[derive(Serialize)]
struct PartitionCompactionJson {
    partition: u32,
    compaction: CompactionJson,
}

/// `topic compact -o json`.
pub fn json(partitions: &BTreeMap<u32, Compaction>) -> Value {
    let entry = |(&partition, state)| PartitionCompactionJson {
        partition,
        compaction: CompactionJson::new(state),
    };
    to_value(Vec::from_iter(partitions.iter().map(entry)))
}

/// The table of `topic compact`, and the last one of `topic describe`.
pub fn text(partitions: &BTreeMap<u32, Compaction>) -> String {
    let row = |(partition, state): (&u32, &Compaction)| {
        let pass = match &state.stalled {
            Some(reason) => format!("stalled: {reason}"),
            None => (if state.running { "running" } else { "-" }).to_owned(),
        };
        vec![
            partition.to_string(),
            state.to.to_string(),
            state.records.to_string(),
            units::show_bytes(state.dirty_bytes),
            state.tombstones_below.to_string(),
            pass,
        ]
    };
    let headings =
        ["PARTITION", "COMPACTED_TO", "RECORDS", "DIRTY_BYTES", "TOMBSTONES_BELOW", "PASS"];
    table::render(&headings, &Vec::from_iter(partitions.iter().map(row)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_are_the_contract_and_the_table_says_why_a_pass_stalls() {
        let stalled = Some("n2 has no room".to_owned());
        let state = Compaction {
            to: 9,
            records: 2,
            dirty_bytes: 70,
            tombstones_below: 4,
            running: true,
            stalled,
        };
        let partitions = BTreeMap::from([(3, state)]);
        assert_eq!(
            json(&partitions).to_string(),
            "[{\"partition\":3,\"compaction\":{\"to\":9,\"records\":2,\"dirty_bytes\":70,\"tombstones_below\":4,\"running\":true}}]"
        );
        assert!(text(&partitions).ends_with("  stalled: n2 has no room\n"));
    }
}
