//! The payloads of [`FrameKind::Compaction`]: protobuf, on disk and on the wire. Decoding never
//! panics, and allocates at most twice the payload's size.

use super::{Outcome, Pass};
use crate::batch::BatchHeader;
use crate::frame::EntryError;
use crate::limits::{BATCH_BYTES_MAX, COMPACTION_CHUNKS_MAX, COMPACTION_SPANS_MAX};
use crate::{Codec, Frame, FrameKind, LogIndex, Offset, TimestampMs, batch};
use bytes::{Buf, BufMut, Bytes};
use prost::Message as _;

/// The only encoding of [`Entry::Roll`].
const ROLL: [u8; 2] = [0x0a, 0];
/// The encoded size of a [`ChunkRef`].
const CHUNK_REF_BYTES: usize = 32;
/// The encoded size of a [`Span`].
const SPAN_BYTES: usize = 25;
const _: () = assert!(
    COMPACTION_CHUNKS_MAX * CHUNK_REF_BYTES + COMPACTION_SPANS_MAX * SPAN_BYTES <= BATCH_BYTES_MAX
);

/// One entry of compaction. It takes no offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Begins a new segment on every replica, so that a pass can replace the one before.
    Roll,
    Chunk(Chunk),
    Finish(Finish),
}

/// The surviving batches of a range of offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    pub pass: Pass,
    /// The start of the range: the end of the chunk before.
    pub from: Offset,
    /// The offset after the last record.
    pub end: Offset,
    pub records: u32,
    pub greatest_time: TimestampMs,
    is_compressed: bool,
    batches: Bytes,
}

/// The end of a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finish {
    pub pass: Pass,
    pub outcome: Outcome,
    /// The leader's wall clock, or [`TIME_UNTRUSTED`].
    pub at: TimestampMs,
    /// The chunks in the order of offsets.
    pub directory: Vec<ChunkRef>,
    /// In the order of offsets.
    pub spans: Vec<Span>,
}

/// Stands for a time at which the leader couldn't trust its clock. Nothing is old by it.
pub const TIME_UNTRUSTED: TimestampMs = TimestampMs(i64::MAX);

/// A chunk in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkRef {
    pub index: LogIndex,
    /// The offset after its last record.
    pub end: Offset,
    pub greatest_time: TimestampMs,
    /// The size of its payload.
    pub bytes: u32,
    pub records: u32,
}

/// The part of the clean records that was one segment, or several neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub end: Offset,
    /// When its last record arrived. Retention counts from then.
    pub arrived: TimestampMs,
    /// When a pass first covered it, or [`TIME_UNTRUSTED`]. Its tombstones age from then.
    pub compacted: TimestampMs,
    /// Whether it may have tombstones that a later pass can remove.
    pub has_tombstones: bool,
}

fn require(holds: bool, broken: &'static str) -> Result<(), EntryError> {
    if holds { Ok(()) } else { Err(EntryError::Invalid(broken)) }
}

fn encoding(error: impl std::fmt::Display) -> EntryError {
    EntryError::Encoding(error.to_string())
}

/// Whether a frame must be the first one of its segment.
pub fn is_roll(frame: &Frame) -> bool {
    frame.kind == FrameKind::Compaction && frame.payload == ROLL[..]
}

/// Whether a payload is a chunk, without decoding it. Chunks need space like records.
pub fn is_chunk(payload: &[u8]) -> bool {
    payload.first() == Some(&0x12)
}

impl Entry {
    /// The pass that the entry belongs to.
    pub fn pass(&self) -> Option<Pass> {
        match self {
            Entry::Roll => None,
            Entry::Chunk(chunk) => Some(chunk.pass),
            Entry::Finish(finish) => Some(finish.pass),
        }
    }

    /// The frame's payload.
    pub fn encode(&self) -> Bytes {
        let kind = match self {
            Entry::Roll => KindProto::Roll(()),
            Entry::Chunk(chunk) => KindProto::Chunk(chunk.to_proto()),
            Entry::Finish(finish) => KindProto::Finish(finish.to_proto()),
        };
        Bytes::from(EntryProto { kind: Some(kind) }.encode_to_vec())
    }

