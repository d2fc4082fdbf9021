//! AlterPartitionReassignments and ListPartitionReassignments: start, cancel and list moves of
//! replicas. The list also has the moves that dlog has begun by itself.

use super::errors::KafkaError;
use super::metadata::{broker_id, find_partition};
use super::{Broker, errors};
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::{NodeId, text};
use dlog_node::api::admin::reassign::{Reassignment, reassign};
use dlog_node::api::cluster::in_sync::replica_nodes;
use dlog_node_runtime::auth::Permission;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::PartitionInfo;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey, BrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The time for starting the moves is the request's timeout, within these bounds.
const TIMEOUT_MS: (i32, i32) = (5000, 300_000);

pub async fn alter(
    broker: &Broker,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    const KEY: ApiKey = ApiKey::AlterPartitionReassignments;
    let timeout = Duration::from_millis(
        request.timeout_ms.clamp(TIMEOUT_MS.0, TIMEOUT_MS.1).unsigned_abs().into(),
    );
    let deadline = Instant::now() + timeout;
    let answer = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change);
    if let refused @ Err(_) = broker.may(Permission::OPERATOR) {
        let (error, text) = broker.code_and_text(KEY, refused);
        let topics = responses(request.topics, std::iter::repeat((error, None)));
        return answer.with_error_code(error).with_error_message(text).with_responses(topics);
    }
    let catalogue = broker.context().catalogue();
    let mut checks = Vec::new();
    let mut wanted = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            checks.push(check(&catalogue, &topic.name, partition).map(|valid| wanted.push(valid)));
        }
    }
    let mut started =
        reassign(broker.context(), &broker.caller, &catalogue, &wanted, deadline).await.into_iter();
    let results = checks.into_iter().map(|checked| {
        checked.and_then(|()| {
            started.next().expect("one for each").map_err(|error| to_kafka(broker, error))
        })
    });
    let results = results.map(|result| broker.code_and_text(KEY, result));
    answer.with_error_message(None).with_responses(responses(request.topics, results))
}

/// Gives each partition of the request the next error code and text.
fn responses(
    topics: Vec<ReassignableTopic>,
    mut results: impl Iterator<Item = (i16, Option<StrBytes>)>,
) -> Vec<ReassignableTopicResponse> {
    let topic = |topic: ReassignableTopic| {
        let partitions =
            topic.partitions.iter().zip(&mut results).map(|(partition, (error, text))| {
                let answer = ReassignablePartitionResponse::default()
                    .with_partition_index(partition.partition_index);
                answer.with_error_code(error).with_error_message(text)
            });
        let partitions = partitions.collect();
        ReassignableTopicResponse::default().with_name(topic.name).with_partitions(partitions)
    };
    topics.into_iter().map(topic).collect()
}

/// Returns the nodes that a partition should be on. Cancelling means those that it had before.
fn check<'a>(
    catalogue: &'a Catalogue,
    topic: &str,
    asked: &ReassignablePartition,
) -> Result<Reassignment<'a>, KafkaError> {
    let refused = |error: ResponseError, text: String| Err((error.code(), text));
    let (topic, partition) = find_partition(catalogue, topic, asked.partition_index)?;
    let replicas = catalogue.replicas_wanted(topic) as usize;
    let alter = |to: usize| {
        text::command("dlog topic alter", &[topic.name.as_str()], &format!("--replicas {to}"))
    };
    let Some(brokers) = &asked.replicas else {
        if ongoing(catalogue, partition).is_none() {
            return refused(
                ResponseError::NoReassignmentInProgress,
                "the partition isn't being moved".into(),
            );
        }
        // The planner would only begin again.
        if partition.confirmed.len() != replicas {
            let back = alter(partition.confirmed.len());
            let text = format!(
                "the topic's replication factor is changing to {replicas}; `{back}` takes that back"
            );
            return refused(ResponseError::InvalidReplicationFactor, text);
        }
        return Ok(Reassignment {
            partition,
            nodes: partition.confirmed.iter().map(|old| old.node()).collect(),
        });
    };
    let mut nodes = Vec::new();
    for BrokerId(id) in brokers {
        let Some(info) = u32::try_from(*id).ok().and_then(|id| catalogue.node(NodeId(id))) else {
            let text = format!("there is no node with id {id}; see `dlog node list`");
            return refused(ResponseError::InvalidReplicaAssignment, text);
        };
        if nodes.contains(&info.node) {
            return refused(
                ResponseError::InvalidReplicaAssignment,
                format!("node {id} is listed twice"),
            );
        }
        nodes.push(info.node);
    }
    if nodes.is_empty() {
        return refused(
            ResponseError::InvalidReplicaAssignment,
            "the list of replicas is empty".into(),
        );
    }
    if nodes.len() != replicas {
        let text = format!(
            "a reassignment can't change the replication factor: list {replicas} nodes, or change \
             it for the whole topic with `{}`",
            alter(nodes.len())
        );
        return refused(ResponseError::InvalidReplicationFactor, text);
    }
    Ok(Reassignment { partition, nodes })
}

