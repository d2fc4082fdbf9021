//! Moves among three disks that lose power apart.

use super::*;
use crate::disk::whole_file;
use crate::journal::file::file_name;
use crate::{LoseUnsynced, SimDisk, SimDiskOptions};
use dlog_core::DirectoryId;

const PATHS: [&str; 3] = ["/data", "/one", "/two"];

struct Machine {
    disks: [SimDisk; 3],
    identity: Identity,
    data: usize,
}

impl Machine {
    /// With the journals on this disk.
    fn new(seed: u64, at: usize) -> Machine {
        let disks = [0, 1, 2].map(|number| SimDisk::with_seed(3 * seed + number));
        for dir in ["shard-0/journal", "shard-1/journal"] {
            disks[0].create_dir(dir).expect("created");
            whole_file::replace(&disks[0], dir, &file_name(1), b"groups").expect("written");
            sync_up(&disks[0], dir).expect("synced");
        }
        let mut machine = Machine {
            disks,
            identity: Identity::new("n1", 2, DirectoryId([seed as u8; 16])),
            data: 0,
        };
        machine.start(at).expect("a first start");
        machine
    }

    fn start(&mut self, wanted: usize) -> Result<(), StorageError> {
        self.identity.begin_boot(7);
        let open = &|path: &str| {
            self.disks[PATHS.iter().position(|it| *it == path).expect("known")].clone()
        };
        let wanted = if wanted == self.data {
            Place::DataDir
        } else {
            Place::Folder(PATHS[wanted].to_owned())
        };
        JournalDirs { identity: &self.identity, data_dir: PATHS[self.data], open }.settle(&wanted)
    }

    fn crash(&self, lose: impl Fn(usize) -> LoseUnsynced) {
        for (number, disk) in self.disks.iter().enumerate() {
            disk.set_lose_unsynced(lose(number));
            disk.crash();
        }
    }

    /// Whether a power loss leaves the whole journals on this disk, and nothing of them on the
    /// others.
    fn has_them_only_on(&self, at: usize) -> bool {
        self.crash(|_| LoseUnsynced::All);
        self.disks.iter().enumerate().all(|(number, disk)| {
            let files = disk.tree().into_iter().filter(|(name, _)| name.ends_with(".journal"));
            let found =
                Vec::from_iter(files.map(|(name, _)| read_whole(disk, &name).expect("readable")));
            found == vec![&b"groups"[..]; if number == at { 2 } else { 0 }]
        })
    }
}

#[test]
fn a_crash_at_any_step_leaves_one_whole_journal() {
    for (from, to) in [(0, 1), (1, 1), (1, 2), (1, 0)] {
        for failing in 0..3 {
            'cuts: for cut in 1.. {
                for (lose, then) in [LoseUnsynced::All, LoseUnsynced::Random, LoseUnsynced::Nothing]
                    .into_iter()
                    .flat_map(|it| [(it, from), (it, to)])
                {
                    let mut machine = Machine::new(cut, from);
                    machine.disks[failing].cut_power_after(cut);
                    if machine.start(to).is_ok() {
                        break 'cuts;
                    }
                    machine
                        .crash(|disk| if disk == failing { lose } else { LoseUnsynced::Nothing });
                    let case = format!(
                        "{from} to {to}, disk {failing} loses {lose:?} at {cut}, then to {then}"
                    );
                    for wanted in [then, from, to] {
                        machine.start(wanted).expect(&case);
                        assert!(machine.has_them_only_on(wanted), "{case}");
                    }
                }
            }
        }
    }
}

#[test]
fn a_move_without_syncs_is_noticed() {
    let mut machine = Machine::new(1, 0);
    machine.disks[1] =
        SimDisk::new(SimDiskOptions { ignore_sync: true, ..SimDiskOptions::default() });
    assert!(machine.start(1).is_ok() && !machine.has_them_only_on(1) && machine.start(1).is_err());
}

#[test]
fn a_refused_move_back_never_advises_to_empty_the_data_directory() {
    let mut machine = Machine::new(1, 1);
    machine.disks[0].create_dir("shard-0/journal").expect("created");
    whole_file::replace(&machine.disks[0], "shard-0/journal", &file_name(1), b"older")
        .expect("written");
    let refusal = machine.start(0).expect_err("two journals").to_string();
    assert!(refusal.contains("the same --journal-dir") && !refusal.contains("empty"), "{refusal}");
    machine.start(1).expect("the advice works");
}

#[test]
fn a_wrong_volume_stops_the_start_and_changes_nothing() {
    let mut machine = Machine::new(1, 0);
    let before_the_move = machine.disks[0].copy(0);
    machine.start(1).expect("moved");
    let [old_data, old_journals, empty] = machine.disks.each_ref().map(|disk| disk.copy(0));
    machine.start(1).expect("started");
    for (at, wrong, says) in [
        (1, empty, "is missing"),
        (1, Machine::new(2, 1).disks[1].clone(), "of another node"),
        (1, old_journals, "not from the same start"),
        (0, old_data, "not from the same start"),
        (0, before_the_move, "another state"),
    ] {
        let right = std::mem::replace(&mut machine.disks[at], wrong);
        let trees = machine.disks.each_ref().map(SimDisk::tree);
        let refused = machine.start(1);
        assert!(
            matches!(&refused, Err(StorageError::NeedsOperator { detail, .. }) if detail.contains(says)),
            "{refused:?}"
        );
        assert_eq!(trees, machine.disks.each_ref().map(SimDisk::tree));
        machine.disks[at] = right;
    }
    machine.start(1).expect("the right volumes");
}

#[test]
fn volumes_may_be_mounted_elsewhere_but_a_copy_takes_no_journal() {
    let mut machine = Machine::new(1, 1);
    machine.disks.swap(1, 2);
    machine.start(2).expect("the same volume");
    (machine.disks[1], machine.data) = (machine.disks[0].copy(0), 1);
    assert!(machine.start(1).is_err() && machine.start(2).is_err());
    machine.disks[0] = SimDisk::with_seed(0);
    machine.start(2).expect("the original is gone");
    assert!(machine.has_them_only_on(2));
}

#[test]
fn a_damaged_stamp_is_written_again() {
    let mut machine = Machine::new(1, 1);
    for (disk, name) in [0, 0, 1, 1].into_iter().zip([IN_DATA, IN_JOURNALS].concat()) {
        machine.disks[disk].flip(name, 20, 1);
        machine.start(1).expect("the other copy");
        machine.disks[disk].remove(name).expect("there");
        machine.start(1).expect("the other copy");
    }
}
