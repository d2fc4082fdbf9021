//! Configs and modes. A subject's own setting counts before the global one.

use crate::batch::Edit;
use crate::error::{Code, Result, unsupported};
use crate::subject;
use dlog_format::schemas::topic::{Key, RegistryState};
use dlog_schema::JsonPolicy;
use serde_json::{Map, Value, json};
use std::fmt;
use std::str::FromStr;

pub type Config = Map<String, Value>;

/// The level's name in a stored config. A request calls it `compatibility`.
const LEVEL: &str = "compatibilityLevel";
const POLICY: &str = "compatibilityPolicy";
const VALIDATES: &str = "validateNewSchemas";
/// The members of a config that dlog can't apply, and their features.
const UNSUPPORTED: [(&str, &str); 8] = [
    ("alias", "aliases"),
    ("aliasForDeks", "aliases"),
    ("compatibilityGroup", "compatibility groups"),
    ("defaultMetadata", "metadata"),
    ("overrideMetadata", "metadata"),
    ("defaultRuleSet", "rules"),
    ("overrideRuleSet", "rules"),
    ("validateFields", "validateFields"),
];

/// Which versions a new one is compared with, and in which directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    pub(crate) backward: bool,
    pub(crate) forward: bool,
    /// Whether all versions count, or only the newest.
    pub(crate) is_transitive: bool,
}

impl FromStr for Level {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Level, String> {
        let name = text.to_ascii_uppercase();
        let plain = name.strip_suffix("_TRANSITIVE");
        let (backward, forward) = match plain.unwrap_or(&name) {
            "NONE" if plain.is_none() => (false, false),
            "BACKWARD" => (true, false),
            "FORWARD" => (false, true),
            "FULL" => (true, true),
            _ => return Err(
                "a level is NONE, BACKWARD, FORWARD or FULL; the last three may end in _TRANSITIVE"
                    .into(),
            ),
        };
        Ok(Level { backward, forward, is_transitive: plain.is_some() })
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match (self.backward, self.forward) {
            (false, false) => "NONE",
            (true, false) => "BACKWARD",
            (false, true) => "FORWARD",
            (true, true) => "FULL",
        };
        write!(f, "{name}{}", if self.is_transitive { "_TRANSITIVE" } else { "" })
    }
}

/// What the configs say of a subject's new versions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    pub level: Level,
    pub policy: JsonPolicy,
    pub validates: bool,
}

impl Rules {
    pub fn of(state: &RegistryState, subject: &str) -> Rules {
        let config = inherited(state, Some(subject));
        let level = config.get(LEVEL).and_then(Value::as_str).and_then(|text| text.parse().ok());
        Rules {
            level: level.unwrap_or(Level { backward: true, forward: false, is_transitive: false }),
            policy: if config.get(POLICY) == Some(&json!("LENIENT")) {
                JsonPolicy::Lenient
            } else {
                JsonPolicy::Strict
            },
            validates: config.get(VALIDATES) != Some(&json!(false)),
        }
    }
}

/// Whether a member says nothing. Clients send absent ones as null, as false, or empty.
pub fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_blank),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

pub fn own_config(state: &RegistryState, subject: Option<&str>) -> Option<Config> {
    let mut config = state.setting(&Key::Config(subject.map(str::to_owned)))?.clone();
    // Confluent's registry also stores where and when it wrote the record.
    config.retain(|name, value| {
        !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str())
    });
    Some(config)
}

fn inherited(state: &RegistryState, subject: Option<&str>) -> Config {
    let context = subject.map(|subject| subject::qualified(subject::split(subject).0, ""));
    [None, context.as_deref(), subject]
        .into_iter()
        .filter_map(|it| own_config(state, it))
        .flatten()
        .collect()
}

/// With what it inherits, and with the default level.
pub fn config(state: &RegistryState, subject: Option<&str>) -> Config {
    let mut config = inherited(state, subject);
    config.entry(LEVEL).or_insert(json!("BACKWARD"));
    config
}

/// The first feature in a config that dlog lacks.
pub fn unsupported_in(config: &Config) -> Option<&'static str> {
    UNSUPPORTED
        .iter()
        .find(|(name, _)| config.get(*name).is_some_and(|it| !is_blank(it)))
        .map(|(_, feature)| *feature)
}

