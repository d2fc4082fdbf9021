//! A cleaner over a real log, whose entries are committed at once.

mod passes;
mod plans;
mod reads;
mod transactions;

use super::*;
use crate::log::writer::tests::{DIR, disk, read_all};
use crate::testing::{FrameMaker, IDENTITY, OPTIONS};
use crate::{Log, SimDisk, TailCache};
use bytes::Bytes;
use dlog_core::batch::{self, OffsetRecord};
use dlog_core::compaction::CompactionState;
use dlog_core::compaction::entry::Entry;
use dlog_core::write::LogPoint;
use dlog_core::{BatchBuilder, Codec, FrameKind, Record};
use std::collections::BTreeMap;
use std::time::Duration;

const SETTINGS: CompactionSettings = CompactionSettings {
    dirty_ratio: 0.5,
    segment_ms: None,
    min_lag_ms: 0,
    max_lag_ms: None,
    delete_retention_ms: 1_000_000,
};
/// Small enough that a few dozen records need several rounds and chunks.
const SMALL: CleanerOptions = CleanerOptions {
    map_bytes: 400,
    chunk_bytes: 300,
    in_flight_bytes: 600,
    step_bytes: 500,
    large_log_bytes: u64::MAX,
};

struct Room(u64);

impl Resources for Room {
    fn has_turn(&self, _: u64) -> bool {
        true
    }

    fn has_room(&self, bytes: u64) -> bool {
        bytes <= self.0
    }
}

struct Bench {
    log: Log<SimDisk>,
    maker: FrameMaker,
    state: CompactionState,
    cleaner: Cleaner<SimDisk>,
    options: CleanerOptions,
    /// Every record that was ever appended.
    all: Vec<OffsetRecord>,
    /// The time of both clocks.
    ms: u64,
    is_clock_trusted: bool,
    lagging: Option<LogIndex>,
    all_in_sync: bool,
    seen: crate::log::offset_times::OffsetTimes,
    room: u64,
    copied_bytes: usize,
    aborts: AbortIndex,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, Offset>,
}

fn record(key: Option<u32>, value: Option<u32>) -> Record {
    let text = |number: u32| Bytes::from(format!("number {number}"));
    let timestamp = TimestampMs(i64::from(value.unwrap_or(7) % 50));
    Record { timestamp, key: key.map(text), value: value.map(text), headers: Vec::new() }
}

fn put(key: u32, value: u32) -> Record {
    record(Some(key), Some(value))
}

fn delete(key: u32) -> Record {
    record(Some(key), None)
}

impl Bench {
    fn new(settings: CompactionSettings) -> Bench {
        Bench::with(settings, SMALL)
    }

    fn with(settings: CompactionSettings, options: CleanerOptions) -> Bench {
        let start = LogPoint::default();
        let log = Log::create(disk(1), DIR, IDENTITY, start, OPTIONS, TailCache::new(2_000))
            .expect("created");
        Bench {
            cleaner: Cleaner::new(log.reader(), settings, options, 1),
            log,
            maker: FrameMaker::new(start),
            state: CompactionState::default(),
            options,
            all: Vec::new(),
            ms: 1,
            is_clock_trusted: true,
            lagging: None,
            all_in_sync: true,
            seen: Default::default(),
            room: u64::MAX,
            copied_bytes: 0,
            aborts: AbortIndex::default(),
            open: BTreeMap::new(),
        }
    }

    fn append_frame(&mut self, kind: FrameKind, count: u32, payload: Bytes) -> LogIndex {
        let frame = self.maker.frame(kind, count, payload);
        self.log.set_replayed_at(Some(TimestampMs(self.ms as i64)));
        self.log.append(std::slice::from_ref(&frame)).expect("appended");
        if kind == FrameKind::Compaction {
            self.state.apply(&frame).expect("valid");
            self.aborts.forget_below(self.state.to());
            self.log.set_compaction(self.state);
            self.log.retire_replaced(LogIndex::MAX).expect("retired");
        }
        frame.index
    }

    fn append(&mut self, codec: Codec, records: &[Record]) {
        let mut builder = BatchBuilder::new(codec);
        records.iter().for_each(|record| builder.push(record).expect("it fits"));
        let batch = batch::stamp(
            &builder.build().expect("built"),
            self.maker.at.next_offset,
            self.maker.term,
            None,
        );
        self.all.extend(
            batch::decode_records(&batch).expect("a batch").map(|record| record.expect("a record")),
        );
        self.append_frame(FrameKind::Records, records.len() as u32, batch);
    }

