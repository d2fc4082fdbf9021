//! Transactions in both of Kafka's protocols, on a real node.

use super::permissions::{encode, logged_in};
use super::{Client, fetch, list_offsets, produce, text, topic_a};
use crate::testing::TestNode;
use crate::testing::closed::{ADMIN, ClosedNode};
use bytes::Bytes;
use dlog_core::{BatchBuilder, Codec, Record, TimestampMs};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use tokio::io::AsyncReadExt;

/// The versions of Produce, TxnOffsetCommit and EndTxn in a protocol.
type Versions = (i16, i16, i16);
const OLD: Versions = (11, 4, 4);
const NEW: Versions = (12, 5, 5);

/// The producer with the transactional id `t`. It writes to topic `a`, and commits for group `g`.
#[derive(Clone, Copy, Default)]
struct Producer {
    id: ProducerId,
    epoch: i16,
    sequence: i32,
}

fn id() -> TransactionalId {
    text("t").into()
}

fn init() -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(id()))
        .with_transaction_timeout_ms(600_000)
}

fn find() -> FindCoordinatorRequest {
    FindCoordinatorRequest::default().with_key(text("t")).with_key_type(1)
}

impl Producer {
    fn add(self) -> AddPartitionsToTxnRequest {
        let topic =
            add_partitions_to_txn_request::AddPartitionsToTxnTopic::default().with_name(topic_a());
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![0])])
    }

    fn add_group(self) -> AddOffsetsToTxnRequest {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(id())
            .with_group_id(text("g").into());
        request.with_producer_id(self.id).with_producer_epoch(self.epoch)
    }

    fn produce(self) -> ProduceRequest {
        let mut builder = BatchBuilder::new(Codec::None);
        builder = builder.producer(dlog_core::ProducerId(self.id.0), self.epoch, self.sequence);
        builder.set_transactional(true);
        builder.push(&Record::new(TimestampMs(7), &b"value"[..])).expect("it fits");
        produce(OLD.0, builder.build().expect("a record")).with_transactional_id(Some(id()))
    }

    fn stage(self, offset: i64) -> TxnOffsetCommitRequest {
        let partition = txn_offset_commit_request::TxnOffsetCommitRequestPartition::default();
        let topic =
            txn_offset_commit_request::TxnOffsetCommitRequestTopic::default().with_name(topic_a());
        let topics = vec![topic.with_partitions(vec![partition.with_committed_offset(offset)])];
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(id())
            .with_group_id(text("g").into());
        request.with_producer_id(self.id).with_producer_epoch(self.epoch).with_topics(topics)
    }

    fn end(self, commits: bool) -> EndTxnRequest {
        let request = EndTxnRequest::default().with_transactional_id(id()).with_committed(commits);
        request.with_producer_id(self.id).with_producer_epoch(self.epoch)
    }

    async fn start(client: &mut Client) -> Producer {
        let found: FindCoordinatorResponse = client.ask(ApiKey::FindCoordinator, 3, &find()).await;
        let answer: InitProducerIdResponse = client.ask(ApiKey::InitProducerId, 5, &init()).await;
        assert_eq!((found.error_code, answer.error_code), (0, 0));
        Producer { id: answer.producer_id, epoch: answer.producer_epoch, sequence: 0 }
    }

    /// Opens a transaction with one record and one offset.
    async fn write(&mut self, client: &mut Client, versions: Versions, offset: i64) {
        if versions == OLD {
            let added: AddPartitionsToTxnResponse =
                client.ask(ApiKey::AddPartitionsToTxn, 3, &self.add()).await;
            assert_eq!(
                added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
                0
            );
            let added: AddOffsetsToTxnResponse =
                client.ask(ApiKey::AddOffsetsToTxn, 4, &self.add_group()).await;
            assert_eq!(added.error_code, 0);
        }
        let written: ProduceResponse =
            client.ask(ApiKey::Produce, versions.0, &self.produce()).await;
        assert_eq!(written.responses[0].partition_responses[0].error_code, 0, "{written:?}");
        self.sequence += 1;
        let staged: TxnOffsetCommitResponse =
            client.ask(ApiKey::TxnOffsetCommit, versions.1, &self.stage(offset)).await;
        assert_eq!(staged.topics[0].partitions[0].error_code, 0);
    }

    /// Ends the transaction, and waits for its markers.
    async fn finish(&mut self, client: &mut Client, versions: Versions, commits: bool) {
        let ended: EndTxnResponse =
            client.ask(ApiKey::EndTxn, versions.2, &self.end(commits)).await;
        assert_eq!(ended.error_code, 0);
        if versions == NEW {
            assert_eq!(ended.producer_epoch, self.epoch + 1);
            *self = Producer { id: ended.producer_id, epoch: ended.producer_epoch, sequence: 0 };
        }
        while !state(client).await.starts_with("Complete") {
            tokio::task::yield_now().await;
        }
    }
}

