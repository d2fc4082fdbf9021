//! A queue with a dead-letter topic, which has dead jobs at every kill, backup and upgrade.

use super::life::Life;
use dlog_cluster_tests::{Cluster, Verb, wait};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The names of the queue's two topics begin with this.
pub const TOPIC: &str = "mails";
pub const LETTER_TOPIC: &str = "mails-failed";
/// A queue that the user owns.
pub const QUEUE: &str = "app.mail";

/// Between two actions, each job that was ever produced is dead.
#[derive(Clone, Copy, Default)]
pub struct Dead {
    produced: usize,
    /// With the second letters that count as jobs. An election can make a node write one.
    pub count: usize,
    /// The second letters. They go back from their letters.
    unremembered: usize,
}

fn describe(dlog: impl Fn(&str) -> Verb) -> Value {
    dlog(&format!("queue describe {QUEUE} -o json --timeout 60s")).ok().json()
}

fn listed(dlog: impl Fn(&str) -> Verb) -> usize {
    dlog(&format!("queue jobs {QUEUE} --state dead -o json --timeout 60s")).ok().json_lines().len()
}

/// The offsets that the letters name, in their order.
fn letters(life: &Life) -> Vec<String> {
    let headers = life.user(&format!("consume {LETTER_TOPIC} -f %h\\n --timeout 60s")).ok();
    let offset = |line: &str| {
        line.split(',').find(|it| it.starts_with("__dlq.errors.offset=")).map(str::to_owned)
    };
    headers.text().lines().map(|line| offset(line).expect("a letter names its job")).collect()
}

/// Returns the number of letters that were written beyond one for each job.
fn reject(life: &Life, jobs: &[Value]) -> usize {
    let before = letters(life).len();
    let receipts = jobs.iter().filter_map(|job| job["receipt"].as_str());
    life.user(&format!("queue reject {QUEUE} --timeout 60s")).args(receipts).ok();
    wait::until("no job is dying", wait::LONG, || {
        (describe(|line| life.user(line))["dying"] == 0).then_some(())
    });
    let written = letters(life).split_off(before);
    assert_eq!(
        BTreeSet::from_iter(&written).len(),
        jobs.len(),
        "each job has a letter: {written:?}"
    );
    written.len() - jobs.len()
}

/// Retries the dead jobs, and lets them die again with a new one.
pub fn fail(life: &mut Life) {
    let Dead { produced, count, unremembered } = life.dead;
    if count == 0 {
        life.step(format!("topic create {TOPIC} {LETTER_TOPIC} --partitions 1 --replicas 3"));
        life.step(format!(
            "queue create {QUEUE} --topic {TOPIC} --dead-letter {LETTER_TOPIC} --lock 12h \
             --timeout 60s"
        ));
        [TOPIC, LETTER_TOPIC].into_iter().for_each(|topic| life.cluster().wait_in_sync(topic));
    }
    let report =
        life.user(&format!("queue retry {QUEUE} --dead -o json --timeout 60s")).ok().json();
    assert_eq!(
        json!([report["in_place"], report["from_letters"]]),
        json!([count - unremembered, unremembered])
    );
    life.user(&format!("produce {TOPIC} --timeout 60s")).stdin(format!("{produced}\n")).ok();
    let jobs = life
        .user(&format!("queue take {QUEUE} -n 1000 --max-wait 20s --timeout 60s"))
        .ok()
        .json_lines();
    let values = BTreeSet::from_iter(
        jobs.iter().filter_map(|job| job["value"].as_str()?.parse::<usize>().ok()),
    );
    assert_eq!(values, BTreeSet::from_iter(0..=produced));
    assert_eq!(jobs.len(), count + 1);
    let (least, repeated) = (count + 1, reject(life, &jobs));
    let count = listed(|line| life.user(line));
    assert!(
        (least..=least + repeated).contains(&count),
        "{count} are dead, of {least} jobs and {repeated} repeats"
    );
    life.dead = Dead { produced: produced + 1, count, unremembered: count - least };
}

fn assert_dead(dlog: impl Fn(&str) -> Verb, count: usize) {
    assert_eq!(listed(&dlog), count);
    wait::until_ok(&format!("{QUEUE} counts {count} dead jobs"), wait::LONG, || {
        let found = describe(&dlog);
        if found["dead_waiting"] == count && found["ready"] == 0 {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });
}

pub fn count(life: &Life) {
    assert_dead(|line| life.user(line), life.dead.count);
}

/// The queue is then deleted for the next restore.
pub fn assert_restored(cluster: &Cluster, saved: Dead) {
    if saved.count > 0 {
        assert_dead(|line| cluster.dlog(line.split(' ')), saved.count);
        cluster.dlog(["queue", "delete", QUEUE, "--yes"]).ok();
    }
}
