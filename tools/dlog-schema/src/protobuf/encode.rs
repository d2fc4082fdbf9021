//! Writes JSON as a Protobuf message. Maps are sorted, so that equal keys of records go to the same
//! partition.

use super::forms::{self, Form};
use super::{Digits, Enum, Field, Id, Kind, Message, Protobuf};
use crate::error::{Error, Result};
use crate::input::{self, mismatch};
use crate::times::{self, SECOND, Temporal};
use crate::{Forms, limits, numbers, varint};
use base64::prelude::{BASE64_STANDARD, Engine};
use num_bigint::BigInt;
use prost::Message as _;
use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type;
use serde_json::{Map, Value};

impl Message {
    /// A field's own name goes before the JSON name of another.
    fn field_named(&self, name: &str) -> Option<&Field> {
        let by_name = self.by_name.get_or_init(|| {
            let in_json = self
                .fields
                .iter()
                .map(|it| it.json_name.clone().unwrap_or_else(|| forms::to_camel_case(&it.name)));
            in_json
                .zip(0..)
                .chain(self.fields.iter().map(|field| field.name.clone()).zip(0..))
                .collect()
        });
        by_name.get(name).map(|index| &self.fields[*index])
    }
}

impl Protobuf {
    /// Writes the content of a message, without a tag and a length.
    pub fn encode(&self, id: Id, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<()> {
        let message = &self.messages[id];
        let level = limits::deeper(level)?;
        match (message.form, value) {
            (Form::Wrapper, _) => self.field(&message.fields[0], value, level, out)?,
            (Form::Value, _) => {
                let name = match value {
                    Value::Null => "null_value",
                    Value::Bool(_) => "bool_value",
                    Value::Number(_) => "number_value",
                    Value::String(_) => "string_value",
                    Value::Array(_) => "list_value",
                    Value::Object(_) => "struct_value",
                };
                self.field(message.field_named(name).expect("it is built in"), value, level, out)?;
            }
            (Form::Any, Value::Object(object)) if object.contains_key("@type") => {
                self.any(object, level, out)?
            }
            (Form::Plain | Form::Any, _) | (_, Value::Object(_)) => {
                self.members(message, input::object(value)?, level, out)?
            }
            (Form::Timestamp, _) => {
                let nanos = Temporal::Utc.read(value)?;
                let seconds = nanos.div_euclid(SECOND) as i64;
                let nanos = nanos.rem_euclid(SECOND) as i32;
                out.extend(prost_types::Timestamp { seconds, nanos }.encode_to_vec());
            }
            (Form::Date, _) => {
                let at = times::civil(Temporal::Date.read(value)?)
                    .ok_or_else(|| mismatch(value, "in the range of a date"))?;
                self.in_order(message, [at.year(), at.month().into(), at.day().into()], out)?;
            }
            (Form::TimeOfDay, _) => {
                let at =
                    times::civil(Temporal::TimeOfDay.read(value)?).expect("it is on the first day");
                self.in_order(
                    message,
                    [
                        at.hour().into(),
                        at.minute().into(),
                        at.second().into(),
                        at.subsec_nanosecond(),
                    ],
                    out,
                )?;
            }
            (Form::Decimal { .. }, _) => self.decimal(message, value, None, out)?,
            (Form::DecimalText, _) => {
                self.in_order(
                    message,
                    [value.as_number().ok_or_else(|| mismatch(value, "a number"))?.as_str()],
                    out,
                )?;
            }
            (Form::Duration, _) => {
                let duration =
                    value.as_str().and_then(|text| text.parse::<prost_types::Duration>().ok());
                out.extend(
                    duration
                        .ok_or_else(|| mismatch(value, "a duration like \"1.5s\""))?
                        .encode_to_vec(),
                );
            }
            (Form::FieldMask, _) => {
                let paths =
                    input::string(value)?.split_terminator(',').map(forms::to_snake_case).collect();
                out.extend(prost_types::FieldMask { paths }.encode_to_vec());
            }
        }
        Ok(())
    }

    /// Writes the fields of a message from values in their order.
    fn in_order(
        &self,
        message: &Message,
        values: impl IntoIterator<Item: Into<Value>>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        message
            .fields
            .iter()
            .zip(values)
            .try_for_each(|(field, value)| self.field(field, &value.into(), 0, out))
    }

    /// Connect's readers need a decimal in the scale of its field.
    fn decimal(
        &self,
        message: &Message,
        value: &Value,
        digits: Option<Digits>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let text = input::quoted_number(value)?;
        let scale = digits.map_or_else(|| numbers::scale_of(text), |digits| digits.scale);
        let precision = digits
            .map(|it| it.precision)
            .filter(|precision| i64::from(*precision) >= i64::from(scale));
        let units = numbers::decimal(text, precision.unwrap_or(u32::MAX), scale)?;
        let count = BigInt::from_signed_bytes_be(&units).magnitude().to_string().len();
        let values = message.fields.iter().map(|field| match field.kind {
            Kind::Scalar(Type::Bytes) => Value::from(BASE64_STANDARD.encode(&units)),
            Kind::Scalar(Type::Uint32) => count.into(),
            _ => scale.into(),
        });
        self.in_order(message, values, out)
    }

    fn any(&self, object: &Map<String, Value>, level: usize, out: &mut Vec<u8>) -> Result<()> {
        let mut rest = object.clone();
        let url = rest.remove("@type").unwrap_or_default();
        let named = url.as_str().and_then(|url| Some((url.to_owned(), self.packed(url)?)));
        let (type_url, packed) =
            named.ok_or_else(|| mismatch(&url, "a message of the schema").within("@type"))?;
        let mut value = Vec::new();
        if self.messages[packed].form.shown_in(Forms::default()) == Form::Plain {
            self.members(&self.messages[packed], &rest, level, &mut value)?;
        } else if let Some(unknown) = rest.keys().find(|name| *name != "value") {
            return Err(Error::unknown_field(unknown));
        } else {
            let content = rest.get("value").unwrap_or(&Value::Null);
            self.encode(packed, content, level, &mut value)
                .map_err(|error| error.within("value"))?;
        }
        out.extend(prost_types::Any { type_url, value }.encode_to_vec());
        Ok(())
    }

    /// Whether null is a value of this type, and not the lack of one.
    fn holds_null(&self, kind: Kind) -> bool {
        match kind {
            Kind::Enum(id) => self.enums[id].is_null,
            Kind::Message(id) => self.messages[id].form == Form::Value,
            Kind::Scalar(_) => false,
        }
    }

    fn members(
        &self,
        message: &Message,
        object: &Map<String, Value>,
        level: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let mut given = Vec::with_capacity(object.len());
        let mut chosen = Vec::new();
        for (name, value) in object {
            let field = message.field_named(name).ok_or_else(|| Error::unknown_field(name))?;
            if value.is_null() && (field.is_repeated || !self.holds_null(field.kind)) {
                continue;
            }
            if let Some(oneof) = field.oneof {
                if chosen.contains(&oneof) {
                    let oneof = &message.oneofs[oneof];
                    return Err(Error::new(format!("another field of the oneof {oneof} is set"))
                        .within(name));
                }
                chosen.push(oneof);
            }
            given.push((field, name, value));
        }
        given.sort_by_key(|(field, ..)| field.number);
        if let Some(twice) = given.windows(2).find(|pair| pair[0].0.number == pair[1].0.number) {
            return Err(
                Error::new(format!("it is the same field as {}", twice[0].1)).within(twice[1].1)
            );
        }
        let is_given =
            |number: u32| given.binary_search_by_key(&number, |(field, ..)| field.number).is_ok();
        if let Some(missing) =
            message.fields.iter().find(|field| field.is_required && !is_given(field.number))
        {
            return Err(Error::new("the field is missing").within(&missing.name));
        }
        for (field, name, value) in given {
            self.field(field, value, level, out).map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn field(&self, field: &Field, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<()> {
        if let Some(entry) = self.entry_of(field) {
            return self.map(field.number, entry, value, limits::deeper(level)?, out);
        }
        if !field.is_repeated {
            let start = out.len();
            let content = self.tagged(field, value, level, out)?;
            if !field.has_presence && out[content..].iter().all(|byte| *byte == 0) {
                out.truncate(start);
            }
            return Ok(());
        }
        let items = input::array(value)?;
        let mut each = items.iter().enumerate();
        if !field.is_packed || items.is_empty() {
            return each.try_for_each(|(at, item)| {
                self.tagged(field, item, level, out).map(drop).map_err(|e| e.within(at))
            });
        }
        tag(field.number, WireType::LengthDelimited, out);
        with_length(out, |out| {
            each.try_for_each(|(at, item)| {
                self.bare(field, item, level, out).map_err(|e| e.within(at))
            })
        })
    }

    fn map(
        &self,
        number: u32,
        entry: &Message,
        value: &Value,
        level: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let keys = &entry.fields[0];
        let items = &entry.fields[1];
        for (name, item) in input::sorted(value)? {
            let key = match (keys.kind, name.parse()) {
                (Kind::Scalar(Type::Bool), Ok(truth)) => Value::Bool(truth),
                _ => Value::from(name.as_str()),
            };
            tag(number, WireType::LengthDelimited, out);
            let pair = |out: &mut Vec<u8>| {
                self.tagged(keys, &key, level, out)?;
                self.tagged(items, item, level, out).map(drop)
            };
            with_length(out, pair).map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    /// Writes one value with its tag, and returns where the tag ends.
    fn tagged(
        &self,
        field: &Field,
        value: &Value,
        level: usize,
        out: &mut Vec<u8>,
    ) -> Result<usize> {
        tag(field.number, field.wire_type(), out);
        let content = out.len();
        self.bare(field, value, level, out)?;
        Ok(content)
    }

    fn bare(&self, field: &Field, value: &Value, level: usize, out: &mut Vec<u8>) -> Result<()> {
        match field.kind {
            Kind::Scalar(kind) => scalar(kind, value, out)?,
            Kind::Enum(id) => varint::write(out, symbol(&self.enums[id], value)? as u64),
            Kind::Message(id) if field.is_group => {
                self.encode(id, value, level, out)?;
                tag(field.number, WireType::EndGroup, out);
            }
            Kind::Message(id)
                if matches!(self.messages[id].form, Form::Decimal { .. }) && !value.is_object() =>
            {
                with_length(out, |out| self.decimal(&self.messages[id], value, field.digits, out))?;
            }
            Kind::Message(id) => with_length(out, |out| self.encode(id, value, level, out))?,
        }
        Ok(())
    }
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

fn scalar(kind: Type, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    let text = || input::quoted_number(value);
    let mut delimited = |bytes: &[u8]| {
        varint::write(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    };
    match kind {
        Type::String => delimited(input::string(value)?.as_bytes()),
        Type::Bytes | Type::Message | Type::Group => delimited(&input::bytes(value)?),
        Type::Bool => out.push(input::boolean(value)?.into()),
        Type::Int32 | Type::Enum => varint::write(out, numbers::integer::<i32>(text()?)? as u64),
        Type::Int64 => varint::write(out, numbers::integer::<i64>(text()?)? as u64),
        Type::Uint32 => varint::write(out, numbers::integer::<u32>(text()?)?.into()),
        Type::Uint64 => varint::write(out, numbers::integer(text()?)?),
        Type::Sint32 => varint::write_zigzag(out, numbers::integer::<i32>(text()?)?.into()),
        Type::Sint64 => varint::write_zigzag(out, numbers::integer(text()?)?),
        Type::Fixed32 => out.extend(numbers::integer::<u32>(text()?)?.to_le_bytes()),
        Type::Fixed64 => out.extend(numbers::integer::<u64>(text()?)?.to_le_bytes()),
        Type::Sfixed32 => out.extend(numbers::integer::<i32>(text()?)?.to_le_bytes()),
        Type::Sfixed64 => out.extend(numbers::integer::<i64>(text()?)?.to_le_bytes()),
        Type::Float => out.extend(numbers::float::<f32>(text()?)?.to_le_bytes()),
        Type::Double => out.extend(numbers::float::<f64>(text()?)?.to_le_bytes()),
    }
    Ok(())
}

fn symbol(of: &Enum, value: &Value) -> Result<i32> {
    let number = match value {
        Value::Null if of.is_null => Some(0),
        Value::Number(number) => Some(numbers::integer(number.as_str())?)
            .filter(|it| of.is_open || of.name_of(*it).is_some()),
        _ => of.symbols.iter().find(|(_, name)| value == name).map(|(number, _)| *number),
    };
    number.ok_or_else(|| {
        let names = Vec::from_iter(of.symbols.iter().map(|(_, name)| name.as_str())).join(", ");
        mismatch(value, &format!("one of {names:.200}"))
    })
}
