//! A leader that can't commit gives way.
//!
//! Heartbeats are small and have a stream of their own. So they may pass where entries don't, and
//! keep every follower from campaigning. A leader therefore also watches how long its entries wait.
//! If they wait for seconds, and its links to a majority are blocked, it steps down. If they wait
//! for slow disks or a busy network, another leader would do no better, so it stays.

use super::Replica;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, ReplicaId};
use dlog_replication::quorum::majority;
use std::collections::{BTreeMap, BTreeSet};

/// Election timeouts for which entries must have waited: 3 s on a node.
const STALLED_AFTER: u64 = 6;
/// Election timeouts for which a report of a blocked link counts. The node repeats it.
const BLOCKED_FOR: u64 = 6;
/// Election timeouts for which it then doesn't campaign: 10 s on a node. It has the longest log, so
/// it would win again. If nobody leads by then, perhaps nobody else can.
const RESTS_FOR: u64 = 20;

/// Times are in ticks.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// An entry that isn't yet both committed and durable here, and when it was first seen.
    waiting: Option<(LogIndex, u64)>,
    /// Until when the link to each peer counts as blocked.
    blocked: BTreeMap<ReplicaId, u64>,
    rests_until: u64,
}

impl Replica {
    pub(super) fn on_blocked(&mut self, peer: ReplicaId) {
        self.stall.blocked.insert(peer, self.ticks + self.election_timeouts(BLOCKED_FOR));
    }

    pub(super) fn is_blocked(&self, peer: ReplicaId) -> bool {
        self.stall.blocked.get(&peer).is_some_and(|until| self.ticks < *until)
    }

    /// For how many ticks an entry of this leader has waited, at least.
    pub(super) fn waited_ticks(&self) -> u64 {
        let waiting = self
            .stall
            .waiting
            .filter(|(index, _)| self.driver.is_leader() && *index > self.settled());
        waiting.map_or(0, |(_, since)| self.ticks - since)
    }

    /// Whether it has given way, and leaves the next election to the others.
    pub(super) fn has_given_way(&self) -> bool {
        self.ticks < self.stall.rests_until
    }

    /// Runs at each tick.
    pub(super) fn watch_progress(&mut self) {
        self.stall.blocked.retain(|_, until| self.ticks < *until);
        if self.leader().is_some() {
            self.stall.rests_until = 0;
        }
        let last = self.driver.storage().view.last().index;
        if !self.driver.is_leader()
            || self.stall.waiting.is_none_or(|(index, _)| index <= self.settled())
        {
            self.stall.waiting =
                (self.driver.is_leader() && last > self.settled()).then_some((last, self.ticks));
        }
        let is_stalled = self.waited_ticks() >= self.election_timeouts(STALLED_AFTER);
        if is_stalled && self.is_cut_off() && !mutants::is(Mutant::StalledLeaderStays) {
            self.stall.rests_until = self.ticks + self.election_timeouts(RESTS_FOR);
            self.driver.call(|raw| raw.raft.become_follower(raw.raft.term, raft::INVALID_ID));
        }
    }

    /// Whether its entries reach no majority, although the other voters could be one.
    fn is_cut_off(&self) -> bool {
        let is_heard = |voter| {
            self.peers.silent_ticks(voter).is_some_and(|ticks| ticks <= self.election_timeouts(1))
        };
        let reaches = |voter: &&ReplicaId| {
            **voter == self.replica || (is_heard(**voter) && !self.is_blocked(**voter))
        };
        let lacks_majority = |voters: &BTreeSet<ReplicaId>| {
            let others = voters.iter().filter(|voter| **voter != self.replica).count();
            others >= majority(voters.len())
                && voters.iter().filter(reaches).count() < majority(voters.len())
        };
        self.membership.voting().any(|voter| self.is_blocked(voter))
            && (lacks_majority(&self.membership.voters)
                || lacks_majority(&self.membership.voters_outgoing))
    }

    fn settled(&self) -> LogIndex {
        self.driver.commit().min(self.driver.persisted())
    }

    fn election_timeouts(&self, count: u64) -> u64 {
        count * u64::from(self.options.election_ticks)
    }
}
