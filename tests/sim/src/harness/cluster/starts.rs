//! Nodes start and end, and replicas are created and deleted.

use super::model::Model;
use super::{Checks, Cluster, Node, words};
use crate::harness::{PeerCheck, Recovered, SHARD};
use dlog_consensus::{Host, Input, Membership, ReplicaProgress, WriteId};
use dlog_core::write::{Create, LogPoint, RestoredReplica};
use dlog_core::{BootstrapMember, DirectoryId, Identity, LogIndex, NodeId, ReplicaId};
use dlog_shard::{Replicator, StatesFound};
use dlog_storage::{LoseUnsynced, SimDisk};

impl Cluster {
    /// Starts the first members. Their replicas aren't durable yet.
    pub fn form(&mut self, membership: Membership) {
        let members = membership.members();
        self.history = vec![(LogIndex::ZERO, membership)];
        members.into_iter().for_each(|id| self.start(id));
    }

    /// Starts a node if it is down, and creates this replica there if the node never had it.
    pub fn start(&mut self, id: ReplicaId) {
        if !self.is_up(id) {
            self.boot(id, |_| {});
        }
        if !self.node(id).used.contains(&id) {
            self.create(id);
        }
    }

    /// Starts a node's process; a new node gets an empty disk. `change` may alter what storage has
    /// recovered, to make a state that only a rare crash leaves.
    pub fn boot(&mut self, id: ReplicaId, change: impl FnOnce(&mut RestoredReplica)) {
        let number = id.node().0;
        let seed = self.setup.seed * 1_000 + u64::from(number);
        self.nodes
            .entry(id.node())
            .or_insert_with(|| Node::new(id, SimDisk::with_seed(seed)))
            .lives += 1;
        let (disk, random) = (&self.node(id).disk, seed * 1_000 + self.node(id).lives);
        let peer_check =
            PeerCheck::open(disk, self.fresh_identity(id), random).expect("a boot can be noted");
        let boot = peer_check.claim.boot.number;
        let recovered = match Recovered::open(disk, peer_check, self.setup.store, 0) {
            Ok(recovered) => recovered,
            Err(error) => {
                assert!(self.node(id).tampered, "node {number} doesn't start: {error}");
                return self.transcript.event(|| format!("{number} doesn't start: {error}"));
            }
        };
        let store = &recovered.store;
        let torn = if store.found_torn_group() { ", a torn group dropped" } else { "" };
        self.transcript.event(|| {
            format!("{number} starts, boot {boot}, last group {}{torn}", store.last_group().0)
        });
        assert!(store.damage().is_empty(), "{:?}", store.damage());
        let used =
            store.replicas().chain(store.known_tombstones().map(|(replica, _)| replica)).collect();
        let replicator = Replicator::new(Host::new(random), usize::MAX);
        let (shard, mut replicas) = recovered.run(replicator, self.now, self.wall_clock());
        let node = self.node_mut(id);
        (node.shard, node.used) = (Some(shard), used);
        node.check_recovered(&replicas);
        (node.said, node.durable, node.tampered) = (Model::default(), Model::default(), false);
        if let Some(mut restored) = replicas.pop() {
            change(&mut restored);
            self.load(restored);
        }
        self.greet_all(id);
    }

    /// The identity that a node gives to an empty disk.
    fn fresh_identity(&self, id: ReplicaId) -> Identity {
        let member = |node: NodeId, disks: u8| {
            let mut bytes = [disks; 16];
            bytes[..4].copy_from_slice(&node.0.to_le_bytes());
            BootstrapMember { name: format!("node-{}", node.0), directory: DirectoryId(bytes) }
        };
        let bootstrap =
            self.history[0].1.members().iter().map(|first| member(first.node(), 0)).collect();
        let own = member(id.node(), self.node(id).disks);
        Identity {
            cluster: SHARD.cluster,
            node: id.node(),
            bootstrap,
            ..Identity::new(&own.name, 1, own.directory)
        }
    }

