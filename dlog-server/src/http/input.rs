//! Parses the records in the body of an HTTP request.

use super::problem::Problem;
use super::query::Query;
use crate::records::envelope::{Field, NamedField};
use bytes::Bytes;
use dlog_client::{Header, Record, TimestampMs};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// The most records of a request that gets a result for each.
const RECORDS_MAX: usize = 10_000;

/// A record, and its partition if the client chose one.
pub type Given = (Option<u32>, Record);

/// A record in JSON. `topic` and `offset` are ignored, so that a client can send records as it has
/// read them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Input<'a> {
    #[serde(default, rename = "topic")]
    _topic: IgnoredAny,
    #[serde(default, rename = "offset")]
    _offset: IgnoredAny,
    partition: Option<u32>,
    timestamp: Option<i64>,
    #[serde(default)]
    key: Field,
    #[serde(default, deserialize_with = "given")]
    value: Option<Field>,
    #[serde(borrow, default, deserialize_with = "given")]
    json: Option<&'a RawValue>,
    #[serde(default)]
    headers: Vec<NamedField>,
}

/// Keeps `null`, which is a value, apart from a missing field.
fn given<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Parses one record. The error says what is wrong with it.
pub fn record(text: &[u8]) -> Result<Given, String> {
    let hint = "a record has value or json, and key, headers, timestamp and partition if you like. To store this \
                JSON itself, add ?raw";
    // serde would also take a list of the fields' values.
    if !text.trim_ascii_start().starts_with(b"{") {
        return Err(format!("this is no JSON object; {hint}"));
    }
    let input: Input<'_> = serde_json::from_slice(text).map_err(|error| format!("{error}; {hint}"))?;
    let value = match (input.value, input.json) {
        (Some(Field(value)), None) => value,
        (None, Some(json)) => Some(Bytes::copy_from_slice(json.get().as_bytes())),
        (None, None) => return Err("a record has value or json; a null value says that a key is gone".into()),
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
pub fn list(body: &[u8]) -> Result<Vec<Given>, Problem> {
    if !body.trim_ascii_start().starts_with(b"[") {
        return Ok(vec![record(body).map_err(Problem::wrong)?]);
    }
    let wrong = |error: serde_json::Error| Problem::wrong(error.to_string());
    // Counting takes no memory.
    check_count(serde_json::from_slice::<Vec<IgnoredAny>>(body).map_err(wrong)?.len())?;
    let all: Vec<&RawValue> = serde_json::from_slice(body).map_err(wrong)?;
    numbered(all.into_iter().map(|one| one.get().as_bytes()))
}

/// Parses one record a line.
pub fn lines(body: &[u8]) -> Result<Vec<Given>, Problem> {
    let lines = body.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    check_count(lines.clone().count())?;
    numbered(lines)
}

fn numbered<'a>(texts: impl Iterator<Item = &'a [u8]>) -> Result<Vec<Given>, Problem> {
    let parse = |(text, number)| record(text).map_err(|why| Problem::wrong(format!("record {number}: {why}")));
    texts.zip(1..).map(parse).collect()
}

/// The record whose value is the whole body. Its other parts are in the query.
pub fn plain(body: Bytes, query: &mut Query) -> Result<Record, Problem> {
    let header = |text: String| match text.split_once(':') {
        Some((key, value)) => Ok(Header { key: key.to_owned(), value: Some(value.trim_start().to_owned().into()) }),
        None => Err(Problem::wrong(format!("header is {text:?}; write NAME:VALUE"))),
    };
    let headers = query.all("header").into_iter().map(header).collect::<Result<_, _>>()?;
    let timestamp = query.number("timestamp", -1..=i64::MAX)?.map_or(TimestampMs::NONE, TimestampMs);
    Ok(Record { timestamp, key: query.one("key")?.map(Bytes::from), value: Some(body), headers })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_stored_as_they_were_meant() {
        let values = |given: Vec<Given>| given.into_iter().map(|(_, record)| record.value).collect::<Vec<_>>();
        let some = |text: &'static str| Some(Bytes::from(text));
        let mixed = br#"[{"value":"a"},{"json":{"b": 2}},{"value":null},{"value":{"base64":"Yw=="}},{"json":null}]"#;
        assert_eq!(values(list(mixed).expect("five")), [some("a"), some(r#"{"b": 2}"#), None, some("c"), some("null")]);
        assert_eq!(values(lines(b"{\"value\":\"a\"}\n\n{\"json\":1}\n").expect("two")), [some("a"), some("1")]);
        let mut query = Query::parse(Some("key=k&header=a:%20b&timestamp=7")).expect("text");
        let wanted = Record::new(TimestampMs(7), "[1]").with_key("k").with_header("a", some("b"));
        assert_eq!(plain("[1]".into(), &mut query).expect("one"), wanted);
    }

    #[test]
    fn a_typing_error_never_becomes_an_empty_record() {
        for (body, says) in [
            (r#"{"order":1}"#, "?raw"),
            (r#"{"key":"a"}"#, "value or json"),
            (r#"{"value":"a","json":1}"#, "not both"),
            (r#"{"vaule":"a"}"#, "unknown field"),
            (r#"[{"value":"a"},7]"#, "?raw"),
            (r#"[[0,0,0,0,"k","v"]]"#, "no JSON object"),
            ("hello", "?raw"),
        ] {
            let error = list(body.as_bytes()).expect_err(body).to_json()["detail"].to_string();
            assert!(error.contains(says), "{body}: {error}");
        }
    }
}
