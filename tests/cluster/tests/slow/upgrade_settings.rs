//! Topic settings during and after an upgrade: nothing is stored that version 0.2 can't apply, and
//! its command line can describe, back up and restore whatever is stored later.

use dlog_cluster_tests::{Cluster, NodeOptions, Turn, Verb, binary, skip, wait};
use serde_json::{Value, json};
use std::path::Path;

/// Each needs a finished upgrade.
const NEW: [(&str, &str); 5] = [
    ("cleanup.policy", "none"),
    ("compression.type", "lz4"),
    ("max.batch.bytes", "10485760"),
    ("retention.bytes", "0"),
    ("segment.ms", "604800000"),
];

fn at(cluster: &Cluster, node: usize, binary: &Path, line: &str) -> Verb {
    Verb::of(
        binary,
        &format!("127.0.0.1:{}", cluster.nodes[node].options().client),
        line.split(' '),
    )
}

fn config(cluster: &Cluster, node: usize, binary: &Path) -> Value {
    wait::until_ok("the node knows the topic", wait::LONG, || {
        let ran = at(cluster, node, binary, "topic describe t -o json").run();
        if ran.code == Some(0) { Ok(ran.json()["config"].clone()) } else { Err(ran.to_string()) }
    })
}

/// Backs the cluster up, deletes the topic and restores it, all with one command line.
fn restore_with(cluster: &Cluster, binary: &Path, folder: &Path) {
    let before = config(cluster, 0, binary);
    at(cluster, 0, binary, "cluster backup").args([folder]).ok();
    at(cluster, 0, binary, "topic delete t --yes").ok();
    at(cluster, 0, binary, "cluster restore").args([folder]).ok();
    for node in 0..3 {
        wait::until_ok("the node has the restored settings", wait::LONG, || {
            let has = config(cluster, node, binary);
            if has == before { Ok(()) } else { Err(format!("{has} instead of {before}")) }
        });
    }
    assert_eq!(at(cluster, 0, binary, "consume t").ok().text(), "a\nb\n");
}

/// The names in a backup of the settings that weren't set.
fn defaults_in(folder: &Path) -> Value {
    let file = std::fs::read(folder.join("topics/t/topic.json")).expect("the topic's file");
    serde_json::from_slice::<Value>(&file).expect("JSON")["config_defaults"].take()
}

#[test]
fn new_settings_wait_for_the_upgrade_and_then_survive_either_backup() {
    let new = binary::dlog();
    let old = match binary::older("0.2.0") {
        Ok(old) => old,
        Err(why) => return skip("settings in an upgrade", &why),
    };
    let turn = Turn::take("upgrade-settings");
    let dir = turn.dir();
    let options = |(name, binary): (&str, &Path)| NodeOptions {
        binary: binary.into(),
        ..NodeOptions::new(dir, name)
    };
    let mut cluster =
        Cluster::form([("n1", &*new), ("n2", &*new), ("n3", &*old)].map(options).into());

    let asks_for_nothing =
        "--config min.insync.replicas=2 --config segment.ms=unlimited --config flush.ms=5";
    at(
        &cluster,
        0,
        &new,
        &format!("topic create t --config max.message.bytes=2048 {asks_for_nothing}"),
    )
    .ok();
    at(&cluster, 0, &new, &format!("topic alter t {asks_for_nothing}")).ok();
    at(&cluster, 0, &new, "produce t").stdin("a\nb\n").ok();
    for (key, value) in NEW {
        for command in ["topic alter t", "topic create u"] {
            let ran = at(&cluster, 0, &new, &format!("{command} --config {key}={value}")).run();
            ran.expect_code(1).expect_says(&[key, "finish-upgrade"]);
        }
    }
    for node in [0, 2] {
        at(&cluster, node, &new, "topic alter t --replicas 1")
            .run()
            .expect_code(1)
            .expect_says(&["upgrade"]);
    }
    assert_eq!(config(&cluster, 0, &old), config(&cluster, 2, &old), "a new node and an old one");
    restore_with(&cluster, &old, &dir.join("mixed-old"));
    restore_with(&cluster, &new, &dir.join("mixed-new"));

    assert_eq!(cluster.nodes[2].terminate(), 0);
    cluster.nodes[2].set_binary(&new);
    cluster.restart(2);
    cluster.wait_healthy();
    cluster.dlog(["cluster", "finish-upgrade"]).ok();
    for (key, value) in NEW {
        at(&cluster, 0, &old, &format!("topic alter t --config {key}={value}")).ok();
        assert_eq!(config(&cluster, 0, &old)[key], value);
    }
    let described = at(&cluster, 0, &new, "topic describe t").ok();
    assert!(described.text().contains("0  (acts as 1024)"), "{described}");
    restore_with(&cluster, &new, &dir.join("new"));
    at(&cluster, 0, &new, "cluster backup").args([dir.join("again")]).ok();
    let defaults = defaults_in(&dir.join("again"));
    assert!(defaults.as_array().expect("a list").contains(&json!("min.cleanable.dirty.ratio")));
    assert_eq!(defaults, defaults_in(&dir.join("new")), "a restore sets only what was set");
    restore_with(&cluster, &old, &dir.join("old"));
    cluster.finish();
}
