//! [`BatchBuilder`]: encodes records into a batch, and knows an upper bound of the batch's size
//! beforehand.

use crate::batch::{Attributes, BATCH_CRC_START, BATCH_HEADER_BYTES, BATCH_LENGTH_END};
use crate::batch::{BatchError, BatchHeader, ProducerSequence, write_header};
use crate::limits::{BATCH_BYTES_MAX, RECORDS_PER_BATCH_MAX, decompressed_bytes_max};
use crate::record::Rules;
use crate::{Codec, CodecError, Offset, ProducerId, Record, SizeClass, TimestampMs, varint};
use bytes::Bytes;

/// Encodes records one by one, and makes a batch of them.
///
/// Invariants: `bytes` begins with room for the header; under the rules of admission it is at most
/// [`BATCH_BYTES_MAX`] long, so a topic with that limit admits every batch built, compressed or
/// not; the time stamps are set once there is a record.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    codec: Codec,
    rules: Rules,
    producer: Option<ProducerSequence>,
    /// The flags of the header.
    pub(crate) attributes: Attributes,
    bytes: Vec<u8>,
    records: u32,
    base_timestamp: TimestampMs,
    max_timestamp: TimestampMs,
}

impl BatchBuilder {
    /// An empty batch whose records will be compressed with `codec`.
    pub fn new(codec: Codec) -> BatchBuilder {
        BatchBuilder {
            codec,
            rules: Rules::Admission(SizeClass::Large),
            producer: None,
            attributes: Attributes::default(),
            bytes: vec![0; BATCH_HEADER_BYTES],
            records: 0,
            base_timestamp: TimestampMs::NONE,
            max_timestamp: TimestampMs::NONE,
        }
    }

    /// An empty batch for a part of a stored batch, whose records may exceed the limits of
    /// admission. Only the size of the result is checked, after compression.
    pub fn for_stored(codec: Codec) -> BatchBuilder {
        BatchBuilder { rules: Rules::Stored, ..BatchBuilder::new(codec) }
    }

    /// Sets the id, epoch and sequence number of an idempotent producer.
    #[must_use]
    pub fn producer(mut self, id: ProducerId, epoch: i16, base_sequence: i32) -> BatchBuilder {
        self.set_producer(Some(ProducerSequence { id, epoch, base_sequence }));
        self
    }

    /// Sets or clears the producer's sequence. It may be called after all records were added.
    pub fn set_producer(&mut self, producer: Option<ProducerSequence>) {
        self.producer = producer;
    }

    /// Makes the batch part of its producer's transaction.
    pub fn set_transactional(&mut self, is_transactional: bool) {
        self.attributes.transactional = is_transactional;
    }

    /// Adds a record. After an error the batch is unchanged.
    ///
    /// # Errors
    /// [`BatchError::TooManyRecords`] and [`BatchError::TooLarge`]: build this batch, and push the
    /// record into the next; [`BatchError::Record`]: no batch can hold the record, or its time
    /// stamp is too far from the first record's.
    pub fn push(&mut self, record: &Record) -> Result<(), BatchError> {
        self.push_up_to(record, BATCH_BYTES_MAX)
    }

