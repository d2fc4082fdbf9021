//! The settings of a topic: their names, ranges and defaults in one table, their parsing, and their
//! protobuf form.
//!
//! | name | value | default |
//! |---|---|---|
//! | `cleanup.policy` | delete, compact, or both with a comma between | delete |
//! | `delete.retention.ms` | a time from 0 to 36500d | 1 day |
//! | `max.batch.bytes` | a size from 1KiB to 8MiB | 1 MiB |
//! | `min.compaction.lag.ms` | a time from 0 to 36500d | 0 |
//! | `retention.bytes` | a size from 1KiB to 1PiB, or unlimited | unlimited |
//! | `retention.ms` | a time from 1ms to 36500d, or unlimited | unlimited |
//! | `segment.bytes` | a size from 64KiB to 1GiB | 64 MiB |
//! | `timestamp.type` | create or append | create |
//!
//! Sizes and times may have a unit; without one they are in bytes or milliseconds. `-1` also means
//! unlimited. Other names are refused, so that no setting is accepted without an effect.

use dlog_core::batch::TimestampType;
use dlog_core::limits::{
    BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, BATCH_BYTES_MIN, SEGMENT_BYTES_DEFAULT, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
};
use dlog_core::units::{setting_bytes, setting_ms};
use prost::Message;
use std::fmt;

/// How old records are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleanupPolicy {
    /// Retention deletes them by age and by size.
    Delete,
    /// Compaction keeps only the newest record of each key. It isn't implemented yet, so all
    /// records are kept.
    Compact,
    /// Both.
    CompactDelete,
}

impl CleanupPolicy {
    /// Whether retention deletes records.
    pub fn deletes(self) -> bool {
        self != CleanupPolicy::Compact
    }

    /// Whether only the newest record of each key must be kept.
    pub fn compacts(self) -> bool {
        self != CleanupPolicy::Delete
    }

    /// Accepts the two words in any order.
    fn parse(text: &str) -> Option<CleanupPolicy> {
        let words: Vec<&str> = text.split(',').map(str::trim).collect();
        match words[..] {
            ["delete"] => Some(CleanupPolicy::Delete),
            ["compact"] => Some(CleanupPolicy::Compact),
            ["compact", "delete"] | ["delete", "compact"] => Some(CleanupPolicy::CompactDelete),
            _ => None,
        }
    }
}

impl fmt::Display for CleanupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CleanupPolicy::Delete => "delete",
            CleanupPolicy::Compact => "compact",
            CleanupPolicy::CompactDelete => "compact,delete",
        })
    }
}

/// The settings of a topic. The value 0, which is in no setting's range, means that the setting
/// isn't set and has its default.
///
/// Invariants, checked by [`validate`](Self::validate) because commands come as bytes: every value
/// is 0 or in its range.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TopicSettings {
    #[prost(uint64, tag = "1")]
    segment_bytes: u64,
    #[prost(uint64, tag = "2")]
    max_batch_bytes: u64,
    /// 1 create, 2 append.
    #[prost(uint64, tag = "3")]
    timestamp_type: u64,
    /// [`UNLIMITED`] if it was set to unlimited.
    #[prost(uint64, tag = "4")]
    retention_bytes: u64,
    /// As `retention_bytes`.
    #[prost(uint64, tag = "5")]
    retention_ms: u64,
    /// 1 delete, 2 compact, 3 both. This field and the two below need level 3.
    #[prost(uint64, tag = "6")]
    cleanup_policy: u64,
    /// [`NO_TIME`] if it was set to 0.
    #[prost(uint64, tag = "7")]
    delete_retention_ms: u64,
    /// As `delete_retention_ms`.
    #[prost(uint64, tag = "8")]
    min_compaction_lag_ms: u64,
}

/// A change of settings: some get values, others get their defaults again. All others stay as they
/// are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingChanges {
    /// The new values.
    pub settings: TopicSettings,
    /// The names of those that get their defaults again; none of them is in `settings`.
    pub defaults: Vec<String>,
}

/// The reason why a setting is refused. The text has the setting's name and its range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// The text has no `=`.
    #[error("{text:?} is not a setting: write it as key=value")]
    Form {
        /// The given text.
        text: String,
    },
    /// No setting has this name.
    #[error(
        "there is no topic setting {key:?}; known are cleanup.policy, retention.bytes, retention.ms, segment.bytes, \
         max.batch.bytes, timestamp.type, delete.retention.ms and min.compaction.lag.ms"
    )]
    Unknown {
        /// The name.
        key: String,
    },
    /// The value isn't in the range.
    #[error("{key} is {value:?}; allowed is {allowed}")]
    Value {
        /// The name.
        key: &'static str,
        /// The given text.
        value: String,
        /// The range in words.
        allowed: &'static str,
    },
    /// The same setting is given twice.
    #[error("{key} is given twice")]
    Twice {
        /// The name.
        key: &'static str,
    },
}