    fn load(&mut self, restored: RestoredReplica) {
        self.transcript.event(|| words::restored(&restored));
        let (id, options) = (restored.state.replica, self.setup.replica.clone());
        let node = self.node_mut(id);
        begin(node, id, restored.last.index);
        node.durable = Model::of(&restored, node.segments().unwrap_or_default().1);
        node.said = node.durable.clone();
        let states = StatesFound::from([(id, node.store.found())]);
        let shard = node.running();
        let seed = shard.replicator.host_mut().draw_seed();
        let (loaded, _) =
            shard.load(restored, &states, options, seed).expect("the replica can be loaded");
        shard.add(loaded);
        self.machine(id).assert_invariants();
        let status = self.machine(id).status();
        self.node_mut(id).progress = status.progress;
        self.node_mut(id).aborts = self.machine(id).aborts();
        if status.local_start > self.node(id).said.start.index {
            // The log was reset to its state's origin: it says so with the first step.
            self.step(id, Input::Tick);
        }
        if self.checks != Checks::Local {
            self.check_progress(id);
            let known = status.as_of.max(status.progress.commit);
            assert_eq!(
                &status.membership,
                self.members_as_of(known),
                "a start finds the membership as of {known}"
            );
        }
    }

    /// Creates a replica with the log's first membership, unless its node ever had it: it would
    /// have forgotten its promises.
    pub fn create(&mut self, id: ReplicaId) {
        if !self.node_mut(id).used.insert(id) {
            let (node, who) = (id.node().0, words::replica(id));
            return self
                .transcript
                .event(|| format!("{node} doesn't create {who}: it was started here before"));
        }
        begin(self.node_mut(id), id, LogIndex::ZERO);
        let create = Create {
            intent: LogIndex(1),
            membership: self.history[0].1.encode(),
            start: LogPoint::default(),
        };
        let (options, log) = (self.setup.replica.clone(), self.setup.log);
        self.turn(id, |shard, now| {
            shard.replicator.start(now, options, (id, log), create, false).expect("it is new")
        });
    }

    /// Ends a replica for good, as of the index after the newest intent.
    pub fn delete(&mut self, id: ReplicaId) {
        let ended = self.intents.last().map_or(LogIndex(1), |intent| intent.version).next();
        self.turn(id, |shard, now| _ = shard.replicator.delete(now, id, ended));
        self.node_mut(id).deleted = true;
    }

    /// Power loss, after a drawn number of the node's jobs became durable.
    pub fn crash(&mut self, id: ReplicaId) {
        let survivors = self.random.usize(0..=self.node(id).jobs.len());
        self.crash_with(id, survivors);
    }

    /// Power loss, after the first `survivors` jobs became durable.
    pub fn crash_with(&mut self, id: ReplicaId, survivors: usize) {
        self.commit(id, survivors);
        self.kill(id, LoseUnsynced::All);
    }

    /// Ends a node's process. Its requests will never be answered.
    pub fn kill(&mut self, id: ReplicaId, lose: LoseUnsynced) {
        let node = self.node_mut(id);
        let was_up = node.shard.take().is_some();
        node.disk.set_lose_unsynced(lose);
        node.disk.crash();
        node.store.crash();
        let unsynced = node.jobs.drain(..).filter(|job| !job.ops().is_empty()).count();
        (node.told, node.reads, node.measures, node.apply, node.refused, node.paused) =
            Default::default();
        self.asked.retain(|_, asked| asked.node.node() != id.node());
        if was_up {
            let text = if unsynced > 0 {
                format!(" with {unsynced} unsynced writes")
            } else {
                String::new()
            };
            self.transcript.event(|| format!("{} is down{text}", id.node().0));
        }
    }
}

/// A replica begins to run on this node, with segments up to `last`.
fn begin(node: &mut Node, id: ReplicaId, last: LogIndex) {
    (node.id, node.deleted, node.last_write) = (id, false, WriteId(0));
    (node.progress, node.checked, node.written, node.flushed) =
        (ReplicaProgress::default(), LogIndex::ZERO, last, last);
}
