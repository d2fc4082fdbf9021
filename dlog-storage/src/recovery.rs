//! Recovers a shard's files at a start. Each row describes one state of the disk, and has a test of
//! the same name in `recovery_tests.rs`, `recovery_files_tests.rs` or
//! `shard_store_direct_write_tests.rs`:
//!
//! | # | state | decision |
//! |---|---|---|
//! | 1 | no checkpoint, no journal group, no log | new: an empty shard is created (also after an interrupted creation) |
//! | 2 | no checkpoint, but groups or logs | refused: the shard isn't empty |
//! | 3 | both checkpoints bad, or the only one | refused |
//! | 4 | one checkpoint bad, the other good | replay from the good one; the first new checkpoint replaces the bad one |
//! | 5 | both good | replay from the newer; the first new checkpoint replaces the newer |
//! | 6 | the journal file that the checkpoint names is missing | corrupt, refused |
//! | 7 | no group after the last valid one | clean end |
//! | 8 | a group is bad, nothing proves that it was synced | torn: dropped, it was never acknowledged |
//! | 9 | a group is bad, a group with a higher number follows, in its file or a later one | corrupt, refused |
//! | 10 | a group is bad, its seal follows | corrupt, refused |
//! | 11 | a group is bad, it has a frame that an earlier record names as committed | corrupt, refused |
//! | 12 | one copy of a group's table is bad, the other copy and all payloads are intact | valid |
//! | 13 | a torn group, then a file whose first group continues the chain | valid: an earlier start dropped the torn group |
//! | 14 | the folder of a replica that neither checkpoint nor journal names | moved to the quarantine, never deleted |
//! | 15 | the files of a replica that the journal deletes | removed, if they still exist |
//! | 16 | a segment that the checkpoint names is missing or short, and no later truncation or reset explains it | reported as damage of that replica, also below the log start: retention removes a file only when no checkpoint names it |
//! | 17 | frames after the checkpoint | written to segments again, over any existing bytes |
//! | 18 | journal files that no checkpoint needs | reused |
//! | 19 | a segment before the local start, which the checkpoint doesn't name | kept until both checkpoints are new, then removed |
//! | 20 | the newest label of a producer table (from the journal, or else the checkpoint) | that table is loaded, even if its label is above the last frame |
//! | 21 | the file of that table is missing or damaged | an older table of a checkpoint is loaded, unless its label is below the local start; otherwise none if the log begins at 1, else damage of that replica is reported |
//! | 22 | a producer file without a label in journal or checkpoint | never read: the installation of its snapshot isn't durable |
//! | 23 | a journal file has another length than its header says, or the file that the checkpoint names has neither its own header nor a group of its own | corrupt, refused: a file gets its length and its header before it is used |
//! | 24 | a checkpoint, journal file, group or segment is intact but has another format version | refused, nothing changed: the error says to use the dlog that wrote it (for an ended segment only when it is read) |
//! | 25 | a journal file of another cluster or shard | refused, nothing changed: the file is never reused |
//! | 26 | foreign files in the folder of the shard, the journal or a replica | ignored; in the folder of all logs they are moved to the quarantine as in row 14 |
//! | 27 | an active segment is longer than the checkpoint says | the extra bytes aren't part of the log: they are overwritten, and the rest is truncated |
//! | 28 | damage below the checkpoint that a start doesn't read: a frame, the end or the header of an ended segment | reported when it is read, never returned to readers, never dropped: a start reads no records |
//! | 29 | an index or the manifest of a clean stop is missing or damaged | the index is rebuilt; the stop counts as a crash |
//! | 30 | the creation or reuse of a journal file was interrupted | started again; an unneeded file of another length is removed |
//! | 31 | a small producer table has a file of its own | read; the next checkpoints include it |
//! | 32 | the journal says that frames are in a segment | adopted without reading them; a file that is missing, short or foreign is reported as damage of that replica |
//!
//! Crashes in the middle of a roll (rows 14, 17), a truncation or reset (16, 17, 19), a create or
//! delete (14, 15) leave no other states. `recovery_walk_tests.rs` tests a crash at every point of
//! these operations, with every possible loss of unsynced bytes and with single faults in addition.
//!
//! A start can't notice two kinds of loss: that of the last group, if nothing proves its sync (row
//! 8), and that of the whole newest journal file before a checkpoint names it. Peers refuse a node
//! that has recovered less than it had reported ([`PeerStarts`](dlog_core::PeerStarts)).
//!
//! The order matters. The last group is written again, and all journal files are synced, before any
//! file is removed because of a group. The shard may start only after all frames since the
//! checkpoint are written again and synced, a new journal file exists, and a new checkpoint names
//! that file.

