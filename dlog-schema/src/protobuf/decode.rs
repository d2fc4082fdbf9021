//! Writes a Protobuf message as JSON.

use super::forms::{self, Form};
use crate::Decoded;
use crate::error::{Error, Result};
use crate::output::Output;
use crate::times::{SECOND, Temporal};
use prost::bytes::Buf;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};

/// Ten thousand years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

pub fn decode(descriptor: MessageDescriptor, data: &[u8]) -> Result<Decoded> {
    let mut out = Output::for_data(data);
    let name = descriptor.full_name().to_owned();
    message(&parse(descriptor, data)?, &mut out)?;
    out.finish(Some(name))
}

fn parse(descriptor: MessageDescriptor, data: impl Buf) -> Result<DynamicMessage> {
    DynamicMessage::decode(descriptor, data).map_err(|error| {
        Error::new(match error.to_string().trim_start_matches("failed to decode Protobuf message: ") {
            "buffer underflow" => return Error::cut_short(),
            "recursion limit reached" => format!("the data has more than {} levels", crate::limits::LEVELS_MAX),
            other => format!("the data is no such message: {other}"),
        })
    })
}

fn message(message: &DynamicMessage, out: &mut Output) -> Result<()> {
    out.is_complete &= message.unknown_fields().next().is_none();
    let form = Form::of(&message.descriptor());
    if let Some(text) = as_string(&form, message) {
        out.scalar(text);
        return Ok(());
    }
    match form {
        Form::Wrapper(inner) => field(&inner, &message.get_field(&inner), out)?,
        Form::Value => match message.fields().next() {
            Some((set, content)) => field(&set, content, out)?,
            None => out.raw("null"),
        },
        _ => {
            out.open(b'{')?;
            match matches!(form, Form::Any).then(|| unpack(message)).flatten() {
                Some((url, packed)) => any(&url, &packed?, out)?,
                None => members(message, out)?,
            }
            out.close(b'}');
        }
    }
    Ok(())
}

/// The string that stands for a message of this form, if one can.
fn as_string(form: &Form, message: &DynamicMessage) -> Option<String> {
    let time = || Some((message.get_field_by_number(1)?.as_i64()?, message.get_field_by_number(2)?.as_i32()?));
    match form {
        Form::Timestamp => {
            let (seconds, nanos) = time().filter(|(_, nanos)| (0..SECOND).contains(&i128::from(*nanos)))?;
            Temporal::Utc.show(i128::from(seconds) * SECOND + i128::from(nanos))
        }
        Form::Duration => {
            let (seconds, nanos) = time().filter(|(seconds, _)| seconds.unsigned_abs() <= DURATION_SECONDS_MAX)?;
            let duration = prost_types::Duration { seconds, nanos };
            (duration.normalized() == duration).then(|| duration.to_string())
        }
        Form::FieldMask => {
            let paths = message.get_field_by_number(1)?;
            let spelt = paths.as_list()?.iter().map(|path| {
                let path = path.as_str().filter(|path| !path.is_empty() && !path.contains(','))?;
                Some(forms::to_camel_case(path)).filter(|spelt| forms::to_snake_case(spelt) == path)
            });
            Some(spelt.collect::<Option<Vec<_>>>()?.join(","))
        }
        _ => None,
    }
}

/// The URL and the content of an `Any`, if the schema has its message.
fn unpack(any: &DynamicMessage) -> Option<(String, Result<DynamicMessage>)> {
    let url = any.get_field_by_number(1)?.as_str()?.to_owned();
    let packed = forms::packed_in(&any.descriptor(), &url)?;
    // The inner message shares these bytes, so a nest of them takes no copy for each level.
    let data = any.get_field_by_number(2)?.as_bytes()?.clone();
    Some((url, parse(packed, data)))
}

fn any(url: &str, packed: &DynamicMessage, out: &mut Output) -> Result<()> {
    out.member("@type")?;
    out.scalar(url);
    if let Form::Plain = Form::of(&packed.descriptor()) {
        out.is_complete &= packed.unknown_fields().next().is_none();
        return members(packed, out);
    }
    out.member("value")?;
    message(packed, out)
}

fn members(message: &DynamicMessage, out: &mut Output) -> Result<()> {
    for member in message.descriptor().fields() {
        if !member.supports_presence() || message.has_field(&member) {
            out.member(member.name())?;
            field(&member, &message.get_field(&member), out)?;
        }
    }
    for (extension, content) in message.extensions() {
        out.member(extension.json_name())?;
        value(&extension.kind(), content, out)?;
    }
    Ok(())
}

fn field(field: &FieldDescriptor, content: &Value, out: &mut Output) -> Result<()> {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => value(&entry.map_entry_value_field().kind(), content, out),
        kind => value(&kind, content, out),
    }
}

/// `kind` is that of the items, if `content` is a list or a map.
fn value(kind: &Kind, content: &Value, out: &mut Output) -> Result<()> {
    match content {
        Value::Bool(truth) => out.scalar(truth),
        Value::I32(number) => out.scalar(number),
        Value::I64(number) => out.scalar(number),
        Value::U32(number) => out.scalar(number),
        Value::U64(number) => out.scalar(number),
        Value::F32(number) => out.float(*number),
        Value::F64(number) => out.float(*number),
        Value::String(text) => out.scalar(text),
        Value::Bytes(bytes) => out.base64(bytes),
        Value::EnumNumber(0) if forms::holds_null(kind) => out.raw("null"),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|symbols| symbols.get_value(*number)) {
            Some(symbol) => out.scalar(symbol.name()),
            None => out.scalar(number),
        },
        Value::Message(inner) => message(inner, out)?,
        Value::List(items) => {
            out.open(b'[')?;
            for item in items {
                out.item()?;
                value(kind, item, out)?;
            }
            out.close(b']');
        }
        Value::Map(entries) => {
            let mut entries = Vec::from_iter(entries);
            entries.sort_unstable_by_key(|(key, _)| *key);
            out.open(b'{')?;
            for (key, item) in entries {
                out.member(&key_text(key))?;
                value(kind, item, out)?;
            }
            out.close(b'}');
        }
    }
    Ok(())
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(truth) => truth.to_string(),
        MapKey::I32(number) => number.to_string(),
        MapKey::I64(number) => number.to_string(),
        MapKey::U32(number) => number.to_string(),
        MapKey::U64(number) => number.to_string(),
        MapKey::String(text) => text.clone(),
    }
}
