//! Finds a topic's fields and their types in its newest records. If those have no value for a
//! field, the oldest ones are asked too.

mod schemas;

pub use schemas::Caveats;

use super::columns::{self, COMMON, Column, FIELDS_MAX, Field, Type};
use super::json;
use super::numbers::{self, DIGITS_MAX, Exact};
use super::source::{self, Topic};
use super::warnings::Warnings;
use crate::error::Result;
use dlog_client::v1::PartitionOffsets;
use dlog_client::{ConsumedRecord, OffsetsQuery, OnGap, Record};
use dlog_format::records::framing::Part;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};

const RECORDS_MAX: u64 = 10_000;
const BYTES_MAX: u64 = 16 << 20;
const OLDEST_OFFSETS: u64 = 2_000;
const PARTITIONS_MAX: usize = 16;
/// The offsets of the first read from a partition's end, and how much larger each further one may
/// be.
const FIRST_OFFSETS: u64 = 8;
const GROWTH: u64 = 64;
/// The least scale of a decimal that may have any, since other records may need more than the
/// sample.
const OPEN_SCALE: u8 = 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// In the order in which they were first seen.
    pub fields: Vec<Field>,
    /// Whether a value was neither null nor an object.
    has_other_values: bool,
    /// The fields that are text only because they had no value, or times among other values.
    #[serde(default)]
    pub doubtful: BTreeSet<String>,
    /// Those of them that had no value.
    #[serde(default)]
    pub without_values: BTreeSet<String>,
    /// What the values seem to be, if SQL can't read them.
    #[serde(default)]
    pub foreign_format: Option<String>,
    /// The first field that can't be a column.
    #[serde(default)]
    left_out: Option<String>,
    /// With `--typed`, the types of keys and values whose schemas are single values.
    #[serde(default)]
    scalars: [Option<Type>; 2],
    #[serde(default)]
    pub caveats: Caveats,
}

impl Sample {
    /// `all` are the offsets of the topic's partitions.
    pub async fn take(topic: &Topic, all: &[PartitionOffsets]) -> Result<Sample> {
        let filled = all.iter().filter(|marks| marks.log_start < marks.high_watermark);
        let filled = Vec::from_iter(filled.take(PARTITIONS_MAX));
        let count = filled.len() as u64;
        let Some(each) = RECORDS_MAX.checked_div(count) else {
            return Ok(Inference::of(topic, Vec::new()).await?.finish());
        };
        let partitions = Vec::from_iter(filled.iter().map(|marks| marks.partition));
        let query = OffsetsQuery { at: None, last_records: Some(each) };
        let mut newest = topic.offsets(&partitions, query).await?;
        for (now, marks) in newest.iter_mut().zip(&filled) {
            // The statement doesn't read what was written since.
            let later = now.high_watermark.saturating_sub(marks.high_watermark);
            now.last_records_offset =
                now.last_records_offset.map(|first| first.saturating_sub(later).max(now.log_start));
            now.high_watermark -= later;
        }
        let reads = newest.iter().map(|marks| last_records(topic, marks, BYTES_MAX / count));
        let mut inference = Inference::of(topic, try_join_all(reads).await?).await?;
        if inference.lacks_values() {
            let reads = filled.iter().map(|marks| first_records(topic, marks, count));
            inference.complete(Inference::of(topic, try_join_all(reads).await?).await?);
        }
        Ok(inference.finish())
    }

    /// Warns of what the columns lack.
    pub fn warn(&self, Topic { name: topic, warnings, .. }: &Topic) {
        if let Some(name) = &self.left_out {
            let why = if columns::is_reserved(name) {
                "its name is reserved"
            } else {
                "there are too many fields"
            };
            warnings.add(format!(
                "the field {name} is no column: {why}; json_get reads it from raw.{}",
                columns::quote(topic)
            ));
        }
        if let Some(format) = &self.foreign_format {
            warn_of_format(warnings, topic, format);
        }
    }

