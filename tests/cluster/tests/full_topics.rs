//! A topic with `retention.discard=new` keeps every acknowledged record, and refuses further ones
//! until there is room.

mod writers;

use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Ran, Scrape, Turn, wait};
use serde_json::Value;
use std::collections::BTreeMap;
use writers::{BATCH_BYTES_MAX, Grpc, Pipeline, Results, Web};

const TOPIC: &str = "jobs";
/// Two and a half segments.
const BOUND: u64 = 160 << 10;

fn run(cluster: &Cluster, line: &str) -> Ran {
    cluster.dlog(line.split(' ')).run()
}

/// The description of partition 0, once its leader has counted its bytes.
fn partition(cluster: &Cluster) -> Value {
    wait::until("the leader has counted", wait::LONG, || {
        Some(cluster.describe(TOPIC)["partitions"][0].clone())
            .filter(|found| found["held_bytes"].is_u64())
    })
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

/// The codes of health's warnings about partition 0.
fn warnings(cluster: &Cluster) -> Vec<String> {
    let health = run(cluster, "cluster health -o json").json();
    let own = health["reasons"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|one| one["subject"] == format!("{TOPIC}/0"));
    let own = own.filter(|one| one["warning"] == true);
    own.map(|one| one["code"].as_str().expect("a code").to_owned()).collect()
}

struct Writers {
    grpc: Grpc,
    web: Web,
    kafka: Pipeline,
    acked: BTreeMap<u64, String>,
}

impl Writers {
    /// All three write at once. `victim` dies while Kafka's requests to it are unanswered. Returns
    /// for each protocol whether a record was acknowledged.
    fn round(&mut self, cluster: &mut Cluster, victim: Option<usize>) -> [bool; 3] {
        let all: [Results; 3] = std::thread::scope(|scope| {
            let (grpc, web) = (scope.spawn(|| self.grpc.write()), scope.spawn(|| self.web.write()));
            if let Some(victim) = victim {
                let _unanswered = self.kafka.send(&cluster.nodes[victim]);
                cluster.nodes[victim].kill();
            }
            let kafka = self.kafka.write(cluster);
            [grpc.join().expect("no panic"), web.join().expect("no panic"), kafka]
        });
        all.map(|results| {
            assert!(
                results.is_sorted_by_key(|(_, offset)| offset.unwrap_or(u64::MAX)),
                "a record overtook another"
            );
            let acked = Vec::from_iter(
                results.into_iter().filter_map(|(value, offset)| Some((offset?, value))),
            );
            assert!(
                acked.iter().all(|(offset, _)| !self.acked.contains_key(offset)),
                "an offset was given twice"
            );
            let has_written = !acked.is_empty();
            self.acked.extend(acked);
            has_written
        })
    }

    /// Writes until all are refused. The log must then have exactly the acknowledged records from
    /// `start` on, and exceed its bound by less than a batch.
    fn fill(&mut self, cluster: &mut Cluster, start: u64) {
        assert!(
            (0..100).any(|_| self.round(cluster, None) == [false; 3]),
            "the topic never got full"
        );
        let rows = cluster.consume(TOPIC, None).into_iter().map(|row| (row.offset, row.value));
        assert!(
            rows.eq(self.acked.clone().split_off(&start)),
            "the log has other records than were acknowledged"
        );
        let held = number(&partition(cluster)["held_bytes"]);
        assert!((BOUND..BOUND + BATCH_BYTES_MAX).contains(&held), "{held}");
    }
}

#[test]
fn all_protocols_fill_a_topic_over_a_leaders_death() {
    let turn = Turn::take("full-topics");
    let mut cluster = Cluster::start(&turn, 3);
    let bound = format!("retention.bytes={BOUND}");
    let settings = ["retention.discard=new", &bound, "segment.bytes=64KiB"];
    cluster.create_topic(TOPIC, 1, settings.map(|setting| ["--config", setting]).as_flattened());
    let leader = cluster.index_of(&cluster.leader_of(TOPIC, 0));
    let other = &cluster.nodes[(leader + 1) % 3];
    let (grpc, web, kafka) = (Grpc::new(&cluster), Web::new(other), Pipeline::new(other));
    let mut writers = Writers { grpc, web, kafka, acked: BTreeMap::new() };
    for round in 0..16 {
        assert_eq!(
            writers.round(&mut cluster, (round == 14).then_some(leader)),
            [true; 3],
            "round {round}"
        );
    }
    writers.fill(&mut cluster, 0);
    let full = partition(&cluster);
    let uncounted = number(&full["bytes"]) - number(&full["held_bytes"]);
    assert!(
        uncounted < 1024,
        "only the segments' headers and the first entries don't count: {full}"
    );
    let described = run(&cluster, &format!("topic describe {TOPIC}")).expect_code(0);
    let percent = number(&full["held_bytes"]) * 100 / BOUND;
    assert!(described.text().ends_with(&format!(" {percent} %\n")), "{described}");

    writers.web.sequence -= 1;
    let (value, offset) = writers.web.write().remove(0);
    assert_eq!(writers.acked[&offset.expect("a retry gets its offset")], value);
    let refused = cluster.dlog(["produce", TOPIC]).stdin("more\n").run().expect_code(1);
    refused.expect_says(&["topic_full", "dlog topic trim", "retention.bytes", "--finished"]);
    assert_eq!(warnings(&cluster), ["topic_full"]);
    let page =
        Scrape::of(&cluster.nodes[cluster.index_of(full["leader"].as_str().expect("a leader"))]);
    assert_eq!(page.value("dlog_full_partitions"), 1.0);
    assert_eq!(page.sum("dlog_partition_held_bytes", ""), number(&full["held_bytes"]) as f64);

    // The trim ends inside the first segment, and frees less than a tenth.
    run(&cluster, &format!("topic trim {TOPIC} --to 21 --yes")).expect_code(0);
    wait::until("the warning changes", wait::LONG, || {
        (warnings(&cluster) == ["topic_nearly_full"]).then_some(())
    });
    assert_eq!(writers.round(&mut cluster, None), [true; 3]);
    writers.fill(&mut cluster, 21);
    cluster.restart(leader);
    cluster.finish();
}

fn settings_that_contradict_are_refused(cluster: &Cluster) {
    for (line, why) in [
        ("topic create other --config retention.discard=new", "unlimited retention.bytes"),
        ("topic alter jobs --config retention.bytes=", "unlimited retention.bytes"),
        (
            "topic alter jobs --config cleanup.policy=compact,delete --yes",
            "cleanup.policy=compact,delete",
        ),
        ("topic alter jobs --config remote.storage.enable=true", "remote.storage.enable=true"),
    ] {
        run(cluster, line)
            .expect_codes(&[1, 2])
            .expect_says(&["retention.discard can't be new", why]);
    }
    run(cluster, "topic create once --config cleanup.policy=compact --config retention.bytes=1MiB")
        .expect_code(0);
    let refused = run(
        cluster,
        "topic alter once --config cleanup.policy= --config retention.discard=new --yes",
    );
    refused.expect_codes(&[1, 2]).expect_says(&["once was tiered or compacted"]);
}

#[test]
fn a_topic_above_its_bound_survives_changes_a_restart_and_a_restore() {
    let turn = Turn::take("full-topics-changes");
    let mut cluster = Cluster::start(&turn, 1);
    let lines = format!("{:01000}\n", 7).repeat(200);
    let produce = |cluster: &Cluster, partition, lines: &str| {
        let flags = ["--partition", partition, "--batch-bytes", "8KiB"];
        cluster.dlog(["produce", TOPIC]).args(flags).stdin(lines).run()
    };
    cluster.create_topic(TOPIC, 1, &["--config", "segment.bytes=64KiB"]);
    produce(&cluster, "0", &lines).expect_code(0);
    run(
        &cluster,
        "topic alter jobs --config retention.discard=new --config retention.bytes=2KiB --yes",
    )
    .expect_code(0);
    produce(&cluster, "0", "a\n").expect_code(1);
    settings_that_contradict_are_refused(&cluster);

    run(&cluster, "topic alter jobs --partitions 2 --yes").expect_code(0);
    let body = r#"[{"value":"a","partition":0},{"value":"b","partition":1}]"#;
    let reply = Http::to(&cluster.nodes[0]).ask(
        "POST /v1/topics/jobs/records",
        "Content-Type: application/json\r\n",
        body,
    );
    let problem = reply.json(507);
    assert_eq!(
        [&problem["outcome"], &problem["results"][0]["error"]["code"]],
        ["unknown", "topic_full"]
    );
    assert_eq!(problem["results"][1]["offset"], 0, "an added partition has its own room");

    let held = number(&partition(&cluster)["held_bytes"]);
    cluster.nodes[0].kill();
    cluster.restart(0);
    produce(&cluster, "0", "a\n").expect_code(1);
    assert!((held..held + 100).contains(&number(&partition(&cluster)["held_bytes"])));

    let saved = turn.dir().join("saved");
    cluster.dlog(["cluster", "backup", "--topic", TOPIC]).args([&saved]).ok();
    run(&cluster, "topic delete jobs --yes").expect_code(0);
    cluster.dlog(["cluster", "restore"]).args([&saved]).ok();
    assert_eq!(cluster.consume(TOPIC, None).len(), 201);
    produce(&cluster, "0", "a\n").expect_code(1).expect_says(&["topic_full"]);

    run(&cluster, "topic alter jobs --config retention.bytes=1MiB --yes").expect_code(0);
    produce(&cluster, "0", "a\n").expect_code(0);
    run(
        &cluster,
        "topic alter jobs --config retention.discard=old --config retention.bytes=2KiB --yes",
    )
    .expect_code(0);
    produce(&cluster, "0", &lines).expect_code(0);
    wait::until("retention deletes by size again", wait::LONG, || {
        (number(&cluster.describe(TOPIC)["partitions"][0]["log_start"]) > 0).then_some(())
    });
    cluster.finish();
}
