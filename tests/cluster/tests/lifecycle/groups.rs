//! Consumer groups: operations that commit offsets, and readers that go on from them. Both
//! protocols use the same groups.

use super::kafka::{Client, EARLIEST, Position};
use super::life::Life;
use super::model::{Partition, Row, Topic, assert_rows};
use super::readers::rows_of;
use dlog_cluster_tests::{Cluster, wait};
use serde_json::Value;
use std::collections::BTreeMap;

pub const GROUPS: [&str; 2] = ["billing", "search"];

/// How many of the records that wait a consumer reads: mostly all.
fn how_many(life: &mut Life, waiting: usize) -> usize {
    let some = life.between(1, waiting.max(1) as u64) as usize;
    life.pick(&[waiting, waiting, some]).min(waiting)
}

pub fn read_by_grpc(life: &mut Life) {
    let (topic, group) = (life.some_topic(), life.pick(&GROUPS));
    for (number, partition) in topic.numbered() {
        let waiting = partition.from(partition.next_of(group));
        let wanted = &waiting[..how_many(life, waiting.len())];
        let Some(last) = wanted.last() else { continue };
        let line = format!(
            "consume {} -p {number} --group {group} --count {} --on-gap earliest",
            topic.name,
            wanted.len()
        );
        life.note(format!("dlog {line}"));
        assert_rows(&line, rows_of(life.user(&line)), wanted.to_vec());
        life.partition(topic.name, number).committed.insert(group, last.offset + 1);
    }
}

/// Checks and notes the committed offsets after a group has read a topic to its end. They must be
/// past the records that it left out, too. Behind the last record, there may be markers.
pub fn note_end(life: &mut Life, group: &'static str, name: &str) {
    let committed = committed(life.cluster(), group);
    for (number, partition) in (0..).zip(&mut life.topic(name).partitions) {
        let (got, before) = (
            committed.get(&(name.to_owned(), number)).copied(),
            partition.committed.get(group).copied(),
        );
        let least = partition.from(partition.next_of(group)).last().map(|row| row.offset + 1);
        let allowed = least.unwrap_or(partition.next_of(group))..=partition.end();
        let is_right =
            got.is_some_and(|got| allowed.contains(&got)) || (least.is_none() && got == before);
        assert!(is_right, "{group} has committed {got:?} in {name}/{number}, not {allowed:?}");
        partition.committed.extend(got.map(|offset| (group, offset)));
    }
}

pub fn read_by_kafka(life: &mut Life) {
    let (topic, group) = (life.some_topic(), life.pick(&GROUPS));
    for (number, partition) in topic.numbered() {
        let (start, rows) = resume(&mut Client::new(life), group, &topic, number, partition);
        // Java's consumer also commits a position from which it has read nothing.
        let position = match rows[..how_many(life, rows.len())].last() {
            Some((row, epoch)) => Position { offset: row.offset + 1, epoch: *epoch },
            None => start,
        };
        life.note(format!(
            "Kafka's consumer of group {group} commits {position:?} in {}/{number}",
            topic.name
        ));
        Client::new(life).commit(group, topic.name, number, position);
        life.partition(topic.name, number).committed.insert(group, position.offset);
    }
}

pub fn seek(life: &mut Life) {
    let (topic, group) = (life.some_topic(), life.pick(&GROUPS));
    let time = life.some_time(&topic);
    life.step(format!("group seek {group} --topic {} --to @{time}", topic.name));
    for partition in &mut life.topic(topic.name).partitions {
        partition.committed.insert(group, partition.offset_at(time).unwrap_or(partition.end()));
    }
}

