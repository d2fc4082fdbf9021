//! Decodes and checks the records of a batch.

use crate::batch::{
    BATCH_HEADER_BYTES, BatchError, BatchHeader, BatchLimits, TimestampType, validate,
};
use crate::limits::STORED_DECOMPRESSED_BYTES_MAX;
use crate::record::{RecordSpan, Rules};
use crate::{Codec, Offset, Record, SizeClass, TimestampMs};
use bytes::Bytes;

/// A record with its offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetRecord {
    /// The record's offset in the partition.
    pub offset: Offset,
    /// The record. Its time stamp is the append time if the batch has one.
    pub record: Record,
}

/// The records of one batch, in order. Ends after the first error.
///
/// Invariants: `at <= bytes.len()`; `number <= header.record_count`.
#[derive(Clone, Debug)]
pub struct Records {
    header: BatchHeader,
    /// All records, decompressed.
    bytes: Bytes,
    at: usize,
    number: u32,
    failed: bool,
}

/// Decodes the records of the one batch in `bytes`. Uncompressed records share `bytes`, and so keep
/// all of it in memory. Compressed records share one new buffer of at most
/// [`STORED_DECOMPRESSED_BYTES_MAX`] bytes. The limits of admission don't apply, since earlier
/// versions stored batches above them.
///
/// This function doesn't check the CRC. Call [`validate`] first, unless the bytes were checked
/// before. Damaged bytes can give errors or wrong records, but never a panic.
///
/// # Errors
/// [`BatchError`] if the header is wrong or the records can't be decompressed.
pub fn decode_records(bytes: &Bytes) -> Result<Records, BatchError> {
    decode_records_within(bytes, STORED_DECOMPRESSED_BYTES_MAX)
}

/// As [`decode_records`], but decompresses to at most `max` bytes.
pub(crate) fn decode_records_within(bytes: &Bytes, max: usize) -> Result<Records, BatchError> {
    let header = BatchHeader::decode(bytes)?;
    if header.total_bytes() != bytes.len() {
        return Err(BatchError::Length { said: header.total_bytes(), have: bytes.len() });
    }
    let records = match header.codec() {
        Codec::None => bytes.slice(BATCH_HEADER_BYTES..),
        codec => codec.decompress(&bytes[BATCH_HEADER_BYTES..], max)?.into(),
    };
    Ok(Records { header, bytes: records, at: 0, number: 0, failed: false })
}

/// Does what [`validate`] does, within the hard bounds, and then checks every record. The records
/// must decompress within the bounds, parse, have offsets 0, 1, 2… and fill the batch exactly; the
/// header must have their greatest time stamp.
///
/// # Errors
/// [`BatchError`] says what is wrong, and in which record.
pub fn validate_records(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = validate(bytes, BatchLimits::HARD)?;
    match check_records(&header, bytes, SizeClass::Large, usize::MAX)? {
        found if found != header.max_timestamp => {
            Err(BatchError::MaxTimestamp { stored: header.max_timestamp, found })
        }
        _ => Ok(header),
    }
}

/// Checks the records of a batch that passed [`validate`], as [`validate_records`] does, but
/// returns their greatest time stamp instead of comparing it with the header's. Decompresses at
/// most `memory_max` bytes, and never more than the class allows.
///
/// # Errors
/// [`BatchError`] says what is wrong, and in which record. [`crate::CodecError::TooLarge`] names
/// the lower of the two limits.
pub fn check_records(
    header: &BatchHeader,
    batch: &[u8],
    class: SizeClass,
    memory_max: usize,
) -> Result<TimestampMs, BatchError> {
    check_each(header, batch, class, memory_max, |_| {})
}

/// As [`check_records`], and shows each record's key to `on_key`.
pub(crate) fn check_each(
    header: &BatchHeader,
    batch: &[u8],
    class: SizeClass,
    memory_max: usize,
    mut on_key: impl FnMut(Option<&[u8]>),
) -> Result<TimestampMs, BatchError> {
    let body = &batch[BATCH_HEADER_BYTES..];
    let decompressed;
    let records = match header.codec() {
        Codec::None => body,
        codec => {
            decompressed =
                codec.decompress(body, class.decompressed_bytes_max(body.len()).min(memory_max))?;
            &decompressed[..]
        }
    };
    let mut at = 0;
    let mut greatest = TimestampMs(i64::MIN);
    for number in 0..header.record_count {
        let (span, timestamp) =
            next_span(header, records, &mut at, number, Rules::Admission(class))?;
        on_key(span.key().and_then(|key| records.get(key)));
        greatest = greatest.max(timestamp);
    }
    expect_end(records, at)?;
    Ok(greatest)
}

