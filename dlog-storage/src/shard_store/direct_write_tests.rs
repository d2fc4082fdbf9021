//! Frames of large writes that go to their segment directly.

use super::tests::{IDENTITY, create_op, id, write};
use super::*;
use crate::disk::DiskFile;
use crate::disk::sim_disk::{LoseUnsynced, SimDisk};
use crate::testing::FrameMaker;
use dlog_core::write::WriteOp;
use dlog_core::{Frame, LogId, Term};

const LARGE: usize = 20_000;

fn options() -> StoreOptions {
    StoreOptions {
        log: LogOptions { segment_bytes: 1 << 20, index_interval_bytes: 512 },
        direct_write: DirectWriteOptions {
            write_bytes: LARGE,
            first_bytes: 2 * LARGE as u64,
            after_bytes: 4 * LARGE as u64,
            checkpoint_bytes: 4 * LARGE as u64,
        },
        tail_cache_bytes: 0,
        ..super::tests::options()
    }
}

/// A replica, behind a checkpoint, and all that it has.
struct Stream {
    disk: SimDisk,
    store: ShardStore<SimDisk>,
    maker: FrameMaker,
    frames: Vec<Frame>,
}

impl Stream {
    fn new() -> Stream {
        let disk = SimDisk::with_seed(1);
        let (mut store, _) =
            ShardStore::open(disk.clone(), "data", IDENTITY, options()).expect("opens");
        store
            .commit(vec![write(id(1), 0, vec![create_op(LogPoint::default())])])
            .expect("committed");
        store.checkpoint(Vec::new()).expect("made");
        Stream {
            disk,
            store,
            maker: FrameMaker::of(LogId(1), LogPoint::default()),
            frames: Vec::new(),
        }
    }

    /// One more frame, durable and not written out.
    fn append(&mut self, bytes: usize) {
        let frame = self.maker.filled(bytes);
        self.frames.push(frame.clone());
        self.commit(WriteOp::Append(vec![frame]));
    }

    fn commit(&mut self, op: WriteOp) {
        let commit = self.frames.len() as u64 - 1;
        self.store.commit(vec![write(id(1), commit, vec![op])]).expect("committed");
    }

    /// Appends a large frame for each `L` and a small one for each `s`. Returns a `D` for each
    /// direct write, and a `j` for each that went through the journal.
    fn routes(&mut self, sizes: &str) -> String {
        let route = |size| {
            self.store.write_out().expect("written out");
            while !self.store.prepare(u64::MAX).expect("prepared") {}
            let before = self.disk.stats().syncs;
            self.append(if size == 'L' { LARGE } else { 100 });
            if self.disk.stats().syncs - before > 1 { 'D' } else { 'j' }
        };
        sizes.chars().map(route).collect()
    }

    /// Past what goes through the journal first.
    fn under_way() -> Stream {
        let mut stream = Stream::new();
        (0..3).for_each(|_| stream.append(LARGE));
        stream
    }

    /// All frames from this one on, counted from 0.
    fn has_all(&self, store: &ShardStore<SimDisk>, from: usize) {
        let reader = store.reader(id(1)).expect("there");
        let mut next = LogIndex(from as u64 + 1);
        while let Some(expected) = self.frames.get(next.0 as usize - 1) {
            let read = reader.read_frames(next, LogIndex(u64::MAX), 1).expect("readable");
            assert_eq!(read.first(), Some(expected));
            next = next.next();
        }
    }

    /// Only what was synced is left.
    fn has_all_after_a_power_loss(self, from: usize) {
        self.disk.set_lose_unsynced(LoseUnsynced::All);
        self.disk.crash();
        let (store, _) =
            ShardStore::open(self.disk.clone(), "data", IDENTITY, options()).expect("opens");
        assert!(store.damage().is_empty(), "{:?}", store.damage());
        self.has_all(&store, from);
    }
}

