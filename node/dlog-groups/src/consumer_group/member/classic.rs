//! What is different about a member that speaks the classic protocol. Its JoinGroup is a heartbeat
//! that reports its partitions, and its SyncGroup fetches the answer.

use super::Member;
use crate::consumer_format::{self, NamedPartitions, Subscribed};
use crate::consumer_group::Subscription;
use crate::machine::Topics;
use crate::request::{Partition, Rights};
use crate::state::{MemberValue, ProtocolValue};
use bytes::Bytes;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, MonotonicTime, PartitionIndex};
use std::collections::BTreeSet;
use std::time::Duration;

/// The protocol of Kafka Streams, whose members can't use an assignment of anybody else.
const STREAMS: &str = "stream";
/// With this protocol, librdkafka copies a member's own user data into its assignment.
const COOPERATIVE_STICKY: &str = "cooperative-sticky";

#[derive(Default)]
pub(in crate::consumer_group) struct Classic {
    /// As it has offered them, for the time when the group is classic again. There is at least one.
    pub(in crate::consumer_group) protocols: Vec<(String, Bytes)>,
    /// It was told to join again, and is removed unless it does so by then.
    pub(super) join_by: Option<MonotonicTime>,
    /// The topics of its subscription that it may not read, and so doesn't get.
    pub(in crate::consumer_group) forbidden: BTreeSet<String>,
    /// The index of the catalogue in which a heartbeat has last looked those up.
    pub(in crate::consumer_group) rights_as_of: LogIndex,
}

impl Classic {
    pub(in crate::consumer_group) fn new(protocols: Vec<(String, Bytes)>) -> Classic {
        Classic { protocols, ..Classic::default() }
    }

    pub(in crate::consumer_group) fn look_up(
        &self,
        names: BTreeSet<String>,
        topics: &dyn Topics,
    ) -> Subscription {
        let readable = names.difference(&self.forbidden);
        let topics = readable.filter_map(|name| topics.find(name)).collect();
        Subscription { names, topics, ..Subscription::default() }
    }

    /// What the member subscribes to. `None` if the coordinator can't assign to it.
    pub(in crate::consumer_group) fn subscribed(&self) -> Option<Subscribed> {
        let (name, metadata) = self.protocols.first()?;
        if name == STREAMS { None } else { consumer_format::subscription(metadata) }
    }

    /// The partitions of its assignment. `None` if that has data of its assignor, which the
    /// coordinator's assignments would lack.
    pub(in crate::consumer_group) fn assigned(&self, assignment: &[u8]) -> Option<NamedPartitions> {
        let (partitions, user_data) = consumer_format::assignment(assignment)?;
        let needs_no_data = self.protocols.iter().all(|(name, _)| name == COOPERATIVE_STICKY);
        (user_data.is_empty() || needs_no_data).then_some(partitions)
    }

    pub(in crate::consumer_group) fn speaks(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| name == protocol)
    }

    pub(in crate::consumer_group) fn bytes(&self) -> usize {
        let of_protocol = |(name, metadata): &(String, Bytes)| name.len() + metadata.len();
        self.protocols.iter().map(|it| super::TOPIC_BYTES + of_protocol(it)).sum()
    }

    pub(in crate::consumer_group) fn stored(&self) -> Vec<ProtocolValue> {
        let protocols = self.protocols.iter().cloned();
        protocols.map(|(name, metadata)| ProtocolValue { name, metadata }).collect()
    }

    pub(in crate::consumer_group) fn load(stored: Vec<ProtocolValue>) -> Classic {
        Classic::new(stored.into_iter().map(|it| (it.name, it.metadata)).collect())
    }
}

/// Leaves out the partitions that don't exist.
pub(in crate::consumer_group) fn by_id(
    named: &NamedPartitions,
    topics: &dyn Topics,
) -> BTreeSet<Partition> {
    let mut partitions = BTreeSet::new();
    for (name, indexes) in named {
        if let Some((topic, count)) = topics.find(name) {
            let existing = indexes.iter().filter(|index| **index < count);
            partitions.extend(existing.map(|index| (topic, PartitionIndex(*index))));
        }
    }
    partitions
}

