//! Protobuf's wire format: finds the fields of a message, and reads single values.

use super::{Field, Kind, Message};
use crate::error::{Error, Result};
use crate::limits;
use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type;
use std::collections::BTreeMap;

/// One occurrence of a field. It is small, since two bytes of data can make one.
#[derive(Clone, Copy)]
pub struct Item {
    /// Its index in the message.
    pub field: u32,
    /// The place of its content in the record's data, without a tag and a length.
    start: u32,
    end: u32,
}

impl Item {
    pub fn whole(data: &[u8]) -> Result<Item> {
        Ok(Item {
            field: 0,
            start: 0,
            end: data.len().try_into().map_err(|_| malformed("it has 4 GiB or more"))?,
        })
    }

    pub fn of(self, data: &[u8]) -> &[u8] {
        &data[self.start as usize..self.end as usize]
    }
}

#[derive(Clone, Copy)]
pub enum Scalar<'a> {
    Bool(bool),
    Signed(i64),
    Unsigned(u64),
    Float(f32),
    Double(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
}

fn malformed(why: &str) -> Error {
    Error::new(format!("the data is no such message: {why}"))
}

impl Kind {
    fn wire_type(self) -> WireType {
        match self {
            Kind::Scalar(Type::Double | Type::Fixed64 | Type::Sfixed64) => WireType::SixtyFourBit,
            Kind::Scalar(Type::Float | Type::Fixed32 | Type::Sfixed32) => WireType::ThirtyTwoBit,
            Kind::Scalar(Type::String | Type::Bytes) | Kind::Message(_) => {
                WireType::LengthDelimited
            }
            Kind::Scalar(_) | Kind::Enum(_) => WireType::Varint,
        }
    }

    pub(super) fn is_packable(self) -> bool {
        self.wire_type() != WireType::LengthDelimited
    }

    /// The content that stands for a missing value.
    pub(super) fn zero(self) -> &'static [u8] {
        if self.is_packable() { &[0; 8] } else { &[] }
    }

    /// Reads one value from the content of an item.
    pub(super) fn read<'a>(self, data: &mut &'a [u8]) -> Result<Scalar<'a>> {
        let zigzag = |number: u64| Scalar::Signed((number >> 1) as i64 ^ -((number & 1) as i64));
        let kind = match self {
            Kind::Scalar(kind) => kind,
            Kind::Enum(_) => Type::Enum,
            Kind::Message(_) => Type::Message,
        };
        Ok(match kind {
            Type::Bool => Scalar::Bool(varint(data)? != 0),
            Type::Int32 | Type::Enum => Scalar::Signed((varint(data)? as i32).into()),
            Type::Int64 => Scalar::Signed(varint(data)? as i64),
            Type::Uint32 => Scalar::Unsigned((varint(data)? as u32).into()),
            Type::Uint64 => Scalar::Unsigned(varint(data)?),
            Type::Sint32 => zigzag((varint(data)? as u32).into()),
            Type::Sint64 => zigzag(varint(data)?),
            Type::Fixed32 => Scalar::Unsigned(u32::from_le_bytes(fixed(data)?).into()),
            Type::Fixed64 => Scalar::Unsigned(u64::from_le_bytes(fixed(data)?)),
            Type::Sfixed32 => Scalar::Signed(i32::from_le_bytes(fixed(data)?).into()),
            Type::Sfixed64 => Scalar::Signed(i64::from_le_bytes(fixed(data)?)),
            Type::Float => Scalar::Float(f32::from_le_bytes(fixed(data)?)),
            Type::Double => Scalar::Double(f64::from_le_bytes(fixed(data)?)),
            Type::String => Scalar::Text(
                str::from_utf8(std::mem::take(data))
                    .map_err(|_| malformed("a string is not UTF-8"))?,
            ),
            Type::Bytes | Type::Message | Type::Group => Scalar::Bytes(std::mem::take(data)),
        })
    }
}

impl Field {
    /// That of a single value.
    pub(super) fn wire_type(&self) -> WireType {
        if self.is_group { WireType::StartGroup } else { self.kind.wire_type() }
    }

    /// A list of numbers may be packed or not, whatever the schema says.
    fn takes(&self, found: WireType) -> bool {
        found == self.wire_type()
            || (found == WireType::LengthDelimited && self.is_repeated && !self.is_group)
    }
}

fn varint(data: &mut &[u8]) -> Result<u64> {
    prost::encoding::decode_varint(data)
        .map_err(|_| malformed("an integer is cut short, or has more than 64 bits"))
}

fn fixed<const N: usize>(data: &mut &[u8]) -> Result<[u8; N]> {
    data.split_off(..N).and_then(|bytes| bytes.try_into().ok()).ok_or_else(Error::cut_short)
}

pub(super) fn tag(data: &mut &[u8]) -> Result<(u32, WireType)> {
    prost::encoding::decode_key(data).map_err(|_| malformed("a tag is invalid"))
}

/// Passes over the content after a tag. Returns how many bytes were left at its start and its end.
pub(super) fn skip(
    data: &mut &[u8],
    (number, wire_type): (u32, WireType),
    level: usize,
) -> Result<[usize; 2]> {
    let before = data.len();
    let length = match wire_type {
        WireType::Varint => return varint(data).map(|_| [before, data.len()]),
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => varint(data)?.try_into().unwrap_or(usize::MAX),
        WireType::EndGroup => return Err(malformed("a group ends that hasn't begun")),
        WireType::StartGroup => loop {
            let after = data.len();
            let next = tag(data)?;
            if next == (number, WireType::EndGroup) {
                return Ok([before, after]);
            }
            skip(data, next, limits::deeper(level)?)?;
        },
    };
    data.split_off(..length).ok_or_else(Error::cut_short)?;
    Ok([data.len() + length, data.len()])
}

/// Appends the items in one part of a message. Returns whether the schema has all their fields.
pub(super) fn scan(
    message: &Message,
    data: &[u8],
    part: Item,
    items: &mut Vec<Item>,
) -> Result<bool> {
    let mut rest = part.of(data);
    let mut knows_all = true;
    while !rest.is_empty() {
        let (number, wire_type) = tag(&mut rest)?;
        let [start, end] =
            skip(&mut rest, (number, wire_type), 0)?.map(|left| part.end - left as u32);
        match message.index_of(number) {
            Some(index) if message.fields[index].takes(wire_type) => {
                items.push(Item { field: index as u32, start, end })
            }
            Some(index) => {
                return Err(malformed(&format!(
                    "{} has another wire type",
                    message.fields[index].name
                )));
            }
            None => knows_all = false,
        }
    }
    Ok(knows_all)
}

/// Sorts a message's items by field, and returns how many of them count. Each field of a oneof
/// replaces the others before it.
pub(super) fn arrange(message: &Message, items: &mut [Item]) -> usize {
    const REPLACED: u32 = u32::MAX;
    let mut chosen = BTreeMap::new();
    for item in items.iter_mut().rev() {
        let Some(oneof) = message.fields[item.field as usize].oneof else { continue };
        let last = chosen.entry(oneof).or_insert(item.field);
        if *last != item.field {
            *last = REPLACED;
            item.field = REPLACED;
        }
    }
    items.sort_unstable_by_key(|item| (item.field, item.start));
    items.partition_point(|item| item.field != REPLACED)
}
