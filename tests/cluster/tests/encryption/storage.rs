//! Encrypted records go through compaction, tiering, backup and restore, and no file shows a value.

use super::Shell;
use crate::tier::{self, Folder};
use dlog_cluster_tests::{Cluster, NodeOptions, Turn};
use serde_json::json;
use std::process::Command;

/// In every value.
const MARKER: &str = "marker-of-a-secret-value";
/// In a header of every record. Where a search doesn't find it, it proves nothing.
const VISIBLE: &str = "marker-of-a-visible-header";
const KEYS: usize = 300;

/// One node that logs much, and whose store is `NAME/store`.
fn start(turn: &Turn, name: &str) -> Cluster {
    let dir = turn.dir().join(name);
    let flags = tier::flags(&Folder::new(&dir).url()).map(str::to_owned).into();
    let env = vec![("RUST_LOG".to_owned(), "info,dlog=debug".to_owned())];
    Cluster::form(vec![NodeOptions { flags, env, ..NodeOptions::new(&dir, "n1") }])
}

/// The files below `place` that contain one of the texts.
fn files_with(shell: &Shell, place: &str, texts: &[&str]) -> String {
    let mut grep = Command::new("grep");
    grep.env("LC_ALL", "C").arg("-rlsF").args(texts.iter().flat_map(|text| ["-e", text]));
    String::from_utf8_lossy(&grep.arg(shell.dir.join(place)).output().expect("grep runs").stdout)
        .into_owned()
}

/// Searches the data directories, logs and stores of both clusters, and the backups.
#[track_caller]
fn assert_no_secret(shell: &Shell, with_records: &[&str]) {
    for place in with_records {
        assert_ne!(files_with(shell, place, &[VISIBLE]), "", "no record in {place}");
    }
    let (reader, signer) = (shell.secret("ada"), shell.secret("shop"));
    for place in ["first", "second", "backups"] {
        assert_eq!(files_with(shell, place, &[MARKER, &reader, &signer]), "");
    }
}

/// Writes every key twice under one data key, and deletes the first key. Returns what compaction
/// leaves.
fn write(shell: &Shell, keys: std::ops::Range<usize>, flags: &str) -> String {
    let value = |key: usize, round: usize| Some(format!("{MARKER} {key} {round:01000}"));
    let round = |round| keys.clone().map(move |key| (key, value(key, round)));
    let records = Vec::from_iter(round(0).chain(round(1)).chain([(keys.start, None)]));
    let lines = records
        .iter()
        .map(|(key, value)| format!("{}\n", json!({"key": key.to_string(), "value": value})));
    let produce = format!(
        "produce vault --format json -H h={VISIBLE} --encrypt-to ./ada.pub --sign-with ./shop.key"
    );
    shell.dlog(&format!("{produce} {flags}")).stdin(String::from_iter(lines)).ok();
    records[keys.len() + 1..]
        .iter()
        .map(|(key, value)| format!("{key}={}\n", value.as_deref().unwrap_or("")))
        .collect()
}

#[track_caller]
fn assert_verified(shell: &Shell, expected: &str) {
    let read = "consume vault --decrypt-with ./ada.key --trust ./shop.pub --allow-gaps -f %k=%v\\n";
    assert!(shell.text(read) == expected, "the records differ");
}

/// A topic that was compacted can't be tiered, so its sealed records are copied to one that can.
#[test]
fn records_are_verified_after_compaction_tiering_backup_and_restore() {
    let turn = Turn::take("encryption-storage");
    let clusters = ["first", "second"].map(|name| start(&turn, name));
    let [first, second] = clusters.each_ref().map(|cluster| Shell::new(&turn, cluster));
    first.key("ada");
    first.key("shop");
    first.text("topic create vault --config cleanup.policy=compact");
    let expected = write(&first, 0..KEYS / 2, "--compression none")
        + &write(&first, KEYS / 2..KEYS, "--transaction");
    assert_no_secret(&first, &["first/n1"]);

    first.text("topic compact vault --wait");
    assert_verified(&first, &expected);
    first.fails(
        "consume vault --any-producer --decrypt-with ./ada.key",
        1,
        &["gap", "--allow-gaps"],
    );
    first.text("cluster backup ./backups/compacted");

    tier::create_topic(&clusters[1], "vault", 1, &[]);
    let sealed = first.text("consume vault -f json");
    second
        .dlog(&format!("produce vault --format json --batch-bytes {}B", tier::BATCH_BYTES))
        .stdin(sealed)
        .ok();
    tier::wait_tiered(&clusters[1], "vault");
    assert_verified(&second, &expected);
    second.text("cluster backup ./backups/tiered");
    assert_no_secret(
        &first,
        &["first/n1", "second/n1", "second/store", "backups/compacted", "backups/tiered"],
    );

    for (shell, backup) in [(&first, "tiered"), (&second, "compacted")] {
        shell.text("topic delete vault --yes");
        shell.text(&format!("cluster restore ./backups/{backup}"));
        assert_verified(shell, &expected);
    }
    clusters.into_iter().for_each(Cluster::finish);
    assert_no_secret(&first, &["first/n1", "second/n1"]);
}
