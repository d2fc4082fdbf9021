//! Every reader is right across the gaps that compaction leaves in the offsets.

mod backups;
mod commands;
mod pages;

use dlog_cluster_tests::{Cluster, Ran, Turn};
use serde_json::json;
use std::collections::BTreeMap;

/// Flags for a topic that is compacted only on request, and whose tombstones go in the next pass.
pub const COMPACTED: &str = "--config cleanup.policy=compact --config delete.retention.ms=0 \
    --config min.cleanable.dirty.ratio=1 --config max.compaction.lag.ms=1d";
/// The end of the topic `t`.
const END: u64 = 5000;

#[track_caller]
pub fn run(cluster: &Cluster, line: &str) -> Ran {
    cluster.dlog(line.split_whitespace()).ok()
}

#[track_caller]
pub fn create(cluster: &Cluster, topic: &str) {
    cluster.create_topic(topic, 1, &Vec::from_iter(COMPACTED.split_whitespace()));
}

/// Appends records with these keys and values; `None` is a tombstone.
#[track_caller]
pub fn write<K: AsRef<str>>(
    cluster: &Cluster,
    topic: &str,
    records: impl IntoIterator<Item = (K, Option<u64>)>,
) {
    let line = |(key, value): (K, Option<u64>)| {
        format!("{}\n", json!({"key": key.as_ref(), "value": value.map(|value| value.to_string())}))
    };
    cluster
        .dlog(["produce", topic, "--format", "json"])
        .stdin(String::from_iter(records.into_iter().map(line)))
        .ok();
}

/// Fills a new topic up to `end`, and compacts it so that these offsets remain, of which the last
/// must be the one before `end`. Each value is the record's offset.
#[track_caller]
pub fn prepare(cluster: &Cluster, topic: &str, existing: &[u64], end: u64) {
    create(cluster, topic);
    let key = |offset| {
        existing.iter().find(|kept| **kept >= offset).expect("the last record stays").to_string()
    };
    write(cluster, topic, (0..end).map(|offset| (key(offset), Some(offset))));
    run(cluster, &format!("topic compact {topic} --wait"));
}

/// The numbers that a command has printed, one on each line.
pub fn numbers(ran: &Ran) -> Vec<u64> {
    ran.text().lines().map(|line| line.parse().expect("a number")).collect()
}

/// The newest value of each key that isn't deleted.
#[track_caller]
fn table(cluster: &Cluster, topic: &str) -> BTreeMap<String, String> {
    let mut table = BTreeMap::new();
    for record in run(cluster, &format!("consume {topic} -f json")).json_lines() {
        let key = record["key"].as_str().expect("a key").to_owned();
        match record["value"].as_str() {
            Some(value) => table.insert(key, value.to_owned()),
            None => table.remove(&key),
        };
    }
    table
}

#[test]
fn every_reader_sees_exactly_the_records_that_exist() {
    let turn = Turn::take("gaps");
    let [source, target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    // A gap at the start, one of a single offset, long ones, and many short ones.
    let existing = Vec::from_iter(
        [2, 3, 5, 1000, 1001].into_iter().chain((3000..3100).step_by(7)).chain([END - 1]),
    );
    prepare(&source, "t", &existing, END);

    commands::consume(&source, &existing);
    commands::groups(&source, &existing);
    pages::in_both_directions(&source, &existing);
    pages::single_records_and_streams(&source, &existing);
    backups::keep_records_and_committed_offsets(
        &source,
        &target,
        &turn.dir().join("of-t"),
        &existing,
    );
    commands::trim(&source, &existing);
    backups::never_bring_a_deleted_key_back(&source, &target, &turn.dir().join("of-deleting"));
    source.finish();
    target.finish();
}
