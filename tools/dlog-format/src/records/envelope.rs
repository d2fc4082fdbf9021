//! A record as `dlog consume -f json` prints it, read back.

use super::framing::{SchemaJson, UsedSchemas};
use super::time::{self, Unit};
use super::{kcat, malformed};
use crate::base64;
use bytes::Bytes;
use dlog_client::encryption::is_sealed;
use dlog_client::{Header, Record, TimestampMs};
use serde::de::{Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;
use utoipa::openapi::schema::{Object, OneOfBuilder, Type};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// How `dlog produce` is told the unit of timestamps.
pub const UNIT_FLAG: &str = "--timestamp-unit ";

/// A line of input. Its topic and offset aren't stored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a record as `dlog consume -f json` prints it")]
struct Envelope<'a> {
    #[serde(default, rename = "topic")]
    _topic: IgnoredAny,
    #[serde(borrow)]
    partition: Option<&'a RawValue>,
    offset: Option<IgnoredAny>,
    #[serde(borrow)]
    timestamp: Option<&'a RawValue>,
    #[serde(default)]
    key: Field,
    value: Field,
    #[serde(default)]
    headers: Vec<HeaderJson>,
    key_schema: Option<SchemaJson>,
    value_schema: Option<SchemaJson>,
}

#[derive(Clone, Deserialize, Serialize, ToSchema)]
#[schema(as = Header)]
#[serde(deny_unknown_fields, expecting = "a header: {\"key\":…,\"value\":…}")]
pub struct HeaderJson {
    key: String,
    value: Field,
}

impl From<HeaderJson> for Header {
    fn from(HeaderJson { key, value }: HeaderJson) -> Header {
        Header { key, value: value.0 }
    }
}

impl From<Header> for HeaderJson {
    fn from(Header { key, value }: Header) -> HeaderJson {
        HeaderJson { key, value: Field(value) }
    }
}

/// Text, null, or `{"base64":…}` for bytes that aren't UTF-8.
#[derive(Clone, Default, Debug)]
pub struct Field(pub Option<Bytes>);

#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Binary)]
struct BinaryJson {
    #[schema(format = Byte)]
    base64: String,
}

impl Serialize for Field {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(bytes) = &self.0 else { return serializer.serialize_none() };
        match str::from_utf8(bytes) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => BinaryJson { base64: base64::encode(bytes) }.serialize(serializer),
        }
    }
}

impl PartialSchema for Field {
    fn schema() -> RefOr<Schema> {
        let forms = OneOfBuilder::new()
            .description(Some("Text; other bytes as base64; null for none"))
            .item(Object::with_type(Type::String))
            .item(Object::with_type(Type::Null))
            .item(Ref::from_schema_name(BinaryJson::name()));
        forms.into()
    }
}

impl ToSchema for Field {
    fn name() -> Cow<'static, str> {
        "Bytes".into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((BinaryJson::name().into(), BinaryJson::schema()));
    }
}

impl<'de> Deserialize<'de> for Field {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Field, D::Error> {
        deserializer.deserialize_any(FieldVisitor)
    }
}

/// The valid forms of a [`Field`].
const FIELD: &str = "text, null or {\"base64\":…}";

/// The part of a refused record that is other JSON than a [`Field`]: `key` or `value`.
pub fn wrong_field(error: &serde_json::Error, record: &[u8]) -> Option<&'static str> {
    #[derive(Deserialize)]
    struct Fields<'a> {
        #[serde(borrow)]
        key: Option<&'a RawValue>,
        #[serde(borrow)]
        value: Option<&'a RawValue>,
    }
    let Fields { key, value } = serde_json::from_slice(record).ok()?;
    if !error.is_data() {
        return None;
    }
    let is_wrong = |json: &RawValue| serde_json::from_str::<Field>(json.get()).is_err();
    [("key", key), ("value", value)]
        .into_iter()
        .find_map(|(name, json)| json.is_some_and(is_wrong).then_some(name))
}

struct FieldVisitor;

