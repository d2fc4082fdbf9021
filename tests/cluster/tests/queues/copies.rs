//! Backups and mirrors keep a queue's settings and jobs.

use super::{describe, dlog, numbers, ok, receipts, take, with_queue};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, verb, wait};

/// A queue whose first unfinished job is 4.
fn source(turn: &Turn) -> Cluster {
    let cluster =
        with_queue(turn, 0, "--from latest --lock 7m --deliveries 9 --dead-letter failed");
    cluster.produce_numbers("t", 0..8);
    let mut jobs = take(&cluster, "-n 6");
    ok(&cluster, &format!("queue release q {} --delay 1h", receipts(&[jobs.remove(4)])));
    ok(&cluster, &format!("queue accept q {}", receipts(&jobs)));
    cluster
}

fn assert_copied(source: &Cluster, target: &Cluster, ready: &[u64]) {
    let [original, copy] = [source, target].map(describe);
    assert_eq!([&copy["settings"], &copy["topics"]], [&original["settings"], &original["topics"]]);
    assert_eq!(numbers(&take(target, "-n 9")), ready);
}

#[test]
fn a_restore_makes_the_queue_again() {
    let turn = Turn::take("queue-backup");
    let source = source(&turn);
    for (name, flags) in [("whole", ""), ("survivor", " --node n1")] {
        let folder = turn.dir().join(name).display().to_string();
        ok(&source, &format!("cluster backup {folder}{flags}"));
        let target = Cluster::start_in(&turn.dir().join(format!("{name}-target")), 1, &[]);
        let dry_run = ok(&target, &format!("cluster restore {folder} --dry-run"));
        ok(&target, &format!("cluster restore {folder}"));
        if flags.is_empty() {
            assert!(!dry_run.stderr.contains("redeliver"), "{}", dry_run.stderr);
            assert_copied(&source, &target, &[6, 7]);
        } else {
            dry_run.expect_says(&["queue q will redeliver", "this backup doesn't count them"]);
            assert_copied(&source, &target, &[4, 5, 6, 7]);
        }
        target.finish();
    }
    ok(
        &source,
        &format!("cluster restore {} --topic t --as rescued", turn.dir().join("whole").display()),
    );
    assert_eq!(
        describe(&source)["topics"],
        serde_json::json!(["t"]),
        "its workers would do the copy's jobs again"
    );
    source.finish();
}

#[test]
fn a_restore_under_a_queue_that_exists_gives_it_its_jobs_before_any_record() {
    let turn = Turn::take("queue-restore-live");
    let cluster = with_queue(&turn, 300, "--lock 1h");
    ok(&cluster, &format!("queue accept q {}", receipts(&take(&cluster, "-n 300"))));
    let folder = turn.dir().join("backup").display().to_string();
    ok(&cluster, &format!("cluster backup {folder}"));
    ok(&cluster, "queue create later --topic t");
    ok(&cluster, "queue alter q --topic failed");
    cluster.produce_numbers("failed", 0..1);
    ok(&cluster, "topic delete t --yes");

    assert_eq!(numbers(&take(&cluster, "")), [0], "a locked job is no obstacle");
    let restore = format!("cluster restore {folder} --topic t");
    let done = turn.dir().join("done");
    let script = format!("echo $(cat) >>{}", done.display());
    let mut command = verb::command(&cluster.servers());
    command.args(["queue", "work", "q", "--follow", "--", "sh", "-c", &script]);
    let _worker = Process::start(&mut command, &turn.dir().join("worker"));
    ok(&cluster, &restore)
        .expect_says(&["no start for queue later, which gets all 300 records of t"]);
    cluster.produce_numbers("t", 300..301);
    let ran = || std::fs::read_to_string(&done).ok().filter(|text| text.contains("300\n"));
    assert_eq!(wait::until("the new job is done", wait::LONG, ran), "300\n");
    cluster.finish();
}

#[test]
fn a_seek_keeps_finished_jobs_or_counts_them() {
    let turn = Turn::take("queue-seeks");
    let cluster = source(&turn);
    for verb in ["queue", "group"] {
        ok(&cluster, &format!("{verb} seek q --topic t --to 2 --dry-run"))
            .expect_says(&["up to 3 finished jobs"]);
    }
    assert!(!ok(&cluster, "queue seek q --topic t --to 5 --yes").stderr.contains("redelivered"));
    assert_eq!(numbers(&take(&cluster, "-n 9")), [6, 7]);
    cluster.finish();
}

