//! After a restore, finished jobs stay finished, dead ones dead, and all others come in their time.

use super::{await_counts, client, describe, dlog, numbers, ok, receipts, take, with_queue};
use dlog_client::Client;
use dlog_client::queue::Verdict;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Turn, wait};
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn offsets(cluster: &Cluster, state: &str) -> BTreeSet<u64> {
    let jobs = ok(cluster, &format!("queue jobs q --state {state} -o json")).json_lines();
    jobs.iter().map(|job| job["offset"].as_u64().expect("an offset")).collect()
}

/// Subscribes as one of Kafka's consumers, which makes the queue.
fn subscribe(cluster: &Cluster, topic: &str) {
    let beat = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("q").into())
        .with_member_id(text("m"))
        .with_subscribed_topic_names(Some(vec![text(topic).into()]));
    let node = &cluster.nodes[super::coordinator(cluster)];
    wait::until("it has joined", wait::LONG, || {
        (Kafka::to(node).ask(1, &beat).error_code == 0).then_some(())
    });
}

#[test]
fn a_queue_that_a_waiting_consumer_has_made_gets_settings_and_jobs_and_another_is_refused() {
    let turn = Turn::take("queue-restore-consumer");
    let source = with_queue(&turn, 0, "--delay-max 7d");
    source.produce_numbers("t --delay 3d", 0..1);
    // Its marker takes an offset.
    source.produce_numbers("t --transaction", 1..3);
    source.produce_numbers("t --delay 3d", 3..5);
    source.produce_numbers("t", 5..7);
    let jobs = take(&source, "-n 9");
    assert_eq!(numbers(&jobs), [1, 2, 5, 6]);
    ok(&source, &format!("queue accept q {}", receipts(&jobs[..2])));
    ok(&source, &format!("queue reject q {}", receipts(&jobs[2..3])));
    ok(&source, "queue retry q --delayed --job t:0:5");
    let folder = turn.dir().join("backup").display().to_string();
    ok(&source, &format!("cluster backup {folder}"));
    source.finish();

    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    let restore = format!("cluster restore {folder}");
    ok(&target, "topic create other");
    ok(&target, "queue create q --topic other");
    for line in [format!("{restore} --dry-run"), restore.clone()] {
        dlog(&target, &line).expect_says(&[
            "no record was restored",
            "before their time",
            "--delay-max",
        ]);
    }
    assert!(target.try_describe("t").is_err());
    ok(&target, "queue delete q --yes");

    subscribe(&target, "t");
    ok(&target, &restore).expect_says(&["gets the backup's settings"]);
    subscribe(&target, "t");
    assert_eq!(describe(&target)["settings"]["delay_max_ms"], 7 * 86_400_000);
    assert_eq!(numbers(&take(&target, "-n 9")), [4, 6]);
    await_counts(&target, &[("locked", 2), ("delayed", 2), ("dead", 1)]);
    assert_eq!(
        [offsets(&target, "delayed"), offsets(&target, "dead")],
        [[0, 4].into(), [6].into()]
    );
    target.finish();
}

