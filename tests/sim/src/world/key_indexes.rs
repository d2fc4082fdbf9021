//! The indexes of tables. They lag, stall and get lost, and the log is compacted under them.

use super::World;
use crate::schedule::MILLISECOND;
use bytes::Bytes;
use dlog_core::table::{Coverage, LogMarks, Seen, changes};
use dlog_core::{LogId, Offset};
use dlog_shard::read::{Local, from_replica};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct KeyIndex {
    /// `None` before it has begun.
    coverage: Option<Coverage>,
    revisions: BTreeMap<Bytes, Option<Offset>>,
    stalled_until: u64,
}

impl World {
    /// Takes one step of a replica's index, if the node has one.
    pub(super) fn step_index(&mut self, node: usize, log: LogId) -> Option<()> {
        let (process, now) = (self.nodes[node].process.as_ref()?, self.schedule.now());
        let replica = process.by_log.get(&log)?;
        let (segments, bound) = (
            process.shard.store.readers.get(replica)?,
            process.progress.get(replica)?.committed_bound(),
        );
        let tail = &**process.tails.get(replica)?;
        let index = self.tables.indexes.entry(*replica).or_default();
        match self.client_random.u32(0..1_000) {
            _ if now < index.stalled_until => return None,
            0..2 => *index = KeyIndex::default(),
            2..4 => index.stalled_until = now + self.client_random.u64(0..1_000) * MILLISECOND,
            _ => {}
        }
        let (compaction, log_start) = (segments.compaction(), segments.log_start());
        let marks = LogMarks {
            log_start,
            compacted_to: compaction.to(),
            tombstones_below: compaction.outcome().tombstones_below,
        };
        let (coverage, bytes) = (
            *index.coverage.get_or_insert(Coverage::begin(marks)),
            self.client_random.usize(1..1_500),
        );
        // Other readers check the errors of reads.
        let Ok(Local::Batches(read)) =
            from_replica((segments, tail), coverage.indexed_to..bound, bytes, None)
        else {
            return None;
        };
        let records = read.batches.iter().flat_map(|batch| changes(batch, coverage.indexed_to));
        index
            .revisions
            .extend(records.map(|(key, found)| (key, found.record.value.map(|_| found.offset))));
        index.coverage = coverage.after_read(read.next, marks);
        if index.coverage.is_none() {
            index.revisions.clear();
            self.counts.indexes_restarted += 1;
        }
        Some(())
    }

    /// What a replica's index has of a key, if it covers `end`.
    pub(super) fn look_at_index(
        &self,
        node: usize,
        log: LogId,
        key: &Bytes,
        end: Offset,
    ) -> Option<Seen> {
        let index =
            self.tables.indexes.get(self.nodes[node].process.as_ref()?.by_log.get(&log)?)?;
        let coverage = index.coverage.filter(|coverage| coverage.covers(end))?;
        Some(Seen {
            revision: index.revisions.get(key).copied().flatten(),
            end: coverage.indexed_to,
        })
    }
}
