//! Leaderships leave a node with a fault of its own, and return once it is gone.

use crate::clocks;
use crate::tier::{self, Folder};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, Input, NodeOptions, Turn, cluster, skip, wait};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ElectLeadersRequest;
use serde_json::Value;
use std::path::{Path, PathBuf};

fn transfer(cluster: &Cluster, topic: &str, node: &str) {
    wait::until_ok(&format!("{node} takes {topic}/0"), wait::LONG, || {
        let ran = cluster.run(&format!("partition transfer {topic}/0 --to {node} --wait"));
        if ran.code == Some(0) { Ok(()) } else { Err(ran.to_string()) }
    });
}

/// The code of `partition describe` for a follower, or `leads`.
fn reason(cluster: &Cluster, topic: &str, node: &str) -> String {
    let described = cluster.run(&format!("partition describe {topic}/0 -o json"));
    let described = described.expect_code(0).json();
    let followers = described["followers"].as_array().expect("a list");
    let follower = followers.iter().find(|follower| follower["node"] == node);
    follower.and_then(|follower| follower["reason"].as_str()).unwrap_or("leads").to_owned()
}

#[track_caller]
pub fn wait_for(cluster: &Cluster, topic: &str, node: &str, wanted: &str) {
    wait::until_ok(&format!("{node} of {topic}/0: {wanted}"), wait::LONG, || {
        let found = reason(cluster, topic, node);
        if found == wanted { Ok(()) } else { Err(found) }
    });
}

pub fn terms(cluster: &Cluster, topic: &str) -> Vec<Value> {
    cluster::partitions(&cluster.describe(topic)).iter().map(|it| it["term"].clone()).collect()
}

/// The error code of a preferred election for the first partition that needs one.
fn elect(cluster: &Cluster) -> i16 {
    let request =
        ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(20_000);
    let answer = Kafka::to(&cluster.nodes[2]).ask(2, &request);
    let mut of_topic = answer.replica_election_results.iter().filter(|it| it.topic.as_str() == "t");
    of_topic.next().and_then(|it| it.partition_result.first()).map_or(0, |it| it.error_code)
}

/// Lets a node reach the store through a link of its own, which the test can remove.
pub fn own_way_to(store: &Folder, options: &mut NodeOptions) -> PathBuf {
    let link = store.path.with_file_name(format!("way-of-{}", options.name));
    restore(store, &link);
    options.env.extend(tier::variables(&format!("file://{}/store", link.display())));
    link
}

pub fn restore(store: &Folder, link: &Path) {
    let parent = store.path.parent().expect("the test's folder");
    std::os::unix::fs::symlink(parent, link).expect("our own folder");
}

#[test]
fn leave_a_wrong_clock_so_that_delayed_jobs_come() {
    let Some(library) = clocks::library() else {
        return skip("clocks", "libfaketime is missing (package faketime)");
    };
    let turn = Turn::take("leaders-clock");
    let file = turn.dir().join("clock");
    clocks::set_clock(&file, "+0");
    let mut options = ["n1", "n2", "n3"].map(|name| NodeOptions::new(turn.dir(), name));
    options[0].env = clocks::variables(&library, &file);
    let cluster = Cluster::form(options.into());
    cluster.create_topic("t", 1, &[]);
    cluster.run("queue create q --topic t --delay-max 1h").expect_code(0);
    transfer(&cluster, "t", "n1");

    clocks::set_clock(&file, "+86400");
    cluster.produce_numbers("t --delay 2s --timeout 60s", 0..1);
    wait::until("the job comes", wait::LONG, || {
        cluster.run("queue take q --max-wait 2s").json_lines().pop()
    });
    wait_for(&cluster, "t", "n1", "clock_differs");
    cluster.run("partition transfer t/0 --to n1").expect_code(11).expect_says(&["its clock"]);
    assert_eq!(elect(&cluster), ResponseError::PreferredLeaderNotAvailable.code());
    let warning = cluster.wait_reason("leaders_displaced");
    assert!(warning["subject"] == "n1" && warning.to_string().contains("its clock"), "{warning}");
    assert_eq!(cluster.reasons("leaders_displaced").len(), 1, "both leaders report it");
    // Neither a drain nor its end promises the node a leadership.
    let leader = cluster.leader_of("t", 0);
    let planned = cluster.run(&format!("node drain {leader} --dry-run")).expect_code(0);
    assert!(planned.text().contains("t/0") && !planned.text().contains("to n1"), "{planned}");
    for change in ["drain", "undrain"] {
        cluster.run(&format!("node {change} n1 --wait")).expect_code(0);
    }

    clocks::set_clock(&file, "+0");
    wait_for(&cluster, "t", "n1", "leads");
    cluster.finish();
}

#[test]
fn leave_a_node_that_alone_lacks_the_store_and_stay_if_all_do() {
    let turn = Turn::take("leaders-store");
    let store = Folder::new(turn.dir());
    let mut options = ["n1", "n2", "n3"].map(|name| NodeOptions::new(turn.dir(), name));
    let ways = options.each_mut().map(|options| own_way_to(&store, options));
    let cluster = Cluster::form(options.into());
    tier::create_topic(&cluster, "t", 1, &[]);
    cluster.create_topic("local", 1, &[]);
    ["t", "local"].into_iter().for_each(|topic| transfer(&cluster, topic, "n1"));
    tier::produce(&cluster, "t", &Input::sample().first(3000));
    tier::wait_status(&cluster, "t", "old records are only in the store", |it| it.local_start > 0);

    let before = terms(&cluster, "t");
    store.unmount();
    wait::until("all nodes lack the store", wait::LONG, || {
        (cluster.reasons("tier_unusable").len() >= 3).then_some(())
    });
    assert_eq!(terms(&cluster, "t"), before);

    std::fs::remove_file(&ways[0]).expect("our own link");
    store.mount();
    wait_for(&cluster, "t", "n1", "store_unreachable");
    assert_eq!(cluster.leader_of("local", 0), "n1");
    let oldest = "GET /v1/topics/t/records/0/0";
    wait::until("the oldest record is read", wait::LONG, || {
        (Http::to(&cluster.nodes[1]).ask(oldest, "", "").status == 200).then_some(())
    });
    cluster.finish();
}

#[test]
fn return_later_after_each_loss_unless_an_operator_or_an_election_asks() {
    let turn = Turn::take("leaders-backoff");
    let mut cluster =
        Cluster::start_each(turn.dir(), &[&["--rack=a"], &["--rack=b"], &["--rack=c"]]);
    // So it is always n2 that takes over, and sees the loss.
    cluster.create_topic("t", 1, &["--config", "leader.racks=a,b"]);
    wait_for(&cluster, "t", "n1", "leads");
    // The backoff passes 90 s, for which no wait of this test lasts.
    for loss in 1..=7 {
        cluster.wait_in_sync("t");
        assert_eq!(cluster.nodes[0].terminate(), 0);
        // On a busy machine n3 may have been faster.
        wait_for(&cluster, "t", "n2", "leads");
        cluster.restart(0);
        if loss == 1 {
            wait_for(&cluster, "t", "n1", "leads");
            continue;
        }
        wait_for(&cluster, "t", "n1", "repeated_loss");
        if loss % 2 == 0 {
            transfer(&cluster, "t", "n1");
        } else {
            assert_eq!(elect(&cluster), 0);
        }
        wait_for(&cluster, "t", "n1", "leads");
    }
    cluster.finish();
}
