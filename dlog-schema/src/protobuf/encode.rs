//! Writes JSON as a Protobuf message. The library would write a map in a random order, and then
//! equal keys of records would go to different partitions.

use super::forms::{self, Form};
use crate::error::{Error, Result};
use crate::input::{self, mismatch};
use crate::times::{SECOND, Temporal};
use crate::{limits, numbers, varint};
use prost::Message;
use prost::encoding::WireType;
use prost_reflect::{EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor, Syntax};
use serde_json::{Map, Value};

/// How a field or an extension is written.
struct Slot {
    number: u32,
    kind: Kind,
    is_group: bool,
    is_list: bool,
    is_packed: bool,
    /// Without presence, a zero is left out.
    has_presence: bool,
}

macro_rules! slot_from {
    ($($descriptor:ty),+) => {$(
        impl From<&$descriptor> for Slot {
            fn from(field: &$descriptor) -> Slot {
                Slot {
                    number: field.number(),
                    kind: field.kind(),
                    is_group: field.is_group(),
                    is_list: field.is_list(),
                    is_packed: field.is_packed(),
                    has_presence: field.supports_presence(),
                }
            }
        }
    )+};
}

slot_from!(FieldDescriptor, ExtensionDescriptor);

/// Writes the content of a message, without a tag and a length.
pub fn message(descriptor: &MessageDescriptor, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<()> {
    let level = limits::deeper(level)?;
    match (Form::of(descriptor), value) {
        (Form::Wrapper(inner), _) => field(&Slot::from(&inner), value, level, out)?,
        (Form::Value, _) => {
            let name = match value {
                Value::Null => "null_value",
                Value::Bool(_) => "bool_value",
                Value::Number(_) => "number_value",
                Value::String(_) => "string_value",
                Value::Array(_) => "list_value",
                Value::Object(_) => "struct_value",
            };
            field(&Slot::from(&descriptor.get_field_by_name(name).expect("it is built in")), value, level, out)?;
        }
        (Form::Any, Value::Object(object)) if object.contains_key("@type") => any(descriptor, object, level, out)?,
        (Form::Plain | Form::Any, _) | (_, Value::Object(_)) => members(descriptor, input::object(value)?, level, out)?,
        (Form::Timestamp, _) => {
            let nanos = Temporal::Utc.read(value)?;
            let (seconds, nanos) = (nanos.div_euclid(SECOND) as i64, nanos.rem_euclid(SECOND) as i32);
            out.extend(prost_types::Timestamp { seconds, nanos }.encode_to_vec());
        }
        (Form::Duration, _) => {
            let duration = value.as_str().and_then(|text| text.parse::<prost_types::Duration>().ok());
            out.extend(duration.ok_or_else(|| mismatch(value, "a duration like \"1.5s\""))?.encode_to_vec());
        }
        (Form::FieldMask, _) => {
            let paths = input::string(value)?.split_terminator(',').map(forms::to_snake_case).collect();
            out.extend(prost_types::FieldMask { paths }.encode_to_vec());
        }
    }
    Ok(())
}

fn any(descriptor: &MessageDescriptor, object: &Map<String, Value>, level: usize, out: &mut Vec<u8>) -> Result<()> {
    let mut rest = object.clone();
    let url = rest.remove("@type").unwrap_or_default();
    let named = url.as_str().and_then(|url| Some((url.to_owned(), forms::packed_in(descriptor, url)?)));
    let (type_url, packed) = named.ok_or_else(|| mismatch(&url, "a message of the schema").within("@type"))?;
    let mut value = Vec::new();
    if let Form::Plain = Form::of(&packed) {
        members(&packed, &rest, level, &mut value)?;
    } else if let Some(unknown) = rest.keys().find(|name| *name != "value") {
        return Err(Error::unknown_field(unknown));
    } else {
        let content = rest.get("value").unwrap_or(&Value::Null);
        message(&packed, content, level, &mut value).map_err(|error| error.within("value"))?;
    }
    out.extend(prost_types::Any { type_url, value }.encode_to_vec());
    Ok(())
}

fn members(descriptor: &MessageDescriptor, object: &Map<String, Value>, level: usize, out: &mut Vec<u8>) -> Result<()> {
    let mut given = Vec::with_capacity(object.len());
    let mut chosen = Vec::new();
    for (name, value) in object {
        let own = descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name));
        let extension = || descriptor.get_extension_by_json_name(name).as_ref().map(Slot::from);
        let slot = own.as_ref().map(Slot::from).or_else(extension).ok_or_else(|| Error::unknown_field(name))?;
        if value.is_null() && (slot.is_list || !forms::holds_null(&slot.kind)) {
            continue;
        }
        if let Some(oneof) = own.and_then(|own| own.containing_oneof()).filter(|oneof| oneof.fields().len() > 1) {
            if chosen.contains(&oneof) {
                return Err(Error::new(format!("another field of the oneof {} is set", oneof.name())).within(name));
            }
            chosen.push(oneof);
        }
        given.push((slot, name, value));
    }
    given.sort_by_key(|(slot, ..)| slot.number);
    if let Some(twice) = given.windows(2).find(|pair| pair[0].0.number == pair[1].0.number) {
        return Err(Error::new(format!("it is the same field as {}", twice[0].1)).within(twice[1].1));
    }
    let is_given = |number: u32| given.binary_search_by_key(&number, |(slot, ..)| slot.number).is_ok();
    if let Some(missing) = descriptor.fields().find(|field| field.is_required() && !is_given(field.number())) {
        return Err(Error::new("the field is missing").within(missing.name()));
    }
    given.iter().try_for_each(|(slot, name, value)| field(slot, value, level, out).map_err(|error| error.within(name)))
}

