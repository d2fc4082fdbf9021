//! Writes JSON as Avro's data.

use super::{Avro, Field, Id, Type, Width};
use crate::error::{Error, Result};
use crate::input::{self, mismatch};
use crate::limits::{self, DEFAULTS_MAX};
use crate::{numbers, varint};
use serde_json::Value;

struct Encoder<'a> {
    avro: &'a Avro,
    out: &'a mut Vec<u8>,
    defaults_left: usize,
}

/// Where a value stands.
#[derive(Clone, Copy, Default)]
struct Place {
    level: usize,
    /// A default writes bytes as characters, and a union without its branch's name.
    in_default: bool,
}

impl Place {
    fn deeper(self) -> Result<Place> {
        Ok(Place { level: limits::deeper(self.level)?, ..self })
    }
}

pub fn encode(avro: &Avro, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    Encoder { avro, out, defaults_left: DEFAULTS_MAX }.value(avro.root, value, Place::default())
}

/// The data of a field's default, if it has a valid one.
pub(super) fn default_of(avro: &Avro, field: &Field) -> Option<Vec<u8>> {
    field.default.as_ref()?;
    let mut out = Vec::new();
    Encoder { avro, out: &mut out, defaults_left: DEFAULTS_MAX }.default(field, Place::default()).ok()?;
    Some(out)
}

/// The typed forms are taken too. The plain ones are never the same kind of JSON.
fn type_for<'a>(avro: &'a Avro, id: Id, value: &Value) -> &'a Type {
    match (avro.types[id].typed.as_deref(), value) {
        (Some(typed @ (Type::Decimal { .. } | Type::VariableDecimal | Type::Numbers(_))), Value::Number(_))
        | (Some(typed @ (Type::Temporal(..) | Type::Numbers(_))), Value::String(_)) => typed,
        _ => avro.get(id),
    }
}

fn integer(value: &Value, width: Width) -> Result<i64> {
    match width {
        Width::Int => numbers::integer::<i32>(input::number(value)?).map(i64::from),
        Width::Long => numbers::integer(input::number(value)?),
    }
}

fn bytes_of_default(value: &Value) -> Result<Vec<u8>> {
    let bytes = input::string(value)?.chars().map(|character| u8::try_from(character).ok());
    bytes.collect::<Option<_>>().ok_or_else(|| mismatch(value, "a string of bytes"))
}

fn uuid(value: &Value) -> Result<[u8; 16]> {
    let digits = input::string(value)?.replace('-', "");
    let number = u128::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 32 && !digits.starts_with('+'));
    number.map(u128::to_be_bytes).ok_or_else(|| mismatch(value, "a UUID"))
}

