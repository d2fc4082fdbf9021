//! The net effect of the journal's operations on frames. A later truncation, reset or delete may
//! have removed a file, so the replay must not ask for it. Frames that were truncated later need
//! not be written.

use crate::checkpoint::Checkpoint;
use crate::log::log_state::SegmentName;
use crate::log::segment::SEGMENT_HEADER_BYTES;
use dlog_core::write::{LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{LogId, LogIndex, Offset, ReplicaId};
use std::collections::BTreeMap;

/// The frames of one append that are in the log at the end of the journal.
///
/// Invariant: `first <= last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    append: u64,
    first: LogIndex,
    last: LogIndex,
}

/// The net effect on one replica.
///
/// Invariants: runs are contiguous, and the first follows the base; their `append` rises. The base
/// is the log as of the checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NetEffect {
    pub log: LogId,
    /// The journal deletes the replica. Then all other fields are irrelevant.
    pub deleted: Option<LogIndex>,
    /// The journal creates the replica, whose log begins after this point.
    pub created: Option<LogPoint>,
    /// The journal resets the log to this point, which removes all frames of the base.
    pub reset: Option<LogPoint>,
    /// The journal removes the frames of the base at or above this index.
    pub truncate: Option<LogIndex>,
    /// The highest log start in the journal.
    pub log_start: Option<Offset>,
    base_last: LogIndex,
    appends: u64,
    runs: Vec<Run>,
    /// Segments that began with a direct write, each with the number of that append.
    direct: Vec<(u64, SegmentName)>,
}

/// The net effects on all replicas.
pub(crate) struct NetEffects {
    net_effects: BTreeMap<ReplicaId, NetEffect>,
    ends: BTreeMap<ReplicaId, LogIndex>,
}

impl NetEffects {
    /// Starts with the logs as of the checkpoint.
    pub fn new(checkpoint: &Checkpoint) -> NetEffects {
        let ends = checkpoint
            .replicas
            .iter()
            .map(|replica| (replica.state.replica, replica.log_state.last.index));
        NetEffects { net_effects: BTreeMap::new(), ends: ends.collect() }
    }

    /// Adds the next group.
    pub fn take(&mut self, writes: &[ReplicaWrite]) {
        for write in writes {
            let base_last = self.ends.get(&write.replica).copied().unwrap_or_default();
            let net_effect = self
                .net_effects
                .entry(write.replica)
                .or_insert_with(|| NetEffect::new(write.log, base_last));
            write.ops.iter().for_each(|op| net_effect.take(op));
        }
    }

    /// The net effect on one replica, if the journal has a record of it.
    pub fn get(&self, replica: ReplicaId) -> Option<&NetEffect> {
        self.net_effects.get(&replica)
    }

    /// Every replica that the journal has a record of.
    pub fn created(&self) -> impl Iterator<Item = (LogId, ReplicaId)> {
        self.net_effects.iter().map(|(replica, net_effect)| (net_effect.log, *replica))
    }
}

impl NetEffect {
    fn new(log: LogId, base_last: LogIndex) -> NetEffect {
        NetEffect { log, base_last, ..NetEffect::default() }
    }

    fn take(&mut self, op: &WriteOp) {
        match op {
            WriteOp::Create(create) => {
                self.created = Some(create.start);
                self.base_last = create.start.index;
            }
            WriteOp::Append(frames) => {
                self.append(
                    frames.first().map(|frame| frame.index),
                    frames.last().map(|frame| frame.index),
                );
            }
            WriteOp::Direct { generation, position, frames } => {
                let first = frames.first().map(|frame| frame.header.index);
                if let Some(first_index) = first
                    && *position == SEGMENT_HEADER_BYTES as u64
                {
                    self.direct
                        .push((self.appends, SegmentName { first_index, generation: *generation }));
                }
                self.append(first, frames.last().map(|frame| frame.header.index));
            }
            WriteOp::Truncate { from } => self.truncate_at(*from),
            WriteOp::LogStart(offset) => self.log_start = self.log_start.max(Some(*offset)),
            WriteOp::Reset(point) => {
                (self.reset, self.truncate, self.base_last) = (Some(*point), None, point.index);
                self.runs.clear();
            }
            WriteOp::Delete { ended } => self.deleted = Some(*ended),
            WriteOp::HardState { .. }
            | WriteOp::Configuration { .. }
            | WriteOp::Producers { .. } => {}
        }
    }

