//! A restore keeps the offsets of a mirror, with their gaps.

use super::{TOPICS, assert_same, fill, mirror, produce, single};
use crate::gaps::{numbers, run};
use dlog_cluster_tests::{Cluster, Turn};
use std::fs;

#[test]
fn offsets_are_kept_over_an_interrupted_and_a_second_restore() {
    let turn = Turn::take("keep-offsets");
    let [source, standby, target] = ["source", "standby", "target"].map(|name| single(&turn, name));
    let saved = turn.dir().join("saved");
    let back_up = || {
        mirror(&source, &standby, "run --once").expect_code(0);
        standby.dlog(["cluster", "backup"]).args([&saved]).ok();
    };
    let restore = |flags: &str| {
        target.dlog(["cluster", "restore"]).args([&saved]).args(flags.split_whitespace()).run()
    };
    fill(&source);
    back_up();

    // A file that is cut off stops the restore in the middle.
    let file = saved.join("topics/compacted/0.batches");
    let intact = fs::read(&file).expect("a saved partition");
    fs::write(&file, &intact[..intact.len() - 1]).expect("our own file");
    restore("--keep-offsets").expect_code(1).expect_says(&["damaged"]);
    assert_eq!(numbers(&run(&target, "consume compacted")), [2, 3, 5, 700]);
    fs::write(&file, intact).expect("our own file");
    restore("").expect_code(0).expect_says(&["restored 1 records"]);
    assert_same(&source, &target, &TOPICS);

    TOPICS.iter().for_each(|topic| produce(&source, topic, 100..103));
    back_up();
    restore("").expect_code(0).expect_says(&["restored 15 records"]);
    assert_same(&source, &target, &TOPICS);
    produce(&target, "trimmed", 103..104);
    assert_eq!(numbers(&run(&target, "consume trimmed --group g")), Vec::from_iter(50..104));
    restore("").expect_code(0).expect_says(&["already present: 5 topics"]);

    produce(&source, "trimmed", 200..203);
    back_up();
    restore("--keep-offsets").expect_code(11).expect_says(&["different record at offset 103"]);
    [source, standby, target].into_iter().for_each(Cluster::finish);
}
