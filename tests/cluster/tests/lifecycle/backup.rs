//! Backups into one folder, and their restore into a second cluster that follows the first.

use super::compaction::missed_tombstones;
use super::encryption;
use super::groups::{GROUPS, committed};
use super::life::{Life, start_cluster};
use super::model::{Partition, Row, Topic, assert_rows};
use super::readers::{assert_described, rows_of};
use dlog_cluster_tests::Cluster;
use std::collections::BTreeMap;
use std::path::Path;

/// The name that `--as` gives a topic.
const RENAMED: &str = "rescued";

#[derive(Default)]
pub struct Backup {
    /// What the folder must hold. Its partitions have only the saved records, and the committed
    /// offsets.
    topics: BTreeMap<&'static str, Topic>,
    table: Option<super::table::Entries>,
    jobs: Vec<super::jobs::Job>,
    dead: super::letters::Dead,
    is_restored: bool,
    pub second: Option<Cluster>,
    /// The id in the first cluster of each topic that the second one has.
    restored: BTreeMap<&'static str, u64>,
}

pub fn back_up(life: &mut Life) {
    life.start_all();
    life.note("dlog cluster backup");
    let folder = life.dir.join("saved");
    let back_up =
        |life: &Life| life.admin("cluster backup -o json --timeout 60s").args([&folder]).run();
    let first = back_up(life);
    let failed: Vec<String> = serde_json::from_value(first.json()["failed"].take()).expect("names");
    assert_eq!(first.code, Some(i32::from(!failed.is_empty())), "{first}");
    for (name, topic) in &life.topics {
        let (may_fail, must_fail) = match life.backup.topics.get(name) {
            // The old topic's records are neither mixed with the new one's nor overwritten.
            Some(saved) if saved.id != topic.id => (true, true),
            Some(saved) => missed_tombstones(saved, topic),
            None => (false, false),
        };
        let has_failed = failed.iter().any(|one| one == name);
        assert!(if has_failed { may_fail } else { !must_fail }, "the backup of {name}: {first}");
    }
    for name in &failed {
        std::fs::remove_dir_all(folder.join("topics").join(name)).expect("the topic's folder");
        life.backup.topics.remove(name.as_str());
        // The next restore begins anew too.
        life.backup.restored.get_mut(name.as_str()).into_iter().for_each(|id| *id = 0);
    }
    if !failed.is_empty() {
        back_up(life).expect_code(0);
    }
    for topic in life.topics.values() {
        let saved = life
            .backup
            .topics
            .entry(topic.name)
            .or_insert_with(|| Topic { partitions: Vec::new(), ..topic.clone() });
        saved.settings.clone_from(&topic.settings);
        (saved.tiering, saved.discards_new) = (topic.tiering, topic.discards_new);
        saved.partitions.resize_with(topic.partitions.len(), Partition::default);
        saved
            .partitions
            .iter_mut()
            .zip(&topic.partitions)
            .for_each(|(saved, partition)| save(saved, partition));
    }
    life.backup.jobs.clone_from(&life.jobs);
    life.backup.dead = life.dead;
    (life.backup.table, life.backup.is_restored) = (life.table.clone(), false);
}

/// What was saved stays, even if the cluster has deleted it since.
pub fn save(saved: &mut Partition, partition: &Partition) {
    let next = saved.rows.last().map_or(0, |row| row.offset + 1);
    saved.rows.extend(partition.from(next));
    saved.sealed.clone_from(&partition.sealed);
    saved.committed.clone_from(&partition.committed);
    saved.log_start = partition.log_start;
}

/// The second cluster, which is started when it is first needed.
fn second(life: &mut Life) -> &Cluster {
    life.backup.second.get_or_insert_with(|| {
        start_cluster(&life.dir.join("second"), 1, life.login.is_some(), None).0
    })
}

