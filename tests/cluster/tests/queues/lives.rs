//! A dead job has one life: without a dead-letter topic, with one, and with one that is shared.

use super::{coordinator, describe, dlog, numbers, ok, receipts, take};
use dlog_client::queue::Verdict;
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Cluster, Turn, wait};
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Clone, Copy, PartialEq)]
enum Letters {
    None,
    Own,
    Shared,
}

/// The queue `q` of the topic `t`, in which job N has the value N. The queue `other` has handled
/// all.
struct World {
    cluster: Cluster,
    letters: Letters,
}

const JOBS: u64 = 12;

impl World {
    /// The jobs 0 to 10 are dead.
    fn new(turn: &Turn, letters: Letters) -> World {
        let cluster = Cluster::start(turn, 3);
        ok(&cluster, "topic create t failed --partitions 1 --timeout 60s");
        for (queue, has_letters) in
            [("q", letters != Letters::None), ("other", letters == Letters::Shared)]
        {
            let topic = if has_letters { "failed" } else { "" };
            ok(
                &cluster,
                &format!(
                    "queue create {queue} --topic t --lock 1h --dead-letter={topic} --timeout 60s"
                ),
            );
        }
        (0..JOBS).for_each(|job| {
            cluster.produce_numbers(&format!("t --key k{}", job.min(10)), job..job + 1)
        });
        let theirs = ok(&cluster, "queue take other -n 99 --timeout 60s").json_lines();
        ok(&cluster, &format!("queue reject other {}", receipts(&theirs[..1])));
        ok(&cluster, &format!("queue accept other {}", receipts(&theirs[1..])));
        let world = World { cluster, letters };
        world.await_letters("other");
        let jobs = take(&world.cluster, "-n 99 --timeout 60s");
        ok(&world.cluster, &format!("queue accept q {}", receipts(&jobs[11..])));
        world.reject(&jobs[..11]);
        world
    }

    fn await_letters(&self, queue: &str) {
        let line = format!("queue describe {queue} -o json --timeout 60s");
        wait::until("no job is dying", wait::LONG, || {
            (ok(&self.cluster, &line).json()["dying"] == 0).then_some(())
        });
    }

    fn reject(&self, jobs: &[Value]) {
        ok(
            &self.cluster,
            &format!("queue reject q {} --reason broken --timeout 60s", receipts(jobs)),
        );
        self.await_letters("q");
    }

    fn dead(&self, queue: &str) -> Vec<Value> {
        ok(&self.cluster, &format!("queue jobs {queue} --state dead -o json --timeout 60s"))
            .json_lines()
    }

    #[track_caller]
    fn await_dead(&self, wanted: impl IntoIterator<Item = u64>) {
        let wanted = Vec::from_iter(wanted);
        wait::until_ok(&format!("the dead jobs are {wanted:?}"), wait::LONG, || {
            let mut dead =
                Vec::from_iter(self.dead("q").iter().filter_map(|job| job["offset"].as_u64()));
            dead.sort_unstable();
            let count = describe(&self.cluster)["dead_waiting"].take();
            if dead == wanted && count == wanted.len() {
                Ok(())
            } else {
                Err(format!("{count}: {dead:?}"))
            }
        });
    }

    /// Accepts all jobs that a queue gets, and returns their values.
    fn work(&self, queue: &str) -> Vec<u64> {
        let jobs =
            ok(&self.cluster, &format!("queue take {queue} -n 99 --timeout 60s")).json_lines();
        if !jobs.is_empty() {
            ok(&self.cluster, &format!("queue accept {queue} {} --timeout 60s", receipts(&jobs)));
        }
        numbers(&jobs)
    }

    #[track_caller]
    fn assert_gets(&self, own: &[u64], others: &[u64]) {
        assert_eq!([self.work("q"), self.work("other")], [own, others]);
        assert_eq!(self.dead("other").len(), 1, "the other queue keeps its own dead job");
    }
}

