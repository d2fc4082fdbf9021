//! An upgrade from the last release under load, and the way back: node by node and all at once no
//! write fails and nothing is lost, until an operator finishes the upgrade; then the old version is
//! refused.

use crate::registry::record;
use crate::tier::{self, Folder};
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::{
    Cluster, Input, NodeOptions, Producing, Turn, Verb, acks, binary, skip, wait,
};
use rustix::process::Signal;
use serde_json::json;
use std::path::Path;
use std::time::Duration;

const TOPIC: &str = "flights";
/// Both versions upload its records in turn.
const TIERED: &str = "tiered";
const TIERED_STEP: usize = 1_500;
/// Exit codes: refused as unsafe, and a node that an operator must see to.
const UNSAFE: i32 = 11;
const NEEDS_OPERATOR: i32 = 12;

/// Returns the id that this version's command gives.
fn add_schema(cluster: &Cluster, binary: &Path, name: &str) -> u64 {
    let add = Verb::of(
        binary,
        &cluster.servers(),
        ["schema", "add", name, "-", "-o", "json", "--timeout", "60s"],
    );
    add.stdin(record(name, &[])).ok().json()["id"].as_u64().expect("an id")
}

/// A cluster with a store, whose nodes run these binaries.
fn form(dir: &Path, binaries: [&Path; 3]) -> Cluster {
    let folder = Folder::new(dir);
    let options = |(number, binary): (usize, &Path)| NodeOptions {
        binary: binary.to_path_buf(),
        env: tier::variables(&folder.url()),
        ..NodeOptions::new(dir, &format!("n{number}"))
    };
    Cluster::form((1..).zip(binaries).map(options).collect())
}

fn level(cluster: &Cluster) -> u64 {
    let status = cluster.dlog(["cluster", "status", "-o", "json"]).ok().json();
    status["level"].as_u64().unwrap_or_else(|| panic!("no level in {status}"))
}

/// What health says of an upgrade, once the cluster is healthy.
fn warnings(cluster: &Cluster) -> Vec<String> {
    wait::until_ok("the cluster is healthy", wait::LONG, || {
        let ran = cluster.dlog(["cluster", "health", "-o", "json"]).run();
        if ran.code != Some(0) {
            return Err(ran.to_string());
        }
        let health = ran.json();
        let codes = health["reasons"]
            .as_array()
            .expect("a list")
            .iter()
            .filter_map(|reason| reason["code"].as_str());
        Ok(codes
            .filter(|code| ["versions_differ", "upgrade_unfinished"].contains(code))
            .map(str::to_owned)
            .collect())
    })
}

/// One node after the other gets a binary, while records are acked.
fn replace_each(
    cluster: &mut Cluster,
    binary: &Path,
    producing: &mut Producing,
    mut between: impl FnMut(&Cluster, usize),
) {
    for node in 0..cluster.nodes.len() {
        assert_eq!(cluster.nodes[node].terminate(), 0, "{}", cluster.nodes[node].stderr());
        cluster.nodes[node].set_binary(binary);
        cluster.restart(node);
        cluster.wait_in_sync(TOPIC);
        producing.wait_more(50);
        between(cluster, node);
    }
}

