//! ElectLeaders. dlog returns each leadership to its preferred replica by itself, but may wait
//! minutes for one that keeps failing. This request ends those waits, and answers once the
//! preferred replicas lead.

use super::Broker;
use super::errors::KafkaError;
use super::metadata::find_partition;
use super::request::Fault;
use dlog_core::{LogId, NodeId};
use dlog_node::api::admin::leaders;
use dlog_node::api::cluster::in_sync::PartitionState;
use dlog_node_runtime::auth::Permission;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ApiKey, ElectLeadersRequest, ElectLeadersResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Kafka's types of elections.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// The first version with an error code for the whole request.
const ERROR_SINCE: i16 = 1;
/// The longest wait, whatever the request's timeout.
const TIMEOUT_MS_MAX: i32 = 60_000;
/// The interval at which the leaders are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The state of one partition's election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Election {
    Unknown,
    NotNeeded,
    NotAvailable,
    Unclean,
    Awaited,
    Done,
}

impl Election {
    fn of(catalogue: &Catalogue, state: &PartitionState, election_type: i8) -> Election {
        let preferred = state.replicas[0];
        let leader = state.leader.map(|(node, _)| node);
        match (election_type, leader) {
            (UNCLEAN, Some(_)) => Election::NotNeeded,
            (UNCLEAN, None) => Election::Unclean,
            _ if leader == Some(preferred) => Election::NotNeeded,
            _ if state.in_sync.contains(&preferred) && catalogue.may_lead(preferred) => {
                Election::Awaited
            }
            _ => Election::NotAvailable,
        }
    }

    fn result(self) -> Result<(), KafkaError> {
        let (error, text) = match self {
            Election::Done => return Ok(()),
            Election::Unknown => {
                (ResponseError::UnknownTopicOrPartition, "there is no such topic or partition")
            }
            Election::NotNeeded => {
                (ResponseError::ElectionNotNeeded, "the partition needs no election")
            }
            Election::NotAvailable => (
                ResponseError::PreferredLeaderNotAvailable,
                "the preferred replica is down, drained, not in sync or has a fault",
            ),
            Election::Unclean => (
                ResponseError::EligibleLeadersNotAvailable,
                "dlog has no unclean elections: start most of the replicas",
            ),
            Election::Awaited => {
                (ResponseError::RequestTimedOut, "the preferred replica doesn't lead yet")
            }
        };
        Err((error.code(), text.to_owned()))
    }
}

pub async fn answer(
    broker: &Broker,
    request: ElectLeadersRequest,
    version: i16,
) -> Result<ElectLeadersResponse, Fault> {
    let allowed = broker.may(Permission::OPERATOR).and_then(|()| match request.election_type {
        PREFERRED | UNCLEAN => Ok(()),
        other => Err((
            ResponseError::InvalidRequest.code(),
            format!("there is no election type {other}"),
        )),
    });
    if let Err((error, _)) = allowed {
        broker.count_error(ApiKey::ElectLeaders, error);
        let partition =
            |index| PartitionResult::default().with_partition_id(index).with_error_code(error);
        let topics = request.topic_partitions.into_iter().flatten().map(|asked| {
            let results = asked.partitions.into_iter().map(partition).collect();
            ReplicaElectionResult::default().with_topic(asked.topic).with_partition_result(results)
        });
        let answer =
            ElectLeadersResponse::default().with_replica_election_results(topics.collect());
        return Ok(answer.with_error_code(if version >= ERROR_SINCE { error } else { 0 }));
    }
    let is_for_all = request.topic_partitions.is_none();
    let topics =
        request.topic_partitions.unwrap_or_else(|| all_partitions(&broker.context().catalogue()));
    let timeout =
        Duration::from_millis(request.timeout_ms.clamp(0, TIMEOUT_MS_MAX).unsigned_abs().into());
    let mut elections =
        await_elections(broker, &topics, request.election_type, timeout).await.into_iter();
    let topic = |asked: TopicPartitions| {
        let results = asked.partitions.into_iter().zip(&mut elections);
        // As in Kafka, an answer about all partitions leaves out those that needed nothing.
        let results =
            results.filter(|(_, election)| !is_for_all || *election != Election::NotNeeded);
        let results = results.map(|(index, election)| {
            let (error, text) = broker.code_and_text(ApiKey::ElectLeaders, election.result());
            PartitionResult::default()
                .with_partition_id(index)
                .with_error_code(error)
                .with_error_message(text)
        });
        ReplicaElectionResult::default()
            .with_topic(asked.topic)
            .with_partition_result(results.collect())
    };
    Ok(ElectLeadersResponse::default()
        .with_replica_election_results(topics.into_iter().map(topic).collect()))
}

