//! `dlog cluster backup` and `dlog cluster restore`: every record is restored unchanged, however
//! often either is interrupted. Damage and conflicting content give clear errors.

mod bank;
mod changes;
mod files;
mod long;
mod moments;
mod renaming;
mod same_log;
mod survivor;

use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Ran, Random, Turn, Verb, short_or_full, wait};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};

/// Records of all kinds, in three partitions.
const MIXED: &str = "mixed";
/// The leader sets the timestamps.
const STAMPED: &str = "stamped";
/// Retention has deleted the oldest records.
const TRIMMED: &str = "trimmed";
const EMPTY: &str = "empty.topic";

/// Lines for `produce --format json`: with keys and without, text and bytes, newlines, headers, no
/// value at all.
fn lines(random: &mut Random, count: usize) -> String {
    let mut bytes = |most: usize| {
        let length = random.below(most);
        random.bytes(length)
    };
    let mut lines = String::new();
    for number in 0..count {
        let binary = |bytes: &[u8]| json!({"base64": base64(bytes)});
        let key = match number % 4 {
            0 => Value::Null,
            1 => binary(&bytes(20)),
            _ => json!(format!("key {}", number % 97)),
        };
        let value = match number % 5 {
            0 => binary(&bytes(300)),
            1 => json!(format!("first\nsecond \"{number}\"\r\n")),
            2 if number % 3 == 0 => Value::Null,
            _ => json!("é".repeat(number % 80)),
        };
        let headers = match number % 3 {
            0 => json!([]),
            _ => json!([{"key": "h", "value": binary(&bytes(9))}, {"key": "h", "value": null}]),
        };
        let time = 1_372_636_800_000_u64 + (number as u64 * 7919) % 1_000_000;
        let record = json!({
            "partition": number % 3,
            "timestamp": time,
            "key": key,
            "value": value,
            "headers": headers,
        });
        lines.push_str(&format!("{record}\n"));
    }
    lines
}

pub fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits = |three: &[u8]| {
        let bits = three.iter().fold(0u32, |bits, byte| bits << 8 | u32::from(*byte))
            << (8 * (3 - three.len()));
        let digit = |at: usize| DIGITS[(bits >> (18 - 6 * at)) as usize & 63] as char;
        (0..4).map(|at| if at <= three.len() { digit(at) } else { '=' }).collect::<String>()
    };
    bytes.chunks(3).map(digits).collect()
}

#[track_caller]
fn produce(cluster: &Cluster, topic: &str, lines: &str, flags: &[&str]) {
    let args = ["produce", topic, "-", "--format", "json"];
    cluster.dlog(args).args(flags).stdin(lines).bound(Duration::from_secs(600)).ok();
}

/// Topics of each kind.
fn fill(cluster: &Cluster, random: &mut Random, count: usize) {
    cluster.create_topic(MIXED, 3, &["--config", "retention.ms=7d"]);
    cluster.create_topic(
        STAMPED,
        2,
        &["--config", "timestamp.type=append", "--config", "max.batch.bytes=300KiB"],
    );
    let small = ["--config", "segment.bytes=64KiB", "--config", "retention.bytes=128KiB"];
    cluster.create_topic(TRIMMED, 1, &small);
    cluster.create_topic(EMPTY, 2, &[]);
    let all = lines(random, count);
    let half = all.lines().count() / 2;
    let half = all.match_indices('\n').nth(half).map_or(0, |(at, _)| at + 1);
    produce(cluster, MIXED, &all[..half], &["--keep-partitions"]);
    produce(
        cluster,
        MIXED,
        &all[half..],
        &["--keep-partitions", "--compression", "zstd", "--batch-bytes", "2KiB"],
    );
    produce(cluster, STAMPED, &all[..half], &["--compression", "lz4"]);
    produce(cluster, TRIMMED, &all, &["--batch-bytes", "20KiB"]);
    wait::until("retention takes some", wait::LONG, || {
        partitions(&cluster.describe(TRIMMED))
            .iter()
            .all(|partition| partition["log_start"] != 0)
            .then_some(())
    });
    // Stop retention, so that the remaining records stay.
    cluster.dlog(["topic", "alter", TRIMMED, "--config", "retention.bytes="]).ok();
}

