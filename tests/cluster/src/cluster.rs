//! [`Cluster`]: nodes as processes, formed with `--initial-cluster`.

use crate::{Input, Node, NodeOptions, Ran, Turn, Verb, ports, wait};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Lines of each node's standard error that a failed test shows.
const SHOWN_LINES: usize = 60;

/// A cluster of processes. All end when it is dropped; a failed test then shows what they said.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, in order of name: n1, n2, …
    pub nodes: Vec<Node>,
    /// The login file that commands use unless they name another.
    pub login: Option<PathBuf>,
}

/// The ports of a node that [`Cluster::restart_moved`] changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moved {
    /// Only that for other nodes, so clients keep their list of servers.
    PeerPort,
    /// All three.
    AllPorts,
}

impl Cluster {
    /// Starts so many nodes and waits until all are ready.
    #[track_caller]
    pub fn start(turn: &Turn, count: usize) -> Cluster {
        Cluster::start_with(turn, count, &[])
    }

    /// As [`Cluster::start`], with more flags for each node.
    #[track_caller]
    pub fn start_with(turn: &Turn, count: usize, flags: &[&str]) -> Cluster {
        Cluster::start_in(turn.dir(), count, flags)
    }

    /// As [`Cluster::start_with`], with its directories below `dir`.
    #[track_caller]
    pub fn start_in(dir: &Path, count: usize, flags: &[&str]) -> Cluster {
        Cluster::start_each(dir, &vec![flags; count])
    }

    /// A node for each list of more flags, with directories below `dir`.
    #[track_caller]
    pub fn start_each(dir: &Path, flags: &[&[&str]]) -> Cluster {
        Cluster::form(options(dir, flags))
    }

    /// A cluster with TLS and logins, whose commands run as the admin. Its CA is in `dir/certs`.
    #[track_caller]
    pub fn start_closed(dir: &Path, count: usize, flags: &[&str]) -> Cluster {
        Cluster::form_closed(dir, options(dir, &vec![flags; count]))
    }

    /// As [`Cluster::form`], with TLS and logins as in [`Cluster::start_closed`].
    #[track_caller]
    pub fn form_closed(dir: &Path, mut options: Vec<NodeOptions>) -> Cluster {
        let certs = dir.join("certs");
        // The nodes get their real addresses by flags.
        let list = Vec::from_iter(
            (1..).zip(&options).map(|(at, node)| format!("{}={}:{at}0", node.name, node.host)),
        );
        Verb::new("", ["cert", "new", "--initial-cluster", &list.join(",")]).args([&certs]).ok();
        for node in &mut options {
            node.flags
                .extend(["--certs".to_string(), certs.join(&node.name).display().to_string()]);
        }
        let mut cluster = Cluster::form(options);
        cluster.login = Some(certs.join("admin.login"));
        cluster
    }

    /// These nodes, which form a cluster; waits until all are ready.
    #[track_caller]
    pub fn form(mut options: Vec<NodeOptions>) -> Cluster {
        let list: Vec<String> =
            options.iter().map(|o| format!("{}={}", o.name, o.peer_address())).collect();
        options.iter_mut().for_each(|o| o.initial_cluster = Some(list.join(",")));
        let mut cluster =
            Cluster { nodes: options.into_iter().map(Node::new).collect(), login: None };
        cluster.nodes.iter_mut().for_each(Node::start);
        cluster.nodes.iter_mut().for_each(Node::wait_ready);
        cluster
    }

    /// Starts one more node, with its directory below `dir`, that joins through those that are
    /// there; doesn't wait. Gives its place.
    #[track_caller]
    pub fn add(&mut self, dir: &Path) -> usize {
        self.add_with(dir, &[])
    }

