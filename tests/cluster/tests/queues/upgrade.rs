//! Dead letters in upgrades. Version 0.6 has noted its retries in a second queue.

use super::{ok, receipts};
use crate::old_directories::start_single;
use crate::registry::{Api, avro};
use dlog_cluster_tests::{Cluster, Ran, Turn, Verb, binary, wait};
use std::path::Path;

fn run(cluster: &Cluster, binary: &Path, line: &str) -> Ran {
    Verb::of(binary, &cluster.servers(), line.split(' ').chain(["--timeout", "60s"])).ok()
}

fn dead(cluster: &Cluster, binary: &Path) -> Vec<u64> {
    let jobs = run(cluster, binary, "queue jobs mail --state dead -o json").json_lines();
    jobs.iter().filter_map(|job| job["offset"].as_u64()).collect()
}

/// Lets the next job die.
fn reject(cluster: &Cluster, binary: &Path) {
    let job = run(cluster, binary, "queue take mail --max-wait 20s").json_lines();
    run(cluster, binary, &format!("queue reject mail {}", receipts(&job)));
    let is_copied = || run(cluster, binary, "queue describe mail -o json").json()["dying"] == 0;
    wait::until("it has its letter", wait::LONG, || is_copied().then_some(()));
}

fn create(cluster: &Cluster, binary: &Path, jobs: u64) {
    run(cluster, binary, "topic create mails mails-failed --partitions 1");
    run(cluster, binary, "queue create mail --topic mails --dead-letter mails-failed --lock 1h");
    cluster.produce_numbers("mails --timeout 60s", 0..jobs);
}

/// Each version's command lets one of two jobs die. The queues have the newest settings that the
/// old nodes know.
pub fn let_jobs_die(cluster: &Cluster, old: &Path, new: &Path) {
    create(cluster, old, 2);
    run(cluster, new, "queue alter mail --delay-max 1h");
    run(cluster, new, "queue create other --topic mails --ordered");
    reject(cluster, old);
    reject(cluster, new);
}

/// Retries the jobs of [`let_jobs_die`] in place, and lets them die again. An election can make a
/// node write a second letter, which is sent back as a further job.
pub fn retry_and_reject(cluster: &Cluster, binary: &Path) {
    let report = run(cluster, binary, "queue retry mail --dead -o json").json();
    assert!(report["in_place"].as_u64() >= Some(2), "{report}");
    reject(cluster, binary);
    reject(cluster, binary);
    let dead = dead(cluster, binary);
    assert!(dead.contains(&0) && dead.contains(&1), "{dead:?}");
}

/// That version has sent the jobs 0 and 1 back as 3 and 4, and job 2 waits. Version 0.9 has then run
/// on the directory, without finishing the upgrade.
#[test]
fn letters_and_schemas_of_version_0_6_go_on() {
    let turn = Turn::take("letters-0.6");
    let cluster = start_single(&turn, "letters-0.6");
    let new = &binary::dlog();
    reject(&cluster, new);
    assert_eq!(dead(&cluster, new), [3, 2]);
    let count = || run(&cluster, new, "queue describe mail -o json").json()["dead_waiting"].take();
    wait::until("the older letter counts too", wait::LONG, || (count() == 2).then_some(()));
    assert!(!ok(&cluster, "queue list").text().contains("retried"));
    let report = run(&cluster, new, "queue retry mail --dead -o json").json();
    assert!(report["in_place"] == 1 && report["from_letters"] == 1, "{report}");
    assert!(dead(&cluster, new).is_empty() && count() == 0);
    assert_eq!(run(&cluster, new, "queue describe mail -o json").json()["ready"], 3);
    run(&cluster, new, "queue delete mail --yes");
    cluster.dlog("queue describe mail.retried".split(' ')).run().expect_code(1);

    let mut registry = Api::of(&cluster.nodes[0]);
    assert_eq!(registry.register("again", &avro("A", &[])), 1);
    assert!(registry.register("B", &avro("B", &[])) > 100_000);
    cluster.finish();
}
