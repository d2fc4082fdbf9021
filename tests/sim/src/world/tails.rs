//! Reads from memory. The checkers learn a log from segments, so they may know less than a reader.

use super::World;
use crate::report::Failure;
use dlog_consensus::ReplicaProgress;
use dlog_core::{LogId, Offset, ReplicaId};
use dlog_shard::Tail;
use dlog_storage::BatchRead;
use std::sync::Arc;

/// A read of records that no replica had written yet: its log, its first offset, and its result.
pub(crate) type EarlyRead = (LogId, Offset, BatchRead);

impl World {
    pub(super) fn tail(&mut self, node: usize, replica: ReplicaId) -> Arc<Tail> {
        Arc::clone(
            self.nodes[node].process.as_mut().expect("it runs").tails.entry(replica).or_default(),
        )
    }

    /// Keeps a read for later if the checkers can't judge it yet, and judges the kept ones that
    /// they can. So a crash or a new leader that takes such a record back fails the run.
    pub(super) fn is_read_early(
        &mut self,
        log: LogId,
        progress: &ReplicaProgress,
        from: Offset,
        read: &BatchRead,
    ) -> Result<bool, Failure> {
        let (known, is_from_memory) =
            (&mut self.checkers.of(log).log, read.next > progress.read_bound);
        let end = known.end();
        for (_, from, read) in
            self.early_reads.extract_if(.., |(of, _, read)| *of == log && read.next <= end)
        {
            let text =
                |what| Failure::correctness(format!("a reader got from memory: {what}")).about(log);
            // Records can expire between a read from memory and their first write to a segment.
            if !known.has_passed_over(from..read.next) {
                known.read(from, &read.batches, read.next).map_err(text)?;
            }
        }
        self.counts.tail_reads += u64::from(is_from_memory);
        let is_early = is_from_memory && read.next > end;
        self.early_reads.extend(is_early.then(|| (log, from, read.clone())));
        Ok(is_early)
    }

    /// At the end, a log has all that was read of it.
    pub(super) fn check_early_reads(&mut self, log: LogId) -> Result<(), Failure> {
        let end = self.checkers.of(log).log.end();
        match self.early_reads.iter().find(|(of, _, read)| *of == log && read.next > end) {
            None => Ok(()),
            Some((.., read)) => Err(Failure::correctness(format!(
                "log {log} was read to {}, but ends at {end}",
                read.next
            ))),
        }
    }
}
