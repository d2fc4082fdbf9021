//! The checkpoint of a shard: the effect of its journal up to one position, so that older journal
//! files can be reused.
//!
//! Two files, `checkpoint-a` and `checkpoint-b`, are written in turn. If one is damaged, the other
//! is still there. Each is written under a temporary name, synced and renamed, so a crash never
//! leaves an incomplete checkpoint.
//!
//! ```text
//! position  size  field, all integers little-endian
//!        0     8  magic "DLOGCKPT"
//!        8     2  version, 2
//!       10     2  shard
//!       12    16  cluster id
//!       28     4  reserved, 0
//!       32     8  sequence: one higher with each checkpoint
//!       40     8  bytes of the body
//!       48    12  reserved, 0
//!       60     4  CRC32C over bytes 0..60 and the body
//!       64        body
//! body: journal position: 8 file generation, 8 position, 8 group number, 4 group CRC
//!       4 count of replicas, then each:
//!         8 replica, 8 log, 8 intent, 8 term, 1 has a vote, 8 vote, 8 commit, 8 membership index,
//!         4 length, membership, 1 where its producer table is (0 it has none, 1 in a file of its own, 2 here), 8 the index that it
//!         is as of, if it is here 4 length, table, then its log state (see `log_state`)
//!       4 count of marks, then each: 8 replica, 8 until, 1 kind (1 deleted, 2 retired)
//! ```

pub mod manifest;
pub mod producers;

use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::journal::JournalPosition;
use crate::journal::file::read_whole;
use crate::log::log_state::LogState;
use bytes::Bytes;
use dlog_core::write::ReplicaState;
use dlog_core::{ClusterId, LogId, LogIndex, ReplicaId, ShardId, Term};
use std::collections::BTreeMap;
use std::io::ErrorKind;

const MAGIC: [u8; 8] = *b"DLOGCKPT";
const VERSION: u16 = 2;
const HEADER_BYTES: usize = 64;
const CRC_AT: usize = 60;
/// The bound of all counters in a checkpoint. No real counter reaches it, and adding to a value
/// below it can't overflow.
const NUMBER_MAX: u64 = i64::MAX as u64;

/// The mark of a deleted or retired replica. A replica with this id must never be started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tombstone {
    /// The group 0 index at which the catalogue removed the replica. The mark can be dropped when
    /// group 0's synced applied index has reached it.
    pub until: LogIndex,
    /// Why the replica was removed.
    pub kind: TombstoneKind,
}

/// Why a replica was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TombstoneKind {
    /// The catalogue has removed it.
    Deleted,
    /// Its hard state was unreadable.
    Retired,
}

/// One replica in a checkpoint.
///
/// Invariant: `table` is set only if `producers` is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaCheckpoint {
    /// The term, vote, commit index and membership.
    pub state: ReplicaState,
    /// The last index that the replica's producer table includes, if there is a table.
    pub producers: Option<LogIndex>,
    /// The table, unless it has a file of its own.
    pub table: Option<Bytes>,
    /// Local start, log start, segments, term starts.
    pub log_state: LogState,
}

/// The state of a shard as of one journal position. It contains nothing newer.
///
/// Invariants: the replicas are in rising order; none of them has a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The number of the checkpoint. The newest has the highest.
    pub sequence: u64,
    /// The position from which a start replays the journal.
    pub position: JournalPosition,
    pub replicas: Vec<ReplicaCheckpoint>,
    /// The deleted and retired replicas.
    pub tombstones: BTreeMap<ReplicaId, Tombstone>,
}

/// One of the two files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot {
    /// `checkpoint-a`.
    A,
    /// `checkpoint-b`.
    B,
}

impl Slot {
    /// The file's name.
    pub fn name(self) -> &'static str {
        match self {
            Slot::A => "checkpoint-a",
            Slot::B => "checkpoint-b",
        }
    }

    /// The other slot.
    pub fn other(self) -> Slot {
        match self {
            Slot::A => Slot::B,
            Slot::B => Slot::A,
        }
    }
}

