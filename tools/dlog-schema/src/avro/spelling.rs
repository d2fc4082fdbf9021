//! One spelling for an Avro schema, and its text without comments.

use super::parse::{full_name, is_primitive};
use crate::error::Result;
use crate::{Schema, nesting};
use serde_json::{Map, Value, json};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Java's parser takes comments, and many files begin with a licence.
pub fn without_comments(text: &str) -> Cow<'_, str> {
    let mut kept = String::new();
    let mut copied = 0;
    let mut at = 0;
    let mut in_string = false;
    while let Some(found) = text[at..].find(['"', '\\', '/']) {
        let start = at + found;
        let rest = &text[start..];
        at = start + 1;
        let length = match (rest.as_bytes(), in_string) {
            ([b'"', ..], _) => {
                in_string = !in_string;
                continue;
            }
            ([b'\\', b'"' | b'\\', ..], true) => {
                at += 1;
                continue;
            }
            ([b'/', b'/', ..], false) => rest.find('\n').unwrap_or(rest.len()),
            ([b'/', b'*', ..], false) => match rest[2..].find("*/") {
                Some(inner) => inner + 4,
                None => break,
            },
            _ => continue,
        };
        kept.extend([&text[copied..start], " "]);
        (copied, at) = (start + length, start + length);
    }
    if copied == 0 {
        Cow::Borrowed(text)
    } else {
        Cow::Owned((kept + &text[copied..]).trim().to_owned())
    }
}

/// The root, and the named types that it reaches. So it doesn't matter where a type is defined.
pub fn canonical(schema: &Schema) -> Result<Value> {
    let mut named = Named::default();
    let mut root = Value::Null;
    let mut wanted = Vec::new();
    for text in schema.references.iter().map(|(_, text)| text).chain([&schema.text]) {
        root = nesting::parse_schema(&without_comments(text))?;
        wanted.clear();
        named.respell(&mut root, "", &mut wanted);
    }
    let mut reached = Map::new();
    while let Some(name) = wanted.pop() {
        if let Some(Definitions { all, uses }) = named.0.remove(&name) {
            wanted.extend(uses);
            reached.insert(name, all.into());
        }
    }
    Ok(Value::Array(vec![root, reached.into()]))
}

/// By their full names.
#[derive(Default)]
struct Named(BTreeMap<String, Definitions>);

#[derive(Default)]
struct Definitions {
    /// References may define one name differently.
    all: Vec<Value>,
    uses: Vec<String>,
}

impl Named {
    /// Replaces each named type by its full name, and writes `{"type":"int"}` as `"int"`.
    fn respell(&mut self, json: &mut Value, namespace: &str, uses: &mut Vec<String>) {
        let object = match json {
            Value::String(name) if !is_primitive(name) => {
                *name = full_name(name, namespace);
                // As in Java, a type without a namespace is found from within one.
                let short = crate::short_name(name).to_owned();
                if !self.0.contains_key(name) && self.0.contains_key(&short) {
                    *name = short;
                }
                return uses.push(name.clone());
            }
            Value::Array(branches) => {
                return branches.iter_mut().for_each(|it| self.respell(it, namespace, uses));
            }
            Value::Object(object) => object,
            _ => return,
        };
        let inner = match object.get("type").and_then(Value::as_str) {
            Some("array") => "items",
            Some("map") => "values",
            Some("record" | "error" | "enum" | "fixed") => {
                let name = self.define(std::mem::take(object), namespace);
                *json = json!(name);
                return uses.push(name);
            }
            _ => "type",
        };
        object.get_mut(inner).into_iter().for_each(|inner| self.respell(inner, namespace, uses));
        if inner == "type" && object.len() == 1 {
            *json = json["type"].take();
        }
    }

    /// Returns the type's full name.
    fn define(&mut self, mut object: Map<String, Value>, namespace: &str) -> String {
        let [own, name] = ["namespace", "name"].map(|key| object.remove(key).unwrap_or_default());
        let name = full_name(name.as_str().unwrap_or_default(), own.as_str().unwrap_or(namespace));
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        self.0.entry(name.clone()).or_default();
        let mut uses = Vec::new();
        let fields = object.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten();
        for field in fields.filter_map(Value::as_object_mut) {
            field
                .get_mut("type")
                .into_iter()
                .for_each(|kind| self.respell(kind, namespace, &mut uses));
            field.retain(|key, value| key != "order" || value != "ascending");
            respell_attributes(field, "");
        }
        respell_attributes(&mut object, namespace);
        let known = self.0.entry(name.clone()).or_default();
        let definition = Value::Object(object);
        if known.all.last() != Some(&definition) {
            known.all.push(definition);
            known.uses.extend(uses);
        }
        name
    }
}

/// Java leaves out what is empty, and writes an alias relative to its namespace.
fn respell_attributes(object: &mut Map<String, Value>, namespace: &str) {
    object.retain(|key, value| key != "doc" || !value.is_null());
    let Some(Value::Array(aliases)) = object.remove("aliases") else { return };
    let names = BTreeSet::from_iter(
        aliases.iter().filter_map(Value::as_str).map(|alias| full_name(alias, namespace)),
    );
    if !names.is_empty() {
        object.insert("aliases".to_owned(), json!(names));
    }
}
