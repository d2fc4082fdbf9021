//! The table of permissions against the published `.proto` files, on a real closed node. With
//! `--nocapture` it prints what each method said.

use crate::testing::closed::{
    ADMIN, ClosedNode, OPERATOR, Right, VIEWER, group, near_misses, topic,
};
use bytes::Bytes;
use dlog_client::{ErrorCode, Token, v1};
use dlog_core::TopicId;
use dlog_node::testing::batch_of;
use dlog_node_runtime::auth::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, Read, Write,
};
use dlog_protocol::v1::append_if_request::Condition;
use dlog_protocol::{FILE_DESCRIPTOR_SET, TopicRef, services, status, tls};
use dlog_replication::access::Resource;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use prost::Message;
use std::collections::BTreeSet;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

fn named(name: &str) -> Option<v1::TopicSelector> {
    Some((&TopicRef::Name(name.parse().expect("a name"))).into())
}

fn produce(name: &str) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: named(name),
        batch: batch_of(1, 1),
        timeout_ms: 60_000,
        ..Default::default()
    }
}

/// Makes a row: a method, the permissions that it needs, and a request with these fields.
macro_rules! row {
    ($method:literal, $rights:expr) => {
        ($method, $rights.to_vec(), Vec::new())
    };
    ($method:literal, $rights:expr, $request:ident { $($field:ident: $value:expr),* }) => {{
        let mut request = v1::$request::default();
        $(request.$field = $value.into();)*
        ($method, $rights.to_vec(), request.encode_to_vec())
    }};
}

