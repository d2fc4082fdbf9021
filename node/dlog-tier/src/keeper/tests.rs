//! A keeper over a real log, whose entries are committed at once. The simulator has the crashes.

use super::*;
use crate::testing::{Frames, TERM, origin};
use crate::{Listed, read_whole};
use bytes::Bytes;
use dlog_core::{Frame, FrameKind, ReplicaId};
use dlog_storage::{Log, LogIdentity, LogOptions, SimDisk, TailCache};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;

const DELAY: Duration = Duration::from_secs(100);
const SEGMENT_BYTES: u64 = 2000;

#[derive(Default)]
struct Memory {
    objects: RefCell<BTreeMap<String, Bytes>>,
    changes_bytes: Cell<bool>,
    is_unmounted: Cell<bool>,
    read_error: RefCell<Option<StoreError>>,
    reads: Cell<usize>,
}

impl Store for Memory {
    fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        let bytes = bytes.slice(usize::from(self.changes_bytes.get())..);
        self.objects.borrow_mut().insert(key.to_owned(), bytes);
        Ok(())
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        self.reads.set(self.reads.get() + 1);
        self.read_error.borrow().clone().map_or(Ok(()), Err)?;
        let bytes =
            self.objects.borrow().get(key).cloned().ok_or(StoreError::NotFound(key.to_owned()))?;
        Ok(range.map_or(bytes.clone(), |range| {
            bytes.slice(range.start as usize..bytes.len().min(range.end as usize))
        }))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, StoreError> {
        let listed = |(key, bytes): (&String, &Bytes)| {
            let name =
                key.strip_prefix(&format!("{folder}/")).filter(|name| *name > after)?.to_owned();
            Some(Listed { name, bytes: bytes.len() as u64, modified: TimestampMs(1) })
        };
        Ok(self
            .objects
            .borrow()
            .iter()
            .filter_map(listed)
            .filter(|_| !self.is_unmounted.get())
            .collect())
    }

    fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.objects.borrow_mut().remove(key);
        Ok(())
    }

    fn verify(&self) -> Result<(), StoreError> {
        if self.is_unmounted.get() {
            Err(StoreError::Failed("no mount".to_owned()))
        } else {
            Ok(())
        }
    }
}

struct Bench {
    keeper: Keeper,
    store: Memory,
    log: Log<SimDisk>,
    frames: Frames,
    settings: Settings,
    now: MonotonicTime,
    wall: Option<TimestampMs>,
    open_from: Option<Offset>,
    may_delete: bool,
    may_drop: bool,
    /// What the last round asked for.
    ends_segment: bool,
    ages: Ages,
}

