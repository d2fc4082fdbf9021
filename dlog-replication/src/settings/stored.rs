//! The protobuf form of a topic's settings.
//!
//! Eight settings have a field of their own, which holds the values that versions before 0.3
//! accept. All other settings and values are stored as text.

use super::table::{SETTINGS, Setting};
use super::values::{Number, UNLIMITED, Values};
use super::{DISCARD, MAX_BATCH_BYTES, SettingError};
use dlog_core::batch::TimestampType;
use dlog_core::partitioner::Partitioner;
use dlog_core::table::PARTITIONER;
use dlog_core::{SizeClass, copy};
use prost::Message;
use std::collections::BTreeMap;

/// Stands in a field for no limit, or for 0 in a setting that can't be unlimited.
const SPECIAL: u64 = u64::MAX;
/// The policies by their stored number, from 1.
const POLICIES: [&str; 3] = ["delete", "compact", "compact,delete"];

/// The settings of a topic. A field is 0 if its setting isn't set, or is in `further`.
///
/// Invariant, checked by [`validate`](Self::validate) because commands come as bytes: every value
/// is allowed, and stands where [`set`](Self::set) would put it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TopicSettings {
    #[prost(uint64, tag = "1")]
    segment_bytes: u64,
    #[prost(uint64, tag = "2")]
    max_batch_bytes: u64,
    /// 1 create, 2 append.
    #[prost(uint64, tag = "3")]
    timestamp_type: u64,
    #[prost(uint64, tag = "4")]
    retention_bytes: u64,
    #[prost(uint64, tag = "5")]
    retention_ms: u64,
    #[prost(uint64, tag = "6")]
    cleanup_policy: u64,
    #[prost(uint64, tag = "7")]
    delete_retention_ms: u64,
    #[prost(uint64, tag = "8")]
    min_compaction_lag_ms: u64,
    /// Normal texts by dlog's names.
    #[prost(btree_map = "string, string", tag = "9")]
    further: BTreeMap<String, String>,
    /// The names of the settings that took effect at level 7 (`batches`).
    #[prost(string, repeated, tag = "10")]
    pub(super) activated: Vec<String>,
}

impl Setting {
    /// The number for a value in the setting's own field, if that can hold it.
    fn encode(&self, value: &str) -> Option<u64> {
        let from_1 = |at: usize| at as u64 + 1;
        if self.name == MAX_BATCH_BYTES && value.parse().map(SizeClass::of) == Ok(SizeClass::Large)
        {
            return None;
        }
        match self.values {
            Values::Number(_) if value == UNLIMITED => Some(SPECIAL),
            Values::Number(_) if self.values.beyond_limit(value).is_some() => None,
            Values::Number(_) => {
                value.parse().ok().map(|number| if number == 0 { SPECIAL } else { number })
            }
            Values::Word(words) => words.iter().position(|(ours, _)| *ours == value).map(from_1),
            Values::Policy => POLICIES.iter().position(|policy| *policy == value).map(from_1),
            _ => None,
        }
    }

    /// The value for a number in its field. An invalid number gives an invalid value.
    fn decode(&self, number: u64) -> String {
        let at = usize::try_from(number - 1).unwrap_or(usize::MAX);
        let word = match self.values {
            Values::Number(Number { unlimited: Some(_), .. }) if number == SPECIAL => {
                Some(UNLIMITED)
            }
            Values::Number(_) if number == SPECIAL => Some("0"),
            Values::Word(words) => words.get(at).map(|(ours, _)| *ours),
            Values::Policy => POLICIES.get(at).copied(),
            _ => None,
        };
        word.map_or_else(|| number.to_string(), str::to_owned)
    }
}

impl TopicSettings {
    fn field(&self, tag: usize) -> u64 {
        [
            self.segment_bytes,
            self.max_batch_bytes,
            self.timestamp_type,
            self.retention_bytes,
            self.retention_ms,
            self.cleanup_policy,
            self.delete_retention_ms,
            self.min_compaction_lag_ms,
        ][tag - 1]
    }

    fn set_field(&mut self, tag: usize, number: u64) {
        *[
            &mut self.segment_bytes,
            &mut self.max_batch_bytes,
            &mut self.timestamp_type,
            &mut self.retention_bytes,
            &mut self.retention_ms,
            &mut self.cleanup_policy,
            &mut self.delete_retention_ms,
            &mut self.min_compaction_lag_ms,
        ][tag - 1] = number;
    }

    /// The value of a setting, if it is set.
    pub fn own(&self, setting: &Setting) -> Option<String> {
        match setting.field.map_or(0, |tag| self.field(tag)) {
            0 => self.further.get(setting.name).cloned(),
            number => Some(setting.decode(number)),
        }
    }

    /// Stores a normal text, or removes the setting.
    pub(crate) fn put(&mut self, setting: &Setting, value: Option<String>) {
        let number = setting.field.and(value.as_deref()).and_then(|value| setting.encode(value));
        if let Some(tag) = setting.field {
            self.set_field(tag, number.unwrap_or(0));
        }
        match value {
            Some(value) if number.is_none() => self.further.insert(setting.name.to_owned(), value),
            _ => self.further.remove(setting.name),
        };
    }

    /// Whose clock sets the time stamps.
    pub fn timestamp_type(&self) -> TimestampType {
        match self.timestamp_type {
            2 => TimestampType::Append,
            _ => TimestampType::Create,
        }
    }

    /// Whether a full partition refuses new records instead of deleting old ones.
    pub fn discards_new(&self) -> bool {
        self.further.get(DISCARD).is_some_and(|value| value == "new")
    }

    /// How keys find their partitions; `None` if the topic is no table.
    pub fn partitioner(&self) -> Option<Partitioner> {
        Partitioner::named(self.further.get(PARTITIONER)?)
    }

    /// The source of a mirror that isn't promoted.
    pub fn mirrors(&self) -> Option<&str> {
        copy::active_source(&self.further)
    }

    /// The source of a mirror that is promoted.
    pub fn promoted_from(&self) -> Option<&str> {
        if self.mirrors().is_none() { copy::source(&self.further) } else { None }
    }

    /// The value of a setting without a field of its own, if it is set.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.further.get(name).map(String::as_str)
    }

    /// Checks decoded settings, since the bytes of a command may have any values.
    ///
    /// # Errors
    /// [`SettingError`] for the first setting that breaks the invariant.
    pub fn validate(&self) -> Result<(), SettingError> {
        if let Some(key) =
            self.further.keys().find(|key| SETTINGS.iter().all(|setting| setting.name != *key))
        {
            return Err(SettingError::Unknown { key: key.clone() });
        }
        for (setting, value) in self.all_own() {
            let mut again = self.clone();
            again.put(setting, setting.values.parse(&value));
            if again != *self {
                return Err(SettingError::Value {
                    key: setting.name.into(),
                    value,
                    allowed: setting.values.allowed(),
                });
            }
        }
        Ok(())
    }

    /// Whether a setting is stored as text.
    pub(crate) fn has_texts(&self) -> bool {
        !self.further.is_empty()
    }
}