pub mod aside;
mod files;
mod net_effect;
mod replay;
pub(crate) mod replica_meta;

use crate::checkpoint::{Checkpoint, ReplicaCheckpoint, Slot, SlotState, read_slot};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::journal::file::{FIRST_GROUP_AT, file_name, generation_of, read_whole};
use crate::journal::{
    GroupAt, Journal, JournalOptions, JournalPosition, JournalScan, JournalStart, scan_journal,
};
use crate::log::quarantine;
use bytes::Bytes;
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::ReplicaWrite;
use dlog_core::{ClusterId, LogIndex, ReplicaId, ShardId};
use net_effect::NetEffects;
use replay::replay;
pub(crate) use replay::{LogMaker, Replayed};
use std::collections::BTreeMap;
use std::io::ErrorKind;

/// Paths of a shard's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShardPaths {
    /// The shard's folder.
    pub dir: String,
    /// The journal's folder.
    pub journal: String,
    /// The folder of all logs.
    pub logs: String,
}

/// Saves the open segments and journal files of a shard that another program has removed.
///
/// # Errors
/// The disk's errors.
pub fn rescue_shard<D: Disk>(disk: &D, shard: ShardId) -> Result<(), StorageError> {
    ShardPaths::new("", shard).rescue(disk)
}

/// Whether a shard has no checkpoint and no log, so that a start would create it anew.
///
/// # Errors
/// The disk's errors.
pub fn is_shard_empty<D: Disk>(disk: &D, shard: ShardId) -> Result<bool, StorageError> {
    let paths = ShardPaths::new("", shard);
    let is_checkpoint = |name: &String| [Slot::A, Slot::B].iter().any(|slot| slot.name() == name);
    Ok(!list(disk, &paths.dir)?.iter().any(is_checkpoint) && list(disk, &paths.logs)?.is_empty())
}

impl ShardPaths {
    pub fn rescue<D: Disk>(&self, disk: &D) -> Result<(), StorageError> {
        let rescue = |dir: &String| {
            disk.rescue_removed(dir).map_err(|e| StorageError::io("save a removed file in", dir, e))
        };
        [&self.journal, &self.logs].into_iter().try_for_each(rescue)
    }

    /// The folder `shard-<n>` below `root` (empty: the disk's own root).
    pub fn new(root: &str, shard: ShardId) -> ShardPaths {
        let dir = if root.is_empty() {
            format!("shard-{shard}")
        } else {
            format!("{root}/shard-{shard}")
        };
        ShardPaths::of_dir(&dir)
    }

    fn of_dir(dir: &str) -> ShardPaths {
        ShardPaths {
            dir: dir.to_string(),
            journal: format!("{dir}/journal"),
            logs: format!("{dir}/logs"),
        }
    }

    /// The folder of one log.
    pub fn log(&self, log: dlog_core::LogId) -> String {
        format!("{}/{}", self.logs, log.0)
    }

    /// The folder of one replica.
    pub fn replica(&self, log: dlog_core::LogId, replica: ReplicaId) -> String {
        format!("{}/{}/{}", self.logs, log.0, replica.0)
    }
}