/// Checks the framing of a valid batch's records without decompressing them ([`Codec::check`]).
/// Returns the decompressed size that it declares, which is a lower bound.
///
/// # Errors
/// [`BatchError::Codec`].
pub fn check_compressed(
    header: &BatchHeader,
    batch: &[u8],
    class: SizeClass,
) -> Result<usize, BatchError> {
    let compressed = &batch[BATCH_HEADER_BYTES..];
    Ok(header.codec().declared_bytes(compressed, class.decompressed_bytes_max(compressed.len()))?)
}

/// The position and the time stamp of the next record.
fn next_span(
    header: &BatchHeader,
    records: &[u8],
    at: &mut usize,
    number: u32,
    rules: Rules,
) -> Result<(RecordSpan, TimestampMs), BatchError> {
    let span = RecordSpan::parse(records, at, rules)
        .map_err(|error| BatchError::Record { number, error })?;
    if u32::try_from(span.offset_delta) != Ok(number) {
        return Err(BatchError::OffsetDelta { number, found: span.offset_delta });
    }
    let timestamp = match header.timestamp_type() {
        TimestampType::Append => header.max_timestamp,
        TimestampType::Create => header
            .base_timestamp
            .0
            .checked_add(span.timestamp_delta)
            .map(TimestampMs)
            .ok_or(BatchError::Record { number, error: crate::RecordError::Timestamp })?,
    };
    Ok((span, timestamp))
}

pub(crate) fn expect_end(records: &[u8], at: usize) -> Result<(), BatchError> {
    if at == records.len() { Ok(()) } else { Err(BatchError::Trailing(records.len() - at)) }
}

impl Records {
    /// The header of the batch that holds these records.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Skips the records before `offset` without decoding them.
    ///
    /// # Errors
    /// Those of the iterator, which has then ended.
    pub fn skip_to(&mut self, offset: Offset) -> Result<(), BatchError> {
        while !self.failed && self.number < self.header.record_count && self.offset() < offset {
            if let Err(error) =
                next_span(&self.header, &self.bytes, &mut self.at, self.number, Rules::Stored)
            {
                self.failed = true;
                return Err(error);
            }
            self.number += 1;
        }
        Ok(())
    }

    /// The header, the decompressed records, and the position of each of them.
    pub(crate) fn into_spans(
        mut self,
    ) -> Result<(BatchHeader, Bytes, Vec<RecordSpan>), BatchError> {
        let mut spans = Vec::new();
        for number in 0..self.header.record_count {
            spans
                .push(next_span(&self.header, &self.bytes, &mut self.at, number, Rules::Stored)?.0);
        }
        expect_end(&self.bytes, self.at)?;
        Ok((self.header, self.bytes, spans))
    }

    fn offset(&self) -> Offset {
        self.header.base_offset.plus(u64::from(self.number))
    }

    /// All records, decompressed.
    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// As the iterator, but returns the record's position and time stamp instead of decoding it.
    #[inline]
    pub(crate) fn next_span(&mut self) -> Option<Result<(RecordSpan, TimestampMs), BatchError>> {
        if self.failed || self.number >= self.header.record_count {
            return None;
        }
        let item = self.read();
        self.failed = item.is_err();
        self.number += 1;
        Some(item)
    }

    #[inline]
    fn read(&mut self) -> Result<(RecordSpan, TimestampMs), BatchError> {
        let located =
            next_span(&self.header, &self.bytes, &mut self.at, self.number, Rules::Stored)?;
        // Check this with the last record and not after it, so that no error follows a complete
        // batch.
        if self.number + 1 == self.header.record_count {
            expect_end(&self.bytes, self.at)?;
        }
        Ok(located)
    }
}

impl Iterator for Records {
    type Item = Result<OffsetRecord, BatchError>;

    fn next(&mut self) -> Option<Result<OffsetRecord, BatchError>> {
        let offset = self.offset();
        let located = self.next_span()?;
        Some(located.map(|(span, timestamp)| OffsetRecord {
            offset,
            record: span.record(&self.bytes, timestamp),
        }))
    }

    /// The lower bound is 0, because collections allocate memory by it and the header's count may
    /// be wrong.
    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some((self.header.record_count - self.number) as usize))
    }
}

impl std::iter::FusedIterator for Records {}
