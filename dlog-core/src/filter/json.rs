//! [`Field`]: a condition on a field of a JSON value.
//!
//! No tree is built. One pass over an object or array checks its syntax and finds the text of the
//! members that any condition names; only those are read again. Numbers stay text, so the result
//! doesn't depend on the features of `serde_json` that a program turns on.

use super::Test;
use super::number::Number;
use crate::limits::{FILTER_CONDITIONS_MAX, FILTER_POINTER_DEPTH_MAX};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::cmp::Ordering;
use std::fmt;

/// One level of a JSON pointer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    name: String,
    /// The name as an index of an array, if it is one.
    index: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Field {
    path: Vec<Step>,
    test: Test,
    /// Without its quotes and escapes.
    literal: String,
    is_quoted: bool,
}

impl Field {
    /// The error says what is invalid.
    pub(super) fn new(test: Test, pointer: &str, literal: &[u8]) -> Result<Field, &'static str> {
        let steps = pointer.strip_prefix('/').ok_or("a JSON pointer begins with /")?;
        let path = steps.split('/').map(Step::new).collect::<Result<Vec<_>, _>>()?;
        if path.len() > FILTER_POINTER_DEPTH_MAX {
            return Err("its pointer has more than 32 levels");
        }
        let text = str::from_utf8(literal).map_err(|_| "its literal is not UTF-8")?;
        let literal = match literal.first() {
            None => return Err("its literal is missing (the empty string is \"\")"),
            Some(b'=' | b'<' | b'>') => return Err("its operator is unknown"),
            Some(b'"') => serde_json::from_str(text).map_err(|_| "its quoted literal is not a JSON string")?,
            Some(_) => text.to_owned(),
        };
        Ok(Field { path, test, literal, is_quoted: text.starts_with('"') })
    }

    pub(super) fn path(&self) -> &[Step] {
        &self.path
    }

    /// Whether it holds for a field with this valid JSON text.
    fn holds(&self, json: &str) -> bool {
        // Only numbers and strings have an order.
        let (order, is_named) = match json.as_bytes().first() {
            Some(b'"') => (self.compare_string(json), false),
            _ if self.is_quoted => (None, false),
            Some(b't' | b'f' | b'n') => (None, json == self.literal),
            Some(b'{' | b'[') => (None, false),
            _ => (Number::parse(json).zip(Number::parse(&self.literal)).map(|(a, b)| a.compare(b)), false),
        };
        let is_equal = is_named || order == Some(Ordering::Equal);
        match self.test {
            Test::FieldNotEqual => !is_equal,
            Test::FieldLess => order.is_some_and(Ordering::is_lt),
            Test::FieldLessOrEqual => order.is_some_and(Ordering::is_le),
            Test::FieldGreater => order.is_some_and(Ordering::is_gt),
            Test::FieldGreaterOrEqual => order.is_some_and(Ordering::is_ge),
            _ => is_equal,
        }
    }

    fn compare_string(&self, json: &str) -> Option<Ordering> {
        if json.contains('\\') {
            return serde_json::from_str::<String>(json).ok().map(|text| text.cmp(&self.literal));
        }
        Some(json[1..json.len() - 1].cmp(&self.literal))
    }
}

impl Step {
    fn new(escaped: &str) -> Result<Step, &'static str> {
        if !escaped.split('~').skip(1).all(|rest| rest.starts_with(['0', '1'])) {
            return Err("in a JSON pointer, ~ is written ~0");
        }
        let index = escaped.parse().ok().filter(|index: &usize| index.to_string() == escaped);
        Ok(Step { name: escaped.replace("~1", "/").replace("~0", "~"), index })
    }
}

/// Whether `value` is JSON and meets all `fields`, which are sorted by path.
pub(super) fn all_hold(fields: &[Field], value: &[u8]) -> bool {
    str::from_utf8(value).is_ok_and(|json| hold_inside(fields, 0, json))
}

/// `json` is what the first `depth` steps of all `fields` lead to, and each has more steps.
fn hold_inside(fields: &[Field], depth: usize, json: &str) -> bool {
    let mut found = [None; FILTER_CONDITIONS_MAX];
    let members = Members { wanted: Wanted { fields, depth }, found: &mut found };
    let mut parser = serde_json::Deserializer::from_str(json);
    let parsed = match json.trim_ascii_start().as_bytes().first() {
        Some(b'{') => parser.deserialize_map(members),
        Some(b'[') => parser.deserialize_seq(members),
        _ => return false,
    };
    if parsed.and_then(|()| parser.end()).is_err() {
        return false;
    }
    let mut first = 0;
    fields.chunk_by(|a, b| a.path[depth] == b.path[depth]).all(|same| {
        let Some(member) = found[first] else { return false };
        first += same.len();
        let (here, deeper) = same.split_at(same.partition_point(|field| field.path.len() == depth + 1));
        here.iter().all(|field| field.holds(member)) && (deeper.is_empty() || hold_inside(deeper, depth + 1, member))
    })
}

/// Reads a member's name, and returns the position of the first field that names it.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    fields: &'a [Field],
    depth: usize,
}

impl Wanted<'_> {
    fn position(self, is_step: impl Fn(&Step) -> bool) -> Option<usize> {
        self.fields.iter().position(|field| is_step(&field.path[self.depth]))
    }
}

impl<'de> DeserializeSeed<'de> for Wanted<'_> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Option<usize>, D::Error> {
        name.deserialize_str(self)
    }
}

impl Visitor<'_> for Wanted<'_> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Option<usize>, E> {
        Ok(self.position(|step| step.name == name))
    }
}

/// Collects the text of the wanted members. Of a repeated name the last one counts.
struct Members<'a, 'de> {
    wanted: Wanted<'a>,
    found: &'a mut [Option<&'de str>; FILTER_CONDITIONS_MAX],
}

impl<'de> Visitor<'de> for Members<'_, 'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(wanted) = object.next_key_seed(self.wanted)? {
            match wanted {
                Some(at) => self.found[at] = Some(object.next_value::<&RawValue>()?.get()),
                None => _ = object.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        let mut index = 0;
        while let Some(element) = array.next_element::<&RawValue>()? {
            if let Some(at) = self.wanted.position(|step| step.index == Some(index)) {
                self.found[at] = Some(element.get());
            }
            index += 1;
        }
        Ok(())
    }
}