#[test]
fn large_writes_in_a_row_are_written_once() {
    let mut stream = Stream::under_way();
    stream.store.write_out().expect("written out");
    while !stream.store.prepare(u64::MAX).expect("prepared") {}
    let before = stream.disk.stats();
    stream.append(LARGE);
    stream.store.write_out().expect("written out");
    let after = stream.disk.stats();
    let frame = stream.frames[0].encoded_bytes() as u64;
    assert_eq!(
        after.written_bytes - before.written_bytes,
        frame + 4096,
        "the frame, and the journal's note"
    );
    assert_eq!(
        (after.syncs - before.syncs, after.dir_syncs - before.dir_syncs),
        (2, 0),
        "one of each file"
    );
    stream.append(100);
    stream.append(LARGE);
    stream.store.write_out().expect("written out");
    stream.has_all(&stream.store, 0);
    stream.has_all_after_a_power_loss(0);
}

#[test]
fn direct_writes_ask_for_a_checkpoint_although_the_journal_stays_empty() {
    let mut stream = Stream::under_way();
    for _ in 0..2 {
        stream.store.checkpoint(Vec::new()).expect("made");
        assert_eq!(stream.routes("LLL"), "DDD");
        assert!(!stream.store.wants_checkpoint());
        assert_eq!(stream.routes("L"), "D");
        assert!(stream.store.wants_checkpoint());
    }
}

#[test]
fn a_stream_lasts_while_most_writes_are_large() {
    for (sizes, routes) in [
        ("LsLsLsLs", "jjjjDDDD"),
        ("LssLssLss", "jjjjjjjjj"),
        // No more than four small writes are direct, and the second stream begins later than the
        // first.
        ("LLLLLLsssssLLLLL", "jjDDDDDDDDjjjjjD"),
    ] {
        let mut stream = Stream::new();
        assert_eq!(stream.routes(sizes), routes, "{sizes}");
        stream.has_all_after_a_power_loss(0);
    }
}

#[test]
fn a_small_write_begins_no_segment() {
    let mut stream = Stream::under_way();
    stream.store.end_segment(id(1)).expect("ended");
    assert_eq!(stream.routes("sLs"), "jDD");
    stream.has_all_after_a_power_loss(0);
}

#[test]
fn a_segment_outlasts_checkpoints_until_retention_wants_it() {
    let mut stream = Stream::new();
    stream.store.write_once(&[id(1)]).expect("written out");
    for _ in 0..3 {
        assert_eq!(stream.routes("ss"), "DD");
        stream.store.checkpoint(Vec::new()).expect("made");
    }
    assert_eq!(stream.store.log_state(id(1)).expect("there").segments.len(), 1);
    stream.commit(WriteOp::LogStart(stream.maker.at.next_offset));
    stream.store.checkpoint(vec![(id(1), LogIndex(6), bytes::Bytes::new())]).expect("made");
    assert_eq!(stream.store.log_state(id(1)).expect("there").segments, []);
    assert_eq!(stream.routes("s"), "D");
    stream.has_all_after_a_power_loss(6);
}

#[test]
fn short_bursts_begin_few_segments() {
    let (mut stream, mut routes) = (Stream::new(), String::new());
    for once in [&[id(1)][..], &[]].repeat(6) {
        stream.store.write_once(once).expect("written out");
        routes += &stream.routes("s");
    }
    assert_eq!(routes, "DjDjDjDjjjjj");
    stream.has_all_after_a_power_loss(0);
}

#[test]
fn only_a_follower_without_readers_leaves_the_page_cache() {
    for (vote, is_read, evictions) in [(id(2), false, 1), (id(2), true, 0), (id(1), false, 0)] {
        let mut stream = Stream::new();
        stream.routes("LL");
        stream.commit(WriteOp::HardState { term: Term(9), vote: Some(vote) });
        if is_read {
            let reader = stream.store.reader(id(1)).expect("there");
            reader.read_batches(reader.log_start(), reader.log_end(), 1).expect("readable");
        }
        assert_eq!(stream.routes("L"), "D");
        stream.store.write_out().expect("written out");
        assert_eq!(stream.disk.stats().evictions, evictions, "{vote:?}, read: {is_read}");
    }
}

