//! Handles heartbeats and their answers if they have no other effect than to reset timers. This
//! avoids a whole step of the raft crate, and a `Ready` for the heartbeats that it sends.

use super::Driver;
use crate::message::PeerMessage;
use dlog_core::{LogIndex, ReplicaId};
use raft::{INVALID_ID, INVALID_INDEX, ProgressState};

impl Driver {
    /// The highest commit index that this replica knows. A snapshot may have named one beyond the
    /// end of its own log.
    pub(crate) fn known_commit(&self) -> LogIndex {
        self.commit().max(self.as_of)
    }

    /// Raises a leader's commit index to that of a follower. After an election the leader has all
    /// committed entries, but may not know that they are committed. A follower that knows it from a
    /// snapshot refuses older snapshots. If both are needed for a majority, neither could make
    /// progress without this.
    pub(crate) fn receive_commit(&mut self, commit: LogIndex) {
        let commit = commit.0.min(self.raw.raft.raft_log.last_index());
        if self.is_leader() && commit > self.raw.raft.raft_log.committed {
            self.call(|raw| raw.raft.raft_log.commit_to(commit));
        }
    }

    /// Resets a follower's election timer after a heartbeat without news.
    pub(crate) fn receive_heartbeat(&mut self) {
        self.raw.raft.election_elapsed = 0;
    }

    /// Forgets the leader, whose process has ended. With `campaign_in`, the follower campaigns
    /// within that many ticks.
    pub(crate) fn forget_leader(&mut self, campaign_in: Option<u32>) {
        let raft = &mut self.raw.raft;
        raft.leader_id = INVALID_ID;
        if let Some(ticks) = campaign_in {
            let due = raft.randomized_election_timeout().saturating_sub(ticks as usize);
            raft.election_elapsed = raft.election_elapsed.max(due);
        }
    }

    /// Counts a follower's tick. It forgets a silent leader, since it would not vote for another.
    pub(crate) fn tick_without_campaign(&mut self) {
        let raft = &mut self.raw.raft;
        if raft.election_elapsed < raft.election_timeout() {
            raft.election_elapsed += 1;
        } else {
            self.forget_leader(None);
        }
    }

    /// Lets a new leader of far voters pass its first check for a majority. They have just voted,
    /// and their first answers may come after it.
    pub(crate) fn await_far_voters(&mut self) {
        if self.election.delays.round_trip > 0 {
            self.raw.raft.mut_prs().iter_mut().for_each(|(_, peer)| peer.recent_active = true);
        }
    }

    /// Handles a follower's answer to a heartbeat if the follower has the whole log. Returns
    /// `false` if the crate must handle the answer, for instance to send entries.
    pub(crate) fn receive_heartbeat_answer(&mut self, from: ReplicaId, commit: LogIndex) -> bool {
        let last = self.raw.raft.raft_log.last_index();
        let Some(peer) = self.raw.raft.mut_prs().get_mut(from.0) else { return false };
        // After a broken connection the crate probes, until there is another entry to send.
        let has_all =
            peer.state != ProgressState::Snapshot && peer.matched == last && !peer.is_paused();
        if !has_all || peer.pending_request_snapshot != INVALID_INDEX {
            return false;
        }
        peer.recent_active = true;
        peer.update_committed(commit.0);
        true
    }

    /// Advances an idle leader by `ticks` ticks. Returns the heartbeats that are due at the last
    /// tick. The check for a majority passes if all members were heard since the last check. `None`
    /// if another action is due; then nothing was changed.
    pub(crate) fn beat(&mut self, ticks: u32) -> Option<Vec<PeerMessage>> {
        let raft = &self.raw.raft;
        let ticks = ticks as usize;
        let beats = raft.heartbeat_elapsed() + ticks == raft.heartbeat_timeout();
        let looks = raft.election_elapsed + ticks == raft.election_timeout();
        let all_heard = || raft.prs().iter().all(|(id, peer)| *id == raft.id || peer.recent_active);
        if !self.is_leader() || !(beats || looks) || (looks && !all_heard()) {
            return None;
        }
        for _ in 0..ticks {
            self.raw.tick();
        }
        // Only messages are new, so no `Ready` is needed.
        let messages = std::mem::take(&mut self.raw.raft.msgs);
        Some(
            messages
                .into_iter()
                .filter_map(|message| PeerMessage::from_raft(self.log, message))
                .collect(),
        )
    }
}
