//! The same at full size. `make growth` runs these, and they print their figures.

use super::{MIB, commit_groups, costs, fill, of_nodes, ok, shares};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::usage::{self, Memory};
use dlog_cluster_tests::{Cluster, Producing, Turn, verb, wait};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::process::{Child, Stdio};
use std::thread::sleep;
use std::time::Duration;

const SMALL: &[&str] = &["--memory", "512MiB"];
/// Nodes measure the lags every ten seconds.
const IDLE: Duration = Duration::from_secs(30);

#[test]
fn idle_nodes_with_2000_lagging_groups() {
    let turn = Turn::alone("idle-groups");
    let mut cluster = Cluster::start_with(&turn, 3, SMALL);
    cluster.create_topic("t", 50, &[]);
    fill(&cluster, 0..50, 5_000_000);
    commit_groups(&cluster, 0..2000, 50, 5000);
    // The scrub reads each segment once.
    let rate = wait::until_ok("a node reads under 1 MB/s", 3 * wait::LONG, || {
        let before = of_nodes(&mut cluster, usage::bytes_read);
        sleep(IDLE);
        let rate = (of_nodes(&mut cluster, usage::bytes_read) - before) / 3 / IDLE.as_secs();
        if rate < 1_000_000 { Ok(rate) } else { Err(format!("{rate} B/s")) }
    });
    let listed = ok(&cluster, "group list");
    assert_eq!(listed.text().lines().count(), 2001);
    eprintln!("beside 2,000 groups, a node reads {rate} B/s; their list takes {:?}", listed.took);
    ok(&cluster, &format!("cluster backup {}", turn.dir().join("backup").display()));
    cluster.finish();
}

#[test]
fn an_idle_node_with_10000_partitions() {
    let turn = Turn::alone("idle-partitions");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 10_000, &[]);
    cluster.wait_healthy();
    sleep(IDLE);
    let pid = cluster.nodes[0].process().pid();
    let before = usage::cpu_time(pid);
    sleep(IDLE);
    let percent = 100.0 * (usage::cpu_time(pid) - before).div_duration_f64(IDLE);
    eprintln!("an idle node with 10,000 partitions takes {percent:.1} % of a core");
    cluster.finish();
}

#[test]
fn apply_of_3000_topics() {
    let turn = Turn::alone("apply-3000");
    let cluster = Cluster::start(&turn, 1);
    let topic = |n| format!("[topics.t{n}]\npartitions = 3\nconfig.'retention.ms' = '7d'\n");
    let file = turn.dir().join("topics.toml");
    std::fs::write(&file, String::from_iter((0..3000).map(topic))).expect("a folder");
    let applied = ok(&cluster, &format!("apply {} --yes", file.display())).took;
    let checked = ok(&cluster, &format!("apply {} --dry-run", file.display())).took;
    assert_eq!(ok(&cluster, "topic list").text().lines().count(), 3001);
    eprintln!("apply of 3,000 topics takes {applied:?}, and the check for drift {checked:?}");
    cluster.finish();
}

#[test]
fn a_drain_among_2000_partitions() {
    let turn = Turn::alone("drain-2000");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 2000, &[]);
    cluster.wait_healthy();
    let took = ok(&cluster, "node drain n1 --wait").took;
    assert!(!cluster.leaders("t").contains_key("n1"));
    eprintln!("a drain among 2,000 partitions takes {took:?}");
    cluster.finish();
}

#[test]
fn five_nodes_that_were_three() {
    let ratio = shares::grow(&Turn::alone("five-nodes"), 5, 100, 30);
    eprintln!("the fullest of five nodes has {ratio:.2} times the mean");
}

#[test]
fn pages_of_240000_dead_jobs() {
    let turn = Turn::alone("dead-pages");
    let mut cluster = costs::with_jobs(&turn, 480_000);
    costs::reject_every_second(&cluster, 480_000);
    let grown = costs::view_dead_jobs(&mut cluster, 480_000) / MIB;
    eprintln!("eight pages of 240,000 dead jobs raise the node's peak by {grown} MiB");
    assert!(grown < 60);
    cluster.finish();
}

/// A reader that ends with the test.
struct Stalled(Child);

impl Drop for Stalled {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn highest_peak(cluster: &mut Cluster) -> u64 {
    cluster.nodes.iter_mut().map(|it| Memory::of(it.process().pid()).peak).fold(0, u64::max)
}

#[test]
fn an_overload_of_small_nodes() {
    const LINES: usize = 300_000;
    const ROUNDS: usize = 8;
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("it is allowed");
    let turn = Turn::alone("overload");
    let mut cluster = Cluster::start_with(&turn, 3, SMALL);
    cluster.create_topic("t", 12, &[]);
    ok(&cluster, "queue create q --topic t");
    // With the readers, that is nearly all that a node takes from one address.
    let _connections = Vec::from_iter((0..1950).map(|number| {
        let mut kafka = Kafka::to(&cluster.nodes[number % 3]);
        kafka.topics();
        kafka
    }));
    let mut readers = Vec::new();
    let mut peak = 0;
    for round in 0..ROUNDS {
        let writers = Vec::from_iter((0..4).map(|writer| {
            let lines = (0..LINES).map(|line| format!("{round} {writer} {line:0200}"));
            Producing::lines(&cluster, "t", lines.collect(), LINES, &["--timeout", "80s"])
        }));
        // Nobody reads the output of these.
        readers.extend((0..20).map(|_| {
            let mut command = verb::command(&cluster.servers());
            command.args(["consume", "t", "--follow"]).stdout(Stdio::piped());
            Stalled(command.stderr(Stdio::null()).spawn().expect("it runs"))
        }));
        let first_group = 500 * round as i64;
        commit_groups(&cluster, first_group..first_group + 500, 12, 1000);
        ok(&cluster, "queue take q -n 1000");
        ok(&cluster, "topic create passing --partitions 200");
        ok(&cluster, "topic delete passing --yes");
        if round == ROUNDS / 2 {
            peak = highest_peak(&mut cluster);
            cluster.nodes[0].kill();
            cluster.restart(0);
        }
        writers.into_iter().for_each(|it| it.finish(5 * wait::LONG).assert_all_acked(LINES));
    }
    let peak = peak.max(highest_peak(&mut cluster)) / MIB;
    let described = cluster.describe("t");
    let partitions = dlog_cluster_tests::cluster::partitions(&described);
    let records: u64 = partitions.iter().filter_map(|it| it["high_watermark"].as_u64()).sum();
    assert_eq!(records, (4 * LINES * ROUNDS) as u64, "{described}");
    eprintln!("under an overload, the highest peak of three nodes of 512 MiB is {peak} MiB");
    assert!(peak < 460);
    cluster.finish();
}
