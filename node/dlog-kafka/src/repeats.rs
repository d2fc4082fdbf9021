//! Drops what a request names more than once. Otherwise a few bytes could ask for the same large
//! description, or the same read, any number of times.

use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AlterPartitionReassignmentsRequest, ConsumerGroupDescribeRequest,
    DeleteGroupsRequest, DescribeConfigsRequest, DescribeGroupsRequest, DescribeProducersRequest,
    DescribeShareGroupOffsetsRequest, DescribeTransactionsRequest, ElectLeadersRequest,
    FetchRequest, ListOffsetsRequest, ListPartitionReassignmentsRequest, MetadataRequest,
    OffsetFetchRequest, ShareGroupDescribeRequest,
};

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::hash::Hash;

/// A request whose answer can be much larger, or much more work, than the request.
pub trait Distinct {
    /// The same request, with each thing named once, at its first place.
    fn distinct(self) -> Self;
}

/// Merges each element into the first one with the same key.
fn merge<T, K: Hash + Eq>(
    list: &mut Vec<T>,
    key: impl Fn(&T) -> K,
    mut add: impl FnMut(&mut T, T),
) {
    if list.len() < 2 {
        return;
    }
    let mut places = HashMap::new();
    for element in std::mem::take(list) {
        match places.entry(key(&element)) {
            Entry::Occupied(first) => add(&mut list[*first.get()], element),
            Entry::Vacant(place) => {
                place.insert(list.len());
                list.push(element);
            }
        }
    }
}

/// Keeps the first of all elements with the same key.
fn keep_first<T, K: Hash + Eq>(list: &mut Vec<T>, key: impl Fn(&T) -> K) {
    merge(list, key, |_, _| {});
}

/// Joins two selections, of which `None` means everything.
fn unite<T>(first: &mut Option<Vec<T>>, second: Option<Vec<T>>) {
    match (first.as_mut(), second) {
        (Some(first), Some(second)) => first.extend(second),
        _ => *first = None,
    }
}

impl Distinct for MetadataRequest {
    fn distinct(mut self) -> Self {
        if let Some(topics) = &mut self.topics {
            // One of name and id decides which topic is meant, so the other must not tell two
            // elements apart.
            let mut names = HashSet::new();
            let mut ids = HashSet::new();
            topics.retain(|topic| {
                let name =
                    topic.name.clone().filter(|name| !name.is_empty() || topic.topic_id.is_nil());
                name.is_none_or(|name| names.insert(name))
                    && ((topic.topic_id.is_nil() && topic.name.is_some())
                        || ids.insert(topic.topic_id))
            });
        }
        self
    }
}

impl Distinct for FetchRequest {
    fn distinct(mut self) -> Self {
        let count = self.topics.iter().map(|topic| topic.partitions.len()).sum();
        if count < 2 {
            return self;
        }
        // Clients name a topic twice to choose the order of its partitions, so topics stay apart.
        let mut seen = HashSet::with_capacity(count);
        for topic in &mut self.topics {
            topic
                .partitions
                .retain(|part| seen.insert((topic.topic.clone(), topic.topic_id, part.partition)));
        }
        self
    }
}

impl Distinct for ListOffsetsRequest {
    fn distinct(mut self) -> Self {
        merge(
            &mut self.topics,
            |topic| topic.name.clone(),
            |first, other| first.partitions.extend(other.partitions),
        );
        for topic in &mut self.topics {
            keep_first(&mut topic.partitions, |part| (part.partition_index, part.timestamp));
        }
        self
    }
}

impl Distinct for AlterPartitionReassignmentsRequest {
    fn distinct(mut self) -> Self {
        merge(
            &mut self.topics,
            |topic| topic.name.clone(),
            |first, other| first.partitions.extend(other.partitions),
        );
        for topic in &mut self.topics {
            keep_first(&mut topic.partitions, |part| part.partition_index);
        }
        self
    }
}

