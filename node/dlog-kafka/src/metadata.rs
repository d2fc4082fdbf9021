//! Metadata: lists nodes, topics, and the partitions' leaders and replicas. Clients connect to the
//! addresses in this answer.

use super::errors::{self, KafkaError};
use super::redirect::{Referral, Trouble};
use super::request::Fault;
use super::{Broker, authorized, topic_ids};
use dlog_core::error::ErrorCode;
use dlog_core::{LogId, NodeId, PartitionIndex, TopicName};
use dlog_node::api::NodeContext;
use dlog_node::api::cluster::in_sync::Replication;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, BrokerId, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How old this node's catalogue may be when a client names an unknown topic. An older one is
/// updated first, because another node may just have created the topic.
const CATALOGUE_AGE_MAX: Duration = Duration::from_millis(200);
/// From this version on, a topic in the answer needs no name.
const NAMELESS_SINCE: i16 = 12;
/// `LEADER_NOT_AVAILABLE`, for a topic of which this node can't tell whether it exists. Clients ask
/// again.
const NOT_KNOWN_YET: i16 = 5;

/// A topic in the request, or the error for it.
type Wanted = Result<TopicRef, ResponseError>;

pub async fn answer(
    broker: &Broker,
    request: MetadataRequest,
    version: i16,
    client: &str,
    referral: Option<Referral>,
) -> MetadataResponse {
    let context = broker.context();
    let cluster = context.cluster_id();
    // In version 0, an empty list means all topics.
    let asked = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let wanted: Option<Vec<(MetadataRequestTopic, Wanted)>> =
        asked.map(|topics| topics.into_iter().map(|topic| meant(broker, topic, version)).collect());
    let refused = match &wanted {
        Some(wanted) => {
            find_missing(broker, wanted, request.allow_auto_topic_creation, client).await
        }
        None => None,
    };
    let catalogue = context.catalogue();
    let is_seen = |info: &&TopicInfo| broker.caller.sees_topic(info.name.as_str());
    let found = |topic: &TopicRef| match topic {
        TopicRef::Name(name) => catalogue.topic_by_name(name.as_str()),
        TopicRef::Id(id) => catalogue.topic(*id).filter(is_seen),
    };
    let infos: Vec<&TopicInfo> = match &wanted {
        Some(wanted) => {
            wanted.iter().filter_map(|(_, topic)| found(topic.as_ref().ok()?)).collect()
        }
        None => catalogue.topics().filter(is_seen).collect(),
    };
    let replication = broker.metadata.replication(&catalogue, &infos).await;
    let describe = |info: &TopicInfo| match referral.map(|referral| referral.trouble) {
        // The name may mean another topic by now, or one with more partitions.
        Some(Trouble::Behind) => {
            let name = StrBytes::from_string(info.name.to_string());
            MetadataResponseTopic::default()
                .with_name(Some(name.into()))
                .with_error_code(NOT_KNOWN_YET)
        }
        _ => topic_message(context, &catalogue, info, &replication),
    };
    let mut topics: Vec<MetadataResponseTopic> = match &wanted {
        None => infos.iter().copied().map(describe).collect(),
        Some(wanted) => {
            let answer = |(asked, topic): &(MetadataRequestTopic, Wanted)| match topic {
                Ok(topic) => match found(topic) {
                    Some(info) => describe(info),
                    None if matches!(topic, TopicRef::Id(_)) && refused != Some(NOT_KNOWN_YET) => {
                        missing(asked, ResponseError::UnknownTopicId.code())
                    }
                    None => missing(
                        asked,
                        refused.unwrap_or(ResponseError::UnknownTopicOrPartition.code()),
                    ),
                },
                Err(error) => missing(asked, error.code()),
            };
            wanted.iter().map(answer).collect()
        }
    };
    topics.iter().for_each(|topic| broker.count_error(ApiKey::Metadata, topic.error_code));
    if request.include_topic_authorized_operations {
        add_operations(broker, &mut topics);
    }
    let mut answer = MetadataResponse::default();
    if request.include_cluster_authorized_operations {
        answer.cluster_authorized_operations = authorized::on_cluster(broker);
    }
    let controller = controller(broker);
    let named =
        topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.leader_id);
    let mut answer = answer
        .with_brokers(brokers(context, &catalogue, &named.chain([controller]).collect()))
        .with_cluster_id(Some(StrBytes::from_string(topic_ids::cluster_text(cluster))))
        .with_controller_id(controller)
        .with_topics(topics);
    referral.inspect(|referral| referral.apply(broker, &mut answer));
    answer
}