    /// Decodes a payload. The batches of a chunk are neither copied nor checked.
    ///
    /// # Errors
    /// [`EntryError`] says what is wrong.
    pub fn decode(payload: &Bytes) -> Result<Entry, EntryError> {
        match EntryProto::decode(payload.clone()).map_err(encoding)?.kind {
            Some(KindProto::Roll(())) if *payload == ROLL[..] => Ok(Entry::Roll),
            Some(KindProto::Chunk(chunk)) if is_chunk(payload) => {
                Chunk::from_proto(chunk).map(Entry::Chunk)
            }
            Some(KindProto::Finish(finish)) => Finish::from_proto(finish).map(Entry::Finish),
            _ => Err(EntryError::Invalid("the kind of the compaction entry is not known")),
        }
    }

    /// Checks that the entry can stand at `index`, in a log that ends at `log_end` there.
    ///
    /// # Errors
    /// If it refers to later records or entries.
    pub fn check_place(&self, index: LogIndex, log_end: Offset) -> Result<(), EntryError> {
        let Some(pass) = self.pass() else { return Ok(()) };
        require(
            pass.to <= log_end && pass.keep_from <= index,
            "the pass covers more than the log has",
        )?;
        let Entry::Finish(finish) = self else { return Ok(()) };
        require(
            finish.directory.iter().all(|chunk| chunk.index < index),
            "a chunk follows the end of its pass",
        )
    }
}

impl Chunk {
    /// A chunk of stored batches in the order of offsets. Together they may have at most
    /// [`BATCH_BYTES_MAX`] bytes.
    ///
    /// # Panics
    /// If there is no batch.
    pub fn new(pass: Pass, from: Offset, batches: &[(BatchHeader, Bytes)]) -> Chunk {
        let (last, _) = batches.last().expect("a chunk has a batch");
        let times = batches.iter().map(|(header, bytes)| batch::greatest_timestamp(header, bytes));
        let plain = batches.iter().map(|(_, bytes)| &bytes[..]).collect::<Vec<_>>().concat();
        let mut packed = Vec::new();
        let is_compressed =
            Codec::Zstd.compress(&plain, &mut packed).is_ok() && packed.len() < plain.len();
        Chunk {
            pass,
            from,
            end: last.next_offset(),
            records: batches.iter().map(|(header, _)| header.record_count).sum(),
            greatest_time: times.fold(TimestampMs::NONE, Ord::max),
            is_compressed,
            batches: Bytes::from(if is_compressed { packed } else { plain }),
        }
    }

    /// The chunk's batches. Their checksums aren't checked, since the frame's covers them.
    ///
    /// # Errors
    /// If they are not what the other fields say.
    pub fn batches(&self) -> Result<Vec<(BatchHeader, Bytes)>, EntryError> {
        let mut rest = if self.is_compressed {
            Bytes::from(Codec::Zstd.decompress(&self.batches, BATCH_BYTES_MAX).map_err(encoding)?)
        } else {
            self.batches.clone()
        };
        let mut batches = Vec::new();
        let mut end = Offset::ZERO;
        let mut records = 0u64;
        while !rest.is_empty() {
            let header = BatchHeader::decode(&rest).map_err(encoding)?;
            require(header.total_bytes() <= rest.len(), "the chunk ends inside a batch")?;
            require(
                end <= header.base_offset && header.base_offset < self.end,
                "the batches are not in order",
            )?;
            require(header.record_count == header.last_offset_delta + 1, "a batch has gaps")?;
            (end, records) = (header.next_offset(), records + u64::from(header.record_count));
            batches.push((header, rest.split_to(header.total_bytes())));
        }
        require(
            end == self.end && records == u64::from(self.records),
            "the chunk has other records than it says",
        )?;
        Ok(batches)
    }

    /// The directory's entry for this chunk, given the index and the payload size of its frame.
    pub fn reference(&self, index: LogIndex, bytes: usize) -> ChunkRef {
        ChunkRef {
            index,
            end: self.end,
            greatest_time: self.greatest_time,
            bytes: bytes as u32,
            records: self.records,
        }
    }

