//! JSON Schema.

use super::{assert_refused, compile, decode};
use dlog_schema::Kind;

#[test]
fn data_is_one_line_of_json_whatever_its_schema_says() {
    let codec = compile(Kind::Json, "false", &[]).expect("it is not read");
    assert_eq!(decode(&codec, b"{\r\n \"a\": \"\\\"[\"\n}").as_deref(), Ok(r#"{ "a": "\"["}"#));
    assert_refused(decode(&codec, b"{\"a\":"), "not JSON");
    assert_refused(
        decode(&codec, ["[".repeat(101), "]".repeat(101)].concat().as_bytes()),
        "100 levels",
    );
}

#[cfg(feature = "validation")]
#[test]
fn lines_are_validated_with_the_registrys_references_and_no_others() {
    use super::encode;
    let text = r#"{"required":["a"],"additionalProperties":false,"properties":{"a":{"items":{"$ref":"dir/n.json"}}}}"#;
    let codec =
        compile(Kind::Json, text, &[("dir/n.json", r#"{"type":"integer"}"#)]).expect("valid");
    assert_eq!(encode(&codec, r#"{"a": [1e3]}"#), Ok(br#"{"a": [1e3]}"#.to_vec()));
    for (line, why) in [
        (r#"{"a":[1,1.5]}"#, "/a/1: "),
        ("{}", "/a: the field is missing"),
        (r#"{"a":1,"b":2}"#, "/b: "),
    ] {
        assert_refused(encode(&codec, line), why);
    }
    let file = format!("file://{}", std::path::absolute("Cargo.toml").expect("a path").display());
    for url in [&file, "http://127.0.0.1:1/n.json", "n.json"] {
        let codec =
            compile(Kind::Json, &format!(r#"{{"$ref":"{url}"}}"#), &[]).expect("it is not read");
        assert_refused(encode(&codec, "1"), "none of the schema's references");
    }
}

#[cfg(feature = "validation")]
#[test]
fn multiples_and_patterns_are_judged_as_in_java() {
    let new = r#""$schema":"https://json-schema.org/draft/2020-12/schema","format":"email""#;
    for (keywords, valid, invalid, why) in [
        (r#""multipleOf":0.01"#, "19.99", "19.995", "19.995 is not a multiple of 0.01"),
        (r#""not":{"multipleOf":0.01}"#, "19.995", "19.99", "not"),
        (r#""pattern":"^(?!\\s*$).+""#, r#""a""#, r#"" ""#, "does not match"),
        (
            r#""properties":{"enum":{"pattern":"^[\\w-.]+@[\\w-]+$"}}"#,
            r#"{"enum":"a.-@b"}"#,
            r#"{"enum":"a"}"#,
            "/enum",
        ),
        (&format!(r#"{new},"pattern":"^(?=\\p{{L}})""#), r#""é""#, r#""1""#, "does not match"),
        // It is above the size that the library's regex may have.
        (r#""pattern":"^[\\p{L} ]{1,255}$""#, r#""é a""#, r#""1""#, "does not match"),
        (r#""const":{"multipleOf":0.5}"#, r#"{"multipleOf":0.5}"#, "1", "const"),
    ] {
        let codec = compile(Kind::Json, &format!("{{{keywords}}}"), &[]).expect("it is not read");
        assert_eq!(super::encode(&codec, valid), Ok(valid.into()), "{keywords}");
        assert_refused(super::encode(&codec, invalid), why);
    }
}
