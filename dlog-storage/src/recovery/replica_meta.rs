//! `ReplicaMeta`: a replica's state without its frames. It checks whether a write is valid. A
//! commit and a replay of the same group change it in the same way.

use crate::error::StorageError;
use crate::journal::group::is_batch_sized;
use dlog_core::LogIndex;
use dlog_core::frame::FrameHeader;
use dlog_core::limits::FRAME_PAYLOAD_BYTES_MAX;
use dlog_core::write::{Create, LogPoint, ReplicaState, ReplicaWrite, WriteOp};

/// The state of one replica as of the last group of the journal.
///
/// Invariants: `local_start <= last_index`; term and commit index never decrease; `last` is set
/// unless a truncation moved the end; `producers` is never below `local_start`, but may be above
/// `last_index` after a snapshot; it is `None` or `producers_newest`, which never decreases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaMeta {
    /// The term, vote and membership. The commit index may be above `last_index`; see
    /// [`ReplicaMeta::recorded`].
    pub state: ReplicaState,
    /// The last index that the replica's newest producer table includes. This index is the table's
    /// label.
    pub producers: Option<LogIndex>,
    /// The highest known label of any earlier or present table. Labels never decrease, not even
    /// after a reset. So if a producer file has a lower label than both checkpoints, the journal
    /// doesn't need it either, and it can be removed.
    pub producers_newest: Option<LogIndex>,
    /// The index before the first frame.
    pub local_start: LogIndex,
    /// The last frame's index.
    pub last_index: LogIndex,
    /// The point of the last frame, to check the next one. `None` after a truncation until the next
    /// append.
    pub last: Option<LogPoint>,
    /// Set if the replica is deleted. The next write-out removes its files.
    pub deleted: Option<LogIndex>,
}

impl ReplicaMeta {
    /// The state of a new replica, which `write` creates.
    pub fn create(write: &ReplicaWrite, create: &Create) -> ReplicaMeta {
        ReplicaMeta {
            state: ReplicaState::new(write.replica, write.log, create),
            producers: None,
            producers_newest: None,
            local_start: create.start.index,
            last_index: create.start.index,
            last: Some(create.start),
            deleted: None,
        }
    }

    /// The commit index for the next journal record. It is never above the last frame in the
    /// journal. Otherwise an earlier record could name frames of a torn group as committed.
    pub fn recorded_commit(&self) -> LogIndex {
        self.state.commit.min(self.last_index)
    }

    /// The state for checkpoints and starts, with the commit index of
    /// [`ReplicaMeta::recorded_commit`].
    pub fn recorded(&self) -> ReplicaState {
        ReplicaState { commit: self.recorded_commit(), ..self.state.clone() }
    }

    /// Applies one write. [`WriteOp::Create`] has no effect. After an error the write is partly
    /// applied, so the caller must work on a copy.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] names the invariant that the write breaks.
    pub fn apply(&mut self, write: &ReplicaWrite) -> Result<(), StorageError> {
        let invalid = |what: String| {
            let detail = format!("replica {}: {what}", write.replica);
            StorageError::Invalid { detail }
        };
        if write.log != self.state.log {
            return Err(invalid(format!(
                "a write for log {}, but it is of log {}",
                write.log, self.state.log
            )));
        }
        for op in &write.ops {
            if self.deleted.is_some() {
                return Err(invalid("an operation after its delete".to_string()));
            }
            self.apply_op(op).map_err(invalid)?;
        }
        self.state.commit = self.state.commit.max(write.commit);
        Ok(())
    }

