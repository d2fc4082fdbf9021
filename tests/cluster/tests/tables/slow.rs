//! Histories of clients that get, put, swap and delete while nodes are killed, paused and cut off.
//!
//! `DLOG_HISTORY_SECONDS` is their length. `DLOG_HISTORY_FILE` names a file for Porcupine.

use super::linearizable::{self, Logged, Operation, Told, Write};
use super::{connect, run};
use dlog_client::table::{If, Table};
use dlog_client::{ConsumerOptions, Offset, Outcome};
use dlog_cluster_tests::hosts::{self, Hosts};
use dlog_cluster_tests::{Cluster, Random, Turn, wait};
use dlog_core::table::Condition;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const CLIENTS: u64 = 8;
/// Three keys are in use at a time, for so many operations. A search couldn't judge longer
/// histories.
const OPERATIONS_PER_ROUND: u64 = 3_000;

/// The id of the next operation. A put's value is its id.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// An operation, and the value that a get has returned.
type Done = (Operation, Option<u64>);

fn number(bytes: &[u8]) -> u64 {
    str::from_utf8(bytes).expect("text").parse().expect("a number")
}

async fn operate(table: &Table, key: u64, write: Option<Write>) -> (Told, Option<u64>) {
    let Some(Write { id, is_put, condition }) = write else {
        let Ok(entry) = table.get(key.to_string()).await else { return (Told::Rejected, None) };
        return (
            Told::Saw(entry.as_ref().map(|entry| entry.revision)),
            entry.map(|entry| number(&entry.value)),
        );
    };
    let condition = condition.map(|condition| match condition {
        Condition::Revision(revision) => If::Revision(revision),
        Condition::Exists => If::Exists,
        _ => If::Absent,
    });
    let told = match table
        .change(key.to_string().into(), is_put.then(|| id.to_string().into()), condition)
        .await
    {
        Ok(result) => result.map_or_else(|conflict| Told::Saw(conflict.revision), Told::Written),
        Err(error) if error.outcome() == Outcome::Rejected => Told::Rejected,
        Err(_) => Told::Unknown,
    };
    (told, None)
}

async fn client(
    table: Table,
    mut random: Random,
    start: Instant,
    length: Duration,
) -> Vec<(u64, Done)> {
    let (mut history, mut known, now) =
        (Vec::new(), BTreeMap::new(), || start.elapsed().as_nanos() as u64);
    while start.elapsed() < length {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let key = id / OPERATIONS_PER_ROUND * 3 + random.number() % 3;
        let unchanged = Some(
            known.get(&key).map_or(Condition::Absent, |revision| Condition::Revision(*revision)),
        );
        let condition = [
            unchanged,
            unchanged,
            unchanged,
            Some(Condition::Absent),
            Some(Condition::Exists),
            None,
        ][random.below(6)];
        let write =
            (random.below(5) < 3).then(|| Write { id, is_put: random.below(5) > 0, condition });
        let began = now();
        let (told, value) = operate(&table, key, write).await;
        history.push((key, (Operation { write, began, ended: now(), told }, value)));
        if let Told::Written(revision) | Told::Saw(Some(revision)) = told {
            known.insert(key, revision);
        }
        tokio::time::sleep(Duration::from_millis(random.number() % 8)).await;
    }
    history
}

/// One fault at a leader, which lasts for up to three seconds.
fn disturb(cluster: &mut Cluster, hosts: &Hosts, random: &mut Random, round: usize) {
    let node = cluster.index_of(&cluster.leader_of("t", random.below(2) as u32));
    let (others, lasts) = (
        (0..3).filter(|other| *other != node),
        Duration::from_millis(200 + random.number() % 3_000),
    );
    match round % 5 {
        0 | 3 => {
            cluster.nodes[node].kill();
            let _ = (round % 5 == 3)
                .then(|| std::fs::remove_dir_all(cluster.data_dir(node).join("kv")));
        }
        1 => cluster.nodes[node].pause(),
        2 => others
            .flat_map(|other| [(node, other), (other, node)])
            .for_each(|(from, to)| hosts.cut(from, to)),
        _ => others.for_each(|other| hosts.cut(other, node)),
    }
    std::thread::sleep(lasts);
    match round % 5 {
        0 | 3 => cluster.restart(node),
        1 => cluster.nodes[node].resume(),
        _ => hosts.heal(),
    }
    std::thread::sleep(Duration::from_secs(1));
}

