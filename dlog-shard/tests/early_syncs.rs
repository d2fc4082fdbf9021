//! The flusher syncs a slow stream in small parts for the sake of acks, and a fast one in large
//! parts for the sake of throughput.

use bytes::Bytes;
use dlog_core::write::{Create, LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{BatchBuilder, ClusterId, Codec, Frame, FrameKind, LogId, LogIndex, MonotonicTime, Record};
use dlog_core::{ReplicaId, ShardId, Term, TimestampMs, batch};
use dlog_shard::{Backlog, Flusher, FlusherMessage, FlusherOutput, FlusherPort};
use dlog_storage::{LogReader, ShardIdentity, ShardStore, SimDisk, SimDiskOptions, StoreOptions, WrittenOut};
use std::sync::Arc;
use std::time::Duration;

const GROUP_BYTES: usize = 64 << 10;
const GROUPS: u32 = 80;

struct Port(Option<FlusherMessage>);

impl FlusherPort<SimDisk> for Port {
    fn receive(&mut self) -> Option<FlusherMessage> {
        self.0.take()
    }

    fn send(&mut self, _: FlusherOutput) {}

    fn add_readers(&mut self, _: &[WrittenOut], _: impl Fn(ReplicaId) -> Option<LogReader<SimDisk>>) {}
}

/// The number of the flusher's syncs for a stream of one log, with a turn for each group.
fn syncs(mb_per_s: u64) -> u64 {
    let disk = SimDisk::new(SimDiskOptions::default());
    let shard = ShardIdentity { cluster: ClusterId([1; 16]), shard: ShardId(0) };
    let (store, _) = ShardStore::open(disk.clone(), "", shard, StoreOptions::default()).expect("an empty disk");
    let (mut journal, segments) = store.split();
    let mut flusher = Flusher::new(segments, Arc::new(Backlog::new(usize::MAX)), MonotonicTime(0), TimestampMs(0));
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&Record::new(TimestampMs(0), vec![7; GROUP_BYTES])).expect("it fits");
    let records = builder.build().expect("a batch");

    let (log, replica, term) = (LogId(1), ReplicaId(1 << 32 | 1), Term(1));
    let (mut at, mut syncs) = (LogPoint::default(), 0);
    let mut ops = vec![WriteOp::Create(Create { intent: LogIndex(1), membership: Bytes::from("m"), start: at })];
    for number in 0..GROUPS {
        let payload = batch::stamp(&records, at.next_offset, term, None);
        let frame = Frame::new(log, FrameKind::Records, term, at.index.next(), at.next_offset, 1, at.crc, payload);
        at = frame.point();
        ops.push(WriteOp::Append(vec![frame]));
        let write = ReplicaWrite { replica, log, commit: LogIndex::ZERO, ops: std::mem::take(&mut ops) };
        let group = journal.commit_from(&mut vec![write]).expect("there is room");

        let now = MonotonicTime(0).plus(Duration::from_micros(GROUP_BYTES as u64 / mb_per_s) * number);
        let before = disk.stats().syncs;
        flusher
            .turn(now, TimestampMs(0), &mut Port(Some(FlusherMessage::Follow(vec![group]))))
            .expect("a healthy disk");
        syncs += disk.stats().syncs - before;
    }
    syncs
}

#[test]
fn only_a_slow_stream_is_synced_early() {
    let (slow, fast) = (syncs(20), syncs(150));
    assert!(slow >= 12, "{slow} syncs for 5 MiB at 20 MB/s");
    assert!(fast <= 4, "{fast} syncs for 5 MiB at 150 MB/s");
}
