//! Old records, as a newer version of their schema reads them.

use super::{compile, decode, decode_in, encode};
use dlog_schema::{Forms, Kind, Temporal};

/// `None` if the two are no versions of one type.
fn read(kind: Kind, [old, new]: [String; 2], line: &str) -> Option<String> {
    let [old, new] = [old, new].map(|text| compile(kind, &text, &[]).expect(&text));
    let resolved = old.resolved(&new, Forms::default()).expect("it is small")?;
    Some(decode(&resolved, &encode(&old, line).expect(line)).expect("it fits"))
}

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

#[test]
fn avro_applies_aliases_defaults_and_promotions() {
    let (a, b) = (
        r#"{"name":"a","type":"int"}"#,
        r#"{"name":"b","aliases":["a"],"type":"long","default":9}"#,
    );
    let of_type = |kind: &str| format!(r#"{{"name":"f","type":{kind}}}"#);
    let list = |fields| {
        of_type(&format!(r#"["null",{{"type":"array","items":{}}}]"#, record("I", fields)))
    };
    let symbols = |all: &str| {
        of_type(&format!(r#"{{"type":"enum","name":"E","symbols":[{all}],"default":"X"}}"#))
    };
    let date = of_type(r#"{"type":"int","logicalType":"date"},"default":1"#);
    for (old, new, line, wanted) in [
        (a, b, r#"{"a":5}"#, r#"{"b":5,"a":5}"#),
        (a, &format!("{b},{a}"), r#"{"a":5}"#, r#"{"a":5,"b":9}"#),
        (a, &date, r#"{"a":5}"#, r#"{"a":5,"f":"1970-01-02"}"#),
        (a, &of_type(r#""int","default":"invalid""#), r#"{"a":5}"#, r#"{"a":5}"#),
        (&list(a), &list(b), r#"{"f":[{"a":5}]}"#, r#"{"f":[{"b":5}]}"#),
        (&symbols(r#""X","Y""#), &symbols(r#""X""#), r#"{"f":"Y"}"#, r#"{"f":"X"}"#),
        (
            &of_type(r#""bytes""#),
            &of_type(r#"["null","string"]"#),
            r#"{"f":"YQ=="}"#,
            r#"{"f":"a"}"#,
        ),
        (&of_type(r#""int""#), &date, r#"{"f":0}"#, r#"{"f":"1970-01-01"}"#),
    ] {
        assert_eq!(
            read(Kind::Avro, [record("v1.R", old), record("v2.R", new)], line).as_deref(),
            Some(wanted)
        );
    }
    assert_eq!(read(Kind::Avro, [record("Paid", a), record("Refunded", b)], r#"{"a":5}"#), None);
}

#[test]
fn protobuf_applies_numbers_and_zeros() {
    let file = |fields: &str| format!("syntax = 'proto3'; message M {{ {fields} }}");
    for (old, new, line, wanted) in [
        (
            "int32 a = 1;",
            "int64 b = 1; bool c = 2; optional bool d = 3;",
            r#"{"a":5}"#,
            r#"{"b":5,"a":5,"c":false}"#,
        ),
        (
            "int32 a = 1;",
            "string b = 1; map<int32, M> m = 2;",
            r#"{"a":5}"#,
            r#"{"a":5,"b":"","m":{}}"#,
        ),
        (
            "int32 a = 1; int32 b = 2;",
            "int32 b = 1;",
            r#"{"a":5,"b":6}"#,
            r#"{"b":5,"a":5,"b#2":6}"#,
        ),
        ("int32 a = 1;", "int32 old = 1; int32 a = 2;", r#"{"a":5}"#, r#"{"old":5,"a":0}"#),
        (
            "enum E { X = 0; } E e = 1;",
            "enum F { Y = 0; } F e = 1; F f = 2;",
            "{}",
            r#"{"e":"Y","f":"Y"}"#,
        ),
        (
            "A n = 1; message A { int32 a = 1; }",
            "B n = 1; message B { int32 b = 1; }",
            r#"{"n":{}}"#,
            r#"{"n":{"b":0}}"#,
        ),
    ] {
        assert_eq!(read(Kind::Protobuf, [old, new].map(file), line).as_deref(), Some(wanted));
    }
    let of_connect =
        ["int32 a = 1; int32 b = 2;", "int32 b = 1;"].map(|it| file(it).replace(" M ", " Value "));
    assert_eq!(
        read(Kind::Protobuf, of_connect, r#"{"a":5,"b":6}"#).as_deref(),
        Some(r#"{"a":5,"b":6}"#)
    );
}

#[test]
fn numbers_and_times_keep_their_values() {
    let union = compile(Kind::Avro, r#"["null","float","int","double"]"#, &[]).expect("valid");
    for (typed, plain) in [("9", r#"{"int":9}"#), ("9.0", r#"{"double":9.0}"#)] {
        let data = encode(&union, typed).expect("it fits");
        assert_eq!(
            [decode_in(&union, &data, Forms::TYPED), decode(&union, &data)],
            [Ok(typed.into()), Ok(plain.into())]
        );
    }
    for (kind, typed, printed) in [
        (Temporal::Date, "2024-3-2", "2024-03-02"),
        (Temporal::TimeOfDay, "9:00:00.5", "09:00:00.500"),
        (Temporal::Local, "2024-03-02", "2024-03-02T00:00:00"),
        (Temporal::Utc, "2024-03-02 7:00+01:00", "2024-03-02T06:00:00Z"),
    ] {
        assert_eq!(kind.position(typed).expect(typed), kind.position(printed).expect(printed));
    }
}
