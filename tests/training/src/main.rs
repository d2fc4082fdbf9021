//! The training load for profile-guided optimisation: `dlog-training FOLDER SECONDS`.
//!
//! It starts three nodes of `DLOG_BIN` in the new folder, and runs each load for so many seconds.
//! The compiler optimises code that never runs here for size. So every way that a record can take
//! needs a load, and a load that fails ends the training.

mod commands;
mod kafka;

use dlog_cluster_tests::{Cluster, Input};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// What every load needs.
struct Training {
    cluster: Cluster,
    folder: PathBuf,
    /// How long a load runs.
    time: Duration,
    flights: Input,
}

type Load = (&'static str, fn(&mut Training));

/// These run with and without TLS.
const TRANSPORT_LOADS: [Load; 3] = [
    ("Kafka's producers and consumers", kafka::pipelines),
    ("gRPC's producers and consumers", commands::pipelines),
    ("a node that catches up", commands::catch_up),
];
/// These do the same work on any transport.
const FEATURE_LOADS: [Load; 8] = [
    ("Kafka's codecs", kafka::codecs),
    ("Kafka's transactions", kafka::transactions),
    ("Kafka's share groups", kafka::share_groups),
    ("transactions and tables", commands::transactions_and_tables),
    ("groups and queues", commands::groups_and_queues),
    ("codecs, filters and encryption", commands::formats),
    ("HTTP", commands::http),
    ("compaction, tiering and backup", commands::background_work),
];

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let Some((folder, time)) = parse(&arguments) else {
        eprintln!("usage: dlog-training FOLDER SECONDS");
        return ExitCode::from(2);
    };
    train(&folder.join("tls"), time, Cluster::start_closed, &TRANSPORT_LOADS);
    let all = [&TRANSPORT_LOADS[..], &FEATURE_LOADS].concat();
    train(&folder.join("plain"), time, Cluster::start_in, &all);
    ExitCode::SUCCESS
}

fn parse(arguments: &[String]) -> Option<(PathBuf, Duration)> {
    let [folder, seconds] = arguments else { return None };
    let time = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
    Some((std::path::absolute(folder).ok()?, time))
}

fn train(
    folder: &Path,
    time: Duration,
    start: fn(&Path, usize, &[&str]) -> Cluster,
    loads: &[Load],
) {
    let store = folder.join("store");
    std::fs::create_dir_all(&store).expect("the folder can be created");
    let cluster = start(folder, 3, &["--tier", &format!("file://{}", store.display())]);
    let mut training =
        Training { cluster, folder: folder.to_owned(), time, flights: Input::sample() };
    for (name, load) in loads {
        let transport = if training.cluster.login.is_some() { "TLS" } else { "plain text" };
        eprintln!("training: {name}, in {transport}");
        load(&mut training);
    }
    // A process writes its counts only when it ends by itself.
    training.cluster.finish();
    std::fs::remove_dir_all(folder).expect("the folder can be removed");
}

impl Training {
    /// Runs `work` on a new topic, which is deleted afterwards to keep the disk small.
    fn on_topic(&self, name: &str, partitions: u32, work: impl FnOnce()) {
        self.cluster.create_topic(name, partitions, &[]);
        work();
        self.cluster.dlog(["topic", "delete", name, "--yes"]).ok();
    }
}
