//! The loads on three fresh nodes, by `dlog bench`, and what they cost the nodes.

use crate::{Measures, Result, settle};
use dlog_cluster_tests::{Cluster, binary, usage, verb};
use dlog_storage_bench::place::Place;
use serde_json::Value;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Records in flight where a client may have as many as it likes.
pub const MANY: &str = "8192";
/// Of these, so many are given to the producer in one call: a batch's worth.
pub const TOGETHER: &str = "250";
/// Whoever only wants as many bytes as can be sends batches as large as topics take them, which
/// hold so many records of 1 KiB.
pub const BULK: [&str; 4] = ["--batch-bytes", "1MiB", "--together", "1000"];
/// Readers that follow one partition.
const FOLLOWERS: usize = 100;

struct Loads<'a> {
    cluster: Cluster,
    found: &'a mut Measures,
    place: &'a Place,
}

/// Starts the nodes below `dir`, measures everything, and stops them.
///
/// # Errors
/// A verb said something else than its JSON. What keeps a node from starting panics with what it
/// said.
pub fn measure(place: &Place, found: &mut Measures) -> Result<()> {
    let began = Instant::now();
    let cluster = Cluster::start_in(&place.path("nodes"), 3, &[]);
    found.insert("start.seconds".into(), began.elapsed().as_secs_f64());
    found.insert("binary.mib".into(), stripped_bytes(place)? as f64 / f64::from(1 << 20));
    let mut loads = Loads { cluster, found, place };
    for (topic, partitions) in [("one", 1), ("small", 1), ("some", 64), ("tail", 1)] {
        loads.cluster.create_topic(topic, partitions, &[]);
    }
    // Connections, caches and journal files are made before anything counts.
    loads.bench(&["produce", "--topic", "one", "--duration", "1s"])?;
    loads.acks()?;
    loads.one_partition()?;
    loads.reading()?;
    loads.following()?;
    loads.many_partitions()?;
    loads.cluster.finish();
    Ok(())
}

/// Bytes of the binary as packages ship it.
fn stripped_bytes(place: &Place) -> Result<u64> {
    let stripped = place.path("stripped");
    let status = Command::new("strip").arg("-o").arg(&stripped).arg(binary::dlog()).status()?;
    if !status.success() {
        return Err(format!("strip ended with {status}").into());
    }
    Ok(std::fs::metadata(&stripped)?.len())
}

/// What all nodes have computed.
pub fn cpu(cluster: &mut Cluster) -> Duration {
    cluster.nodes.iter_mut().map(|node| usage::cpu_time(node.process().pid())).sum()
}

