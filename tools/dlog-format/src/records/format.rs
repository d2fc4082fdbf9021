//! How a record is printed: raw, JSON, or by a format string.

use super::envelope::{Field, HeaderJson};
use super::framing::{SchemaJson, UsedSchemas};
use bytes::Bytes;
use dlog_client::Header;
use dlog_core::text;
use serde::Serialize;
use std::io::{self, Write};
use utoipa::ToSchema;

/// A consumed record with its position.
pub struct RecordView<'a> {
    pub topic: &'a str,
    pub partition: u32,
    pub offset: u64,
    /// Milliseconds since the epoch; -1: none.
    pub timestamp_ms: i64,
    pub key: Option<&'a Bytes>,
    pub value: Option<&'a Bytes>,
    pub headers: &'a [Header],
    pub schemas: UsedSchemas,
}

/// A parsed `--format`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    /// The value and a newline.
    Raw,
    /// One object a line.
    Json,
    /// Literal text and fields.
    Text(Vec<Piece>),
}

/// What gets the printed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// A file or a program, which gets the exact bytes.
    Bytes,
    /// It would obey the escape sequences in a record.
    Terminal,
}

impl Medium {
    fn write(self, out: &mut Vec<u8>, bytes: Option<&[u8]>) -> io::Result<()> {
        let bytes = bytes.unwrap_or_default();
        match self {
            Medium::Bytes => out.write_all(bytes),
            Medium::Terminal => out.write_all(text::escape_record(bytes).as_bytes()),
        }
    }

    fn write_json(self, out: &mut Vec<u8>, record: &RecordJson<'_>) -> io::Result<()> {
        match self {
            Medium::Bytes => serde_json::to_writer(&mut *out, record)?,
            Medium::Terminal => out.extend(text::escape_json(&serde_json::to_vec(record)?).bytes()),
        }
        out.write_all(b"\n")
    }
}

/// A part of a format string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Printed as it is.
    Literal(String),
    /// `%t`
    Topic,
    /// `%p`
    Partition,
    /// `%o`
    Offset,
    /// `%T`: milliseconds since the epoch.
    Timestamp,
    /// `%k`
    Key,
    /// `%v`
    Value,
    /// `%S`: the size of the value, -1 for null.
    ValueBytes,
    /// `%h`: `key=value`, with commas between.
    Headers,
}

impl std::str::FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Format, String> {
        match text {
            "raw" => return Ok(Format::Raw),
            "json" => return Ok(Format::Json),
            _ => {}
        }
        let mut pieces = Vec::new();
        let mut literal = String::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            let piece = match c {
                '%' => match chars.next() {
                    Some('t') => Piece::Topic,
                    Some('p') => Piece::Partition,
                    Some('o') => Piece::Offset,
                    Some('T') => Piece::Timestamp,
                    Some('k') => Piece::Key,
                    Some('v') => Piece::Value,
                    Some('S') => Piece::ValueBytes,
                    Some('h') => Piece::Headers,
                    Some('%') => {
                        literal.push('%');
                        continue;
                    }
                    other => {
                        let found = other.map(String::from).unwrap_or_default();
                        return Err(format!(
                            "%{found} is not a field: use %t %p %o %T %k %v %S %h and %%"
                        ));
                    }
                },
                '\\' => {
                    match chars.next() {
                        Some('n') => literal.push('\n'),
                        Some('t') => literal.push('\t'),
                        Some('0') => literal.push('\0'),
                        Some('\\') => literal.push('\\'),
                        other => {
                            let found = other.map(String::from).unwrap_or_default();
                            return Err(format!(
                                "\\{found} is not an escape sequence: use \\n \\t \\0 and \\\\"
                            ));
                        }
                    }
                    continue;
                }
                c => {
                    literal.push(c);
                    continue;
                }
            };
            if !literal.is_empty() {
                pieces.push(Piece::Literal(std::mem::take(&mut literal)));
            }
            pieces.push(piece);
        }
        if !literal.is_empty() {
            pieces.push(Piece::Literal(literal));
        }
        if pieces.iter().all(|p| matches!(p, Piece::Literal(_))) {
            return Err(format!(
                "{text:?} names no field: write raw, json, or a string with %k, %v and the like"
            ));
        }
        Ok(Format::Text(pieces))
    }
}

