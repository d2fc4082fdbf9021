//! The settings of a topic: what they mean for dlog, and how they change.
//!
//! `table` lists all settings, `values` parses them, and `stored` is their protobuf form. Every
//! topic setting of Kafka is accepted and reads back as it was given, since tools send them
//! unasked. [`TopicSettings::notes`] tells which have no effect, or another value in effect.

mod batches;
pub mod expirations;
mod inherited;
mod mirrors;
mod policy;
pub mod replication;
mod stored;
mod table;
mod values;

pub use batches::{COMPRESSION, MAX_BATCH_BYTES};
pub use policy::CleanupPolicy;
pub use stored::TopicSettings;
pub use table::{SETTINGS, Setting};
pub(crate) use values::EMPTY_LIST;
pub use values::Values;

use crate::outcome::shown;
use dlog_core::limits::RETENTION_SLACK_BYTES;
use std::collections::BTreeMap;
use values::UNLIMITED;

/// The setting whose default depends on the number of replicas.
pub const MIN_IN_SYNC: &str = "min.insync.replicas";
/// The setting that says whether `retention.bytes` deletes old records or refuses new ones.
pub const DISCARD: &str = "retention.discard";
/// The setting that turns tiering on.
pub const REMOTE_STORAGE: &str = "remote.storage.enable";

/// The setting that keeps a topic and its records from being deleted by mistake.
pub const PROTECTED: &str = "protected";
/// The setting that names the racks in which leaders should be.
pub const LEADER_RACKS: &str = "leader.racks";

/// A change of settings: some get values, others get their defaults again. All others stay as they
/// are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingChanges {
    /// The new values.
    pub settings: TopicSettings,
    /// The names of those that get their defaults again; none of them is in `settings`.
    pub defaults: Vec<String>,
    /// The names of those in `settings` whose values are the inherited ones.
    pub inherited: Vec<String>,
}

/// The reason why a setting is refused. `key` is its name as the client wrote it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("{text:?} is not a setting: write it as key=value")]
    Form { text: String },
    #[error(
        "there is no topic setting {}; known are {}, and the other topic settings of Kafka",
        shown(key),
        table::effective_names()
    )]
    Unknown { key: String },
    #[error("{key} is {}; allowed is {allowed}", shown(value))]
    Value { key: String, value: String, allowed: String },
    #[error("{key} is given twice")]
    Twice { key: String },
    /// The value asks for a guarantee that dlog doesn't give.
    #[error("{key} can't be {value}: {why}")]
    Guarantee { key: &'static str, value: String, why: String },
}

