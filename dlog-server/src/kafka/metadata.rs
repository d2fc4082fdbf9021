//! Metadata: lists nodes, topics, and the partitions' leaders. Clients connect to the addresses in
//! this answer.

use super::{Broker, errors, topic_ids};
use dlog_core::error::ErrorCode;
use dlog_core::{LogId, NodeId, TopicName};
use dlog_node::api::NodeContext;
use dlog_node::api::cluster::metadata::Leaders;
use dlog_node::auth::{Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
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

/// A topic in the request, or the error for it.
type Wanted = Result<TopicRef, ResponseError>;

pub async fn answer(broker: &Broker, request: MetadataRequest, version: i16) -> MetadataResponse {
    let context = broker.context();
    let cluster = context.cluster_id();
    // In version 0, an empty list means all topics.
    let asked = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let wanted: Option<Vec<(MetadataRequestTopic, Wanted)>> = asked.map(|topics| {
        let meant = |topic: &MetadataRequestTopic| match &topic.name {
            Some(name) if broker.may(Permission::topic(Operation::Describe, name)).is_err() => {
                Err(ResponseError::TopicAuthorizationFailed)
            }
            Some(name) => name.parse().map(TopicRef::Name).map_err(|_| ResponseError::InvalidTopicException),
            None => topic_ids::topic_of(cluster, topic.topic_id).map(TopicRef::Id).ok_or(ResponseError::UnknownTopicId),
        };
        topics.into_iter().map(|topic| (topic.clone(), meant(&topic))).collect()
    });
    let refused = match &wanted {
        Some(wanted) => find_missing(broker, wanted, request.allow_auto_topic_creation).await,
        None => None,
    };
    let catalogue = context.catalogue();
    let is_seen = |info: &&TopicInfo| broker.caller.sees_topic(info.name.as_str());
    let found = |topic: &TopicRef| match topic {
        TopicRef::Name(name) => catalogue.topic_by_name(name.as_str()),
        TopicRef::Id(id) => catalogue.topic(*id).filter(is_seen),
    };
    let infos: Vec<&TopicInfo> = match &wanted {
        Some(wanted) => wanted.iter().filter_map(|(_, topic)| found(topic.as_ref().ok()?)).collect(),
        None => catalogue.topics().filter(is_seen).collect(),
    };
    let leaders = broker.metadata.leaders(&catalogue, &infos).await;
    let topics: Vec<MetadataResponseTopic> = match &wanted {
        None => infos.iter().map(|info| topic_message(context, &catalogue, info, &leaders)).collect(),
        Some(wanted) => {
            let answer = |(asked, topic): &(MetadataRequestTopic, Wanted)| match topic {
                Ok(topic) => match found(topic) {
                    Some(info) => topic_message(context, &catalogue, info, &leaders),
                    None if matches!(topic, TopicRef::Id(_)) => missing(asked, ResponseError::UnknownTopicId.code()),
                    None => missing(asked, refused.unwrap_or(ResponseError::UnknownTopicOrPartition.code())),
                },
                Err(error) => missing(asked, error.code()),
            };
            wanted.iter().map(answer).collect()
        }
    };
    topics.iter().for_each(|topic| broker.count_error(ApiKey::Metadata, topic.error_code));
    let controller = controller(broker);
    let named = topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.leader_id);
    MetadataResponse::default()
        .with_brokers(brokers(context, &catalogue, &named.chain([controller]).collect()))
        .with_cluster_id(Some(StrBytes::from_string(topic_ids::cluster_text(cluster))))
        .with_controller_id(controller)
        .with_topics(topics)
}