/// The facts about the two checkpoints that a running shard needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slots {
    /// Sequence and journal generation of the good checkpoint in each slot.
    pub a: Option<(u64, u64)>,
    /// The same for slot b.
    pub b: Option<(u64, u64)>,
}

impl Slots {
    /// The facts about one slot.
    pub fn get(&self, slot: Slot) -> Option<(u64, u64)> {
        match slot {
            Slot::A => self.a,
            Slot::B => self.b,
        }
    }

    /// Records a new checkpoint.
    pub fn set(&mut self, slot: Slot, sequence: u64, generation: u64) {
        match slot {
            Slot::A => self.a = Some((sequence, generation)),
            Slot::B => self.b = Some((sequence, generation)),
        }
    }

    /// The slot with the newest good checkpoint.
    pub fn newest(&self) -> Slot {
        if self.a.map(|(sequence, _)| sequence) >= self.b.map(|(sequence, _)| sequence) {
            Slot::A
        } else {
            Slot::B
        }
    }

    /// The slot for the next checkpoint. A bad or missing checkpoint is replaced first, otherwise
    /// the older one. But the first checkpoint after a start replaces the newer one: the start may
    /// have read it from the page cache, while the older one is certainly on the disk.
    pub fn target(&self, first: bool) -> Slot {
        match (self.a, self.b) {
            (None, _) => Slot::A,
            (_, None) => Slot::B,
            _ if first => self.newest(),
            _ => self.newest().other(),
        }
    }

    /// The first journal generation that a checkpoint still needs.
    pub fn needed_from(&self) -> u64 {
        let generations = [self.a, self.b].into_iter().flatten().map(|(_, generation)| generation);
        let needed = if mutants::is(Mutant::RecycledTooSoon) {
            generations.max()
        } else {
            generations.min()
        };
        needed.unwrap_or(0)
    }
}

/// A producer table that a checkpoint names: its index, and the table itself if the checkpoint
/// contains it.
pub(crate) type NamedTable = (LogIndex, Option<Bytes>);
/// The named tables of a checkpoint's replicas.
pub(crate) type NamedTables = BTreeMap<ReplicaId, NamedTable>;

/// The tables of one checkpoint.
pub(crate) fn named_tables(checkpoint: &Checkpoint) -> NamedTables {
    let named = |known: &ReplicaCheckpoint| {
        Some((known.state.replica, (known.producers?, known.table.clone())))
    };
    checkpoint.replicas.iter().filter_map(named).collect()
}

/// A shard's files as the start found them.
struct FilesAtStart {
    checkpoint: Checkpoint,
    /// The producer tables that the other checkpoint names.
    other_producers: NamedTables,
    slots: Slots,
    /// Generations in the journal's folder, rising.
    files: Vec<u64>,
}

enum Look {
    Fresh { leftovers: Vec<u64> },
    Used(Box<FilesAtStart>),
}

/// A recovered shard.
pub(crate) struct Recovered<D: Disk> {
    pub journal: Journal<D>,
    pub slots: Slots,
    pub checkpoint: Checkpoint,
    /// The producer tables that the other checkpoint names.
    pub other_producers: NamedTables,
    pub replayed: Replayed<D>,
    pub fresh: bool,
    pub torn: bool,
}

/// The result of [`inspect_shard`].
#[derive(Clone, Debug)]
pub struct ShardPicture {
    /// The newest intact checkpoint; `None` if the shard was never used.
    pub checkpoint: Option<Checkpoint>,
    /// All writes after the checkpoint, in order.
    pub writes: Vec<ReplicaWrite>,
    /// Whether the journal ends with a torn group. That isn't damage, because the group was never
    /// acknowledged.
    pub torn: bool,
    /// Damage found in checkpoints and journal.
    pub damage: Vec<StorageError>,
}