impl Format {
    /// Prints one record.
    ///
    /// # Errors
    /// If `out` can't be written.
    pub fn write(
        &self,
        out: &mut Vec<u8>,
        medium: Medium,
        record: &RecordView<'_>,
    ) -> io::Result<()> {
        match self {
            Format::Raw => {
                medium.write(out, record.value.map(Bytes::as_ref))?;
                out.write_all(b"\n")
            }
            Format::Json => medium.write_json(out, &RecordJson::new(record, None)),
            Format::Text(pieces) => pieces.iter().try_for_each(|piece| {
                write_piece(out, medium, piece, record, record.value.map(Bytes::len))
            }),
        }
    }

    /// Prints a record whose value of `value_bytes` was left out; `None` is a null value. Raw would
    /// be an empty line, so it lists the partition, the offset, that size and the key.
    ///
    /// # Errors
    /// If `out` can't be written.
    pub fn write_without_value(
        &self,
        out: &mut Vec<u8>,
        medium: Medium,
        record: &RecordView<'_>,
        value_bytes: Option<usize>,
    ) -> io::Result<()> {
        match self {
            Format::Raw => {
                for piece in [Piece::Partition, Piece::Offset, Piece::ValueBytes] {
                    write_piece(out, medium, &piece, record, value_bytes)?;
                    out.write_all(b"\t")?;
                }
                write_piece(out, medium, &Piece::Key, record, value_bytes)?;
                out.write_all(b"\n")
            }
            Format::Json => medium.write_json(out, &RecordJson::without_value(record, value_bytes)),
            Format::Text(pieces) => pieces
                .iter()
                .try_for_each(|piece| write_piece(out, medium, piece, record, value_bytes)),
        }
    }
}

fn write_piece(
    out: &mut Vec<u8>,
    medium: Medium,
    piece: &Piece,
    record: &RecordView<'_>,
    value_bytes: Option<usize>,
) -> io::Result<()> {
    match piece {
        Piece::Literal(text) => out.write_all(text.as_bytes()),
        Piece::Topic => out.write_all(record.topic.as_bytes()),
        Piece::Partition => write!(out, "{}", record.partition),
        Piece::Offset => write!(out, "{}", record.offset),
        Piece::Timestamp => write!(out, "{}", record.timestamp_ms),
        Piece::Key => medium.write(out, record.key.map(Bytes::as_ref)),
        Piece::Value => medium.write(out, record.value.map(Bytes::as_ref)),
        Piece::ValueBytes => match value_bytes {
            Some(bytes) => write!(out, "{bytes}"),
            None => out.write_all(b"-1"),
        },
        Piece::Headers => {
            for (i, Header { key, value }) in record.headers.iter().enumerate() {
                if i > 0 {
                    out.write_all(b",")?;
                }
                medium.write(out, Some(key.as_bytes()))?;
                out.write_all(b"=")?;
                medium.write(out, value.as_deref())?;
            }
            Ok(())
        }
    }
}

#[derive(Serialize, ToSchema)]
#[schema(as = Record)]
pub struct RecordJson<'a> {
    topic: &'a str,
    partition: u32,
    offset: u64,
    /// Milliseconds since 1970
    timestamp: i64,
    key: Field,
    /// Absent if values were left out
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value: Option<Field>,
    headers: Vec<HeaderJson>,
    /// With value_max or no_values: the size of the whole value. With no_values, a tombstone has
    /// null
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<usize>)]
    value_bytes: Option<Option<usize>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_schema: Option<SchemaJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value_schema: Option<SchemaJson>,
    /// Why the value wasn't decoded
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    undecodable: Option<String>,
}

impl<'a> RecordJson<'a> {
    pub fn new(record: &RecordView<'a>, value_bytes: Option<usize>) -> Self {
        RecordJson {
            topic: record.topic,
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp_ms,
            key: Field(record.key.cloned()),
            value: Some(Field(record.value.cloned())),
            headers: record.headers.iter().cloned().map(HeaderJson::from).collect(),
            value_bytes: value_bytes.map(Some),
            key_schema: record.schemas.key.clone(),
            value_schema: record.schemas.value.clone(),
            undecodable: None,
        }
    }

