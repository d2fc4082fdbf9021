//! No group is left behind in silence, and none that has moved is set back or forth.

use super::{client, codes, mirror, produce, single};
use crate::gaps::run;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, verb, wait};
use rustix::process::Signal;

fn offset(cluster: &Cluster, group: &str, topic: &str) -> Option<u64> {
    let described =
        crate::wire::run(async { client(cluster).admin().describe_group(group).await }).ok()?;
    described
        .positions
        .into_iter()
        .filter_map(|lag| lag.position)
        .find(|at| at.topic == topic)
        .map(|at| at.offset)
}

fn seek(cluster: &Cluster, group: &str, topic: &str, to: u64) {
    run(cluster, &format!("group seek {group} --topic {topic} --to {to}"));
}

#[test]
fn the_source_is_followed_until_somebody_commits_in_dlog() {
    let turn = Turn::take("mirror-rewinds");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    run(&source, "topic create t");
    produce(&source, "t", 0..100);
    ["moved", "stays"]
        .iter()
        .for_each(|group| drop(run(&source, &format!("consume t --group {group} -n 80"))));
    mirror(&source, &target, "run --once").expect_code(0);
    run(&target, "consume t --group moved -n 5");
    seek(&target, "moved", "t", 10);
    seek(&source, "stays", "t", 20);
    mirror(&source, &target, "run --once").expect_code(0);
    assert_eq!(["moved", "stays"].map(|group| offset(&target, group, "t")), [Some(10), Some(20)]);
    assert_eq!(
        codes(&mirror(&source, &target, "promote --dry-run").expect_code(0)),
        ["group_moved"]
    );

    run(&source, "consume t --group moved -n 5");
    assert_eq!(codes(&mirror(&source, &target, "promote").expect_code(11)), ["group_conflict"]);
    for typo in ["stay", "moved,stays"] {
        assert_eq!(
            codes(&mirror(&source, &target, &format!("promote --group {typo}")).expect_code(11)),
            ["group_unmatched"]
        );
    }
    mirror(&source, &target, "promote --exclude-group moved").expect_code(0);
    assert_eq!(offset(&target, "moved", "t"), Some(10));
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_group_with_members_in_dlog_holds_up_a_promotion_and_a_later_one_fetches_its_offsets() {
    let turn = Turn::take("mirror-members");
    let [source, target] = ["source", "target"].map(|name| single(&turn, name));
    run(&source, "topic create a b");
    for topic in ["a", "b"] {
        produce(&source, topic, 0..100);
        run(&source, &format!("consume {topic} --group g -n 20"));
    }
    mirror(&source, &target, "run --once").expect_code(0);
    let mut command = verb::command(&target.servers());
    let member = Process::start(
        command.args(["consume", "a", "--group", "g", "--follow"]),
        &turn.dir().join("member"),
    );
    wait::until("it has read on", wait::LONG, || {
        (offset(&target, "g", "a") == Some(100)).then_some(())
    });
    run(&source, "consume b --group g -n 70");
    mirror(&source, &target, "promote --topic b")
        .expect_code(11)
        .expect_says(&["offset 90 of b/0", "stop its members"]);

    mirror(&source, &target, "promote --no-groups").expect_code(0);
    member.signal(Signal::INT);
    wait::until("it has left", wait::LONG, || {
        mirror(&source, &target, "status")
            .to_string()
            .contains("another `dlog mirror promote`")
            .then_some(())
    });
    mirror(&source, &target, "promote").expect_code(0);
    assert_eq!(["a", "b"].map(|topic| offset(&target, "g", topic)), [Some(100), Some(90)]);
    [source, target].into_iter().for_each(Cluster::finish);
}
