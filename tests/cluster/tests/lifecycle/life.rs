//! [`Life`]: a cluster, its model, and the steps that led to both.

use super::backup::Backup;
use super::encryption::Keys;
use super::http::Cursors;
use super::mirror::Standby;
use super::model::{Partition, Row, Topic};
use super::{jobs, letters, logins, table, topics};
use crate::tier::{self, Folder};
use dlog_client::Login;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Random, Verb, binary};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub const NODES: usize = 3;
/// The user who produces and consumes on a closed cluster.
pub const USER: &str = "app";
/// Some records are large enough to fill the smallest segments.
pub const PADDINGS: [usize; 3] = [0, 0, 3_000];
/// The timestamps of records begin here, and grow by about a second with each record.
const FIRST_TIMESTAMP: i64 = 1_700_000_000_000;

pub struct Life {
    /// `None` only at the end.
    cluster: Option<Cluster>,
    pub dir: PathBuf,
    /// The login file of [`USER`]; `None` on an open cluster.
    pub login: Option<PathBuf>,
    pub topics: BTreeMap<&'static str, Topic>,
    /// `None` until the table is created.
    pub table: Option<table::Entries>,
    /// Empty until their queue is created.
    pub jobs: Vec<jobs::Job>,
    pub dead: letters::Dead,
    pub backup: Backup,
    pub standby: Option<Standby>,
    pub cursors: Cursors,
    pub kafka_producer: Option<i64>,
    pub store: Folder,
    pub keys: Keys,
    /// How often each case was checked that chance could leave out.
    pub seen: BTreeMap<String, usize>,
    /// For the present action.
    pub random: Random,
    /// The name of the present action.
    pub doing: &'static str,
    /// The target of `make` that repeats this life.
    pub target: &'static str,
    seed: u64,
    steps: Vec<String>,
    /// How many records were made.
    records: i64,
}

impl Life {
    /// The nodes run `released` if there is one.
    pub fn begin(dir: &Path, seed: u64, released: Option<&Path>) -> Life {
        let (cluster, store) =
            start_cluster(&dir.join("first"), NODES, seed.is_multiple_of(2), released);
        Life::of(dir, seed, cluster, store)
    }

    /// The life of a cluster that has just been formed.
    pub fn of(dir: &Path, seed: u64, cluster: Cluster, store: Folder) -> Life {
        let login = cluster.login.is_some().then(|| dir.join("app.login"));
        if let Some(login) = &login {
            let rights = ["--admin", "*", "--group", "*", "--save"];
            cluster.dlog(["user", "create", USER]).args(rights).args([login]).ok();
        }
        Life {
            cluster: Some(cluster),
            dir: dir.to_owned(),
            login,
            topics: BTreeMap::new(),
            table: None,
            jobs: Vec::new(),
            dead: letters::Dead::default(),
            backup: Backup::default(),
            standby: None,
            cursors: Cursors::default(),
            kafka_producer: None,
            store,
            keys: Keys::new(dir),
            seen: BTreeMap::new(),
            random: Random::of_seed(seed),
            doing: "begin",
            target: "lifecycle",
            seed,
            steps: Vec::new(),
            records: 0,
        }
    }

    /// Stops all nodes. None may have panicked or ended by itself.
    pub fn end(mut self) {
        self.doing = "end";
        self.standby.take().into_iter().for_each(|standby| standby.cluster.finish());
        self.cluster.take().into_iter().chain(self.backup.second.take()).for_each(Cluster::finish);
    }

    /// Adds a line to the steps that a failure prints.
    pub fn note(&mut self, step: impl Into<String>) {
        self.steps.push(step.into());
    }

    pub fn saw(&mut self, case: &str) {
        *self.seen.entry(case.to_owned()).or_default() += 1;
    }

    pub fn cluster(&self) -> &Cluster {
        self.cluster.as_ref().expect("the life isn't over")
    }

    pub fn cluster_mut(&mut self) -> &mut Cluster {
        self.cluster.as_mut().expect("the life isn't over")
    }

    pub fn nodes(&mut self) -> &mut [Node] {
        &mut self.cluster_mut().nodes
    }

    /// A command of the admin. Its words are separated by spaces.
    pub fn admin(&self, line: &str) -> Verb {
        self.cluster().dlog(line.split_whitespace())
    }

    /// A command of [`USER`].
    pub fn user(&self, line: &str) -> Verb {
        self.admin(line).env("DLOG_LOGIN", self.login.clone().unwrap_or_default())
    }

    /// Notes a command of the admin, and runs it.
    #[track_caller]
    pub fn step(&mut self, line: String) {
        self.note(format!("dlog {line}"));
        self.admin(&line).ok();
    }

    pub fn user_login(&self) -> Option<Login> {
        self.login.as_ref().map(|path| Login::read(path).expect("a login"))
    }

