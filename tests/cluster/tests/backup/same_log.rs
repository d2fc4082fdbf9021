//! A restore gives each record its offset, and lets no waiting consumer miss one.

use super::changes::{read, start};
use super::{dlog, run};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, binary, skip, verb, wait};
use std::path::Path;

fn with_offsets(cluster: &Cluster, topic: &str) -> String {
    dlog(cluster, &format!("consume {topic} -f %o:%v,")).ok().text().to_owned()
}

#[test]
fn deleted_records_stay_out_unless_they_are_asked_for_and_none_is_deleted() {
    let turn = Turn::take("restore-deleted");
    let (source, standby, dir) = start(&turn);
    source.create_topic("t", 1, &[]);
    source.produce_numbers("t", 0..3);
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&standby, "restore", &dir, &[]).expect_code(0);
    source.produce_numbers("t", 3..4);
    dlog(&source, "topic trim t --to 2 --yes").ok();
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&standby, "restore", &dir, &[]).expect_code(0);
    assert_eq!(with_offsets(&standby, "t"), "0:0,1:1,2:2,3:3,");

    for (flags, said, records) in [
        (&[][..], "2 records that were trimmed or had expired stay out", "2:2,3:3,"),
        (
            &["--with-deleted"],
            "2 records that were trimmed or had expired come back",
            "0:0,1:1,2:2,3:3,",
        ),
    ] {
        dlog(&standby, "topic delete t --yes").ok();
        run(&standby, "restore", &dir, flags).expect_code(0).expect_says(&[said]);
        run(&standby, "restore", &dir, &[]).expect_code(0).expect_says(&["already present"]);
        standby.produce("t", "new\n");
        assert_eq!(with_offsets(&standby, "t"), format!("{records}4:new,"));
    }
    [source, standby].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_protected_topic_is_filled_if_it_is_empty_and_stays_protected() {
    let turn = Turn::take("restore-protected");
    let (source, target, dir) = start(&turn);
    for (topic, is_protected) in [("both", true), ("target", false)] {
        let own = format!("protected={is_protected}");
        source.create_topic(topic, 1, &["--config", "retention.ms=7d"]);
        source.produce_numbers(topic, 0..2);
        dlog(&source, &format!("topic trim {topic} --to 1 --yes")).ok();
        dlog(&source, &format!("topic alter {topic} --config {own}")).ok();
        target.create_topic(
            topic,
            1,
            &["--config", "protected=true", "--config", "retention.ms=7d"],
        );
    }
    let restore = |number| {
        ["both", "target"]
            .iter()
            .for_each(|topic| source.produce_numbers(topic, number..number + 1));
        run(&source, "backup", &dir, &[]).expect_code(0);
        run(&target, "restore", &dir, &[])
    };
    restore(2).expect_code(0);
    for topic in ["both", "target"] {
        assert_eq!(with_offsets(&target, topic), "1:1,2:2,");
        let config = &target.describe(topic)["config"];
        assert_eq!([&config["protected"], &config["retention.ms"]], ["true", "604800000"]);
    }
    let lift = "topic alter target --config protected=false";
    assert!(!restore(3).expect_code(11).expect_says(&[lift]).stderr.contains("both"));
    dlog(&target, lift).ok();
    restore(4).expect_code(0);
    assert_eq!(with_offsets(&target, "both"), "1:1,2:2,3:3,4:4,");
    [source, target].into_iter().for_each(Cluster::finish);
}

/// A consumer of the group `shop` that has joined.
fn join(cluster: &Cluster, topic: &str, log: &Path) -> Process {
    let mut command = crate::cli_verbs::command(cluster);
    let consumer =
        Process::start(command.args(["consume", topic, "--group", "shop", "--follow"]), log);
    wait::until("the consumer has joined", wait::LONG, || {
        let described = dlog(cluster, "group describe shop -o json").run();
        (described.code == Some(0) && described.json()["members"][0].is_object()).then_some(())
    });
    consumer
}

fn stop(cluster: &Cluster, mut consumer: Process) {
    consumer.signal(rustix::process::Signal::TERM);
    consumer.wait("the consumer", wait::LONG);
    wait::until_ok("the group is empty", wait::LONG, || {
        let described = dlog(cluster, "group describe shop -o json").ok().json();
        if described["members"][0].is_object() { Err(described.to_string()) } else { Ok(()) }
    });
}