#[rustfmt::skip]
fn table(id_of_a: u64) -> Vec<(&'static str, Vec<Right>, Vec<u8>)> {
    let (a, reads) = (|| named("a"), [group(Read), topic(Read)]);
    let position = v1::GroupPosition { topic: "a".into(), ..Default::default() };
    let (id, t) = (|operation| (operation, Resource::TransactionalId, "t"), || "t".to_owned());
    let write = v1::ProduceOnceRequest { topic: a(), partition: Some(0), batch: Some(batch_of(1, 1)), ..Default::default() };
    vec![
        ("Log/Produce", vec![topic(Write)], produce("a").encode_to_vec()),
        row!("Log/ProduceOnce", [topic(Write)], ProduceOnceRequest { topic: a(), partition: 0, batch: batch_of(1, 1) }),
        row!("Log/Consume", [topic(Read)], ConsumeRequest { topic: a() }),
        row!("Log/ListOffsets", [topic(Describe)], ListOffsetsRequest { topic: a() }),
        row!("Admin/CreateTopic", [topic(Create)], CreateTopicRequest { name: "a", if_not_exists: true }),
        row!("Admin/DeleteTopic", [topic(Delete)], DeleteTopicRequest { topic: a(), dry_run: true }),
        row!("Admin/AlterTopic", [topic(AlterConfigs)], AlterTopicRequest { topic: a() }),
        row!("Admin/AddPartitions", [topic(Alter)], AddPartitionsRequest { topic: a(), partitions: 2u32 }),
        row!("Admin/ChangeReplicas", [topic(Alter)], ChangeReplicasRequest { topic: a() }),
        row!("Admin/ChangeReplicas", [topic(Alter), topic(AlterConfigs)],
            ChangeReplicasRequest { topic: a(), config: [("retention.ms".to_owned(), "7d".to_owned())] }),
        row!("Admin/TrimPartition", [topic(Delete)], TrimPartitionRequest { topic: a() }),
        row!("Admin/CompactPartition", [topic(Delete)], CompactPartitionRequest { topic: a() }),
        row!("Admin/DescribeTopic", [topic(Describe)], DescribeTopicRequest { topic: a() }),
        row!("Admin/ListPartitions", [topic(Describe)], ListPartitionsRequest { topic: a() }),
        row!("Admin/ListPartitions", []),
        row!("Admin/DescribeTier", [topic(Describe)], DescribeTierRequest { topic: a() }),
        row!("Admin/DescribeTier", []),
        row!("Admin/ListTopics", []),
        row!("Admin/AllocateProducerId", []),
        row!("Admin/TransferLeadership", [OPERATOR]),
        row!("Admin/MovePartition", [OPERATOR]),
        row!("Admin/ChangeNode", [OPERATOR]),
        row!("Admin/FinishUpgrade", [OPERATOR]),
        row!("Admin/CheckTier", [OPERATOR]),
        row!("Cluster/Metadata", [topic(Describe)], MetadataRequest { topics: Vec::from_iter(a()) }),
        row!("Cluster/Metadata", [], MetadataRequest { all_topics: true }),
        row!("Cluster/Metadata", [], MetadataRequest { topics: [(&TopicRef::Id(TopicId(1))).into()] }),
        row!("Cluster/Health", [VIEWER]),
        row!("Cluster/Status", [VIEWER]),
        row!("Cluster/ListNodes", [VIEWER]),
        row!("Cluster/Placement", [VIEWER]),
        row!("Cluster/NodeStats", [VIEWER]),
        row!("Cluster/Diagnose", [VIEWER]),
        row!("Cluster/LocalTopics", []),
        row!("Cluster/LocalPositions", []),
        row!("Groups/JoinGroup", reads, JoinGroupRequest { group: "h", reader: "r", topics: ["a".to_owned()] }),
        row!("Groups/CommitPositions", reads, CommitPositionsRequest { group: "g", positions: [position.clone()] }),
        row!("Members/Heartbeat", reads, HeartbeatRequest { group: "g", topics: ["a".to_owned()] }),
        row!("Members/FetchPositions", reads,
            FetchPositionsRequest { group: "g", partitions: v1::TopicPartitions { topic: "a".into(), topic_id: id_of_a, partitions: vec![0] } }),
        row!("GroupMembers/ListWaiting", [group(Describe)], ListWaitingRequest { group: "g" }),
        row!("GroupMembers/RemoveMember", [group(Read)], RemoveMemberRequest { group: "g", instance: "i" }),
        row!("Groups/ListGroups", []),
        row!("Groups/DescribeGroup", [group(Describe)], DescribeGroupRequest { group: "g" }),
        row!("Groups/DeleteGroup", [group(Delete)], DeleteGroupRequest { group: "g" }),
        row!("Transactions/Init", [id(Write)], InitTransactionsRequest { transactional_id: t(), timeout_ms: 60_000u32 }),
        row!("Transactions/Init", [], InitTransactionsRequest { timeout_ms: 60_000u32 }),
        row!("Transactions/AddPositions", [id(Write), group(Read), topic(Read)], AddPositionsRequest { transactional_id: t(), group: "g", positions: [position] }),
        row!("Transactions/End", [id(Write)], EndTransactionRequest { transactional_id: t() }),
        row!("Transactions/List", [], ListTransactionsRequest { all: true }),
        row!("Transactions/Describe", [id(Describe)], DescribeTransactionRequest { transactional_id: t() }),
        row!("Transactions/Abort", [id(Write)], AbortTransactionRequest { transactional_id: t() }),
        row!("Transactions/Cut", [topic(Read)], CutRequest { topics: Vec::from_iter(a()) }),
        row!("Kv/Get", [topic(Read)], GetKeyRequest { topic: a() }),
        row!("Kv/List", [topic(Read)], ListKeysRequest { topic: a() }),
        row!("Kv/AppendIf", [topic(Write)], AppendIfRequest { write: write.clone(), condition: Condition::End(0) }),
        row!("Kv/AppendIf", [topic(Write), topic(Read)], AppendIfRequest { write: write, condition: Condition::Exists(true) }),
        row!("Ids/Next", [], NextIdsRequest { count: 1u32 }),
        row!("Security/WhoAmI", []),
        row!("Security/DescribeAccess", [ADMIN]),
        row!("Security/ChangeAccess", [ADMIN]),
        row!("Security/Audit", [ADMIN]),
    ].into_iter().chain(of_copies()).chain(of_queues()).collect()
}