async fn whole_log(cluster: &Cluster) -> BTreeMap<u64, Vec<Logged>> {
    let options = ConsumerOptions { timeout: wait::LONG, ..ConsumerOptions::new("t") };
    let mut consumer =
        connect(cluster, wait::LONG).await.consumer(options).await.expect("a consumer");
    let mut logs = BTreeMap::<_, Vec<_>>::new();
    while let Some(found) = consumer.next().await.transpose().expect("a record") {
        let (key, id) =
            (number(&found.record.key.expect("a key")), found.record.value.as_deref().map(number));
        logs.entry(key).or_default().push(Logged {
            offset: found.offset,
            is_put: id.is_some(),
            id,
        });
    }
    logs
}

/// A line for Porcupine. A revision or a value that is absent is -1.
fn line(key: u64, (Operation { write, began, ended, told }, value): Done) -> String {
    let signed = |offset: Option<Offset>| offset.map_or(-1, |offset| offset.0 as i64);
    let (condition, wanted) = match write.and_then(|write| write.condition) {
        None => ("", None),
        Some(Condition::Exists) => ("exists", None),
        Some(Condition::Revision(revision)) => ("revision", Some(revision)),
        Some(_) => ("revision", None),
    };
    let (told, revision) = match told {
        Told::Written(revision) => ("written", Some(revision)),
        Told::Saw(revision) => ("saw", revision),
        Told::Rejected => return String::new(),
        Told::Unknown => ("unknown", None),
    };
    let value = signed(write.map_or(value, |write| write.is_put.then_some(write.id)).map(Offset));
    let line = json!({
        "key": key,
        "began": began,
        "ended": ended,
        "writes": write.is_some(),
        "value": value,
        "condition": condition,
        "wanted": signed(wanted),
        "told": told,
        "revision": signed(revision),
    });
    format!("{line}\n")
}

#[test]
fn histories_are_linearizable() {
    if !hosts::enter("tables::slow::histories_are_linearizable") {
        return;
    }
    let (turn, runtime) = (Turn::take("table-histories"), Runtime::new().expect("a runtime"));
    let (hosts, mut random) =
        (Hosts::new(turn.dir(), 3), Random::of_seed(Random::seed("histories")));
    let mut cluster =
        Cluster::form(Vec::from_iter((0..3).map(|host| hosts.node_options(turn.dir(), host))));
    // The checker needs every record.
    run(&cluster, "kv create t --partitions 2 --config min.compaction.lag.ms=1d");
    let length = Duration::from_secs(
        std::env::var("DLOG_HISTORY_SECONDS").map_or(15, |it| it.parse().expect("seconds")),
    );
    let start = Instant::now();
    let clients = Vec::from_iter((0..CLIENTS).map(|number| {
        // Some clients give up during a fault.
        let opened =
            async { connect(&cluster, Duration::from_secs(2 + number)).await.table("t").await };
        runtime.spawn(client(
            runtime.block_on(opened).expect("a table"),
            Random::of_seed(random.number()),
            start,
            length,
        ))
    }));
    let mut faults = 0;
    while start.elapsed() < length {
        disturb(&mut cluster, &hosts, &mut random, faults);
        faults += 1;
    }
    let all = Vec::from_iter(
        clients.into_iter().flat_map(|client| runtime.block_on(client).expect("a history")),
    );
    if let Some(file) = std::env::var_os("DLOG_HISTORY_FILE") {
        std::fs::write(file, String::from_iter(all.iter().map(|(key, done)| line(*key, *done))))
            .expect("a file");
    }
    let (mut logs, mut by_key) =
        (runtime.block_on(whole_log(&cluster)), BTreeMap::<_, Vec<_>>::new());
    for (key, (operation, value)) in &all {
        let is_read = |record: &Logged| {
            Told::Saw(Some(record.offset)) == operation.told && record.id == *value
        };
        assert!(
            value.is_none() || logs[key].iter().any(is_read),
            "key {key}: {operation:?} has read {value:?}"
        );
        by_key.entry(*key).or_default().push(*operation);
    }
    for (key, operations) in &by_key {
        assert_eq!(
            linearizable::check(logs.entry(*key).or_default(), operations),
            Ok(()),
            "key {key}"
        );
    }
    let count = |test: fn(&Operation) -> bool| {
        all.iter().filter(|(_, (operation, _))| test(operation)).count()
    };
    let (written, unknown) =
        (count(|it| matches!(it.told, Told::Written(_))), count(|it| it.told == Told::Unknown));
    let conflicts = count(|it| it.write.is_some() && matches!(it.told, Told::Saw(_)));
    eprintln!(
        "{} operations under {faults} faults: {written} written, {conflicts} conflicts, {unknown} \
         unknown",
        all.len()
    );
    assert!(written > 0 && conflicts > 0);
    cluster.finish();
}
