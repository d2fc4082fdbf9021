//! `dlog mirror` from one dlog to another. `tests/interop/kafka/long_mirror.py` has Kafka as the
//! source.

mod groups;
mod logins;
mod losses;
mod producers;
mod restore;
mod standby;
mod states;

use crate::gaps::{self, numbers, run};
use crate::transactions::Writer;
use crate::wire;
use dlog_client::{Client, ClientOptions, CopyTarget};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Producing, Ran, Turn, verb, wait};
use dlog_core::Offset;
use dlog_core::copy::Backlog;
use serde_json::{Value, json};
use std::path::Path;

/// Where the topic `far` begins.
const FAR: u64 = 100_000_000_000;
/// The topics that [`fill`] makes.
const TOPICS: [&str; 5] = ["compacted", "emptied", "far", "ledger", "trimmed"];

fn single(turn: &Turn, name: &str) -> Cluster {
    Cluster::start_in(&turn.dir().join(name), 1, &[])
}

#[track_caller]
fn produce(cluster: &Cluster, topic: &str, values: std::ops::Range<u64>) {
    gaps::write(cluster, topic, values.map(|value| ((value % 3).to_string(), Some(value))));
}

fn client(cluster: &Cluster) -> Client {
    Client::lazy(ClientOptions::new(cluster.servers().split(',')).with_timeout(wait::LONG), None)
        .expect("servers")
}

/// Makes a log that ends at `gap.start` end at `gap.end`.
fn skip(cluster: &Cluster, topic: &str, gap: std::ops::Range<u64>) {
    wire::run(async {
        let admin = client(cluster).admin();
        let topic_id = admin.topic_id(topic).await.expect("a topic");
        let target =
            CopyTarget { topic: topic.into(), topic_id, partition: 0, source: String::new() };
        let mut backlog =
            Backlog { end: Offset(gap.start), batches: [].into(), reach: Offset(gap.end) };
        admin.copy(&target, &mut backlog).await.expect("the gap is appended");
    });
}

/// Makes topics with every kind of gap, and the group `g`.
fn fill(source: &Cluster) {
    gaps::prepare(source, "compacted", &[2, 3, 5, 700, 999], 1000);
    run(
        source,
        "topic create emptied ledger trimmed --config retention.ms=3d --config \
         timestamp.type=append",
    );
    gaps::create(source, "far");
    skip(source, "far", 0..FAR);
    for (topic, start) in [("emptied", 100), ("trimmed", 40), ("far", FAR)] {
        produce(source, topic, 0..100);
        run(source, &format!("topic trim {topic} -p 0 --to {start} --yes"));
    }
    let mut writer = Writer::new(source, "writer");
    writer.commit("ledger", 0, &["0", "1"]);
    writer.abort("ledger", 0, &["aborted"]);
    writer.commit("ledger", 0, &["5"]);
    writer.abort("ledger", 0, &["aborted"]);
    wait::until("the last marker", wait::LONG, || {
        (offsets(source, "ledger")[0]["last_stable"] == 9).then_some(())
    });
    run(source, "consume trimmed --group g -n 10");
}

fn offsets(cluster: &Cluster, topic: &str) -> Value {
    run(cluster, &format!("offsets {topic} -o json")).json()
}

fn records(cluster: &Cluster, topic: &str) -> Vec<Value> {
    let mut records = run(cluster, &format!("consume {topic} -f json")).json_lines();
    records.sort_by_key(|record| record["partition"].as_u64());
    records
}

#[track_caller]
fn assert_same(source: &Cluster, target: &Cluster, topics: &[&str]) {
    for topic in topics {
        assert_eq!(offsets(target, topic), offsets(source, topic), "{topic}");
        assert!(records(target, topic) == records(source, topic), "{topic} differs");
    }
}

fn mirror(source: &Cluster, target: &Cluster, line: &str) -> Ran {
    target
        .dlog(
            format!("mirror {line} -o json --timeout 30s --source {}", source.servers()).split(' '),
        )
        .run()
}