    pub fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        among[self.random.below(among.len())].clone()
    }

    /// A number from `low` to `high`, both included.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.random.number() % (high - low + 1)
    }

    /// The index of a node that runs.
    pub fn some_node(&mut self) -> usize {
        let running =
            Vec::from_iter((0..NODES).filter(|node| self.cluster().nodes[*node].is_started()));
        self.pick(&running)
    }

    pub fn all_nodes_run(&self) -> bool {
        self.cluster().nodes.iter().all(Node::is_started)
    }

    /// Starts the nodes that are down.
    pub fn start_all(&mut self) {
        if !self.all_nodes_run() {
            self.note("start what is down");
            self.nodes().iter_mut().filter(|node| !node.is_started()).for_each(Node::start);
            self.nodes().iter_mut().for_each(Node::wait_ready);
            self.wait_in_sync();
        }
    }

    pub fn wait_in_sync(&self) {
        let table = self.table.as_ref().map(|_| &table::NAME);
        let jobs = [jobs::TOPIC, letters::TOPIC, letters::LETTER_TOPIC]
            .iter()
            .filter(|_| !self.jobs.is_empty());
        self.topics
            .keys()
            .chain(table)
            .chain(jobs)
            .for_each(|name| self.cluster().wait_in_sync(name));
    }

    /// Copies of the topics that must work now: with a node down, those with three replicas.
    pub fn available(&self) -> Vec<Topic> {
        self.topics
            .values()
            .filter(|topic| topic.replicas == NODES || self.all_nodes_run())
            .cloned()
            .collect()
    }

    /// A copy of a topic that works. Starts a node or creates a topic if there is none.
    pub fn some_topic(&mut self) -> Topic {
        if self.topics.is_empty() {
            topics::create(self);
        }
        if self.available().is_empty() {
            self.start_all();
        }
        self.pick(&self.available())
    }

    pub fn some_partition(&mut self, topic: &Topic) -> u32 {
        self.random.below(topic.partitions.len()) as u32
    }

    pub fn topic(&mut self, name: &str) -> &mut Topic {
        self.topics.get_mut(name).expect("a topic of the model")
    }

    pub fn partition(&mut self, name: &str, partition: u32) -> &mut Partition {
        &mut self.topic(name).partitions[partition as usize]
    }

    /// Adds new records to the model, and returns them for a producer to send.
    pub fn append(&mut self, name: &str, partition: u32) -> Vec<Row> {
        let (count, padding) = (self.between(2, 25), self.pick(&PADDINGS));
        self.append_exactly(name, partition, count, padding)
    }

    /// So many records, whose values are longer by `padding`. Three of five values are JSON.
    pub fn append_exactly(
        &mut self,
        name: &str,
        partition: u32,
        count: u64,
        padding: usize,
    ) -> Vec<Row> {
        let end = self.partition(name, partition).end();
        let rows = Vec::from_iter((end..end + count).map(|offset| {
            self.records += 1;
            let number = self.records;
            let text = format!("record {number}{}", ".".repeat(padding));
            Row {
                partition,
                offset,
                // Out of order, as with several producers.
                timestamp: FIRST_TIMESTAMP + 1_000 * number + self.between(0, 4_000) as i64,
                key: (number % 3 > 0).then(|| format!("key-{}", number % 7)),
                value: match number % 5 {
                    0 => None,
                    1 => Some(text),
                    _ => Some(
                        json!({
                            "text": text,
                            "is_even": number % 2 == 0,
                            "modulo": {"11": number % 11},
                        })
                        .to_string(),
                    ),
                },
                headers: Vec::from_iter(
                    (number % 4 == 0).then(|| ("number".to_owned(), number.to_string())),
                ),
            }
        }));
        self.partition(name, partition).rows.extend(rows.iter().cloned());
        rows
    }

    /// A time before, among or after those of all records.
    pub fn some_time(&mut self, topic: &Topic) -> i64 {
        let times =
            topic.partitions.iter().flat_map(|partition| &partition.rows).map(|row| row.timestamp);
        let times = Vec::from_iter(
            times.chain([FIRST_TIMESTAMP, FIRST_TIMESTAMP + 1_000 * self.records + 5_000]),
        );
        self.pick(&times)
    }
}

impl Drop for Life {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // First the nodes' logs, so that the steps stand last.
            drop((self.cluster.take(), self.backup.second.take()));
            eprintln!("--- the steps ---\n{}", self.steps.join("\n"));
            eprintln!(
                "--- `{}` failed. Again: DLOG_TEST_SEED={} make {} MINUTES=0",
                self.doing, self.seed, self.target
            );
        }
    }
}

/// A cluster with a store of its own. Each node is in the rack of its name.
pub fn start_cluster(
    dir: &Path,
    nodes: usize,
    is_closed: bool,
    released: Option<&Path>,
) -> (Cluster, Folder) {
    let store = Folder::new(dir);
    let mut env = tier::variables(&store.url());
    env.extend(logins::variables(dir).into_iter().filter(|_| is_closed));
    let options = Vec::from_iter((1..=nodes).map(|number| NodeOptions {
        binary: released.map_or_else(binary::dlog, Path::to_owned),
        env: env.clone(),
        // With three shards, a node has two streams of appends to each peer.
        flags: vec![
            format!("--rack=n{number}"),
            "--memory=512MiB".to_owned(),
            format!("--shards={}", if number == 2 { 3 } else { 1 }),
        ],
        ..NodeOptions::new(dir, &format!("n{number}"))
    }));
    (if is_closed { Cluster::form_closed(dir, options) } else { Cluster::form(options) }, store)
}