impl Distinct for ListPartitionReassignmentsRequest {
    fn distinct(mut self) -> Self {
        if let Some(topics) = &mut self.topics {
            merge(
                topics,
                |topic| topic.name.clone(),
                |first, other| first.partition_indexes.extend(other.partition_indexes),
            );
        }
        self
    }
}

impl Distinct for ElectLeadersRequest {
    fn distinct(mut self) -> Self {
        if let Some(topics) = &mut self.topic_partitions {
            merge(
                topics,
                |topic| topic.topic.clone(),
                |first, other| first.partitions.extend(other.partitions),
            );
            topics.iter_mut().for_each(|topic| keep_first(&mut topic.partitions, |index| *index));
        }
        self
    }
}

impl Distinct for DescribeConfigsRequest {
    fn distinct(mut self) -> Self {
        // An empty list of settings also means all of them.
        for resource in &mut self.resources {
            resource.configuration_keys.take_if(|keys| keys.is_empty());
        }
        merge(
            &mut self.resources,
            |resource| (resource.resource_type, resource.resource_name.clone()),
            |first, other| unite(&mut first.configuration_keys, other.configuration_keys),
        );
        self
    }
}

impl Distinct for DescribeGroupsRequest {
    fn distinct(mut self) -> Self {
        keep_first(&mut self.groups, Clone::clone);
        self
    }
}

impl Distinct for ConsumerGroupDescribeRequest {
    fn distinct(mut self) -> Self {
        keep_first(&mut self.group_ids, Clone::clone);
        self
    }
}

impl Distinct for ShareGroupDescribeRequest {
    fn distinct(mut self) -> Self {
        keep_first(&mut self.group_ids, Clone::clone);
        self
    }
}

impl Distinct for DescribeShareGroupOffsetsRequest {
    fn distinct(mut self) -> Self {
        merge(
            &mut self.groups,
            |group| group.group_id.clone(),
            |first, other| unite(&mut first.topics, other.topics),
        );
        self
    }
}

impl Distinct for DeleteGroupsRequest {
    fn distinct(mut self) -> Self {
        keep_first(&mut self.groups_names, Clone::clone);
        self
    }
}

impl Distinct for OffsetFetchRequest {
    fn distinct(mut self) -> Self {
        // The two forms of the request have different types with the same fields.
        macro_rules! distinct_partitions {
            ($topics:expr) => {
                if let Some(topics) = $topics {
                    merge(
                        topics,
                        |topic| topic.name.clone(),
                        |first, other| first.partition_indexes.extend(other.partition_indexes),
                    );
                    topics
                        .iter_mut()
                        .for_each(|topic| keep_first(&mut topic.partition_indexes, |index| *index));
                }
            };
        }
        distinct_partitions!(&mut self.topics);
        merge(
            &mut self.groups,
            |group| group.group_id.clone(),
            |first, other| unite(&mut first.topics, other.topics),
        );
        for group in &mut self.groups {
            distinct_partitions!(&mut group.topics);
        }
        self
    }
}

impl Distinct for AddPartitionsToTxnRequest {
    fn distinct(mut self) -> Self {
        let topics = &mut self.v3_and_below_topics;
        merge(
            topics,
            |topic| topic.name.clone(),
            |first, other| first.partitions.extend(other.partitions),
        );
        topics.iter_mut().for_each(|topic| keep_first(&mut topic.partitions, |index| *index));
        self
    }
}

impl Distinct for DescribeProducersRequest {
    fn distinct(mut self) -> Self {
        merge(
            &mut self.topics,
            |topic| topic.name.clone(),
            |first, other| first.partition_indexes.extend(other.partition_indexes),
        );
        self.topics
            .iter_mut()
            .for_each(|topic| keep_first(&mut topic.partition_indexes, |index| *index));
        self
    }
}

impl Distinct for DescribeTransactionsRequest {
    fn distinct(mut self) -> Self {
        keep_first(&mut self.transactional_ids, Clone::clone);
        self
    }
}
