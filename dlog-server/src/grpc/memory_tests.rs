//! gRPC calls within the memory that clients may use.

use crate::testing::TestNode;
use dlog_core::error::{ErrorCode, Outcome};
use dlog_node::testing::{batch_of, large_batch, until};
use dlog_protocol::v1::topic_selector::By;
use dlog_protocol::v1::{self, TopicSelector};
use dlog_protocol::{services, status};

fn named(name: &str) -> TopicSelector {
    TopicSelector { by: Some(By::Name(name.into())) }
}

#[tokio::test]
async fn without_memory_a_large_batch_is_refused_and_its_stream_goes_on() {
    let node = TestNode::start().await;
    let _held = dlog_node::testing::PlayedNode::fill(&node.context.memory().requests);
    let request = |(request_id, batch)| v1::ProduceRequest {
        request_id,
        topic: Some(named("a")),
        batch,
        timeout_ms: 60_000,
        ..Default::default()
    };
    let requests = tokio_stream::iter([(7, large_batch()), (8, batch_of(1, 1))].map(request));
    let mut answers = node.log().await.produce(requests).await.expect("a stream").into_inner();
    let mut results = Vec::new();
    while let Some(answer) = answers.message().await.expect("it ends well") {
        results.push((
            answer.request_id,
            answer.error.map(status::from_message).map(|error| (error.code, error.outcome)),
        ));
    }
    assert_eq!(results, [(7, Some((ErrorCode::Overloaded, Outcome::Rejected))), (8, None)]);

    let once = v1::ProduceOnceRequest {
        topic: Some(named("a")),
        batch: Some(large_batch()),
        ..Default::default()
    };
    let error =
        status::from_status(&node.log().await.produce_once(once).await.expect_err("no memory"));
    assert_eq!((error.code, error.outcome), (ErrorCode::Overloaded, Outcome::Rejected));
}

#[tokio::test]
async fn a_request_with_too_many_elements_is_refused_before_it_is_decoded() {
    let node = TestNode::start().await;
    let request = v1::ListOffsetsRequest {
        topic: Some(named("a")),
        partitions: vec![0; 300_000],
        ..Default::default()
    };
    let error =
        status::from_status(&node.log().await.list_offsets(request).await.expect_err("too many"));
    assert_eq!(error.code, ErrorCode::InvalidArgument);
}

#[tokio::test]
async fn a_large_answer_waits_for_memory_and_releases_it_when_it_is_read() {
    let node = TestNode::start().await;
    let (memory, mut cluster) =
        (node.context.memory(), services::cluster_client(node.channel().await));
    let held = dlog_node::testing::PlayedNode::fill(&memory.answers);
    let topics = (0..3000).map(|number| named(&format!("{number:0200}"))).collect();
    let asking = tokio::spawn(async move {
        cluster.metadata(v1::MetadataRequest { topics, ..Default::default() }).await
    });
    until(|| memory.answers.waiting() == 1).await;
    drop(held);
    assert_eq!(
        asking.await.expect("it ran").expect("answered").into_inner().unknown_topics.len(),
        3000
    );
    until(|| memory.pools().iter().all(|(_, pool)| pool.used() == 0)).await;
}