fn to_kafka(broker: &Broker, error: ErrorDetail) -> KafkaError {
    broker.context().metrics().error(error.code);
    let number = match error.code {
        ErrorCode::UnsafeRefused => ResponseError::InvalidReplicaAssignment.code(),
        ErrorCode::NoLeader => ResponseError::LeaderNotAvailable.code(),
        _ => errors::number(&error),
    };
    (number, error.message)
}

pub fn list(
    broker: &Broker,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let (error, text) =
        broker.code_and_text(ApiKey::ListPartitionReassignments, broker.may(Permission::VIEWER));
    let answer = ListPartitionReassignmentsResponse::default()
        .with_error_code(error)
        .with_error_message(text);
    if error != 0 {
        return answer;
    }
    let catalogue = broker.context().catalogue();
    let topic = |name: &str, indexes: Option<BTreeSet<i32>>| {
        let moves = catalogue
            .partitions_of(catalogue.topic_by_name(name)?.topic)
            .filter_map(|it| ongoing(&catalogue, it));
        let moves: Vec<_> = moves
            .filter(|one| indexes.as_ref().is_none_or(|asked| asked.contains(&one.partition_index)))
            .collect();
        let name = StrBytes::from_string(name.to_owned()).into();
        (!moves.is_empty())
            .then(|| OngoingTopicReassignment::default().with_name(name).with_partitions(moves))
    };
    answer.with_topics(match request.topics {
        None => catalogue.topics().filter_map(|info| topic(info.name.as_str(), None)).collect(),
        Some(asked) => asked
            .into_iter()
            .filter_map(|one| topic(&one.name, Some(one.partition_indexes.into_iter().collect())))
            .collect(),
    })
}

/// The move of a partition, if it gains or loses a node.
fn ongoing(
    catalogue: &Catalogue,
    partition: &PartitionInfo,
) -> Option<OngoingPartitionReassignment> {
    if partition.is_confirmed() {
        return None;
    }
    let nodes = replica_nodes(catalogue, partition);
    let is_old = |node: NodeId| partition.confirmed.iter().any(|replica| replica.node() == node);
    let adding: Vec<BrokerId> =
        nodes.iter().copied().filter(|node| !is_old(*node)).map(broker_id).collect();
    let removing: Vec<BrokerId> =
        nodes[partition.intended.len()..].iter().copied().map(broker_id).collect();
    (adding.len() + removing.len() > 0).then(|| {
        OngoingPartitionReassignment::default()
            .with_partition_index(partition.index.0 as i32)
            .with_replicas(nodes.into_iter().map(broker_id).collect())
            .with_adding_replicas(adding)
            .with_removing_replicas(removing)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_node::testing::{apply, catalogue};
    use dlog_replication::command::{AlterTopic, CreateTopic};
    use dlog_replication::{CommandBody, SetReplicas};

    #[test]
    fn a_move_is_listed_until_it_is_cancelled() {
        let mut known = catalogue();
        let create = CreateTopic {
            name: "one".into(),
            partitions: 1,
            replicas: 1,
            ..CreateTopic::default()
        };
        apply(&mut known, CommandBody::CreateTopic(create));
        let partition =
            |known: &Catalogue| find_partition(known, "one", 0).expect("created").1.clone();
        let (topic, old) = (partition(&known).topic.0, partition(&known).preferred.node());
        let set = |node: NodeId| {
            CommandBody::SetReplicas(SetReplicas {
                topic,
                nodes: vec![node.0],
                ..Default::default()
            })
        };
        let cancel = ReassignablePartition::default().with_replicas(None);
        let cancelled = |known: &Catalogue| {
            check(known, "one", &cancel).map(|back| back.nodes).map_err(|error| error.0)
        };
        assert_eq!(cancelled(&known), Err(ResponseError::NoReassignmentInProgress.code()));

        let new = NodeId(old.0 % 3 + 1);
        apply(&mut known, set(new));
        let listed = ongoing(&known, &partition(&known)).expect("it moves");
        let (from, to) = (broker_id(old), broker_id(new));
        assert_eq!(
            [listed.replicas, listed.adding_replicas, listed.removing_replicas],
            [vec![to, from], vec![to], vec![from]]
        );
        assert_eq!(cancelled(&known), Ok(vec![old]));

        apply(&mut known, set(old));
        assert_eq!(ongoing(&known, &partition(&known)), None);
    }

    #[test]
    fn another_replication_factor_is_left_to_the_command() {
        let mut known = catalogue();
        let refusal = |known: &Catalogue, nodes: Option<Vec<BrokerId>>| {
            let asked = ReassignablePartition::default().with_replicas(nodes);
            check(known, "a", &asked).map(drop).expect_err("refused").1
        };
        assert!(
            refusal(&known, Some(vec![BrokerId(1)])).ends_with("`dlog topic alter a --replicas 1`")
        );
        apply(
            &mut known,
            CommandBody::AlterTopic(AlterTopic {
                name: "a".into(),
                replicas: 1,
                ..Default::default()
            }),
        );
        let topic = known.topic_by_name("a").expect("created").topic.0;
        apply(
            &mut known,
            CommandBody::SetReplicas(SetReplicas { topic, nodes: vec![1], ..Default::default() }),
        );
        assert!(
            refusal(&known, None).ends_with("`dlog topic alter a --replicas 3` takes that back")
        );
    }
}
