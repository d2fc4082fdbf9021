//! Batches whose header and records disagree: new ones, and those that are stored already.

use crate::wire;
use bytes::Bytes;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Node, Turn, wait};
use dlog_core::batch::{self, BATCH_HEADER_BYTES, BATCH_LENGTH_END, ProducerSequence};
use dlog_core::{
    BatchBuilder, BatchHeader, Codec, ErrorCode, Header, ProducerId, Record, TimestampMs,
};
use dlog_protocol::status::from_status;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ListOffsetsRequest, ProduceRequest};
use std::path::Path;

/// The time of the first record.
const BEGIN: i64 = 1_700_000_000_000;

pub fn record(later_ms: i64, value: impl Into<Bytes>) -> Record {
    Record::new(TimestampMs(BEGIN + later_ms), value)
}

pub fn built(codec: Codec, records: &[Record]) -> Bytes {
    let mut builder = BatchBuilder::for_stored(codec);
    records.iter().for_each(|record| builder.push(record).expect("no limits"));
    builder.build().expect("a small batch")
}

/// The batch with a checksum that matches.
fn resealed(bytes: &[u8]) -> Bytes {
    batch::stamp_max_timestamp(bytes, BatchHeader::decode(bytes).expect("a header").max_timestamp)
}

/// One value of one letter, in a zstd frame that declares no size, as librdkafka writes it.
fn huge(later_ms: i64, bytes: usize) -> Bytes {
    let declared = built(Codec::Zstd, &[record(later_ms, vec![b'a'; bytes])]);
    let (header, body) = declared.split_at(BATCH_HEADER_BYTES);
    let records = zstd::decode_all(body).expect("own bytes");
    let mut batch = [header, &zstd::encode_all(&records[..], 1).expect("compressed")].concat();
    let length = (batch.len() - BATCH_LENGTH_END) as u32;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    resealed(&batch)
}

fn many_headers(later_ms: i64) -> Bytes {
    let headers = vec![Header { key: "h".into(), value: Some("v".into()) }; 1025];
    built(Codec::None, &[Record { headers, ..record(later_ms, "headers") }])
}

/// Three records, of which the second has a negative length.
fn malformed() -> Bytes {
    let records = ["intact", "broken", "hidden"].map(|value| record(0, value));
    let mut bytes = built(Codec::None, &records).to_vec();
    bytes[built(Codec::None, &records[..1]).len()] = 1;
    resealed(&bytes)
}

/// Three records 10 ms apart, with this value as the header's greatest time stamp.
fn claiming(codec: Codec, later_ms: i64, greatest: i64) -> Bytes {
    let records = [0, 10, 20].map(|more| record(later_ms + more, vec![b'v'; 100]));
    batch::stamp_max_timestamp(&built(codec, &records), TimestampMs(greatest))
}

pub fn by_kafka(node: &Node, topic: &str, batch: Bytes) -> PartitionProduceResponse {
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(text(topic).into())
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(vec![topic]);
    Kafka::to(node).ask(9, &request).responses.remove(0).partition_responses.remove(0)
}

fn by_grpc(node: &Node, topic: &str, batch: Bytes) -> Result<(), ErrorCode> {
    let call = async {
        wire::log(&node.options().client_address())
            .await
            .produce_once(wire::once(topic, 0, batch))
            .await
    };
    wire::run(call).map(|_| ()).map_err(|status| from_status(&status).code)
}

/// The offset that ListOffsets finds for a time, and the record's time after [`BEGIN`].
fn found_at(node: &Node, topic: &str, time: i64) -> (i64, i64) {
    let partition = ListOffsetsPartition::default().with_timestamp(time);
    let topic =
        ListOffsetsTopic::default().with_name(text(topic).into()).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    wait::until("the node leads", wait::LONG, || {
        let found = Kafka::to(node).ask(7, &request).topics.remove(0).partitions.remove(0);
        (found.error_code == 0).then_some((found.offset, found.timestamp - BEGIN))
    })
}

fn offsets(cluster: &Cluster, args: &[&str]) -> String {
    cluster.dlog(["consume", "-f", "%o "]).args(args).ok().text().trim().to_owned()
}

