//! Filters together with ranges, compression, compaction and transactions.

use super::{LATE, connect, late};
use crate::gaps::{self, numbers, run};
use crate::transactions::readers;
use crate::wire;
use dlog_client::{ConsumerOptions, End, ProducerOptions, Record, TimestampMs};
use dlog_cluster_tests::{Cluster, Input};

/// The topic has append times, which the matches must keep.
pub fn every_codec(cluster: &Cluster) {
    cluster.create_topic("flights", 1, &["--config", "timestamp.type=append"]);
    let input = Input::sample().first(2500);
    for (at, codec) in (0..).step_by(500).zip(["none", "gzip", "snappy", "lz4", "zstd"]) {
        let flags = ["--compression", codec, "--key-json", "/tailnum"];
        cluster
            .dlog(["produce", "flights"])
            .args(flags)
            .stdin(input.part(at..at + 500).bytes())
            .ok();
    }
    let read = |flags: &[&str]| {
        let ran =
            cluster.dlog(["consume", "flights", "--format", "%o %T %k %v\\n"]).args(flags).ok();
        Vec::from_iter(ran.text().lines().map(str::to_owned))
    };
    let (all, late) = (read(&[]), late(&input));
    let matches = |rows: &[String]| {
        Vec::from_iter(rows.iter().filter(|row| late.iter().any(|l| row.ends_with(l))).cloned())
    };
    let filtered = |flags: &[&str]| read(&[&LATE, flags].concat());
    assert_eq!(filtered(&[]), matches(&all));
    assert_eq!(filtered(&["--from", "700", "--to", "1710"]), matches(&all[700..1710]));
    assert_eq!(filtered(&["--from", "-900"]), matches(&all[1600..]));
    assert_eq!(filtered(&["--follow", "--count", "3"]), matches(&all)[..3]);
    let sizes = cluster
        .dlog(["consume", "flights", "--no-values", "-f", "json"])
        .args(LATE)
        .ok()
        .json_lines();
    assert!(
        sizes
            .iter()
            .map(|record| record["value_bytes"].as_u64())
            .eq(late.iter().map(|line| Some(line.len() as u64)))
    );
    // Long runs, which are compressed again.
    let others = Vec::from_iter(all.iter().filter(|row| !row.contains("\"HNL\"")).cloned());
    assert_eq!(read(&["--where", "/dest!=HNL"]), others);
}

pub fn compacted(cluster: &Cluster) {
    gaps::prepare(cluster, "compacted", &[2, 13, 15, 100, 199], 200);
    assert_eq!(numbers(&run(cluster, "consume compacted --where key^=1")), [13, 15, 100, 199]);
    assert_eq!(numbers(&run(cluster, "consume compacted --where value*=3 --from 5 --to 50")), [13]);
    gaps::write(cluster, "compacted", [("13", None)]);
    let read = |flags: &str| {
        run(cluster, &format!("consume compacted -f json --where key=13 {flags}")).json_lines()
    };
    assert_eq!(read("--where value*=1").len(), 1, "a tombstone has no value");
    assert_eq!(
        Vec::from_iter(read("--no-values").iter().map(|record| record["value_bytes"].as_u64())),
        [Some(2), None]
    );
}

pub fn transactions(cluster: &Cluster) {
    cluster.create_topic("transactions", 1, &[]);
    readers::prepare(cluster, "transactions", &mut readers::writers(cluster));
    let read = |flags: &str| {
        numbers(&run(cluster, &format!("consume transactions --where key=0 {flags}")))
    };
    assert_eq!(read("--read linearizable --group transactions"), [0, 3, 15]);
    assert_eq!(super::committed(cluster, "transactions"), 20);
    assert_eq!(read("--isolation uncommitted"), [0, 3, 6, 9, 15, 18]);
}

pub fn ends_at_a_time_that_only_another_record_reaches(cluster: &Cluster) {
    cluster.create_topic("times", 1, &[]);
    wire::run(async {
        let client = connect(&cluster.servers(), &["key=yes"]).await;
        let options = ConsumerOptions {
            follow: true,
            to: Some(End::Time(TimestampMs(30))),
            ..ConsumerOptions::new("times")
        };
        let mut consumer = client.consumer(options).await.expect("a consumer");
        let producer = client.producer(ProducerOptions::default()).expect("a producer");
        for (time, key) in [(10, "no"), (20, "yes"), (30, "no"), (25, "yes")] {
            let record = Record::new(TimestampMs(time), "").with_key(key);
            producer.send("times", None, record).await.expect("room").await.expect("acked");
        }
        assert_eq!(consumer.next().await.expect("a match").expect("read").offset.0, 1);
        assert!(consumer.next().await.is_none(), "it ends where an unfiltered read would");
    });
}
