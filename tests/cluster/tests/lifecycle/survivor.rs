//! A lost majority: the backup of the one node that is left must have all that this node held. The
//! others come back afterwards, so that the life goes on.

use super::backup::{self, save};
use super::life::{Life, NODES};
use super::model::{Partition, Topic};
use super::nodes::replicas_of;
use super::{jobs, producers, settings, transactions};
use dlog_cluster_tests::wait;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// What a backup says of itself.
#[derive(Debug, Default, PartialEq, Eq)]
struct Summary {
    /// By topic.
    records: BTreeMap<String, u64>,
    /// The partitions of `may_be_missing`, each with the cause.
    missing: BTreeSet<(String, String)>,
    /// By group and partition.
    committed: BTreeMap<(String, String), u64>,
}

/// A transaction is open at that moment, with other records behind it.
pub fn lose_the_majority(life: &mut Life) {
    let open = transactions::open(life);
    let name = open.before.name;
    producers::by_grpc_to(life, name);
    let mut topics = life.topics.clone();
    for row in open.rows.iter().flatten() {
        topics.get_mut(name).expect("its topic").partitions[row.partition as usize]
            .hidden
            .insert(row.offset);
    }
    let holders = replicas_of(life, name, 0);
    let survivor = life.pick(&holders);
    settings::read_back(life);
    rescue(life, &survivor, topics.into_values().collect(), Some(name));
    transactions::close(life, open);
}

/// Kills all other nodes, and compares the restore of the survivor's backup with `topics`. One of
/// these may have an open transaction in every partition.
pub fn rescue(life: &mut Life, survivor: &str, topics: Vec<Topic>, open_in: Option<&str>) {
    let (saved, wanted) = held_by(life, survivor, topics, open_in);
    let parent = life.dir.clone();
    let new_folder = || tempfile::tempdir_in(&parent).expect("our own folder");
    // A follower learns of a commit a moment after its acknowledgement.
    wait::until_ok(&format!("{survivor} has {wanted:?}"), wait::LONG, || {
        let got = back_up(life, survivor, new_folder().path());
        (got == wanted).then_some(()).ok_or_else(|| format!("{got:?}"))
    });
    life.note(format!("kill -9 all nodes but {survivor}; dlog cluster backup --node {survivor}"));
    let kept = life.cluster().index_of(survivor);
    (0..NODES).filter(|node| *node != kept).for_each(|node| life.nodes()[node].kill());
    life.cluster().wait_reason("majority_lost");
    let folder = new_folder();
    assert_eq!(back_up(life, survivor, folder.path()), wanted);
    life.admin("cluster restore --check").args([folder.path()]).ok();
    saved.iter().for_each(|topic| backup::restore_renamed(life, folder.path(), topic));
    life.start_all();
}

/// The topics as a backup of this node must have them, and what it must say.
fn held_by(
    life: &Life,
    node: &str,
    mut topics: Vec<Topic>,
    open_in: Option<&str>,
) -> (Vec<Topic>, Summary) {
    let mut summary = Summary::default();
    for topic in &mut topics {
        for (number, partition) in (0..).zip(&mut topic.partitions) {
            let subject = format!("{}/{number}", topic.name);
            let committed = partition.committed.iter();
            summary
                .committed
                .extend(committed.map(|(group, at)| (((*group).to_owned(), subject.clone()), *at)));
            if !replicas_of(life, topic.name, number).iter().any(|holder| holder == node) {
                partition.log_start = partition.end();
                partition.committed.values_mut().for_each(|offset| *offset = 0);
                summary.missing.insert((subject, "not_held".to_owned()));
            } else if open_in == Some(topic.name) {
                summary.missing.insert((subject, "open_transaction".to_owned()));
            }
            let mut saved = Partition::default();
            save(&mut saved, partition);
            *summary.records.entry(topic.name.to_owned()).or_default() += saved.rows.len() as u64;
            *partition = saved;
        }
    }
    if !life.jobs.is_empty() {
        summary.records.insert(jobs::TOPIC.to_owned(), life.jobs.len() as u64);
        let place = (jobs::QUEUE.to_owned(), format!("{}/0", jobs::TOPIC));
        summary.committed.insert(place, jobs::start(&life.jobs) as u64);
    }
    (topics, summary)
}

fn back_up(life: &Life, node: &str, folder: &Path) -> Summary {
    let report = life
        .admin(&format!("cluster backup --node {node} -o json --timeout 60s"))
        .args([folder])
        .ok()
        .json();
    let groups = std::fs::read(folder.join("groups.json")).expect("the committed offsets");
    let groups: Value = serde_json::from_slice(&groups).expect("JSON");
    // These are not among the topics of the model.
    let is_unmodelled = |one: &Value| {
        let name = one["name"]
            .as_str()
            .or(one["subject"].as_str())
            .or(one["group"].as_str())
            .unwrap_or_default();
        [super::table::NAME, super::letters::TOPIC, super::letters::QUEUE]
            .iter()
            .any(|other| name.starts_with(other))
    };
    let list = |list: &Value| {
        Vec::from_iter(
            list.as_array().expect("a list").iter().filter(|one| !is_unmodelled(one)).cloned(),
        )
    };
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let number = |value: &Value| value.as_u64().expect("a number");
    let mut committed = BTreeMap::new();
    for group in list(&groups) {
        for at in list(&group["positions"]) {
            let subject = format!("{}/{}", text(&at["topic"]), at["partition"]);
            committed.insert((text(&group["group"]), subject), number(&at["offset"]));
        }
    }
    Summary {
        records: list(&report["topics"])
            .iter()
            .map(|one| (text(&one["name"]), number(&one["records"])))
            .collect(),
        missing: list(&report["may_be_missing"])
            .iter()
            .map(|one| (text(&one["subject"]), text(&one["why"])))
            .collect(),
        committed,
    }
}
