//! Compaction under failures, together with trim and retention, and after an upgrade: no newest
//! value is lost, and no deleted key comes back.

use super::disk_full::Filling;
use crate::compaction::{Written, tombstone, update, warning};
use crate::old_directories;
use dlog_cluster_tests::{Cluster, Node, Random, Scrape, Turn, full, short_or_full, wait};
use serde_json::{Value, json};

/// How far a pass has come when the failure strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Requested,
    Copying,
    /// It is committed, and the old files are still there.
    Finished,
}

const STAGES: [Stage; 3] = [Stage::Requested, Stage::Copying, Stage::Finished];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Leader,
    Follower,
    All,
}

/// A topic with enough live data that copying it takes a while.
struct Table {
    topic: Written,
    random: Random,
    /// The keys below this are deleted.
    deleted: usize,
    keys: usize,
}

impl Table {
    fn create(cluster: &Cluster) -> Table {
        let topic = Written::create(cluster, "table", "compact", &["delete.retention.ms=0"]);
        let mut table = Table {
            topic,
            random: Random::of_seed(7),
            deleted: 0,
            keys: short_or_full(3_000, 30_000),
        };
        table.update(cluster, 0..table.keys);
        table
    }

    fn update(&mut self, cluster: &Cluster, keys: impl Iterator<Item = usize>) {
        let mut value =
            || String::from_iter((0..256).map(|_| format!("{:016x}", self.random.number())));
        self.topic.write(cluster, keys.map(|key| update(key, value())));
    }

    /// Deletes some keys for good, and updates others.
    fn change(&mut self, cluster: &Cluster) {
        self.topic.write(cluster, (self.deleted..self.deleted + 10).map(tombstone));
        self.deleted += 10;
        let first = self.deleted + self.random.below(20);
        self.update(cluster, (first..self.keys).step_by(20));
    }

    /// Changes the table and requests passes, until one is seen at this stage. Returns the leader.
    fn reach(&mut self, cluster: &Cluster, stage: Stage) -> usize {
        wait::until(&format!("a pass is seen at the stage {stage:?}"), wait::LONG, || {
            self.change(cluster);
            let leader = cluster.index_of(&cluster.leader_of(self.topic.name, 0));
            let counts = || {
                let scrape = Scrape::of(&cluster.nodes[leader]);
                (
                    scrape.value("dlog_compaction_passes_total"),
                    scrape.value("dlog_compaction_copied_bytes_total"),
                )
            };
            let (passes, copied) = counts();
            self.topic.compact(cluster).ok();
            let is_there = wait::until("the pass goes on", wait::LONG, || {
                let now = counts();
                match stage {
                    Stage::Requested => Some(now.0 == passes),
                    Stage::Copying if now.1 > copied => Some(now.0 == passes),
                    Stage::Finished if now.0 > passes => Some(true),
                    // A request ends with its leader's term.
                    _ => (self.topic.described(cluster)["compaction"]["running"] == false
                        && counts() == now)
                        .then_some(false),
                }
            });
            is_there.then_some(leader)
        })
    }

    fn check_running_replicas(&self, cluster: &Cluster) {
        for node in cluster.nodes.iter().filter(|node| node.is_started()) {
            self.topic.read(cluster, node.name());
        }
    }

    /// Compacts until all tombstones have gone. All replicas must then have just the live keys.
    fn check_the_end(&self, cluster: &Cluster) {
        wait::until_ok("the tombstones have gone", wait::LONG, || {
            let state = self.topic.compact_all(cluster);
            (state["records"] == self.keys - self.deleted)
                .then_some(())
                .ok_or_else(|| state.to_string())
        });
        self.topic.wait_compacted(cluster);
    }
}

