//! One member of a shared group, and its stored form.

use super::request::{Assignment, Beat, JOINS, MemberState, Subscription};
use crate::error::GroupError;
use crate::request::{DescribedMember, Partition};
use bytes::Bytes;
use dlog_core::limits::{COMMAND_BYTES_MAX, KIB};
use dlog_core::{LogIndex, MonotonicTime, PartitionIndex, TopicId};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most bytes of a member without its partitions.
const BYTES_MAX: usize = 512 * KIB;
/// The most partitions that a member subscribes to.
const PARTITIONS_MAX: usize = 100_000;
/// What a member, and each of its topics, counts beyond its texts.
const MEMBER_BYTES: usize = 256;
const TOPIC_BYTES: usize = 32;
/// A partition's number, its epoch and its flag take at most this much when they are stored.
const PARTITION_BYTES: usize = 9;
// A member is one change, even if it owns all of them, and has just changed all its topics.
const _: () = assert!(2 * BYTES_MAX + PARTITIONS_MAX * PARTITION_BYTES < COMMAND_BYTES_MAX);

/// Invariant: `revoked` is a part of `owned`.
#[derive(Default)]
pub(super) struct Member {
    client: String,
    host: String,
    session: Duration,
    rebalance: Duration,
    pub(super) subscription: Subscription,
    pub(super) epoch: i32,
    /// The epoch of its last heartbeat. It sends that again if the answer was lost.
    sent_epoch: i32,
    sequence: u64,
    /// Each partition with the epoch in which the member got it.
    pub(super) owned: BTreeMap<Partition, i32>,
    /// What it was told to release.
    revoked: BTreeSet<Partition>,
    /// This and the fields below aren't stored.
    pub(super) target: BTreeSet<Partition>,
    expires: MonotonicTime,
    release_by: MonotonicTime,
    /// Whether it must be stored before it gets its answer.
    pub(super) is_changed: bool,
}

/// What a heartbeat means for the other members.
#[derive(Default)]
pub(super) struct Heard {
    pub(super) released: Vec<Partition>,
    pub(super) changes_target: bool,
}

fn bytes(texts: [&str; 3], subscription: &Subscription) -> usize {
    let names = subscription.names.iter().map(|name| TOPIC_BYTES + name.len());
    MEMBER_BYTES + texts.into_iter().map(str::len).chain(names).sum::<usize>()
}

impl Member {
    pub(super) fn bytes(&self, id: &str) -> usize {
        bytes([id, &self.client, &self.host], &self.subscription)
    }

    /// The size of a heartbeat's sender.
    pub(super) fn bytes_after(beat: &Beat) -> Result<usize, GroupError> {
        let bytes = bytes([&beat.member, &beat.client, &beat.host], &beat.subscription);
        let partitions: usize = beat.subscription.topics.values().map(|count| *count as usize).sum();
        if bytes <= BYTES_MAX && partitions <= PARTITIONS_MAX { Ok(bytes) } else { Err(GroupError::Full) }
    }

    pub(super) fn check_epoch(&self, beat: &Beat) -> Result<(), GroupError> {
        let is_repeat = || {
            (self.sent_epoch..self.epoch).contains(&beat.epoch)
                && beat.owned.iter().all(|it| self.owned.contains_key(it))
        };
        if [JOINS, self.epoch].contains(&beat.epoch) || is_repeat() { Ok(()) } else { Err(GroupError::OldGeneration) }
    }

    pub(super) fn hear(&mut self, now: MonotonicTime, beat: Beat) -> Heard {
        self.expires = now.plus(beat.session);
        if beat.sequence <= self.sequence {
            return Heard::default();
        }
        (self.sequence, self.sent_epoch) = (beat.sequence, beat.epoch);
        (self.client, self.host, self.session, self.rebalance) = (beat.client, beat.host, beat.session, beat.rebalance);
        let released: Vec<Partition> = match beat.epoch {
            JOINS => self.owned.keys().copied().collect(),
            _ => self.revoked.difference(&beat.owned).copied().collect(),
        };
        for partition in &released {
            self.owned.remove(partition);
            self.revoked.remove(partition);
        }
        let changes_target = self.subscribe(beat.subscription) || beat.epoch == JOINS;
        // If the answer repeats a grant, the next coordinator must know that the calls up to this one lack it.
        self.is_changed |= changes_target || self.owned.keys().any(|partition| !beat.owned.contains(partition));
        Heard { released, changes_target }
    }

    /// Returns whether the topics have changed.
    fn subscribe(&mut self, new: Subscription) -> bool {
        let is_same = new.names == self.subscription.names;
        if is_same && new.as_of < self.subscription.as_of {
            return false;
        }
        let old = std::mem::replace(&mut self.subscription, new);
        !is_same || old.topics != self.subscription.topics
    }

