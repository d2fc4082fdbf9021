//! `dlog consume --group` and `dlog group`: a group continues at its position after crashes of
//! nodes and readers, and has one reader at a time.

use dlog_cluster_tests::{
    Cluster, Input, Producing, Random, Turn, acks, short_or_full, verb, wait,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

pub const TOPIC: &str = "flights";
pub const GROUP: &str = "board";

/// A running `dlog consume --group --follow`. It is killed when this is dropped.
pub struct Follower {
    child: Child,
    printed: PathBuf,
}

impl Follower {
    fn start(cluster: &Cluster, printed: &Path) -> Follower {
        Follower::start_with(cluster, printed, &[])
    }

    pub fn start_with(cluster: &Cluster, printed: &Path, flags: &[&str]) -> Follower {
        let mut command = verb::command(&cluster.servers());
        command.args(["consume", TOPIC, "--group", GROUP, "-F"]).args(flags);
        let out = File::create(printed).expect("our own folder");
        let errors = File::create(printed.with_extension("stderr")).expect("our own folder");
        let child =
            command.stdin(Stdio::null()).stdout(out).stderr(errors).spawn().expect("dlog starts");
        Follower { child, printed: printed.to_path_buf() }
    }

    /// The complete lines so far. A kill can cut the last write, and with it a line.
    pub fn lines(&self) -> Vec<String> {
        let mut printed = std::fs::read(&self.printed).expect("our own file");
        printed.truncate(printed.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        String::from_utf8(printed).expect("text").lines().map(str::to_owned).collect()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it is ours");
    }

    /// Ends it with Ctrl-C.
    pub fn interrupt(self) -> Vec<String> {
        self.end_with(Signal::INT)
    }

    pub fn end_with(mut self, signal: Signal) -> Vec<String> {
        self.signal(signal);
        let status = wait::until("the consumer ends", wait::LONG, || {
            self.child.try_wait().expect("it is ours")
        });
        assert_eq!(
            status.code(),
            Some(130),
            "{:?}",
            std::fs::read_to_string(self.printed.with_extension("stderr"))
        );
        self.lines()
    }

    pub fn kill(mut self) -> Vec<String> {
        self.child.kill().expect("it is ours");
        self.child.wait().expect("it was killed");
        self.lines()
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// `None` if the group is unknown, or no coordinator answers.
pub fn describe(cluster: &Cluster) -> Option<Value> {
    let described = cluster.dlog(["group", "describe", GROUP, "-o", "json"]).run();
    (described.code == Some(0)).then(|| described.json())
}

/// The group's committed offset by partition.
fn positions(cluster: &Cluster) -> BTreeMap<u64, u64> {
    let described = describe(cluster).unwrap_or_default();
    let positions = described["positions"].as_array().into_iter().flatten();
    positions
        .filter_map(|at| Some((at["partition"].as_u64()?, at["committed"].as_u64()?)))
        .collect()
}

#[test]
fn misses_nothing_and_never_goes_back_while_readers_and_coordinators_die() {
    let turn = Turn::take("groups-deaths");
    let (restarts, mut random) = (short_or_full(6, 50), Random::new("groups"));
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 4, &["--replicas", "3"]);
    let input = Input::sample().first(short_or_full(6000, 20_000));
    let mut producing = Producing::flights(&cluster, TOPIC, &input, input.len() / 2, &[]);
    let (share, mut seen, mut before) = (input.len() / restarts, BTreeSet::new(), BTreeMap::new());
    for restart in 0..restarts {
        producing.allow(share * restart + share / 2);
        let follower = Follower::start(&cluster, &turn.dir().join(format!("{restart}.lines")));
        let enough = random.below(share / 2);
        wait::until("something is printed", Duration::from_secs(60), || {
            (follower.lines().len() > enough).then_some(())
        });
        let dead = (restart % 2 == 1).then_some(restart / 2 % 3);
        if let Some(node) = dead {
            cluster.nodes[node].kill();
        }
        let lines = follower.lines().len();
        producing.allow(share * (restart + 1));
        producing.wait_acked(share * (restart + 1));
        wait::until("it goes on", Duration::from_secs(60), || {
            (follower.lines().len() > lines).then_some(())
        });
        if dead.is_none() {
            wait::until("it commits", wait::LONG, || (positions(&cluster) != before).then_some(()));
        }
        seen.extend(follower.kill());
        // If the coordinator died too, the new one keeps the reader until its session ends.
        wait::until("the group is free", wait::LONG, || {
            (describe(&cluster)?["state"] == "empty").then_some(())
        });
        let now = positions(&cluster);
        for (partition, offset) in &before {
            assert!(
                now.get(partition) >= Some(offset),
                "partition {partition} went back: {before:?}, now {now:?}"
            );
        }
        before = now;
        if let Some(node) = dead {
            cluster.restart(node);
        }
    }
    producing.allow(input.len());
    let produced = producing.finish(Duration::from_secs(120));
    produced.assert_all_acked(input.len());
    let rest = cluster.dlog(["consume", TOPIC, "--group", GROUP]).ok();
    seen.extend(rest.text().lines().map(str::to_owned));
    let all: BTreeSet<String> = input.events.iter().map(|event| event.line.clone()).collect();
    let missed: Vec<&String> = all.difference(&seen).collect();
    assert!(missed.is_empty(), "{} records were missed: {:?}", missed.len(), missed.first());
    assert_eq!(seen.difference(&all).next(), None, "a reader printed a line that nobody wrote");
    let nothing = cluster.dlog(["consume", TOPIC, "--group", GROUP]).ok();
    assert_eq!(nothing.text(), "", "all was committed");
    acks::assert_kept(&produced.acks, &cluster.consume(TOPIC, None), |line| {
        input.events[line - 1].line.clone()
    });
    cluster.finish();
}

#[test]
fn a_group_has_one_reader_and_whoever_comes_second_is_told_of_it() {
    let turn = Turn::take("groups-one");
    let cluster = Cluster::start(&turn, 3);
    let dlog = |line: &str| cluster.dlog(line.split(' '));
    cluster.create_topic(TOPIC, 2, &[]);
    let records: String = (0..100).map(|number| format!("{number}\n")).collect();
    dlog("produce flights -p 1").stdin(records).ok();
    assert_eq!(dlog("group list").ok().text().lines().count(), 1, "nobody has read as a group");
    dlog("group describe board")
        .run()
        .expect_code(1)
        .expect_says(&["no group board", "dlog group list"]);
    assert_eq!(dlog("consume flights --group board -n 40").ok().text().lines().count(), 40);

    let first = Follower::start(&cluster, &turn.dir().join("first"));
    wait::until("the first reads", Duration::from_secs(30), || {
        (first.lines().len() == 60).then_some(())
    });
    assert_eq!(first.lines()[0], "40");
    let pid = first.child.id().to_string();
    let refused = dlog("consume flights --group board").run().expect_code(1);
    refused.expect_says(&["reads as this group", &pid, "127.0.0.1", "group_in_use"]);
    dlog("group seek board --topic flights --to earliest")
        .run()
        .expect_code(1)
        .expect_says(&["reads as it", &pid]);
    dlog("group delete board --yes").run().expect_code(1).expect_says(&["has members"]);
    dlog("group delete board --topic flights --yes")
        .run()
        .expect_code(1)
        .expect_says(&["reads the topic"]);
    let described = wait::until("all is committed", Duration::from_secs(30), || {
        let described = dlog("group describe board -o json").ok().json();
        (described["positions"][0]["lag"] == 0).then_some(described)
    });
    assert_eq!(
        (&described["kind"], &described["state"]),
        (&Value::from("dlog"), &Value::from("stable"))
    );
    assert_eq!(described["members"][0]["assignments"][0]["partitions"], serde_json::json!([0, 1]));

    let killed = Instant::now();
    drop(first);
    assert_eq!(
        dlog("consume flights --group board").ok().text(),
        "",
        "the next has it as soon as the first is gone"
    );
    eprintln!("taken over {:?} after the reader was killed", killed.elapsed());

    let planned = dlog("group seek board --topic flights:1 --to -3 --dry-run").ok();
    assert_eq!(planned.text(), "flights/1  100 → 97\n");
    assert_eq!(dlog("consume flights --group board").ok().text(), "");
    dlog("group seek board --topic flights:1 --to -3").ok();
    assert_eq!(dlog("consume flights --group board").ok().text(), "97\n98\n99\n");
    let listed = dlog("group ls -o json").ok().json();
    assert_eq!(
        listed,
        serde_json::json!([{"group": "board", "kind": "dlog", "protocol": "classic", "state": "empty", "members": 0, "lag": 0}])
    );
    dlog("group rm board").run().expect_code(2).expect_says(&["dlog group delete board --yes"]);
    dlog("group rm board --yes").ok().expect_says(&["deleted group board"]);
    assert_eq!(dlog("consume flights --group board").ok().text().lines().count(), 100);
    cluster.finish();
}