#[test]
fn nodes_die_at_each_stage_of_a_pass() {
    let turn = Turn::take("compaction-kills");
    let mut cluster = Cluster::start(&turn, 3);
    let mut table = Table::create(&cluster);
    let victims = [Victim::Follower, Victim::Leader, Victim::All];
    let all = STAGES.into_iter().flat_map(|stage| victims.map(|victim| (stage, victim)));
    let short = [
        (Stage::Requested, Victim::Leader),
        (Stage::Copying, Victim::Leader),
        (Stage::Copying, Victim::All),
        (Stage::Finished, Victim::All),
    ];
    for (stage, victim) in all.filter(|case| full() || short.contains(case)) {
        eprintln!("{victim:?} at {stage:?}");
        let leader = table.reach(&cluster, stage);
        match victim {
            Victim::Leader => cluster.nodes[leader].kill(),
            Victim::Follower => cluster.nodes[(leader + 1) % 3].kill(),
            Victim::All => cluster.nodes.iter_mut().for_each(Node::kill),
        }
        if victim != Victim::All {
            // The dead replica misses these tombstones, and the pass that follows.
            table.change(&cluster);
            table.topic.compact_all(&cluster);
        }
        cluster.nodes.iter_mut().filter(|node| !node.is_started()).for_each(Node::start);
        cluster.nodes.iter_mut().for_each(Node::wait_ready);
        table.check_running_replicas(&cluster);
        cluster.wait_in_sync(table.topic.name);
    }
    table.check_the_end(&cluster);
    cluster.finish();
}

#[test]
fn disks_fill_at_each_stage_of_a_pass() {
    let turn = Turn::alone("compaction-disks");
    let Some(filling) = Filling::new(&turn) else { return };
    let mut cluster = Cluster::start_with(&turn, 3, &["--disk-reserve", &filling.flag()]);
    let mut table = Table::create(&cluster);
    let wait_full = |cluster: &Cluster, wanted: bool| {
        let is_so = |node: &Node| (Scrape::of(node).sum("dlog_disk_full", "") > 0.0) == wanted;
        wait::until("all nodes know how full the disk is", wait::LONG, || {
            cluster.nodes.iter().all(is_so).then_some(())
        });
    };
    for stage in STAGES {
        eprintln!("full at {stage:?}");
        match stage {
            Stage::Requested => table.change(&cluster),
            _ => drop(table.reach(&cluster, stage)),
        }
        // Otherwise the pass could end while the disk fills.
        cluster.nodes.iter_mut().for_each(Node::pause);
        let is_filled = filling.fill();
        cluster.nodes.iter_mut().for_each(Node::resume);
        if !is_filled {
            return cluster.finish();
        }
        wait_full(&cluster, true);
        if stage == Stage::Requested {
            table.topic.compact(&cluster).args(["--wait", "--timeout", "2s"]).run().expect_code(3);
            assert_eq!(table.topic.described(&cluster)["compaction"]["to"], 0);
        }
        table.check_running_replicas(&cluster);
        filling.empty();
        wait_full(&cluster, false);
        table.topic.compact_all(&cluster);
    }
    table.check_the_end(&cluster);
    cluster.finish();
}