fn field(slot: &Slot, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<()> {
    if let Some(entry) = slot.kind.as_message().filter(|entry| entry.is_map_entry()) {
        return map(slot.number, entry, value, limits::deeper(level)?, out);
    }
    if !slot.is_list {
        let start = out.len();
        let content = tagged(slot, value, level, out)?;
        if !slot.has_presence && out[content..].iter().all(|byte| *byte == 0) {
            out.truncate(start);
        }
        return Ok(());
    }
    let items = input::array(value)?;
    let mut each = items.iter().enumerate();
    if !slot.is_packed || items.is_empty() {
        return each
            .try_for_each(|(at, item)| tagged(slot, item, level, out).map(drop).map_err(|error| error.within(at)));
    }
    tag(slot.number, WireType::LengthDelimited, out);
    with_length(out, |out| each.try_for_each(|(at, item)| bare(&slot.kind, item, level, out).map_err(|e| e.within(at))))
}

fn map(number: u32, entry: &MessageDescriptor, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<()> {
    let [keys, items] = [entry.map_entry_key_field(), entry.map_entry_value_field()].each_ref().map(Slot::from);
    for (name, item) in input::sorted(value)? {
        let key = match (&keys.kind, name.parse()) {
            (Kind::Bool, Ok(truth)) => Value::Bool(truth),
            _ => Value::from(name.as_str()),
        };
        tag(number, WireType::LengthDelimited, out);
        let pair = |out: &mut Vec<u8>| tagged(&keys, &key, level, out).and(tagged(&items, item, level, out)).map(drop);
        with_length(out, pair).map_err(|error| error.within(name))?;
    }
    Ok(())
}

fn tag(number: u32, wire_type: WireType, out: &mut Vec<u8>) {
    varint::write(out, u64::from(number) << 3 | wire_type as u64);
}

fn with_length(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let start = out.len();
    write(out)?;
    let length = out.len() - start;
    varint::write(out, length as u64);
    out[start..].rotate_left(length);
    Ok(())
}

/// Writes one value with its tag, and returns where the tag ends.
fn tagged(slot: &Slot, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<usize> {
    tag(slot.number, if slot.is_group { WireType::StartGroup } else { slot.kind.wire_type() }, out);
    let content = out.len();
    match slot.kind.as_message().filter(|_| slot.is_group) {
        Some(group) => message(group, value, level, out).map(|()| tag(slot.number, WireType::EndGroup, out))?,
        None => bare(&slot.kind, value, level, out)?,
    }
    Ok(content)
}

fn bare(kind: &Kind, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<()> {
    let text = || input::quoted_number(value);
    let mut delimited = |bytes: &[u8]| {
        varint::write(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    };
    match kind {
        Kind::String => delimited(input::string(value)?.as_bytes()),
        Kind::Bytes => delimited(&input::bytes(value)?),
        Kind::Bool => out.push(input::boolean(value)?.into()),
        Kind::Int32 => varint::write(out, numbers::integer::<i32>(text()?)? as u64),
        Kind::Int64 => varint::write(out, numbers::integer::<i64>(text()?)? as u64),
        Kind::Uint32 => varint::write(out, numbers::integer::<u32>(text()?)?.into()),
        Kind::Uint64 => varint::write(out, numbers::integer(text()?)?),
        Kind::Sint32 => varint::write_zigzag(out, numbers::integer::<i32>(text()?)?.into()),
        Kind::Sint64 => varint::write_zigzag(out, numbers::integer(text()?)?),
        Kind::Fixed32 => out.extend(numbers::integer::<u32>(text()?)?.to_le_bytes()),
        Kind::Fixed64 => out.extend(numbers::integer::<u64>(text()?)?.to_le_bytes()),
        Kind::Sfixed32 => out.extend(numbers::integer::<i32>(text()?)?.to_le_bytes()),
        Kind::Sfixed64 => out.extend(numbers::integer::<i64>(text()?)?.to_le_bytes()),
        Kind::Float => out.extend(numbers::float::<f32>(text()?)?.to_le_bytes()),
        Kind::Double => out.extend(numbers::float::<f64>(text()?)?.to_le_bytes()),
        Kind::Enum(_) if value.is_null() && forms::holds_null(kind) => out.push(0),
        Kind::Enum(symbols) => varint::write(out, symbol(symbols, value)? as u64),
        Kind::Message(inner) => with_length(out, |out| message(inner, value, level, out))?,
    }
    Ok(())
}

fn symbol(symbols: &EnumDescriptor, value: &Value) -> Result<i32> {
    // Only an enum of proto3 holds numbers that have no name.
    let is_held =
        |number: &i32| symbols.parent_file().syntax() == Syntax::Proto3 || symbols.get_value(*number).is_some();
    let number = match value {
        Value::Number(number) => Some(numbers::integer(number.as_str())?).filter(is_held),
        _ => value.as_str().and_then(|name| symbols.get_value_by_name(name)).map(|symbol| symbol.number()),
    };
    number.ok_or_else(|| {
        let names = Vec::from_iter(symbols.values().map(|symbol| symbol.name().to_owned())).join(", ");
        mismatch(value, &format!("one of {names:.200}"))
    })
}