/// The content of a slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotState {
    /// There is no file.
    Missing,
    /// The file is damaged or not a checkpoint of this shard, for this reason.
    Bad(String),
    /// The file is an intact checkpoint that this version of dlog can't read, for this reason.
    Unknown(String),
    /// The file is a valid checkpoint.
    Good(Box<Checkpoint>),
}

/// Why bytes are not a usable checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoCheckpoint {
    /// The bytes are damaged, or not a checkpoint of this shard.
    Bad(String),
    /// The checksum is correct, but this version of dlog can't read the content.
    Unknown(String),
}

impl Checkpoint {
    /// Encodes the whole file.
    pub fn encode(&self, cluster: ClusterId, shard: ShardId) -> Vec<u8> {
        let mut out = vec![0u8; HEADER_BYTES];
        put_u64(&mut out, self.position.generation);
        put_u64(&mut out, self.position.position);
        put_u64(&mut out, self.position.number);
        out.extend_from_slice(&self.position.crc.to_le_bytes());
        put_len(&mut out, self.replicas.len());
        self.replicas.iter().for_each(|replica| replica.encode_into(&mut out));
        put_len(&mut out, self.tombstones.len());
        for (replica, mark) in &self.tombstones {
            put_u64(&mut out, replica.0);
            put_u64(&mut out, mark.until.0);
            out.push(match mark.kind {
                TombstoneKind::Deleted => 1,
                TombstoneKind::Retired => 2,
            });
        }
        let body_bytes = (out.len() - HEADER_BYTES) as u64;
        out[0..8].copy_from_slice(&MAGIC);
        out[8..10].copy_from_slice(&VERSION.to_le_bytes());
        out[10..12].copy_from_slice(&shard.0.to_le_bytes());
        out[12..28].copy_from_slice(&cluster.0);
        out[32..40].copy_from_slice(&self.sequence.to_le_bytes());
        out[40..48].copy_from_slice(&body_bytes.to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&out[..CRC_AT]), &out[HEADER_BYTES..]);
        out[CRC_AT..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes a whole file.
    ///
    /// # Errors
    /// [`NoCheckpoint`] if the bytes are not a checkpoint of this shard, or this version of dlog
    /// can't read them.
    pub fn decode(
        bytes: &[u8],
        cluster: ClusterId,
        shard: ShardId,
    ) -> Result<Checkpoint, NoCheckpoint> {
        let bad = |why: &str| Err(NoCheckpoint::Bad(why.to_string()));
        let Some((header, body)) = bytes.split_at_checked(HEADER_BYTES) else {
            return bad("the file is shorter than a header");
        };
        if header[..8] != MAGIC {
            return bad("it does not begin like a checkpoint");
        }
        let stored = u32::from_le_bytes(header[CRC_AT..].try_into().expect("four bytes"));
        let found = crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), body);
        if stored != found {
            return bad(&format!("checksum is {found:#010x}, the header says {stored:#010x}"));
        }
        let version = u16::from_le_bytes([header[8], header[9]]);
        if version != VERSION {
            return Err(NoCheckpoint::Unknown(format!("version {version} is not known")));
        }
        if header[12..28] != cluster.0 || header[10..12] != shard.0.to_le_bytes() {
            return bad("it belongs to another cluster or shard");
        }
        let sequence = u64::from_le_bytes(header[32..40].try_into().expect("eight bytes"));
        if u64::from_le_bytes(header[40..48].try_into().expect("eight bytes")) != body.len() as u64
        {
            return bad("its length is not what the header says");
        }
        let mut body = body;
        // The checksum is good, so a body that can't be read comes from a newer or faulty writer.
        let checkpoint =
            Checkpoint::decode_body(sequence, &mut body).map_err(NoCheckpoint::Unknown)?;
        if body.is_empty() {
            Ok(checkpoint)
        } else {
            Err(NoCheckpoint::Unknown("bytes behind the last mark".to_string()))
        }
    }

    fn decode_body(sequence: u64, body: &mut &[u8]) -> Result<Checkpoint, String> {
        let position = JournalPosition {
            generation: take_u64(body)?,
            position: take_u64(body)?,
            number: take_u64(body)?,
            crc: take_u32(body)?,
        };
        // These numbers are increased later, so they must be below the bound.
        let numbers = [sequence, position.generation, position.position, position.number];
        if numbers.iter().any(|number| *number > NUMBER_MAX) {
            return Err(format!(
                "checkpoint {sequence} at {position:?} has a number greater than any"
            ));
        }
        let count = take_u32(body)?;
        let replicas = (0..count)
            .map(|_| ReplicaCheckpoint::decode(body))
            .collect::<Result<Vec<_>, String>>()?;
        if !replicas.is_sorted_by(|one, two| one.state.replica < two.state.replica) {
            return Err("the replicas are not in order".to_string());
        }
        let mut tombstones = BTreeMap::new();
        for _ in 0..take_u32(body)? {
            let replica = ReplicaId(take_u64(body)?);
            let until = LogIndex(take_u64(body)?);
            let kind = match take::<1>(body)? {
                [1] => TombstoneKind::Deleted,
                [2] => TombstoneKind::Retired,
                [other] => return Err(format!("mark {other} is unknown")),
            };
            let again = tombstones.insert(replica, Tombstone { until, kind }).is_some();
            if again || replicas.binary_search_by_key(&replica, |known| known.state.replica).is_ok()
            {
                return Err(format!("replica {replica} is marked, and stands there once more"));
            }
        }
        Ok(Checkpoint { sequence, position, replicas, tombstones })
    }
}

