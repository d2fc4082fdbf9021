//! [`Members`]: Kafka's consumers of a queue. They only decide whom a consumer asks for jobs, so
//! they are not stored: at a new coordinator they join again, and keep their locks.

use super::pace::Pace;
use super::request::{Answer, Beat};
use crate::consumer_group::{JOINS, MemberState, Subscription};
use crate::error::GroupError;
use crate::request::{DescribedMember, Partition};
use dlog_core::{MonotonicTime, PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const MEMBERS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct Members {
    /// It rises whenever a member gets other partitions.
    pub(super) epoch: i32,
    all: BTreeMap<String, Member>,
}

#[derive(Default)]
struct Member {
    epoch: i32,
    /// It still sends this one if an answer was lost.
    epoch_before: i32,
    client: String,
    host: String,
    rack: Option<String>,
    topics: BTreeSet<String>,
    partitions: Vec<Partition>,
    knows_partitions: bool,
    deadline: MonotonicTime,
    pace: Pace,
}

impl Members {
    /// A member's partitions and pace.
    pub(super) fn find(&mut self, id: &str) -> Option<(&[Partition], &mut Pace)> {
        self.all.get_mut(id).map(|member| (&member.partitions[..], &mut member.pace))
    }
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn leave(&mut self, member: &str) {
        self.all.remove(member);
    }

    /// Keeps a member until `deadline`, and returns its topics.
    pub(super) fn hear(
        &mut self,
        beat: Beat,
        deadline: MonotonicTime,
    ) -> Result<BTreeSet<String>, GroupError> {
        match self.all.get(&beat.member) {
            None if beat.epoch != JOINS => return Err(GroupError::UnknownMember),
            None if self.all.len() >= MEMBERS_MAX => return Err(GroupError::Crowded),
            Some(known) if ![JOINS, known.epoch, known.epoch_before].contains(&beat.epoch) => {
                return Err(GroupError::OldEpoch);
            }
            _ => {}
        }
        let member = self.all.entry(beat.member).or_default();
        // After an error a client sends all fields, and expects all.
        member.knows_partitions &= beat.epoch == member.epoch && beat.topics.is_none();
        member.client = beat.client;
        member.host = beat.host;
        member.rack = beat.rack.or(member.rack.take());
        member.deadline = deadline;
        if let Some(topics) = beat.topics {
            member.topics = topics;
        }
        Ok(member.topics.clone())
    }

    /// Of a topic's m members and p partitions, member i mod m gets partition i mod p, for each i
    /// below the greater number. So each has one, and each partition a member.
    pub(super) fn assign(
        &mut self,
        id: &str,
        topics: &BTreeMap<String, (TopicId, u32)>,
    ) -> Result<Answer, GroupError> {
        let mut partitions = Vec::new();
        for (name, (topic, count)) in topics {
            let readers = || self.all.iter().filter(|(_, member)| member.topics.contains(name));
            if let Some(rank) = readers().position(|(other, _)| other == id) {
                let members = readers().count();
                let turns = (rank..members.max(*count as usize)).step_by(members);
                partitions.extend(turns.map(|turn| (*topic, PartitionIndex(turn as u32 % count))));
            }
        }
        partitions.sort_unstable();
        let member = self.all.get_mut(id).ok_or(GroupError::UnknownMember)?;
        if member.partitions != partitions || member.epoch == JOINS {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
            member.epoch_before = std::mem::replace(&mut member.epoch, self.epoch);
            member.pace.holders.retain(|it, _| partitions.binary_search(it).is_ok());
            member.partitions = partitions;
            member.knows_partitions = false;
        }
        let is_news = !std::mem::replace(&mut member.knows_partitions, true);
        Ok(Answer::Assigned {
            epoch: member.epoch,
            partitions: is_news.then(|| member.partitions.clone()),
        })
    }

    /// Removes the members whose time is up, and returns the next such time.
    pub(super) fn tick(&mut self, now: MonotonicTime) -> Option<MonotonicTime> {
        self.all.retain(|_, member| now < member.deadline);
        self.all.values().map(|member| member.deadline).min()
    }

    pub(super) fn forgive(&mut self, pause: Duration, latest: MonotonicTime) {
        self.all
            .values_mut()
            .for_each(|member| member.deadline = member.deadline.plus(pause).min(latest));
    }

    pub(super) fn describe(&self) -> Vec<DescribedMember> {
        let describe = |(id, member): (&String, &Member)| DescribedMember {
            member: id.clone(),
            instance: None,
            client: member.client.clone(),
            host: member.host.clone(),
            metadata: bytes::Bytes::new(),
            assignment: bytes::Bytes::new(),
            new_protocol: Some(MemberState {
                epoch: member.epoch,
                is_classic: false,
                rack: member.rack.clone(),
                is_outgrown: false,
                subscription: Subscription { names: member.topics.clone(), ..Default::default() }
                    .into(),
                owned: member.partitions.clone(),
                target: member.partitions.clone(),
            }),
        };
        self.all.iter().map(describe).collect()
    }
}