/// The stored number of a retention that was set to unlimited.
const UNLIMITED: u64 = u64::MAX;
/// The stored number of a time that was set to 0, since 0 means that the setting isn't set.
const NO_TIME: u64 = u64::MAX;
const RETENTION_BYTES_MIN: u64 = 1 << 10;
const RETENTION_BYTES_MAX: u64 = 1 << 50;
const RETENTION_MS_MAX: u64 = 36_500 * 86_400_000;
const DELETE_RETENTION_MS_DEFAULT: u64 = 86_400_000;

/// One setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Key {
    CleanupPolicy,
    DeleteRetentionMs,
    MaxBatchBytes,
    MinCompactionLagMs,
    RetentionBytes,
    RetentionMs,
    SegmentBytes,
    TimestampType,
}

/// All settings, by name.
const KEYS: [Key; 8] = [
    Key::CleanupPolicy,
    Key::DeleteRetentionMs,
    Key::MaxBatchBytes,
    Key::MinCompactionLagMs,
    Key::RetentionBytes,
    Key::RetentionMs,
    Key::SegmentBytes,
    Key::TimestampType,
];
/// The settings that nodes below level 3 don't know.
const KEYS_OF_LEVEL_3: [Key; 3] = [Key::CleanupPolicy, Key::DeleteRetentionMs, Key::MinCompactionLagMs];

// The texts in `allowed` contain these limits.
const _: () = assert!(SEGMENT_BYTES_MIN == 64 << 10 && SEGMENT_BYTES_MAX == 1 << 30);
const _: () = assert!(BATCH_BYTES_MIN == 1 << 10 && BATCH_BYTES_MAX == 8 << 20);

impl Key {
    fn of_name(name: &str) -> Result<Key, SettingError> {
        let known = KEYS.into_iter().find(|key| key.name() == name);
        known.ok_or_else(|| SettingError::Unknown { key: name.to_owned() })
    }

    const fn name(self) -> &'static str {
        match self {
            Key::CleanupPolicy => "cleanup.policy",
            Key::DeleteRetentionMs => "delete.retention.ms",
            Key::MaxBatchBytes => "max.batch.bytes",
            Key::MinCompactionLagMs => "min.compaction.lag.ms",
            Key::RetentionBytes => "retention.bytes",
            Key::RetentionMs => "retention.ms",
            Key::SegmentBytes => "segment.bytes",
            Key::TimestampType => "timestamp.type",
        }
    }

    /// The range in words.
    const fn allowed(self) -> &'static str {
        match self {
            Key::CleanupPolicy => "delete, compact or compact,delete",
            Key::DeleteRetentionMs | Key::MinCompactionLagMs => {
                "a time from 0ms to 36500d (a bare number is milliseconds)"
            }
            Key::MaxBatchBytes => "a size from 1KiB to 8MiB",
            Key::RetentionBytes => "a size from 1KiB to 1PiB, or unlimited",
            Key::RetentionMs => "a time from 1ms to 36500d (a bare number is milliseconds), or unlimited",
            Key::SegmentBytes => "a size from 64KiB to 1GiB",
            Key::TimestampType => "create or append",
        }
    }

    fn is_in_range(self, value: u64) -> bool {
        match self {
            Key::CleanupPolicy => (1..=3).contains(&value),
            Key::DeleteRetentionMs | Key::MinCompactionLagMs => {
                (1..=RETENTION_MS_MAX).contains(&value) || value == NO_TIME
            }
            Key::MaxBatchBytes => (BATCH_BYTES_MIN as u64..=BATCH_BYTES_MAX as u64).contains(&value),
            Key::RetentionBytes => (RETENTION_BYTES_MIN..=RETENTION_BYTES_MAX).contains(&value) || value == UNLIMITED,
            Key::RetentionMs => (1..=RETENTION_MS_MAX).contains(&value) || value == UNLIMITED,
            Key::SegmentBytes => (SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX).contains(&value),
            Key::TimestampType => (1..=2).contains(&value),
        }
    }

    /// Parses a value. Returns the number to store.
    fn parse(self, text: &str) -> Result<u64, SettingError> {
        let number = match (self, text) {
            (Key::CleanupPolicy, _) => CleanupPolicy::parse(text).map(|policy| policy as u64 + 1),
            (Key::TimestampType, "create") => Some(1),
            (Key::TimestampType, "append") => Some(2),
            (Key::TimestampType, _) => None,
            (Key::RetentionBytes | Key::RetentionMs, "unlimited" | "-1") => Some(UNLIMITED),
            // The stored numbers with a special meaning can't be given as values.
            (Key::DeleteRetentionMs | Key::MinCompactionLagMs, _) => match setting_ms(text) {
                Some(0) => Some(NO_TIME),
                other => other.filter(|ms| *ms != NO_TIME),
            },
            (Key::RetentionMs, _) => setting_ms(text).filter(|ms| *ms != UNLIMITED),
            _ => setting_bytes(text).filter(|bytes| *bytes != UNLIMITED),
        };
        let error = || SettingError::Value { key: self.name(), value: text.to_owned(), allowed: self.allowed() };
        number.filter(|value| self.is_in_range(*value)).ok_or_else(error)
    }
}