impl Bench {
    /// A log with this many records, of which about five fill a segment.
    fn new(records: i64) -> Bench {
        let identity =
            LogIdentity { cluster: origin().cluster, log: origin().log, replica: ReplicaId(1) };
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, index_interval_bytes: 200 };
        let disk = SimDisk::with_seed(1);
        disk.create_dir("log").expect("created");
        let log =
            Log::create(disk, "log", identity, Default::default(), options, TailCache::new(0))
                .expect("created");
        let settings = Settings {
            origin: origin(),
            uploads: true,
            whole: RetentionLimits::default(),
            local: RetentionLimits { bytes: Some(2 * SEGMENT_BYTES), ..RetentionLimits::default() },
            delete_delay: DELAY,
            object_bytes_max: 1000,
        };
        let (store, frames, now, open_from) = Default::default();
        let mut bench = Bench {
            keeper: Keeper::new(1),
            store,
            log,
            frames,
            settings,
            now,
            wall: None,
            open_from,
            may_delete: true,
            may_drop: true,
            ends_segment: false,
            ages: Ages::default(),
        };
        let frames: Vec<Frame> = (0..records).map(|time| bench.frames.record(time, 300)).collect();
        frames.chunks(1).for_each(|frame| bench.log.append(frame).expect("appended"));
        bench
    }

    /// Runs rounds until one has nothing to do. Returns its failure.
    fn settle(&mut self) -> Option<Failure> {
        loop {
            let (reader, aborts) = (self.log.reader(), AbortIndex::default());
            self.ages.seen.note_segments(self.now, &reader, reader.log_end());
            self.ages.seen.note_log_start(self.now, reader.log_start(), self.settings.delete_delay);
            let leader = Leader {
                now: self.now,
                wall: self.wall,
                ages: &self.ages,
                term: TERM,
                commit: reader.last().index,
                log_start: reader.log_start(),
                bound: self.open_from.unwrap_or(reader.log_end()),
                aborts: &aborts,
                may_delete: self.may_delete,
                may_drop: self.may_drop,
            };
            let round = self.keeper.round(&self.store, &reader, &self.settings, &leader);
            self.ends_segment = round.end_segment;
            if let Some(entry) = round.entry {
                let (frame, mut state) =
                    (self.frames.next(FrameKind::Tier, 0, entry.encode()), reader.tier());
                state.apply(&frame, reader.log_start()).expect("an entry");
                self.log.append(&[frame]).expect("appended");
                self.log.set_tier(state);
                self.log.retire_replaced(LogIndex::MAX).expect("retired");
            }
            round.log_start.inspect(|to| self.log.set_log_start(*to));
            if round.entry.is_none() && round.log_start.is_none() && !round.has_more {
                return round.failure;
            }
        }
    }

    fn after(&mut self, time: Duration) -> Option<Failure> {
        self.now = self.now.plus(time);
        self.settle()
    }

    fn tiered_end(&self) -> u64 {
        self.log.reader().tier().end.next_offset.0
    }

    fn local_start(&self) -> u64 {
        self.log.reader().local_start().next_offset.0
    }

    /// Uploads all ended segments, and drops nothing until [`Bench::assert_drops_safely`].
    fn uploaded() -> Bench {
        let mut bench = Bench { may_drop: false, ..Bench::new(100) };
        assert!(bench.settle().is_none());
        assert!(bench.tiered_end() >= 95 && bench.local_start() == 0);
        bench
    }

    /// Changes the bytes of the object with this number.
    fn change(&self, number: usize, change: impl FnOnce(&mut Vec<u8>)) {
        let mut objects = self.store.objects.borrow_mut();
        let object = objects.values_mut().nth(number).expect("an object");
        let mut bytes = object.to_vec();
        change(&mut bytes);
        *object = bytes.into();
    }

    #[track_caller]
    fn assert_drops_safely(&mut self) {
        self.may_drop = true;
        self.settle();
        assert!(self.local_start() >= 80 && self.keeper.gaps().is_empty());
        let listed = self.store.list(&keys::log(origin().log), "").expect("listed");
        let is_intact = |object: &Object| {
            read_whole(
                &self.store.objects.borrow()[&keys::object(origin().log, &object.name)],
                object,
            )
            .is_ok()
        };
        let intact = listed.iter().filter_map(Object::of).filter(is_intact);
        assert_eq!(Chain::back_from(self.log.reader().tier().end, Offset::ZERO, intact).gaps, []);
    }

    /// The offsets of all records in the store, in order.
    fn stored(&self) -> Vec<u64> {
        let listed = self.store.list(&keys::log(origin().log), "").expect("listed");
        let frames = listed.iter().filter_map(Object::of).flat_map(|object| {
            let bytes =
                self.store.get(&keys::object(origin().log, &object.name), None).expect("there");
            read_whole(&bytes, &object).expect("intact").1
        });
        frames.filter(|frame| frame.record_count > 0).map(|frame| frame.base_offset.0).collect()
    }
}

