//! The bytes of an object.
//!
//! ```text
//! position  size  field
//!        0     8  magic, "DLOGOBJ\0"
//!        8     4  version, u32 LE, 1
//!       12     4  length of the summary, u32 LE
//!       16     4  CRC32C of the summary, u32 LE
//!       20        the summary, protobuf: origin, blocks, aborted transactions
//!                 the frames, byte for byte as in a segment
//! ```
//!
//! The summary comes first, so that a reader needs no request to learn where it is.

use crate::object::{Object, ObjectName};
use bytes::Bytes;
use dlog_core::limits::MIB;
use dlog_core::tier::{Point, PointProto};
use dlog_core::transaction::{self, Abort};
use dlog_core::{
    BatchHeader, ClusterId, Frame, FrameKind, LogId, Offset, TimestampMs, TopicId, batch,
};
use dlog_storage::log::reader::greatest_in;
use prost::Message as _;
use std::ops::Range;

const MAGIC_AND_VERSION: &[u8; 12] = b"DLOGOBJ\0\x01\0\0\0";
/// A block ends before the frame that would make it larger. One block answers a usual read.
const BLOCK_BYTES: u64 = MIB as u64;
/// Enough for an object that has nothing but the smallest aborted transactions.
const SUMMARY_BYTES_MAX: u64 = 16 * MIB as u64;

/// Why bytes are not the object that their name promises.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ObjectError(String);

fn wrong(reason: impl ToString) -> ObjectError {
    ObjectError(reason.to_string())
}

fn ensure(holds: bool, reason: &str) -> Result<(), ObjectError> {
    if holds { Ok(()) } else { Err(wrong(reason)) }
}

/// Whose frames an object has. With it they can be recovered without the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub cluster: ClusterId,
    pub log: LogId,
    pub topic: TopicId,
    pub topic_name: String,
    pub partition: u32,
    /// The topic's number of partitions at the time of the upload.
    pub partitions: u32,
}

impl Origin {
    /// Whether both name one partition. Ids alone don't tell: a cluster that is started from
    /// snapshots gives the ids of its lost topics to new ones.
    pub fn is_same_partition(&self, other: &Origin) -> bool {
        *self == Origin { partitions: self.partitions, ..other.clone() }
    }
}

/// A run of frames that is fetched and checked as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// Its place in the object.
    pub bytes: Range<u64>,
    pub before: Point,
    pub last: Point,
    /// No record has a greater timestamp.
    pub greatest_time: TimestampMs,
}

impl Block {
    /// Decodes the block's bytes. The payloads share them.
    ///
    /// # Errors
    /// If a checksum is wrong, or the frames aren't those between the block's two points.
    pub fn frames(&self, log: LogId, bytes: &Bytes) -> Result<Vec<Frame>, ObjectError> {
        let mut frames = Vec::new();
        let mut at = self.before;
        let mut rest = bytes.clone();
        while !rest.is_empty() {
            let frame = Frame::decode(log, &rest).map_err(wrong)?;
            ensure(
                frame.index == at.index.next() && Point::before(&frame) == at,
                "a frame is out of its place",
            )?;
            let is_intact =
                || batch::is_intact(&frame.payload, frame.base_offset, frame.record_count);
            ensure(
                frame.kind != FrameKind::Records || is_intact(),
                "a batch doesn't match its checksum",
            )?;
            (at, rest) = (Point::after(&frame), rest.slice(frame.encoded_bytes()..));
            frames.push(frame);
        }
        ensure(at == self.last, "a block ends with another frame")?;
        Ok(frames)
    }
}

/// All that an object has besides its frames.
///
/// Invariant: there is a block, and the blocks follow each other in the object and in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    pub origin: Origin,
    /// Every aborted transaction that overlaps the frames, by first offset. Its marker may be in a
    /// later object.
    pub aborts: Vec<Abort>,
    pub blocks: Vec<Block>,
}

impl Summary {
    /// The bytes before the summary.
    pub const PREFIX_BYTES: u64 = 20;
    /// The first request for a summary. It has all of it, unless there are many aborts.
    pub const USUAL_BYTES: u64 = 4096;

    /// The position after the summary, given the first bytes of an object.
    ///
    /// # Errors
    /// If they aren't those of an object.
    pub fn end(prefix: &[u8]) -> Result<u64, ObjectError> {
        ensure(prefix.len() as u64 >= Summary::PREFIX_BYTES, "it is too short")?;
        ensure(
            prefix.starts_with(MAGIC_AND_VERSION),
            "it is no object of dlog, or one of a newer version",
        )?;
        let length = u64::from(u32_at(prefix, 12));
        ensure(length <= SUMMARY_BYTES_MAX, "its summary is too long")?;
        Ok(Summary::PREFIX_BYTES + length)
    }