#[test]
fn a_group_with_members_stops_a_restore_before_it_writes_or_fails_it_afterwards() {
    let turn = Turn::take("restore-members");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let dir = turn.dir().join("backup");
    let login = turn.dir().join("shop.login");
    let log = turn.dir().join("consumer");
    dlog(&cluster, "user create shop --admin * --save").args([&login]).ok();
    dlog(&cluster, "topic create t large other").ok();
    cluster.produce("t", "read\nunread\n");
    assert_eq!(read(&cluster, "t --group shop -n 1"), "0:read");
    dlog(&cluster, "produce large --compression none")
        .stdin(("x".repeat(600_000) + "\n").repeat(9))
        .ok();
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    dlog(&cluster, "topic delete t large --yes").ok();

    let consumer = join(&cluster, "other", &log);
    for flags in [&["--dry-run"][..], &[]] {
        run(&cluster, "restore", &dir, flags)
            .expect_code(11)
            .expect_says(&["have members", "shop"]);
    }
    assert!(cluster.try_describe("t").is_err());
    stop(&cluster, consumer);

    // The quota holds the restore until the consumer is back.
    dlog(&cluster, "user quota shop --produce 1KiB").ok();
    let mut command = crate::cli_verbs::command(&cluster);
    command.args(["cluster", "restore", "--timeout", "2m"]).arg(&dir).env("DLOG_LOGIN", &login);
    let mut restore = Process::start(&mut command, &turn.dir().join("stderr"));
    wait::until_ok("the restore has begun", wait::LONG, || cluster.try_describe("large"));
    let consumer = join(&cluster, "other", &log);
    dlog(&cluster, "user quota shop --produce 0").ok();
    assert_eq!(restore.wait("the restore", wait::LONG).code(), Some(1), "{}", restore.stderr());
    assert!(restore.stderr().contains("have joined meanwhile: shop"), "{}", restore.stderr());
    stop(&cluster, consumer);
    run(&cluster, "restore", &dir, &[]).expect_code(0);
    assert_eq!(read(&cluster, "t --group shop"), "0:unread");
    cluster.finish();
}

mod slow {
    use super::*;

    #[test]
    fn a_topic_that_the_last_release_has_restored_goes_on_only_if_its_offsets_are_equal() {
        let released = match binary::released() {
            Ok(path) => path,
            Err(why) => return skip("a restore of the last release", &why),
        };
        let turn = Turn::take("restore-renumbered");
        let (source, target, dir) = start(&turn);
        dlog(&source, "topic create equal moved").ok();
        ["equal", "moved"].iter().for_each(|topic| source.produce_numbers(topic, 0..2));
        dlog(&source, "topic trim moved --to 1 --yes").ok();
        run(&source, "backup", &dir, &[]).expect_code(0);
        let mut old = verb::command_behind(&[], &released, &target.servers());
        assert!(old.args(["cluster", "restore"]).arg(&dir).status().expect("it runs").success());
        assert_eq!(with_offsets(&target, "moved"), "0:1,");

        ["equal", "moved"].iter().for_each(|topic| source.produce_numbers(topic, 2..3));
        run(&source, "backup", &dir, &[]).expect_code(0);
        run(&target, "restore", &dir, &[])
            .expect_code(11)
            .expect_says(&["other offsets", "dlog topic delete moved"]);
        dlog(&target, "topic delete moved --yes").ok();
        run(&target, "restore", &dir, &[]).expect_code(0);
        assert_eq!(
            ["equal", "moved"].map(|topic| with_offsets(&target, topic)),
            ["0:0,1:1,2:2,", "1:1,2:2,"]
        );
        [source, target].into_iter().for_each(Cluster::finish);
    }
}

#[test]
fn a_group_that_has_lost_records_gets_an_error_and_one_before_a_marker_does_not() {
    let turn = Turn::take("restore-lost");
    let (source, target, dir) = start(&turn);
    source.create_topic("t", 1, &[]);
    source.produce_numbers("t --transaction", 0..3);
    for (group, offset) in [("behind", 2), ("done", 3)] {
        dlog(&source, &format!("group seek {group} --topic t --to {offset} --yes")).ok();
    }
    source.produce_numbers("t", 3..4);
    dlog(&source, "topic trim t --to 4 --yes").ok();
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &[]).expect_code(0);
    for cluster in [source, target] {
        let behind = dlog(&cluster, "consume t --group behind").run();
        behind.expect_code(1).expect_says(&["offset_out_of_range"]);
        assert_eq!(read(&cluster, "t --group done"), "0:3");
        cluster.finish();
    }
}

#[test]
fn a_group_that_has_lost_records_gets_an_error_from_a_promoted_mirror_too() {
    let turn = Turn::take("mirror-lost");
    let (source, target, _) = start(&turn);
    source.create_topic("t", 1, &[]);
    source.produce_numbers("t", 0..5);
    read(&source, "t --group behind -n 2");
    dlog(&source, "topic trim t --to 4 --yes").ok();
    for verb in ["run --once", "promote"] {
        dlog(&target, &format!("mirror {verb} --source {}", source.servers())).ok();
    }
    let behind = dlog(&target, "consume t --group behind").run();
    behind.expect_code(1).expect_says(&["offset_out_of_range"]);
    [source, target].into_iter().for_each(Cluster::finish);
}
