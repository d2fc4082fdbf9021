//! The stored form of a member of the new protocol.

use super::{Classic, Member};
use crate::consumer_group::{Assignor, Subscription};
use crate::state::ProtocolValue;
use dlog_core::{LogIndex, MonotonicTime, PartitionIndex, TopicId};
use prost::Message as _;
use std::collections::BTreeMap;
use std::time::Duration;

impl Member {
    pub(in crate::consumer_group) fn encode(&self) -> Vec<u8> {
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
            topics: self
                .subscription
                .topics
                .iter()
                .map(|(topic, count)| (topic.0, *count))
                .collect(),
            as_of: self.as_of.0,
            epoch: self.epoch,
            sent_epoch: self.sent_epoch,
            sequence: self.sequence,
            owned,
            instance: self.instance.clone(),
            rack: self.rack.clone(),
            assignor: self.assignor.map(Assignor::name).unwrap_or_default().to_owned(),
            pattern: self.subscription.pattern.clone(),
            matches: self.subscription.matches.iter().cloned().collect(),
            protocols: self.classic.as_ref().map(Classic::stored).unwrap_or_default(),
        };
        value.encode_to_vec()
    }

    /// Its timeouts start again, and its target is to keep what it has.
    pub(in crate::consumer_group) fn decode(
        now: MonotonicTime,
        bytes: &[u8],
    ) -> Result<Member, prost::DecodeError> {
        let value = MemberValue::decode(bytes)?;
        let [session, rebalance] =
            [value.session_ms, value.rebalance_ms].map(Duration::from_millis);
        let mut member = Member {
            client: value.client,
            host: value.host,
            session,
            rebalance,
            subscription: Subscription {
                names: value.names.into_iter().collect(),
                topics: value
                    .topics
                    .into_iter()
                    .map(|(topic, count)| (TopicId(topic), count))
                    .collect(),
                pattern: value.pattern,
                matches: value.matches.into_iter().collect(),
            }
            .into(),
            as_of: LogIndex(value.as_of),
            instance: value.instance,
            rack: value.rack,
            assignor: Assignor::by_name(&value.assignor),
            epoch: value.epoch,
            sent_epoch: value.sent_epoch,
            sequence: value.sequence,
            classic: (!value.protocols.is_empty()).then(|| Classic::load(value.protocols)),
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
    #[prost(string, optional, tag = "12")]
    instance: Option<String>,
    #[prost(string, optional, tag = "13")]
    rack: Option<String>,
    #[prost(string, tag = "14")]
    assignor: String,
    #[prost(string, tag = "15")]
    pattern: String,
    #[prost(string, repeated, tag = "16")]
    matches: Vec<String>,
    /// From level 10: those of a classic member.
    #[prost(message, repeated, tag = "17")]
    protocols: Vec<ProtocolValue>,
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
