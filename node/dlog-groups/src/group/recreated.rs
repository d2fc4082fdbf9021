//! Fences the members that are older than a topic. Some clients send no leader epoch, so they don't
//! notice that a topic was created again, and read on at their old offsets.

use super::{Answers, Caller, Group, Phase};
use crate::consumer_format;
use crate::machine::Topics;
use crate::request::{CONSUMER, Commit, CommittedOffset, Partition};
use dlog_core::MonotonicTime;
use std::collections::BTreeSet;

/// So many ids fit into the room that `size.rs` leaves in a group's value.
const TOPICS_MAX: usize = 2_000;

impl<C: Caller> Group<C> {
    /// Notes which topics the names mean in this generation. The members look up their offsets
    /// only afterwards.
    pub(crate) fn note_topics(&mut self, topics: &dyn Topics) {
        if self.kind != CONSUMER {
            return self.topics.clear();
        }
        let names = self.subscriptions().filter_map(|it| consumer_format::topics(it)).flatten();
        let ids = BTreeSet::from_iter(names.filter_map(|name| Some(topics.find(&name)?.0)));
        self.topics = if ids.len() <= TOPICS_MAX { ids } else { BTreeSet::new() };
    }

    /// Returns the partitions whose offsets may be those of a deleted topic. If there are any, a
    /// rebalance makes the members start where the new topic says.
    pub(crate) fn fence(
        &mut self,
        now: MonotonicTime,
        commit: &Commit,
        topics: Option<&dyn Topics>,
        out: &mut Answers<C>,
    ) -> BTreeSet<Partition> {
        let Some(topics) = topics else { return BTreeSet::new() };
        // The node has checked an epoch, and offset 0 skips nothing. Sarama always sends epoch 0.
        let is_doubtful = |((topic, _), offset): &&(Partition, CommittedOffset)| {
            offset.epoch <= 0 && offset.offset > 0 && !self.topics.contains(topic)
        };
        let doubtful = commit.positions.iter().filter(is_doubtful);
        let doubtful = BTreeSet::from_iter(doubtful.map(|(partition, _)| *partition));
        let has_all_topics = || self.topics.iter().all(|topic| topics.name(*topic).is_some());
        if doubtful.is_empty() || self.members.is_empty() || has_all_topics() {
            return BTreeSet::new();
        }
        if self.phase == Phase::Stable {
            self.rebalance(now, out);
        }
        doubtful
    }
}
