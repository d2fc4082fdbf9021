//! What storage promises, as a value: the state of one replica, and what one write does to it.
//! The checks ask it what is durable; a start compares it with what storage has recovered.

use bytes::Bytes;
use dlog_core::write::{LogPoint, ReplicaState, ReplicaWrite, RestoredReplica, WriteOp};
use dlog_core::{Frame, LogId, LogIndex, Offset, ReplicaId, Term};

/// One replica's state. `apply` asserts what the machine promises of its writes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    /// `None` before the creation and after the deletion.
    pub replica: Option<ReplicaId>,
    pub term: Term,
    pub vote: Option<ReplicaId>,
    pub commit: LogIndex,
    /// What stands before the first frame.
    pub start: LogPoint,
    pub frames: Vec<Frame>,
    pub log_start: Offset,
    pub membership: Option<(LogIndex, Bytes)>,
    pub producers: Option<(LogIndex, Bytes)>,
}

impl Model {
    pub fn last(&self) -> LogPoint {
        self.frames.last().map_or(self.start, |frame| LogPoint {
            index: frame.index,
            term: frame.term,
            next_offset: frame.next_offset(),
            crc: frame.crc,
        })
    }

    pub fn frame(&self, index: LogIndex) -> Option<&Frame> {
        let at = index.0.checked_sub(self.start.index.0 + 1)?;
        self.frames.get(usize::try_from(at).expect("small"))
    }

    pub fn offset_after(&self, index: LogIndex) -> Offset {
        if index == self.start.index {
            return self.start.next_offset;
        }
        self.frame(index).expect("an index in the log").next_offset()
    }

    pub fn apply(&mut self, log: LogId, write: &ReplicaWrite) {
        assert_eq!(write.log, log);
        if write.ops.iter().any(|op| matches!(op, WriteOp::Delete { .. })) {
            *self = Model::default();
            return;
        }
        assert!(write.commit >= self.commit, "the commit index never goes back");
        for op in &write.ops {
            self.apply_op(write, op);
        }
        assert!(self.last().term <= self.term, "an entry's term is known as soon as the entry is");
        self.commit = write.commit;
    }

    fn apply_op(&mut self, write: &ReplicaWrite, op: &WriteOp) {
        match op {
            WriteOp::Create(_) => {
                assert_eq!(self.replica.replace(write.replica), None, "a replica is created once")
            }
            WriteOp::HardState { term, vote } => {
                assert!(*term >= self.term, "the term never goes back");
                assert!(
                    *term > self.term || self.vote.is_none() || self.vote == *vote,
                    "a vote is never changed"
                );
                (self.term, self.vote) = (*term, *vote);
            }
            WriteOp::Truncate { from } => {
                assert!(*from > self.commit, "nothing committed is cut");
                assert!(*from <= self.last().index, "a cut takes something away");
                self.frames
                    .truncate(usize::try_from(from.0 - self.start.index.0 - 1).expect("small"));
            }
            WriteOp::Append(frames) => {
                assert!(!frames.is_empty());
                for frame in frames {
                    self.append(write.log, frame);
                }
            }
            WriteOp::LogStart(offset) => self.log_start = self.log_start.max(*offset),
            WriteOp::Reset(at) => {
                assert!(at.index > self.commit, "a log is reset only to go forward");
                (self.start, self.frames) = (*at, Vec::new());
            }
            WriteOp::Configuration { index, membership } => {
                self.membership = Some((*index, membership.clone()))
            }
            WriteOp::Producers { index, table } => self.keep_producers(*index, table.clone()),
            WriteOp::Direct { .. } | WriteOp::Delete { .. } => panic!("nobody asked for it"),
        }
    }

    pub fn keep_producers(&mut self, index: LogIndex, table: Bytes) {
        assert!(
            self.producers.as_ref().is_none_or(|(known, _)| *known <= index),
            "tables go forward"
        );
        assert!(index >= self.start.index, "a start could not replay from there");
        self.producers = Some((index, table));
    }

    /// Frames up to and with `index` are dropped, if they are still here.
    pub fn drop_through(&mut self, index: LogIndex) {
        if let Some(frame) = self.frame(index) {
            let (index, term, next_offset, crc) =
                (frame.index, frame.term, frame.next_offset(), frame.crc);
            self.start = LogPoint { index, term, next_offset, crc };
            self.frames.retain(|frame| frame.index > index);
        }
    }

    fn append(&mut self, log: LogId, frame: &Frame) {
        let last = self.last();
        assert_eq!(frame.index, last.index.next(), "frames are contiguous");
        assert_eq!(
            (frame.base_offset, frame.previous_crc),
            (last.next_offset, last.crc),
            "frames are chained"
        );
        assert!(frame.term >= last.term, "terms never go back");
        let mut bytes = Vec::new();
        frame.encode_into(&mut bytes);
        assert_eq!(Frame::decode(log, &Bytes::from(bytes)).as_ref(), Ok(frame), "frames are whole");
        self.frames.push(frame.clone());
    }

    /// What storage has recovered.
    pub fn of(restored: &RestoredReplica, frames: Vec<Frame>) -> Model {
        let ReplicaState { replica, term, vote, commit, membership_index, membership, .. } =
            restored.state.clone();
        Model {
            replica: Some(replica),
            term,
            vote,
            commit,
            start: restored.local_start,
            frames,
            log_start: restored.log_start,
            membership: (membership_index > LogIndex::ZERO)
                .then_some((membership_index, membership)),
            producers: restored.producers.clone(),
        }
    }
}
