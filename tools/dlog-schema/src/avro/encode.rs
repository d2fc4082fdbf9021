//! Writes JSON as Avro's data.

use super::{Avro, Field, Id, Type, Width};
use crate::error::{Error, Result};
use crate::input::{self, mismatch};
use crate::limits::{self, DEFAULTS_MAX};
use crate::{FieldType, Temporal, numbers, varint};
use serde_json::Value;

struct Encoder<'a> {
    avro: &'a Avro,
    out: &'a mut Vec<u8>,
    defaults_left: usize,
    /// Whether the line names the branch of an optional value, as only Avro's own JSON does.
    has_avro_union: bool,
    /// Whether it has a string that stands for other bytes in Avro's own JSON.
    has_bytes: bool,
}

/// Where a value stands.
#[derive(Clone, Copy, Default)]
struct Place {
    level: usize,
    spelling: Spelling,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Spelling {
    /// As dlog prints it.
    #[default]
    Own,
    /// Avro's JSON writes bytes as characters, and each union with its branch's name.
    Avro,
    /// A default is like that, but without those names.
    Default,
}

impl Place {
    fn deeper(self) -> Result<Place> {
        Ok(Place { level: limits::deeper(self.level)?, ..self })
    }
}

pub fn encode(avro: &Avro, value: &Value, is_avro_json: bool, out: &mut Vec<u8>) -> Result<()> {
    let mut encoder = Encoder::new(avro, out);
    let spelling = if is_avro_json { Spelling::Avro } else { Spelling::Own };
    let written = encoder.value(avro.root, value, Place { level: 0, spelling });
    if encoder.has_avro_union && encoder.has_bytes {
        return Err(Error::new(
            "it seems to be Avro's own JSON, which spells bytes otherwise; --avro-json reads that",
        ));
    }
    written
}

/// The data of a field's default, if it has a valid one.
pub(super) fn default_of(avro: &Avro, field: &Field) -> Option<Vec<u8>> {
    field.default.as_ref()?;
    let mut out = Vec::new();
    Encoder::new(avro, &mut out).default(field, Place::default()).ok()?;
    Some(out)
}

/// The typed forms are taken too. The plain ones are never the same kind of JSON.
fn type_for<'a>(avro: &'a Avro, id: Id, value: &Value) -> &'a Type {
    match (avro.types[id].typed.as_deref(), value) {
        (
            Some(typed @ (Type::Decimal { .. } | Type::VariableDecimal | Type::Numbers(_))),
            Value::Number(_),
        )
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

fn bytes_as_characters(value: &Value) -> Result<Vec<u8>> {
    let bytes = input::string(value)?.chars().map(|character| u8::try_from(character).ok());
    bytes.collect::<Option<_>>().ok_or_else(|| mismatch(value, "a string of bytes"))
}

fn uuid(value: &Value) -> Result<[u8; 16]> {
    let parsed = uuid::Uuid::try_parse(input::string(value)?);
    parsed.map(uuid::Uuid::into_bytes).map_err(|_| mismatch(value, "a UUID"))
}

/// Java reads a UUID only with its dashes.
fn uuid_text(value: &Value) -> Result<&str> {
    let text = input::string(value)?;
    let is_valid = uuid(value).is_ok() && text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    if is_valid {
        Ok(text)
    } else {
        Err(mismatch(value, "a UUID like \"123e4567-e89b-12d3-a456-426614174000\""))
    }
}

/// The count of `unit` nanoseconds, from a text or from that count itself.
fn time_units(value: &Value, temporal: Temporal, width: Width, unit: i128) -> Result<i64> {
    if value.is_number() {
        let units = integer(value, width)?;
        // Readers fail at other dates and times of day. A timestamp far away often stands for
        // "never".
        if matches!(temporal, Temporal::Utc | Temporal::Local)
            || temporal.show(i128::from(units) * unit).is_some()
        {
            return Ok(units);
        }
    }
    let nanos = temporal.read(value)?;
    if nanos % unit != 0 {
        return Err(Error::new(format!(
            "{value} would be rounded: its type has fewer digits of a second"
        )));
    }
    (nanos / unit).try_into().map_err(|_| mismatch(value, "in the range of its type"))
}

impl<'a> Encoder<'a> {
    fn new(avro: &'a Avro, out: &'a mut Vec<u8>) -> Encoder<'a> {
        Encoder { avro, out, defaults_left: DEFAULTS_MAX, has_avro_union: false, has_bytes: false }
    }

    fn count(&mut self, count: usize) {
        varint::write_zigzag(self.out, count as i64);
    }

    fn bytes(&mut self, bytes: &[u8], size: Option<usize>) -> Result<()> {
        match size {
            None if self.avro.is_bare_bytes() => {}
            None => self.count(bytes.len()),
            Some(size) if size == bytes.len() => {}
            Some(size) => {
                return Err(Error::new(format!(
                    "it takes {} bytes, and its type has {size}",
                    bytes.len()
                )));
            }
        }
        self.out.extend_from_slice(bytes);
        limits::check_json(self.out.len())
    }

    fn value(&mut self, id: Id, value: &Value, place: Place) -> Result<()> {
        let kind = type_for(self.avro, id, value);
        let is_own = place.spelling == Spelling::Own || !value.is_string();
        if is_own && matches!(kind, Type::Bytes(_) | Type::Decimal { .. }) {
            self.has_bytes |= value.as_str().is_some_and(|text| !text.is_empty());
        }
        match kind {
            Type::Null => value.as_null().ok_or_else(|| mismatch(value, "null"))?,
            Type::Boolean => self.out.push(input::boolean(value)?.into()),
            Type::Integer(width) => varint::write_zigzag(self.out, integer(value, *width)?),
            Type::Float => {
                self.out.extend(numbers::float::<f32>(input::number(value)?)?.to_le_bytes())
            }
            Type::Double => {
                self.out.extend(numbers::float::<f64>(input::number(value)?)?.to_le_bytes())
            }
            Type::String(FieldType::Uuid) => self.bytes(uuid_text(value)?.as_bytes(), None)?,
            Type::String(_) => self.bytes(input::string(value)?.as_bytes(), None)?,
            Type::Bytes(size) | Type::Decimal { size, .. } if !is_own => {
                self.bytes(&bytes_as_characters(value)?, *size)?;
            }
            Type::Uuid if !is_own => self.bytes(&bytes_as_characters(value)?, Some(16))?,
            Type::Bytes(size) => self.bytes(&input::bytes(value)?, *size)?,
            Type::Uuid => self.out.extend(uuid(value)?),
            Type::Decimal { size, precision, scale } => {
                // With a scale above the precision, Connect says nothing of the digits.
                let digits =
                    if i64::from(*scale) > i64::from(*precision) { u32::MAX } else { *precision };
                let mut units = numbers::decimal(input::quoted_number(value)?, digits, *scale)?;
                let sign = if units[0] < 0x80 { 0 } else { 0xff };
                let padding = size.map_or(0, |size| {
                    size.min(limits::DECIMAL_DIGITS_MAX).saturating_sub(units.len())
                });
                units.splice(..0, std::iter::repeat_n(sign, padding));
                self.bytes(&units, *size)?;
            }
            Type::VariableDecimal => {
                let text = input::number(value)?;
                let scale = numbers::scale_of(text);
                varint::write_zigzag(self.out, scale.into());
                self.bytes(&numbers::decimal(text, u32::MAX, scale)?, None)?;
            }
            Type::Temporal(temporal, width, unit) => {
                varint::write_zigzag(self.out, time_units(value, *temporal, *width, *unit)?)
            }
            Type::Enum(symbols, _) => {
                let index = symbols.iter().position(|symbol| value == symbol);
                self.count(index.ok_or_else(|| {
                    mismatch(value, &format!("one of {:.200}", symbols.join(", ")))
                })?);
            }
            Type::Record(fields, _) => self.record(fields, value, place.deeper()?)?,
            Type::Array(item) => {
                self.block(input::array(value)?.iter().enumerate(), |this, (index, value)| {
                    this.value(*item, value, place.deeper()?).map_err(|error| error.within(index))
                })?
            }
            Type::Map(item) => {
                self.block(input::sorted(value)?.into_iter(), |this, (key, value)| {
                    this.bytes(key.as_bytes(), None)?;
                    this.value(*item, value, place.deeper()?).map_err(|error| error.within(key))
                })?
            }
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
        let index = preferred
            .into_iter()
            .find_map(|name| branches.iter().position(|it| self.avro.name(*it) == name));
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
            && let Some(unknown) =
                object.keys().find(|name| fields.iter().all(|field| field.name != **name))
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
            return self
                .value(field.kind, &Value::Null, place)
                .map_err(|_| Error::new("the field is missing"));
        };
        let default = serde_json::from_str(default).map_err(|error| Error::new(error.to_string()));
        let written = default.and_then(|it| {
            self.value(field.kind, &it, Place { spelling: Spelling::Default, ..place })
        });
        written.map_err(|_| {
            Error::new("the field is missing, and the schema's default for it can't be used")
        })
    }

    /// The content of `{"BRANCH":value}`, unless that could be a value of the branch itself.
    fn without_branch_name<'v>(
        &self,
        branch: Id,
        value: &'v Value,
        spelling: Spelling,
    ) -> Option<&'v Value> {
        let avro = self.avro;
        let name = self.avro.name(branch);
        let inner = value.as_object().filter(|object| object.len() == 1)?.get(name)?;
        let takes_objects = |id| {
            matches!(
                avro.get(avro.unless_null(id)),
                Type::Record(..) | Type::Map(_) | Type::Union(_)
            )
        };
        let is_named = match (spelling, avro.get(branch)) {
            (Spelling::Own, Type::Record(fields, _)) => {
                fields.iter().all(|field| field.name != name)
            }
            (Spelling::Own, Type::Map(item)) => inner.is_object() && !takes_objects(*item),
            _ => spelling != Spelling::Default,
        };
        is_named.then_some(inner)
    }

    fn union(&mut self, branches: &[Id], value: &Value, place: Place) -> Result<()> {
        if let Some(null) = self.avro.null_in(branches)
            && value.is_null()
        {
            self.count(null);
            return Ok(());
        }
        let first = (place.spelling == Spelling::Default && !branches.is_empty()).then_some(0);
        if let Some(index) = self.avro.optional(branches).or(first) {
            self.count(index);
            let inner = self.without_branch_name(branches[index], value, place.spelling);
            self.has_avro_union |= inner.is_some();
            return self.value(branches[index], inner.unwrap_or(value), place);
        }
        let avro = self.avro;
        let names = || branches.iter().map(|branch| avro.name(*branch));
        let only = value
            .as_object()
            .filter(|object| object.len() == 1)
            .and_then(|object| object.iter().next());
        let chosen = only.and_then(|(name, inner)| {
            Some((names().position(|known| known == name)?, name, inner))
        });
        let Some((index, name, inner)) = chosen else {
            let names = Vec::from_iter(names()).join(", ");
            return Err(mismatch(
                value,
                &format!("{{\"BRANCH\":value}} with one of the branches {names:.200}"),
            ));
        };
        self.count(index);
        self.value(branches[index], inner, place.deeper()?).map_err(|error| error.within(name))
    }
}
