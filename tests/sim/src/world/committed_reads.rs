//! Readers of committed records: they read any replica up to its last stable offset, with the
//! aborts that it has published.

use super::{Event, Phase, World};
use crate::node::Lost;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::{LogId, Offset};

/// The bytes that a reader asks for at most.
const READ_BYTES_MAX: usize = 4_000;
/// Half of the reads begin within so many offsets of their bound.
const TAIL: u64 = 10;

impl World {
    pub(crate) fn on_read_committed(&mut self) -> Result<(), Failure> {
        if self.phase == Phase::Over {
            return Ok(());
        }
        self.schedule.after(self.client_random.u64(1..40) * MILLISECOND, Event::ReadCommitted);
        let Some(log) = self.client_random.choice(self.directory.logs()) else { return Ok(()) };
        let Some(node) = self.client_random.choice(self.directory.nodes_of(log)) else {
            return Ok(());
        };
        let Some((start, bound)) =
            self.stable_range(node, log).filter(|(start, bound)| start < bound)
        else {
            return Ok(());
        };
        let least = if self.client_random.bool() {
            start.0
        } else {
            start.0.max(bound.0.saturating_sub(TAIL))
        };
        let from = Offset(self.client_random.u64(least..bound.0));
        self.read_committed(node, log, from, bound).map(drop)
    }

    /// The offsets that a replica offers to committed readers.
    fn stable_range(&self, node: usize, log: LogId) -> Option<(Offset, Offset)> {
        let process = self.nodes[node].process.as_ref().filter(|_| !self.is_lost(node))?;
        let progress = process.progress.get(process.by_log.get(&log)?)?;
        Some((progress.log_start, progress.committed_bound()))
    }

    /// One read. Returns where the next begins; `from` if the replica has nothing yet.
    fn read_committed(
        &mut self,
        node: usize,
        log: LogId,
        from: Offset,
        bound: Offset,
    ) -> Result<Offset, Failure> {
        let process = self.nodes[node].process.as_ref().expect("it has a range");
        let replica = process.by_log[&log];
        let (Some(segments), Some(machine)) = (
            process.shard.store.readers.get(&replica).cloned(),
            process.shard.replicator.host().get(replica),
        ) else {
            return Ok(from);
        };
        let text = |what: String| {
            Failure::correctness(format!("a reader of replica {replica}: {what}")).about(log)
        };
        let (aborts, status) =
            (process.aborts.get(&replica).cloned().unwrap_or_default(), machine.status());
        let written = status.progress.read_bound;
        let (bytes, clean_to) =
            (self.client_random.usize(1..READ_BYTES_MAX), segments.compaction().to());
        let read = match self.read_replica((node, &segments), from..bound, bytes, Some(&aborts)) {
            Ok(read) if read.batches.is_empty() => return Ok(from),
            Ok(read) => read,
            Err(error) if self.is_not_yet_available(&error) => return Ok(from),
            Err(_) if self.is_disk_bad(node) || from < segments.log_start() => return Ok(from),
            Err(error) if self.is_damage(node, &error) => {
                if !self.repair(node, replica, &error) {
                    self.lose(node, Lost::Damaged);
                }
                return Ok(from);
            }
            Err(error) => return Err(text(format!("at {from}: {error}"))),
        };
        self.observe(node, replica)?;
        if read.next > self.checkers.of(log).log.end()
            && (read.next > written || self.is_disk_bad(node) || !self.is_sound(node))
        {
            // The checkers see only what is written, or their own look failed.
            return Ok(from);
        }
        self.check_read(log, from, &read, clean_to).map_err(text)?;
        let as_of = status.applied.max(status.as_of);
        self.counts.aborted_reads +=
            self.checkers.transactions.read(log, &read, as_of).map_err(text)?;
        Ok(read.next)
    }

    /// At the end, committed readers get every log whole from every replica.
    pub(crate) fn read_all_committed(&mut self) -> Result<(), Failure> {
        for log in self.directory.logs() {
            for node in self.directory.nodes_of(log) {
                let Some((mut at, _)) = self.stable_range(node, log) else { continue };
                let end = self.checkers.of(log).log.end();
                while at < end && !self.is_lost(node) {
                    let from = at;
                    at = self.read_committed(node, log, from, end)?;
                    if at == from && self.is_sound(node) {
                        let text = format!(
                            "a committed reader got to {at} of {end} of log {log} on node {node}"
                        );
                        return Err(Failure::liveness(text).about(log));
                    } else if at == from {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}
