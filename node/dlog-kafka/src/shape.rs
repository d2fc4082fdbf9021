//! Checks a request's lengths before it is decoded. A request is refused if it claims more elements
//! than it has bytes.
//!
//! `kafka-protocol` allocates lists with the length in the request. So eight bytes from an
//! anonymous client could make it allocate gigabytes and end the process. This check compares every
//! list's length with the remaining bytes first.

use dlog_core::limits;
use dlog_memory::{ELEMENT_BYTES, RESERVATION_BYTES_MAX};

/// The most list elements and tagged fields in one request.
pub const ELEMENTS_MAX: usize = 250_000;

// The largest useful request names every partition of a cluster.
const _: () = assert!(ELEMENTS_MAX > limits::PARTITIONS_MAX as usize);
const _: () = assert!(
    ELEMENTS_MAX * ELEMENT_BYTES + limits::KAFKA_QUESTION_BYTES_MAX < RESERVATION_BYTES_MAX
);

/// One field of a request, and the versions that have it.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    from: i16,
    to: i16,
    kind: Kind,
}

impl Field {
    fn is_in(&self, version: i16) -> bool {
        (self.from..=self.to).contains(&version)
    }
}

/// The type of a field.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A number, a flag or a UUID, with its size in bytes.
    Fixed(usize),
    /// May be absent.
    Text,
    /// Bytes such as record batches, which may be absent.
    Blob,
    /// A list of numbers, with the size of each in bytes.
    Numbers(usize),
    Texts,
    List(&'static [Field]),
    Struct(&'static [Field]),
    /// A structure, which may be absent.
    Maybe(&'static [Field]),
    /// A tagged field that the decoder knows, with its number.
    Tagged(u32, &'static Kind),
}

/// A field of all versions.
pub const fn always(kind: Kind) -> Field {
    Field { from: 0, to: i16::MAX, kind }
}

/// A field of version `from` and later.
pub const fn since(from: i16, kind: Kind) -> Field {
    Field { from, to: i16::MAX, kind }
}

/// A field of all versions up to `to`.
pub const fn until(to: i16, kind: Kind) -> Field {
    Field { from: 0, to, kind }
}

/// A field of the versions `from` to `to`.
pub const fn between(from: i16, to: i16, kind: Kind) -> Field {
    Field { from, to, kind }
}

/// Why a request is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("it is truncated, or a length in it exceeds its size")]
    Short,
    /// A length below zero that doesn't mean "absent".
    #[error("a length in it is negative")]
    Negative,
    #[error("it has more than {ELEMENTS_MAX} list elements and tagged fields")]
    Elements,
    #[error("it has a field that only brokers send")]
    BrokersField,
    #[error("a tagged field in it has a wrong length")]
    TaggedLength,
}

/// Checks the body of a request, and returns the number of its list elements and tagged fields.
/// `flexible` says that this version has compact lengths and tagged fields. Tagged fields below
/// `brokers_tags` are refused unless `fields` has them: only Kafka's brokers send those. It stops
/// at `elements_max`.
///
/// # Errors
/// If the body is malformed. It must not be decoded then.
pub fn check(
    fields: &[Field],
    version: i16,
    flexible: bool,
    brokers_tags: u32,
    elements_max: usize,
    body: &[u8],
) -> Result<usize, Malformed> {
    let mut walk = Walk { rest: body, version, flexible, brokers_tags, elements: 0, elements_max };
    walk.structure(fields)?;
    Ok(walk.elements)
}

/// Splits what follows a request's correlation id into the client id and the body. The header's
/// tagged fields are skipped, so they take no memory.
///
/// # Errors
/// If the header is malformed.
pub fn split_header(
    flexible: bool,
    elements_max: usize,
    bytes: &[u8],
) -> Result<(&[u8], &[u8]), Malformed> {
    // The client id has no compact length in any version.
    let mut walk = Walk {
        rest: bytes,
        version: 0,
        flexible: false,
        brokers_tags: 0,
        elements: 0,
        elements_max,
    };
    let length = walk.length(true)?;
    let client_id = walk.take(length)?;
    walk.flexible = flexible;
    walk.tags(&[])?;
    Ok((client_id, walk.rest))
}

struct Walk<'a> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    brokers_tags: u32,
    elements: usize,
    elements_max: usize,
}

impl<'a> Walk<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(Malformed::Short)?;
        self.rest = rest;
        Ok(taken)
    }

    fn varint(&mut self) -> Result<u32, Malformed> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.take(1)?[0];
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        Ok(value)
    }

    /// Reads a length or a number of elements; 0 if the value is absent. With `short`, a length
    /// that isn't compact has two bytes.
    fn length(&mut self, short: bool) -> Result<usize, Malformed> {
        let length = match (self.flexible, short) {
            (true, _) => return Ok(self.varint()?.saturating_sub(1) as usize),
            (false, true) => {
                i32::from(i16::from_be_bytes(self.take(2)?.try_into().expect("two bytes")))
            }
            (false, false) => i32::from_be_bytes(self.take(4)?.try_into().expect("four bytes")),
        };
        match length {
            -1 => Ok(0),
            length => usize::try_from(length).map_err(|_| Malformed::Negative),
        }
    }

    /// Walks over a structure: its fields, and then its tagged fields.
    fn structure(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        let version = self.version;
        for field in fields.iter().filter(|field| field.is_in(version)) {
            self.value(field.kind)?;
        }
        self.tags(fields)
    }

    fn value(&mut self, kind: Kind) -> Result<(), Malformed> {
        match kind {
            Kind::Fixed(bytes) => drop(self.take(bytes)?),
            Kind::Text | Kind::Blob => {
                let length = self.length(matches!(kind, Kind::Text))?;
                self.take(length)?;
            }
            Kind::Numbers(bytes) => {
                let count = self.count()?;
                self.take(count.saturating_mul(bytes))?;
            }
            Kind::Texts => {
                for _ in 0..self.count()? {
                    self.value(Kind::Text)?;
                }
            }
            Kind::Struct(fields) => self.structure(fields)?,
            Kind::Maybe(fields) => {
                if self.take(1)?[0] == 1 {
                    self.structure(fields)?;
                }
            }
            Kind::List(fields) => {
                for _ in 0..self.count()? {
                    self.structure(fields)?;
                }
            }
            Kind::Tagged(..) => {}
        }
        Ok(())
    }

    fn count(&mut self) -> Result<usize, Malformed> {
        let count = self.length(false)?;
        self.add_elements(count)
    }

    fn add_elements(&mut self, count: usize) -> Result<usize, Malformed> {
        // Every element takes at least one byte.
        if count > self.rest.len() {
            return Err(Malformed::Short);
        }
        self.elements += count;
        if self.elements > self.elements_max { Err(Malformed::Elements) } else { Ok(count) }
    }

    /// Walks over tagged fields. The decoder ignores the lengths of those that it knows, so it
    /// could read other bytes than this check. Such a field must be in `fields` and have its true
    /// length.
    fn tags(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        if !self.flexible {
            return Ok(());
        }
        let count = self.varint()?;
        for _ in 0..self.add_elements(count as usize)? {
            let tag = self.varint()?;
            let length = self.varint()? as usize;
            let known = fields.iter().find_map(|field| match field.kind {
                Kind::Tagged(number, kind) if number == tag && field.is_in(self.version) => {
                    Some(*kind)
                }
                _ => None,
            });
            if known.is_none() && tag < self.brokers_tags {
                return Err(Malformed::BrokersField);
            }
            let before = self.rest.len();
            self.value(known.unwrap_or(Kind::Fixed(length)))?;
            if before - self.rest.len() != length {
                return Err(Malformed::TaggedLength);
            }
        }
        Ok(())
    }
}
