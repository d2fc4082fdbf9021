//! One client does not stop the others, or take the memory of a node.
//!
//! Times are printed and not judged: they mean something only with an optimised binary on a quiet
//! machine.

mod kafka;
mod loads;
mod probe;

use crate::wire;
use dlog_client::{Client, ClientOptions, ConsumerOptions};
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::scrape::Scrape;
use dlog_cluster_tests::usage::{self, Memory};
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Turn, short_or_full, wait};
use dlog_core::limits::MIB;
use loads::{BACKLOG, BACKLOG_PARTITIONS, LOADS, Load, TINY, WIDE};
use std::path::Path;
use std::thread;
use std::time::Duration;

/// The memory that the manual asks for.
const MEMORY_BYTES: usize = 512 * MIB;
const CONNECTIONS: usize = 50;
/// Batches in each partition of the backlog. Together they are more than a node caches.
const BACKLOG_BATCHES: usize = 12;
const BACKLOG_BATCH_BYTES: usize = 900_000;

/// A node that ends if it allocates more than [`MEMORY_BYTES`], with the topics of the loads.
fn capped_node(dir: &Path) -> Cluster {
    let cluster = Cluster::form(vec![NodeOptions {
        prefix: vec!["prlimit".into(), format!("--data={MEMORY_BYTES}")],
        flags: vec!["--shards".into(), "1".into()],
        ..NodeOptions::new(dir, "n1")
    }]);
    for (topic, partitions) in
        [(BACKLOG, BACKLOG_PARTITIONS as u32), (WIDE, 100), (TINY, 1), (probe::TOPIC, 1)]
    {
        cluster.create_topic(topic, partitions, &[]);
    }
    let mut writer = Kafka::to(&cluster.nodes[0]);
    for partition in
        (0..BACKLOG_PARTITIONS).cycle().take(BACKLOG_BATCHES * BACKLOG_PARTITIONS as usize)
    {
        kafka::append(&mut writer, BACKLOG, partition, BACKLOG_BATCH_BYTES);
    }
    cluster
}

/// The bytes of a process that count against its limit. The allocator returns few of them.
fn allocated(pid: u32) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the node lives");
    usage::data_bytes(&status).expect("a number")
}

/// Does `work` while another client writes and reads single records, all of which must succeed.
fn beside_small_requests(cluster: &mut Cluster, what: &str, work: impl FnOnce(&Node) + Send) {
    let node = &cluster.nodes[0];
    let times = thread::scope(|scope| {
        let working = scope.spawn(|| work(node));
        probe::until(node, || working.is_finished())
    });
    wait::until("all memory is released", wait::LONG, || {
        (Scrape::of(node).sum("dlog_client_memory_bytes", "") == 0.0).then_some(())
    });
    let pid = cluster.nodes[0].process().pid();
    let peak = Memory::of(pid).peak as usize;
    println!(
        "{what}: {times}; peak resident {} MiB, allocated {} MiB",
        peak / MIB,
        allocated(pid) / MIB
    );
    assert!(peak < MEMORY_BYTES, "{what}: {peak} bytes were resident");
}

/// Opens the connections, which take turns among `loads`, and keeps them for a while.
fn hold(node: &Node, loads: &[Load]) {
    let requests: Vec<_> = loads.iter().map(|load| (load, (load.bytes)())).collect();
    let time = Duration::from_secs(short_or_full(3, 15));
    thread::scope(|scope| {
        for (load, bytes) in requests.iter().cycle().take(CONNECTIONS) {
            scope.spawn(move || load.hold(node, bytes, time));
        }
    });
}

/// Posts 10,000 tiny records on each of so many connections at once.
fn post_tiny_records(node: &Node, count: usize, headers: &str, body: &str) {
    let post = || {
        let status =
            Http::to(node).ask(&format!("POST /v1/topics/{TINY}/records"), headers, body).status;
        // A slow machine doesn't get through all of them within their deadlines.
        assert!([200, 503, 504].contains(&status), "{status}");
        usize::from(status == 200)
    };
    let stored: usize = thread::scope(|scope| {
        let posts: Vec<_> = (0..count).map(|_| scope.spawn(post)).collect();
        posts.into_iter().map(|post| post.join().expect("it is answered")).sum()
    });
    println!("{stored} of {count} requests were stored");
    assert!(stored > 0);
}

#[test]
fn small_requests_succeed_beside_connections_that_misbehave() {
    let turn = Turn::alone("memory-connections");
    // A new node for each protocol: the limit counts address space, of which the allocator keeps
    // much even after it has returned the pages.
    for protocol in ["Kafka", "gRPC", "HTTP", "all"] {
        let dir = turn.dir().join(protocol);
        std::fs::create_dir(&dir).expect("our own folder");
        let mut cluster = capped_node(&dir);
        for load in LOADS.iter().filter(|load| load.name.starts_with(protocol)) {
            beside_small_requests(&mut cluster, load.name, |node| {
                hold(node, std::slice::from_ref(load))
            });
        }
        if protocol == "all" {
            beside_small_requests(&mut cluster, "alone", |_| thread::sleep(Duration::from_secs(1)));
            beside_small_requests(&mut cluster, "all kinds at once", |node| hold(node, LOADS));
        }
        cluster.finish();
    }
}

#[test]
fn small_requests_succeed_beside_millions_of_tiny_records_over_http() {
    let turn = Turn::alone("memory-records");
    let mut cluster = capped_node(turn.dir());
    let records = vec![r#"{"value":"a"}"#; 10_000];
    let (list, lines) = (format!("[{}]", records.join(",")), records.join("\n"));
    beside_small_requests(&mut cluster, "JSON lists", |node| {
        post_tiny_records(node, short_or_full(200, 400), JSON, &list)
    });
    let ndjson = "Content-Type: application/x-ndjson\r\n";
    // Lines are taken for as long as that needs, which is minutes without optimisation.
    beside_small_requests(&mut cluster, "NDJSON", |node| {
        post_tiny_records(node, short_or_full(30, 400), ndjson, &lines)
    });
    cluster.finish();
}

/// Consumers that pause lose their streams when others need the memory, and go on without a gap.
#[test]
fn paused_consumers_give_way_and_then_read_everything() {
    let turn = Turn::alone("memory-paused");
    let cluster = capped_node(turn.dir());
    let node = &cluster.nodes[0];
    let all = BACKLOG_BATCHES * BACKLOG_PARTITIONS as usize;
    wire::run(async {
        let mut consumers = Vec::new();
        while Scrape::of(node).sum("dlog_errors_total", "unavailable") == 0.0 {
            assert!(consumers.len() < 40, "no stream has given way");
            let client =
                Client::connect(ClientOptions::new([cluster.servers()])).await.expect("connected");
            let options = ConsumerOptions { timeout: wait::LONG, ..ConsumerOptions::new(BACKLOG) };
            let mut consumer = client.consumer(options).await.expect("a consumer");
            consumer.next().await.expect("a record").expect("whole");
            consumers.push(consumer);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        let mut first = consumers.swap_remove(0);
        drop(consumers);
        let mut read = 1;
        while let Some(record) = first.next().await {
            record.expect("the stream is opened again");
            read += 1;
        }
        assert_eq!(read, all);
    });
    cluster.finish();
}
