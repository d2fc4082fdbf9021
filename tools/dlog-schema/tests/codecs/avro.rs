//! Avro.

use super::{assert_refused, compile, decode, encode, round_trip};
use dlog_schema::{Codec, Kind};

/// The codec of a record whose only field `f` has this type.
fn of_field(kind: &str) -> Codec {
    let text = format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{kind}}}]}}"#);
    compile(Kind::Avro, &text, &[]).expect(kind)
}

fn logical(plain: &str, name: &str) -> String {
    format!(r#"{{"type":"{plain}","logicalType":"{name}"}}"#)
}

const MONEY: &str = r#"{"type":"bytes","logicalType":"decimal","precision":40,"scale":2}"#;
const SMALL: &str =
    r#"{"type":"fixed","name":"D","size":2,"logicalType":"decimal","precision":4,"scale":1}"#;
const LIST: &str = r#"{"type":"record","name":"L","fields":[{"name":"n","type":["null","L"]}]}"#;

#[test]
fn each_type_has_one_json_for_all_its_spellings() {
    let millis = logical("long", "timestamp-millis");
    for (kind, written, read) in [
        (r#""long""#, "9223372036854775807", "9223372036854775807"),
        (r#""long""#, "9.223372036854775807e18", "9223372036854775807"),
        (r#""int""#, "1e3", "1000"),
        (r#""int""#, "-0.0", "0"),
        (r#""double""#, "1.50", "1.5"),
        (r#""double""#, r#""-Infinity""#, r#""-Infinity""#),
        (r#""float""#, "0.10000000149011612", "0.1"),
        (r#""float""#, "12345678848", "12345679000.0"),
        (r#""bytes""#, r#""-_8""#, r#""+/8=""#),
        (MONEY, "-5e-2", "-0.05"),
        (
            MONEY,
            "12345678901234567890123456789012345678",
            "12345678901234567890123456789012345678.00",
        ),
        (SMALL, r#""-0.100""#, "-0.1"),
        (&millis, r#""2013-01-01 05:15:00.5-05:00""#, r#""2013-01-01T10:15:00.500Z""#),
        (&millis, "-1", r#""1969-12-31T23:59:59.999Z""#),
        (&millis, "253402300799999", r#""9999-12-31T23:59:59.999Z""#),
        (&millis, "253402300800000", "253402300800000"),
        (&logical("long", "local-timestamp-nanos"), "1", r#""1970-01-01T00:00:00.000000001""#),
        (&logical("int", "date"), r#""0000-01-01""#, r#""0000-01-01""#),
        (&logical("long", "time-micros"), r#""23:59:59.000001""#, r#""23:59:59.000001""#),
        (r#"["null","int"]"#, r#"{"int":141}"#, "141"),
        (r#"["null",{"type":"map","values":"int"}]"#, r#"{"map":{"map":1}}"#, r#"{"map":1}"#),
        (r#"["null",{"type":"map","values":"int"}]"#, r#"{"map":1}"#, r#"{"map":1}"#),
        (&logical("int", "timestamp-millis"), "5", "5"),
        (r#"{"type":"map","values":"int"}"#, r#"{"b":1,"a":2}"#, r#"{"a":2,"b":1}"#),
        (r#"["string","null"]"#, r#""\n""#, r#""\n""#),
        (
            r#"["null","long",{"type":"enum","name":"a.E","symbols":["X"]}]"#,
            r#"{"a.E":"X"}"#,
            r#"{"a.E":"X"}"#,
        ),
    ] {
        let found = round_trip(&of_field(kind), &format!(r#"{{"f":{written}}}"#));
        assert_eq!(found, Ok(format!(r#"{{"f":{read}}}"#)), "{kind}");
    }
}

#[test]
fn a_value_that_would_change_is_refused_with_its_field() {
    let millis = logical("long", "timestamp-millis");
    for (kind, value, why) in [
        (r#""int""#, "2147483648", "/f: 2147483648 is out of range"),
        (r#""long""#, "1e999999999", "out of range"),
        (r#""long""#, "1.5", "not a whole number"),
        (r#""long""#, r#""1""#, "not a number"),
        (r#""long""#, "null", "/f: null is not"),
        (r#""float""#, "16777217", "would be rounded"),
        (r#""float""#, "1e39", "out of range"),
        (r#""double""#, "9007199254740993.0", "would be rounded"),
        (r#""double""#, "1e-999", "out of range"),
        (&logical("int", "time-millis"), "86400000", "a time of day"),
        (&logical("int", "date"), "20240301", "a date like"),
        (&logical("string", "uuid"), r#""order-17""#, "not a UUID"),
        (r#"["null","bytes"]"#, r#"{"bytes":"abcd"}"#, "--avro-json"),
        (MONEY, "0.001", "would be rounded"),
        (SMALL, "1000", "more than 4 digits"),
        (&millis, r#""2013-01-01T00:00:00.0001Z""#, "would be rounded"),
        (&millis, r#""2013-01-01T00:00:00""#, "a time with a zone"),
        (&logical("long", "timestamp-nanos"), r#""9999-01-01T00:00:00Z""#, "range"),
        (&logical("int", "date"), r#""2013-01-01T10:00:00""#, "a date"),
        (r#"{"type":"fixed","name":"F","size":2}"#, r#""AA==""#, "its type has 2"),
        (r#"["int","string"]"#, "1", "branches int, string"),
        (
            &format!(r#"{{"type":"array","items":{LIST}}}"#),
            r#"[{},{"n":{"a/b":1}}]"#,
            "/f/1/n/a~1b: the schema has no",
        ),
    ] {
        assert_refused(encode(&of_field(kind), &format!(r#"{{"f":{value}}}"#)), why);
    }
    assert_refused(encode(&of_field(r#""int""#), "{}"), "/f: the field is missing");
}

#[test]
fn defaults_have_avros_own_form_and_a_bad_one_keeps_no_record_from_being_read() {
    let with = |kind: &str, default: &str| of_field(&format!(r#"{kind},"default":{default}"#));
    assert_eq!(round_trip(&with(MONEY, r#""\u00ff""#), "{}").as_deref(), Ok(r#"{"f":-0.01}"#));
    assert_eq!(
        round_trip(&with(r#"["int","string"]"#, "3"), "{}").as_deref(),
        Ok(r#"{"f":{"int":3}}"#)
    );
    assert_eq!(decode(&with(r#""string""#, "null"), b"\x02a").as_deref(), Ok(r#"{"f":"a"}"#));
    assert_refused(encode(&with(r#""string""#, "null"), "{}"), "default");
}

#[test]
fn blocks_may_have_sizes_and_maps_any_order() {
    let map = of_field(r#"{"type":"map","values":"int"}"#);
    assert_eq!(
        decode(&map, b"\x01\x06\x02b\x02\x02\x02a\x04\0").as_deref(),
        Ok(r#"{"f":{"a":2,"b":1}}"#)
    );
    assert_refused(decode(&map, b"\x02\x02b"), "cut short");
    assert_refused(decode(&map, b"\0\0"), "left over");
    let bytes = compile(Kind::Avro, r#""bytes""#, &[]).expect("valid");
    assert_eq!(encode(&bytes, r#""AQI=""#), Ok(vec![1, 2]), "as in Confluent's serializers");
}

#[test]
fn a_reference_lends_all_its_names() {
    let lent = r#"{"type":"record","name":"O","namespace":"a","fields":[
        {"name":"e","type":{"type":"enum","name":"E","symbols":["X"]}}]}"#;
    let codec =
        compile(Kind::Avro, r#"{"type":"array","items":"a.E"}"#, &[("a.O", lent)]).expect("valid");
    assert_eq!(decode(&codec, b"\x02\0\0").as_deref(), Ok(r#"["X"]"#));
    assert_refused(compile(Kind::Avro, r#"{"type":"array","items":"a.E"}"#, &[]), "no type a.E");
}

#[test]
fn few_bytes_cannot_stand_for_too_much() {
    let list = compile(Kind::Avro, LIST, &[]).expect("valid");
    let nested = |levels: usize| [vec![2; levels - 1], vec![0]].concat();
    assert_eq!(encode(&list, &decode(&list, &nested(100)).expect("at the limit")), Ok(nested(100)));
    assert_refused(decode(&list, &nested(101)), "100 levels");
    assert_refused(
        decode(&of_field(r#"{"type":"array","items":"null"}"#), b"\xfe\xff\xff\xff\x7f\0"),
        "64 MiB",
    );
    assert_refused(decode(&of_field(r#""string""#), b"\xfe\xff\xff\xff\xff\xff\x7f"), "cut short");
    assert_refused(
        decode(&of_field(MONEY), &[&b"\x80\x80\x01"[..], &[1; 8192]].concat()),
        "digits",
    );
    let double = |inner: String, level: usize| {
        let fields = format!(
            r#"{{"name":"a","type":{inner},"default":{{}}}},{{"name":"b","type":"R{}","default":{{}}}}"#,
            level - 1
        );
        format!(r#"{{"type":"record","name":"R{level}","fields":[{fields}]}}"#)
    };
    let doubling =
        of_field(&(1..36).fold(r#"{"type":"record","name":"R0","fields":[]}"#.to_owned(), double));
    assert_refused(decode(&doubling, b""), "64 MiB");
    assert_refused(encode(&doubling, r#"{"f":{}}"#), "default");
    assert_refused(compile(Kind::Avro, &"[".repeat(100_000), &[]), "500 levels");
    assert_refused(compile(Kind::Avro, &" ".repeat(5 << 20), &[]), "4 MiB");
}

#[test]
fn a_schema_may_be_as_deep_as_its_data() {
    let wrap = |inner, level| {
        format!(
            r#"{{"type":"record","name":"R{level}","fields":[{{"name":"n","type":["null",{inner}]}}]}}"#
        )
    };
    let codec =
        compile(Kind::Avro, &(0..100).fold(r#""int""#.to_owned(), wrap), &[]).expect("valid");
    assert_eq!(encode(&codec, &decode(&codec, &[2; 101]).expect("at the limit")), Ok(vec![2; 101]));
}

#[test]
fn a_type_with_two_definitions_is_named() {
    let status = |symbols: &str| format!(r#"{{"type":"enum","name":"S","symbols":[{symbols}]}}"#);
    for (second, conflict) in [(r#""A""#, false), (r#""B","A""#, true)] {
        let codec =
            compile(Kind::Avro, r#""S""#, &[("a", &status(r#""A""#)), ("b", &status(second))]);
        assert_eq!(
            codec.expect("valid").conflict().is_some_and(|text| text.contains("S twice")),
            conflict
        );
    }
}

#[test]
fn an_invalid_time_or_uuid_of_another_writer_is_read() {
    for (plain, name, line) in
        [("int", "time-millis", r#"{"f":86400000}"#), ("string", "uuid", r#"{"f":"none"}"#)]
    {
        let data = encode(&of_field(&format!("{plain:?}")), line).expect("it fits");
        assert_eq!(decode(&of_field(&logical(plain, name)), &data).as_deref(), Ok(line));
    }
}