#[rustfmt::skip]
fn of_copies() -> Vec<(&'static str, Vec<Right>, Vec<u8>)> {
    let a = || named("a");
    let position = v1::GroupPosition { topic: "a".into(), ..Default::default() };
    vec![
        row!("Copies/Copy", [topic(Write), topic(AlterConfigs)], CopyRequest { topic: a() }),
        row!("Copies/NoteCopies", [topic(AlterConfigs)],
            NoteCopiesRequest { notes: [v1::CopyNote { topic: "a".into(), ..v1::CopyNote::default() }] }),
        row!("Copies/DescribeCopies", []),
        row!("Leaders/Describe", [topic(Describe)], DescribeDeletionRequest { topic: a() }),
        row!("Replicas/Salvage", [topic(Read)], SalvageRequest { topic: a() }),
        row!("Replicas/DescribeDeletion", [topic(Describe)], DescribeDeletionRequest { topic: a() }),
        row!("Defaults/DescribeDefaults", [VIEWER]),
        row!("Defaults/AlterDefaults", [OPERATOR]),
        row!("Groups/CommitCopied", [group(Read), topic(Read)], CommitPositionsRequest { group: "g", positions: [position] }),
        row!("Groups/DescribeCopied", [group(Describe)], DescribeGroupRequest { group: "g" }),
    ]
}

#[rustfmt::skip]
fn of_queues() -> Vec<(&'static str, Vec<Right>, Vec<u8>)> {
    let a = || ["a".to_owned()];
    let reads = [group(Read), topic(Read)];
    vec![
        row!("Jobs/Preset", [group(Describe)], ConfigureQueueRequest { queue: "q" }),
        row!("Jobs/Preset", [group(AlterConfigs)], ConfigureQueueRequest { queue: "q", defaults: vec!["share.retry.delay.ms".to_owned()] }),
        row!("Queues/Configure", reads, ConfigureQueueRequest { queue: "q", topics: a() }),
        row!("Queues/Describe", [group(Describe)], DescribeQueueRequest { queue: "q" }),
        row!("Queues/Take", reads, TakeRequest { queue: "q", topics: a(), count: 1u32 }),
        row!("Queues/Settle", [group(Read)], SettleRequest { queue: "q" }),
        row!("Queues/ListLocal", []),
        row!("DeadJobs/Describe", [group(Describe)], DescribeQueueRequest { queue: "q" }),
        // These have the same encoding as the messages that can't be built here.
        row!("DeadJobs/ListLetters", [group(Describe)], ListJobsRequest { queue: "q" }),
        row!("DeadJobs/ChangeLetters", [group(Read)], ChangeDeadJobsRequest { queue: "q", change: v1::LetterChange::Retry }),
        row!("DeadJobs/ChangeLetters", [group(AlterConfigs)], ChangeDeadJobsRequest { queue: "q", change: v1::LetterChange::Discard }),
        row!("DelayedJobs/Discard", [group(AlterConfigs)], DescribeQueueRequest { queue: "q" }),
        row!("DelayedJobs/ListReady", [group(Describe)], ListJobsRequest { queue: "q" }),
        row!("UnfinishedJobs/Hurry", [group(AlterConfigs)], DescribeQueueRequest { queue: "q" }),
        row!("UnfinishedJobs/ListSoonest", [group(Describe)], ListJobsRequest { queue: "q" }),
        row!("UnfinishedJobs/ListFailures", [group(Describe)], ListJobsRequest { queue: "q" }),
        row!("UnfinishedJobs/Save", [group(Describe)], ListJobsRequest { queue: "q" }),
        row!("UnfinishedJobs/Restore", [group(Read)], ListJobsRequest { queue: "q" }),
        row!("Jobs/ListJobs", [group(Describe)], ListJobsRequest { queue: "q", state: v1::JobState::Dead }),
        row!("Jobs/ChangeDeadJobs", [group(Read)], ChangeDeadJobsRequest { queue: "q", change: v1::DeadJobsChange::Retry }),
        row!("Jobs/ChangeDeadJobs", [group(AlterConfigs)], ChangeDeadJobsRequest { queue: "q", change: v1::DeadJobsChange::Discard }),
    ]
}

