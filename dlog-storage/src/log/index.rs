//! The sparse index of a segment: the position of a frame by index, by offset and by time. It is a
//! cache: if it is missing or damaged, it is rebuilt from the frames. The frames that it points to
//! are checked like all others.
//!
//! File `<first index>-<generation>.index`, written when a segment ends:
//!
//! ```text
//! position  size  field
//!        0     8  magic "DLOGIDX\0"
//!        8     4  version, u32 LE, 2
//!       12     4  count of entries, u32 LE
//!       16     8  log id, u64 LE
//!       24     8  replica id, u64 LE
//!       32     8  index of the segment's first frame, u64 LE
//!       40     8  generation of the segment, u64 LE
//!       48    28  for each entry: index less that of the segment's first frame u32 LE, base offset u64 LE, greatest time before
//!                 it i64 LE, position u32 LE, CRC of the frame before u32 LE
//!      end     4  CRC32C over all before, u32 LE
//! ```
//!
//! The CRC of the frame before shows whether the frame at the position belongs to this log. So a
//! seek reads the index and the frames, but not the segment's header.
//!
//! No record is before the first entry, so its time is -1 less [`SparseIndex::timed_bytes`]. To a
//! version that doesn't know this, any time below 0 means the same there.

use crate::error::StorageError;
use dlog_core::write::DirectFrame;
use dlog_core::{BatchHeader, Frame, FrameKind, LogId, LogIndex, Offset, ReplicaId, TimestampMs};

const MAGIC: &[u8; 8] = b"DLOGIDX\0";
const VERSION: u32 = 2;
const HEADER_BYTES: usize = 48;
const ENTRY_BYTES: usize = 28;

/// One frame of a segment whose place is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// The frame's index.
    pub index: LogIndex,
    /// The frame's base offset.
    pub offset: Offset,
    /// The greatest timestamp of all earlier records in this segment; [`TimestampMs::NONE`] if
    /// there are none.
    pub greatest_time_before: TimestampMs,
    /// The frame's position in the segment, in bytes.
    pub position: u32,
    /// The CRC of the previous frame.
    pub previous_crc: u32,
}

/// The segment to which an index file belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexName {
    pub log: LogId,
    pub replica: ReplicaId,
    /// Index of the segment's first frame.
    pub first_index: LogIndex,
    /// The segment's generation.
    pub generation: u64,
}

/// The entries of one segment.
///
/// Invariants: index and position increase strictly from entry to entry; offset and time never
/// decrease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SparseIndex {
    entries: Vec<IndexEntry>,
    interval: u64,
    greatest_time: TimestampMs,
    /// So many bytes at the start of the segment are known to have no batch that lacks its greatest
    /// timestamp. The entries' times leave such batches out.
    pub timed_bytes: u64,
}

impl SparseIndex {
    /// Creates an index with one entry per `interval` bytes. `greatest_time` is the greatest
    /// timestamp of the segment's earlier records.
    pub fn new(interval: u64, greatest_time: TimestampMs) -> SparseIndex {
        SparseIndex { entries: Vec::new(), interval, greatest_time, timed_bytes: 0 }
    }

    /// Bytes between two entries.
    pub fn interval(&self) -> u64 {
        self.interval
    }

    /// The entries in order.
    pub fn entries(&self) -> &[IndexEntry] {
        &self.entries
    }

    /// The last entry.
    pub fn last(&self) -> Option<IndexEntry> {
        self.entries.last().copied()
    }

    /// Adds the frame at `position`, if an entry is due there. Frames must come in order.
    pub fn note(&mut self, frame: &Frame, position: u64) {
        self.note_direct(&direct(frame), position);
    }

    /// Does what [`SparseIndex::note`] does, for a frame without its payload.
    pub fn note_direct(&mut self, frame: &DirectFrame, position: u64) {
        let header = &frame.header;
        let due = match self.entries.last() {
            None => true,
            Some(last) => position >= u64::from(last.position) + self.interval,
        };
        if due && let Ok(position) = u32::try_from(position) {
            self.entries.push(IndexEntry {
                index: header.index,
                offset: header.base_offset,
                greatest_time_before: self.greatest_time,
                position,
                previous_crc: header.previous_crc,
            });
        }
        self.greatest_time = self.greatest_time.max(frame.greatest_time);
    }

    /// The last entry for which `choose` holds. The entries for which it holds must be a prefix of
    /// all entries.
    pub fn last_where(&self, choose: impl Fn(&IndexEntry) -> bool) -> Option<IndexEntry> {
        let after = self.entries.partition_point(|entry| choose(entry));
        after.checked_sub(1).map(|at| self.entries[at])
    }

    /// Drops the entries at and above `position`.
    pub fn truncate(&mut self, position: u64) {
        let keep = self.entries.partition_point(|entry| u64::from(entry.position) < position);
        self.entries.truncate(keep);
    }

    /// Drops the entries below `position`.
    pub fn drop_below(&mut self, position: u64) {
        self.entries.retain(|entry| u64::from(entry.position) >= position);
    }