/// Returns a topic of the request as an answer with an error repeats it, and what it means. An id
/// wins over a name: Java's client sends an empty name with it.
fn meant(
    broker: &Broker,
    mut topic: MetadataRequestTopic,
    version: i16,
) -> (MetadataRequestTopic, Wanted) {
    let name = if topic.topic_id.is_nil() { topic.name.as_ref() } else { None };
    let wanted = match name {
        Some(name) if broker.may(Permission::topic(Operation::Describe, name)).is_err() => {
            Err(ResponseError::TopicAuthorizationFailed)
        }
        Some(name) => {
            name.parse().map(TopicRef::Name).map_err(|_| ResponseError::InvalidTopicException)
        }
        None => {
            topic.name = (version < NAMELESS_SINCE).then(Default::default);
            let id = topic_ids::topic_of(broker.context().cluster_id(), topic.topic_id);
            id.map(TopicRef::Id).ok_or(ResponseError::UnknownTopicId)
        }
    };
    (topic, wanted)
}

fn add_operations(broker: &Broker, topics: &mut [MetadataResponseTopic]) {
    let hidden =
        [ResponseError::TopicAuthorizationFailed.code(), ResponseError::UnknownTopicId.code()];
    for topic in topics.iter_mut().filter(|topic| !hidden.contains(&topic.error_code)) {
        if let Some(name) = &topic.name {
            topic.topic_authorized_operations = authorized::on_topic(broker, name);
        }
    }
}

/// Updates the catalogue if it lacks a topic in the request. Creates the topic if both the node and
/// the client allow that. Returns the error if that fails.
async fn find_missing(
    broker: &Broker,
    wanted: &[(MetadataRequestTopic, Wanted)],
    may_create: bool,
    client: &str,
) -> Option<i16> {
    let context = broker.context();
    let is_missing = |topic: &&TopicRef| match (topic, context.catalogue()) {
        (TopicRef::Name(name), known) => known.topic_by_name(name.as_str()).is_none(),
        (TopicRef::Id(id), known) => known.topic(*id).is_none() && !known.was_topic_deleted(*id),
    };
    let names: Vec<TopicRef> = wanted
        .iter()
        .filter_map(|(_, topic)| topic.as_ref().ok())
        .filter(is_missing)
        .cloned()
        .collect();
    if names.is_empty() {
        return None;
    }
    if !catch_up(broker).await {
        return Some(NOT_KNOWN_YET);
    }
    if !may_create {
        return None;
    }
    if context.config().auto_create_topics.is_none() {
        if let Some(TopicRef::Name(name)) = names.iter().find(is_missing) {
            super::create_topics::warn_not_created(broker, client, name.as_str());
        }
        return None;
    }
    let refused = broker.metadata.create_missing(&broker.caller, &names).await.err()?;
    match refused.code {
        ErrorCode::TopicExists => None,
        _ => Some(errors::number(&refused)),
    }
}

/// Updates the catalogue if it lacks one of these topics. Another node may just have created it.
///
/// # Errors
/// If group 0 doesn't answer. The client then asks another node, and doesn't take the topic for
/// unknown.
pub async fn catch_up_if_missing<'a>(
    broker: &Broker,
    mut names: impl Iterator<Item = &'a str>,
) -> Result<(), Fault> {
    let catalogue = broker.context().catalogue();
    let lacks_one = names
        .any(|name| catalogue.topic_by_name(name).is_none() && name.parse::<TopicName>().is_ok());
    if lacks_one && !catch_up(broker).await {
        return Err(Fault::Later("the node can't tell whether a topic exists"));
    }
    Ok(())
}

/// Updates the catalogue, unless that was done a moment ago. Returns `false` if group 0 doesn't
/// answer.
async fn catch_up(broker: &Broker) -> bool {
    let since = Instant::now().checked_sub(CATALOGUE_AGE_MAX).unwrap_or_else(Instant::now);
    broker.metadata.catch_up(since).await.is_ok()
}

fn missing(asked: &MetadataRequestTopic, error: i16) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error)
        .with_name(asked.name.clone())
        .with_topic_id(asked.topic_id)
}

/// A partition that a request names, and its topic.
///
/// # Errors
/// If one of them doesn't exist.
pub fn find_partition<'a>(
    catalogue: &'a Catalogue,
    topic: &str,
    index: i32,
) -> Result<(&'a TopicInfo, &'a PartitionInfo), KafkaError> {
    let found = catalogue.topic_by_name(topic).and_then(|info| {
        Some((info, catalogue.partition(info.topic, PartitionIndex(index.try_into().ok()?))?))
    });
    found.ok_or_else(|| {
        (
            ResponseError::UnknownTopicOrPartition.code(),
            "there is no such topic or partition".into(),
        )
    })
}