/// The subject that an adopted alias stands for, or else the same.
pub fn target(state: &RegistryState, subject: &str) -> String {
    let alias = state
        .setting(&Key::Config(Some(subject.to_owned())))
        .and_then(|it| it.get("alias")?.as_str());
    let alias = alias.filter(|alias| !alias.is_empty());
    alias.map_or_else(
        || subject.to_owned(),
        |alias| subject::qualified(subject::split(subject).0, alias),
    )
}

/// The members of a request that are stored, as it names them.
pub fn checked_config(request: &Config) -> Result<Config> {
    unsupported_in(request).map_or(Ok(()), unsupported)?;
    let mut checked = Config::new();
    for (name, value) in request.iter().filter(|(_, value)| !value.is_null()) {
        let text = value.as_str().unwrap_or_default().to_ascii_uppercase();
        let (name, value) = match name.as_str() {
            // Go's client sends the old level back under this name, beside the new one.
            LEVEL if request.get("compatibility").is_some_and(|level| !level.is_null()) => continue,
            "compatibility" | LEVEL => match text.parse::<Level>() {
                Ok(_) => ("compatibility", json!(text)),
                Err(why) => return Code::InvalidLevel.refuse(why),
            },
            POLICY if ["STRICT", "LENIENT"].contains(&text.as_str()) => (POLICY, json!(text)),
            POLICY => return Code::InvalidLevel.refuse(format!("{POLICY} is STRICT or LENIENT")),
            VALIDATES | "normalize" if value.is_boolean() => (name.as_str(), value.clone()),
            VALIDATES | "normalize" => {
                return Code::BadRequest.refuse(format!("{name} is true or false"));
            }
            _ => continue,
        };
        checked.insert(name.to_owned(), value);
    }
    if checked.is_empty() {
        return Code::InvalidLevel
            .refuse(r#"the request sets nothing; write it like {"compatibility":"FULL"}"#);
    }
    Ok(checked)
}

fn with_subject(subject: Option<&str>, members: Config) -> Value {
    subject
        .map(|subject| ("subject".to_owned(), json!(subject)))
        .into_iter()
        .chain(members)
        .collect()
}

/// Members that the request lacks stay as they are.
pub fn set_config(
    state: &RegistryState,
    subject: Option<&str>,
    checked: &Config,
) -> Result<Vec<Edit>> {
    check_changeable(state, subject)?;
    let old = own_config(state, subject);
    let mut config = old.clone().unwrap_or_default();
    for (name, value) in checked {
        config.insert(if name == "compatibility" { LEVEL } else { name }.to_owned(), value.clone());
    }
    let is_new = old.as_ref() != Some(&config);
    let key = Key::Config(subject.map(str::to_owned));
    Ok(Vec::from_iter(is_new.then(|| Edit::Setting(key, with_subject(subject, config)))))
}

/// Also returns the config that was in force.
pub fn delete_config(state: &RegistryState, subject: Option<&str>) -> Result<(Vec<Edit>, Config)> {
    check_changeable(state, subject)?;
    Ok((removal(state, Key::Config(subject.map(str::to_owned)), "config")?, config(state, subject)))
}

fn removal(state: &RegistryState, key: Key, what: &str) -> Result<Vec<Edit>> {
    match (state.setting(&key), &key) {
        (Some(_), _) => Ok(vec![Edit::Tombstone(key)]),
        (None, Key::Config(Some(subject)) | Key::Mode(Some(subject))) => {
            Code::NoSuchSubject.refuse(format!("subject {subject} has no {what} of its own"))
        }
        (None, _) => Ok(Vec::new()),
    }
}

pub const READ_WRITE: &str = "READWRITE";
pub const IMPORT: &str = "IMPORT";
/// Confluent's registry has this global mode, which counts before those of subjects.
const OVERRIDE: &str = "READONLY_OVERRIDE";

pub fn own_mode<'a>(state: &'a RegistryState, subject: Option<&str>) -> Option<&'a str> {
    state.setting(&Key::Mode(subject.map(str::to_owned)))?.get("mode")?.as_str()
}

