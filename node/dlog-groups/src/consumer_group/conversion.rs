//! Turns a classic group into one of the new protocol and back, while its members go on reading.
//!
//! The group's stored value decides what it is: one with members is classic, whatever keys of
//! members of the new protocol there are. So a conversion writes those keys before that value, or
//! deletes them after it, and each prefix of it is the group before or the group after.

use super::member::classic::{Classic, by_id};
use super::{ConsumerGroup, Member};
use crate::changes::Change;
use crate::machine::Topics;
use crate::request::{CONSUMER, Join};
use crate::state::{GroupValue, member_key};
use dlog_core::MonotonicTime;
use dlog_core::limits::MIB;
use std::collections::{BTreeMap, BTreeSet};

/// A larger group may not fit into the one value of a classic group, and keeps the new protocol.
const CLASSIC_BYTES_MAX: usize = MIB / 2;

impl ConsumerGroup {
    /// The group in which these members own what they may be reading. `None` unless they are
    /// consumers whose assignments the coordinator can make.
    pub(crate) fn of_classic(
        name: &str,
        now: MonotonicTime,
        value: GroupValue,
        topics: &dyn Topics,
    ) -> Option<ConsumerGroup> {
        if value.kind != CONSUMER {
            return None;
        }
        let mut group = ConsumerGroup::new(name, value.generation);
        let mut claims = Vec::new();
        for stored in value.members {
            let id = stored.member.clone();
            let classic = Classic::load(stored.protocols.clone());
            let subscribed = classic.subscribed()?;
            claims.push((i32::MAX, id.clone(), classic.assigned(&stored.assignment)?));
            let member = Member::of_classic(now, stored, value.generation, &subscribed, topics);
            // A cooperative member reads these until it has joined again without them.
            claims.push((subscribed.generation, id.clone(), subscribed.owned));
            if !member.fits(&id) {
                return None;
            }
            group.bytes += member.bytes(&id);
            group.members.insert(id, member);
        }
        claims.sort_by_key(|(generation, ..)| std::cmp::Reverse(*generation));
        for (_, id, partitions) in claims {
            let member = group.members.get_mut(&id).expect("each claim is a member's");
            for partition in by_id(&partitions, topics) {
                if group.owned.insert(partition) {
                    member.owned.insert(partition, value.generation);
                    member.target.insert(partition);
                }
            }
        }
        group.is_stale = !(value.is_assigned && group.has_owners_for_all());
        group.members.iter().all(|(id, member)| member.fits(id)).then_some(group)
    }

    /// Whether each subscribed partition is owned by a member that subscribes to it.
    fn has_owners_for_all(&self) -> bool {
        let owns_its_topics = |member: &Member| {
            member.owned.keys().all(|(topic, _)| member.subscription.topics.contains_key(topic))
        };
        let topics = self.members.values().flat_map(|member| &member.subscription.topics);
        let partitions: u32 = BTreeMap::from_iter(topics).into_values().sum();
        self.members.values().all(owns_its_topics) && self.owned.len() == partitions as usize
    }

    /// The changes that store a group of [`ConsumerGroup::of_classic`].
    pub(crate) fn store(&self, wall_ms: i64) -> Vec<Change> {
        let of_member =
            |(id, member): (&String, &Member)| (member_key(&self.name, id), Some(member.encode()));
        let mut changes = Vec::from_iter(self.members.iter().map(of_member));
        self.save(wall_ms, &mut changes);
        changes
    }

    /// The changes that follow the value of the classic group.
    pub(crate) fn deletions(&self) -> impl Iterator<Item = Change> {
        self.members.keys().map(|id| (member_key(&self.name, id), None))
    }

    pub(crate) fn has_only_classic_members(&self) -> bool {
        !self.members.is_empty() && self.members.values().all(|member| member.classic.is_some())
    }

    /// The classic group, in a rebalance, once it has only such members. They must have one epoch,
    /// or some would lose their partitions without a commit.
    pub(crate) fn to_classic(&self, topics: &dyn Topics) -> Option<GroupValue> {
        if !self.has_only_classic_members() {
            return None;
        }
        let generation = self.members.values().next()?.epoch;
        let is_settled = |member: &Member| member.epoch == generation && !member.is_revoking();
        if !self.members.values().all(is_settled) {
            return None;
        }
        self.classic_value(generation, None, topics)
    }

    /// The classic group in which a static member returns to the place of the last one of the new
    /// protocol, if nothing has to move. It leads, since only a leader watches for new partitions.
    pub(crate) fn to_classic_for(&self, join: &Join, topics: &dyn Topics) -> Option<GroupValue> {
        let (id, last) = self.holder(join.instance.as_ref())?;
        let subscribed = Classic::new(join.protocols.clone()).subscribed()?;
        let is_settled = |(other, member): (&String, &Member)| {
            member.has_target()
                && (other == id || (member.classic.is_some() && member.epoch == self.epoch))
        };
        let stays = join.member.is_empty()
            && !self.is_stale
            && last.classic.is_none()
            && last.subscription.all_names().eq(BTreeSet::from_iter(&subscribed.topics))
            && self.members.iter().all(is_settled);
        if !stays {
            return None;
        }
        self.classic_value(self.epoch, Some((id, join)), topics)
    }

    fn classic_value(
        &self,
        generation: i32,
        leader: Option<(&String, &Join)>,
        topics: &dyn Topics,
    ) -> Option<GroupValue> {
        let offered = leader.map(|(_, join)| Classic::new(join.protocols.clone()));
        let bytes = self.bytes + offered.as_ref().map_or(0, Classic::bytes);
        let is_known = self.members.values().all(|member| member.is_known_to(topics));
        if bytes > CLASSIC_BYTES_MAX || !is_known {
            return None;
        }
        let mut members =
            Vec::from_iter(self.members.iter().map(|(id, member)| member.to_classic(id, topics)));
        for member in members.iter_mut().filter(|member| member.protocols.is_empty()) {
            member.protocols = offered.as_ref()?.stored();
        }
        Some(GroupValue {
            generation,
            kind: CONSUMER.to_owned(),
            protocol: String::new(),
            leader: leader.map(|(id, _)| id.clone()).unwrap_or_default(),
            is_assigned: leader.is_some(),
            members,
            ..GroupValue::default()
        })
    }
}