    /// The columns of the topic's table.
    pub fn columns(&self) -> Vec<Column> {
        let mut columns = columns::of(&self.fields, &COMMON);
        columns
            .extend((self.has_other_values || self.fields.is_empty()).then_some(Column::ValueText));
        for column in &mut columns {
            match (&column, self.scalars) {
                (Column::KeyText, [Some(kind), _]) => *column = Column::Scalar(Part::Key, kind),
                (Column::ValueText, [_, Some(kind)]) => *column = Column::Scalar(Part::Value, kind),
                _ => {}
            }
        }
        columns
    }
}

/// Says once for a topic that its values need `--decode`.
pub fn warn_of_format(warnings: &Warnings, topic: &str, format: &str) {
    warnings.once(format!("the format of {topic}"), || {
        format!("values of {topic} seem to be {format}")
    });
}

/// Steps back from the end, so that `bytes` are spent on the newest records.
async fn last_records(
    topic: &Topic,
    marks: &PartitionOffsets,
    bytes: u64,
) -> Result<Vec<ConsumedRecord>> {
    let first = marks.last_records_offset.unwrap_or(marks.log_start);
    let mut records = Vec::new();
    let mut end = marks.high_watermark;
    let mut width = FIRST_OFFSETS;
    let mut used = 0;
    while end > first && width > 0 {
        let start = end.saturating_sub(width).max(first);
        let mut reader = topic.read(marks.partition, start..end, OnGap::Earliest).await?;
        let mut budget = if used == 0 { u64::MAX } else { bytes - used };
        let mut older = Vec::new();
        while let Some(chunk) = reader.next_chunk(&mut budget).await? {
            older.extend(chunk);
        }
        used += older.iter().map(source::size).sum::<u64>();
        records.splice(..0, older);
        end = start;
        let affordable =
            bytes.saturating_sub(used).saturating_mul(marks.high_watermark - end) / used.max(1);
        width = affordable.min(width.saturating_mul(GROWTH));
    }
    Ok(records)
}

/// A partition's share of the oldest records.
async fn first_records(
    topic: &Topic,
    marks: &PartitionOffsets,
    partitions: u64,
) -> Result<Vec<ConsumedRecord>> {
    let end = marks.high_watermark.min(marks.log_start + OLDEST_OFFSETS / partitions);
    let mut reader = topic.read(marks.partition, marks.log_start..end, OnGap::Earliest).await?;
    let mut budget = BYTES_MAX / partitions;
    let mut records = Vec::new();
    while let Some(chunk) = reader.next_chunk(&mut budget).await? {
        records.extend(chunk);
    }
    Ok(records)
}

/// What is known of one field.
#[derive(Default)]
struct Seen {
    /// `None` while all its values are null.
    kind: Option<Type>,
    /// The type that its schemas give it.
    declared: Option<Type>,
    /// Whether a schema makes it a decimal, but leaves its scale open.
    has_open_scale: bool,
    has_times: bool,
    /// The most digits of its numbers before and after the point.
    whole_digits: u8,
    scale: u8,
    /// Whether a double would round one of its numbers.
    needs_digits: bool,
}

impl Seen {
    fn is_unknown(&self) -> bool {
        self.kind.is_none() && self.declared.is_none() && !self.has_open_scale
    }

    fn add(&mut self, json: &str) {
        let Some(own) = json::type_of(json) else { return };
        self.has_times |= matches!(own, Type::Timestamp | Type::Timestamptz);
        self.kind =
            Some(self.kind.filter(|kind| *kind != own).map_or(own, |kind| json::widen(kind, json)));
        if own == Type::Bigint && json.len() <= f64::DIGITS as usize {
            self.whole_digits = self.whole_digits.max(json.len() as u8);
        } else if own.is_number() {
            let exact = Exact::parse(json);
            self.whole_digits = self
                .whole_digits
                .max(exact.map_or(DIGITS_MAX + 1, |exact| exact.digits() - exact.scale));
            self.scale = self.scale.max(exact.map_or(0, |exact| exact.scale));
            self.needs_digits |= numbers::is_rounded(json);
        }
    }

