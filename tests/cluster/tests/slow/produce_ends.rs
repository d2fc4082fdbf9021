//! A `dlog produce` of many lines while the node, or the client itself, stands still for longer
//! than `--timeout`: each line is in the topic once, or named in the report, whose command sends
//! just what is missing.

use dlog_cluster_tests::{Cluster, Turn, Verb, verb, wait};
use rustix::process::{Pid, Signal, kill_process};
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
    // Both have given up sending when they take the rest of their input; they still ask what became
    // of what was sent.
    let loads = loads.map(|(topic, load)| {
        wait::until("the rest of the input is read", wait::LONG, || {
            load.writer.is_finished().then_some(())
        });
        (topic, load)
    });
    cluster.nodes[0].resume();

    for (topic, load) in loads {
        let (code, said) = load.end();
        assert_eq!(code, Some(1), "all is known: {said}");
        let command = said.lines().last().expect("a command").trim();
        let lines = command.rsplit_once("--lines ").expect("the missing lines").1;
        let missing: Vec<u32> = lines.split(',').flat_map(range).collect();
        let mut there = values(&cluster, topic);
        if topic == "one" {
            assert!(there.iter().copied().eq(1..=there.len() as u32), "no gap, and in order");
        }
        there.extend(missing);
        there.sort_unstable();
        assert!(there.into_iter().eq(1..=LINES), "each line is there or missing: {said}");

        let args: Vec<&str> = command.split(' ').skip(1).filter(|arg| *arg != "-v").collect();
        Verb::new(&cluster.servers(), args).stdin(input()).ok();
        let mut all = values(&cluster, topic);
        if topic == "three" {
            all.sort_unstable();
        }
        assert!(
            all.into_iter().eq(1..=LINES),
            "the command completes {topic}, without a double: {command}"
        );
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
