//! Reads the members of a JSON value as values of SQL. The scanner is that of filters.

use super::columns::Type;
use super::numbers::{self, DIGITS_MAX, Exact};
use super::times::{self, DAY, Written};
use chrono::Timelike;
use dlog_client::Record;
use dlog_core::filter::json_text::{self, Place};
use dlog_format::records::framing::{self, Part};
use dlog_schema::{Frame, Temporal};
use std::borrow::Cow;

/// The digits of the largest integer of 64 bits.
const ID_DIGITS: u8 = 20;

/// The text of a key. Bytes that are no text are `\x` and hexadecimal, so different keys stay
/// different.
pub fn key(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') && !text.starts_with("\\x") => text.into(),
        _ => format!("\\x{}", hex::encode(bytes)).into(),
    }
}

/// What a value seems to be, if it has a schema registry's five bytes and no JSON behind them.
pub fn foreign_format(bytes: &[u8]) -> Option<String> {
    Frame::of(bytes, None).as_ref().and_then(framing::binary_format).map(with_advice)
}

/// The same for a record's value, whose id may be in a header.
pub fn foreign_format_of(record: &Record) -> Option<String> {
    Part::Value.frame(record).as_ref().and_then(framing::binary_format).map(with_advice)
}

fn with_advice(format: String) -> String {
    format + ", whose fields only `dlog sql --decode` sees"
}

/// The text of a value, without a schema registry's five bytes before JSON. Invalid UTF-8 becomes
/// U+FFFD.
pub fn value(bytes: &[u8]) -> Cow<'_, str> {
    let bytes = json_text::unframed(bytes);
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

/// A string's content, or else the JSON. Half a surrogate pair becomes U+FFFD.
pub fn text(json: &str) -> Cow<'_, str> {
    if json.starts_with('"') {
        json_text::unquote(json).unwrap_or_else(|| without_halves(json).into())
    } else {
        json.into()
    }
}

fn without_halves(quoted: &str) -> String {
    let mut rest = bare(quoted);
    let mut units = Vec::new();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        let (escape, after) = escaped
            .split_at_checked(if escaped.starts_with('u') { 5 } else { 1 })
            .unwrap_or((escaped, ""));
        units.extend(plain.encode_utf16());
        match escape.strip_prefix('u') {
            Some(digits) => units.extend(u16::from_str_radix(digits, 16)),
            None => units.extend(
                json_text::unquote(&format!("\"\\{escape}\"")).unwrap_or_default().encode_utf16(),
            ),
        }
        rest = after;
    }
    units.extend(rest.encode_utf16());
    String::from_utf16_lossy(&units)
}

/// A member without its quotes, since numbers are often written as strings.
pub fn bare(json: &str) -> &str {
    json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(json)
}

pub fn bigint(json: &str) -> Option<i64> {
    json.parse().ok().or_else(|| {
        Exact::parse(bare(json)).filter(|exact| exact.scale == 0)?.units.try_into().ok()
    })
}

pub fn double(json: &str) -> Option<f64> {
    let text = bare(json);
    text.parse()
        .ok()
        .filter(|number: &f64| number.is_finite() || text.ends_with("Infinity") || text == "NaN")
}

pub fn time(json: &str) -> Option<Written> {
    Written::parse(&text(json))
}

/// The nanoseconds since midnight.
pub fn time_of_day(json: &str) -> Option<i64> {
    if !json.contains(':') {
        return None;
    }
    Temporal::TimeOfDay.position(&text(json))?.try_into().ok()
}

pub fn bytes(json: &str) -> Option<Vec<u8>> {
    if json.starts_with('"') { dlog_format::base64::decode(&text(json)) } else { None }
}

/// The days since 1970.
pub fn date(json: &str) -> Option<i32> {
    time(json).filter(|date| !date.has_time).map(|date| (times::micros(date.local) / DAY) as i32)
}

/// The narrowest type of a member; `None` for null. A date alone is text, which has the right
/// order.
pub fn type_of(json: &str) -> Option<Type> {
    let is_integer = || !json.contains(['.', 'e', 'E']);
    Some(match json.as_bytes().first()? {
        b'n' => return None,
        b't' | b'f' => Type::Boolean,
        b'"' => match time(json) {
            Some(Written { has_time: true, offset: Some(_), .. }) => Type::Timestamptz,
            Some(Written { has_time: true, .. }) => Type::Timestamp,
            _ => Type::Text,
        },
        _ if json.parse::<i64>().is_ok() => Type::Bigint,
        _ if double(json).is_none() => Type::Text,
        _ if is_integer() || numbers::is_rounded(json) => {
            Exact::parse(json).map_or(Type::Double, |exact| decimal(exact, 0))
        }
        _ => Type::Double,
    })
}

/// A decimal for this number and its like, with at least this scale.
fn decimal(exact: Exact, scale: u8) -> Type {
    match exact.scale.max(scale) {
        0 if exact.digits() <= ID_DIGITS => Type::Decimal(ID_DIGITS, 0),
        scale if exact.in_decimal(DIGITS_MAX, scale).is_some() => Type::Decimal(DIGITS_MAX, scale),
        _ => Type::Double,
    }
}

/// The narrowest type that holds the values of `kind`, and this member.
pub fn widen(kind: Type, json: &str) -> Type {
    let as_decimal = |scale| Exact::parse(json).map_or(Type::Double, |exact| decimal(exact, scale));
    match (kind, type_of(json).unwrap_or(kind)) {
        (kind, own) if kind == own => kind,
        (Type::Decimal(precision, scale), own) if own.is_number() => match as_decimal(scale) {
            Type::Decimal(needed, scale) => Type::Decimal(needed.max(precision), scale),
            other => other,
        },
        (Type::Bigint | Type::Double, own @ Type::Decimal(..)) => own,
        (Type::Double, Type::Bigint) if numbers::is_rounded(json) => as_decimal(0),
        (Type::Bigint | Type::Double, own) if own.is_number() => Type::Double,
        (Type::Date | Type::Timestamp, own @ (Type::Timestamp | Type::Timestamptz)) => own,
        (Type::Timestamptz, Type::Timestamp) => kind,
        _ => Type::Text,
    }
}

/// Whether a member that fits a type loses something in it.
pub fn is_rounded(json: &str, kind: Type) -> bool {
    match kind {
        Type::Double if json.len() <= f64::DIGITS as usize && !json.contains(['e', 'E']) => false,
        Type::Double => double(json).is_some_and(|number| format!("{number:?}") != json),
        Type::Timestamp | Type::Timestamptz => {
            time(json).is_some_and(|time| time.local.nanosecond() % 1_000 != 0)
        }
        Type::Text => json.starts_with('"') && json_text::unquote(json).is_none(),
        Type::Time => time_of_day(json).is_some_and(|nanos| nanos % 1_000 != 0),
        Type::Bigint | Type::Decimal(..) | Type::Boolean | Type::Date | Type::Bytea => false,
    }
}
