//! Protobuf fields, written and read one by one. The generated types would copy each batch at both
//! ends of a stream, and take three times the work for a small message.

use bytes::Bytes;
use prost::Message;
use std::io::IoSlice;

/// A value of at least this length is not copied, neither by the sender nor by the receiver.
pub const SHARED_BYTES_MIN: usize = 4 << 10;
/// The length of a nested message has this many bytes, so that it can be filled in afterwards.
const NESTED_LENGTH_BYTES: usize = 4;

// Protobuf's wire types.
const NUMBER: u8 = 0;
const EIGHT_BYTES: u8 = 1;
const BYTES: u8 = 2;
const FOUR_BYTES: u8 = 5;

/// Encoded fields. All tags are below 16.
#[derive(Debug, Default)]
pub struct Fields {
    copied: Vec<u8>,
    /// Each large value, with the position in `copied` at which it belongs.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
}

impl Fields {
    /// Adds a number, unless it is 0, which a reader assumes anyway.
    #[inline]
    pub fn number(&mut self, tag: u64, value: u64) {
        self.optional_number(tag, (value != 0).then_some(value));
    }

    /// Adds a number that is `optional` in the .proto file.
    #[inline]
    pub fn optional_number(&mut self, tag: u64, value: Option<u64>) {
        if let Some(value) = value {
            self.key(tag, NUMBER);
            self.varint(value);
        }
    }

    /// Adds bytes, even if there are none.
    pub fn bytes(&mut self, tag: u64, value: Bytes) {
        self.key(tag, BYTES);
        self.varint(value.len() as u64);
        if value.len() < SHARED_BYTES_MIN {
            self.copied.extend_from_slice(&value);
        } else {
            self.shared_bytes += value.len();
            self.shared.push((self.copied.len(), value));
        }
    }

    /// Adds a message, whose fields `fill` adds.
    ///
    /// # Panics
    /// If it has 256 MiB or more.
    #[inline]
    pub fn nested(&mut self, tag: u64, fill: impl FnOnce(&mut Fields)) {
        self.key(tag, BYTES);
        let at = self.copied.len();
        self.copied.extend_from_slice(&[0; NESTED_LENGTH_BYTES]);
        let start = self.len();
        fill(self);
        let length = self.len() - start;
        assert!(length >> (7 * NESTED_LENGTH_BYTES) == 0, "a nested message of {length} bytes");
        // Protobuf allows a varint to be longer than it has to be.
        let varint = [
            length as u8 | 0x80,
            (length >> 7) as u8 | 0x80,
            (length >> 14) as u8 | 0x80,
            (length >> 21) as u8,
        ];
        self.copied[at..at + NESTED_LENGTH_BYTES].copy_from_slice(&varint);
    }

    #[inline]
    fn key(&mut self, tag: u64, wire_type: u8) {
        debug_assert!(tag < 16, "the key has one byte");
        self.copied.push((tag as u8) << 3 | wire_type);
    }

    #[inline]
    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.copied.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.copied.push(value as u8);
    }

    /// Adds all fields of a message.
    pub(super) fn extend(&mut self, message: &impl Message) {
        message.encode(&mut self.copied).expect("a vector grows");
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.copied.len() + self.shared_bytes
    }

    /// `head`, and then the encoded fields, for a vectored write.
    pub fn slices<'a>(&'a self, head: &'a [u8]) -> Vec<IoSlice<'a>> {
        let mut slices = Vec::with_capacity(2 + 2 * self.shared.len());
        let mut done = 0;
        slices.push(IoSlice::new(head));
        for (at, value) in &self.shared {
            slices.extend([IoSlice::new(&self.copied[done..*at]), IoSlice::new(value)]);
            done = *at;
        }
        slices.push(IoSlice::new(&self.copied[done..]));
        slices
    }

    /// Removes all fields, and keeps the buffer.
    pub(super) fn clear(&mut self) {
        self.copied.clear();
        self.shared.clear();
        self.shared_bytes = 0;
    }
}

/// The value of a field that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// A varint.
    Number(u64),
    /// Bytes, or a nested message.
    Bytes(&'a [u8]),
    /// A number of fixed length.
    Fixed,
}

/// Bytes that are no protobuf message, or not the expected one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the message is not valid protobuf")]
pub struct Malformed;

/// Takes the first field off `rest`, and returns its tag and its value.
///
/// # Errors
/// If `rest` doesn't begin with a whole field.
#[inline(always)]
pub fn take_field<'a>(rest: &mut &'a [u8]) -> Result<(u64, Value<'a>), Malformed> {
    let key = take_varint(rest)?;
    let value = match key as u8 & 7 {
        NUMBER => Value::Number(take_varint(rest)?),
        BYTES => {
            let length = usize::try_from(take_varint(rest)?).map_err(|_| Malformed)?;
            Value::Bytes(rest.split_off(..length).ok_or(Malformed)?)
        }
        EIGHT_BYTES => rest.split_off(..8).map(|_| Value::Fixed).ok_or(Malformed)?,
        FOUR_BYTES => rest.split_off(..4).map(|_| Value::Fixed).ok_or(Malformed)?,
        _ => return Err(Malformed),
    };
    Ok((key >> 3, value))
}

#[inline]
fn take_varint(rest: &mut &[u8]) -> Result<u64, Malformed> {
    prost::encoding::decode_varint(rest).map_err(|_| Malformed)
}
