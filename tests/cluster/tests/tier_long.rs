//! Tiering under load and faults, with figures: `make bench SUITE=tiering` runs these on an
//! optimised binary. Times are compared only in the long form, and only with each other or with a
//! rate.

mod faults;
mod kills;
mod load;
mod reads;

use crate::slow::s3;
use crate::tier::{self, Status};
use dlog_cluster_tests::cloud::Cloud;
use dlog_cluster_tests::{Cluster, Turn, short_or_full};

const MB: u64 = 1_000_000;
const MIB: u64 = 1 << 20;

/// A size or duration of the long form, cut to `DLOG_TIERING_PERCENT`.
fn scaled(whole: u64) -> u64 {
    let given = std::env::var("DLOG_TIERING_PERCENT").ok();
    let percent = given.map_or(short_or_full(2, 100), |text| {
        text.parse().expect("DLOG_TIERING_PERCENT is a number")
    });
    whole * percent / 100
}

/// So many nodes that use this store, with more flags.
fn start(turn: &Turn, cloud: &Cloud, count: usize, flags: &[&str]) -> Cluster {
    let mut nodes = s3::nodes(turn, cloud);
    nodes.truncate(count);
    nodes.iter_mut().for_each(|node| node.flags.extend(flags.iter().map(|flag| flag.to_string())));
    Cluster::form(nodes)
}

/// Turns tiering on for a topic, with more settings.
fn enable(cluster: &Cluster, topic: &str, settings: &[&str]) {
    let settings = settings.iter().chain(&["remote.storage.enable=true"]);
    cluster
        .dlog(["topic", "alter", topic])
        .args(settings.flat_map(|setting| ["--config", setting]))
        .ok();
}

/// Moves all records of a topic to the store.
fn offload(cluster: &Cluster, topic: &str) -> Vec<Status> {
    enable(cluster, topic, &["local.retention.ms=1"]);
    tier::wait_status(cluster, topic, "no record is local", |status| {
        status.local_start == status.high_watermark
    })
}

#[test]
fn azure_returns_every_record() {
    let turn = Turn::take("azure-round-trip");
    let Some(cloud) = Cloud::azure(&turn) else { return };
    s3::round_trip(&turn, &cloud);
}
