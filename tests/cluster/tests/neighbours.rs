//! One stuck item holds up its own partition only.

use crate::gaps::run;
use crate::tier::{self, TOPIC};
use crate::transactions::Writer;
use dlog_cluster_tests::{Cluster, Input, Turn, wait};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

#[test]
fn open_transactions_do_not_stop_the_compaction_of_other_topics() {
    /// As many as a node runs passes at once.
    const PARTITIONS: u32 = 16;
    let turn = Turn::take("neighbours-compaction");
    let cluster = Cluster::start(&turn, 1);
    let compacted = ["--config", "cleanup.policy=compact"];
    cluster.create_topic("state", PARTITIONS, &compacted);
    cluster.create_topic("other", 1, &compacted);
    let mut writers = Vec::from_iter(
        (0..PARTITIONS).map(|number| Writer::new(&cluster, &format!("job-{number}"))),
    );
    let open = Vec::from_iter(
        (0..).zip(&mut writers).map(|(number, writer)| writer.open("state", number, &["a"])),
    );
    run(&cluster, "topic compact state");

    cluster.dlog(["produce", "other", "--key", "k"]).stdin("1\n2\n3\n").ok();
    run(&cluster, "topic compact other --wait --timeout 30s");
    assert_eq!(run(&cluster, "consume other").text(), "3\n");
    let held = ["an open transaction", "dlog transaction list"];
    cluster.dlog("topic compact state --wait --timeout 2s".split(' ')).run().expect_says(&held);
    run(&cluster, "topic trim state --to latest --dry-run").expect_says(&held);
    open.into_iter().for_each(|transaction| transaction.commit());
    run(&cluster, "topic compact state --wait --timeout 30s");
    cluster.finish();
}

#[test]
fn objects_that_the_store_refuses_do_not_stop_the_uploads_of_other_topics() {
    let turn = Turn::take("neighbours-store");
    let (cluster, server, folder) = tier::start_on_s3(&turn);
    let input = Input::sample().first(2_000);
    for topic in [TOPIC, "unreadable", "busy"] {
        tier::create_topic(&cluster, topic, 1, &[]);
    }
    tier::produce(&cluster, TOPIC, &input);
    tier::wait_tiered(&cluster, TOPIC);
    // The first object is archived, and no object of the second log can be read back.
    let archived = folder.objects()[0].path.file_name().expect("a name").display().to_string();
    let of_log = |log: u32| {
        Vec::from_iter(folder.objects().into_iter().filter(|object| {
            object.path.parent().is_some_and(|folder| folder.ends_with(log.to_string()))
        }))
    };
    server.set_rule(move |method, key| match method {
        "GET" if key.ends_with(&archived) => Some((403, "InvalidObjectState")),
        "GET" if key.contains("/logs/2/") => Some((403, "AccessDenied")),
        _ => None,
    });
    tier::produce(&cluster, "unreadable", &input);
    wait::until("an upload has failed", wait::LONG, || (!of_log(2).is_empty()).then_some(()));

    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let began = std::time::Instant::now();
            while !is_done.load(Ordering::Relaxed) && began.elapsed() < wait::LONG {
                let read = cluster.dlog(["consume", TOPIC, "--timeout", "1s"]).run();
                read.expect_code(1).expect_says(&["archive class"]);
            }
        });
        tier::produce(&cluster, "busy", &input);
        tier::wait_tiered(&cluster, "busy");
        is_done.store(true, Ordering::Relaxed);
        reader.join().expect("the reader gets advice");
    });
    assert!(of_log(2).len() <= 1, "failed uploads leave no copies");
    assert!(of_log(3).windows(2).all(|pair| pair[0].offsets.end == pair[1].offsets.start));
    assert!(cluster.wait_reason("tier_damaged").to_string().contains("archive class"));

    server.set_rule(|_, _| None);
    tier::wait_tiered(&cluster, "unreadable");
    assert!(of_log(2).windows(2).all(|pair| pair[0].offsets.end == pair[1].offsets.start));
    cluster.wait_healthy();
    cluster.finish();
}