#[test]
fn segments_are_uploaded_and_then_dropped() {
    let mut bench = Bench::new(100);
    assert!(bench.settle().is_none());
    assert_eq!(bench.stored(), Vec::from_iter(0..bench.tiered_end()));
    assert!(bench.tiered_end() >= 95 && (80..=bench.tiered_end()).contains(&bench.local_start()));
    let state = bench.log.reader().tier();
    assert_eq!(state.floor_time, Some(TimestampMs(state.floor.next_offset.0 as i64 - 1)));
    assert!((2 * SEGMENT_BYTES..4 * SEGMENT_BYTES).contains(&bench.log.reader().bytes()));
}

#[test]
fn deleted_records_and_open_transactions_are_not_uploaded() {
    let mut bench = Bench::new(100);
    bench.log.set_log_start(Offset(22));
    bench.open_from = Some(Offset(52));
    bench.settle();
    assert!((46..=52).contains(&bench.tiered_end()));
    assert_eq!(bench.stored(), Vec::from_iter(22..bench.tiered_end()));
}

#[test]
fn nothing_is_tiered_while_the_store_changes_bytes_or_is_another_one() {
    let mut bench = Bench::new(100);
    bench.store.changes_bytes.set(true);
    assert!(bench.settle().is_some() && bench.stored().is_empty());
    bench.store.changes_bytes.set(false);
    bench.store.is_unmounted.set(true);
    assert!(bench.settle().is_some() && bench.store.objects.borrow().is_empty());
    assert_eq!((bench.tiered_end(), bench.local_start()), (0, 0));
}

#[test]
fn a_missing_object_is_uploaded_again_if_it_can_be_and_else_reported() {
    let mut bench = Bench::new(100);
    let local = std::mem::take(&mut bench.settings.local);
    bench.settle();
    bench.store.objects.borrow_mut().retain(|key, _| key.as_str() > "logs/5/00000000000000000030");
    bench.settings.local = local;
    bench.settle();
    assert!(bench.local_start() >= 80 && bench.keeper.gaps().is_empty());
    assert_eq!(bench.stored(), Vec::from_iter(0..bench.tiered_end()));

    bench.store.is_unmounted.set(true);
    assert!(bench.after(DELAY).is_some() && bench.keeper.gaps().is_empty(), "that is no damage");
    bench.store.is_unmounted.set(false);
    let (key, bytes) = bench.store.objects.borrow_mut().pop_first().expect("an object");
    bench.after(DELAY);
    assert_eq!(
        bench.keeper.gaps().iter().map(|gap| gap.offsets.start).collect::<Vec<_>>(),
        [Offset(0)]
    );
    bench.store.put(&key, bytes).expect("put back");
    bench.after(LIST_EVERY_IF_DAMAGED);
    assert!(bench.keeper.gaps().is_empty());
}

#[test]
fn retention_counts_the_whole_log_and_objects_go_a_delay_later() {
    let mut bench = Bench::new(100);
    bench.settle();
    bench.settings.whole.bytes = Some(10 * SEGMENT_BYTES);
    bench.after(DELAY);
    let log_start = bench.log.reader().log_start().0;
    assert!((45..65).contains(&log_start), "{log_start}");
    bench.after(DELAY / 2);
    assert_eq!(bench.stored()[0], 0);
    bench.may_delete = false;
    bench.after(2 * DELAY);
    assert_eq!(bench.stored()[0], 0);
    bench.may_delete = true;
    bench.settle();
    assert_eq!(bench.stored(), Vec::from_iter(log_start..bench.tiered_end()));
}

#[test]
fn empty_and_short_objects_are_uploaded_again_before_their_records_are_dropped() {
    let mut bench = Bench::uploaded();
    bench.change(1, Vec::clear);
    bench.change(5, |bytes| bytes.truncate(bytes.len() / 2));
    bench.assert_drops_safely();
}