#[test]
fn a_batch_that_a_reader_could_not_decode_is_refused_with_the_reason() {
    let turn = Turn::take("refused-records");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let node = &cluster.nodes[0];
    for (batch, kafka, reason, own) in [
        (
            huge(0, 9_000_000),
            ResponseError::MessageTooLarge,
            "8388608 bytes",
            ErrorCode::BatchTooLarge,
        ),
        (many_headers(0), ResponseError::InvalidRecord, "at most 1024", ErrorCode::BatchTooLarge),
        (malformed(), ResponseError::InvalidRecord, "record 1", ErrorCode::InvalidBatch),
    ] {
        let answer = by_kafka(node, "t", batch.clone());
        assert_eq!(answer.error_code, kafka.code(), "{reason}");
        assert!(
            answer.error_message.as_ref().is_some_and(|message| message.contains(reason)),
            "{answer:?}"
        );
        assert_eq!(by_grpc(node, "t", batch), Err(own));
    }

    // In a stream, neither a small batch nor a refusal overtakes a batch that is being checked.
    let batches =
        [huge(0, 4_000_000), malformed(), claiming(Codec::Lz4, 0, -1), wire::batch(&["plain"])];
    let answers = wire::run(async {
        let requests: Vec<_> =
            (0..).zip(batches).map(|(id, batch)| wire::request(id, "t", 0, batch)).collect();
        let mut log = wire::log(&node.options().client_address()).await;
        let mut stream =
            log.produce(tokio_stream::iter(requests)).await.expect("a stream").into_inner();
        let mut answers = Vec::new();
        while let Some(answer) = stream.message().await.expect("an answer") {
            answers.push((answer.request_id, answer.error.is_none().then_some(answer.base_offset)));
        }
        answers
    });
    assert_eq!(answers, [(0, Some(0)), (1, None), (2, Some(1)), (3, Some(4))]);
    assert_eq!(offsets(&cluster, &["t"]), "0 1 2 3 4");
    cluster.finish();
}

#[test]
fn records_are_found_by_their_time_whatever_their_producer_put_into_the_header() {
    let turn = Turn::take("repaired-times");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let node = &cluster.nodes[0];
    let claims = [-1, BEGIN + 30, i64::MAX, 0, -1];
    for (number, (codec, greatest)) in (0..).zip(Codec::ALL.into_iter().zip(claims)) {
        let producer =
            ProducerSequence { id: ProducerId(7), epoch: 0, base_sequence: 3 * number as i32 };
        let batch = batch::stamp_producer(&claiming(codec, 30 * number, greatest), producer);
        for attempt in ["first", "retry"] {
            let answer = by_kafka(node, "t", batch.clone());
            assert_eq!(
                (answer.error_code, answer.base_offset),
                (0, 3 * number),
                "{codec} {attempt}"
            );
        }
    }
    assert_times_are_found(&cluster, "t");
    cluster.dlog(["topic", "trim", "t", "--to", &format!("@{}", BEGIN + 125), "--yes"]).ok();
    assert_eq!(offsets(&cluster, &["t"]), "13 14");
    cluster.finish();
}

/// The topic has 15 records, 10 ms apart.
fn assert_times_are_found(cluster: &Cluster, topic: &str) {
    for offset in 0..15 {
        assert_eq!(
            found_at(&cluster.nodes[0], topic, BEGIN + 10 * offset - 5),
            (offset, 10 * offset)
        );
    }
    assert_eq!(found_at(&cluster.nodes[0], topic, -3), (14, 140), "the greatest time");
    assert_eq!(offsets(cluster, &[topic, "--from", &format!("@{}", BEGIN + 125)]), "13 14");
}

/// Writes the topics `large` and `malformed`, with batches that admission refuses.
fn store(cluster: &Cluster, value_bytes: &[usize], mut append: impl FnMut(&str, Bytes)) {
    cluster.create_topic("large", 1, &[]);
    append("large", many_headers(0));
    (1..).zip(value_bytes).for_each(|(number, bytes)| append("large", huge(10 * number, *bytes)));
    cluster.create_topic("malformed", 1, &[]);
    for batch in [wire::batch(&["before"]), malformed(), wire::batch(&["behind"])] {
        append("malformed", batch);
    }
}

fn assert_large_records_are_read(cluster: &Cluster, value_bytes: &[usize]) {
    let values = cluster.dlog(["consume", "large"]).ok().stdout;
    let lengths: Vec<usize> = values.split(|byte| *byte == b'\n').map(<[u8]>::len).collect();
    assert_eq!(lengths, [&["headers".len()], value_bytes, &[0]].concat());
    let mut http = Http::to(&cluster.nodes[0]);
    let page = http.ask("GET /v1/topics/large/records?partition=0&value_max=9", "", "").json(200);
    for (offset, bytes) in (1..).zip(value_bytes) {
        assert_eq!(page["records"][offset]["value_bytes"], *bytes);
        let later = 10 * offset as i64;
        assert_eq!(found_at(&cluster.nodes[0], "large", BEGIN + later - 5), (offset as i64, later));
    }
    assert_eq!(
        http.ask("GET /v1/topics/large/records/0/1/value", "", "").body.len(),
        value_bytes[0]
    );
}

