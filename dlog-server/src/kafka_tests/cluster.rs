//! The requests about the cluster: replicas in sync, reassignments, elections, the quorum, quotas,
//! features and authorized operations.

use super::permissions::{encode, logged_in};
use super::{Client, id_of_a, text, topic_a, versions};
use crate::testing::TestNode;
use crate::testing::closed::{ADMIN, ClosedNode, OPERATOR, VIEWER, topic};
use bytes::Bytes;
use dlog_node_runtime::auth::Operation::Read;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;

fn reassignment(partition: i32, nodes: Option<&[i32]>) -> AlterPartitionReassignmentsRequest {
    let replicas = nodes.map(|nodes| nodes.iter().copied().map(BrokerId).collect());
    let partition =
        ReassignablePartition::default().with_partition_index(partition).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(topic_a()).with_partitions(vec![partition]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}

fn election(partitions: Vec<i32>) -> ElectLeadersRequest {
    let topic = elect_leaders_request::TopicPartitions::default()
        .with_topic(topic_a())
        .with_partitions(partitions);
    ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]))
}

fn quorum_of(name: &str) -> DescribeQuorumRequest {
    let topic = describe_quorum_request::TopicData::default().with_topic_name(text(name).into());
    DescribeQuorumRequest::default()
        .with_topics(vec![topic.with_partitions(vec![Default::default()])])
}

fn quotas_of(kind: &str, match_type: i8, name: Option<&str>) -> DescribeClientQuotasRequest {
    let component =
        ComponentData::default().with_entity_type(text(kind)).with_match_type(match_type);
    DescribeClientQuotasRequest::default()
        .with_components(vec![component.with_match(name.map(text))])
}

/// Sets a quota, or without a value removes it.
fn quota(
    kind: &str,
    name: Option<&str>,
    key: &str,
    value: Option<f64>,
) -> AlterClientQuotasRequest {
    let entity =
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text));
    let operation = OpData::default()
        .with_key(text(key))
        .with_value(value.unwrap_or(0.0))
        .with_remove(value.is_none());
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![operation]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

/// A request whose lists all have an element.
pub(super) fn sample(key: ApiKey, version: i16) -> Option<Bytes> {
    Some(match key {
        ApiKey::AlterPartitionReassignments => encode(&reassignment(0, Some(&[1])), version),
        ApiKey::ListPartitionReassignments => {
            let topic = ListPartitionReassignmentsTopics::default().with_partition_indexes(vec![0]);
            let topics = Some(vec![topic.with_name(topic_a())]);
            encode(&ListPartitionReassignmentsRequest::default().with_topics(topics), version)
        }
        ApiKey::ElectLeaders => encode(&election(vec![0]), version),
        ApiKey::DescribeQuorum => encode(&quorum_of("__cluster_metadata"), version),
        ApiKey::DescribeClientQuotas => encode(&quotas_of("user", 0, Some("u")), version),
        ApiKey::AlterClientQuotas => {
            encode(&quota("user", None, "producer_byte_rate", None), version)
        }
        ApiKey::DescribeUserScramCredentials => encode(
            &DescribeUserScramCredentialsRequest::default()
                .with_users(Some(vec![Default::default()])),
            version,
        ),
        ApiKey::AlterUserScramCredentials => {
            let request = AlterUserScramCredentialsRequest::default()
                .with_deletions(vec![Default::default()]);
            encode(&request.with_upsertions(vec![Default::default()]), version)
        }
        _ => return None,
    })
}

fn ids(nodes: &[BrokerId]) -> Vec<i32> {
    let mut ids: Vec<i32> = nodes.iter().map(|node| node.0).collect();
    ids.sort_unstable();
    ids
}

#[tokio::test]
async fn replicas_on_silent_nodes_are_offline_and_not_in_sync() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    // Java's client sends an empty name with the id.
    let by_id =
        MetadataRequestTopic::default().with_name(Some(text("").into())).with_topic_id(id_of_a());
    let request = MetadataRequest::default().with_topics(Some(vec![by_id]));
    let answer: MetadataResponse = client.ask(ApiKey::Metadata, 12, &request).await;
    assert_eq!((answer.topics[0].error_code, answer.topics[0].name.clone()), (0, Some(topic_a())));
    let lists = answer.topics[0]
        .partitions
        .iter()
        .map(|one| (ids(&one.isr_nodes), ids(&one.offline_replicas)));
    let expected = [(vec![1], vec![2, 3]), (vec![], vec![2, 3])];
    assert_eq!(Vec::from_iter(lists), expected, "partition 1 has no leader");
    let request = DescribeTopicPartitionsRequest::default();
    let answer: DescribeTopicPartitionsResponse =
        client.ask(ApiKey::DescribeTopicPartitions, 0, &request).await;
    let lists = answer.topics[0]
        .partitions
        .iter()
        .map(|one| (ids(&one.isr_nodes), ids(&one.offline_replicas)));
    assert_eq!(Vec::from_iter(lists), expected);
    let answer: DescribeTopicPartitionsResponse =
        client.ask(ApiKey::DescribeTopicPartitions, 0, &super::partitions_of_a(-1)).await;
    assert_eq!(answer.topics[0].error_code, 42, "the cursor is invalid");
}

