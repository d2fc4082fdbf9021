//! Each kind of file, damaged in each way. The cluster heals, or gives advice that the test
//! follows. Then every intact record must be read. `DLOG_TEST_FULL=1` runs all cells, and
//! `DLOG_TEST_CELLS` names some.

use super::file_kinds::{self, How, KINDS};
use super::{add_nodes, copy_folder, find, in_segment, kill_all, put, recover, restored, start};
use crate::gaps::run;
use crate::wire;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Ran, Turn, Verb, full, wait};
use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
use dlog_protocol::v1::AllocateProducerIdRequest;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

const RECORDS: u64 = 1000;

#[test]
fn one_node_of_three() {
    run_cells("damage-one", 3, 1, "state-manifest:Cut,identity:Cut");
}

#[test]
fn different_files_on_all_three() {
    run_cells("damage-all", 3, 3, "journal:Flipped");
}

#[test]
fn a_single_node() {
    run_cells(
        "damage-single",
        1,
        1,
        "records:Flipped,metadata:Flipped,journal:Flipped,state-manifest:Cut,identities:Cut",
    );
}

fn value(offset: u64) -> String {
    format!("record-{offset:03}-{}-end", "x".repeat(150))
}

/// Each record has a producer of its own, since only so many need a file.
fn write_with_many_producers(cluster: &Cluster, count: u64) {
    let leader =
        || cluster.nodes[cluster.index_of(&cluster.leader_of("t", 0))].options().client_address();
    let request = AllocateProducerIdRequest { count: count as u32 };
    let ids = wire::run(async { wire::admin(&leader()).await.allocate_producer_id(request).await });
    let (first, mut next) = (ids.expect("ids").into_inner().first_producer_id, 0);
    wait::until_ok("a leader takes them all", wait::LONG, || {
        wire::run(async {
            let mut log = wire::try_log(&leader()).await.map_err(|error| error.to_string())?;
            while next < count {
                let mut batch =
                    BatchBuilder::new(Codec::None).producer(ProducerId(first + next as i64), 0, 0);
                batch.push(&Record::new(TimestampMs(1), value(next))).expect("small");
                log.produce_once(wire::once("t", 0, batch.build().expect("small")))
                    .await
                    .map_err(|it| it.to_string())?;
                next += 1;
            }
            Ok(())
        })
    });
}

/// A cluster with every kind of file, which was killed with records after its last checkpoint.
fn prepare(dir: &Path, nodes: usize) -> Cluster {
    let mut cluster = Cluster::start_in(dir, nodes, &["--shards", "1"]);
    cluster.create_topic("t", 1, &["--config", "segment.bytes=64KiB"]);
    write_with_many_producers(&cluster, RECORDS - 5);
    for line in ["kv create table", "kv put table key value", "consume t --group g --count 1"] {
        run(&cluster, line);
    }
    cluster.wait_healthy();
    for node in 0..nodes {
        Verb::new(&cluster.nodes[node].options().client_address(), ["id"]).ok();
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.restart(node);
    }
    cluster.wait_healthy();
    (RECORDS - 5..RECORDS).for_each(|offset| put(&cluster, "t", &value(offset)));
    (0..nodes).for_each(|node| drop(in_segment(cluster.data_dir(node), &value(RECORDS - 1))));
    kill_all(&mut cluster);
    file_kinds::assert_complete(cluster.data_dir(0), nodes > 1);
    cluster
}

fn run_cells(name: &str, nodes: usize, damaged: usize, sample: &str) {
    let turn = Turn::take(name);
    let (original, mut failed) = (prepare(turn.dir(), nodes), Vec::new());
    let named =
        std::env::var("DLOG_TEST_CELLS").ok().or_else(|| (!full()).then(|| sample.to_owned()));
    for (kind, how) in (0..KINDS.len())
        .flat_map(|kind| [How::Flipped, How::Cut, How::Removed].map(|how| (kind, how)))
    {
        let cell = format!("{}:{how:?}", KINDS[kind].0);
        if named.as_ref().is_none_or(|named| named.split(',').any(|it| it == cell)) {
            let dir = tempfile::tempdir_in(turn.dir()).expect("a folder");
            let ways = catch_unwind(AssertUnwindSafe(|| {
                run_cell(&original, dir.path(), damaged, kind, how)
            }));
            eprintln!("{name} {cell}: {:?}", ways.as_ref().ok());
            failed.extend(ways.is_err().then_some(cell));
        }
    }
    assert!(failed.is_empty(), "DLOG_TEST_CELLS={}", failed.join(","));
}

struct Cell<'a> {
    cluster: Cluster,
    dir: &'a Path,
    /// The steps that it has needed.
    ways: Vec<&'static str>,
}

