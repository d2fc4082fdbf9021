//! Builds a group from writes for one vectored write. Finds a group in a file by either of its two
//! copies of header and table.

use super::format::{
    self, GROUP_ALIGN, GROUP_HEADER_BYTES, GroupHeader, GroupKind, group_bytes, header_crc,
};
use bytes::Bytes;
use dlog_core::frame::FrameHeader;
use dlog_core::write::{DirectFrame, ReplicaWrite, WriteOp};
use dlog_core::{ClusterId, Frame, FrameKind, LogId, LogIndex, ReplicaId, ShardId};
use smallvec::SmallVec;

/// Bytes of the smallest record batch: its header. Its CRC is at byte 17 and covers everything from
/// byte 21 on.
const BATCH_HEADER_BYTES: usize = 61;
const BATCH_CRC_AT: usize = 17;
const BATCH_CRC_FROM: usize = 21;

static ZEROS: [u8; GROUP_ALIGN as usize] = [0; GROUP_ALIGN as usize];

/// The shard and the file that a group belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupContext {
    /// Seeds the checksums.
    pub cluster: ClusterId,
    pub shard: ShardId,
    /// Generation of the file.
    pub generation: u64,
}

/// The place of a group in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupPlace {
    /// Position in the file.
    pub position: u64,
    /// The group's number.
    pub number: u64,
    /// CRC of the previous group.
    pub previous_crc: u32,
}

/// Builds groups. It reuses its buffer, so most groups need no allocation.
#[derive(Default)]
pub struct GroupBuilder {
    /// Header and table.
    head: Vec<u8>,
    payload_bytes: u64,
}

impl GroupBuilder {
    /// Starts a new, empty group.
    pub fn clear(&mut self) {
        self.head.clear();
        self.head.resize(GROUP_HEADER_BYTES, 0);
        self.payload_bytes = 0;
    }

    /// Adds one write. `commit` is the commit index in its record.
    pub fn push(&mut self, write: &ReplicaWrite, commit: LogIndex) {
        format::encode_write(&mut self.head, write, commit);
        for frame in frames(std::slice::from_ref(write)) {
            self.payload_bytes += frame.payload.len() as u64;
        }
    }

    /// Bytes of the whole group.
    pub fn bytes(&self) -> u64 {
        group_bytes((self.head.len() - GROUP_HEADER_BYTES) as u64, self.payload_bytes)
    }

    /// Encodes the header and returns the group's CRC.
    pub fn finish(&mut self, context: GroupContext, place: GroupPlace, kind: GroupKind) -> u32 {
        let header = GroupHeader {
            shard: context.shard,
            generation: context.generation,
            number: place.number,
            position: place.position,
            bytes: self.bytes(),
            table_bytes: (self.head.len() - GROUP_HEADER_BYTES) as u32,
            payload_bytes: self.payload_bytes as u32,
            previous_crc: place.previous_crc,
            kind,
        };
        let (space, table) = self.head.split_at_mut(GROUP_HEADER_BYTES);
        let bytes = header.encode(context.cluster, table);
        space.copy_from_slice(&bytes);
        GroupHeader::stored_crc(&bytes)
    }

    /// The parts of the group in the order of the file. Payloads aren't copied.
    pub fn parts<'a>(&'a self, writes: &'a [ReplicaWrite]) -> SmallVec<&'a [u8], 8> {
        let (header, table) = self.head.split_at(GROUP_HEADER_BYTES);
        let mut parts = SmallVec::<&[u8], 8>::with_capacity(writes.len() + 4);
        parts.push(&self.head);
        parts.extend(
            frames(writes).map(|frame| &frame.payload[..]).filter(|payload| !payload.is_empty()),
        );
        let used = 2 * self.head.len() as u64 + self.payload_bytes;
        let gap = (self.bytes() - used) as usize;
        parts.extend([&ZEROS[..gap], table, header].into_iter().filter(|part| !part.is_empty()));
        parts
    }
}

/// All frames of some writes, in order.
pub fn frames(writes: &[ReplicaWrite]) -> impl Iterator<Item = &Frame> {
    writes.iter().flat_map(|write| &write.ops).flat_map(|op| match op {
        WriteOp::Append(frames) => frames.as_slice(),
        _ => &[],
    })
}

/// The indexes of all frames of some writes, in order, including those of direct writes.
pub fn frame_indexes(writes: &[ReplicaWrite]) -> impl Iterator<Item = LogIndex> {
    writes.iter().flat_map(|write| &write.ops).flat_map(|op| {
        let (own, direct): (&[Frame], &[DirectFrame]) = match op {
            WriteOp::Append(frames) => (frames, &[]),
            WriteOp::Direct { frames, .. } => (&[], frames),
            _ => (&[], &[]),
        };
        own.iter().map(|frame| frame.index).chain(direct.iter().map(|frame| frame.header.index))
    })
}

/// An intact copy of a group's header and table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCopy {
    pub header: GroupHeader,
    /// The group's CRC.
    pub crc: u32,
    /// Position of this copy's table.
    table_at: usize,
}

/// A frame whose payload doesn't match its checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PayloadDamage {
    /// The replica that the frame belongs to.
    pub replica: ReplicaId,
    pub log: LogId,
    pub index: LogIndex,
}

