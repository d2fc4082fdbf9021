//! An operation costs its own job: these tests count bytes of reads and of memory.

use super::{MIB, commit_groups, fill, of_nodes, ok};
use crate::wire;
use dlog_client::queue::Verdict;
use dlog_client::{Client, ClientOptions};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::usage::{self, Memory};
use dlog_cluster_tests::{Cluster, Turn, verb, wait};
use dlog_core::{BatchBuilder, Codec, Header, Record, TimestampMs};
use std::io::Read;
use std::process::Stdio;

#[test]
fn the_lag_of_groups_that_have_not_moved_reads_no_batch() {
    let turn = Turn::take("lag-reads");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 4, &[]);
    fill(&cluster, 0..4, 1_000_000);
    commit_groups(&cluster, 0..150, 4, 1000);
    // Now no batch is in memory.
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster.restart(0);
    let first = ok(&cluster, "group list -o json").json();
    assert_eq!((&first[0]["group"], &first[0]["lag"]), (&"g0".into(), &3994.into()));
    // The scrub reads each segment once.
    wait::until_ok("a list reads no batch", wait::LONG, || {
        let before = of_nodes(&mut cluster, usage::bytes_read);
        assert_eq!(ok(&cluster, "group list -o json").json()[149]["lag"], first[149]["lag"]);
        let read = of_nodes(&mut cluster, usage::bytes_read) - before;
        if read < 200_000 { Ok(()) } else { Err(format!("{read} bytes")) }
    });
    cluster.finish();
}

/// The peak memory of a command until its first output. It must have more output than a pipe holds.
fn peak_at_first_output(cluster: &Cluster, line: &str) -> u64 {
    let mut command = verb::command(&cluster.servers());
    let mut child = command.args(line.split(' ')).stdout(Stdio::piped()).spawn().expect("it runs");
    child.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("some output");
    let peak = Memory::of(child.id()).peak;
    child.kill().and_then(|()| child.wait()).expect("it is a child");
    peak
}

#[test]
fn a_consumer_decodes_only_the_records_that_it_hands_out() {
    let turn = Turn::take("many-headers");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let mut record = Record::new(TimestampMs(1), "x".repeat(100));
    record.headers = vec![Header { key: String::new(), value: None }; 1024];
    let mut batch = BatchBuilder::new(Codec::Zstd);
    (0..3800).for_each(|_| batch.push(&record).expect("it is within the limits"));
    wire::run(async {
        let request = wire::once("t", 0, batch.build().expect("it is within the limits"));
        wire::log(&cluster.servers()).await.produce_once(request).await.expect("it is stored");
    });
    let peak = peak_at_first_output(&cluster, "consume t");
    assert!(peak < 150 * MIB, "{peak}");
    cluster.finish();
}

/// A node with the queue `q` of so many jobs, which have keys.
pub fn with_jobs(turn: &Turn, count: u64) -> Cluster {
    let cluster = Cluster::start_with(turn, 1, &["--memory", "512MiB"]);
    cluster.create_topic("t", 1, &[]);
    let lines = String::from_iter((0..count).map(|number| format!("key-{number}:{number}\n")));
    cluster.dlog(["produce", "t", "--key-separator", ":"]).stdin(lines).ok();
    ok(&cluster, "queue create q --topic t --lock 1h");
    cluster
}

#[test]
fn a_table_of_jobs_begins_before_all_are_read() {
    let turn = Turn::take("jobs-table");
    let cluster = with_jobs(&turn, 300_000);
    let peak = peak_at_first_output(&cluster, "queue jobs q --state ready");
    assert!(peak < 100 * MIB, "{peak}");
    cluster.finish();
}

/// Rejects every second job of `q`, so that each dead one is a range of its own.
pub fn reject_every_second(cluster: &Cluster, count: u64) {
    let options = ClientOptions::new([cluster.servers()]).with_timeout(wait::LONG);
    wire::run(async {
        let queue = Client::lazy(options, None).expect("it has a server").queue("q");
        let mut left = count;
        while left > 0 {
            let jobs = queue.take(1000, wait::LONG).await.expect("the node runs");
            left -= jobs.len() as u64;
            let verdicts = jobs.into_iter().map(|job| match job.offset.0 % 2 {
                0 => (job.receipt, Verdict::Accept),
                _ => (job.receipt, Verdict::Reject("odd".to_owned())),
            });
            queue.settle(verdicts).await.expect("the node runs");
        }
    });
}

/// Eight people look at the newest dead jobs at once. Returns by how much the node's peak grew.
pub fn view_dead_jobs(cluster: &mut Cluster, count: u64) -> u64 {
    let before = of_nodes(cluster, |pid| Memory::of(pid).peak);
    let view = || {
        let request = "GET /v1/queues/q/jobs?state=dead&order=newest&limit=50";
        let page = Http::to(&cluster.nodes[0]).ask(request, "", "").json(200);
        let jobs = page["jobs"].as_array().expect("a list");
        assert!(jobs.len() == 50 && jobs[0]["offset"].as_u64() > Some(count - 1000), "{page}");
    };
    std::thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(view))));
    of_nodes(cluster, |pid| Memory::of(pid).peak) - before
}

#[test]
fn pages_of_dead_jobs_take_little_of_the_nodes_memory() {
    let turn = Turn::take("dead-pages");
    let mut cluster = with_jobs(&turn, 120_000);
    reject_every_second(&cluster, 120_000);
    let grown = view_dead_jobs(&mut cluster, 120_000);
    assert!(grown < 60 * MIB, "{grown}");
    cluster.finish();
}