    /// Decodes the summary from the first bytes of an object.
    ///
    /// # Errors
    /// If it is damaged, or doesn't fit the object's name and size.
    pub fn decode(bytes: &[u8], object: &Object) -> Result<Summary, ObjectError> {
        let end = Summary::end(bytes)?;
        let body = bytes
            .get(Summary::PREFIX_BYTES as usize..end as usize)
            .ok_or(wrong("it is too short"))?;
        ensure(
            crc32c::crc32c(body) == u32_at(bytes, 16),
            "its summary doesn't match its checksum",
        )?;
        let proto = SummaryProto::decode(body).map_err(wrong)?;
        let mut position = end;
        let mut before = PointProto::checked(proto.before).map_err(wrong)?;
        ensure(before == object.name.before, "it doesn't begin where its name says")?;
        let mut blocks = Vec::new();
        for block in proto.blocks {
            let last = PointProto::checked(block.last).map_err(wrong)?;
            let next = position + u64::from(block.bytes);
            ensure(before != last && before.leads_to(last), "its blocks are not in order")?;
            blocks.push(Block {
                bytes: position..next,
                before,
                last,
                greatest_time: TimestampMs(block.greatest_time),
            });
            (position, before) = (next, last);
        }
        ensure(
            before == object.name.last && !blocks.is_empty(),
            "it doesn't end where its name says",
        )?;
        ensure(position == object.bytes, "it doesn't have the size that it was written with")?;
        let origin = Origin {
            cluster: ClusterId(proto.cluster.try_into().map_err(|_| wrong("it names no cluster"))?),
            log: LogId(proto.log),
            topic: TopicId(proto.topic),
            topic_name: proto.topic_name,
            partition: proto.partition,
            partitions: proto.partitions,
        };
        Ok(Summary { origin, aborts: decode_aborts(&proto.aborts)?, blocks })
    }

    /// The number of the first block that ends after an offset.
    pub fn block_at(&self, offset: Offset) -> usize {
        self.blocks.partition_point(|block| block.last.next_offset <= offset)
    }
}

/// Decodes and checks a whole object.
///
/// # Errors
/// As [`Summary::decode`] and [`Block::frames`].
pub fn read_whole(bytes: &Bytes, object: &Object) -> Result<(Summary, Vec<Frame>), ObjectError> {
    let summary = Summary::decode(bytes, &Object { bytes: bytes.len() as u64, ..*object })?;
    let mut frames = Vec::new();
    for block in &summary.blocks {
        let place = block.bytes.start as usize..block.bytes.end as usize;
        frames.extend(block.frames(summary.origin.log, &bytes.slice(place))?);
    }
    Ok((summary, frames))
}

/// Makes an object of at least one frame.
pub fn encode(
    origin: &Origin,
    frames: &[Frame],
    aborts: Vec<Abort>,
    (arrival, nonce): (TimestampMs, u64),
) -> (ObjectName, Bytes) {
    let before = Point::before(&frames[0]);
    let last = Point::after(&frames[frames.len() - 1]);
    let blocks = blocks_of(frames);
    let greatest_time =
        TimestampMs(blocks.iter().map(|block| block.greatest_time).fold(0, Ord::max));
    let summary = SummaryProto {
        cluster: origin.cluster.0.to_vec(),
        log: origin.log.0,
        topic: origin.topic.0,
        topic_name: origin.topic_name.clone(),
        partition: origin.partition,
        partitions: origin.partitions,
        before: Some(before.into()),
        blocks,
        aborts: encode_aborts(aborts),
    }
    .encode_to_vec();
    let frame_bytes: usize = frames.iter().map(Frame::encoded_bytes).sum();
    let mut bytes =
        Vec::with_capacity(Summary::PREFIX_BYTES as usize + summary.len() + frame_bytes);
    bytes.extend(MAGIC_AND_VERSION);
    bytes.extend((summary.len() as u32).to_le_bytes());
    bytes.extend(crc32c::crc32c(&summary).to_le_bytes());
    bytes.extend(summary);
    frames.iter().for_each(|frame| frame.encode_into(&mut bytes));
    (ObjectName { last, before, greatest_time, arrival, nonce }, bytes.into())
}

