//! Splits a stored batch into *runs*: one batch for each sequence of records that stay. So batches
//! never have gaps, and the records keep their bytes, offsets and timestamps.

use crate::batch::{
    self, Attributes, BATCH_HEADER_BYTES, BATCH_LENGTH_END, BatchHeader, BatchLimits, TimestampType,
};
use crate::batch_builder::compressed;
use crate::batch_records::{Records, decode_records, decode_records_within, expect_end};
use crate::limits::{BATCH_BYTES_MAX, KIB, MIB};
use crate::record::{RecordSpan, Rules};
use crate::{
    BatchError, Codec, Offset, ProducerSequence, RecordError, SizeClass, TimestampMs, varint,
};
use bytes::Bytes;
use std::ops::Range;

/// The most bytes of a run before compression, unless it is a single record.
pub(crate) const RUN_BYTES_MAX: usize = MIB;
/// A shorter run isn't compressed: that would save little, and cost every reader a decoder.
const COMPRESSED_FROM_BYTES: usize = KIB;

/// A stored batch whose records are located.
#[derive(Debug)]
pub struct SplitBatch {
    header: BatchHeader,
    /// The records, decompressed.
    bytes: Bytes,
    spans: Vec<RecordSpan>,
}

/// What compaction needs to know about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keyed<'a> {
    pub offset: Offset,
    pub key: Option<&'a [u8]>,
    pub has_value: bool,
}

impl SplitBatch {
    /// Locates the records. `None` if they can't be decoded, or if one of several wouldn't fit
    /// into a batch of its own.
    pub fn parse(batch: &Bytes) -> Option<SplitBatch> {
        let (header, bytes, spans) = decode_records(batch).and_then(Records::into_spans).ok()?;
        let split = SplitBatch { header, bytes, spans };
        (split.spans.len() == 1 || split.spans.iter().all(|span| split.source().fits_alone(span)))
            .then_some(split)
    }

    /// Locates the records of any batch that can be decoded, for [`SplitBatch::plain_run`].
    ///
    /// # Errors
    /// If they can't be decoded, or decompress to more than `decompressed_max` bytes.
    pub fn parse_within(batch: &Bytes, decompressed_max: usize) -> Result<SplitBatch, BatchError> {
        let (header, bytes, spans) =
            decode_records_within(batch, decompressed_max).and_then(Records::into_spans)?;
        Ok(SplitBatch { header, bytes, spans })
    }

    /// The bytes that it keeps in memory.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.spans[..])
    }

    /// The first records of a range as one uncompressed batch: as many as fit into `bytes_max`, but
    /// at least one. `None` if the range doesn't begin in this batch.
    pub fn plain_run(
        &self,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Option<(BatchHeader, Bytes)> {
        let first =
            self.spans.binary_search_by_key(&offsets.start, |span| self.offset_of(span)).ok()?;
        let rest = &self.spans[first..];
        let length = run_length(rest, bytes_max.min(RUN_BYTES_MAX), |span| {
            self.offset_of(span) < offsets.end
        });
        let attributes = Attributes { codec: Codec::None, ..self.header.attributes };
        Some(
            Source { header: BatchHeader { attributes, ..self.header }, ..self.source() }
                .assemble(&rest[..length]),
        )
    }

    /// Locates the records of a batch from which Kafka's compaction may have removed some. A record
    /// that is too large for a batch is an error, unless it is to be left out.
    pub(crate) fn with_holes(
        batch: &Bytes,
        class: SizeClass,
        leaves_out_large: bool,
    ) -> Result<SplitBatch, BatchError> {
        let records = decode_records(batch)?;
        let header = *records.header();
        let bytes = records.bytes().clone();
        let mut spans = Vec::new();
        let mut at = 0;
        let mut before = -1;
        for number in 0..header.record_count {
            let wrong = |error| BatchError::Record { number, error };
            let span = RecordSpan::parse(&bytes, &mut at, Rules::Stored).map_err(wrong)?;
            if span.offset_delta <= before || span.offset_delta as u32 > header.last_offset_delta {
                return Err(BatchError::OffsetDelta { number, found: span.offset_delta });
            }
            header
                .base_timestamp
                .0
                .checked_add(span.timestamp_delta)
                .ok_or(wrong(RecordError::Timestamp))?;
            before = span.offset_delta;
            match crate::record::within("content", span.content().len(), class.content_bytes_max())
            {
                Ok(()) => spans.push(span),
                Err(_) if leaves_out_large => {}
                Err(error) => return Err(wrong(error)),
            }
        }
        expect_end(&bytes, at).map(|()| SplitBatch { header, bytes, spans })
    }

    /// The records in order.
    pub fn records(&self) -> impl Iterator<Item = Keyed<'_>> {
        self.spans.iter().map(|span| Keyed {
            offset: self.offset_of(span),
            key: span.key().map(|key| &self.bytes[key]),
            has_value: span.has_value(),
        })
    }

    /// The records for which `stays` holds, as batches in the order of offsets. A batch that
    /// loses nothing should be kept as it is instead.
    pub fn runs(&self, stays: impl Fn(Offset) -> bool) -> Vec<(BatchHeader, Bytes)> {
        let mut runs = Vec::new();
        let mut rest = &self.spans[..];
        while let Some(first) = rest.iter().position(|span| stays(self.offset_of(span))) {
            rest = &rest[first..];
            let (run, after) =
                rest.split_at(run_length(rest, RUN_BYTES_MAX, |span| stays(self.offset_of(span))));
            runs.push(self.source().build(run));
            rest = after;
        }
        runs
    }

    fn offset_of(&self, span: &RecordSpan) -> Offset {
        self.source().offset_of(span)
    }

    fn source(&self) -> Source<'_> {
        Source { header: self.header, bytes: &self.bytes, omits_values: false }
    }
}