    /// Adds records in order while the batch stays within `bytes_max`, and returns their number.
    /// Only the first record of a batch may exceed that.
    ///
    /// # Errors
    /// If the batch is empty, and no batch can hold the first record.
    pub fn push_within<'a>(
        &mut self,
        records: impl IntoIterator<Item = &'a Record>,
        bytes_max: usize,
    ) -> Result<usize, BatchError> {
        let before = self.records;
        for record in records {
            if self.is_empty() {
                self.push(record)?;
            } else if self.push_up_to(record, bytes_max.min(BATCH_BYTES_MAX)).is_err() {
                break;
            }
        }
        Ok((self.records - before) as usize)
    }

    /// Makes room for so many bytes of records, so that they aren't moved while the batch grows.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve_exact(bytes);
    }

    fn push_up_to(&mut self, record: &Record, max: usize) -> Result<(), BatchError> {
        let number = self.records;
        if self.rules != Rules::Stored {
            record.check().map_err(|error| BatchError::Record { number, error })?;
        }
        if number >= RECORDS_PER_BATCH_MAX {
            return Err(BatchError::TooManyRecords {
                records: number + 1,
                max: RECORDS_PER_BATCH_MAX,
            });
        }
        let delta = self
            .timestamp_delta(record)
            .ok_or(BatchError::Record { number, error: crate::RecordError::Timestamp })?;
        let body_bytes = record.body_bytes(delta, i64::from(number));
        let bytes = self.bytes.len() + varint::encoded_bytes(body_bytes as i64) + body_bytes;
        if bytes > max && self.rules != Rules::Stored {
            return Err(BatchError::TooLarge { bytes, max });
        }
        if number == 0 {
            self.base_timestamp = record.timestamp;
            self.max_timestamp = record.timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        record.encode(&mut self.bytes, body_bytes, delta, i64::from(number));
        self.records += 1;
        debug_assert_eq!(self.bytes.len(), bytes, "the size is known before the record is encoded");
        Ok(())
    }

    /// The greatest size in bytes that the batch would have with `record` added. Without
    /// compression it is the exact size. Reads only the lengths of the record's parts.
    pub fn estimated_bytes_with(&self, record: &Record) -> usize {
        let body_bytes = record
            .body_bytes(self.timestamp_delta(record).unwrap_or(i64::MAX), i64::from(self.records));
        self.bytes.len() + varint::encoded_bytes(body_bytes as i64) + body_bytes
    }

    /// How many records it has.
    pub fn record_count(&self) -> u32 {
        self.records
    }

    /// Whether it has no records.
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Returns the batch, with base offset 0 and without a leader's term. If compression doesn't
    /// make the records smaller, they stay uncompressed. So the batch is never larger than
    /// [`BatchBuilder::estimated_bytes_with`] said for its last record.
    ///
    /// # Errors
    /// [`BatchError::Empty`], or [`BatchError::Codec`] if the encoder fails for lack of memory;
    /// [`BatchError::TooLarge`] only after [`BatchBuilder::for_stored`].
    pub fn build(self) -> Result<Bytes, BatchError> {
        if self.records == 0 {
            return Err(BatchError::Empty);
        }
        let (codec, mut bytes) = compressed(self.codec, self.bytes)?;
        if bytes.len() > BATCH_BYTES_MAX {
            return Err(BatchError::TooLarge { bytes: bytes.len(), max: BATCH_BYTES_MAX });
        }
        let none = ProducerSequence { id: ProducerId(-1), epoch: -1, base_sequence: -1 };
        let producer = self.producer.unwrap_or(none);
        let mut header = BatchHeader {
            base_offset: Offset::ZERO,
            batch_length: (bytes.len() - BATCH_LENGTH_END) as u32,
            leader_epoch: -1,
            crc: 0,
            attributes: Attributes { codec, ..self.attributes },
            last_offset_delta: self.records - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id: producer.id.0,
            producer_epoch: producer.epoch,
            base_sequence: producer.base_sequence,
            record_count: self.records,
        };
        bytes[..BATCH_HEADER_BYTES].copy_from_slice(&header.encode());
        header.crc = crc32c::crc32c(&bytes[BATCH_CRC_START..]);
        bytes[..BATCH_HEADER_BYTES].copy_from_slice(&header.encode());
        Ok(Bytes::from(bytes))
    }

    fn timestamp_delta(&self, record: &Record) -> Option<i64> {
        if self.records == 0 {
            Some(0)
        } else {
            record.timestamp.0.checked_sub(self.base_timestamp.0)
        }
    }
}

/// An uncompressed batch with its records compressed. All else stays, so a retry is recognised as
/// before. `None` if it wouldn't be smaller, or would exceed the ratio that a producer may send.
pub fn compress(header: &BatchHeader, batch: &[u8], codec: Codec) -> Option<Bytes> {
    debug_assert_eq!(header.codec(), Codec::None);
    let records = &batch[BATCH_HEADER_BYTES..];
    let mut bytes = vec![0; BATCH_HEADER_BYTES];
    codec.compress(records, &mut bytes).ok()?;
    if bytes.len() >= batch.len()
        || records.len() > decompressed_bytes_max(bytes.len() - BATCH_HEADER_BYTES)
    {
        return None;
    }
    Some(with_body(header, codec, bytes))
}

/// A batch with this header and another encoding of its records. `bytes` begins with room for the
/// header.
pub(crate) fn with_body(header: &BatchHeader, codec: Codec, mut bytes: Vec<u8>) -> Bytes {
    let batch_length = (bytes.len() - BATCH_LENGTH_END) as u32;
    let attributes = Attributes { codec, ..header.attributes };
    write_header(&mut bytes, BatchHeader { batch_length, attributes, ..*header });
    bytes.shrink_to_fit();
    bytes.into()
}

/// The batch with compressed records, or unchanged if that is not smaller.
pub(crate) fn compressed(codec: Codec, bytes: Vec<u8>) -> Result<(Codec, Vec<u8>), CodecError> {
    if codec == Codec::None {
        return Ok((codec, bytes));
    }
    let mut smaller = Vec::with_capacity(bytes.len());
    smaller.resize(BATCH_HEADER_BYTES, 0);
    codec.compress(&bytes[BATCH_HEADER_BYTES..], &mut smaller)?;
    // A batch may stay in a queue for long, so give back the memory that only compression needed.
    smaller.shrink_to_fit();
    Ok(if smaller.len() < bytes.len() { (codec, smaller) } else { (Codec::None, bytes) })
}
