//! A `dlog produce` of many lines while the node, or the client itself, stands still for longer
//! than `--timeout`: each line is in the topic once, or named in the report, whose command sends
//! just what is missing.

use dlog_cluster_tests::{Cluster, Turn, Verb, verb, wait};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// More than a producer takes before it waits for acks, so that its input is read to the end only
/// once it has given up.
const LINES: u32 = 400_000;
const TIMEOUT: &str = "3s";
const LONGER: Duration = Duration::from_secs(4);

fn input() -> Vec<u8> {
    (1..=LINES).map(|line| format!("{line}\n")).collect::<String>().into_bytes()
}

/// A produce of all lines.
struct Load {
    child: Child,
    /// Ends when its input is read to the end.
    writer: JoinHandle<()>,
    acks: Receiver<()>,
    stderr: JoinHandle<String>,
}

impl Load {
    /// Returns once something was acked.
    fn start(cluster: &Cluster, topic: &str) -> Load {
        let mut command = verb::command(&cluster.servers());
        command.args(["produce", topic, "-v", "--timeout", TIMEOUT]);
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("dlog runs");
        let mut stdin = child.stdin.take().expect("piped");
        let writer = thread::spawn(move || {
            stdin.write_all(&input()).expect("it reads its input to the end")
        });
        let (acked, acks) = channel();
        let stdout = BufReader::new(child.stdout.take().expect("piped"));
        thread::spawn(move || stdout.lines().for_each(|_| acked.send(()).unwrap_or(())));
        let mut stderr = child.stderr.take().expect("piped");
        let stderr = thread::spawn(move || {
            let mut text = String::new();
            stderr.read_to_string(&mut text).expect("text");
            text
        });
        acks.recv_timeout(wait::LONG).expect("an ack");
        Load { child, writer, acks, stderr }
    }

    /// Its exit code and what it said.
    fn end(mut self) -> (Option<i32>, String) {
        let status =
            wait::until("the produce ends", wait::LONG, || self.child.try_wait().expect("a child"));
        drop(self.acks);
        self.writer.join().expect("the input was read to its end");
        (status.code(), self.stderr.join().expect("it doesn't panic"))
    }
}

fn values(cluster: &Cluster, topic: &str) -> Vec<u32> {
    let ran = cluster.dlog(["consume", topic]).ok();
    ran.text().lines().map(|line| line.parse().expect("a number")).collect()
}

#[test]
fn a_node_that_stands_still_leaves_no_line_unaccounted_for() {
    let turn = Turn::take("produce-ends");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("one", 1, &[]);
    cluster.create_topic("three", 3, &[]);
    let loads = ["one", "three"].map(|topic| (topic, Load::start(&cluster, topic)));
    cluster.nodes[0].pause();
    let ended = loads.map(|(topic, load)| (topic, load.end()));
    cluster.nodes[0].resume();

    for (topic, (code, said)) in ended {
        assert_eq!(code, Some(3), "what was in flight is unknown: {said}");
        let command = said.lines().last().expect("a command").trim();
        let lines = command.rsplit_once("--lines ").expect("the missing lines").1;
        let missing = BTreeSet::from_iter(lines.split(',').flat_map(range));
        let lines = said.split_once("may or may not be in the topic: ").expect("unknown lines").1;
        let lines = lines.split_once(';').expect("advice follows").0;
        let unknown = BTreeSet::from_iter(lines.split(',').flat_map(range));
        let is_known = |line: &u32| !unknown.contains(line);
        let mut there = values(&cluster, topic);
        if topic == "one" {
            assert!(there.iter().copied().eq(1..=there.len() as u32), "no gap, and in order");
        }
        there.retain(is_known);
        there.extend(missing);
        there.sort_unstable();
        assert!(
            there.into_iter().eq((1..=LINES).filter(is_known)),
            "each line is there, missing or unknown: {said}"
        );

        let args: Vec<&str> = command.split(' ').skip(1).filter(|arg| *arg != "-v").collect();
        Verb::new(&cluster.servers(), args).stdin(input()).ok();
        let mut all = values(&cluster, topic);
        all.sort_unstable();
        assert!(all.is_sorted_by(|one, next| one < next), "{topic} has no line twice: {command}");
        all.retain(is_known);
        assert!(all.into_iter().eq((1..=LINES).filter(is_known)), "{command} completes {topic}");
    }
    cluster.finish();
}

fn range(text: &str) -> std::ops::RangeInclusive<u32> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    first.parse().expect("a number")..=last.parse().expect("the input was read to its end")
}

#[test]
fn a_client_that_stands_still_goes_on() {
    let turn = Turn::take("produce-pauses");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let load = Load::start(&cluster, "t");
    kill_process(Pid::from_child(&load.child), Signal::STOP).expect("it runs");
    thread::sleep(LONGER);
    kill_process(Pid::from_child(&load.child), Signal::CONT).expect("it runs");
    let (code, said) = load.end();
    assert_eq!(code, Some(0), "{said}");
    assert!(values(&cluster, "t").into_iter().eq(1..=LINES), "each line once, in order");
    cluster.finish();
}
