//! Which settings a copy should have: the source's, unless an operator has chosen others.

use super::facts::{Config, Topic};
use crate::kafka::{Origin, Setting as SourceSetting, kafka_value};
use dlog_core::table::PARTITIONER;
use dlog_core::{copy, inherited};
use dlog_replication::TopicSettings;
use dlog_replication::settings::{
    COMPRESSION, CleanupPolicy, DISCARD, PROTECTED, REMOTE_STORAGE, Setting,
};
use std::collections::{BTreeMap, BTreeSet};

const POLICY: &str = "cleanup.policy";
/// The settings that decide when old records go.
pub const RETENTION: [&str; 3] = [POLICY, "retention.ms", "retention.bytes"];
/// The settings that need an object store, which a standby may lack.
pub const TIERING: [&str; 3] = [REMOTE_STORAGE, "local.retention.bytes", "local.retention.ms"];
/// The other settings that decide which records are kept, and which producers may write. A source
/// reports the last two only if it is dlog 0.5 or later.
const OTHERS: [&str; 11] = [
    COMPRESSION,
    "max.message.bytes",
    "message.timestamp.type",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "segment.bytes",
    "segment.ms",
    DISCARD,
    PARTITIONER,
];
/// Its default is 1 only in dlog, which syncs every record.
const FLUSH: &str = "flush.messages";

/// The names to ask the source for.
pub fn keys() -> Vec<&'static str> {
    [&RETENTION[..], &TIERING, &OTHERS, &[FLUSH, PROTECTED, inherited::VALUES]].concat()
}

pub fn is_of_dlog(settings: &[SourceSetting]) -> bool {
    settings.iter().any(|it| it.name == FLUSH && it.value == "1" && it.origin == Origin::Default)
}

/// dlog's name for a setting, and the value as dlog lists it.
///
/// # Errors
/// Why dlog refuses it.
pub fn normal(key: &str, value: &str) -> Result<(String, String), String> {
    let setting = Setting::named(key).map_err(|error| error.to_string())?;
    let mut settings = TopicSettings::default();
    if !["", "default"].contains(&value) {
        settings.set(key, value).map_err(|error| error.to_string())?;
    }
    Ok((setting.name.to_owned(), settings.value(setting)))
}

/// The source's settings that are copied, in dlog's names. An empty value stands for dlog's
/// default.
pub fn of_source(settings: &[SourceSetting]) -> Config {
    let copied = settings.iter().filter_map(|SourceSetting { name, value, origin }| {
        let value = match name.as_str() {
            FLUSH | PROTECTED | inherited::VALUES => return None,
            name if TIERING.contains(&name) && !is_of_dlog(settings) => return None,
            // dlog has defaults of its own for its files.
            "segment.bytes" | "segment.ms" if *origin == Origin::Default => String::new(),
            "segment.bytes" | "segment.ms"
                if *origin == Origin::Broker && !is_of_dlog(settings) =>
            {
                String::new()
            }
            COMPRESSION if value == "producer" => String::new(),
            POLICY if value.is_empty() => "none".to_owned(),
            name => kafka_value(name, value),
        };
        Some((Setting::named(name).ok()?.name.to_owned(), value))
    });
    copied.collect()
}

