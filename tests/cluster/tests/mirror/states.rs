//! A mirror stops the topics that it can't copy, and refuses bad input.

use super::{mirror, offsets, produce, records, single, skip, start_mirror, states};
use crate::gaps::run;
use dlog_cluster_tests::{Cluster, Turn, ports, wait};
use serde_json::json;
use std::process::Command;

#[test]
fn a_topic_whose_history_parts_is_stopped_and_keeps_its_records() {
    let turn = Turn::take("mirror-states");
    let [mut source, target] = ["source", "target"].map(|name| single(&turn, name));
    let topics = ["adopted", "deleted", "lower", "recreated", "rewritten", "taken", "wider"];
    run(&source, &format!("topic create {}", topics.join(" ")));
    topics.iter().for_each(|topic| produce(&source, topic, 0..2));
    run(&target, "topic create adopted taken");
    run(&target, "topic create wider --partitions 2");
    produce(&target, "taken", 7..8);

    // The source goes back to this copy, as Kafka does in an unclean election.
    let (dir, earlier) = (source.data_dir(0).to_owned(), turn.dir().join("earlier"));
    source.nodes[0].terminate();
    assert!(
        Command::new("cp").arg("-a").args([&dir, &earlier]).status().expect("cp runs").success()
    );
    source.restart(0);
    skip(&source, "rewritten", 2..3);
    ["lower", "rewritten"].iter().for_each(|topic| produce(&source, topic, 3..5));
    mirror(&source, &target, "run --once")
        .expect_code(10)
        .expect_says(&["from elsewhere", "more partitions"]);
    let before = topics.map(|topic| records(&target, topic));
    let running = start_mirror(&source, &target, &turn.dir().join("mirror"));
    wait::until("it has begun", wait::LONG, || running.stderr().contains("wider").then_some(()));
    source.nodes[0].terminate();
    std::fs::remove_dir_all(&dir)
        .and_then(|()| std::fs::rename(&earlier, &dir))
        .expect("our own folders");
    source.restart(0);
    produce(&source, "rewritten", 20..21);
    skip(&source, "rewritten", 3..4);
    produce(&source, "rewritten", 21..30);
    run(&source, "topic trim rewritten -p 0 --to 1 --yes");
    run(&source, "topic alter lower rewritten --config retention.ms=1h --yes");
    run(&source, "topic alter rewritten --partitions 2 --yes");
    run(&source, "topic delete deleted recreated --yes");
    run(&source, "topic create recreated");
    produce(&source, "adopted", 2..3);

    let status = mirror(&source, &target, "status").expect_code(10);
    let wanted = [
        "mirroring",
        "source_deleted",
        "diverged",
        "source_recreated",
        "diverged",
        "conflict",
        "conflict",
    ];
    assert_eq!(states(&status), wanted);
    status.expect_says(&[
        "ends at offset 2, and dlog at 4",
        "offset 4",
        "promote --force --topic lower",
        "topic delete",
    ]);
    wait::until("both are reported", wait::LONG, || {
        (running.stderr().matches("(diverged)").count() == 2).then_some(())
    });
    assert_eq!(offsets(&target, "adopted")[0]["high_watermark"], 3, "the others go on");
    assert_eq!(topics.map(|topic| records(&target, topic))[1..], before[1..]);

    let found = [(2, "missing"), (3, "extra"), (4, "changed")]
        .map(|(at, why)| json!({"partition": 0, "offset": at, "why": why}));
    let verified = mirror(&source, &target, "verify --topic rew*").expect_code(5).json();
    assert_eq!(
        verified["topics"],
        json!([{"name": "rewritten", "records": 2, "differences": found}])
    );
    mirror(&source, &target, "promote").expect_code(11);
    mirror(&source, &target, "run --once --topic rewritten").expect_code(10);
    for topic in ["lower", "rewritten"] {
        let copy = run(&target, &format!("topic describe {topic} -o json")).json();
        assert!(
            copy["config"]["retention.ms"] != "3600000" && copy["partitions"][1].is_null(),
            "{copy}"
        );
    }
    drop(running);
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_full_copy_follows_a_higher_limit() {
    let turn = Turn::take("mirror-full");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    // The source keeps its active segment, whatever its size.
    run(&source, "topic create t --config retention.bytes=16KiB");
    produce(&source, "t", 0..5000);
    mirror(&source, &target, "run --once").expect_code(0);
    run(&target, "topic alter t --config retention.discard=new --yes");
    produce(&source, "t", 0..1);
    let running = start_mirror(&source, &target, &turn.dir().join("mirror"));
    wait::until("it is refused", wait::LONG, || running.stderr().contains("is full").then_some(()));
    run(&source, "topic alter t --config retention.bytes=1GiB --yes");
    wait::until("it goes on", wait::LONG, || {
        (offsets(&target, "t")[0]["high_watermark"] == 5001).then_some(())
    });
    drop(running);
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn bad_input_changes_nothing() {
    let turn = Turn::take("mirror-input");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    run(&source, "topic create t --config cleanup.policy=compact");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let (from, http) = (source.servers(), source.nodes[0].options().ops);
    for (flags, code, says) in [
        (String::new(), 2, "--source"),
        (format!("--source {}", target.servers()), 2, "this very cluster"),
        (format!("--source {from} --topic a*b"), 2, "prefix"),
        (format!("--source {from} --topic other"), 1, "matches no topic"),
        (format!("--source {from} --config retention.ms=soon"), 2, "retention.ms"),
        (format!("--source {from} --config mirror.promoted=true"), 2, "mirror.promoted"),
        (
            format!("--source {from} --config retention.discard=new --config retention.bytes=1MiB"),
            10,
            "(failed)",
        ),
        (format!("--source {from} --source-config nowhere"), 2, "nowhere"),
        (format!("--source 127.0.0.1:{http} --timeout 2s"), 1, "the source at"),
        (format!("--source 127.0.0.1:{} --timeout 2s", ports::free()), 1, "refused"),
        (
            format!("--source {} --timeout 2s", silent.local_addr().expect("bound")),
            1,
            "no answer within",
        ),
    ] {
        target
            .dlog(["mirror", "run", "--once"])
            .args(flags.split_whitespace())
            .run()
            .expect_code(code)
            .expect_says(&[says]);
    }
    assert_eq!(run(&target, "topic list -o json").json(), json!([]));
    [source, target].into_iter().for_each(Cluster::finish);
}