/// All nodes are ended at once, in order or not, and started with a binary.
fn replace_all(cluster: &mut Cluster, binary: &Path, producing: &mut Producing, in_order: bool) {
    if in_order {
        cluster.nodes.iter_mut().for_each(|node| node.process().signal(Signal::TERM));
    }
    for node in &mut cluster.nodes {
        match in_order {
            true => assert_eq!(node.wait_end(), 0, "{}", node.stderr()),
            false => node.kill(),
        }
        node.set_binary(binary);
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    cluster.nodes.iter_mut().for_each(|node| node.wait_ready());
    cluster.wait_in_sync(TOPIC);
    producing.wait_more(50);
}

/// What an operator does, which leaves traces in the catalogue and in the logs.
fn administer(cluster: &Cluster, name: &str) {
    let settings = ["--config", "segment.bytes=65536", "--config", "retention.ms=86400000"];
    cluster.create_topic(name, 2, &settings);
    let lines: String = (0..2_000).map(|line| format!("{line} {}\n", "x".repeat(100))).collect();
    cluster
        .dlog(["produce", name, "--compression", "zstd", "--batch-bytes", "16KiB"])
        .stdin(lines)
        .ok();
    cluster.dlog(["topic", "alter", "--yes", name, "--config", "retention.bytes=1048576"]).ok();
    cluster.dlog(["produce", name, "--transaction", "--timeout", "60s"]).stdin("last\n").ok();
    let table = format!("{name}-table");
    cluster.dlog(["kv", "create", &table]).ok();
    cluster.dlog(["kv", "put", &table, "key", name, "--if-absent", "--timeout", "60s"]).ok();
    cluster.dlog(["consume", name, "-g", name, "--share", "-n", "1500", "--timeout", "60s"]).ok();
    let queue = format!("{name}-jobs");
    cluster
        .dlog(["queue", "create", &queue, "--topic", name, "--lock", "1h", "--timeout", "60s"])
        .ok();
    assert_eq!(
        cluster.dlog(["queue", "take", &queue, "--max-wait", "60s"]).ok().json_lines().len(),
        1
    );
    // A node that has just restarted can fall behind again under load, and a drain is then refused.
    let drained = wait::until_ok("n2 can be spared", wait::LONG, || {
        let ran = cluster.dlog(["node", "drain", "n2", "--wait"]).run();
        if ran.code == Some(UNSAFE) { Err(ran.to_string()) } else { Ok(ran) }
    });
    drained.expect_code(0);
    cluster.dlog(["node", "undrain", "n2", "--wait"]).ok();
}

/// The old version finds what [`administer`] has left under this name.
fn assert_old_continues(cluster: &Cluster, old: &Path, topic: &str) {
    let read = Verb::of(old, &cluster.servers(), ["consume", topic]).ok();
    assert_eq!(read.text().lines().count(), 2_001, "the old version reads what the new one wrote");
    let by_old = |line: String| Verb::of(old, &cluster.servers(), line.split(' ')).ok();
    assert_eq!(by_old(format!("kv get {topic}-table key --timeout 60s")).text(), topic);
    let rest = by_old(format!("consume {topic} -g {topic} --share --timeout 60s"));
    assert_eq!(rest.text().lines().count(), 501, "the group goes on where the new version left it");
    // The old command doesn't wait for an election.
    let line = format!("queue describe {topic}-jobs -o json --timeout 60s");
    let described = wait::until_ok("the old version describes the queue", wait::LONG, || {
        let ran = Verb::of(old, &cluster.servers(), line.split(' ')).run();
        if ran.code == Some(0) { Ok(ran.json()) } else { Err(ran.stderr) }
    });
    assert_eq!(described["locked"], 1);
}

/// The running version uploads part number `step` of the input. Then the command line of the old
/// version reads all parts so far, most of them from the store.
fn tier_more(cluster: &Cluster, input: &Input, step: usize, old: &Path) {
    let end = (step + 1) * TIERED_STEP;
    tier::produce(cluster, TIERED, &input.part(end - TIERED_STEP..end));
    tier::wait_status(cluster, TIERED, "new records are only in the store", |status| {
        status.local_start > (end - TIERED_STEP) as u64
    });
    let read = Verb::of(old, &cluster.servers(), ["consume", TIERED]).ok();
    assert!(read.stdout == input.part(0..end).bytes(), "other records after step {step}");
}

/// It asks for things that old nodes don't have.
fn back_up_with_new_command(cluster: &Cluster, dir: &Path) {
    for (folder, flags) in [("backup", &[][..]), ("survivor", &["--node", "n1"])] {
        Verb::new(&cluster.servers(), ["cluster", "backup"])
            .args([dir.join(folder)])
            .args(flags)
            .ok();
    }
}

/// The third node can't start with the old version, and then starts with the new one again.
fn assert_refused(cluster: &mut Cluster, old: &Path) {
    let node = &mut cluster.nodes[2];
    assert_eq!(node.terminate(), 0);
    node.set_binary(old);
    node.start();
    assert_eq!(node.wait_end(), NEEDS_OPERATOR, "{}", node.stderr());
    assert!(
        node.stderr().contains("Start this node with the version that the others run"),
        "{}",
        node.stderr()
    );
    node.set_binary(&binary::dlog());
    cluster.restart(2);
}

#[test]
fn the_old_version_can_come_back_until_the_upgrade_is_finished() {
    let new = binary::dlog();
    let old = match binary::released() {
        Ok(old) => old,
        Err(why) => return skip("upgrade", &why),
    };
    let turn = Turn::take("upgrade");
    let input = Input::sample();
    let mut cluster = form(turn.dir(), [&old; 3]);
    cluster.create_topic(TOPIC, 6, &["--replicas", "3"]);
    tier::create_topic(&cluster, TIERED, 1, &[]);
    tier_more(&cluster, &input, 0, &old);
    back_up_with_new_command(&cluster, turn.dir());
    let before = level(&cluster);
    let mut producing =
        Producing::flights(&cluster, TOPIC, &input, input.len() / 40, &["--timeout", "2m"]);

    replace_each(&mut cluster, &new, &mut producing, |cluster, node| {
        if node == 0 {
            assert_eq!(warnings(cluster), ["versions_differ", "upgrade_unfinished"]);
            cluster
                .dlog(["cluster", "finish-upgrade"])
                .run()
                .expect_code(UNSAFE)
                .expect_says(&["n2 runs dlog 0.9.0"]);
            administer(cluster, "mixed");
        }
    });
    assert_eq!(warnings(&cluster), ["upgrade_unfinished"]);
    administer(&cluster, "upgraded");
    cluster.dlog(["cluster", "defaults", "--config", "segment.ms=1d"]).ok();
    tier_more(&cluster, &input, 1, &old);
    let plan = cluster.dlog(["cluster", "finish-upgrade", "--dry-run", "-o", "json"]).ok().json();
    let version = env!("CARGO_PKG_VERSION");
    let wanted = json!({
        "level_before": before,
        "level": before + 1,
        "versions": [version],
        "changed": false,
        "compacted_topics": [],
        "users_without_certificate": [],
    });
    assert_eq!(plan, wanted);
    assert_eq!(level(&cluster), before);
    assert_eq!([add_schema(&cluster, &old, "A"), add_schema(&cluster, &new, "B")], [1, 2]);
    crate::queues::upgrade::let_jobs_die(&cluster, &old, &new);

    replace_each(&mut cluster, &old, &mut producing, |_, _| {});
    assert_eq!(warnings(&cluster), [""; 0]);
    tier_more(&cluster, &input, 2, &old);
    assert_eq!(["B", "C"].map(|name| add_schema(&cluster, &old, name)), [2, 3]);
    crate::queues::upgrade::retry_and_reject(&cluster, &old);
    replace_all(&mut cluster, &new, &mut producing, true);
    administer(&cluster, "again");
    replace_all(&mut cluster, &old, &mut producing, false);
    for topic in ["mixed", "upgraded", "again"] {
        assert_old_continues(&cluster, &old, topic);
    }
    let defaults = Verb::of(&old, &cluster.servers(), ["cluster", "defaults", "-o", "json"]).ok();
    assert!(defaults.text().contains("86400000"), "{defaults}");
    replace_all(&mut cluster, &new, &mut producing, false);

    cluster.dlog(["cluster", "finish-upgrade"]).ok();
    assert_eq!(level(&cluster), before + 1);
    assert_eq!(warnings(&cluster), [""; 0]);
    cluster.dlog(["cluster", "finish-upgrade"]).ok().expect_says(&["no upgrade to finish"]);
    assert_eq!([add_schema(&cluster, &new, "C"), add_schema(&cluster, &old, "D")], [3, 4]);
    crate::queues::upgrade::retry_and_reject(&cluster, &new);
    assert_refused(&mut cluster, &old);
    tier_more(&cluster, &input, 3, &old);

    let produced = producing.finish(Duration::from_secs(300));
    produced.assert_all_acked(input.len());
    cluster.wait_healthy();
    let rows = cluster.consume(TOPIC, None);
    input.assert_exact("what the cluster gives", &rows);
    acks::assert_kept(&produced.acks, &rows, |line| input.events[line - 1].line.clone());
    cluster.finish();
}

#[test]
fn old_and_new_nodes_together_keep_their_retention_and_their_leaders() {
    let (new, old) = match binary::released() {
        Ok(old) => (binary::dlog(), old),
        Err(why) => return skip("upgrade", &why),
    };
    let turn = Turn::take("mixed-retention");
    let cluster = form(turn.dir(), [&old, &new, &old]);
    cluster.create_topic(TOPIC, 3, &["--config", "retention.ms=1ms"]);
    wait::until("each node leads a partition", wait::LONG, || {
        (cluster.leaders(TOPIC).len() == 3).then_some(())
    });
    let each = |key: &str| {
        Vec::from_iter(partitions(&cluster.describe(TOPIC)).iter().map(|it| it[key].clone()))
    };
    let terms = each("term");
    for partition in ["0", "1", "2"] {
        cluster.dlog(["produce", TOPIC, "-p", partition]).stdin("old in a moment\n").ok();
    }
    // That takes two passes of retention, and so longer than a round of probes.
    wait::until("each leader deletes its record", wait::LONG, || {
        (each("log_start") == [1, 1, 1]).then_some(())
    });
    assert_eq!(each("term"), terms);
    assert_eq!(warnings(&cluster), ["versions_differ", "upgrade_unfinished"]);
    cluster.finish();
}

#[test]
fn a_cluster_begins_at_what_its_oldest_founder_understands() {
    let new = binary::dlog();
    let turn = Turn::take("founders");
    let newest = form(&turn.dir().join("new"), [&new; 3]);
    assert_eq!(warnings(&newest), [""; 0], "there is nothing to finish");
    let level_of_new = level(&newest);
    newest.finish();
    match binary::released() {
        Ok(old) => {
            let mixed = form(&turn.dir().join("mixed"), [&new, &old, &new]);
            assert_eq!(warnings(&mixed), ["versions_differ", "upgrade_unfinished"]);
            assert_eq!(level(&mixed), level_of_new - 1);
            mixed.finish();
        }
        Err(why) => skip("founders of two versions", &why),
    }
}
