//! Every reader of dlog gets committed records only, and ends before an open transaction.

mod backups;
mod commands;
mod protocols;

use super::Writer;
use crate::gaps::{create, numbers, run};
use dlog_client::{Record, TimestampMs};
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::json;
use std::ops::Range;

/// The timestamp of offset 0. It is years before those of the markers.
const TIME: i64 = 1_357_035_300_000;
/// What [`prepare`] leaves for committed readers.
pub const STABLE: [u64; 8] = [0, 1, 2, 3, 10, 11, 14, 15];
/// The offsets of the transaction that tests leave open after [`prepare`].
pub const OPEN: Range<u64> = 20..22;

/// The records for these offsets. Each has its offset as its value and in its timestamp, and one of
/// three keys.
pub fn records(offsets: Range<u64>) -> Vec<Record> {
    let record = |at: u64| {
        Record::new(TimestampMs(TIME + at as i64), at.to_string()).with_key((at % 3).to_string())
    };
    offsets.map(record).collect()
}

fn write_plain(cluster: &Cluster, topic: &str, offsets: Range<u64>) {
    let line = |at: u64| {
        json!({
            "key": (at % 3).to_string(),
            "value": at.to_string(),
            "timestamp": TIME + at as i64,
        })
    };
    let lines = String::from_iter(offsets.map(|at| format!("{}\n", line(at))));
    cluster.dlog(["produce", topic, "--format", "json"]).stdin(lines).ok();
}

/// Fills an empty partition up to offset 20 with plain records and with transactions, of which two
/// overlap. It ends with an aborted one.
pub fn prepare(cluster: &Cluster, topic: &str, [first, second]: &mut [Writer; 2]) {
    write_plain(cluster, topic, 0..2);
    first.open_with(topic, 0, records(2..4)).commit();
    first.open_with(topic, 0, records(5..8)).abort();
    let outer = first.open_with(topic, 0, records(9..10));
    second.open_with(topic, 0, records(10..12)).commit();
    outer.abort();
    write_plain(cluster, topic, 14..15);
    first.open_with(topic, 0, records(15..16)).commit();
    first.open_with(topic, 0, records(17..19)).abort();
}

pub fn writers(cluster: &Cluster) -> [Writer; 2] {
    ["first", "second"].map(|id| Writer::new(cluster, id))
}

#[test]
fn every_reader_gets_committed_records_only() {
    let turn = Turn::take("transaction-readers");
    let [mut source, target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let (mut writers, dir) = (writers(&source), turn.dir().join("backup"));
    source.create_topic("t", 1, &[]);
    prepare(&source, "t", &mut writers);
    commands::groups(&source);

    let [first, second] = &mut writers;
    let open = first.open_with("t", 0, records(OPEN));
    second.open_with("t", 0, records(22..23)).commit();
    commands::consume(&source);
    protocols::grpc(&source);
    source.nodes[0].kill();
    source.restart(0);
    source.wait_in_sync("t");
    commands::consume(&source);
    protocols::http(&source);
    commands::seek_and_trim(&source);
    std::thread::scope(|scope| {
        let servers = source.servers();
        scope.spawn(move || commands::end_early(&servers));
        backups::end_early(&source, &dir);
    });

    let waiting = protocols::begin_waiting(&source);
    open.commit();
    protocols::end_waiting(waiting);
    backups::continue_and_restore(&source, &target, &dir, first);
    run(&source, "topic delete t --yes");
    compacted(&source);
    source.finish();
    target.finish();
}

/// Makes a compacted topic, and reads it from each node.
fn compacted(cluster: &Cluster) {
    let mut writers = writers(cluster);
    create(cluster, "t");
    prepare(cluster, "t", &mut writers);
    let expect = |flags: &str, wanted: &[u64]| {
        for node in &cluster.nodes {
            let line = format!("consume t --node {} --read linearizable {flags}", node.name());
            assert_eq!(numbers(&run(cluster, &line)), wanted, "{line}");
        }
    };
    expect("--to 20", &STABLE);

    // Neither aborted nor open records replace the committed ones of their keys.
    run(cluster, "topic compact t --wait");
    let open = writers[0].open_with("t", 0, records(OPEN));
    run(cluster, "topic compact t");
    assert_eq!(numbers(&run(cluster, "consume t --to 20")), [10, 14, 15]);
    expect("--from -2 --to 20", &[14, 15]);
    expect(&format!("--from @{} --to 20", TIME + 12), &[14, 15]);
    assert_eq!(protocols::page(cluster, "?newest=5"), [15, 14, 10]);
    run(cluster, "group seek g --topic t --to 16");
    assert_eq!(commands::place(cluster, "g"), (16, 2), "only the open records are lag");

    open.commit();
    expect("--from 16", &[20, 21]);
    run(cluster, "topic compact t --wait");
    assert_eq!(numbers(&run(cluster, "consume t --from -3")), [10, 20, 21]);
}

mod slow {
    use dlog_cluster_tests::{Cluster, Turn};

    #[test]
    fn followers_hide_the_same_records() {
        let turn = Turn::take("transaction-readers-followers");
        let cluster = Cluster::start(&turn, 3);
        super::compacted(&cluster);
        cluster.finish();
    }
}
