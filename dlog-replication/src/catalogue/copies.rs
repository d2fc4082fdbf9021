//! What the catalogue knows of topics that were copied from another cluster. A mirror keeps no
//! state, so what must outlive it is here, where health and metrics find it too.

use super::state::Key;
use super::{Catalogue, TopicInfo};
use crate::changes::Changes;
use crate::command::{CopyLoss, CopyNote, NoteCopies};
use crate::level::past;
use crate::outcome::CommandOutcome;
use crate::shared_map::SharedMap;
use dlog_core::{ProducerId, TopicId};
use prost::Message;
use std::sync::Arc;

/// With more losses than this, those of a partition are joined, with all that lies between them.
const LOSSES_MAX: usize = 256;

/// The notes on the copy with one name. Times are in milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CopyInfo {
    /// The topic that all fields but `promoted_from` are about. It may have been deleted.
    #[prost(uint64, tag = "1")]
    pub topic: u64,
    /// The copy has all that its source had at this time; 0 if it has never caught up.
    #[prost(int64, tag = "3")]
    pub current_ms: i64,
    /// The longest time for which a record may have waited to be copied.
    #[prost(uint64, tag = "4")]
    pub longest_wait_ms: u64,
    /// The end of each partition when it was promoted.
    #[prost(uint64, repeated, tag = "5")]
    pub ends: Vec<u64>,
    #[prost(message, repeated, tag = "6")]
    pub losses: Vec<CopyLoss>,
    /// Whether it has taken the place of another cluster's topic, whose producers may still run.
    #[prost(bool, tag = "7")]
    pub has_foreign_producers: bool,
    /// The `mirror.source` of a promoted topic with this name that was deleted.
    #[prost(string, tag = "2")]
    pub promoted_from: String,
}

/// By the topic's name. Shared, because a node copies the catalogue for each batch of commands.
pub(crate) type Copies = SharedMap<String, Arc<CopyInfo>>;

impl CopyInfo {
    fn take(&mut self, note: &CopyNote, topic: &TopicInfo, now_ms: i64) {
        self.promoted_from.clear();
        if note.current_ms != 0 {
            let before = if self.current_ms == 0 { topic.requested_at.0 } else { self.current_ms };
            self.longest_wait_ms =
                self.longest_wait_ms.max(now_ms.saturating_sub(before).max(0) as u64);
            // The bound lets a right clock replace the time of one that was ahead.
            self.current_ms = self.current_ms.max(note.current_ms).min(now_ms);
        }
        if !note.ends.is_empty() {
            self.ends = note.ends.iter().copied().take(topic.partitions as usize).collect();
        }
        self.losses.retain(|loss| !note.forgotten.contains(loss));
        self.losses.extend(
            note.losses
                .iter()
                .filter(|loss| loss.partition < topic.partitions && loss.from < loss.to),
        );
        self.losses.sort_by_key(|loss| (loss.partition, loss.is_skipped, loss.from));
        self.join_losses(false);
        self.join_losses(self.losses.len() > LOSSES_MAX);
    }

    fn join_losses(&mut self, across_gaps: bool) {
        self.losses.dedup_by(|later, earlier| {
            let is_alike =
                (later.partition, later.is_skipped) == (earlier.partition, earlier.is_skipped);
            let joins = is_alike && (across_gaps || later.from <= earlier.to);
            if joins {
                earlier.to = earlier.to.max(later.to);
            }
            joins
        });
    }
}

impl Catalogue {
    /// The notes on all copies by name, also on promoted ones that were deleted.
    pub fn copies(&self) -> impl Iterator<Item = (&str, &CopyInfo)> {
        self.copies.iter().map(|(name, info)| (name.as_str(), &**info))
    }

    /// The notes on this very topic.
    pub fn copy_of(&self, topic: &TopicInfo) -> Option<&CopyInfo> {
        self.copies
            .get(topic.name.as_str())
            .map(|info| &**info)
            .filter(|info| info.topic == topic.topic.0)
    }

    /// Whether a mirror or a restore has made this topic. Below level 9, a finished restore of the
    /// cluster's own backup leaves no trace.
    pub fn is_copy(&self, topic: &TopicInfo) -> bool {
        topic.settings.marks_a_copy() || self.copy_of(topic).is_some()
    }

    /// Whether two producers of a topic could have this id, and so take each other's batches for
    /// retries.
    pub fn is_ambiguous(&self, producer: ProducerId, topic: &TopicInfo) -> bool {
        producer.is_counted() && self.copy_of(topic).is_some_and(|info| info.has_foreign_producers)
    }

    pub(super) fn note_copies(
        &mut self,
        command: &NoteCopies,
        changes: &mut Changes,
    ) -> CommandOutcome {
        for note in &command.notes {
            let Some(topic) = self.topic(TopicId(note.topic)).cloned() else { continue };
            if note.is_restored {
                self.change_copy(&topic, changes, |info| info.has_foreign_producers = true);
            } else if topic.settings.mirrors().is_some() {
                self.change_copy(&topic, changes, |info| info.take(note, &topic, command.now_ms));
            }
        }
        CommandOutcome::CopiesNoted
    }

    /// Notes a topic that a restore has created, since its settings show that only until the
    /// restore ends.
    pub(super) fn note_creation(&mut self, topic: TopicId, changes: &mut Changes) {
        let topic = self.topic(topic).expect("it has just been created");
        if self.level >= past::RESTORE_NOTES && topic.settings.is_being_restored() {
            self.change_copy(&topic.clone(), changes, |_| {});
        }
    }

    /// Notes the end of a mirror. One that ended below level 6 has this cluster's own producers
    /// with counted ids, which must go on.
    pub(super) fn note_alteration(&mut self, altered: &TopicInfo, changes: &mut Changes) {
        let was_mirror =
            self.topic(altered.topic).is_some_and(|before| before.settings.mirrors().is_some());
        if was_mirror && altered.settings.mirrors().is_none() {
            self.change_copy(altered, changes, |info| info.has_foreign_producers = true);
        }
    }

    /// The name of a promoted topic is remembered, so that no mirror brings its records back.
    pub(super) fn note_deletion(&mut self, topic: &TopicInfo, changes: &mut Changes) {
        if let Some(source) = topic.settings.promoted_from() {
            self.change_copy(topic, changes, |info| source.clone_into(&mut info.promoted_from));
        } else if self.copy_of(topic).is_some_and(|info| info.promoted_from.is_empty()) {
            self.copies.remove(topic.name.as_str());
            changes.delete(Key::Copy(topic.name.to_string()));
        }
    }

    fn change_copy(
        &mut self,
        topic: &TopicInfo,
        changes: &mut Changes,
        change: impl FnOnce(&mut CopyInfo),
    ) {
        if self.level < past::COPY_NOTES {
            return;
        }
        let info = Arc::make_mut(self.copies.get_or_default(topic.name.to_string()));
        if info.topic != topic.topic.0 {
            let promoted_from = std::mem::take(&mut info.promoted_from);
            *info = CopyInfo { topic: topic.topic.0, promoted_from, ..CopyInfo::default() };
        }
        change(info);
        changes.put(Key::Copy(topic.name.to_string()), info);
    }
}