/// All records, sorted.
#[track_caller]
fn records(cluster: &Cluster, topic: &str) -> Vec<String> {
    let ran = cluster.dlog(["consume", topic, "-f", "json"]).bound(Duration::from_secs(600)).ok();
    let mut lines: Vec<String> = ran.json_lines().iter().map(Value::to_string).collect();
    lines.sort();
    lines
}

/// Both clusters have the same records and settings in all topics.
#[track_caller]
fn assert_equal(source: &Cluster, target: &Cluster) {
    for topic in [MIXED, STAMPED, TRIMMED, EMPTY] {
        let [ours, theirs] = [source, target].map(|cluster| records(cluster, topic));
        let differs = ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
        assert!(
            ours == theirs,
            "{topic}: {} records, and {}; first {differs:?}",
            ours.len(),
            theirs.len()
        );
        assert_eq!(
            source.describe(topic)["config"],
            target.describe(topic)["config"],
            "settings of {topic}"
        );
        assert!(!ours.is_empty() || topic == EMPTY);
    }
}

/// A command whose words have no spaces.
fn dlog(cluster: &Cluster, line: &str) -> Verb {
    cluster.dlog(line.split(' '))
}

#[track_caller]
fn run(cluster: &Cluster, subcommand: &str, dir: &Path, flags: &[&str]) -> Ran {
    let ran = cluster
        .dlog(["cluster", subcommand])
        .args([dir])
        .args(flags)
        .bound(Duration::from_secs(600))
        .run();
    eprintln!("{ran}");
    ran
}

/// A closed cluster of one node whose commands log in by a token with the role `admin`.
fn closed_with_token(dir: &Path) -> Cluster {
    let mut cluster = Cluster::start_closed(dir, 1, &[]);
    let login = dir.join("root.login");
    cluster.dlog(["user", "create", "root", "--role", "admin", "--save"]).args([&login]).ok();
    cluster.login = Some(login);
    cluster
}

#[test]
fn a_cluster_comes_back_in_another_and_later_records_follow() {
    let turn = Turn::take("backup");
    let mut random = Random::new("backup");
    let source = Cluster::start_closed(&turn.dir().join("source"), 3, &[]);
    let target = Cluster::start_closed(&turn.dir().join("target"), 1, &[]);
    let dir = turn.dir().join("backup");
    fill(&source, &mut random, short_or_full(4_000, 65_000));
    target.create_topic("other", 1, &[]);
    target.dlog(["produce", "other"]).stdin("stays\n").ok();

    let told = run(&source, "backup", &dir, &["-o", "json"]).expect_code(0).json();
    assert_eq!(told["topics"].as_array().map(Vec::len), Some(4), "{told}");
    assert_eq!(told["failed"], json!([]));
    let plan = run(&target, "restore", &dir, &["--dry-run", "-o", "json"]).expect_code(0).json();
    assert!(
        plan["topics"].as_array().expect("topics").iter().all(|topic| topic["action"] == "create"),
        "{plan}"
    );
    assert_eq!(
        target.dlog(["topic", "list", "-o", "json"]).ok().json().as_array().map(Vec::len),
        Some(1)
    );
    run(&target, "restore", &dir, &["--topic", MIXED])
        .expect_code(0)
        .expect_says(&["left out", STAMPED, TRIMMED]);
    run(&target, "restore", &dir, &[]).expect_code(0).expect_says(&["already present: 1 topic"]);
    assert_equal(&source, &target);
    assert_eq!(target.dlog(["consume", "other"]).ok().text(), "stays\n");

    // Later records are restored too, even into a topic whose timestamps the leader sets.
    let more = lines(&mut random, 500);
    produce(&source, MIXED, &more, &["--keep-partitions"]);
    produce(&source, STAMPED, &more, &[]);
    let told = run(&source, "backup", &dir, &["-o", "json"]).expect_code(0).json();
    assert_eq!(told["new_records"], 1000, "{told}");
    run(&target, "restore", &dir, &[])
        .expect_code(0)
        .expect_says(&["restored 1000 records of 2 topics"]);
    assert_equal(&source, &target);

    // Once another producer has written to the topic, it can't be restored incrementally.
    run(&target, "restore", &dir, &[])
        .expect_code(0)
        .expect_says(&["restored 0 records of 0 topics; already present: 4 topics"]);
    target.dlog(["produce", MIXED, "-p", "0"]).stdin("our own\n").ok();
    run(&target, "restore", &dir, &[]).expect_code(0).expect_says(&["already present: 4 topics"]);
    produce(&source, MIXED, &more, &["--keep-partitions"]);
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &[]).expect_code(11).expect_says(&[
        "nothing was restored",
        MIXED,
        "other content",
    ]);
    source.finish();
    target.finish();
}