#[test]
fn each_later_backup_corrects_the_jobs_of_a_standby() {
    let turn = Turn::take("queue-restore-standby");
    let source = with_queue(&turn, 4, "--lock 1h");
    let standby = Cluster::start_in(&turn.dir().join("standby"), 1, &[]);
    let folder = turn.dir().join("backup").display().to_string();
    for verbs in [
        ["release --delay 0s", "reject", "release --delay 0s", "release --delay 0s"],
        ["accept", "release --delay 0s", "release --delay 1h", "reject"],
    ] {
        ok(&source, "queue retry q --dead");
        let mut jobs = take(&source, "-n 4");
        jobs.sort_by_key(|job| job["offset"].as_u64());
        for (verb, job) in verbs.iter().zip(jobs) {
            ok(&source, &format!("queue {verb} q {}", receipts(&[job])));
        }
        ok(&source, &format!("cluster backup {folder}"));
        ok(&standby, &format!("cluster restore {folder}"));
        for state in ["ready", "delayed", "dead"] {
            assert_eq!(offsets(&standby, state), offsets(&source, state), "{state}");
        }
    }
    assert_eq!(numbers(&take(&standby, "-n 9")), [1]);
    [source, standby].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_renamed_topic_joins_the_queue_of_a_consumer_that_waits_for_it() {
    let turn = Turn::take("queue-restore-renamed");
    let source = with_queue(&turn, 0, "");
    source.produce_numbers("t --transaction", 0..2);
    source.produce_numbers("t", 2..3);
    assert_eq!(offsets(&source, "ready"), [0, 1, 3].into(), "a marker is no job");
    let folder = turn.dir().join("backup").display().to_string();
    ok(&source, &format!("cluster backup {folder}"));
    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    subscribe(&target, "new");
    ok(&target, &format!("cluster restore {folder} --topic t --as new"));
    subscribe(&target, "new");
    assert_eq!(numbers(&take(&target, "-n 9")), [0, 1, 2]);
    [source, target].into_iter().for_each(Cluster::finish);
}

#[derive(Clone, Default)]
struct Told {
    /// The jobs whose verdicts were sent, and those whose verdicts were confirmed.
    sent: BTreeSet<u64>,
    confirmed: BTreeSet<u64>,
    stops: bool,
}

/// Of four jobs it accepts one, rejects one, delays one, and keeps one locked.
async fn work(client: Client, told: Arc<Mutex<Told>>) {
    let queue = client.queue("q");
    while !told.lock().expect("no panic").stops {
        let mut jobs = queue.take(40, Duration::from_millis(50)).await.expect("the node runs");
        jobs.retain(|job| job.offset.0 % 4 < 3);
        let offsets = Vec::from_iter(jobs.iter().map(|job| job.offset.0));
        let verdicts = [Verdict::Accept, Verdict::Reject(String::new()), Verdict::Release];
        told.lock().expect("no panic").sent.extend(&offsets);
        let settled =
            jobs.into_iter().map(|job| (job.receipt, verdicts[job.offset.0 as usize % 4].clone()));
        queue.settle(settled).await.expect("the node runs");
        told.lock().expect("no panic").confirmed.extend(offsets);
    }
}

#[test]
fn a_backup_beside_a_worker_misses_no_job_and_repeats_none_that_was_finished_before() {
    const JOBS: u64 = 30_000;
    let turn = Turn::take("queue-backup-load");
    let source = with_queue(&turn, JOBS, "--lock 1h --retry-delay 1h --max-locked 10000");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let told = Arc::<Mutex<Told>>::default();
    let worker = runtime.spawn(work(client(&source), Arc::clone(&told)));
    let so_far = || told.lock().expect("no panic").clone();
    // The listing then has several pages.
    wait::until("jobs are settled", wait::LONG, || {
        (so_far().confirmed.len() > 4_000).then_some(())
    });
    ok(&source, "queue discard q --delayed --job t:0:2 --yes");
    let before = so_far().confirmed;
    let folder = turn.dir().join("backup").display().to_string();
    ok(&source, &format!("cluster backup {folder}"));
    let after = so_far().sent;
    told.lock().expect("no panic").stops = true;
    runtime.block_on(worker).expect("it has worked");
    source.finish();

    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    ok(&target, &format!("cluster restore {folder}"));
    let [ready, dead, delayed] = ["ready", "dead", "delayed"].map(|state| offsets(&target, state));
    for offset in 0..JOBS {
        let found = [&ready, &dead, &delayed].map(|jobs| jobs.contains(&offset));
        let is_unsettled = found == [true, false, false];
        let is_settled = found == [false, offset % 4 == 1, offset % 4 == 2 && offset != 2];
        let is_right =
            is_settled && after.contains(&offset) || is_unsettled && !before.contains(&offset);
        assert!(is_right, "job {offset} is ready, dead, delayed: {found:?}");
    }
    target.finish();
}

/// Backs the source up, and restores that into the standby.
fn follow(turn: &Turn, source: &Cluster, standby: &Cluster) -> String {
    let folder = turn.dir().join("backup").display().to_string();
    ok(source, &format!("cluster backup {folder}"));
    ok(standby, &format!("cluster restore {folder} --standby")).stderr
}

#[test]
fn a_standby_follows_a_seek_back() {
    let turn = Turn::take("queue-standby-seek");
    let source = with_queue(&turn, 5, "--lock 1h");
    let standby = Cluster::start_in(&turn.dir().join("standby"), 1, &[]);
    let jobs = take(&source, "-n 5");
    ok(&source, &format!("queue accept q {}", receipts(&jobs[..4])));
    ok(&source, &format!("queue reject q {}", receipts(&jobs[4..])));
    follow(&turn, &source, &standby);
    ok(&source, "queue seek q --topic t --to 2 --yes");
    follow(&turn, &source, &standby);
    assert_eq!(offsets(&standby, "dead"), [].into());
    assert_eq!(numbers(&take(&standby, "-n 9")), [2, 3, 4]);
    [source, standby].into_iter().for_each(Cluster::finish);
}

#[test]
fn dead_jobs_that_the_source_has_finished_or_discarded_leave_a_standby_that_has_a_worker() {
    for (name, letters) in [("standby-dead", ""), ("standby-letters", "failed")] {
        let turn = Turn::take(name);
        let source = with_queue(&turn, 5, &format!("--lock 1h --dead-letter={letters}"));
        let standby = Cluster::start_in(&turn.dir().join("standby"), 1, &[]);
        super::reject_next(&source, "q", 3);
        follow(&turn, &source, &standby);
        ok(&standby, &format!("queue accept q {}", receipts(&take(&standby, "-n 1"))));
        ok(&source, "queue retry q --job t:0:0");
        ok(&source, "queue discard q --job t:0:1 --yes");
        ok(&source, &format!("queue accept q {}", receipts(&take(&source, "-n 2"))));
        super::reject_next(&source, "q", 1);
        let said = follow(&turn, &source, &standby);
        assert!(!said.contains("warning"), "{said}");
        ok(&standby, "queue retry q --dead --timeout 60s").expect_says(&["retried 2"]);
        assert_eq!(numbers(&take(&standby, "-n 9")), [2, 4]);
        [source, standby].into_iter().for_each(Cluster::finish);
    }
}