    fn to_proto(&self) -> ChunkProto {
        ChunkProto {
            pass: Some(self.pass.into()),
            from: self.from.0,
            end: self.end.0,
            records: self.records,
            greatest_time: self.greatest_time.0,
            is_compressed: self.is_compressed,
            batches: self.batches.clone(),
        }
    }

    fn from_proto(proto: ChunkProto) -> Result<Chunk, EntryError> {
        let ChunkProto { pass, from, end, records, greatest_time, is_compressed, batches } = proto;
        let pass = PassProto::checked(pass)?;
        let from = Offset(from);
        let end = Offset(end);
        require(
            from < end && end <= pass.to && records > 0,
            "the chunk's range is empty or outside its pass",
        )?;
        Ok(Chunk {
            pass,
            from,
            end,
            records,
            greatest_time: TimestampMs(greatest_time),
            is_compressed,
            batches,
        })
    }
}

impl Finish {
    fn to_proto(&self) -> FinishProto {
        let mut directory = Vec::new();
        let mut spans = Vec::new();
        for chunk in &self.directory {
            directory.put_u64_le(chunk.index.0);
            directory.put_u64_le(chunk.end.0);
            directory.put_i64_le(chunk.greatest_time.0);
            directory.put_u32_le(chunk.bytes);
            directory.put_u32_le(chunk.records);
        }
        for span in &self.spans {
            spans.put_u64_le(span.end.0);
            spans.put_i64_le(span.arrived.0);
            spans.put_i64_le(span.compacted.0);
            spans.put_u8(u8::from(span.has_tombstones));
        }
        let pass = Some(self.pass.into());
        let outcome = Some(self.outcome.into());
        FinishProto {
            pass,
            outcome,
            at: self.at.0,
            directory: directory.into(),
            spans: spans.into(),
        }
    }

    fn from_proto(proto: FinishProto) -> Result<Finish, EntryError> {
        let pass = PassProto::checked(proto.pass)?;
        let outcome = OutcomeProto::checked(proto.outcome, &pass)?;
        let directory =
            table(&proto.directory, CHUNK_REF_BYTES, COMPACTION_CHUNKS_MAX, |row| ChunkRef {
                index: LogIndex(row.get_u64_le()),
                end: Offset(row.get_u64_le()),
                greatest_time: TimestampMs(row.get_i64_le()),
                bytes: row.get_u32_le(),
                records: row.get_u32_le(),
            })?;
        let spans = table(&proto.spans, SPAN_BYTES, COMPACTION_SPANS_MAX, |row| Span {
            end: Offset(row.get_u64_le()),
            arrived: TimestampMs(row.get_i64_le()),
            compacted: TimestampMs(row.get_i64_le()),
            has_tombstones: row.get_u8() != 0,
        })?;
        require(
            rise(directory.iter().map(|chunk| chunk.end), pass.to),
            "the chunks are not in order",
        )?;
        require(rise(spans.iter().map(|span| span.end), pass.to), "the spans are not in order")?;
        let is_kept = |chunk: &ChunkRef| chunk.index >= pass.keep_from && chunk.records > 0;
        require(directory.iter().all(is_kept), "a chunk is empty, or older than its pass")?;
        let records: u64 = directory.iter().map(|chunk| u64::from(chunk.records)).sum();
        require(records == outcome.records, "the chunks have other records than the pass says")?;
        Ok(Finish { pass, outcome, at: TimestampMs(proto.at), directory, spans })
    }
}

/// Decodes at most `rows_max` rows of a fixed size.
fn table<T>(
    bytes: &[u8],
    size: usize,
    rows_max: usize,
    row: impl Fn(&mut &[u8]) -> T,
) -> Result<Vec<T>, EntryError> {
    require(
        bytes.len().is_multiple_of(size) && bytes.len() / size <= rows_max,
        "a table has a wrong size",
    )?;
    Ok(bytes.chunks_exact(size).map(|mut bytes| row(&mut bytes)).collect())
}

