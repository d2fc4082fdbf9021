//! Commands delete, hide and reorder nothing without `--yes`, also without a terminal.

use dlog_cluster_tests::{Cluster, Turn};
use std::time::{Duration, Instant};

/// All that the refused commands could change.
fn state(cluster: &Cluster) -> String {
    let [export, defaults] = ["apply --export", "cluster defaults"]
        .map(|line| cluster.run(line).expect_code(0).text().to_owned());
    let queue = cluster.run("queue describe q -o json").expect_code(0).json();
    format!("{export} {defaults} {}", queue["ready"])
}

fn check(cluster: Cluster, further: &[(&str, &str)]) {
    cluster.run("topic create old keyed plain jobs").expect_code(0);
    cluster.produce_numbers("old", 0..7);
    let written = Instant::now();
    cluster
        .run("topic create misplaced --partitions 4 --config cleanup.policy=compact")
        .expect_code(0);
    cluster.run("topic create compacted --config cleanup.policy=compact").expect_code(0);
    let keys = String::from_iter((0..20).map(|key| format!("{key}=v\n")));
    for topic in ["keyed", "compacted", "misplaced -p 0", "jobs"] {
        cluster.produce(&format!("{topic} --key-separator ="), keys.clone());
    }
    cluster.produce("plain", "1\n");
    cluster.run("queue create q --topic jobs").expect_code(0);

    cluster.produce("jobs --delay 1h", "late\n");
    cluster.run("topic create keyless").expect_code(0);
    cluster.run("queue create fifo --topic keyless --ordered").expect_code(0);
    cluster.run("queue create early --topic jobs --from @2999-01-01").expect_code(2);

    // A new record keeps the segment for more than a minute, but the old ones in it are as good as
    // deleted.
    std::thread::sleep(Duration::from_secs(6).saturating_sub(written.elapsed()));
    cluster.produce("old", "new\n");

    let risky = [
        ("topic alter old --config retention.ms=65s", "permanently deletes"),
        ("queue alter q --delay-max 0s", "before their time"),
        ("topic alter plain --config retention.ms=7", "1 record"),
        ("topic alter keyed --partitions 2", "older ones"),
        ("topic alter keyless --partitions 2", "overtake"),
        ("topic alter compacted --partitions 2", "tombstone"),
        ("topic alter misplaced --config kv.partitioner=murmur2", "key"),
        ("queue create other --topic compacted", "compact"),
        ("group seek q --topic jobs --to 5", "unfinished"),
        ("queue seek q --topic jobs --to latest", "unfinished"),
        ("topic alter jobs --config cleanup.policy=compact", "queue q"),
        ("cluster defaults --config offsets.retention.minutes=1d", "offsets"),
    ];
    for (line, harm) in risky.iter().chain(further) {
        let before = state(&cluster);
        cluster.run(line).expect_code(2).expect_says(&[harm, "--yes"]);
        assert_eq!(state(&cluster), before, "{line}");
        cluster.run(&format!("{line} --yes")).expect_code(0);
    }
    for harmless in
        ["topic alter plain --partitions 2", "topic alter keyed --config retention.ms=1d"]
    {
        cluster.run(harmless).expect_code(0);
    }
    cluster.finish();
}

#[test]
fn is_needed_without_logins() {
    let turn = Turn::take("consent-open");
    check(Cluster::start(&turn, 1), &[]);
}

#[test]
fn is_needed_with_logins() {
    let turn = Turn::take("consent-closed");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    cluster.run("user create app --no-token").expect_code(0);
    check(cluster, &[("user delete app", "app"), ("cluster open", "")]);
}
