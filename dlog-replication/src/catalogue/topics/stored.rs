//! Converts topics and partitions to their values in the state store, and back.

use super::{PartitionInfo, TopicInfo, Topics};
use crate::catalogue::state::{Key, PartitionValue, TopicValue};
use crate::changes::Changes;
use crate::settings::TopicSettings;
use dlog_core::recovery_gaps::RecoveryGaps;
use dlog_core::topic_name::TopicName;
use dlog_core::{LogId, LogIndex, PartitionIndex, ReplicaId, Term, TimestampMs, TopicId};

impl Topics {
    pub(crate) fn load_topic(&mut self, topic: TopicId, value: TopicValue) -> Result<(), String> {
        let settings = value.settings.unwrap_or_default();
        settings.validate().map_err(|error| error.to_string())?;
        let info = TopicInfo {
            topic,
            namespace: value.namespace,
            name: TopicName::new(&value.name).map_err(|error| error.to_string())?,
            partitions: value.partitions,
            replicas: value.replicas,
            settings,
            requested_at: TimestampMs(value.requested_at_ms),
            created_at: LogIndex(value.created_at),
            first_log: LogId(value.first_log),
            was_tiered: value.was_tiered,
            left_compaction: value.left_compaction,
        };
        self.topics.insert(topic, info);
        Ok(())
    }

    pub(crate) fn load_partition(
        &mut self,
        topic: TopicId,
        index: PartitionIndex,
        value: PartitionValue,
    ) -> Result<(), String> {
        let replicas =
            |ids: Vec<u64>| -> Vec<ReplicaId> { ids.into_iter().map(ReplicaId).collect() };
        let mut holders = replicas(value.holders);
        if holders.is_empty() {
            holders = replicas(value.intended.clone());
            holders.sort_unstable();
        }
        let info = PartitionInfo {
            topic,
            index,
            log: LogId(value.log),
            creation: replicas(value.creation),
            intended: replicas(value.intended),
            intent: LogIndex(value.intent),
            confirmed: replicas(value.confirmed),
            confirmed_intent: LogIndex(value.confirmed_intent),
            confirmed_membership: LogIndex(value.confirmed_membership),
            holders,
            preferred: ReplicaId(value.preferred),
            chosen: value.chosen,
            first_term: Term(value.first_term),
            added_at: LogIndex(value.added_at),
            gaps: RecoveryGaps::of_bounds(&value.gaps),
        };
        self.partitions.insert((topic, index), info);
        Ok(())
    }

    pub(crate) fn save_all(&self, changes: &mut Changes) {
        self.topics.values().for_each(|info| put_topic(info, changes));
        self.partitions.values().for_each(|info| put_partition(info, changes));
    }
}

pub(super) fn put_topic(info: &TopicInfo, changes: &mut Changes) {
    let value = TopicValue {
        namespace: info.namespace.clone(),
        name: info.name.as_str().to_owned(),
        partitions: info.partitions,
        replicas: info.replicas,
        settings: Some(info.settings.clone())
            .filter(|settings| *settings != TopicSettings::default()),
        requested_at_ms: info.requested_at.0,
        created_at: info.created_at.0,
        first_log: info.first_log.0,
        was_tiered: info.was_tiered,
        left_compaction: info.left_compaction,
    };
    changes.put(Key::Topic(info.topic), &value);
}

pub(super) fn put_partition(info: &PartitionInfo, changes: &mut Changes) {
    let numbers = |replicas: &[ReplicaId]| replicas.iter().map(|replica| replica.0).collect();
    let value = PartitionValue {
        log: info.log.0,
        creation: numbers(&info.creation),
        intended: numbers(&info.intended),
        intent: info.intent.0,
        confirmed: numbers(&info.confirmed),
        confirmed_intent: info.confirmed_intent.0,
        confirmed_membership: info.confirmed_membership.0,
        // After a confirmation the holders are the intended replicas.
        holders: if info.is_confirmed() { Vec::new() } else { numbers(&info.holders) },
        preferred: info.preferred.0,
        chosen: info.chosen,
        first_term: info.first_term.0,
        added_at: info.added_at.0,
        gaps: info.gaps.bounds(),
    };
    changes.put(Key::Partition(info.topic, info.index), &value);
}
