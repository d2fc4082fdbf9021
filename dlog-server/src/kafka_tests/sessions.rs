//! What the comparison with Kafka can't show of fetch sessions: their waits and their bound.

use super::*;

const VERSION: i16 = 12;

fn bytes_of(answer: &FetchResponse) -> usize {
    answer
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
        .flat_map(|part| &part.records)
        .map(Bytes::len)
        .sum()
}

#[tokio::test]
async fn a_partition_that_the_request_leaves_out_ends_its_wait_with_enough_bytes() {
    let node = TestNode::start().await;
    let mut reader = Client::of(&node).await;
    let mut writer = Client::of(&node).await;
    let first: FetchResponse = reader
        .ask(ApiKey::Fetch, VERSION, &fetch(VERSION, 0).with_session_epoch(0).with_max_wait_ms(0))
        .await;
    let batch = batch_of(1, 1);
    let next = fetch(VERSION, 0)
        .with_topics(Vec::new())
        .with_session_id(first.session_id)
        .with_session_epoch(1);
    let next = next.with_min_bytes(3 * batch.len() as i32).with_max_wait_ms(300_000);
    let write = async {
        for _ in 0..3 {
            let _: ProduceResponse =
                writer.ask(ApiKey::Produce, 9, &produce(9, batch.clone())).await;
        }
    };
    let (answer, ()): (FetchResponse, ()) =
        tokio::join!(reader.ask(ApiKey::Fetch, VERSION, &next), write);
    assert_eq!((answer.error_code, bytes_of(&answer)), (0, 3 * batch.len()));
}

#[tokio::test]
async fn a_client_for_whose_session_there_is_no_room_reads_without_one() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &produce(9, batch_of(1, 1))).await;
    let room = &node.context.memory().session_partitions;
    let _others =
        room.try_acquire_many(room.available_permits() as u32 - 1).expect("they are free");
    let mut asked = fetch(VERSION, 0).with_session_epoch(0);
    let first: FetchResponse = client.ask(ApiKey::Fetch, VERSION, &asked).await;
    assert!(first.session_id != 0 && room.available_permits() == 0);

    asked.topics[0].partitions.push(FetchPartition::default().with_partition(1));
    let grown = asked.clone().with_session_id(first.session_id).with_session_epoch(1);
    let refused: FetchResponse = client.ask(ApiKey::Fetch, VERSION, &grown).await;
    assert_eq!(
        (refused.error_code, room.available_permits()),
        (ResponseError::FetchSessionIdNotFound.code(), 1)
    );
    let without: FetchResponse = client.ask(ApiKey::Fetch, VERSION, &asked).await;
    assert_eq!((without.session_id, bytes_of(&without)), (0, bytes_of(&first)));
}
