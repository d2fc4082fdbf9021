//! DescribeQuorum: the metadata group, as Kafka's quorum of controllers. Its offsets are the
//! indexes of the group's log.

use super::metadata::{broker_id, host_and_port};
use super::{Broker, errors};
use dlog_core::LogIndex;
use dlog_node::api::cluster::quorum::{Member, Quorum, quorum};
use dlog_node_runtime::auth::Permission;
use dlog_node_runtime::base::clock::wall_clock;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{
    ApiKey, DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_request,
};
use kafka_protocol::protocol::StrBytes;

/// Kafka's name for the log of its controllers. It has one partition.
const TOPIC: &str = "__cluster_metadata";
/// The first version that has the voters' addresses.
const NODES_SINCE: i16 = 2;

pub async fn answer(
    broker: &Broker,
    request: DescribeQuorumRequest,
    version: i16,
) -> DescribeQuorumResponse {
    let (error, text) =
        broker.code_and_text(ApiKey::DescribeQuorum, broker.may(Permission::VIEWER));
    let answer = DescribeQuorumResponse::default().with_error_code(error).with_error_message(text);
    if error != 0 {
        return answer;
    }
    if !names_the_log(&request) {
        let text = "the only quorum is that of partition 0 of __cluster_metadata";
        return answer.with_topics(refused(
            broker,
            request,
            ResponseError::UnknownTopicOrPartition,
            text,
        ));
    }
    let Some(quorum) = quorum(broker.context()).await else {
        let text = "the metadata group has no leader; see `dlog cluster health`";
        return answer.with_topics(refused(
            broker,
            request,
            ResponseError::NotLeaderOrFollower,
            text,
        ));
    };
    let partition = PartitionData::default()
        .with_error_message(None)
        .with_leader_id(broker_id(quorum.leader))
        .with_leader_epoch(errors::epoch(quorum.term))
        .with_high_watermark(end(quorum.commit))
        .with_current_voters(states(&quorum.voters))
        .with_observers(states(&quorum.learners));
    let topic = TopicData::default().with_topic_name(StrBytes::from_static_str(TOPIC).into());
    let nodes = if version >= NODES_SINCE { nodes(broker, &quorum) } else { Vec::new() };
    answer.with_topics(vec![topic.with_partitions(vec![partition])]).with_nodes(nodes)
}

fn names_the_log(request: &DescribeQuorumRequest) -> bool {
    let [topic] = &request.topics[..] else { return false };
    topic.topic_name.as_str() == TOPIC
        && matches!(&topic.partitions[..], [only] if only.partition_index == 0)
}

fn refused(
    broker: &Broker,
    request: DescribeQuorumRequest,
    error: ResponseError,
    text: &'static str,
) -> Vec<TopicData> {
    broker.count_error(ApiKey::DescribeQuorum, error.code());
    let failed = PartitionData::default().with_error_code(error.code());
    let failed = failed.with_error_message(Some(StrBytes::from_static_str(text)));
    let topic = |asked: describe_quorum_request::TopicData| {
        let partitions = asked
            .partitions
            .iter()
            .map(|one| failed.clone().with_partition_index(one.partition_index));
        TopicData::default().with_partitions(partitions.collect()).with_topic_name(asked.topic_name)
    };
    request.topics.into_iter().map(topic).collect()
}

/// The offset after an entry.
fn end(index: LogIndex) -> i64 {
    i64::try_from(index.next().0).unwrap_or(i64::MAX)
}

/// dlog keeps no times of past contacts, so each is the present or unknown.
fn states(members: &[Member]) -> Vec<ReplicaState> {
    let now_ms = wall_clock().0;
    let now_if = |holds: bool| if holds { now_ms } else { -1 };
    let state = |member: &Member| {
        ReplicaState::default()
            .with_replica_id(broker_id(member.node))
            .with_log_end_offset(member.commit.map_or(-1, end))
            .with_last_fetch_timestamp(now_if(member.commit.is_some()))
            .with_last_caught_up_timestamp(now_if(member.is_in_sync))
    };
    members.iter().map(state).collect()
}

/// The addresses at which the voters reach each other.
fn nodes(broker: &Broker, quorum: &Quorum) -> Vec<Node> {
    let catalogue = broker.context().catalogue();
    let node = |voter: &Member| {
        let (host, port) = host_and_port(&catalogue.node(voter.node)?.peer_address)?;
        let listener = Listener::default().with_name(StrBytes::from_static_str("PEER"));
        let listener = listener.with_host(StrBytes::from_string(host)).with_port(port);
        Some(Node::default().with_node_id(broker_id(voter.node)).with_listeners(vec![listener]))
    };
    quorum.voters.iter().filter_map(node).collect()
}
