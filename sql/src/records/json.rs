//! Reads the members of a JSON value as values of SQL. The scanner is that of filters.

use super::columns::Type;
use chrono::{DateTime, FixedOffset};
use dlog_core::filter::json_text::{self, Place};
use std::borrow::Cow;

/// The text of a key or a value. Invalid UTF-8 becomes U+FFFD.
pub fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    // The strict check is several times faster.
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// Gives `visit` the quoted name and the JSON of each member. Returns whether `value` is one valid
/// object; `visit` may have been called even if not.
pub fn members<'a>(value: &'a str, mut visit: impl FnMut(&'a str, &'a str)) -> bool {
    let json = json_text::of_value(value);
    let visit = |place, member| {
        if let Place::Name(name) = place {
            visit(name, member);
        }
    };
    json.trim_ascii_start().starts_with('{') && json_text::members(json, visit).is_some()
}

/// A string's content, or else the JSON. A string with half a surrogate pair keeps its escapes.
pub fn text(json: &str) -> Cow<'_, str> {
    match json.starts_with('"') {
        true => json_text::unquote(json).unwrap_or_else(|| json[1..json.len() - 1].into()),
        false => json.into(),
    }
}

pub fn double(json: &str) -> Option<f64> {
    json.parse().ok().filter(|number: &f64| !number.is_infinite() || json.ends_with("Infinity"))
}

pub fn time(json: &str) -> Option<DateTime<FixedOffset>> {
    DateTime::parse_from_rfc3339(&text(json)).ok()
}

/// The narrowest type of a member; `None` for null.
pub fn type_of(json: &str) -> Option<Type> {
    Some(match json.as_bytes().first()? {
        b'n' => return None,
        b't' | b'f' => Type::Boolean,
        b'"' if time(json).is_some() => Type::Timestamptz,
        b'"' => Type::Text,
        _ if json.parse::<i64>().is_ok() => Type::Bigint,
        _ if double(json).is_some() => Type::Double,
        _ => Type::Text,
    })
}

/// Whether a member that fits a type loses something in it.
pub fn is_rounded(json: &str, kind: Type) -> bool {
    match kind {
        Type::Double if json.len() <= f64::DIGITS as usize && !json.contains(['e', 'E']) => false,
        Type::Double => double(json).is_some_and(|number| format!("{number:?}") != json),
        Type::Timestamptz => time(json).is_some_and(|time| time.timestamp_subsec_nanos() % 1_000 != 0),
        Type::Text => json.starts_with('"') && json_text::unquote(json).is_none(),
        Type::Bigint | Type::Boolean => false,
    }
}