impl ReplicaCheckpoint {
    fn encode_into(&self, out: &mut Vec<u8>) {
        let state = &self.state;
        put_u64(out, state.replica.0);
        put_u64(out, state.log.0);
        put_u64(out, state.intent.0);
        put_u64(out, state.term.0);
        put_option(out, state.vote.map(|vote| vote.0));
        put_u64(out, state.commit.0);
        put_u64(out, state.membership_index.0);
        put_len(out, state.membership.len());
        out.extend_from_slice(&state.membership);
        out.push(match (self.producers, &self.table) {
            (None, _) => 0,
            (Some(_), None) => 1,
            (Some(_), Some(_)) => 2,
        });
        put_u64(out, self.producers.map_or(0, |index| index.0));
        if let (Some(_), Some(table)) = (self.producers, &self.table) {
            put_len(out, table.len());
            out.extend_from_slice(table);
        }
        self.log_state.encode_into(out);
    }

    fn decode(from: &mut &[u8]) -> Result<ReplicaCheckpoint, String> {
        let replica = ReplicaId(take_u64(from)?);
        let log = LogId(take_u64(from)?);
        let intent = LogIndex(take_u64(from)?);
        let term = Term(take_u64(from)?);
        let vote = take_option(from)?.map(ReplicaId);
        let commit = LogIndex(take_u64(from)?);
        let membership_index = LogIndex(take_u64(from)?);
        let membership = take_bytes(from)?;
        let state =
            ReplicaState { replica, log, intent, term, vote, commit, membership_index, membership };
        let [place] = take::<1>(from)?;
        let label = LogIndex(take_u64(from)?);
        let (producers, table) = match place {
            0 => (None, None),
            1 => (Some(label), None),
            2 => (Some(label), Some(take_bytes(from)?)),
            other => return Err(format!("a producer table is in place {other}")),
        };
        let log_state = LogState::decode(from)?;
        Ok(ReplicaCheckpoint { state, producers, table, log_state })
    }
}

