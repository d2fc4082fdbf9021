//! [`Stage`]: the cluster of a scenario, and what its script has put aside.

use super::commands::{node_of, replica_of};
use crate::harness::cluster::Setup;
use crate::harness::{Bundle, Cluster};
use dlog_consensus::ReplicaOptions;
use dlog_core::{NodeId, ReplicaId};
use dlog_storage::SimDisk;
use std::collections::{BTreeMap, BTreeSet};

/// Ticks in which what a script waits for happens.
const ROUNDS_MAX: usize = 200;

/// What commands act on.
pub struct Stage {
    pub cluster: Cluster,
    /// Messages that are held back, each under a name.
    pub held: Vec<(String, Bundle)>,
    /// Copies of the nodes' directories.
    pub copies: BTreeMap<NodeId, SimDisk>,
    /// The names of all requests so far.
    pub sent: BTreeSet<String>,
}

impl Default for Stage {
    fn default() -> Stage {
        let replica = ReplicaOptions {
            append_bytes_max: 16 << 10,
            in_flight_bytes_max: 64 << 10,
            uncommitted_bytes_max: 64 << 10,
            pinned_bytes_max: 128 << 10,
            ..ReplicaOptions::default()
        };
        let mut cluster = Cluster::new(Setup { replica, ..Setup::default() });
        (cluster.transcript.is_on, cluster.applies_at_once) = (true, true);
        Stage { cluster, held: Vec::new(), copies: BTreeMap::new(), sent: BTreeSet::new() }
    }
}

impl Stage {
    /// Prints a line.
    pub fn say(&mut self, line: impl Into<String>) {
        self.cluster.transcript.event(|| line.into());
    }

    /// The node that a script names.
    pub fn node(&self, word: &str) -> Result<ReplicaId, String> {
        let node = self.cluster.nodes.get(&NodeId(node_of(word)?));
        node.map(|node| node.id).ok_or_else(|| format!("there is no node {word}"))
    }

    /// The same, if it is up and not paused.
    pub fn awake(&self, word: &str) -> Result<ReplicaId, String> {
        let id = self.node(word)?;
        if self.cluster.awake().contains(&id) {
            Ok(id)
        } else {
            Err(format!("{word} is down or paused"))
        }
    }

    /// The same, if it is down.
    pub fn down(&self, word: &str) -> Result<ReplicaId, String> {
        let id = self.node(word)?;
        if self.cluster.is_up(id) { Err(format!("{word} is up")) } else { Ok(id) }
    }

    /// The replica that a script names, if it runs and isn't paused.
    pub fn running(&self, word: &str) -> Result<ReplicaId, String> {
        let id = replica_of(word)?;
        let runs = self.cluster.machines().any(|machine| machine.id() == id)
            && !self.cluster.is_paused(id);
        if runs { Ok(id) } else { Err(format!("replica {word} doesn't run")) }
    }

    /// Ticks, delivers, syncs and reads until a line holds this text, and stops right there.
    pub fn run_until(&mut self, text: &str) -> Result<(), String> {
        let cluster = &mut self.cluster;
        cluster.transcript.awaited = Some((text.to_owned(), false));
        for _ in 0..ROUNDS_MAX {
            for id in cluster.awake() {
                if !cluster.transcript.has_seen() {
                    cluster.tick_on(&[id]);
                }
            }
            cluster.settle();
        }
        match cluster.transcript.awaited.take() {
            Some((_, true)) => Ok(()),
            _ => Err(format!("nobody says `{text}` in {ROUNDS_MAX} ticks")),
        }
    }
}
