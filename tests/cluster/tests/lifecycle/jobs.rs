//! A queue that lasts for the whole life. It has ready, locked and delayed jobs at every kill,
//! backup and upgrade.

use super::life::Life;
use dlog_cluster_tests::{Cluster, Verb, wait};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub const TOPIC: &str = "jobs";
/// A queue that the user owns.
pub const QUEUE: &str = "app.lasting";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JobFate {
    Ready,
    Locked,
    Delayed,
    /// Its producer has delayed it beyond the end of the test.
    Scheduled,
    Accepted,
    Dead,
}

/// What a worker does with the jobs of a take, in turn, and the command for that.
const OUTCOMES: [(JobFate, Option<&str>); 5] = [
    (JobFate::Accepted, Some("accept")),
    (JobFate::Locked, None),
    (JobFate::Dead, Some("reject")),
    (JobFate::Ready, Some("release --delay 0s")),
    (JobFate::Delayed, Some("release --delay 1d")),
];

/// The model has the jobs in the order of their offsets.
#[derive(Clone, Debug)]
pub struct Job {
    state: JobFate,
    deliveries: u64,
    /// That of its last delivery.
    receipt: String,
}

/// Releases the jobs that were locked since the last time, and takes all that are ready.
pub fn work(life: &mut Life) {
    if life.jobs.is_empty() {
        life.start_all();
        life.step(format!("topic create {TOPIC} --partitions 1 --replicas 3"));
        life.step(format!(
            "queue create {QUEUE} --topic {TOPIC} --lock 12h --deliveries 1000 --timeout 60s"
        ));
        life.cluster().wait_in_sync(TOPIC);
    }
    life.note(format!("work on {QUEUE}"));
    retry_dead(life);
    for offset in offsets_in(&life.jobs, JobFate::Locked) {
        settle(life, offset, JobFate::Ready, Some("release --delay 0s"));
    }
    life.user(&format!("queue alter {QUEUE} --delay-max 2d --timeout 60s")).ok();
    life.user(&format!("produce {TOPIC} --delay 1d --timeout 60s")).stdin("never\n").ok();
    life.jobs.push(Job { state: JobFate::Scheduled, deliveries: 0, receipt: String::new() });
    produce(life, OUTCOMES.len());
    let ready = offsets_in(&life.jobs, JobFate::Ready);
    let taken = take(|line| life.user(line), &ready);
    for ((offset, job), &(state, verb)) in taken.into_iter().zip(OUTCOMES.iter().cycle()) {
        assert_eq!(
            job.deliveries,
            life.jobs[offset].deliveries + 1,
            "the delivery count of job {offset}"
        );
        life.jobs[offset] = job;
        settle(life, offset, state, verb);
    }
    produce(life, 2);
    super::letters::fail(life);
}

/// Retries the dead jobs if there are several.
fn retry_dead(life: &mut Life) {
    let dead = offsets_in(&life.jobs, JobFate::Dead);
    let listed = life.user(&format!("queue jobs {QUEUE} --state dead -o json --timeout 60s")).run();
    let kept = Vec::from_iter(
        listed.json_lines().iter().map(|job| job["offset"].as_u64().expect("a number") as usize),
    );
    assert!(
        dead.len() >= kept.len() && kept.iter().all(|offset| dead.contains(offset)),
        "{kept:?} of {dead:?}"
    );
    if kept.len() > 1 {
        life.user(&format!("queue retry {QUEUE} --dead --timeout 60s")).ok();
        for offset in kept {
            life.jobs[offset] =
                Job { state: JobFate::Ready, deliveries: 0, receipt: String::new() };
        }
    }
}

fn offsets_in(jobs: &[Job], state: JobFate) -> Vec<usize> {
    (0..jobs.len()).filter(|offset| jobs[*offset].state == state).collect()
}

fn produce(life: &mut Life, count: usize) {
    let offsets = life.jobs.len()..life.jobs.len() + count;
    life.jobs
        .resize(offsets.end, Job { state: JobFate::Ready, deliveries: 0, receipt: String::new() });
    let lines = String::from_iter(offsets.map(|offset| format!("job {offset}\n")));
    life.user(&format!("produce {TOPIC} --timeout 60s")).stdin(lines).ok();
}

