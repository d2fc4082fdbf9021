//! Backups and mirrors keep a queue's settings and start. Jobs behind the start come again.

use super::{describe, dlog, numbers, ok, produce, receipts, take, with_queue};
use dlog_cluster_tests::{Cluster, Turn};

/// A queue whose first unfinished job is 4.
fn source(turn: &Turn) -> Cluster {
    let cluster = with_queue(turn, 0, "--from latest --lock 7m --deliveries 9 --dead-letter failed");
    produce(&cluster, "t", 0..8);
    let mut jobs = take(&cluster, "-n 6");
    ok(&cluster, &format!("queue release q {} --delay 1h", receipts(&[jobs.remove(4)])));
    ok(&cluster, &format!("queue accept q {}", receipts(&jobs)));
    cluster
}

fn assert_copied(source: &Cluster, target: &Cluster) {
    let [original, copy] = [source, target].map(describe);
    assert_eq!([&copy["settings"], &copy["topics"]], [&original["settings"], &original["topics"]]);
    assert_eq!(numbers(&take(target, "-n 9")), [4, 5, 6, 7]);
}

#[test]
fn a_restore_makes_the_queue_again() {
    let turn = Turn::take("queue-backup");
    let source = source(&turn);
    for (name, flags) in [("whole", ""), ("survivor", " --node n1")] {
        let folder = turn.dir().join(name).display().to_string();
        ok(&source, &format!("cluster backup {folder}{flags}"));
        let target = Cluster::start_in(&turn.dir().join(format!("{name}-target")), 1, &[]);
        ok(&target, &format!("cluster restore {folder}"));
        assert_copied(&source, &target);
        target.finish();
    }
    ok(&source, &format!("cluster restore {} --topic t --as rescued", turn.dir().join("whole").display()));
    assert_eq!(describe(&source)["topics"], serde_json::json!(["t"]), "its workers would do the copy's jobs again");
    source.finish();
}

#[test]
fn a_mirror_keeps_the_start_and_the_settings() {
    let turn = Turn::take("queue-mirror");
    let source = source(&turn);
    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    let mirror = |verb: &str| dlog(&target, &format!("mirror {verb} --source {}", source.servers())).expect_code(0);
    mirror("run --once");
    ok(&source, "queue alter q --deliveries 11");
    mirror("promote").expect_says(&["queue q will redeliver up to 1 finished jobs"]);
    assert_copied(&source, &target);
    [source, target].into_iter().for_each(Cluster::finish);
}
