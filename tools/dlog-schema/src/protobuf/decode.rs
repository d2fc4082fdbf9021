//! Writes a Protobuf message as JSON. Fields may come in any order and more than once, so it first
//! notes where they are. No tree of values is built, since that takes a hundred times the data.

use super::forms::{self, Form};
use super::wire::{self, Item, Scalar};
use super::{Field, Id, Kind, Message, Protobuf};
use crate::error::Result;
use crate::output::Output;
use crate::times::{SECOND, Temporal};
use crate::{Decoded, Forms, numbers};
use jiff::civil::{Date, Time};
use std::collections::BTreeMap;
use std::ops::Range;

/// Ten thousand years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

/// Some neighbours in [`Decoder::items`].
type Items = Range<usize>;

struct Decoder<'a> {
    file: &'a Protobuf,
    data: &'a [u8],
    /// A stack with the items of each message that is being written.
    items: Vec<Item>,
    out: Output,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key<'a> {
    Bool(bool),
    Signed(i64),
    Unsigned(u64),
    Text(&'a str),
}

pub fn decode(file: &Protobuf, id: Id, data: &[u8], forms: Forms) -> Result<Decoded> {
    let mut decoder =
        Decoder { file, data, items: Vec::with_capacity(32), out: Output::for_data(data, forms) };
    decoder.items.push(Item::whole(data)?);
    decoder.message(&file.messages[id], 0..1)?;
    decoder.out.finish(Some(file.messages[id].name.to_string()))
}

impl<'a> Decoder<'a> {
    /// Gives `work` the items of a message. If it has several parts, they are merged.
    fn within<T>(
        &mut self,
        message: &Message,
        parts: Items,
        work: impl FnOnce(&mut Self, Items) -> Result<T>,
    ) -> Result<T> {
        let first = self.items.len();
        for part in parts {
            self.out.is_complete &=
                wire::scan(message, self.data, self.items[part], &mut self.items)?;
        }
        let count = wire::arrange(message, &mut self.items[first..]);
        let result = work(self, first..first + count);
        self.items.truncate(first);
        result
    }

    /// The items of one field among `all` of its message.
    fn of_field(&self, all: &Items, index: usize) -> Items {
        let first_of = |index| {
            all.start + self.items[all.clone()].partition_point(|it| (it.field as usize) < index)
        };
        first_of(index)..first_of(index + 1)
    }

