//! Whatever a copy lacks is told, and keeps `promote` from going on.

use super::{codes, mirror, offsets, produce, single, start_mirror, states};
use crate::gaps::{numbers, run};
use crate::transactions::Writer;
use dlog_cluster_tests::scrape::Scrape;
use dlog_cluster_tests::{Cluster, Turn, wait};

#[test]
fn retention_follows_the_source_unless_an_operator_has_chosen_it() {
    let turn = Turn::take("mirror-retention");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    run(&source, "topic create altered flagged stale --config retention.ms=1h");
    run(&source, "topic create sized --config retention.bytes=16KiB");
    ["altered", "flagged", "stale"].iter().for_each(|topic| produce(&source, topic, 0..10));
    // The source keeps its active segment. The copy's are small, and would go at once.
    mirror(&source, &target, "run --once --topic sized --config segment.bytes=64KiB")
        .expect_code(0);
    for _ in 0..4 {
        source.dlog(["produce", "sized"]).stdin(format!("{}\n", "x".repeat(1000)).repeat(100)).ok();
    }
    run(&source, "consume sized --group g -n 5");
    mirror(&source, &target, "run --once --topic flagged --config retention.ms=unlimited")
        .expect_code(0);
    mirror(&source, &target, "run --once").expect_code(0);
    run(&target, "topic alter altered --config retention.ms=365d");
    // This topic shows when retention has had its turn.
    run(&target, "topic create clock --config retention.ms=1ms");
    produce(&target, "clock", 0..1);
    wait::until("retention runs", wait::LONG, || {
        (offsets(&target, "clock")[0]["log_start"] == 1).then_some(())
    });
    assert_eq!(offsets(&target, "sized")[0]["log_start"], 0);

    for topic in ["altered", "flagged", "stale"] {
        run(&source, &format!("topic trim {topic} -p 0 --to 10 --yes"));
    }
    mirror(&source, &target, "run --once").expect_code(0);
    run(&source, "topic alter stale --config retention.ms=unlimited");
    let refused = mirror(&source, &target, "promote")
        .expect_code(11)
        .expect_says(&["these groups need them: g"]);
    assert_eq!(codes(&refused), ["expiring"]);
    mirror(&source, &target, "promote --topic sized --config retention.bytes=unlimited")
        .expect_code(0);
    mirror(&source, &target, "promote").expect_code(0);
    for (topic, retention, start) in
        [("altered", "31536000000", 0), ("flagged", "unlimited", 0), ("stale", "unlimited", 10)]
    {
        assert_eq!(target.describe(topic)["config"]["retention.ms"], retention, "{topic}");
        assert_eq!(offsets(&target, topic)[0]["log_start"], start, "{topic}");
    }
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn every_command_tells_what_only_the_source_has_or_had() {
    let turn = Turn::take("mirror-losses");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    run(&source, "topic create empty filled grown held trimmed");
    ["filled", "held", "trimmed"].iter().for_each(|topic| produce(&source, topic, 0..10));
    mirror(&source, &target, "run --once").expect_code(0);
    run(&target, "topic trim trimmed -p 0 --to 4 --yes");
    for topic in ["empty", "filled"] {
        produce(&source, topic, 0..100);
        run(&source, &format!("topic trim {topic} -p 0 --to 50 --yes"));
    }
    run(&source, "topic alter grown --partitions 2 --yes");
    run(&source, "topic create absent");
    for topic in ["absent", "grown", "trimmed"] {
        mirror(&source, &target, &format!("verify --topic {topic}")).expect_code(5);
    }
    mirror(&source, &target, "status --topic absent --topic grown").expect_code(0);

    let mut writer = Writer::new(&source, "writer");
    let open = writer.open("held", 0, &["10"]);
    produce(&source, "held", 11..21);
    let held = mirror(&source, &target, "status --topic held")
        .expect_code(0)
        .expect_says(&["open transaction"])
        .json();
    assert_eq!(
        ["lag", "source_end", "source_high_watermark"]
            .map(|key| &held["topics"][0]["partitions"][0][key]),
        [11, 10, 21]
    );
    open.commit();

    let says = [
        "offsets 0 to 49 of empty/0",
        "offsets 10 to 49 of filled/0",
        "offsets 0 to 3 of trimmed/0",
    ];
    for (line, code) in
        [("status", 10), ("run --once", 10), ("status", 10), ("verify", 5), ("promote", 11)]
    {
        assert_eq!(
            mirror(&source, &target, line).expect_code(code).expect_says(&says).json()["verdict"],
            "incomplete"
        );
    }
    wait::until("health warns of both", wait::LONG, || {
        (target.reasons("mirror_loss").len() == 2).then_some(())
    });
    assert_eq!(Scrape::of(&target.nodes[0]).sum("dlog_mirror_lost_offsets", "").round() as u64, 90);
    mirror(&source, &target, "run --once --accept-loss --topic empty").expect_code(0);
    mirror(&source, &target, "status --topic empty").expect_code(0);
    run(&source, "topic create new");
    produce(&source, "new", 0..3);
    let promoted =
        mirror(&source, &target, "promote --accept-loss").expect_code(0).expect_says(&says[1..]);
    assert_eq!(
        (states(&promoted), numbers(&run(&target, "consume new"))),
        (vec!["promoted".to_owned(); 7], vec![0, 1, 2])
    );
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_key_whose_tombstone_expired_uncopied_is_found() {
    let turn = Turn::take("mirror-tombstones");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    run(&source, "topic create t --config cleanup.policy=compact --config delete.retention.ms=0");
    crate::gaps::write(&source, "t", [("gone", Some(0)), ("kept", Some(1))]);
    mirror(&source, &target, "run --once").expect_code(0);
    mirror(&source, &target, "promote --dry-run").expect_code(0);
    crate::gaps::write(&source, "t", [("gone", None), ("kept", Some(3))]);
    wait::until("the tombstone expires", wait::LONG, || {
        run(&source, "topic compact t --wait");
        (super::records(&source, "t").len() == 1).then_some(())
    });
    mirror(&source, &target, "promote")
        .expect_code(11)
        .expect_says(&["the record at offset 0 is extra"]);
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_promoted_name_is_left_alone_and_late_records_are_told() {
    let turn = Turn::take("mirror-promoted");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    run(&source, "topic create deleted late renewed");
    ["deleted", "late", "renewed"].iter().for_each(|topic| produce(&source, topic, 0..10));
    mirror(&source, &target, "run --once").expect_code(0);
    mirror(&source, &target, "promote").expect_code(0);
    run(&target, "topic delete deleted renewed --yes");
    run(&target, "topic create renewed");
    produce(&source, "late", 10..15);
    produce(&target, "late", 20..25);

    let says = ["the offsets 10 to 14 of late/0"];
    let running = start_mirror(&source, &target, &turn.dir().join("mirror"));
    wait::until("it is told", wait::LONG, || running.stderr().contains(says[0]).then_some(()));
    for (line, code) in [("status", 10), ("run --once", 10), ("promote", 11)] {
        let ran = mirror(&source, &target, line).expect_code(code).expect_says(&says);
        assert_eq!(states(&ran), ["promoted"; 3]);
        assert_eq!(ran.json()["topics"][1]["partitions"][0]["lag"], 5);
    }
    mirror(&source, &target, "verify --topic late").expect_code(5).expect_says(&says);
    assert!(target.try_describe("deleted").is_err());
    produce(&target, "renewed", 7..8);
    assert_eq!(numbers(&run(&target, "consume renewed")), [7]);
    drop(running);
    run(&source, "topic trim late -p 0 --to 15 --yes");
    mirror(&source, &target, "status --topic late")
        .expect_code(10)
        .expect_says(&[says[0], "deleted those below 15"]);
    run(&source, "topic delete late --yes");
    run(&source, "topic create late forgotten");
    mirror(&source, &target, "status --promoted --topic late").expect_code(0);
    mirror(&source, &target, "status --topic forgotten").expect_code(0).expect_says(&["absent"]);
    mirror(&source, &target, "status --promoted")
        .expect_code(10)
        .expect_says(&["forgotten is not promoted"]);
    produce(&source, "late", 0..12);
    mirror(&source, &target, "status --topic late")
        .expect_code(10)
        .expect_says(&["0 to 11 of late/0", "created again"]);
    assert_eq!(
        states(&mirror(&source, &target, "run --once --recopy --topic deleted").expect_code(0)),
        ["mirroring"]
    );
    assert_eq!(numbers(&run(&target, "consume deleted")), Vec::from_iter(0..10));
    [source, target].into_iter().for_each(Cluster::finish);
}
