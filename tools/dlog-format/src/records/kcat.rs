//! A record as `kcat -J` prints it, read back.

use super::malformed;
use bytes::Bytes;
use dlog_client::{Header, Record, TimestampMs};
use serde::de::{Error, IgnoredAny, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;

/// The field that identifies kcat's lines. Other JSON may have a `payload`, too.
#[derive(Deserialize)]
struct Marker {
    #[serde(rename = "tstype")]
    _tstype: IgnoredAny,
}

#[derive(Deserialize)]
struct Line {
    partition: u32,
    /// -1 if the record has no time, as [`TimestampMs::NONE`].
    ts: i64,
    /// Alternating names and values.
    #[serde(default)]
    headers: Vec<Option<Raw>>,
    key: Option<Raw>,
    // It may be null, but not missing.
    #[serde(deserialize_with = "Option::deserialize")]
    payload: Option<Raw>,
    #[serde(alias = "key_error")]
    payload_error: Option<String>,
}

/// A string of any bytes: kcat prints those that aren't UTF-8 as they are.
struct Raw(Bytes);

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Raw, D::Error> {
        deserializer.deserialize_bytes(RawVisitor)
    }
}

struct RawVisitor;

impl Visitor<'_> for RawVisitor {
    type Value = Raw;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text or null, as `kcat -J` prints it without -s")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Raw, E> {
        Ok(Raw(Bytes::copy_from_slice(bytes)))
    }
}

/// Whether kcat printed the line.
pub fn has_printed(line: &[u8]) -> bool {
    serde_json::from_slice::<Marker>(line).is_ok()
}

/// The partition and the record of a line.
///
/// # Errors
/// What is wrong with the line.
pub fn parse(line: &[u8]) -> Result<(u32, Record), String> {
    let said: Line =
        serde_json::from_slice(line).map_err(|error| malformed::explain(&error, line))?;
    if let Some(error) = said.payload_error {
        return Err(format!("kcat couldn't decode the record ({error}); run it without -s"));
    }
    let bytes = |field: &Option<Raw>| field.as_ref().map(|raw| raw.0.clone());
    let header = |pair: &[Option<Raw>]| match pair {
        [Some(name), value] => {
            Some(Header { key: String::from_utf8(name.0.to_vec()).ok()?, value: bytes(value) })
        }
        _ => None,
    };
    let headers: Option<Vec<Header>> = said.headers.chunks(2).map(header).collect();
    let headers = headers.ok_or("kcat's headers must alternate between UTF-8 names and values")?;
    let record = Record {
        timestamp: TimestampMs(said.ts),
        key: bytes(&said.key),
        value: bytes(&said.payload),
        headers,
    };
    Ok((said.partition, record))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::envelope;

    fn line(rest: &[u8]) -> Vec<u8> {
        [
            br#"{"topic":"t","partition":2,"offset":0,"tstype":"create","ts":5,"broker":1,"#,
            rest,
            b"}",
        ]
        .concat()
    }

    #[test]
    fn nulls_and_any_bytes_come_back() {
        let line = line(
            b"\"headers\":[\"a\",\"1\",\"a\",null],\"key\":null,\"payload\":\"\\u0000\xff\\n\"",
        );
        let headers =
            [Some(Bytes::from("1")), None].map(|value| Header { key: "a".into(), value }).into();
        let record = Record {
            timestamp: TimestampMs(5),
            key: None,
            value: Some(Bytes::from_static(b"\0\xff\n")),
            headers,
        };
        assert_eq!(
            envelope::parse(&line, false, None),
            Ok((None, record.clone(), Default::default()))
        );
        assert_eq!(envelope::parse(&line, true, None), Ok((Some(2), record, Default::default())));
    }

    #[test]
    fn what_would_not_come_back_is_refused() {
        for (rest, part) in [
            (r#""key":"k""#, "missing field `payload`"),
            (r#""payload":{"a":1}"#, "without -s"),
            (r#""payload":null,"payload_error":"no schema""#, "no schema"),
            (r#""headers":["a"],"payload":null"#, "must alternate"),
            (r#""payload":"cut"#, "JSON"),
        ] {
            let error = envelope::parse(&line(rest.as_bytes()), false, None).expect_err(rest);
            assert!(error.contains(part) && !error.contains("unknown field"), "{rest}: {error}");
        }
    }
}
