//! Work queues: jobs come until they are accepted or dead, and never afterwards.

mod commands;
mod copies;
mod counted_letters;
mod dead_jobs;
mod dead_letters;
mod default_delays;
mod delays;
mod hurried;
mod lives;
mod logs;
mod losses;
mod ordered;
mod outages;
mod production;
mod reasons;
mod restored_jobs;
mod restored_letters;
pub mod upgrade;
mod workers;
mod wrong_clock;

use dlog_client::queue::Verdict;
use dlog_client::{Client, ClientOptions};
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Ran, Turn, verb, wait};
use kafka_protocol::messages::FindCoordinatorRequest;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Runs a command whose words are separated by spaces.
fn dlog(cluster: &Cluster, line: &str) -> Ran {
    cluster.dlog(line.split(' ')).run()
}

#[track_caller]
fn ok(cluster: &Cluster, line: &str) -> Ran {
    dlog(cluster, line).expect_code(0)
}

/// A node with the topic `t` of so many numbers, and the queue `q` of it.
fn with_queue(turn: &Turn, numbers: u64, flags: &str) -> Cluster {
    let cluster = Cluster::start(turn, 1);
    ok(&cluster, "topic create t failed");
    cluster.produce_numbers("t", 0..numbers);
    ok(&cluster, format!("queue create q --topic t {flags}").trim());
    cluster
}

/// Without the one figure that changes by itself.
fn describe(cluster: &Cluster) -> Value {
    let mut queue = ok(cluster, "queue describe q -o json --timeout 60s").json();
    queue["oldest_ready_ms"] = Value::Null;
    queue
}

