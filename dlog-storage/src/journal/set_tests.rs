//! Files are made ready in slices, used in turn and used again.

use super::*;
use crate::disk::sim_disk::SimDisk;
use dlog_core::write::WriteOp;
use dlog_core::{LogId, LogIndex, ReplicaId, Term};

const OPTIONS: JournalOptions = JournalOptions {
    first_file_bytes: 32 << 10,
    file_bytes: 1 << 20,
    files_max: 3,
    reserve_bytes: 4096,
};

fn journal(disk: &SimDisk) -> Journal<SimDisk> {
    journal_with(disk, OPTIONS)
}

fn journal_with(disk: &SimDisk, options: JournalOptions) -> Journal<SimDisk> {
    disk.create_dir("j").expect("made");
    let start = JournalStart {
        old: vec![],
        spare: vec![],
        generation: 1,
        last_number: 0,
        last_crc: 0,
        first: true,
    };
    Journal::start(disk.clone(), "j", ClusterId([7; 16]), ShardId(0), options, start)
        .expect("started")
}

fn vote(term: u64) -> Vec<ReplicaWrite> {
    let ops = vec![WriteOp::HardState { term: Term(term), vote: None }];
    vec![ReplicaWrite { replica: ReplicaId(1), log: LogId(1), commit: LogIndex(0), ops }]
}

#[test]
fn the_next_file_is_made_ready_in_slices() {
    let disk = SimDisk::with_seed(1);
    let mut journal = journal(&disk);
    let mut slices = 0;
    while !journal.prepare(256 << 10).expect("prepared") {
        slices += 1;
        assert!(
            disk.list("j").expect("there").iter().filter(|name| name.ends_with(".journal")).count()
                == 1
        );
    }
    assert_eq!(slices, 4, "begun, three slices, and the fourth ends it");
    assert_eq!(disk.list("j").expect("there").len(), 2);
    let before = disk.stats();
    while journal.position().generation == 1 {
        journal.append(&vote(1), &[LogIndex(0)]).expect("appended");
    }
    let after = disk.stats();
    assert_eq!(
        after.writes - before.writes,
        after.syncs - before.syncs,
        "going on in it costs nothing"
    );
    assert_eq!(after.dir_syncs, before.dir_syncs);
}

/// Or every ack on the disk would wait until a whole file is written.
#[test]
fn a_new_file_is_synced_in_slices() {
    // A sync for each small slice, or for each MiB of a large one; and one for the header.
    for (budget, syncs) in [(256 << 10, 21), (u64::MAX, 6)] {
        let disk = SimDisk::with_seed(1);
        let mut journal = journal_with(&disk, JournalOptions { file_bytes: 5 << 20, ..OPTIONS });
        let before = disk.stats().syncs;
        while !journal.prepare(budget).expect("prepared") {}
        assert_eq!(disk.stats().syncs - before, syncs);
    }
}

#[test]
fn the_next_file_is_ready_before_this_one_is_full_and_not_long_before() {
    let disk = SimDisk::with_seed(1);
    let options = JournalOptions { first_file_bytes: 2 << 20, file_bytes: 4 << 20, ..OPTIONS };
    let mut journal = journal_with(&disk, options);
    let (mut groups, before) = (0, disk.stats().written_bytes);
    while journal.room_in_current() > 0 {
        journal.append(&vote(1), &[LogIndex(0)]).expect("appended");
        journal.keep_up().expect("prepared");
        let left = (2 << 20) - journal.position().position;
        groups += 1;
        let (ready, written) =
            (matches!(journal.next, Next::Ready(_)), disk.stats().written_bytes - before);
        assert_eq!(ready, groups >= 384, "{left} bytes are left");
        assert!(written <= groups * 4096 * 4 + (256 << 10), "{written} bytes for {groups} groups");
    }
}

