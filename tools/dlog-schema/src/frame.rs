//! [`Frame`]: where the serializers of a schema registry put the id of a schema.

use dlog_core::filter::json_text::framed;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Number(u32),
    Guid(u128),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(id) => id.fmt(f),
            SchemaId::Guid(guid) => {
                let hex = format!("{guid:032x}");
                f.write_str(
                    &[&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"),
                )
            }
        }
    }
}

/// A key or value that names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    pub id: SchemaId,
    /// What follows the id, if that is in a header. Protobuf's path to the message is there then.
    pub(crate) in_header: Option<&'a [u8]>,
    /// The Protobuf message, if no path has to say it.
    pub(crate) message: Option<&'a str>,
    pub(crate) data: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Finds the id in the record's header for this key or value, or else before its data.
    pub fn of(bytes: &'a [u8], header: Option<&'a [u8]>) -> Option<Frame<'a>> {
        let guid = |header: &'a [u8]| {
            let (guid, rest) = header.strip_prefix(&[1])?.split_first_chunk()?;
            Some((SchemaId::Guid(u128::from_be_bytes(*guid)), rest))
        };
        match header.and_then(|header| number(header).or_else(|| guid(header))) {
            Some((id, rest)) => {
                Some(Frame { id, in_header: Some(rest), message: None, data: bytes })
            }
            None => {
                number(bytes).map(|(id, data)| Frame { id, in_header: None, message: None, data })
            }
        }
    }

    /// Data without a frame of its own. `message` is by default the first.
    pub fn bare(data: &'a [u8], message: Option<&'a str>) -> Frame<'a> {
        Frame { id: SchemaId::Number(0), in_header: Some(&[]), message, data }
    }

    /// Whether it is probably Avro or Protobuf, and neither JSON nor other bytes that begin with a
    /// zero.
    pub fn looks_binary(&self) -> bool {
        let is_likely = self.in_header.is_some() || matches!(self.id, SchemaId::Number(1..));
        is_likely
            && !self.data.starts_with(b"{")
            && !matches!(self.id, SchemaId::Number(0x100_0000..))
    }
}

fn number(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    framed(bytes).map(|(id, rest)| (SchemaId::Number(id), rest))
}

pub(crate) fn prefix(id: u32) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes()].concat()
}
