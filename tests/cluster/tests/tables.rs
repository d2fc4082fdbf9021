//! Topics as key-value tables.

mod commands;
mod http;
mod index;
// The simulator's checker is included as a file, so that these tests don't wait for its
// compilation.
#[path = "../../sim/src/checkers/linearizable.rs"]
mod linearizable;
mod producers;
mod settings;
mod slow;
mod watches;

use crate::gaps::run;
use dlog_client::table::{If, Table};
use dlog_client::{Client, ClientOptions, Outcome};
use dlog_cluster_tests::{Cluster, Ran, Scrape, Turn, wait};
use std::time::Duration;
use tokio::runtime::Runtime;

#[track_caller]
fn fails(cluster: &Cluster, line: &str, code: i32, says: &str) -> Ran {
    cluster.dlog(line.split_whitespace()).run().expect_code(code).expect_says(&[says])
}

async fn connect(cluster: &Cluster, timeout: Duration) -> Client {
    let options =
        ClientOptions::new(cluster.servers().split(',').map(str::to_owned)).with_timeout(timeout);
    Client::connect(options).await.expect("connected")
}

async fn open(cluster: &Cluster, table: &str) -> Table {
    connect(cluster, wait::LONG).await.table(table).await.expect("a table")
}

#[test]
fn every_protocol_reads_and_writes_keys() {
    let turn = Turn::take("tables");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic("plain", 1, &[]);
    assert!(!cluster.data_dir(0).join("kv").exists(), "a node without tables has no index");
    commands::conditions(&cluster);
    commands::refusals(&cluster);
    commands::pages_conversion_and_restore(&cluster, &turn.dir().join("backup"));
    commands::if_end(&cluster);
    http::keys(&cluster);
    http::pages_and_events(&cluster);
    http::one_append_wins(&cluster);
    producers::with_its_partitioner(&cluster);
    producers::in_transactions(&cluster);
    cluster.finish();
}

/// Adds one to a counter. No failure of a single node may make the outcome unknown.
async fn increment(table: &Table, key: &'static str) {
    loop {
        let entry = table.get(key).await.expect("a read").expect("the counter");
        let count: u64 = str::from_utf8(&entry.value).expect("text").parse().expect("a number");
        match table.put_if(key, (count + 1).to_string(), If::Revision(entry.revision)).await {
            Ok(Ok(_)) => return,
            Ok(Err(_)) => {}
            Err(error) => assert_eq!(error.outcome(), Outcome::Rejected, "{error}"),
        }
    }
}

#[test]
fn counters_are_exact_though_leaders_die_and_indexes_are_lost() {
    const KEYS: [&str; 4] = ["a", "b", "c", "d"];
    let (turn, runtime) = (Turn::take("table-counters"), Runtime::new().expect("a runtime"));
    let mut cluster = Cluster::start(&turn, 3);
    run(&cluster, "kv create counters");
    KEYS.iter().for_each(|key| drop(run(&cluster, &format!("kv put counters {key} 0"))));
    let (table, (done, count)) =
        (runtime.block_on(open(&cluster, "counters")), std::sync::mpsc::channel());
    for client in 0..8 {
        let (table, done) = (table.clone(), done.clone());
        runtime.spawn(async move {
            for round in 0..100 {
                increment(&table, KEYS[(client + round) % 4]).await;
                done.send(()).expect("the test waits");
            }
        });
    }
    drop(done);
    let leader = cluster.index_of(&cluster.leader_of("counters", 0));
    let before = count.iter().take(200).count();
    cluster.nodes[leader].kill();
    assert_eq!(before + count.iter().count(), 800);
    cluster.restart(leader);
    let exact = "a\t200\nb\t200\nc\t200\nd\t200\n";
    assert_eq!(run(&cluster, "kv list counters --values").text(), exact);

    cluster.wait_in_sync("counters");
    cluster.nodes.iter_mut().for_each(|node| assert_eq!(node.terminate(), 0));
    std::fs::remove_dir_all(cluster.data_dir(0).join("kv")).expect("an index");
    std::fs::write(cluster.data_dir(1).join("kv/CURRENT"), "damaged").expect("an index");
    damage_a_block(&cluster.data_dir(2).join("kv"));
    cluster.nodes.iter_mut().for_each(|node| node.start());
    cluster.nodes.iter_mut().for_each(|node| node.wait_ready());
    for node in &cluster.nodes {
        assert_eq!(runtime.block_on(value_at(node, "counters", "d")), "200");
        assert_eq!(
            node.stderr().contains("is built again"),
            node.name() != "n1",
            "{}",
            node.stderr()
        );
        assert!(
            Scrape::of(node)
                .series()
                .any(|series| series.starts_with("dlog_partition_index_lag_records"))
        );
    }

    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    assert_eq!(run(&cluster, "kv get counters a --read committed").text(), "200");
    cluster.dlog("kv get counters a --timeout 1s".split(' ')).run().expect_code(1);
    (1..3).for_each(|node| cluster.restart(node));
    run(&cluster, "topic delete counters --yes");
    wait::until("the index is removed", wait::LONG, || {
        (!cluster.data_dir(0).join("kv").exists()).then_some(())
    });
    cluster.finish();
}

fn damage_a_block(index: &std::path::Path) {
    for file in dlog_cluster_tests::cluster::entries(index)
        .iter()
        .filter(|it| it.extension().is_some_and(|it| it == "sst"))
    {
        let mut bytes = std::fs::read(file).expect("a file");
        bytes[20] ^= 1;
        std::fs::write(file, bytes).expect("a file");
    }
}

/// A linearizable read of one node's own index.
async fn value_at(node: &dlog_cluster_tests::Node, table: &str, key: &'static str) -> bytes::Bytes {
    use dlog_protocol::v1::{GetKeyRequest, kv_client::KvClient};
    let mut client = KvClient::connect(format!("http://{}", node.options().client_address()))
        .await
        .expect("connected");
    let topic = Some((&dlog_protocol::TopicRef::Name(table.parse().expect("a name"))).into());
    let (request, began) =
        (GetKeyRequest { topic, key: key.into(), ..Default::default() }, std::time::Instant::now());
    loop {
        match client.get(request.clone()).await {
            Ok(answer) => return answer.into_inner().entry.expect("the key").value,
            Err(status) => assert!(began.elapsed() < wait::LONG, "{status}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