/// Reads a slot of the shard's folder `dir`.
///
/// # Errors
/// The disk's errors. A damaged file is not an error: it gives [`SlotState::Bad`].
pub fn read_slot<D: Disk>(
    disk: &D,
    dir: &str,
    slot: Slot,
    (cluster, shard): (ClusterId, ShardId),
) -> Result<SlotState, StorageError> {
    let path = format!("{dir}/{}", slot.name());
    match disk.open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(SlotState::Missing),
        Err(error) => return Err(StorageError::io("open", &path, error)),
        Ok(_) => {}
    }
    let bytes = read_whole(disk, &path)?;
    Ok(match Checkpoint::decode(&bytes, cluster, shard) {
        Ok(checkpoint) => SlotState::Good(Box::new(checkpoint)),
        Err(NoCheckpoint::Bad(why)) => SlotState::Bad(why),
        Err(NoCheckpoint::Unknown(why)) => SlotState::Unknown(why),
    })
}

/// Replaces a slot's file atomically and durably.
///
/// # Errors
/// The disk's errors; the slot is then unchanged. [`StorageError::SyncFailed`].
pub fn write_slot<D: Disk>(
    disk: &D,
    dir: &str,
    slot: Slot,
    bytes: &[u8],
) -> Result<(), StorageError> {
    replace_file(disk, dir, slot.name(), &[bytes])
}

/// Replaces a small file atomically and durably.
///
/// # Errors
/// The disk's errors. The old file is then unchanged.
pub fn replace_file<D: Disk>(
    disk: &D,
    dir: &str,
    name: &str,
    parts: &[&[u8]],
) -> Result<(), StorageError> {
    replace_file_by(disk, dir, (name, &format!("{name}.tmp")), parts)
}

/// Does what [`replace_file`] does, with a given name for the temporary file.
pub(crate) fn replace_file_by<D: Disk>(
    disk: &D,
    dir: &str,
    (name, temporary): (&str, &str),
    parts: &[&[u8]],
) -> Result<(), StorageError> {
    let path = format!("{dir}/{name}");
    let temporary = format!("{dir}/{temporary}");
    match disk.remove(&temporary) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(StorageError::io("remove", &temporary, error)),
    }
    let file =
        disk.create(&temporary).map_err(|error| StorageError::io("create", &temporary, error))?;
    file.write_at(parts, 0).map_err(|error| StorageError::io("write", &temporary, error))?;
    file.sync_data().map_err(|error| StorageError::sync(&temporary, error))?;
    disk.rename(&temporary, &path)
        .map_err(|error| StorageError::io("rename", &temporary, error))?;
    disk.sync_dir(dir).map_err(|error| StorageError::sync(dir, error))
}

fn put_u64(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_le_bytes());
}

fn put_len(out: &mut Vec<u8>, count: usize) {
    let count = u32::try_from(count).expect("fewer than 2^32 of anything in a shard");
    out.extend_from_slice(&count.to_le_bytes());
}

fn put_option(out: &mut Vec<u8>, value: Option<u64>) {
    out.push(u8::from(value.is_some()));
    put_u64(out, value.unwrap_or(0));
}

fn take<const N: usize>(from: &mut &[u8]) -> Result<[u8; N], String> {
    let (head, rest) = from.split_first_chunk::<N>().ok_or("the body is too short")?;
    *from = rest;
    Ok(*head)
}

fn take_u64(from: &mut &[u8]) -> Result<u64, String> {
    Ok(u64::from_le_bytes(take(from)?))
}

fn take_u32(from: &mut &[u8]) -> Result<u32, String> {
    Ok(u32::from_le_bytes(take(from)?))
}

/// Decodes a length and that many bytes.
fn take_bytes(from: &mut &[u8]) -> Result<Bytes, String> {
    let length = take_u32(from)? as usize;
    let (bytes, rest) =
        from.split_at_checked(length).ok_or("the body ends in a membership or a table")?;
    *from = rest;
    Ok(Bytes::copy_from_slice(bytes))
}

fn take_option(from: &mut &[u8]) -> Result<Option<u64>, String> {
    let [has] = take::<1>(from)?;
    let value = take_u64(from)?;
    Ok((has == 1).then_some(value))
}

#[cfg(test)]
mod tests;