fn all_partitions(catalogue: &Catalogue) -> Vec<TopicPartitions> {
    let topic = |info: &TopicInfo| {
        let name = StrBytes::from_string(info.name.to_string()).into();
        TopicPartitions::default()
            .with_topic(name)
            .with_partitions((0..info.partitions as i32).collect())
    };
    catalogue.topics().map(topic).collect()
}

/// Returns the election of each partition, in the order of the request.
async fn await_elections(
    broker: &Broker,
    topics: &[TopicPartitions],
    election_type: i8,
    timeout: Duration,
) -> Vec<Election> {
    let deadline = Instant::now() + timeout;
    let found = look(broker, topics, election_type).await;
    let mut elections = order(broker, found).await;
    while elections.contains(&Election::Awaited) && Instant::now() < deadline {
        let pause = tokio::time::sleep_until(deadline.min(Instant::now() + CHECK_INTERVAL));
        if broker.closing.run_until_cancelled(pause).await.is_none() {
            break;
        }
        for (election, (now, _)) in
            elections.iter_mut().zip(look(broker, topics, election_type).await)
        {
            // During a transfer the partition has no leader, so `NotAvailable` doesn't end the
            // wait.
            match (*election, now) {
                (Election::Awaited, Election::NotNeeded) => *election = Election::Done,
                (Election::Awaited, Election::Unknown) => *election = Election::Unknown,
                _ => {}
            }
        }
    }
    elections
}

/// A leadership that should move.
#[derive(Clone, Copy)]
struct Move {
    log: LogId,
    from: NodeId,
    to: NodeId,
}

/// Tells the leaders to hand over without a wait. They may refuse a replica with a fault.
async fn order(broker: &Broker, found: Vec<(Election, Option<Move>)>) -> Vec<Election> {
    let mut by_leader = BTreeMap::<NodeId, BTreeMap<LogId, NodeId>>::new();
    for Move { log, from, to } in found.iter().filter_map(|(_, wanted)| *wanted) {
        by_leader.entry(from).or_default().insert(log, to);
    }
    let mut refusals = BTreeMap::new();
    for (leader, candidates) in by_leader {
        refusals.extend(leaders::ask(broker.context(), leader, &candidates, true).await);
    }
    let judged = |(election, wanted): (Election, Option<Move>)| {
        let is_refused = wanted.is_some_and(|wanted| refusals.contains_key(&wanted.log));
        if is_refused { Election::NotAvailable } else { election }
    };
    found.into_iter().map(judged).collect()
}

async fn look(
    broker: &Broker,
    topics: &[TopicPartitions],
    election_type: i8,
) -> Vec<(Election, Option<Move>)> {
    let catalogue = broker.context().catalogue();
    let infos: Vec<&TopicInfo> =
        topics.iter().filter_map(|asked| catalogue.topic_by_name(&asked.topic)).collect();
    let replication = broker.metadata.replication(&catalogue, &infos).await;
    let asked = topics
        .iter()
        .flat_map(|asked| asked.partitions.iter().map(move |index| (&asked.topic, *index)));
    let elections = asked.map(|(topic, index)| match find_partition(&catalogue, topic, index) {
        Ok((_, partition)) => {
            let state = replication.of(&catalogue, partition);
            let election = Election::of(&catalogue, &state, election_type);
            let leader = if election == Election::Awaited { state.leader } else { None };
            let to = state.replicas[0];
            (election, leader.map(|(from, _)| Move { log: partition.log, from, to }))
        }
        Err(_) => (Election::Unknown, None),
    });
    elections.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::Term;

    #[test]
    fn only_a_preferred_replica_in_sync_is_awaited() {
        let catalogue = dlog_node::testing::catalogue();
        let election = |election_type, leader: Option<u32>, in_sync: &[u32]| {
            let state = PartitionState {
                leader: leader.map(|node| (NodeId(node), Term(1))),
                replicas: [2, 3, 1].map(NodeId).into(),
                in_sync: in_sync.iter().copied().map(NodeId).collect(),
                offline: Vec::new(),
            };
            Election::of(&catalogue, &state, election_type)
        };
        assert_eq!(election(PREFERRED, Some(2), &[2, 3]), Election::NotNeeded);
        assert_eq!(election(PREFERRED, Some(3), &[2, 3]), Election::Awaited);
        assert_eq!(election(PREFERRED, Some(3), &[3, 1]), Election::NotAvailable);
        assert_eq!(election(PREFERRED, None, &[]), Election::NotAvailable);
        assert_eq!(election(UNCLEAN, Some(3), &[3, 1]), Election::NotNeeded);
        assert_eq!(election(UNCLEAN, None, &[]), Election::Unclean);
    }
}
