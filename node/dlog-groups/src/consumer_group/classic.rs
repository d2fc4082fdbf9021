//! Answers the members of Kafka's classic protocol in a group of the new protocol.
//!
//! | their request | its meaning here |
//! |---|---|
//! | JoinGroup | a heartbeat with its topics and the partitions that it still uses |
//! | SyncGroup | fetches what it may read |
//! | Heartbeat | says "rebalancing" if it has something to release or to get |
//!
//! Its generation is its epoch. No answer names a leader, so no member assigns.

use super::member::classic::{Classic, by_id};
use super::{Beat, ConsumerGroup, Member, Subscription};
use crate::changes::Change;
use crate::error::GroupError;
use crate::machine::{Now, Topics};
use crate::request::{
    Answer, CONSUMER, Commit, Join, Joined, Membership, Partition, Rights, SESSION_MAX,
    SESSION_MIN, Sync,
};
use dlog_core::MonotonicTime;
use std::collections::BTreeSet;

impl ConsumerGroup {
    /// Refuses a client that can't be a member, and returns the protocol that all have.
    pub(crate) fn check_join(&self, join: &Join) -> Result<String, GroupError> {
        if !(SESSION_MIN..=SESSION_MAX).contains(&join.session) {
            return Err(GroupError::Session);
        }
        if join.kind != CONSUMER || Classic::new(join.protocols.clone()).subscribed().is_none() {
            return Err(GroupError::NewProtocol);
        }
        // Without a common protocol, the group couldn't become classic again.
        let all_speak = |name: &&String| {
            let others = self.members.iter().filter(|(id, member)| {
                **id != join.member && (join.instance.is_none() || member.instance != join.instance)
            });
            others.filter_map(|(_, member)| member.classic.as_ref()).all(|it| it.speaks(name))
        };
        let mut offered = join.protocols.iter().map(|(name, _)| name);
        offered.find(all_speak).cloned().ok_or(GroupError::Protocol)
    }

    /// Returns the id under which the client joins, and that of the member whose place it takes.
    fn admit(&self, join: &Join) -> Result<(String, Option<String>), GroupError> {
        let holder = self.holder(join.instance.as_ref()).map(|(id, _)| id.clone());
        if join.member.is_empty() {
            if join.instance.is_none() && join.names_id_first {
                return Err(GroupError::IdRequired(join.fresh_id.clone()));
            }
            return Ok((join.fresh_id.clone(), holder));
        }
        // An unknown id is one that the client was just told to join with.
        if join.instance.is_some() || self.members.contains_key(&join.member) {
            self.classic_sender(&join.member, join.instance.as_ref())?;
        }
        Ok((join.member.clone(), None))
    }

    fn classic_sender(&self, id: &str, instance: Option<&String>) -> Result<&Member, GroupError> {
        let member = self.check_sender(id, instance)?;
        if member.classic.is_some() { Ok(member) } else { Err(GroupError::UnknownMember) }
    }

    pub(crate) fn join(
        &mut self,
        now: Now,
        join: Join,
        topics: &dyn Topics,
        changes: &mut Vec<Change>,
    ) -> Result<Joined, GroupError> {
        let protocol = self.check_join(&join)?;
        let (id, replaced) = self.admit(&join)?;
        let known = self.members.get(&id);
        if known.is_some_and(|member| !member.is_known_to(topics)) {
            return Err(GroupError::NewProtocol);
        }
        let mut classic = Classic::new(join.protocols);
        classic.forbidden = join.forbidden;
        let subscribed = classic.subscribed().expect("it was checked");
        let beat = Beat {
            member: id.clone(),
            instance: join.instance,
            // A join with the epoch of a newcomer would take a cooperative member's partitions.
            epoch: known.map_or(0, |member| member.epoch.max(1)),
            client: join.client,
            host: join.host,
            session: join.session,
            rebalance: Some(join.rebalance.max(SESSION_MIN)),
            subscription: Some(classic.look_up(subscribed.topics.into_iter().collect(), topics)),
            as_of: topics.as_of(),
            owned: Some(by_id(&subscribed.owned, topics)),
            ..Beat::default()
        };
        let bytes = Member::default().bytes_after(&beat, classic.bytes())?;
        self.check_room(&beat, bytes, &[&id])?;

        self.take_beat(now, beat, Some(classic), replaced, changes);
        self.retarget(now.expiry_base_ms(), changes);
        let generation = self.assign(now.monotonic, &id, changes)?.epoch;
        Ok(Joined {
            member: id,
            generation,
            kind: CONSUMER.to_owned(),
            protocol,
            leader: String::new(),
            skips_assignment: false,
            members: Vec::new(),
        })
    }

