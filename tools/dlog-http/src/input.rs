//! Parses the records in the body of an HTTP request.

use super::problem::Problem;
use super::query::Query;
use bytes::Bytes;
use dlog_client::{Header, Record, TimestampMs};
use dlog_core::limits::{MIB, RECORD_HEADERS_MAX};
use dlog_format::records::envelope::{self, Field, HeaderJson};
use dlog_format::records::malformed;
use dlog_format::records::schedule::Schedule;
use dlog_format::records::text::{self, Encoded};
use dlog_format::records::time::{self, Unit};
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
/// The most memory for the records that are made of lines at once, without their values.
const COPIES_BYTES_MAX: usize = 16 * MIB;
/// How a request names the unit of its timestamps.
const UNIT_PARAMETER: &str = "?timestamp_unit=";
/// What a record looks like, for the sender of other JSON.
const RECORD_HINT: &str = "a record has value or json, and optionally key, headers, timestamp, partition and \
     deliver_at";

/// A record, and its partition if the client chose one.
pub type NewRecord = (Option<u32>, Record);

/// Has either value or json. topic and offset aren't stored, so that records can be sent as they
/// were read
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewRecord)]
pub struct NewRecordJson<'a> {
    /// Ignored
    #[serde(default, rename = "topic")]
    #[schema(value_type = Value)]
    _topic: IgnoredAny,
    /// Marks a record that was read from a topic, so that any timestamp is accepted
    #[serde(default)]
    #[schema(value_type = Value)]
    offset: Option<IgnoredAny>,
    #[schema(format = Int64, maximum = 4294967295u32)]
    partition: Option<u32>,
    /// Milliseconds since 1970
    #[serde(borrow)]
    #[schema(value_type = Option<i64>)]
    timestamp: Option<&'a RawValue>,
    /// For queues: the time before which the job is not delivered, in milliseconds since 1970
    #[schema(nullable = false)]
    deliver_at: Option<i64>,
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
fn given<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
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
    REQUEST_BYTES
        + 2 * text.len()
        + records * ELEMENT_BYTES
        + (brackets - records).min(HEADERS_MAX) * HEADER_BYTES
}

/// Where the JSON of a record stands, which decides what helps if it is wrong.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Document,
    Line,
}

/// Parses one record. The error says what is wrong with it.
fn record(text: &[u8], unit: Option<Unit>, place: Place) -> Result<NewRecord, String> {
    let other_way = match place {
        Place::Document => {
            "To store the body as one record, add ?raw; for a record of each line, ?lines"
        }
        Place::Line => "To store each line as it is, add ?lines",
    };
    // serde would also take a list of the fields' values.
    if !text.trim_ascii_start().starts_with(b"{") {
        return Err(format!("this is not a JSON object; {RECORD_HINT}. {other_way}"));
    }
    let input: NewRecordJson<'_> = serde_json::from_slice(text).map_err(|error| {
        let why =
            if place == Place::Line { malformed::explain(&error, text) } else { error.to_string() };
        match envelope::wrong_field(&error, text) {
            Some("key") => format!("{why}; write the key as a string, in quotes"),
            Some(_) => {
                format!("{why}; to store other JSON, write `json` in place of `value`. {other_way}")
            }
            None => format!("{why}; {RECORD_HINT}. {other_way}"),
        }
    })?;
    let value = match (input.value, input.json) {
        (Some(Field(value)), None) => value,
        (None, Some(json)) => Some(Bytes::copy_from_slice(json.get().as_bytes())),
        (None, None) => {
            return Err(format!(
                "a record has value or json; a null value marks its key as deleted. {other_way}"
            ));
        }
        (Some(_), Some(_)) => return Err("a record has value or json, not both".into()),
    };
    let was_read = input.offset.is_some();
    let timestamp =
        input.timestamp.map(|json| time::of_record(json.get(), unit, was_read, UNIT_PARAMETER));
    let timestamp = timestamp.transpose()?.unwrap_or(TimestampMs::NONE);
    let headers = input.headers.into_iter().map(Header::from).collect();
    let mut record = Record { timestamp, key: input.key.0, value, headers };
    if let Some(time) = input.deliver_at {
        Schedule::At(TimestampMs(time)).checked()?.apply(&mut record);
    }
    Ok((input.partition, record))
}

fn check_count(records: usize, most: usize) -> Result<(), Problem> {
    let text = || {
        format!(
            "this request may have at most {most} records; send several, or lines without a \
             sequence"
        )
    };
    if records > most { Err(Problem::too_large(&text())) } else { Ok(()) }
}

