//! A topic's settings during its restore, and after it.

use super::plan::TopicPlan;
use super::tiering;
use crate::archive::batches::Extent;
use dlog_client::NewTopic;
use dlog_core::SizeClass;
use dlog_core::table::PARTITIONER;
use std::collections::BTreeMap;

/// `retention.ms` of a topic that is being restored: a hundred years, which nobody else sets. It
/// shows that the topic's own settings are still missing.
const UNFINISHED_MS: &str = dlog_format::RESTORING_MS;
/// What `--keep-offsets` of version 0.9 has left in its place.
const UNFINISHED_KEEPING_MS: &str = "3153599999999";
/// The setting whose valid values depend on the number of replicas.
const MIN_IN_SYNC: &str = "min.insync.replicas";
const DISCARD: &str = "retention.discard";
pub const PROTECTED: &str = "protected";
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// Whether these are the settings of a topic whose restore was interrupted.
pub fn are_unfinished(config: &BTreeMap<String, String>) -> bool {
    let retention = config.get("retention.ms").map(String::as_str);
    matches!(retention, Some(UNFINISHED_MS | UNFINISHED_KEEPING_MS))
}

pub fn are_protected(config: &BTreeMap<String, String>) -> bool {
    config.get(PROTECTED).is_some_and(|value| value == "true")
}

impl TopicPlan {
    /// The settings that were set for the topic, if they suit its replicas in this cluster, and
    /// without those of [`tiering`].
    pub(super) fn own_settings(&self) -> BTreeMap<String, String> {
        let mut own = self.topic.own_settings();
        let has_all_replicas = self.replicas == self.topic.replicas;
        own.retain(|key, _| {
            !tiering::SETTINGS.contains(&key.as_str()) && (key != MIN_IN_SYNC || has_all_replicas)
        });
        own
    }

    /// The topic's settings during the restore: no retention, no bound, no compaction, no table,
    /// original timestamps, and the largest batch size.
    pub fn restore_settings(&self) -> BTreeMap<String, String> {
        // The topic may have taken large batches before its limit was lowered.
        let files = self.partitions.iter().flat_map(|partition| &partition.saved.files.0);
        let largest = files.map(|(_, has)| has.bytes).max().unwrap_or(0);
        let max_batch_bytes = SizeClass::of(largest as usize).batch_bytes_max().to_string();
        let mut config = self.own_settings();
        // A protected topic would refuse its own retention at the end.
        config.remove(PROTECTED);
        // These are named only if needed, because nodes of earlier versions don't know them.
        for (key, value) in [(DISCARD, "old"), (PARTITIONER, "none")] {
            let is_set =
                config.contains_key(key) || self.settings_there.iter().any(|there| there == key);
            if is_set && !(key == PARTITIONER && self.stays_table) {
                config.insert(key.to_owned(), value.to_owned());
            }
        }
        for (key, value) in [
            ("retention.ms", UNFINISHED_MS),
            ("retention.bytes", "unlimited"),
            // By this value the cluster knows that the topic takes none of its defaults.
            ("min.compaction.lag.ms", UNFINISHED_MS),
            ("timestamp.type", "create"),
            ("max.batch.bytes", &max_batch_bytes),
        ] {
            config.insert(key.to_owned(), value.to_owned());
        }
        config
    }

    /// The change after the restore: the topic gets its own settings, and defaults for all others.
    pub fn final_settings(&self) -> BTreeMap<String, String> {
        let others = self.restore_settings().into_keys().chain(self.settings_there.iter().cloned());
        let withheld =
            self.withheld_retention().into_keys().map(|key| (key, "unlimited".to_owned()));
        others
            .filter(|key| key != PROTECTED)
            .map(|key| (key, String::new()))
            .chain(self.own_settings())
            .chain(withheld)
            .collect()
    }

    /// The topic's limits that would delete restored records before anybody could use them. Their
    /// age counts from the restore.
    pub fn withheld_retention(&self) -> BTreeMap<String, String> {
        let mut own = self.topic.own_settings();
        let has = |key: &str, value: &str| own.get(key).is_some_and(|it| it == value);
        let deletes = self.topic.records() > 0 && !has("cleanup.policy", "compact");
        let discards_old = !has(DISCARD, "new");
        let has_deleted = |has: &&Extent| {
            self.partitions[has.partition as usize].saved.offsets.start
                < self.topic.log_start(has.partition)
                && has.first_offset < self.topic.log_start(has.partition)
                && has.records > 0
        };
        let largest = self.topic.partitions.iter().filter(has_deleted).map(|has| has.bytes).max();
        own.retain(|key, value| match (key.as_str(), value.parse::<u64>()) {
            ("retention.ms", Ok(ms)) => {
                deletes && (ms <= MINUTE_MS || (largest.is_some() && ms < DAY_MS))
            }
            ("retention.bytes", Ok(bytes)) => deletes && discards_old && largest > Some(bytes),
            _ => false,
        });
        own
    }

    /// The request that creates the topic.
    pub fn new_topic(&self) -> NewTopic {
        NewTopic {
            name: self.name.clone(),
            partitions: self.topic.partitions.len() as u32,
            replicas: self.replicas,
            config: self.restore_settings(),
            ..NewTopic::default()
        }
    }
}
