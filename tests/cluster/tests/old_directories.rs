//! Data directories that a release made (`tests/data/directories`) are opened, whether their
//! node was stopped or killed: nothing in them is lost, and they go on.

mod migration;
mod version_0_4;
mod version_0_5;
mod version_0_6;
mod version_0_7;
mod version_0_8;
mod version_0_9;

use crate::tier;
use dlog_cluster_tests::{Cluster, Input, Node, NodeOptions, Turn, Verb, repository, wait};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The directories of all releases name the same ports.
pub fn lock_ports() -> MutexGuard<'static, ()> {
    static PORTS: Mutex<()> = Mutex::new(());
    PORTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Unpacks what a release made.
pub fn unpack(commit: &str, into: &Path) {
    extract(&format!("released-{commit}"), into);
}

/// Starts the one node of a folder in `special-cases.tar.zst`.
pub fn start_single(turn: &Turn, folder: &str) -> Cluster {
    let dir = turn.dir().join(folder);
    if !dir.exists() {
        extract("special-cases", turn.dir());
    }
    let cluster = Cluster::form(vec![NodeOptions::new(&dir, "n1")]);
    cluster.wait_healthy();
    cluster
}

fn extract(name: &str, into: &Path) {
    let path = repository().join(format!("tests/data/directories/{name}.tar.zst"));
    let mut tar = Command::new("tar")
        .arg("-x")
        .arg("-C")
        .arg(into)
        .stdin(Stdio::piped())
        .spawn()
        .expect("tar runs");
    let archive = File::open(path).expect("it is there");
    zstd::stream::copy_decode(archive, tar.stdin.take().expect("piped")).expect("an archive");
    assert!(tar.wait().expect("it ends").success());
}

/// Starts the three nodes of a release's directories: their catalogue names these ports.
#[track_caller]
fn start_released(dir: &Path, flags: impl Fn(&str) -> Vec<String>) -> Cluster {
    let mut cluster = released_cluster(dir, flags);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.nodes.iter_mut().for_each(Node::wait_ready);
    cluster
}

/// Those nodes before their start.
#[track_caller]
fn released_cluster(dir: &Path, flags: impl Fn(&str) -> Vec<String>) -> Cluster {
    let options =
        |number| NodeOptions { flags: flags(&format!("n{number}")), ..released_node(dir, number) };
    Cluster { nodes: (1..=3).map(options).map(Node::new).collect(), login: None }
}

/// The options of a node of a release's directories, once its ports are free.
#[track_caller]
fn released_node(dir: &Path, number: u16) -> NodeOptions {
    let client = 27_001 + 10 * number;
    wait::until("nobody else uses the ports", wait::LONG, || {
        (client..=client + 2)
            .all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
            .then_some(())
    });
    NodeOptions {
        client,
        peer: client + 1,
        ops: client + 2,
        ..NodeOptions::new(dir, &format!("n{number}"))
    }
}

/// SHA-256 of everything in a topic as JSON, its lines sorted by bytes.
#[track_caller]
fn digest(cluster: &Cluster, topic: &str) -> String {
    let read = cluster.dlog(["consume", topic, "-f", "json"]).ok();
    let mut lines: Vec<&str> = read.text().lines().collect();
    lines.sort_unstable();
    sha256(&lines.iter().map(|line| format!("{line}\n")).collect::<String>())
}

fn sha256(text: &str) -> String {
    Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Finishes the upgrade, stops the nodes, and checks every checksum of their directories.
#[track_caller]
pub fn finish_and_verify(mut cluster: Cluster) {
    let finished = cluster.dlog(["cluster", "finish-upgrade", "-o", "json"]).ok().json();
    assert!(finished["level_before"].as_u64() >= Some(dlog_replication::LEVEL_BEFORE.into()));
    assert_eq!(finished["level"], dlog_replication::LEVEL);
    cluster.nodes.iter_mut().for_each(|node| assert_eq!(node.terminate(), 0));
    for node in 0..3 {
        let data = cluster.data_dir(node).display().to_string();
        cluster.dlog(["verify", "--data-dir", &data]).ok();
    }
}

/// The directories of a cluster of three, two nodes stopped in order and one killed; beside them
/// `expect.txt`: for each topic the digest of its records, and its offsets.
#[test]
fn of_version_0_1_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    unpack("10476b0", turn.dir());
    let expected = fs::read_to_string(turn.dir().join("expect.txt")).expect("it is there");
    let expected: Vec<&str> = expected.lines().collect();

    let cluster = start_released(turn.dir(), |_| Vec::new());
    cluster.wait_healthy();
    for (topic, expected) in ["plain", "small"].into_iter().zip(expected.chunks(2)) {
        let offsets = || cluster.dlog(["offsets", topic, "-o", "json"]).ok().json();
        let before: Value = serde_json::from_str(expected[1]).expect("offsets");
        let released = ["partition", "log_start", "high_watermark", "at"];
        assert_eq!(fields(&offsets(), &released), fields(&before, &released), "{topic}");
        assert_eq!(
            expected[0].split(' ').next(),
            Some(digest(&cluster, topic).as_str()),
            "{topic}"
        );
        cluster.dlog(["produce", topic, "--partition", "1"]).stdin("one\ntwo\n").ok();
        let end = |offsets: &Value| offsets[1]["high_watermark"].as_u64().expect("a number");
        assert_eq!(end(&offsets()), end(&before) + 2, "{topic}");
    }
    finish_and_verify(cluster);
}

