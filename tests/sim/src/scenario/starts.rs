//! A node's start (recovery, replay, a new boot), the replicas it is told to create, and whom it
//! believes.

use super::disks::wall_clock;
use super::node::{CLUSTER, Node, Process};
use super::stage::{Sort, Stage};
use super::words;
use crate::store::Store;
use dlog_consensus::{Host, Membership, encode_membership};
use dlog_core::write::{Create, LogPoint, ReplicaState, RestoredReplica};
use dlog_core::{Boot, GroupNumber, LogIndex, NodeId, ReplicaId, ShardId};
use dlog_replication::{PeerIdentity, PeerTable};
use dlog_shard::{Loaded, Replicator, RestoreOptions, restore};
use dlog_storage::{ShardIdentity, ShardStore, SpaceKeeper, SpaceOptions, boots, identity};
use std::collections::BTreeMap;

/// Bytes of frames replayed at once; small, so that several reads are needed.
const REPLAY_BYTES: usize = 4 << 10;
/// A node's one shard.
const SHARD: ShardId = ShardId(0);

impl Stage {
    /// Makes the cluster: these members, each on a node that is up and has created its replica,
    /// durably if so wanted.
    pub(super) fn make_cluster(&mut self, membership: Membership, durable: bool) -> Result<(), String> {
        if !self.nodes.is_empty() {
            return Err("there is a cluster already".to_owned());
        }
        membership.validate().map_err(|error| error.to_string())?;
        let ids: Vec<u32> = membership.members().iter().map(|member| member.node().0).collect();
        let members = membership.members();
        self.membership = membership;
        self.quiet = true;
        for id in &ids {
            let mut node = Node::new(*id);
            node.join(&ids)?;
            self.nodes.insert(*id, node);
            self.start(*id)?;
        }
        for member in members {
            self.create(member)?;
            if durable {
                self.sync(member.node().0)?;
            }
        }
        self.quiet = false;
        self.take_lines();
        let state = if durable { "created, durably" } else { "created, not yet durable" };
        self.say(Sort::Event, format!("{} are up, replicas {state}", words::replicas(&self.membership.members())));
        Ok(())
    }

    /// A replica that its node never had, of the membership that the log was created with. One that
    /// the node had, or has, is not created: what it had promised is gone, or is here.
    pub(super) fn create(&mut self, replica: ReplicaId) -> Result<(), String> {
        let (node, who) = (replica.node().0, words::replica(replica));
        let (options, log) = (self.options.clone(), self.log);
        let membership = encode_membership(&self.membership);
        let create = Create { intent: LogIndex(1), membership, start: LogPoint::default() };
        if !self.process(node)?.used.insert(replica) {
            self.say(Sort::Event, format!("{node} doesn't create {who}: it was started here before"));
            return Ok(());
        }
        let made = self.turn(node, |replicator, now| replicator.start(now, options, (replica, log), create, false))?;
        made.map_err(|error| error.to_string())
    }

    /// Ends a replica for good.
    pub(super) fn delete(&mut self, replica: ReplicaId) -> Result<(), String> {
        let node = replica.node().0;
        let ended = self.catalogue.intent.as_ref().map_or(LogIndex(1), |intent| intent.version).next();
        self.turn(node, |replicator, now| replicator.delete(now, replica, ended)).map(drop)
    }

    /// Starts a node's process.
    pub(super) fn start(&mut self, node: u32) -> Result<(), String> {
        let (store, options) = (self.store, self.options.clone());
        let one = self.node(node)?;
        if one.process.is_some() {
            return Err(format!("{node} is up"));
        }
        one.lives += 1;
        one.peers = PeerTable::new(boots::load(&one.disk, "").map_err(|error| error.to_string())?);
        let identity = identity::load(&one.disk, "").map_err(|error| error.to_string())?;
        one.identity = identity.ok_or("its directory has no identity")?;
        // Two lives never draw the same.
        let boot = one.identity.begin_boot(u64::from(node) * 1_000 + one.lives);
        identity::save(&one.disk, "", &one.identity).map_err(|error| error.to_string())?;
        let shard = ShardIdentity { cluster: CLUSTER, shard: SHARD };
        let (store, restored) = match ShardStore::open(one.disk.clone(), "", shard, store) {
            Ok(opened) => opened,
            Err(error) => {
                self.say(Sort::Event, format!("{node} doesn't start: {error}"));
                return Ok(());
            }
        };
        one.recovered = store.last_group();
        let keeper = SpaceKeeper::open(one.disk.clone(), SHARD, SpaceOptions::of_reserve(0, 1));
        let keeper = keeper.map_err(|error| error.to_string())?;
        let mut host = Host::new(boot.random);
        let torn = if store.found_torn_group() { ", a torn group dropped" } else { "" };
        self.say(
            Sort::Event,
            format!("{node} starts, boot {}, last group {}{torn}", boot.number, store.last_group().0),
        );
        for (replica, error) in store.damage() {
            self.say(Sort::Event, format!("{} is damaged: {error}", words::replica(replica)));
        }
        let used = store.replicas().chain(store.known_tombstones().map(|(replica, _)| replica)).collect();
        let store = Store::new(store, keeper, self.now(), wall_clock(self.now()));
        let options = RestoreOptions { states: &BTreeMap::new(), replica: options, read_bytes: REPLAY_BYTES };
        for replica in restored {
            if let Err(what) = self.nodes[&node].promises.restored(&replica) {
                self.breaks(what);
            }
            self.say(Sort::Event, words_of(&replica));
            let reader = store.readers.get(&replica.state.replica);
            match restore(reader, replica, &options, host.draw_seed(), |_, _| {}).map_err(|error| error.to_string())? {
                Loaded::Running(replica) => host.add(*replica),
                Loaded::Waits(_) => return Err("scenarios repair no replica".to_owned()),
            }
        }
        let replicator = Replicator::new(host, usize::MAX);
        self.node(node)?.process = Some(Process { replicator, store, used, fetches: Vec::new(), met: BTreeMap::new() });
        self.greet_all(node);
        Ok(())
    }

