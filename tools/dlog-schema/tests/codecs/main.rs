//! The JSON of each type, in both directions, and what is refused. Other people's serializers judge
//! the bytes in `tests/interop/schemas/test_schemas.py`.

mod avro;
mod compatibility;
mod evolution;
mod json;
mod protobuf;
mod spelling;
mod validity;

use dlog_schema::{Codec, Forms, Frame, Kind, Schema};

fn compile(kind: Kind, text: &str, references: &[(&str, &str)]) -> Result<Codec, String> {
    let references =
        references.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
    Codec::new(&Schema { kind, text: text.to_owned(), references }, |_| None)
        .map_err(|error| error.to_string())
}

/// The bytes behind the id.
fn encode(codec: &Codec, json: &str) -> Result<Vec<u8>, String> {
    let encoder = codec.encoder(7, None).map_err(|error| error.to_string())?;
    let framed = encoder.encode(&serde_json::from_str(json).expect(json), json.as_bytes());
    Ok(framed
        .map_err(|error| error.to_string())?
        .strip_prefix(b"\0\0\0\0\x07")
        .expect("the prefix")
        .to_vec())
}

fn decode(codec: &Codec, data: &[u8]) -> Result<String, String> {
    decode_in(codec, data, Forms::default())
}

fn decode_in(codec: &Codec, data: &[u8], forms: Forms) -> Result<String, String> {
    let framed = [b"\0\0\0\0\x07", data].concat();
    let decoded = codec
        .decode(&Frame::of(&framed, None).expect("framed"), forms)
        .map_err(|error| error.to_string())?;
    Ok(String::from_utf8(decoded.json).expect("text"))
}

/// What a line is read as after it was written.
fn round_trip(codec: &Codec, json: &str) -> Result<String, String> {
    decode(codec, &encode(codec, json)?)
}

#[track_caller]
fn assert_refused<T>(result: Result<T, String>, part: &str) {
    let error = result.err().unwrap_or_else(|| panic!("accepted, and not refused with {part:?}"));
    assert!(error.contains(part), "{error:?} lacks {part:?}");
}

#[test]
fn a_header_goes_before_the_prefix() {
    let id = |bytes: &[u8], header: Option<&[u8]>| {
        Frame::of(bytes, header).map(|frame| frame.id.to_string())
    };
    assert_eq!(id(b"\0\0\0\0\x07x", Some(b"\0\0\0\x01\0")).as_deref(), Some("256"));
    assert_eq!(id(b"x", Some(&[1; 17])).as_deref(), Some("01010101-0101-0101-0101-010101010101"));
    assert_eq!([id(b"\0\0\0\x07", None), id(b"text", Some(b"7"))], [None, None]);
}
