//! Whether two texts are one schema. Each client and registry spells a schema in its own way.

use crate::avro::{full_name, is_primitive};
use crate::{Kind, nesting};
use serde_json::Value;

impl Kind {
    /// Spaces and the order of JSON's keys don't count, nor do Protobuf's comments and the way in which Avro
    /// writes a name.
    pub fn is_same(self, one: &str, other: &str) -> bool {
        let json = |text: &str| {
            let mut json = nesting::parse_schema(text).ok()?;
            if self == Kind::Avro {
                respell_avro(&mut json, "");
            }
            Some(json)
        };
        match self {
            _ if one == other => true,
            Kind::Protobuf => proto_tokens(one).eq(proto_tokens(other)),
            Kind::Avro | Kind::Json => json(one).is_some_and(|one| json(other) == Some(one)),
        }
    }
}

/// The words, strings and signs of a `.proto` file.
fn proto_tokens(mut text: &str) -> impl Iterator<Item = &str> {
    let is_word = |sign: char| sign.is_ascii_alphanumeric() || sign == '_';
    std::iter::from_fn(move || {
        text = after_comments(text);
        let first = text.chars().next()?;
        let rest = match first {
            '"' | '\'' => crate::protobuf::after_string(&text[1..], &text[..1]),
            _ if is_word(first) => text.trim_start_matches(is_word),
            _ => &text[first.len_utf8()..],
        };
        let token = &text[..text.len() - rest.len()];
        text = rest;
        Some(token)
    })
}

fn after_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let end = match text.get(..2) {
            Some("//") => "\n",
            Some("/*") => "*/",
            _ => return text,
        };
        text = text[2..].split_once(end).map_or("", |(_, after)| after);
    }
}

/// Gives every type its full name, and writes `{"type":"int"}` as `"int"`.
fn respell_avro(json: &mut Value, namespace: &str) {
    let object = match json {
        Value::String(name) if !is_primitive(name) => return *name = full_name(name, namespace),
        Value::Array(branches) => return branches.iter_mut().for_each(|branch| respell_avro(branch, namespace)),
        Value::Object(object) => object,
        _ => return,
    };
    let inner = match object.get("type").and_then(Value::as_str) {
        Some("array") => "items",
        Some("map") => "values",
        Some("record" | "error" | "enum" | "fixed") => "fields",
        _ => "type",
    };
    if inner != "fields" {
        object.get_mut(inner).into_iter().for_each(|inner| respell_avro(inner, namespace));
        if inner == "type" && object.len() == 1 {
            *json = json["type"].take();
        }
        return;
    }
    let own = object.remove("namespace");
    let name = object.get("name").and_then(Value::as_str).unwrap_or_default();
    let name = full_name(name, own.as_ref().and_then(Value::as_str).unwrap_or(namespace));
    for field in object.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten() {
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        field.get_mut("type").into_iter().for_each(|kind| respell_avro(kind, namespace));
    }
    object.insert("name".to_owned(), name.into());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_spelling_does_not_count() {
        let record =
            |name: &str, kind: &str| format!(r#"{{"type":"record",{name},"fields":[{{"name":"a","type":{kind}}}]}}"#);
        let (full, apart) = (r#""name":"x.U""#, r#""name":"U","namespace":"x""#);
        for (one, other, is_same) in [
            (record(full, r#""int""#), record(apart, r#"{"type":"int"}"#), true),
            (record(full, r#"["null","U"]"#), record(apart, r#"["null","x.U"]"#), true),
            (record(full, r#"{"type":"map","values":"U"}"#), record(full, r#"{"values":"x.U","type":"map"}"#), true),
            (record(full, r#""int""#), record(r#""name":"U""#, r#""int""#), false),
            (record(full, r#""int""#), record(full, r#"{"type":"int","logicalType":"date"}"#), false),
            (record(full, r#""string","default":"U""#), record(full, r#""string","default":"x.U""#), false),
        ] {
            assert_eq!(Kind::Avro.is_same(&one, &other), is_same, "{one} {other}");
        }
        for (one, other, is_same) in [
            ("message M { int32 a = 1; }", "// ü\nmessage M{/* } */int32 a=1;}", true),
            (r#"[default = ", "]"#, r#"[default = ","]"#, false),
            (r#"[default = "\" //a"]"#, r#"[default = "\" //b"]"#, false),
            ("int32 a", "int32a", false),
            ("// a\nb", "// a b", false),
        ] {
            assert_eq!(Kind::Protobuf.is_same(one, other), is_same, "{one} {other}");
        }
    }
}