/// These fields of each object in a list.
fn fields(list: &Value, names: &[&str]) -> Value {
    let each = list.as_array().unwrap_or_else(|| panic!("no list: {list}")).iter();
    each.map(|object| Value::from_iter(names.iter().map(|name| object[name].clone()))).collect()
}

/// SHA-256 of the newest value of each key, as Python's `json.dumps(…, sort_keys=True)` prints
/// them.
pub fn digest_of_newest(cluster: &Cluster, topic: &str) -> String {
    let records = cluster.dlog(["consume", topic, "-f", "json"]).ok().json_lines();
    let mut newest = BTreeMap::from_iter(
        records.iter().map(|record| (record["key"].as_str(), &record["value"])),
    );
    // A tombstone deletes its key.
    newest.retain(|_, value| !value.is_null());
    let pairs =
        Vec::from_iter(newest.iter().map(|(key, value)| format!("{}: {value}", json!(key))));
    sha256(&format!("{{{}}}", pairs.join(", ")))
}

fn committed(cluster: &Cluster, group: &str) -> Value {
    let described = cluster.dlog(["group", "describe", group, "-o", "json"]).ok().json();
    fields(&described["positions"], &["topic", "partition", "committed"])
}

#[track_caller]
fn assert_has_the_user(cluster: &Cluster) {
    let shown = cluster.dlog(["user", "describe", "shop", "-o", "json"]).ok().json().to_string();
    assert!(["grown", "orders*", "10485760"].iter().all(|part| shown.contains(part)), "{shown}");
}

fn expectations(dir: &Path) -> Value {
    fs::read_to_string(dir.join("expect.json")).expect("it is there").parse().expect("JSON")
}

/// Compares offsets, records and committed offsets with an `expect.json`.
#[track_caller]
fn assert_holds(cluster: &Cluster, expected: &Value) {
    let each = |key: &str| expected[key].as_object().expect("an object");
    for (topic, wanted) in each("offsets") {
        let offsets = cluster.dlog(["offsets", topic, "-o", "json"]).ok().json();
        assert_eq!(&fields(&offsets, &["log_start", "high_watermark"]), wanted, "{topic}");
    }
    each("records")
        .iter()
        .for_each(|(topic, wanted)| assert_eq!(&digest(cluster, topic), wanted, "{topic}"));
    if expected.get("groups").is_some() {
        each("groups")
            .iter()
            .for_each(|(group, wanted)| assert_eq!(&committed(cluster, group), wanted, "{group}"));
    }
}

/// Starts the directories of version 0.2, whose migration waits because of the compacted topic
/// `latest`. Also returns their `expect.json`.
pub fn launch_version_0_2(dir: &Path) -> (Cluster, Value) {
    let cluster = launch_closed("ce388af", dir);
    migration::await_obstacle(&cluster, "topic latest");
    (cluster, expectations(dir))
}

/// Starts a release's directories with new certificates. Also returns their `expect.json`.
fn start_closed(commit: &str, dir: &Path) -> (Cluster, Value) {
    let mut cluster = launch_closed(commit, dir);
    cluster.nodes.iter_mut().for_each(Node::wait_ready);
    cluster.wait_healthy();
    (cluster, expectations(dir))
}

fn launch_closed(commit: &str, dir: &Path) -> Cluster {
    unpack(commit, dir);
    let certs = dir.join("certs");
    let members = "n1=127.0.0.1:27012,n2=127.0.0.1:27022,n3=127.0.0.1:27032";
    Verb::new("", ["cert", "new", "--initial-cluster", members]).args([&certs]).ok();
    let mut cluster = released_cluster(dir, |name| {
        vec!["--certs".into(), certs.join(name).display().to_string()]
    });
    cluster.login = Some(certs.join("admin.login"));
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster
}