fn channel(node: &ClosedNode, is_encrypted: bool) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", node.address)).expect("an address");
    tls::connect_lazy(&endpoint, is_encrypted.then_some(&node.tls))
}

/// Calls a method with the messages that come through `messages`. Returns the bytes of its answers.
async fn call_with(
    mut channel: Channel,
    path: String,
    token: Option<Token>,
    messages: mpsc::Receiver<Vec<u8>>,
) -> Result<Bytes, dlog_core::ErrorDetail> {
    let frame = |message: Vec<u8>| {
        Ok::<_, Status>(Frame::data(Bytes::from(
            [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat(),
        )))
    };
    // Only `authorization` may count.
    let mut request = http::Request::post(&path)
        .header("content-type", "application/grpc")
        .header("x-forwarded-user", "admin");
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {}", token.reveal()));
    }
    let request = request
        .body(tonic::body::Body::new(StreamBody::new(ReceiverStream::new(messages).map(frame))));
    std::future::poll_fn(|context| channel.poll_ready(context)).await.expect("ready");
    let (head, body) =
        channel.call(request.expect("a request")).await.expect("an answer").into_parts();
    if let Some(refused) = Status::from_header_map(&head.headers) {
        return Err(status::from_status(&refused));
    }
    let answers = body.collect().await.expect("a body").to_bytes();
    let inside = path
        .ends_with("/Produce")
        .then(|| v1::ProduceResponse::decode(&answers[5..]).expect("an answer").error);
    inside.flatten().map(status::from_message).map_or(Ok(answers), Err)
}

async fn call(
    channel: &Channel,
    path: &str,
    token: Option<&Token>,
    message: &[u8],
) -> Result<Bytes, dlog_core::ErrorDetail> {
    let (sender, messages) = mpsc::channel(1);
    sender.send(message.to_vec()).await.expect("room");
    drop(sender);
    call_with(channel.clone(), path.to_owned(), token.cloned(), messages).await
}

