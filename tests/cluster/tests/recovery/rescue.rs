//! Damage that a start meets, and the records that only a backup still gets.

use super::{flip, in_segment, kill_all, offsets, put, recover, restored, start, values};
use crate::gaps::run;
use crate::transactions::Writer;
use dlog_cluster_tests::{Cluster, Ran, Scrape, Turn, Verb, wait};
use std::path::Path;

/// Batches of this size go to their segment and not to the journal, so a start after a kill needs
/// them.
fn with_large_batches(turn: &Turn, nodes: usize) -> Cluster {
    let mut cluster = Cluster::start(turn, nodes);
    cluster.create_topic("t", 1, &[]);
    (0..nodes).for_each(|node| drop(run(&cluster, &format!("topic create named-{node}"))));
    // A log is written so only after its first checkpoint.
    for node in 0..nodes {
        in_segment(cluster.data_dir(node), &format!("named-{node}"));
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.restart(node);
    }
    cluster.wait_healthy();
    for offset in 0..7 {
        let produce = cluster.dlog(["produce", "t", "--compression", "none", "--acks", "all"]);
        produce.stdin(format!("batch-{offset:02}{}", "x".repeat(900_000))).ok();
    }
    kill_all(&mut cluster);
    cluster
}

fn back_up(cluster: &Cluster, dir: &Path, flags: &str) -> Ran {
    cluster.dlog(format!("cluster backup -o json {flags}").split(' ')).args([dir]).run()
}

#[test]
fn replicas_that_cannot_start_are_saved_and_mend_each_other() {
    let turn = Turn::double("rescue-stopped");
    let mut cluster = with_large_batches(&turn, 3);
    for node in 0..3 {
        flip(in_segment(cluster.data_dir(node), &format!("batch-0{}", node + 3)));
        flip(in_segment(cluster.data_dir(node), &format!("named-{node}")));
    }
    let [offline, alone] = ["offline", "alone"].map(|name| turn.dir().join(name));
    let dirs = format!(
        "--data-dir {} --data-dir {}",
        cluster.data_dir(0).display(),
        cluster.data_dir(1).display()
    );
    back_up(&cluster, &offline, &dirs).expect_code(0);
    assert_eq!(offsets(&restored(&offline), "t"), Vec::from_iter(0..7));

    cluster.nodes[0].start();
    let saved =
        back_up(&cluster, &alone, "--node n1").expect_code(1).expect_says(&["offsets 3 to 3"]);
    assert!(saved.json()["new_records"].as_u64() >= Some(3), "{saved}");
    back_up(&cluster, &alone, "--node n1 --with-unconfirmed").expect_code(0);
    assert_eq!(offsets(&restored(&alone), "t"), Vec::from_iter((0..3).chain(4..7)));
    cluster.dlog(["consume", "t", "--node", "n1", "--timeout", "2s"]).run().expect_code(1);
    let metrics = Scrape::of(&cluster.nodes[0]);
    let has = |name| {
        metrics.series().any(|series| series.starts_with(name) && series.contains("topic=\"t\""))
    };
    assert!(has("dlog_partition_log_end") && !has("dlog_partition_lag_records"));

    start(&mut cluster, &[1, 2]);
    cluster.wait_healthy();
    assert_eq!(run(&cluster, "consume t --group g --format %o").text(), "0123456");
    cluster.finish();
}

#[test]
fn a_single_node_passes_damage_and_never_starts_without_its_shard() {
    let turn = Turn::take("rescue-single");
    let mut cluster = with_large_batches(&turn, 1);
    ["batch-03", "named-0"]
        .into_iter()
        .for_each(|text| flip(in_segment(cluster.data_dir(0), text)));
    cluster.restart(0);
    put(&cluster, "t", "new");
    assert_eq!(run(&cluster, "consume t --from 4 --format %o,").text(), "4,5,6,7,");
    cluster.dlog(["consume", "t", "--format", "%o", "--timeout", "2s"]).run().expect_code(1);

    kill_all(&mut cluster);
    let shards = dlog_cluster_tests::cluster::entries(cluster.data_dir(0))
        .into_iter()
        .filter(|it| it.join("logs").is_dir());
    shards.for_each(|shard| std::fs::remove_dir_all(shard).expect("our own"));
    Verb::new("", ["verify", "--data-dir"]).args([cluster.data_dir(0)]).run().expect_code(1);
    let serve = Verb::new(
        "",
        cluster.nodes[0]
            .options()
            .args()
            .into_iter()
            .filter(|arg| arg != "--data-dir" && Path::new(arg) != cluster.data_dir(0)),
    );
    serve
        .env("DLOG_DATA_DIR", cluster.data_dir(0))
        .run()
        .expect_code(12)
        .expect_says(&["`dlog recover --data-dir"]);
    recover(&cluster, &[0], "").expect_code(0).expect_says(&["begin empty"]);
    cluster.restart(0);
    put(&cluster, "t", "newer");
    assert!(matches!(offsets(&cluster, "t")[..], [offset] if offset > 1 << 40));
}

