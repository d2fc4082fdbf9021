//! One line of input becomes one record: its key, its value, its time.

use super::encode::Encoding;
use super::stamp::Stamp;
use bytes::Bytes;
use dlog_client::encryption::is_sealed;
use dlog_client::{Header, Record, TimestampMs};
use dlog_format::records::framing::UsedSchemas;
use dlog_format::records::pick::{Pointer, pick, unquote};
use dlog_format::records::schedule::{self, Schedule};
use dlog_format::records::time::Unit;
use dlog_format::records::{envelope, malformed};
use std::borrow::Cow;
use std::sync::Arc;

/// How a line is converted to a record.
#[derive(Clone, Debug, Default)]
pub struct LineFormat {
    /// The line is a whole record, as `dlog consume -f json` prints it, with its key and time.
    pub is_record: bool,
    /// With `is_record`: the record goes to the partition that it came from.
    pub keeps_partition: bool,
    /// With `is_record`: the unit of its timestamp.
    pub record_unit: Option<Unit>,
    /// Where the key comes from.
    pub key: KeySource,
    /// Where to find the time; none: the time of sending.
    pub stamp: Option<Stamp>,
    /// Headers that every record gets.
    pub headers: Vec<Header>,
    /// When queues may deliver the records.
    pub schedule: Option<Schedule>,
    /// The schemas of keys and values.
    pub encoding: Option<Arc<Encoding>>,
}

/// Where a record's key comes from.
#[derive(Clone, Debug, Default)]
pub enum KeySource {
    #[default]
    None,
    /// The same for every line.
    Fixed(Bytes),
    /// The text before the first separator; the rest is the value.
    Separator(String),
    /// A place in the line, which is JSON.
    Json(Pointer),
}

/// The content of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The partition that it has to go to.
    pub partition: Option<u32>,
    /// The record; without a time it gets that of sending.
    pub record: Record,
}

impl LineFormat {
    /// Whether an empty line is invalid in this format.
    pub fn needs_content(&self) -> bool {
        let is_encoded = self.encoding.as_ref().is_some_and(|encoding| encoding.encodes_values());
        self.is_record
            || is_encoded
            || self.stamp.is_some()
            || matches!(self.key, KeySource::Separator(_) | KeySource::Json(_))
    }

    /// Whether the line is left out wherever it stands: it is blank, and each line is JSON.
    pub fn skips(&self, line: &[u8]) -> bool {
        self.needs_content()
            && !matches!(self.key, KeySource::Separator(_))
            && line.trim_ascii().is_empty()
    }

    /// The number of trailing blank lines, which are not records if they turn out to end the file.
    pub fn blank_end(&self, lines: &[Bytes]) -> usize {
        match &self.key {
            KeySource::None if !self.needs_content() => 0,
            KeySource::Fixed(_) if !self.needs_content() => {
                usize::from(lines.last().is_some_and(Bytes::is_empty))
            }
            key => {
                let is_blank = |line: &&Bytes| {
                    let separates = matches!(key, KeySource::Separator(by) if find(line, by.as_bytes()).is_some());
                    line.trim_ascii().is_empty() && !separates
                };
                lines.iter().rev().take_while(is_blank).count()
            }
        }
    }

    /// Reads a line without its newline.
    ///
    /// # Errors
    /// What is wrong with the line; the caller adds its number.
    pub fn parse(&self, line: Bytes) -> Result<Line, String> {
        let (mut line, used) = if self.is_record {
            self.parse_record(&line)?
        } else {
            (self.parse_value(line)?, UsedSchemas::default())
        };
        if let Some(schedule) = self.schedule {
            if is_sealed(&line.record) {
                return Err(
                    "the record is encrypted already, and readers would refuse it with a delay"
                        .into(),
                );
            }
            schedule.apply(&mut line.record);
        }
        if let Some(warning) = schedule::warning_of(&line.record) {
            static WARNING: std::sync::Once = std::sync::Once::new();
            WARNING.call_once(|| dlog_format::out::note(format!("warning: {warning}")));
        }
        if let Some(encoding) = &self.encoding {
            // A key from JSON has lost its quotes already.
            let is_typed = matches!(self.key, KeySource::Fixed(_) | KeySource::Separator(_));
            let is_quoted =
                is_typed && line.record.key.as_ref().is_some_and(|key| key.starts_with(b"\""));
            encoding.encode(&mut line.record, used, is_quoted)?;
        }
        Ok(line)
    }

