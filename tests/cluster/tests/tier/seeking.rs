//! Seeks by time: all partitions wait for the store together, and local records need no store.

use super::{Folder, TOPIC};
use crate::gaps::run;
use crate::tier;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Input, Turn, wait};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[test]
fn many_slow_partitions_reach_the_store_and_are_searched_side_by_side() {
    const PARTITIONS: usize = 32;
    let turn = Turn::take("seeking-many");
    let (cluster, server, _folder) = tier::start_on_s3(&turn);
    let settings = "remote.storage.enable=true --config segment.ms=1s";
    run(&cluster, &format!("topic create {TOPIC} --partitions {PARTITIONS} --config {settings}"));
    tier::produce(&cluster, TOPIC, &Input::sample().first(1_000));
    // No segment is full, so only `segment.ms` ends them.
    tier::wait_status(&cluster, TOPIC, "all is uploaded", |status| {
        status.tiered_end == status.high_watermark
    });
    run(&cluster, &format!("topic alter {TOPIC} --config local.retention.ms=1"));
    tier::wait_status(&cluster, TOPIC, "all is only in the store", |status| status.local_start > 0);

    // The store answers no read before a quarter of the partitions wait, so a search of one after
    // the other would time out.
    let reads = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&reads);
    server.set_rule(move |method, key| {
        if method == "GET" && key.contains("/logs/") {
            counted.fetch_add(1, Ordering::Relaxed);
            let are_enough = || (counted.load(Ordering::Relaxed) >= PARTITIONS / 4).then_some(());
            wait::until("other partitions ask the store too", wait::LONG, are_enough);
        }
        None
    });
    let offsets = run(&cluster, &format!("offsets {TOPIC} --at 2013-01-01 -o json")).json();
    assert!(
        offsets.as_array().expect("a list").iter().all(|partition| partition["at"] == 0),
        "{offsets}"
    );
    assert!(reads.load(Ordering::Relaxed) >= PARTITIONS / 4, "{reads:?}");
    cluster.finish();
}

#[test]
fn a_local_record_is_found_by_its_time_without_the_store() {
    let turn = Turn::take("seeking-local");
    let folder = Folder::new(turn.dir());
    let cluster = Cluster::start_with(&turn, 1, &tier::flags(&folder.url()));
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    run(&cluster, &format!("topic alter {TOPIC} --config local.retention.bytes=400KiB"));
    tier::produce(&cluster, TOPIC, &Input::sample().first(4_000));
    let status = wait::until("records are both local and uploaded", wait::LONG, || {
        Some(tier::wait_tiered(&cluster, TOPIC)[0]).filter(|status| status.tiered_end > 3_500)
    });
    let offset = status.tiered_end - 1;
    let record = run(&cluster, &format!("consume {TOPIC} -p 0 --from {offset} -n 1 --format %T"));

    folder.unmount();
    let found =
        run(&cluster, &format!("offsets {TOPIC} --at {} -o json", record.text().trim())).json();
    assert!(
        found[0]["at"].as_u64().is_some_and(|at| (status.local_start..=offset).contains(&at)),
        "{found}"
    );
    cluster.finish();
}

#[test]
fn the_newest_records_of_many_cold_partitions_are_fetched_side_by_side() {
    let turn = Turn::take("seeking-newest");
    let (mut cluster, server, _folder) = tier::start_on_s3(&turn);
    run(
        &cluster,
        &format!(
            "topic create {TOPIC} --partitions 64 --config remote.storage.enable=true --config \
             segment.ms=1s"
        ),
    );
    tier::produce(&cluster, TOPIC, &Input::sample().first(3_000));
    tier::wait_status(&cluster, TOPIC, "all is uploaded", |status| {
        status.tiered_end == status.high_watermark
    });
    run(&cluster, &format!("topic alter {TOPIC} --config local.retention.ms=1"));
    tier::wait_status(&cluster, TOPIC, "all is only in the store", |status| {
        status.local_start == status.high_watermark
    });
    cluster.nodes[0].terminate();
    server.set_rule(|_, _| {
        std::thread::sleep(std::time::Duration::from_millis(50));
        None
    });
    cluster.restart(0);
    let began = std::time::Instant::now();
    let page = Http::to(&cluster.nodes[0])
        .ask(&format!("GET /v1/topics/{TOPIC}/records?newest=10"), "", "")
        .json(200);
    println!("the page took {:?}", began.elapsed());
    assert_eq!(page["records"].as_array().map(Vec::len), Some(10));
    cluster.finish();
}

#[test]
fn a_partition_without_a_running_replica_has_no_figures() {
    let turn = Turn::take("seeking-unknown");
    let (mut cluster, _folder) = tier::start(&turn);
    tier::create_topic(&cluster, TOPIC, 1, &["--replicas", "1"]);
    let only = cluster.index_of(&cluster.leader_of(TOPIC, 0));
    cluster.nodes[only].kill();
    let status = cluster
        .dlog(["tier", "status", TOPIC, "-o", "json", "--timeout", "60s"])
        .run()
        .expect_code(10);
    assert!(status.expect_says(&["is unknown"]).json()[0]["high_watermark"].is_null());
    cluster.restart(only);
    cluster.finish();
}