pub fn restore(life: &mut Life) {
    if life.backup.is_restored || life.backup.topics.is_empty() {
        return;
    }
    second(life);
    let Life { backup, dir, topics, .. } = life;
    let second = backup.second.as_ref().expect("it was started");
    for saved in backup.topics.values() {
        if backup.restored.insert(saved.name, saved.id).is_some_and(|id| id != saved.id) {
            second.dlog(["topic", "delete", saved.name, "--yes"]).ok();
        }
    }
    let before = GROUPS.map(|group| committed(second, group));
    let report = second
        .dlog(["cluster", "restore", "--with-deleted", "--timeout", "60s", "-o", "json"])
        .args([dir.join("saved")])
        .ok();
    let restored = report.json()["topics"].as_array().cloned().expect("a list");
    let after = GROUPS.map(|group| committed(second, group));
    for saved in backup.topics.values() {
        // A topic that has the whole backup already keeps its settings.
        if !restored.iter().any(|topic| topic["name"] == saved.name && topic["action"] == "none") {
            assert_described(second, saved);
        }
        let wanted = as_restored(saved).rows();
        assert_rows(
            &format!("the restored {}", saved.name),
            rows_of(second.dlog(["consume", saved.name])),
            wanted,
        );
        // The committed offsets of a deleted topic are gone with it.
        if topics.get(saved.name).is_none_or(|topic| topic.id != saved.id) {
            continue;
        }
        for (group, (before, after)) in GROUPS.into_iter().zip(before.iter().zip(&after)) {
            for (number, partition) in saved.numbered() {
                let place = (saved.name.to_owned(), number);
                // A restore moves no group back.
                let wanted = partition.committed.get(group).max(before.get(&place));
                assert_eq!(
                    after.get(&place),
                    wanted,
                    "the restored offset of {group} in {place:?}"
                );
            }
        }
    }
    backup.table.iter().for_each(|saved| super::table::assert_restored(second, saved));
    super::jobs::assert_restored(second, &backup.jobs);
    super::letters::assert_restored(second, backup.dead);
    backup.is_restored = true;
    for topic in Vec::from_iter(life.backup.topics.values().map(as_restored)) {
        let consume = self::second(life).dlog(["consume", topic.name]);
        if encryption::compare(life, consume, &topic) > 0 {
            life.saw("decryption after a restore");
        }
    }
}

/// Restores one topic of a backup under another name, compares it, and deletes it again.
pub fn restore_renamed(life: &mut Life, folder: &Path, saved: &Topic) {
    let line = format!("cluster restore --topic {} --as {RENAMED} --timeout 60s", saved.name);
    life.note(format!("dlog {line}"));
    let (cluster, renamed) = (second(life), Topic { name: RENAMED, ..as_restored(saved) });
    cluster.dlog(line.split_whitespace()).args([folder]).ok();
    assert_described(cluster, &renamed);
    assert_rows(&line, rows_of(cluster.dlog(["consume", RENAMED])), renamed.rows());
    for group in GROUPS {
        let got = committed(cluster, group);
        for (number, partition) in saved.numbered() {
            let got = got.get(&(RENAMED.to_owned(), number));
            assert_eq!(
                got,
                partition.committed.get(group),
                "the offset of {group} in partition {number} after {line}"
            );
        }
    }
    let consume = cluster.dlog(["consume", RENAMED, "--from-topic", saved.name]);
    encryption::compare(life, consume, &renamed);
    second(life).dlog(["topic", "delete", RENAMED, "--yes"]).ok();
}

/// The offsets that the backup has no record for are hidden.
fn as_restored(saved: &Topic) -> Topic {
    let with_gaps = |saved: &Partition| {
        let log_start = saved.rows.first().map_or(0, |first| first.offset.min(saved.log_start));
        let mut restored =
            Partition { sealed: saved.sealed.clone(), log_start, ..Partition::default() };
        for row in &saved.rows {
            restored.hidden.extend(restored.end()..row.offset);
            let offsets = restored.end()..=row.offset;
            restored.rows.extend(offsets.map(|offset| Row { offset, ..row.clone() }));
        }
        restored.sealed.retain(|offset, _| {
            *offset < restored.rows.len() as u64 && !restored.hidden.contains(offset)
        });
        restored
    };
    Topic { partitions: saved.partitions.iter().map(with_gaps).collect(), ..saved.clone() }
}