    /// Prepends the entries of `prefix`. Entries at or above the first one here are left out.
    pub fn put_before(&mut self, mut prefix: SparseIndex) {
        if let Some(first) = self.entries.first() {
            prefix.truncate(u64::from(first.position));
        }
        prefix.entries.append(&mut self.entries);
        self.entries = prefix.entries;
        self.greatest_time = self.greatest_time.max(prefix.greatest_time);
    }

    /// Encodes the file.
    pub fn encode(&self, name: &IndexName) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.entries.len() * ENTRY_BYTES + 4);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        let count =
            u32::try_from(self.entries.len()).expect("positions are 32 bits, so fewer entries");
        bytes.extend_from_slice(&count.to_le_bytes());
        bytes.extend_from_slice(&name.log.0.to_le_bytes());
        bytes.extend_from_slice(&name.replica.0.to_le_bytes());
        bytes.extend_from_slice(&name.first_index.0.to_le_bytes());
        bytes.extend_from_slice(&name.generation.to_le_bytes());
        for (number, entry) in self.entries.iter().enumerate() {
            let time = match entry.greatest_time_before {
                TimestampMs::NONE if number == 0 => {
                    (-1i64).saturating_sub_unsigned(self.timed_bytes)
                }
                time => time.0,
            };
            let index =
                u32::try_from(entry.index.0 - name.first_index.0).expect("fewer frames than bytes");
            bytes.extend_from_slice(&index.to_le_bytes());
            bytes.extend_from_slice(&entry.offset.0.to_le_bytes());
            bytes.extend_from_slice(&time.to_le_bytes());
            bytes.extend_from_slice(&entry.position.to_le_bytes());
            bytes.extend_from_slice(&entry.previous_crc.to_le_bytes());
        }
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes a file. `interval` applies to later entries.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] without the file's path. The caller rebuilds the index.
    pub fn decode(bytes: &[u8], interval: u64) -> Result<(IndexName, SparseIndex), StorageError> {
        let damaged = |detail: &str| StorageError::corrupt("index", 0, detail);
        if bytes.len() < HEADER_BYTES + 4 || &bytes[..8] != MAGIC {
            return Err(damaged("it is not an index"));
        }
        let (body, crc) = bytes.split_at(bytes.len() - 4);
        if crc32c::crc32c(body).to_le_bytes() != crc {
            return Err(damaged("the checksum doesn't match"));
        }
        let u32_at =
            |at: usize| u32::from_le_bytes(body[at..at + 4].try_into().expect("four bytes"));
        let u64_at =
            |at: usize| u64::from_le_bytes(body[at..at + 8].try_into().expect("eight bytes"));
        if u32_at(8) != VERSION {
            return Err(damaged("the version is not known"));
        }
        if body.len() != HEADER_BYTES + u32_at(12) as usize * ENTRY_BYTES {
            return Err(damaged("the length doesn't match the count of entries"));
        }
        let name = IndexName {
            log: LogId(u64_at(16)),
            replica: ReplicaId(u64_at(24)),
            first_index: LogIndex(u64_at(32)),
            generation: u64_at(40),
        };
        let mut index = SparseIndex::new(interval, TimestampMs::NONE);
        for at in (HEADER_BYTES..body.len()).step_by(ENTRY_BYTES) {
            let of_frame = name.first_index.0.checked_add(u64::from(u32_at(at)));
            index.entries.push(IndexEntry {
                index: LogIndex(of_frame.ok_or_else(|| damaged("an index is greater than any"))?),
                offset: Offset(u64_at(at + 4)),
                greatest_time_before: TimestampMs(u64_at(at + 12) as i64),
                position: u32_at(at + 20),
                previous_crc: u32_at(at + 24),
            });
        }
        if let Some(first) =
            index.entries.first_mut().filter(|first| first.greatest_time_before.0 < -1)
        {
            index.timed_bytes = first.greatest_time_before.0.abs_diff(-1);
            first.greatest_time_before = TimestampMs::NONE;
        }
        index.greatest_time =
            index.last().map_or(TimestampMs::NONE, |entry| entry.greatest_time_before);
        let rising = |two: &[IndexEntry]| {
            two[0].index < two[1].index
                && two[0].position < two[1].position
                && two[0].offset <= two[1].offset
                && two[0].greatest_time_before <= two[1].greatest_time_before
        };
        if !index.entries.windows(2).all(rising) {
            return Err(damaged("the entries don't rise"));
        }
        Ok((name, index))
    }
}

/// The frame's header and the greatest timestamp in its batch's header, without the payload. A
/// marker counts as time 0: no search returns it, and it may be much newer than the records.
pub(crate) fn direct(frame: &Frame) -> DirectFrame {
    let batch = (frame.kind == FrameKind::Records)
        .then(|| BatchHeader::decode(&frame.payload).ok())
        .flatten();
    let time = |batch: BatchHeader| {
        if batch.is_control() { Some(TimestampMs(0)) } else { batch.greatest_timestamp() }
    };
    let greatest_time = batch.and_then(time).unwrap_or(TimestampMs::NONE);
    DirectFrame { header: frame.header(), greatest_time }
}

#[cfg(test)]
#[path = "index_tests.rs"]
mod tests;
