//! Operations on topics.

use super::kafka::Client;
use super::life::{Life, NODES};
use super::model::{Partition, Topic};
use super::producers;
use dlog_cluster_tests::wait;
use std::collections::BTreeMap;

/// Few, so that the operations meet in the same topic.
const NAMES: [&str; 2] = ["orders", "clicks"];
const SETTINGS: [(&str, u64); 4] = [
    ("segment.bytes", 64 << 10),
    ("segment.bytes", 1 << 20),
    ("max.batch.bytes", 2 << 20),
    ("retention.bytes", 1 << 40),
];

pub fn create(life: &mut Life) {
    match NAMES.into_iter().find(|name| !life.topics.contains_key(name)) {
        Some(name) => create_named(life, name),
        None => alter(life),
    }
}

fn create_named(life: &mut Life, name: &'static str) {
    life.start_all();
    // With fewer replicas than nodes, a replica has a place to move to.
    let (partitions, replicas) = (life.between(1, 2) as usize, life.pick(&[NODES, NODES, 2, 1]));
    let (setting, value) = life.pick(&SETTINGS);
    let codec = if name == NAMES[0] { "zstd" } else { "producer" };
    life.step(format!(
        "topic create {name} --partitions {partitions} --replicas {replicas} --config \
         {setting}={value} --config compression.type={codec}"
    ));
    life.cluster().wait_in_sync(name);
    let id = life.cluster().describe(name)["id"].as_u64().expect("an id");
    let (settings, partitions) =
        (BTreeMap::from([(setting, value)]), vec![Partition::default(); partitions]);
    let (tiering, was_compacted, discards_new) = (None, false, false);
    life.topics.insert(
        name,
        Topic { name, id, replicas, settings, tiering, was_compacted, discards_new, partitions },
    );
}

/// A copy of a topic that fits. If there is none, it is a new one with some records. All nodes run
/// afterwards.
pub fn some_where(life: &mut Life, fits: fn(&Topic) -> bool) -> Topic {
    life.start_all();
    let fitting = Vec::from_iter(life.available().into_iter().filter(fits));
    if !fitting.is_empty() {
        return life.pick(&fitting);
    }
    let name = NAMES
        .into_iter()
        .find(|name| !life.topics.contains_key(name))
        .unwrap_or_else(|| delete_one(life));
    create_named(life, name);
    producers::by_grpc_to(life, name);
    life.topics[name].clone()
}

/// Whatever the nodes have been through, they refuse what their memory can't hold.
pub fn create_too_many_partitions(life: &mut Life) {
    life.start_all();
    let refused = life.admin("topic create huge --partitions 10000 --replicas 3 --dry-run").run();
    refused.expect_code(11).expect_says(&["512.0 MiB of memory"]);
}

pub fn grow(life: &mut Life) {
    let name = life.some_topic().name;
    add_partition(life, name);
}

pub fn add_partition(life: &mut Life, name: &str) {
    let count = life.topics[name].partitions.len() + 1;
    life.step(format!("topic alter {name} --partitions {count} --yes"));
    life.topic(name).partitions.resize_with(count, Partition::default);
}

pub fn alter(life: &mut Life) {
    let (name, (setting, value)) = (life.some_topic().name, life.pick(&SETTINGS));
    life.step(format!("topic alter {name} --config {setting}={value} --yes"));
    life.topic(name).settings.insert(setting, value);
}

/// To the end, to a time, or to an offset, which mostly lies inside a batch.
pub fn trim(life: &mut Life) {
    let topic = life.some_topic();
    let (name, way, time) = (topic.name, life.random.below(4), life.some_time(&topic));
    match way {
        0 => life.step(format!("topic trim {name} --to latest --yes")),
        1 => life.step(format!("topic trim {name} --to @{time} --yes")),
        _ => {}
    }
    for (number, partition) in topic.numbered() {
        let to = match way {
            0 => partition.end(),
            1 => partition.offset_at(time).unwrap_or(partition.end()),
            _ => life.between(partition.log_start, partition.end()),
        };
        match way {
            2 => life.step(format!("topic trim {name} --partition {number} --to {to} --yes")),
            3 => {
                life.note(format!("Kafka's DeleteRecords of {name}/{number} before {to}"));
                Client::new(life).delete_records(name, number, to);
            }
            _ => {}
        }
        life.partition(name, number).log_start = to;
    }
}

/// Lets retention take all records of a topic.
pub fn expire(life: &mut Life) {
    let topic = life.some_topic();
    let name = topic.name;
    life.step(format!("topic alter {name} --config retention.ms=1 --yes"));
    wait::until_ok("retention has taken all records", wait::LONG, || {
        let offsets = life.admin(&format!("offsets {name} -o json")).ok().json();
        let is_empty =
            |partition: &serde_json::Value| partition["log_start"] == partition["high_watermark"];
        offsets
            .as_array()
            .expect("a list")
            .iter()
            .all(is_empty)
            .then_some(())
            .ok_or_else(|| offsets.to_string())
    });
    life.step(format!("topic alter {name} --config retention.ms="));
    life.topic(name)
        .partitions
        .iter_mut()
        .for_each(|partition| partition.log_start = partition.end());
}

pub fn delete(life: &mut Life) {
    // The last topic stays: an empty cluster shows nothing.
    if life.topics.len() > 1 {
        delete_one(life);
    }
}

pub fn recreate(life: &mut Life) {
    let name = delete_one(life);
    create_named(life, name);
}

fn delete_one(life: &mut Life) -> &'static str {
    let name = life.some_topic().name;
    life.step(format!("topic delete {name} --yes"));
    life.topics.remove(name);
    name
}
