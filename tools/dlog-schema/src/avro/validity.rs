//! Judges a schema as Java's Avro does, and writes it in the standard form that other clients need
//! too.
//!
//! [`parse`](super::parse) takes more, because the records of stored schemas must stay readable.

use super::parse::{full_name, is_primitive};
use super::without_comments;
use crate::error::Result;
use crate::{Schema, nesting};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Java's largest array.
const FIXED_BYTES_MAX: u64 = i32::MAX as u64 - 8;
const ORDERS: [&str; 3] = ["ascending", "descending", "ignore"];

/// What clients make of a schema's text.
#[derive(Default)]
pub struct Validity {
    /// Why Java can't parse it at all.
    pub unparsable: Option<String>,
    /// Why Java's validation refuses it. Consumers don't validate.
    pub invalid: Option<String>,
    /// The text without what only Java parses, if it has any: a repeated definition, or
    /// `{"type":"Name"}`.
    pub standard_text: Option<String>,
}

/// Checking the defaults can take long, and only decides [`Validity::invalid`].
pub fn judge(schema: &Schema, checks_defaults: bool) -> Result<Validity> {
    let mut judge = Judge { checks_defaults, ..Judge::default() };
    for (_, text) in &schema.references {
        judge.shape_of(&mut nesting::parse_schema(&without_comments(text))?, "");
    }
    let mut root = nesting::parse_schema(&without_comments(&schema.text))?;
    judge.has_respelled = false;
    judge.shape_of(&mut root, "");
    Ok(Validity { standard_text: judge.has_respelled.then(|| root.to_string()), ..judge.found })
}

#[derive(Default)]
struct Judge {
    /// The shape of each named type; null while its fields are read.
    named: BTreeMap<String, Value>,
    found: Validity,
    has_respelled: bool,
    checks_defaults: bool,
}

/// The members that Java compares when a name is defined twice.
fn compared(object: &Map<String, Value>, ignored: &[&str]) -> Value {
    let kept = object.iter().filter(|(key, _)| !ignored.contains(&key.as_str()));
    Value::Object(kept.map(|(key, value)| (key.clone(), value.clone())).collect())
}

/// Whether Java reads this text as a floating-point number.
fn is_number(text: &str) -> bool {
    let text = text.trim();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let digits = unsigned.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(unsigned);
    let is_decimal = digits.starts_with(|first: char| first.is_ascii_digit() || first == '.');
    ["NaN", "Infinity"].contains(&unsigned) || (is_decimal && digits.parse::<f64>().is_ok())
}

impl Judge {
    fn unparsable(&mut self, why: String) {
        self.found.unparsable.get_or_insert(why);
    }

    fn invalid(&mut self, why: String) {
        self.found.invalid.get_or_insert(why);
    }

    fn check_word(&mut self, word: &str) {
        // Java looks at units of UTF-16, so no sign that needs two is a letter.
        let is_letter = |sign: char| sign == '_' || (sign.is_alphabetic() && sign.len_utf16() == 1);
        if !word.starts_with(is_letter)
            || !word.chars().all(|sign| is_letter(sign) || sign.is_ascii_digit())
        {
            self.invalid(format!(
                "{word:?} is no name in Avro; use letters, _, and digits after the first"
            ));
        }
    }

    fn check_name(&mut self, full: &str) {
        full.split('.').for_each(|word| self.check_word(word));
    }

