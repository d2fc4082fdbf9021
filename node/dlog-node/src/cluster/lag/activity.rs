//! [`Activity`]: tells running groups from abandoned ones, and finds the offsets that expire soon.

use crate::state::groups::TopicLag;
use dlog_core::TopicId;
use dlog_groups::request::{CommittedOffset, Partition};
use dlog_replication::Catalogue;
use std::collections::{BTreeMap, BTreeSet};

/// Health warns in the second half of the retention, but no earlier than this.
const WARNED_MS_MAX: u64 = 7 * 86_400_000;

#[derive(Default)]
pub(super) struct Activity {
    offsets: BTreeMap<(String, TopicId), Vec<CommittedOffset>>,
    empty_since_ms: BTreeMap<String, i64>,
    /// The topics of the groups with members, as far as they are known.
    topics: BTreeMap<String, Option<BTreeSet<String>>>,
}

impl Activity {
    pub(super) fn new(
        offsets: Vec<(String, Partition, CommittedOffset)>,
        empty_since_ms: BTreeMap<String, i64>,
    ) -> Activity {
        let mut activity = Activity { empty_since_ms, ..Activity::default() };
        for (group, (topic, _), offset) in offsets {
            activity.offsets.entry((group, topic)).or_default().push(offset);
        }
        activity
    }

    pub(super) fn note_members(&mut self, group: &str, topics: Option<&BTreeSet<String>>) {
        self.empty_since_ms.remove(group);
        self.topics.insert(group.to_owned(), topics.cloned());
    }

    pub(super) fn complete(&self, lag: &mut TopicLag, catalogue: &Catalogue, now_ms: i64) {
        lag.is_read = self
            .topics
            .get(&lag.group)
            .is_some_and(|topics| topics.as_ref().is_none_or(|topics| topics.contains(&lag.topic)));
        let topic = catalogue.topic_by_name(&lag.topic);
        let Some(offsets) =
            topic.and_then(|info| self.offsets.get(&(lag.group.clone(), info.topic)))
        else {
            return;
        };
        let empty_since_ms = self.empty_since_ms.get(&lag.group).copied();
        let retention = catalogue.expirations().of_offsets();
        let if_soon = |offset: &CommittedOffset| {
            let warned_ms = WARNED_MS_MAX.min(offset.kept_ms(retention)? / 2);
            offset
                .expires_ms(empty_since_ms, retention)
                .filter(|at| at.saturating_sub_unsigned(warned_ms) <= now_ms)
        };
        lag.committed_ms = offsets.iter().map(|offset| offset.at_ms).max().unwrap_or_default();
        lag.expires_ms = if lag.is_read { None } else { offsets.iter().filter_map(if_soon).min() };
    }
}
