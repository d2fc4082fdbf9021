//! Messages leave and arrive, between nodes that admit each other.

use super::{Cluster, words};
use crate::harness::{Bundle, SHARD};
use dlog_consensus::PeerMessage;
use dlog_core::ReplicaId;
use dlog_replication::PeerIdentity;
use std::rc::Rc;

impl Cluster {
    /// Whether nothing goes from one's node to the other's.
    pub fn is_blocked(&self, from: ReplicaId, to: ReplicaId) -> bool {
        self.blocked.iter().any(|link| (link.0.node(), link.1.node()) == (from.node(), to.node()))
    }

    pub(super) fn send(&mut self, message: PeerMessage) {
        let lost = self.is_blocked(message.from, message.to);
        self.transcript.detail(|| words::message(&message) + if lost { " (lost)" } else { "" });
        if !lost {
            let shard = self.node_mut(message.from).running();
            let bundle = shard.bundle(message, shard.store.committer.last_group());
            self.network.push(bundle);
        }
    }

    /// A message arrives, unless its link is cut, its receiver is down, or one side refuses the
    /// other.
    pub fn arrive(&mut self, bundle: Bundle) {
        let (from, to) = (bundle.from, bundle.to);
        if self.is_blocked(from, to) || !self.admit_each_other(to, from, &bundle.claim) {
            return;
        }
        let shard = self.node_mut(to).running();
        shard.peer_check.peers.synced(from.node(), bundle.claim.boot, SHARD.shard, bundle.synced);
        if !shard.replicator.host().contains(to) {
            self.transcript
                .event(|| format!("{} has no replica {}", to.node().0, words::replica(to)));
        }
        self.turn(to, |shard, now| shard.replicator.receive(now, bundle.message));
    }

    /// What a running node says of itself.
    pub fn claim(&self, id: ReplicaId) -> Option<Rc<PeerIdentity>> {
        Some(Rc::clone(&self.nodes.get(&id.node())?.shard.as_ref()?.peer_check.claim))
    }

    fn admit_each_other(&mut self, to: ReplicaId, from: ReplicaId, sender: &PeerIdentity) -> bool {
        let Some(receiver) = self.claim(to) else { return false };
        self.admits(to, sender) && (!self.is_up(from) || self.admits(from, &receiver))
    }

    /// A process judges each start of another node once.
    fn admits(&mut self, id: ReplicaId, claim: &PeerIdentity) -> bool {
        let node = self.node_mut(id);
        let Some(shard) = node.shard.as_mut().filter(|_| !node.refused.contains(&claim.boot))
        else {
            return false;
        };
        let Err(why) = shard.peer_check.admit(&node.disk, claim).expect("a start can be noted")
        else {
            return true;
        };
        node.refused.push(claim.boot);
        self.transcript.event(|| format!("{} refuses {}: {why}", id.node().0, claim.node.0));
        false
    }

    /// The other nodes that a node can reach.
    fn reached(&self, id: ReplicaId) -> Vec<ReplicaId> {
        self.awake()
            .into_iter()
            .filter(|other| other.node() != id.node() && !self.is_blocked(id, *other))
            .collect()
    }

    /// A process that starts connects to all that it can reach.
    pub(super) fn greet_all(&mut self, id: ReplicaId) {
        let Some(claim) = self.claim(id) else { return };
        for other in self.reached(id) {
            if !self.is_blocked(other, id) {
                self.admit_each_other(other, id, &claim);
            }
        }
    }

    /// A node says how far its journal is, also on streams without messages.
    pub(super) fn tell_synced(&mut self, id: ReplicaId) {
        let Some(claim) = self.claim(id) else { return };
        let group = self.node_mut(id).running().store.committer.last_group();
        for other in self.reached(id) {
            let peer_check = &mut self.node_mut(other).running().peer_check;
            if peer_check.has_admitted(&claim) {
                peer_check.peers.synced(id.node(), claim.boot, SHARD.shard, group);
            }
        }
    }
}
