//! [`Record`]: one key and value, as a record of Kafka's RecordBatch v2.
//!
//! ```text
//! varint   bytes that follow
//! i8       attributes, 0
//! varlong  time stamp, less the batch's base time stamp
//! varint   offset, less the batch's base offset
//! varint   bytes of the key, -1 without one; the key
//! varint   bytes of the value, -1 without one; the value
//! varint   headers; for each:
//! varint     bytes of its name; the name in UTF-8
//! varint     bytes of its value, -1 without one; the value
//! ```

use crate::TimestampMs;
use crate::limits::{
    RECORD_HEADER_KEY_BYTES_MAX, RECORD_HEADERS_MAX, RECORD_KEY_BYTES_MAX, RECORD_VALUE_BYTES_MAX,
    STORED_RECORD_HEADERS_MAX,
};
use crate::varint::{self, VarintError};
use bytes::Bytes;
use std::ops::Range;

/// One record, without its offset. Key, value and header values share the buffer that they were
/// decoded from. The limits apply to new records; one that an earlier version stored may exceed
/// them.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Record {
    /// The time stamp from the producer, or the append time if the topic's `timestamp.type` is
    /// `append`.
    pub timestamp: TimestampMs,
    /// The key, which usually decides the partition. At most [`RECORD_KEY_BYTES_MAX`] bytes.
    pub key: Option<Bytes>,
    /// The value; in a compacted topic `None` is a tombstone. At most [`RECORD_VALUE_BYTES_MAX`]
    /// bytes.
    pub value: Option<Bytes>,
    /// At most [`RECORD_HEADERS_MAX`] headers, in the producer's order. Names may repeat.
    pub headers: Vec<Header>,
}

/// Lets bytes and text stand for a record with this value, and without a key or a time stamp.
macro_rules! record_from {
    ($($value:ty => $bytes:expr),*) => {$(
        impl From<$value> for Record {
            fn from(value: $value) -> Record {
                Record::new(TimestampMs::NONE, $bytes(value))
            }
        }
    )*};
}

record_from!(
    Bytes => Bytes::from,
    Vec<u8> => Bytes::from,
    String => Bytes::from,
    &[u8] => Bytes::copy_from_slice,
    &str => |text: &str| Bytes::copy_from_slice(text.as_bytes())
);

/// One header of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The header's name, at most [`RECORD_HEADER_KEY_BYTES_MAX`] bytes.
    pub key: String,
    /// The header's value, at most [`RECORD_VALUE_BYTES_MAX`] bytes.
    pub value: Option<Bytes>,
}

