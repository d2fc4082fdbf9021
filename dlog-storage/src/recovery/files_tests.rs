//! The rows of the recovery table on files that are damaged, foreign or of another version.

use super::*;

fn is_for_operator(error: &StorageError, path: &str, text: &str) {
    let StorageError::NeedsOperator { path: found, detail } = error else { panic!("{error}") };
    assert!(found == path && detail.contains(text), "{error}");
}

/// Changes a file's bytes, and whatever checksum goes with them.
fn change(disk: &SimDisk, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = crate::journal::file::read_whole(disk, path).expect("read").to_vec();
    change(&mut bytes);
    let file = disk.open(path).expect("there");
    file.set_len(0).expect("emptied");
    file.write_at(&[&bytes], 0).expect("written");
    file.sync_data().expect("synced");
}

#[test]
fn row_23_a_journal_file_of_another_length() {
    for length in [0u64, 40, BLOCK, 2 * BLOCK, (48 << 10) - 1, (48 << 10) + 1] {
        let disk = disk();
        drop(store(&disk, 2));
        change(&disk, FIRST, |bytes| bytes.resize(length as usize, 0));
        let error = refusal(&disk);
        assert!(
            matches!(&error, StorageError::Corrupt { path, .. } if path == FIRST),
            "{length}: {error}"
        );
    }
}

#[test]
fn row_23_the_named_journal_file_is_another_one() {
    let disk = disk();
    drop(store(&disk, 2));
    disk.crash();
    drop(open(&disk));
    // Another start begins a file of its own, and a checkpoint names it; what comes into its place
    // is of this shard too.
    let second = FIRST.replace('1', "2");
    let (mut store, restored) = open(&disk);
    let third = FIRST.replace('1', "3");
    append(&mut store, restored[0].last, 2, 0);
    drop(store);
    let other = crate::journal::file::read_whole(&disk, &second).expect("read").to_vec();
    change(&disk, &third, |bytes| *bytes = other);
    is_corrupt_at(&refusal(&disk), &third, 0);
    change(&disk, &third, |bytes| bytes.fill(0));
    is_corrupt_at(&refusal(&disk), &third, 0);
}

fn set_checkpoint_version(disk: &SimDisk, path: &str, version: u8) {
    change(disk, path, |bytes| {
        bytes[8] = version;
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[..60]), &bytes[64..]);
        bytes[60..64].copy_from_slice(&crc.to_le_bytes());
    });
}

#[test]
fn row_31_a_small_table_in_a_file_of_its_own() {
    let disk = disk();
    let (mut store, _) = store(&disk, 3);
    for index in [2, 3] {
        store
            .checkpoint(vec![(REPLICA, LogIndex(index), Bytes::from(format!("as of {index}")))])
            .expect("made");
    }
    drop(store);
    let with_room = StoreOptions { checkpoint_table_bytes: 100, ..options() };
    let open = || ShardStore::open(disk.clone(), "", IDENTITY, with_room).expect("opens");
    let (mut store, restored) = open();
    assert_eq!(label(&restored), Some(3));
    store.checkpoint(Vec::new()).expect("made");
    drop(store);
    for slot in [Slot::A, Slot::B] {
        let state =
            read_slot(&disk, "shard-3", slot, (IDENTITY.cluster, IDENTITY.shard)).expect("read");
        let SlotState::Good(checkpoint) = state else { panic!("{state:?}") };
        assert_eq!(checkpoint.replicas[0].table.as_deref(), Some(&b"as of 3"[..]), "{slot:?}");
    }
    disk.remove(&format!("{DIR}/{}", crate::checkpoint::producers::file_name(LogIndex(3))))
        .expect("it is needed no longer");
    assert_eq!(label(&open().1), Some(3));
}

#[test]
fn row_24_a_checkpoint_of_another_version() {
    for version in [0u8, 1, 3] {
        for slot in ["checkpoint-a", "checkpoint-b"] {
            let disk = disk();
            let (mut store, _) = store(&disk, 2);
            store.checkpoint(Vec::new()).expect("made");
            drop(store);
            let path = format!("shard-3/{slot}");
            set_checkpoint_version(&disk, &path, version);
            is_for_operator(&refusal(&disk), &path, &format!("version {version}"));
            is_for_operator(&refusal(&disk), &path, "use the dlog that wrote it");
        }
    }
}