fn start_mirror(source: &Cluster, target: &Cluster, log: &Path) -> Process {
    Process::start(
        verb::command(&target.servers()).args(["mirror", "run", "--source", &source.servers()]),
        log,
    )
}

/// The states of the topics in a report.
fn states(ran: &Ran) -> Vec<String> {
    let state = |topic: &Value| topic["state"].as_str().expect("a state").to_owned();
    ran.json()["topics"].as_array().expect("a list").iter().map(state).collect()
}

/// The codes of a report's findings.
fn codes(ran: &Ran) -> Vec<String> {
    let code = |finding: &Value| finding["code"].as_str().expect("a code").to_owned();
    ran.json()["findings"].as_array().expect("a list").iter().map(code).collect()
}

#[test]
fn every_reader_finds_the_sources_offsets_and_a_group_goes_on() {
    let turn = Turn::take("mirror");
    let [source, mut target] = ["source", "target"].map(|name| single(&turn, name));
    fill(&source);
    assert_eq!(states(&mirror(&source, &target, "run --dry-run").expect_code(0)), ["absent"; 5]);
    mirror(&source, &target, "promote").expect_code(11).expect_says(&["absent"]);
    assert_eq!(run(&target, "topic list -o json").json(), json!([]));

    let report =
        mirror(&source, &target, "run --once --config max.batch.bytes=2MiB").expect_code(0).json();
    let partition = json!({
        "partition": 0, "log_start": 40, "end": 100, "source_log_start": 40, "source_end": 100,
        "source_high_watermark": 100, "lag": 0,
    });
    let current_ms = report["topics"][4]["current_ms"].as_u64().expect("a time");
    assert_eq!(report["verdict"], "complete");
    assert_eq!(
        report["topics"][4],
        json!({"name": "trimmed", "state": "mirroring", "detail": null, "current_ms": current_ms, "partitions": [partition]})
    );
    assert_eq!(report["groups"], json!([{"group": "g", "state": "equal"}]));
    let config = target.describe("ledger")["config"].take();
    assert_eq!(
        ["retention.ms", "timestamp.type", "max.batch.bytes"].map(|key| &config[key]),
        ["259200000", "append", "2097152"]
    );
    target.nodes[0].kill();
    target.restart(0);
    assert_same(&source, &target, &TOPICS);
    other_readers(&target);
    target
        .dlog(["produce", "ledger"])
        .stdin("x\n")
        .run()
        .expect_code(1)
        .expect_says(&["is a mirror", "mirror promote"]);

    run(&target, "topic compact far --wait");
    assert_eq!(numbers(&run(&target, "consume far")), [97, 98, 99]);
    assert!(Memory::of(target.nodes[0].process().pid()).peak < 256 << 20);
    mirror(&source, &target, "verify").expect_code(0);
    // In this direction it is Fetch that reads the copy.
    assert_eq!(mirror(&target, &source, "verify").expect_code(0).json()["topics"][3]["records"], 3);

    let mut writer = Writer::new(&source, "writer");
    let open = writer.open("ledger", 0, &["9"]);
    mirror(&source, &target, "promote")
        .expect_code(11)
        .expect_says(&["ledger/0 has an open transaction"]);
    open.commit();
    run(&source, "consume ledger --read linearizable");
    run(&source, "consume trimmed --group g -n 5");
    assert_eq!(states(&mirror(&source, &target, "promote").expect_code(0)), ["promoted"; 5]);
    produce(&target, "trimmed", 100..110);
    assert_eq!(numbers(&run(&target, "consume trimmed --group g")), Vec::from_iter(55..110));
    Writer::new(&target, "writer").commit("ledger", 0, &["11"]);
    assert_eq!(numbers(&run(&target, "consume ledger --read linearizable")), [0, 1, 5, 9, 11]);
    assert_eq!(
        mirror(&source, &target, "run --once").expect_code(0).json()["groups"][0]["state"],
        "ahead"
    );
    [source, target].into_iter().for_each(Cluster::finish);
}

