//! Loads over gRPC and HTTP. Those of the command line also train the client in the same binary.

use crate::Training;
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Verb, wait};
use std::time::{Duration, Instant};

/// An instrumented binary on a busy machine is many times slower than the one that ships.
const TIMEOUT: Duration = Duration::from_secs(300);

impl Training {
    fn command(&self, line: &str) -> Verb {
        let timeout = format!("{}s", TIMEOUT.as_secs());
        self.cluster.dlog(line.split(' ')).args(["--timeout", &timeout]).bound(2 * TIMEOUT)
    }

    fn bench(&self, line: &str) {
        self.command(&format!("bench {line} --duration {}ms", self.time.as_millis())).ok();
    }

    fn produce_flights(&self, line: &str) {
        let line = format!("produce {line} --key-json /carrier");
        self.command(&line).stdin(self.flights.bytes()).ok();
    }

    /// Does `work` at least once, and again until the load's time has passed.
    fn repeat(&self, mut work: impl FnMut()) {
        let began = Instant::now();
        work();
        while began.elapsed() < self.time {
            work();
        }
    }
}

pub fn pipelines(training: &mut Training) {
    for flags in [
        "--window 1",
        "--window 256 --record-bytes 100 --spread record --partitions 30 --producers 4",
        "--window 8192 --batch-bytes 1MiB --linger 20ms --rate 100000",
    ] {
        training.bench(&format!("produce --warm-up 0s {flags}"));
    }
    training.bench("consume");
}

/// The node also replays its journal, takes over partitions, and reads from its segments.
pub fn catch_up(training: &mut Training) {
    const TOPIC: &str = "behind";
    training.cluster.create_topic(TOPIC, 12, &[]);
    training.produce_flights(TOPIC);
    assert_eq!(training.cluster.nodes[2].terminate(), 0, "the node stops cleanly");
    training.bench(&format!("produce --warm-up 0s --topic {TOPIC} --rate 50000 --window 2048"));
    training.cluster.restart(2);
    training.cluster.wait_in_sync(TOPIC);
    training.bench(&format!("consume --topic {TOPIC} --node n3"));
    training.command(&format!("topic delete {TOPIC} --yes")).ok();
}

pub fn transactions_and_tables(training: &mut Training) {
    training.bench("transaction --warm-up 0s --producers 8");
    for operation in ["put", "swap", "get"] {
        training.bench(&format!("kv --warm-up 0s --clients 32 --operation {operation}"));
    }
}

pub fn groups_and_queues(training: &mut Training) {
    training.on_topic("orders", 6, || {
        training.repeat(|| {
            training.produce_flights("orders");
            training.command("consume orders --group billing --share --from earliest").ok();
        });
    });
    training.on_topic("jobs", 6, || {
        training.command("queue create workers --topic jobs --from earliest").ok();
        training.repeat(|| {
            training.command("produce jobs").stdin(training.flights.part(0..200).bytes()).ok();
            training.command("queue work workers --jobs 8 -- true").ok();
        });
    });
}

pub fn formats(training: &mut Training) {
    training.on_topic("flights", 3, || {
        for codec in ["none", "lz4", "zstd", "gzip", "snappy"] {
            training.produce_flights(&format!("flights --compression {codec}"));
        }
        for flags in ["--format raw", "--format json", "--where /carrier=HA"] {
            training.command(&format!("consume flights {flags}")).ok();
        }
    });
    training.on_topic("secrets", 3, || {
        let key = training.folder.join("reader.key");
        let public = Verb::new("", ["key", "new"]).args([&key]).ok();
        training.produce_flights(&format!("secrets --encrypt-to {}", public.text().trim()));
        training
            .command("consume secrets")
            .args(["--any-producer", "--decrypt-with"])
            .args([&key])
            .ok();
    });
}

pub fn http(training: &mut Training) {
    let records =
        training.flights.events[..20].iter().map(|it| format!("{{\"value\":{:?}}}", it.line));
    let body = format!("[{}]", Vec::from_iter(records).join(","));
    training.on_topic("posts", 1, || {
        let mut http = Http::to(&training.cluster.nodes[0]);
        training.repeat(|| {
            http.ask("POST /v1/topics/posts/records", JSON, &body).json(200);
            http.ask("GET /v1/topics/posts/records?newest=20", "", "").json(200);
        });
    });
}

pub fn background_work(training: &mut Training) {
    let cluster = &training.cluster;
    cluster.create_topic("latest", 3, &["--config", "cleanup.policy=compact"]);
    for _ in 0..3 {
        training.produce_flights("latest");
        training.command("topic compact latest --wait").ok();
    }
    let tiered = ["remote.storage.enable=true", "segment.bytes=1MiB", "local.retention.bytes=1MiB"];
    cluster.create_topic("history", 1, &tiered.map(|setting| ["--config", setting]).concat());
    for _ in 0..5 {
        training.produce_flights("history");
    }
    wait::until("the replicas have dropped uploaded records", TIMEOUT, || {
        let status = training.command("tier status history -o json").ok().json();
        (status[0]["local_start"].as_u64().expect("an offset") > 0).then_some(())
    });
    training.command("consume history").ok();
    training.command("cluster backup").args([training.folder.join("backup")]).ok();
}
