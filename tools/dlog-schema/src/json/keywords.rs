//! The keywords that the library checks otherwise than Java's validator: it divides doubles for
//! `multipleOf`, and its `pattern` has no look-around.
//!
//! Its only hook is a format, which is a plain function. So each such keyword becomes a numbered
//! format, whose function finds the rule in a variable of the thread.

use crate::numbers;
use boon::{Compiler, Format, Schemas};
use serde_json::{Map, Value, json};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

macro_rules! formats {
    ($($index:literal)+) => { &[$(Format { name: concat!("dlog-rule-", $index), func: check::<$index> }),+] };
}

/// Further rules of a schema are left to the library.
pub const FORMATS: &[Format] = formats!(
    0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31
    32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63
);

thread_local! {
    static CURRENT: RefCell<Arc<Rules>> = RefCell::default();
}

#[derive(Default)]
pub struct Rules {
    /// Each with the value of its keyword, and in the order of [`FORMATS`].
    own: Vec<(Value, Rule)>,
    /// The texts of the values that the library checks. To find that out takes long for some
    /// patterns.
    left: BTreeSet<String>,
}

enum Rule {
    MultipleOf(String),
    Pattern(regress::Regex),
}

fn check<const INDEX: usize>(value: &Value) -> Result<(), Box<dyn Error>> {
    CURRENT.with_borrow(|rules| match (rules.own.get(INDEX), value) {
        (Some((_, Rule::MultipleOf(divisor))), Value::Number(it))
            if !numbers::is_multiple(it.as_str(), divisor) =>
        {
            Err(format!("is not a multiple of {divisor}").into())
        }
        (Some((pattern, Rule::Pattern(regex))), Value::String(text))
            if regex.find(text).is_none() =>
        {
            Err(format!("does not match the pattern {pattern}").into())
        }
        _ => Ok(()),
    })
}

impl Rule {
    /// `None` if the library checks this keyword rightly, or nothing can.
    fn of(keyword: &str, value: &Value) -> Option<Rule> {
        match (keyword, value) {
            ("multipleOf", Value::Number(divisor)) if divisor.as_f64()? > 0.0 => {
                Some(Rule::MultipleOf(divisor.to_string()))
            }
            ("pattern", Value::String(pattern)) => own_regex(pattern).map(Rule::Pattern),
            _ => None,
        }
    }
}

/// `None` if the pattern is left to the library.
fn own_regex(pattern: &str) -> Option<regress::Regex> {
    // Only this mode knows `\p{L}`, and only the other `[\w-.]`.
    let of_unicode = regress::Regex::with_flags(pattern, "u").ok();
    // For a repeated class of Unicode, the library takes megabytes wherever the pattern stands.
    if of_unicode.is_some() && pattern.to_ascii_lowercase().contains("\\p{") {
        return of_unicode;
    }
    if library_takes(pattern) {
        return None;
    }
    of_unicode.or_else(|| regress::Regex::new(pattern).ok())
}

fn library_takes(pattern: &str) -> bool {
    let mut compiler = Compiler::new();
    let url = "registry:///pattern";
    compiler.add_resource(url, json!({"pattern": pattern})).is_ok()
        && compiler.compile(url, &mut Schemas::new()).is_ok()
}

impl Rules {
    /// Makes them the rules of this thread's next validation.
    pub fn activate(self: &Arc<Rules>) {
        CURRENT.set(Arc::clone(self));
    }

    /// Replaces the keywords in a schema's document.
    pub fn take_over(&mut self, document: &mut Value) {
        // The rules need formats to be checked, which the drafts since 2019 don't do for their own.
        let drops_formats =
            document["$schema"].as_str().is_some_and(|url| !url.contains("/draft-0"));
        let mut waiting = vec![document];
        while let Some(next) = waiting.pop() {
            let schema = match next {
                Value::Object(schema) => schema,
                other => {
                    waiting.extend(other.as_array_mut().into_iter().flatten());
                    continue;
                }
            };
            if drops_formats
                && schema
                    .get("format")
                    .is_some_and(|name| name.as_str().is_some_and(|it| !is_rule(it)))
            {
                schema.remove("format");
            }
            self.replace(schema, "multipleOf");
            self.replace(schema, "pattern");
            for (keyword, value) in schema {
                match keyword.as_str() {
                    "const" | "enum" | "default" | "examples" => {}
                    "properties" | "patternProperties" | "definitions" | "$defs"
                    | "dependencies" | "dependentSchemas" => {
                        waiting.extend(value.as_object_mut().into_iter().flat_map(Map::values_mut));
                    }
                    _ => waiting.push(value),
                }
            }
        }
    }

    fn replace(&mut self, schema: &mut Map<String, Value>, keyword: &str) -> Option<()> {
        let value = schema.get(keyword).filter(|value| !self.left.contains(&value.to_string()))?;
        let index = self.own.iter().position(|(known, _)| known == value).unwrap_or(self.own.len());
        let format = FORMATS.get(index)?;
        if index == self.own.len() {
            let Some(rule) = Rule::of(keyword, value) else {
                self.left.insert(value.to_string());
                return None;
            };
            self.own.push((value.clone(), rule));
        }
        schema
            .entry("allOf")
            .or_insert_with(|| json!([]))
            .as_array_mut()?
            .push(json!({"format": format.name}));
        schema.remove(keyword).map(drop)
    }
}

pub fn is_rule(format: &str) -> bool {
    FORMATS.iter().any(|own| own.name == format)
}
