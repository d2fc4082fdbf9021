//! Which texts are one schema, and Protobuf's way between text and descriptor.

use super::{assert_refused, compile};
use dlog_schema::{Kind, Schema};

fn schema(kind: Kind, text: &str, references: &[(&str, &str)]) -> Schema {
    let references =
        references.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
    Schema { kind, text: text.to_owned(), references }
}

#[track_caller]
fn assert_same(kind: Kind, one: &str, other: &str, is_same: bool) {
    let [first, second] =
        [one, other].map(|text| schema(kind, text, &[]).fingerprint().expect(text));
    assert_eq!(first == second, is_same, "{one}\n{other}");
}

fn record(name: &str, kind: &str) -> String {
    format!(r#"{{"type":"record",{name},"fields":[{{"name":"a","type":{kind}}}]}}"#)
}

#[test]
fn in_avro_and_json_schema_only_the_spelling_does_not_count() {
    let (full, apart) = (r#""name":"x.U""#, r#""name":"U","namespace":"x""#);
    let aliased = |alias: &str| record(&format!(r#"{full},"aliases":["{alias}"]"#), r#""int""#);
    for (one, other, is_same) in [
        (record(full, r#""int""#), record(apart, r#"{"type":"int"}"#), true),
        (record(full, r#"["null","U"]"#), record(apart, r#"["null","x.U"]"#), true),
        (
            record(full, r#"{"type":"map","values":"U"}"#),
            record(full, r#"{"values":"x.U","type":"map"}"#),
            true,
        ),
        (
            record(full, r#""int""#),
            format!("// a \"licence\n{} /* end */", record(full, r#""int""#)),
            true,
        ),
        (
            record(full, r#""int""#),
            record(full, r#""int","order":"ascending","aliases":[],"doc":null"#),
            true,
        ),
        (
            record(full, r#""double","default":0.00001"#),
            record(full, r#""double","default":1.0E-5"#),
            true,
        ),
        (aliased("Old"), aliased("x.Old"), true),
        (aliased("Old"), aliased("y.Old"), false),
        (
            record(full, r#""double","default":10"#),
            record(full, r#""double","default":1.0"#),
            false,
        ),
        (record(full, r#""int""#), record(r#""name":"U""#, r#""int""#), false),
        (record(full, r#""int""#), record(full, r#"{"type":"int","logicalType":"date"}"#), false),
        (record(full, r#"["null","int"]"#), record(full, r#"["int","null"]"#), false),
        (
            record(full, r#""string","default":"U""#),
            record(full, r#""string","default":"x.U""#),
            false,
        ),
        (record(full, r#""int","doc":"\"//a""#), record(full, r#""int","doc":"\"//b""#), false),
    ] {
        assert_same(Kind::Avro, &one, &other, is_same);
    }
    assert_same(
        Kind::Json,
        r#"{"type":"number","minimum":0.0}"#,
        r#"{ "minimum": 0, "type": "number" }"#,
        true,
    );
    assert_same(Kind::Json, r#"{"enum":[1,2]}"#, r#"{"enum":[1,20]}"#, false);
    let [avro, json] = [Kind::Avro, Kind::Json]
        .map(|kind| schema(kind, r#"{"type":"string"}"#, &[]).fingerprint());
    assert_ne!(avro, json);
}

#[test]
fn avros_references_count_by_their_content() {
    let [inner, changed] = [r#""int""#, r#""long""#].map(|kind| record(r#""name":"x.I""#, kind));
    let outer = |kind: &str| record(r#""name":"x.O""#, kind);
    let referring =
        |text: &str| schema(Kind::Avro, &outer(r#""I""#), &[("x.I", text)]).fingerprint();
    assert_eq!(referring(&inner), schema(Kind::Avro, &outer(&inner), &[]).fingerprint());
    assert_ne!(referring(&inner), referring(&changed));
}

#[test]
fn avro_is_stored_without_its_comments() {
    let text = "/* © */ // b\n{\"type\": \"int\", \"doc\": \"a // b\\\\\"} // c";
    assert_eq!(
        schema(Kind::Avro, text, &[]).portable_text().expect("text"),
        r#"{"type": "int", "doc": "a // b\\"}"#
    );
    compile(Kind::Avro, text, &[]).expect("valid");
}

#[test]
fn in_protobuf_the_order_of_messages_counts_and_that_of_fields_does_not() {
    let meta = |value: &str| {
        format!("import 'confluent/meta.proto'; message M {{ optional int32 a = 1 [{value}]; }}")
    };
    let [dotted, whole, other] = [
        meta("(confluent.field_meta).tags = 'PII'"),
        meta("(.confluent.field_meta) = { tags: [\"PII\"] }"),
        meta("(confluent.field_meta).tags = 'other'"),
    ];
    let default = |kind: &str, value: &str| {
        format!("message M {{ optional {kind} a = 1 [default = {value}]; }}")
    };
    let two = "message M { optional int32 a = 1; optional M b = 2; }";
    for (one, other, is_same) in [
        (
            two,
            "// ü\nsyntax='proto2'; message M{/* } */optional .M b=2; optional int32 a=1;}",
            true,
        ),
        (two, "message M { optional int32 a = 1; optional M b = 2 [json_name = 'c']; }", false),
        (two, "message M { oneof o { int32 a = 1; M b = 2; } }", false),
        ("message A {} message B {}", "message B {} message A {}", false),
        (
            "enum E { A = 0; B = 1; C = 2; } enum F { D = 0; }",
            "enum F { D = 0; } enum E { A = 0; C = 2; B = 1; }",
            true,
        ),
        ("enum E { A = 0; B = 1; }", "enum E { B = 1; A = 0; }", false),
        (
            "option go_package = 'a'; option java_package = 'b';",
            "option java_package='b';option go_package='a';",
            true,
        ),
        (&dotted, &whole, true),
        (&dotted, &other, false),
        (&default("string", "', '"), &default("string", "','"), false),
        (&default("float", "1e10"), &default("float", "10000000000"), true),
        // A compiler refuses these, and Kafka Connect writes such files.
        ("enum E { A = 0; } enum F { A = 0; }", "enum E {A=0;}\nenum F {A=0;}", true),
        ("enum E { A = 0; } enum F { A = 0; }", "enum E { A = 0; } enum F { A = 1; }", false),
        ("option (unknown) = { a: 1 };", "option (unknown) = { a: 2 };", false),
    ] {
        assert_same(Kind::Protobuf, one, other, is_same);
    }
}

const OPTIONS: &str = "import 'google/protobuf/descriptor.proto'; package o; enum Level { LOW = 0; HIGH = 1; }
    extend google.protobuf.MessageOptions { repeated Level levels = 5000; optional double weight = 5001; }";
const PROTO2: &str = r#"package a.b; import public "options.proto"; import "confluent/meta.proto";
    option java_package = "é \"x\"\n";
    message M {
        option (o.levels) = HIGH; option (o.levels) = LOW; option (o.weight) = -1e999; option deprecated = true;
        message N { required bytes raw = 1 [default = "\xff\"\0"]; }
        enum E { option allow_alias = true; X = 1; Y = -2 [deprecated = true]; Z = 1; reserved 5 to max; }
        optional E e = 1 [default = Y, json_name = "other"];
        repeated group G = 2 { optional double d = 1 [default = -1.5e-9]; }
        oneof o { string s = 3 [default = "a\tb"]; N n = 4; }
        repeated int32 p = 5 [packed = true, (confluent.field_meta) = { params: [
            { key: "scale", value: "2" }, { key: "precision", value: "9" }], tags: ["a", "b"] }];
        map<string, N> by_name = 6;
        reserved 7, 9 to 11; reserved "old"; extensions 100 to max;
    }
    extend M { optional int32 more = 100; }
    service S { rpc Get(M) returns (stream M.N) { option deprecated = true; } rpc Put(stream M) returns (M); }"#;
const PROTO3: &str = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; import 'google/type/date.proto';
    message M { optional int32 a_1b = 1; google.protobuf.Timestamp at = 2; google.type.Date day = 3; }";

/// The file's descriptor, and that printed as text.
fn there_and_back(text: &str) -> [Schema; 3] {
    let given = schema(Kind::Protobuf, text, &[("options.proto", OPTIONS)]);
    let descriptor =
        Schema { text: given.serialized().expect("valid").into_owned(), ..given.clone() };
    let printed =
        Schema { text: descriptor.portable_text().expect("valid").into_owned(), ..given.clone() };
    [given, descriptor, printed]
}

fn sorted_bytes(descriptor: &Schema) -> Vec<u8> {
    use base64::prelude::{BASE64_STANDARD, Engine};
    let mut bytes = BASE64_STANDARD.decode(&descriptor.text).expect("base64");
    bytes.sort_unstable();
    bytes
}

#[test]
fn a_descriptor_is_printed_with_all_that_it_has() {
    for text in [
        PROTO2,
        PROTO3,
        "syntax = 'proto3'; package google.protobuf; message Timestamp { int64 s = 1; }",
    ] {
        let [given, descriptor, printed] = there_and_back(text);
        assert_eq!(
            [descriptor.fingerprint(), printed.fingerprint()],
            [given.fingerprint(), given.fingerprint()]
        );
        // The entries of a map in an option are encoded in any order.
        let [_, again, _] = there_and_back(&printed.text);
        assert_eq!(sorted_bytes(&again), sorted_bytes(&descriptor), "{}", printed.text);
    }
    let [.., printed] = there_and_back(PROTO2);
    for part in [
        "map<string, .a.b.M.N> by_name = 6;",
        "option (o.levels) = HIGH;",
        r#"{ key: "scale", value: "2" }"#,
    ] {
        assert!(printed.text.contains(part), "{}", printed.text);
    }
}

#[test]
fn a_printed_descriptor_keeps_the_indexes_of_its_messages() {
    let [given, descriptor, printed] =
        there_and_back("syntax = 'proto3'; message M { map<string, int32> m = 1; message N {} }");
    let path = |schema: &Schema| {
        compile(Kind::Protobuf, &schema.text, &[]).expect("valid").path(Some("M.N"))
    };
    assert_eq!(path(&printed), path(&descriptor));
    assert_ne!(path(&printed), path(&given));
    let [given, descriptor, printed] =
        [given, descriptor, printed].map(|it| it.fingerprint().expect("valid"));
    assert!(
        printed == descriptor
            && given.content == printed.content
            && given.indexes != printed.indexes
    );
}

#[test]
fn editions_are_refused_by_name() {
    assert_refused(compile(Kind::Protobuf, "// a\nedition = '2023';", &[]), "editions");
    // A descriptor whose syntax is `editions`.
    let descriptor = schema(Kind::Protobuf, "YghlZGl0aW9ucw==", &[]);
    assert_refused(descriptor.portable_text().map_err(|error| error.to_string()), "editions");
}
