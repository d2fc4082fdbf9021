//! [`Converter`]: makes an Arrow batch from records, with only the columns that it is given.

use super::builder::Builder;
use super::columns::{self, Column, Field, Type};
use super::decoder::Decoded;
use super::source::Topic;
use super::times::Zone;
use super::warnings::Warnings;
use super::{json, numbers, sample};
use crate::error::{Kind, Result};
use datafusion::arrow::array::{
    ArrayRef, BinaryArray, Int32Array, Int64Array, RecordBatch, RecordBatchOptions, StringArray,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use dlog_client::{ConsumedRecord, Record, TimestampMs};
use dlog_format::records::envelope::HeaderJson;
use dlog_format::records::framing::Part;
use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The most characters of a value that an error shows.
const SHOWN_MAX: usize = 60;

/// What the batches are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A value that doesn't fit its column is an error. The function of this name declares fields.
    Query(&'static str),
    /// Such a field is NULL. `_value` has the original, and is NULL where the fields hold all of
    /// it.
    Export,
}

/// What the user should hear of, because a sample has chosen the fields.
#[derive(Clone, Debug, Default)]
pub struct Doubts {
    /// Numbers in any column of text.
    pub of_numbers: bool,
    /// Anything but text in these.
    pub of_fields: BTreeSet<String>,
    /// Those of them that had no value in the sample. Anything but text there is an error.
    pub without_values: BTreeSet<String>,
    /// Fields that are no column.
    pub of_others: bool,
}

#[derive(Debug)]
pub struct Converter {
    pub schema: SchemaRef,
    topic: String,
    columns: Vec<Column>,
    fields: Vec<Field>,
    /// The index of each field, by its name.
    places: HashMap<String, usize>,
    purpose: Purpose,
    doubts: Doubts,
    warnings: Warnings,
    other_values: AtomicU64,
    misfits: AtomicU64,
    garbled: AtomicU64,
    undecoded: AtomicU64,
}

impl Converter {
    pub fn new(
        topic: &str,
        columns: Vec<Column>,
        purpose: Purpose,
        warnings: &Warnings,
    ) -> Converter {
        let fields = Vec::from_iter(columns.iter().filter_map(Column::field).cloned());
        Converter {
            schema: columns::schema(&columns, &Zone::default()),
            topic: topic.to_owned(),
            places: fields.iter().map(|field| field.name.clone()).zip(0..).collect(),
            columns,
            fields,
            purpose,
            doubts: Doubts::default(),
            warnings: warnings.clone(),
            other_values: AtomicU64::new(0),
            misfits: AtomicU64::new(0),
            garbled: AtomicU64::new(0),
            undecoded: AtomicU64::new(0),
        }
    }

    pub fn with_doubts(self, doubts: Doubts) -> Converter {
        Converter { doubts, ..self }
    }

    pub fn in_zone(self, zone: &Zone) -> Converter {
        Converter { schema: columns::schema(&self.columns, zone), ..self }
    }

    fn needs_text(&self) -> bool {
        !self.fields.is_empty()
            || self.columns.contains(&Column::ValueText)
            || self.purpose == Purpose::Export
    }

    /// Decodes what the columns need of these records, so a count decodes nothing.
    pub async fn decode(&self, topic: &Topic, records: &[ConsumedRecord]) -> Result<Decoded> {
        let is_scalar = |part| {
            self.columns
                .iter()
                .any(|column| matches!(column, Column::Scalar(own, _) if *own == part))
        };
        let needs = [
            (self.columns.contains(&Column::KeyText) || is_scalar(Part::Key)).then_some(Part::Key),
            (self.needs_text() || is_scalar(Part::Value)).then_some(Part::Value),
        ];
        let decodes_values = topic.decoder().is_some_and(|decoder| decoder.decodes(Part::Value));
        if self.needs_text()
            && !decodes_values
            && let Some(format) =
                records.iter().find_map(|found| json::foreign_format_of(&found.record))
        {
            sample::warn_of_format(&self.warnings, &self.topic, &format);
        }
        match topic.decoder() {
            Some(decoder) => {
                decoder
                    .decode(&self.topic, records, &Vec::from_iter(needs.into_iter().flatten()))
                    .await
            }
            None => Ok(Decoded::default()),
        }
    }

    pub fn convert(&self, records: &[ConsumedRecord], decoded: &Decoded) -> Result<RecordBatch> {
        let each = || records.iter().map(|found| &found.record);
        let needs_text = !self.fields.is_empty() || self.columns.contains(&Column::ValueText);
        let mut values = Vec::new();
        if needs_text {
            values.extend(each().enumerate().map(|(index, record)| {
                let stored = || record.value.as_deref().map(json::value);
                decoded.value(index).map(|json| Cow::Borrowed(json.text.as_str())).or_else(stored)
            }));
        }
        let garbled = values.iter().filter(|value| matches!(value, Some(Cow::Owned(_)))).count();
        self.count(
            &self.garbled,
            garbled as u64,
            "bytes that are no UTF-8, which are U+FFFD in text",
        );
        let mut needs_value = vec![true; records.len()];
        let mut fields =
            self.convert_fields(records, &values, decoded, &mut needs_value)?.into_iter();
        let array = |column: &Column| -> Result<ArrayRef> {
            Ok(match column {
                Column::Field(_) => fields.next().expect("each field has a builder").finish(),
                Column::Partition => Arc::new(Int32Array::from_iter_values(
                    records.iter().map(|r| r.partition as i32),
                )),
                Column::Offset => Arc::new(Int64Array::from_iter_values(
                    records.iter().map(|r| r.offset.0 as i64),
                )),
                Column::Timestamp => Arc::new(Int64Array::from_iter(
                    each().map(|r| (r.timestamp != TimestampMs::NONE).then_some(r.timestamp.0)),
                )),
                Column::KeyText => {
                    Arc::new(StringArray::from_iter(each().enumerate().map(|(index, record)| {
                        let stored = || record.key.as_deref().map(json::key);
                        decoded.key(index).map(|json| json::text(&json.text)).or_else(stored)
                    })))
                }
                Column::KeyBytes => {
                    Arc::new(BinaryArray::from_iter(each().map(|r| r.key.as_deref())))
                }
                Column::ValueText => {
                    Arc::new(StringArray::from_iter(values.iter().map(Option::as_deref)))
                }
                Column::ValueBytes => {
                    let values = each()
                        .zip(&needs_value)
                        .map(|(r, needed)| if *needed { r.value.as_deref() } else { None });
                    Arc::new(BinaryArray::from_iter(values))
                }
                Column::Headers => {
                    Arc::new(StringArray::from_iter_values(each().map(headers_json)))
                }
                Column::Scalar(part, kind) => self.scalars(records, decoded, *part, *kind)?,
            })
        };
        // This only gives times their zone.
        let typed = |(array, field): (Result<ArrayRef>, &DataType)| Ok(cast(&array?, field)?);
        let types = self.schema.fields().iter().map(|field| field.data_type());
        let arrays = self.columns.iter().map(array).zip(types).map(typed).collect::<Result<_>>()?;
        // A count reads no column at all.
        let options = RecordBatchOptions::new().with_row_count(Some(records.len()));
        Ok(RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options)?)
    }

    fn scalars(
        &self,
        records: &[ConsumedRecord],
        decoded: &Decoded,
        part: Part,
        kind: Type,
    ) -> Result<ArrayRef> {
        let mut builder = Builder::new(kind, records.len());
        let mut undecoded = 0;
        for (index, found) in records.iter().enumerate() {
            let json = if part == Part::Key { decoded.key(index) } else { decoded.value(index) };
            undecoded += u64::from(json.is_none() && part.readable(&found.record).is_some());
            let json = json.map(|json| json.text.as_str()).filter(|json| *json != "null");
            if !builder.push(json) {
                let place =
                    self.place(found, Column::Scalar(part, kind).name(), json.unwrap_or_default());
                let error =
                    Kind::Misfit.error(format!("{place}, which doesn't fit its type {kind}"));
                return Err(error.with_advice("without --typed it is text"));
            }
        }
        self.count(
            &self.undecoded,
            undecoded,
            "a key or value that wasn't decoded, and so is NULL with --typed",
        );
        Ok(builder.finish())
    }

    /// Clears `needs_value` for the records whose value the fields hold.
    fn convert_fields(
        &self,
        records: &[ConsumedRecord],
        values: &[Option<Cow<'_, str>>],
        decoded: &Decoded,
        needs_value: &mut [bool],
    ) -> Result<Vec<Builder>> {
        let mut builders =
            Vec::from_iter(self.fields.iter().map(|field| Builder::new(field.kind, records.len())));
        if builders.is_empty() {
            return Ok(builders);
        }
        let found = vec![None; builders.len()];
        let mut finder = Finder {
            places: &self.places,
            expected: Vec::new(),
            found,
            wants_other: self.doubts.of_others,
            other: None,
        };
        let mut other_values = 0;
        let mut misfits = 0;
        // One warning for each field is enough.
        let mut watches = Vec::from_iter(self.fields.iter().map(|field| self.watch(field)));
        for (index, (record, value)) in records.iter().zip(values).enumerate() {
            let members = finder.find(value.as_deref().unwrap_or("{}"));
            other_values += u64::from(members.is_none());
            let mut fits = true;
            for (place, (builder, member)) in builders.iter_mut().zip(&finder.found).enumerate() {
                let member = member.filter(|json| *json != "null");
                if !builder.push(member) {
                    self.misfit(record, place, member.unwrap_or_default())?;
                    fits = false;
                } else if let Some(json) = member
                    && watches[place].applies(json)
                    && self.doubt(record, place, json)?
                {
                    watches[place] = Watch::Nothing;
                }
            }
            misfits += u64::from(!fits);
            if let Some((name, json)) = finder.other
                && members.is_some()
            {
                self.left_out(record, &json::text(name), json);
                finder.wants_other = false;
            }
            if self.purpose == Purpose::Export && fits && matches!(value, Some(Cow::Borrowed(_))) {
                let json = decoded.value(index);
                let is_all = json
                    .map_or(Part::Value.frame(&record.record).is_none(), |json| json.is_complete);
                let has_fixed_fields =
                    json.is_some_and(|json| json.schema.kind != Some(dlog_schema::Kind::Json));
                let is_held =
                    |members| is_all && self.holds_all(&finder.found, members, has_fixed_fields);
                needs_value[index] = !members.is_some_and(is_held);
            }
        }
        self.count(
            &self.other_values,
            other_values,
            "a value that is no JSON object, and so NULL in all fields",
        );
        self.count(
            &self.misfits,
            misfits,
            "a field that doesn't fit its column; it is NULL, and _value has it",
        );
        Ok(builders)
    }

    /// A null would look like a missing field, unless a schema fixes the fields. A row without any
    /// value would look like a tombstone.
    fn holds_all(&self, found: &[Option<&str>], members: usize, has_fixed_fields: bool) -> bool {
        let is_held = |json: &str, field: &Field| match json {
            "null" => has_fixed_fields,
            _ => !json::is_rounded(json, field.kind),
        };
        let held = found
            .iter()
            .zip(&self.fields)
            .filter(|(json, field)| json.is_some_and(|json| is_held(json, field)));
        found.iter().flatten().any(|json| *json != "null") && held.count() == members
    }

    fn count(&self, total: &AtomicU64, more: u64, what: &str) {
        if more > 0 {
            let topic = &self.topic;
            self.warnings.replace(format!("{topic} {what}"), || {
                match total.fetch_add(more, Ordering::Relaxed) + more {
                    1 => format!("1 record of {topic} has {what}"),
                    total => format!("{total} records of {topic} have {what}"),
                }
            });
        }
    }

    fn watch(&self, field: &Field) -> Watch {
        match field.kind {
            Type::Double => Watch::All,
            Type::Text if self.doubts.of_fields.contains(&field.name) => Watch::All,
            Type::Text if self.doubts.of_numbers => Watch::Numbers,
            _ => Watch::Nothing,
        }
    }

    /// Warns if a value that fits its column would give wrong answers there. Returns whether it
    /// has.
    fn doubt(&self, record: &ConsumedRecord, place: usize, json: &str) -> Result<bool> {
        let Field { name, kind } = &self.fields[place];
        let (better, effect) = match kind {
            Type::Double if numbers::is_rounded(json::bare(json)) => {
                let wider = json::widen(Type::Double, json::bare(json));
                (
                    if wider == Type::Double { Type::Text } else { wider },
                    "which its type double rounds",
                )
            }
            Type::Text => match json::type_of(json) {
                Some(Type::Text) | None => return Ok(false),
                Some(own) if self.doubts.without_values.contains(name) => {
                    let place = self.place(record, name, json);
                    let error = Kind::Misfit
                        .error(format!("{place}, but the sample has no value for its type"));
                    return Err(
                        error.with_advice(&self.advice(Field { name: name.clone(), kind: own }))
                    );
                }
                Some(own) => {
                    (own, "but the sample has made it text, so it is compared and ordered as text")
                }
            },
            _ => return Ok(false),
        };
        self.warn(record, Field { name: name.clone(), kind: better }, json, effect);
        Ok(true)
    }

    fn left_out(&self, record: &ConsumedRecord, name: &str, json: &str) {
        if !columns::is_reserved(name) {
            let field =
                Field { name: name.to_owned(), kind: json::type_of(json).unwrap_or(Type::Text) };
            self.warn(record, field, json, "but it is no column, and so left out");
        }
    }

    fn misfit(&self, record: &ConsumedRecord, place: usize, json: &str) -> Result<()> {
        let Field { name, kind } = &self.fields[place];
        let wider = Field { name: name.clone(), kind: json::widen(*kind, json) };
        let effect = format!("which doesn't fit its type {kind}");
        if self.purpose == Purpose::Export {
            self.warn(record, wider, json, &effect);
            return Ok(());
        }
        let error = Kind::Misfit.error(format!("{}, {effect}", self.place(record, name, json)));
        Err(error.with_advice(&self.advice(wider)))
    }

    /// A field that is no column has any name, so all of those share one warning.
    fn warn(&self, record: &ConsumedRecord, better: Field, json: &str, effect: &str) {
        let subject = format!("{} {:?} {effect}", self.topic, self.places.get(&better.name));
        let text = || {
            format!(
                "{}, {effect}; {}",
                self.place(record, &better.name, json),
                self.advice(better.clone())
            )
        };
        self.warnings.once(subject, text);
    }

    fn place(
        &self,
        ConsumedRecord { partition, offset, .. }: &ConsumedRecord,
        name: &str,
        json: &str,
    ) -> String {
        format!(
            "the field {name} is {json:.SHOWN_MAX$} at offset {offset} in partition {partition} of \
             {}",
            self.topic
        )
    }

    /// The declaration that has this field, in the place of any with its name.
    fn advice(&self, field: Field) -> String {
        let mut fields = self.fields.clone();
        let place = self.places.get(&field.name);
        match place {
            Some(place) => fields[*place] = field,
            None => fields.push(field),
        }
        let flag = || dlog_core::text::flag("--columns", &columns::show(&fields));
        match self.purpose {
            Purpose::Query(function) => {
                format!("select from {}", columns::show_call(function, &self.topic, &fields))
            }
            Purpose::Export if place.is_some() => {
                format!("for another type, export to a new DEST with {}", flag())
            }
            Purpose::Export => format!("_value has it, and {} adds it to later files", flag()),
        }
    }
}

/// The values of a field that get a closer look.
#[derive(Clone, Copy)]
enum Watch {
    Nothing,
    Numbers,
    All,
}

impl Watch {
    fn applies(self, json: &str) -> bool {
        matches!(
            (self, json.as_bytes()),
            (Watch::All, _) | (Watch::Numbers, [b'-' | b'0'..=b'9', ..])
        )
    }
}

fn headers_json(record: &Record) -> String {
    let headers = Vec::from_iter(record.headers.iter().cloned().map(HeaderJson::from));
    serde_json::to_string(&headers).expect("headers are JSON")
}

/// Finds the wanted members of one value after the other.
struct Finder<'a> {
    places: &'a HashMap<String, usize>,
    /// The quoted name last seen at each position, and its field. This spares most lookups.
    expected: Vec<(&'a str, Option<usize>)>,
    /// The JSON of each field in the last value.
    found: Vec<Option<&'a str>>,
    wants_other: bool,
    /// The quoted name and the JSON of a member of it that is neither wanted nor null.
    other: Option<(&'a str, &'a str)>,
}

impl<'a> Finder<'a> {
    /// Returns the number of all members, or `None` if the value is no object.
    fn find(&mut self, value: &'a str) -> Option<usize> {
        self.found.fill(None);
        self.other = None;
        let mut position = 0;
        let is_object = json::members(value, |name, member| {
            if position == self.expected.len() {
                self.expected.push(("", None));
            }
            let expected = &mut self.expected[position];
            if expected.0 != name {
                *expected = (name, self.places.get(&*json::text(name)).copied());
            }
            match expected.1 {
                Some(place) => self.found[place] = Some(member),
                None if self.wants_other && self.other.is_none() && member != "null" => {
                    self.other = Some((name, member))
                }
                None => {}
            }
            position += 1;
        });
        if !is_object {
            self.found.fill(None);
        }
        is_object.then_some(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::array::Array;
    use dlog_client::Offset;

    fn keeps(value: &'static [u8]) -> bool {
        let fields = columns::parse("n bigint, x double, t timestamptz, s text").expect("valid");
        let columns = columns::of(&fields, &[Column::ValueBytes]);
        let record = ConsumedRecord {
            partition: 0,
            offset: Offset(0),
            record: Record::new(TimestampMs(1), value),
        };
        let converter = Converter::new("t", columns, Purpose::Export, &Warnings::default());
        let batch = converter.convert(&[record], &Decoded::default());
        batch.expect("an export fails at no value").column(4).is_valid(0)
    }

    #[test]
    fn an_export_keeps_the_value_unless_the_fields_hold_all_of_it() {
        assert!(!keeps(br#"{"s":{"a":[1]},"n":30.0,"x":0.30000000000000004,"t":"2013-01-01T00:00:00.123456Z"}"#));
        let kept: [&[u8]; 13] = [
            br#"{"n":1,"s":null}"#,
            b"\0\0\0\0\x07{\"n\":1}",
            b"text",
            b"{}",
            br#"{"n":null}"#,
            br#"{"n":1.5}"#,
            br#"{"n":1,"other":2}"#,
            br#"{"n":1,"n":2}"#,
            br#"{"x":9007199254740993}"#,
            br#"{"x":1e-999}"#,
            br#"{"t":"2013-01-01T00:00:00.123456789Z"}"#,
            br#"{"s":"\ud800"}"#,
            b"{\"s\":\"\xff\"}",
        ];
        for value in kept {
            assert!(keeps(value), "{}", json::value(value));
        }
    }
}
