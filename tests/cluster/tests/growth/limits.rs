//! What would kill a node or a command is refused, and the refusal says why.

use super::{commit_groups, dlog, ok};
use dlog_cluster_tests::{Cluster, NodeOptions, Turn, binary, verb};
use std::fs::File;

const UNSAFE: i32 = 11;

#[test]
fn partitions_are_bounded_by_memory_and_a_full_node_starts_and_deletes() {
    let turn = Turn::double("partition-limit");
    let mut cluster = Cluster::start_with(&turn, 1, &["--memory", "256MiB"]);
    let says = ["n1 would hold", "256.0 MiB of memory are enough for 1638"];
    dlog(&cluster, "topic create big --partitions 10000").expect_code(UNSAFE).expect_says(&says);
    dlog(&cluster, "topic create big --partitions 2000 --dry-run").expect_says(&says);
    assert!(cluster.reasons("partitions_near_limit").is_empty());

    ok(&cluster, "topic create a --partitions 1400");
    assert!(cluster.wait_reason("partitions_near_limit").to_string().contains("256.0 MiB"));
    dlog(&cluster, "topic alter a --partitions 2000 --yes").expect_code(UNSAFE).expect_says(&says);
    ok(&cluster, "topic create b --partitions 200");
    dlog(&cluster, "topic create c --partitions 200").expect_code(UNSAFE).expect_says(&says);

    cluster.nodes[0].kill();
    cluster.restart(0);
    ok(&cluster, "topic delete a --yes");
    ok(&cluster, "topic create c --partitions 200");
    cluster.finish();
}

#[test]
fn groups_are_bounded_by_memory_until_idle_ones_are_deleted() {
    let turn = Turn::double("group-limit");
    let cluster = Cluster::start_with(&turn, 1, &["--memory", "256MiB"]);
    cluster.create_topic("t", 200, &[]);
    cluster.produce("t -p 0", "a\n");
    ok(&cluster, "queue create q --topic t");
    let mut count = 0;
    while commit_groups(&cluster, count..count + 500, 200, 1) == 0 {
        count += 500;
        assert!(count < 5000, "no group is refused");
        // A list counts the offsets.
        ok(&cluster, "group list");
    }
    let remedy = "dlog group delete --idle-for 30d";
    assert!(cluster.wait_reason("groups_near_limit").to_string().contains(remedy));
    dlog(&cluster, "consume t --group new").expect_code(UNSAFE).expect_says(&["256.0 MiB", remedy]);
    assert_eq!(commit_groups(&cluster, 0..100, 200, 2), 0, "existing groups still commit");

    ok(&cluster, "group delete --idle-for 30d --yes").expect_says(&["deleted 0 groups"]);
    dlog(&cluster, "group delete --idle-for 1ms").expect_says(&["--yes"]);
    ok(&cluster, "group delete --idle-for 1ms --yes");
    assert_eq!(ok(&cluster, "consume t --group new").text(), "a\n");
    let listed = ok(&cluster, "group list -o json").json();
    let names = listed.as_array().expect("a list").iter().map(|it| &it["group"]);
    assert_eq!(Vec::from_iter(names), ["new", "q"]);
    cluster.finish();
}

#[test]
fn a_huge_file_that_is_named_by_mistake_is_not_read_whole() {
    let turn = Turn::take("huge-file");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    File::create(turn.dir().join("huge")).and_then(|it| it.set_len(3 << 30)).expect("a hole");
    let capped = ["prlimit".to_owned(), format!("--as={}", 2u64 << 30)];
    for line in [
        "apply huge",
        "topic list --login huge",
        "serve --config huge",
        "produce t --lines @huge",
        "cert show huge",
    ] {
        let mut command = verb::command_behind(&capped, &binary::dlog(), &cluster.servers());
        let ran = command.current_dir(turn.dir()).args(line.split(' ')).output().expect("it runs");
        let said = String::from_utf8_lossy(&ran.stderr);
        assert!(said.contains("larger than the limit of"), "{line}: {said}");
    }
    cluster.finish();
}

#[test]
fn a_node_serves_under_limits_that_have_room_for_a_gibibyte_and_little_more() {
    let turn = Turn::take("ulimit");
    for (name, limit) in [("data", 1100u64 << 20), ("as", 2 << 30)] {
        let mut options = NodeOptions::new(turn.dir(), name);
        options.prefix = vec!["prlimit".to_owned(), format!("--{name}={limit}")];
        let cluster = Cluster::form(vec![options]);
        cluster.create_topic("t", 3, &[]);
        cluster.produce("t", "a\n");
        assert_eq!(ok(&cluster, "consume t").text(), "a\n");
        cluster.finish();
    }
}