impl TopicSettings {
    /// Parses `key=value` pairs from the command line.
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
            let (key, value) = text.split_once('=').ok_or_else(|| SettingError::Form { text: text.to_owned() })?;
            settings.set(key.trim(), value.trim())?;
        }
        Ok(settings)
    }

    /// Sets a setting that isn't set yet.
    ///
    /// # Errors
    /// [`SettingError`] if the key isn't known or is set, or the value isn't in its range.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        let key = Key::of_name(key)?;
        let value = key.parse(value)?;
        if self.get(key) != 0 {
            return Err(SettingError::Twice { key: key.name() });
        }
        *self.slot(key) = value;
        Ok(())
    }

    /// Checks all ranges. Decoded settings need this, since the bytes of a command may have any
    /// values.
    ///
    /// # Errors
    /// [`SettingError::Value`] for the first out of its range.
    pub fn validate(&self) -> Result<(), SettingError> {
        for key in KEYS {
            let value = self.get(key);
            if value != 0 && !key.is_in_range(value) {
                return Err(SettingError::Value { key: key.name(), value: value.to_string(), allowed: key.allowed() });
            }
        }
        Ok(())
    }

    /// These settings after a change.
    ///
    /// # Errors
    /// [`SettingError::Unknown`] for an unknown name, [`SettingError::Twice`] for a setting that
    /// gets both a value and its default.
    pub fn altered(&self, changes: &SettingChanges) -> Result<TopicSettings, SettingError> {
        let mut altered = self.clone();
        for name in &changes.defaults {
            let key = Key::of_name(name)?;
            if changes.settings.get(key) != 0 {
                return Err(SettingError::Twice { key: key.name() });
            }
            *altered.slot(key) = 0;
        }
        for key in KEYS {
            *altered.slot(key) = or(changes.settings.get(key), altered.get(key));
        }
        Ok(altered)
    }

    fn get(&self, key: Key) -> u64 {
        match key {
            Key::CleanupPolicy => self.cleanup_policy,
            Key::DeleteRetentionMs => self.delete_retention_ms,
            Key::MaxBatchBytes => self.max_batch_bytes,
            Key::MinCompactionLagMs => self.min_compaction_lag_ms,
            Key::RetentionBytes => self.retention_bytes,
            Key::RetentionMs => self.retention_ms,
            Key::SegmentBytes => self.segment_bytes,
            Key::TimestampType => self.timestamp_type,
        }
    }

    fn slot(&mut self, key: Key) -> &mut u64 {
        match key {
            Key::CleanupPolicy => &mut self.cleanup_policy,
            Key::DeleteRetentionMs => &mut self.delete_retention_ms,
            Key::MaxBatchBytes => &mut self.max_batch_bytes,
            Key::MinCompactionLagMs => &mut self.min_compaction_lag_ms,
            Key::RetentionBytes => &mut self.retention_bytes,
            Key::RetentionMs => &mut self.retention_ms,
            Key::SegmentBytes => &mut self.segment_bytes,
            Key::TimestampType => &mut self.timestamp_type,
        }
    }

    /// Whether a setting is set. `false` for an unknown name.
    pub fn is_set(&self, key: &str) -> bool {
        Key::of_name(key).is_ok_and(|key| self.get(key) != 0)
    }

    /// The size in bytes at which a segment ends and a new one begins.
    pub fn segment_bytes(&self) -> u64 {
        or(self.segment_bytes, SEGMENT_BYTES_DEFAULT)
    }

    /// The size of the largest accepted batch in bytes, after compression.
    pub fn max_batch_bytes(&self) -> u64 {
        or(self.max_batch_bytes, BATCH_BYTES_DEFAULT as u64)
    }

    /// Whose clock sets the time stamps.
    pub fn timestamp_type(&self) -> TimestampType {
        match self.timestamp_type {
            2 => TimestampType::Append,
            _ => TimestampType::Create,
        }
    }

    /// How old records are removed.
    pub fn cleanup_policy(&self) -> CleanupPolicy {
        match self.cleanup_policy {
            2 => CleanupPolicy::Compact,
            3 => CleanupPolicy::CompactDelete,
            _ => CleanupPolicy::Delete,
        }
    }

    /// Bytes of segments that are kept for each partition; the oldest are deleted first. `None`:
    /// all are kept. It has no effect if the policy doesn't delete.
    pub fn retention_bytes(&self) -> Option<u64> {
        limited(self.retention_bytes).filter(|_| self.cleanup_policy().deletes())
    }

    /// A segment is deleted when its newest record is older than this, in milliseconds; `None`:
    /// never. As with [`retention_bytes`](Self::retention_bytes), the policy must delete.
    pub fn retention_ms(&self) -> Option<u64> {
        limited(self.retention_ms).filter(|_| self.cleanup_policy().deletes())
    }

    /// These settings for a cluster of this level. Leaves out settings that the level doesn't know
    /// if they have their default value, since backups and Kafka's tools name every setting.
    #[must_use]
    pub fn for_level(mut self, level: u32) -> TopicSettings {
        let (shown, defaults) = (self.effective(), TopicSettings::default().effective());
        for (at, key) in KEYS.into_iter().enumerate() {
            if level < 3 && KEYS_OF_LEVEL_3.contains(&key) && shown[at] == defaults[at] {
                *self.slot(key) = 0;
            }
        }
        self
    }

    /// The name and value of every setting. Settings that aren't set have their default.
    pub fn effective(&self) -> [(&'static str, String); 8] {
        let time = |set: u64, default: u64| if set == NO_TIME { 0 } else { or(set, default) }.to_string();
        let retention = |limit: Option<u64>| limit.map_or_else(|| "unlimited".to_owned(), |limit| limit.to_string());
        KEYS.map(|key| {
            let value = match key {
                Key::CleanupPolicy => self.cleanup_policy().to_string(),
                Key::DeleteRetentionMs => time(self.delete_retention_ms, DELETE_RETENTION_MS_DEFAULT),
                Key::MinCompactionLagMs => time(self.min_compaction_lag_ms, 0),
                Key::MaxBatchBytes => self.max_batch_bytes().to_string(),
                Key::RetentionBytes => retention(limited(self.retention_bytes)),
                Key::RetentionMs => retention(limited(self.retention_ms)),
                Key::SegmentBytes => self.segment_bytes().to_string(),
                Key::TimestampType => self.timestamp_type().to_string(),
            };
            (key.name(), value)
        })
    }
}