impl TopicSettings {
    /// Parses `key=value` pairs.
    ///
    /// # Errors
    /// [`SettingError`] for the first setting that is refused.
    pub fn parse<I, S>(pairs: I) -> Result<TopicSettings, SettingError>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        let mut settings = TopicSettings::default();
        for pair in pairs {
            let text = pair.as_ref();
            let (key, value) =
                text.split_once('=').ok_or_else(|| SettingError::Form { text: text.to_owned() })?;
            settings.set(key.trim(), value.trim())?;
        }
        Ok(settings)
    }

    /// Sets a setting that isn't set yet. `key` is dlog's name for it, or Kafka's.
    ///
    /// # Errors
    /// [`SettingError`] if the key isn't known or is set, or the value isn't in its range.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        let setting = Setting::named(key)?;
        let refused = || SettingError::Value {
            key: key.to_owned(),
            value: value.to_owned(),
            allowed: setting.values.allowed(),
        };
        let value = setting.values.parse(value).ok_or_else(refused)?;
        if self.own(setting).is_some() {
            return Err(SettingError::Twice { key: key.to_owned() });
        }
        self.put(setting, Some(value));
        Ok(())
    }

    /// Parses the settings of a request for a topic with this many replicas.
    ///
    /// # Errors
    /// [`SettingError`] for the first setting that is refused.
    pub fn requested(
        config: &BTreeMap<String, String>,
        replicas: u32,
    ) -> Result<TopicSettings, SettingError> {
        let mut settings = TopicSettings::default();
        for (key, value) in config {
            settings.set(key, value)?;
            let setting = Setting::named(key)?;
            check_guarantee(setting, &settings.value(setting), replicas)?;
        }
        Ok(settings)
    }

    /// Checks that a topic with this many replicas gives the guarantees that these settings ask
    /// for.
    ///
    /// # Errors
    /// [`SettingError::Guarantee`] for the first setting that asks for more.
    pub fn check_guarantees(&self, replicas: u32) -> Result<(), SettingError> {
        self.all_own().try_for_each(|(setting, value)| check_guarantee(setting, &value, replicas))
    }

    /// These settings after a change.
    ///
    /// # Errors
    /// [`SettingError::Unknown`] for an unknown name, [`SettingError::Twice`] for a setting that
    /// gets both a value and its default.
    pub fn altered(&self, changes: &SettingChanges) -> Result<TopicSettings, SettingError> {
        let mut altered = self.clone();
        for name in &changes.defaults {
            let setting = Setting::named(name)?;
            if changes.settings.own(setting).is_some() {
                return Err(SettingError::Twice { key: name.clone() });
            }
            altered.put(setting, None);
        }
        for (setting, value) in changes.settings.all_own() {
            altered.put(setting, Some(value));
        }
        altered.track_inherited(changes);
        altered.track_own(self, changes);
        altered.protect_if_promoted(self);
        Ok(altered)
    }

    /// The settings that are set, with their values.
    pub fn all_own(&self) -> impl Iterator<Item = (&'static Setting, String)> {
        SETTINGS.iter().filter_map(|setting| Some((setting, self.own(setting)?)))
    }

    /// The value as it was given, or the default.
    pub fn value(&self, setting: &Setting) -> String {
        self.own(setting).unwrap_or_else(|| setting.values.default_text())
    }

    /// What dlog's own protocol lists: the settings that are set, and the defaults of those that
    /// have an effect.
    pub fn listed(&self) -> BTreeMap<String, String> {
        let is_listed = |setting: &&Setting| {
            // Version 0.9 lists no default of the first two, and all nodes must answer alike.
            // Without a value for the third, a topic follows the cluster's.
            let is_named = [COMPRESSION, PROTECTED, LEADER_RACKS].contains(&setting.name);
            let has_default = setting.ignored.is_none() && !setting.marks_kind() && !is_named;
            // By this one a mirror knows that the cluster takes it, and what a topic has inherited.
            let is_offered = setting.name == dlog_core::copy::PROTECTED && self.mirrors().is_some();
            self.own(setting).is_some() || has_default || is_offered
        };
        SETTINGS
            .iter()
            .filter(is_listed)
            .map(|setting| (setting.name.to_owned(), self.value(setting)))
            .collect()
    }

    /// For each setting that is set and doesn't act as its value says: what happens instead.
    pub fn notes(&self) -> BTreeMap<String, String> {
        let note = |(setting, value): (&Setting, String)| {
            let note = match setting.ignored {
                Some(why) => format!("no effect: {why}"),
                None if self.is_retention_of_table(setting.name, &value) => {
                    "no effect: keys never expire".to_owned()
                }
                None => self.batch_note(setting, &value).or_else(|| {
                    Some(format!("acts as {}", setting.values.beyond_limit(&value)?))
                })?,
            };
            Some((setting.name.to_owned(), note))
        };
        self.all_own().filter_map(note).collect()
    }

    fn is_retention_of_table(&self, name: &str, value: &str) -> bool {
        self.partitioner().is_some()
            && ["retention.ms", "retention.bytes"].contains(&name)
            && value != UNLIMITED
    }

    /// The value of a setting of the table.
    fn value_of(&self, name: &str) -> String {
        self.value(Setting::named(name).expect("it is in the table"))
    }

    /// The value in effect of a setting of the table; `None` if it is unlimited.
    fn limit(&self, name: &str) -> Option<u64> {
        let setting = Setting::named(name).expect("it is in the table");
        let value = self.value(setting);
        let value = setting.values.beyond_limit(&value).unwrap_or(value);
        (value != UNLIMITED).then(|| value.parse().expect("settings are validated"))
    }

    /// The size in bytes at which a segment ends and a new one begins. Retention deletes whole
    /// segments, so they are also small beside `retention.bytes`.
    pub fn segment_bytes(&self) -> u64 {
        let of_retention = self.retention_bytes().map(|keep| RETENTION_SLACK_BYTES.max(keep / 2));
        self.limit("segment.bytes").unwrap_or(u64::MAX).min(of_retention.unwrap_or(u64::MAX))
    }

    /// The age in milliseconds at which the active segment ends; `None` if it is unlimited.
    pub fn segment_ms(&self) -> Option<u64> {
        self.limit("segment.ms")
    }

    /// How old records are removed.
    pub fn cleanup_policy(&self) -> CleanupPolicy {
        CleanupPolicy::parse(&self.value_of("cleanup.policy"))
    }

    /// Bytes of segments that are kept for each partition; the oldest are deleted first. `None`:
    /// all are kept. It has no effect if the policy doesn't delete, or if new records are
    /// discarded.
    pub fn retention_bytes(&self) -> Option<u64> {
        if !self.discards_new() && !self.is_suspended("retention.bytes") {
            self.size_limit()
        } else {
            None
        }
    }

    /// A partition that holds this many bytes refuses records; `None`: it never does.
    pub fn bound_bytes(&self) -> Option<u64> {
        // Every batch asks, and few topics have a bound, so the limit is parsed last.
        if !self.discards_new()
            || (self.is_suspended(DISCARD) && self.is_suspended("retention.bytes"))
        {
            return None;
        }
        self.size_limit()
    }

    /// `retention.bytes`, if the policy deletes.
    pub fn size_limit(&self) -> Option<u64> {
        if self.cleanup_policy().deletes() { self.limit("retention.bytes") } else { None }
    }

    /// A segment is deleted when its newest record is older than this, in milliseconds; `None`:
    /// never. As with [`retention_bytes`](Self::retention_bytes), the policy must delete.
    pub fn retention_ms(&self) -> Option<u64> {
        if self.is_suspended("retention.ms") { None } else { self.age_limit() }
    }

    /// `retention.ms`, if the policy deletes.
    pub fn age_limit(&self) -> Option<u64> {
        if self.cleanup_policy().deletes() { self.limit("retention.ms") } else { None }
    }

    /// How long compaction keeps a tombstone, in milliseconds.
    pub fn delete_retention_ms(&self) -> u64 {
        self.limit("delete.retention.ms").unwrap_or(u64::MAX)
    }

    /// Compaction leaves records alone that are younger than this, in milliseconds.
    pub fn min_compaction_lag_ms(&self) -> u64 {
        self.limit("min.compaction.lag.ms").unwrap_or(u64::MAX)
    }

    /// Compaction is due when an uncompacted record is this old, in milliseconds; `None`: age never
    /// makes it due.
    pub fn max_compaction_lag_ms(&self) -> Option<u64> {
        self.limit("max.compaction.lag.ms")
    }

    /// Compaction is due when this share of a log's bytes is uncompacted, from 0 to 1.
    pub fn min_cleanable_dirty_ratio(&self) -> f64 {
        self.value_of("min.cleanable.dirty.ratio").parse().expect("settings are validated")
    }

    pub fn is_protected(&self) -> bool {
        self.text(PROTECTED) == Some("true")
    }

    /// The normal text of `leader.racks`; `None` if the cluster's value holds.
    pub fn leader_racks(&self) -> Option<&str> {
        self.text(LEADER_RACKS)
    }

    /// Whether retention may delete records that it kept with the settings `before`. A promotion
    /// alone doesn't count, since the copy has followed its source's retention.
    pub fn expires_more_than(&self, before: &TopicSettings) -> bool {
        let is_lower = |now: Option<u64>, then: Option<u64>| {
            now.is_some_and(|now| then.is_none_or(|then| now < then))
        };
        let (ms, bytes) = if self.mirrors().is_some() {
            (before.retention_ms(), before.retention_bytes())
        } else {
            (before.age_limit(), if before.discards_new() { None } else { before.size_limit() })
        };
        is_lower(self.retention_ms(), ms) || is_lower(self.retention_bytes(), bytes)
    }

    /// The same for compaction.
    pub fn compacts_more_than(&self, before: &TopicSettings) -> bool {
        let is_sooner = self.min_compaction_lag_ms() < before.min_compaction_lag_ms()
            || self.delete_retention_ms() < before.delete_retention_ms();
        self.cleanup_policy().compacts() && (is_sooner || !before.cleanup_policy().compacts())
    }

    /// Whether ended segments are uploaded to the object store.
    pub fn remote_storage(&self) -> bool {
        self.value_of(REMOTE_STORAGE) == "true"
    }

    /// Bytes of a tiered partition that stay on the nodes' disks; `None`: size is no reason to drop
    /// a local segment.
    pub fn local_retention_bytes(&self) -> Option<u64> {
        self.limit("local.retention.bytes")
    }

    /// How long records of a tiered partition stay on the nodes' disks, in milliseconds; `None`:
    /// age is no reason to drop a local segment.
    pub fn local_retention_ms(&self) -> Option<u64> {
        self.limit("local.retention.ms")
    }
}

