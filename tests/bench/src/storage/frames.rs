//! [`Logs`]: generates the writes that a shard's replicas would make.

use bytes::Bytes;
use dlog_core::write::{Create, LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{
    BatchBuilder, Codec, Frame, FrameKind, LogId, LogIndex, ProducerId, Record, ReplicaId, Term, TimestampMs, batch,
};

const TERM: Term = Term(1);
/// About the size of a producer table with one producer, as dlog-consensus encodes it.
const PRODUCER_TABLE_BYTES: usize = 96;

/// Logs that all receive copies of one batch.
pub struct Logs {
    /// Where each log ends.
    ends: Vec<LogPoint>,
    next: usize,
    batch: Bytes,
}

impl Logs {
    /// Each batch has exactly `batch_bytes` bytes.
    pub fn new(count: usize, batch_bytes: usize) -> Logs {
        Logs { ends: vec![LogPoint::default(); count], next: 0, batch: sized_batch(batch_bytes) }
    }

    pub fn replica(log: usize) -> ReplicaId {
        ReplicaId(1 << 32 | Logs::id(log).0)
    }

    fn id(log: usize) -> LogId {
        LogId(log as u64 + 1)
    }

    pub fn batch_bytes(&self) -> usize {
        self.batch.len()
    }

    /// The writes that create all logs.
    pub fn create(&self) -> Vec<ReplicaWrite> {
        let membership = Bytes::from_static(&[7; 32]);
        let create = || Create { intent: LogIndex(1), membership: membership.clone(), start: LogPoint::default() };
        (0..self.ends.len()).map(|log| Logs::write(log, LogIndex::ZERO, WriteOp::Create(create()))).collect()
    }

    /// The next `frames` frames, one to each log in turn. A single log gets them in one write.
    pub fn next_group(&mut self, frames: usize) -> Vec<ReplicaWrite> {
        if self.ends.len() == 1 { vec![self.append(frames)] } else { (0..frames).map(|_| self.append(1)).collect() }
    }

    /// The producer tables that a checkpoint needs.
    pub fn producers(&self) -> impl Iterator<Item = (ReplicaId, LogIndex, Bytes)> {
        let table = Bytes::from_static(&[5; PRODUCER_TABLE_BYTES]);
        self.ends.iter().enumerate().map(move |(log, end)| (Logs::replica(log), end.index, table.clone()))
    }

    fn append(&mut self, frames: usize) -> ReplicaWrite {
        let log = self.next;
        self.next = (log + 1) % self.ends.len();
        let committed = self.ends[log].index;
        Logs::write(log, committed, WriteOp::Append((0..frames).map(|_| self.frame(log)).collect()))
    }

    fn write(log: usize, commit: LogIndex, op: WriteOp) -> ReplicaWrite {
        ReplicaWrite { replica: Logs::replica(log), log: Logs::id(log), commit, ops: vec![op] }
    }

    fn frame(&mut self, log: usize) -> Frame {
        let LogPoint { index, next_offset, crc, .. } = self.ends[log];
        let payload = batch::stamp(&self.batch, next_offset, TERM, None);
        let frame = Frame::new(Logs::id(log), FrameKind::Records, TERM, index.next(), next_offset, 1, crc, payload);
        self.ends[log] = LogPoint { index: frame.index, term: TERM, next_offset: frame.next_offset(), crc: frame.crc };
        frame
    }
}

/// A batch with one record of random bytes, which no layer below can compress.
fn sized_batch(batch_bytes: usize) -> Bytes {
    let build = |value_bytes: usize| {
        let mut value = vec![0; value_bytes];
        fastrand::Rng::with_seed(0).fill(&mut value);
        let mut builder = BatchBuilder::new(Codec::None).producer(ProducerId(1), 0, 0);
        builder.push(&Record::new(TimestampMs(0), value)).expect("a record within the limits");
        builder.build().expect("a batch within the limits")
    };
    // The overhead is about 70 bytes, and depends on the value's length through two varints.
    let mut candidates = (64..80).map(|overhead| build(batch_bytes - overhead));
    candidates.find(|batch| batch.len() == batch_bytes).expect("a batch can have this size")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_have_the_requested_size_and_go_to_the_logs_in_turn() {
        for bytes in [1 << 10, 64 << 10, 1 << 20] {
            let group = Logs::new(2, bytes).next_group(3);
            assert_eq!(Vec::from_iter(group.iter().map(|write| write.log.0)), [1, 2, 1]);
            let WriteOp::Append(frames) = &group[2].ops[0] else { panic!("not an append") };
            assert_eq!((frames[0].index, frames[0].payload.len()), (LogIndex(2), bytes));
        }
    }
}
