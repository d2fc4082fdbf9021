//! Who campaigns when. The voters take turns, in the order of the [`Topology`], and far enough
//! apart that they don't split the votes.
//!
//! A leader whose process has ended is replaced at once, without waiting for an election timeout.
//! The report of the end may be wrong. Then most voters still hear from the leader and refuse the
//! pre-vote. Safety doesn't depend on the timeout, because there are no leases.

use super::Replica;
use crate::election::Delays;
use crate::topology::Topology;
use dlog_core::{LogId, ReplicaId};
use dlog_replication::quorum::majority;
use raft::StateRole;
use std::sync::Arc;

/// Ticks between the attempts of two near voters. It is enough for an election with its two syncs,
/// even if the node led thousands of partitions.
const TURN_TICKS: u32 = 3;
/// An election takes a round trip for the pre-votes, and one for the votes.
const ELECTION_ROUND_TRIPS: u32 = 2;

/// A voter ignores pre-votes until it has missed the leader itself, which a far one does later. So
/// the first candidate repeats its request, or its turn would pass unused.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// For how many ticks; 0 if another voter comes first, or any other is as good and as near.
    ticks: u32,
    until: u64,
}

impl Replica {
    pub(crate) fn set_topology(&mut self, topology: Arc<Topology>) {
        self.peers.topology = Arc::clone(&topology);
        self.topology = topology;
        self.time_elections();
        if self.abstains() && self.driver.raft().state != StateRole::Follower {
            self.driver.call(|raw| raw.raft.become_follower(raw.raft.term, raft::INVALID_ID));
        }
    }

    /// Whether this replica leaves the leadership to others.
    pub(super) fn abstains(&self) -> bool {
        self.topology.abstains && self.log != LogId::GROUP_ZERO
    }

    /// Handles that the process of a member has ended.
    pub(super) fn on_ended(&mut self, member: ReplicaId) {
        if self.driver.is_leader() {
            self.peers.lose(member);
        }
        if self.leader() != Some(member) {
            return;
        }
        let fit = !self.repair.is_repairing() && !self.driver.disk.stuck;
        let turn = if fit { self.turn_after(Some(member)) } else { None };
        let turn_ticks = turn_ticks(self.round_trip_to_majority());
        self.driver.forget_leader(turn.map(|turn| 1 + turn * turn_ticks));
    }

    /// Sets how much longer than the drawn timeout this replica waits if its leader falls silent.
    /// Among near voters that are alike, the draw alone decides.
    pub(super) fn time_elections(&mut self) {
        let leader = self.leader();
        let round_trip = self.round_trip_to_majority();
        let turn = self.turn_after(leader).unwrap_or(0);
        let yields =
            self.heirs(leader).any(|heir| self.place_of(heir) < self.place_of(self.replica));
        // A drawn timeout varies by `election_ticks`, so the preferred voter's ends first.
        let first = turn * ELECTION_ROUND_TRIPS * round_trip
            + if yields { self.options.election_ticks } else { 0 };
        self.driver.delay_elections(Delays { first, round_trip });
        let is_preferred =
            self.heirs(leader).any(|heir| self.place_of(heir) > self.place_of(self.replica));
        self.repeats.ticks =
            if turn == 0 && (is_preferred || round_trip > 0) { turn_ticks(round_trip) } else { 0 };
    }

    /// Runs at each tick, before the raft crate gets it.
    pub(super) fn repeat_pre_vote(&mut self) {
        if self.driver.raft().state != StateRole::PreCandidate {
            self.repeats.until = self.ticks + u64::from(self.repeats.ticks);
        } else if self.ticks <= self.repeats.until {
            self.on_campaign();
        }
    }

    pub(super) fn place_of(&self, voter: ReplicaId) -> usize {
        self.topology.place(self.log, voter)
    }

    fn heirs(&self, leader: Option<ReplicaId>) -> impl Iterator<Item = ReplicaId> {
        self.membership.voters.iter().copied().filter(move |voter| Some(*voter) != leader)
    }

    /// Each with its turn among equals. The first differs from log to log, so that leaderships are
    /// spread.
    pub(super) fn heirs_with_turns(
        &self,
        leader: Option<ReplicaId>,
    ) -> impl Iterator<Item = (ReplicaId, u64)> {
        let count = self.heirs(leader).count() as u64;
        self.heirs(leader).zip((0..count).map(move |position| (position + self.log.0) % count))
    }

    /// How many voters campaign before this one; `None` if this replica isn't a voter.
    fn turn_after(&self, leader: Option<ReplicaId>) -> Option<u32> {
        let order = |(heir, turn): (ReplicaId, u64)| (self.place_of(heir), turn);
        let own = order(self.heirs_with_turns(leader).find(|(heir, _)| *heir == self.replica)?);
        u32::try_from(self.heirs_with_turns(leader).filter(|other| order(*other) < own).count())
            .ok()
    }

    /// The ticks within which a majority answers, also without the nearest voter.
    fn round_trip_to_majority(&self) -> u32 {
        let mut all = Vec::from_iter(
            self.heirs(Some(self.replica)).map(|voter| self.topology.round_trip(voter)),
        );
        all.sort_unstable();
        all.into_iter().take(majority(self.membership.voters.len())).max().unwrap_or(0)
    }
}

fn turn_ticks(round_trip: u32) -> u32 {
    TURN_TICKS + ELECTION_ROUND_TRIPS * round_trip
}