fn list(world: &mut World) {
    let job = &world.dead("q")[3];
    assert!(
        job["reason"] == "broken" && job["deliveries"] == 1 && job["died_ms"].as_u64() > Some(0),
        "{job}"
    );
    assert_eq!(job["letter"].is_null(), world.letters == Letters::None);
    let page = Http::to(&world.cluster.nodes[0])
        .ask("GET /v1/queues/q/jobs?skip=3&limit=2", "", "")
        .json(200);
    assert_eq!(
        [&page["jobs"][1]["record"]["value"], &page["more"]],
        [&json!("4"), &json!(true)],
        "{page}"
    );
    Http::to(&world.cluster.nodes[0])
        .ask("POST /v1/queues/q/discard?all", JSON, r#"{"dry_run":true}"#)
        .json(400);
    world.cluster.wait_reason("queue_dead_jobs");
    let preview = ok(&world.cluster, "topic alter t --config retention.ms=1 --dry-run");
    assert_eq!(
        preview.stderr.contains("queue q loses up to 11 dead jobs"),
        world.letters == Letters::None
    );
    ok(&world.cluster, "queue retry q --dead --dry-run").expect_says(&["would retry 11"]);
    ok(&world.cluster, "queue discard q --dead --dry-run").expect_says(&["would discard 11"]);
    world.await_dead(0..11);
}

fn retry_twice_at_once(world: &mut World) {
    let retry = || {
        dlog(&world.cluster, "queue retry q --job t:0:4 --job t:0:5 -o json --timeout 60s").json()
    };
    let reports = std::thread::scope(|scope| {
        [scope.spawn(retry), scope.spawn(retry)].map(|it| it.join().expect("it ends"))
    });
    assert_eq!(
        reports.iter().filter_map(|report| report["in_place"].as_u64()).sum::<u64>(),
        2,
        "{reports:?}"
    );
    let again = take(&world.cluster, "-n 99");
    assert_eq!(numbers(&again), [4, 5]);
    world.reject(&again[1..]);
    ok(&world.cluster, &format!("queue accept q {}", receipts(&again[..1])));
    world.assert_gets(&[], &[]);
    assert_eq!(describe(&world.cluster)["died"], 12);
}

fn discard(world: &mut World) {
    ok(&world.cluster, "queue discard q --job t:0:6 --yes").expect_says(&["discarded 1"]);
    dlog(&world.cluster, "queue retry q --job t:0:6")
        .expect_code(1)
        .expect_says(&["retried 0", "not dead"]);
    world.await_dead([0, 1, 2, 3, 5, 7, 8, 9, 10]);
}

fn fail_over(world: &mut World) {
    let killed = coordinator(&world.cluster);
    world.cluster.nodes[killed].kill();
    world.await_dead([0, 1, 2, 3, 5, 7, 8, 9, 10]);
    assert_eq!(world.dead("q")[0]["reason"], "broken");
    ok(&world.cluster, "queue retry q --job t:0:7 --timeout 60s");
    world.cluster.restart(killed);
    world.assert_gets(&[7], &[]);
}

fn restore_elsewhere(world: &mut World, turn: &Turn) {
    let folder = turn.dir().join("backup").display().to_string();
    ok(&world.cluster, &format!("cluster backup {folder} --timeout 60s"));
    let copy = World {
        cluster: Cluster::start_in(&turn.dir().join("target"), 1, &[]),
        letters: world.letters,
    };
    ok(&copy.cluster, &format!("cluster restore {folder}"));
    ok(&copy.cluster, "queue retry q --dead");
    copy.assert_gets(&[0, 1, 2, 3, 5, 8, 9, 10], &[]);
    copy.cluster.finish();
}

/// Job 11 has the key of job 10.
fn compact(world: &mut World) {
    ok(&world.cluster, "topic alter t --config cleanup.policy=compact,delete --yes");
    let refused = wait::until_ok("the record is gone", wait::LONG, || {
        ok(&world.cluster, "topic compact t --wait --timeout 60s");
        let ran = dlog(&world.cluster, "queue retry q --job t:0:10 --dry-run");
        if ran.code == Some(1) { Ok(ran) } else { Err(ran.stderr) }
    });
    refused.expect_says(&[
        "retry 0",
        if world.letters == Letters::None { "lost their records" } else { "--overwrite" },
    ]);
    ok(&world.cluster, "queue discard q --job t:0:10 --yes");
    ok(&world.cluster, "topic alter t --config cleanup.policy=delete --yes");
}

fn lose_records(world: &mut World) {
    ok(&world.cluster, "queue retry other --dead");
    assert_eq!([world.work("other"), world.work("q")], [vec![0], vec![]]);
    ok(&world.cluster, "topic trim t --finished --dry-run")
        .expect_says(&["records stay for queue q"]);
    let trimmed = ok(&world.cluster, "topic trim t --to 2 --yes");
    if world.letters == Letters::None {
        trimmed.expect_says(&["queue q loses 2 dead jobs"]);
        world.cluster.wait_reason("queue_dropped_jobs");
        return world.await_dead([2, 3, 5, 8, 9]);
    }
    let retry = "queue retry q --job t:0:0 --job t:0:1 --timeout 60s";
    ok(&world.cluster, retry).expect_says(&["retried 2", "from their letters", "again: other"]);
    dlog(&world.cluster, retry).expect_code(1).expect_says(&["retried 0"]);
    assert_eq!([world.work("q"), world.work("other")], [[0, 1], [0, 1]]);
}

fn lose_letters(world: &mut World) {
    if world.letters != Letters::None {
        ok(&world.cluster, "topic delete failed --dry-run")
            .expect_says(&["queue q loses 5 dead letters"]);
        ok(&world.cluster, "topic alter failed --config retention.ms=1 --yes");
        wait::until("the jobs have no letters", wait::LONG, || {
            describe(&world.cluster);
            world.dead("q").iter().all(|job| job["letter"].is_null()).then_some(())
        });
    }
    world.await_dead([2, 3, 5, 8, 9]);
    ok(&world.cluster, "queue retry q --job t:0:8 --job t:0:9");
    assert_eq!([world.work("q"), world.work("other")], [vec![8, 9], vec![]]);
    ok(&world.cluster, "topic trim t --to 3 --yes").expect_says(&["queue q loses 1 dead jobs"]);
    world.cluster.wait_reason("queue_dropped_jobs");
    world.await_dead([3, 5]);
    ok(&world.cluster, "queue discard q --dead --yes").expect_says(&["discarded 2"]);
    world.await_dead([]);
}

fn live(name: &str, letters: Letters) {
    let turn = Turn::take(name);
    let mut world = World::new(&turn, letters);
    let restore = |world: &mut World| restore_elsewhere(world, &turn);
    let steps: [&dyn Fn(&mut World); 8] = [
        &list,
        &retry_twice_at_once,
        &discard,
        &fail_over,
        &restore,
        &compact,
        &lose_records,
        &lose_letters,
    ];
    steps.iter().for_each(|step| step(&mut world));
    world.cluster.finish();
}

#[test]
fn without_letters() {
    live("queue-life", Letters::None);
}

#[test]
fn with_its_own_letters() {
    live("queue-life-letters", Letters::Own);
}

#[test]
fn with_letters_in_a_shared_topic() {
    live("queue-life-shared", Letters::Shared);
}

#[test]
fn a_compressed_job_that_is_not_remembered_goes_back_once() {
    let turn = Turn::take("queue-life-large");
    let cluster =
        super::with_queue(&turn, 0, "--dead-letter failed --remember-dead false --lock 1h");
    cluster
        .dlog("produce t --compression zstd".split(' '))
        .stdin("1".repeat(1_300_000) + "\n2\n")
        .ok();
    let jobs = [take(&cluster, "-n 1"), take(&cluster, "-n 1")].concat();
    let world = World { cluster, letters: Letters::Own };
    world.reject(&jobs);
    assert_eq!(
        (describe(&world.cluster)["dead_waiting"].as_u64(), world.dead("q").len()),
        (Some(0), 2)
    );
    let retry = || dlog(&world.cluster, "queue retry q --dead --timeout 60s");
    std::thread::scope(|scope| [0; 2].map(|_| drop(scope.spawn(retry))));
    assert_eq!(describe(&world.cluster)["ready"], 2);
    assert!(world.dead("q").is_empty());
    world.cluster.finish();
}

#[test]
fn jobs_that_die_again_during_their_retry_stay_dead() {
    let turn = Turn::take("queue-life-again");
    let cluster = super::with_queue(&turn, 50, "--dead-letter failed --lock 1h");
    let (runtime, client) =
        (tokio::runtime::Runtime::new().expect("a runtime"), super::client(&cluster));
    runtime.spawn(async move {
        let queue = client.queue("q");
        while let Ok(jobs) = queue.take(50, Duration::from_secs(1)).await {
            let _ = queue
                .settle(jobs.iter().map(|job| (&job.receipt, Verdict::Reject(String::new()))))
                .await;
        }
    });
    let world = World { cluster, letters: Letters::Own };
    for _ in 0..10 {
        world.await_dead(0..50);
        ok(&world.cluster, "queue retry q --dead").expect_says(&["retried 50"]);
    }
    world.await_dead(0..50);
    assert_eq!(ok(&world.cluster, "consume t").text().lines().count(), 50);
    drop(runtime);
    world.cluster.finish();
}

#[test]
fn a_restore_keeps_jobs_that_have_only_letters_in_a_former_topic() {
    let turn = Turn::take("queue-life-restore");
    let world = World {
        cluster: super::with_queue(&turn, 6, "--dead-letter failed --lock 1h"),
        letters: Letters::Own,
    };
    world.reject(&take(&world.cluster, "-n 6"));
    let folder = turn.dir().join("backup").display().to_string();
    for line in
        ["topic trim t --to 3 --yes", "topic create later", "queue alter q --dead-letter later"]
    {
        ok(&world.cluster, line);
    }
    ok(&world.cluster, &format!("cluster backup {folder}"));
    world.cluster.finish();
    let copy = World {
        cluster: Cluster::start_in(&turn.dir().join("target"), 1, &[]),
        letters: Letters::Own,
    };
    ok(&copy.cluster, &format!("cluster restore {folder}"));
    ok(&copy.cluster, "queue retry q --dead --timeout 60s").expect_says(&["retried 6"]);
    assert_eq!(copy.work("q"), [3, 4, 5, 0, 1, 2]);
    copy.cluster.finish();
}
