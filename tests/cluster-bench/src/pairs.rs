//! The same load in two ways, in turn: by librdkafka and by dlog's own client, with TLS and
//! without, on this version and on another.

use crate::loads::{BULK, MANY, TOGETHER, cpu};
use crate::{Measures, Result};
use dlog_cluster_tests::{Cluster, NodeOptions, Verb, binary};
use dlog_storage_bench::figure::median;
use dlog_storage_bench::place::Place;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The file of `dlog cert new` with which a client may do everything.
const LOGIN: &str = "admin.login";
/// The sides with and without encryption, as the measures name them.
const TLS: &str = "tls";
const PLAIN: &str = "plain";
/// The sides of dlog's own client and of librdkafka.
const CLIENTS: [&str; 2] = ["grpc", "kafka"];
/// How long each load takes.
const SECONDS: &str = "1";
/// The order in which two sides get a load. Who comes first finds a faster machine, because the
/// page cache reuses memory; this order cancels such a drift.
const TURNS: [usize; 4] = [0, 1, 1, 0];
/// How often [`TURNS`] is repeated where a few per cent matter.
const REPEATS_CLOSE: usize = 3;
const RECORD_BYTES: f64 = 1024.0;

/// Settings of both clients that are compared with each other.
struct Batches {
    name: &'static str,
    /// Records in flight.
    window: &'static str,
    own: &'static [&'static str],
    writer: &'static [&'static str],
    reader: &'static [&'static str],
}

const BATCHES: [Batches; 2] = [
    Batches { name: "default", window: MANY, own: &["--together", TOGETHER], writer: &[], reader: &[] },
    Batches {
        name: "large",
        window: "16384",
        own: &["--together", "1000", "--batch-bytes", "4MiB"],
        writer: &["batch.size=4194304", "message.max.bytes=4194304", "linger.ms=50"],
        // With a full queue librdkafka would pause for a second.
        reader: &[
            "max.partition.fetch.bytes=4194304",
            "queued.min.messages=1000000",
            "queued.max.messages.kbytes=1000000",
        ],
    },
];

/// Three nodes, and the place of their files.
struct Nodes<'a> {
    cluster: Cluster,
    place: &'a Place,
    /// The topic of the next load.
    topic: String,
    /// The figures of all turns, by name.
    turns: BTreeMap<String, Vec<f64>>,
}

