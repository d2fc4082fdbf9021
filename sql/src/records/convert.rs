//! [`Converter`]: makes an Arrow batch from records, with only the columns that it is given.

use super::columns::{self, Column, Field, Type, UTC};
use super::json;
use super::warnings::Warnings;
use crate::error::{Error, Kind, Result};
use datafusion::arrow::array::{
    ArrayRef, BinaryArray, BooleanBuilder, Float64Builder, Int32Array, Int64Array, Int64Builder, RecordBatch,
    RecordBatchOptions, StringArray, StringBuilder, TimestampMicrosecondBuilder, TimestampMillisecondArray,
};
use datafusion::arrow::datatypes::SchemaRef;
use dlog_client::{ConsumedRecord, Record, TimestampMs};
use dlog_tools::format::records::envelope::HeaderJson;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The most characters of a value that an error shows.
const SHOWN_MAX: usize = 60;

/// What happens to a value that doesn't fit its column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMisfit {
    Fail,
    /// The field is NULL. `_value` has the original, and is NULL where the fields hold all of it.
    KeepValue,
}

#[derive(Debug)]
pub struct Converter {
    pub schema: SchemaRef,
    topic: String,
    columns: Vec<Column>,
    fields: Vec<Field>,
    /// The index of each field, by its name.
    places: HashMap<String, usize>,
    on_misfit: OnMisfit,
    warnings: Warnings,
    other_values: AtomicU64,
    misfits: AtomicU64,
}

impl Converter {
    pub fn new(topic: &str, columns: Vec<Column>, on_misfit: OnMisfit, warnings: &Warnings) -> Converter {
        let fields = Vec::from_iter(columns.iter().filter_map(Column::field).cloned());
        Converter {
            schema: columns::schema(&columns),
            topic: topic.to_owned(),
            places: fields.iter().map(|field| field.name.clone()).zip(0..).collect(),
            columns,
            fields,
            on_misfit,
            warnings: warnings.clone(),
            other_values: AtomicU64::new(0),
            misfits: AtomicU64::new(0),
        }
    }

    pub fn convert(&self, records: &[ConsumedRecord]) -> Result<RecordBatch> {
        let mut needs_value = vec![true; records.len()];
        let mut fields = self.convert_fields(records, &mut needs_value)?.into_iter();
        let each = || records.iter().map(|found| &found.record);
        let array = |column: &Column| -> ArrayRef {
            match column {
                Column::Field(_) => fields.next().expect("each field has a builder").finish(),
                Column::Partition => Arc::new(Int32Array::from_iter_values(records.iter().map(|r| r.partition as i32))),
                Column::Offset => Arc::new(Int64Array::from_iter_values(records.iter().map(|r| r.offset.0 as i64))),
                Column::Timestamp => {
                    let times = each().map(|r| (r.timestamp != TimestampMs::NONE).then_some(r.timestamp.0));
                    Arc::new(TimestampMillisecondArray::from_iter(times).with_timezone(UTC))
                }
                Column::KeyText => Arc::new(StringArray::from_iter(each().map(|r| r.key.as_deref().map(json::lossy)))),
                Column::KeyBytes => Arc::new(BinaryArray::from_iter(each().map(|r| r.key.as_deref()))),
                Column::ValueText => Arc::new(StringArray::from_iter(each().map(value_text))),
                Column::ValueBytes => {
                    let values = each().zip(&needs_value).map(|(r, needed)| r.value.as_deref().filter(|_| *needed));
                    Arc::new(BinaryArray::from_iter(values))
                }
                Column::Headers => Arc::new(StringArray::from_iter_values(each().map(headers_json))),
            }
        };
        // A count reads no column at all.
        let options = RecordBatchOptions::new().with_row_count(Some(records.len()));
        Ok(RecordBatch::try_new_with_options(self.schema.clone(), self.columns.iter().map(array).collect(), &options)?)
    }

    /// Clears `needs_value` for the records whose value the fields hold.
    fn convert_fields(&self, records: &[ConsumedRecord], needs_value: &mut [bool]) -> Result<Vec<Builder>> {
        let mut builders = Vec::from_iter(self.fields.iter().map(|field| Builder::new(field.kind, records.len())));
        if builders.is_empty() {
            return Ok(builders);
        }
        let values = Vec::from_iter(records.iter().map(|found| value_text(&found.record)));
        let mut finder = Finder { places: &self.places, expected: Vec::new(), found: vec![None; builders.len()] };
        let (mut other_values, mut misfits) = (0, 0);
        for ((record, value), needs_value) in records.iter().zip(&values).zip(needs_value) {
            let members = finder.find(value.as_deref().unwrap_or("{}"));
            other_values += u64::from(members.is_none());
            let mut fits = true;
            for (place, (builder, member)) in builders.iter_mut().zip(&finder.found).enumerate() {
                if !builder.push(member.filter(|json| *json != "null")) {
                    if self.on_misfit == OnMisfit::Fail {
                        return Err(self.misfit(record, place, member.unwrap_or_default()));
                    }
                    fits = false;
                }
            }
            misfits += u64::from(!fits);
            if self.on_misfit == OnMisfit::KeepValue && fits && matches!(value, Some(Cow::Borrowed(_))) {
                *needs_value = !members.is_some_and(|members| self.holds_all(&finder.found, members));
            }
        }
        self.count(&self.other_values, other_values, "a value that is no JSON object, and so NULL in all fields");
        self.count(&self.misfits, misfits, "a field that doesn't fit its column; it is NULL, and _value has it");
        Ok(builders)
    }