/// Parses one record, a list of them, or several one after the other.
pub fn document(body: &[u8], unit: Option<Unit>) -> Result<Vec<NewRecord>, Problem> {
    let body = json_text(body)?;
    let wrong = |error: serde_json::Error| Problem::invalid(error.to_string());
    let (all, place): (Vec<&RawValue>, _) = if malformed::is_array(body) {
        // Counting takes no memory.
        check_count(
            serde_json::from_slice::<Vec<IgnoredAny>>(body).map_err(wrong)?.len(),
            RECORDS_MAX,
        )?;
        (serde_json::from_slice(body).map_err(wrong)?, Place::Document)
    } else {
        match record(body, unit, Place::Document) {
            Ok(only) => return Ok(vec![only]),
            Err(why) if !malformed::is_several_objects(body) => return Err(Problem::invalid(why)),
            Err(_) => {
                let values = serde_json::Deserializer::from_slice(body).into_iter::<&RawValue>();
                (
                    values.take(RECORDS_MAX + 1).collect::<Result<_, _>>().map_err(wrong)?,
                    Place::Line,
                )
            }
        }
    };
    check_count(all.len(), RECORDS_MAX)?;
    numbered(all.into_iter().map(|one| record(one.get().as_bytes(), unit, place)))
}

/// The JSON of a body, without a byte-order mark.
///
/// # Errors
/// If the body isn't UTF-8.
pub fn json_text(body: &[u8]) -> Result<&[u8], Problem> {
    let json = text::without_mark(body)?;
    str::from_utf8(json).map(|_| json).map_err(|error| {
        Problem::invalid(format!(
            "the body isn't UTF-8 (byte {}); {}",
            error.valid_up_to() + 1,
            malformed::CONVERT
        ))
    })
}

impl From<Encoded> for Problem {
    fn from(what: Encoded) -> Problem {
        let (name, decode) = what.facts();
        let by_header = if what == Encoded::Gzip { "send Content-Encoding: gzip, or " } else { "" };
        Problem::invalid(format!(
            "the body is {name}, not UTF-8 text: {by_header}decode it with `{decode}`"
        ))
    }
}

/// What each line of a body is. Blank lines are left out.
#[derive(Debug)]
pub enum LineFormat {
    /// A record in JSON, whose timestamp has this unit.
    Records(Option<Unit>),
    /// The value of a record with these other parts.
    Values(Record),
}

impl LineFormat {
    /// Parses a line with its end. The error says what is wrong with it.
    pub fn record(&self, line: &[u8]) -> Result<NewRecord, String> {
        let ended = line.strip_suffix(b"\n");
        if ended.is_none() && malformed::is_several_objects(line) {
            return Err(
                "it has several JSON objects and no line end; `curl -d` removes line ends, and \
                 `curl --data-binary` keeps them"
                    .into(),
            );
        }
        let text = ended.map_or(line, |text| text.strip_suffix(b"\r").unwrap_or(text));
        match self {
            LineFormat::Records(unit) => record(text, *unit, Place::Line),
            LineFormat::Values(template) => {
                Ok((None, Record { value: Some(Bytes::copy_from_slice(text)), ..template.clone() }))
            }
        }
    }

    /// Parses all lines of a text.
    pub fn records(&self, text: &[u8]) -> Result<Vec<NewRecord>, Problem> {
        let lines = text
            .split_inclusive(|byte| *byte == b'\n')
            .filter(|line| !line.trim_ascii().is_empty());
        check_count(lines.clone().count(), self.records_max())?;
        numbered(lines.map(|line| self.record(line)))
    }

    /// The most records that are made at once. They are fewer if each has a copy of large headers.
    pub fn records_max(&self) -> usize {
        (COPIES_BYTES_MAX / self.record_bytes()).clamp(1, RECORDS_MAX)
    }

    /// As [`decoded_bytes`], for as many lines as are parsed at once.
    pub fn decoded_bytes(&self, text: &[u8]) -> usize {
        let lines = memchr::memchr_iter(b'\n', text).take(self.records_max() - 1).count() + 1;
        match self {
            LineFormat::Records(_) => decoded_bytes(text, lines),
            LineFormat::Values(_) => REQUEST_BYTES + 2 * text.len() + lines * self.record_bytes(),
        }
    }

    /// What each record costs, beyond that which its line has.
    fn record_bytes(&self) -> usize {
        let LineFormat::Values(Record { key, headers, .. }) = self else { return ELEMENT_BYTES };
        let bytes = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        let of_header =
            |header: &Header| HEADER_BYTES + 2 * (header.key.len() + bytes(&header.value));
        ELEMENT_BYTES + 2 * bytes(key) + headers.iter().map(of_header).sum::<usize>()
    }
}