/// Runs the command until it completes, interrupting it at random times, alternately with `kill -9`
/// and Ctrl-C.
#[track_caller]
fn cut_off(cluster: &Cluster, subcommand: &str, dir: &Path, random: &mut Random) {
    let said = dir.with_extension(subcommand);
    for turn in 1.. {
        let mut command = crate::cli_verbs::command(cluster);
        let mut process = Process::start(command.args(["cluster", subcommand]).arg(dir), &said);
        let (start, after) =
            (Instant::now(), Duration::from_millis(random.below(100 * turn) as u64));
        let ended = wait::until("its moment comes, or its end", wait::LONG, || {
            let ended = process.ended();
            (ended.is_some() || start.elapsed() >= after).then_some(ended)
        });
        match ended {
            Some(status) => {
                assert!(status.success(), "{subcommand} {status}: {}", process.stderr());
                eprintln!("{subcommand} was cut off {} times", turn - 1);
                return;
            }
            None if turn % 3 == 0 => {
                process.signal(Signal::INT);
                let code = process.wait(subcommand, wait::LONG).code();
                assert!(matches!(code, None | Some(0 | 130)), "{code:?}: {}", process.stderr());
            }
            None => process.kill(),
        }
    }
}

#[test]
fn cut_off_at_any_moment_both_go_on_without_a_gap_or_a_double() {
    let turn = Turn::take("backup-cut-off");
    let mut random = Random::new("backup-cut-off");
    let source = Cluster::start_in(&turn.dir().join("source"), 1, &[]);
    let target = Cluster::start_in(&turn.dir().join("target"), 3, &[]);
    let dir = turn.dir().join("backup");
    fill(&source, &mut random, short_or_full(8_000, 200_000));
    cut_off(&source, "backup", &dir, &mut random);
    cut_off(&target, "restore", &dir, &mut random);
    assert_equal(&source, &target);
    source.finish();
    target.finish();
}

/// Changes the last byte of the batch in the middle of a file. No checksum covers its first bytes.
fn damage(file: &Path, whole: &[u8]) {
    let mut damaged = whole.to_vec();
    let mut end = 0;
    while end < whole.len() / 2 {
        end += dlog_core::batch::BatchHeader::decode(&whole[end..]).expect("a batch").total_bytes();
    }
    damaged[end - 1] ^= 1;
    std::fs::write(file, damaged).expect("our own file");
}