#[test]
fn trim_and_retention_delete_inside_the_compacted_part() {
    let turn = Turn::take("compaction-retention");
    let mut cluster = Cluster::start(&turn, 3);
    let mut topic =
        Written::create(&cluster, "windows", "compact,delete", &["segment.bytes=64KiB"]);
    // Each key comes twice in a row, so every segment keeps its odd offsets.
    let mut random = Random::of_seed(3);
    let mut value = || String::from_iter((0..12).map(|_| format!("{:016x}", random.number())));
    for first in (0..4_000).step_by(400) {
        topic.write(&cluster, (first..first + 400).map(|offset| update(offset / 2, value())));
    }
    topic.compact_all(&cluster);
    let assert_exact = |cluster: &Cluster, topic: &Written| {
        for node in &cluster.nodes {
            wait::until(
                &format!("{} has just the newest records", node.name()),
                wait::LONG,
                || {
                    let first = cluster
                        .dlog(["consume", topic.name, "--node", node.name(), "-n", "1", "-f", "%o"])
                        .run();
                    (first.text().parse().ok() == topic.newest().first().copied()).then_some(())
                },
            );
        }
        topic.wait_compacted(cluster);
    };

    // Into a gap.
    cluster.dlog(["topic", "trim", topic.name, "--to", "500", "--yes"]).ok();
    topic.log_start = 500;
    assert_exact(&cluster, &topic);

    let log_start =
        |cluster: &Cluster| cluster.describe("windows")["partitions"][0]["log_start"].as_u64();
    cluster
        .dlog(["topic", "alter", "--yes", topic.name, "--config", "retention.bytes=128KiB"])
        .ok();
    wait::until("retention has deleted records", wait::LONG, || {
        log_start(&cluster).filter(|start| *start > 500)
    });
    cluster.dlog(["topic", "alter", topic.name, "--config", "retention.bytes="]).ok();
    cluster.kill_and_start_all();
    topic.write(&cluster, (1_900..2_100).map(|key| update(key, value())));
    topic.log_start = log_start(&cluster).expect("a number") as usize;
    assert!((501..3_800).contains(&topic.log_start), "128 KiB are kept: {}", topic.log_start);
    topic.compact_all(&cluster);
    assert_exact(&cluster, &topic);

    cluster.dlog(["topic", "alter", "--yes", topic.name, "--config", "retention.ms=1"]).ok();
    wait::until("retention has deleted all", wait::LONG, || {
        (log_start(&cluster) == Some(4_200)).then_some(())
    });
    assert_eq!(cluster.dlog(["consume", topic.name]).ok().text(), "");
    topic.wait_for_bytes_below(&cluster, 16 << 10);
    cluster.finish();
}

#[test]
fn a_topic_of_version_0_2_shrinks_once_the_upgrade_is_finished() {
    let _ports = old_directories::lock_ports();
    let turn = Turn::take("compaction-upgrade");
    let (cluster, expected) = old_directories::launch_version_0_2(turn.dir());
    let sum = |of: fn(&Value) -> &Value| -> u64 {
        let described = cluster.describe("latest");
        let partitions = described["partitions"].as_array().expect("a list");
        partitions.iter().filter_map(|one| of(one).as_u64()).sum()
    };
    let finish = || cluster.dlog(["cluster", "finish-upgrade"]);
    assert_eq!(warning(&cluster, "topic_not_compacted").expect("a warning")["subject"], "latest");
    assert!(finish().args(["--dry-run"]).ok().text().ends_with("each key in: latest\n"));
    let (records, bytes) = (sum(|one| &one["high_watermark"]), sum(|one| &one["bytes"]));

    let finished = finish().args(["-o", "json"]).ok().json();
    assert_eq!(
        (&finished["compacted_topics"], &finished["level"]),
        (&json!(["latest"]), &json!(10))
    );
    cluster.wait_healthy();
    cluster.dlog(["topic", "compact", "latest", "--wait", "--timeout", "90s"]).ok();
    assert_eq!(warning(&cluster, "topic_not_compacted"), None);
    assert_eq!(finish().args(["-o", "json"]).ok().json()["compacted_topics"], json!([]));
    let keys = cluster.dlog(["consume", "latest", "-f", "%p %k\\n"]).ok();
    let mut keys = Vec::from_iter(keys.text().lines());
    assert_eq!(keys.len() as u64, sum(|one| &one["compaction"]["records"]));
    keys.sort_unstable();
    assert!(
        keys.is_sorted_by(|a, b| a < b) && (keys.len() as u64) < records,
        "{} of {records} records",
        keys.len()
    );
    assert_eq!(old_directories::digest_of_newest(&cluster, "latest"), expected["newest_of_latest"]);
    let left = wait::until("it is smaller", wait::LONG, || {
        Some(sum(|one| &one["bytes"])).filter(|left| *left < bytes)
    });
    eprintln!("latest: {records} records in {bytes} bytes before, {} in {left} after", keys.len());
    old_directories::finish_and_verify(cluster);
}
