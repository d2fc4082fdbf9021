//! A read to the end gets every key, even if a compaction replaces all unread records with records
//! after the end that the partition had at the start.

use crate::gaps::{create, run, write};
use crate::wire;
use dlog_client::{Client, ClientOptions, ConsumerOptions};
use dlog_cluster_tests::{Cluster, Turn};
use dlog_core::batch::decode_records;
use dlog_protocol::v1::ConsumeRequest;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

/// With values of 500 kB these are more than any reader's buffers hold.
const KEYS: usize = 60;

/// Begins an export whose body is neither chunked nor read yet.
fn begin_export(cluster: &Cluster) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(cluster.servers()).expect("it listens");
    write!(
        stream,
        "GET /v1/topics/moving/records HTTP/1.0\r\nAccept: application/x-ndjson\r\n\r\n"
    )
    .expect("sent");
    let mut body = BufReader::new(stream);
    let head: Vec<String> =
        (&mut body).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    assert!(head[0].contains(" 200 "), "{head:?}");
    body
}

#[test]
fn the_end_of_a_read_moves_with_a_compaction() {
    let turn = Turn::take("overtaken-reads");
    let cluster = Cluster::start(&turn, 1);
    create(&cluster, "moving");
    let value = "x".repeat(500_000);
    let lines = String::from_iter((0..KEYS).map(|key| format!("{key}:{value}\n")));
    cluster
        .dlog(["produce", "moving", "--key-separator", ":", "--compression", "none"])
        .stdin(lines)
        .ok();
    wire::run(async {
        let client =
            Client::connect(ClientOptions::new([cluster.servers()])).await.expect("connected");
        let mut consumer = client.consumer(ConsumerOptions::new("moving")).await.expect("it opens");
        let request = ConsumeRequest { topic: wire::topic("moving"), ..ConsumeRequest::default() };
        let mut log = wire::log(&cluster.servers()).await;
        let mut answers = log.consume(request).await.expect("it opens").into_inner();
        let mut answer = answers.message().await.expect("an answer");
        let export = begin_export(&cluster);

        write(&cluster, "moving", (0..KEYS).map(|key| (key.to_string(), Some(0))));
        run(&cluster, "topic compact moving --wait");

        let key = |line: std::io::Result<String>| {
            serde_json::from_str::<Value>(&line.expect("a line")).expect("a record")["key"]
                .to_string()
        };
        assert_eq!(BTreeSet::from_iter(export.lines().map(key)).len(), KEYS, "an export");
        let mut keys = BTreeSet::new();
        while let Some(found) = consumer.next().await {
            keys.insert(found.expect("a record").record.key);
        }
        assert_eq!(keys.len(), KEYS, "the Rust consumer");
        // A client of another language gets no fillers: it can decode every batch.
        keys.clear();
        while let Some(batches) = answer.map(|answer| answer.batches) {
            let records = batches.iter().flat_map(|batch| decode_records(batch).expect("a batch"));
            keys.extend(records.map(|found| found.expect("a record").record.key));
            answer = answers.message().await.expect("an answer");
        }
        assert_eq!(keys.len(), KEYS, "a stream without an end");
    });
    cluster.finish();
}