fn blocks_of(frames: &[Frame]) -> Vec<BlockProto> {
    let mut blocks: Vec<BlockProto> = Vec::new();
    for frame in frames {
        let bytes = frame.encoded_bytes() as u32;
        if blocks.last().is_none_or(|block| u64::from(block.bytes + bytes) > BLOCK_BYTES) {
            blocks.push(BlockProto { bytes: 0, last: None, greatest_time: TimestampMs::NONE.0 });
        }
        let block = blocks.last_mut().expect("just pushed");
        (block.bytes, block.last) = (block.bytes + bytes, Some(Point::after(frame).into()));
        if frame.kind == FrameKind::Records
            && let Ok(header) = BatchHeader::decode(&frame.payload)
            && let Some(time) =
                greatest_in(&header, &frame.payload, &(Offset::ZERO..Offset::MAX), true)
        {
            block.greatest_time = block.greatest_time.max(time.0);
        }
    }
    blocks
}

/// As a list of aborts in the log, or empty.
fn encode_aborts(mut aborts: Vec<Abort>) -> Bytes {
    aborts.sort_unstable_by_key(|abort| abort.marker);
    transaction::Entry::Aborts(aborts).encode()
}

fn decode_aborts(bytes: &[u8]) -> Result<Vec<Abort>, ObjectError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let transaction::Entry::Aborts(mut aborts) =
        transaction::Entry::decode(bytes).map_err(wrong)?
    else {
        return Err(wrong("it has no list of aborts"));
    };
    aborts.sort_unstable_by_key(|abort| (abort.first, abort.marker));
    Ok(aborts)
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

#[derive(Clone, PartialEq, prost::Message)]
struct SummaryProto {
    #[prost(bytes = "vec", tag = "1")]
    cluster: Vec<u8>,
    #[prost(uint64, tag = "2")]
    log: u64,
    #[prost(uint64, tag = "3")]
    topic: u64,
    #[prost(string, tag = "4")]
    topic_name: String,
    #[prost(uint32, tag = "5")]
    partition: u32,
    #[prost(uint32, tag = "6")]
    partitions: u32,
    #[prost(message, optional, tag = "7")]
    before: Option<PointProto>,
    #[prost(message, repeated, tag = "8")]
    blocks: Vec<BlockProto>,
    #[prost(bytes = "bytes", tag = "9")]
    aborts: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BlockProto {
    #[prost(uint32, tag = "1")]
    bytes: u32,
    #[prost(message, optional, tag = "2")]
    last: Option<PointProto>,
    #[prost(int64, tag = "3")]
    greatest_time: i64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Frames, origin};
    use dlog_core::ProducerId;

    fn encoded(frames: &[Frame], aborts: &[Abort]) -> (Object, Bytes) {
        let (name, bytes) = encode(&origin(), frames, aborts.to_vec(), (TimestampMs(9), 1));
        (Object { name, bytes: bytes.len() as u64, modified: TimestampMs(0) }, bytes)
    }

    fn small() -> (Object, Bytes) {
        let mut log = Frames::default();
        let abort = Abort { producer: ProducerId(4), first: Offset(0), marker: Offset(8) };
        encoded(&[log.no_op(), log.record(77, 3)], &[abort])
    }

    #[test]
    fn golden_bytes() {
        let (object, bytes) = small();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(format!("{}\n{hex}\n", object.name), include_str!("golden.txt"));
    }

    #[test]
    fn frames_and_aborts_come_back_in_blocks() {
        let mut log = Frames::default();
        let frames: Vec<Frame> = [5, 9, 7, 3, 1].map(|time| log.record(time, 400_000)).into();
        let abort = |first, marker| Abort {
            producer: ProducerId(1),
            first: Offset(first),
            marker: Offset(marker),
        };
        let aborts = [abort(0, 40), abort(2, 3)];
        let (object, bytes) = encoded(&frames, &aborts);
        let (summary, found) = read_whole(&bytes, &object).expect("intact");
        assert_eq!((&summary.origin, &summary.aborts[..], found), (&origin(), &aborts[..], frames));
        assert_eq!(
            Vec::from_iter(summary.blocks.iter().map(|block| block.greatest_time.0)),
            [9, 7, 1]
        );
        assert_eq!((object.name.greatest_time, summary.block_at(Offset(2))), (TimestampMs(9), 1));
    }

    #[test]
    fn every_changed_missing_or_added_byte_is_noticed() {
        let (object, bytes) = small();
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 1;
            assert!(read_whole(&changed.into(), &object).is_err(), "byte {at}");
            assert!(read_whole(&bytes.slice(..at), &object).is_err(), "{at} bytes");
        }
        assert!(read_whole(&[&bytes[..], &[0]].concat().into(), &object).is_err());
        let renamed = ObjectName { last: Point { crc: 1, ..object.name.last }, ..object.name };
        assert!(read_whole(&bytes, &Object { name: renamed, ..object }).is_err());
    }
}