#[test]
fn row_24_a_journal_file_of_another_version() {
    let disk = disk();
    drop(store(&disk, 2));
    change(&disk, FIRST, |bytes| {
        bytes[8] = 2;
        let crc = crc32c::crc32c(&bytes[..44]);
        bytes[44..48].copy_from_slice(&crc.to_le_bytes());
    });
    is_for_operator(&refusal(&disk), FIRST, "use the dlog that wrote it");
}

#[test]
fn row_24_a_group_of_another_version() {
    let disk = disk();
    drop(store(&disk, 3));
    change(&disk, FIRST, |bytes| {
        let at = group_at(4) as usize;
        bytes[at + 4] = 2;
        let table =
            u32::from_le_bytes(bytes[at + 40..at + 44].try_into().expect("four bytes")) as usize;
        let crc = crc32c::crc32c(&IDENTITY.cluster.0);
        let crc = crc32c::crc32c_append(crc, &bytes[at..at + 60]);
        let crc = crc32c::crc32c_append(crc, &bytes[at + 64..at + 64 + table]);
        bytes[at + 60..at + 64].copy_from_slice(&crc.to_le_bytes());
        bytes[at + BLOCK as usize - 60] = 2;
    });
    is_for_operator(&refusal(&disk), FIRST, "use the dlog that wrote it");
}

#[test]
fn row_24_a_segment_of_another_version() {
    let disk = disk();
    let (mut store, _) = store(&disk, 4);
    store.checkpoint(Vec::new()).expect("made");
    drop(store);
    let newer = |bytes: &mut Vec<u8>| {
        bytes[8] = 2;
        let crc = crc32c::crc32c(&bytes[..124]);
        bytes[124..128].copy_from_slice(&crc.to_le_bytes());
    };
    let segments = names_with(&disk, ".segment");
    let [ended, active] = &segments[..] else { panic!("{segments:?}") };
    let path = format!("{DIR}/{ended}");
    change(&disk, &path, newer);
    let (store, _) = open(&disk);
    let read = store.reader(REPLICA).expect("there").read_frames(LogIndex(1), LogIndex(2), 1);
    is_for_operator(&read.expect_err("not served"), &path, "use the dlog that wrote it");
    drop(store);
    let path = format!("{DIR}/{active}");
    change(&disk, &path, newer);
    let error = try_open(&disk).err().expect("refused");
    is_for_operator(&error, &path, "use the dlog that wrote it");
}

#[test]
fn row_25_a_journal_file_of_another_shard() {
    for (shard, cluster) in [(ShardId(4), IDENTITY.cluster), (IDENTITY.shard, ClusterId([8; 16]))] {
        for generation in [1, 2] {
            let disk = disk();
            drop(store(&disk, 2));
            let path = format!("shard-3/journal/{}", file_name(generation));
            if generation == 2 {
                disk.create(&path).expect("created");
            }
            let header = crate::journal::file::encode_header(cluster, shard, generation, 48 << 10);
            change(&disk, &path, |bytes| {
                bytes.resize(48 << 10, 0);
                bytes[..header.len()].copy_from_slice(&header);
            });
            is_for_operator(&refusal(&disk), &path, "another cluster or shard");
        }
    }
}

#[test]
fn row_26_foreign_files() {
    let disk = disk();
    let (_, at) = store(&disk, 1);
    disk.create_dir(DIR).expect("there");
    let beside = [
        "shard-3/notes",
        "shard-3/journal/7.journal",
        "shard-3/journal/notes",
        "shard-3/logs/1/4294967297/notes",
    ];
    for path in beside {
        disk.create(path).expect("created");
    }
    let among = ["shard-3/logs/notes", "shard-3/logs/1/notes"];
    for path in among {
        disk.create(path).expect("created");
    }
    for _ in 0..3 {
        let (mut store, restored) = open(&disk);
        assert_eq!((restored[0].last, store.damage().len()), (at, 0));
        store.checkpoint(Vec::new()).expect("made");
        for path in beside {
            assert!(disk.open(path).is_ok(), "{path} is left alone");
        }
    }
    assert!(among.iter().all(|path| disk.open(path).is_err()));
    assert_eq!(disk.list("shard-3/aside").expect("there"), ["1-notes.0", "notes.0"]);
}