impl<'a> Nodes<'a> {
    fn start(place: &'a Place, side: &str, binary: &Path) -> Nodes<'a> {
        let dir = place.path(side);
        let mut options =
            ["n1", "n2", "n3"].map(|name| NodeOptions { binary: binary.to_owned(), ..NodeOptions::new(&dir, name) });
        let login = (side == TLS).then(|| {
            let certs = place.path("certs");
            let list = options.each_ref().map(|node| format!("{}={}:{}", node.name, node.host, node.peer));
            Verb::new("", ["cert", "new", "--initial-cluster", &list.join(",")]).args([&certs]).ok();
            for node in &mut options {
                node.flags = vec!["--certs".to_owned(), certs.join(&node.name).display().to_string()];
            }
            certs.join(LOGIN)
        });
        let mut nodes =
            Nodes { cluster: Cluster::form(options.into()), place, topic: String::new(), turns: BTreeMap::new() };
        nodes.cluster.login = login;
        nodes.new_topic("warm-up");
        // Connections, caches and journal files are made before anything counts.
        nodes.produce(&["--window", MANY]).ok();
        nodes
    }

    /// The topic before it stays, since its removal would stall the next load.
    fn new_topic(&mut self, name: &str) {
        name.clone_into(&mut self.topic);
        self.cluster.dlog(["topic", "create", name, "--partitions", "1", "--config", "max.batch.bytes=8MiB"]).ok();
        self.cluster.dlog(["cluster", "health", "--wait"]).ok();
    }

    fn bench(&self, verb: &str) -> Verb {
        self.cluster.dlog(["bench", verb, "--topic", &self.topic, "--duration", SECONDS, "-o", "json"])
    }

    /// It has no warm-up, because the nodes' CPU time is divided by the records that count.
    fn produce(&self, args: &[&str]) -> Verb {
        self.bench("produce").args(["--warm-up", "0s"]).args(args)
    }

    /// Runs a turn of a load. Keeps the medians of its turns' figures, with the nodes' CPU time.
    fn measure(&mut self, name: &str, load: Verb, found: &mut Measures) -> Result<()> {
        self.place.settle()?;
        let before = cpu(&mut self.cluster);
        let said = load.ok().json();
        let used = cpu(&mut self.cluster) - before;
        let records = said["records"].as_f64().filter(|records| *records > 0.0);
        let bytes = RECORD_BYTES * records.ok_or_else(|| format!("{name}: no records in {said}"))?;
        let mut keep = |field, value: f64| {
            let key = format!("{name}.{field}");
            let turns = self.turns.entry(key.clone()).or_default();
            turns.push(value);
            found.insert(key, median(turns));
        };
        keep("cpu_s_per_gb", used.as_secs_f64() * 1e9 / bytes);
        for field in ["mb_per_s", "p50_ms", "p99_ms"] {
            if let Some(value) = said[field].as_f64() {
                keep(field, value);
            }
        }
        Ok(())
    }
}

/// Compiles the load that uses librdkafka.
fn librdkafka(place: &Place) -> Result<PathBuf> {
    let (source, program) = (place.path("librdkafka.c"), place.path("librdkafka"));
    std::fs::write(&source, include_str!("librdkafka.c"))?;
    if !Command::new("cc").args(["-O2", "-o"]).args([&program, &source]).arg("-lrdkafka").status()?.success() {
        return Err("Kafka's rows need librdkafka (Debian's librdkafka-dev); --only leaves them out".into());
    }
    Ok(program)
}

/// Measures librdkafka and dlog's own client on the same nodes. Both read the same batches.
///
/// # Errors
/// librdkafka is missing, or a load had no records. A load that fails panics with what it said.
pub fn kafka(place: &Place, found: &mut Measures) -> Result<()> {
    let program = librdkafka(place)?;
    let mut nodes = Nodes::start(place, PLAIN, &binary::dlog());
    let servers = format!("bootstrap.servers={}", nodes.cluster.servers());
    for Batches { name, window, own, writer, reader } in BATCHES {
        let theirs = |verb| Verb::of(&program, "", [verb, name, SECONDS, window, &servers]);
        nodes.new_topic(name);
        for side in TURNS {
            let load = match side {
                0 => nodes.produce(own).args(["--window", window]),
                _ => theirs("produce").args(writer),
            };
            nodes.measure(&format!("{}.write.{name}", CLIENTS[side]), load, found)?;
        }
        for side in TURNS {
            let load = if side == 0 { nodes.bench("consume") } else { theirs("consume").args(reader) };
            nodes.measure(&format!("{}.read.{name}", CLIENTS[side]), load, found)?;
        }
    }
    nodes.cluster.finish();
    Ok(())
}

/// Measures a plain cluster, and one that encrypts between its nodes and to its clients.
///
/// # Errors
/// A load had no records. A load that fails panics with what it said.
pub fn tls(place: &Place, found: &mut Measures) -> Result<()> {
    in_turn(place, [(PLAIN, &binary::dlog()), (TLS, &binary::dlog())], 1, found)
}

/// Measures this version, and the `dlog` at `other`. Both get the load from this version's client.
///
/// # Errors
/// As [`tls`].
pub fn versions(place: &Place, other: &Path, found: &mut Measures) -> Result<()> {
    in_turn(place, [("other", other), ("this", &binary::dlog())], REPEATS_CLOSE, found)
}

fn in_turn(place: &Place, sides: [(&str, &Path); 2], repeats: usize, found: &mut Measures) -> Result<()> {
    let mut both = sides.map(|(side, binary)| (side, Nodes::start(place, side, binary)));
    for (name, window, batches) in [("one", "1", &[][..]), ("closed", "256", &[]), ("bulk", MANY, &BULK)] {
        both.iter_mut().for_each(|(_, nodes)| nodes.new_topic(name));
        for turn in TURNS.repeat(repeats) {
            let (side, nodes) = &mut both[turn];
            nodes.measure(&format!("{side}.{name}"), nodes.produce(batches).args(["--window", window]), found)?;
        }
    }
    for turn in TURNS.repeat(repeats) {
        let (side, nodes) = &mut both[turn];
        nodes.measure(&format!("{side}.read"), nodes.bench("consume"), found)?;
    }
    both.into_iter().for_each(|(_, nodes)| nodes.cluster.finish());
    Ok(())
}
