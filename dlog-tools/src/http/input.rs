//! Parses the records in the body of an HTTP request.

use super::problem::Problem;
use super::query::Query;
use crate::format::records::envelope::{Field, HeaderJson};
use bytes::Bytes;
use dlog_client::{Header, Record, TimestampMs};
use dlog_core::limits::RECORD_HEADERS_MAX;
use dlog_memory::{ELEMENT_BYTES, REQUEST_BYTES};
use serde::de::{IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use utoipa::ToSchema;

/// The most records of a request that gets a result for each.
pub const RECORDS_MAX: usize = 10_000;
/// The most headers of all records of such a request.
const HEADERS_MAX: usize = 200_000;
/// What a parsed header costs, with its copy in the producer.
const HEADER_BYTES: usize = 256;
/// The bytes of the shortest record, `{"json":0}`, and a separator.
const RECORD_TEXT_BYTES_MIN: usize = 11;

/// A record, and its partition if the client chose one.
pub type NewRecord = (Option<u32>, Record);

/// Has either value or json. topic and offset are ignored, so that records can be sent as they were
/// read
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewRecord)]
pub struct NewRecordJson<'a> {
    /// Ignored
    #[serde(default, rename = "topic")]
    #[schema(value_type = Value)]
    _topic: IgnoredAny,
    /// Ignored
    #[serde(default, rename = "offset")]
    #[schema(value_type = Value)]
    _offset: IgnoredAny,
    #[schema(format = Int64, maximum = 4294967295u32)]
    partition: Option<u32>,
    /// Milliseconds since 1970
    timestamp: Option<i64>,
    #[serde(default)]
    key: Field,
    #[serde(default, deserialize_with = "given")]
    #[schema(nullable = false)]
    value: Option<Field>,
    /// Any JSON. Its text is stored unchanged as the value
    #[serde(borrow, default, deserialize_with = "given")]
    #[schema(value_type = Value)]
    json: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "headers")]
    headers: Vec<HeaderJson>,
}

/// Keeps `null`, which is a value, apart from a missing field.
fn given<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Parses a record's headers. Of too many it keeps only as many as make the record invalid.
fn headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<HeaderJson>, D::Error> {
    struct Headers;
    impl<'de> Visitor<'de> for Headers {
        type Value = Vec<HeaderJson>;

        fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            formatter.write_str("a list of headers")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<HeaderJson>, A::Error> {
            let mut headers = Vec::new();
            while let Some(header) = list.next_element()? {
                headers.extend((headers.len() <= RECORD_HEADERS_MAX).then_some(header));
            }
            Ok(headers)
        }
    }
    deserializer.deserialize_seq(Headers)
}

/// The most memory that the records in `text` take beyond the text, until they are acked and their
/// results are encoded. Every record and every header begins with a bracket.
pub fn decoded_bytes(text: &[u8], records_max: usize) -> usize {
    let brackets = memchr::memchr2_iter(b'{', b'[', text).take(records_max + HEADERS_MAX).count();
    let records = brackets.min(records_max).min(text.len() / RECORD_TEXT_BYTES_MIN + 1);
    // Keys and values are copied into records, and those into batches.
    REQUEST_BYTES + 2 * text.len() + records * ELEMENT_BYTES + (brackets - records).min(HEADERS_MAX) * HEADER_BYTES
}

/// Parses one record. The error says what is wrong with it.
pub fn record(text: &[u8]) -> Result<NewRecord, String> {
    let hint = "a record has value or json, and optionally key, headers, timestamp and partition. To store this \
                JSON itself, add ?raw";
    // serde would also take a list of the fields' values.
    if !text.trim_ascii_start().starts_with(b"{") {
        return Err(format!("this is not a JSON object; {hint}"));
    }
    let input: NewRecordJson<'_> = serde_json::from_slice(text).map_err(|error| format!("{error}; {hint}"))?;
    let value = match (input.value, input.json) {
        (Some(Field(value)), None) => value,
        (None, Some(json)) => Some(Bytes::copy_from_slice(json.get().as_bytes())),
        (None, None) => return Err("a record has value or json; a null value marks its key as deleted".into()),
        (Some(_), Some(_)) => return Err("a record has value or json, not both".into()),
    };
    let timestamp = input.timestamp.map_or(TimestampMs::NONE, TimestampMs);
    let headers = input.headers.into_iter().map(Header::from).collect();
    Ok((input.partition, Record { timestamp, key: input.key.0, value, headers }))
}

fn check_count(records: usize) -> Result<(), Problem> {
    let text = "a request has at most 10,000 records; send several, or application/x-ndjson without a sequence";
    if records > RECORDS_MAX { Err(Problem::too_large(text)) } else { Ok(()) }
}

