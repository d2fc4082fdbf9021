//! Committed offsets at a coordinator whose catalogue is behind, by Kafka's protocol and by dlog's
//! own.

use super::*;
use crate::kafka_tests::Client;
use crate::testing::TestNode;
use dlog_protocol::v1::{self, groups_client::GroupsClient};
use dlog_replication::command::{CommandBody, CreateTopic, DeleteTopic};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchResponse};

type Coordinating = dlog_node::testing::groups::Coordinating<TestNode>;

/// A topic that the next coordinator doesn't know.
const NEW: &str = "b";
/// A topic whose name it knows as that of a deleted one.
const MADE_AGAIN: &str = "a";

fn create(topic: &str) -> CommandBody {
    CommandBody::CreateTopic(CreateTopic {
        name: topic.into(),
        partitions: 1,
        ..CreateTopic::default()
    })
}

/// A new coordinator of group `g`, which is at 7 in `topic`, and was at 3 in the deleted topic.
async fn behind(topic: &str) -> Coordinating {
    let world = Coordinating::start(TestNode::start().await, "g");
    assert_eq!(commit(&world, MADE_AGAIN, 3).await, 0);
    world.change(CommandBody::DeleteTopic(DeleteTopic {
        name: MADE_AGAIN.into(),
        ..DeleteTopic::default()
    }));
    world.change(create(topic));
    world.learn();
    assert_eq!(commit(&world, topic, 7).await, 0);
    world.fail_over();
    world
}

async fn commit(world: &Coordinating, topic: &str, offset: i64) -> i16 {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text(topic).into())
        .with_partitions(vec![partition]);
    let request =
        OffsetCommitRequest::default().with_group_id(text("g").into()).with_topics(vec![topic]);
    let answer: OffsetCommitResponse =
        Client::of(&world.node).await.ask(ApiKey::OffsetCommit, 8, &request).await;
    answer.topics[0].partitions[0].error_code
}

/// The offsets in one topic or in all, or the error code.
async fn offsets(world: &Coordinating, topic: Option<&str>) -> Result<Vec<i64>, i16> {
    let named = |name| {
        OffsetFetchRequestTopic::default()
            .with_name(text(name).into())
            .with_partition_indexes(vec![0])
    };
    let topics = topic.map(|name| vec![named(name)]);
    let request = OffsetFetchRequest::default().with_group_id(text("g").into()).with_topics(topics);
    let answer: OffsetFetchResponse =
        Client::of(&world.node).await.ask(ApiKey::OffsetFetch, 7, &request).await;
    match answer.error_code {
        0 => Ok(answer
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|p| p.committed_offset)
            .collect()),
        error => Err(error),
    }
}

#[tokio::test]
async fn the_position_in_a_new_topic_is_told() {
    assert_eq!(offsets(&behind(NEW).await, Some(NEW)).await, Ok(vec![7]));
    assert_eq!(offsets(&behind(NEW).await, None).await, Ok(vec![7]));
}

#[tokio::test]
async fn the_position_in_a_deleted_topic_is_not_told_for_its_successor() {
    assert_eq!(offsets(&behind(MADE_AGAIN).await, Some(MADE_AGAIN)).await, Ok(vec![7]));
}

#[tokio::test]
async fn an_acked_commit_is_kept() {
    for topic in [NEW, MADE_AGAIN] {
        let world = behind(topic).await;
        assert_eq!(commit(&world, topic, 9).await, 0);
        world.learn();
        assert_eq!(offsets(&world, None).await, Ok(vec![9]), "{topic}");
        world.change(create("later"));
        assert_eq!(commit(&world, "later", 1).await, 0);
        assert_eq!(commit(&world, "never", 1).await, ResponseError::UnknownTopicOrPartition.code());
    }
}

#[tokio::test]
async fn a_deleted_position_is_gone() {
    let world = behind(NEW).await;
    let partitions = vec![OffsetDeleteRequestPartition::default()];
    let topic =
        OffsetDeleteRequestTopic::default().with_name(text(NEW).into()).with_partitions(partitions);
    let request =
        OffsetDeleteRequest::default().with_group_id(text("g").into()).with_topics(vec![topic]);
    let answer: OffsetDeleteResponse =
        Client::of(&world.node).await.ask(ApiKey::OffsetDelete, 0, &request).await;
    assert_eq!(answer.error_code, 0);
    assert_eq!(offsets(&world, Some(NEW)).await, Ok(vec![-1]));
}

