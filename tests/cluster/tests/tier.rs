//! Tiered storage on real nodes, and the setup that its tests share.

mod deleting;
mod enabling;
mod failures;
mod folder;
mod names;
mod reading;
mod recover;
mod rescue;
mod seeking;

pub use folder::Folder;
pub use reading::wait_small_disks;

use dlog_cluster_tests::s3::{self, S3};
use dlog_cluster_tests::{Cluster, Input, NodeOptions, Turn, wait};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

pub const TOPIC: &str = "flights";
pub const SEGMENT_BYTES: u64 = 64 << 10;
pub const LOCAL_BYTES: u64 = 128 << 10;
/// Batches must be small for segments to be: one is never split.
pub const BATCH_BYTES: u64 = 8 << 10;
/// How long objects outlive their records: `--tier-delete-delay` in [`flags`].
pub const DELAY: Duration = Duration::from_secs(2);

/// One line of `dlog tier status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    pub enabled: bool,
    pub log_start: u64,
    pub local_start: u64,
    pub tiered_end: u64,
    pub high_watermark: u64,
    /// This and `bytes` are `None` while the store can't be listed.
    pub objects: Option<u64>,
    pub bytes: Option<u64>,
    pub behind_bytes: u64,
}

/// The flags of a node that uses the store at `url`.
pub fn flags(url: &str) -> [&str; 4] {
    ["--tier", url, "--tier-delete-delay", "2s"]
}

/// [`flags`] as environment variables, which a version without tiered storage ignores.
pub fn variables(url: &str) -> Vec<(String, String)> {
    let variable = |flag: &str| flag.replace("--", "DLOG_").replace('-', "_").to_uppercase();
    flags(url).chunks(2).map(|pair| (variable(pair[0]), pair[1].to_owned())).collect()
}

/// Three nodes for `Cluster::form`. A test may first add to the flags and environment of each.
pub fn nodes(dir: &Path, url: &str) -> Vec<NodeOptions> {
    let node = |name| NodeOptions {
        flags: flags(url).map(str::to_owned).into(),
        ..NodeOptions::new(dir, name)
    };
    ["n1", "n2", "n3"].map(node).into()
}

/// Three nodes whose store is a folder.
#[track_caller]
pub fn start(turn: &Turn) -> (Cluster, Folder) {
    let folder = Folder::new(turn.dir());
    (Cluster::form(nodes(turn.dir(), &folder.url())), folder)
}

/// One node whose store is an imitation of S3, and the folder behind that.
#[track_caller]
pub fn start_on_s3(turn: &Turn) -> (Cluster, S3, Folder) {
    let folder = Folder::new(turn.dir());
    let server = S3::start(&folder.path);
    let node = NodeOptions { env: server.variables(), ..nodes(turn.dir(), s3::URL).remove(0) };
    (Cluster::form(vec![node]), server, folder)
}

/// The flags of `topic create` or `topic alter` for a tiered topic that keeps little on disk.
pub fn settings() -> Vec<String> {
    let (segment, local) =
        (format!("segment.bytes={SEGMENT_BYTES}"), format!("local.retention.bytes={LOCAL_BYTES}"));
    ["--config", "remote.storage.enable=true", "--config", &segment, "--config", &local]
        .map(str::to_owned)
        .into()
}

/// Creates a topic with [`settings`] and more flags.
#[track_caller]
pub fn create_topic(cluster: &Cluster, name: &str, partitions: u32, flags: &[&str]) {
    let settings = settings();
    cluster.create_topic(
        name,
        partitions,
        &Vec::from_iter(settings.iter().map(String::as_str).chain(flags.to_vec())),
    );
}

/// Produces flights with their keys and times. A thousand of them fill about three segments.
#[track_caller]
pub fn produce(cluster: &Cluster, topic: &str, input: &Input) {
    let fields = ["--key-json", "/tailnum", "--timestamp-json", "/time"];
    let limits = ["--batch-bytes", &format!("{BATCH_BYTES}B"), "--timeout", "60s"];
    cluster.dlog(["produce", topic]).args(fields).args(limits).stdin(input.bytes()).ok();
}

/// Waits until `dlog tier status` gives this for every partition, and returns them in order.
#[track_caller]
pub fn wait_status(
    cluster: &Cluster,
    topic: &str,
    what: &str,
    holds: impl Fn(&Status) -> bool,
) -> Vec<Status> {
    wait::until_ok(&format!("{topic}: {what}"), wait::LONG, || {
        let ran = cluster.dlog(["tier", "status", topic, "-o", "json"]).run();
        let lines = (ran.code == Some(0)).then(|| ran.json());
        let all: Option<Vec<Status>> =
            lines.and_then(|lines| lines.as_array()?.iter().map(parse_status).collect());
        all.filter(|all| !all.is_empty() && all.iter().all(&holds)).ok_or_else(|| ran.to_string())
    })
}

/// The status of each partition, once all have a leader.
#[track_caller]
pub fn status(cluster: &Cluster, topic: &str) -> Vec<Status> {
    wait_status(cluster, topic, "it has a status", |_| true)
}

/// Waits until each leader has dropped its oldest records and no segment waits for upload. Records
/// that were just written may not be in a segment yet, so the tiered end can still rise.
#[track_caller]
pub fn wait_tiered(cluster: &Cluster, topic: &str) -> Vec<Status> {
    wait_status(cluster, topic, "its oldest records are only in the store", |status| {
        status.local_start > status.log_start && status.behind_bytes == 0
    })
}

/// `None` for a partition without figures.
fn parse_status(line: &Value) -> Option<Status> {
    let number = |key: &str| line[key].as_u64();
    Some(Status {
        enabled: line["enabled"].as_bool()?,
        log_start: number("log_start")?,
        local_start: number("local_start")?,
        tiered_end: number("tiered_end")?,
        high_watermark: number("high_watermark")?,
        objects: number("objects"),
        bytes: number("bytes"),
        behind_bytes: number("behind_bytes")?,
    })
}
