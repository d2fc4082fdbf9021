//! Ordinary producers write to a table.

use super::{fails, run};
use crate::transactions::Writer;
use dlog_cluster_tests::Cluster;
use dlog_core::{Record, TimestampMs};

/// The CRC-32 of "d" is even. Kafka's clients are in `tests/interop/kafka/test_kafka_tables.py`.
pub fn with_its_partitioner(cluster: &Cluster) {
    run(cluster, "kv create crc --partitions 2 --config kv.partitioner=crc32");
    let produce = |flags: &str| {
        cluster.dlog(format!("produce crc --key-separator = {flags}").split_whitespace())
    };
    produce("--compression zstd --acks leader").stdin("a=1\nb=2\nc=3\nd=4\ne=5\nf=6\n").ok();
    produce("-p 1")
        .stdin("d=wrong\n")
        .run()
        .expect_code(1)
        .expect_says(&["belongs to partition 0", "crc32"]);
    assert_eq!(run(cluster, "kv get crc d").text(), "4");
}

pub fn in_transactions(cluster: &Cluster) {
    let (mut writer, put) = (Writer::new(cluster, "writer"), |value| {
        vec![Record::new(TimestampMs(1), value).with_key("k")]
    });
    writer.open_with("t", 0, put("committed")).commit();
    assert_eq!(run(cluster, "kv get t k").text(), "committed");
    let open = writer.open_with("t", 0, put("aborted"));
    assert_eq!(run(cluster, "kv get t k --read committed").text(), "committed");
    fails(cluster, "kv put t k v --if-exists --timeout 3s", 1, "open transaction");
    open.abort();
    assert_eq!(run(cluster, "kv get t k").text(), "committed");
}
