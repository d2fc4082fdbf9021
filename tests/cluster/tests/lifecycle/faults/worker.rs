//! A queue's producer and worker, by dlog's own commands. Every job that was acknowledged must be
//! worked on.

use super::history::History;
use crate::lifecycle::life::Life;
use dlog_cluster_tests::Verb;
use std::collections::BTreeSet;
use std::thread::JoinHandle;
use std::time::Duration;

const QUEUE: &str = "jobs";
const ACTIVITY: &str = "the queue's worker";
const PAUSE: Duration = Duration::from_millis(200);

/// Starts its thread.
pub fn work(life: &Life, history: &History) -> Vec<JoinHandle<()>> {
    let partitions = life.cluster().nodes.len();
    life.cluster().create_topic(QUEUE, partitions as u32, &["--replicas", "3"]);
    // A take whose answer is lost keeps its job for the time of a lock.
    life.admin(&format!("queue create {QUEUE} --topic {QUEUE} --lock 2s")).ok();
    let (servers, login, history) =
        (life.cluster().servers(), life.login.clone().unwrap_or_default(), history.clone());
    let dlog = move |line: String| {
        Verb::new(&servers, line.split(' ')).args(["--timeout", "60s"]).env("DLOG_LOGIN", &login)
    };
    history.progress(ACTIVITY);
    vec![std::thread::spawn(move || {
        let mut seen = BTreeSet::new();
        for number in (0..).take_while(|_| !history.is_stopped()) {
            dlog(format!("produce {QUEUE} -p {}", number % partitions))
                .stdin(format!("job {number}\n"))
                .ok();
            while !seen.contains(&format!("job {number}")) && !history.is_stopped() {
                for job in dlog(format!("queue take {QUEUE} --max-wait 1s")).ok().json_lines() {
                    seen.insert(job["value"].as_str().expect("a text").to_owned());
                    // The lock may have run out, and then the job comes again.
                    dlog(format!(
                        "queue accept {QUEUE} {}",
                        job["receipt"].as_str().expect("a receipt")
                    ))
                    .run();
                }
            }
            history.progress(ACTIVITY);
            std::thread::sleep(PAUSE);
        }
    })]
}
