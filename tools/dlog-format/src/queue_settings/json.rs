//! A queue's settings in JSON, and their schemas.

use super::{ISOLATIONS, StoredSettings, keyed, parse, show};
use dlog_client::queue::QueueDescription;
use dlog_core::queue::settings::{Setting, Values};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;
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

/// The text that is stored; `None` if the setting stays as it is.
fn from_json(setting: &Setting, json: Value) -> Result<Option<String>, serde_json::Error> {
    Ok(match setting.values {
        Values::Millis(..) | Values::Count(..) | Values::Interval => {
            Option::<u64>::deserialize(json)?.map(|number| number.to_string())
        }
        Values::Switch => Option::<bool>::deserialize(json)?.map(|is_on| is_on.to_string()),
        Values::Topic => Some(Option::<String>::deserialize(json)?.unwrap_or_default()),
        Values::Isolation | Values::Begin => {
            let text = Option::<String>::deserialize(json)?;
            text.map(|text| parse(setting, &text)).transpose().map_err(Error::custom)?
        }
    })
}

impl<'de> Deserialize<'de> for NewSettingsJson {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<NewSettingsJson, D::Error> {
        let mut settings = StoredSettings::default();
        for (name, value) in Map::deserialize(json)? {
            let Some((_, setting)) = fields().find(|(field, _)| *field == name) else {
                let known = Vec::from_iter(fields().map(|(field, _)| format!("`{field}`")));
                let known = known.join(", ");
                return Err(Error::custom(format!(
                    "unknown field `{name}`, expected one of {known}"
                )));
            };
            let text = from_json(setting, value);
            if let Some(text) = text.map_err(|why| Error::custom(format!("{name}: {why}")))? {
                settings.set(setting.name, text);
            }
        }
        Ok(NewSettingsJson(settings))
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
        Values::Topic => property.schema_type(SchemaType::from_iter([Type::String, Type::Null])),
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