    /// Whether messages of one node reach the process of another: a stream stands only between
    /// nodes that admit each other.
    pub(super) fn admits(&mut self, node: u32, from: u32) -> bool {
        let admitted = self.judge(node, from);
        let up = self.nodes.get(&from).is_some_and(|from| from.process.is_some());
        admitted && (!up || self.judge(from, node))
    }

    /// Whether a node believes what another says of itself. A boot is judged once in a life.
    fn judge(&mut self, node: u32, from: u32) -> bool {
        let Some(from_node) = self.nodes.get(&from) else { return false };
        let peer = PeerIdentity::of(&from_node.identity, BTreeMap::from([(SHARD, from_node.recovered)]));
        let Some(Node { identity, peers, disk, process: Some(process), .. }) = self.nodes.get_mut(&node) else {
            return false;
        };
        if let Some((boot, admitted)) = process.met.get(&from)
            && *boot == peer.boot
        {
            return *admitted;
        }
        let judged = peers.admit(identity, &peer, |next| boots::save(disk, "", next.peers()));
        process.met.insert(from, (peer.boot, matches!(judged, Ok(Ok(())))));
        let text = match judged {
            Ok(Ok(())) => return true,
            Ok(Err(refused)) => format!("{node} refuses {from}: {refused}"),
            Err(error) => format!("{node} can't note the start of {from}: {error}"),
        };
        self.say(Sort::Event, text);
        false
    }

    /// What a node says to be synced when it sends something.
    pub(super) fn synced(&self, node: u32) -> (Boot, GroupNumber) {
        let node = &self.nodes[&node];
        let group = node.process.as_ref().map_or(GroupNumber(0), |process| process.store.committer.last_group());
        (node.identity.boot, group)
    }

    /// A node hears what another says to be synced there. It saves that with the next boot that it
    /// admits: until then a death of its process forgets it.
    pub(super) fn hear_synced(&mut self, node: u32, from: u32, (boot, group): (Boot, GroupNumber)) {
        if let Some(node) = self.nodes.get_mut(&node).filter(|node| node.process.is_some()) {
            node.peers.synced(NodeId(from), boot, SHARD, group);
        }
    }

    /// A node tells all to whom it has a stream, also those to whom it has nothing to send.
    pub(super) fn tell_synced(&mut self, node: u32) {
        let (boot, group) = self.synced(node);
        let others: Vec<u32> = self.awake().into_iter().filter(|other| *other != node).collect();
        for other in others.into_iter().filter(|other| !self.wire.is_cut(node, *other)).collect::<Vec<_>>() {
            let met = |at: u32, whom: u32| self.nodes[&at].process.as_ref()?.met.get(&whom).copied();
            if met(other, node) == Some((boot, true)) && met(node, other).is_some_and(|(_, admitted)| admitted) {
                self.hear_synced(other, node, (boot, group));
            }
        }
    }

    /// A process that starts connects to all that it can reach: both say who they are.
    fn greet_all(&mut self, node: u32) {
        let others: Vec<u32> = self.awake().into_iter().filter(|other| *other != node).collect();
        for other in others {
            if !self.wire.is_cut(node, other) && !self.wire.is_cut(other, node) {
                self.admits(other, node);
            }
        }
    }
}

fn words_of(restored: &RestoredReplica) -> String {
    let RestoredReplica { last, local_start, .. } = restored;
    let ReplicaState { replica, term, vote, commit, .. } = &restored.state;
    let vote = vote.map_or("nobody".to_owned(), words::replica);
    let start = match local_start.index.0 {
        0 => String::new(),
        _ => format!(", kept after {}", words::place(local_start.term, local_start.index)),
    };
    let last = words::place(last.term, last.index);
    format!("{} had term {} vote {vote} commit {} last {last}{start}", words::replica(*replica), term.0, commit.0)
}
