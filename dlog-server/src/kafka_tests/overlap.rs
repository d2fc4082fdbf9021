//! Produce requests of one connection that are in flight together. The batches have 1, 2, 4, …
//! records, so the offsets show which were appended, and in which order.

use super::*;
use crate::testing::closed::{ClosedNode, topic};
use dlog_consensus::Role;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::MIB;
use dlog_kafka::REQUESTS_MAX;
use dlog_node::testing::until;
use dlog_replication::access::Operation;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

const VERSION: i16 = 9;

/// A node whose shard holds all batches, and a client that has logged in.
async fn holding() -> (TestNode, Client) {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    assert_eq!(client.end().await, 0);
    node.hold();
    (node, client)
}

fn records(count: u32) -> ProduceRequest {
    produce(VERSION, batch_of(count, 1))
}

fn rejected(code: ErrorCode) -> Option<ErrorDetail> {
    Some(ErrorDetail::rejected(code, Stage::Admission, "refused by the test"))
}

impl Client {
    async fn post(&mut self, key: ApiKey, version: i16, request: &impl Encodable) {
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes, version).expect("a request");
        self.send(key as i16, version, &bytes).await;
    }

    async fn post_all(&mut self, requests: impl IntoIterator<Item = ProduceRequest>) {
        for request in requests {
            self.post(ApiKey::Produce, VERSION, &request).await;
        }
    }

    /// The offsets or errors in the next answers.
    async fn results(&mut self, count: usize) -> Vec<Result<i64, ResponseError>> {
        let mut results = Vec::new();
        for _ in 0..count {
            let answer: ProduceResponse = self.answer(VERSION, 1).await.expect("an answer");
            let answer = &answer.responses[0].partition_responses[0];
            results.push(
                ResponseError::try_from_code(answer.error_code).map_or(Ok(answer.base_offset), Err),
            );
        }
        results
    }

    async fn end(&mut self) -> i64 {
        let answer: ListOffsetsResponse = self.ask(ApiKey::ListOffsets, 7, &list_offsets(-1)).await;
        answer.topics[0].partitions[0].offset
    }

    async fn is_closed(&mut self) -> bool {
        self.stream.read_u8().await.is_err()
    }
}

/// Waits until the node has refused a batch with this error.
async fn refusal(node: &TestNode, code: ErrorCode) {
    until(|| node.context.metrics().errors().any(|(counted, times)| counted == code && times > 0))
        .await;
}

#[tokio::test]
async fn requests_are_admitted_before_earlier_ones_are_acked_and_answered_in_order() {
    let (node, mut client) = holding().await;
    client
        .post_all([records(1), records(2), produce(VERSION, Bytes::new()), records(4), records(8)])
        .await;
    until(|| node.held() == 4).await;
    let requests = &node.context.memory().requests;
    assert!(requests.used() > 5 * dlog_memory::REQUEST_BYTES);
    node.release();
    assert_eq!(
        client.results(5).await,
        [Ok(0), Ok(1), Err(ResponseError::InvalidRecord), Ok(3), Ok(7)]
    );
    until(|| requests.used() == 0).await;
}

#[tokio::test]
async fn another_request_sees_the_earlier_batches_and_no_later_one() {
    let (node, mut client) = holding().await;
    client.post_all([records(1), records(2).with_acks(0)]).await;
    client.post(ApiKey::ListOffsets, 7, &list_offsets(-1)).await;
    client.post_all([records(4)]).await;
    until(|| node.held() == 2).await;
    node.release();
    assert_eq!(client.results(1).await, [Ok(0)]);
    let answer: ListOffsetsResponse = client.answer(7, 1).await.expect("an answer");
    assert_eq!(answer.topics[0].partitions[0].offset, 3);
    assert_eq!(client.results(1).await, [Ok(3)]);
}

#[tokio::test]
async fn the_requests_in_flight_are_bounded() {
    let (node, mut client) = holding().await;
    client.post_all(vec![records(1); REQUESTS_MAX + 10]).await;
    until(|| node.held() >= REQUESTS_MAX).await;
    assert_eq!(Client::of(&node).await.end().await, 0);
    assert_eq!(node.held(), REQUESTS_MAX);
    node.release();
    assert_eq!(
        client.results(REQUESTS_MAX + 10).await,
        Vec::from_iter((0..).map(Ok).take(REQUESTS_MAX + 10))
    );
}

#[tokio::test]
async fn while_memory_is_short_requests_do_not_overlap() {
    let (node, mut client) = holding().await;
    let mut taken = node.context.memory().requests.reservation();
    taken.try_resize(32 * MIB).expect("the pool is empty");
    client.post_all([records(1), records(2)]).await;
    until(|| node.held() > 0).await;
    assert_eq!(Client::of(&node).await.end().await, 0);
    assert_eq!(node.held(), 1);
    node.release();
    assert_eq!(client.results(2).await, [Ok(0), Ok(1)]);
}

#[tokio::test]
async fn batches_fail_behind_one_that_the_shard_refuses_and_new_ones_are_taken() {
    for (code, error) in [
        (ErrorCode::DiskFull, ResponseError::KafkaStorageError),
        (ErrorCode::NoLeader, ResponseError::NotLeaderOrFollower),
    ] {
        let (node, mut client) = holding().await;
        node.refuse([None, rejected(code)]);
        client.post_all([1, 2, 4, 8].map(records)).await;
        until(|| node.held() == 4).await;
        node.release();
        assert_eq!(client.results(2).await, [Ok(0), Err(error)]);
        // The client gives that batch up, and sends another before it has read the other answers.
        client.post_all([records(16)]).await;
        assert_eq!(client.results(3).await, [Err(error), Err(error), Ok(1)]);
        assert_eq!(client.end().await, 17);
    }
}