/// Parses one record or a list of them.
pub fn list(body: &[u8]) -> Result<Vec<NewRecord>, Problem> {
    if !body.trim_ascii_start().starts_with(b"[") {
        return Ok(vec![record(body).map_err(Problem::invalid)?]);
    }
    let wrong = |error: serde_json::Error| Problem::invalid(error.to_string());
    // Counting takes no memory.
    check_count(serde_json::from_slice::<Vec<IgnoredAny>>(body).map_err(wrong)?.len())?;
    let all: Vec<&RawValue> = serde_json::from_slice(body).map_err(wrong)?;
    numbered(all.into_iter().map(|one| one.get().as_bytes()))
}

/// Parses one record a line.
pub fn lines(body: &[u8]) -> Result<Vec<NewRecord>, Problem> {
    let lines = body.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    check_count(lines.clone().count())?;
    numbered(lines)
}

fn numbered<'a>(texts: impl Iterator<Item = &'a [u8]>) -> Result<Vec<NewRecord>, Problem> {
    let parse = |(text, number)| record(text).map_err(|why| Problem::invalid(format!("record {number}: {why}")));
    let (mut all, mut headers) = (Vec::new(), 0);
    for given in texts.zip(1..).map(parse) {
        let given: NewRecord = given?;
        headers += given.1.headers.len();
        if headers > HEADERS_MAX {
            return Err(Problem::too_large("the records of a request have at most 200,000 headers; send several"));
        }
        all.push(given);
    }
    Ok(all)
}

/// The record whose value is the whole body. Its other parts are in the query.
pub fn plain(body: Bytes, query: &mut Query) -> Result<Record, Problem> {
    let header = |text: String| match text.split_once(':') {
        Some((key, value)) => Ok(Header { key: key.to_owned(), value: Some(value.trim_start().to_owned().into()) }),
        None => Err(Problem::invalid(format!("header is {text:?}; write NAME:VALUE"))),
    };
    let headers = query.all("header").into_iter().map(header).collect::<Result<_, _>>()?;
    let timestamp = query.number("timestamp", -1..=i64::MAX)?.map_or(TimestampMs::NONE, TimestampMs);
    Ok(Record { timestamp, key: query.one("key")?.map(Bytes::from), value: Some(body), headers })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::show::to_value;

    #[test]
    fn values_are_stored_as_they_were_meant() {
        let values = |given: Vec<NewRecord>| given.into_iter().map(|(_, record)| record.value).collect::<Vec<_>>();
        let some = |text: &'static str| Some(Bytes::from(text));
        let mixed = br#"[{"value":"a"},{"json":{"b": 2}},{"value":null},{"value":{"base64":"Yw=="}},{"json":null}]"#;
        assert_eq!(values(list(mixed).expect("five")), [some("a"), some(r#"{"b": 2}"#), None, some("c"), some("null")]);
        assert_eq!(values(lines(b"{\"value\":\"a\"}\n\n{\"json\":1}\n").expect("two")), [some("a"), some("1")]);
        let mut query = Query::parse(Some("key=k&header=a:%20b&timestamp=7")).expect("text");
        let wanted = Record::new(TimestampMs(7), "[1]").with_key("k").with_header("a", some("b"));
        assert_eq!(plain("[1]".into(), &mut query).expect("one"), wanted);
    }

    #[test]
    fn records_and_headers_count_before_they_are_parsed_and_are_limited() {
        let many = |one: &str, count: usize| format!("[{}]", vec![one; count].join(","));
        let tiny = many(r#"{"value":"a"}"#, RECORDS_MAX);
        assert!(decoded_bytes(tiny.as_bytes(), RECORDS_MAX) > RECORDS_MAX * ELEMENT_BYTES);
        let with = |headers| format!(r#"{{"json":0,"headers":{}}}"#, many(r#"["",null]"#, headers));
        assert!(decoded_bytes(with(1000).as_bytes(), RECORDS_MAX) > 1000 * HEADER_BYTES);
        let (_, record) = record(with(5000).as_bytes()).expect("well-formed");
        assert!(record.headers.len() == RECORD_HEADERS_MAX + 1 && record.check().is_err());
        assert_eq!(list(many(&with(1000), 201).as_bytes()).expect_err("too many").status, 413);
    }

    #[test]
    fn a_typing_error_never_becomes_an_empty_record() {
        for (body, says) in [
            (r#"{"order":1}"#, "?raw"),
            (r#"{"key":"a"}"#, "value or json"),
            (r#"{"value":"a","json":1}"#, "not both"),
            (r#"{"vaule":"a"}"#, "unknown field"),
            (r#"[{"value":"a"},7]"#, "?raw"),
            (r#"[[0,0,0,0,"k","v"]]"#, "not a JSON object"),
            ("hello", "?raw"),
        ] {
            let error = to_value(list(body.as_bytes()).expect_err(body).to_json())["detail"].to_string();
            assert!(error.contains(says), "{body}: {error}");
        }
    }
}
