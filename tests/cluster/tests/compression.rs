//! `compression.type`: which batches a leader compresses.

use crate::stored_batches::{built, by_kafka, record};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Turn};
use dlog_core::{BatchHeader, Codec, ProducerId, ProducerSequence, batch};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

/// The codec of each stored batch, without markers.
fn codecs(cluster: &Cluster, topic: &str) -> Vec<Codec> {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(text(topic).into()).with_partitions(vec![partition]);
    let mut answer =
        Kafka::to(&cluster.nodes[0]).ask(11, &FetchRequest::default().with_topics(vec![topic]));
    let mut rest = answer.responses.remove(0).partitions.remove(0).records.expect("records");
    let headers = std::iter::from_fn(|| {
        BatchHeader::decode(&rest).ok().inspect(|it| _ = rest.split_to(it.total_bytes()))
    });
    headers.filter(|header| !header.is_control()).map(|header| header.codec()).collect()
}

#[test]
fn every_producer_is_compressed_and_no_copy() {
    let turn = Turn::take("compression");
    let [cluster, standby] =
        ["a", "b"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let (node, value) = (&cluster.nodes[0], "word ".repeat(20_000));
    cluster.create_topic("t", 1, &[]);
    let producer = ProducerSequence { id: ProducerId(7), epoch: 0, base_sequence: 0 };
    let first = batch::stamp_producer(&built(Codec::None, &[record(0, value.clone())]), producer);
    assert_eq!(by_kafka(node, "t", first.clone()).base_offset, 0);
    cluster.command("topic alter t --config compression.type=zstd").ok();
    let second = batch::stamp_producer(&first, ProducerSequence { base_sequence: 1, ..producer });
    assert_eq!(
        [&first, &second, &second].map(|batch| by_kafka(node, "t", batch.clone()).base_offset),
        [0, 1, 1]
    );
    Http::to(node)
        .ask("POST /v1/topics/t/records", "Content-Type: text/plain\r\n", &value)
        .json(200);
    for flags in ["--partition 0 --if-end 3", "--transaction", "--compression lz4"] {
        cluster.command(&format!("produce t {flags}")).stdin(value.clone()).ok();
    }
    let stored = [Codec::None, Codec::Zstd, Codec::Zstd, Codec::Zstd, Codec::Zstd, Codec::Lz4];
    assert_eq!(codecs(&cluster, "t"), stored);
    assert!(
        cluster.command("consume t --follow -n 6").ok().text() == format!("{value}\n").repeat(6)
    );

    let backup = turn.dir().join("backup");
    cluster.command("cluster backup").args([&backup]).ok();
    standby.command(&format!("mirror run --once --source {}", cluster.servers())).ok();
    standby.command("cluster restore --topic t --as restored").args([&backup]).ok();
    for topic in ["t", "restored"] {
        assert_eq!(standby.describe(topic)["config"]["compression.type"], "zstd");
        assert_eq!(codecs(&standby, topic)[0], Codec::None, "{topic}");
    }

    cluster.command("kv create table --partitions 1 --config compression.type=gzip").ok();
    cluster.command("kv put table k --if-absent").stdin(value.clone()).ok();
    assert!(cluster.command("kv get table k").ok().text().starts_with(&value));
    assert_eq!(codecs(&cluster, "table"), [Codec::Gzip]);
    [cluster, standby].into_iter().for_each(Cluster::finish);
}