/// Reads a shard's checkpoints and journal without writing anything. If the node is running, the
/// result may be inconsistent, and the caller should try again.
///
/// # Errors
/// The disk's errors, and [`StorageError::NeedsOperator`] if a start would refuse for the same
/// reason.
pub fn inspect_shard<D: Disk>(
    disk: &D,
    shard_dir: &str,
    identity: (ClusterId, ShardId),
) -> Result<ShardPicture, StorageError> {
    let paths = ShardPaths::of_dir(shard_dir);
    let mut damage = Vec::new();
    for slot in [Slot::A, Slot::B] {
        if let SlotState::Bad(why) = read_slot(disk, &paths.dir, slot, identity)? {
            damage.push(StorageError::corrupt(&format!("{shard_dir}/{}", slot.name()), 0, why));
        }
    }
    let found = match look(disk, &paths, identity)? {
        Look::Fresh { .. } => {
            return Ok(ShardPicture { checkpoint: None, writes: Vec::new(), torn: false, damage });
        }
        Look::Used(found) => *found,
    };
    let mut writes = Vec::new();
    let scan =
        scan(disk, &paths, identity, &found, &mut |_, group| writes.extend_from_slice(group));
    let torn = match scan {
        Ok(scan) => scan.torn,
        Err(error @ StorageError::Corrupt { .. }) => {
            damage.push(error);
            false
        }
        Err(error) => return Err(error),
    };
    Ok(ShardPicture { checkpoint: Some(found.checkpoint), writes, torn, damage })
}

/// Rows 1 to 5 and 24.
fn look<D: Disk>(
    disk: &D,
    paths: &ShardPaths,
    identity: (ClusterId, ShardId),
) -> Result<Look, StorageError> {
    let a = read_slot(disk, &paths.dir, Slot::A, identity)?;
    let b = read_slot(disk, &paths.dir, Slot::B, identity)?;
    let files: Vec<u64> =
        list(disk, &paths.journal)?.iter().filter_map(|name| generation_of(name)).collect();
    let known = |state: &SlotState| match state {
        SlotState::Good(checkpoint) => Some((checkpoint.sequence, checkpoint.position.generation)),
        _ => None,
    };
    for (slot, state) in [(Slot::A, &a), (Slot::B, &b)] {
        if let SlotState::Unknown(why) = state {
            let detail =
                format!("{why} to this dlog; nothing was changed: use the dlog that wrote it");
            return Err(StorageError::NeedsOperator {
                path: format!("{}/{}", paths.dir, slot.name()),
                detail,
            });
        }
    }
    let slots = Slots { a: known(&a), b: known(&b) };
    let newest = slots.newest();
    match (a, b) {
        (SlotState::Missing, SlotState::Missing) => {
            refuse_used(disk, paths, &files)?;
            Ok(Look::Fresh { leftovers: files })
        }
        (SlotState::Good(a), SlotState::Good(b)) => {
            let (checkpoint, other) = if newest == Slot::A { (*a, *b) } else { (*b, *a) };
            let other_producers = named_tables(&other);
            Ok(Look::Used(Box::new(FilesAtStart { checkpoint, other_producers, slots, files })))
        }
        (SlotState::Good(good), other) | (other, SlotState::Good(good)) => {
            if let SlotState::Bad(why) = other {
                tracing::warn!(
                    dir = %paths.dir,
                    %why,
                    "one checkpoint is damaged, the other is used"
                );
            }
            let other_producers = BTreeMap::new();
            Ok(Look::Used(Box::new(FilesAtStart {
                checkpoint: *good,
                other_producers,
                slots,
                files,
            })))
        }
        (a, b) => {
            let why = [a, b].into_iter().filter_map(|state| match state {
                SlotState::Bad(why) => Some(why),
                _ => None,
            });
            let why: Vec<String> = why.collect();
            let detail = format!(
                "no checkpoint can be read ({}): the directory has data, so the node won't start \
                 as if it were empty; restore it, or replace this node by a new one",
                why.join("; ")
            );
            Err(StorageError::NeedsOperator { path: paths.dir.clone(), detail })
        }
    }
}

