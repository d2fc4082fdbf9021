//! The tiered topics that were deleted lately, so that only their objects are deleted.
//!
//! A log's id doesn't say whose objects its folder has: a cluster that is started from snapshots of
//! its disks gives the ids of the topics that it has lost to new ones.

use super::state::{DeletedTopic, Key};
use super::{Catalogue, TopicInfo};
use crate::changes::Changes;
use crate::level::past;
use dlog_core::{LogId, LogIndex, TopicId};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Objects stay for ever if so many other tiered topics are deleted before their turn comes.
const TOPICS_MAX: usize = 10_000;

/// Which objects in the folder of a deleted log may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletedObjects<'a> {
    /// All but those that name another topic.
    Of(TopicId, &'a str),
    /// The log is older than these records, so its topic isn't known.
    All,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeletedTiered {
    /// The first log that was created at [`past::DELETED_TOPICS`]; 0 if all were.
    pub(super) first_log: LogId,
    /// By the index of their deletion. Copies of the catalogue share them.
    topics: Arc<BTreeMap<LogIndex, DeletedTopic>>,
}

impl DeletedTiered {
    pub(super) fn load(&mut self, index: LogIndex, topic: DeletedTopic) {
        Arc::make_mut(&mut self.topics).insert(index, topic);
    }

    pub(super) fn insert(
        &mut self,
        index: LogIndex,
        info: &TopicInfo,
        logs: &[Range<LogId>],
        changes: &mut Changes,
    ) {
        let logs = logs.iter().flat_map(|run| [run.start.0, run.end.0]).collect();
        let topic = DeletedTopic { topic: info.topic.0, name: info.name.to_string(), logs };
        changes.put(Key::DeletedTopic(index), &topic);
        self.load(index, topic);
        if self.topics.len() > TOPICS_MAX
            && let Some((oldest, _)) = Arc::make_mut(&mut self.topics).pop_first()
        {
            changes.delete(Key::DeletedTopic(oldest));
        }
    }

    pub(super) fn save_all(&self, changes: &mut Changes) {
        self.topics.iter().for_each(|(index, topic)| changes.put(Key::DeletedTopic(*index), topic));
    }
}

impl Catalogue {
    /// `None` if the log exists, or if its topic never had objects.
    pub fn deleted_objects(&self, log: LogId) -> Option<DeletedObjects<'_>> {
        self.deleted_at(log)?;
        let has_log = |topic: &&DeletedTopic| {
            let (runs, _) = topic.logs.as_chunks();
            runs.iter().any(|&[start, end]| (start..end).contains(&log.0))
        };
        match self.deleted_tiered.topics.values().rev().find(has_log) {
            Some(topic) => Some(DeletedObjects::Of(TopicId(topic.topic), &topic.name)),
            None if self.level < past::DELETED_TOPICS || log < self.deleted_tiered.first_log => {
                Some(DeletedObjects::All)
            }
            None => None,
        }
    }
}