#[test]
fn a_segment_that_is_written_to_is_neither_cut_off_nor_removed() {
    let mut stream = Stream::under_way();
    stream.store.write_out().expect("written out");
    // Durable in the segment, and not followed yet.
    stream.append(LARGE);
    stream.store.end_segment(id(1)).expect("ended");
    stream.append(LARGE);
    stream.store.write_out().expect("written out");
    stream.has_all(&stream.store, 0);
    // A checkpoint is on its way when all is below the log start, and more comes behind it in the
    // same file.
    stream.store.end_segment(id(1)).expect("ended");
    stream
        .store
        .begin_checkpoint(vec![(id(1), LogIndex(100), bytes::Bytes::new())])
        .expect("begun");
    stream.append(LARGE);
    stream.commit(WriteOp::LogStart(stream.maker.at.next_offset));
    stream.store.write_out().expect("written out");
    while !stream.store.checkpoint_slice(1).expect("made") {}
    let kept = stream.frames.len() - 1;
    assert_eq!(
        stream.store.log_state(id(1)).expect("there").local_start.index,
        LogIndex(kept as u64)
    );
    stream.append(LARGE);
    (0..3).for_each(|_| stream.store.checkpoint(Vec::new()).expect("made"));
    stream.has_all_after_a_power_loss(kept);
}

#[test]
fn a_full_disk_sends_them_through_the_journal() {
    let mut stream = Stream::under_way();
    stream.store.write_out().expect("written out");
    stream.append(LARGE);
    while !stream.store.prepare(u64::MAX).expect("prepared") {}
    stream.disk.set_capacity(stream.disk.used_bytes());
    stream.append(LARGE);
    stream.disk.set_capacity(1 << 30);
    stream.append(LARGE);
    stream.has_all_after_a_power_loss(0);
}

#[test]
fn row_32_frames_stand_in_a_segment() {
    for damage in ["none", "missing", "short", "foreign"] {
        let mut stream = Stream::under_way();
        stream.store.write_out().expect("written out");
        (0..2).for_each(|_| stream.append(LARGE));
        let dir = format!("data/shard-3/logs/1/{}", id(1).0);
        let segments = stream
            .disk
            .list(&dir)
            .expect("there")
            .into_iter()
            .filter(|name| name.ends_with(".segment"));
        let path = format!("{dir}/{}", segments.max().expect("one"));
        stream.disk.set_lose_unsynced(LoseUnsynced::All);
        stream.disk.crash();
        let file = stream.disk.open(&path).expect("there");
        let length = file.len().expect("known");
        match damage {
            "missing" => stream
                .disk
                .remove(&path)
                .and_then(|()| stream.disk.sync_dir(&dir))
                .expect("removed"),
            "short" => file.set_len(length - 1).and_then(|()| file.sync_data()).expect("cut"),
            "foreign" => {
                file.write_at(&[&[0x5a; 64]], 0).and_then(|()| file.sync_data()).expect("written")
            }
            _ => {}
        }
        let (mut store, restored) =
            ShardStore::open(stream.disk.clone(), "data", IDENTITY, options()).expect("opens");
        assert_eq!(restored[0].last, stream.maker.at, "{damage}: nothing is renumbered");
        if damage == "none" {
            assert!(store.damage().is_empty(), "{:?}", store.damage());
            stream.has_all(&store, 0);
            continue;
        }
        let told: Vec<(ReplicaId, bool)> =
            store.damage().iter().map(|(id, error)| (*id, error.is_corrupt())).collect();
        assert!(
            !told.is_empty() && told.iter().all(|whose| *whose == (id(1), true)),
            "{damage}: {:?}",
            store.damage()
        );
        // What comes now stands elsewhere, and is whole.
        let frame = stream.maker.filled(100);
        let index = frame.header().index;
        store
            .commit(vec![write(id(1), 0, vec![WriteOp::Append(vec![frame.clone()])])])
            .expect("committed");
        store.write_out().expect("written out");
        let reader = store.reader(id(1)).expect("there");
        let read = |index| reader.read_frames(index, LogIndex(index.0 + 1), 1);
        assert_eq!(read(index).expect("readable"), [frame], "{damage}");
        assert!(
            read(LogIndex(index.0 - 1)).is_err_and(|error| error.is_corrupt()),
            "{damage}: never served"
        );
    }
}