/// What a copy notes of its source without applying it: its protection, and which of the `wanted`
/// values are not the topic's own. `is_chosen` holds for the settings that don't follow the source.
fn notes(settings: &[SourceSetting], wanted: &Config, is_chosen: impl Fn(&str) -> bool) -> Config {
    let value_of =
        |name| settings.iter().find(|it| it.name == name).map_or("", |it| it.value.as_str());
    let of_brokers =
        Vec::from_iter(settings.iter().filter(|it| it.origin != Origin::Topic).filter_map(|it| {
            let name = Setting::named(&it.name).ok()?.name;
            normal(name, wanted.get(name).filter(|value| !value.is_empty() && !is_chosen(name))?)
                .ok()
        }));
    let mut values =
        BTreeMap::from_iter(of_brokers.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let keys = inherited::keys_text(&values.keys().copied().collect());
    values.extend(inherited::values(value_of(inherited::VALUES)));
    let values = inherited::values_text(&values);
    let protected = value_of(PROTECTED).to_owned();
    let all = [(inherited::KEYS, keys), (inherited::VALUES, values), (copy::PROTECTED, protected)];
    all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The meaning of settings. Values that dlog refuses are left out.
pub fn parsed(config: &Config) -> TopicSettings {
    let mut settings = TopicSettings::default();
    config.iter().for_each(|(key, value)| _ = settings.set(key, value));
    settings
}

impl Topic {
    /// The source's settings; the defaults if they aren't known.
    pub fn source_settings(&self) -> TopicSettings {
        let known = self.source.as_ref().and_then(|source| source.settings.as_ref().ok());
        known.map_or_else(TopicSettings::default, |settings| parsed(&of_source(settings)))
    }

    /// The names in `mirror.own`; `None` if the topic doesn't record what an operator has chosen.
    pub fn own_settings(&self) -> Option<BTreeSet<&str>> {
        if !self.is_active() {
            return None;
        }
        self.copy.as_ref()?.config.get(copy::OWN).map(|names| copy::own_names(names))
    }

    /// Whether `--config` or an operator decides when the copy's records go, and not the source.
    pub fn has_own_retention(&self, flags: &Config) -> bool {
        let own = self.own_settings().unwrap_or_default();
        RETENTION.iter().any(|key| own.contains(key) || flags.contains_key(*key))
    }

    /// Whether records that the source drops at its log start are gone for good. Kafka moves the
    /// log start of a topic that only compacts over replaced records alone.
    pub fn loses_at_log_start(&self) -> bool {
        let is_dlog = self
            .source
            .iter()
            .flat_map(|source| &source.settings)
            .any(|settings| is_of_dlog(settings));
        let policy = self.source_settings().cleanup_policy();
        is_dlog || policy.deletes() || !policy.compacts()
    }
}

/// What must change in a copy's settings.
#[derive(Debug, Default)]
pub struct Changes {
    pub config: Config,
    /// Changes of the source's [`TIERING`], which may fail by themselves.
    pub tiering: Config,
    /// The names that `--config` decides.
    pub own: BTreeSet<String>,
    /// The settings that are left out, because they contradict others.
    pub left_out: Vec<String>,
}

/// Compares a copy with its source's `settings` and with `--config`.
///
/// # Errors
/// The name of a setting that dlog refuses, and why.
pub fn changes(
    topic: &Topic,
    settings: &[SourceSetting],
    flags: &Config,
) -> Result<Changes, (String, String)> {
    let present = topic.copy.as_ref().map(|copy| copy.config.clone()).unwrap_or_default();
    let chosen = topic.own_settings().unwrap_or_default();
    let mut wanted = of_source(settings);
    wanted.retain(|key, _| !chosen.contains(key.as_str()));
    let mut changes = Changes::default();
    for (key, value) in flags
        .iter()
        .filter(|(key, _)| !topic.attempts.has_had_config || !chosen.contains(key.as_str()))
    {
        wanted.insert(key.clone(), value.clone());
        changes.own.insert(key.clone());
    }
    let result = parsed(&present.clone().into_iter().chain(wanted.clone()).collect());
    for key in contradictions(&result) {
        // `--config` asks for tiering in all topics, so it is taken to mean those that can have it.
        if (key == REMOTE_STORAGE || !flags.contains_key(key)) && wanted.remove(key).is_some() {
            changes.own.remove(key);
            changes.left_out.push(key.to_owned());
        }
    }
    // A cluster lists this for its mirrors once it takes such notes.
    if present.contains_key(copy::PROTECTED) {
        wanted.extend(notes(settings, &wanted, |key| changes.own.contains(key)));
    }
    for (key, value) in wanted {
        let (_, normal_value) = normal(&key, &value).map_err(|why| (key.clone(), why))?;
        let is_new = topic.copy.is_none()
            && !TIERING.contains(&key.as_str())
            && ![DISCARD, PARTITIONER].contains(&&*key);
        let present = present.get(&key).map_or("", String::as_str);
        if is_new || normal(&key, present).is_ok_and(|(_, present)| present != normal_value) {
            let is_apart = TIERING.contains(&key.as_str()) && !changes.own.contains(&key);
            if is_apart { &mut changes.tiering } else { &mut changes.config }.insert(key, value);
        }
    }
    Ok(changes)
}

/// The settings that a topic can't have together with its policy and limits.
fn contradictions(settings: &TopicSettings) -> impl Iterator<Item = &'static str> {
    let policy: CleanupPolicy = settings.cleanup_policy();
    let can_be_full = !policy.compacts() && settings.size_limit().is_some();
    let all = [
        (PARTITIONER, settings.partitioner().is_some() && (policy.deletes() || !policy.compacts())),
        (DISCARD, settings.discards_new() && !can_be_full),
        (
            REMOTE_STORAGE,
            settings.remote_storage()
                && (policy.compacts() || (settings.discards_new() && can_be_full)),
        ),
    ];
    all.into_iter().filter_map(|(key, contradicts)| contradicts.then_some(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redpandas_spellings_are_taken() {
        for (name, value, expected) in [
            (COMPRESSION, "none", "uncompressed"),
            ("delete.retention.ms", "-1", "9223372036854775807"),
            ("segment.ms", "-1", "unlimited"),
            ("retention.bytes", "18446744073709551615", "unlimited"),
        ] {
            let config = of_source(&[SourceSetting {
                name: name.into(),
                value: value.into(),
                origin: Origin::Topic,
            }]);
            assert_eq!(normal(name, &config[name]), Ok((name.to_owned(), expected.to_owned())));
        }
    }
}