impl Loads<'_> {
    fn bench(&self, args: &[&str]) -> Result<Value> {
        let ran = self.cluster.dlog(["bench"]).args(args).args(["-o", "json"]).ok();
        Ok(serde_json::from_slice(&ran.stdout)?)
    }

    fn keep(&mut self, name: &str, measured: &Value, fields: &[&str]) -> Result<()> {
        for field in fields {
            let value = measured[field].as_f64().ok_or_else(|| format!("{name}: no {field} in {measured}"))?;
            self.found.insert(format!("{name}.{field}"), value);
        }
        Ok(())
    }

    /// Acks with few records in flight.
    fn acks(&mut self) -> Result<()> {
        settle(self.place)?;
        let one = self.bench(&["produce", "--topic", "one", "--window", "1", "--duration", "1s"])?;
        self.keep("one", &one, &["p50_ms"])?;
        settle(self.place)?;
        let open = self.bench(&["latency", "--topic", "one", "--rate", "1000", "--duration", "3s"])?;
        self.keep("open", &open, &["p50_ms", "p99_ms"])?;
        settle(self.place)?;
        let before = cpu(&mut self.cluster);
        let closed = self.bench(&["produce", "--topic", "one", "--warm-up", "0s", "--duration", "3s"])?;
        let used = cpu(&mut self.cluster) - before;
        self.keep("closed", &closed, &["records_per_s", "records"])?;
        let records = self.found["closed.records"];
        self.found.insert("closed.cpu_s_per_1m".into(), used.as_secs_f64() * 1e6 / records);
        Ok(())
    }

    /// As many records in flight as the client likes, to one partition.
    fn one_partition(&mut self) -> Result<()> {
        // What is read later are records of 1 KiB: the small ones have a topic of their own.
        let as_others = ["--together", TOGETHER];
        let loads = [
            ("bulk", "one", "1KiB", MANY, &BULK[..]),
            ("small", "small", "100", "32768", &BULK[..]),
            ("full", "one", "1KiB", MANY, &as_others[..]),
        ];
        for (name, topic, bytes, window, batches) in loads {
            let load = ["produce", "--topic", topic, "--record-bytes", bytes, "--window", window, "--duration", "2s"];
            let args = [&load[..], batches].concat();
            settle(self.place)?;
            let (began, before, idle) = (Instant::now(), cpu(&mut self.cluster), usage::idle_time());
            let measured = self.bench(&args)?;
            let (used, took) = (cpu(&mut self.cluster) - before, began.elapsed().as_secs_f64());
            let idle = usage::idle_time().saturating_sub(idle);
            self.keep(name, &measured, &["records_per_s", "mb_per_s"])?;
            self.found.insert(format!("{name}.server_cores"), used.as_secs_f64() / took);
            self.found.insert(format!("{name}.idle_cores"), idle.as_secs_f64() / took);
        }
        Ok(())
    }

    /// As many to others.
    fn many_partitions(&mut self) -> Result<()> {
        for topic in ["some", "thousand"] {
            if topic == "thousand" {
                self.cluster.create_topic(topic, 1000, &[]);
                self.cluster.wait_healthy();
            }
            // While the journal still gets the files that such loads need, and logs their first
            // segments, the disk has half as many bytes again to write.
            self.bench(&["produce", "--topic", topic, "--window", MANY, "--together", TOGETHER, "--duration", "3s"])?;
            for (spread, together) in [("batch", TOGETHER), ("record", "1")] {
                let args = ["produce", "--topic", topic, "--spread", spread, "--window", MANY, "--together", together];
                let measured = self.bench(&[&args[..], &["--duration", "2s"]].concat())?;
                self.keep(&format!("{topic}.{spread}"), &measured, &["records_per_s", "p99_ms"])?;
            }
        }
        Ok(())
    }

    /// The topic from its beginning, by one stream.
    fn reading(&mut self) -> Result<()> {
        let leader = self.cluster.leader_of("one", 0);
        let follower = self.cluster.nodes.iter().map(|node| node.name().to_string()).find(|name| *name != leader);
        let nodes = [("leader", leader), ("follower", follower.ok_or("there are three nodes")?)];
        // Files have just been written, and the machine calms down meanwhile: the first turn
        // doesn't count.
        for duration in ["500ms", "1s"] {
            for (name, node) in &nodes {
                let read = self.bench(&["consume", "--topic", "one", "--node", node, "--duration", duration])?;
                self.keep(name, &read, &["mb_per_s"])?;
            }
        }
        Ok(())
    }

    /// What one and many readers at the end of a partition cost its leader.
    fn following(&mut self) -> Result<()> {
        let leader = self.cluster.leader_of("tail", 0);
        let leader = self.cluster.index_of(&leader);
        for (name, count) in [("follow.one", 1), ("follow.many", FOLLOWERS)] {
            let follow = || {
                let mut command = verb::command(&self.cluster.servers());
                Running::start(command.args(["consume", "tail", "--follow", "--from", "latest"]), Stdio::null())
            };
            let readers = (0..count).map(|_| follow()).collect::<Result<Vec<Running>>>()?;
            self.bench(&["latency", "--topic", "tail", "--rate", "200", "--warm-up", "0s", "--duration", "1s"])?;
            let before = usage::cpu_time(self.cluster.nodes[leader].process().pid());
            self.bench(&["latency", "--topic", "tail", "--rate", "200", "--warm-up", "0s", "--duration", "2s"])?;
            let used = usage::cpu_time(self.cluster.nodes[leader].process().pid()) - before;
            self.found.insert(format!("{name}.cpu_s"), used.as_secs_f64());
            drop(readers);
        }
        Ok(())
    }
}

/// A command that runs beside others, and ends with this.
pub struct Running(pub Child);

impl Running {
    /// Starts it without input; its messages are seen.
    ///
    /// # Errors
    /// The system's.
    pub fn start(command: &mut Command, stdout: Stdio) -> Result<Running> {
        Ok(Running(command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::inherit()).spawn()?))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // One that has ended by itself is no trouble.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
