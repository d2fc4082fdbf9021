//! The store during a pass of key compaction: a roll, a chunk, the finish entry, and the
//! checkpoints that drop the replaced segments.

use super::tests::{create_op, id, open, write};
use super::*;
use crate::disk::sim_disk::{LoseUnsynced, SimDisk};
use crate::testing::FrameMaker;
use bytes::Bytes;
use dlog_core::compaction::entry::{Chunk, Entry, Finish};
use dlog_core::compaction::{CompactionState, Outcome, Pass};
use dlog_core::write::{LogPoint, WriteOp};
use dlog_core::{BatchHeader, Frame, FrameKind, TimestampMs};

/// The replica whose log is that of [`FrameMaker`].
const REPLICA: u32 = 5;
const RECORDS: u64 = 12;
const PASS: Pass =
    Pass { to: Offset(RECORDS), keep_from: LogIndex(RECORDS + 1), tombstone_limit: Offset::ZERO };
const FINISH: LogIndex = LogIndex(RECORDS + 3);

/// Records, and a pass that keeps the last of them.
fn frames() -> (Vec<Frame>, CompactionState) {
    let mut maker = FrameMaker::new(LogPoint::default());
    let mut frames: Vec<Frame> = (0..RECORDS).map(|_| maker.filled(600)).collect();
    let last = frames[frames.len() - 1].payload.clone();
    let chunk =
        Chunk::new(PASS, Offset::ZERO, &[(BatchHeader::decode(&last).expect("a batch"), last)]);
    let (outcome, directory) =
        (Outcome { records: 1, ..Outcome::default() }, vec![chunk.reference(FINISH.previous(), 0)]);
    let finish = Finish { pass: PASS, outcome, at: TimestampMs(1), directory, spans: Vec::new() };
    let mut state = CompactionState::default();
    for entry in [Entry::Roll, Entry::Chunk(chunk), Entry::Finish(finish)] {
        frames.push(maker.frame(FrameKind::Compaction, 0, entry.encode()));
        state.apply(&frames[frames.len() - 1]).expect("valid");
    }
    (frames, state)
}

fn append(store: &mut ShardStore<SimDisk>, frames: &[Frame]) -> Result<(), StorageError> {
    for frame in frames {
        store.commit(vec![write(
            id(REPLICA),
            frame.index.0,
            vec![WriteOp::Append(vec![frame.clone()])],
        )])?;
        store.write_out()?;
    }
    Ok(())
}

fn checkpoint(store: &mut ShardStore<SimDisk>, as_of: LogIndex) -> Result<(), StorageError> {
    store.checkpoint(vec![(id(REPLICA), as_of, Bytes::from_static(b"table"))])
}

fn segment_files(disk: &SimDisk) -> usize {
    let names =
        disk.list(&format!("data/shard-3/logs/{REPLICA}/{}", id(REPLICA).0)).expect("listed");
    names.iter().filter(|name| name.ends_with(".segment")).count()
}

#[test]
fn every_crash_leaves_the_old_records_or_the_clean_part() {
    let (frames, state) = frames();
    let (records, pass) = frames.split_at(RECORDS as usize);
    let (mut kept, mut dropped) = (0, 0);
    for cut in 1.. {
        let disk = SimDisk::with_seed(cut);
        let (mut store, _) = open(&disk);
        store
            .commit(vec![write(id(REPLICA), 0, vec![create_op(LogPoint::default())])])
            .expect("committed");
        append(&mut store, records)
            .and_then(|()| checkpoint(&mut store, LogIndex(RECORDS)))
            .expect("filled");
        disk.cut_power_after(cut);
        let is_done = append(&mut store, pass).is_ok_and(|()| {
            store.segments.note_compaction(id(REPLICA), Box::new(state));
            // The first checkpoint took its table before the pass ended.
            [FINISH.previous(), FINISH, FINISH]
                .into_iter()
                .all(|as_of| checkpoint(&mut store, as_of).is_ok())
        });
        if is_done {
            assert_eq!((segment_files(&disk), store.owes_removal()), (1, false));
            break;
        }
        drop(store);
        disk.set_lose_unsynced(
            [LoseUnsynced::All, LoseUnsynced::Random, LoseUnsynced::Nothing][cut as usize % 3],
        );
        disk.crash();

        let (mut store, restored) = open(&disk);
        assert_eq!(
            (store.damage().len(), restored[0].log_start),
            (0, Offset::ZERO),
            "cut after {cut} calls"
        );
        let first = |store: &ShardStore<SimDisk>| {
            let reader = store.reader(id(REPLICA)).expect("there");
            reader.read_batches(Offset::ZERO, PASS.to, 1).map(|read| read.batches[0].clone())
        };
        if restored[0].local_start == LogPoint::default() {
            kept += 1;
            assert_eq!(first(&store).ok().as_ref(), Some(&records[0].payload));
            continue;
        }
        dropped += 1;
        assert_eq!(
            restored[0].local_start.index.next(),
            PASS.keep_from,
            "the roll has begun a segment"
        );
        assert_eq!(restored[0].producers.as_ref().map(|(as_of, _)| *as_of), Some(FINISH));
        assert!(
            matches!(first(&store), Err(StorageError::Incomplete)),
            "until the replica has read its table"
        );
        store.segments.note_compaction(id(REPLICA), Box::new(state));
        store.write_out().expect("written out");
        assert_eq!(first(&store).ok().as_ref(), records.last().map(|last| &last.payload));
    }
    assert!(kept > 10 && dropped > 3, "{kept} crashes before the drop, {dropped} after it");
}
