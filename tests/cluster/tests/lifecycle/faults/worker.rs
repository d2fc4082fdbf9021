//! The producers and workers of three queues, by dlog's own commands. Every job that was
//! acknowledged must be worked on: in order in the ordered queue, and never early in the one that
//! delays.

use super::history::History;
use super::web;
use crate::lifecycle::life::Life;
use dlog_cluster_tests::Verb;
use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_millis(200);
const DELAY: Duration = Duration::from_secs(2);
/// Nodes measure each other's clocks only as exactly as a request takes.
const EARLY_MAX: Duration = Duration::from_millis(500);
/// The jobs that wait in a partition of the ordered queue at once.
const IN_A_ROW: u64 = 3;

#[derive(Clone)]
struct Worker {
    /// Also the name of its topic.
    queue: &'static str,
    partitions: u64,
    servers: String,
    login: PathBuf,
    /// For each node, the request that writes a delayed job.
    posts: Vec<Vec<String>>,
    history: History,
    began: Instant,
}

/// Starts a thread for each queue.
pub fn work(life: &Life, history: &History) -> Vec<JoinHandle<()>> {
    type Turn = fn(&Worker, u64);
    let queues: [(&str, &str, Turn); 3] = [
        ("jobs", "", Worker::one_job),
        ("ordered", "--ordered", Worker::jobs_in_order),
        ("delayed", "--delay-max 10m", Worker::delayed_job),
    ];
    let nodes = life.cluster().nodes.len();
    let start = |(queue, flags, turn): (&'static str, &str, Turn)| {
        life.cluster().create_topic(queue, nodes as u32, &["--replicas", "3"]);
        // A take whose answer is lost keeps its job for the time of a lock.
        life.admin(&format!(
            "queue create {queue} --topic {queue} --lock 2s --deliveries 1000 {flags}"
        ))
        .ok();
        let path = format!("/v1/topics/{queue}/records?delay={DELAY:?}");
        let worker = Worker {
            queue,
            partitions: nodes as u64,
            servers: life.cluster().servers(),
            login: life.login.clone().unwrap_or_default(),
            posts: (0..nodes).map(|node| web::curl(life, node, &path)).collect(),
            history: history.clone(),
            began: Instant::now(),
        };
        let activity = format!("the worker of {queue}");
        history.progress(&activity);
        std::thread::spawn(move || {
            for number in (0..).take_while(|_| !worker.history.is_stopped()) {
                turn(&worker, number);
                worker.history.progress(&activity);
                std::thread::sleep(PAUSE);
            }
        })
    };
    queues.map(start).into()
}

impl Worker {
    fn one_job(&self, number: u64) {
        self.produce(number, format!("{number}\n"));
        self.work_until(|job| job == number);
    }

    fn jobs_in_order(&self, turn: u64) {
        let first = turn * IN_A_ROW;
        let jobs = first..first + IN_A_ROW;
        self.produce(turn, String::from_iter(jobs.clone().map(|job| format!("{job}\n"))));
        let mut next = first;
        self.work_until(|job| {
            if job > next {
                self.history.violation(format!("job {job} has overtaken job {next}"));
            }
            next = next.max(job + 1);
            next == jobs.end
        });
    }

    /// The nodes take turns to compute its time. Its number is when it was sent, in milliseconds.
    fn delayed_job(&self, turn: u64) {
        let now_ms = || self.began.elapsed().as_millis() as u64;
        let mut posts = self.posts.iter().cycle().skip(turn as usize % self.posts.len());
        let mut sent = 0;
        while let Some(post) = posts.next().filter(|_| !self.history.is_stopped()) {
            sent = now_ms();
            let curl = Verb::of(post[0].as_ref(), "", &post[1..]);
            if curl.args(["--max-time", "3", "--data", &sent.to_string()]).run().code == Some(0) {
                break;
            }
        }
        self.work_until(|job| {
            let waited = Duration::from_millis(now_ms() - job);
            if waited + EARLY_MAX < DELAY {
                self.history
                    .violation(format!("a job with a delay of {DELAY:?} came after {waited:?}"));
            }
            job == sent
        });
    }

    fn produce(&self, turn: u64, lines: String) {
        self.dlog(format!("produce {} -p {}", self.queue, turn % self.partitions))
            .stdin(lines)
            .ok();
    }

    /// Takes and accepts jobs until one is the last.
    fn work_until(&self, mut is_last: impl FnMut(u64) -> bool) {
        let queue = self.queue;
        let mut is_done = false;
        while !is_done && !self.history.is_stopped() {
            for job in self.dlog(format!("queue take {queue} --max-wait 1s")).ok().json_lines() {
                let number = job["value"].as_str().and_then(|text| text.parse().ok());
                is_done |= is_last(number.expect("a number"));
                // The lock may have run out, and then the job comes again.
                let receipt = job["receipt"].as_str().expect("a receipt");
                self.dlog(format!("queue accept {queue} {receipt}")).run();
            }
        }
    }

    fn dlog(&self, line: String) -> Verb {
        let verb = Verb::new(&self.servers, line.split(' ')).args(["--timeout", "60s"]);
        verb.env("DLOG_LOGIN", &self.login)
    }
}