fn describe() -> DescribeTransactionsRequest {
    DescribeTransactionsRequest::default().with_transactional_ids(vec![id()])
}

fn producers() -> DescribeProducersRequest {
    let topic = describe_producers_request::TopicRequest::default().with_name(topic_a());
    DescribeProducersRequest::default().with_topics(vec![topic.with_partition_indexes(vec![0])])
}

fn list_open() -> ListTransactionsRequest {
    ListTransactionsRequest::default().with_state_filters(vec![text("Ongoing")])
}

/// A request about transactions whose lists all have an element.
pub(super) fn sample(key: ApiKey, version: i16) -> Option<Bytes> {
    let producer = Producer::default();
    Some(match key {
        ApiKey::AddPartitionsToTxn => encode(&producer.add(), version),
        ApiKey::AddOffsetsToTxn => encode(&producer.add_group(), version),
        ApiKey::TxnOffsetCommit => encode(&producer.stage(1), version),
        ApiKey::EndTxn => encode(&producer.end(true), version),
        ApiKey::DescribeProducers => encode(&producers(), version),
        ApiKey::DescribeTransactions => encode(&describe(), version),
        ApiKey::ListTransactions => {
            encode(&list_open().with_producer_id_filters(vec![producer.id]), version)
        }
        _ => return None,
    })
}

/// The requests that need a permission on the id only if they name one, with their versions.
pub(super) fn with_id() -> [(ApiKey, i16, Bytes); 3] {
    [
        (ApiKey::FindCoordinator, 3, encode(&find(), 3)),
        (ApiKey::InitProducerId, 5, encode(&init(), 5)),
        (ApiKey::Produce, NEW.0, encode(&Producer::default().produce(), NEW.0)),
    ]
}

async fn state(client: &mut Client) -> String {
    let answer: DescribeTransactionsResponse =
        client.ask(ApiKey::DescribeTransactions, 0, &describe()).await;
    assert_eq!(answer.transaction_states[0].error_code, 0);
    answer.transaction_states[0].transaction_state.to_string()
}