/// Refuses a shard that has data but no checkpoint. The first checkpoint is made before the first
/// write is acknowledged, so the checkpoints must have been lost.
fn refuse_used<D: Disk>(disk: &D, paths: &ShardPaths, files: &[u64]) -> Result<(), StorageError> {
    let mut used = !list(disk, &paths.logs)?.is_empty();
    for generation in files {
        let bytes = read_whole(disk, &format!("{}/{}", paths.journal, file_name(*generation)))?;
        used |= bytes.iter().skip(FIRST_GROUP_AT as usize).any(|byte| *byte != 0);
    }
    if used {
        let detail = "there is data but no checkpoint: the node won't start as if the directory \
                      were empty; restore the files checkpoint-a and checkpoint-b, or replace this \
                      node by a new one";
        return Err(StorageError::NeedsOperator {
            path: paths.dir.clone(),
            detail: detail.to_string(),
        });
    }
    Ok(())
}

/// Rows 6 to 13, 23 and 24.
fn scan<D: Disk>(
    disk: &D,
    paths: &ShardPaths,
    identity: (ClusterId, ShardId),
    found: &FilesAtStart,
    visit: &mut dyn FnMut(GroupAt, &[ReplicaWrite]),
) -> Result<JournalScan, StorageError> {
    files::refuse_foreign(disk, paths, identity, &found.files)?;
    let start = found.checkpoint.position;
    let files: Vec<u64> =
        found.files.iter().copied().filter(|file| *file >= start.generation).collect();
    let commits: BTreeMap<ReplicaId, LogIndex> = found
        .checkpoint
        .replicas
        .iter()
        .map(|replica| (replica.state.replica, replica.state.commit))
        .collect();
    scan_journal(disk, &paths.journal, identity, start, &files, commits, visit)
}

/// Recovers a shard's files as the table above says. The caller then writes the checkpoint.
///
/// # Errors
/// [`StorageError::NeedsOperator`] and [`StorageError::Corrupt`] refuse the start without changing
/// data. All others are the disk's errors.
pub(crate) fn recover<D: Disk>(
    disk: &D,
    paths: &ShardPaths,
    identity: (ClusterId, ShardId),
    options: JournalOptions,
    make: &LogMaker,
) -> Result<Recovered<D>, StorageError> {
    for dir in [&paths.journal, &paths.logs] {
        disk.create_dir(dir).map_err(|error| StorageError::io("create", dir, error))?;
    }
    sync_up(disk, &paths.dir)?;
    let found = match look(disk, paths, identity)? {
        Look::Fresh { leftovers } => return create(disk, paths, identity, options, &leftovers),
        Look::Used(found) => *found,
    };
    let mut net_effects = NetEffects::new(&found.checkpoint);
    let scan = scan(disk, paths, identity, &found, &mut |_, writes| net_effects.take(writes))?;
    if scan.torn {
        tracing::info!(
            dir = %paths.dir,
            group = scan.end.number + 1,
            "a torn group was dropped from the journal; it was never acknowledged"
        );
    }
    // After a crash of the process alone, the last group may exist only in the system's page cache.
    // If the crash came from a failed sync, no later sync would write the group. So it is written
    // again before anything is removed because of it.
    if let Some(last) = scan.groups.last() {
        write_again(disk, paths, last)?;
    }
    for file in found.files.iter().filter(|file| **file <= scan.end.generation) {
        sync_file(disk, &format!("{}/{}", paths.journal, file_name(*file)))?;
    }
    files::quarantine_unknown(disk, paths, &found.checkpoint, &net_effects)?;
    let replayed = replay(disk, paths, identity, &found.checkpoint, &scan, &net_effects, make)?;
    let needed = found.slots.needed_from();
    let generation = found.files.last().map_or(scan.end.generation, |last| *last) + 1;
    let is_needed = |file: u64| needed <= file && file <= scan.end.generation;
    let (old, spare) = files::sort(disk, paths, &found.files, is_needed, options.file_bytes)?;
    let last_number = scan.end.number;
    let last_crc = scan.end.crc;
    let start = JournalStart { old, spare, generation, last_number, last_crc, first: false };
    let journal =
        Journal::start(disk.clone(), &paths.journal, identity.0, identity.1, options, start)?;
    let FilesAtStart { checkpoint, other_producers, slots, .. } = found;
    Ok(Recovered {
        journal,
        slots,
        checkpoint,
        other_producers,
        replayed,
        fresh: false,
        torn: scan.torn,
    })
}

