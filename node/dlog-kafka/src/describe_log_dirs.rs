//! DescribeLogDirs: tells how many bytes this node stores of each partition.

use super::Broker;
use dlog_metrics::process;
use dlog_node_runtime::auth::Permission;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

/// Answers for the partitions in the request, or for all on this node.
pub fn answer(broker: &Broker, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    if let Err((error, _)) = broker.may(Permission::VIEWER) {
        return DescribeLogDirsResponse::default().with_error_code(error);
    }
    let context = broker.context();
    let catalogue = context.catalogue();
    let wanted = request.topics.as_deref().map(partitions_named);
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for replica in context.all_replicas() {
        let Some(partition) = catalogue.partition_of_log(replica.log) else { continue };
        let Some(info) = catalogue.topic(partition.topic) else { continue };
        let name = info.name.as_str();
        let index = partition.index.0 as i32;
        if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(name, index))) {
            topics.entry(name).or_default().push(
                DescribeLogDirsPartition::default()
                    .with_partition_index(index)
                    .with_partition_size(number(replica.stored_bytes())),
            );
        }
    }
    let topic = |(name, partitions): (&str, Vec<DescribeLogDirsPartition>)| {
        let name = StrBytes::from_string(name.to_owned()).into();
        DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions)
    };
    let dir = &context.config().data_dir;
    let (free, size) =
        process::disk(dir).map_or((-1, -1), |(free, size)| (number(free), number(size)));
    let result = DescribeLogDirsResult::default()
        .with_log_dir(StrBytes::from_string(dir.display().to_string()))
        .with_topics(topics.into_iter().map(topic).collect())
        .with_total_bytes(size)
        .with_usable_bytes(free);
    DescribeLogDirsResponse::default().with_results(vec![result])
}

fn partitions_named(topics: &[DescribableLogDirTopic]) -> BTreeSet<(&str, i32)> {
    let mut named = BTreeSet::new();
    for DescribableLogDirTopic { topic, partitions, .. } in topics {
        named.extend(partitions.iter().map(|index| (topic.as_str(), *index)));
    }
    named
}

fn number(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