pub fn topic_message(
    context: &NodeContext,
    catalogue: &Catalogue,
    info: &TopicInfo,
    replication: &Replication<'_>,
) -> MetadataResponseTopic {
    let brokers = |nodes: Vec<NodeId>| nodes.into_iter().map(broker_id).collect();
    let partitions = catalogue.partitions_of(info.topic).map(|partition| {
        let state = replication.of(catalogue, partition);
        let message = MetadataResponsePartition::default()
            .with_partition_index(partition.index.0 as i32)
            .with_replica_nodes(brokers(state.replicas))
            .with_isr_nodes(brokers(state.in_sync))
            .with_offline_replicas(brokers(state.offline));
        match state.leader {
            Some((node, term)) => {
                message.with_leader_id(broker_id(node)).with_leader_epoch(errors::epoch(term))
            }
            // Only a node that is cut off guesses a leader (`elsewhere.rs`).
            None => message
                .with_leader_id(BrokerId(-1))
                .with_error_code(ResponseError::LeaderNotAvailable.code()),
        }
    });
    MetadataResponseTopic::default()
        .with_name(Some(StrBytes::from_string(info.name.to_string()).into()))
        .with_topic_id(topic_ids::uuid_of(context.cluster_id(), info.topic))
        .with_is_internal(info.name.is_reserved())
        .with_partitions(partitions.collect())
}

/// The nodes that clients should use, if their address is known. `named` are the brokers that the
/// rest of the answer sends clients to.
pub fn brokers(
    context: &NodeContext,
    catalogue: &Catalogue,
    named: &BTreeSet<BrokerId>,
) -> Vec<MetadataResponseBroker> {
    let own = context.node_id();
    let all: BTreeSet<NodeId> = catalogue.nodes().map(|info| info.node).chain([own]).collect();
    let nodes = usable(
        &all,
        |node| node == own || (context.may_be_up(node) && !context.is_peer_behind(node)),
        named,
    );
    let broker = |node: NodeId| {
        let (host, port) = endpoint(context, node)?;
        let rack = catalogue.node(node).and_then(|info| info.rack.clone());
        Some(
            MetadataResponseBroker::default()
                .with_node_id(broker_id(node))
                .with_host(StrBytes::from_string(host))
                .with_port(port)
                .with_rack(rack.map(StrBytes::from_string)),
        )
    };
    nodes.into_iter().filter_map(broker).collect()
}

/// Leaves out the nodes that are down or behind, as Kafka does. Clients send requests to any broker
/// in the list, or to all of them, and fail if one is down.
fn usable(
    all: &BTreeSet<NodeId>,
    is_heard: impl Fn(NodeId) -> bool,
    named: &BTreeSet<BrokerId>,
) -> Vec<NodeId> {
    // A node that hears no majority may be cut off itself. Its clients need the way to the others.
    let is_cut_off = all.iter().filter(|node| is_heard(**node)).count() <= all.len() / 2;
    all.iter()
        .copied()
        .filter(|node| is_cut_off || is_heard(*node) || named.contains(&broker_id(*node)))
        .collect()
}

/// The leader of group 0, or this node if there is none. Any node accepts requests for the
/// controller.
pub fn controller(broker: &Broker) -> BrokerId {
    let leader = broker.metadata.own_hint(LogId::GROUP_ZERO);
    broker_id(leader.map_or(broker.context().node_id(), |(node, _)| node))
}

/// The broker id of a node.
pub fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(i32::try_from(node.0).unwrap_or(i32::MAX))
}

/// The host and port at which clients of this listener reach a node.
pub fn endpoint(context: &NodeContext, node: NodeId) -> Option<(String, i32)> {
    let known = context.client_address(node);
    let own =
        || context.config().clients.get(context.listener()).map(|client| client.advertise.clone());
    let address = known.or_else(|| if node == context.node_id() { own() } else { None })?;
    host_and_port(&address).map(|(host, port)| (host, port.into()))
}

/// Splits an address. An IPv6 host loses its brackets.
pub fn host_and_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Some((host.to_string(), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usable_of_five(heard: &[u32], named: &[i32]) -> Vec<u32> {
        let (all, named) =
            ((1..=5).map(NodeId).collect(), named.iter().copied().map(BrokerId).collect());
        usable(&all, |node| heard.contains(&node.0), &named)
            .into_iter()
            .map(|node| node.0)
            .collect()
    }

    #[test]
    fn a_node_that_is_down_is_listed_only_while_the_answer_names_it() {
        assert_eq!(usable_of_five(&[1, 2, 4], &[-1, 1]), [1, 2, 4]);
        assert_eq!(usable_of_five(&[1, 2, 4], &[5]), [1, 2, 4, 5]);
    }

    #[test]
    fn a_node_that_is_cut_off_lists_all() {
        assert_eq!(usable_of_five(&[1, 2], &[]), [1, 2, 3, 4, 5]);
    }
}