#[tokio::test]
async fn an_open_cluster_allows_everything_and_has_no_quotas() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    assert_eq!(authorized(&mut client).await, [0b1101_1111_1000, 0b1_1111_1010_0000]);
    let answer: DescribeClientQuotasResponse =
        client.ask(ApiKey::DescribeClientQuotas, 1, &DescribeClientQuotasRequest::default()).await;
    assert_eq!((answer.error_code, answer.entries), (0, Some(vec![])));
    let request = quota("user", None, "producer_byte_rate", Some(1.0));
    let answer: AlterClientQuotasResponse =
        client.ask(ApiKey::AlterClientQuotas, 1, &request).await;
    assert_eq!(answer.entries[0].error_code, 31, "only admins change users");
    let answer: DescribeQuorumResponse =
        client.ask(ApiKey::DescribeQuorum, 2, &quorum_of("__cluster_metadata")).await;
    assert_eq!(answer.topics[0].partitions[0].error_code, 6, "the metadata group has no leader");
}

/// The operations on topic `a` and on the cluster. All requests that have them must agree.
async fn authorized(client: &mut Client) -> [i32; 2] {
    let request = MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic_a()))]))
        .with_include_topic_authorized_operations(true)
        .with_include_cluster_authorized_operations(true);
    let metadata: MetadataResponse = client.ask(ApiKey::Metadata, 10, &request).await;
    let request =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let cluster: DescribeClusterResponse = client.ask(ApiKey::DescribeCluster, 1, &request).await;
    let pages: DescribeTopicPartitionsResponse =
        client.ask(ApiKey::DescribeTopicPartitions, 0, &super::partitions_of_a(0)).await;
    let found =
        [metadata.topics[0].topic_authorized_operations, metadata.cluster_authorized_operations];
    assert_eq!(
        found,
        [pages.topics[0].topic_authorized_operations, cluster.cluster_authorized_operations]
    );
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_manage_a_cluster_with_authentication() {
    let node = ClosedNode::start().await;
    // Read (3) implies Describe (8) and DescribeConfigs (10).
    assert_eq!(authorized(&mut logged_in(&node, &[topic(Read)]).await).await, [0b101_0000_1000, 0]);
    assert_eq!(authorized(&mut logged_in(&node, &[VIEWER]).await).await, [0b101_0000_0000; 2]);

    let mut operator = logged_in(&node, &[OPERATOR]).await;
    check_reassignments(&mut operator).await;
    check_quorum(&mut operator).await;
    let user = node.user(&[]).await;
    check_quotas(&mut logged_in(&node, &[ADMIN]).await, user.id()).await;

    let catalogue = node.node.node().context().catalogue();
    for what in
        ["move a/0 to n1".to_owned(), format!("let {} produce 1000 bytes a second", user.id())]
    {
        assert!(
            catalogue.audit().any(|(_, entry)| entry.what == what && !entry.user.is_empty()),
            "{what}"
        );
    }
    let answer: ApiVersionsResponse =
        operator.ask(ApiKey::ApiVersions, 3, &ApiVersionsRequest::default()).await;
    let feature = &answer.finalized_features[0];
    assert_eq!(
        (feature.name.as_str(), feature.max_version_level as u32),
        ("dlog.level", catalogue.level())
    );
    drop(operator);
    node.stop().await;
}

async fn check_reassignments(client: &mut Client) {
    for version in versions(ApiKey::AlterPartitionReassignments) {
        for (partition, nodes, error) in [
            (0, Some(&[1][..]), 0),
            (0, None, 85),
            (0, Some(&[]), 39),
            (0, Some(&[1, 1]), 39),
            (0, Some(&[-1]), 39),
            (999, Some(&[1]), 3),
        ] {
            let mut request = reassignment(partition, nodes);
            request.topics.extend_from_within(..);
            let answer: AlterPartitionReassignmentsResponse =
                client.ask(ApiKey::AlterPartitionReassignments, version, &request).await;
            let errors = answer
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions)
                .map(|one| one.error_code);
            assert_eq!(Vec::from_iter(errors), [error], "{nodes:?}");
        }
    }
    for version in versions(ApiKey::ElectLeaders) {
        let answer: ElectLeadersResponse =
            client.ask(ApiKey::ElectLeaders, version, &election(vec![0, -1, 0])).await;
        let results = answer.replica_election_results[0].partition_result.iter();
        assert_eq!(
            Vec::from_iter(results.map(|one| (one.partition_id, one.error_code))),
            [(0, 84), (-1, 3)]
        );
    }
    let answer: ElectLeadersResponse =
        client.ask(ApiKey::ElectLeaders, 2, &election(vec![]).with_election_type(7)).await;
    assert_eq!(answer.error_code, 42);
}