/// As above, with added partitions, a trim, consumer groups and a user; beside them `expect.json`
/// and a backup.
#[test]
fn and_the_backup_of_version_0_2_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    let (cluster, expected) = launch_version_0_2(turn.dir());
    cluster.dlog(["cluster", "finish-upgrade"]).ok();
    cluster.wait_healthy();
    assert_holds(&cluster, &expected);
    assert_eq!(digest_of_newest(&cluster, "latest"), expected["newest_of_latest"]);
    assert_has_the_user(&cluster);

    let restored = Cluster::start_closed(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore"]).args([turn.dir().join("backup")]).ok();
    assert_eq!(digest(&restored, "grown"), expected["records"]["grown"]);
    assert_eq!(digest_of_newest(&restored, "latest"), expected["newest_of_latest"]);
    assert_eq!(committed(&restored, "theirs"), expected["groups"]["theirs"]);
    assert_has_the_user(&restored);
    // Offsets begin at 0 there, and the group goes on with the same record.
    let rest =
        |cluster: &Cluster| cluster.dlog(["consume", "trimmed", "--group", "ours"]).ok().stdout;
    assert_eq!(rest(&restored), rest(&cluster));
    restored.finish();

    // The new version goes on with the old backup.
    cluster.dlog(["produce", "grown", "--partition", "3"]).stdin("one\ntwo\n").ok();
    let saved = cluster
        .dlog(["cluster", "backup", "-o", "json"])
        .args([turn.dir().join("backup")])
        .ok()
        .json();
    assert_eq!(saved["new_records"], 2, "{saved}");
    cluster.dlog(["produce", "grown", "--transaction"]).stdin("one\n").ok();
    finish_and_verify(cluster);
}

/// With compacted, tiered, full and encrypted topics and with transactions; beside them the object
/// store, `expect.json` and a backup.
#[test]
fn and_the_store_and_backup_of_version_0_3_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    let dir = turn.dir();
    unpack("1d6f007a", dir);
    let expected = expectations(dir);
    let store = format!("file://{}", dir.join("store").display());
    let cluster = start_released(dir, |_| tier::flags(&store).map(str::to_owned).into());
    cluster.wait_healthy();
    assert_holds(&cluster, &expected);
    assert_eq!(digest_of_newest(&cluster, "latest"), expected["newest_of_latest"]);
    let tiered = tier::status(&cluster, "history")[0];
    assert!(tiered.local_start > 0, "the oldest records came from the store: {tiered:?}");
    let listed = cluster.dlog(["transaction", "list", "--all", "-o", "json"]).ok().json();
    assert_eq!(fields(&listed, &["id", "state"]), expected["transactions"]);
    let assert_opens = |cluster: &Cluster| {
        let read = cluster
            .dlog(["consume", "sealed", "--any-producer", "--decrypt-with"])
            .args([dir.join("reader.key")])
            .ok();
        assert_eq!(sha256(read.text()), expected["opened_sealed"]);
    };
    assert_opens(&cluster);
    cluster
        .dlog(["produce", "jobs"])
        .stdin("one\n")
        .run()
        .expect_code(1)
        .expect_says(&["topic_full"]);

    let second_store = tier::Folder::new(&dir.join("restored")).url();
    let restored = Cluster::start_in(&dir.join("restored"), 1, &tier::flags(&second_store));
    restored.dlog(["cluster", "restore"]).args([dir.join("backup")]).ok();
    for (topic, count) in expected["counts"].as_object().expect("an object") {
        let values = |cluster: &Cluster| {
            let records = cluster.dlog(["consume", topic, "-f", "json"]).ok().json_lines();
            let mut values =
                Vec::from_iter(records.iter().map(|record| record["value"].to_string()));
            values.sort_unstable();
            values
        };
        let found = values(&restored);
        assert!(found == values(&cluster) && found.len() == *count, "{topic}");
    }
    assert_eq!(digest_of_newest(&restored, "latest"), expected["newest_of_latest"]);
    assert_opens(&restored);
    restored.finish();

    // The new version goes on with the old transactional id, compaction, objects and backup.
    cluster.dlog(["produce", "ledger", "--transactional-id", "load"]).stdin("one\ntwo\n").ok();
    cluster.dlog(["topic", "compact", "latest", "--wait"]).ok();
    assert_eq!(digest_of_newest(&cluster, "latest"), expected["newest_of_latest"]);
    tier::produce(&cluster, "history", &Input::sample().first(1_000));
    tier::wait_status(&cluster, "history", "more is uploaded", |status| {
        status.tiered_end > tiered.tiered_end
    });
    let saved =
        cluster.dlog(["cluster", "backup", "-o", "json"]).args([dir.join("backup")]).ok().json();
    assert_eq!(saved["new_records"], 1_002, "{saved}");
    finish_and_verify(cluster);
}