#[test]
fn the_table_has_every_published_method() {
    let files =
        prost_types::FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("descriptors").file;
    let services = files
        .iter()
        .flat_map(|file| &file.service)
        .filter(|service| !service.name().ends_with("Peer"));
    let published = services.flat_map(|service| {
        service.method.iter().map(|method| format!("{}/{}", service.name(), method.name()))
    });
    assert_eq!(
        BTreeSet::from_iter(published),
        table(0).iter().map(|row| row.0.to_owned()).collect()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_needs_a_login_and_exactly_its_rights() {
    let node = ClosedNode::start().await;
    let (plain, encrypted, unknown) = (channel(&node, false), channel(&node, true), Token::draw());
    for (method, needed, message) in table(node.id_of("a").0) {
        let (path, token) = (format!("/dlog.v1.{method}"), node.user(&needed).await);
        let anonymous = tokio::join!(
            call(&encrypted, &path, None, &message),
            call(&encrypted, &path, Some(&unknown), &message),
            call(&plain, &path, None, &message),
            call(&plain, &path, Some(&token), &message),
        );
        let codes = <[_; 4]>::from(anonymous).map(|answer| answer.expect_err(method).code);
        assert_eq!(codes, [ErrorCode::Unauthenticated; 4], "{method}");
        let mut said = Vec::new();
        for mut rights in near_misses(&needed) {
            // Operators may abort every transaction.
            rights.retain(|right| method != "Transactions/Abort" || *right != OPERATOR);
            let error = call(&encrypted, &path, Some(&node.user(&rights).await), &message)
                .await
                .expect_err(method);
            assert_eq!(error.code, ErrorCode::PermissionDenied, "{method}: {error}");
            said.push(error.message);
        }
        let answer = call(&encrypted, &path, Some(&token), &message).await;
        // The requests of operators are empty.
        let code = answer.as_ref().err().map(|error| error.code);
        assert!(
            matches!(code, None | Some(ErrorCode::InvalidArgument | ErrorCode::UnknownNode)),
            "{method}: {answer:?}"
        );
        let has_role = needed.iter().any(|right| [VIEWER, OPERATOR, ADMIN].contains(right));
        assert!(
            has_role || !format!("{answer:?}").contains("hidden"),
            "{method} shows another topic"
        );
        eprintln!(
            "{method}: no login: unauthenticated; no right: {said:?}; with it: {}",
            code.map_or("ok", ErrorCode::name)
        );
    }
    let nobody = node.user(&[]).await;
    for odd in [
        "/",
        "/dlog.v1.Peer/Forward",
        "/dlog.v1.Admin/ChangeNode/",
        "//dlog.v1.Cluster/Health",
        "/dlog.v1.Cluster/%48ealth",
    ] {
        assert_eq!(
            call(&encrypted, odd, None, &[]).await.expect_err(odd).code,
            ErrorCode::Unauthenticated
        );
        assert_eq!(
            call(&encrypted, odd, Some(&nobody), &[]).await.expect_err(odd).code,
            ErrorCode::Unsupported
        );
    }
    call(&plain, "/grpc.health.v1.Health/Check", None, &[]).await.expect("probes need no login");
    call(&encrypted, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", None, &[])
        .await
        .expect_err("no login");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_way_leads_around_a_right() {
    let node = ClosedNode::start().await;
    let (channel, token) =
        (channel(&node, true), node.user(&[topic(dlog_node_runtime::auth::Operation::All)]).await);

    // Each request of a stream is judged, and a name doesn't tell whether its topic exists.
    let mut request =
        tonic::Request::new(tokio_stream::iter([produce("hidden"), produce("none"), produce("a")]));
    token.attach(request.metadata_mut());
    let answers = services::log_client(channel.clone())
        .produce(request)
        .await
        .expect("a stream")
        .into_inner();
    let codes: Vec<_> = answers
        .map(|answer| answer.expect("it goes on").error.unwrap_or_default().code_name)
        .collect()
        .await;
    assert_eq!(codes, ["permission_denied", "permission_denied", ""]);

    let by_id = v1::DeleteTopicRequest {
        topic: Some((&TopicRef::Id(node.id_of("hidden"))).into()),
        ..Default::default()
    };
    let error = call(&channel, "/dlog.v1.Admin/DeleteTopic", Some(&token), &by_id.encode_to_vec())
        .await
        .expect_err("foreign");
    assert!(error.code == ErrorCode::UnknownTopic && !error.message.contains("hidden"), "{error}");

    // An admin's connection lends nothing to a token that it carries.
    let carried = node.admin.as_caller(token).expect("encrypted").admin();
    assert_eq!(carried.health().await.expect_err("no viewer").code(), ErrorCode::PermissionDenied);
    assert_eq!(carried.list_groups(Default::default()).await.expect("any user may"), []);

    // A token with a known id and another secret.
    let (forged, user) = (Token::draw(), node.user(&[]).await.id().to_owned());
    let other = v1::NewToken {
        id: forged.id().to_owned(),
        user,
        hash: vec![0; 32].into(),
        ..Default::default()
    };
    node.change(v1::ChangeAccessRequest { create_tokens: vec![other], ..Default::default() }).await;
    let error =
        call(&channel, "/dlog.v1.Security/WhoAmI", Some(&forged), &[]).await.expect_err("forged");
    assert_eq!(error.code, ErrorCode::Unauthenticated);

    // The headers come before a revocation, the request after it.
    for method in ["Admin/FinishUpgrade", "Security/ChangeAccess"] {
        let (token, logins, (sender, messages)) = (
            node.user(&[ADMIN]).await,
            &node.node.node().context().auth().logins_accepted,
            mpsc::channel(1),
        );
        let before = logins.get();
        let late = tokio::spawn(call_with(
            channel.clone(),
            format!("/dlog.v1.{method}"),
            Some(token.clone()),
            messages,
        ));
        while logins.get() == before {
            tokio::task::yield_now().await;
        }
        node.delete_user(&token).await;
        let _ = sender.send(Vec::new()).await;
        drop(sender);
        assert_eq!(
            late.await.expect("no panic").expect_err(method).code,
            ErrorCode::Unauthenticated
        );
    }
    node.stop().await;
}
