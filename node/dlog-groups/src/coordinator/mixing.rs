//! The requests of classic members, whose group may have the new protocol, and the conversions
//! between the two kinds of groups.

use super::{Coordinator, Outcome};
use crate::changes::Change;
use crate::consumer_group::{Beat, ConsumerGroup, JOINS};
use crate::error::GroupError;
use crate::group::{Caller, Group};
use crate::machine::Now;
use crate::request::{Answer, Join, Membership, PhaseName, Rights, Sync};
use crate::state::{GroupValue, group_key};
use dlog_core::MonotonicTime;
use prost::Message as _;

impl<C: Caller, const EPOCH_MAX: i16> Coordinator<C, EPOCH_MAX> {
    pub(super) fn join_any(&mut self, now: Now, join: Join, caller: C, outcome: &mut Outcome<C>) {
        let (Some(group), Some(topics)) =
            (self.consumer_groups.get_mut(&join.group), self.topics.clone())
        else {
            return self.join(now.monotonic, join, caller, &mut outcome.answers);
        };
        // The client has sent it again, and may have got partitions that this copy doesn't report.
        if caller.is_gone() {
            return outcome.answers.push((caller, Err(GroupError::Rebalancing)));
        }
        if group.check_join(&join).is_ok()
            && let Some(value) = group.to_classic_for(&join, &*topics)
        {
            self.make_classic(now.monotonic, &join.group, value, &mut outcome.changes);
            return self.join(now.monotonic, join, caller, &mut outcome.answers);
        }
        outcome.reads = true;
        let joined = group.join(now, join, &*topics, &mut outcome.changes);
        outcome.answers.push((caller, joined.map(Answer::Joined)));
    }

    pub(super) fn sync(&mut self, now: Now, sync: Sync, caller: C, outcome: &mut Outcome<C>) {
        let topics = self.topics.clone();
        if let Some(group) = self.consumer_groups.get_mut(&sync.from.group) {
            outcome.reads = true;
            let assigned = group.sync(now.monotonic, &sync, topics.as_deref());
            outcome.answers.push((caller, assigned));
        } else if let Some(group) = self.touch(&sync.from.group) {
            let was_assigned = group.phase() == PhaseName::Stable;
            group.sync(now.monotonic, sync, caller, &mut outcome.answers);
            if let Some(topics) = topics
                && !was_assigned
                && group.phase() == PhaseName::Stable
            {
                group.note_topics(&*topics);
            }
        } else {
            outcome.answers.push((caller, Err(GroupError::UnknownMember)));
        }
    }

    pub(super) fn heartbeat(&mut self, now: Now, from: &Membership) -> Result<Answer, GroupError> {
        let topics = self.topics.as_deref();
        if let Some(group) = self.consumer_groups.get_mut(&from.group) {
            group.heartbeat(now.monotonic, from, topics)?;
            let unchecked = topics.and_then(|it| group.unchecked_subscription(&from.member, it));
            return Ok(unchecked.map_or(Answer::Done, Answer::Outdated));
        }
        let group = self.groups.get_mut(&from.group).ok_or(GroupError::UnknownMember)?;
        group.heartbeat(now.monotonic, from).map(|()| Answer::Done)
    }

    pub(super) fn take_rights(&mut self, now: MonotonicTime, rights: Rights) {
        if let (Some(group), Some(topics)) =
            (self.consumer_groups.get_mut(&rights.group), &self.topics)
        {
            group.take_rights(now, rights, &**topics);
        }
    }

    /// Converts a classic group with members, since a member of the new protocol joins.
    pub(super) fn convert_to_new_protocol(
        &mut self,
        now: Now,
        beat: Beat,
        outcome: &mut Outcome<C>,
    ) -> Result<(), GroupError> {
        let name = beat.group.clone();
        let (Some(topics), true) = (self.topics.as_deref(), beat.converts) else {
            return Err(GroupError::ClassicProtocol);
        };
        if beat.epoch != JOINS {
            return Err(GroupError::UnknownMember);
        }
        let value = self.groups[&name].whole_value();
        let group = ConsumerGroup::of_classic(&name, now.monotonic, value, topics);
        let mut group = group.ok_or(GroupError::ClassicProtocol)?;
        let mut changes = group.store(now.expiry_base_ms());
        // Nothing is changed for a member that is refused.
        group.hear(now, beat, &mut changes)?;
        outcome.changes.append(&mut changes);
        self.groups.remove(&name).expect("it was just read").end(&mut outcome.answers);
        self.consumer_groups.insert(name, group);
        Ok(())
    }

    /// Converts the groups of the new protocol whose last member of that protocol has gone.
    pub(super) fn restore_classic_groups(&mut self, now: MonotonicTime, changes: &mut Vec<Change>) {
        let Some(topics) = self.topics.as_deref() else { return };
        let converted = |(name, group): (&String, &ConsumerGroup)| {
            group.to_classic(topics).map(|value| (name.clone(), value))
        };
        for (name, value) in Vec::from_iter(self.consumer_groups.iter().filter_map(converted)) {
            self.make_classic(now, &name, value, changes);
        }
    }

    fn make_classic(
        &mut self,
        now: MonotonicTime,
        name: &str,
        value: GroupValue,
        changes: &mut Vec<Change>,
    ) {
        let (group, value) = Group::from_new_protocol(value, now);
        changes.push((group_key(name), Some(value.encode_to_vec())));
        changes.extend(self.consumer_groups.remove(name).expect("it is shared").deletions());
        self.groups.insert(name.to_owned(), group);
    }
}