fn numbered(
    parsed: impl Iterator<Item = Result<NewRecord, String>>,
) -> Result<Vec<NewRecord>, Problem> {
    let mut all = Vec::new();
    let mut headers = 0;
    for (given, number) in parsed.zip(1..) {
        let given = given.map_err(|why| Problem::invalid(format!("record {number}: {why}")))?;
        headers += given.1.headers.len();
        if headers > HEADERS_MAX {
            return Err(Problem::too_large(
                "the records of a request have at most 200,000 headers; send several",
            ));
        }
        all.push(given);
    }
    Ok(all)
}

/// The record that the query describes. It lacks a value, which the body has.
pub fn template(query: &mut Query, unit: Option<Unit>) -> Result<Record, Problem> {
    let header = |text: String| match text.split_once(':') {
        Some((key, value)) => {
            Ok(Header { key: key.to_owned(), value: Some(value.trim_start().to_owned().into()) })
        }
        None => Err(Problem::invalid(format!("header is {text:?}; write NAME:VALUE"))),
    };
    let headers = query.all("header").into_iter().map(header).collect::<Result<_, _>>()?;
    let timestamp =
        query.one("timestamp")?.map(|number| time::of_record(&number, unit, false, UNIT_PARAMETER));
    let timestamp = timestamp.transpose().map_err(Problem::invalid)?.unwrap_or(TimestampMs::NONE);
    Ok(Record { timestamp, key: query.one("key")?.map(Bytes::from), value: None, headers })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_format::show::to_value;

    fn list(body: &[u8]) -> Result<Vec<NewRecord>, Problem> {
        document(body, None)
    }

    #[test]
    fn values_are_stored_as_they_were_meant() {
        let values = |given: Vec<NewRecord>| {
            given.into_iter().map(|(_, record)| record.value).collect::<Vec<_>>()
        };
        let some = |text: &'static str| Some(Bytes::from(text));
        let mixed = br#"[{"value":"a"},{"json":{"b": 2}},{"value":null},{"value":{"base64":"Yw=="}},{"json":null}]"#;
        assert_eq!(
            values(list(mixed).expect("five")),
            [some("a"), some(r#"{"b": 2}"#), None, some("c"), some("null")]
        );
        let two = b"{\"value\":\"a\"}\n\n{\"json\":1}\n";
        assert_eq!(
            values(LineFormat::Records(None).records(two).expect("two")),
            [some("a"), some("1")]
        );
        assert_eq!(values(list(two).expect("two")), [some("a"), some("1")]);
        let mut query = Query::parse(Some("key=k&header=a:%20b&timestamp=7")).expect("text");
        let wanted = Record::new(TimestampMs(7), "[1]").with_key("k").with_header("a", some("b"));
        let format = LineFormat::Values(template(&mut query, None).expect("valid"));
        assert_eq!(format.records(b" \n[1]\r\n").expect("one"), [(None, wanted)]);
    }

    #[test]
    fn records_and_headers_count_before_they_are_parsed_and_are_limited() {
        let many = |one: &str, count: usize| format!("[{}]", vec![one; count].join(","));
        let tiny = many(r#"{"value":"a"}"#, RECORDS_MAX);
        assert!(decoded_bytes(tiny.as_bytes(), RECORDS_MAX) > RECORDS_MAX * ELEMENT_BYTES);
        let with = |headers| format!(r#"{{"json":0,"headers":{}}}"#, many(r#"["",null]"#, headers));
        assert!(decoded_bytes(with(1000).as_bytes(), RECORDS_MAX) > 1000 * HEADER_BYTES);
        let (_, record) = record(with(5000).as_bytes(), None, Place::Line).expect("well-formed");
        assert!(record.headers.len() == RECORD_HEADERS_MAX + 1 && record.check().is_err());
        assert_eq!(list(many(&with(1000), 201).as_bytes()).expect_err("too many").status, 413);
    }

    #[test]
    fn the_copies_of_a_key_in_short_lines_are_counted_and_limited() {
        let format = LineFormat::Values(Record::default().with_key(vec![b'k'; 16_000]));
        let (text, most) = ("a\n".repeat(RECORDS_MAX), format.records_max());
        assert!(
            (most * 16_000..COPIES_BYTES_MAX + MIB)
                .contains(&format.decoded_bytes(text.as_bytes()))
        );
        assert_eq!(format.records(text.as_bytes()).expect_err("too many").status, 413);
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
            ("{\"order\":1}\n{\"order\":2}", "each line as it is, add ?lines"),
            (r#"{"value":{"a":1}}"#, "`json` in place of `value`"),
            (r#"{"key":17,"value":"a"}"#, "the key as a string"),
            (r#"{"value":"a","timestamp":1766400000}"#, "?timestamp_unit=s"),
        ] {
            let error =
                to_value(list(body.as_bytes()).expect_err(body).to_json())["detail"].to_string();
            assert!(error.contains(says), "{body}: {error}");
        }
    }
}