/// Does what Java's consumer does at its start, and reads to the end. Returns where it began, and
/// the records with their leader epochs.
fn resume(
    client: &mut Client,
    group: &str,
    topic: &Topic,
    number: u32,
    model: &Partition,
) -> (Position, Vec<(Row, i32)>) {
    let (name, what) = (topic.name, format!("group {group} in {}/{number}", topic.name));
    let committed = client.committed(group, name, number);
    assert_eq!(
        committed.map(|at| at.offset),
        model.committed.get(group).copied(),
        "the committed offset of {what}"
    );
    let start = match committed {
        Some(position) if position.offset >= model.log_start => position,
        _ => {
            let lost = committed.filter(|below| model.has_lost(below.offset));
            let is_refused =
                lost.is_none_or(|below| client.fetch(name, number, below.offset).is_none());
            assert!(
                is_refused,
                "{what} can fetch at {committed:?}, below the log start {}",
                model.log_start
            );
            client.offset_at(name, number, EARLIEST).expect("a log start")
        }
    };
    if let Err(why) = client.is_valid(name, number, start) {
        panic!("Java's consumer of {what} would reset the valid {start:?}: {why}");
    }
    let mut rows: Vec<(Row, i32)> = Vec::new();
    let mut next = start.offset;
    wait::until("a Kafka client has read to the end", wait::LONG, || {
        let fetched = client
            .fetch(name, number, next)
            .unwrap_or_else(|| panic!("{what}: {next} is out of range"));
        rows.extend(fetched.rows);
        next = fetched.next;
        (next >= fetched.end.max(model.end())).then_some(())
    });
    assert_rows(
        &what,
        rows.iter().map(|(row, _)| row.clone()).collect(),
        model.from(model.next_of(group)),
    );
    (start, rows)
}

pub fn kafka_resumes(life: &mut Life) {
    let topics = life.available();
    let mut client = Client::new(life);
    for (topic, group) in topics.iter().flat_map(|topic| GROUPS.map(|group| (topic, group))) {
        for (number, partition) in topic.numbered() {
            resume(&mut client, group, topic, number, partition);
        }
    }
}

/// The same with `client.rack`, for one group.
pub fn kafka_resumes_in_a_rack(life: &mut Life) {
    let (topics, group, node) = (life.available(), life.pick(&GROUPS), life.some_node());
    let mut client = Client::new(life);
    client.near = Some(node);
    for topic in &topics {
        topic.numbered().for_each(|(number, partition)| {
            drop(resume(&mut client, group, topic, number, partition))
        });
    }
    if client.has_read_a_follower {
        life.saw("a Fetch at a follower");
    }
}

/// A group's committed offsets, by topic and partition.
pub fn committed(cluster: &Cluster, group: &str) -> BTreeMap<(String, u32), u64> {
    let ran = cluster.dlog(["group", "describe", group, "-o", "json"]).run();
    if ran.stderr.contains("there is no") {
        return BTreeMap::new();
    }
    let one = |at: &Value| {
        Some((
            (at["topic"].as_str()?.to_owned(), at["partition"].as_u64()? as u32),
            at["committed"].as_u64()?,
        ))
    };
    ran.expect_code(0).json()["positions"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(one)
        .collect()
}

/// A group's lag is what it has yet to read in the topics in which it has a committed offset.
pub fn lag(life: &mut Life) {
    if life.available().len() < life.topics.len() {
        return;
    }
    for group in GROUPS {
        let reads = |topic: &&Topic| {
            topic.partitions.iter().any(|partition| partition.committed.contains_key(group))
        };
        let topics = life.topics.values().filter(reads);
        let partitions = Vec::from_iter(topics.flat_map(|topic| &topic.partitions));
        if !partitions.is_empty() {
            let (mut least, mut hidden) = (0, 0);
            for partition in partitions {
                let unread = partition.from(partition.next_of(group));
                least += unread.len() as u64;
                // Markers and aborted records count if they are behind an unread record.
                hidden += unread
                    .first()
                    .map_or(0, |first| partition.hidden.range(first.offset..).count() as u64);
            }
            let wanted = least..=least + hidden;
            // The figures come from the nodes' reports, which may be a moment old.
            wait::until_ok(&format!("the lag of {group} is {wanted:?}"), wait::LONG / 3, || {
                let described = life.admin(&format!("group describe {group} -o json")).ok().json();
                described["lag"]
                    .as_u64()
                    .is_some_and(|lag| wanted.contains(&lag))
                    .then_some(())
                    .ok_or_else(|| described.to_string())
            });
        }
    }
}
