//! Acks don't wait for the store, whether it fails or is busy.

use super::load::Load;
use super::{MB, MIB, enable, offload, scaled, start};
use crate::tier::{self, TOPIC};
use dlog_cluster_tests::cloud::Cloud;
use dlog_cluster_tests::proxy::{EVERYTHING, Fault, OBJECTS};
use dlog_cluster_tests::{Cluster, Turn, full, wait};
use std::thread::sleep;
use std::time::{Duration, Instant};

const RECORD_BYTES: u64 = 4 << 10;
/// Of the producer: about 250 records a second.
const RATE: u64 = MB;
const RATIO_MAX: f64 = 1.5;
/// No upload can succeed under any of these.
const FAULTS: [(Fault, &str); 5] = [
    (Fault::Hang, EVERYTHING),
    (Fault::Refuse, EVERYTHING),
    (Fault::LoseAnswer, OBJECTS),
    (Fault::ChangeUpload, OBJECTS),
    (Fault::ChangeDownload, OBJECTS),
];

fn p99(mut acks: Vec<Duration>) -> Duration {
    acks.sort_unstable();
    acks[acks.len() * 99 / 100]
}

fn create_tiered(cluster: &Cluster) -> Load {
    let load = Load::create(cluster, TOPIC, 3, RECORD_BYTES);
    enable(cluster, TOPIC, &["segment.bytes=1MiB", "local.retention.bytes=2MiB"]);
    load
}

#[test]
fn a_failing_store_delays_no_ack_and_loses_nothing() {
    let turn = Turn::alone("tier-faults");
    let Some(cloud) = Cloud::s3_apart() else { return };
    let cluster = start(&turn, &cloud, 3, &[]);
    let mut load = create_tiered(&cluster);
    load.fill(12 * MIB);
    tier::wait_tiered(&cluster, TOPIC);
    let minute = Duration::from_millis(scaled(60_000));
    let mut healthy = load.write_during(RATE, || sleep(minute / 2));

    let (mut failing, mut stuck_at) = (Vec::new(), None);
    for (fault, path_end) in FAULTS {
        cloud.proxy.inject(fault, path_end, u64::MAX);
        failing.extend(load.write_during(RATE, || {
            sleep(minute);
            wait::until(&format!("{fault:?} hits"), wait::LONG, || {
                (cloud.proxy.traffic().hits > 0).then_some(())
            });
        }));
        eprintln!("{fault:?}: {}", cluster.wait_reason("tier_unusable"));
        let ends =
            Vec::from_iter(tier::status(&cluster, TOPIC).iter().map(|status| status.tiered_end));
        assert_eq!(
            stuck_at.get_or_insert(ends.clone()),
            &ends,
            "the tiered ends have moved under {fault:?}"
        );
    }

    cloud.proxy.heal();
    let healed = Instant::now();
    let catching_up = load.write_during(RATE, || drop(tier::wait_tiered(&cluster, TOPIC)));
    let caught_up = healed.elapsed();
    healthy.extend(load.write_during(RATE, || sleep(minute / 2)));
    let [healthy, failing, catching_up] = [healthy, failing, catching_up].map(p99);
    let ratio = failing.div_duration_f64(healthy);
    eprintln!(
        "faults: p99 of acks {healthy:.1?} with a healthy store, {failing:.1?} in {:.0?} of faults \
         ({ratio:.2} times), {catching_up:.1?} in the {caught_up:.0?} of catching up; {} MB",
        5 * minute,
        load.bytes() / MB
    );
    cluster.nodes.iter().for_each(|node| load.check(node.name()));
    cluster.wait_healthy();
    cluster.finish();
    assert!(!full() || ratio <= RATIO_MAX);
}

/// Both sides have a producer and a reader of old records at the same rates, and take turns.
#[test]
fn uploads_and_old_reads_delay_no_ack() {
    const READ_RATE: u64 = 10 * MB;
    let turn = Turn::alone("tier-acks");
    let Some(cloud) = Cloud::s3_apart() else { return };
    // Smaller than the history, so that each round fetches it again.
    let mut cluster = start(&turn, &cloud, 3, &["--tier-cache", "32MiB"]);
    let histories = ["local-history", "tiered-history"].map(|topic| {
        let mut history = Load::create(&cluster, topic, 1, 32 << 10);
        // A follower drops only segments that have ended.
        cluster.dlog(["topic", "alter", topic, "--config", "segment.bytes=4MiB"]).ok();
        history.fill(scaled(100 * MB));
        history
    });
    offload(&cluster, histories[1].topic);
    // Or it would answer from its cache of recent records.
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster.restart(0);
    let mut loads = [Load::create(&cluster, "local", 3, RECORD_BYTES), create_tiered(&cluster)];
    // Both sides delete segments at the same rate.
    cluster
        .dlog([
            "topic",
            "alter",
            "local",
            "--config",
            "segment.bytes=1MiB",
            "--config",
            "retention.bytes=2MiB",
        ])
        .ok();
    cluster.wait_healthy();

    let (mut acks, before) = ([Vec::new(), Vec::new()], cloud.proxy.traffic());
    for side in [0, 1].repeat(3) {
        acks[side]
            .extend(loads[side].write_during(RATE, || histories[side].check_at(READ_RATE, "n1")));
    }
    let [local, tiered] = acks.map(p99);
    let (ratio, after) = (tiered.div_duration_f64(local), cloud.proxy.traffic());
    let downloaded = after.downloaded_bytes - before.downloaded_bytes;
    eprintln!(
        "acks: p99 {local:.1?} without tiering, {tiered:.1?} beside {} uploads and {} MB of \
         downloads ({ratio:.2} times)",
        after.uploads - before.uploads,
        downloaded / MB
    );
    cluster.finish();
    assert!(
        !full() || downloaded >= 2 * histories[1].bytes(),
        "the old records didn't come from the store"
    );
    assert!(!full() || ratio <= RATIO_MAX);
}
