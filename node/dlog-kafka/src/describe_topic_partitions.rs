//! DescribeTopicPartitions: lists topics and their partitions in pages. The client asks for the
//! next page by the place where the last one ended.

use super::request::Fault;
use super::{Broker, authorized, metadata};
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;

/// The most partitions in one answer, even if the client allows more.
const PARTITIONS_MAX: usize = 2000;

/// A range of partitions of one topic in the request.
struct Part<'a> {
    name: &'a str,
    /// `None` if the topic doesn't exist.
    info: Option<&'a TopicInfo>,
    from: usize,
    count: usize,
}

pub async fn answer(
    broker: &Broker,
    request: DescribeTopicPartitionsRequest,
) -> Result<DescribeTopicPartitionsResponse, Fault> {
    let context = broker.context();
    let refused = |topic: &str, error: ResponseError| {
        broker.count_error(ApiKey::DescribeTopicPartitions, error.code());
        DescribeTopicPartitionsResponseTopic::default()
            .with_error_code(error.code())
            .with_name(Some(name(topic)))
    };
    if !has_valid_cursor(&request) {
        let topics =
            request.topics.iter().map(|topic| refused(&topic.name, ResponseError::InvalidRequest));
        return Ok(DescribeTopicPartitionsResponse::default().with_topics(topics.collect()));
    }
    metadata::catch_up_if_missing(broker, request.topics.iter().map(|topic| topic.name.as_str()))
        .await?;
    let catalogue = context.catalogue();
    let mut names: BTreeSet<&str> =
        request.topics.iter().map(|topic| topic.name.as_str()).collect();
    if names.is_empty() {
        names = catalogue
            .topics()
            .map(|info| info.name.as_str())
            .filter(|name| broker.caller.sees_topic(name))
            .collect();
    }
    let denied: Vec<&str> = names
        .extract_if(.., |name| broker.may(Permission::topic(Operation::Describe, name)).is_err())
        .collect();
    let begin =
        request.cursor.as_ref().map(|cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    let limit = usize::try_from(request.response_partition_limit)
        .unwrap_or_default()
        .clamp(1, PARTITIONS_MAX);
    let (parts, next) = choose(&catalogue, &names, begin, limit);
    let infos: Vec<&TopicInfo> = parts.iter().filter_map(|part| part.info).collect();
    let replication = broker.metadata.replication(&catalogue, &infos).await;
    let topics = parts.iter().map(|part| {
        let topic = match part.info {
            Some(info) => {
                page_of(metadata::topic_message(context, &catalogue, info, &replication), part)
            }
            None if part.name.parse::<dlog_core::TopicName>().is_err() => {
                refused(part.name, ResponseError::InvalidTopicException)
            }
            None => refused(part.name, ResponseError::UnknownTopicOrPartition),
        };
        topic.with_topic_authorized_operations(authorized::on_topic(broker, part.name))
    });
    let topics = topics
        .chain(denied.iter().map(|topic| refused(topic, ResponseError::TopicAuthorizationFailed)));
    let next = next.map(|(topic, partition)| {
        Cursor::default().with_topic_name(name(topic)).with_partition_index(partition as i32)
    });
    Ok(DescribeTopicPartitionsResponse::default()
        .with_topics(topics.collect())
        .with_next_cursor(next))
}

/// A cursor must point into the topics that the request asks for.
fn has_valid_cursor(request: &DescribeTopicPartitionsRequest) -> bool {
    request.cursor.as_ref().is_none_or(|cursor| {
        let is_named = request.topics.iter().any(|topic| topic.name == cursor.topic_name);
        cursor.partition_index >= 0 && (is_named || request.topics.is_empty())
    })
}

/// Returns the next `limit` partitions of these topics, and where the next page begins.
fn choose<'a>(
    catalogue: &'a Catalogue,
    names: &BTreeSet<&'a str>,
    begin: Option<(&str, i32)>,
    limit: usize,
) -> (Vec<Part<'a>>, Option<(&'a str, usize)>) {
    let mut parts = Vec::new();
    let mut left = limit;
    for name in names.iter().copied().filter(|name| begin.is_none_or(|(first, _)| *name >= first)) {
        let info = catalogue.topic_by_name(name);
        let partitions = info.map_or(0, |info| info.partitions as usize);
        let from = match begin {
            Some((first, partition)) if first == name => {
                usize::try_from(partition).unwrap_or_default().min(partitions)
            }
            _ => 0,
        };
        if left == 0 {
            return (parts, Some((name, from)));
        }
        let count = left.min(partitions - from);
        left -= count;
        parts.push(Part { name, info, from, count });
        if from + count < partitions {
            return (parts, Some((name, from + count)));
        }
    }
    (parts, None)
}

fn page_of(whole: MetadataResponseTopic, part: &Part<'_>) -> DescribeTopicPartitionsResponseTopic {
    let partition = |partition: MetadataResponsePartition| {
        DescribeTopicPartitionsResponsePartition::default()
            .with_error_code(partition.error_code)
            .with_partition_index(partition.partition_index)
            .with_leader_id(partition.leader_id)
            .with_leader_epoch(partition.leader_epoch)
            .with_replica_nodes(partition.replica_nodes)
            .with_isr_nodes(partition.isr_nodes)
            .with_offline_replicas(partition.offline_replicas)
            // Kafka's Java client can't read an absent list.
            .with_eligible_leader_replicas(Some(Vec::new()))
            .with_last_known_elr(Some(Vec::new()))
    };
    let partitions = whole.partitions.into_iter().skip(part.from).take(part.count).map(partition);
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(whole.name)
        .with_topic_id(whole.topic_id)
        .with_is_internal(whole.is_internal)
        .with_partitions(partitions.collect())
}

fn name(name: &str) -> TopicName {
    StrBytes::from_string(name.to_owned()).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_node::testing::catalogue;

    #[test]
    fn answers_go_on_where_the_last_one_ended() {
        // Topic `a` has two partitions.
        let catalogue = catalogue();
        let names = BTreeSet::from(["a", "gone"]);
        let chosen = |begin, limit| {
            let (parts, next) = choose(&catalogue, &names, begin, limit);
            let parts: Vec<_> =
                parts.iter().map(|part| (part.name, part.from, part.count)).collect();
            (parts, next)
        };
        assert_eq!(chosen(None, 9), (vec![("a", 0, 2), ("gone", 0, 0)], None));
        assert_eq!(chosen(None, 1), (vec![("a", 0, 1)], Some(("a", 1))));
        assert_eq!(chosen(Some(("a", 1)), 1), (vec![("a", 1, 1)], Some(("gone", 0))));
        assert_eq!(chosen(Some(("gone", 0)), 1), (vec![("gone", 0, 0)], None));
        assert_eq!(chosen(Some(("a", 7)), 9), (vec![("a", 2, 0), ("gone", 0, 0)], None));
        assert_eq!(chosen(Some(("z", -1)), 9), (vec![], None));
    }
}
