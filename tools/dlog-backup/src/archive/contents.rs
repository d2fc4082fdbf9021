//! [`Contents`]: the list of what belongs to a backup, so that a lost file or directory is noticed.

use super::{Archive, BadFile, ClusterFile, TopicFile, names, users, write_json};
use dlog_core::TopicName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};

/// Part of `cluster.json`. Version 0.2 neither writes nor updates it, so a directory that isn't
/// listed belongs to the backup too.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct Contents {
    /// Topics that were saved, with their ids. An id is unknown if `topic.json` was already lost.
    pub topics: BTreeMap<String, Option<u64>>,
    /// Topics whose first backup hasn't ended.
    pub unfinished: BTreeSet<String>,
    /// Whether there is a `users.json`.
    pub users: bool,
    /// For each topic that was last saved from survivors, the coordinators whose committed offsets
    /// none of them had.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unsaved_offset_logs: BTreeMap<String, BTreeSet<u32>>,
    /// Whether the staged files count. See `staging.rs`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_switching: bool,
}

impl Archive {
    pub(super) fn contents(&self) -> MutexGuard<'_, Option<Contents>> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Names of the topics that it has or should have, sorted.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn topic_names(&self) -> anyhow::Result<Vec<String>> {
        let mut names = self.topic_folders()?;
        if let Some(Contents { topics, unfinished, .. }) = &*self.contents() {
            names.extend(topics.keys().chain(unfinished).cloned());
        }
        Ok(Vec::from_iter(names))
    }

    /// Directories with files of a topic. Anything else in `topics` is ignored.
    fn topic_folders(&self) -> anyhow::Result<BTreeSet<String>> {
        let mut folders = BTreeSet::new();
        for name in names(&self.dir.join("topics"))? {
            let is_folder = TopicName::new(&name).is_ok() && self.topic_dir(&name).is_dir();
            if is_folder && (self.topic_path(&name).exists() || self.has_records(&name)?) {
                folders.insert(name);
            }
        }
        Ok(folders)
    }

    /// Whether a topic's directory has a file of batches that isn't empty.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn has_records(&self, topic: &str) -> anyhow::Result<bool> {
        let names = names(&self.topic_dir(topic))?;
        let mut partitions =
            names.iter().filter_map(|name| name.strip_suffix(".batches")?.parse().ok());
        Ok(partitions.any(|partition| {
            self.partition_path(topic, partition).metadata().is_ok_and(|file| file.len() > 0)
        }))
    }

    /// The id under which a topic is listed.
    pub fn listed_id(&self, topic: &str) -> Option<u64> {
        *self.contents().as_ref()?.topics.get(topic)?
    }

    /// A topic for a restore; `None` if it was deleted before its first backup ended.
    ///
    /// # Errors
    /// [`BadFile`] if it should be there and isn't; that it can't be read.
    pub fn finished_topic(&self, name: &str) -> anyhow::Result<Option<TopicFile>> {
        let is_saved =
            self.contents().as_ref().is_some_and(|contents| contents.topics.contains_key(name));
        let is_expected =
            self.contents().as_ref().is_none_or(|contents| contents.unfinished.contains(name));
        let why = match self.topic(name)? {
            Some(topic) if topic.backed_up_at.is_some() => return Ok(Some(topic)),
            None if is_saved && !self.topic_dir(name).exists() => {
                "the topic's directory is missing; if you removed it, back up again or remove its \
                 name from cluster.json"
            }
            None if is_saved || self.has_records(name)? => "the file is missing",
            _ if is_saved || is_expected => {
                "the topic's first backup wasn't finished; back up again"
            }
            _ => return Ok(None),
        };
        Err(BadFile::new(&self.topic_path(name), why).into())
    }

    /// Lists the topics that a backup is about to save, so that it is incomplete until it has them.
    /// Returns the listed topics whose directories were removed; they are listed no longer.
    ///
    /// # Errors
    /// If it can't be read or written.
    pub fn begin(
        &self,
        chosen: &[String],
        is_deleted: impl Fn(&str) -> bool,
    ) -> anyhow::Result<Vec<String>> {
        let folders = self.topic_folders()?;
        let mut contents = self.contents().clone().unwrap_or_default();
        let removed =
            Vec::from_iter(contents.topics.keys().filter(|name| !folders.contains(*name)).cloned());
        contents.topics.retain(|name, _| folders.contains(name));
        contents.unsaved_offset_logs.retain(|name, _| folders.contains(name));
        for name in &folders {
            if contents.topics.contains_key(name) {
                continue;
            }
            match self.topic(name).ok().flatten() {
                Some(topic) if topic.backed_up_at.is_none() => {
                    contents.unfinished.extend([topic.name])
                }
                topic => contents.topics.extend([(name.clone(), topic.map(|topic| topic.id))]),
            }
        }
        contents.unfinished.extend(chosen.iter().cloned());
        contents.unfinished.retain(|name| !contents.topics.contains_key(name) && !is_deleted(name));
        self.write_contents(contents)?;
        Ok(removed)
    }

    /// Whether an earlier backup has finished a topic.
    pub fn has_topics(&self) -> bool {
        self.contents().as_ref().is_some_and(|contents| !contents.topics.is_empty())
    }

    /// Lists what a backup has saved, and lets its staged files count. The topics in `deleted` are
    /// expected no longer.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn finish(&self, saved: &[&TopicFile], deleted: &[String]) -> anyhow::Result<()> {
        let mut contents = self.contents().clone().unwrap_or_default();
        contents.topics.extend(saved.iter().map(|topic| (topic.name.clone(), Some(topic.id))));
        contents
            .unfinished
            .retain(|name| !contents.topics.contains_key(name) && !deleted.contains(name));
        contents.is_switching = true;
        self.write_contents(contents)?;
        self.settle_staged()?;
        saved.iter().for_each(|topic| self.remove_old_tails(topic));
        Ok(())
    }

    /// Notes the coordinators that a survivor lacks (`None` for the leaders), once the committed
    /// offsets in these topics are saved. [`Archive::finish`] writes the note. A login that doesn't
    /// see all groups fills no gap.
    pub fn note_offset_logs(
        &self,
        saved: &[&TopicFile],
        lacking: Option<&BTreeSet<u32>>,
        sees_all: bool,
    ) {
        let mut contents = self.contents();
        let unsaved = &mut contents.get_or_insert_default().unsaved_offset_logs;
        for topic in saved {
            if let Some(lacking) = lacking {
                let logs = unsaved.entry(topic.name.clone()).or_insert_with(|| lacking.clone());
                logs.retain(|log| !sees_all || lacking.contains(log));
            } else if sees_all {
                unsaved.remove(&topic.name);
            }
        }
    }

    pub(super) fn write_contents(&self, mut contents: Contents) -> anyhow::Result<()> {
        contents.users |= self.dir.join(users::FILE).exists();
        *self.contents() = Some(contents.clone());
        write_json(
            &self.dir.join("cluster.json"),
            &ClusterFile::new(&self.cluster_id, Some(contents)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::batches::Extent;
    use std::fs;

    fn topic(name: &str, is_finished: bool) -> TopicFile {
        let (backed_up_at, partitions) = (is_finished.then(String::new), vec![Extent::empty(0)]);
        TopicFile { name: name.into(), id: 7, backed_up_at, partitions, ..TopicFile::default() }
    }

    fn problem(archive: &Archive, name: &str) -> String {
        archive.finished_topic(name).expect_err(name).downcast::<BadFile>().expect("damage").why
    }

    #[test]
    fn a_backup_that_was_interrupted_is_incomplete_until_it_has_every_topic() {
        let dir = tempfile::tempdir().expect("a folder");
        let archive = Archive::for_backup(dir.path(), "c").expect("an empty folder");
        archive.begin(&["done", "half", "waiting"].map(String::from), |_| false).expect("written");
        archive.write_topic(&topic("done", true)).expect("written");
        archive.write_topic(&topic("half", false)).expect("written");
        drop(archive);
        let archive = Archive::for_backup(dir.path(), "c").expect("the same folder");
        assert_eq!(archive.topic_names().expect("readable"), ["done", "half", "waiting"]);
        assert!(archive.finished_topic("done").expect("intact").is_some());
        assert!(
            ["half", "waiting"]
                .iter()
                .all(|name| problem(&archive, name).contains("wasn't finished"))
        );
        archive.begin(&[], |_| true).expect("written");
        assert_eq!(archive.topic_names().expect("readable"), ["done", "half"]);
        assert_eq!(archive.finished_topic("half").expect("the cluster has deleted it"), None);
    }

    #[test]
    fn a_removed_folder_is_damage_until_the_next_backup() {
        let dir = tempfile::tempdir().expect("a folder");
        let archive = Archive::for_backup(dir.path(), "c").expect("an empty folder");
        archive.write_topic(&topic("t", true)).expect("written");
        archive.finish(&[&topic("t", true)], &[]).expect("written");
        fs::remove_dir_all(dir.path().join("topics/t")).expect("our own folder");
        assert!(problem(&archive, "t").contains("directory is missing"));
        assert_eq!(archive.begin(&[], |_| true).expect("written"), ["t"]);
        assert!(archive.topic_names().expect("readable").is_empty());
    }

    #[test]
    fn committed_offsets_are_missing_until_some_run_has_had_each_log() {
        let dir = tempfile::tempdir().expect("a folder");
        let archive = Archive::for_backup(dir.path(), "c").expect("an empty folder");
        let warns_after = |lacking: Option<[u32; 2]>| {
            archive.note_offset_logs(
                &[&topic("t", true)],
                lacking.map(BTreeSet::from).as_ref(),
                true,
            );
            !archive.may_be_missing(&[topic("t", true)]).is_empty()
        };
        let runs = [Some([1, 2]), None, Some([1, 2]), Some([2, 3]), Some([1, 3])];
        assert_eq!(runs.map(warns_after), [true, false, true, true, false]);
    }

    #[test]
    fn records_without_a_description_are_damage_even_without_a_list() {
        let dir = tempfile::tempdir().expect("a folder");
        let archive = Archive::for_backup(dir.path(), "c").expect("an empty folder");
        fs::create_dir(dir.path().join("topics/t")).expect("our own folder");
        fs::write(archive.partition_path("t", 0), "batches").expect("our own file");
        assert_eq!(problem(&archive, "t"), "the file is missing");
    }
}
