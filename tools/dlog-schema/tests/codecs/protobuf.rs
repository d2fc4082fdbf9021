//! Protobuf.

use super::{assert_refused, compile, decode, encode, round_trip};
use base64::prelude::{BASE64_STANDARD, Engine};
use dlog_schema::{Codec, Forms, Frame, Kind};

fn of_fields(fields: &str) -> Codec {
    let imports = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|name| format!("import 'google/protobuf/{name}.proto';")).concat();
    let text = format!(
        "syntax = 'proto3'; {imports} message M {{ {} }}",
        fields.replace("g.", "google.protobuf.")
    );
    compile(Kind::Protobuf, &text, &[]).expect(fields)
}

#[test]
fn each_type_has_one_json_for_all_its_spellings() {
    let any = r#"{"@type":"t/google.protobuf.Duration","value":"1s"}"#;
    for (field, written, read) in [
        ("uint64 f", r#""18446744073709551615""#, "18446744073709551615"),
        ("int32 f", "-1e3", "-1000"),
        ("sfixed64 f", "null", "0"),
        ("optional bool f", "false", "false"),
        ("double f", "-0.0", "-0.0"),
        ("repeated float f", r#"[1.50,"NaN"]"#, r#"[1.5,"NaN"]"#),
        ("repeated string f", r#"["",""]"#, r#"["",""]"#),
        ("map<sint32, M> f", r#"{"10":{},"9":{}}"#, r#"{"9":{"f":{}},"10":{"f":{}}}"#),
        ("enum E { A = 0; B = 1; } repeated E f", r#"[1,"A",7]"#, r#"["B","A",7]"#),
        (
            "g.Timestamp f",
            r#""1970-01-01T00:59:59.999999+01:00""#,
            r#""1969-12-31T23:59:59.999999Z""#,
        ),
        ("g.Timestamp f", r#"{"seconds":1e15}"#, r#"{"seconds":1000000000000000,"nanos":0}"#),
        ("g.Duration f", r#""-0.5s""#, r#""-0.500s""#),
        ("g.FieldMask f", r#""a.bC,d""#, r#""a.bC,d""#),
        ("g.Int64Value f", "0", "0"),
        ("g.Value f", "null", "null"),
        ("g.Struct f", r#"{"b":[null,1,{}],"a":""}"#, r#"{"a":"","b":[null,1.0,{}]}"#),
        ("g.Any f", any, any),
        (
            "g.Any f",
            r#"{"type_url":"t/Other","value":"AQ=="}"#,
            r#"{"type_url":"t/Other","value":"AQ=="}"#,
        ),
    ] {
        let found =
            round_trip(&of_fields(&format!("{field} = 1;")), &format!(r#"{{"f":{written}}}"#));
        assert_eq!(found, Ok(format!(r#"{{"f":{read}}}"#)), "{field}");
    }
    let presence = of_fields("string first_name = 1; optional int32 age = 2; M next = 3;");
    assert_eq!(
        round_trip(&presence, r#"{"firstName":"a"}"#).as_deref(),
        Ok(r#"{"first_name":"a"}"#)
    );
    assert_eq!(encode(&presence, r#"{"first_name":""}"#), Ok(vec![0]), "only the path");
}

#[test]
fn a_line_that_does_not_fit_is_refused_with_its_field() {
    let codec = of_fields(
        "uint32 a_b = 1; repeated M m = 2; oneof o { bool x = 3; bool y = 4; } g.Timestamp t = 5;",
    );
    for (line, why) in [
        (
            r#"{"m":[{},{"a_b":-1}]}"#,
            "/m/1/a_b: -1 is out of range for an unsigned integer of 32 bits",
        ),
        (r#"{"a_b":1,"aB":2}"#, "the same field"),
        (r#"{"c":null}"#, "/c: the schema has no such field"),
        (r#"{"x":true,"y":false}"#, "/y: another field of the oneof o"),
        (r#"{"m":[null]}"#, "/m/0: null is not an object"),
        (r#"{"t":"2016-12-31T23:59:60Z"}"#, "/t"),
    ] {
        assert_refused(encode(&codec, line), why);
    }
}

#[test]
fn proto2_has_required_fields_groups_and_extensions() {
    let text = "message M { required int32 a = 1; optional group G = 2 { optional E e = 3; } extensions 9; }
                enum E { X = 1; } extend M { optional string more = 9; }";
    let codec = compile(Kind::Protobuf, text, &[]).expect("valid");
    let line = r#"{"a":0,"g":{"e":"X"},"[more]":""}"#;
    assert_eq!(round_trip(&codec, line).as_deref(), Ok(line));
    assert_refused(encode(&codec, "{}"), "/a: the field is missing");
    assert_refused(encode(&codec, r#"{"a":1,"g":{"e":2}}"#), "/g/e: 2 is not one of X");
}

#[test]
fn a_nested_message_is_found_whether_its_writer_has_counted_map_entries_or_not() {
    let codec = of_fields(
        "map<string, int32> m = 1; message A { int32 a = 1; } message B { string b = 2; }",
    );
    let nested = |index: u8, data: &[u8]| decode(&codec, &[&[4, 0, 2 * index], data].concat());
    for index in [0, 1] {
        assert_eq!(nested(index, b"\x08\x01"), Ok(r#"{"a":1}"#.to_owned()));
    }
    for index in [1, 2] {
        assert_eq!(nested(index, b"\x12\x01x"), Ok(r#"{"b":"x"}"#.to_owned()));
    }
    assert_refused(nested(3, b""), "no message at the path [0, 3]");
    let written =
        codec.encoder(7, Some("M.B")).expect("a message").encode(&serde_json::json!({}), b"");
    assert_eq!(written.expect("it fits")[5..], [4, 0, 2]);
}

#[test]
fn what_confluents_tools_write_into_a_file_compiles() {
    let text = r#"syntax = "proto3"; import "confluent/meta.proto"; import "confluent/type/decimal.proto";
        import "google/type/money.proto"; import "other.proto"; // {{{{
        message M { repeated MEntry m = 1; Other o = 2; google.type.Money money = 4;
          confluent.type.Decimal d = 3 [(confluent.field_meta) = { params: [{key: "scale", value: "{"}] }];
          message MEntry { option map_entry = true; string key = 1; int32 value = 2; } }"#;
    let codec =
        compile(Kind::Protobuf, text, &[("other.proto", "message Other {}")]).expect("valid");
    assert_eq!(
        round_trip(&codec, r#"{"m":{"a":1},"o":{}}"#).as_deref(),
        Ok(r#"{"m":{"a":1},"o":{}}"#)
    );
    assert_refused(compile(Kind::Protobuf, text, &[]), "other.proto");
}

#[test]
fn deep_schemas_and_data_are_refused() {
    let wrap = |inner: Vec<u8>, tag: u8| {
        let mut outer = vec![tag];
        prost::encoding::encode_varint(inner.len() as u64, &mut outer);
        [outer, inner].concat()
    };
    let path_and = |data: Vec<u8>| [vec![0], data].concat();
    let list = of_fields("M n = 1;");
    let nested =
        |levels: usize| path_and((1..levels).fold(Vec::new(), |inner, _| wrap(inner, 0x0a)));
    assert_eq!(encode(&list, &decode(&list, &nested(100)).expect("at the limit")), Ok(nested(100)));
    [101, 3_000]
        .into_iter()
        .for_each(|levels| assert_refused(decode(&list, &nested(levels)), "100 levels"));
    let packed = (0..1_000).fold(Vec::new(), |inner, _| {
        wrap([b"\x0a\x03t/M".to_vec(), wrap(inner, 0x12)].concat(), 0x0a)
    });
    assert_refused(decode(&of_fields("g.Any a = 1;"), &path_and(packed)), "100 levels");
    assert_refused(compile(Kind::Protobuf, &"message M {".repeat(100_000), &[]), "40 levels");
    let option = format!("{}{}", "{a".repeat(100_000), "}".repeat(100_000));
    assert_refused(compile(Kind::Protobuf, &format!("option (a) = {option};"), &[]), "40 levels");
    assert_refused(
        compile(Kind::Protobuf, &format!("package a{};", ".a".repeat(100_000)), &[]),
        "1024 bytes",
    );
}

#[test]
fn of_two_messages_that_fit_javas_is_read_and_the_other_is_named() {
    let codec = of_fields(
        "map<string, string> m = 1; message Paid { int64 p = 1; } message Refunded { int64 r = 1; \
         }",
    );
    let decoded = codec
        .decode(
            &Frame::of(b"\0\0\0\0\x07\x04\0\x02\x08\x05", None).expect("framed"),
            Forms::default(),
        )
        .expect("it fits");
    assert_eq!(
        (&decoded.json[..], decoded.also_fits.as_deref()),
        (&br#"{"r":5}"#[..], Some("M.Paid"))
    );
}

#[test]
fn only_a_file_whose_layout_is_in_doubt_is_refused() {
    let file = |text: &str| compile(Kind::Protobuf, &format!("syntax = 'proto3'; {text}"), &[]);
    for (text, line) in [
        (
            "message M { int32 a = 1 [(confluent.field_meta) = { params: [{ key: 'k' }] }]; }",
            r#"{"a":1}"#,
        ),
        (
            "import 'validate.proto'; option (x) = 1; message M { int32 a = 1 [(rules).gt = 0]; }",
            r#"{"a":1}"#,
        ),
        ("message M { int32 id = 1; int32 _id = 2; int32 Id = 3; }", r#"{"id":1,"_id":2,"Id":3}"#),
        (
            "enum A { NONE = 0; } enum B { NONE = 1; TWO = 1; } message M { B b = 1; reserved 1; }",
            r#"{"b":"NONE"}"#,
        ),
        (
            "message M { A A = 1; message A {} } service S { rpc Get(Lost) returns (Lost); }",
            r#"{"A":{}}"#,
        ),
        (
            "import 'google/type/month.proto'; message M { google.type.Month m = 1; }",
            r#"{"m":"MAY"}"#,
        ),
    ] {
        assert_eq!(round_trip(&file(text).expect(text), line).as_deref(), Ok(line));
    }
    assert_refused(file("message M { int32 a = 1; int32 b = 1; }"), "twice");
    assert_refused(file("message M { A a = 1; } message A {} enum A { X = 0; }"), "defined twice");
    assert_refused(file("import 'a.proto'; message M { A a = 1; }"), "no file a.proto");
    assert_refused(file(&format!("enum E {{ {} }}", "A=0;".repeat(200_000))), "declarations");
}

#[test]
fn a_descriptor_has_the_same_limit_of_declarations_as_text() {
    let within = |content: Vec<u8>, number: &u32| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(*number, &content, &mut outer);
        outer
    };
    // These lead to messages, nested fields, values of enums, methods, options and places of
    // tokens.
    for path in [&[4][..], &[4, 3, 2], &[5, 2], &[6, 2], &[4, 2, 8, 999], &[9, 1]] {
        let (last, outer) = path.split_last().expect("a number");
        let file = outer.iter().rfold(within(Vec::new(), last).repeat(200_001), within);
        assert_refused(compile(Kind::Protobuf, &BASE64_STANDARD.encode(file), &[]), "declarations");
    }
}

#[test]
fn fields_that_come_again_are_merged_or_replaced() {
    let codec = of_fields(
        "optional int32 n = 1; M m = 2; repeated int32 l = 3; oneof o { M a = 4; bool b = 5; }",
    );
    for (data, json) in [
        (&b"\x18\x01\x08\x01\x1a\x02\x02\x03\x08\x02"[..], r#"{"n":2,"l":[1,2,3]}"#),
        (b"\x12\x02\x08\x01\x12\x02\x18\x02", r#"{"m":{"n":1,"l":[2]},"l":[]}"#),
        (b"\x22\x02\x08\x01\x28\x01\x22\x02\x18\x02", r#"{"l":[],"a":{"l":[2]}}"#),
    ] {
        assert_eq!(decode(&codec, &[b"\0", data].concat()).as_deref(), Ok(json));
    }
    assert_refused(decode(&codec, b"\0\x0a\0"), "n has another wire type");
}