    fn apply_op(&mut self, op: &WriteOp) -> Result<(), String> {
        match op {
            WriteOp::Create(_) => {}
            WriteOp::Append(frames) => {
                if frames.is_empty() {
                    return Err("an append without frames".to_string());
                }
                frames.iter().try_for_each(|frame| self.append(&frame.header()))?;
            }
            WriteOp::Direct { frames, .. } => {
                frames.iter().try_for_each(|frame| self.append(&frame.header))?
            }
            WriteOp::HardState { term, vote } => {
                let known = &mut self.state;
                let other_vote = *term == known.term && known.vote.is_some() && *vote != known.vote;
                if *term < known.term || other_vote {
                    return Err(format!(
                        "hard state {term}, {vote:?} after {}, {:?}",
                        known.term, known.vote
                    ));
                }
                (known.term, known.vote) = (*term, *vote);
            }
            WriteOp::Configuration { index, membership } => {
                (self.state.membership_index, self.state.membership) = (*index, membership.clone());
            }
            WriteOp::Truncate { from } => self.truncate(*from)?,
            WriteOp::LogStart(_) => {}
            WriteOp::Reset(point) => {
                (self.local_start, self.last_index, self.last) =
                    (point.index, point.index, Some(*point));
                self.producers = None;
            }
            WriteOp::Producers { index, .. } => {
                if *index < self.local_start || Some(*index) < self.producers_newest {
                    let start = self.local_start;
                    let known = self.producers_newest;
                    return Err(format!(
                        "the producer snapshot {index} is before the log's start {start} \
                         or the last snapshot {known:?}"
                    ));
                }
                self.label_producers(*index);
            }
            WriteOp::Delete { ended } => self.deleted = Some(*ended),
        }
        Ok(())
    }

    /// Whether a checkpoint's table as of `index` is newer than the replica's current one.
    pub fn takes_table(&self, index: LogIndex) -> bool {
        let is_news = Some(index) > self.producers && Some(index) >= self.producers_newest;
        self.deleted.is_none() && index >= self.local_start && is_news
    }

    /// Sets the label of the newest producer table.
    pub fn label_producers(&mut self, index: LogIndex) {
        (self.producers, self.producers_newest) = (Some(index), Some(index));
    }

    fn append(&mut self, frame: &FrameHeader) -> Result<(), String> {
        if frame.index != self.last_index.next() {
            return Err(format!("frame {} behind {}", frame.index, self.last_index));
        }
        let follows = |last: LogPoint| {
            frame.previous_crc == last.crc
                && frame.base_offset == last.next_offset
                && frame.term >= last.term
        };
        if let Some(last) = self.last.filter(|last| !follows(*last)) {
            return Err(format!(
                "frame {} does not continue the chain behind {last:?}",
                frame.index
            ));
        }
        if frame.payload_bytes as usize > FRAME_PAYLOAD_BYTES_MAX || !is_batch_sized(frame) {
            return Err(format!(
                "frame {} has {} bytes of payload",
                frame.index, frame.payload_bytes
            ));
        }
        self.last_index = frame.index;
        self.last = Some(frame.point());
        Ok(())
    }

    fn truncate(&mut self, from: LogIndex) -> Result<(), String> {
        if from > self.last_index {
            return Ok(());
        }
        if from <= self.recorded_commit() || from <= self.local_start {
            return Err(format!(
                "a cut at {from}, committed {}, local start {}",
                self.state.commit, self.local_start
            ));
        }
        (self.last_index, self.last) = (from.previous(), None);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use dlog_core::{LogId, Offset, ReplicaId, Term};

    fn write(ops: Vec<WriteOp>) -> ReplicaWrite {
        ReplicaWrite { log: LogId(2), replica: ReplicaId(9), commit: LogIndex::ZERO, ops }
    }

    /// A second snapshot with an older table took the file of the first one's label for the newer:
    /// the file that the journal named was removed with the next checkpoint but one.
    #[test]
    fn labels_only_rise_over_a_reset_too() {
        let at = |index| LogPoint {
            index: LogIndex(index),
            term: Term(1),
            next_offset: Offset(index),
            crc: 7,
        };
        let table = |index| WriteOp::Producers { index: LogIndex(index), table: Bytes::new() };
        let start = at(0);
        let mut meta = ReplicaMeta::create(
            &write(Vec::new()),
            &Create { intent: LogIndex(1), membership: Bytes::new(), start },
        );
        meta.apply(&write(vec![WriteOp::Reset(at(67)), table(70)])).expect("a snapshot");
        let back = meta.clone().apply(&write(vec![WriteOp::Reset(at(68)), table(69)]));
        assert!(matches!(back, Err(StorageError::Invalid { .. })), "{back:?}");
        meta.apply(&write(vec![WriteOp::Reset(at(68)), table(70)])).expect("the same state");
        assert_eq!(
            (meta.producers, meta.producers_newest),
            (Some(LogIndex(70)), Some(LogIndex(70)))
        );
        meta.apply(&write(vec![WriteOp::Reset(at(69))])).expect("without a table");
        assert_eq!((meta.producers, meta.producers_newest), (None, Some(LogIndex(70))));
    }
}