    /// As [`Cluster::add`], with further flags.
    #[track_caller]
    pub fn add_with(&mut self, dir: &Path, flags: &[&str]) -> usize {
        let mut options = NodeOptions::new(dir, &format!("n{}", self.nodes.len() + 1));
        options.flags = vec!["--join".to_string(), self.peers()];
        options.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let mut node = Node::new(options);
        node.start();
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Where nodes reach the nodes, comma-separated.
    pub fn peers(&self) -> String {
        let addresses: Vec<String> =
            self.nodes.iter().map(|n| n.options().peer_address()).collect();
        addresses.join(",")
    }

    /// Where clients reach the nodes, comma-separated.
    pub fn servers(&self) -> String {
        let addresses: Vec<String> =
            self.nodes.iter().map(|n| n.options().client_address()).collect();
        addresses.join(",")
    }

    /// A command line that may ask every node.
    pub fn dlog<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Verb {
        Verb::new(&self.servers(), args).env("DLOG_LOGIN", self.login.clone().unwrap_or_default())
    }

    /// A command whose words are separated by spaces, with a timeout that a loaded machine needs.
    pub fn command(&self, line: &str) -> Verb {
        self.dlog(line.split(' ')).args(["--timeout", "60s"])
    }

    /// Runs a [`Cluster::command`].
    pub fn run(&self, line: &str) -> Ran {
        self.command(line).run()
    }

    /// Runs a [`Cluster::command`] that must succeed.
    #[track_caller]
    pub fn ok(&self, line: &str) -> Ran {
        self.command(line).ok()
    }

    /// Kills all nodes at once, and starts them again.
    pub fn kill_and_start_all(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
        self.nodes.iter_mut().for_each(Node::start);
        self.nodes.iter_mut().for_each(Node::wait_ready);
    }

    /// The place of the node with this name.
    #[track_caller]
    pub fn index_of(&self, name: &str) -> usize {
        let found = self.nodes.iter().position(|n| n.name() == name);
        found.unwrap_or_else(|| panic!("there is no node {name}"))
    }

    /// A node's data directory.
    pub fn data_dir(&self, node: usize) -> &Path {
        &self.nodes[node].options().data_dir
    }

    /// Starts a node that was ended, and waits until it is ready.
    #[track_caller]
    pub fn restart(&mut self, node: usize) {
        self.nodes[node].start();
        self.nodes[node].wait_ready();
    }

    /// Starts nodes that were ended on new ports, and waits until they are ready. Their own
    /// `--initial-cluster` or `--join` gets the present addresses; the other nodes keep stale ones.
    #[track_caller]
    pub fn restart_moved(&mut self, nodes: &[usize], moved: Moved) {
        for &node in nodes {
            let options = self.nodes[node].options_mut();
            options.peer = ports::free();
            if moved == Moved::AllPorts {
                (options.client, options.ops) = (ports::free(), ports::free());
            }
        }
        let peers = self.peers();
        let addresses = BTreeMap::from_iter(
            self.nodes.iter().map(|n| (n.name().to_owned(), n.options().peer_address())),
        );
        let renewed = |entry: &str| {
            let name = entry.split_once('=').map_or(entry, |(name, _)| name);
            addresses.get(name).map_or(entry.to_owned(), |address| format!("{name}={address}"))
        };
        for &node in nodes {
            let options = self.nodes[node].options_mut();
            if let Some(list) = &mut options.initial_cluster {
                *list = Vec::from_iter(list.split(',').map(renewed)).join(",");
            }
            if let Some(at) = options.flags.iter().position(|flag| flag == "--join") {
                options.flags[at + 1].clone_from(&peers);
            }
            self.nodes[node].start();
        }
        nodes.iter().for_each(|&node| self.nodes[node].wait_ready());
    }

    /// Makes a topic, and waits until each partition has its leader and all replicas in sync.
    #[track_caller]
    pub fn create_topic(&self, name: &str, partitions: u32, flags: &[&str]) {
        self.dlog(["topic", "create", name, "--partitions", &partitions.to_string()])
            .args(flags)
            .ok();
        self.wait_in_sync(name);
    }

    /// Writes a record for each line. Flags may follow the topic, as in `orders -p 1`.
    #[track_caller]
    pub fn produce(&self, topic: &str, lines: impl Into<Vec<u8>>) {
        self.dlog(["produce"]).args(topic.split(' ')).stdin(lines).ok();
    }

    /// As [`Cluster::produce`], with a record for each number.
    #[track_caller]
    pub fn produce_numbers(&self, topic: &str, numbers: Range<u64>) {
        self.produce(topic, String::from_iter(numbers.map(|number| format!("{number}\n"))));
    }

    /// As [`Cluster::produce`], with the keys and times that the flights have.
    #[track_caller]
    pub fn produce_flights(&self, topic: &str, input: &Input) {
        self.produce(&format!("{topic} --key-json /tailnum --timestamp-json /time"), input.bytes());
    }

    /// `topic describe -o json`, or what it said instead.
    pub fn try_describe(&self, topic: &str) -> Result<Value, String> {
        let ran = self.dlog(["topic", "describe", topic, "-o", "json"]).run();
        if ran.code == Some(0) { Ok(ran.json()) } else { Err(ran.to_string()) }
    }

    /// `topic describe -o json`.
    #[track_caller]
    pub fn describe(&self, topic: &str) -> Value {
        self.try_describe(topic).unwrap_or_else(|error| panic!("{error}"))
    }

    /// The name of the node that leads a partition, once one does.
    #[track_caller]
    pub fn leader_of(&self, topic: &str, partition: u32) -> String {
        wait::until_ok(&format!("{topic}/{partition} has a leader"), wait::LONG, || {
            let described = self.try_describe(topic)?;
            let entry = partitions(&described)
                .into_iter()
                .find(|p| p["partition"].as_u64() == Some(partition.into()));
            let leader = entry.and_then(|p| p["leader"].as_str().map(str::to_string));
            leader.ok_or_else(|| described.to_string())
        })
    }

    /// Which partitions of a topic each node leads, by name.
    #[track_caller]
    pub fn leaders(&self, topic: &str) -> BTreeMap<String, Vec<u32>> {
        let mut leaders: BTreeMap<String, Vec<u32>> = BTreeMap::new();
        for p in partitions(&self.describe(topic)) {
            let number =
                u32::try_from(p["partition"].as_u64().expect("a number")).expect("a small one");
            if let Some(leader) = p["leader"].as_str() {
                leaders.entry(leader.to_string()).or_default().push(number);
            }
        }
        leaders
    }

    /// Waits until every replica of every partition of a topic is in sync.
    #[track_caller]
    pub fn wait_in_sync(&self, topic: &str) {
        wait::until_ok(&format!("all replicas of {topic} are in sync"), wait::LONG, || {
            let described = self.try_describe(topic)?;
            let all = partitions(&described);
            let good = |p: &Value| {
                let count = |key: &str| p[key].as_array().map_or(0, Vec::len);
                !p["leader"].is_null()
                    && count("replicas") > 0
                    && count("in_sync") == count("replicas")
            };
            if !all.is_empty() && all.iter().all(good) {
                Ok(())
            } else {
                Err(described.to_string())
            }
        });
    }

    /// Waits until `cluster health` finds no reason at all.
    #[track_caller]
    pub fn wait_healthy(&self) {
        wait::until_ok("the cluster is healthy", wait::LONG, || {
            let ran = self.dlog(["cluster", "health", "-o", "json"]).run();
            if ran.code == Some(0) && ran.json()["healthy"] == Value::Bool(true) {
                return Ok(());
            }
            let said: Vec<&str> =
                self.nodes.iter().filter(|n| !n.is_started()).map(Node::name).collect();
            Err(format!("{ran}\nnot running: {said:?}"))
        });
    }

    /// What `cluster health` says with this code, warning or not.
    #[track_caller]
    pub fn reasons(&self, code: &str) -> Vec<Value> {
        let health = self.dlog(["cluster", "health", "-o", "json"]).run().json();
        let reasons = health["reasons"].as_array().into_iter().flatten();
        reasons.filter(|reason| reason["code"] == code).cloned().collect()
    }

    /// Waits until `cluster health` has a reason with this code, and gives the first.
    #[track_caller]
    pub fn wait_reason(&self, code: &str) -> Value {
        wait::until(&format!("health reports {code}"), wait::LONG, || {
            self.reasons(code).into_iter().next()
        })
    }

    /// Everything in a topic, as rows, read from one node (by name) or from the leaders.
    #[track_caller]
    pub fn consume(&self, topic: &str, node: Option<&str>) -> Vec<crate::Row> {
        let mut verb = self
            .dlog(["consume", topic, "--format", crate::flights::ROW_FORMAT])
            .bound(Duration::from_secs(600));
        if let Some(node) = node {
            verb = verb.args(["--node", node]);
        }
        crate::flights::parse_rows(&verb.ok().stdout)
    }

    /// Fails if any node, in any of its starts, panicked.
    #[track_caller]
    pub fn assert_no_panic(&self) {
        for node in &self.nodes {
            let said = node.stderr();
            let at = said.find("panicked at");
            assert!(at.is_none(), "{} panicked:\n{}", node.name(), &said[at.unwrap_or(0)..]);
        }
    }

    /// The end of a test: no node panicked or ended by itself, and all end with 0 on SIGTERM.
    #[track_caller]
    pub fn finish(mut self) {
        self.assert_no_panic();
        for node in self.nodes.iter_mut().filter(|n| n.is_started()) {
            let ended = node.process().ended();
            assert!(
                ended.is_none(),
                "{} ended by itself: {ended:?}; it said:\n{}",
                node.name(),
                node.stderr()
            );
            node.process().signal(Signal::TERM);
        }
        for node in self.nodes.iter_mut().filter(|n| n.is_started()) {
            let code = node.wait_end();
            assert_eq!(
                code,
                0,
                "{} ended on SIGTERM with {code}; it said:\n{}",
                node.name(),
                node.stderr()
            );
        }
        self.assert_no_panic();
    }

    /// Where each node keeps the replicas of each log, found in the data directories: log id to
    /// folders.
    pub fn log_dirs(&self) -> BTreeMap<String, Vec<PathBuf>> {
        let mut found: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
        for node in 0..self.nodes.len() {
            for shard in entries(self.data_dir(node))
                .into_iter()
                .filter(|p| name_of(p).starts_with("shard-"))
            {
                for log in entries(&shard.join("logs")) {
                    found
                        .entry(name_of(&log))
                        .or_default()
                        .extend(entries(&log).into_iter().filter(|p| p.is_dir()));
                }
            }
        }
        found
    }

    /// The files of all replicas on all nodes.
    pub fn log_files(&self) -> Vec<PathBuf> {
        self.log_dirs().into_values().flatten().flat_map(|dir| entries(&dir)).collect()
    }

    /// `inspect log -o json` of a replica's folder.
    #[track_caller]
    pub fn inspect_log(&self, dir: &Path) -> Ran {
        self.dlog([
            OsStr::new("inspect"),
            OsStr::new("log"),
            dir.as_os_str(),
            OsStr::new("-o"),
            OsStr::new("json"),
        ])
        .run()
    }
}

/// A node for each list of flags: n1, n2, …
fn options(dir: &Path, flags: &[&[&str]]) -> Vec<NodeOptions> {
    let named = (1..).zip(flags).map(|(number, flags)| NodeOptions {
        flags: flags.iter().map(|flag| (*flag).to_string()).collect(),
        ..NodeOptions::new(dir, &format!("n{number}"))
    });
    named.collect()
}

/// The entries of a folder, sorted; none if it isn't there.
pub fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> =
        std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    found.sort();
    found
}

/// The files in a folder and in all folders below it.
pub fn files_below(dir: &Path) -> Vec<PathBuf> {
    entries(dir)
        .into_iter()
        .flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] })
        .collect()
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The partitions of a description.
pub fn partitions(described: &Value) -> Vec<Value> {
    described["partitions"].as_array().cloned().unwrap_or_default()
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.iter_mut().filter(|n| n.is_started()) {
            node.kill();
        }
        if std::thread::panicking() {
            for node in &self.nodes {
                let said = node.stderr();
                let lines: Vec<&str> = said.lines().collect();
                let from = lines.len().saturating_sub(SHOWN_LINES);
                eprintln!(
                    "--- {} said (the last lines) ---\n{}",
                    node.name(),
                    lines[from..].join("\n")
                );
            }
        }
    }
}
