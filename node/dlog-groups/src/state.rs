//! The keys and values that a coordinator stores. The values are protobuf.
//!
//! | key | value | |---|---| | `group/` and the group's name | the group: [`GroupValue`] | |
//! `position/`, the name's length (u16 BE), the name, topic id (u64 BE), partition (u32 BE) |
//! [`OffsetValue`] | | `staged/`, the same with a producer id (i64 BE) before the topic id |
//! [`StagedValue`] | | `member/`, the name's length, the name, the member's id | a member of the
//! new protocol: `consumer_group/member.rs` |
//!
//! `transactions/stored.rs` has the keys of transactional ids, and `queue/stored.rs` those of
//! queues.

use crate::request::{CommittedOffset, Partition};
use crate::staging::Staged;
use dlog_core::{PartitionIndex, ProducerId, TopicId};
use prost::Message as _;

pub(crate) const GROUPS: &[u8] = b"group/";
pub(crate) const MEMBERS: &[u8] = b"member/";
pub(crate) const OFFSETS: &[u8] = b"position/";
pub(crate) const STAGED: &[u8] = b"staged/";
/// Bytes of the topic id and partition at the end of a committed offset's key.
const PARTITION_BYTES: usize = 12;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct GroupValue {
    #[prost(int32, tag = "1")]
    pub(crate) generation: i32,
    #[prost(string, tag = "2")]
    pub(crate) kind: String,
    #[prost(string, tag = "3")]
    pub(crate) protocol: String,
    /// Empty during a rebalance.
    #[prost(string, tag = "4")]
    pub(crate) leader: String,
    /// Whether the leader has assigned the partitions.
    #[prost(bool, tag = "5")]
    pub(crate) is_assigned: bool,
    #[prost(message, repeated, tag = "6")]
    pub(crate) members: Vec<MemberValue>,
    /// When the last member left, in milliseconds since the Unix epoch.
    #[prost(int64, tag = "7")]
    pub(crate) empty_since_ms: i64,
    /// The ids of the topics that the members were assigned. Version 0.9 ignores this field.
    #[prost(uint64, repeated, tag = "8")]
    pub(crate) topics: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MemberValue {
    #[prost(string, tag = "1")]
    pub(crate) member: String,
    #[prost(string, optional, tag = "2")]
    pub(crate) instance: Option<String>,
    #[prost(string, tag = "3")]
    pub(crate) client: String,
    #[prost(string, tag = "4")]
    pub(crate) host: String,
    #[prost(uint32, tag = "5")]
    pub(crate) session_ms: u32,
    #[prost(uint32, tag = "6")]
    pub(crate) rebalance_ms: u32,
    #[prost(message, repeated, tag = "7")]
    pub(crate) protocols: Vec<ProtocolValue>,
    #[prost(bytes = "bytes", tag = "8")]
    pub(crate) assignment: bytes::Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ProtocolValue {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) metadata: bytes::Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct OffsetValue {
    #[prost(int64, tag = "1")]
    offset: i64,
    #[prost(sint32, tag = "2")]
    epoch: i32,
    #[prost(string, tag = "3")]
    metadata: String,
    #[prost(int64, tag = "4")]
    at_ms: i64,
    /// Earlier versions ignore this field and the next.
    #[prost(uint64, optional, tag = "5")]
    retention_ms: Option<u64>,
    #[prost(int64, optional, tag = "6")]
    left_ms: Option<i64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StagedValue {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(uint64, tag = "2")]
    order: u64,
    /// An [`OffsetValue`].
    #[prost(bytes = "vec", tag = "3")]
    offset: Vec<u8>,
}

pub(crate) fn group_key(group: &str) -> Vec<u8> {
    [GROUPS, group.as_bytes()].concat()
}

/// The common prefix of the keys of a group's committed offsets.
pub(crate) fn offsets_prefix(group: &str) -> Vec<u8> {
    // The length fits, since a name has at most `NAME_BYTES_MAX` bytes.
    [OFFSETS, &(group.len() as u16).to_be_bytes(), group.as_bytes()].concat()
}

pub(crate) fn offset_key(group: &str, partition: Partition) -> Vec<u8> {
    with_partition(offsets_prefix(group), partition)
}

pub(crate) fn staged_key(group: &str, producer: ProducerId, partition: Partition) -> Vec<u8> {
    with_partition(
        [STAGED, &offsets_prefix(group)[OFFSETS.len()..], &producer.0.to_be_bytes()].concat(),
        partition,
    )
}

pub(crate) fn member_key(group: &str, member: &str) -> Vec<u8> {
    [MEMBERS, &offsets_prefix(group)[OFFSETS.len()..], member.as_bytes()].concat()
}

/// The group and the member's id in a member's key.
pub(crate) fn member_of(key: &[u8]) -> Option<(&str, &str)> {
    let (group, member) = split_name(key.strip_prefix(MEMBERS)?)?;
    Some((group, str::from_utf8(member).ok()?))
}

fn with_partition(mut key: Vec<u8>, partition: Partition) -> Vec<u8> {
    key.extend_from_slice(&partition.0.0.to_be_bytes());
    key.extend_from_slice(&partition.1.0.to_be_bytes());
    key
}

/// The partition that a committed offset's key ends with.
pub(crate) fn partition_of(key: &[u8]) -> Option<Partition> {
    let bytes = key.last_chunk::<PARTITION_BYTES>()?;
    let topic = bytes.first_chunk::<8>()?;
    let partition = bytes.last_chunk::<4>()?;
    Some((TopicId(u64::from_be_bytes(*topic)), PartitionIndex(u32::from_be_bytes(*partition))))
}

/// The group in a committed offset's key.
pub(crate) fn group_of(key: &[u8]) -> Option<&str> {
    split_name(key.strip_prefix(OFFSETS)?).map(|(group, _)| group)
}

pub(crate) fn split_name(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    let (name, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
    Some((str::from_utf8(name).ok()?, rest))
}

pub(crate) fn encode_staged(staged: &Staged) -> Vec<u8> {
    StagedValue {
        number: staged.number,
        order: staged.order,
        offset: encode_offset(&staged.offset),
    }
    .encode_to_vec()
}

/// The group of a staged offset, its partition and producer, and the offset.
pub(crate) fn decode_staged<'a>(
    key: &'a [u8],
    value: &[u8],
) -> Option<(&'a str, (Partition, ProducerId), Staged)> {
    let (group, rest) = split_name(key.strip_prefix(STAGED)?)?;
    let producer = ProducerId(i64::from_be_bytes(*rest.first_chunk()?));
    let StagedValue { number, order, offset } = StagedValue::decode(value).ok()?;
    Some((
        group,
        (partition_of(rest)?, producer),
        Staged { number, order, offset: decode_offset(&offset)? },
    ))
}

pub(crate) fn encode_offset(position: &CommittedOffset) -> Vec<u8> {
    let CommittedOffset { offset, epoch, metadata, at_ms, retention_ms, left_ms } =
        position.clone();
    OffsetValue { offset, epoch, metadata, at_ms, retention_ms, left_ms }.encode_to_vec()
}

pub(crate) fn decode_offset(value: &[u8]) -> Option<CommittedOffset> {
    let OffsetValue { offset, epoch, metadata, at_ms, retention_ms, left_ms } =
        OffsetValue::decode(value).ok()?;
    Some(CommittedOffset { offset, epoch, metadata, at_ms, retention_ms, left_ms })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_found_by_its_group_and_names_its_partition() {
        let partition = (TopicId(7), PartitionIndex(3));
        let key = offset_key("g", partition);
        assert_eq!((group_of(&key), partition_of(&key)), (Some("g"), Some(partition)));
        assert_eq!(group_of(&key[..11]), None);
        assert!(key.starts_with(&offsets_prefix("g")) && !key.starts_with(&offsets_prefix("")));
        let position = CommittedOffset {
            offset: 9,
            epoch: -1,
            metadata: "m".to_owned(),
            at_ms: 5,
            retention_ms: Some(6),
            left_ms: Some(7),
        };
        assert_eq!(decode_offset(&encode_offset(&position)), Some(position));
    }
}