    fn kind(&self) -> Type {
        if self.has_open_scale && self.kind.is_none_or(Type::is_number) {
            let own = match DIGITS_MAX.checked_sub(self.whole_digits) {
                Some(room) if room >= self.scale => {
                    Type::Decimal(DIGITS_MAX, OPEN_SCALE.clamp(self.scale, room))
                }
                _ => Type::Double,
            };
            return self.declared.map_or(own, |declared| declared.join(own));
        }
        match (self.declared, self.kind) {
            (Some(declared), None) => declared,
            (Some(declared), Some(_)) => declared.join(self.sampled()),
            (None, _) => self.sampled(),
        }
    }

    /// The type must not depend on the order of the values.
    fn sampled(&self) -> Type {
        match self.kind.unwrap_or(Type::Text) {
            Type::Decimal(..) if self.whole_digits + self.scale > DIGITS_MAX => Type::Double,
            Type::Double if !self.needs_digits || self.whole_digits + self.scale > DIGITS_MAX => {
                Type::Double
            }
            whole @ Type::Decimal(_, 0) if self.scale == 0 => whole,
            Type::Decimal(..) | Type::Double => Type::Decimal(DIGITS_MAX, self.scale),
            other => other,
        }
    }
}

#[derive(Default)]
struct Inference {
    fields: Vec<(String, Seen)>,
    places: HashMap<String, usize>,
    has_other_values: bool,
    foreign_format: Option<String>,
    /// Why some value can't be decoded.
    undecodable: Option<String>,
    left_out: Option<String>,
    scalars: [Option<Type>; 2],
    caveats: Caveats,
}

impl Inference {
    async fn of(topic: &Topic, by_partition: Vec<Vec<ConsumedRecord>>) -> Result<Inference> {
        let mut inference = Inference::default();
        let all = by_partition.into_iter().flatten();
        let records = Vec::from_iter(all.filter(|found| found.record.value.is_some()));
        match topic.decoder().filter(|decoder| decoder.decodes(Part::Value)) {
            Some(decoder) => inference.add_decoded(decoder, &topic.name, &records).await?,
            None => records.iter().for_each(|found| inference.add_stored(&found.record)),
        }
        if let Some(decoder) = topic.decoder() {
            inference.add_scalars(decoder, &topic.name, &records).await?;
        }
        Ok(inference)
    }

    fn is_empty(&self) -> bool {
        self.fields.is_empty() && !self.has_other_values && self.undecodable.is_none()
    }

    fn lacks_values(&self) -> bool {
        self.is_empty() || self.fields.iter().any(|(_, seen)| seen.is_unknown())
    }

    /// Takes from older records what the newest ones don't tell.
    fn complete(&mut self, older: Inference) {
        if self.is_empty() {
            *self = older;
            return;
        }
        for (name, seen) in older.fields {
            let own = self.places.get(&name).map(|place| &mut self.fields[*place].1);
            if let Some(own) = own.filter(|own| own.is_unknown()) {
                *own = seen;
            }
        }
    }

    fn add_stored(&mut self, record: &Record) {
        self.add(record.value.as_deref().unwrap_or_default());
        self.foreign_format =
            self.foreign_format.take().or_else(|| json::foreign_format_of(record));
    }

    fn add(&mut self, bytes: &[u8]) {
        let value = json::value(bytes);
        let mut members = Vec::new();
        if !json::members(&value, |name, member| members.push((name, member))) {
            self.has_other_values = true;
            return;
        }
        let mut found = vec![None; self.fields.len()];
        for (position, (name, member)) in members.into_iter().enumerate() {
            if let Some(place) = self.place(position, &json::text(name)) {
                found.resize(self.fields.len(), None);
                found[place] = Some(member);
            }
        }
        for ((_, seen), member) in self.fields.iter_mut().zip(found) {
            member.into_iter().for_each(|json| seen.add(json));
        }
    }