    fn parse_value(&self, line: Bytes) -> Result<Line, String> {
        let (mut key, value) = match &self.key {
            KeySource::None | KeySource::Json(_) => (None, line),
            KeySource::Fixed(key) => (Some(key.clone()), line),
            KeySource::Separator(separator) => {
                let Some(at) = find(&line, separator.as_bytes()) else {
                    return Err(format!("no key separator {separator:?} in the line"));
                };
                (Some(line.slice(..at)), line.slice(at + separator.len()..))
            }
        };
        let key_at = match &self.key {
            KeySource::Json(pointer) => Some(pointer),
            _ => None,
        };
        let mut timestamp = TimestampMs::NONE;
        if key_at.is_some() || self.stamp.is_some() {
            let found = pick(&value, [key_at, self.stamp.as_ref().map(|stamp| &stamp.pointer)])?;
            if found == [None, None] && malformed::is_array_of_objects(&value) {
                return Err(malformed::ARRAY.into());
            }
            if let Some(pointer) = key_at {
                key = if self.encoding.as_ref().is_some_and(|encoding| encoding.has_json_keys()) {
                    found[0]
                        .filter(|json| *json != "null")
                        .map(|json| value.slice_ref(json.as_bytes()))
                } else {
                    json_key(&value, found[0], pointer)?
                };
            }
            if let Some(stamp) = &self.stamp {
                timestamp = TimestampMs(stamp.ms(found[1])?);
            }
        }
        let record = Record { timestamp, key, value: Some(value), headers: self.headers.clone() };
        Ok(Line { partition: None, record })
    }

    fn parse_record(&self, line: &[u8]) -> Result<(Line, UsedSchemas), String> {
        let (partition, mut record, used) =
            envelope::parse(line, self.keeps_partition, self.record_unit)?;
        if !self.headers.is_empty() && is_sealed(&record) {
            return Err("--header would change an encrypted record, which no reader accepts".into());
        }
        record.headers.extend(self.headers.iter().cloned());
        Ok((Line { partition, record }, used))
    }
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window == needle)
}