/// Whether offsets rise strictly, from above 0 to at most `to`.
fn rise(mut ends: impl Iterator<Item = Offset>, to: Offset) -> bool {
    ends.try_fold(Offset::ZERO, |before, end| (before < end && end <= to).then_some(end)).is_some()
}

#[derive(Clone, PartialEq, prost::Message)]
struct EntryProto {
    #[prost(oneof = "KindProto", tags = "1, 2, 3")]
    kind: Option<KindProto>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum KindProto {
    #[prost(message, tag = "1")]
    Roll(()),
    #[prost(message, tag = "2")]
    Chunk(ChunkProto),
    #[prost(message, tag = "3")]
    Finish(FinishProto),
}

#[derive(Clone, PartialEq, prost::Message)]
struct ChunkProto {
    #[prost(message, optional, tag = "1")]
    pass: Option<PassProto>,
    #[prost(uint64, tag = "2")]
    from: u64,
    #[prost(uint64, tag = "3")]
    end: u64,
    #[prost(uint32, tag = "4")]
    records: u32,
    #[prost(sint64, tag = "5")]
    greatest_time: i64,
    #[prost(bool, tag = "6")]
    is_compressed: bool,
    #[prost(bytes = "bytes", tag = "7")]
    batches: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct FinishProto {
    #[prost(message, optional, tag = "1")]
    pass: Option<PassProto>,
    #[prost(message, optional, tag = "2")]
    outcome: Option<OutcomeProto>,
    #[prost(sint64, tag = "3")]
    at: i64,
    #[prost(bytes = "bytes", tag = "4")]
    directory: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    spans: Bytes,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct PassProto {
    #[prost(uint64, tag = "1")]
    to: u64,
    #[prost(uint64, tag = "2")]
    keep_from: u64,
    #[prost(uint64, tag = "3")]
    tombstone_limit: u64,
}

impl From<Pass> for PassProto {
    fn from(pass: Pass) -> PassProto {
        PassProto {
            to: pass.to.0,
            keep_from: pass.keep_from.0,
            tombstone_limit: pass.tombstone_limit.0,
        }
    }
}

impl PassProto {
    pub(super) fn checked(proto: Option<PassProto>) -> Result<Pass, EntryError> {
        let PassProto { to, keep_from, tombstone_limit } = proto.unwrap_or_default();
        let is_in_range =
            (1..=Offset::MAX.0).contains(&to) && (1..LogIndex::MAX.0).contains(&keep_from);
        require(is_in_range && tombstone_limit <= to, "the pass is missing or out of range")?;
        Ok(Pass {
            to: Offset(to),
            keep_from: LogIndex(keep_from),
            tombstone_limit: Offset(tombstone_limit),
        })
    }
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct OutcomeProto {
    #[prost(uint64, tag = "1")]
    from: u64,
    #[prost(uint64, tag = "2")]
    tombstones_below: u64,
    #[prost(uint64, tag = "3")]
    records: u64,
    #[prost(uint64, tag = "4")]
    keyless: u64,
    #[prost(uint64, tag = "5")]
    unreadable: u64,
}

impl From<Outcome> for OutcomeProto {
    fn from(
        Outcome { from, tombstones_below, records, keyless, unreadable }: Outcome,
    ) -> OutcomeProto {
        OutcomeProto {
            from: from.0,
            tombstones_below: tombstones_below.0,
            records,
            keyless,
            unreadable,
        }
    }
}

impl OutcomeProto {
    pub(super) fn checked(proto: Option<OutcomeProto>, pass: &Pass) -> Result<Outcome, EntryError> {
        let OutcomeProto { from, tombstones_below, records, keyless, unreadable } =
            proto.unwrap_or_default();
        require(
            from <= Offset::MAX.0 && tombstones_below.max(records) <= pass.to.0,
            "the outcome is out of range",
        )?;
        Ok(Outcome {
            from: Offset(from),
            tombstones_below: Offset(tombstones_below),
            records,
            keyless,
            unreadable,
        })
    }
}
