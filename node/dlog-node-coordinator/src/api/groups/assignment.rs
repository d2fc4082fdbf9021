//! Encodes and decodes subscriptions and assignments in the format of Kafka's consumers.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use dlog_groups::request::{Described, Partition};
use dlog_protocol::v1::{GroupAssignment, TopicPartitions};
use dlog_replication::Catalogue;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use kafka_protocol::protocol::{Encodable, StrBytes};

/// The first version of the format, which has all fields that are used here.
const VERSION: i16 = 0;

fn encode(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    message.encode(&mut bytes, VERSION).expect("all fields are of the first version");
    bytes.freeze()
}

/// The encoded subscription of a member to these topics.
pub(super) fn subscription(topics: &[String]) -> Bytes {
    let topics = topics.iter().map(|topic| StrBytes::from_string(topic.clone())).collect();
    encode(&ConsumerProtocolSubscription::default().with_topics(topics))
}

/// The encoded assignment of these partitions.
pub(super) fn assignment(assignments: &[GroupAssignment]) -> Bytes {
    let partitions =
        |of: &GroupAssignment| of.partitions.iter().map(|partition| *partition as i32).collect();
    let topic = |of: &GroupAssignment| {
        let name = StrBytes::from_string(of.topic.clone());
        TopicPartition::default().with_topic(name.into()).with_partitions(partitions(of))
    };
    encode(
        &ConsumerProtocolAssignment::default()
            .with_assigned_partitions(assignments.iter().map(topic).collect()),
    )
}

/// Groups sorted partitions by topic. Those of deleted topics are left out.
pub fn by_topic(catalogue: &Catalogue, partitions: &[Partition]) -> Vec<TopicPartitions> {
    let of_topic = |partitions: &[Partition]| {
        let info = catalogue.topic(partitions[0].0)?;
        let partitions = partitions.iter().map(|(_, index)| index.0).collect();
        Some(TopicPartitions { topic: info.name.to_string(), topic_id: info.topic.0, partitions })
    };
    partitions.chunk_by(|one, next| one.0 == next.0).filter_map(of_topic).collect()
}

/// As [`by_topic`], without the ids.
pub(super) fn by_name(catalogue: &Catalogue, partitions: &[Partition]) -> Vec<GroupAssignment> {
    let named = |TopicPartitions { topic, partitions, .. }| GroupAssignment { topic, partitions };
    by_topic(catalogue, partitions).into_iter().map(named).collect()
}

/// Gives the members of a group of the new protocol the metadata and assignments that Kafka's
/// monitors read.
pub fn add_classic_format(catalogue: &Catalogue, group: &mut Described) {
    for member in &mut group.members {
        if let Some(member_state) = &member.new_protocol {
            member.metadata =
                subscription(&Vec::from_iter(member_state.subscription.all_names().cloned()));
            member.assignment = assignment(&by_name(catalogue, &member_state.owned));
        }
    }
}

/// Decodes an assignment. Returns no partitions if the bytes have another format, since clients may
/// use any.
pub(super) fn assigned(bytes: Bytes) -> Vec<GroupAssignment> {
    decode(bytes).unwrap_or_default()
}

/// A client has chosen these bytes, and `kafka_protocol` would allocate memory for whatever lengths
/// they announce. Newer versions only add fields at the end.
fn decode(mut bytes: Bytes) -> Option<Vec<GroupAssignment>> {
    let _version = bytes.try_get_i16().ok()?;
    let mut assignments = Vec::new();
    for _ in 0..bytes.try_get_i32().ok()? {
        let length = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
        let topic = str::from_utf8(bytes.get(..length)?).ok()?.to_owned();
        bytes.advance(length);
        let mut partitions = Vec::new();
        for _ in 0..bytes.try_get_i32().ok()? {
            partitions.extend(u32::try_from(bytes.try_get_i32().ok()?).ok());
        }
        assignments.push(GroupAssignment { topic, partitions });
    }
    Some(assignments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_nothing_else_panics() {
        let of = |topic: &str, partitions: &[u32]| GroupAssignment {
            topic: topic.into(),
            partitions: partitions.into(),
        };
        let some = [of("a", &[0, 2]), of("b", &[])];
        let bytes = assignment(&some);
        assert_eq!(assigned(bytes.clone()), some);
        for end in 0..bytes.len() {
            assigned(bytes.slice(..end));
        }
        assert_eq!(assigned(Bytes::from_static(b"\0\x09\0\0\0\0\xff\xff\xff\xff")), []);
        assert_eq!(assigned(Bytes::from_static(b"\0\0\x7f\xff\xff\xff")), [], "two billion topics");
        assert_eq!(subscription(&["a".to_owned()])[..], *b"\0\0\0\0\0\x01\0\x01a\xff\xff\xff\xff");
    }
}