    fn append(&mut self, first: Option<LogIndex>, last: Option<LogIndex>) {
        if let (Some(first), Some(last)) = (first, last) {
            self.runs.push(Run { append: self.appends, first, last });
        }
        self.appends += 1;
    }

    /// The segments of direct writes after the checkpoint that still have frames at the end of the
    /// journal.
    pub fn direct(&self) -> Vec<SegmentName> {
        let stays =
            self.direct.iter().filter(|(append, name)| self.keeps(*append, name.first_index));
        stays.map(|(_, name)| *name).collect()
    }

    fn truncate_at(&mut self, from: LogIndex) {
        self.runs.retain(|run| run.first < from);
        if let Some(run) = self.runs.last_mut() {
            run.last = run.last.min(from.previous());
        }
        if from <= self.base_last {
            (self.truncate, self.base_last) = (Some(from), from.previous());
        }
    }

    /// Whether a frame is still in the log at the end of the journal. `append` is the number of the
    /// replica's append that contains it, counted from 0 after the checkpoint.
    pub fn keeps(&self, append: u64, index: LogIndex) -> bool {
        let at = self.runs.partition_point(|run| run.append < append);
        self.runs
            .get(at)
            .is_some_and(|run| run.append == append && run.first <= index && index <= run.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use dlog_core::{Frame, FrameKind, Term};

    fn append(first: u64, last: u64) -> WriteOp {
        let frame = |index| {
            let index = LogIndex(index);
            Frame::new(LogId(1), FrameKind::NoOp, Term(1), index, Offset(0), 0, 0, Bytes::new())
        };
        WriteOp::Append((first..=last).map(frame).collect())
    }

    fn kept(net_effect: &NetEffect, append: u64) -> Vec<u64> {
        (0..100).filter(|index| net_effect.keeps(append, LogIndex(*index))).collect()
    }

    #[test]
    fn cuts_reach_into_runs_and_base() {
        let mut net_effect = NetEffect::new(LogId(1), LogIndex(10));
        net_effect.take(&append(11, 15));
        net_effect.take(&WriteOp::Truncate { from: LogIndex(14) });
        net_effect.take(&append(14, 20));
        assert_eq!(
            (kept(&net_effect, 0), kept(&net_effect, 1)),
            ((11..=13).collect(), (14..=20).collect())
        );
        assert_eq!(net_effect.truncate, None, "the base is whole");
        net_effect.take(&WriteOp::Truncate { from: LogIndex(8) });
        net_effect.take(&append(8, 9));
        net_effect.take(&WriteOp::Truncate { from: LogIndex(9) });
        assert_eq!(
            (kept(&net_effect, 0), kept(&net_effect, 2), net_effect.truncate),
            (vec![], vec![8], Some(LogIndex(8)))
        );
    }

    #[test]
    fn a_reset_forgets_what_was_before() {
        let mut net_effect = NetEffect::new(LogId(1), LogIndex(10));
        net_effect.take(&WriteOp::Truncate { from: LogIndex(5) });
        net_effect.take(&append(5, 6));
        let point = LogPoint { index: LogIndex(50), ..LogPoint::default() };
        net_effect.take(&WriteOp::Reset(point));
        net_effect.take(&append(51, 52));
        assert_eq!((kept(&net_effect, 0), kept(&net_effect, 1)), (vec![], vec![51, 52]));
        assert_eq!((net_effect.reset, net_effect.truncate), (Some(point), None));
    }
}
