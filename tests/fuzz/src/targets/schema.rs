//! Avro and Protobuf: any schema, and any data for it.

use crate::target::{Fix, Target};
use dlog_core::limits::MIB;
use dlog_schema::{Codec, Forms, Frame, Kind, Schema};

pub(super) const SCHEMA: Target =
    Target { name: "schema", seeds, fix: Fix::Nothing, check, memory: 200 * MIB, runs: 2_000 };

const AVRO: &str = r#"{"type":"record","name":"A","fields":[{"name":"n","type":["null","A"]},
{"name":"m","type":{"type":"map","values":["long","double",{"type":"array","items":"string"}]}},
{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
{"name":"t","type":{"type":"long","logicalType":"timestamp-micros"}}]}"#;
const PROTOBUF: &str = "syntax='proto3';message A{A n=1;map<string,sint64> m=2;repeated float \
                        f=3;bytes b=4;enum E{X=0;Y=1;}oneof o{E e=5;string s=6;}}";

fn compile(text: &str) -> Option<Codec> {
    let kind = if text.starts_with('s') { Kind::Protobuf } else { Kind::Avro };
    Codec::new(&Schema { kind, text: text.to_owned(), references: Vec::new() }, |_| None).ok()
}

fn encode(codec: &Codec, message: Option<&str>, json: &[u8]) -> Option<Vec<u8>> {
    codec
        .encoder(7, message)
        .ok()?
        .encode(&serde_json::from_slice(json).expect("valid JSON"), json)
        .ok()
}

/// A schema, and then framed data, which begins with a zero.
fn seeds() -> Vec<Vec<u8>> {
    let seed = |(text, json): (&str, &str)| {
        let data =
            encode(&compile(text).expect("a schema"), None, json.as_bytes()).expect("it fits");
        [text.as_bytes(), &data].concat()
    };
    let avro =
        r#"{"n":{"m":{},"d":-1.5,"t":0},"m":{"a":{"long":3},"b":{"array":["é"]}},"d":7,"t":1}"#;
    let protobuf = r#"{"n":{"e":"Y"},"m":{"a":-3},"f":[0.1,"NaN"],"b":"/w==","s":""}"#;
    [(AVRO, avro), (PROTOBUF, protobuf)].map(seed).into()
}

fn check(input: &[u8]) -> bool {
    let (text, data) = input.split_at(input.iter().position(|byte| *byte == 0).unwrap_or(0));
    let Some((codec, frame)) =
        str::from_utf8(text).ok().and_then(compile).zip(Frame::of(data, None))
    else {
        return false;
    };
    let Ok(decoded) = codec.decode(&frame, Forms::default()) else { return false };
    if let Ok(Some(resolved)) = codec.resolved(&codec, Forms::TYPED)
        && let Ok(typed) = resolved.decode(&frame, Forms::TYPED)
    {
        serde_json::from_slice::<serde_json::Value>(&typed.json).expect("valid JSON");
    }
    // A decimal with more digits than its precision is read, but not written.
    if let Some(again) = encode(&codec, decoded.message.as_deref(), &decoded.json) {
        let again = codec
            .decode(&Frame::of(&again, None).expect("it is framed"), Forms::default())
            .expect("what is written is read");
        assert_eq!(String::from_utf8_lossy(&again.json), String::from_utf8_lossy(&decoded.json));
    }
    true
}
