//! [`Conditions`]: `--where` for decoded records. A field is compared by its type in the schema,
//! and an old record has the names and defaults of the newest version.

use bytes::Bytes;
use dlog_client::{Condition, Filter, Record};
use dlog_core::filter::{Pointer, Test};
use dlog_format::out;
use dlog_format::schemas::evolution::Resolved;
use dlog_schema::{Codec, FieldType, Forms, Temporal};
use std::cmp::Ordering;
use std::sync::Once;

pub struct Conditions {
    fields: Vec<OnField>,
    /// Those on keys, headers and the value's text.
    others: Filter,
}

struct OnField {
    condition: Condition,
    /// The same as a filter, which knows only JSON.
    plain: Filter,
    pointer: Pointer,
    path: Vec<String>,
    literal: String,
    warning: Once,
}

/// A value with its schema.
pub struct Typed<'a> {
    pub resolved: &'a Resolved,
    pub message: Option<&'a str>,
    /// What the resolved codec reads in the typed forms.
    pub json: Bytes,
}

impl Conditions {
    pub fn new(filter: &Filter) -> Conditions {
        let part = |conditions: Vec<Condition>| {
            Filter::new(conditions).expect("they are fewer than in a valid filter")
        };
        let mut fields = Vec::new();
        let mut others = Vec::new();
        for condition in filter.conditions().iter().cloned() {
            match Pointer::new(condition.name()) {
                Ok(pointer) if holds(condition.test(), Ordering::Equal).is_some() => {
                    fields.push(OnField {
                        plain: part(vec![condition.clone()]),
                        path: pointer.names(),
                        pointer,
                        literal: String::from_utf8_lossy(condition.operand())
                            .trim_matches('"')
                            .to_owned(),
                        warning: Once::new(),
                        condition,
                    })
                }
                _ => others.push(condition),
            }
        }
        Conditions { fields, others: part(others) }
    }

    pub fn has_fields(&self) -> bool {
        !self.fields.is_empty()
    }

    /// Whether the typed forms differ from the plain ones in a field that is compared.
    pub fn needs_types(&self, codec: &Codec, message: Option<&str>) -> bool {
        let differs = |path| {
            codec.type_at(message, path, Forms::TYPED)
                != codec.type_at(message, path, Forms::default())
        };
        self.fields.iter().any(|field| differs(&field.path))
    }

    /// `record` is as it would be printed. A decoded key that is a string matches without its
    /// quotes too.
    pub fn hold(&self, record: &Record, has_decoded_key: bool, typed: Option<&Typed<'_>>) -> bool {
        let unquoted = || {
            let text: String = serde_json::from_slice(record.key.as_deref()?).ok()?;
            Some(Record { key: Some(text.into()), ..record.clone() })
        };
        let on_field = |field: &OnField| {
            typed.and_then(|it| field.holds(it)).unwrap_or_else(|| field.plain.matches(record))
        };
        (self.others.matches(record)
            || (has_decoded_key && unquoted().is_some_and(|it| self.others.matches(&it))))
            && self.fields.iter().all(on_field)
    }
}

impl OnField {
    /// `None` leaves it to the JSON that is printed, which also has the fields under their old
    /// names.
    fn holds(&self, Typed { resolved, message, json }: &Typed<'_>) -> Option<bool> {
        let mut codecs = [&resolved.codec].into_iter().chain(&resolved.newest);
        let kind = codecs.find_map(|codec| codec.type_at(*message, &self.path, Forms::TYPED))?;
        let text =
            || self.pointer.find(str::from_utf8(json).ok()?)?.strip_prefix('"')?.strip_suffix('"');
        let is_number = || self.literal.parse::<f64>().is_ok();
        let order = match kind {
            _ if self.literal == "null" => None,
            // Debezium's dates are printed as numbers, and Connect's decimals as base64.
            FieldType::Temporal(_) if is_number() && self.is_integer(&resolved.codec, *message) => {
                return None;
            }
            FieldType::Decimal { .. } | FieldType::Number if !is_number() => return None,
            FieldType::Temporal(temporal) => {
                text().and_then(|text| self.order_in_time(temporal, text))
            }
            FieldType::Uuid => {
                text().map(|text| text.to_lowercase().cmp(&self.literal.to_lowercase()))
            }
            FieldType::Bytes => {
                self.warn("compares bytes in base64");
                None
            }
            _ => None,
        };
        match order {
            Some(order) => holds(self.condition.test(), order),
            None => {
                Some(self.plain.matches(&Record { value: Some(json.clone()), ..Record::default() }))
            }
        }
    }

    fn is_integer(&self, codec: &Codec, message: Option<&str>) -> bool {
        codec.type_at(message, &self.path, Forms::default()) == Some(FieldType::Integer)
    }

    fn order_in_time(&self, temporal: Temporal, text: &str) -> Option<Ordering> {
        let Some(wanted) = temporal.position(&self.literal) else {
            self.warn(&format!("compares as text, since it has no value like {text:?}"));
            return None;
        };
        Some(temporal.position(text)?.cmp(&wanted))
    }

    fn warn(&self, what: &str) {
        self.warning.call_once(|| out::note(format!("warning: {} {what}", self.condition)));
    }
}

/// `None` unless it is a test of a field.
fn holds(test: Test, order: Ordering) -> Option<bool> {
    Some(match test {
        Test::FieldEqual => order.is_eq(),
        Test::FieldNotEqual => order.is_ne(),
        Test::FieldLess => order.is_lt(),
        Test::FieldLessOrEqual => order.is_le(),
        Test::FieldGreater => order.is_gt(),
        Test::FieldGreaterOrEqual => order.is_ge(),
        _ => return None,
    })
}
