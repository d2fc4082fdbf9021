//! The functions and operators of JSON, which is text or the bytes of a value here.

use super::casts::plain;
use super::{Dialect, Typed, udf};
use crate::engine::text;
use crate::error::{Kind, Result};
use crate::records::json;
use datafusion::arrow::array::{AsArray, StringBuilder};
use datafusion::arrow::datatypes::DataType::{self, *};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::BinaryOperator as Op;
use dlog_core::filter::Pointer;
use dlog_core::filter::json_text::{self, Place};
use std::borrow::Cow;
use std::sync::Arc;

/// The name of a call that passes text on, and warns if that has numbers.
const UNCAST: &str = "uncast";

/// Removes the warning from a text that is cast, or only compared for equality.
pub(super) fn without_warning(expr: Expr) -> Expr {
    match expr {
        Expr::ScalarFunction(mut call) if call.name() == UNCAST => call.args.remove(0),
        other => other,
    }
}

fn bytes(Typed(expr, kind): Typed) -> Expr {
    plain(Typed(without_warning(expr), kind), &Binary)
}

fn document(value: &ScalarValue) -> Cow<'_, str> {
    match value {
        ScalarValue::Binary(Some(bytes)) => json::value(bytes),
        _ => Cow::default(),
    }
}

/// The items of an array; `None` for any other JSON.
fn items(json: &str) -> Option<Vec<&str>> {
    if !json.trim_start().starts_with('[') {
        return None;
    }
    let mut items = Vec::new();
    json_text::members(json, |_, item| items.push(item))?;
    Some(items)
}

/// The member with this name, or the item at this index, which counts from the end if it is
/// negative.
fn member<'a>(json: &'a str, key: &str) -> Option<&'a str> {
    if let Some((items, index)) =
        key.parse::<isize>().ok().and_then(|index| Some((items(json)?, index)))
    {
        return items
            .get(if index < 0 { items.len().checked_add_signed(index)? } else { index as usize })
            .copied();
    }
    let mut found = None;
    json_text::members(json, |place, member| {
        if matches!(place, Place::Name(name) if json::text(name) == key) {
            found = Some(member);
        }
    })?;
    found
}

fn as_text(json: &str) -> Option<String> {
    (json != "null").then(|| json::text(json).into_owned())
}

/// `->`, `->>`, `#>` or `#>>`.
pub(super) fn step(from: Typed, key: Typed, op: &Op, gives_text: bool) -> Expr {
    let is_path = matches!(op, Op::HashArrow | Op::HashLongArrow);
    udf::rows(&op.to_string(), vec![bytes(from), plain(key, &Utf8)], &Utf8, move |values| {
        let key = udf::text(&values[1]);
        let path = if is_path { text::items(key) } else { Some(vec![Some(key.to_owned())]) };
        let path =
            path.ok_or_else(|| Kind::Misfit.error(format!("{key:?} is no path like '{{a,0,b}}'")))?;
        let document = document(&values[0]);
        let found = path
            .iter()
            .try_fold(json_text::of_value(&document), |json, key| member(json, key.as_deref()?));
        Ok(if gives_text { found.and_then(as_text) } else { found.map(str::to_owned) })
    })
}