/// How many of the first records form a run; at least one.
fn run_length(
    spans: &[RecordSpan],
    bytes_max: usize,
    stays: impl Fn(&RecordSpan) -> bool,
) -> usize {
    let mut bytes = BATCH_HEADER_BYTES;
    let continues = |(number, span): &(i32, &RecordSpan)| {
        bytes += span.content().len() + 2 * varint::VARLONG_BYTES_MAX;
        let is_near = span.timestamp_delta.checked_sub(spans[0].timestamp_delta).is_some();
        let is_next = span.offset_delta - spans[0].offset_delta == *number;
        bytes <= bytes_max && is_near && is_next && stays(span)
    };
    (0..).zip(spans).take_while(continues).count().max(1)
}

/// The stored batch from which runs are built.
pub(crate) struct Source<'a> {
    pub(crate) header: BatchHeader,
    /// The records, decompressed.
    pub(crate) bytes: &'a [u8],
    /// Whether each value is replaced by its length in decimal digits.
    pub(crate) omits_values: bool,
}

impl Source<'_> {
    pub(crate) fn offset_of(&self, span: &RecordSpan) -> Offset {
        self.header.base_offset.plus(span.offset_delta as u64)
    }

    /// At least the bytes of a record's key, value and headers in a run.
    pub(crate) fn content_bytes(&self, span: &RecordSpan) -> usize {
        // A length has at most 10 digits.
        let omitted = if self.omits_values { span.value() } else { None };
        omitted.map_or(span.content().len(), |value| span.content().len() - value.len() + 10)
    }

    /// Whether a record can have a batch of its own. That batch must stay in this one's class, or
    /// an older node or client couldn't read it.
    pub(crate) fn fits_alone(&self, span: &RecordSpan) -> bool {
        let class = SizeClass::of(self.header.total_bytes());
        let bytes = self.content_bytes(span);
        let fits_compressed =
            || self.assemble(std::slice::from_ref(span)).1.len() <= class.batch_bytes_max();
        bytes <= class.content_bytes_max()
            || (bytes <= SizeClass::Large.content_bytes_max() && fits_compressed())
    }

    /// The batch of these consecutive records.
    pub(crate) fn build(&self, run: &[RecordSpan]) -> (BatchHeader, Bytes) {
        let (header, bytes) = self.assemble(run);
        debug_assert_eq!(batch::validate(&bytes, BatchLimits::HARD), Ok(header));
        (header, bytes)
    }

    /// The same without limits: an earlier version may have stored a record that exceeds them.
    fn assemble(&self, run: &[RecordSpan]) -> (BatchHeader, Bytes) {
        let old = self.header;
        let first = &run[0];
        let (codec, mut bytes) = self.encode(run);
        let time = |span: &RecordSpan| {
            TimestampMs(old.base_timestamp.0.wrapping_add(span.timestamp_delta))
        };
        let advance = |producer: ProducerSequence| {
            ProducerSequence::advance(producer.base_sequence, first.offset_delta as u32)
        };
        let header = BatchHeader {
            base_offset: self.offset_of(first),
            batch_length: (bytes.len() - BATCH_LENGTH_END) as u32,
            attributes: Attributes { codec, ..old.attributes },
            last_offset_delta: run.len() as u32 - 1,
            base_timestamp: time(first),
            max_timestamp: match old.timestamp_type() {
                TimestampType::Append => old.max_timestamp,
                TimestampType::Create => run.iter().map(time).fold(time(first), Ord::max),
            },
            base_sequence: old.producer().map_or(old.base_sequence, advance),
            record_count: run.len() as u32,
            ..old
        };
        let header = batch::write_header(&mut bytes, header);
        bytes.shrink_to_fit();
        (header, Bytes::from(bytes))
    }

    /// The run's records behind room for a header, and their codec.
    fn encode(&self, run: &[RecordSpan]) -> (Codec, Vec<u8>) {
        let mut plain = vec![0; BATCH_HEADER_BYTES];
        let mut replaced = Vec::new();
        for (number, span) in (0..).zip(run) {
            let delta = span.timestamp_delta - run[0].timestamp_delta;
            let mut content = &self.bytes[span.content()];
            if let Some(value) = span.value()
                && self.omits_values
            {
                replaced.clear();
                span.write_with_value(
                    self.bytes,
                    value.len().to_string().as_bytes(),
                    &mut replaced,
                );
                content = &replaced;
            }
            let length =
                1 + varint::encoded_bytes(delta) + varint::encoded_bytes(number) + content.len();
            varint::write(&mut plain, length as i64);
            plain.push(0);
            varint::write(&mut plain, delta);
            varint::write(&mut plain, number);
            plain.extend_from_slice(content);
        }
        let is_plain = self.header.codec() == Codec::None;
        debug_assert!(is_plain || plain.len() <= BATCH_BYTES_MAX, "every reader may decompress it");
        let codec =
            if plain.len() < COMPRESSED_FROM_BYTES { Codec::None } else { self.header.codec() };
        match codec {
            Codec::None => (codec, plain),
            _ => compressed(codec, plain.clone()).unwrap_or((Codec::None, plain)),
        }
    }
}

#[cfg(test)]
#[path = "batch_runs_tests.rs"]
mod tests;
