//! Compaction as an operator sees it: partitions shrink on request and by themselves, and keep the
//! newest record of each key.

mod long;

use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Random, Scrape, Turn, Verb, wait};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A key and a value, neither of them empty nor with a space.
pub type Entry = (Option<String>, Option<String>);

/// A compacted topic of one partition, and all that was written to it.
pub struct Written {
    pub name: &'static str,
    /// The index is the offset.
    entries: Vec<Entry>,
    pub log_start: usize,
}

pub fn update(key: impl ToString, value: impl ToString) -> Entry {
    (Some(key.to_string()), Some(value.to_string()))
}

pub fn tombstone(key: impl ToString) -> Entry {
    (Some(key.to_string()), None)
}

impl Written {
    pub fn create(
        cluster: &Cluster,
        name: &'static str,
        policy: &str,
        settings: &[&str],
    ) -> Written {
        let policy = format!("cleanup.policy={policy}");
        let flags = settings
            .iter()
            .copied()
            .chain([policy.as_str()])
            .flat_map(|setting| ["--config", setting]);
        cluster.create_topic(name, 1, &Vec::from_iter(flags));
        Written { name, entries: Vec::new(), log_start: 0 }
    }

    pub fn end(&self) -> usize {
        self.entries.len()
    }

    pub fn write(&mut self, cluster: &Cluster, entries: impl IntoIterator<Item = Entry>) {
        let from = self.end();
        self.entries.extend(entries);
        let new = &self.entries[from..];
        let produce = cluster.dlog(["produce", self.name, "--timeout", "90s"]);
        // Plain lines are much faster, but have no nulls.
        let plain = |(key, value): &Entry| Some(format!("{}={}\n", key.as_ref()?, value.as_ref()?));
        let as_json = |(key, value): &Entry| format!("{}\n", json!({"key": key, "value": value}));
        match new.iter().map(plain).collect::<Option<String>>() {
            Some(lines) => produce.args(["--key-separator", "="]).stdin(lines).ok(),
            None => produce
                .args(["--format", "json"])
                .stdin(String::from_iter(new.iter().map(as_json)))
                .ok(),
        };
    }

    pub fn compact(&self, cluster: &Cluster) -> Verb {
        cluster.dlog(["topic", "compact", self.name, "-o", "json"])
    }

    /// Compacts the topic to its end, and returns the state after that.
    #[track_caller]
    pub fn compact_all(&self, cluster: &Cluster) -> Value {
        let state =
            self.compact(cluster).args(["--wait", "--timeout", "90s"]).ok().json()[0]["compaction"]
                .take();
        assert_eq!(state["to"], self.end(), "{state}");
        state
    }

    /// The partition in `topic describe`.
    pub fn described(&self, cluster: &Cluster) -> Value {
        cluster.describe(self.name)["partitions"][0].take()
    }

    /// The offsets of the newest record of each key, and of the records without a key.
    pub fn newest(&self) -> Vec<usize> {
        let last = BTreeMap::from_iter(
            self.entries.iter().enumerate().map(|(offset, (key, _))| (key, offset)),
        );
        let stays = |offset: &usize| {
            self.entries[*offset].0.is_none() || last[&self.entries[*offset].0] == *offset
        };
        (self.log_start..self.end()).filter(stays).collect()
    }

    /// The offsets that a replica gives. Fails if a record has changed, if the newest value of a
    /// key is missing, or if a deleted key has come back.
    #[track_caller]
    pub fn read(&self, cluster: &Cluster, node: &str) -> Vec<usize> {
        let consume =
            ["consume", self.name, "--node", node, "--read", "linearizable", "--timeout", "90s"];
        let ran = cluster.dlog(consume).args(["--format", "%o %k %v\\n"]).ok();
        let offset_of = |line: &str| {
            let (offset, record) = line.split_once(' ').expect("an offset");
            let offset: usize = offset.parse().expect("a number");
            let (key, value) = &self.entries[offset];
            let written =
                (key.as_deref().unwrap_or_default(), value.as_deref().unwrap_or_default());
            assert_eq!(record.split_once(' '), Some(written), "offset {offset} on {node}");
            offset
        };
        let offsets = Vec::from_iter(ran.text().lines().map(offset_of));
        assert!(offsets.is_sorted_by(|a, b| a < b), "{node} gives records twice or out of order");
        let (got, wanted) = (self.table(&offsets), self.table(&self.newest()));
        let differs = got.keys().chain(wanted.keys()).find(|key| got.get(*key) != wanted.get(*key));
        assert!(
            differs.is_none(),
            "{node} has {:?}",
            differs.map(|key| (key, got.get(key), "not", wanted.get(key)))
        );
        offsets
    }