impl SettingChanges {
    /// Adds a change of one setting. An empty value, or `default`, restores the default.
    ///
    /// # Errors
    /// [`SettingError`] if the key isn't known or was given before, or the value isn't in its
    /// range.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        let known = Key::of_name(key)?;
        if self.defaults.iter().any(|name| name == known.name()) {
            return Err(SettingError::Twice { key: known.name() });
        }
        if !matches!(value, "" | "default") {
            return self.settings.set(key, value);
        }
        if self.settings.get(known) != 0 {
            return Err(SettingError::Twice { key: known.name() });
        }
        self.defaults.push(known.name().to_owned());
        Ok(())
    }

    /// Whether there are no changes.
    pub fn is_empty(&self) -> bool {
        *self == SettingChanges::default()
    }
}

/// Whether a change contains a setting that nodes below level 3 don't know. `defaults` has the
/// names of the settings that get their defaults again.
pub(crate) fn need_level_3(settings: Option<&TopicSettings>, defaults: &[String]) -> bool {
    KEYS_OF_LEVEL_3.iter().any(|key| {
        settings.is_some_and(|settings| settings.get(*key) != 0) || defaults.iter().any(|name| name == key.name())
    })
}

/// The value, or `other` if it isn't set.
fn or(value: u64, other: u64) -> u64 {
    if value == 0 { other } else { value }
}

/// The limit of a retention; `None` if it is unlimited or not set.
fn limited(value: u64) -> Option<u64> {
    (!matches!(value, 0 | UNLIMITED)).then_some(value)
}

#[cfg(test)]
#[path = "settings_tests.rs"]
mod tests;
