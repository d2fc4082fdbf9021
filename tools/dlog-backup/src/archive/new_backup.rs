//! [`NewBackup`]: a backup of records that don't come from a running cluster.

use super::batches::{BatchWriter, Extent};
use super::{Archive, TopicFile, first_file, private_dir};
use crate::missing::Missing;
use anyhow::bail;
use dlog_core::TopicName;
use jiff::Timestamp;
use std::path::Path;

/// A backup of topics without users and committed offsets. A restore
/// reports the topics that weren't finished.
#[derive(Debug)]
pub struct NewBackup(Archive);

impl NewBackup {
    /// Begins a backup of these topics.
    ///
    /// # Errors
    /// If the directory isn't empty, or can't be written.
    pub fn create(dir: &Path, cluster_id: &str, topics: &[String]) -> anyhow::Result<NewBackup> {
        // It would replace the settings in an existing backup, and couldn't fill that one's gaps.
        if let Some(file) = first_file(dir)? {
            bail!("{} isn't empty: it contains {file}; use another directory", dir.display());
        }
        let archive = Archive::for_backup(dir, cluster_id)?;
        archive.begin(topics, |_| false)?;
        archive.stage_groups(&[], true, &[])?;
        archive.finish(&[], &[])?;
        Ok(NewBackup(archive))
    }

    /// Creates the file of a partition.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn partition(&self, topic: &TopicName, partition: u32) -> anyhow::Result<BatchWriter> {
        private_dir(&self.0.topic_dir(topic.as_str()))?;
        BatchWriter::open(
            &self.0.partition_path(topic.as_str(), partition),
            Extent::empty(partition),
        )
    }

    /// Adds a topic whose files are synced. Returns what it lacks.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn finish_topic(&mut self, mut topic: TopicFile) -> anyhow::Result<Vec<Missing>> {
        topic
            .read_to
            .retain(|partition, end| *end > topic.partitions[*partition as usize].next_offset);
        topic.backed_up_at = Some(Timestamp::now().to_string());
        self.0.write_topic(&topic)?;
        self.0.finish(&[&topic], &[])?;
        Ok(super::gaps::of_topic(&topic))
    }
}
