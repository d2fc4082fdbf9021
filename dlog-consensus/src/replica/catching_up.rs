//! Says whether the shell may delay the reads for a peer that catches up.

use super::Replica;
use dlog_core::{LogIndex, ReplicaId};
use dlog_replication::quorum::majority;
use std::collections::BTreeSet;

impl Replica {
    /// Whether a read from this index may wait. It was asked for `peer`, but it serves every peer
    /// that needs the same index by now.
    pub fn can_throttle_read(&self, from: LogIndex, peer: ReplicaId) -> bool {
        let mut sharing = self.driver.raft().prs().iter().filter(|(_, it)| it.next_idx == from.0);
        self.can_throttle(peer) && sharing.all(|(id, _)| self.can_throttle(ReplicaId(*id)))
    }

    /// Whether no acknowledgement waits for this peer, nor would if records came now. A log with a
    /// state machine is small, and the peer's node needs it for its work.
    pub fn can_throttle(&self, peer: ReplicaId) -> bool {
        if !self.is_leader() || self.log.has_state() {
            return false;
        }
        if !self.membership.is_voter(peer) {
            return true;
        }
        let in_sync = |voter: &&ReplicaId| {
            **voter == self.replica || self.peers.in_sync(**voter, self.matched(**voter))
        };
        let is_needed = |voters: &BTreeSet<ReplicaId>| {
            voters.contains(&peer) && voters.iter().filter(in_sync).count() < majority(voters.len())
        };
        // While nothing is committed, a voter whose disk hangs counts as in sync.
        let has_waited = self.waited_ticks() >= u64::from(self.options.election_ticks);
        let is_stalled = has_waited && !self.peers.has_advanced(self.driver.commit());
        let is_awaited = self.peers.is_awaited(peer, self.matched(peer));
        !(is_awaited
            || is_stalled
            || is_needed(&self.membership.voters)
            || is_needed(&self.membership.voters_outgoing))
    }
}
