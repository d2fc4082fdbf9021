//! What requests may cost, and what happens while memory is short.

use super::*;
use dlog_core::limits::{KAFKA_REQUEST_BYTES_MAX, KIB, MIB};
use dlog_kafka::repeats::Distinct;
use dlog_kafka::request::{EncodedResponse, Parsed, Request};
use dlog_memory::ELEMENT_BYTES;
use dlog_node::testing::{large_batch, until};
use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

#[test]
fn tagged_fields_count_as_elements_and_those_of_the_header_are_not_kept() {
    let parse = |in_header: i32, in_body: i32| {
        let tags = |count| (0..count).map(|tag| (tag, Bytes::new())).collect();
        let header = RequestHeader::default()
            .with_request_api_version(9)
            .with_unknown_tagged_fields(tags(in_header));
        let mut bytes = BytesMut::new();
        header.encode(&mut bytes, 2).expect("a header");
        ProduceRequest::default()
            .with_unknown_tagged_fields(tags(in_body))
            .encode(&mut bytes, 9)
            .expect("a body");
        let Ok(Parsed::Known(request)) = Request::parse(bytes.freeze()) else { return None };
        Some(request.decoded_bytes() / ELEMENT_BYTES)
    };
    let plain = parse(0, 0).expect("valid");
    assert_eq!([parse(100, 0), parse(0, 100)], [Some(plain), Some(plain + 100)]);
    assert_eq!([parse(250_001, 0), parse(0, 250_001)], [None, None]);
}

#[test]
fn an_answer_whose_length_does_not_fit_is_an_error() {
    let parts = std::iter::repeat_n(Bytes::from(vec![0; MIB]), 4097).collect();
    assert!(EncodedResponse::from_parts(parts, BytesMut::new()).is_err());
}

#[tokio::test]
async fn what_is_named_twice_is_answered_once() {
    fn twice<T: Clone>(list: &mut Vec<T>) {
        list.extend_from_within(..);
    }
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let by_name = MetadataRequestTopic::default().with_name(Some(topic_a()));
    let topics =
        (0..3000).map(|number| by_name.clone().with_topic_id(Uuid::from_u128(number))).collect();
    let answer: MetadataResponse = client
        .ask(ApiKey::Metadata, 12, &MetadataRequest::default().with_topics(Some(topics)))
        .await;
    assert_eq!(answer.topics.len(), 1);

    let mut configs = configs_of_a();
    configs.resources.push(
        configs.resources[0].clone().with_configuration_keys(Some(vec![text("segment.bytes")])),
    );
    let answer: DescribeConfigsResponse = client.ask(ApiKey::DescribeConfigs, 4, &configs).await;
    assert_eq!(answer.results.iter().map(|result| result.configs.len()).collect::<Vec<_>>(), [3]);

    let mut offsets = list_offsets(-1);
    offsets.topics.extend([list_offsets(-2).topics, list_offsets(-1).topics].concat());
    let answer: ListOffsetsResponse = client.ask(ApiKey::ListOffsets, 5, &offsets).await;
    assert_eq!(answer.topics.iter().map(|topic| topic.partitions.len()).collect::<Vec<_>>(), [2]);

    let mut records = fetch(12, 0).with_min_bytes(0);
    twice(&mut records.topics);
    let answer: FetchResponse = client.ask(ApiKey::Fetch, 12, &records).await;
    assert_eq!(answer.responses.iter().flat_map(|topic| &topic.partitions).count(), 1);
}

#[test]
fn the_committed_offsets_of_a_group_are_asked_for_once() {
    let group = |partitions: Option<Vec<i32>>| {
        let topic = |indexes| {
            OffsetFetchRequestTopics::default().with_name(topic_a()).with_partition_indexes(indexes)
        };
        OffsetFetchRequestGroup::default()
            .with_topics(partitions.map(|indexes| vec![topic(indexes)]))
    };
    let distinct = |groups| OffsetFetchRequest::default().with_groups(groups).distinct().groups;
    assert_eq!(
        distinct(vec![group(Some(vec![1, 1, 0])), group(Some(vec![2, 0]))]),
        [group(Some(vec![1, 0, 2]))]
    );
    assert_eq!(
        distinct(vec![group(Some(vec![1])), group(None), group(Some(vec![2]))]),
        [group(None)]
    );
}

#[tokio::test]
async fn announced_requests_take_little_memory_and_stop_nobody() {
    let node = TestNode::start().await;
    let requests = &node.context.memory().requests;
    let mut silent = Vec::new();
    for _ in 0..10 {
        let mut client = Client::of(&node).await;
        client.stream.write_u32(KAFKA_REQUEST_BYTES_MAX as u32).await.expect("open");
        client.stream.write_i16(ApiKey::Produce as i16).await.expect("open");
        silent.push(client);
    }
    until(|| requests.used() == 10 * 16 * KIB).await;
    let answer: ProduceResponse =
        Client::of(&node).await.ask(ApiKey::Produce, 9, &produce(9, large_batch())).await;
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    drop(silent);
    until(|| requests.used() == 0).await;
}

#[tokio::test]
async fn while_memory_is_short_small_batches_are_fetched_and_large_ones_wait() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let large = large_batch();
    let small = batch_of(1, 1);
    for batch in [&large, &small, &large] {
        let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &produce(9, batch.clone())).await;
    }
    let bytes =
        |answer: FetchResponse| answer.responses[0].partitions[0].records.as_ref().map(Bytes::len);
    let answers = &node.context.memory().answers;
    let held = dlog_node::testing::PlayedNode::fill(answers);
    let waiting = tokio::spawn(async move { client.ask(ApiKey::Fetch, 12, &fetch(12, 0)).await });
    until(|| answers.waiting() == 1).await;
    assert_eq!(
        bytes(Client::of(&node).await.ask(ApiKey::Fetch, 12, &fetch(12, 1)).await),
        Some(small.len())
    );
    drop(held);
    assert!(bytes(waiting.await.expect("answered")) >= Some(large.len()));
}