impl<'de> Visitor<'de> for FieldVisitor {
    type Value = Field;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(FIELD)
    }

    fn visit_unit<E: Error>(self) -> Result<Field, E> {
        Ok(Field(None))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Field, E> {
        Ok(Field(Some(Bytes::copy_from_slice(text.as_bytes()))))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Field, E> {
        Ok(Field(Some(Bytes::from(text))))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Field, A::Error> {
        if map.next_key::<String>()?.as_deref() != Some("base64") {
            return Err(A::Error::custom(format!("a key or a value is {FIELD}")));
        }
        let text: String = map.next_value()?;
        let bytes = base64::decode(&text)
            .ok_or_else(|| A::Error::custom(format!("{text:?} is not valid base64")))?;
        match map.next_key::<IgnoredAny>()? {
            None => Ok(Field(Some(bytes.into()))),
            Some(_) => Err(A::Error::custom("an object with \"base64\" must have no other field")),
        }
    }
}

/// The record of a line, and the partition that it came from, if that is wanted. It is always
/// wanted for an encrypted record, which readers accept in no other partition. `unit` is that of
/// its timestamp. Also returns the schemas by which the record was decoded.
///
/// # Errors
/// What is wrong with the line.
pub fn parse(
    line: &[u8],
    partition_wanted: bool,
    unit: Option<Unit>,
) -> Result<(Option<u32>, Record, UsedSchemas), String> {
    if malformed::is_array(line) {
        return Err(malformed::ARRAY.into());
    }
    let parsed = serde_json::from_slice(line);
    if parsed.is_err() && kcat::has_printed(line) {
        let (partition, mut record) = kcat::parse(line)?;
        record.timestamp = time::of_record(&record.timestamp.0.to_string(), unit, true, UNIT_FLAG)?;
        return Ok((
            (partition_wanted || is_sealed(&record)).then_some(partition),
            record,
            UsedSchemas::default(),
        ));
    }
    let envelope: Envelope<'_> = parsed.map_err(|error| {
        // In a line that isn't JSON, an unknown field before the break would mislead.
        let error = serde_json::from_slice::<serde::de::IgnoredAny>(line).err().unwrap_or(error);
        let hint = match wrong_field(&error, line) {
            Some(name) => format!("; `jq -c '.{name} |= tojson'` makes text of the {name}"),
            None if error.is_data() => {
                "; without --format json each line is stored as a value, unchanged".into()
            }
            None => String::new(),
        };
        format!("{}{hint}", malformed::explain(&error, line))
    })?;
    let was_read = envelope.offset.is_some();
    let timestamp =
        envelope.timestamp.map(|json| time::of_record(json.get(), unit, was_read, UNIT_FLAG));
    let record = Record {
        timestamp: timestamp.transpose()?.unwrap_or(TimestampMs::NONE),
        key: envelope.key.0,
        value: envelope.value.0,
        headers: envelope.headers.into_iter().map(Header::from).collect(),
    };
    let partition = match envelope.partition {
        Some(json) if partition_wanted || is_sealed(&record) => Some(partition(json)?),
        None if partition_wanted => {
            return Err("the record has no partition, which --keep-partitions requires".into());
        }
        _ => None,
    };
    Ok((partition, record, UsedSchemas { key: envelope.key_schema, value: envelope.value_schema }))
}

fn partition(json: &RawValue) -> Result<u32, String> {
    let wrong = |_| {
        format!(
            "the record's partition is {json}, not a whole number as `consume -f json` prints it"
        )
    };
    json.get().parse().map_err(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::format::{Format, RecordView};
    use proptest::prelude::*;

    fn field() -> impl Strategy<Value = Option<Bytes>> {
        let text = ".{0,8}".prop_map(|text: String| Some(Bytes::from(text)));
        let binary =
            proptest::collection::vec(any::<u8>(), 0..8).prop_map(|bytes| Some(Bytes::from(bytes)));
        prop_oneof![Just(None), text, binary]
    }

    proptest! {
        #[test]
        fn what_consume_prints_comes_back_as_it_was(
            key in field(),
            value in field(),
            names in proptest::collection::vec("[ab\"\n]{0,2}", 0..4),
            header in field(),
            timestamp in 0..i64::MAX,
            partition in any::<u32>(),
        ) {
            let headers: Vec<Header> = names.into_iter().map(|key| Header { key, value: header.clone() }).collect();
            let record = Record { timestamp: TimestampMs(timestamp), key, value, headers };
            let view = RecordView {
                topic: "t",
                partition,
                offset: 7,
                timestamp_ms: timestamp,
                key: record.key.as_ref(),
                value: record.value.as_ref(),
                headers: &record.headers,
                schemas: UsedSchemas::default(),
            };
            let mut line = Vec::new();
            Format::Json.write(&mut line, crate::records::format::Medium::Bytes, &view).expect("memory");
            prop_assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
            prop_assert_eq!(parse(&line, true, None), Ok((Some(partition), record, UsedSchemas::default())));
        }
    }

    #[test]
    fn errors_name_the_mistake() {
        for (line, part) in [
            (r#"{"id":7}"#, "unknown field `id`"),
            (r#"{"id":7}"#, "without --format json"),
            (r#"{"key":"a"}"#, "missing field `value`"),
            (r#"{"key":"a","value_bytes":3}"#, "unknown field `value_bytes`"),
            (r#"{"value":7}"#, "text, null or {\"base64\":…}"),
            (r#"{"value":{"base64":"?"}}"#, "not valid base64"),
            (r#"{"value":{"a":"b"}}"#, "text, null or {\"base64\":…}"),
            (r#"{"value":"v","headers":[{"key":"k"}]}"#, "missing field `value`"),
            (r#"{"value":{"a":1}}"#, ".value |= tojson"),
            (r#"{"key":17,"value":"v"}"#, ".key |= tojson"),
            (r#"{"value":"v","partition":0,"timestamp":1709618828}"#, "--timestamp-unit s"),
            (r#"{"value":"v","partition":-1}"#, "partition is -1"),
            (r#"{"value":"v"}"#, "--keep-partitions"),
            (
                r#"{"value":"v","partition":0,"timestamp":1709618828.5}"#,
                "timestamp is 1709618828.5",
            ),
            (r#"[{"value":"v"}]"#, "`jq -c '.[]'`"),
            ("7", "as `dlog consume -f json` prints it"),
            ("hello", "malformed JSON"),
            (r#"{"value":"v","#, "`jq -c .`"),
        ] {
            let error = parse(line.as_bytes(), true, None).expect_err(line);
            assert!(error.contains(part) && !error.contains("line 1"), "{line}: {error}");
        }
        let (partition, record, _) =
            parse(br#"{"value":null,"partition":"?"}"#, false, None).expect("the least there is");
        assert_eq!(
            (partition, record),
            (None, Record { timestamp: TimestampMs::NONE, ..Record::default() })
        );
    }
}
