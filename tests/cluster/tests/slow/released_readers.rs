//! The commands of the last release read and back up a compacted topic, and one with transactions.

use crate::gaps::{numbers, prepare, run, write};
use crate::transactions::readers::{self, OPEN, STABLE, records};
use dlog_cluster_tests::{Cluster, Turn, Verb, binary, skip};
use std::path::Path;

#[test]
fn the_last_release_reads_and_backs_up_gaps_and_transactions() {
    let old = match binary::released() {
        Ok(old) => old,
        Err(why) => return skip("released readers", &why),
    };
    compacted_topic(&old);
    committed_records(&old);
}

fn compacted_topic(old: &Path) {
    const END: u64 = 300_000;
    let turn = Turn::take("released-readers");
    let [source, target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let existing = [2, 3, 5, 1000, END - 2, END - 1];
    prepare(&source, "t", &existing, END);
    let released = |line: &str| Verb::of(old, &source.servers(), line.split(' '));
    let read = |flags: &str| numbers(&released(&format!("consume t {flags}")).ok());
    assert_eq!(read("--from earliest"), existing);
    assert_eq!(read("--from -3"), existing[3..]);
    assert_eq!(read("--from 4 --follow -n 4"), existing[2..]);
    for (from, to) in [(0, 2), (3, 5), (4, 500), (500, 600), (1000, 280_000), (2000, END - 1)] {
        let wanted =
            Vec::from_iter(existing.into_iter().filter(|offset| (from..to).contains(offset)));
        assert_eq!(read(&format!("--from {from} --to {to}")), wanted, "{from}..{to}");
    }
    assert_eq!(read("--group g -n 3"), existing[..3]);

    // Both versions add to the backup in turn.
    let dir = turn.dir().join("backup");
    let restore = |flags: &[&str]| {
        target.dlog(["cluster", "restore", "-o", "json"]).args([&dir]).args(flags).ok()
    };
    released("cluster backup").args([&dir]).ok();
    assert_eq!(restore(&["--dry-run"]).json()["topics"][0]["records"], existing.len());
    restore(&[]);
    assert_eq!(numbers(&run(&target, "consume t")), existing);
    assert_eq!(numbers(&run(&target, "consume t --group g -n 1")), [1000]);

    write(&source, "t", [("a", Some(1)), ("a", Some(2))]);
    run(&source, "topic compact t --wait");
    let saved = source.dlog(["cluster", "backup", "-o", "json"]).args([&dir]).ok().json();
    assert_eq!(saved["topics"][0]["records"], existing.len() + 1);
    write(&source, "t", [("b", Some(3)), ("b", Some(4))]);
    run(&source, "topic compact t --wait");
    released("cluster backup").args([&dir]).ok();
    restore(&[]);
    assert_eq!(numbers(&run(&target, "consume t")), [&existing[..], &[2, 4]].concat());
    source.finish();
    target.finish();
}

fn committed_records(old: &Path) {
    let turn = Turn::take("released-readers-transactions");
    let [source, target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let (mut writers, dir) = (readers::writers(&source), turn.dir().join("backup"));
    source.create_topic("t", 1, &[]);
    readers::prepare(&source, "t", &mut writers);
    let open = writers[0].open_with("t", 0, records(OPEN));
    let released = |line: &str| Verb::of(old, &source.servers(), line.split(' '));
    let read = |flags: &str| numbers(&released(&format!("consume t {flags}")).ok());
    assert_eq!(read("--from earliest"), STABLE);
    assert_eq!(read("--from -3"), STABLE[5..]);
    assert_eq!(read("--from 4 --follow -n 4"), STABLE[4..]);
    for (from, to) in [(3, 11), (4, 10), (6, 13), (16, 22)] {
        let wanted =
            Vec::from_iter(STABLE.into_iter().filter(|offset| (from..to).contains(offset)));
        assert_eq!(read(&format!("--from {from} --to {to}")), wanted, "{from}..{to}");
    }
    assert_eq!(read("--group g -n 4"), STABLE[..4]);
    released("cluster backup").args([&dir]).ok();

    // Both versions add to the backup in turn.
    open.commit();
    let saved = source.dlog(["cluster", "backup", "-o", "json"]).args([&dir]).ok().json();
    assert_eq!(saved["topics"][0]["records"], STABLE.len() + 2);
    writers[0].open_with("t", 0, records(23..24)).commit();
    released("cluster backup").args([&dir]).ok();
    let all = [&STABLE[..], &[20, 21, 23]].concat();
    target.dlog(["cluster", "restore"]).args([&dir]).ok();
    assert_eq!(numbers(&run(&target, "consume t")), all);
    assert_eq!(numbers(&run(&target, "consume t --group g")), all[4..]);
    assert_eq!(read("--group g"), all[4..]);
    source.finish();
    target.finish();
}