/// The key from the JSON value `found` in the line: the content of a string, or the JSON text of
/// any other value.
fn json_key(line: &Bytes, found: Option<&str>, pointer: &Pointer) -> Result<Option<Bytes>, String> {
    let Some(json) = found.filter(|json| *json != "null") else { return Ok(None) };
    let wrong =
        |what| Err(format!("{pointer} is {what}; a key must be a string, a number or a boolean"));
    match json.as_bytes()[0] {
        b'"' => Ok(Some(match unquote(json)? {
            Cow::Borrowed(text) => line.slice_ref(text.as_bytes()),
            Cow::Owned(text) => text.into(),
        })),
        b'{' => wrong("an object"),
        b'[' => wrong("an array"),
        _ => Ok(Some(line.slice_ref(json.as_bytes()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pointer(text: &str) -> Pointer {
        Pointer::new(text).expect("a pointer")
    }

    fn key(at: &str, line: &'static str) -> Result<Option<Bytes>, String> {
        let format = LineFormat { key: KeySource::Json(pointer(at)), ..LineFormat::default() };
        format.parse(Bytes::from_static(line.as_bytes())).map(|l| l.record.key)
    }

    #[test]
    fn keys_from_json() {
        let line = r#"{"a":"x","n":1.50,"b":true,"z":null,"o":{"i":"deep"},"l":[1]}"#;
        assert_eq!(key("/a", line), Ok(Some(Bytes::from_static(b"x"))));
        assert_eq!(key("/b", line), Ok(Some(Bytes::from_static(b"true"))));
        assert_eq!(key("/o/i", line), Ok(Some(Bytes::from_static(b"deep"))));
        assert_eq!(key("/z", line), Ok(None));
        assert_eq!(key("/absent", line), Ok(None));
        assert!(key("/o", line).expect_err("refused").contains("object"));
        assert!(key("/l", line).expect_err("refused").contains("array"));
        assert!(key("/a", "{\"a\":").expect_err("refused").contains("malformed JSON"));
    }

    #[test]
    fn a_number_keeps_its_text() {
        for number in ["1.50", "1e6", "1E6", "-0", "1000001", "12345678901234567890123"] {
            let line = Bytes::from(format!("{{\"n\": {number} }}"));
            let format =
                LineFormat { key: KeySource::Json(pointer("/n")), ..LineFormat::default() };
            assert_eq!(
                format.parse(line).expect("good").record.key.as_deref(),
                Some(number.as_bytes())
            );
        }
    }

    #[test]
    fn key_and_time_from_one_line() {
        let format = LineFormat {
            key: KeySource::Json(pointer("/k")),
            stamp: Some(Stamp { pointer: pointer("/t"), unit: Some(Unit::Ms) }),
            ..LineFormat::default()
        };
        let line =
            format.parse(Bytes::from_static(br#"{"t":5,"k":"a","rest":{"t":1}}"#)).expect("good");
        assert_eq!(
            (line.record.key.as_deref(), line.record.timestamp),
            (Some(&b"a"[..]), TimestampMs(5))
        );
    }

    #[test]
    fn keys_before_a_separator() {
        let format = LineFormat { key: KeySource::Separator("::".into()), ..LineFormat::default() };
        let line = format.parse(Bytes::from_static(b"k::v::w")).expect("good");
        assert_eq!(
            (line.record.key.as_deref(), line.record.value.as_deref()),
            (Some(&b"k"[..]), Some(&b"v::w"[..]))
        );
        assert!(format.parse(Bytes::from_static(b"nothing")).is_err());
        let stamp = Stamp { pointer: pointer("/t"), unit: Some(Unit::Ms) };
        let timed = LineFormat { stamp: Some(stamp), ..format };
        let line = timed
            .parse(Bytes::from_static(br#"k::{"t":5}"#))
            .expect("the time stands in the value");
        assert_eq!(
            (line.record.key.as_deref(), line.record.timestamp),
            (Some(&b"k"[..]), TimestampMs(5))
        );
    }

    #[test]
    fn an_array_of_records_is_no_line() {
        let array = r#"[{"a":1},{"a":2}]"#;
        assert!(key("/a", array).expect_err("refused").contains("jq -c '.[]'"));
        assert_eq!(key("/1/a", array), Ok(Some(Bytes::from_static(b"2"))));
        assert_eq!(key("/a", "[1,2]"), Ok(None));
    }

    #[test]
    fn lines_at_the_end_that_are_none() {
        let end = |key, lines: [&'static str; 4]| {
            LineFormat { key, ..LineFormat::default() }.blank_end(&lines.map(Bytes::from))
        };
        assert_eq!(end(KeySource::None, ["a", "", "", ""]), 0);
        assert_eq!(end(KeySource::Fixed(Bytes::new()), ["a", "", "", ""]), 1);
        assert_eq!(end(KeySource::Json(pointer("/a")), ["a", "", " \t", ""]), 3);
        assert_eq!(end(KeySource::Separator("\t".into()), ["", "\t", " ", ""]), 2);
    }

    #[test]
    fn whole_records() {
        let line = Bytes::from_static(
            br#"{"partition":3,"key":null,"value":"v","headers":[{"key":"a","value":"1"}]}"#,
        );
        let header =
            |key: &str, value| Header { key: key.into(), value: Some(Bytes::from_static(value)) };
        let mut format = LineFormat {
            is_record: true,
            headers: vec![header("b", b"2")],
            ..LineFormat::default()
        };
        let found = format.parse(line.clone()).expect("a record");
        assert_eq!(
            (found.partition, found.record.headers),
            (None, vec![header("a", b"1"), header("b", b"2")])
        );
        format.keeps_partition = true;
        assert_eq!(format.parse(line).expect("a record").partition, Some(3));
        let error =
            format.parse(Bytes::from_static(br#"{"value":"v"}"#)).expect_err("no partition");
        assert!(error.contains("--keep-partitions"), "{error}");
    }
}
