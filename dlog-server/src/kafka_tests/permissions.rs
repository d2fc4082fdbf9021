//! The table of permissions against the list of Kafka's requests, on a real closed node. With
//! `--nocapture` it prints the response to each request.

mod anonymous;

use super::{APIS, Client, fetch, text, topic_a, versions};
use crate::testing::closed::{
    ADMIN, ClosedNode, OPERATOR, Right, VIEWER, group, near_misses, topic,
};
use bytes::{Bytes, BytesMut};
use dlog_client::Token;
use dlog_node_runtime::auth::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use dlog_replication::access::{Operation, Resource};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Encodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Kafka's errors for a missing permission on a topic, a group, the cluster and a transactional id.
const DENIED: [i16; 4] = [29, 30, 31, 53];
/// The last version in which Produce and Fetch have names of topics.
const WITH_NAMES: i16 = 12;

pub(super) fn encode(request: &impl Encodable, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    request.encode(&mut bytes, version).expect("a request");
    bytes.freeze()
}

/// A permission on all transactional ids.
const fn any_id(operation: Operation) -> Right {
    (operation, Resource::TransactionalId, "*")
}

fn handshake() -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))
}

/// A request about logins, ACLs or the cluster whose lists all have an element.
pub(super) fn sample(key: ApiKey, version: i16) -> Option<Bytes> {
    Some(match key {
        ApiKey::SaslHandshake => encode(&handshake(), version),
        ApiKey::SaslAuthenticate => {
            encode(&SaslAuthenticateRequest::default().with_auth_bytes("\0a\0b".into()), version)
        }
        ApiKey::DescribeAcls => encode(&DescribeAclsRequest::default(), version),
        ApiKey::CreateAcls => {
            encode(&CreateAclsRequest::default().with_creations(vec![Default::default()]), version)
        }
        ApiKey::DeleteAcls => {
            encode(&DeleteAclsRequest::default().with_filters(vec![Default::default()]), version)
        }
        _ => {
            return super::transactions::sample(key, version)
                .or_else(|| super::cluster::sample(key, version))
                .or_else(|| super::queues::sample(key, version));
        }
    })
}

/// A sample that is valid as far as the check of permissions.
fn request(key: ApiKey, version: i16) -> Bytes {
    match key {
        ApiKey::Fetch => encode(&fetch(version, 0), version),
        ApiKey::InitProducerId => {
            encode(&InitProducerIdRequest::default().with_transactional_id(None), version)
        }
        ApiKey::CreateTopics => {
            let topic = create_topics_request::CreatableTopic::default().with_name(topic_a());
            encode(
                &CreateTopicsRequest::default()
                    .with_topics(vec![topic.with_num_partitions(1).with_replication_factor(1)]),
                version,
            )
        }
        ApiKey::CreatePartitions => {
            let topic =
                create_partitions_request::CreatePartitionsTopic::default().with_name(topic_a());
            encode(
                &CreatePartitionsRequest::default().with_topics(vec![topic.with_count(2)]),
                version,
            )
        }
        _ => super::sample(key, version),
    }
}

/// Makes the table, and a function that decodes the answer to each request.
macro_rules! table {
    ($($key:ident, $response:ident: $rights:expr;)+) => {
        fn table() -> Vec<(ApiKey, Vec<Right>)> {
            vec![$((ApiKey::$key, $rights.to_vec())),+]
        }

        /// The answer as `Debug` prints it; `None` if the connection ends.
        async fn told(client: &mut Client, key: ApiKey, version: i16, body: &[u8]) -> Option<String> {
            client.send(key as i16, version, body).await;
            let header = key.response_header_version(version);
            match key {
                $(ApiKey::$key => client.answer::<$response>(version, header).await.map(|answer| format!("{answer:?}")),)+
                _ => panic!("{key:?} isn't in the table"),
            }
        }
    };
}