async fn check_quorum(client: &mut Client) {
    for version in versions(ApiKey::DescribeQuorum) {
        let answer: DescribeQuorumResponse =
            client.ask(ApiKey::DescribeQuorum, version, &quorum_of("__cluster_metadata")).await;
        let quorum = &answer.topics[0].partitions[0];
        let voters =
            quorum.current_voters.iter().map(|voter| (voter.replica_id.0, voter.log_end_offset));
        assert_eq!(
            (quorum.leader_id.0, Vec::from_iter(voters)),
            (1, vec![(1, quorum.high_watermark)])
        );
        assert_eq!(answer.nodes.len(), usize::from(version >= 2));
        let answer: DescribeQuorumResponse =
            client.ask(ApiKey::DescribeQuorum, version, &quorum_of("a")).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, 3);
    }
}

async fn check_quotas(client: &mut Client, user: &str) {
    let produce = "producer_byte_rate";
    let consume = "consumer_byte_rate";
    // Strimzi sends all of a user's quotas in one entry.
    let mut strimzis = quota("user", Some(user), produce, Some(1000.0));
    for key in ["request_percentage", "controller_mutation_rate"] {
        strimzis.entries[0]
            .ops
            .append(&mut quota("user", Some(user), key, Some(55.5)).entries[0].ops);
    }
    for (request, error) in [
        (strimzis, 0),
        (quota("user", Some(user), consume, Some(5.0)), 0),
        (quota("user", Some(user), consume, None), 0),
        (quota("user", None, consume, Some(2e9)), 0),
        (quota("user", None, produce, Some(7.0)).with_validate_only(true), 0),
        (quota("user", Some(user), "request_percentage", None), 0),
        (quota("user", Some(user), "request_percentage", Some(1.0)), 0),
        (quota("user", Some(user), "controller_mutation_rate", Some(-1.0)), 42),
        (quota("user", Some(user), "no_such_rate", Some(1.0)), 42),
        (quota("user", Some(user), produce, Some(0.0)), 42),
        (quota("user", Some(user), produce, Some(1.5)), 42),
        (quota("user", Some(user), produce, Some(f64::NAN)), 42),
        (quota("user", Some("new"), produce, Some(1.0)).with_validate_only(true), 0),
        (quota("user", Some("gone"), produce, None), 0),
        (quota("user", Some("no\nbody"), produce, Some(1.0)), 42),
        (quota("user", Some("*"), produce, Some(1.0)), 42),
        (quota("client-id", Some(user), produce, Some(1.0)), 42),
    ] {
        let answer: AlterClientQuotasResponse =
            client.ask(ApiKey::AlterClientQuotas, 1, &request).await;
        assert_eq!(answer.entries[0].error_code, error, "{request:?}: {answer:?}");
    }
    let own = (Some(user), produce, 1000.0);
    let default = (None, consume, 2e9);
    for (request, error, expected) in [
        (DescribeClientQuotasRequest::default(), 0, vec![own, default]),
        (DescribeClientQuotasRequest::default().with_strict(true), 0, vec![]),
        (quotas_of("user", 0, Some(user)), 0, vec![own]),
        (quotas_of("user", 1, None), 0, vec![default]),
        (quotas_of("user", 2, None), 0, vec![own, default]),
        (quotas_of("client-id", 2, None), 0, vec![]),
        (quotas_of("user", 0, None), 42, vec![]),
        (quotas_of("planet", 2, None), 35, vec![]),
    ] {
        let answer: DescribeClientQuotasResponse =
            client.ask(ApiKey::DescribeClientQuotas, 0, &request).await;
        let found = answer.entries.iter().flatten().flat_map(|entry| {
            entry
                .values
                .iter()
                .map(|one| (entry.entity[0].entity_name.as_deref(), one.key.as_str(), one.value))
        });
        assert_eq!((answer.error_code, Vec::from_iter(found)), (error, expected), "{request:?}");
    }
}
