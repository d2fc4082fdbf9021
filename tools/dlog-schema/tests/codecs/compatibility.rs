//! Whether one schema reads the data of another, beside the verdicts of Confluent's Java.

use super::compile;
use dlog_schema::{Codec, JsonPolicy, Kind, Mismatch};
use serde_json::{Value, json};

const VERDICTS: &str = include_str!("../../../../tests/data/schema-verdicts.json");
/// The family, the new schemas and the old ones of the pairs that only Java calls compatible.
const STRICTER: &[(&str, &[usize], &[usize])] = &[
    // A field changes its type while it enters or leaves a oneof, so old records can't be read.
    (PROTOBUF, &[1, 2, 4, 8, 13, 14, 16, 20, 21, 22, 23, 24, 25, 26], &[12]),
    (PROTOBUF, &[12], &[1, 2, 4, 8, 13, 14, 15, 16, 25, 26]),
    (PROTOBUF, &[3], &[7, 8, 9, 10]),
    (PROTOBUF, &[7, 8, 9, 10], &[3]),
    (PROTOBUF, &[5, 6, 7, 8, 9, 10, 11, 12], &[30, 31]),
    (PROTOBUF, &[30, 31], &[5, 6, 7, 8, 9, 10, 11, 12]),
    // An open object gains a property that none of its patterns covers, so old records may have any
    // value there.
    ("JSON Schema: objects", &[3], &[19]),
];
const PROTOBUF: &str = "Protobuf: structure";

fn compiled(kind: Kind, schema: &Value, references: &[(&str, &str)]) -> Codec {
    let text = if kind == Kind::Protobuf {
        schema.as_str().expect("a text").to_owned()
    } else {
        schema.to_string()
    };
    compile(kind, &text, references).expect(&text)
}

fn verdict(kind: Kind, new: &Value, old: &Value) -> Result<(), Mismatch> {
    compiled(kind, new, &[]).can_read(&compiled(kind, old, &[]), JsonPolicy::Strict)
}

#[test]
fn the_verdicts_are_those_of_java_or_stricter_where_listed() {
    let all: Value = serde_json::from_str(VERDICTS).expect("JSON");
    let (mut pairs, mut wrong) = (0, Vec::new());
    for family in all["families"].as_array().expect("a list") {
        let (name, rows) =
            (family["name"].as_str().expect("a name"), family["rows"].as_array().expect("a list"));
        let kind =
            serde_json::from_str(&family["type"].to_string().to_lowercase()).expect("a kind");
        let policy =
            if name.contains("LENIENT") { JsonPolicy::Lenient } else { JsonPolicy::Strict };
        let codecs = Vec::from_iter(rows.iter().map(|row| compiled(kind, &row[1], &[])));
        for (new, row) in rows.iter().enumerate() {
            for (old, sign) in row[0].as_str().expect("signs").chars().enumerate() {
                let is_stricter = STRICTER
                    .iter()
                    .any(|it| it.0 == name && it.1.contains(&new) && it.2.contains(&old));
                let found = codecs[new].can_read(&codecs[old], policy);
                assert!(found != Err(Mismatch::TooComplex) && (sign == 'y' || !is_stricter));
                if found.is_ok() != (sign == 'y' && !is_stricter) {
                    wrong.push(format!("{name}, {new} after {old}: {sign} but {found:?}"));
                }
                pairs += 1;
            }
        }
    }
    assert!(pairs > 7_000 && wrong.is_empty(), "{pairs} pairs:\n{}", wrong.join("\n"));
}

#[test]
fn a_mismatch_names_the_field_and_the_rule() {
    let record = |fields: Value| json!({"type": "record", "name": "R", "fields": fields});
    let inner = |kind| {
        record(
            json!([{"name": "a", "type": ["null", {"type": "record", "name": "I", "fields": [{"name": "n", "type": kind}]}]}]),
        )
    };
    let proto = |field: &str| json!(format!("syntax = \"proto3\"; message M {{ {field} = 1; }}"));
    let object = |property: Value| json!({"type": "object", "properties": {"a": property}});
    for (kind, new, old, says) in [
        (Kind::Avro, inner("int"), inner("long"), "/a/n: the type int can't read long"),
        (
            Kind::Avro,
            inner("int"),
            record(json!([])),
            "/a: a field that the data lacks needs a default",
        ),
        (
            Kind::Protobuf,
            proto("string a"),
            proto("int32 a"),
            "/M/a: the type string can't read int32 in field 1",
        ),
        (
            Kind::Json,
            object(json!({"type": ["null", "string"], "maxLength": 3})),
            object(json!({"type": "string"})),
            "/a: maxLength is new or narrower",
        ),
    ] {
        assert_eq!(verdict(kind, &new, &old).expect_err(says).to_string(), says);
    }
    let other = compiled(Kind::Json, &json!({}), &[])
        .can_read(&compiled(Kind::Avro, &json!("int"), &[]), JsonPolicy::Strict);
    assert_eq!(
        other.expect_err("two kinds").to_string(),
        "a schema of type json can't read data of type avro"
    );
}

#[test]
fn references_are_compared_too() {
    let proto = json!("syntax = \"proto3\"; import \"p\"; message M { P p = 1; }");
    for (kind, root, pattern, [old, new]) in [
        (Kind::Avro, json!("P"), r#"{"type":"fixed","name":"P","size":?}"#, ["1", "2"]),
        (Kind::Protobuf, proto, "syntax = \"proto3\"; message P { ? n = 1; }", ["int32", "string"]),
        (
            Kind::Json,
            json!({"$ref": "p#/definitions/d"}),
            r#"{"definitions":{"d":{"type":"?"}}}"#,
            ["null", "string"],
        ),
    ] {
        let [old, new] =
            [old, new].map(|it| compiled(kind, &root, &[("p", &pattern.replace('?', it))]));
        assert_eq!(old.can_read(&old, JsonPolicy::Strict), Ok(()));
        assert!(
            matches!(new.can_read(&old, JsonPolicy::Strict), Err(Mismatch::Incompatible(_))),
            "{kind:?}"
        );
    }
}

#[test]
fn what_relied_on_an_incompatible_pair_is_compared_again() {
    // `b` is first met inside of `a`, which counts as compatible at that moment.
    let schema = |x: Value, last: &str| {
        json!({
            "properties": {"x": x, "y": {"$ref": "#/definitions/b"}},
            "definitions": {
                "a": {"properties": {"b": {"$ref": "#/definitions/b"}, "z": {"type": last}}},
                "b": {"properties": {"a": {"$ref": "#/definitions/a"}}},
            },
        })
    };
    let a = json!({"$ref": "#/definitions/a"});
    let found =
        verdict(Kind::Json, &schema(json!({"anyOf": [a, {}]}), "null"), &schema(a, "string"));
    assert_eq!(found.expect_err("z has changed").to_string(), "/y/a/z: null can't replace string");
}

#[test]
fn too_much_work_is_no_verdict() {
    let wide = json!({"anyOf": Vec::from_iter((0..2_000).map(|number| json!({"const": number})))});
    let link = |number: usize| {
        (number.to_string(), json!({"items": {"$ref": format!("#/definitions/{}", number + 1)}}))
    };
    let deep = json!({
        "$ref": "#/definitions/0",
        "definitions": serde_json::Map::from_iter((0..5_000).map(link)),
    });
    for schema in [wide, deep] {
        assert_eq!(verdict(Kind::Json, &schema, &schema), Err(Mismatch::TooComplex));
    }
}