#[test]
fn large_groups_cost_no_zeros_and_later_zeros_spare_them() {
    let disk = SimDisk::with_seed(1);
    let mut journal = journal_with(
        &disk,
        JournalOptions { first_file_bytes: 2 << 20, file_bytes: 4 << 20, ..OPTIONS },
    );
    let (start, before, mut large) = (journal.position(), disk.stats().written_bytes, vote(1));
    let mut maker = crate::testing::FrameMaker::of(large[0].log, Default::default());
    for _ in 0..30 {
        large[0].ops = vec![WriteOp::Append(vec![maker.filled(100_000)])];
        journal.append(&large, &[LogIndex(0)]).expect("appended");
        journal.keep_up().expect("prepared");
    }
    assert!(disk.stats().written_bytes - before < 3_200_000 && !journal.current.is_filled());
    while !journal.prepare(1).expect("prepared") {}
    let owner = (ClusterId([7; 16]), ShardId(0));
    let scan = crate::journal::scan_journal(
        &disk,
        "j",
        owner,
        start,
        &[1, 2],
        Default::default(),
        &mut |_, _| {},
    );
    assert_eq!((scan.expect("whole").end, journal.current.is_filled()), (journal.position(), true));
}

#[test]
fn numbers_and_chain_go_on_over_files() {
    let disk = SimDisk::with_seed(1);
    let mut journal = journal(&disk);
    for term in 1..=20 {
        assert_eq!(journal.append(&vote(term), &[LogIndex(0)]).expect("appended"), term);
    }
    assert_eq!((journal.used_files(), journal.position().number), (2, 20));
    let start = JournalPosition { generation: 1, position: FIRST_GROUP_AT, number: 0, crc: 0 };
    let mut terms = Vec::new();
    let owner = (ClusterId([7; 16]), ShardId(0));
    let scan = crate::journal::scan_journal(
        &disk,
        "j",
        owner,
        start,
        &[1, 2],
        Default::default(),
        &mut |_, writes| {
            terms.extend(writes.to_vec());
        },
    );
    assert_eq!(scan.expect("whole").end, journal.position());
    assert_eq!(terms, (1..=20).flat_map(vote).collect::<Vec<_>>());
}

#[test]
fn freed_files_are_used_again_and_the_small_one_goes() {
    let disk = SimDisk::with_seed(1);
    let mut journal = journal(&disk);
    for generation in 2..8 {
        while journal.position().generation < generation {
            journal.append(&vote(1), &[LogIndex(0)]).expect("appended");
        }
        journal.recycle_before(generation).expect("recycled");
        assert!(journal.files() <= 2, "{}", journal.files());
    }
    let written = disk.stats().written_bytes;
    assert!(
        written < 8 << 20,
        "groups took five files, and only two were ever filled: {written} bytes"
    );
    assert_eq!(disk.list("j").expect("there").len(), journal.files());
}

#[test]
fn a_full_disk_while_a_file_is_made_loses_nothing() {
    let disk = SimDisk::with_seed(1);
    let mut journal = journal(&disk);
    disk.set_capacity(40 << 10);
    let error =
        journal.prepare(u64::MAX).and_then(|_| journal.prepare(u64::MAX)).expect_err("full");
    assert!(matches!(error, StorageError::Full { .. }), "{error}");
    while journal.append(&vote(1), &[LogIndex(0)]).is_ok() {}
    assert_eq!(journal.position().generation, 1);
    disk.set_capacity(1 << 30);
    journal.append(&vote(1), &[LogIndex(0)]).expect("goes on");
    assert_eq!(journal.position().generation, 2);
}

#[test]
fn erasing_leaves_no_file_with_an_old_group() {
    let disk = SimDisk::with_seed(1);
    let mut journal =
        journal_with(&disk, JournalOptions { file_bytes: 32 << 10, files_max: 5, ..OPTIONS });
    while journal.position().generation < 4 {
        journal.append(&vote(1), &[LogIndex(0)]).expect("appended");
    }
    // One file of each kind: spare, old, current, and a reused one that is ready.
    journal.recycle_before(3).expect("recycled");
    while !journal.prepare(0).expect("prepared") {}
    assert!(!journal.leave_marked_file().expect("nothing to do"));

    journal.begin_erasing().expect("begun");
    while journal.leave_marked_file().expect("left") {
        assert!(journal.has_marked_old_file());
        journal.recycle_before(journal.position().generation).expect("removed");
        while !journal.prepare(u64::MAX).expect("prepared") {}
    }
    let names = disk.list("j").expect("there");
    assert_eq!(names, [file_name(6), file_name(7)]);
    for name in names {
        let bytes = crate::journal::file::read_whole(&disk, &format!("j/{name}")).expect("read");
        assert!(bytes[FIRST_GROUP_AT as usize..].iter().all(|byte| *byte == 0), "{name}");
    }
}
