//! Readers that keep no place of their own.

use super::kafka::Client;
use super::life::Life;
use super::model::{Row, Topic, assert_rows};
use super::nodes::replicas_of;
use dlog_cluster_tests::{Cluster, Verb};
use serde_json::{Value, json};

/// Runs a `dlog consume`.
#[track_caller]
pub fn rows_of(consume: Verb) -> Vec<Row> {
    consume
        .args(["--format", "json", "--timeout", "60s"])
        .ok()
        .json_lines()
        .iter()
        .map(Row::from_json)
        .collect()
}

/// The topics, their numbers of partitions and replicas, and their settings.
pub fn description(life: &mut Life) {
    let mut listed = life.user("topic list -o json").ok().json();
    let others = [
        super::table::NAME,
        super::jobs::TOPIC,
        super::letters::TOPIC,
        super::letters::LETTER_TOPIC,
    ];
    listed
        .as_array_mut()
        .expect("a list")
        .retain(|topic| others.iter().all(|other| topic["name"] != *other));
    let names = Vec::from_iter(
        listed.as_array().expect("a list").iter().filter_map(|topic| topic["name"].as_str()),
    );
    assert_eq!(names, Vec::from_iter(life.topics.keys().copied()));
    for (one, topic) in listed.as_array().expect("a list").iter().zip(life.topics.values()) {
        assert_eq!(one["replicas"], topic.replicas, "{listed}");
    }
    life.available().iter().for_each(|topic| assert_described(life.cluster(), topic));
}

#[track_caller]
pub fn assert_described(cluster: &Cluster, topic: &Topic) {
    let described = cluster.describe(topic.name);
    assert_eq!(
        described["partitions"].as_array().map(Vec::len),
        Some(topic.partitions.len()),
        "{described}"
    );
    assert_eq!(
        described["config"]["remote.storage.enable"] == "true",
        topic.tiering == Some(true),
        "{described}"
    );
    assert_eq!(
        described["config"]["retention.discard"] == "new",
        topic.discards_new,
        "{described}"
    );
    for (setting, value) in &topic.settings {
        assert_eq!(described["config"][setting], value.to_string(), "{setting} in {described}");
    }
}

/// The leader names the other replicas, and no node has a fault of its own.
pub fn leaders(life: &mut Life) {
    for topic in life.available() {
        let line = format!("partition describe {}/0 -o json --timeout 60s", topic.name);
        let found = life.user(&line).ok().json();
        let followers = found["followers"].as_array().expect("a list");
        let has_fault =
            |it: &Value| it["reason"] == "clock_differs" || it["reason"] == "index_failed";
        assert!(
            followers.len() + 1 >= topic.replicas && !followers.iter().any(has_fault),
            "{found}"
        );
    }
}

/// `dlog consume` of every replica that runs.
pub fn each_replica(life: &mut Life) {
    let running =
        life.cluster().nodes.iter().filter(|node| node.is_started()).map(|node| node.name());
    let running = Vec::from_iter(running);
    let compare = |line: String, wanted| {
        assert_rows(&line, rows_of(life.user(&line).args(["--read", "linearizable"])), wanted)
    };
    for topic in life.available() {
        if topic.replicas == life.cluster().nodes.len() {
            running.iter().for_each(|node| {
                compare(format!("consume {} --node {node}", topic.name), topic.rows())
            });
            continue;
        }
        for (number, partition) in topic.numbered() {
            for node in replicas_of(life, topic.name, number) {
                compare(
                    format!("consume {} -p {number} --node {node}", topic.name),
                    partition.from(0),
                );
            }
        }
    }
}

/// `dlog consume --from -N`.
pub fn last_records(life: &mut Life) {
    for topic in life.available() {
        let count = life.between(1, 30);
        let last = topic.partitions.iter().flat_map(|partition| {
            let mut rows = partition.from(0);
            rows.split_off(rows.len().saturating_sub(count as usize))
        });
        let line = format!("consume {} --from -{count}", topic.name);
        assert_rows(&line, rows_of(life.user(&line)), last.collect());
    }
}

/// `dlog offsets --at`, and Kafka's ListOffsets.
pub fn seeks_by_time(life: &mut Life) {
    for topic in life.available() {
        let time = life.some_time(&topic);
        let wanted = Value::from_iter(topic.numbered().map(|(number, partition)| {
            let (log_start, end, at) =
                (partition.log_start, partition.end(), partition.offset_at(time));
            json!({
                "partition": number,
                "log_start": log_start,
                "high_watermark": end,
                "last_stable": end,
                "at": at,
            })
        }));
        let line = format!("offsets {} --at {time} -o json", topic.name);
        assert_eq!(life.user(&line).ok().json(), wanted, "{line}");
        let times = [(); 4].map(|()| life.some_time(&topic));
        let mut client = Client::new(life);
        for (time, (number, partition)) in
            times.into_iter().flat_map(|time| topic.numbered().map(move |one| (time, one)))
        {
            let found = client.offset_at(topic.name, number, time).map(|position| position.offset);
            // As in Kafka, it may find an aborted record.
            let wanted = partition.offset_at(time);
            let is_aborted = found
                .is_some_and(|at| partition.hidden.contains(&at) && wanted.is_none_or(|w| at < w));
            // A time between the last record and its transaction's marker finds the end.
            let end = partition.end();
            let is_before_marker = (wanted, found) == (None, Some(end))
                && end.checked_sub(1).is_some_and(|last| partition.hidden.contains(&last));
            assert!(
                found == wanted || is_aborted || is_before_marker,
                "ListOffsets of {}/{number} at {time}: {found:?}",
                topic.name
            );
        }
    }
}