/// HTTP, a count from the end, and a client that takes a gap for damage.
fn other_readers(target: &Cluster) {
    let mut http = Http::to(&target.nodes[0]);
    for (topic, wanted) in [("ledger", &[0, 1, 5][..]), ("compacted", &[2, 3, 5, 700, 999])] {
        let page = http.ask(&format!("GET /v1/topics/{topic}/records?newest=9"), "", "").json(200);
        let newest_first = page["records"]
            .as_array()
            .expect("a list")
            .iter()
            .filter_map(|it| it["offset"].as_u64());
        assert_eq!(Vec::from_iter(newest_first.rev()), wanted);
        assert_eq!(
            numbers(&run(target, &format!("consume {topic} --from -2"))),
            wanted[wanted.len() - 2..]
        );
        let end = offsets(target, topic)[0]["high_watermark"].as_u64().expect("an offset");
        let read = wire::run(async {
            client(target).admin().read_batches(topic, 0, 0..end, usize::MAX).await
        });
        let read = read.expect("batches");
        let records = dlog_protocol::gaps::records_from(&read.batches, dlog_core::Offset(0));
        assert_eq!((records, read.next.0), (wanted.len() as u64, end));
    }
    let refused = http.ask("POST /v1/topics/ledger/records", "Content-Type: text/plain\r\n", "x");
    assert_eq!(refused.json(409)["code"], "mirror_topic");
}

#[test]
fn two_mirrors_copy_each_record_once_while_they_and_nodes_are_killed() {
    let turn = Turn::take("mirror-kills");
    let [mut source, mut target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 3, &[]));
    source.create_topic("t", 2, &[]);
    let mut mirrors =
        ["one", "two"].map(|name| start_mirror(&source, &target, &turn.dir().join(name)));
    let lines = (0..1_000_000).map(|number| number.to_string()).collect();
    let producing = Producing::lines(&source, "t", lines, 500, &["--timeout", "60s"]);
    let copied = |target: &Cluster| {
        let ends = target
            .try_describe("t")
            .map_or(Vec::new(), |topic| dlog_cluster_tests::cluster::partitions(&topic));
        ends.iter().filter_map(|partition| partition["high_watermark"].as_u64()).sum::<u64>()
    };
    for round in 0..3 {
        let acked = producing.acked() as u64;
        wait::until("the copy grows", wait::LONG, || (copied(&target) > acked).then_some(()));
        mirrors[0] = start_mirror(&source, &target, &turn.dir().join("one"));
        let cluster = if round == 1 { &mut source } else { &mut target };
        let leader = cluster.index_of(&cluster.leader_of("t", 0));
        cluster.nodes[leader].kill();
        cluster.restart(leader);
    }
    mirror(&source, &target, "promote").expect_code(11).expect_says(&["at the source"]);
    drop(producing);

    for line in [
        "topic alter t --partitions 3 --yes",
        "topic alter t --config retention.ms=1h --yes",
        "topic create new",
    ] {
        run(&source, line);
    }
    source.dlog(["produce", "t", "-p", "2"]).stdin("trimmed\nkept\n").ok();
    wait::until("the new partition is copied", wait::LONG, || {
        (offsets(&target, "t")[2]["high_watermark"] == 2).then_some(())
    });
    run(&source, "topic trim t -p 2 --to 1 --yes");
    run(&source, "consume t --group g");
    wait::until_ok("all is followed", wait::LONG, || {
        let status = mirror(&source, &target, "status").expect_code(0);
        let is_equal =
            states(&status) == ["mirroring"; 2] && status.json()["groups"][0]["state"] == "equal";
        if is_equal && offsets(&target, "t") == offsets(&source, "t") {
            Ok(())
        } else {
            Err(status.to_string())
        }
    });
    assert_same(&source, &target, &["t"]);
    assert_eq!(target.describe("t")["config"]["retention.ms"], "3600000");
    // A warning may quote the system's error for a node that was killed.
    for said in mirrors.iter().map(|mirror| mirror.stderr()) {
        assert!(!said.replace("(os error", "").contains("error"), "{said}");
    }
    drop(mirrors);
    [source, target].into_iter().for_each(Cluster::finish);
}
