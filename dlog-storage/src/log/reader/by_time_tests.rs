//! Tests of searches in logs whose batches have a wrong greatest timestamp in their headers.

use super::*;
use crate::disk::DiskFile;
use crate::log::index::SparseIndex;
use crate::log::writer::tests::{DIR, disk, filled, open};
use crate::testing::FrameMaker;
use crate::{Log, SimDisk};
use dlog_core::ProducerId;
use dlog_core::transaction::{Marker, ProducerEpoch};
use dlog_core::write::LogPoint;

/// A closed log of 90 records, whose times are ten times their offsets. `header` gives the greatest
/// timestamp in a batch's header from its number and the right value.
fn log_with(disk: &SimDisk, header: impl Fn(i64, i64) -> i64) -> Log<SimDisk> {
    let mut log = open(disk, &crate::LogState::empty(LogPoint::default()), 0);
    let mut maker = FrameMaker::new(LogPoint::default());
    for number in 0..30 {
        let times = [0, 10, 20].map(|later| number * 30 + later);
        log.append(&[maker.records_claiming(&times, header(number, times[2]))]).expect("appended");
    }
    log.close().expect("closed");
    log
}

/// Writes the indexes as a version does that doesn't know of untimed batches.
fn forget_timed_bytes(disk: &SimDisk) {
    for name in disk.list(DIR).expect("listed").iter().filter(|name| name.ends_with(".index")) {
        let file = disk.open(&format!("{DIR}/{name}")).expect("there");
        let bytes = file.read_vec(file.len().expect("a length") as usize, 0).expect("read");
        let (name, mut index) = SparseIndex::decode(&bytes, 1).expect("intact");
        index.timed_bytes = 0;
        file.write_at(&[&index.encode(&name)], 0).expect("written");
    }
}

fn assert_all_found(log: &Log<SimDisk>) {
    let (reader, end) = (log.reader(), Offset(90));
    for offset in (0..=90).rev() {
        let found =
            reader.offset_for_time(TimestampMs(offset as i64 * 10 - 5), end).expect("readable");
        assert_eq!(found, (offset < 90).then(|| Offset(offset).max(log.log_start())), "{offset}");
    }
    assert_eq!(
        reader.offset_of_greatest_time(Offset::ZERO..end).expect("readable"),
        Some(Offset(89))
    );
}

#[test]
fn records_are_found_whatever_their_header_says() {
    let headers: [fn(i64, i64) -> i64; 4] = [
        |_, _| -1,
        |number, right| if number % 4 == 1 { -1 } else { right },
        |number, right| if number % 4 == 1 { 0 } else { right },
        |number, right| if number == 7 { i64::MAX } else { right },
    ];
    for header in headers {
        let disk = disk(1);
        let log = log_with(&disk, header);
        assert_all_found(&log);
        assert_all_found(&open(&disk, &log.state(), 0));
        forget_timed_bytes(&disk);
        let mut log = open(&disk, &log.state(), 0);
        log.set_log_start(Offset(16));
        assert_all_found(&log);
    }
}

#[test]
fn an_untimed_batch_behind_what_the_index_covers_is_found() {
    let disk = disk(1);
    let (mut log, _) = filled(&disk);
    let mut maker = FrameMaker::new(log.last());
    log.end_segment().expect("ended");
    log.append(&[maker.records(&[400], 1)]).expect("appended");
    log.close().expect("closed");
    log.append(&[maker.records_claiming(&[500, 510], -1)]).expect("appended");
    log.sync().expect("synced");
    let reader = open(&disk, &log.state(), 0).reader();
    assert_eq!(
        reader.offset_for_time(TimestampMs(505), Offset(63)).expect("readable"),
        Some(Offset(62))
    );
}

#[test]
fn a_segment_without_untimed_batches_is_inspected_once() {
    let disk = disk(1);
    let state = log_with(&disk, |_, right| right).state();
    forget_timed_bytes(&disk);
    let bytes_of_search = |log: &Log<SimDisk>| {
        let before = disk.stats().read_bytes;
        assert_eq!(
            log.reader().offset_for_time(TimestampMs(5000), Offset(90)).expect("readable"),
            None
        );
        disk.stats().read_bytes - before
    };
    let log = open(&disk, &state, 0);
    let first = bytes_of_search(&log);
    assert_eq!(bytes_of_search(&log), 0);
    let after_restart = bytes_of_search(&open(&disk, &state, 0));
    assert!(after_restart < first / 3, "{after_restart} of {first} bytes");
}

#[test]
fn only_the_last_of_the_early_segments_are_inspected() {
    let half = EARLY_BYTES_INSPECTED / 2;
    assert_eq!(
        [&[][..], &[half], &[half; 5], &[half, 9 * half, 1]].map(first_inspected),
        [0, 0, 3, 1]
    );
}

#[test]
fn markers_are_never_found_and_leave_the_index_useful() {
    let disk = disk(1);
    let mut log = open(&disk, &crate::LogState::empty(LogPoint::default()), 0);
    let (mut maker, late) = (FrameMaker::new(LogPoint::default()), TimestampMs(1 << 40));
    let marker = Marker {
        producer: ProducerEpoch { id: ProducerId(1), epoch: 0 },
        number: 1,
        commits: true,
    };
    for offset in (0..60).step_by(2) {
        let records = maker.records(&[100 + offset as i64], 60);
        let batch = batch::stamp(&marker.batch(late), Offset(offset + 1), records.term, None);
        log.append(&[records, maker.frame(FrameKind::Records, 1, batch)]).expect("appended");
    }
    let (reader, end) = (log.reader(), Offset(60));
    let found =
        |at, from| reader.offset_for_time_in(TimestampMs(at), Offset(from)..end).expect("readable");
    let wanted = [Some(0), Some(42), Some(52), None, None].map(|offset| offset.map(Offset));
    assert_eq!([found(0, 0), found(141, 0), found(0, 51), found(159, 0), found(0, 59)], wanted);
    assert_eq!(
        reader.offset_of_greatest_time(Offset::ZERO..end).expect("readable"),
        Some(Offset(58))
    );
    assert!(log.state().segments.iter().all(|segment| segment.greatest_time < late));
}