    fn holds_all(&self, found: &[Option<&str>], members: usize) -> bool {
        let held = found
            .iter()
            .zip(&self.fields)
            .filter(|(json, field)| json.is_some_and(|json| !json::is_rounded(json, field.kind)));
        // A row of nothing but NULL would look like a tombstone.
        held.count() == members && found.iter().flatten().any(|json| *json != "null")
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

    fn misfit(&self, record: &ConsumedRecord, place: usize, json: &str) -> Error {
        let (topic, Field { name, kind }) = (&self.topic, &self.fields[place]);
        let mut wider = self.fields.clone();
        wider[place].kind = kind.widen(json::type_of(json).unwrap_or(Type::Text));
        let ConsumedRecord { partition, offset, .. } = record;
        let text = format!(
            "the field {name} is {json:.SHOWN_MAX$} at offset {offset} in partition {partition} of {topic}, which \
             doesn't fit its type {}",
            kind.name()
        );
        Kind::Misfit.error(text).with_advice(&format!("select from {}", columns::show_call(topic, &wider)))
    }
}

fn value_text(record: &Record) -> Option<Cow<'_, str>> {
    record.value.as_deref().map(json::lossy)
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
}

impl<'a> Finder<'a> {
    /// Returns the number of all members, or `None` if the value is no object.
    fn find(&mut self, value: &'a str) -> Option<usize> {
        self.found.fill(None);
        let mut position = 0;
        let is_object = json::members(value, |name, member| {
            if position == self.expected.len() {
                self.expected.push(("", None));
            }
            let expected = &mut self.expected[position];
            if expected.0 != name {
                *expected = (name, self.places.get(&*json::text(name)).copied());
            }
            if let Some(place) = expected.1 {
                self.found[place] = Some(member);
            }
            position += 1;
        });
        if !is_object {
            self.found.fill(None);
        }
        is_object.then_some(position)
    }
}

enum Builder {
    Bigint(Int64Builder),
    Double(Float64Builder),
    Boolean(BooleanBuilder),
    Timestamptz(TimestampMicrosecondBuilder),
    Text(StringBuilder),
}

impl Builder {
    fn new(kind: Type, rows: usize) -> Builder {
        match kind {
            Type::Bigint => Builder::Bigint(Int64Builder::with_capacity(rows)),
            Type::Double => Builder::Double(Float64Builder::with_capacity(rows)),
            Type::Boolean => Builder::Boolean(BooleanBuilder::with_capacity(rows)),
            Type::Timestamptz => {
                Builder::Timestamptz(TimestampMicrosecondBuilder::with_capacity(rows).with_timezone(UTC))
            }
            Type::Text => Builder::Text(StringBuilder::with_capacity(rows, rows)),
        }
    }

    /// Appends a member, or NULL if it is missing or doesn't fit. Returns whether it fits.
    fn push(&mut self, json: Option<&str>) -> bool {
        fn append<T>(value: Option<T>, append: impl FnOnce(Option<T>)) -> bool {
            let is_some = value.is_some();
            append(value);
            is_some
        }
        let has_value = match self {
            Builder::Bigint(to) => append(json.and_then(|json| json.parse().ok()), |value| to.append_option(value)),
            Builder::Double(to) => append(json.and_then(json::double), |value| to.append_option(value)),
            Builder::Boolean(to) => append(json.and_then(|json| json.parse().ok()), |value| to.append_option(value)),
            Builder::Timestamptz(to) => {
                append(json.and_then(json::time), |time| to.append_option(time.map(|time| time.timestamp_micros())))
            }
            Builder::Text(to) => append(json.map(json::text), |value| to.append_option(value)),
        };
        has_value || json.is_none()
    }

    fn finish(self) -> ArrayRef {
        match self {
            Builder::Bigint(mut built) => Arc::new(built.finish()),
            Builder::Double(mut built) => Arc::new(built.finish()),
            Builder::Boolean(mut built) => Arc::new(built.finish()),
            Builder::Timestamptz(mut built) => Arc::new(built.finish()),
            Builder::Text(mut built) => Arc::new(built.finish()),
        }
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
        let record = ConsumedRecord { partition: 0, offset: Offset(0), record: Record::new(TimestampMs(1), value) };
        let batch = Converter::new("t", columns, OnMisfit::KeepValue, &Warnings::default()).convert(&[record]);
        batch.expect("an export fails at no value").column(4).is_valid(0)
    }

    #[test]
    fn an_export_keeps_the_value_unless_the_fields_hold_all_of_it() {
        assert!(!keeps(br#"{"s":{"a":[1]},"n":null,"x":0.30000000000000004,"t":"2013-01-01T00:00:00.123456Z"}"#));
        let kept: [&[u8]; 11] = [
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
            assert!(keeps(value), "{}", json::lossy(value));
        }
    }
}
