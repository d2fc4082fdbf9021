//! Finds the partitions that the requests of groups and transactions name.

use dlog_core::PartitionIndex;
use dlog_groups::request::Partition;
use dlog_replication::Catalogue;

/// Finds a partition by the topic's name and its number.
pub fn partition_of(catalogue: &Catalogue, topic: &str, index: i32) -> Option<Partition> {
    let info = catalogue.topic_by_name(topic)?;
    let index = u32::try_from(index).ok().filter(|index| *index < info.partitions)?;
    Some((info.topic, PartitionIndex(index)))
}