#[test]
fn damage_and_other_content_are_refused_in_words() {
    let turn = Turn::take("backup-damage");
    let mut random = Random::new("backup-damage");
    let cluster = Cluster::start(&turn, 1);
    let dir = turn.dir().join("backup");
    fill(&cluster, &mut random, 4_000);
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    let all = records(&cluster, MIXED);

    // A damaged file can be backed up again while the topic exists.
    let file = dir.join("topics").join(MIXED).join("1.batches");
    let whole = std::fs::read(&file).expect("our own file");
    damage(&file, &whole);
    let told = run(&cluster, "restore", &dir, &["--dry-run", "-o", "json"]).expect_code(1).json();
    let path = dir.join("topics").join(MIXED).join("topic.json");
    let mut topic: Value =
        serde_json::from_slice(&std::fs::read(&path).expect("our own file")).expect("JSON");
    for (ours, theirs) in
        [("bytes", "byte"), ("records", "records"), ("next_offset", "next_offset")]
    {
        topic["partitions"][1][ours] = told["damaged"][0][theirs].clone();
    }
    std::fs::write(&path, topic.to_string()).expect("our own file");
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    assert!(std::fs::read(&file).expect("our own file") == whole, "it is as it was");

    // The cluster has what the backup has: nothing is to be done.
    run(&cluster, "restore", &dir, &[]).expect_code(0).expect_says(&["already present: 4 topics"]);
    // A different topic has the same name, so no topic is changed.
    for topic in [MIXED, STAMPED] {
        cluster.dlog(["topic", "delete", topic, "--yes"]).ok();
    }
    cluster.create_topic(MIXED, 3, &[]);
    cluster.dlog(["produce", MIXED, "-p", "1"]).stdin("another\n").ok();
    let refused = [
        "nothing was restored",
        "topic mixed already exists with other content: partition 1",
        "another cluster",
    ];
    run(&cluster, "restore", &dir, &[]).expect_code(11).expect_says(&refused);
    assert!(cluster.try_describe(STAMPED).is_err(), "nothing was written");
    let told = ["deleted and created again since its last backup"];
    run(&cluster, "backup", &dir, &["--topic", MIXED]).expect_code(1).expect_says(&told);
    cluster.dlog(["topic", "delete", MIXED, "--yes"]).ok();

    damage(&file, &whole);
    let named = ["mixed/1.batches is damaged at byte", "intact before it: records"];
    run(&cluster, "restore", &dir, &["--dry-run"]).expect_code(1).expect_says(&named);
    run(&cluster, "restore", &dir, &[]).expect_code(1).expect_says(&named);
    let some = records(&cluster, MIXED);
    assert!(some.len() < all.len() && some.iter().all(|record| all.binary_search(record).is_ok()));
    assert!(!records(&cluster, STAMPED).is_empty(), "all else is restored");
    std::fs::write(&file, &whole).expect("our own file");
    run(&cluster, "restore", &dir, &[]).expect_code(0);
    assert!(records(&cluster, MIXED) == all);
    cluster.finish();
}

#[test]
fn a_group_goes_on_at_the_same_record_after_a_restore() {
    let turn = Turn::take("backup-groups");
    let mut random = Random::new("backup-groups");
    let [source, target] =
        ["source", "target"].map(|name| closed_with_token(&turn.dir().join(name)));
    let dir = turn.dir().join("backup");
    fill(&source, &mut random, 3_000);
    let read = |cluster: &Cluster, topic: &str, flags: &[&str]| {
        let format = ["consume", topic, "--group", "billing", "-f", "%p %k %v %T\\n"];
        cluster.dlog(format).args(flags).ok().stdout
    };
    for topic in [MIXED, TRIMMED] {
        assert!(!read(&source, topic, &["-n", "300"]).is_empty());
    }
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &["--dry-run"]).expect_code(0);
    assert_eq!(
        target.dlog(["group", "ls", "-o", "json"]).ok().text().trim(),
        "[]",
        "a dry run moves nobody"
    );
    run(&target, "restore", &dir, &[])
        .expect_code(0)
        .expect_says(&["committed offsets were restored: 1"]);
    let log_start =
        |cluster: &Cluster| cluster.describe(TRIMMED)["partitions"][0]["log_start"].clone();
    assert_eq!(log_start(&source), log_start(&target));
    for topic in [MIXED, TRIMMED] {
        let [ours, theirs] = [&source, &target].map(|cluster| {
            let rest = read(cluster, topic, &[]);
            let mut lines: Vec<Vec<u8>> =
                rest.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
            lines.sort();
            lines
        });
        assert!(
            ours.len() > 100 && ours == theirs,
            "{topic}: {} lines, and {}",
            ours.len(),
            theirs.len()
        );
    }
    run(&target, "restore", &dir, &[]).expect_code(0);
    assert!(read(&target, MIXED, &[]).is_empty(), "an earlier backup takes nobody back");
    source.finish();
    target.finish();
}