    /// Checks that the sender is a member with this generation, and extends its session.
    fn hear_classic(
        &mut self,
        now: MonotonicTime,
        from: &Membership,
        topics: Option<&dyn Topics>,
    ) -> Result<(), GroupError> {
        if self.classic_sender(&from.member, from.instance.as_ref())?.epoch != from.generation {
            return Err(GroupError::OldGeneration);
        }
        let member = self.members.get_mut(&from.member).expect("it was just found");
        self.is_stale |= member.hear_classic(now, topics);
        Ok(())
    }

    pub(crate) fn sync(
        &mut self,
        now: MonotonicTime,
        Sync { from, protocol: (kind, protocol), .. }: &Sync,
        topics: Option<&dyn Topics>,
    ) -> Result<Answer, GroupError> {
        self.hear_classic(now, from, topics)?;
        let member = &self.members[&from.member];
        let classic = member.classic.as_ref().expect("the sender was checked");
        let protocol = protocol.clone().unwrap_or_else(|| classic.protocols[0].0.clone());
        if kind.as_ref().is_some_and(|kind| kind != CONSUMER) || !classic.speaks(&protocol) {
            return Err(GroupError::Protocol);
        }
        // A member that has something to release learns that only from this answer.
        let is_behind = member.epoch != self.epoch && !member.is_revoking();
        let topics = topics.filter(|topics| !is_behind && member.is_known_to(*topics));
        let assignment = member.classic_assignment(topics.ok_or(GroupError::Rebalancing)?);
        Ok(Answer::Assigned { kind: CONSUMER.to_owned(), protocol, assignment })
    }

    pub(crate) fn heartbeat(
        &mut self,
        now: MonotonicTime,
        from: &Membership,
        topics: Option<&dyn Topics>,
    ) -> Result<(), GroupError> {
        self.hear_classic(now, from, topics)?;
        let member = self.members.get_mut(&from.member).expect("it was just heard");
        let must_join = member.must_join(now, self.epoch, &mut self.owned);
        self.earliest_deadline = self.earliest_deadline.min(member.deadline());
        if must_join { Err(GroupError::Rebalancing) } else { Ok(()) }
    }

    /// Tells the node to look up a member's rights, once for each state of the catalogue.
    pub(crate) fn unchecked_subscription(
        &self,
        id: &str,
        topics: &dyn Topics,
    ) -> Option<Subscription> {
        let member = self.members.get(id)?;
        (member.classic.as_ref()?.rights_as_of < topics.as_of())
            .then(|| member.subscription.as_ref().clone())
    }

    pub(crate) fn take_rights(&mut self, now: MonotonicTime, rights: Rights, topics: &dyn Topics) {
        if let Some(member) = self.members.get_mut(&rights.member) {
            self.is_stale |= member.take_rights(now, rights, topics);
        }
    }

    /// Returns the partitions that aren't the member's. Its generation doesn't rise with every
    /// release, so each partition is checked.
    pub(super) fn check_classic_commit(
        &self,
        commit: &Commit,
        topics: Option<&dyn Topics>,
    ) -> Result<BTreeSet<Partition>, GroupError> {
        let Commit { from, positions } = commit;
        let member = self.check_sender(&from.member, from.instance.as_ref())?;
        if from.generation > member.epoch {
            return Err(GroupError::OldGeneration);
        }
        let is_current = from.generation == member.epoch;
        // The name also finds a topic that was created again since the member's last heartbeat.
        let is_subscribed = |topic| {
            let name = topics.and_then(|topics| topics.name(topic));
            member.subscription.topics.contains_key(&topic)
                || name.is_some_and(|name| member.subscription.names.contains(&name))
        };
        let may_commit = |partition: &Partition| match member.owned.get(partition) {
            Some(since) => *since <= from.generation,
            None => is_current && !self.owned.contains(partition) && !is_subscribed(partition.0),
        };
        let partitions = positions.iter().map(|(partition, _)| *partition);
        let foreign = BTreeSet::from_iter(partitions.filter(|partition| !may_commit(partition)));
        if is_current || foreign.is_empty() { Ok(foreign) } else { Err(GroupError::NotOwner) }
    }
}