/// The command fails if the job's lock was lost.
fn settle(life: &mut Life, offset: usize, state: JobFate, verb: Option<&str>) {
    if let Some(verb) = verb {
        life.user(&format!("queue {verb} {QUEUE} {} --timeout 60s", life.jobs[offset].receipt))
            .ok();
    }
    life.jobs[offset].state = state;
}

/// Takes all ready jobs, which must be those at these offsets.
fn take(dlog: impl Fn(&str) -> Verb, offsets: &[usize]) -> BTreeMap<usize, Job> {
    let mut taken = BTreeMap::new();
    wait::until_ok(&format!("a take gets the jobs {offsets:?}"), wait::LONG, || {
        for line in dlog(&format!("queue take {QUEUE} -n 1000 --timeout 60s")).ok().json_lines() {
            let offset = line["offset"].as_u64().expect("a number") as usize;
            assert!(
                offsets.contains(&offset) && line["value"] == format!("job {offset}"),
                "{line} is not ready"
            );
            let receipt = line["receipt"].as_str().expect("a receipt").to_owned();
            let job = Job {
                state: JobFate::Locked,
                deliveries: line["delivery"].as_u64().expect("a number"),
                receipt,
            };
            assert!(taken.insert(offset, job).is_none(), "{line} is locked");
        }
        if taken.len() == offsets.len() { Ok(()) } else { Err(format!("{taken:?}")) }
    });
    taken
}

pub fn count(life: &mut Life) {
    if life.jobs.is_empty() {
        return;
    }
    super::letters::count(life);
    let [ready, locked, delayed, dead] =
        [JobFate::Ready, JobFate::Locked, JobFate::Delayed, JobFate::Dead]
            .map(|state| offsets_in(&life.jobs, state).len());
    let scheduled = offsets_in(&life.jobs, JobFate::Scheduled).len();
    // A leader whose clock wasn't confirmed yet has asked for a short wait, after which the job
    // counts as ready.
    let allowed = (0..=scheduled)
        .map(|early| json!([ready + early, locked, delayed + scheduled - early, dead, 0, 0]));
    let wanted = Vec::from_iter(allowed);
    wait::until_ok(&format!("{QUEUE} counts {}", wanted[0]), wait::LONG, || {
        let found = life.user(&format!("queue describe {QUEUE} -o json --timeout 60s")).ok().json();
        let counts = ["ready", "locked", "delayed", "dead", "dying", "lost"]
            .map(|state| found[state].clone());
        if wanted.contains(&Value::from_iter(counts)) { Ok(()) } else { Err(found.to_string()) }
    });
}

/// The queue's start offset: that of its first unfinished job.
pub fn start(jobs: &[Job]) -> usize {
    jobs.iter().take_while(|job| matches!(job.state, JobFate::Accepted | JobFate::Dead)).count()
}

/// A restored queue delivers the jobs that were ready or locked, and keeps the delayed and dead ones.
/// It is then deleted for the next restore.
pub fn assert_restored(cluster: &Cluster, saved: &[Job]) {
    if saved.is_empty() {
        return;
    }
    let dlog = |line: &str| cluster.dlog(line.split(' '));
    let is_due = |offset: &usize| matches!(saved[*offset].state, JobFate::Ready | JobFate::Locked);
    let taken = take(dlog, &Vec::from_iter((start(saved)..saved.len()).filter(is_due)));
    for (offset, job) in &taken {
        assert_eq!(job.deliveries, saved[*offset].deliveries + 1, "the restored job {offset}");
    }
    let listed = |state: &str| {
        let jobs = dlog(&format!("queue jobs {QUEUE} --state {state} -o json")).ok().json_lines();
        BTreeSet::from_iter(
            jobs.iter().map(|job| job["offset"].as_u64().expect("a number") as usize),
        )
    };
    let waiting = [JobFate::Delayed, JobFate::Scheduled].map(|state| offsets_in(saved, state));
    assert_eq!(listed("delayed"), BTreeSet::from_iter(waiting.concat()));
    assert_eq!(listed("dead"), BTreeSet::from_iter(offsets_in(saved, JobFate::Dead)));
    dlog(&format!("queue accept {QUEUE}")).args(taken.values().map(|job| &job.receipt)).ok();
    dlog(&format!("queue delete {QUEUE} --yes")).ok();
}
