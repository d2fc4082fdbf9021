//! `dlog consume` in a group commits only the records that have arrived at its output.

use dlog_cluster_tests::{Cluster, Turn, verb, wait};
use std::fs::File;
use std::io::{PipeReader, Read};
use std::process::{Child, Stdio};

const MODES: [&str; 4] = ["", "--share", "--follow", "--share --follow"];

fn start(cluster: &Cluster, line: &str, output: impl Into<Stdio>) -> Child {
    let mut command = verb::command(&cluster.servers());
    command.args(line.split_whitespace()).args(["--timeout", "60s"]);
    command.stdout(output).stderr(Stdio::null()).spawn().expect("dlog starts")
}

fn exit_code(mut child: Child) -> Option<i32> {
    wait::until("the consumer ends", wait::LONG, || child.try_wait().expect("it is ours")).code()
}

/// The first record that the group's next run prints.
fn next_record(cluster: &Cluster, topic: &str, group: &str) -> String {
    let ran = cluster.dlog(["consume", topic, "-g", group, "-n", "1", "--timeout", "60s"]).ok();
    ran.text().trim_end().to_owned()
}

/// Takes so many bytes, and no more.
fn take(pipe: &mut PipeReader, bytes: usize) -> String {
    let mut taken = vec![0; bytes];
    pipe.read_exact(&mut taken).expect("so many bytes come");
    String::from_utf8(taken).expect("text")
}

#[test]
fn a_full_disk_and_a_closed_pipe_skip_nothing() {
    let turn = Turn::take("consume-commits");
    let cluster = Cluster::start(&turn, 1);
    // The pipe has room for all of the small topic, and not for the large one.
    for (topic, records) in [("small", 1_000), ("large", 100_000)] {
        cluster.create_topic(topic, 1, &[]);
        cluster.produce_numbers(topic, 0..records);
        for (number, mode) in MODES.iter().enumerate() {
            let group = format!("{topic}-{number}");
            let line = format!("consume {topic} -g {group} {mode}");
            let full = File::create("/dev/full").expect("the device is there");
            assert_eq!(exit_code(start(&cluster, &line, full)), Some(1), "{line}");

            let (mut reader, writer) = std::io::pipe().expect("a pipe");
            let child = start(&cluster, &line, writer);
            assert_eq!(take(&mut reader, 7), "0\n1\n2\n3", "{line}");
            drop(reader);
            assert_eq!(exit_code(child), Some(0), "{line}");
            assert_eq!(next_record(&cluster, topic, &group), "3", "{line}");
        }
    }
    cluster.finish();
}

#[test]
fn a_file_and_a_slow_reader_get_each_record_once() {
    let turn = Turn::take("consume-commits-once");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    cluster.produce_numbers("t", 0..5);
    let file = File::create(turn.dir().join("printed")).expect("our own folder");
    assert_eq!(exit_code(start(&cluster, "consume t -g g -n 2", file)), Some(0));

    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let child = start(&cluster, "consume t -g g -n 2", writer);
    assert_eq!([take(&mut reader, 2), take(&mut reader, 2)], ["2\n", "3\n"]);
    assert_eq!(exit_code(child), Some(0));
    assert_eq!(next_record(&cluster, "t", "g"), "4");
    cluster.finish();
}

#[test]
fn more_topics_than_a_task_has_budget_for_are_read_to_their_ends() {
    let turn = Turn::take("consume-many-topics");
    let cluster = Cluster::start(&turn, 1);
    let topics = Vec::from_iter((0..140).map(|number| format!("t{number}")));
    cluster.dlog(["topic", "create", "--partitions", "1", "--timeout", "60s"]).args(&topics).ok();
    for topic in ["t0", "t70", "t99"] {
        cluster.produce(topic, "x\n");
    }
    let read = cluster.dlog(["consume", "--timeout", "60s"]).args(&topics).ok();
    assert_eq!(read.text(), "x\nx\nx\n");
    cluster.finish();
}
