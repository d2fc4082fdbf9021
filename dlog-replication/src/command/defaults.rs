//! The command that changes the defaults of new topics.

use crate::settings::expirations::{Expirations, OFFSETS_RETENTION, PRODUCER_EXPIRATION};
use crate::settings::replication::{ReplicationSettings, THROTTLED_RATE};
use crate::settings::{Setting, SettingChanges, SettingError, TopicSettings};
use dlog_core::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICAS_PER_PARTITION_MAX};
use std::collections::BTreeMap;

/// Kafka's broker settings that give a time in another unit, with that unit's milliseconds. The
/// finer units come first.
const IN_OTHER_UNITS: [(&str, &str, i64); 3] = [
    ("log.retention.minutes", "retention.ms", 60_000),
    ("log.retention.hours", "retention.ms", 3_600_000),
    ("log.roll.hours", "segment.ms", 3_600_000),
];

/// Changes some of the [`TopicDefaults`](crate::catalogue::TopicDefaults). Level 7.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetTopicDefaults {
    /// 0 removes this default, as with `replicas`.
    #[prost(uint32, optional, tag = "1")]
    pub partitions: Option<u32>,
    #[prost(uint32, optional, tag = "2")]
    pub replicas: Option<u32>,
    #[prost(message, required, tag = "3")]
    pub settings: TopicSettings,
    /// The names of the settings whose defaults are removed.
    #[prost(string, repeated, tag = "4")]
    pub removed: Vec<String>,
    /// Whether nothing changes if the cluster has ever had defaults.
    #[prost(bool, tag = "5")]
    pub only_first: bool,
    #[prost(message, optional, tag = "6")]
    pub expirations: Option<Expirations>,
    #[prost(message, optional, tag = "7")]
    pub replication: Option<ReplicationSettings>,
}

impl SetTopicDefaults {
    /// dlog's name for a default, by that name or by Kafka's for the topic's or the broker's
    /// setting.
    pub fn name_of(key: &str) -> Option<&'static str> {
        match key {
            "partitions" | "num.partitions" => Some("partitions"),
            "replicas" | "default.replication.factor" => Some("replicas"),
            OFFSETS_RETENTION => Some(OFFSETS_RETENTION),
            PRODUCER_EXPIRATION => Some(PRODUCER_EXPIRATION),
            THROTTLED_RATE => Some(THROTTLED_RATE),
            _ if let Some((_, name, _)) =
                IN_OTHER_UNITS.iter().find(|(other, ..)| *other == key) =>
            {
                Some(name)
            }
            _ => Setting::named(key)
                .ok()
                .or_else(|| Setting::of_broker(key))
                .map(|setting| setting.name),
        }
    }

    /// Parses the changes of a request. An empty value, or `default`, removes a default.
    ///
    /// # Errors
    /// [`SettingError`] for the first one that is refused.
    pub fn requested(config: &BTreeMap<String, String>) -> Result<SetTopicDefaults, SettingError> {
        let mut normal = BTreeMap::new();
        let value_of =
            |key: &str| config.get(key).map(|value| if value == "default" { "" } else { value });
        for key in config.keys().filter(|key| IN_OTHER_UNITS.iter().all(|(other, ..)| other != key))
        {
            let name = SetTopicDefaults::name_of(key)
                .ok_or_else(|| SettingError::Unknown { key: key.clone() })?;
            if normal
                .insert(name.to_owned(), value_of(key).unwrap_or_default().to_owned())
                .is_some()
            {
                return Err(SettingError::Twice { key: name.to_owned() });
            }
        }
        for (key, name, unit) in IN_OTHER_UNITS {
            let Some(value) = value_of(key) else { continue };
            // As in Kafka, the finest unit wins.
            let ms = normal.entry(name.to_owned()).or_default();
            if ms.is_empty() && !value.is_empty() {
                let count = value.parse::<i32>().map_err(|_| refused(key, value, "an integer"))?;
                *ms = if count < 0 {
                    "unlimited".to_owned()
                } else {
                    (i64::from(count) * unit).to_string()
                };
            }
        }
        let mut count = |key: &str, most: u32| match normal.remove(key) {
            None => Ok(None),
            Some(value) if value.is_empty() => Ok(Some(0)),
            Some(value) => match value.parse() {
                Ok(count) if (1..=most).contains(&count) => Ok(Some(count)),
                _ => Err(refused(key, &value, &format!("an integer from 1 to {most}"))),
            },
        };
        let partitions = count("partitions", PARTITIONS_PER_TOPIC_MAX)?;
        let replicas = count("replicas", REPLICAS_PER_PARTITION_MAX)?;
        let expirations = Expirations::requested(&mut normal)?;
        let replication = ReplicationSettings::requested(&mut normal)?;
        // One replica meets every guarantee. The catalogue checks them against the real number.
        let SettingChanges { settings, defaults, .. } = SettingChanges::requested(&normal, 1)?;
        let removed = defaults;
        let only_first = false;
        Ok(SetTopicDefaults {
            partitions,
            replicas,
            settings,
            removed,
            only_first,
            expirations,
            replication,
        })
    }
}

fn refused(key: &str, value: &str, allowed: &str) -> SettingError {
    SettingError::Value {
        key: key.to_owned(),
        value: value.to_owned(),
        allowed: allowed.to_owned(),
    }
}
