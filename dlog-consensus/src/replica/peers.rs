//! A leader's knowledge of its peers, in addition to raft's progress: when each was last heard, and
//! which are in sync.

use crate::topology::Topology;
use dlog_core::{LogIndex, ReplicaId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The heartbeats whose commit indexes are kept. On a node they cover the longest round trip.
const COMMIT_MARKS: usize = 8;

/// A leader's knowledge of its peers in one term. Times are in ticks.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    election_ticks: u64,
    heartbeat_ticks: u64,
    now: u64,
    led_since: u64,
    heard: BTreeMap<ReplicaId, u64>,
    /// The commit index at the last heartbeat, and at those before.
    commit_marks: [LogIndex; COMMIT_MARKS],
    pub(super) topology: Arc<Topology>,
}

impl Peers {
    pub(crate) fn new(election_ticks: u32, heartbeat_ticks: u32) -> Peers {
        Peers {
            election_ticks: election_ticks.into(),
            heartbeat_ticks: heartbeat_ticks.into(),
            ..Peers::default()
        }
    }

    /// Forgets everything after a change of term or role.
    pub(crate) fn reset(&mut self) {
        self.heard.clear();
        self.led_since = self.now;
        self.commit_marks = [LogIndex::ZERO; COMMIT_MARKS];
    }

    pub(crate) fn tick(&mut self, commit: LogIndex) {
        self.now += 1;
        if self.now.is_multiple_of(self.heartbeat_ticks) {
            self.commit_marks.rotate_right(1);
            self.commit_marks[0] = commit;
        }
    }

    pub(crate) fn hear(&mut self, peer: ReplicaId) {
        self.hear_in(peer, 0);
    }

    /// Notes that a peer was heard. `ticks` is the number of ticks that are still withheld from
    /// this replica.
    pub(crate) fn hear_in(&mut self, peer: ReplicaId, ticks: u32) {
        self.heard.insert(peer, self.now + u64::from(ticks));
    }

    /// Notes that a peer's process has ended. The peer is out of sync at once.
    pub(crate) fn lose(&mut self, peer: ReplicaId) {
        self.heard.insert(peer, self.now.saturating_sub(self.election_ticks + 1));
    }

    pub(crate) fn silent_ticks(&self, peer: ReplicaId) -> Option<u64> {
        self.heard.get(&peer).map(|tick| self.now.saturating_sub(*tick))
    }

    /// Whether entries were committed since the heartbeat before the last.
    pub(crate) fn has_advanced(&self, commit: LogIndex) -> bool {
        commit > self.commit_marks[1]
    }

    /// Whether a replica has all entries that were committed one heartbeat and its round trip ago.
    pub(crate) fn keeps_up(&self, replica: ReplicaId, matched: LogIndex) -> bool {
        let heartbeats = 1 + u64::from(self.topology.round_trip(replica))
            .div_ceil(self.heartbeat_ticks) as usize;
        matched >= self.commit_marks[heartbeats.min(COMMIT_MARKS - 1)]
    }

    /// Whether a peer was heard within one election timeout, and keeps up.
    pub(crate) fn in_sync(&self, peer: ReplicaId, matched: LogIndex) -> bool {
        self.silent_ticks(peer).is_some_and(|ticks| ticks <= self.election_ticks)
            && self.keeps_up(peer, matched)
    }

    /// Whether `acks=all` waits for this peer. It does if the peer is in sync, or if the leader is
    /// too new to know.
    pub(crate) fn is_awaited(&self, peer: ReplicaId, matched: LogIndex) -> bool {
        let first_answer =
            || self.led_since + self.election_ticks + u64::from(self.topology.round_trip(peer));
        let unknown_yet = !self.heard.contains_key(&peer) && self.now <= first_answer();
        unknown_yet || self.in_sync(peer, matched)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::NodeId;

    #[test]
    fn a_peer_is_in_sync_while_it_is_heard_and_keeps_up() {
        let peer = ReplicaId::new(NodeId(2), 1);
        let mut peers = Peers::new(10, 2);
        assert!(!peers.in_sync(peer, LogIndex(0)));
        assert!(peers.is_awaited(peer, LogIndex(0)), "a new leader doesn't know yet");
        peers.hear(peer);
        assert!(peers.in_sync(peer, LogIndex(0)));
        for _ in 0..4 {
            peers.tick(LogIndex(9));
        }
        assert!(!peers.in_sync(peer, LogIndex(8)), "one heartbeat ago 9 was committed");
        assert!(peers.in_sync(peer, LogIndex(9)));
        for _ in 0..7 {
            peers.tick(LogIndex(9));
        }
        assert!(
            !peers.in_sync(peer, LogIndex(9)) && !peers.is_awaited(peer, LogIndex(9)),
            "silent for too long"
        );
        peers.hear(peer);
        peers.lose(peer);
        assert!(
            !peers.in_sync(peer, LogIndex(9)) && !peers.is_awaited(peer, LogIndex(9)),
            "it has ended"
        );
    }
}
