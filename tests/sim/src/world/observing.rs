//! Shows the checkers the frames that replicas have committed.

use super::World;
use crate::checkers::log_matching::Seen;
use crate::clients::batches::{key_of, key_of_copy};
use crate::node::Lost;
use crate::report::Failure;
use dlog_core::transaction::Entry;
use dlog_core::{BatchHeader, Frame, FrameKind, LogId, LogIndex, ReplicaId};

/// Bytes of frames that the checkers read at once.
const OBSERVE_BYTES: usize = 64 << 10;

impl World {
    /// Shows the checkers what a replica has committed and written out since the last look.
    pub(crate) fn observe(&mut self, node: usize, replica: ReplicaId) -> Result<(), Failure> {
        if self.is_lost(node) {
            return Ok(());
        }
        self.observe_tier(node, replica)?;
        let Some(process) = &mut self.nodes[node].process else { return Ok(()) };
        let reader = process.shard.store.readers.get(&replica).cloned();
        let status =
            process.shard.replicator.host().get(replica).map(dlog_consensus::Replica::status);
        if let (Some(log), Some(status)) = (self.directory.log_of(replica), &status) {
            let seen =
                self.checkers.of(log).members.seen(status.membership_index, &status.membership);
            seen.map_err(|what| {
                Failure::correctness(format!("replica {replica}: {what}")).about(Some(log))
            })?;
        }
        // Without room on its disk it may have no segment yet.
        let Some(reader) = reader else { return Ok(()) };
        // Segments may still hold frames that the replica has truncated.
        let start = status
            .as_ref()
            .map_or(LogIndex::ZERO, |status| status.local_start)
            .max(reader.local_start().index);
        let to = status
            .as_ref()
            .map_or(LogIndex::ZERO, |status| status.progress.commit.min(status.written));
        // While a snapshot is installed the segments are of before, or already gone.
        if reader.last().index < to {
            return Ok(());
        }
        let mut at = process.observed.get(&replica).copied().unwrap_or(LogIndex::ZERO).max(start);
        let local_start = reader.local_start();
        if let Some(log) = self.directory.log_of(replica)
            && local_start.index > self.checkers.of(log).log.last()
        {
            let checks = self.checkers.of(log);
            let passed = checks.log.pass_over(local_start);
            checks.acks.pass_over(passed);
        }
        while at < to {
            let frames = match reader.read_frames(at.next(), to.next(), OBSERVE_BYTES) {
                Ok(frames) => frames,
                Err(error) if self.is_disk_bad(node) || self.is_damage(node, &error) => {
                    if !self.is_disk_bad(node) && !self.repair(node, replica, &error) {
                        self.lose(node, Lost::Damaged);
                        return Ok(());
                    }
                    // What other replicas have shown need not be readable here; readers may be
                    // given what stands behind it.
                    let shown =
                        self.directory.log_of(replica).map(|log| self.checkers.of(log).log.last());
                    let Some(shown) = shown.filter(|shown| at < *shown && *shown < to) else {
                        return Ok(());
                    };
                    at = shown;
                    continue;
                }
                Err(error) => {
                    let log = self.directory.log_of(replica);
                    return Err(Failure::correctness(format!(
                        "replica {replica} can't be read: {error}"
                    ))
                    .about(log));
                }
            };
            let Some(log) = self.directory.log_of(replica) else { return Ok(()) };
            let text = |what| Failure::correctness(format!("replica {replica}: {what}")).about(log);
            frames.iter().try_for_each(|frame| self.observe_frame(log, frame)).map_err(text)?;
            let Some(last) = frames.last() else {
                return Err(Failure::correctness(format!(
                    "replica {replica} has no frame after {at}"
                )));
            };
            at = last.index;
        }
        if let Some(process) = &mut self.nodes[node].process {
            process.observed.insert(replica, at);
        }
        Ok(())
    }

    pub(super) fn observe_frame(&mut self, log: LogId, frame: &Frame) -> Result<(), String> {
        let (bound, checks) = (self.bound().bytes, self.checkers.of(log));
        if checks.log.observe(frame)? == Seen::Known {
            return Ok(());
        }
        if frame.kind == FrameKind::Records && self.options.shape == crate::Shape::Mirror {
            let header = BatchHeader::decode(&frame.payload).map_err(|error| error.to_string())?;
            checks.acks.committed(
                key_of_copy(&frame.payload),
                header.base_offset,
                header.record_count,
            )?;
        } else if frame.kind == FrameKind::Records && !BatchHeader::has_control_flag(&frame.payload)
        {
            checks.acks.committed(key_of(&frame.payload), frame.base_offset, frame.record_count)?;
            bound.map_or(Ok(()), |bound| checks.size.committed(frame, bound))?;
            if self.options.shape == crate::Shape::Tables {
                self.tables.committed(log, frame);
            }
            self.counts.stamps_back += u64::from(checks.stamps.committed(frame)?);
        }
        let delete_retention_ms =
            self.options.compaction.map(|options| options.settings.delete_retention_ms);
        delete_retention_ms.map_or(Ok(()), |ms| checks.compaction.committed(frame, ms))?;
        if self.options.transactions.is_some() && !log.has_state() {
            self.counts.abort_lists +=
                u64::from(frame.kind == FrameKind::Transaction && !Entry::is_begin(&frame.payload));
            self.checkers.transactions.committed(log, frame)?;
        }
        Ok(())
    }
}
