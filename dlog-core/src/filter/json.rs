//! [`Field`]: a condition on a field of a JSON value.
//!
//! No tree is built. One pass over an object or array checks its syntax and finds the text of the
//! members that any condition names; only those are read again.

use super::Test;
use super::json_text::{self, Place};
use super::number::Number;
use crate::limits::{FILTER_CONDITIONS_MAX, FILTER_POINTER_DEPTH_MAX};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

/// A JSON pointer, such as `/a/0/b`.
#[derive(Clone, Debug)]
pub struct Pointer(Vec<Step>);

impl Pointer {
    /// # Errors
    /// What is invalid.
    pub fn new(pointer: &str) -> Result<Pointer, &'static str> {
        let steps = pointer.strip_prefix('/').ok_or("a JSON pointer begins with /")?;
        steps.split('/').map(Step::new).collect::<Result<_, _>>().map(Pointer)
    }

    /// The name of each level, without its escapes.
    pub fn names(&self) -> Vec<String> {
        self.0.iter().map(|step| step.name.clone()).collect()
    }

    /// The JSON that the pointer names in `json`, if that is valid and has it.
    pub fn find<'a>(&self, json: &'a str) -> Option<&'a str> {
        let [found] = find_each([&self.0], json.as_bytes())?;
        Some(&json[found?])
    }

    /// Where the JSON that each pointer names stands in `json`, which is read once. `None` unless
    /// `json` is a valid object or array, and all names beside the pointers' paths are UTF-8.
    pub fn find_both(
        pointers: [Option<&Pointer>; 2],
        json: &[u8],
    ) -> Option<[Option<Range<usize>>; 2]> {
        find_each(pointers.map(|pointer| pointer.map_or(&[][..], |pointer| &pointer.0)), json)
    }
}

/// An empty path finds nothing. Of a repeated name the last one counts.
fn find_each<const N: usize>(
    paths: [&[Step]; N],
    json: &[u8],
) -> Option<[Option<Range<usize>>; N]> {
    let mut found = [const { None }; N];
    let mut has_only_text = true;
    json_text::spans(json, |index, name, value| {
        let name = name.map(|name| name_of(&json[name]));
        has_only_text &= name != Some(None);
        for (path, found) in paths.iter().zip(&mut found) {
            let is_named = |step: &Step| match &name {
                Some(name) => name.as_deref() == Some(step.name.as_bytes()),
                None => step.index == Some(index),
            };
            if path.first().is_some_and(is_named) {
                *found = Some(value.clone());
            }
        }
    })?;
    for (path, found) in paths.iter().zip(&mut found).filter(|(path, _)| path.len() > 1) {
        let parent = found.take().filter(|parent| matches!(json[parent.start], b'{' | b'['));
        if let Some(Range { start, end }) = parent {
            let [inner] = find_each([&path[1..]], &json[start..end])?;
            *found = inner.map(|inner| start + inner.start..start + inner.end);
        }
    }
    has_only_text.then_some(found)
}

/// A member's name without its quotes and escapes; `None` if it isn't UTF-8. A name with half a
/// surrogate pair becomes a byte that no pointer has.
#[inline]
fn name_of(quoted: &[u8]) -> Option<Cow<'_, [u8]>> {
    let name = &quoted[1..quoted.len() - 1];
    if name.iter().all(|byte| byte.is_ascii() && *byte != b'\\') {
        return Some(name.into());
    }
    let unquoted = json_text::unquote(str::from_utf8(quoted).ok()?);
    Some(unquoted.map_or(vec![0xff], |name| name.into_owned().into_bytes()).into())
}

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
        let Pointer(path) = Pointer::new(pointer)?;
        if path.len() > FILTER_POINTER_DEPTH_MAX {
            return Err("its pointer has more than 32 levels");
        }
        let text = str::from_utf8(literal).map_err(|_| "its literal is not UTF-8")?;
        let literal = match literal.first() {
            None => return Err("its literal is missing (the empty string is \"\")"),
            Some(b'=' | b'<' | b'>') => return Err("its operator is unknown"),
            Some(b'"') => json_text::string(text)
                .ok_or("its quoted literal is not a JSON string")?
                .into_owned(),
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
            Some(b'"') => (json_text::unquote(json).map(|text| (*text).cmp(&self.literal)), false),
            _ if self.is_quoted => (None, false),
            Some(b't' | b'f' | b'n') => (None, json == self.literal),
            Some(b'{' | b'[') => (None, false),
            _ => (
                Number::parse(json).zip(Number::parse(&self.literal)).map(|(a, b)| a.compare(b)),
                false,
            ),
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
    str::from_utf8(value).is_ok_and(|json| hold_inside(fields, 0, json_text::of_value(json)))
}

/// `json` is what the first `depth` steps of all `fields` lead to, and each has more steps.
fn hold_inside(fields: &[Field], depth: usize, json: &str) -> bool {
    let mut found = [None; FILTER_CONDITIONS_MAX];
    // Of a repeated name the last one counts.
    let parsed = json_text::members(json, |place, member| {
        let mut steps = fields.iter().map(|field| &field.path[depth]);
        let first = match place {
            Place::Name(name) => {
                json_text::unquote(name).and_then(|name| steps.position(|step| step.name == name))
            }
            Place::Index(index) => steps.position(|step| step.index == Some(index)),
        };
        if let Some(first) = first {
            found[first] = Some(member);
        }
    });
    if parsed.is_none() {
        return false;
    }
    let mut first = 0;
    fields.chunk_by(|a, b| a.path[depth] == b.path[depth]).all(|same| {
        let Some(member) = found[first] else { return false };
        first += same.len();
        let (here, deeper) =
            same.split_at(same.partition_point(|field| field.path.len() == depth + 1));
        here.iter().all(|field| field.holds(member))
            && (deeper.is_empty() || hold_inside(deeper, depth + 1, member))
    })
}
