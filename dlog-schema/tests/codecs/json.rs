//! JSON Schema.

use super::{assert_refused, compile, decode};
use dlog_schema::Kind;

#[test]
fn data_is_one_line_of_json_whatever_its_schema_says() {
    let codec = compile(Kind::Json, "false", &[]).expect("it is not read");
    assert_eq!(decode(&codec, b"{\r\n \"a\": \"\\\"[\"\n}").as_deref(), Ok(r#"{ "a": "\"["}"#));
    assert_refused(decode(&codec, b"{\"a\":"), "not JSON");
    assert_refused(decode(&codec, ["[".repeat(101), "]".repeat(101)].concat().as_bytes()), "100 levels");
}

#[cfg(feature = "validation")]
#[test]
fn lines_are_validated_with_the_registrys_references_and_no_others() {
    use super::encode;
    let text = r#"{"required":["a"],"additionalProperties":false,"properties":{"a":{"items":{"$ref":"dir/n.json"}}}}"#;
    let codec = compile(Kind::Json, text, &[("dir/n.json", r#"{"type":"integer"}"#)]).expect("valid");
    assert_eq!(encode(&codec, r#"{"a": [1e3]}"#), Ok(br#"{"a": [1e3]}"#.to_vec()));
    for (line, why) in
        [(r#"{"a":[1,1.5]}"#, "/a/1: "), ("{}", "/a: the field is missing"), (r#"{"a":1,"b":2}"#, "/b: ")]
    {
        assert_refused(encode(&codec, line), why);
    }
    let file = format!("file://{}/Cargo.toml", env!("CARGO_MANIFEST_DIR"));
    for url in [&file, "http://127.0.0.1:1/n.json", "n.json"] {
        let codec = compile(Kind::Json, &format!(r#"{{"$ref":"{url}"}}"#), &[]).expect("it is not read");
        assert_refused(encode(&codec, "1"), "none of the schema's references");
    }
}