#[test]
fn a_mirror_keeps_the_jobs_and_the_settings() {
    let turn = Turn::take("queue-mirror");
    let source = source(&turn);
    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    let mirror = |verb: &str| {
        dlog(&target, &format!("mirror {verb} --source {}", source.servers())).expect_code(0)
    };
    mirror("run --once");
    ok(&source, "queue alter q --deliveries 11");
    take(&source, "-n 1");
    assert!(
        !mirror("promote").expect_says(&["has members at the source"]).stderr.contains("redeliver")
    );
    assert_copied(&source, &target, &[6, 7]);
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_promotion_repeats_no_finished_job_drops_no_dead_one_and_revives_no_discarded_one() {
    let turn = Turn::take("queue-mirror-jobs");
    for (name, flags) in [("letters", "--dead-letter failed"), ("kept", "")] {
        let source = Cluster::start_in(&turn.dir().join(name), 1, &[]);
        ok(&source, "topic create t failed");
        source.produce_numbers("t", 0..7);
        ok(&source, format!("queue create q --topic t --lock 1h {flags}").trim());
        let targets = ["promote", "promote --force --yes"].map(|verb| {
            (verb, Cluster::start_in(&turn.dir().join(format!("{name}-{}", verb.len())), 1, &[]))
        });
        let mirror =
            |target, verb| ok(target, &format!("mirror {verb} --source {}", source.servers()));
        // Job 0 is dead, 1 delayed, 2 accepted, 3 discarded, 4 retried, 5 dead, and 6 new.
        super::reject_next(&source, "q", 1);
        ok(&source, &format!("queue release q {} --delay 1h", receipts(&take(&source, "-n 1"))));
        ok(&source, &format!("queue accept q {}", receipts(&take(&source, "-n 1"))));
        super::reject_next(&source, "q", 3);
        targets.iter().for_each(|(_, target)| drop(mirror(target, "run --once")));
        ok(&source, "queue discard q --job t:0:3 --yes");
        ok(&source, "queue retry q --job t:0:4");
        for (verb, target) in &targets {
            mirror(target, "run --once");
            mirror(target, verb);
            let dead = ok(target, "queue jobs q --state dead -o json").json_lines();
            let mut dead = Vec::from_iter(dead.iter().map(|job| job["offset"].as_u64()));
            dead.sort_unstable();
            assert_eq!(dead, [Some(0), Some(5)], "{name}, {verb}");
            assert_eq!(numbers(&take(target, "-n 9")), [4, 6], "{name}, {verb}");
        }
        targets.into_iter().map(|(_, target)| target).chain([source]).for_each(Cluster::finish);
    }
}

#[test]
fn a_standby_that_a_worker_has_touched_repeats_no_job_that_a_later_backup_has_finished() {
    let turn = Turn::take("queue-standby-touched");
    let source = with_queue(&turn, 6, "--lock 1h");
    let standby = Cluster::start_in(&turn.dir().join("standby"), 1, &[]);
    let folder = turn.dir().join("backup").display().to_string();
    let follow = || {
        ok(&source, &format!("cluster backup {folder}"));
        ok(&standby, &format!("cluster restore {folder} --standby"));
    };
    follow();
    ok(&standby, &format!("queue release q {} --delay 0s", receipts(&take(&standby, "-n 5"))));
    ok(&source, &format!("queue accept q {}", receipts(&take(&source, "-n 3"))));
    follow();
    let mut left = numbers(&take(&standby, "-n 9"));
    left.sort_unstable();
    assert_eq!(left, [3, 4, 5]);
    [source, standby].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_retry_after_a_trim_of_finished_jobs_gives_no_other_queue_a_job_again() {
    let turn = Turn::take("queue-trim-retry");
    let cluster = with_queue(&turn, 3, "--lock 1h --dead-letter failed");
    ok(&cluster, "queue create other --topic t");
    let jobs = ok(&cluster, "queue take other -n 3").json_lines();
    ok(&cluster, &format!("queue accept other {}", receipts(&jobs)));
    ok(&cluster, &format!("queue accept q {}", receipts(&take(&cluster, "-n 1"))));
    super::reject_next(&cluster, "q", 2);
    ok(&cluster, "topic trim t --finished --yes");
    assert_eq!(ok(&cluster, "consume t").text(), "1\n2\n");
    ok(&cluster, "queue retry q --dead");
    assert_eq!(numbers(&take(&cluster, "-n 9")), [1, 2]);
    assert_eq!(ok(&cluster, "queue take other -n 9").text(), "");
    cluster.finish();
}

#[test]
fn a_restore_neither_drops_retried_jobs_nor_makes_accepted_ones_dead() {
    let turn = Turn::take("queue-restore-retried");
    let cluster = with_queue(&turn, 2, "--lock 1h");
    ok(&cluster, &format!("queue reject q {}", receipts(&take(&cluster, "-n 2"))));
    let folder = turn.dir().join("backup").display().to_string();
    ok(&cluster, &format!("cluster backup {folder}"));
    let restore = || ok(&cluster, &format!("cluster restore {folder}"));
    for topic in ["the original", "a restored one"] {
        ok(&cluster, "queue retry q --dead").expect_says(&["retried 2"]);
        restore();
        let jobs = take(&cluster, "-n 9");
        assert_eq!(numbers(&jobs), [0, 1], "in {topic}");
        ok(&cluster, &format!("queue accept q {}", receipts(&jobs)));
        restore();
        ok(&cluster, "queue retry q --dead").expect_says(&["retried 0"]);
        ok(&cluster, "topic delete t --yes");
        restore();
    }
    ok(&cluster, "queue delete q --yes").expect_says(&["2 dead jobs"]);
    cluster.finish();
}
