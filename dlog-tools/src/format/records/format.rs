//! How a record is printed: raw, JSON, or by a format string.

use super::envelope::{Field, HeaderJson};
use bytes::Bytes;
use dlog_client::Header;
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
                    Some('h') => Piece::Headers,
                    Some('%') => {
                        literal.push('%');
                        continue;
                    }
                    other => {
                        let found = other.map(String::from).unwrap_or_default();
                        return Err(format!("%{found} is not a field: use %t %p %o %T %k %v %h and %%"));
                    }
                },
                '\\' => {
                    match chars.next() {
                        Some('n') => literal.push('\n'),
                        Some('t') => literal.push('\t'),
                        Some('\\') => literal.push('\\'),
                        other => {
                            let found = other.map(String::from).unwrap_or_default();
                            return Err(format!("\\{found} is not an escape sequence: use \\n \\t and \\\\"));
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
            return Err(format!("{text:?} names no field: write raw, json, or a string with %k, %v and the like"));
        }
        Ok(Format::Text(pieces))
    }
}

impl Format {
    /// Prints one record.
    ///
    /// # Errors
    /// If `out` can't be written.
    pub fn write(&self, out: &mut impl Write, record: &RecordView<'_>) -> io::Result<()> {
        match self {
            Format::Raw => {
                out.write_all(record.value.map_or(&[][..], |v| v))?;
                out.write_all(b"\n")
            }
            Format::Json => {
                serde_json::to_writer(&mut *out, &RecordJson::new(record, None))?;
                out.write_all(b"\n")
            }
            Format::Text(pieces) => pieces.iter().try_for_each(|piece| write_piece(out, piece, record)),
        }
    }
}

fn write_piece(out: &mut impl Write, piece: &Piece, record: &RecordView<'_>) -> io::Result<()> {
    match piece {
        Piece::Literal(text) => out.write_all(text.as_bytes()),
        Piece::Topic => out.write_all(record.topic.as_bytes()),
        Piece::Partition => write!(out, "{}", record.partition),
        Piece::Offset => write!(out, "{}", record.offset),
        Piece::Timestamp => write!(out, "{}", record.timestamp_ms),
        Piece::Key => out.write_all(record.key.map_or(&[][..], |k| k)),
        Piece::Value => out.write_all(record.value.map_or(&[][..], |v| v)),
        Piece::Headers => {
            for (i, Header { key, value }) in record.headers.iter().enumerate() {
                if i > 0 {
                    out.write_all(b",")?;
                }
                write!(out, "{key}=")?;
                out.write_all(value.as_deref().unwrap_or_default())?;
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
    value: Field,
    headers: Vec<HeaderJson>,
    /// With value_max: the size of the whole value
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value_bytes: Option<usize>,
}

impl<'a> RecordJson<'a> {
    pub fn new(record: &RecordView<'a>, value_bytes: Option<usize>) -> Self {
        RecordJson {
            topic: record.topic,
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp_ms,
            key: Field(record.key.cloned()),
            value: Field(record.value.cloned()),
            headers: record.headers.iter().cloned().map(HeaderJson::from).collect(),
            value_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(format: &str, value: &'static [u8]) -> String {
        let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(value));
        let header =
            |key: &str, value: Option<&'static [u8]>| Header { key: key.into(), value: value.map(Bytes::from_static) };
        let headers = [header("h", Some(b"1")), header("g", None)];
        let record = RecordView {
            topic: "t",
            partition: 2,
            offset: 3,
            timestamp_ms: 4,
            key: Some(&key),
            value: Some(&value),
            headers: &headers,
        };
        let mut out = Vec::new();
        format.parse::<Format>().expect("a format").write(&mut out, &record).expect("memory");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn formats() {
        assert_eq!(print("raw", b"v"), "v\n");
        assert_eq!(print("%t %p %o %T\\t%k=%v %h %%\\n", b"v"), "t 2 3 4\tk=v h=1,g= %\n");
        assert_eq!(
            print("json", b"v"),
            "{\"topic\":\"t\",\"partition\":2,\"offset\":3,\"timestamp\":4,\"key\":\"k\",\"value\":\"v\",\
             \"headers\":[{\"key\":\"h\",\"value\":\"1\"},{\"key\":\"g\",\"value\":null}]}\n"
        );
        assert!(print("json", b"\xff\x00").contains("{\"base64\":\"/wA=\"}"));
    }

    #[test]
    fn nonsense_is_refused() {
        for bad in ["%x", "%", "\\q", "plain", ""] {
            assert!(bad.parse::<Format>().is_err(), "{bad}");
        }
    }
}