/// Waits until `q` has these numbers of jobs, and none in any other state.
#[track_caller]
fn await_counts(cluster: &Cluster, counts: &[(&str, u64)]) {
    wait::until_ok(&format!("the queue has {counts:?}"), wait::LONG, || {
        let found = describe(cluster);
        let wanted = |state: &str| {
            counts.iter().find(|(name, _)| *name == state).map_or(0, |(_, count)| *count)
        };
        let states = ["ready", "locked", "delayed", "dying", "dead", "lost"];
        if states.iter().all(|state| found[state] == wanted(state)) {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });
}

/// Waits until `q` knows that it has exactly so many dead jobs.
#[track_caller]
fn await_dead_waiting(cluster: &Cluster, count: u64) {
    wait::until_ok(&format!("{count} dead jobs wait"), wait::LONG, || {
        let found = describe(cluster);
        let is_exact = found["dying"] == 0 && found["dead_incomplete"] != true;
        if is_exact && found["dead_waiting"] == count { Ok(()) } else { Err(found.to_string()) }
    });
}

/// Takes and rejects so many jobs of a queue, and waits for their letters.
fn reject_next(cluster: &Cluster, queue: &str, count: usize) {
    let mut jobs = Vec::new();
    wait::until("the jobs are taken", wait::LONG, || {
        jobs.extend(
            ok(cluster, &format!("queue take {queue} -n {} --timeout 60s", count - jobs.len()))
                .json_lines(),
        );
        (jobs.len() == count).then_some(())
    });
    ok(cluster, &format!("queue reject {queue} {} --timeout 60s", receipts(&jobs)));
    let line = format!("queue describe {queue} -o json --timeout 60s");
    wait::until("no job is dying", wait::LONG, || {
        (ok(cluster, &line).json()["dying"] == 0).then_some(())
    });
}

fn take(cluster: &Cluster, flags: &str) -> Vec<Value> {
    ok(cluster, format!("queue take q {flags}").trim()).json_lines()
}

/// The receipts of some jobs, with spaces between them.
fn receipts(jobs: &[Value]) -> String {
    Vec::from_iter(jobs.iter().map(|job| job["receipt"].as_str().expect("a receipt"))).join(" ")
}

fn numbers(jobs: &[Value]) -> Vec<u64> {
    jobs.iter()
        .map(|job| job["value"].as_str().and_then(|text| text.parse().ok()).expect("a number"))
        .collect()
}

fn client(cluster: &Cluster) -> Client {
    Client::lazy(ClientOptions::new(cluster.servers().split(',')).with_timeout(wait::LONG), None)
        .expect("it has servers")
}

fn coordinator(cluster: &Cluster) -> usize {
    wait::until("the queue has a coordinator", wait::LONG, || {
        let found = Kafka::to(&cluster.nodes[0])
            .ask(3, &FindCoordinatorRequest::default().with_key(text("q")));
        cluster.nodes.iter().position(|node| i32::from(node.options().client) == found.port)
    })
}

/// What workers were told.
#[derive(Default)]
struct Seen {
    /// By offset: the number of its last delivery.
    deliveries: BTreeMap<u64, u32>,
    accepted: BTreeSet<u64>,
}

/// Releases each tenth job once, and accepts the others.
async fn work(client: Client, seen: Arc<Mutex<Seen>>, total: usize) {
    let queue = client.queue("q");
    while seen.lock().expect("no panic").accepted.len() < total {
        for job in queue.take(3, Duration::from_millis(200)).await.expect("a majority is left") {
            let offset = job.offset.0;
            assert_eq!(job.record.value.as_deref(), Some(offset.to_string().as_bytes()));
            {
                let mut seen = seen.lock().expect("no panic");
                assert!(!seen.accepted.contains(&offset), "{offset} comes after its accept");
                let before = seen.deliveries.insert(offset, job.delivery).unwrap_or(0);
                assert!(
                    job.delivery > before,
                    "delivery {} of {offset} follows delivery {before}",
                    job.delivery
                );
            }
            let verdict = if offset % 10 == 0 && job.delivery == 1 {
                Verdict::Release
            } else {
                Verdict::Accept
            };
            let settled =
                queue.settle([(job.receipt, verdict.clone())]).await.expect("a majority is left");
            if verdict == Verdict::Accept && settled == [dlog_client::queue::Settled::Ok] {
                seen.lock().expect("no panic").accepted.insert(offset);
            }
        }
    }
}

#[test]
fn eight_workers_share_a_partition_while_its_leader_and_the_coordinator_die() {
    const JOBS: usize = 900;
    let turn = Turn::take("queue-failover");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    ok(&cluster, "queue create q --topic t --lock 3s --deliveries 100 --retry-delay 10ms");
    ok(&cluster, "queue create held --topic t --lock 1h");
    cluster.produce_numbers("t", 0..JOBS as u64 / 3);
    let held = ok(&cluster, "queue take held").json_lines();

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let seen = Arc::<Mutex<Seen>>::default();
    let workers = Vec::from_iter(
        (0..8).map(|_| runtime.spawn(work(client(&cluster), Arc::clone(&seen), JOBS))),
    );
    let await_accepts = |count: usize| {
        let has = || {
            workers.iter().any(|worker| worker.is_finished())
                || seen.lock().expect("no panic").accepted.len() >= count
        };
        wait::until("jobs are accepted", wait::LONG, || has().then_some(()));
    };
    for round in 1..3 {
        let dead = if round == 1 {
            cluster.index_of(&cluster.leader_of("t", 0))
        } else {
            coordinator(&cluster)
        };
        await_accepts(JOBS * round / 3 - 250);
        cluster.nodes[dead].kill();
        cluster.produce_numbers(
            "t --timeout 60s",
            (JOBS * round / 3) as u64..(JOBS * (round + 1) / 3) as u64,
        );
        cluster.restart(dead);
    }
    await_accepts(JOBS);
    workers.into_iter().for_each(|worker| runtime.block_on(worker).expect("no job came twice"));
    await_counts(&cluster, &[]);

    // A lock survives the end of all nodes too.
    cluster.nodes.iter_mut().for_each(dlog_cluster_tests::Node::kill);
    cluster.nodes.iter_mut().for_each(dlog_cluster_tests::Node::start);
    assert_eq!(numbers(&ok(&cluster, "queue take held --timeout 60s").json_lines()), [1]);
    ok(&cluster, &format!("queue renew held {}", receipts(&held)));
    assert!(take(&cluster, "--timeout 60s").is_empty());
    cluster.nodes.iter_mut().for_each(dlog_cluster_tests::Node::wait_ready);
    cluster.finish();
}

#[test]
fn a_partition_without_a_leader_stops_no_other_and_is_never_shown_as_empty() {
    let turn = Turn::take("queue-leaderless");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 3, &["--replicas", "1"]);
    ok(&cluster, "queue create q --topic t");
    (0..3).for_each(|partition| {
        cluster.produce_numbers(&format!("t -p {partition}"), partition..partition + 1)
    });
    let dead = cluster.index_of(&cluster.leader_of("t", 0));
    cluster.nodes[dead].kill();
    let mut taken = [take(&cluster, "--timeout 60s"), take(&cluster, "--timeout 60s")]
        .map(|jobs| numbers(&jobs))
        .concat();
    taken.sort_unstable();
    assert_eq!(taken, [1, 2]);
    let failed = dlog(&cluster, "queue take q --timeout 2s").expect_code(1);
    assert!(failed.expect_says(&["taking jobs"]).stdout.is_empty());
    let mut command = verb::command(&cluster.servers());
    let mut patient = Process::start(
        command.args("queue describe q --timeout 5m".split(' ')),
        &turn.dir().join("said"),
    );
    assert_eq!(
        dlog(&cluster, "queue describe q -o json").expect_code(1).json()["ready"],
        Value::Null
    );
    ok(&cluster, "topic delete t --dry-run").expect_says(&["warning: ", " queue "]);
    // On a busy machine, the timeout may cut an attempt short.
    let refused = wait::until_ok("the creation is refused", wait::LONG, || {
        let ran = dlog(&cluster, "queue create other --topic t --timeout 3s").expect_codes(&[1, 3]);
        if ran.code == Some(1) { Ok(ran) } else { Err(ran.stderr) }
    });
    refused.expect_says(&["t/0", "nothing was changed"]);
    cluster.restart(dead);
    assert_eq!(
        patient.wait("the description ends", wait::LONG).code(),
        Some(0),
        "{}",
        patient.stderr()
    );
    assert_eq!(
        patient.stderr().matches("waiting for the leader of t/0").count(),
        1,
        "{}",
        patient.stderr()
    );
    assert_eq!(numbers(&take(&cluster, "--timeout 60s")), [0]);
    cluster.finish();
}