    /// The value of a single field is its last.
    fn last(&self, kind: Kind, own: Items) -> Result<Scalar<'a>> {
        kind.read(&mut self.items[own].last().map_or(kind.zero(), |item| item.of(self.data)))
    }

    fn get(&self, message: &Message, all: &Items, index: usize) -> Result<Scalar<'a>> {
        self.last(message.fields[index].kind, self.of_field(all, index))
    }

    fn message(&mut self, message: &Message, parts: Items) -> Result<()> {
        self.within(message, parts, |this, all| {
            if let Some(text) = this.as_string(message, &all) {
                this.out.scalar(text);
                return Ok(());
            }
            if let Some(number) = this.as_number(message, &all) {
                this.out.raw(&number);
                return Ok(());
            }
            match message.form {
                Form::Wrapper => this.field(&message.fields[0], all)?,
                Form::Value if all.is_empty() => this.out.raw("null"),
                Form::Value => {
                    this.field(&message.fields[this.items[all.start].field as usize], all)?
                }
                _ => {
                    this.out.open(b'{')?;
                    if message.form == Form::Any {
                        this.any(message, all)
                    } else {
                        this.members(message, all)
                    }?;
                    this.out.close(b'}');
                }
            }
            Ok(())
        })
    }

    /// The string that stands for a message of its form, if one can.
    fn as_string(&self, message: &Message, all: &Items) -> Option<String> {
        let number = |index| {
            if let Ok(Scalar::Signed(it)) = self.get(message, all, index) { Some(it) } else { None }
        };
        let nanos =
            |index| number(index).map(i128::from).filter(|nanos| (0..SECOND).contains(nanos));
        let small = |index| i8::try_from(number(index)?).ok();
        match message.form.shown_in(self.out.forms) {
            // The year 0 stands for a date without one.
            Form::Date => {
                let year = i16::try_from(number(0)?).ok().filter(|year| *year > 0)?;
                Some(Date::new(year, small(1)?, small(2)?).ok()?.to_string())
            }
            Form::TimeOfDay => {
                let time = Time::new(small(0)?, small(1)?, small(2)?, nanos(3)? as i32).ok()?;
                Temporal::TimeOfDay.show(time.duration_since(Time::MIN).as_nanos())
            }
            Form::Timestamp => Temporal::Utc.show(i128::from(number(0)?) * SECOND + nanos(1)?),
            Form::Duration => {
                let seconds =
                    number(0).filter(|seconds| seconds.unsigned_abs() <= DURATION_SECONDS_MAX)?;
                let duration = prost_types::Duration { seconds, nanos: number(1)? as i32 };
                (duration.normalized() == duration).then(|| duration.to_string())
            }
            Form::FieldMask => {
                self.items[all.clone()].iter().try_fold(String::new(), |text, item| {
                    let path = str::from_utf8(item.of(self.data))
                        .ok()
                        .filter(|it| !it.is_empty() && !it.contains(','))?;
                    let spelt = Some(forms::to_camel_case(path))
                        .filter(|spelt| forms::to_snake_case(spelt) == path)?;
                    Some(if text.is_empty() { spelt } else { text + "," + &spelt })
                })
            }
            _ => None,
        }
    }

    fn as_number(&self, message: &Message, all: &Items) -> Option<String> {
        let get = |index| self.get(message, all, index).ok();
        match message.form.shown_in(self.out.forms) {
            Form::Decimal { units, scale } => {
                let (Scalar::Bytes(units), Scalar::Signed(scale)) = (get(units)?, get(scale)?)
                else {
                    return None;
                };
                numbers::show_decimal(units, scale as i32).ok()
            }
            Form::DecimalText => {
                let Scalar::Text(text) = get(0)? else { return None };
                text.parse::<serde_json::Number>().ok().map(|number| number.to_string())
            }
            _ => None,
        }
    }

    fn any(&mut self, any: &Message, all: Items) -> Result<()> {
        let url = if let Scalar::Text(url) = self.get(any, &all, 0)? { url } else { "" };
        let Some(packed) = self.file.packed(url).map(|id| &self.file.messages[id]) else {
            return self.members(any, all);
        };
        let content = self.of_field(&all, 1).next_back().map_or(0..0, |last| last..last + 1);
        self.out.member("@type")?;
        self.out.scalar(url);
        if packed.form.shown_in(Forms::default()) == Form::Plain {
            return self.within(packed, content, |this, all| this.members(packed, all));
        }
        self.out.member("value")?;
        self.message(packed, content)
    }

    fn members(&mut self, message: &Message, mut rest: Items) -> Result<()> {
        for (index, field) in (0..).zip(&message.fields) {
            let count =
                self.items[rest.clone()].iter().take_while(|item| item.field == index).count();
            if count > 0 || !field.has_presence {
                self.out.member(&field.name)?;
                let from = self.out.bytes.len();
                self.field(field, rest.start..rest.start + count)?;
                self.out.repeat_as(field.former.as_deref(), from)?;
            }
            rest.start += count;
        }
        self.out.added(&message.added)
    }

    fn field(&mut self, field: &Field, own: Items) -> Result<()> {
        if let Some(entry) = self.file.entry_of(field) {
            return self.map(entry, own);
        }
        if !field.is_repeated {
            return self.value(field.kind, own);
        }
        self.out.open(b'[')?;
        for at in own {
            if field.kind.is_packable() {
                let mut numbers = self.items[at].of(self.data);
                while !numbers.is_empty() {
                    self.out.item()?;
                    self.scalar(field.kind, field.kind.read(&mut numbers)?);
                }
            } else {
                self.out.item()?;
                self.value(field.kind, at..at + 1)?;
            }
        }
        self.out.close(b']');
        Ok(())
    }

    fn map(&mut self, entry: &Message, own: Items) -> Result<()> {
        // Of equal keys the last counts.
        let mut entries = BTreeMap::new();
        for at in own {
            let key = match self.within(entry, at..at + 1, |this, all| this.get(entry, &all, 0))? {
                Scalar::Bool(truth) => Key::Bool(truth),
                Scalar::Signed(number) => Key::Signed(number),
                Scalar::Unsigned(number) => Key::Unsigned(number),
                Scalar::Text(text) => Key::Text(text),
                _ => unreachable!("a message with another key is no entry"),
            };
            entries.insert(key, at);
        }
        self.out.open(b'{')?;
        for (key, at) in entries {
            match key {
                Key::Bool(truth) => self.out.member(&truth.to_string())?,
                Key::Signed(number) => self.out.member(&number.to_string())?,
                Key::Unsigned(number) => self.out.member(&number.to_string())?,
                Key::Text(text) => self.out.member(text)?,
            }
            self.within(entry, at..at + 1, |this, all| {
                this.value(entry.fields[1].kind, this.of_field(&all, 1))
            })?;
        }
        self.out.close(b'}');
        Ok(())
    }

    fn value(&mut self, kind: Kind, own: Items) -> Result<()> {
        match kind {
            Kind::Message(id) => self.message(&self.file.messages[id], own),
            _ => self.last(kind, own).map(|value| self.scalar(kind, value)),
        }
    }

    fn scalar(&mut self, kind: Kind, value: Scalar<'_>) {
        match (kind, value) {
            (Kind::Enum(id), Scalar::Signed(0)) if self.file.enums[id].is_null => {
                self.out.raw("null")
            }
            (Kind::Enum(id), Scalar::Signed(number))
                if let Some(name) = self.file.enums[id].name_of(number as i32) =>
            {
                self.out.scalar(name);
            }
            (_, Scalar::Bool(truth)) => self.out.scalar(truth),
            (_, Scalar::Signed(number)) => self.out.scalar(number),
            (_, Scalar::Unsigned(number)) => self.out.scalar(number),
            (_, Scalar::Float(number)) => self.out.float(number),
            (_, Scalar::Double(number)) => self.out.float(number),
            (_, Scalar::Text(text)) => self.out.scalar(text),
            (_, Scalar::Bytes(bytes)) => self.out.base64(bytes),
        }
    }
}