fn assert_readers_end_at_the_malformed_record(cluster: &Cluster, group: &str) {
    let names = ["malformed/0: the record at offset 2", "--from 4", "--topic malformed:0 --to 4"];
    for flags in [&[][..], &["--follow"], &["--group", group]] {
        let ran = cluster
            .dlog(["consume", "malformed"])
            .args(flags)
            .run()
            .expect_code(1)
            .expect_says(&names);
        assert_eq!(ran.text(), "before\nintact\n");
        assert!(!ran.stderr.contains("dlog verify"), "{ran}");
    }
    assert_eq!(offsets(cluster, &["malformed", "-p", "0", "--from", "4"]), "4");
    cluster.dlog(["group", "seek", group, "--topic", "malformed:0", "--to", "4"]).ok();
    assert_eq!(offsets(cluster, &["malformed", "--group", group]), "4");

    let mut http = Http::to(&cluster.nodes[0]);
    let mut get = |query: &str| {
        http.ask(&format!("GET /v1/topics/malformed/records?partition=0&{query}"), "", "")
    };
    assert_eq!(get("from=0").json(200)["records"].as_array().map(Vec::len), Some(2));
    assert_eq!(get("newest=9").json(200)["records"].as_array().map(Vec::len), Some(1));
    let problem = get("from=2").json(500).to_string();
    assert!(
        problem.contains(names[0]) && problem.contains("from=4") && !problem.contains("verify"),
        "{problem}"
    );
    assert_eq!(get("from=4").json(200)["records"][0]["value"], "behind");
}

/// Restores a backup into a new cluster. A second run finds all of it there.
fn restored(dir: &Path, backup: &str) -> Cluster {
    let dir = dir.join("restored");
    std::fs::create_dir(&dir).expect("a folder");
    let cluster = Cluster::start_in(&dir, 1, &[]);
    for _ in 0..2 {
        cluster.dlog(["cluster", "restore", backup]).ok();
    }
    cluster
}

#[test]
fn stored_batches_that_admission_would_refuse_are_read_and_restored() {
    let turn = Turn::take("stored-batches");
    let (cluster, value_bytes) = (Cluster::start(&turn, 1), [9_000_000]);
    // Only a restore can still write such batches.
    let mut ids = (0..).map(|number| ProducerId(i64::MAX - number));
    store(&cluster, &value_bytes, |topic, batch| {
        let producer =
            ProducerSequence { id: ids.next().expect("endless"), epoch: 0, base_sequence: 0 };
        assert_eq!(
            by_grpc(&cluster.nodes[0], topic, batch::stamp_producer(&batch, producer)),
            Ok(())
        );
    });
    let backup = turn.dir().join("backup").display().to_string();
    cluster.dlog(["cluster", "backup", &backup]).ok();
    cluster.finish();
    let cluster = restored(turn.dir(), &backup);
    assert_large_records_are_read(&cluster, &value_bytes);
    assert_readers_end_at_the_malformed_record(&cluster, "g");
    cluster.finish();
}

mod slow {
    use super::*;

    /// It has the topics of [`store`], and `untimed`, in which batches claim wrong times. Version 0.9
    /// has noted in the index that it had seen none of those, and 0.2 has then appended some.
    #[test]
    fn what_version_0_2_acknowledged_is_read_found_and_restored() {
        let turn = Turn::take("stored-by-release");
        let cluster = crate::old_directories::start_single(&turn, "batches-0.2");
        let backup = turn.dir().join("batches-0.2/backup").display().to_string();
        let value_bytes = [9_000_000, 73_000_000];
        let assert_all = |cluster: &Cluster| {
            assert_times_are_found(cluster, "untimed");
            assert_large_records_are_read(cluster, &value_bytes);
            assert_readers_end_at_the_malformed_record(cluster, "g");
            cluster.dlog(["group", "seek", "late", "--topic", "untimed", "--to", "12"]).ok();
            let group = Http::to(&cluster.nodes[0]).ask("GET /v1/groups/late", "", "").json(200);
            assert!(
                group["positions"][0]["lag_seconds"].as_u64().is_some_and(|seconds| seconds > 0),
                "{group}"
            );
            cluster
                .dlog(["topic", "trim", "untimed", "--to", &format!("@{}", BEGIN + 125), "--yes"])
                .ok();
            assert_eq!(offsets(cluster, &["untimed"]), "13 14");
        };
        assert_all(&cluster);
        let data_dir = cluster.data_dir(0).display().to_string();
        cluster.finish();
        dlog_cluster_tests::Verb::new("", ["verify", "--data-dir", &data_dir]).ok();
        let cluster = restored(turn.dir(), &backup);
        assert_all(&cluster);
        cluster.finish();
    }
}
