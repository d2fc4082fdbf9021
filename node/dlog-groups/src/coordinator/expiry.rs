//! Deletes the offsets that nobody has read for their retention time, if they have one, and the
//! groups without offsets.

use super::{Coordinator, Outcome};
use crate::committed_offsets;
use crate::consumer_format;
use crate::group::{Caller, Group, SOLE_READER};
use crate::machine::{Environment, Now};
use crate::message::Message;
use crate::request::{CONSUMER, CommittedOffset, PhaseName};
use crate::state::{encode_offset, offset_key};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a group without members and offsets is listed, unless the cluster has a retention.
const UNUSED_GROUP_KEPT: Duration = Duration::from_hours(7 * 24);

/// Who may still need a group's offsets.
enum Readers {
    /// It has had no members since this time.
    Gone(i64),
    /// Its members read just these topics.
    Of(BTreeSet<String>),
    /// It is a queue, or the topics of its members aren't known now.
    Any,
}

impl<C: Caller, const EPOCH_MAX: i16> Coordinator<C, EPOCH_MAX> {
    pub(super) fn expire_groups(
        &mut self,
        now: Now,
        node: &impl Environment,
        outcome: &mut Outcome<C>,
    ) {
        let changed = outcome.changes.iter().map(|(key, _)| key.clone()).collect();
        let search = Search { wall_ms: now.wall_ms(), node, changed };
        let classic = self.groups.iter().map(|(name, group)| (name.clone(), readers_of(group)));
        let of_new_protocol = self
            .consumer_groups
            .iter()
            .map(|(name, group)| (name.clone(), Readers::Of(group.topics())));
        let queues = self.queues.keys().map(|name| (name.clone(), Readers::Any));
        for (name, readers) in Vec::from_iter(classic.chain(of_new_protocol).chain(queues)) {
            let Readers::Gone(since) = readers else {
                search.expire_offsets(&name, &readers, outcome);
                continue;
            };
            // The state lacks what this step has committed, so a new commit would look old.
            if self.touched.contains(&name) || self.staging.has(&name) {
                continue;
            }
            if since > now.wall_ms()
                && let Some(group) = self.touch(&name)
            {
                group.set_empty_since(now.wall_ms());
            }
            let is_left = search.expire_offsets(&name, &readers, outcome);
            let kept = node.offsets_retention().unwrap_or(UNUSED_GROUP_KEPT);
            if !is_left && search.has_expired(since.saturating_add(kept.as_millis() as i64)) {
                self.forget(&name, &mut outcome.changes);
            }
        }
    }
}

fn readers_of<C: Caller>(group: &Group<C>) -> Readers {
    if let Some(since) = group.empty_since_ms() {
        return Readers::Gone(since);
    }
    if group.phase() != PhaseName::Stable || ![CONSUMER, SOLE_READER].contains(&group.kind()) {
        return Readers::Any;
    }
    let topics: Option<Vec<_>> =
        group.subscriptions().map(|bytes| consumer_format::topics(bytes)).collect();
    topics.map_or(Readers::Any, |topics| Readers::Of(topics.into_iter().flatten().collect()))
}

struct Search<'a, E> {
    wall_ms: i64,
    node: &'a E,
    /// The keys that this step has changed. Their stored values are outdated.
    changed: BTreeSet<Vec<u8>>,
}

impl<E: Environment> Search<'_, E> {
    /// Also deletes the offsets of deleted topics. Returns whether any is left.
    fn expire_offsets<C>(&self, group: &str, readers: &Readers, outcome: &mut Outcome<C>) -> bool {
        let mut is_left = false;
        let mut topics = BTreeSet::new();
        for (partition, stored) in committed_offsets::all(self.node.state(), group) {
            let key = offset_key(group, partition);
            let topic = self.node.topic_name(partition.0);
            if !self.node.topic_exists(partition.0) {
                outcome.changes.push((key, None));
            } else if self.changed.contains(&key) {
                is_left = true;
            } else if let Some(kept) = self.kept(stored.clone(), topic.as_deref(), readers) {
                is_left = true;
                outcome.changes.extend((kept != stored).then(|| (key, Some(encode_offset(&kept)))));
            } else {
                topics.extend(topic);
                outcome.changes.push((key, None));
            }
        }
        if !topics.is_empty() {
            outcome.messages.push(Message::Expired {
                group: group.to_owned(),
                topics: topics.into_iter().collect(),
            });
        }
        is_left
    }

    /// The offset as it is to be stored; `None` if it has expired.
    fn kept(
        &self,
        mut offset: CommittedOffset,
        topic: Option<&str>,
        readers: &Readers,
    ) -> Option<CommittedOffset> {
        let empty_since_ms = match (readers, topic) {
            (Readers::Gone(since), _) => Some(*since),
            (Readers::Of(topics), Some(topic)) if topics.contains(topic) => {
                return Some(CommittedOffset { left_ms: None, ..offset });
            }
            // An idle topic's last commit may be old, and its only member may just be restarting.
            (Readers::Of(_), Some(_)) => {
                offset.left_ms =
                    Some(offset.left_ms.map_or(self.wall_ms, |left| left.min(self.wall_ms)));
                None
            }
            (Readers::Of(_), None) | (Readers::Any, _) => return Some(offset),
        };
        // If a clock was ahead, the offset would stay for as much longer.
        offset.at_ms = offset.at_ms.min(self.wall_ms);
        let expires_ms = offset.expires_ms(empty_since_ms, self.node.offsets_retention());
        expires_ms.is_none_or(|at| !self.has_expired(at)).then_some(offset)
    }

    fn has_expired(&self, expires_ms: i64) -> bool {
        expires_ms <= self.wall_ms && self.node.may_expire(expires_ms)
    }
}