table! {
    Produce, ProduceResponse: [topic(Write)];
    Fetch, FetchResponse: [topic(Read)];
    ListOffsets, ListOffsetsResponse: [topic(Describe)];
    OffsetForLeaderEpoch, OffsetForLeaderEpochResponse: [topic(Describe)];
    Metadata, MetadataResponse: [topic(Describe)];
    DescribeTopicPartitions, DescribeTopicPartitionsResponse: [topic(Describe)];
    InitProducerId, InitProducerIdResponse: [];
    DescribeCluster, DescribeClusterResponse: [];
    DescribeLogDirs, DescribeLogDirsResponse: [VIEWER];
    CreateTopics, CreateTopicsResponse: [topic(Create)];
    CreatePartitions, CreatePartitionsResponse: [topic(Alter)];
    DeleteRecords, DeleteRecordsResponse: [topic(Delete)];
    DescribeConfigs, DescribeConfigsResponse: [topic(DescribeConfigs)];
    AlterConfigs, AlterConfigsResponse: [topic(AlterConfigs)];
    IncrementalAlterConfigs, IncrementalAlterConfigsResponse: [topic(AlterConfigs)];
    FindCoordinator, FindCoordinatorResponse: [group(Describe)];
    JoinGroup, JoinGroupResponse: [group(Read)];
    SyncGroup, SyncGroupResponse: [group(Read)];
    Heartbeat, HeartbeatResponse: [group(Read)];
    LeaveGroup, LeaveGroupResponse: [group(Read)];
    OffsetCommit, OffsetCommitResponse: [group(Read), topic(Read)];
    OffsetFetch, OffsetFetchResponse: [group(Describe), topic(Describe)];
    OffsetDelete, OffsetDeleteResponse: [group(Delete), topic(Read)];
    ListGroups, ListGroupsResponse: [];
    DescribeGroups, DescribeGroupsResponse: [group(Describe)];
    ConsumerGroupHeartbeat, ConsumerGroupHeartbeatResponse: [group(Read), topic(Describe)];
    ConsumerGroupDescribe, ConsumerGroupDescribeResponse: [group(Describe)];
    DeleteGroups, DeleteGroupsResponse: [group(Delete)];
    ShareGroupHeartbeat, ShareGroupHeartbeatResponse: [group(Read), topic(Read)];
    ShareGroupDescribe, ShareGroupDescribeResponse: [group(Describe)];
    ShareFetch, ShareFetchResponse: [group(Read)];
    ShareAcknowledge, ShareAcknowledgeResponse: [group(Read)];
    DescribeShareGroupOffsets, DescribeShareGroupOffsetsResponse: [group(Describe), topic(Describe)];
    AlterShareGroupOffsets, AlterShareGroupOffsetsResponse: [group(Read), topic(Read)];
    DeleteShareGroupOffsets, DeleteShareGroupOffsetsResponse: [group(Delete), topic(Read)];
    AddPartitionsToTxn, AddPartitionsToTxnResponse: [any_id(Write), topic(Write)];
    AddOffsetsToTxn, AddOffsetsToTxnResponse: [any_id(Write), group(Read)];
    TxnOffsetCommit, TxnOffsetCommitResponse: [any_id(Write), group(Read), topic(Read)];
    EndTxn, EndTxnResponse: [any_id(Write)];
    DescribeTransactions, DescribeTransactionsResponse: [any_id(Describe)];
    ListTransactions, ListTransactionsResponse: [];
    DescribeProducers, DescribeProducersResponse: [topic(Read)];
    DescribeAcls, DescribeAclsResponse: [ADMIN];
    CreateAcls, CreateAclsResponse: [ADMIN];
    DeleteAcls, DeleteAclsResponse: [ADMIN];
    AlterPartitionReassignments, AlterPartitionReassignmentsResponse: [OPERATOR];
    ListPartitionReassignments, ListPartitionReassignmentsResponse: [VIEWER];
    ElectLeaders, ElectLeadersResponse: [OPERATOR];
    DescribeQuorum, DescribeQuorumResponse: [VIEWER];
    DescribeClientQuotas, DescribeClientQuotasResponse: [ADMIN];
    AlterClientQuotas, AlterClientQuotasResponse: [ADMIN];
    DescribeUserScramCredentials, DescribeUserScramCredentialsResponse: [ADMIN];
    AlterUserScramCredentials, AlterUserScramCredentialsResponse: [ADMIN];
    DeleteTopics, DeleteTopicsResponse: [topic(Delete)];
}