/// The reason why bytes are not a valid record, or why a record can't be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A varint in the record is invalid.
    #[error(transparent)]
    Varint(#[from] VarintError),
    /// The bytes end inside the record.
    #[error("the bytes end inside the record's {0}")]
    Short(&'static str),
    /// A length is negative where only a length of 0 or more is valid.
    #[error("the record's {0} has a length of {1}")]
    Length(&'static str, i32),
    /// The attributes are not 0. The format reserves them.
    #[error("the record's attributes are {0:#04x}, only 0 is known")]
    Attributes(u8),
    /// A part of the record is larger than dlog allows.
    #[error("the record's {what} has {size}, at most {max} are allowed")]
    TooLarge {
        /// The name of the part.
        what: &'static str,
        /// The size of the part in bytes, or the number of headers.
        size: usize,
        /// The greatest size that is allowed.
        max: usize,
    },
    /// A header's name is missing, or not UTF-8.
    #[error("the name of a header is not UTF-8 text")]
    HeaderKey,
    /// The record's length is greater than the length of its parts.
    #[error("{0} bytes are left over in the record")]
    Trailing(usize),
    /// The time stamp and the batch's base time stamp are too far apart.
    #[error("the record's time stamp is out of range")]
    Timestamp,
}

impl Record {
    /// A record with this value, no key, and no headers.
    pub fn new(timestamp: TimestampMs, value: impl Into<Bytes>) -> Record {
        Record { timestamp, key: None, value: Some(value.into()), headers: Vec::new() }
    }

    /// This record with a key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Record {
        self.key = Some(key.into());
        self
    }

    /// This record with one more header.
    #[must_use]
    pub fn with_header(mut self, key: impl Into<String>, value: Option<Bytes>) -> Record {
        self.headers.push(Header { key: key.into(), value });
        self
    }

    /// This record with the time before which queues don't deliver it.
    /// Consumers, and other queues, get it at once.
    #[must_use]
    pub fn with_deliver_at(mut self, time: TimestampMs) -> Record {
        self.headers.retain(|header| header.key != crate::queue::DELIVER_AT);
        self.with_header(crate::queue::DELIVER_AT, Some(time.0.to_string().into()))
    }

    /// Checks the sizes of the record's parts.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`].
    pub fn check(&self) -> Result<(), RecordError> {
        let bytes = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        within("key", bytes(&self.key), RECORD_KEY_BYTES_MAX)?;
        within("value", bytes(&self.value), RECORD_VALUE_BYTES_MAX)?;
        within("list of headers", self.headers.len(), RECORD_HEADERS_MAX)?;
        for header in &self.headers {
            within("header name", header.key.len(), RECORD_HEADER_KEY_BYTES_MAX)?;
            within("header value", bytes(&header.value), RECORD_VALUE_BYTES_MAX)?;
        }
        Ok(())
    }

    /// Bytes of the encoded record without its length field.
    pub(crate) fn body_bytes(&self, timestamp_delta: i64, offset_delta: i64) -> usize {
        let headers: usize = self
            .headers
            .iter()
            .map(|h| field_bytes(Some(h.key.len())) + optional_bytes(&h.value))
            .sum();
        1 + varint::encoded_bytes(timestamp_delta)
            + varint::encoded_bytes(offset_delta)
            + optional_bytes(&self.key)
            + optional_bytes(&self.value)
            + varint::encoded_bytes(self.headers.len() as i64)
            + headers
    }

    /// Appends the encoded record, whose [`Record::body_bytes`] are `body_bytes`.
    pub(crate) fn encode(
        &self,
        out: &mut Vec<u8>,
        body_bytes: usize,
        timestamp_delta: i64,
        offset_delta: i64,
    ) {
        varint::write(out, body_bytes as i64);
        let start = out.len();
        out.push(0);
        varint::write(out, timestamp_delta);
        varint::write(out, offset_delta);
        write_field(out, self.key.as_deref());
        write_field(out, self.value.as_deref());
        varint::write(out, self.headers.len() as i64);
        for header in &self.headers {
            write_field(out, Some(header.key.as_bytes()));
            write_field(out, header.value.as_deref());
        }
        debug_assert_eq!(out.len() - start, body_bytes, "the length is written before the body");
    }
}

pub(crate) fn within(what: &'static str, size: usize, max: usize) -> Result<(), RecordError> {
    if size <= max { Ok(()) } else { Err(RecordError::TooLarge { what, size, max }) }
}

fn field_bytes(length: Option<usize>) -> usize {
    length.map_or(1, |length| varint::encoded_bytes(length as i64) + length)
}

fn optional_bytes(field: &Option<Bytes>) -> usize {
    field_bytes(field.as_ref().map(Bytes::len))
}

fn write_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    match field {
        Some(bytes) => {
            varint::write(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
        None => varint::write(out, -1),
    }
}

/// What a record must satisfy, beyond being well-formed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// A producer's record: it must be within all limits, so that every reader can decode it.
    Admission(crate::SizeClass),
    /// A stored record is read as Kafka's clients read it: its parts may have any size, its
    /// attributes are ignored, and bytes of a header's name that aren't UTF-8 become U+FFFD.
    Stored,
}

impl Rules {
    const fn bytes_max(self, at_admission: usize) -> usize {
        match self {
            Rules::Admission(_) => at_admission,
            Rules::Stored => usize::MAX,
        }
    }

    const fn value_bytes_max(self) -> usize {
        match self {
            Rules::Admission(class) => class.content_bytes_max(),
            Rules::Stored => usize::MAX,
        }
    }

    const fn headers_max(self) -> usize {
        match self {
            Rules::Admission(_) => RECORD_HEADERS_MAX,
            Rules::Stored => STORED_RECORD_HEADERS_MAX,
        }
    }
}

/// The positions of one encoded record's parts. Everything is checked; nothing is allocated.
#[derive(Debug)]
pub(crate) struct RecordSpan {
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i32,
    /// The position of the key's length.
    content_start: usize,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    header_count: usize,
    headers: Range<usize>,
}

impl RecordSpan {
    /// Reads the record at byte `at` of `bytes`, and moves `at` behind it.
    pub(crate) fn parse(
        bytes: &[u8],
        at: &mut usize,
        rules: Rules,
    ) -> Result<RecordSpan, RecordError> {
        let length = varint::read_i32(bytes, at)?;
        let length = usize::try_from(length).map_err(|_| RecordError::Length("body", length))?;
        if length > bytes.len() - *at {
            return Err(RecordError::Short("body"));
        }
        let body = &bytes[..*at + length];
        match body.get(*at) {
            None => return Err(RecordError::Short("attributes")),
            Some(&bits) if bits != 0 && rules != Rules::Stored => {
                return Err(RecordError::Attributes(bits));
            }
            Some(_) => *at += 1,
        }
        let timestamp_delta = varint::read_i64(body, at)?;
        let offset_delta = varint::read_i32(body, at)?;
        let content_start = *at;
        let key = read_field(body, at, "key", rules.bytes_max(RECORD_KEY_BYTES_MAX))?;
        let value = read_field(body, at, "value", rules.value_bytes_max())?;
        let header_count = varint::read_i32(body, at)?;
        let header_count = usize::try_from(header_count)
            .map_err(|_| RecordError::Length("list of headers", header_count))?;
        within("list of headers", header_count, rules.headers_max())?;
        let start = *at;
        for _ in 0..header_count {
            read_header(body, at, rules)?;
        }
        let left = body.len() - *at;
        if left > 0 {
            return Err(RecordError::Trailing(left));
        }
        Ok(RecordSpan {
            timestamp_delta,
            offset_delta,
            content_start,
            key,
            value,
            header_count,
            headers: start..*at,
        })
    }

    /// The encoded key, value and headers. They don't depend on the record's place in its batch.
    pub(crate) fn content(&self) -> Range<usize> {
        self.content_start..self.headers.end
    }

    pub(crate) fn key(&self) -> Option<Range<usize>> {
        self.key.clone()
    }

    pub(crate) fn value(&self) -> Option<Range<usize>> {
        self.value.clone()
    }

    /// The name and the value of each header. `bytes` must be the bytes that were parsed.
    pub(crate) fn headers<'a>(
        &self,
        bytes: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone {
        let body = &bytes[..self.headers.end];
        let mut at = self.headers.start;
        (0..self.header_count).map(move |_| {
            let (key, value) =
                read_header(body, &mut at, Rules::Stored).expect("parse has read the same bytes");
            (key, value.map(|value| &body[value]))
        })
    }

    /// Appends the content, but with another value. A null value stays null.
    pub(crate) fn write_with_value(&self, bytes: &[u8], value: &[u8], out: &mut Vec<u8>) {
        let Some(old) = &self.value else { return out.extend_from_slice(&bytes[self.content()]) };
        write_field(out, self.key().map(|key| &bytes[key]));
        write_field(out, Some(value));
        out.extend_from_slice(&bytes[old.end..self.headers.end]);
    }

    pub(crate) fn has_value(&self) -> bool {
        self.value.is_some()
    }

    /// The record at these positions. `bytes` must be the bytes that were parsed; the record shares
    /// them.
    pub(crate) fn record(&self, bytes: &Bytes, timestamp: TimestampMs) -> Record {
        let share = |range: &Range<usize>| bytes.slice(range.clone());
        let mut headers = Vec::with_capacity(self.header_count);
        let body = &bytes[..self.headers.end];
        let mut at = self.headers.start;
        for _ in 0..self.header_count {
            let (key, value) =
                read_header(body, &mut at, Rules::Stored).expect("parse has read the same bytes");
            headers.push(Header {
                key: String::from_utf8_lossy(key).into_owned(),
                value: value.as_ref().map(share),
            });
        }
        Record {
            timestamp,
            key: self.key.as_ref().map(share),
            value: self.value.as_ref().map(share),
            headers,
        }
    }
}

fn read_header<'a>(
    body: &'a [u8],
    at: &mut usize,
    rules: Rules,
) -> Result<(&'a [u8], Option<Range<usize>>), RecordError> {
    let key = read_field(body, at, "header name", rules.bytes_max(RECORD_HEADER_KEY_BYTES_MAX))?;
    let key = &body[key.ok_or(RecordError::HeaderKey)?];
    if rules != Rules::Stored && std::str::from_utf8(key).is_err() {
        return Err(RecordError::HeaderKey);
    }
    let value = read_field(body, at, "header value", rules.value_bytes_max())?;
    Ok((key, value))
}

fn read_field(
    body: &[u8],
    at: &mut usize,
    what: &'static str,
    max: usize,
) -> Result<Option<Range<usize>>, RecordError> {
    let length = varint::read_i32(body, at)?;
    if length == -1 {
        return Ok(None);
    }
    let size = usize::try_from(length).map_err(|_| RecordError::Length(what, length))?;
    within(what, size, max)?;
    if size > body.len() - *at {
        return Err(RecordError::Short(what));
    }
    let range = *at..*at + size;
    *at = range.end;
    Ok(Some(range))
}

#[cfg(test)]
#[path = "record_tests.rs"]
pub(crate) mod tests;
