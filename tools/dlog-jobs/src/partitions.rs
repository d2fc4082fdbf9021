//! [`Partitions`]: the offsets that the partitions of some jobs and letters have.
//!
//! Each is asked by itself, and all at once. So those without a leader cost one timeout together,
//! and stop no other.

use crate::ranges::Offsets;
use dlog_client::v1::{JobRange, PartitionOffsets};
use dlog_client::{Admin, Client, Error, ErrorCode, Isolation, OffsetsQuery};
use dlog_core::recovery_gaps::RecoveryGaps;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Partitions {
    asked: BTreeSet<(String, u32)>,
    /// The offsets below the high watermarks.
    pub written: Offsets,
    /// Those of them from which no record was removed.
    pub intact: Offsets,
    /// Those at which only a read tells whether there is a record.
    pub compacted: Offsets,
    failures: BTreeMap<(String, u32), Error>,
}

impl Partitions {
    /// Asks the partitions of these ranges, unless it has done so. A deleted one has no offsets.
    pub async fn ask(&mut self, client: &Client, ranges: Vec<&JobRange>) {
        let admin = client.clone().with_isolation(Isolation::Uncommitted).admin();
        let named = ranges
            .into_iter()
            .filter(|it| !it.topic.is_empty())
            .map(|it| (it.topic.clone(), it.partition));
        let new = Vec::from_iter(named.filter(|partition| self.asked.insert(partition.clone())));
        let answers =
            join_all(new.iter().map(|(topic, partition)| ask_one(&admin, topic, *partition))).await;
        for ((topic, partition), answer) in new.into_iter().zip(answers) {
            match answer {
                Ok((offsets, gaps)) => self.insert(&topic, &offsets, &gaps),
                Err(error)
                    if matches!(
                        error.code(),
                        ErrorCode::UnknownTopic | ErrorCode::UnknownPartition
                    ) => {}
                // The read or change that follows is refused too, and says which permission it
                // needs.
                Err(error) if error.code() == ErrorCode::PermissionDenied => {
                    self.written.insert(&topic, partition, 0..u64::MAX);
                    self.intact.insert(&topic, partition, 0..u64::MAX);
                }
                Err(error) => {
                    let mut detail = error.detail().clone();
                    detail.message = format!("{topic}/{partition}: {}", detail.message);
                    self.failures.insert((topic, partition), detail.into());
                }
            }
        }
    }

    fn insert(&mut self, topic: &str, offsets: &PartitionOffsets, gaps: &RecoveryGaps) {
        let &PartitionOffsets { partition, log_start, compacted_to, high_watermark, .. } = offsets;
        self.written.insert(topic, partition, 0..high_watermark);
        self.compacted.insert(topic, partition, log_start..compacted_to);
        let mut first = log_start.max(compacted_to);
        for &[start, end] in gaps.bounds().as_chunks().0 {
            self.intact.insert(topic, partition, first..start);
            first = first.max(end);
        }
        self.intact.insert(topic, partition, first..u64::MAX);
    }

    /// Why the partition of a range didn't answer.
    pub fn failure(&self, range: &JobRange) -> Option<&Error> {
        self.failures.get(&(range.topic.clone(), range.partition))
    }

    /// Takes out the ranges whose partitions didn't answer, and returns the first one's error.
    pub fn remove_failed(&self, ranges: &mut Vec<JobRange>) -> Option<Error> {
        let first = ranges.iter().find_map(|range| self.failure(range)).cloned();
        ranges.retain(|range| self.failure(range).is_none());
        first
    }
}

async fn ask_one(
    admin: &Admin,
    topic: &str,
    partition: u32,
) -> Result<(PartitionOffsets, RecoveryGaps), Error> {
    let offsets = admin
        .offsets(topic, &[partition], OffsetsQuery::default())
        .await?
        .pop()
        .unwrap_or_default();
    let gaps =
        admin.recovery_gaps(topic, partition, offsets.log_start..offsets.high_watermark).await?;
    Ok((offsets, gaps))
}
