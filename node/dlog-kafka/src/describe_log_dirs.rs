//! DescribeLogDirs: tells how many bytes this node stores of each partition.

use super::Broker;
use dlog_core::PartitionIndex;
use dlog_metrics::process;
use dlog_node::auth::Permission;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

/// Answers for the partitions in the request, or for all on this node.
pub fn answer(broker: &Broker, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    if let Err((error, _)) = broker.may(Permission::VIEWER) {
        return DescribeLogDirsResponse::default().with_error_code(error);
    }
    let context = broker.context();
    let catalogue = context.catalogue();
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for replica in context.all_replicas() {
        let Some(partition) = catalogue.partition_of_log(replica.log) else { continue };
        let Some(info) = catalogue.topic(partition.topic) else { continue };
        if request
            .topics
            .as_ref()
            .is_none_or(|wanted| names(wanted, info.name.as_str(), partition.index))
        {
            let bytes = replica.stored_bytes();
            topics.entry(info.name.as_str()).or_default().push(
                DescribeLogDirsPartition::default()
                    .with_partition_index(partition.index.0 as i32)
                    .with_partition_size(number(bytes)),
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

fn names(wanted: &[DescribableLogDirTopic], topic: &str, partition: PartitionIndex) -> bool {
    let partition = partition.0 as i32;
    wanted
        .iter()
        .any(|wanted| wanted.topic.as_str() == topic && wanted.partitions.contains(&partition))
}

fn number(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