    /// The offset of each key's value, for a consumer that has read these offsets.
    fn table(&self, offsets: &[usize]) -> BTreeMap<&str, usize> {
        let keyed = offsets
            .iter()
            .filter_map(|offset| Some((self.entries[*offset].0.as_deref()?, *offset)));
        let mut table = BTreeMap::from_iter(keyed);
        table.retain(|_, offset| self.entries[*offset].1.is_some());
        table
    }

    /// Waits until no replica has a record that a newer one replaces.
    #[track_caller]
    pub fn wait_compacted(&self, cluster: &Cluster) {
        let newest = self.newest();
        for node in self.described(cluster)["replicas"]
            .as_array()
            .expect("a list")
            .iter()
            .filter_map(Value::as_str)
        {
            wait::until_ok(&format!("{} is compacted on {node}", self.name), wait::LONG, || {
                let old = self
                    .read(cluster, node)
                    .into_iter()
                    .find(|offset| newest.binary_search(offset).is_err());
                old.map_or(Ok(()), |offset| Err(format!("it has offset {offset}")))
            });
        }
    }

    #[track_caller]
    pub fn wait_for_bytes_below(&self, cluster: &Cluster, limit: u64) {
        wait::until_ok(&format!("{} has less than {limit} bytes", self.name), wait::LONG, || {
            let described = self.described(cluster);
            (described["bytes"].as_u64().expect("a number") < limit)
                .then_some(())
                .ok_or_else(|| described.to_string())
        });
    }
}

/// The warning of `cluster health` with this code.
pub fn warning(cluster: &Cluster, code: &str) -> Option<Value> {
    cluster
        .reasons(code)
        .into_iter()
        .next()
        .inspect(|reason| assert_eq!(reason["warning"], true, "{reason}"))
}

/// The size of a topic's first partition once its leader has all records in segments.
fn bytes_when_written(cluster: &Cluster, topic: &Written, at_least: u64) -> u64 {
    wait::until("the records are in segments", wait::LONG, || {
        topic.described(cluster)["bytes"].as_u64().filter(|bytes| *bytes >= at_least)
    })
}

#[test]
fn a_topic_shrinks_although_its_leader_dies_and_a_new_replica_is_equal() {
    let turn = Turn::take("compaction");
    let mut cluster = Cluster::start(&turn, 3);
    let mut topic = Written::create(&cluster, "table", "compact", &[]);
    let mut random = Random::of_seed(1);
    topic.write(
        &cluster,
        (0..200_000).map(|number| update(random.below(1_000), format!("value-{number:020}"))),
    );
    let before = bytes_when_written(&cluster, &topic, 200_000 * 30);

    let leader = cluster.index_of(&cluster.leader_of(topic.name, 0));
    let compact = topic.compact(&cluster).args(["--wait", "--timeout", "90s"]);
    let state = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| compact.ok().json());
        wait::until("the pass is requested", wait::LONG, || {
            let state = &topic.described(&cluster)["compaction"];
            (state["running"] == true || state["to"] != 0).then_some(())
        });
        cluster.nodes[leader].kill();
        waiting.join().expect("the command succeeds")
    });
    let done = json!({
        "to": 200_000,
        "records": 1_000,
        "dirty_bytes": 0,
        "tombstones_below": 0,
        "running": false,
    });
    assert_eq!(state, json!([{"partition": 0, "compaction": done}]));
    cluster.restart(leader);
    topic.wait_compacted(&cluster);
    topic.wait_for_bytes_below(&cluster, before / 20);

    let fourth = cluster.add(turn.dir());
    cluster.nodes[fourth].wait_ready();
    cluster.wait_healthy();
    cluster
        .dlog([
            "partition",
            "move",
            "table/0",
            "--replicas",
            "n2,n3,n4",
            "--wait",
            "--timeout",
            "90s",
        ])
        .ok();
    assert_eq!(topic.read(&cluster, "n4"), topic.newest());
    wait::until_ok("all replicas have the same digest", wait::LONG, || {
        // The metadata group's log is the first.
        let dirs = cluster.log_dirs().pop_last().expect("the partition's log").1;
        let digest = |dir: &std::path::PathBuf| {
            let ran = cluster.inspect_log(dir);
            if ran.code == Some(0) { Ok(ran.json()["digest"].take()) } else { Err(ran.to_string()) }
        };
        let all = dirs.iter().map(digest).collect::<Result<Vec<Value>, String>>()?;
        let is_same =
            all.len() == 3 && all.iter().all(|digest| digest.is_string() && *digest == all[0]);
        is_same.then_some(()).ok_or_else(|| format!("{all:?}"))
    });
    cluster.finish();
}