    pub fn undecodable(self, why: Option<String>) -> Self {
        RecordJson { undecodable: why, ..self }
    }

    /// With `value_bytes` in place of `value`. `None` stands for a null value.
    pub fn without_value(record: &RecordView<'a>, value_bytes: Option<usize>) -> Self {
        RecordJson { value: None, value_bytes: Some(value_bytes), ..RecordJson::new(record, None) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(format: &str, value: &'static [u8]) -> String {
        print_to(Medium::Bytes, format, value)
    }

    fn print_to(medium: Medium, format: &str, value: &'static [u8]) -> String {
        let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(value));
        let header = |key: &str, value: Option<&'static [u8]>| Header {
            key: key.into(),
            value: value.map(Bytes::from_static),
        };
        let headers = [header("h", Some(b"1")), header("g", None)];
        let record = RecordView {
            topic: "t",
            partition: 2,
            offset: 3,
            timestamp_ms: 4,
            key: Some(&key),
            value: Some(&value),
            headers: &headers,
            schemas: UsedSchemas::default(),
        };
        let mut out = Vec::new();
        format
            .parse::<Format>()
            .expect("a format")
            .write(&mut out, medium, &record)
            .expect("memory");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn formats() {
        assert_eq!(print("raw", b"v"), "v\n");
        assert_eq!(print("%t %p %o %T\\t%k=%v %h %%\\n", b"v"), "t 2 3 4\tk=v h=1,g= %\n");
        assert_eq!(
            print("json", b"v"),
            "{\"topic\":\"t\",\"partition\":2,\"offset\":3,\"timestamp\":4,\"key\":\"k\",\"value\":\"v\",\"headers\":[{\"key\":\"h\",\"value\":\"1\"},{\"key\":\"g\",\"value\":null}]}\n"
        );
        assert!(print("json", b"\xff\x00").contains("{\"base64\":\"/wA=\"}"));
    }

    #[test]
    fn only_a_terminal_gets_a_record_escaped() {
        let value = "\u{1b}[2J\u{9b}\u{202e}\t\n".as_bytes();
        assert_eq!(print("%v\\0", value).as_bytes(), [value, b"\0"].concat());
        let shown = |format| print_to(Medium::Terminal, format, value);
        assert_eq!(shown("raw"), "\\u{1b}[2J\\u{9b}\\u{202e}\t\n\n");
        assert_eq!(shown("\u{1b}[1m%S"), "\u{1b}[1m11");
        assert!(shown("json").contains(r#""value":"\u001b[2J\u009b\u202e\t\n""#));
    }

    #[test]
    fn a_size_stands_for_a_value_that_was_left_out() {
        let key = Bytes::from_static(b"k");
        let record = RecordView {
            topic: "t",
            partition: 2,
            offset: 3,
            timestamp_ms: 4,
            key: Some(&key),
            value: None,
            headers: &[],
            schemas: UsedSchemas::default(),
        };
        let listed = |format: &str, value_bytes| {
            let mut out = Vec::new();
            let format = format.parse::<Format>().expect("a format");
            format
                .write_without_value(&mut out, Medium::Bytes, &record, value_bytes)
                .expect("memory");
            String::from_utf8(out).expect("text")
        };
        assert_eq!(
            [listed("raw", Some(9)), listed("raw", None)],
            ["2\t3\t9\tk\n", "2\t3\t-1\tk\n"]
        );
        assert_eq!([listed("%k=%v %S", Some(0)), print("%k=%v %S", b"abc")], ["k= 0", "k=abc 3"]);
        assert!(
            listed("json", Some(9)).ends_with("\"key\":\"k\",\"headers\":[],\"value_bytes\":9}\n")
        );
        assert!(
            listed("json", None).ends_with("\"key\":\"k\",\"headers\":[],\"value_bytes\":null}\n")
        );
    }

    #[test]
    fn nonsense_is_refused() {
        for bad in ["%x", "%", "\\q", "plain", ""] {
            assert!(bad.parse::<Format>().is_err(), "{bad}");
        }
    }
}