impl Dialect {
    pub(super) fn json(&self, name: &str, args: &[Typed]) -> Result<Option<Expr>> {
        let on_document =
            |json: &Typed, returns: &DataType, run: fn(&str) -> Result<ScalarValue>| {
                udf::rows(name, vec![bytes(json.clone())], returns, move |values| {
                    run(document(&values[0]).trim()).map(Some)
                })
            };
        let texts = DataType::new_list(Utf8, true);
        Ok(Some(match (name.replace("jsonb_", "json_").as_str(), args) {
            ("json_get", [json, pointer]) if !json.1.is_primitive() => {
                self.warn_of_order(self.get(json, pointer))
            }
            ("json_extract_path_text", [json, keys @ .., last]) => {
                let inner = keys.iter().fold(json.clone(), |json, key| {
                    Typed(step(json, key.clone(), &Op::Arrow, false), Utf8)
                });
                step(inner, last.clone(), &Op::LongArrow, true)
            }
            ("json_array_length", [json]) => {
                on_document(json, &Int64, |json| Ok((array(json)?.len() as i64).into()))
            }
            ("dlog_json_items", [json]) => {
                on_document(json, &texts, |json| list(json, |item| Some(item.to_owned())))
            }
            ("dlog_json_texts", [json]) => on_document(json, &texts, |json| list(json, as_text)),
            ("json_typeof", [json]) => on_document(json, &Utf8, |json| Ok(kind_of(json).into())),
            ("header", [headers, key]) => udf::rows(
                name,
                vec![headers.0.clone(), plain(key.clone(), &Utf8)],
                &Utf8,
                |values| {
                    let is_it = |header: &&str| {
                        member(header, "key")
                            .is_some_and(|key| json::text(key) == udf::text(&values[1]))
                    };
                    let last =
                        items(udf::text(&values[0])).unwrap_or_default().into_iter().rfind(is_it);
                    Ok(last.and_then(|header| as_text(member(header, "value")?)))
                },
            ),
            _ => return Ok(None),
        }))
    }

    /// The text at a JSON pointer, or NULL if there is none.
    fn get(&self, json: &Typed, pointer: &Typed) -> Expr {
        let warnings = self.warnings.clone();
        udf::arrays(
            "json_get",
            vec![bytes(json.clone()), plain(pointer.clone(), &Utf8)],
            &Utf8,
            move |args| {
                let mut found = StringBuilder::new();
                let mut last = None::<(&str, Pointer)>;
                for (bytes, text) in
                    args[0].as_binary::<i32>().iter().zip(args[1].as_string::<i32>())
                {
                    let (Some(bytes), Some(text)) = (bytes, text) else {
                        found.append_null();
                        continue;
                    };
                    if let Some(format) = json::foreign_format(bytes) {
                        warnings.once("json_get's format".into(), || {
                            format!("json_get has met what seems to be {format}")
                        });
                    }
                    let (_, pointer) = match &mut last {
                        Some(parsed) if parsed.0 == text => parsed,
                        other => other.insert((
                            text,
                            Pointer::new(text).map_err(|why| Kind::Syntax.error(why))?,
                        )),
                    };
                    found.append_option(
                        pointer.find(json_text::of_value(&json::value(bytes))).and_then(as_text),
                    );
                }
                Ok(Arc::new(found.finish()))
            },
        )
    }

    pub(super) fn warn_of_order(&self, text: Expr) -> Expr {
        if !self.is_ordering {
            return text;
        }
        let warnings = self.warnings.clone();
        udf::arrays(UNCAST, vec![text], &Utf8, move |args| {
            let is_number = |text: &&str| json::type_of(text).is_some_and(|kind| kind.is_number());
            if let Some(number) = args[0].as_string::<i32>().iter().flatten().find(is_number) {
                warnings.once(UNCAST.into(), || {
                    let advice = "to compare or sort it as a number, cast it with ::numeric";
                    format!("json_get and -> give text, also for {number}; {advice}")
                });
            }
            Ok(Arc::clone(&args[0]))
        })
    }
}

fn array(json: &str) -> Result<Vec<&str>> {
    items(json).ok_or_else(|| Kind::Misfit.error(format!("{json:.60} is no JSON array")))
}

fn list(json: &str, item: fn(&str) -> Option<String>) -> Result<ScalarValue> {
    let items = Vec::from_iter(array(json)?.into_iter().map(|json| ScalarValue::Utf8(item(json))));
    Ok(ScalarValue::List(ScalarValue::new_list_nullable(&items, &Utf8)))
}

/// A column has a string's content, so any other text is a string.
fn kind_of(json: &str) -> &'static str {
    match json {
        "null" => "null",
        "true" | "false" => "boolean",
        _ if json_text::members(json, |_, _| ()).is_some() => {
            if json.starts_with('{') {
                "object"
            } else {
                "array"
            }
        }
        _ if json::type_of(json).is_some_and(|kind| kind.is_number()) => "number",
        _ => "string",
    }
}