impl Member {
    /// A member of a classic group that is converted. It has no partitions yet.
    pub(in crate::consumer_group) fn of_classic(
        now: MonotonicTime,
        value: MemberValue,
        generation: i32,
        subscribed: &Subscribed,
        topics: &dyn Topics,
    ) -> Member {
        let session = Duration::from_millis(value.session_ms.into());
        let classic = Classic::load(value.protocols);
        Member {
            instance: value.instance,
            client: value.client,
            host: value.host,
            session,
            rebalance: Duration::from_millis(value.rebalance_ms.into()),
            subscription: classic
                .look_up(subscribed.topics.iter().cloned().collect(), topics)
                .into(),
            as_of: topics.as_of(),
            epoch: generation,
            sent_epoch: generation,
            classic: Some(classic),
            expires: now.plus(session),
            ..Member::default()
        }
    }

    /// The member as a classic group stores it.
    pub(in crate::consumer_group) fn to_classic(
        &self,
        id: &str,
        topics: &dyn Topics,
    ) -> MemberValue {
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        MemberValue {
            member: id.to_owned(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            host: self.host.clone(),
            session_ms: millis(self.session),
            rebalance_ms: millis(self.rebalance),
            protocols: self.classic.as_ref().map(Classic::stored).unwrap_or_default(),
            assignment: self.classic_assignment(topics),
        }
    }

    /// All that it may read.
    pub(in crate::consumer_group) fn classic_assignment(&self, topics: &dyn Topics) -> Bytes {
        let kept = Vec::from_iter(self.owned.keys().filter(|it| !self.revoked.contains(it)));
        let of_topic = |partitions: &[&Partition]| {
            let indexes = partitions.iter().map(|(_, index)| index.0).collect();
            Some((topics.name(partitions[0].0)?, indexes))
        };
        let named = kept.chunk_by(|one, next| one.0 == next.0).filter_map(of_topic).collect();
        consumer_format::encode_assignment(&named)
    }

    /// An older catalogue may lack the names of its partitions, and take those for released.
    pub(in crate::consumer_group) fn is_known_to(&self, topics: &dyn Topics) -> bool {
        self.as_of <= topics.as_of()
    }

    pub(in crate::consumer_group) fn is_revoking(&self) -> bool {
        !self.revoked.is_empty()
    }

    /// Extends its session. Returns whether its topics have changed, since it doesn't watch them.
    pub(in crate::consumer_group) fn hear_classic(
        &mut self,
        now: MonotonicTime,
        topics: Option<&dyn Topics>,
    ) -> bool {
        self.expires = now.plus(self.session);
        topics.is_some_and(|topics| self.as_of < topics.as_of() && self.look_up_again(now, topics))
    }

    /// Returns whether its topics have changed.
    pub(in crate::consumer_group) fn take_rights(
        &mut self,
        now: MonotonicTime,
        rights: Rights,
        topics: &dyn Topics,
    ) -> bool {
        let Some(classic) = &mut self.classic else { return false };
        classic.forbidden = rights.forbidden;
        classic.rights_as_of = rights.as_of;
        self.look_up_again(now, topics)
    }

    fn look_up_again(&mut self, now: MonotonicTime, topics: &dyn Topics) -> bool {
        let Some(classic) = &self.classic else { return false };
        self.subscribe(
            now,
            classic.look_up(self.subscription.names.clone(), topics),
            topics.as_of(),
        )
    }

    /// Whether it has to join again to come closer to its target. Its time for that then runs.
    pub(in crate::consumer_group) fn must_join(
        &mut self,
        now: MonotonicTime,
        epoch: i32,
        taken: &mut BTreeSet<Partition>,
    ) -> bool {
        if mutants::is(Mutant::GrantBeforeClassicRelease) {
            self.revoked.extend(self.owned.keys().filter(|it| !self.target.contains(it)));
            self.release(&BTreeSet::new(), taken);
        }
        let has_free = self.target.iter().any(|partition| !taken.contains(partition));
        let must_join = self.epoch != epoch || self.is_revoking() || has_free;
        if must_join && let Some(classic) = &mut self.classic {
            classic.join_by.get_or_insert(now.plus(self.rebalance));
        }
        must_join
    }
}
