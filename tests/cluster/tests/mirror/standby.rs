//! A standby has its source's settings, knows its own age, and takes over only from the source that
//! is lost.

use super::{codes, mirror, offsets, produce, single, start_mirror, states};
use crate::gaps::run;
use dlog_cluster_tests::scrape::Scrape;
use dlog_cluster_tests::{Cluster, Turn, wait};

#[test]
fn a_standby_takes_over_with_all_settings_and_tells_its_age() {
    let turn = Turn::take("mirror-standby");
    let [mut source, other, mut standby] =
        ["source", "other", "standby"].map(|name| single(&turn, name));
    run(&source, "topic create full --config retention.bytes=16KiB --config retention.discard=new");
    run(
        &source,
        "topic create table --config cleanup.policy=compact --config kv.partitioner=murmur2",
    );
    run(&source, "kv put table key value");
    source.dlog(["produce", "full"]).stdin("a record\n".repeat(5000)).run();
    let end = offsets(&source, "full")[0]["high_watermark"].take();
    run(&other, "topic create theirs");
    mirror(&other, &standby, "run --once").expect_code(0);
    let running = start_mirror(&source, &standby, &turn.dir().join("mirror"));
    let current_ms =
        || mirror(&source, &standby, "status").json()["topics"][0]["current_ms"].as_u64();
    wait::until("the copy is complete", wait::LONG, current_ms);

    drop(running);
    source.nodes[0].kill();
    standby.nodes[0].kill();
    standby.restart(0);
    let line =
        format!("mirror status -o json --timeout 1s --topic full --source {}", source.servers());
    let alone = standby.dlog(line.split(' ')).run().expect_code(1);
    let copy = alone.json()["topics"][0].take();
    assert_eq!(codes(&alone), ["source_unknown"]);
    assert_eq!(copy["partitions"][0]["end"], end);
    let now = std::time::UNIX_EPOCH.elapsed().expect("a time").as_secs_f64();
    let at_least = now - 0.001 - copy["current_ms"].as_f64().expect("a time") / 1000.0;
    let age = Scrape::of(&standby.nodes[0]).value("dlog_mirror_age_seconds{topic=\"full\"}");
    assert!((at_least..at_least + 600.0).contains(&age), "{age} beside {at_least}");

    mirror(&source, &standby, "promote --force --yes")
        .expect_code(2)
        .expect_says(&["several sources", "theirs"]);
    let forced = mirror(&source, &standby, "promote --force --yes --exclude theirs").expect_code(0);
    assert_eq!(forced.expect_says(&["loss is unknown"]).json()["verdict"], "unknown");
    assert_eq!(states(&mirror(&other, &standby, "status").expect_code(0)), ["mirroring"]);
    assert_eq!(run(&standby, "kv get table key").text().trim(), "value");
    standby
        .dlog(["produce", "full", "--timeout", "1s"])
        .stdin("x\n")
        .run()
        .expect_says(&["is full"]);
    assert_eq!(offsets(&standby, "full")[0]["log_start"], 0);
    [other, standby].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_restored_cluster_becomes_a_standby() {
    let turn = Turn::take("mirror-seed");
    let [source, standby] = ["source", "standby"].map(|name| single(&turn, name));
    run(&source, "topic create t");
    produce(&source, "t", 0..10);
    let saved = turn.dir().join("saved");
    source.dlog(["cluster", "backup"]).args([&saved]).ok();
    standby.dlog(["cluster", "restore", "--keep-offsets"]).args([&saved]).ok();
    produce(&source, "t", 10..20);
    let refused = mirror(&source, &standby, "run --once").expect_code(10).json();
    let advice = refused["findings"][0]["next"]
        .as_str()
        .and_then(|next| next.rsplit('`').nth(1)?.strip_prefix("dlog "));
    run(&standby, advice.expect("a command"));
    mirror(&source, &standby, "run --once").expect_code(0);
    assert_eq!(
        mirror(&source, &standby, "verify").expect_code(0).json()["topics"][0]["records"],
        20
    );
    [source, standby].into_iter().for_each(Cluster::finish);
}

#[test]
fn an_offline_partition_holds_up_no_other_topic_or_group() {
    let turn = Turn::take("mirror-offline");
    let mut source = Cluster::start_in(&turn.dir().join("source"), 3, &[]);
    let standby = single(&turn, "standby");
    source.create_topic("frail", 3, &["--replicas", "1"]);
    source.create_topic("sound", 1, &[]);
    run(&source, "consume sound --group g");
    mirror(&source, &standby, "run --once").expect_code(0);
    run(&source, "topic alter frail --config retention.ms=1h --yes");
    let dead = source.index_of(&source.leader_of("frail", 0));
    source.nodes[dead].kill();
    produce(&source, "sound", 0..10);
    run(&source, "consume sound --group g --read linearizable");
    wait::until_ok("the other topic and its group are copied", wait::LONG, || {
        let line = format!("mirror run --once -o json --timeout 3s --source {}", source.servers());
        let ran = standby.dlog(line.split(' ')).run().expect_code(10);
        let is_copied =
            states(&ran) == ["failed", "mirroring"] && ran.json()["groups"][0]["state"] == "equal";
        if is_copied { Ok(()) } else { Err(ran.to_string()) }
    });
    assert_eq!(offsets(&standby, "sound")[0]["high_watermark"], 10);
    standby.finish();
}