#[test]
fn a_changed_byte_is_found_by_a_new_leader_and_by_the_same_one_later() {
    let mut bench = Bench::uploaded();
    bench.change(3, |bytes| *bytes.last_mut().expect("not empty") ^= 1);
    bench.keeper = Keeper::new(2);
    bench.assert_drops_safely();

    let mut bench = Bench::uploaded();
    bench.change(3, |bytes| *bytes.last_mut().expect("not empty") ^= 1);
    bench.after(checking::CHECK_HOLDS);
    bench.assert_drops_safely();
}

#[test]
fn an_old_segment_is_ended_while_nothing_may_be_dropped() {
    let mut bench = Bench { may_drop: false, ..Bench::new(1) };
    bench.settings.local.segment_ms = Some(1000);
    bench.settle();
    assert!(!bench.ends_segment);
    bench.now = bench.now.plus(Duration::from_secs(2));
    bench.settle();
    assert!(bench.ends_segment);
}

#[test]
fn a_recent_read_back_is_not_repeated() {
    let mut bench = Bench::uploaded();
    bench.assert_drops_safely();
    assert_eq!(bench.store.reads.get(), bench.store.objects.borrow().len());
}

#[test]
fn nothing_is_dropped_while_objects_can_not_be_read() {
    let mut bench = Bench {
        keeper: Keeper::new(2),
        may_drop: true,
        ages: Ages::default(),
        ..Bench::uploaded()
    };
    bench.store.read_error.replace(Some(StoreError::Busy("503".to_owned())));
    let objects = bench.store.objects.borrow().len();
    assert!(bench.settle().is_some());
    assert_eq!((bench.local_start(), bench.store.objects.borrow().len()), (0, objects));
    bench.store.read_error.take();
    bench.assert_drops_safely();
}

#[test]
fn failed_read_backs_leave_no_copies() {
    for error in [StoreError::Busy("503".to_owned()), StoreError::Refused("403".to_owned())] {
        let mut bench = Bench::new(100);
        bench.store.read_error.replace(Some(error));
        assert!((0..5).all(|_| bench.settle().is_some()));
        assert_eq!((bench.tiered_end(), bench.store.objects.borrow().len()), (0, 1));
        bench.store.read_error.take();
        assert!(bench.settle().is_none());
        assert_eq!(bench.stored(), Vec::from_iter(0..bench.tiered_end()));
    }
}

#[test]
fn retention_spares_the_objects_of_a_topic_that_had_the_same_ids() {
    let mut bench = Bench::new(100);
    let other = Origin { topic_name: "lost".to_owned(), ..origin() };
    let (name, bytes) =
        crate::encode(&other, &[Frames::default().record(7, 10)], Vec::new(), (TimestampMs(1), 1));
    let key = keys::object(other.log, &name);
    bench.store.put(&key, bytes).expect("written");
    bench.settle();
    bench.log.set_log_start(Offset(100));
    (0..3).for_each(|_| drop(bench.after(DELAY)));
    assert_eq!(Vec::from_iter(bench.store.objects.borrow().keys()), [&key]);
}

#[test]
fn objects_do_not_expire_by_a_time_that_one_machine_gave_them() {
    const HOUR: Duration = Duration::from_secs(3600);
    // The segments' and the store's times are decades old.
    for wall_at_upload in [None, Some(TimestampMs(1_800_000_000_000))] {
        let mut bench = Bench::new(30);
        (bench.settings.whole.ms, bench.wall) = (Some(HOUR.as_millis() as u64), wall_at_upload);
        assert!(bench.settle().is_none());
        for (hours, has_expired) in [(0, false), (2, true)] {
            bench.now = MonotonicTime::default().plus(HOUR * hours);
            bench.wall = Some(TimestampMs(1_800_000_000_000 + (HOUR * hours).as_millis() as i64));
            assert!(bench.settle().is_none());
            assert_eq!(
                bench.log.reader().log_start() > Offset::ZERO,
                has_expired,
                "{hours} h, {wall_at_upload:?}"
            );
        }
    }
}
