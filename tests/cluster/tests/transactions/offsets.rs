//! A generated gRPC client commits records and a group's offsets in one transaction.

use super::{Writer, committed, describe};
use crate::wire;
use dlog_cluster_tests::{Cluster, Turn};
use dlog_core::{
    BatchBuilder, Codec, ErrorCode, ProducerId, ProducerSequence, Record, TimestampMs,
};
use dlog_protocol::{services, status, v1};

const ID: &str = "copier";

/// A request with the transaction's first batch for the topic `out`.
fn output(producer: v1::TransactionProducer, value: &'static str) -> v1::ProduceOnceRequest {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&Record::new(TimestampMs(1_357_035_300_000), value)).expect("a small record");
    let epoch = producer.epoch.try_into().expect("an epoch");
    builder.set_producer(Some(ProducerSequence {
        id: ProducerId(producer.id),
        epoch,
        base_sequence: 0,
    }));
    builder.set_transactional(true);
    v1::ProduceOnceRequest {
        transactional_id: ID.into(),
        ..wire::once("out", 0, builder.build().expect("a batch"))
    }
}

#[test]
fn offsets_count_with_their_transaction_and_no_reader_joins_before_its_end() {
    let turn = Turn::take("transactions-offsets");
    let cluster = Cluster::start(&turn, 1);
    for topic in ["in", "out"] {
        cluster.create_topic(topic, 1, &[]);
    }
    cluster.dlog(["produce", "in"]).stdin("a\nb\nc\n").ok();
    // The library retries until the coordinators exist.
    drop(Writer::new(&cluster, ID));
    wire::run(async {
        let channel = wire::channel(&cluster.servers()).await;
        let (mut log, mut groups) =
            (services::log_client(channel.clone()), services::groups_client(channel.clone()));
        let mut transactions = services::transactions_client(channel);
        let code = |refusal: tonic::Status| status::from_status(&refusal).code;
        let init = v1::InitTransactionsRequest {
            transactional_id: Some(ID.into()),
            timeout_ms: 600_000,
            producer: None,
        };
        let mut producer = transactions.init(init).await.expect("taken over").into_inner().producer;
        for (value, offset, commit) in [("A", 1, true), ("B", 2, false)] {
            let batch = output(producer.expect("a producer"), value);
            let without_id =
                v1::ProduceOnceRequest { transactional_id: String::new(), ..batch.clone() };
            log.produce_once(without_id).await.expect_err("a transactional batch needs the id");
            let plain =
                v1::ProduceOnceRequest { batch: Some(wire::batch(&["plain"])), ..batch.clone() };
            assert_eq!(
                log.produce_once(plain).await.map(drop).map_err(code),
                Err(ErrorCode::InvalidArgument)
            );
            log.produce_once(batch).await.expect("acknowledged");
            let add = v1::AddPositionsRequest {
                transactional_id: ID.into(),
                producer,
                group: "g".into(),
                positions: vec![v1::GroupPosition {
                    topic: "in".into(),
                    offset,
                    ..Default::default()
                }],
                ..Default::default()
            };
            transactions.add_positions(add.clone()).await.expect("staged");
            assert_eq!(describe(&cluster, ID)["groups"], serde_json::json!(["g"]));
            let join = v1::JoinGroupRequest {
                group: "g".into(),
                reader: "r".into(),
                topics: vec!["in".into()],
                ..Default::default()
            };
            let refusal = groups
                .join_group(tokio_stream::once(join))
                .await
                .expect_err("the offsets may change");
            assert_eq!(code(refusal), ErrorCode::NotYetAvailable);

            let end = v1::EndTransactionRequest { transactional_id: ID.into(), producer, commit };
            producer = transactions.end(end.clone()).await.expect("decided").into_inner().producer;
            assert_eq!(
                transactions.end(end).await.expect("a repeat").into_inner().producer,
                producer
            );
            let late =
                transactions.add_positions(add).await.expect_err("its transaction has ended");
            assert_eq!(code(late), ErrorCode::InvalidProducerEpoch);
        }
    });
    assert_eq!(committed(&cluster, "out"), "A");
    assert_eq!(cluster.dlog(["consume", "in", "--group", "g"]).ok().text(), "b\nc\n");
    cluster.finish();
}
