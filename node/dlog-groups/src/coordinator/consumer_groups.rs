//! The requests of groups of the new protocol. A group has that protocol while it has such members,
//! and classic otherwise.

use super::{Coordinator, Outcome, is_name};
use crate::consumer_group::{Beat, ConsumerGroup, JOINS, LEAVES, PAUSES};
use crate::error::GroupError;
use crate::group::{Caller, Group};
use crate::machine::{Now, StateView};
use crate::request::{Answer, Leaver, PhaseName};
use crate::state::{MEMBERS, member_of};
use dlog_core::MonotonicTime;
use std::time::Duration;

/// A heartbeat that is answered at the end of its step, so that many joins share one new target.
pub(super) struct Heard<C> {
    group: String,
    member: String,
    pub(super) caller: C,
}

impl<C: Caller, const EPOCH_MAX: i16> Coordinator<C, EPOCH_MAX> {
    pub(super) fn load_members(
        &mut self,
        now: MonotonicTime,
        state: &impl StateView,
    ) -> Result<(), String> {
        for (key, value) in state.scan(MEMBERS) {
            let (name, member) = member_of(&key).ok_or("the key of a group's member is invalid")?;
            if self.groups.get(name).is_some_and(|group| group.phase() != PhaseName::Empty) {
                self.left_over.push((key.to_vec(), None));
                continue;
            }
            let new = || {
                ConsumerGroup::new(
                    name,
                    self.groups.remove(name).map_or(0, |group| group.generation()),
                )
            };
            self.consumer_groups
                .entry(name.to_owned())
                .or_insert_with(new)
                .load_member(now, member, &value)?;
        }
        Ok(())
    }

    pub(super) fn beat(&mut self, now: Now, beat: Beat, caller: C, outcome: &mut Outcome<C>) {
        let group = beat.group.clone();
        let member = beat.member.clone();
        let changes = &mut outcome.changes;
        if beat.epoch > JOINS
            && let Some(subscription) = self
                .consumer_groups
                .get(&group)
                .and_then(|it| it.outdated_subscription(now.monotonic, &beat))
        {
            return outcome.answers.push((caller, Ok(Answer::Outdated(subscription))));
        }
        // An answer lets the member read for another session, which a deposed leader can't promise.
        outcome.reads = true;
        let known = self.consumer_groups.get_mut(&group).ok_or(GroupError::UnknownMember);
        let result = match beat.epoch {
            LEAVES => known.and_then(|it| {
                it.leave(now.expiry_base_ms(), &Leaver { member, instance: beat.instance }, changes)
            }),
            PAUSES => known.and_then(|it| it.pause(now.monotonic, &beat, changes)),
            _ => match self.hear(now, beat, outcome) {
                Ok(()) => return self.heard.push(Heard { group, member, caller }),
                refusal => refusal,
            },
        };
        outcome.answers.push((caller, result.map(|()| Answer::Done)));
    }

    fn hear(&mut self, now: Now, beat: Beat, outcome: &mut Outcome<C>) -> Result<(), GroupError> {
        let changes = &mut outcome.changes;
        if let Some(group) = self.consumer_groups.get_mut(&beat.group) {
            if !beat.converts && beat.epoch == JOINS && group.has_only_classic_members() {
                return Err(GroupError::ClassicProtocol);
            }
            return group.hear(now, beat, changes);
        }
        let name = beat.group.clone();
        let classic = self.groups.get(&beat.group);
        if !is_name(&name) {
            return Err(GroupError::InvalidName);
        }
        if self.queues.contains_key(&name) {
            return Err(GroupError::Queue);
        }
        if classic.is_some_and(|group| group.phase() != PhaseName::Empty) {
            return self.convert_to_new_protocol(now, beat, outcome);
        }
        let mut group = ConsumerGroup::new(&name, classic.map_or(0, Group::generation));
        group.hear(now, beat, changes)?;
        self.groups.remove(&name);
        self.consumer_groups.insert(name, group);
        Ok(())
    }

    /// Applies the timeouts, which a `pause` of the process extends, and answers the step's
    /// heartbeats.
    pub(super) fn finish_heartbeats(
        &mut self,
        now: Now,
        pause: Option<Duration>,
        outcome: &mut Outcome<C>,
    ) {
        for group in self.consumer_groups.values_mut() {
            pause.into_iter().for_each(|pause| group.forgive(pause));
            group.remove_late(now.monotonic, now.expiry_base_ms(), &mut outcome.changes);
        }
        self.restore_classic_groups(now.monotonic, &mut outcome.changes);
        self.consumer_groups.retain(|name, group| {
            group.retarget(now.expiry_base_ms(), &mut outcome.changes);
            if group.len() == 0 {
                self.groups.insert(
                    name.clone(),
                    Group::load(group.value(now.expiry_base_ms()), now.monotonic),
                );
            }
            group.len() > 0
        });
        for Heard { group, member, caller } in self.heard.drain(..) {
            let group = self.consumer_groups.get_mut(&group).ok_or(GroupError::UnknownMember);
            let assignment =
                group.and_then(|group| group.assign(now.monotonic, &member, &mut outcome.changes));
            outcome.answers.push((caller, assignment.map(Answer::Shared)));
        }
    }
}
