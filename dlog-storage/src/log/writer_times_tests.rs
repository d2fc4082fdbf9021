//! Tests of when a log's frames came, as retention hears it.

use super::tests::{create, disk, open};
use super::times::Arrival;
use super::*;
use crate::testing::FrameMaker;
use dlog_core::Term;

fn at(ms: i64) -> TimestampMs {
    TimestampMs(ms)
}

/// When each segment was written to, from old to new.
fn times(log: &Log<crate::SimDisk>) -> Vec<i64> {
    log.reader()
        .segments()
        .expect("not compacted")
        .iter()
        .map(|segment| segment.written.0)
        .collect()
}

/// Three segments, written to at 1000, 2000 and 3000. The records' own times are others.
fn three(disk: &crate::SimDisk) -> Log<crate::SimDisk> {
    let mut log = create(disk, 1 << 20);
    for time in [1000, 2000, 3000] {
        disk.set_now(at(time));
        let mut maker = FrameMaker::new(log.last());
        log.end_segment().expect("ended");
        log.append(&[maker.records(&[7], 90), maker.records(&[-1], 90)]).expect("appended");
    }
    log
}

#[test]
fn a_segment_has_the_time_of_its_last_write_after_a_start_too() {
    let disk = disk(1);
    let mut log = three(&disk);
    assert_eq!(times(&log), [1000, 2000, 3000]);
    log.sync().expect("synced");
    let state = log.state();
    drop(log);
    disk.set_now(at(9000));
    let mut log = open(&disk, &state, 0);
    assert_eq!(times(&log), [1000, 2000, 3000]);
    // Replayed frames came when the journal got them.
    log.set_replayed_at(Some(at(4000)));
    let mut maker = FrameMaker::new(log.last());
    log.append(&[maker.records(&[5], 90)]).expect("appended");
    log.sync().expect("synced");
    log.set_replayed_at(None);
    let state = log.state();
    assert_eq!(times(&log), [1000, 2000, 4000]);
    assert_eq!(times(&open(&disk, &state, 0)), [1000, 2000, 4000], "the file has it");
}

/// Reading it would slow down the journal's syncs.
#[test]
fn an_append_reads_no_time_of_a_file() {
    let disk = disk(1);
    assert_eq!(times(&three(&disk)), [1000, 2000, 3000]);
    assert_eq!(disk.stats().time_reads, 0);
}

/// A new leader appends an entry to each log, a change of members some more: the records are as old
/// as before.
#[test]
fn entries_without_records_make_none_younger() {
    let disk = disk(1);
    let mut log = three(&disk);
    disk.set_now(at(9000));
    let mut maker = FrameMaker::new(log.last());
    log.append(&[maker.no_op()]).expect("appended");
    assert_eq!(times(&log), [1000, 2000, 3000]);
    let state = log.state();
    assert_eq!(times(&open(&disk, &state, 0)), [1000, 2000, 3000]);
    // What another replica had up to the last records holds for the segment.
    log.note_arrival(&Arrival { index: LogIndex(6), term: log.last().term, at: at(2500) });
    assert_eq!(times(&log), [1000, 2000, 2500]);
}

/// Both direct writes reach the file before the first is adopted, which sets the time back.
#[test]
fn adopted_records_keep_their_time_behind_an_adopted_entry_without_records() {
    use crate::DiskFile;
    let disk = disk(1);
    let mut log = three(&disk);
    disk.set_now(at(9000));
    let mut maker = FrameMaker::new(log.last());
    let frames = [maker.no_op(), maker.records(&[7], 90)];
    let last = &log.segments.last().expect("a segment").at;
    let (generation, mut position, mut bytes) = (last.segment.generation, last.end, Vec::new());
    frames.iter().for_each(|frame| frame.encode_into(&mut bytes));
    disk.open(&last.segment.path()).expect("open").write_at(&[&bytes], position).expect("written");
    for frame in frames {
        log.adopt_frames(generation, position, std::slice::from_ref(&frame)).expect("adopted");
        position += frame.encoded_bytes() as u64;
    }
    assert_eq!(times(&log), [1000, 2000, 9000]);
    assert_eq!(times(&open(&disk, &log.state(), 0)), [1000, 2000, 9000], "the file has it");
}

#[test]
fn what_was_copied_gets_the_time_that_it_has_elsewhere() {
    let disk = disk(1);
    let mut log = three(&disk);
    let term = log.last().term;
    let arrival = |index, time| Arrival { index: LogIndex(index), term, at: at(time) };
    // The second segment ends with the fourth entry.
    log.note_arrival(&arrival(3, 500));
    assert_eq!(times(&log), [500, 2000, 3000]);
    log.note_arrival(&arrival(4, 1500));
    assert_eq!(times(&log), [500, 1500, 3000], "the earlier of both");
    log.note_arrival(&Arrival { term: Term(term.0 + 1), ..arrival(6, 10) });
    assert_eq!(times(&log), [500, 1500, 3000], "another entry of this index");
    log.note_arrival(&arrival(7, 10));
    assert_eq!(times(&log), [500, 1500, 3000], "it isn't here");
    log.note_arrival(&arrival(6, 1800));
    let state = log.state();
    assert_eq!(times(&open(&disk, &state, 0)), [500, 1500, 1800]);
    // As the other replica says it.
    let told = |first, last| {
        log.reader().arrivals(LogIndex(first), (LogIndex(last), term), |_, at| Some(at))
    };
    assert_eq!(told(2, 5), [arrival(2, 500), arrival(4, 1500), arrival(5, 1800)]);
    assert_eq!(told(3, 4), [arrival(4, 1500)]);
    assert_eq!(told(6, 9), [arrival(6, 1800)], "the next one isn't written yet");
    assert_eq!(told(7, 9), []);
}

/// The clock was wrong when the last two segments were written to, and is set 2000 ms or decades
/// later.
#[test]
fn times_of_a_wrong_clock_are_put_right_with_it() {
    let decades = 1_000_000_000_000;
    let cases = [
        (decades, 5000 + decades, [1000, 2000 + decades, 3000 + decades]),
        (2000, 4500, [1000, 4000, 3000]),
        (-decades, 5000 - decades, [1000, 2000 - decades, 3000 - decades]),
        (-500, 2500, [1000, 2000, 2500]),
    ];
    for (by, now, right) in cases {
        let disk = disk(1);
        let mut log = three(&disk);
        log.note_clock_jump(at(1500), by, at(now));
        assert_eq!(times(&log), right, "{by}");
        let state = log.state();
        assert_eq!(
            times(&open(&disk, &state, 0)),
            [1000, 2000, 3000],
            "the clock may be set once more"
        );
        log.restore_times();
        assert_eq!(times(&open(&disk, &state, 0)), right, "{by}");
    }
}
