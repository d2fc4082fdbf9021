//! Writes Avro's data as JSON while reading it.

use super::{Avro, Field, Id, Type, Width};
use crate::error::{Error, Result};
use crate::output::Output;
use crate::{Decoded, Forms, SchemaId, limits, numbers, varint};
use std::collections::BTreeMap;

struct Decoder<'a> {
    avro: &'a Avro,
    data: &'a [u8],
    out: Output,
}

pub fn decode(avro: &Avro, id: Id, data: &[u8], forms: Forms) -> Result<Decoded> {
    let mut decoder = Decoder { avro, data, out: Output::for_data(data, forms) };
    decoder.value(id)?;
    if !decoder.data.is_empty() {
        return Err(Error::new("bytes are left over after the data"));
    }
    decoder.out.finish(None)
}

impl<'a> Decoder<'a> {
    fn integer(&mut self, width: Width) -> Result<i64> {
        let number = varint::read_zigzag(&mut self.data)?;
        if width == Width::Int && i32::try_from(number).is_err() {
            return Err(Error::new("an int has more than 32 bits"));
        }
        Ok(number)
    }

    /// Reads the index of a symbol or a branch.
    fn one_of<T>(&mut self, choices: &'a [T], what: &str) -> Result<&'a T> {
        let chosen =
            usize::try_from(self.integer(Width::Long)?).ok().and_then(|index| choices.get(index));
        chosen.ok_or_else(|| Error::new(format!("the data has {what} that the schema lacks")))
    }

    /// Without a size, the bytes follow their length.
    fn bytes(&mut self, size: Option<usize>) -> Result<&'a [u8]> {
        let size = match size {
            Some(size) => size,
            None if self.avro.is_bare_bytes() => self.data.len(),
            None => self
                .integer(Width::Long)?
                .try_into()
                .map_err(|_| Error::new("a length is negative"))?,
        };
        self.data.split_off(..size).ok_or_else(Error::cut_short)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.bytes(Some(N))?.try_into().map_err(|_| Error::cut_short())
    }

    fn string(&mut self) -> Result<&'a str> {
        str::from_utf8(self.bytes(None)?).map_err(|_| Error::new("a string is not UTF-8"))
    }

    /// The number of items in the next block of an array or a map; `None` at its end.
    fn block(&mut self) -> Result<Option<u64>> {
        let count = self.integer(Width::Long)?;
        if count < 0 {
            // The block's size in bytes serves only readers that skip it.
            self.integer(Width::Long)?;
        }
        Ok((count != 0).then_some(count.unsigned_abs()))
    }

    fn value(&mut self, id: Id) -> Result<()> {
        match self.avro.get_in(id, self.out.forms) {
            Type::Null => self.out.raw("null"),
            Type::Boolean => match self.fixed()? {
                [byte @ (0 | 1)] => self.out.scalar(byte == 1),
                _ => return Err(Error::new("a boolean is neither 0 nor 1")),
            },
            Type::Integer(width) => self.integer(*width).map(|number| self.out.scalar(number))?,
            Type::Float => self.fixed().map(|bytes| self.out.float(f32::from_le_bytes(bytes)))?,
            Type::Double => self.fixed().map(|bytes| self.out.float(f64::from_le_bytes(bytes)))?,
            Type::String(_) => self.string().map(|text| self.out.scalar(text))?,
            Type::Bytes(size) => self.bytes(*size).map(|bytes| self.out.base64(bytes))?,
            Type::Decimal { size, scale, .. } => {
                let text = numbers::show_decimal(self.bytes(*size)?, *scale)?;
                self.out.raw(&text);
            }
            Type::VariableDecimal => {
                let scale = self.integer(Width::Int)? as i32;
                let text = numbers::show_decimal(self.bytes(None)?, scale)?;
                self.out.raw(&text);
            }
            Type::Uuid => {
                let uuid = SchemaId::Guid(u128::from_be_bytes(self.fixed()?));
                self.out.scalar(uuid.to_string());
            }
            Type::Temporal(temporal, width, unit) => {
                let units = self.integer(*width)?;
                match temporal.show(i128::from(units) * unit) {
                    Some(text) => self.out.scalar(text),
                    None => self.out.scalar(units),
                }
            }
            Type::Enum(symbols, _) => {
                self.one_of(symbols, "an enum's symbol").map(|symbol| self.out.scalar(symbol))?
            }
            Type::Record(fields, added) => self.record(fields, added)?,
            Type::Array(item) => self.array(*item)?,
            Type::Map(value) => self.map(*value)?,
            Type::Numbers(branches) => self.union(branches, false)?,
            Type::Union(branches) => {
                self.union(branches, self.avro.optional(branches).is_none())?
            }
        }
        Ok(())
    }

    fn union(&mut self, branches: &'a [Id], names_branch: bool) -> Result<()> {
        let branch = *self.one_of(branches, "a union's branch")?;
        if !names_branch || matches!(self.avro.get(branch), Type::Null) {
            return self.value(branch);
        }
        self.out.open(b'{')?;
        self.out.member(self.avro.name(branch))?;
        self.value(branch)?;
        self.out.close(b'}');
        Ok(())
    }

    fn record(&mut self, fields: &[Field], added: &[(String, String)]) -> Result<()> {
        self.out.open(b'{')?;
        for field in fields {
            self.out.member(&field.name)?;
            let from = self.out.bytes.len();
            self.value(field.kind)?;
            self.out.repeat_as(field.former.as_deref(), from)?;
        }
        self.out.added(added)?;
        self.out.close(b'}');
        Ok(())
    }

    fn array(&mut self, item: Id) -> Result<()> {
        self.out.open(b'[')?;
        while let Some(count) = self.block()? {
            for left in (0..count).rev() {
                self.out.item()?;
                let unread = self.data.len();
                let written = self.out.bytes.len();
                self.value(item)?;
                // Items without bytes are all alike, so too many of them show at the first.
                if self.data.len() == unread {
                    let each = self.out.bytes.len() - written + 1;
                    limits::check_json(each.saturating_mul(left.try_into().unwrap_or(usize::MAX)))?;
                }
            }
        }
        self.out.close(b']');
        Ok(())
    }

    fn map(&mut self, value: Id) -> Result<()> {
        self.out.open(b'{')?;
        let start = self.out.bytes.len();
        let mut members = BTreeMap::new();
        let mut is_sorted = true;
        while let Some(count) = self.block()? {
            for _ in 0..count {
                let key = self.string()?;
                is_sorted &= members.last_key_value().is_none_or(|(last, _)| *last < key);
                self.out.member(key)?;
                let from = self.out.bytes.len() - start;
                self.value(value)?;
                // Of equal keys the last counts, as in Avro's libraries.
                self.out.is_complete &=
                    members.insert(key, from..self.out.bytes.len() - start).is_none();
            }
        }
        if !is_sorted {
            let unsorted = self.out.bytes.split_off(start);
            for (key, place) in members {
                self.out.member(key)?;
                self.out.bytes.extend_from_slice(&unsorted[place]);
            }
        }
        self.out.close(b'}');
        Ok(())
    }
}
