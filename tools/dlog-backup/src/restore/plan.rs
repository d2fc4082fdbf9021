//! [`TopicPlan`]: what a restore does to a topic. It is made before anything is written.

use super::comparing::SavedPartition;
use crate::archive::batches::{Damage, Extent};
use crate::archive::{Archive, TopicFile};
use dlog_core::TopicId;
use std::collections::BTreeMap;

/// Restored topics, by their names in the backup.
pub type Plans<'a> = BTreeMap<&'a str, &'a TopicPlan>;

pub fn by_name<'a>(plans: impl IntoIterator<Item = &'a TopicPlan>) -> Plans<'a> {
    plans.into_iter().map(|plan| (plan.topic.name.as_str(), plan)).collect()
}

#[derive(Clone, Debug, Default)]
pub struct TopicPlan {
    /// The topic's name in the cluster. Its files and committed offsets have that in `topic`.
    pub name: String,
    /// What the backup has. For a standby that is without the tails.
    pub topic: TopicFile,
    /// The topic's id in the cluster; `None` if it must be created.
    pub there: Option<TopicId>,
    pub partitions: Vec<PartitionPlan>,
    /// Its settings are those of a topic that is being restored, or a partition ends too early.
    pub unfinished: bool,
    /// The names of the settings that the cluster's topic has.
    pub settings_there: Vec<String>,
    /// Whether the cluster's topic is protected, which it stays.
    pub is_protected: bool,
    /// Whether the cluster's topic is this table already, and has records. The rest were then
    /// written to a table, so none of their keys is misplaced.
    pub stays_table: bool,
    /// How many replicas each partition gets.
    pub replicas: u32,
    /// Partitions that are added to a topic that exists.
    pub new_partitions: u32,
    /// How many of the missing records were below the log start at the newest backup, if it says.
    pub deleted_records: Option<u64>,
    /// How many such records stay out.
    pub deleted_left_out: u64,
    /// The records behind open transactions that a standby doesn't get yet.
    pub held_back: u64,
    /// Whether the cluster's topic is the very one that was backed up.
    pub is_original: bool,
}

#[derive(Clone, Debug)]
pub struct PartitionPlan {
    pub saved: SavedPartition,
    /// Its log start and its end in the cluster.
    pub there: std::ops::Range<u64>,
    /// The records that it gets.
    pub missing: u64,
}

impl TopicPlan {
    /// Records that the cluster gets.
    pub fn missing_records(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.missing).sum()
    }

    /// Whether the cluster has none of its records yet.
    pub fn is_empty(&self) -> bool {
        self.missing_records() + self.deleted_left_out == self.topic.records()
    }

    /// Where a partition ends in the cluster.
    pub fn end_there(&self, partition: u32) -> u64 {
        self.partitions.get(partition as usize).map_or(0, |it| it.there.end)
    }

    /// Whether a partition of the cluster has come further than the backup.
    pub fn is_past_backup(&self, partition: u32) -> bool {
        Some(self.end_there(partition)) > self.topic.end(partition)
    }

    /// Leaves out what follows damage in one of its files.
    pub fn end_at(&mut self, archive: &Archive, Damage { path, intact, .. }: &Damage) {
        let Extent { partition, next_offset, .. } = *intact;
        if *path != archive.partition_path(&self.topic.name, partition).display().to_string() {
            self.topic.tails.entry(partition).and_modify(|tail| tail.has = *intact);
            return;
        }
        self.topic.partitions[partition as usize] = *intact;
        self.topic.tails.remove(&partition);
        self.topic.read_to.remove(&partition);
        if let Some(log_start) = self.topic.log_starts.get_mut(partition as usize) {
            *log_start = next_offset.min(*log_start);
        }
    }

    /// Whether nothing is to be done.
    pub fn is_done(&self) -> bool {
        self.there.is_some()
            && !self.unfinished
            && self.missing_records() == 0
            && self.new_partitions == 0
    }

    /// The action, in a word or two.
    pub fn action(&self) -> &'static str {
        match self.there {
            None => "create",
            Some(_) if self.is_done() => "none",
            Some(_) => "go on",
        }
    }
}
