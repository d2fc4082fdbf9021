//! The flusher syncs at the pace at which records arrive, also during a checkpoint.

use bytes::Bytes;
use dlog_core::write::{Create, LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{
    BatchBuilder, ClusterId, Codec, Frame, FrameKind, LogId, LogIndex, MonotonicTime, Record,
};
use dlog_core::{ReplicaId, ShardId, Term, TimestampMs, batch};
use dlog_shard::{Backlog, Flusher, FlusherMessage, FlusherOutput, FlusherPort, Next};
use dlog_storage::{
    LogReader, ShardIdentity, ShardStore, SimDisk, SimDiskOptions, StoreOptions, WrittenOut,
};
use std::sync::Arc;
use std::time::Duration;

const BATCH_BYTES: usize = 10_000;

struct Port(Option<FlusherMessage>);

impl FlusherPort<SimDisk> for Port {
    fn receive(&mut self) -> Option<FlusherMessage> {
        self.0.take()
    }

    fn send(&mut self, _: FlusherOutput) {}

    fn add_readers(
        &mut self,
        _: &[WrittenOut],
        _: impl Fn(ReplicaId) -> Option<LogReader<SimDisk>>,
    ) {
    }
}

/// Counts the flusher's syncs in each 100 ms, while all logs grow at the same rate.
/// A checkpoint begins after half of the time.
fn syncs(mb_per_s: u64, logs: u64, ms: u64) -> Vec<u64> {
    let disk = SimDisk::new(SimDiskOptions::default());
    let shard = ShardIdentity { cluster: ClusterId([1; 16]), shard: ShardId(0) };
    let (store, _) =
        ShardStore::open(disk.clone(), "", shard, StoreOptions::default()).expect("an empty disk");
    let (mut journal, segments) = store.split();
    let mut flusher = Flusher::new(
        segments,
        Arc::new(Backlog::new(usize::MAX)),
        MonotonicTime(0),
        TimestampMs(0),
    );
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&Record::new(TimestampMs(0), vec![7; BATCH_BYTES])).expect("it fits");
    let records = builder.build().expect("a batch");

    let (mut ends, term) = (vec![LogPoint::default(); logs as usize], Term(1));
    let mut writes = (0..logs).cycle().map(|number| {
        let (log, at) = (LogId(number + 1), &mut ends[number as usize]);
        let create = Create { intent: LogIndex(1), membership: Bytes::from("m"), start: *at };
        let mut ops =
            Vec::from_iter((at.index == LogIndex::ZERO).then_some(WriteOp::Create(create)));
        let payload = batch::stamp(&records, at.next_offset, term, None);
        let frame = Frame::new(
            log,
            FrameKind::Records,
            term,
            at.index.next(),
            at.next_offset,
            1,
            at.crc,
            payload,
        );
        *at = frame.point();
        ops.push(WriteOp::Append(vec![frame]));
        ReplicaWrite { replica: ReplicaId(1 << 32 | log.0), log, commit: LogIndex::ZERO, ops }
    });
    let mut syncs = vec![0; ms as usize / 100];
    for passed in 0..ms {
        let mut group =
            Vec::from_iter(writes.by_ref().take(mb_per_s as usize * 1000 / BATCH_BYTES));
        let follow =
            FlusherMessage::Follow(vec![journal.commit_from(&mut group).expect("there is room")]);
        let checkpoint =
            (passed == ms / 2).then(|| FlusherMessage::Checkpoint(journal.note_tables(Vec::new())));
        let (now, before) =
            (MonotonicTime(0).plus(Duration::from_millis(passed)), disk.stats().syncs);
        for mut port in [Port(Some(follow)), Port(checkpoint)] {
            while flusher.turn(now, TimestampMs(passed as i64), &mut port).expect("a healthy disk")
                == Next::Now
            {}
        }
        syncs[passed as usize / 100] += disk.stats().syncs - before;
    }
    assert!(!flusher.is_checkpointing(), "the checkpoint starves");
    syncs
}

#[test]
fn logs_that_grow_alike_are_synced_one_after_the_other() {
    let syncs = syncs(10, 40, 4000);
    assert!(syncs.iter().all(|count| *count <= 12) && syncs.iter().sum::<u64>() >= 70, "{syncs:?}");
}

#[test]
fn a_fast_stream_is_synced_in_large_parts() {
    let syncs = syncs(150, 1, 600);
    assert!(syncs.iter().all(|count| (2..=10).contains(count)), "{syncs:?}");
}
