//! A group's committed offsets move past the records that its filter leaves out.

use super::{committed, connect};
use crate::wire;
use dlog_client::{ConsumerOptions, GroupConsumer};
use dlog_cluster_tests::{Cluster, Producing, Turn, short_or_full, wait};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

fn following(topic: &str) -> ConsumerOptions {
    ConsumerOptions { follow: true, ..ConsumerOptions::new(topic) }
}

/// Polls a consumer that has no further match until its group has committed this offset.
async fn commits(cluster: &Cluster, consumer: &mut GroupConsumer, offset: u64) {
    while committed(cluster, "by-hand") != offset {
        tokio::time::timeout(Duration::from_millis(50), consumer.next())
            .await
            .expect_err("no match");
        consumer.commit().await.expect("committed");
    }
}

pub fn by_hand(cluster: &Cluster) {
    cluster.create_topic("by-hand", 1, &[]);
    let write = |lines: &str| cluster.dlog(["produce", "by-hand"]).stdin(lines).ok();
    write("no\nno\n");
    wire::run(async {
        let client = connect(&cluster.servers(), &["value*=yes"]).await;
        let open = async |options| {
            client.group_consumer("by-hand", options).await.expect("joined").by_hand()
        };
        let mut consumer = open(following("by-hand")).await;
        commits(cluster, &mut consumer, 2).await;
        consumer.close().await.expect("left");

        write("yes\nno\nyes\nno\nno\n");
        let mut consumer = open(ConsumerOptions::new("by-hand")).await;
        assert_eq!(consumer.next().await.expect("a match").expect("read").offset.0, 2);
        consumer.mark_done();
        assert_eq!(consumer.next().await.expect("a match").expect("read").offset.0, 4);
        assert!(consumer.next().await.is_none());
        consumer.close().await.expect("left");
        assert!((3..=4).contains(&committed(cluster, "by-hand")), "the second match isn't done");

        let mut consumer = open(following("by-hand")).await;
        assert_eq!(consumer.next().await.expect("the same match").expect("read").offset.0, 4);
        commits(cluster, &mut consumer, 7).await;
        consumer.close().await.expect("left");
    });
}

/// Sends each match to `matches`, until `stop` is dropped.
fn follow(servers: &str, matches: &mpsc::UnboundedSender<String>, mut stop: oneshot::Receiver<()>) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client = connect(servers, &["value*=match"]).await;
        let mut consumer = client.group_consumer("g", following("t")).await.expect("joined");
        while let Some(found) =
            tokio::select! { found = consumer.next() => found, _ = &mut stop => None }
        {
            let value = found.expect("no error").record.value.expect("a value");
            matches.send(String::from_utf8_lossy(&value).into_owned()).expect("the test waits");
        }
        consumer.close().await.expect("left");
    });
}

#[test]
fn a_filter_that_matches_nothing_keeps_committing_while_a_node_dies() {
    const RATE: usize = 200;
    let turn = Turn::take("filters-group");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 2, &["--replicas", "3"]);
    let count = short_or_full(RATE, 60 * RATE);
    let lines = (0..count).map(|number| number.to_string()).collect();
    let producing = Producing::lines(&cluster, "t", lines, RATE, &["--timeout", "60s"]);
    producing.allow(count / 2);
    let (servers, (found, mut matches), (stop, stopped)) =
        (cluster.servers(), mpsc::unbounded_channel(), oneshot::channel());
    let reader = std::thread::spawn(move || follow(&servers, &found, stopped));
    let wait_committed = |cluster: &Cluster, offsets: usize| {
        wait::until_ok("the group commits", wait::LONG, || match committed(cluster, "g") {
            sum if sum == offsets as u64 => Ok(()),
            sum => Err(format!("{sum} of {offsets}")),
        });
    };
    wait_committed(&cluster, count / 2);

    let leader = cluster.index_of(&cluster.leader_of("t", 0));
    cluster.nodes[leader].kill();
    producing.finish(wait::LONG).assert_all_acked(count);
    wait_committed(&cluster, count);
    cluster
        .dlog(["produce", "t", "-p", "0", "--timeout", "60s"])
        .stdin("before\nthe match\nafter\n")
        .ok();
    wait_committed(&cluster, count + 3);
    drop(stop);
    reader.join().expect("no error");
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| matches.blocking_recv())), ["the match"]);
    cluster.finish();
}