#[test]
fn row_27_a_segment_that_is_longer_than_the_checkpoint_says() {
    let disk = disk();
    let (mut store, at) = store(&disk, 1);
    store.checkpoint(Vec::new()).expect("made");
    drop(store);
    let path = format!("{DIR}/{}", names_with(&disk, ".segment")[0]);
    let length = disk.open(&path).expect("there").len().expect("known");
    change(&disk, &path, |bytes| bytes.extend([0x5a; 2500]));
    let (mut store, restored) = open(&disk);
    assert_eq!((restored[0].last, store.damage().len()), (at, 0));
    assert_eq!(disk.open(&path).expect("there").len().expect("known"), length, "cut off");
    let at = append(&mut store, at, 1, 0);
    store.write_out().expect("written out");
    let frames =
        store.reader(REPLICA).expect("there").read_frames(LogIndex(1), at.index.next(), usize::MAX);
    assert_eq!(frames.expect("readable").len(), 2);
}

#[test]
fn row_28_damage_below_the_checkpoint() {
    // In a frame, in the header and at the end of an ended segment.
    for (position, cut) in [(700, false), (30, false), (2000, true)] {
        let disk = disk();
        let (mut store, at) = store(&disk, 6);
        store.checkpoint(Vec::new()).expect("made");
        drop(store);
        let path = format!("{DIR}/{}", names_with(&disk, ".segment")[0]);
        change(
            &disk,
            &path,
            |bytes| if cut { bytes.truncate(position) } else { bytes[position] ^= 1 },
        );
        for _ in 0..2 {
            let (store, restored) = open(&disk);
            assert_eq!(
                (restored[0].last, store.damage().len()),
                (at, 0),
                "a start reads no frames"
            );
            let reader = store.reader(REPLICA).expect("there");
            let read = |index| reader.read_frames(LogIndex(index), LogIndex(index + 1), 1);
            assert!((1..=3).any(|index| read(index).is_err()));
            for error in (1..=6).filter_map(|index| read(index).err()) {
                assert!(
                    matches!(&error, StorageError::Corrupt { path: at, .. } if *at == path),
                    "{error}"
                );
            }
            assert!((4..=6).all(|index| read(index).is_ok()), "the next segment is whole");
            disk.crash();
        }
    }
}

#[test]
fn row_29_a_damaged_index_and_a_damaged_note_of_a_clean_stop() {
    for damage in [None, Some(0u64), Some(30)] {
        let disk = disk();
        let (store, at) = store(&disk, 6);
        store.close(Vec::new()).expect("closed");
        let indexes: Vec<String> =
            names_with(&disk, ".index").iter().map(|name| format!("{DIR}/{name}")).collect();
        assert_eq!(indexes.len(), 2);
        for path in indexes.iter().chain([&"shard-3/clean-stop".to_string()]) {
            match damage {
                Some(position) => change(&disk, path, |bytes| {
                    let at = (position as usize).min(bytes.len() - 1);
                    bytes[at] ^= 1;
                }),
                None => disk.remove(path).expect("removed"),
            }
        }
        let (store, restored) = open(&disk);
        assert_eq!((restored[0].last, store.damage().len(), store.started_clean()), (at, 0, false));
        let reader = store.reader(REPLICA).expect("there");
        let read = |index| reader.read_frames(LogIndex(index), LogIndex(index + 1), 1);
        assert!((1..=6).all(|index| read(index).is_ok_and(|frames| frames.len() == 1)));
    }
}

#[test]
fn row_30_a_file_of_the_journal_is_half_made() {
    let disk = disk();
    let (_, at) = store(&disk, 1);
    for name in [file_name(2), file_name(9)] {
        let file = disk.create(&format!("shard-3/journal/{name}.tmp")).expect("created");
        file.write_at(&[&[0; 8192]], 0).expect("written");
    }
    assert_eq!(open(&disk).1[0].last, at);
    let names = disk.list("shard-3/journal").expect("there");
    assert!(names.iter().all(|name| !name.ends_with(".tmp")), "{names:?}");
}
