//! `dlog consume --share`: members come, go and die, and so do their coordinators.

mod exactly_once;
mod lag;
mod library;
mod steering;
mod workers;

use crate::groups::{Follower, GROUP, TOPIC, describe};
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Input, Producing, Turn, wait};
use kafka_protocol::messages::{DescribeGroupsRequest, FindCoordinatorRequest};
use rustix::process::Signal;
use std::collections::{BTreeSet, VecDeque};

fn member(cluster: &Cluster, turn: &Turn, number: usize) -> Follower {
    let flags = ["--share", "--format", "%p/%o\\n", "--timeout", "60s"];
    Follower::start_with(cluster, &turn.dir().join(format!("{number}.lines")), &flags)
}

/// Waits until the group is stable, and its members have these numbers of partitions.
fn await_shares(cluster: &Cluster, expected: &[usize]) {
    wait::until_ok(&format!("the members have {expected:?} partitions"), wait::LONG, || {
        let group = describe(cluster).unwrap_or_default();
        let members = group["members"].as_array().into_iter().flatten();
        let settled = members.filter(|member| member["target"] == member["assignments"]);
        let shares =
            settled.map(|member| member["target"][0]["partitions"].as_array().map_or(0, Vec::len));
        let is_right = group["state"] == "stable"
            && group["protocol"] == "consumer"
            && shares.eq(expected.to_vec());
        if is_right { Ok(()) } else { Err(group.to_string()) }
    });
}

fn coordinator(cluster: &Cluster) -> usize {
    wait::until("the group has a coordinator", wait::LONG, || {
        let found = Kafka::to(&cluster.nodes[0])
            .ask(3, &FindCoordinatorRequest::default().with_key(text(GROUP)));
        cluster.nodes.iter().position(|node| i32::from(node.options().client) == found.port)
    })
}

#[test]
fn each_record_is_printed_once_while_members_change_and_coordinators_die() {
    let turn = Turn::take("shared-changes");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 6, &[]);
    let input = Input::sample().first(20_000);
    let mut producing =
        Producing::flights(&cluster, TOPIC, &input, input.len() / 8, &["--timeout", "2m"]);
    let (mut members, mut printed) =
        (VecDeque::from([0, 1].map(|number| member(&cluster, &turn, number))), Vec::new());
    await_shares(&cluster, &[3, 3]);
    for round in 1..=3 {
        producing.allow(input.len() * round / 4);
        let dead = coordinator(&cluster);
        members.push_back(member(&cluster, &turn, round + 1));
        cluster.nodes[dead].kill();
        await_shares(&cluster, &[2, 2, 2]);
        producing.wait_acked(input.len() * round / 4 - input.len() / 8);
        printed.extend(members.pop_front().expect("there are three").interrupt());
        cluster.restart(dead);
        cluster.wait_healthy();
    }
    printed.extend(members.into_iter().flat_map(Follower::interrupt));
    assert!(!printed.is_empty(), "the members have printed nothing");
    producing.allow(input.len());
    producing.finish(2 * wait::LONG).assert_all_acked(input.len());
    for flags in [&["--count", "100"][..], &[]] {
        let rest = cluster
            .dlog(["consume", TOPIC, "-g", GROUP, "--share", "-f", "%p/%o\\n"])
            .args(flags)
            .ok();
        printed.extend(rest.text().lines().map(str::to_owned));
    }
    assert_eq!(
        [printed.len(), BTreeSet::from_iter(&printed).len()],
        [input.len(); 2],
        "all lines, and distinct ones"
    );
    let group = describe(&cluster).expect("it exists");
    assert!(
        group["state"] == "empty" && group["protocol"] == "classic" && group["lag"] == 0,
        "{group}"
    );
    cluster.finish();
}

/// Kafka's monitors see the members, and a reader without `--share` is refused.
fn assert_is_shared(cluster: &Cluster) {
    cluster.dlog(["consume", TOPIC, "-g", GROUP]).run().expect_says(&["group_in_use", "--share"]);
    let request = DescribeGroupsRequest::default().with_groups(vec![text(GROUP).into()]);
    let group = Kafka::to(&cluster.nodes[0]).ask(5, &request).groups.remove(0);
    assert_eq!((group.protocol_type.as_str(), group.members.len()), ("consumer", 3));
    assert!(
        String::from_utf8_lossy(&group.members[0].member_assignment).contains(TOPIC),
        "{group:?}"
    );
}

#[test]
fn others_take_over_from_a_dead_and_a_stopped_member_which_prints_nothing_stale() {
    let turn = Turn::take("shared-deaths");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic(TOPIC, 6, &[]);
    let exclusive = Follower::start_with(&cluster, &turn.dir().join("exclusive"), &[]);
    wait::until("the reader has joined", wait::LONG, || {
        (describe(&cluster)?["state"] == "stable").then_some(())
    });
    cluster
        .dlog(["consume", TOPIC, "-g", GROUP, "--share"])
        .run()
        .expect_says(&["group_in_use", "--share"]);
    exclusive.kill();
    wait::until("the group is free", wait::LONG, || {
        (describe(&cluster)?["state"] == "empty").then_some(())
    });

    let [dead, stopped, survivor] = [0, 1, 2].map(|number| member(&cluster, &turn, number));
    await_shares(&cluster, &[2, 2, 2]);
    assert_is_shared(&cluster);
    dead.kill();
    stopped.signal(Signal::STOP);
    let produce = || {
        (0..6).for_each(|at| {
            _ = cluster.dlog(["produce", TOPIC, "-p", &at.to_string()]).stdin("x\n").ok()
        })
    };
    produce();
    wait::until("the survivor prints all", wait::LONG, || {
        (survivor.lines().len() == 6).then_some(())
    });
    stopped.signal(Signal::CONT);
    await_shares(&cluster, &[3, 3]);
    produce();
    let has_all = || survivor.lines().len() >= 9 && stopped.lines().len() >= 3;
    wait::until("both print the new records", wait::LONG, || has_all().then_some(()));
    let printed = stopped.interrupt();
    assert!(printed.len() == 3 && printed.iter().all(|line| line.ends_with("/1")), "{printed:?}");
    assert_eq!(survivor.interrupt().len(), 9);
    cluster.finish();
}
