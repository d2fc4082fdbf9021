//! Tests of a disk that keeps few files open.

use super::*;
use crate::disk::os_disk::OsDisk;
use crate::disk::sim_disk::{LoseUnsynced, SimDisk, SimDiskOptions};

/// A disk with so many handles, of which files may keep `open_max`.
fn few(handles: usize, open_max: usize) -> (SimDisk, BoundedDisk<SimDisk>) {
    let sim = SimDisk::new(SimDiskOptions {
        lose_unsynced: LoseUnsynced::All,
        ..SimDiskOptions::default()
    });
    sim.set_handles_max(handles);
    (sim.clone(), BoundedDisk::over(sim, open_max))
}

#[test]
fn keeps_the_promises_of_a_disk() {
    // The suite holds two files that have lost their names.
    crate::disk::disk_conformance::check(&few(4, 1).1);
    let folder = tempfile::tempdir().expect("a folder for the test");
    crate::disk::disk_conformance::check(
        &OsDisk::bounded(folder.path(), 1).expect("the folder is there"),
    );
}

#[test]
fn the_file_that_was_not_used_lately_is_closed() {
    let (sim, disk) = few(3, 3);
    let [first, second, third] = ["a", "b", "c"].map(|name| disk.create(name).expect("created"));
    let is_open = |file: &BoundedFile<SimDisk>| lock(&file.slot.state).file.is_some();
    let _fourth = disk.create("d").expect("created");
    assert!(!is_open(&first), "all were new, and it came first");
    second.len().expect("read");
    let _fifth = disk.create("e").expect("created");
    assert!(is_open(&second) && !is_open(&third), "only one of them was used meanwhile");
    first.len().expect("it is opened again");
    assert!(is_open(&first));
    assert_eq!(sim.handles(), 3);
}

#[test]
fn the_search_for_a_synced_file_is_short() {
    let (sim, disk) = few(1000, 1000);
    let files =
        Vec::from_iter((0..1000).map(|name| disk.create(&name.to_string()).expect("created")));
    files[..999].iter().for_each(|file| file.write_at(&[b"x"], 0).expect("written"));
    disk.create("next").expect("created");
    assert_eq!(
        sim.stats().syncs,
        1,
        "an unsynced file was closed, though the last one needs no sync"
    );
}

/// Draws what users of files do, and knows what each file must hold.
#[test]
fn random_users_find_their_bytes() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (sim, disk) = few(8, 3);
        let make = |name: usize| disk.create(&name.to_string()).expect("a handle is found for it");
        // Each with its byte as of its last sync, and those written since; 0 is none.
        let mut files: Vec<(BoundedFile<SimDisk>, Vec<u8>)> =
            (0..10).map(|name| (make(name), vec![0])).collect();
        disk.sync_dir("").expect("synced");
        let mut removed: Vec<(BoundedFile<SimDisk>, u8)> = Vec::new();
        for _ in 0..200 {
            let name = random.usize(..files.len());
            let (file, bytes) = &mut files[name];
            let now = bytes[bytes.len() - 1];
            match random.u8(0..8) {
                0..3 => {
                    bytes.push(random.u8(1..));
                    file.write_at(&[&bytes[bytes.len() - 1..]], 0).expect("written");
                }
                3..6 if now > 0 => {
                    assert_eq!(file.read_vec(9, 0).expect("read"), [now], "seed {seed}")
                }
                6 => {
                    file.sync_data().expect("synced");
                    *bytes = vec![now];
                }
                7 => {
                    disk.remove(&name.to_string()).expect("removed");
                    let (old, _) = std::mem::replace(&mut files[name], (make(name), vec![0]));
                    disk.sync_dir("").expect("synced");
                    removed.push((old, now));
                    removed.drain(..removed.len().saturating_sub(3));
                }
                _ => {}
            }
            for (old, byte) in removed.iter().filter(|(_, byte)| *byte > 0) {
                assert_eq!(
                    old.read_vec(9, 0).expect("it outlives its name"),
                    [*byte],
                    "seed {seed}"
                );
            }
            assert!(sim.handles() <= 3 + removed.len(), "seed {seed}: {} handles", sim.handles());
        }
        sim.crash();
        sim.set_handles_max(1);
        for (name, (_, bytes)) in files.iter().enumerate().filter(|(_, (_, bytes))| bytes[0] > 0) {
            let found = sim
                .open(&name.to_string())
                .expect("its name was synced")
                .read_vec(1, 0)
                .expect("read");
            assert!(bytes.contains(&found[0]), "seed {seed}: {found:?}, not of {bytes:?}");
        }
    }
}

#[test]
fn a_sync_that_fails_while_a_file_is_closed_is_told_to_its_user() {
    let (sim, disk) = few(9, 1);
    let file = disk.create("a").expect("created");
    file.write_at(&[b"x"], 0).expect("written");
    sim.fail_syncs(1);
    disk.create("b").expect("created");
    assert!(file.sync_data().is_err(), "its bytes are in doubt");
    assert!(file.sync_data().is_err(), "and stay so");
}

#[test]
fn without_a_bound_files_are_closed_when_handles_run_out() {
    let (_, disk) = few(3, usize::MAX);
    let files: Vec<_> =
        (0..9).map(|name| disk.create(&name.to_string()).expect("created")).collect();
    assert_eq!(disk.list("").expect("listed").len(), files.len());
}