    /// The index of a field, which is added if it is new. Mostly that is its position in the value.
    fn place(&mut self, position: usize, name: &str) -> Option<usize> {
        if self.fields.get(position).is_some_and(|(known, _)| known == name) {
            return Some(position);
        }
        if let Some(place) = self.places.get(name) {
            return Some(*place);
        }
        if columns::is_reserved(name) || self.fields.len() == FIELDS_MAX {
            self.left_out.get_or_insert_with(|| name.to_owned());
            return None;
        }
        self.places.insert(name.to_owned(), self.fields.len());
        self.fields.push((name.to_owned(), Seen::default()));
        Some(self.fields.len() - 1)
    }

    fn finish(self) -> Sample {
        let Inference {
            fields,
            has_other_values,
            foreign_format,
            undecodable,
            left_out,
            scalars,
            caveats,
            ..
        } = self;
        // Without fields, a statement fails before it scans anything.
        let undecodable = if fields.is_empty() {
            undecodable.map(|why| format!("undecodable: {why}"))
        } else {
            None
        };
        let foreign_format = foreign_format.or(undecodable);
        let is_doubtful = |seen: &Seen| {
            seen.declared.is_none()
                && seen.kind.is_none_or(|kind| kind == Type::Text && seen.has_times)
        };
        let doubtful = fields
            .iter()
            .filter(|(_, seen)| is_doubtful(seen))
            .map(|(name, _)| name.clone())
            .collect();
        let unknown = fields.iter().filter(|(_, seen)| seen.is_unknown());
        let without_values = unknown.map(|(name, _)| name.clone()).collect();
        let fields =
            fields.into_iter().map(|(name, seen)| Field { name, kind: seen.kind() }).collect();
        Sample {
            fields,
            has_other_values,
            doubtful,
            without_values,
            foreign_format,
            left_out,
            scalars,
            caveats,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn infer(values: &[&str]) -> (String, bool) {
        let mut inference = Inference::default();
        values.iter().for_each(|value| inference.add(value.as_bytes()));
        let sample = inference.finish();
        (columns::show(&sample.fields), sample.columns().contains(&Column::ValueText))
    }

    #[test]
    fn a_field_gets_the_narrowest_type_of_its_values() {
        let values = [
            r#"{"a":1,"b":1,"c":null,"d":"2013-01-01T05:15:00-05:00","e":"2013-01-01T05:15:00","f":1}"#,
            r#"{"g":null,"b":NaN,"a":"replaced","\u0061":2,"c":true,"f":"1","_offset":1,"h":1e999}"#,
        ];
        let list =
            "a bigint, b double, c boolean, d timestamptz, e timestamp, f text, g text, h text";
        assert_eq!(infer(&values), (list.into(), false));
    }

    #[test]
    fn numbers_keep_their_digits_in_any_order() {
        for (a, b, kind) in [
            ("18446744073709551615", "-1", "decimal(20,0)"),
            ("9007199254740993", "0.25", "decimal(38,2)"),
            ("12345678901234567.8", "0.125", "decimal(38,3)"),
            ("9007199254740993", "1e300", "double"),
            ("0.30000000000000004", "7", "double"),
        ] {
            let [a, b] = [a, b].map(|number| format!("{{\"n\":{number}}}"));
            assert_eq!(
                [infer(&[&a, &b]).0, infer(&[&b, &a]).0],
                [format!("n {kind}"), format!("n {kind}")]
            );
        }
    }

    #[test]
    fn only_whole_objects_have_fields() {
        assert_eq!(infer(&["\u{feff} {\"a\":1}", "{\"b\":1,", "[1]"]), ("a bigint".into(), true));
        assert_eq!(infer(&[]), (String::new(), true));
    }
}