fn run_cell(
    original: &Cluster,
    dir: &Path,
    damaged: usize,
    kind: usize,
    how: How,
) -> Vec<&'static str> {
    let copy = |node: &Node| {
        copy_folder(&node.options().data_dir, &dir.join(node.name()));
        Node::new(NodeOptions { data_dir: dir.join(node.name()), ..node.options().clone() })
    };
    let mut cluster = Cluster { nodes: original.nodes.iter().map(copy).collect(), login: None };
    if (kind..kind + damaged).any(file_kinds::needs_journal_dir) {
        for options in cluster.nodes.iter_mut().map(Node::options_mut) {
            options.flags.push(format!("--journal-dir={}-journals", options.data_dir.display()));
        }
        start(&mut cluster, &Vec::from_iter(0..original.nodes.len()));
        kill_all(&mut cluster);
    }
    let mut intact = Vec::from_iter(0..RECORDS);
    for node in 0..damaged {
        let own_kind = if kind == 0 { 0 } else { (kind + node) % KINDS.len() };
        for file in file_kinds::chosen(cluster.data_dir(node), own_kind, node) {
            let is_only_here = |offset: &u64| {
                kind == 0 && cluster.nodes.len() == 1 && find(&file, &value(*offset)).is_some()
            };
            let at_risk = Vec::from_iter((0..RECORDS).filter(is_only_here));
            file_kinds::damage(&file, how, &[&value(RECORDS - 4), "record-005"]);
            intact.retain(|offset| {
                !at_risk.contains(offset) || find(&file, &value(*offset)).is_some()
            });
        }
    }
    let mut cell = Cell { cluster, dir, ways: Vec::new() };
    cell.start();
    cell.follow_health();
    let listed = run(&cell.cluster, "topic list");
    let topic = if listed.text().contains("log-1") { "log-1" } else { "t" };
    let rows = cell.cluster.consume(topic, None);
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.offset)), intact);
    assert!(rows.iter().all(|row| row.value == value(row.offset)));
    put(&cell.cluster, topic, "new");
    assert!(
        topic != "t"
            || run(&cell.cluster, "kv get table key --timeout 60s").text().trim() == "value"
    );
    cell.cluster.assert_no_panic();
    cell.ways
}

impl Cell<'_> {
    /// Returns whether the node runs.
    fn start_one(&mut self, number: usize) -> bool {
        let dir = self.cluster.data_dir(number).to_owned();
        let verified = Verb::new("", ["verify", "--data-dir"]).args([&dir]).run();
        let node = &mut self.cluster.nodes[number];
        node.start();
        let runs =
            wait::until("the node runs or ends", wait::LONG, || match node.process().ended() {
                Some(_) => Some(false),
                None => node
                    .process()
                    .stderr()
                    .contains("the data directory is recovered")
                    .then_some(true),
            });
        if runs {
            return true;
        }
        assert_eq!((node.wait_end(), verified.code), (12, Some(1)), "{verified}");
        if node.stderr().contains("move this file away") {
            self.ways.push("move boots away");
            std::fs::remove_file(dir.join("boots")).expect("our own");
            return self.start_one(number);
        }
        assert!(node.stderr().contains("`dlog cluster backup DIR --data-dir"));
        false
    }

    fn start(&mut self) {
        let count = self.cluster.nodes.len();
        match Vec::from_iter((0..count).filter(|node| !self.start_one(*node)))[..] {
            [] => {}
            [node] if count > 1 => {
                self.ways.push("replace");
                self.until_done(&format!("node remove n{} --force", node + 1));
                add_nodes(&mut self.cluster, self.dir, 1);
            }
            _ => self.recover(),
        }
    }

    fn until_done(&self, line: &str) {
        let done = |ran: Ran| if ran.code == Some(0) { Ok(()) } else { Err(ran.to_string()) };
        wait::until_ok(line, wait::LONG, || done(self.cluster.dlog(line.split(' ')).run()));
    }

    fn recover(&mut self) {
        kill_all(&mut self.cluster);
        let count = self.cluster.nodes.len();
        let may_survive = |node: &usize| {
            let said = recover(&self.cluster, &[*node], "--dry-run").stderr;
            !said.contains("can't be a survivor") && !said.contains("identity")
        };
        let survivors = Vec::from_iter((0..count).filter(may_survive));
        if !survivors.is_empty()
            && recover(&self.cluster, &survivors, "").expect_codes(&[0, 11]).code == Some(0)
        {
            self.ways.push("recover");
            start(&mut self.cluster, &survivors);
            return add_nodes(&mut self.cluster, self.dir, count - survivors.len());
        }
        self.ways.push("backup --data-dir");
        let (backup, dirs) = (
            self.dir.join("rescued"),
            (0..count).flat_map(|node| ["--data-dir".as_ref(), self.cluster.data_dir(node)]),
        );
        Verb::new("", ["cluster", "backup"])
            .args([&backup])
            .args(dirs)
            .run()
            .expect_codes(&[0, 1])
            .expect_says(&["next:"]);
        self.cluster = restored(&backup);
    }

    fn follow_health(&mut self) {
        wait::until_ok("the cluster is healthy", wait::LONG, || {
            // Damage in old records shows when they are read.
            let read = self.cluster.dlog(["consume", "t", "--timeout", "1s"]).run();
            let health =
                self.cluster.dlog(["cluster", "health", "--verbose", "--timeout", "5s"]).run();
            let is_alone = self.cluster.nodes.len() == 1;
            if health.code == Some(0)
                && (read.code == Some(0) || self.ways.contains(&"backup --data-dir"))
            {
                return Ok(());
            } else if is_alone && health.text().contains("`dlog recover`, which") {
                self.recover();
            } else if is_alone && health.text().contains("--node n1 --topic NAME") {
                self.copy_topic();
            } else if health.text().contains("move the replica") {
                self.rebuild_replica();
            }
            Err(format!("{health}\n{}", read.stderr))
        });
    }

    fn copy_topic(&mut self) {
        self.ways.push("backup --node");
        let with_folder =
            |line: &str| self.cluster.dlog(line.split(' ')).args([self.dir.join("copy")]);
        with_folder("cluster backup --node n1 --topic t --with-unconfirmed")
            .run()
            .expect_codes(&[0, 1]);
        run(&self.cluster, "topic delete t --yes");
        with_folder("cluster restore --keep-offsets").ok();
        self.cluster.wait_healthy();
    }

    fn rebuild_replica(&mut self) {
        self.ways.push("fewer replicas, and more again");
        self.until_done("topic alter t --replicas 2 --wait --timeout 60s");
        self.until_done("topic alter t --replicas 3 --wait --timeout 60s");
        self.cluster.wait_healthy();
    }
}
