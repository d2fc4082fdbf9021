//! Much data passes through small disks, while leaders die and stand still during their uploads.

use super::load::Load;
use super::{MB, MIB, enable, scaled, start};
use crate::tier::{self, TOPIC};
use dlog_cluster_tests::cloud::Cloud;
use dlog_cluster_tests::proxy::Traffic;
use dlog_cluster_tests::usage::Disk;
use dlog_cluster_tests::{Cluster, Turn, short_or_full, wait};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

#[derive(Clone, Copy)]
enum Blow {
    Kill,
    Pause,
}

/// What counts the beginnings of a step of an upload.
type Step = fn(Traffic) -> u64;
const PUT: Step = |traffic| traffic.uploads;
/// By then the object is in the store, but the log doesn't know of it.
const READ_BACK: Step = |traffic| traffic.downloads;
const BLOWS: [(Blow, Step); 4] =
    [(Blow::Kill, PUT), (Blow::Pause, PUT), (Blow::Kill, READ_BACK), (Blow::Pause, READ_BACK)];
/// For indexes and the cluster's own log, which lie beside the segments.
const SLACK: u64 = MIB;

/// Waits until the leader begins this step, and brings it back once another node has taken over.
fn strike(cluster: &mut Cluster, cloud: &Cloud, blow: Blow, step: Step) {
    cluster.wait_in_sync(TOPIC);
    let leader = cluster.index_of(&cluster.leader_of(TOPIC, 0));
    let wait_for = |step: Step| {
        let before = step(cloud.proxy.traffic());
        wait::until("an upload goes on", wait::LONG, || {
            (step(cloud.proxy.traffic()) > before).then_some(())
        });
    };
    wait_for(step);
    match blow {
        Blow::Kill => cluster.nodes[leader].kill(),
        Blow::Pause => cluster.nodes[leader].pause(),
    }
    wait_for(PUT);
    wait_for(READ_BACK);
    match blow {
        Blow::Kill => cluster.restart(leader),
        Blow::Pause => cluster.nodes[leader].resume(),
    }
}

fn largest(data_dirs: &[PathBuf]) -> u64 {
    data_dirs.iter().map(|dir| Disk::of(dir).logs).max().expect("there are nodes")
}

#[test]
fn disks_stay_small_and_nothing_is_lost() {
    let turn = Turn::alone("tier-kills");
    let Some(cloud) = Cloud::s3_apart() else { return };
    // Also makes each step last until the blow falls.
    cloud.proxy.delay(Duration::from_millis(30));
    let mut cluster = start(&turn, &cloud, 3, &[]);
    let data_dirs = Vec::from_iter((0..3).map(|node| cluster.data_dir(node).to_owned()));
    // A rate that the store takes on two shared cores. A faster producer would fill the disks.
    let (local, segment, rate) = (scaled(64 * MIB), scaled(16 * MIB), short_or_full(MB, 10 * MB));
    let mut load = Load::create(&cluster, TOPIC, 1, 32 << 10);
    enable(
        &cluster,
        TOPIC,
        &[&format!("local.retention.bytes={local}"), &format!("segment.bytes={segment}")],
    );

    let (lasts, blows) =
        (Duration::from_secs_f64(scaled(2_000 * MB) as f64 / rate as f64), short_or_full(4, 8));
    let mut peak = 0;
    load.write_during(rate, || {
        thread::scope(|scope| {
            let striker = scope.spawn(|| {
                let began = Instant::now();
                for (count, (blow, step)) in (1..=blows).zip(BLOWS.into_iter().cycle()) {
                    strike(&mut cluster, &cloud, blow, step);
                    thread::sleep((lasts * count / blows).saturating_sub(began.elapsed()));
                }
            });
            while !striker.is_finished() {
                peak = peak.max(largest(&data_dirs));
                thread::sleep(Duration::from_millis(100));
            }
        });
    });
    load.fill(scaled(2_000 * MB));

    let bound = local + 2 * segment;
    let last =
        wait::until_ok(&format!("each replica has at most {bound} bytes"), wait::LONG, || {
            let bytes = largest(&data_dirs);
            peak = peak.max(bytes);
            if bytes <= bound + SLACK { Ok(bytes) } else { Err(format!("one has {bytes}")) }
        });
    let objects = tier::wait_tiered(&cluster, TOPIC)[0].objects.expect("the store can be listed");
    eprintln!(
        "kills: {} MB at {} MB/s, {blows} leaders killed or paused in uploads, {} PUTs for \
         {objects} objects; largest replica {} MiB at its peak, {} MiB at the end, bound {} MiB",
        load.bytes() / MB,
        rate / MB,
        cloud.proxy.traffic().uploads,
        peak / MIB,
        last / MIB,
        bound / MIB
    );
    cluster.nodes.iter().for_each(|node| load.check(node.name()));
    cluster.wait_healthy();
    cluster.finish();
}