fn errors(answer: &str) -> Vec<i16> {
    let codes = answer
        .split("error_code: ")
        .skip(1)
        .filter_map(|rest| rest.split([',', ' ']).next()?.parse().ok());
    codes.filter(|code| *code != 0).collect()
}

async fn connect(node: &ClosedNode) -> Client {
    Client { stream: node.tls.connect(&node.address).await.expect("a handshake") }
}

async fn authenticate(node: &ClosedNode, message: String) -> (Client, SaslAuthenticateResponse) {
    let mut client = connect(node).await;
    let _: SaslHandshakeResponse = client.ask(ApiKey::SaslHandshake, 1, &handshake()).await;
    let answer = client
        .ask(
            ApiKey::SaslAuthenticate,
            2,
            &SaslAuthenticateRequest::default().with_auth_bytes(message.into()),
        )
        .await;
    (client, answer)
}

fn plain_message(token: &Token) -> String {
    format!("\0{}\0{}", token.id(), token.reveal())
}

pub(super) async fn logged_in(node: &ClosedNode, rights: &[Right]) -> Client {
    let (client, answer) = authenticate(node, plain_message(&node.user(rights).await)).await;
    assert_eq!(answer.error_code, 0, "{answer:?}");
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_needs_a_login_and_exactly_its_rights() {
    let unlisted =
        APIS.iter().map(|api| api.key).filter(|key| table().iter().all(|row| row.0 != *key));
    assert_eq!(
        Vec::from_iter(unlisted),
        [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate]
    );
    let node = ClosedNode::start().await;
    for (key, needed) in table() {
        let version = WITH_NAMES.min(*versions(key).end());
        assert_eq!(
            told(&mut connect(&node).await, key, version, &request(key, version)).await,
            None,
            "{key:?}"
        );
        let mut refusals = std::collections::BTreeSet::new();
        for rights in near_misses(&needed) {
            let mut client = logged_in(&node, &rights).await;
            for version in *versions(key).start()..=version {
                let answer = told(&mut client, key, version, &request(key, version))
                    .await
                    .expect("an answer");
                // These versions have no field for the error.
                let is_empty =
                    key == ApiKey::DescribeLogDirs && version < 3 && answer.contains("results: []");
                assert!(
                    is_empty || errors(&answer).iter().any(|code| DENIED.contains(code)),
                    "{version}: {answer}"
                );
                refusals.extend(errors(&answer).into_iter().filter(|code| DENIED.contains(code)));
            }
        }
        let answer =
            told(&mut logged_in(&node, &needed).await, key, version, &request(key, version))
                .await
                .expect("an answer");
        assert!(!errors(&answer).iter().any(|code| DENIED.contains(code)), "{answer}");
        eprintln!(
            "{key:?}: no login: cut off; no right: {refusals:?}; with it: {:?}",
            errors(&answer)
        );
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transactional_id_needs_a_right_of_its_own() {
    let node = ClosedNode::start().await;
    for (key, version, body) in super::transactions::with_id() {
        let needed = any_id(if key == ApiKey::FindCoordinator { Describe } else { Write });
        for (rights, is_denied) in
            [([topic(Write), group(Read)], true), ([topic(Write), needed], false)]
        {
            let answer = told(&mut logged_in(&node, &rights).await, key, version, &body)
                .await
                .expect("an answer");
            assert_eq!(errors(&answer).contains(&53), is_denied, "{answer}");
        }
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_way_leads_around_a_login_or_a_right() {
    let node = ClosedNode::start().await;
    let token = node.user(&[topic(Read), group(Describe)]).await;
    let admin = node.user(&[ADMIN]).await;
    let user = token.id();
    let other = admin.id();
    let secret = token.reveal();
    for wrong in [
        format!("{other}\0{user}\0{secret}"),
        format!("\0{other}\0{secret}"),
        format!("\0{user}\0"),
        secret.to_owned(),
    ] {
        let (mut client, answer) = authenticate(&node, wrong).await;
        assert!(answer.error_code == 58 && !format!("{answer:?}").contains(secret), "{answer:?}");
        assert!(client.stream.read_u8().await.is_err(), "one try for each connection");
    }

    let mut plain =
        Client { stream: TcpStream::connect(&node.address).await.expect("it listens").into() };
    let answer: SaslHandshakeResponse = plain.ask(ApiKey::SaslHandshake, 1, &handshake()).await;
    let advice = text("none without TLS: use SASL_SSL");
    assert_eq!(
        (answer.error_code, answer.mechanisms),
        (33, vec![advice.clone()]),
        "no token is sent in plain text"
    );
    let answer: SaslHandshakeResponse =
        plain.ask(ApiKey::SaslHandshake, 1, &handshake().with_mechanism(advice)).await;
    assert_eq!(answer.error_code, 33, "the advice is no mechanism");
    plain.stream.write_all(&[0, 1, 0, 0, 0, 0]).await.expect("open");
    assert!(plain.stream.read_u8().await.is_err(), "a stranger gets no room for 64 KiB");

    // Old clients send the password without a header.
    let mut client = connect(&node).await;
    let _: SaslHandshakeResponse = client.ask(ApiKey::SaslHandshake, 0, &handshake()).await;
    client.stream.write_u32(plain_message(&token).len() as u32).await.expect("open");
    client.stream.write_all(plain_message(&token).as_bytes()).await.expect("open");
    assert_eq!(client.stream.read_u32().await.expect("an answer"), 0);

    let id = dlog_kafka::topic_ids::uuid_of(
        node.node.node().context().cluster_id(),
        node.id_of("hidden"),
    );
    let by_id = metadata_request::MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let mut fetch_by_id = fetch(13, 0);
    fetch_by_id.topics[0].topic_id = id;
    for (key, version, body, has) in [
        (ApiKey::Metadata, 12, encode(&MetadataRequest::default().with_topics(None), 12), "\"a\""),
        (
            ApiKey::Metadata,
            12,
            encode(&MetadataRequest::default().with_topics(Some(vec![by_id])), 12),
            "error_code: 100",
        ),
        (ApiKey::Fetch, 13, encode(&fetch_by_id, 13), "error_code: 100"),
        (
            ApiKey::DescribeTopicPartitions,
            0,
            encode(&DescribeTopicPartitionsRequest::default(), 0),
            "\"a\"",
        ),
        (
            ApiKey::OffsetFetch,
            7,
            encode(
                &OffsetFetchRequest::default().with_group_id(text("g").into()).with_topics(None),
                7,
            ),
            "\"a\"",
        ),
    ] {
        let answer = told(&mut client, key, version, &body).await.expect("an answer");
        assert!(answer.contains(has) && !answer.contains("hidden"), "{answer}");
    }
    let listed: ListGroupsResponse =
        logged_in(&node, &[]).await.ask(ApiKey::ListGroups, 4, &ListGroupsRequest::default()).await;
    assert_eq!(listed.groups, []);

    // A request that waits for records ends with its login.
    client
        .send(ApiKey::Fetch as i16, 12, &encode(&fetch(12, 0).with_max_wait_ms(300_000), 12))
        .await;
    node.delete_user(&token).await;
    let mut rest = Vec::new();
    tokio::time::timeout(std::time::Duration::from_secs(90), client.stream.read_to_end(&mut rest))
        .await
        .expect("it ends")
        .ok();
    node.stop().await;
}