#[test]
fn unconfirmed_records_are_saved_on_request_and_aborted_ones_never() {
    let turn = Turn::take("rescue-unconfirmed");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    let mut writer = Writer::new(&cluster, "id");
    writer.abort("t", 0, &["aborted"]);
    writer.commit("t", 0, &["committed"]);
    std::mem::forget(writer.open("t", 0, &["open"]));
    run(&cluster, "kv create table");
    for line in [
        "kv put table a old",
        "kv put table a new",
        "topic compact table --wait",
        "kv put table b last-value",
    ] {
        run(&cluster, line);
    }
    (0..3).for_each(|node| drop(in_segment(cluster.data_dir(node), "last-value")));
    // A commit reaches the disk only with a later write, so the node mostly starts without it.
    let leader = cluster.index_of(&cluster.leader_of("t", 0));
    cluster.dlog(["produce", "t", "--acks", "all"]).stdin("last").ok();
    kill_all(&mut cluster);
    let sources = [
        format!("--data-dir {}", cluster.data_dir(leader).display()),
        format!("--node n{} --with-unconfirmed", leader + 1),
    ];
    for (number, source) in sources.iter().enumerate() {
        if number > 0 {
            cluster.nodes[leader].start();
        }
        let dir = turn.dir().join(number.to_string());
        // A stopped node is the last resort, so there every doubt is a failure.
        let saved = back_up(&cluster, &dir, source).expect_code((number == 0).into());
        assert_eq!(saved.json()["may_be_missing"][0]["why"], "open_transaction");
        let second = restored(&dir);
        assert_eq!(values(&second, "t"), ["committed", "last"]);
        assert_eq!(values(&second, "table"), ["new", "last-value"]);
    }
}

#[test]
fn the_only_copy_is_damaged_in_a_topic_on_three_nodes() {
    let turn = Turn::take("rescue-spread");
    let (mut cluster, copy) = (Cluster::start(&turn, 3), turn.dir().join("copy"));
    cluster.create_topic("t", 3, &["--replicas", "1"]);
    let mut all = Vec::from_iter((0..9).map(|number| format!("value-{number}")));
    for (number, value) in all.iter().enumerate() {
        let partition = (number / 3).to_string();
        cluster
            .dlog(["produce", "t", "--compression", "none", "--partition", &partition])
            .stdin(value.as_str())
            .ok();
    }
    let holder = cluster.index_of(&cluster.leader_of("t", 0));
    assert_eq!(cluster.nodes[holder].terminate(), 0);
    flip(in_segment(cluster.data_dir(holder), &all.remove(1)));
    cluster.restart(holder);
    wait::until("health gives the advice", wait::LONG, || {
        cluster
            .dlog(["cluster", "health", "--verbose"])
            .run()
            .text()
            .contains("also for each other node")
            .then_some(())
    });
    for node in 0..3 {
        let saved =
            back_up(&cluster, &copy, &format!("--node n{} --topic t --with-unconfirmed", node + 1));
        saved.expect_code((node == holder).into());
    }
    let checked = cluster.dlog(["cluster", "restore", "--check", "-o", "json"]).args([&copy]).run();
    assert_eq!(checked.json()["may_be_missing"].as_array().map(Vec::len), Some(1), "{checked}");
    run(&cluster, "topic delete t --yes");
    cluster.dlog(["cluster", "restore", "--keep-offsets"]).args([&copy]).ok();
    let mut found = values(&cluster, "t");
    found.sort();
    assert_eq!(found, all);
    cluster.wait_healthy();
}
