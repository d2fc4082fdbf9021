//! Protobuf in its standard JSON form, but with the field names of the `.proto` file, integers of
//! 64 bits as numbers, and sorted maps.

mod compile;
mod decode;
mod encode;
mod forms;

use crate::error::{Error, Result};
use crate::limits::PROTO_LEVELS_MAX;
use crate::{Decoded, FieldType, Frame, varint};
use forms::Form;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::Value;

/// A compiled `.proto` file.
pub struct Protobuf {
    file: FileDescriptor,
    /// A descriptor lists the entries of map fields among the nested messages. Text doesn't, so
    /// some clients count them in a path and others don't.
    is_from_text: bool,
}

pub struct Message(MessageDescriptor);

impl Protobuf {
    pub fn decode(&self, frame: &Frame<'_>) -> Result<Decoded> {
        let mut data = frame.data;
        let path = match frame.in_header {
            Some([]) => vec![0],
            Some(mut header) => read_path(&mut header)?,
            None => read_path(&mut data)?,
        };
        let first = self.at(&path, true);
        let second = self.at(&path, false).filter(|second| self.is_from_text && first.as_ref() != Some(second));
        match (first, second) {
            (Some(first), Some(second)) => {
                let fits = |decoded: &Result<Decoded>| decoded.as_ref().is_ok_and(|decoded| decoded.is_complete);
                let decoded = decode::decode(first, data);
                if fits(&decoded) {
                    decoded
                } else {
                    Some(decode::decode(second, data)).filter(fits).unwrap_or(decoded)
                }
            }
            (Some(only), None) | (None, Some(only)) => decode::decode(only, data),
            (None, None) => Err(Error::new(format!("the schema has no message at the path {path:?}"))),
        }
    }

    fn at(&self, path: &[usize], counts_entries: bool) -> Option<MessageDescriptor> {
        let (first, rest) = path.split_first()?;
        let child = |parent: MessageDescriptor, index: &usize| {
            let child = parent.child_messages().filter(|child| counts_entries || !child.is_map_entry()).nth(*index);
            child.filter(|child| !child.is_map_entry())
        };
        rest.iter().try_fold(self.file.messages().nth(*first)?, child)
    }

    /// The message of this full name, or else the first.
    pub fn message(&self, name: Option<&str>) -> Result<Message> {
        let own = || {
            let all = self.file.parent_pool().all_messages();
            all.filter(|message| message.parent_file() == self.file && !message.is_map_entry())
        };
        let Some(name) = name else {
            return self.file.messages().next().map(Message).ok_or_else(|| Error::new("the schema has no message"));
        };
        own().find(|message| message.full_name() == name.trim_start_matches('.')).map(Message).ok_or_else(|| {
            let names = Vec::from_iter(own().map(|message| message.full_name().to_owned())).join(", ");
            Error::new(format!("the schema has no message {name}, only {names:.500}"))
        })
    }
}

/// Reads a count and so many indexes. A count of zero stands for the first message.
fn read_path(data: &mut &[u8]) -> Result<Vec<usize>> {
    let mut next = || {
        let number = usize::try_from(varint::read_zigzag(data)?);
        number.map_err(|_| Error::new("the path to the message has a negative number"))
    };
    match next()? {
        0 => Ok(vec![0]),
        count @ ..=PROTO_LEVELS_MAX => (0..count).map(|_| next()).collect(),
        _ => Err(Error::new("the path to the message is too long")),
    }
}

impl Message {
    pub fn write_path(&self, out: &mut Vec<u8>) {
        // In the descriptor's path, a field number stands before each index.
        let mut path = Vec::from_iter(self.0.path().iter().skip(1).step_by(2));
        if path == [&0] {
            path.clear();
        }
        varint::write_zigzag(out, path.len() as i64);
        path.into_iter().for_each(|index| varint::write_zigzag(out, (*index).into()));
    }

    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        encode::message(&self.0, value, 0, out)
    }

    pub fn fields(&self) -> Option<Vec<(String, FieldType)>> {
        let fields = self.0.fields().map(|field| (field.name().to_owned(), type_of(&field)));
        matches!(Form::of(&self.0), Form::Plain).then(|| fields.collect())
    }
}

fn type_of(field: &FieldDescriptor) -> FieldType {
    match field.kind() {
        _ if field.is_list() || field.is_map() => FieldType::Other,
        Kind::Bool => FieldType::Boolean,
        Kind::Float | Kind::Double => FieldType::Float,
        Kind::Uint64 | Kind::Fixed64 => FieldType::Decimal { precision: 20, scale: 0 },
        Kind::String | Kind::Bytes | Kind::Enum(_) => FieldType::Other,
        Kind::Message(message) => match Form::of(&message) {
            Form::Timestamp => FieldType::Timestamp,
            Form::Wrapper(inner) => type_of(&inner),
            _ => FieldType::Other,
        },
        _ => FieldType::Integer,
    }
}