    fn write(&mut self, records: impl IntoIterator<Item = Record>) {
        let records: Vec<Record> = records.into_iter().collect();
        records.chunks(5).for_each(|records| self.append(Codec::None, records));
    }

    fn trim(&mut self, to: Offset) {
        self.log.set_log_start(to);
        self.log.retire_below_log_start(LogIndex::MAX).expect("retired");
    }

    /// Another leader takes over. It knows only what is in the log.
    fn new_leader(&mut self) {
        self.maker.term = Term(self.maker.term.0 + 1);
        self.append_frame(FrameKind::NoOp, 0, Bytes::new());
        self.cleaner = Cleaner::new(
            self.log.reader(),
            self.cleaner.settings(),
            self.options,
            self.maker.term.0,
        );
    }

    fn now(&self) -> MonotonicTime {
        MonotonicTime::default().plus(Duration::from_millis(self.ms))
    }

    /// One step. A proposal is committed, or refused.
    fn step(&mut self, refuses: bool) -> Step {
        let (last, wall) = (self.log.last(), TimestampMs(self.ms as i64));
        let segments = Vec::from_iter(
            self.log.reader().dirty_segments().into_iter().map(|(_, segment)| segment),
        );
        let mut ages = crate::Ages::of_one(&segments, self.now(), wall);
        self.seen.note_segments(self.now(), &self.log.reader(), last.next_offset);
        ages.seen = self.seen.clone();
        let leader = Leader {
            aborts: Arc::new(self.aborts.clone()),
            now: self.now(),
            wall: self.is_clock_trusted.then_some(wall),
            ages: Arc::new(ages),
            term: self.maker.term,
            commit: last.index,
            bound: self.open.values().copied().min().unwrap_or(last.next_offset),
            lagging: self.lagging,
            all_in_sync: self.all_in_sync,
        };
        let step = self.cleaner.step(&leader, &Room(self.room)).expect("readable");
        match &step {
            Step::Propose(_) if refuses => {
                self.cleaner.answered(leader.now, Err("overloaded".to_owned()))
            }
            Step::Propose(payload) => {
                let entry = Entry::decode(payload).expect("an entry");
                entry.check_place(last.index.next(), last.next_offset).expect("in its place");
                self.copied_bytes += payload.len();
                let index = self.append_frame(FrameKind::Compaction, 0, payload.clone());
                self.cleaner.answered(leader.now, Ok(index));
            }
            Step::Waits => self.ms += 100,
            Step::Idle | Step::Read(_) => {}
        }
        step
    }

    /// Steps until the cleaner is idle. Returns whether a pass has ended.
    fn run(&mut self) -> bool {
        let before = self.state.finished;
        assert!((0..1_000_000).any(|_| self.step(false) == Step::Idle), "the pass ends");
        self.state.finished != before
    }

    fn compact(&mut self) {
        self.ms += 100;
        self.cleaner.request();
        // An earlier pass may be under way, or may lack only its last step.
        assert!((0..3).any(|_| {
            self.run();
            !self.cleaner.is_running()
        }));
    }

    /// The readable records.
    fn read(&self) -> Vec<OffsetRecord> {
        let start = self.log.log_start();
        let batches = read_all(&self.log.reader(), start, 200).expect("readable");
        batches
            .iter()
            .for_each(|batch| _ = batch::validate(batch, batch::BatchLimits::HARD).expect("valid"));
        let records =
            batches.iter().flat_map(|batch| batch::decode_records(batch).expect("a batch"));
        records.map_while(Result::ok).filter(|record| record.offset >= start).collect()
    }

    fn offsets(&self) -> Vec<u64> {
        self.read().iter().map(|record| record.offset.0).collect()
    }
}

/// The newest value of each key that isn't deleted.
fn table<'a>(records: impl Iterator<Item = &'a OffsetRecord>) -> BTreeMap<Bytes, (Offset, Bytes)> {
    let mut table = BTreeMap::new();
    for OffsetRecord { offset, record } in records {
        match (record.key.clone(), record.value.clone()) {
            (Some(key), Some(value)) => _ = table.insert(key, (*offset, value)),
            (Some(key), None) => _ = table.remove(&key),
            (None, _) => {}
        }
    }
    table
}