#[tokio::test]
async fn a_batch_fails_behind_one_that_came_while_another_node_led() {
    let (node, mut client) = holding().await;
    client.post_all([records(1)]).await;
    until(|| node.held() == 1).await;
    let leader = node.context.all_replicas().last().expect("the partition").progress().leader;
    node.follow();
    client.post_all([records(2)]).await;
    refusal(&node, ErrorCode::NotLeader).await;
    node.change(|progress| (progress.role, progress.leader) = (Role::Leader, leader));
    let requests = &node.context.memory().requests;
    let before = requests.used();
    client.post_all([records(4)]).await;
    until(|| requests.used() > before + dlog_memory::REQUEST_BYTES).await;
    node.release();
    let refused = Err(ResponseError::NotLeaderOrFollower);
    assert_eq!(client.results(3).await, [Ok(0), refused, refused]);
    client.post_all([2, 4].map(records)).await;
    assert_eq!(client.results(2).await, [Ok(1), Ok(3)]);
}

#[tokio::test]
async fn an_overloaded_shard_gets_the_batches_again_in_order() {
    let (node, mut client) = holding().await;
    let overloaded = || rejected(ErrorCode::Overloaded);
    node.refuse([None, overloaded(), overloaded(), None, overloaded()]);
    client.post_all([1, 2, 4, 8].map(records)).await;
    until(|| node.held() == 4).await;
    node.release();
    assert_eq!(client.results(1).await, [Ok(0)]);
    client.post_all([records(16)]).await;
    assert_eq!(client.results(4).await, [Ok(1), Ok(3), Ok(7), Ok(15)]);
    node.hold();
    client.post_all([32, 64].map(records)).await;
    until(|| node.held() == 2).await;
}

#[tokio::test]
async fn no_batch_is_sent_again_behind_one_that_has_failed() {
    let (node, mut client) = holding().await;
    node.refuse([rejected(ErrorCode::Overloaded), rejected(ErrorCode::DiskFull)]);
    client.post_all([1, 2].map(records)).await;
    until(|| node.held() == 2).await;
    node.release();
    assert_eq!(
        client.results(2).await,
        [Err(ResponseError::KafkaStorageError), Err(ResponseError::RequestTimedOut)]
    );
    assert_eq!(client.end().await, 0);
}

#[tokio::test]
async fn a_batch_that_times_out_stays_before_the_later_ones() {
    let (node, mut client) = holding().await;
    client.post_all([records(1).with_timeout_ms(0)]).await;
    client.post_all([records(2)]).await;
    assert_eq!(client.results(1).await, [Err(ResponseError::RequestTimedOut)]);
    until(|| node.held() == 2).await;
    node.release();
    assert_eq!(client.results(1).await, [Ok(1)]);
}

#[tokio::test]
async fn only_the_wait_for_other_replicas_has_the_timeout_of_the_request() {
    let (node, mut client) = holding().await;
    client.post_all([records(1).with_acks(1).with_timeout_ms(0)]).await;
    until(|| node.held() == 1).await;
    let mut other = Client::of(&node).await;
    other.post_all([records(2).with_timeout_ms(5)]).await;
    assert_eq!(other.results(1).await, [Err(ResponseError::RequestTimedOut)]);
    node.release();
    assert_eq!(client.results(1).await, [Ok(0)]);
}

#[tokio::test]
async fn requests_in_flight_are_answered_before_the_connection_ends() {
    for end in ["a stop", "a malformed request", "a failure with acks=0", "the end of the requests"]
    {
        let (mut node, mut client) = holding().await;
        client.post_all([1, 2].map(records)).await;
        until(|| node.held() == 2).await;
        match end {
            "a stop" => node.stop(),
            "a malformed request" => client.send(ApiKey::Produce as i16, VERSION, &[0xff]).await,
            "a failure with acks=0" => {
                client.post_all([produce(VERSION, Bytes::new()).with_acks(0)]).await
            }
            _ => client.stream.shutdown().await.expect("open"),
        }
        // The node sees the end before the acks.
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        node.release();
        assert_eq!(client.results(2).await, [Ok(0), Ok(1)], "{end}");
        assert!(client.is_closed().await, "{end}");
    }
}

#[tokio::test]
async fn batches_are_appended_even_if_the_client_has_gone() {
    let (node, mut client) = holding().await;
    client.post_all(vec![records(1).with_acks(0); REQUESTS_MAX + 10]).await;
    drop(client);
    node.release();
    let mut other = Client::of(&node).await;
    while other.end().await < (REQUESTS_MAX + 10) as i64 {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_only_produces_ends_with_its_login() {
    let node = ClosedNode::start().await;
    let token = node.user(&[topic(Operation::Write)]).await;
    let mut client = Client { stream: node.tls.connect(&node.address).await.expect("a handshake") };
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    let _: SaslHandshakeResponse = client.ask(ApiKey::SaslHandshake, 1, &handshake).await;
    let login = SaslAuthenticateRequest::default()
        .with_auth_bytes(format!("\0{}\0{}", token.id(), token.reveal()).into());
    let _: SaslAuthenticateResponse = client.ask(ApiKey::SaslAuthenticate, 2, &login).await;
    client.post_all([1, 2, 4].map(records)).await;
    let offsets =
        Vec::from_iter(client.results(3).await.into_iter().map(|result| result.expect("appended")));
    assert_eq!([offsets[1] - offsets[0], offsets[2] - offsets[1]], [1, 2]);
    node.delete_user(&token).await;
    assert!(client.is_closed().await);
    node.stop().await;
}