#[tokio::test]
async fn without_group_zero_a_coordinator_goes_on_and_a_new_one_does_not_guess() {
    let world = behind(NEW).await;
    assert_eq!(commit(&world, NEW, 8).await, 0);
    world.lose_group_zero();
    assert_eq!(commit(&world, NEW, 9).await, 0);
    assert_eq!(offsets(&world, Some(NEW)).await, Ok(vec![9]));
    world.fail_over();
    let ask_again = ResponseError::NotCoordinator.code();
    assert_eq!(offsets(&world, Some(NEW)).await, Err(ask_again));
    assert_eq!(commit(&world, NEW, 10).await, ask_again);
}

#[tokio::test]
async fn dlogs_own_reader_goes_on_at_its_position() {
    for topic in [NEW, MADE_AGAIN] {
        let world = behind(topic).await;
        let group = "g".into();
        let reader = "r".into();
        let topics = vec![topic.into()];
        let join = v1::JoinGroupRequest { group, reader, topics, ..Default::default() };
        let call = GroupsClient::new(world.node.channel().await)
            .join_group(tokio_stream::once(join))
            .await;
        let joined =
            call.expect("joined").into_inner().message().await.expect("open").expect("an answer");
        assert_eq!(
            joined.positions.iter().map(|said| said.offset).collect::<Vec<_>>(),
            [7],
            "{topic}"
        );
    }
}

#[tokio::test]
async fn a_commit_of_dlogs_own_client_is_kept() {
    let world = behind(MADE_AGAIN).await;
    let positions =
        vec![v1::GroupPosition { topic: MADE_AGAIN.into(), offset: 9, ..Default::default() }];
    let request = v1::CommitPositionsRequest { group: "g".into(), positions, ..Default::default() };
    GroupsClient::new(world.node.channel().await).commit_positions(request).await.expect("acked");
    world.learn();
    assert_eq!(offsets(&world, None).await, Ok(vec![9]));
}

#[tokio::test]
async fn a_commit_for_a_deleted_topic_does_not_count_for_its_successor() {
    let world = Coordinating::start(TestNode::start().await, "g");
    let id =
        || world.node.context.catalogue().topic_by_name(MADE_AGAIN).expect("it exists").topic.0;
    let deleted = id();
    world.change(CommandBody::DeleteTopic(DeleteTopic {
        name: MADE_AGAIN.into(),
        ..DeleteTopic::default()
    }));
    world.change(create(MADE_AGAIN));
    world.learn();
    let mut client = GroupsClient::new(world.node.channel().await);
    for (id, committed) in [(deleted, vec![]), (id(), vec![9])] {
        let positions =
            vec![v1::GroupPosition { topic: MADE_AGAIN.into(), offset: 9, ..Default::default() }];
        let topic_ids = [(MADE_AGAIN.to_owned(), id)].into();
        let request = v1::CommitPositionsRequest {
            group: "g".into(),
            positions,
            topic_ids,
            membership: None,
        };
        assert_eq!(client.commit_positions(request).await.is_ok(), id != deleted);
        assert_eq!(offsets(&world, None).await, Ok(committed));
    }
}

#[tokio::test]
async fn a_commit_of_dlogs_own_client_is_kept_whole_or_not_at_all() {
    let world = Coordinating::start(TestNode::start().await, "g");
    let at = |partition, metadata| v1::GroupPosition {
        topic: "a".into(),
        partition,
        offset: 9,
        metadata,
    };
    let positions = vec![at(0, String::new()), at(1, "x".repeat(5000))];
    let request = v1::CommitPositionsRequest { group: "g".into(), positions, ..Default::default() };
    GroupsClient::new(world.node.channel().await)
        .commit_positions(request)
        .await
        .expect_err("too much metadata");
    assert_eq!(offsets(&world, None).await, Ok(vec![]));
}

#[tokio::test]
async fn a_reader_with_an_invalid_topic_name_is_refused() {
    let world = Coordinating::start(TestNode::start().await, "g");
    let group = "g".into();
    let reader = "r".into();
    let topics = vec!["x".repeat(40_000)];
    let join = v1::JoinGroupRequest { group, reader, topics, ..Default::default() };
    let call =
        GroupsClient::new(world.node.channel().await).join_group(tokio_stream::once(join)).await;
    assert_eq!(call.expect_err("refused").code(), tonic::Code::InvalidArgument);
}

#[tokio::test]
async fn a_node_that_knows_no_coordinators_yet_denies_no_group() {
    let world = behind(NEW).await;
    world.node.catalogue.send_replace(dlog_node::testing::catalogue().into());
    let request = v1::DescribeGroupRequest { group: "g".into() };
    let described = GroupsClient::new(world.node.channel().await).describe_group(request).await;
    assert_eq!(described.expect("the group exists").into_inner().positions.len(), 1);
}
