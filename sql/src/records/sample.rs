//! Finds a topic's fields and their types in its newest records.

use super::columns::{self, COMMON, Column, FIELDS_MAX, Field, Type};
use super::json;
use super::source::Topic;
use crate::error::Result;
use dlog_client::v1::PartitionOffsets;
use dlog_client::{ConsumedRecord, OffsetsQuery, OnGap};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

const RECORDS_MAX: u64 = 10_000;
const BYTES_MAX: u64 = 16 << 20;
const PARTITIONS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// In the order in which they were first seen.
    pub fields: Vec<Field>,
    /// Whether a value was neither null nor an object.
    has_other_values: bool,
}

impl Sample {
    /// `all` are the offsets of the topic's partitions.
    pub async fn take(topic: &Topic, all: &[PartitionOffsets]) -> Result<Sample> {
        let filled = all.iter().filter(|marks| marks.log_start < marks.high_watermark);
        let partitions = Vec::from_iter(filled.map(|marks| marks.partition).take(PARTITIONS_MAX));
        let (count, mut inference) = (partitions.len() as u64, Inference::default());
        if let Some(each) = RECORDS_MAX.checked_div(count) {
            let all = topic.offsets(&partitions, OffsetsQuery { at: None, last_records: Some(each) }).await?;
            let records = try_join_all(all.iter().map(|marks| last_records(topic, marks, BYTES_MAX / count))).await?;
            let values = records.iter().flatten().filter_map(|found| found.record.value.as_deref());
            values.for_each(|value| inference.add(&json::lossy(value)));
        }
        if let Some(name) = &inference.left_out {
            let why = if columns::is_reserved(name) { "its name is reserved" } else { "there are too many fields" };
            let (topic, warnings) = (columns::quote(&topic.name), &topic.warnings);
            warnings.add(format!("the field {name} is no column: {why}; json_get reads it from raw.{topic}"));
        }
        Ok(inference.finish())
    }

    /// The columns of the topic's table.
    pub fn columns(&self) -> Vec<Column> {
        let mut columns = columns::of(&self.fields, &COMMON);
        columns.extend((self.has_other_values || self.fields.is_empty()).then_some(Column::ValueText));
        columns
    }
}

async fn last_records(topic: &Topic, marks: &PartitionOffsets, mut bytes: u64) -> Result<Vec<ConsumedRecord>> {
    let offsets = marks.last_records_offset.unwrap_or(marks.log_start)..marks.high_watermark;
    let (mut reader, mut records) = (topic.read(marks.partition, offsets, OnGap::Earliest).await?, Vec::new());
    while let Some(chunk) = reader.next_chunk(&mut bytes).await? {
        records.extend(chunk);
    }
    Ok(records)
}

#[derive(Default)]
struct Inference {
    /// A field has no type while all its values are null.
    fields: Vec<(String, Option<Type>)>,
    places: HashMap<String, usize>,
    has_other_values: bool,
    /// The first field that can't be a column.
    left_out: Option<String>,
}

impl Inference {
    fn add(&mut self, value: &str) {
        let mut members = Vec::new();
        if !json::members(value, |name, member| members.push((name, member))) {
            self.has_other_values = true;
            return;
        }
        let mut found = vec![None; self.fields.len()];
        for (position, (name, member)) in members.into_iter().enumerate() {
            if let Some(place) = self.place(position, &json::text(name)) {
                found.resize(self.fields.len(), None);
                found[place] = json::type_of(member);
            }
        }
        for ((_, known), new) in self.fields.iter_mut().zip(found) {
            *known = known.zip(new).map(|(known, new)| known.widen(new)).or(*known).or(new);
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
        self.fields.push((name.to_owned(), None));
        Some(self.fields.len() - 1)
    }

    fn finish(self) -> Sample {
        let fields = self.fields.into_iter().map(|(name, kind)| Field { name, kind: kind.unwrap_or(Type::Text) });
        Sample { fields: fields.collect(), has_other_values: self.has_other_values }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn infer(values: &[&str]) -> (String, bool) {
        let mut inference = Inference::default();
        values.iter().for_each(|value| inference.add(value));
        let sample = inference.finish();
        (columns::show(&sample.fields), sample.columns().contains(&Column::ValueText))
    }

    #[test]
    fn a_field_gets_the_narrowest_type_of_its_values() {
        let values = [
            r#"{"a":1,"b":1,"c":null,"d":"2013-01-01T05:15:00-05:00","e":"2013-01-01T05:15:00","f":1}"#,
            r#"{"g":null,"b":NaN,"a":"replaced","\u0061":2,"c":true,"f":"1","_offset":1,"h":1e999}"#,
        ];
        let list = "a bigint, b double, c boolean, d timestamptz, e text, f text, g text, h text";
        assert_eq!(infer(&values), (list.into(), false));
    }

    #[test]
    fn only_whole_objects_have_fields() {
        assert_eq!(infer(&["\u{feff} {\"a\":1}", "{\"b\":1,", "[1]"]), ("a bigint".into(), true));
        assert_eq!(infer(&[]), (String::new(), true));
    }
}