/// Updates the catalogue if it lacks a topic in the request. Creates the topic if both the node and
/// the client allow that. Returns the error if that fails.
async fn find_missing(broker: &Broker, wanted: &[(MetadataRequestTopic, Wanted)], may_create: bool) -> Option<i16> {
    let context = broker.context();
    let is_missing = |name: &TopicName| context.catalogue().topic_by_name(name.as_str()).is_none();
    let names = wanted.iter().filter_map(|(_, topic)| match topic {
        Ok(TopicRef::Name(name)) if is_missing(name) => Some(TopicRef::Name(name.clone())),
        _ => None,
    });
    let names: Vec<TopicRef> = names.collect();
    if names.is_empty() {
        return None;
    }
    catch_up(broker).await;
    if !may_create || context.config().auto_create_topics.is_none() {
        return None;
    }
    let refused = broker.metadata.create_missing(&broker.caller, &names).await.err()?;
    match refused.code {
        ErrorCode::TopicExists => None,
        _ => Some(errors::number(&refused)),
    }
}

/// Updates the catalogue if it lacks one of these topics. Another node may just have created it.
pub async fn catch_up_if_missing<'a>(broker: &Broker, mut names: impl Iterator<Item = &'a str>) {
    let catalogue = broker.context().catalogue();
    if names.any(|name| catalogue.topic_by_name(name).is_none() && name.parse::<TopicName>().is_ok()) {
        catch_up(broker).await;
    }
}

/// Updates the catalogue, unless that was done a moment ago. If group 0 doesn't answer, the
/// catalogue stays as it is.
async fn catch_up(broker: &Broker) {
    let since = Instant::now().checked_sub(CATALOGUE_AGE_MAX).unwrap_or_else(Instant::now);
    let _ = broker.metadata.catch_up(since).await;
}

fn missing(asked: &MetadataRequestTopic, error: i16) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error)
        // Versions before 12 can't leave the name out.
        .with_name(Some(asked.name.clone().unwrap_or_default()))
        .with_topic_id(asked.topic_id)
}

pub fn topic_message(
    context: &NodeContext,
    catalogue: &Catalogue,
    info: &TopicInfo,
    leaders: &Leaders<'_>,
) -> MetadataResponseTopic {
    let partitions = catalogue.partitions_of(info.topic).map(|partition| {
        let replicas: Vec<BrokerId> = partition.intended.iter().map(|replica| broker_id(replica.node())).collect();
        let message = MetadataResponsePartition::default()
            .with_partition_index(partition.index.0 as i32)
            .with_replica_nodes(replicas.clone())
            .with_isr_nodes(replicas);
        match leaders.of(partition.log) {
            Some((node, term)) => message.with_leader_id(broker_id(node)).with_leader_epoch(errors::epoch(term)),
            // Never guess the leader: librdkafka would keep a wrong leader as long as the epoch is
            // the same.
            None => message.with_leader_id(BrokerId(-1)).with_error_code(ResponseError::LeaderNotAvailable.code()),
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
    let nodes = usable(&all, |node| node == own || context.hears_from(node), named);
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

/// Leaves out the nodes that are down, as Kafka does. Clients send requests to any broker in the
/// list, or to all of them, and fail if one is down.
fn usable(all: &BTreeSet<NodeId>, is_heard: impl Fn(NodeId) -> bool, named: &BTreeSet<BrokerId>) -> Vec<NodeId> {
    // A node that hears no majority may be cut off itself. Its clients need the way to the others.
    let is_cut_off = all.iter().filter(|node| is_heard(**node)).count() <= all.len() / 2;
    all.iter().copied().filter(|node| is_cut_off || is_heard(*node) || named.contains(&broker_id(*node))).collect()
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
    let own = || context.config().clients.get(context.listener()).map(|client| client.advertise.clone());
    let address = known.or_else(|| own().filter(|_| node == context.node_id()))?;
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Some((host.to_string(), port.parse::<u16>().ok()?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usable_of_five(heard: &[u32], named: &[i32]) -> Vec<u32> {
        let (all, named) = ((1..=5).map(NodeId).collect(), named.iter().copied().map(BrokerId).collect());
        usable(&all, |node| heard.contains(&node.0), &named).into_iter().map(|node| node.0).collect()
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