/// Refuses a value that asks for a guarantee that dlog doesn't give. Only requests are checked, not
/// stored settings, so a later version may give more.
fn check_guarantee(
    setting: &'static Setting,
    value: &str,
    replicas: u32,
) -> Result<(), SettingError> {
    let majority = replicas / 2 + 1;
    let why = match (setting.name, value) {
        (MIN_IN_SYNC, "1") if replicas == 2 => {
            "with 2 replicas, a partition stops when one of its nodes does, since writes need a \
             majority; use 3 replicas, or leave this setting out"
                .into()
        }
        // Kafka also takes a number above that of the replicas to mean all replicas.
        (MIN_IN_SYNC, _)
            if value.parse().is_ok_and(|wanted: u32| wanted.min(replicas) > majority) =>
        {
            format!(
                "a record is acknowledged by a majority, {majority} of {replicas} replicas; ask \
                 for no more"
            )
        }
        _ => return Ok(()),
    };
    Err(SettingError::Guarantee { key: setting.name, value: value.to_owned(), why })
}

impl SettingChanges {
    /// Parses the changes of a request, like [`TopicSettings::requested`]. An empty value, or
    /// `default`, restores the default.
    ///
    /// # Errors
    /// [`SettingError`] for the first setting that is refused.
    pub fn requested(
        config: &BTreeMap<String, String>,
        replicas: u32,
    ) -> Result<SettingChanges, SettingError> {
        let (resets, values): (BTreeMap<_, _>, _) = config
            .clone()
            .into_iter()
            .partition(|(_, value)| matches!(value.as_str(), "" | "default"));
        let settings = TopicSettings::requested(&values, replicas)?;
        let mut defaults = Vec::new();
        for key in resets.into_keys() {
            let setting = Setting::named(&key)?;
            if settings.own(setting).is_some() {
                return Err(SettingError::Twice { key });
            }
            defaults.push(setting.name.to_owned());
        }
        Ok(SettingChanges { settings, defaults, inherited: Vec::new() })
    }

    /// Whether there are no changes.
    pub fn is_empty(&self) -> bool {
        *self == SettingChanges::default()
    }
}

#[cfg(test)]
mod tests;