    fn aliases<'a>(&mut self, object: &'a Map<String, Value>, owner: &str) -> Vec<&'a str> {
        let Some(given) = object.get("aliases") else { return Vec::new() };
        let aliases = given.as_array().and_then(|all| all.iter().map(Value::as_str).collect());
        if aliases.is_none() {
            self.unparsable(format!("the aliases of {owner} must be a list of names"));
        }
        aliases.unwrap_or_default()
    }

    fn resolve(&self, name: &str, namespace: &str) -> String {
        let full = full_name(name, namespace);
        let is_global = is_primitive(name)
            || (!self.named.contains_key(&full) && self.named.contains_key(name));
        if is_global { name.to_owned() } else { full }
    }

    /// Checks a type, and respells it in place. Its *shape* has full names in place of definitions.
    fn shape_of(&mut self, json: &mut Value, namespace: &str) -> Value {
        let object = match json {
            Value::String(name) => return self.resolve(name, namespace).into(),
            Value::Array(branches) => {
                return branches.iter_mut().map(|it| self.shape_of(it, namespace)).collect();
            }
            Value::Object(object) => object,
            _ => return Value::Null,
        };
        let Some(kind) = object.get("type").and_then(Value::as_str).map(str::to_owned) else {
            self.unparsable(
                r#"in {"type":…}, the type must be a name; write a union or an object without it"#
                    .into(),
            );
            return Value::Null;
        };
        let name = match kind.as_str() {
            "record" | "error" | "enum" | "fixed" => match self.define(object, namespace) {
                (name, true) => return name.into(),
                (name, false) => name,
            },
            "array" | "map" => {
                let key = if kind == "array" { "items" } else { "values" };
                let mut shape = compared(object, &[key, "doc"]);
                shape[key] = object
                    .get_mut(key)
                    .map_or(Value::Null, |inner| self.shape_of(inner, namespace));
                return shape;
            }
            _ if is_primitive(&kind) && object.len() == 1 => return kind.into(),
            _ if is_primitive(&kind) => return compared(object, &["doc"]),
            _ => self.resolve(&kind, namespace),
        };
        self.has_respelled = true;
        *json = name.into();
        json.clone()
    }

    /// Returns the full name, and whether this is its first definition.
    fn define(&mut self, object: &mut Map<String, Value>, namespace: &str) -> (String, bool) {
        let text = |key: &str| object.get(key).and_then(Value::as_str);
        let name =
            full_name(text("name").unwrap_or_default(), text("namespace").unwrap_or(namespace));
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        if is_primitive(&name) {
            self.unparsable(format!(
                "a type can't have the name {name}, which is that of a primitive one"
            ));
        }
        self.check_name(&name);
        for alias in self.aliases(object, &name) {
            self.check_name(&full_name(alias, namespace));
        }
        let is_first = !self.named.contains_key(&name);
        self.named.entry(name.clone()).or_default();

        let mut shape =
            compared(object, &["name", "namespace", "doc", "aliases", "default", "fields"]);
        match shape["type"].as_str() {
            Some("enum") => self.check_enum(&name, object),
            Some("fixed") if shape["size"].as_u64() > Some(FIXED_BYTES_MAX) => {
                self.unparsable(format!("{name} is larger than {FIXED_BYTES_MAX} bytes"));
            }
            Some("fixed") => {}
            _ => {
                let fields =
                    object.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten();
                shape["fields"] = fields
                    .filter_map(Value::as_object_mut)
                    .map(|it| self.field(it, namespace))
                    .collect();
            }
        }
        if is_first {
            self.named.insert(name.clone(), shape);
        } else if self.named[&name] != shape {
            self.unparsable(format!("it defines {name} twice, in different ways"));
        }
        (name, is_first)
    }

    fn check_enum(&mut self, name: &str, object: &Map<String, Value>) {
        let mut symbols = BTreeSet::new();
        for symbol in object
            .get("symbols")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
        {
            self.check_word(symbol);
            if !symbols.insert(symbol) {
                self.unparsable(format!("{name} has the symbol {symbol} twice"));
            }
        }
        if object
            .get("default")
            .and_then(Value::as_str)
            .is_some_and(|default| !symbols.contains(default))
        {
            self.unparsable(format!("the default of {name} is none of its symbols"));
        }
    }

    fn field(&mut self, field: &mut Map<String, Value>, namespace: &str) -> Value {
        let name = field.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
        self.check_word(&name);
        self.aliases(field, &name);
        let order = field
            .get("order")
            .map_or(Some(ORDERS[0].to_owned()), |it| it.as_str().map(str::to_lowercase));
        if !order.as_deref().is_some_and(|order| ORDERS.contains(&order)) {
            self.unparsable(format!("the order of {name} must be ascending, descending or ignore"));
        }
        let kind = field.get_mut("type").map_or(Value::Null, |kind| self.shape_of(kind, namespace));
        let is_float = matches!(kind.as_str().or(kind["type"].as_str()), Some("float" | "double"));
        let misfit = || format!("the default of {name} doesn't fit its type");
        match field.get("default") {
            Some(Value::String(text)) if is_float && !is_number(text) => self.unparsable(misfit()),
            Some(Value::String(_)) if is_float => {}
            Some(default) if self.checks_defaults && !self.fits(default, &kind) => {
                self.invalid(misfit())
            }
            _ => {}
        }
        let mut shape = compared(field, &["type", "doc", "aliases"]);
        (shape["type"], shape["order"]) = (kind, json!(order));
        shape
    }

    /// Java looks only at the kind of a default's JSON, and not at logical types, sizes or symbols.
    fn fits(&self, value: &Value, shape: &Value) -> bool {
        if let Value::Array(branches) = shape {
            return branches.iter().any(|branch| self.fits(value, branch));
        }
        let shape = shape
            .as_str()
            .filter(|name| !is_primitive(name))
            .and_then(|it| self.named.get(it))
            .unwrap_or(shape);
        match (shape.as_str().or(shape["type"].as_str()).unwrap_or_default(), value) {
            ("null", Value::Null)
            | ("boolean", Value::Bool(_))
            | ("float" | "double", Value::Number(_)) => true,
            ("string" | "bytes" | "enum" | "fixed", Value::String(_)) => true,
            ("int", Value::Number(number)) => {
                number.as_i64().is_some_and(|number| i32::try_from(number).is_ok())
            }
            ("long", Value::Number(number)) => number.is_i64(),
            ("array", Value::Array(items)) => {
                items.iter().all(|item| self.fits(item, &shape["items"]))
            }
            ("map", Value::Object(entries)) => {
                entries.values().all(|entry| self.fits(entry, &shape["values"]))
            }
            ("record" | "error", Value::Object(members)) => {
                shape["fields"].as_array().into_iter().flatten().all(|field| {
                    match members.get(field["name"].as_str().unwrap_or_default()) {
                        Some(member) => self.fits(member, &field["type"]),
                        None => field.get("default").is_some(),
                    }
                })
            }
            _ => false,
        }
    }
}
