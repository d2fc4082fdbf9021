//! A reader has lost nothing if only markers and aborted records were deleted ahead of it.

use super::Writer;
use crate::gaps::run;
use crate::wire;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Turn, wait};
use dlog_protocol::{services, v1};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

/// Three records and their marker, then 5,000 aborted records and theirs.
const END: u64 = 5_005;

#[test]
fn no_protocol_takes_them_for_lost_records() {
    let turn = Turn::take("deleted-markers");
    let mut cluster = Cluster::start(&turn, 1);
    let mut writer = Writer::new(&cluster, "id");
    for topic in ["trimmed", "expired"] {
        cluster.create_topic(topic, 1, &[]);
        writer.commit(topic, 0, &["a", "b", "c"]);
        run(&cluster, &format!("consume {topic} --group {topic}-all --count 3"));
        run(&cluster, &format!("consume {topic} --group {topic}-late --count 2"));
        writer.abort(topic, 0, &["x"; 5_000]);
        wait_for(&cluster, topic, "last_stable");
    }
    for to in [4, 100, END] {
        run(&cluster, &format!("topic trim trimmed --to {to} --yes"));
    }
    run(&cluster, "topic alter expired --config retention.ms=1 --yes");
    wait_for(&cluster, "expired", "log_start");
    run(&cluster, "topic alter expired --config retention.ms=");
    cluster.nodes[0].kill();
    cluster.restart(0);

    for topic in ["trimmed", "expired"] {
        cluster.dlog(["produce", topic]).stdin("d\n").ok();
        let describe =
            |group| run(&cluster, &format!("group describe {topic}-{group} -o json")).json();
        assert_eq!(
            ["all", "late"].map(|group| describe(group)["positions"][0]["lost"].clone()),
            [0, 1],
            "{topic}"
        );
        assert_eq!(run(&cluster, &format!("consume {topic} --group {topic}-all")).text(), "d\n");
        let late = cluster.dlog(["consume", topic, "--group", &format!("{topic}-late")]).run();
        late.expect_code(1).expect_says(&["offset_out_of_range"]);

        let page = |from| {
            Http::to(&cluster.nodes[0]).ask(
                &format!("GET /v1/topics/{topic}/records?from={from}"),
                "",
                "",
            )
        };
        assert_eq!(page(3).json(200)["records"][0]["offset"], END);
        assert_eq!(page(2).status, 416);
        assert_eq!(
            [3, 2].map(|from| by_grpc(&cluster, topic, from)),
            [Ok(1), Err(tonic::Code::OutOfRange)]
        );
        assert_eq!(
            [3, 2].map(|from| by_kafka(&cluster, topic, from)),
            [Ok(END), Err(ResponseError::OffsetOutOfRange.code())]
        );
    }
    cluster.finish();
}

fn wait_for(cluster: &Cluster, topic: &str, mark: &str) {
    wait::until(&format!("{mark} of {topic} is {END}"), wait::LONG, || {
        (run(cluster, &format!("offsets {topic} -o json")).json()[0][mark] == END).then_some(())
    });
}

/// The number of batches that a generated client gets.
fn by_grpc(cluster: &Cluster, topic: &str, from: u64) -> Result<usize, tonic::Code> {
    let read = wire::run(async {
        let request = v1::ConsumeRequest { topic: wire::topic(topic), from, ..Default::default() };
        let mut log = services::log_client(wire::channel(&cluster.servers()).await);
        let (mut answers, mut batches) = (log.consume(request).await?.into_inner(), 0);
        while let Some(answer) = answers.message().await? {
            batches += answer.batches.len();
        }
        Ok(batches)
    });
    read.map_err(|status: tonic::Status| status.code())
}

/// The offset of the first batch of a Fetch.
fn by_kafka(cluster: &Cluster, topic: &str, from: i64) -> Result<u64, i16> {
    let partition =
        FetchPartition::default().with_fetch_offset(from).with_partition_max_bytes(1_000);
    let topic =
        FetchTopic::default().with_topic(text(topic).into()).with_partitions(vec![partition]);
    let request =
        FetchRequest::default().with_min_bytes(1).with_max_wait_ms(10_000).with_topics(vec![topic]);
    let answer =
        Kafka::to(&cluster.nodes[0]).ask(12, &request).responses.remove(0).partitions.remove(0);
    answer
        .records
        .unwrap_or_default()
        .first_chunk()
        .map(|base| u64::from_be_bytes(*base))
        .ok_or(answer.error_code)
}
