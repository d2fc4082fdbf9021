//! The format of the catalogue in the state store: its keys and protobuf values, and the list of
//! changes that a command makes.
//!
//! | key | value |
//! |---|---|
//! | `cluster` | [`ClusterValue`]: the bootstrap set's hash |
//! | `level` | [`LevelValue`]: the level that every node supports; missing at level 0 |
//! | `metadata` | [`MetadataValue`]: the intended voters of group 0 |
//! | `ids` | [`IdsValue`]: the next id of each kind |
//! | `object-store` | [`SetTierStore`](crate::command::SetTierStore): the object store's id; missing until one is chosen |
//! | `node/` + node id, u32 BE | [`NodeValue`] |
//! | `topic/` + topic id, u64 BE | [`TopicValue`] |
//! | `partition/` + topic id, u64 BE + partition, u32 BE | [`PartitionValue`] |
//! | `deleted/` + first log id, u64 BE | [`DeletedValue`]: a run of log ids whose topics are deleted |
//! | `deleted-topic/` + group 0 index, u64 BE | [`DeletedTopic`]: a tiered topic that was deleted; level 5 |
//! | `copy/` + topic name | [`CopyInfo`](super::CopyInfo): notes on a mirrored or restored topic; level 6 |
//! | `session/` + group name | the group's session timeout in milliseconds, as field 1; level 6 |
//! | `defaults` | [`TopicDefaults`](super::TopicDefaults): what new topics get; level 7 |
//! | `request/` + group 0 index, u64 BE | [`RequestValue`]: a recent command and its outcome |
//! | `change/` + group 0 index, u64 BE | [`AuditEntry`](super::AuditEntry) |
//! | `access` | whether the cluster is closed, a version, the default quota; missing means open |
//! | `user/` + name | [`Quota`](crate::access::Quota) |
//! | `token/` + id | [`TokenInfo`](crate::access::TokenInfo) |
//! | `grant/` + user + `/` + resource, operation, 1 for a prefix (a byte each) + name | empty |
//! | `revoked/` + fingerprint, 32 bytes | empty |
//!
//! In the keys of grants and passwords, a `/` in the user's name is stored as the byte 0.
//!
//! Keys sort in the order of their numbers. State stores contain the tags and prefixes, so they are
//! never reused.

use crate::access::AccessKey;
use crate::changes::StateKey;
use crate::outcome::OutcomeValue;
use crate::settings::TopicSettings;
use dlog_core::{LogId, LogIndex, NodeId, PartitionIndex, TopicId};
use prost::Message;

/// A decoded key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Cluster,
    Level,
    Metadata,
    Ids,
    /// It sorts before the requests. So version 0.2 stops at this unknown key, and asks for the
    /// newer version; at an unknown outcome it would tell the operator to rebuild the node.
    Tier,
    Node(NodeId),
    Topic(TopicId),
    Partition(TopicId, PartitionIndex),
    Deleted(LogId),
    DeletedTopic(LogIndex),
    Copy(String),
    Session(String),
    Defaults,
    Request(LogIndex),
    Audit(LogIndex),
    Access(AccessKey),
}

const NODE: &[u8] = b"node/";
const TOPIC: &[u8] = b"topic/";
const PARTITION: &[u8] = b"partition/";
const DELETED: &[u8] = b"deleted/";
const DELETED_TOPIC: &[u8] = b"deleted-topic/";
const COPY: &[u8] = b"copy/";
const SESSION: &[u8] = b"session/";
const REQUEST: &[u8] = b"request/";
const AUDIT: &[u8] = b"change/";

impl StateKey for Key {
    fn encode(&self) -> Vec<u8> {
        match self {
            Key::Cluster => b"cluster".to_vec(),
            Key::Level => b"level".to_vec(),
            Key::Metadata => b"metadata".to_vec(),
            Key::Ids => b"ids".to_vec(),
            Key::Defaults => b"defaults".to_vec(),
            Key::Tier => b"object-store".to_vec(),
            Key::Node(node) => [NODE, &node.0.to_be_bytes()].concat(),
            Key::Topic(topic) => [TOPIC, &topic.0.to_be_bytes()].concat(),
            Key::Partition(topic, index) => {
                [PARTITION, &topic.0.to_be_bytes(), &index.0.to_be_bytes()].concat()
            }
            Key::Deleted(log) => [DELETED, &log.0.to_be_bytes()].concat(),
            Key::DeletedTopic(index) => [DELETED_TOPIC, &index.0.to_be_bytes()].concat(),
            Key::Copy(name) => [COPY, name.as_bytes()].concat(),
            Key::Session(group) => [SESSION, group.as_bytes()].concat(),
            Key::Request(index) => [REQUEST, &index.0.to_be_bytes()].concat(),
            Key::Audit(index) => [AUDIT, &index.0.to_be_bytes()].concat(),
            Key::Access(key) => key.encode(),
        }
    }
}