    /// Takes the next step towards the target. `taken` has the partitions of all members.
    pub(super) fn reconcile(&mut self, now: MonotonicTime, epoch: i32, taken: &mut BTreeSet<Partition>) {
        if !self.revoked.is_empty() {
            return;
        }
        self.revoked = self.owned.keys().filter(|partition| !self.target.contains(partition)).copied().collect();
        if !self.revoked.is_empty() {
            (self.release_by, self.is_changed) = (now.plus(self.rebalance), true);
            return;
        }
        self.is_changed |= std::mem::replace(&mut self.epoch, epoch) != epoch;
        for partition in &self.target {
            if self.owned.len() < PARTITIONS_MAX && taken.insert(*partition) {
                self.owned.insert(*partition, epoch);
                self.is_changed = true;
            }
        }
    }

    pub(super) fn has_target(&self) -> bool {
        self.revoked.is_empty() && self.owned.keys().eq(&self.target)
    }

    pub(super) fn assignment(&self) -> Assignment {
        let partitions = self.owned.keys().filter(|partition| !self.revoked.contains(partition)).copied().collect();
        Assignment { epoch: self.epoch, partitions, is_complete: self.has_target() }
    }

    /// When it is removed, unless a heartbeat comes before.
    pub(super) fn deadline(&self) -> MonotonicTime {
        if self.revoked.is_empty() { self.expires } else { self.expires.min(self.release_by) }
    }

    pub(super) fn forgive(&mut self, pause: Duration) {
        (self.expires, self.release_by) = (self.expires.plus(pause), self.release_by.plus(pause));
    }

    pub(super) fn describe(&self, id: &str) -> DescribedMember {
        DescribedMember {
            member: id.to_owned(),
            instance: None,
            client: self.client.clone(),
            host: self.host.clone(),
            metadata: Bytes::new(),
            assignment: Bytes::new(),
            shared: Some(MemberState {
                names: self.subscription.names.iter().cloned().collect(),
                owned: self.owned.keys().copied().collect(),
                target: self.target.iter().copied().collect(),
            }),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut owned = BTreeMap::<u64, OwnedValue>::new();
        for (partition @ (topic, index), since) in &self.owned {
            let value = owned.entry(topic.0).or_default();
            value.partitions.push(index.0);
            value.since.push(*since);
            value.is_revoked.push(self.revoked.contains(partition));
        }
        let value = MemberValue {
            client: self.client.clone(),
            host: self.host.clone(),
            session_ms: self.session.as_millis() as u64,
            rebalance_ms: self.rebalance.as_millis() as u64,
            names: self.subscription.names.iter().cloned().collect(),
            topics: self.subscription.topics.iter().map(|(topic, count)| (topic.0, *count)).collect(),
            as_of: self.subscription.as_of.0,
            epoch: self.epoch,
            sent_epoch: self.sent_epoch,
            sequence: self.sequence,
            owned,
        };
        value.encode_to_vec()
    }

    /// Its timeouts start again, and its target is to keep what it has.
    pub(super) fn decode(now: MonotonicTime, bytes: &[u8]) -> Result<Member, prost::DecodeError> {
        let value = MemberValue::decode(bytes)?;
        let [session, rebalance] = [value.session_ms, value.rebalance_ms].map(Duration::from_millis);
        let mut member = Member {
            client: value.client,
            host: value.host,
            session,
            rebalance,
            subscription: Subscription {
                names: value.names.into_iter().collect(),
                topics: value.topics.into_iter().map(|(topic, count)| (TopicId(topic), count)).collect(),
                as_of: LogIndex(value.as_of),
            },
            epoch: value.epoch,
            sent_epoch: value.sent_epoch,
            sequence: value.sequence,
            expires: now.plus(session),
            release_by: now.plus(rebalance),
            ..Member::default()
        };
        for (topic, OwnedValue { partitions, since, is_revoked }) in value.owned {
            for ((index, since), is_revoked) in partitions.into_iter().zip(since).zip(is_revoked) {
                let partition = (TopicId(topic), PartitionIndex(index));
                member.owned.insert(partition, since);
                if is_revoked { &mut member.revoked } else { &mut member.target }.insert(partition);
            }
        }
        Ok(member)
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct MemberValue {
    #[prost(string, tag = "1")]
    client: String,
    #[prost(string, tag = "2")]
    host: String,
    #[prost(uint64, tag = "3")]
    session_ms: u64,
    #[prost(uint64, tag = "4")]
    rebalance_ms: u64,
    #[prost(string, repeated, tag = "5")]
    names: Vec<String>,
    #[prost(btree_map = "uint64, uint32", tag = "6")]
    topics: BTreeMap<u64, u32>,
    #[prost(uint64, tag = "7")]
    as_of: u64,
    #[prost(int32, tag = "8")]
    epoch: i32,
    #[prost(int32, tag = "9")]
    sent_epoch: i32,
    #[prost(uint64, tag = "10")]
    sequence: u64,
    #[prost(btree_map = "uint64, message", tag = "11")]
    owned: BTreeMap<u64, OwnedValue>,
}

/// A member's partitions of one topic. The lists have the same length.
#[derive(Clone, PartialEq, prost::Message)]
struct OwnedValue {
    #[prost(uint32, repeated, tag = "1")]
    partitions: Vec<u32>,
    #[prost(int32, repeated, tag = "2")]
    since: Vec<i32>,
    #[prost(bool, repeated, tag = "3")]
    is_revoked: Vec<bool>,
}