pub fn mode<'a>(state: &'a RegistryState, subject: Option<&str>) -> &'a str {
    let global = own_mode(state, None);
    global
        .filter(|mode| *mode == OVERRIDE)
        .or_else(|| own_mode(state, subject))
        .or(global)
        .unwrap_or(READ_WRITE)
}

/// Refuses a change of a subject, or of the global config, that is read-only.
pub fn check_changeable(state: &RegistryState, subject: Option<&str>) -> Result<()> {
    subject.map_or(Ok(()), subject::check_writable)?;
    let mode = mode(state, subject);
    if [READ_WRITE, IMPORT].contains(&mode) {
        return Ok(());
    }
    let owner = if mode != OVERRIDE && own_mode(state, subject).is_some() { subject } else { None };
    let what =
        owner.map_or_else(|| "the registry".to_owned(), |subject| format!("subject {subject}"));
    let command =
        dlog_core::text::command("dlog schema config", owner.as_slice(), "--mode READWRITE");
    Code::NotPermitted
        .refuse(format!("{what} is in the mode {mode}\nnext: `{command}` allows changes"))
}

pub fn checked_mode(request: &Config) -> Result<String> {
    let mode = request.get("mode").and_then(Value::as_str).unwrap_or_default().to_ascii_uppercase();
    let is_known = [READ_WRITE, "READONLY", IMPORT].contains(&mode.as_str());
    is_known
        .then_some(mode)
        .ok_or_else(|| Code::InvalidMode.refusal("a mode is READWRITE, READONLY or IMPORT"))
}

pub fn set_mode(
    state: &RegistryState,
    subject: Option<&str>,
    new: &str,
    is_forced: bool,
) -> Result<Vec<Edit>> {
    subject.map_or(Ok(()), subject::check_writable)?;
    if own_mode(state, subject) == Some(new) {
        return Ok(Vec::new());
    }
    let mut live = state
        .versions()
        .filter(|it| !it.is_deleted() && (subject.is_none() || it.subject.as_deref() == subject));
    if let Some(version) = live.next()
        && new == IMPORT
        && !is_forced
        && mode(state, subject) != IMPORT
    {
        let name = subject::name_of(version);
        return Code::NotPermitted.refuse(format!(
            "an import could collide with existing schemas, such as {name}\n\
             next: give force=true or --force"
        ));
    }
    let value = with_subject(subject, Config::from_iter([("mode".to_owned(), json!(new))]));
    Ok(vec![Edit::Setting(Key::Mode(subject.map(str::to_owned)), value)])
}

/// Also returns the mode that was in force.
pub fn delete_mode(state: &RegistryState, subject: Option<&str>) -> Result<(Vec<Edit>, String)> {
    subject.map_or(Ok(()), subject::check_writable)?;
    Ok((
        removal(state, Key::Mode(subject.map(str::to_owned)), "mode")?,
        mode(state, subject).to_owned(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is stored of a request, or the status of its refusal.
    fn checked(request: Value) -> std::result::Result<Value, u16> {
        let request = request.as_object().expect("an object");
        checked_config(request).map(Value::from).map_err(|refusal| refusal.status())
    }

    #[test]
    fn a_level_is_stored_in_capitals_under_one_name() {
        let full = Ok(json!({"compatibility": "FULL"}));
        assert_eq!(checked(json!({"compatibility": "full", "unknown": 1})), full);
        assert_eq!(checked(json!({"compatibilityLevel": "FULL", "compatibility": null})), full);
        assert_eq!(checked(json!({"compatibility": "FULL", "compatibilityLevel": "NONE"})), full);
    }

    #[test]
    fn a_request_with_a_wrong_value_or_without_any_is_refused() {
        assert_eq!(checked(json!({"compatibility": "SIDEWAYS"})), Err(422));
        assert_eq!(checked(json!({"compatibility": null})), Err(422));
        assert!(checked(json!({"compatibility": "FULL", "normalize": "yes"})).is_err());
    }

    #[test]
    fn a_feature_that_dlog_lacks_is_refused_only_if_it_is_used() {
        for (name, _) in UNSUPPORTED {
            assert!(
                checked(json!({"compatibility": "FULL", name: {"rules": []}})).is_ok(),
                "{name}"
            );
            assert!(checked(json!({"compatibility": "FULL", name: "used"})).is_err(), "{name}");
        }
    }
}