impl Encoder<'_> {
    fn count(&mut self, count: usize) {
        varint::write_zigzag(self.out, count as i64);
    }

    fn bytes(&mut self, bytes: &[u8], size: Option<usize>) -> Result<()> {
        match size {
            None if self.avro.is_bare_bytes() => {}
            None => self.count(bytes.len()),
            Some(size) if size == bytes.len() => {}
            Some(size) => return Err(Error::new(format!("it takes {} bytes, and its type has {size}", bytes.len()))),
        }
        self.out.extend_from_slice(bytes);
        limits::check_json(self.out.len())
    }

    fn value(&mut self, id: Id, value: &Value, place: Place) -> Result<()> {
        match type_for(self.avro, id, value) {
            Type::Null => value.as_null().ok_or_else(|| mismatch(value, "null"))?,
            Type::Boolean => self.out.push(input::boolean(value)?.into()),
            Type::Integer(width) => varint::write_zigzag(self.out, integer(value, *width)?),
            Type::Float => self.out.extend(numbers::float::<f32>(input::number(value)?)?.to_le_bytes()),
            Type::Double => self.out.extend(numbers::float::<f64>(input::number(value)?)?.to_le_bytes()),
            Type::String(_) => self.bytes(input::string(value)?.as_bytes(), None)?,
            Type::Bytes(size) | Type::Decimal { size, .. } if place.in_default => {
                self.bytes(&bytes_of_default(value)?, *size)?;
            }
            Type::Uuid if place.in_default => self.bytes(&bytes_of_default(value)?, Some(16))?,
            Type::Bytes(size) => self.bytes(&input::bytes(value)?, *size)?,
            Type::Uuid => self.out.extend(uuid(value)?),
            Type::Decimal { size, precision, scale } => {
                // With a scale above the precision, Connect says nothing of the digits.
                let digits = if i64::from(*scale) > i64::from(*precision) { u32::MAX } else { *precision };
                let mut units = numbers::decimal(input::quoted_number(value)?, digits, *scale)?;
                let sign = if units[0] < 0x80 { 0 } else { 0xff };
                let padding = size.map_or(0, |size| size.min(limits::DECIMAL_DIGITS_MAX).saturating_sub(units.len()));
                units.splice(..0, std::iter::repeat_n(sign, padding));
                self.bytes(&units, *size)?;
            }
            Type::VariableDecimal => {
                let text = input::number(value)?;
                let scale = numbers::scale_of(text);
                varint::write_zigzag(self.out, scale.into());
                self.bytes(&numbers::decimal(text, u32::MAX, scale)?, None)?;
            }
            Type::Temporal(_, width, _) if value.is_number() => varint::write_zigzag(self.out, integer(value, *width)?),
            Type::Temporal(temporal, _, unit) => {
                let nanos = temporal.read(value)?;
                if nanos % unit != 0 {
                    return Err(Error::new(format!("{value} would be rounded: its type has fewer digits of a second")));
                }
                let units = (nanos / unit).try_into().map_err(|_| mismatch(value, "in the range of its type"))?;
                varint::write_zigzag(self.out, units);
            }
            Type::Enum(symbols, _) => {
                let index = symbols.iter().position(|symbol| value == symbol);
                self.count(index.ok_or_else(|| mismatch(value, &format!("one of {:.200}", symbols.join(", "))))?);
            }
            Type::Record(fields, _) => self.record(fields, value, place.deeper()?)?,
            Type::Array(item) => self.block(input::array(value)?.iter().enumerate(), |this, (index, value)| {
                this.value(*item, value, place.deeper()?).map_err(|error| error.within(index))
            })?,
            Type::Map(item) => self.block(input::sorted(value)?.into_iter(), |this, (key, value)| {
                this.bytes(key.as_bytes(), None)?;
                this.value(*item, value, place.deeper()?).map_err(|error| error.within(key))
            })?,
            Type::Numbers(branches) => self.number(branches, value, place)?,
            Type::Union(branches) => self.union(branches, value, place)?,
        }
        Ok(())
    }

    /// Writes an integer in the narrowest branch that holds it, and any other number in the widest.
    fn number(&mut self, branches: &[Id], value: &Value, place: Place) -> Result<()> {
        let preferred = match value.as_i64().map(i32::try_from) {
            Some(Ok(_)) => ["int", "long", "double"],
            Some(Err(_)) => ["long", "double", "float"],
            None => ["double", "float", "long"],
        };
        let index = preferred.into_iter().find_map(|name| branches.iter().position(|it| self.avro.name(*it) == name));
        let index = index.expect("it has two of the four types of numbers");
        self.count(index);
        self.value(branches[index], value, place)
    }

    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        if items.len() > 0 {
            self.count(items.len());
        }
        items.try_for_each(|item| write(self, item))?;
        self.count(0);
        Ok(())
    }

    fn record(&mut self, fields: &[Field], value: &Value, place: Place) -> Result<()> {
        let object = input::object(value)?;
        let given = Vec::from_iter(fields.iter().map(|field| object.get(&field.name)));
        // A misspelt field is missing too, but its own name says more.
        if given.iter().flatten().count() < object.len()
            && let Some(unknown) = object.keys().find(|name| fields.iter().all(|field| field.name != **name))
        {
            return Err(Error::unknown_field(unknown));
        }
        for (field, given) in fields.iter().zip(given) {
            let written = match given {
                Some(value) => self.value(field.kind, value, place),
                None => self.default(field, place),
            };
            written.map_err(|error| error.within(&field.name))?;
        }
        Ok(())
    }

    fn default(&mut self, field: &Field, place: Place) -> Result<()> {
        let too_many = || Error::new(format!("the line takes more than {DEFAULTS_MAX} defaults"));
        self.defaults_left = self.defaults_left.checked_sub(1).ok_or_else(too_many)?;
        let Some(default) = &field.default else {
            return self.value(field.kind, &Value::Null, place).map_err(|_| Error::new("the field is missing"));
        };
        let default = serde_json::from_str(default).map_err(|error| Error::new(error.to_string()));
        let written = default.and_then(|it| self.value(field.kind, &it, Place { in_default: true, ..place }));
        written.map_err(|_| Error::new("the field is missing, and the schema's default for it can't be used"))
    }

    fn union(&mut self, branches: &[Id], value: &Value, place: Place) -> Result<()> {
        if let Some(null) = self.avro.null_in(branches).filter(|_| value.is_null()) {
            self.count(null);
            return Ok(());
        }
        let first = (place.in_default && !branches.is_empty()).then_some(0);
        if let Some(index) = self.avro.optional(branches).or(first) {
            self.count(index);
            return self.value(branches[index], value, place);
        }
        let avro = self.avro;
        let names = || branches.iter().map(|branch| avro.name(*branch));
        let only = value.as_object().filter(|object| object.len() == 1).and_then(|object| object.iter().next());
        let chosen = only.and_then(|(name, inner)| Some((names().position(|known| known == name)?, name, inner)));
        let Some((index, name, inner)) = chosen else {
            let names = Vec::from_iter(names()).join(", ");
            return Err(mismatch(value, &format!("{{\"BRANCH\":value}} with one of the branches {names:.200}")));
        };
        self.count(index);
        self.value(branches[index], inner, place.deeper()?).map_err(|error| error.within(name))
    }
}
