//! What a registry takes as a new schema, and that no unparsable text passes for a parsable one.

use super::assert_refused;
use dlog_schema::{Codec, Kind, Schema};

const VERDICTS: &str = include_str!("../../../../tests/data/avro-validity.txt");
/// Java takes these, and dlog doesn't: a name that is used before its definition, which Java before
/// 1.12 refuses too, and a number in hexadecimal.
const STRICTER: [&str; 2] =
    [r#"{"name":"a","type":"E"},{"name":"b","type":{"type":"enum""#, "0x1p3"];

fn schema(kind: Kind, text: &str) -> Schema {
    Schema { kind, text: text.to_owned(), references: Vec::new() }
}

fn check(schema: &Schema) -> Result<(), String> {
    Codec::new(schema, |_| None)
        .and_then(|codec| codec.check_new(schema))
        .map_err(|error| error.to_string())
}

#[test]
fn new_avro_is_what_java_takes() {
    let cases = VERDICTS
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(' '));
    let (mut count, mut differing) = (0, Vec::new());
    for (verdict, text) in cases {
        let is_wanted = verdict == "valid" && !STRICTER.iter().any(|part| text.contains(part));
        let found = check(&schema(Kind::Avro, text));
        differing
            .extend((found.is_ok() != is_wanted).then(|| format!("{verdict} {text}: {found:?}")));
        count += 1;
    }
    assert!(count > 150 && differing.is_empty(), "{differing:#?}");
}

fn record(first: &str, second: &str) -> Schema {
    let fields = format!(r#"[{{"name":"a","type":{first}}},{{"name":"b","type":{second}}}]"#);
    schema(Kind::Avro, &format!(r#"{{"type":"record","name":"x.R","fields":{fields}}}"#))
}

#[test]
fn what_only_java_parses_gets_its_standard_text_and_has_another_fingerprint() {
    let symbols = r#"{"type":"enum","name":"E","symbols":["A"]}"#;
    let standard = record(symbols, r#""x.E""#);
    assert_eq!(standard.standard_text(), Ok(None));
    for draft in [record(symbols, symbols), record(symbols, r#"{"type":"E"}"#)] {
        assert_eq!(draft.standard_text(), Ok(Some(standard.text.clone())));
        assert_ne!(draft.fingerprint(), standard.fingerprint());
    }
    let [draft, correct] =
        [r#"{"type":["null","int"]}"#, r#"["null","int"]"#].map(|it| record(symbols, it));
    assert_ne!(draft.fingerprint(), correct.fingerprint());
}

#[test]
fn new_protobuf_is_what_its_libraries_load() {
    let proto = |syntax: u8, text: &str| {
        schema(Kind::Protobuf, &format!("syntax = 'proto{syntax}';\n{text}"))
    };
    for (text, part) in [
        ("message M {} message M {}", "M twice"),
        ("message M { message N {} enum N { A = 0; } }", "N twice"),
        ("message M { enum E {} }", "no value"),
        ("enum E { B = 1; A = 0; }", "must be 0"),
        ("message M {\n int32 a = ; }", "line 3"),
    ] {
        assert_refused(check(&proto(3, text)), part);
    }
    assert_eq!(check(&proto(2, "enum E { B = 1; }")), Ok(()));
    assert_eq!(check(&proto(3, "message M { message N {} } message N {}")), Ok(()));
    // The same mistake makes a compiler refuse both, so that only their order tells them apart.
    let [draft, correct] = ["B = 1; A = 0;", "A = 0; B = 1;"].map(|values| {
        proto(3, &format!("enum E {{ {values} }} message M {{ int32 a = 1 [(unknown) = 1]; }}"))
    });
    assert_ne!(draft.fingerprint(), correct.fingerprint());
}