/// The error code and the committed offset of a reader that wants no pending one.
async fn stable_offset(client: &mut Client) -> (i16, i64) {
    let topic = offset_fetch_request::OffsetFetchRequestTopic::default().with_name(topic_a());
    let request =
        OffsetFetchRequest::default().with_group_id(text("g").into()).with_require_stable(true);
    let request = request.with_topics(Some(vec![topic.with_partition_indexes(vec![0])]));
    let answer: OffsetFetchResponse = client.ask(ApiKey::OffsetFetch, 7, &request).await;
    (answer.topics[0].partitions[0].error_code, answer.topics[0].partitions[0].committed_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_get_what_their_isolation_level_allows() {
    for versions in [OLD, NEW] {
        let node = ClosedNode::start().await;
        let client = &mut logged_in(&node, &[ADMIN]).await;
        let mut producer = Producer::start(client).await;
        for (commits, offset) in [(true, 10), (false, 20)] {
            producer.write(client, versions, offset).await;
            producer.finish(client, versions, commits).await;
            assert_eq!(stable_offset(client).await, (0, 10));
        }
        producer.write(client, versions, 30).await;
        assert_eq!(stable_offset(client).await, (ResponseError::UnstableOffsetCommit.code(), -1));
        let mut sizes = Vec::new();
        for (level, end, aborts) in [(1, 4, Some(vec![(producer.id, 2)])), (0, 5, None)] {
            let latest = list_offsets(-1).with_isolation_level(level);
            let answer: ListOffsetsResponse = client.ask(ApiKey::ListOffsets, 7, &latest).await;
            assert_eq!(answer.topics[0].partitions[0].offset, end);
            for version in [4, 12] {
                let request = fetch(version, 0).with_isolation_level(level).with_max_wait_ms(0);
                let mut answer: FetchResponse = client.ask(ApiKey::Fetch, version, &request).await;
                let read = answer.responses.remove(0).partitions.remove(0);
                assert_eq!((read.last_stable_offset, read.high_watermark), (4, 5));
                let listed = read.aborted_transactions.map(|all| {
                    Vec::from_iter(all.iter().map(|abort| (abort.producer_id, abort.first_offset)))
                });
                assert_eq!(listed, aborts);
                sizes.push(read.records.expect("batches").len());
            }
        }
        let open = producer.produce().topic_data[0].partition_data[0]
            .records
            .as_ref()
            .expect("a batch")
            .len();
        assert_eq!(sizes, [0, 0, open, open].map(|more| sizes[0] + more));

        let answer: DescribeProducersResponse =
            client.ask(ApiKey::DescribeProducers, 0, &producers()).await;
        let active = &answer.topics[0].partitions[0].active_producers[0];
        assert_eq!(
            (active.producer_id, active.current_txn_start_offset, active.last_timestamp),
            (producer.id, 4, 7)
        );
        for (rights, count) in [(&[ADMIN][..], 1), (&[], 0)] {
            let mut lister = logged_in(&node, rights).await;
            let answer: ListTransactionsResponse =
                lister.ask(ApiKey::ListTransactions, 1, &list_open()).await;
            assert_eq!((answer.error_code, answer.transaction_states.len()), (0, count));
        }
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_commit_does_not_end_the_next_transaction() {
    let node = ClosedNode::start().await;
    let mut first = logged_in(&node, &[ADMIN]).await;
    let mut producer = Producer::start(&mut first).await;
    producer.write(&mut first, OLD, 1).await;
    // The client gives up on its first connection, where the commit is still on its way.
    let mut second = logged_in(&node, &[ADMIN]).await;
    producer.finish(&mut second, OLD, true).await;
    producer.write(&mut second, OLD, 2).await;
    let late: EndTxnResponse = first.ask(ApiKey::EndTxn, OLD.2, &producer.end(true)).await;
    assert_eq!(late.error_code, ResponseError::NotCoordinator.code());
    assert!(first.stream.read_u8().await.is_err(), "the connection is closed");
    assert_eq!(state(&mut second).await, "Ongoing");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_goes_on_in_a_topic_that_is_created_again() {
    let node = ClosedNode::start().await;
    let mut client = logged_in(&node, &[ADMIN]).await;
    let mut producer = Producer::start(&mut client).await;
    producer.write(&mut client, OLD, 1).await;
    let deleted: DeleteTopicsResponse =
        client.ask(ApiKey::DeleteTopics, 5, &super::delete_a(5).with_timeout_ms(60_000)).await;
    let topic = create_topics_request::CreatableTopic::default().with_name(topic_a());
    let topics = vec![topic.with_num_partitions(1).with_replication_factor(1)];
    let create = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(60_000);
    let created: CreateTopicsResponse = client.ask(ApiKey::CreateTopics, 5, &create).await;
    assert_eq!((deleted.responses[0].error_code, created.topics[0].error_code), (0, 0));
    let written: ProduceResponse = client.ask(ApiKey::Produce, OLD.0, &producer.produce()).await;
    assert_eq!(written.responses[0].partition_responses[0].error_code, 0, "{written:?}");
    producer.finish(&mut client, OLD, true).await;
    assert_eq!(state(&mut client).await, "CompleteCommit");
    node.stop().await;
}

#[tokio::test]
async fn transactions_wait_for_the_end_of_an_upgrade() {
    async fn is_announced(client: &mut Client) -> bool {
        let answer: ApiVersionsResponse =
            client.ask(ApiKey::ApiVersions, 3, &ApiVersionsRequest::default()).await;
        answer
            .finalized_features
            .iter()
            .any(|one| (one.name.as_str(), one.max_version_level) == ("transaction.version", 2))
    }
    let node = TestNode::start().await;
    let client = &mut Client::of(&node).await;
    assert!(is_announced(client).await);
}