impl GroupCopy {
    /// The copy at the beginning of the group at `at`, if it is intact.
    pub fn at_head(context: GroupContext, file: &[u8], at: u64) -> Option<GroupCopy> {
        let bytes = header_bytes(file, at as usize)?;
        let header = GroupHeader::decode(bytes)?;
        let good = header.position == at;
        good.then(|| {
            GroupCopy::check(context, file, header, bytes, at as usize + GROUP_HEADER_BYTES)
        })
        .flatten()
    }

    /// The copy at the end of the group that ends at `end`, if it is intact.
    pub fn at_tail(context: GroupContext, file: &[u8], end: u64) -> Option<GroupCopy> {
        let at = (end as usize).checked_sub(GROUP_HEADER_BYTES)?;
        let bytes = header_bytes(file, at)?;
        let header = GroupHeader::decode(bytes)?;
        let good = header.position.checked_add(header.bytes) == Some(end);
        let table_at = at.checked_sub(header.table_bytes as usize)?;
        good.then(|| GroupCopy::check(context, file, header, bytes, table_at)).flatten()
    }

    /// The version of the group at `at`, if an intact group head of another version is there. The
    /// generation isn't checked: groups from an earlier use of the file are older than any group
    /// that a start looks for.
    pub fn other_version_at(context: GroupContext, file: &[u8], at: u64) -> Option<u16> {
        let bytes = header_bytes(file, at as usize)?;
        let (version, table_bytes) = GroupHeader::other_version(bytes)?;
        let table_at = at as usize + GROUP_HEADER_BYTES;
        let table = file.get(table_at..table_at.checked_add(table_bytes as usize)?)?;
        (header_crc(context.cluster, bytes, table) == GroupHeader::stored_crc(bytes))
            .then_some(version)
    }

    fn check(
        context: GroupContext,
        file: &[u8],
        header: GroupHeader,
        bytes: &[u8; GROUP_HEADER_BYTES],
        table_at: usize,
    ) -> Option<GroupCopy> {
        let table = file.get(table_at..table_at.checked_add(header.table_bytes as usize)?)?;
        let crc = GroupHeader::stored_crc(bytes);
        let good = header.shard == context.shard
            && header.generation == context.generation
            && header_crc(context.cluster, bytes, table) == crc;
        good.then_some(GroupCopy { header, crc, table_at })
    }

    /// The position after the group.
    pub fn end(&self) -> u64 {
        self.header.position + self.header.bytes
    }

    /// Decodes the writes. Their payloads share the buffer of `file`.
    ///
    /// # Errors
    /// A text if the group extends beyond `file`, or its table contradicts itself.
    pub fn writes(&self, file: &Bytes) -> Result<Vec<ReplicaWrite>, String> {
        let table = &file[self.table_at..self.table_at + self.header.table_bytes as usize];
        let start = self.header.position as usize + GROUP_HEADER_BYTES + table.len();
        let end = start + self.header.payload_bytes as usize;
        if end > file.len() {
            return Err("the group ends behind the file".to_string());
        }
        format::decode_table(table, &file.slice(start..end))
    }
}

/// The first frame whose payload is damaged.
pub fn damaged_payload(writes: &[ReplicaWrite]) -> Option<PayloadDamage> {
    for write in writes {
        let damaged =
            frames(std::slice::from_ref(write)).find(|frame| !frame_is_whole(write.log, frame));
        if let Some(frame) = damaged {
            return Some(PayloadDamage {
                replica: write.replica,
                log: write.log,
                index: frame.index,
            });
        }
    }
    None
}

/// Whether a frame and its batch match their checksums.
pub fn frame_is_whole(log: LogId, frame: &Frame) -> bool {
    let again = Frame::new(
        log,
        frame.kind,
        frame.term,
        frame.index,
        frame.base_offset,
        frame.record_count,
        frame.previous_crc,
        frame.payload.clone(),
    );
    if again.crc != frame.crc {
        return false;
    }
    let payload = &frame.payload;
    frame.kind != FrameKind::Records
        || (is_batch_sized(&frame.header()) && batch_crc(payload) == stored_batch_crc(payload))
}

/// Whether a frame of records is long enough to be covered by its batch's CRC.
pub fn is_batch_sized(frame: &FrameHeader) -> bool {
    frame.kind != FrameKind::Records || frame.payload_bytes as usize >= BATCH_HEADER_BYTES
}

fn batch_crc(payload: &[u8]) -> u32 {
    crc32c::crc32c(&payload[BATCH_CRC_FROM..])
}

/// Kafka's formats are big-endian.
fn stored_batch_crc(payload: &[u8]) -> u32 {
    u32::from_be_bytes(payload[BATCH_CRC_AT..BATCH_CRC_FROM].try_into().expect("four bytes"))
}

fn header_bytes(file: &[u8], at: usize) -> Option<&[u8; GROUP_HEADER_BYTES]> {
    file.get(at..at.checked_add(GROUP_HEADER_BYTES)?)?.first_chunk()
}

#[cfg(test)]
#[path = "group_tests.rs"]
mod tests;