impl Key {
    /// Decodes a key; `None` if it isn't one of the catalogue's.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Key> {
        let u32_of = |bytes: &[u8]| bytes.try_into().ok().map(u32::from_be_bytes);
        let u64_of = |bytes: &[u8]| bytes.try_into().ok().map(u64::from_be_bytes);
        if bytes == b"cluster" {
            return Some(Key::Cluster);
        }
        if bytes == b"level" {
            return Some(Key::Level);
        }
        if bytes == b"metadata" {
            return Some(Key::Metadata);
        }
        if bytes == b"ids" {
            return Some(Key::Ids);
        }
        if bytes == b"defaults" {
            return Some(Key::Defaults);
        }
        if bytes == b"object-store" {
            return Some(Key::Tier);
        }
        if let Some(rest) = bytes.strip_prefix(NODE) {
            return Some(Key::Node(NodeId(u32_of(rest)?)));
        }
        if let Some(rest) = bytes.strip_prefix(TOPIC) {
            return Some(Key::Topic(TopicId(u64_of(rest)?)));
        }
        if let Some(rest) = bytes.strip_prefix(PARTITION) {
            let (topic, index) = rest.split_at_checked(8)?;
            return Some(Key::Partition(TopicId(u64_of(topic)?), PartitionIndex(u32_of(index)?)));
        }
        if let Some(rest) = bytes.strip_prefix(DELETED) {
            return Some(Key::Deleted(LogId(u64_of(rest)?)));
        }
        if let Some(rest) = bytes.strip_prefix(DELETED_TOPIC) {
            return Some(Key::DeletedTopic(LogIndex(u64_of(rest)?)));
        }
        if let Some(rest) = bytes.strip_prefix(COPY) {
            return Some(Key::Copy(str::from_utf8(rest).ok()?.to_owned()));
        }
        if let Some(rest) = bytes.strip_prefix(SESSION) {
            return Some(Key::Session(str::from_utf8(rest).ok()?.to_owned()));
        }
        if let Some(rest) = bytes.strip_prefix(REQUEST) {
            return Some(Key::Request(LogIndex(u64_of(rest)?)));
        }
        if let Some(rest) = bytes.strip_prefix(AUDIT) {
            return Some(Key::Audit(LogIndex(u64_of(rest)?)));
        }
        AccessKey::decode(bytes).map(Key::Access)
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ClusterValue {
    /// 16 bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) cluster: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LevelValue {
    #[prost(uint32, tag = "1")]
    pub(crate) level: u32,
    /// The next log id when the level reached 5; 0 if there had been no log.
    #[prost(uint64, tag = "2")]
    pub(crate) first_recorded_log: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MetadataValue {
    /// Nodes.
    #[prost(uint32, repeated, tag = "1")]
    pub(crate) intended: Vec<u32>,
    #[prost(uint64, tag = "2")]
    pub(crate) intent: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) confirmed_intent: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) confirmed_membership: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct IdsValue {
    #[prost(uint64, tag = "1")]
    pub(crate) next_topic: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) next_log: u64,
    #[prost(int64, tag = "3")]
    pub(crate) next_producer: i64,
    #[prost(uint64, tag = "4")]
    pub(crate) first_term: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct NodeValue {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) rack: String,
    #[prost(string, tag = "3")]
    pub(crate) client_address: String,
    #[prost(string, tag = "4")]
    pub(crate) peer_address: String,
    #[prost(string, tag = "5")]
    pub(crate) version: String,
    #[prost(uint32, tag = "6")]
    pub(crate) shards: u32,
    #[prost(uint64, tag = "7")]
    pub(crate) boot: u64,
    #[prost(bytes = "vec", tag = "8")]
    pub(crate) directory: Vec<u8>,
    #[prost(uint32, tag = "9")]
    pub(crate) next_replica: u32,
    #[prost(string, repeated, tag = "10")]
    pub(crate) further_client_addresses: Vec<String>,
    /// See `NodeInfo::is_awaited`.
    #[prost(bool, tag = "20")]
    pub(crate) is_awaited: bool,
    /// The number of a `NodeState`.
    #[prost(uint32, tag = "30")]
    pub(crate) state: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TopicValue {
    #[prost(string, tag = "1")]
    pub(crate) namespace: String,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(uint32, tag = "3")]
    pub(crate) partitions: u32,
    #[prost(uint32, tag = "4")]
    pub(crate) replicas: u32,
    #[prost(message, optional, tag = "5")]
    pub(crate) settings: Option<TopicSettings>,
    #[prost(int64, tag = "6")]
    pub(crate) requested_at_ms: i64,
    #[prost(uint64, tag = "7")]
    pub(crate) created_at: u64,
    /// The log of partition 0.
    #[prost(uint64, tag = "8")]
    pub(crate) first_log: u64,
    /// This field and the next need level 4.
    #[prost(bool, tag = "9")]
    pub(crate) was_tiered: bool,
    #[prost(bool, tag = "10")]
    pub(crate) left_compaction: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PartitionValue {
    #[prost(uint64, tag = "1")]
    pub(crate) log: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) creation: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) intended: Vec<u64>,
    #[prost(uint64, tag = "4")]
    pub(crate) intent: u64,
    #[prost(uint64, repeated, tag = "5")]
    pub(crate) confirmed: Vec<u64>,
    #[prost(uint64, tag = "6")]
    pub(crate) confirmed_intent: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) preferred: u64,
    #[prost(uint64, tag = "8")]
    pub(crate) confirmed_membership: u64,
    #[prost(uint64, repeated, tag = "9")]
    pub(crate) holders: Vec<u64>,
    #[prost(bool, tag = "10")]
    pub(crate) chosen: bool,
    #[prost(uint64, tag = "11")]
    pub(crate) first_term: u64,
    /// 0 if the partition was created with its topic.
    #[prost(uint64, tag = "12")]
    pub(crate) added_at: u64,
    /// The first offset and the end of each gap of a recovery; level 8.
    #[prost(uint64, repeated, tag = "13")]
    pub(crate) gaps: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct DeletedValue {
    /// The log id after the run's last.
    #[prost(uint64, tag = "1")]
    pub(crate) end: u64,
    /// The greatest group 0 index at which one of them was deleted.
    #[prost(uint64, tag = "2")]
    pub(crate) deleted_at: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct DeletedTopic {
    #[prost(uint64, tag = "1")]
    pub(crate) topic: u64,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// For each run of its logs, the first id and the one after the last.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) logs: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RequestValue {
    #[prost(fixed64, tag = "1")]
    pub(crate) id_high: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) id_low: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) outcome: Option<OutcomeValue>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::{Changes, StateChange};
    use proptest::prelude::*;

    /// The keys of version 1: a change here makes every state store unreadable.
    #[test]
    fn golden_keys() {
        assert_eq!(Key::Cluster.encode(), b"cluster");
        assert_eq!(Key::Metadata.encode(), b"metadata");
        assert_eq!(Key::Level.encode(), b"level");
        assert_eq!(Key::Ids.encode(), b"ids");
        assert_eq!(Key::Tier.encode(), b"object-store");
        assert_eq!(Key::Node(NodeId(0x0102)).encode(), b"node/\0\0\x01\x02");
        assert_eq!(Key::Topic(TopicId(3)).encode(), b"topic/\0\0\0\0\0\0\0\x03");
        let partition = Key::Partition(TopicId(3), PartitionIndex(4));
        assert_eq!(partition.encode(), b"partition/\0\0\0\0\0\0\0\x03\0\0\0\x04");
        assert_eq!(Key::Deleted(LogId(5)).encode(), b"deleted/\0\0\0\0\0\0\0\x05");
        assert_eq!(Key::DeletedTopic(LogIndex(7)).encode(), b"deleted-topic/\0\0\0\0\0\0\0\x07");
        assert_eq!(Key::Request(LogIndex(6)).encode(), b"request/\0\0\0\0\0\0\0\x06");
    }

    #[test]
    fn the_last_change_of_a_key_counts() {
        let mut changes = Changes::default();
        changes.put(Key::Ids, &IdsValue { next_topic: 1, ..IdsValue::default() });
        changes.delete(Key::Cluster);
        changes.put(Key::Ids, &IdsValue { next_topic: 2, ..IdsValue::default() });
        let changes = changes.finish();
        assert_eq!(changes.len(), 2);
        assert_eq!(changes[0], StateChange { key: b"cluster".to_vec(), value: None });
        assert_eq!(changes[1].value, Some(vec![0x08, 0x02]));
    }

    proptest! {
        #[test]
        fn keys_round_trip(kind in 0..10, id in any::<u64>(), index in any::<u32>()) {
            let key = match kind {
                0 => Key::Cluster,
                1 => Key::Ids,
                2 => Key::Node(NodeId(index)),
                3 => Key::Topic(TopicId(id)),
                4 => Key::Partition(TopicId(id), PartitionIndex(index)),
                5 => Key::Deleted(LogId(id)),
                6 => Key::Metadata,
                7 => Key::Level,
                8 => Key::Tier,
                _ => Key::Request(LogIndex(id)),
            };
            prop_assert_eq!(Key::decode(&key.encode()), Some(key));
        }

        #[test]
        fn any_bytes_are_a_key_or_none(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            if let Some(key) = Key::decode(&bytes) {
                prop_assert_eq!(key.encode(), bytes);
            }
        }
    }
}