#[test]
fn a_small_topic_shrinks_by_itself_and_keeps_records_without_a_key() {
    let turn = Turn::take("compaction-small");
    let cluster = Cluster::start(&turn, 1);
    let mut topic = Written::create(&cluster, "small", "compact", &["segment.ms=1s"]);
    let entry = |number: usize| {
        ((number % 50 != 7).then(|| (number % 5).to_string()), Some(format!("{number:040}")))
    };
    topic.write(&cluster, (0..200).map(entry));

    tombstones_go_in_a_later_pass(&cluster);
    refusals_and_dry_runs_change_nothing(&cluster);

    let passed = || (topic.described(&cluster)["compaction"]["to"] == 200).then_some(());
    wait::until("a pass has run by itself", wait::LONG, passed);
    assert_eq!(topic.read(&cluster, "n1"), [7, 57, 107, 157, 195, 196, 197, 198, 199]);
    let told =
        wait::until("health warns", wait::LONG, || warning(&cluster, "compaction_keeps_records"));
    assert!(
        told["subject"] == "small/0" && told.to_string().contains("4 records without a key"),
        "{told}"
    );
    assert_eq!(warning(&cluster, "topic_not_compacted"), None);
    let by_http =
        Http::with_login(&cluster.nodes[0], None).ask("GET /v1/topics/small", "", "").json(200);
    assert_eq!(by_http["partitions"][0]["compaction"]["records"], 9, "{by_http}");
    let metrics = Scrape::of(&cluster.nodes[0]);
    assert!(metrics.value("dlog_compaction_passes_total") >= 3.0);
    assert!(metrics.value("dlog_compaction_copied_bytes_total") > 0.0);
    assert_eq!(metrics.value("dlog_compaction_stalled_partitions"), 0.0);
    cluster.finish();
}

fn tombstones_go_in_a_later_pass(cluster: &Cluster) {
    let mut topic = Written::create(cluster, "deletions", "compact", &[]);
    topic.write(
        cluster,
        [update("a", 1), update("b", 1), tombstone("a"), update("c", 1), tombstone("c")],
    );
    for _ in 0..2 {
        assert_eq!(topic.compact_all(cluster)["tombstones_below"], 0, "they are kept for a day");
        assert_eq!(topic.read(cluster, "n1"), [1, 2, 4]);
    }
    cluster.dlog(["topic", "alter", "--yes", topic.name, "--config", "delete.retention.ms=0"]).ok();
    wait::until("the tombstone has gone", wait::LONG, || {
        (topic.compact_all(cluster)["tombstones_below"] == 3).then_some(())
    });
    assert_eq!(topic.read(cluster, "n1"), [1, 4], "the last record stays");
}

fn refusals_and_dry_runs_change_nothing(cluster: &Cluster) {
    let mut topic = Written::create(cluster, "kept", "delete", &[]);
    topic.write(cluster, [update("a", 1), update("a", 2)]);
    assert_eq!(topic.described(cluster).get("compaction"), Some(&Value::Null));
    for flag in ["--wait", "--dry-run"] {
        topic
            .compact(cluster)
            .args([flag])
            .run()
            .expect_code(1)
            .expect_says(&["cleanup.policy=compact"]);
    }
    cluster
        .dlog(["topic", "alter", "--yes", topic.name, "--config", "cleanup.policy=compact"])
        .ok();
    topic
        .compact(cluster)
        .args(["-p", "0", "-p", "1"])
        .run()
        .expect_code(1)
        .expect_says(&["unknown_partition"]);
    let planned = topic
        .compact(cluster)
        .args(["--dry-run", "--wait"])
        .ok()
        .expect_says(&["nothing was changed"]);
    let state = &planned.json()[0]["compaction"];
    assert!(state["to"] == 0 && state["running"] == false, "{state}");
    cluster
        .dlog(["topic", "alter", "--yes", topic.name, "--config", "min.compaction.lag.ms=1h"])
        .ok();
    assert_eq!(
        topic.compact(cluster).args(["--wait"]).ok().json()[0]["compaction"]["to"],
        0,
        "they are too young"
    );
    assert_eq!(topic.read(cluster, "n1"), [0, 1]);
    let said = cluster.nodes[0].stderr();
    assert_eq!(
        said.matches("compact kept/0 to offset 2").count(),
        1,
        "only the real request is logged: {said}"
    );
}
