//! A queue's settings in JSON, and their schemas.

use super::{ISOLATIONS, StoredSettings, keyed, parse, show};
use dlog_client::queue::QueueDescription;
use dlog_core::queue::settings::{Setting, Values};
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::BTreeSet;
use utoipa::openapi::schema::{AdditionalProperties, SchemaType};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

const IS_DEFAULT: &str = "delay_max_is_default";
/// Generated clients take required fields as arguments, so those of later versions are optional.
const REQUIRED: [&str; 6] =
    ["lock_ms", "deliveries", "max_locked", "retry_delay_ms", "dead_letter", "isolation"];

/// All settings of a queue.
#[derive(Serialize)]
pub struct SettingsJson(Map<String, Value>);

/// The settings that a request changes.
#[derive(Default)]
pub struct NewSettingsJson(pub StoredSettings);

/// The settings that have a key, each with the name of its field.
fn fields() -> impl Iterator<Item = (String, &'static Setting)> {
    keyed().map(|(key, setting)| match setting.values {
        Values::Millis(..) => (format!("{key}_ms"), setting),
        _ => (key.to_owned(), setting),
    })
}

impl SettingsJson {
    pub fn new(queue: &QueueDescription) -> SettingsJson {
        let all = StoredSettings::in_effect(queue);
        let mut json = Map::new();
        for (field, setting) in fields() {
            json.insert(field, to_json(setting, all.get(setting.name).unwrap_or_default()));
        }
        json.insert(IS_DEFAULT.to_owned(), queue.has_default_limit.into());
        SettingsJson(json)
    }
}

fn to_json(setting: &Setting, stored: &str) -> Value {
    match setting.values {
        Values::Millis(..) | Values::Count(..) | Values::Interval => {
            stored.parse::<i64>().ok().into()
        }
        Values::Switch => (stored == "true").into(),
        _ if stored.is_empty() => Value::Null,
        _ => show(setting, stored).into(),
    }
}

/// Reads a field's value as the text that is stored; `None` if the setting stays as it is.
fn next_text<'de, A: MapAccess<'de>>(
    setting: &Setting,
    object: &mut A,
) -> Result<Option<String>, A::Error> {
    Ok(match setting.values {
        Values::Millis(..) | Values::Count(..) | Values::Interval => {
            object.next_value::<Option<u64>>()?.map(|number| number.to_string())
        }
        Values::Switch => object.next_value::<Option<bool>>()?.map(|is_on| is_on.to_string()),
        Values::Topic => Some(object.next_value::<Option<String>>()?.unwrap_or_default()),
        Values::Isolation | Values::Begin => {
            let text = object.next_value::<Option<String>>()?;
            text.map(|text| parse(setting, &text)).transpose().map_err(Error::custom)?
        }
    })
}

impl<'de> Deserialize<'de> for NewSettingsJson {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<NewSettingsJson, D::Error> {
        json.deserialize_map(NewSettingsJson::default())
    }
}

impl<'de> Visitor<'de> for NewSettingsJson {
    type Value = NewSettingsJson;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object with settings")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        let mut seen = BTreeSet::new();
        while let Some(name) = object.next_key::<String>()? {
            let Some((_, setting)) = fields().find(|(field, _)| *field == name) else {
                let known = Vec::from_iter(fields().map(|(field, _)| format!("`{field}`")));
                let text = format!("unknown field `{name}`, expected one of {}", known.join(", "));
                return Err(Error::custom(text));
            };
            if !seen.insert(setting.name) {
                return Err(Error::custom(format!("duplicate field `{name}`")));
            }
            if let Some(text) = next_text(setting, &mut object)? {
                self.0.set(setting.name, text);
            }
        }
        Ok(self)
    }
}

fn property(setting: &Setting) -> ObjectBuilder {
    let property = ObjectBuilder::new().description(Some(setting.help));
    match &setting.values {
        Values::Millis(range, _) | Values::Count(range, _) => property
            .schema_type(Type::Integer)
            .format(Some(integer_format(setting)))
            .minimum(Some(*range.start()))
            .maximum(Some(*range.end())),
        Values::Interval => property.schema_type(Type::Integer),
        Values::Switch => property.schema_type(Type::Boolean),
        Values::Topic => property
            .schema_type(SchemaType::from_iter([Type::String, Type::Null]))
            .description(Some(format!("{}, and so is null", setting.help))),
        Values::Isolation | Values::Begin => property.schema_type(Type::String),
    }
}

/// Generated clients choose their types by it.
fn integer_format(setting: &Setting) -> utoipa::openapi::SchemaFormat {
    use utoipa::openapi::KnownFormat::{Int32, Int64};
    let is_time = matches!(setting.values, Values::Millis(..));
    utoipa::openapi::SchemaFormat::KnownFormat(if is_time { Int64 } else { Int32 })
}

impl PartialSchema for SettingsJson {
    fn schema() -> RefOr<Schema> {
        let is_default = ObjectBuilder::new().schema_type(Type::Boolean).description(Some(
            "Whether nobody has set delay_max_ms; a delayed job of an ordered queue is then dead",
        ));
        let mut object = ObjectBuilder::new();
        for (field, setting) in fields() {
            object = object.property(&field, property(setting));
            if REQUIRED.contains(&field.as_str()) {
                object = object.required(field);
            }
        }
        object.property(IS_DEFAULT, is_default).into()
    }
}

impl ToSchema for SettingsJson {
    fn name() -> Cow<'static, str> {
        "QueueSettings".into()
    }
}

impl PartialSchema for NewSettingsJson {
    fn schema() -> RefOr<Schema> {
        let mut object = ObjectBuilder::new()
            .description(Some("Those that are left out stay as they are"))
            .additional_properties(Some(AdditionalProperties::FreeForm(false)));
        for (field, setting) in fields() {
            let is_isolation = matches!(setting.values, Values::Isolation);
            let words = is_isolation.then_some(ISOLATIONS.map(|(word, _)| word));
            object = object.property(field, property(setting).enum_values(words));
        }
        object.into()
    }
}

impl ToSchema for NewSettingsJson {}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::queue::settings::{DEAD_LETTER, LOCK};

    fn read(json: &str) -> Result<StoredSettings, String> {
        serde_json::from_str(json).map(|NewSettingsJson(it)| it).map_err(|it| it.to_string())
    }

    #[test]
    fn null_removes_the_dead_letter_topic_and_changes_nothing_else() {
        let settings =
            read(r#"{"dead_letter":null,"lock_ms":2000,"ordered":null}"#).expect("valid");
        let wanted = [(DEAD_LETTER, ""), (LOCK, "2000")].map(|(name, it)| (name.into(), it.into()));
        assert_eq!(settings.0, wanted.into());
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (json, says) in [
            (r#"{"lock_ms":1,"lock_ms":4000}"#, "duplicate field `lock_ms`"),
            (r#"{"lock_ms":2.5}"#, "expected u64"),
            (r#"{"lock":1}"#, "expected one of `lock_ms`"),
            (r#"{"isolation":"none"}"#, "committed or uncommitted"),
        ] {
            let error = read(json).expect_err(json);
            assert!(error.contains(says), "{error}");
        }
    }
}