fn create<D: Disk>(
    disk: &D,
    paths: &ShardPaths,
    (cluster, shard): (ClusterId, ShardId),
    options: JournalOptions,
    leftovers: &[u64],
) -> Result<Recovered<D>, StorageError> {
    for file in leftovers {
        quarantine::remove_if_there(disk, &format!("{}/{}", paths.journal, file_name(*file)))?;
    }
    let start = JournalStart {
        old: Vec::new(),
        spare: Vec::new(),
        generation: 1,
        last_number: 0,
        last_crc: 0,
        first: true,
    };
    let journal = Journal::start(disk.clone(), &paths.journal, cluster, shard, options, start)?;
    let position = JournalPosition { generation: 1, position: FIRST_GROUP_AT, number: 0, crc: 0 };
    let checkpoint =
        Checkpoint { sequence: 0, position, replicas: Vec::new(), tombstones: BTreeMap::new() };
    let slots = Slots { a: None, b: None };
    let other_producers = BTreeMap::new();
    let replayed = Replayed::default();
    Ok(Recovered {
        journal,
        slots,
        checkpoint,
        other_producers,
        replayed,
        fresh: true,
        torn: false,
    })
}

/// Writes a group again. Only the last group can have had a failed sync, since the process ends
/// after one.
fn write_again<D: Disk>(disk: &D, paths: &ShardPaths, group: &GroupAt) -> Result<(), StorageError> {
    let path = format!("{}/{}", paths.journal, file_name(group.generation));
    let file = disk.open(&path).map_err(|error| StorageError::io("open", &path, error))?;
    let mut bytes = vec![0; group.bytes as usize];
    let read = file
        .read_at(&mut bytes, group.position)
        .map_err(|error| StorageError::io("read", &path, error))?;
    if read < bytes.len() {
        return Err(StorageError::corrupt(
            &path,
            group.position,
            "a group changed while it was read",
        ));
    }
    let written = disk.modified(&path);
    file.write_at(&[&bytes], group.position)
        .map_err(|error| StorageError::io("write", &path, error))?;
    // The records arrived at the file's old time, so it is restored. If this fails, they count as
    // new.
    let _ = written.and_then(|at| disk.set_modified(&path, at));
    Ok(())
}

fn sync_file<D: Disk>(disk: &D, path: &str) -> Result<(), StorageError> {
    let file = disk.open(path).map_err(|error| StorageError::io("open", path, error))?;
    file.sync_data().map_err(|error| StorageError::sync(path, error))
}

/// Makes the names in a folder and in all its parents durable.
pub(crate) fn sync_up<D: Disk>(disk: &D, dir: &str) -> Result<(), StorageError> {
    let mut dir = dir;
    loop {
        disk.sync_dir(dir).map_err(|error| StorageError::sync(dir, error))?;
        if dir.is_empty() {
            return Ok(());
        }
        dir = dir.rsplit_once('/').map_or("", |(above, _)| above);
    }
}

/// The names in a folder. Empty if the folder is missing.
pub(crate) fn list<D: Disk>(disk: &D, dir: &str) -> Result<Vec<String>, StorageError> {
    match disk.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        names => names.map_err(|error| StorageError::io("list", dir, error)),
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod walk_tests;
