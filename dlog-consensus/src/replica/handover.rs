//! Hands leadership over. The leader first finishes the requests in flight, then asks the most
//! caught-up voter to campaign.

use super::Replica;
use crate::output::Output;
use dlog_core::{MonotonicTime, ReplicaId};
use raft::StateRole;
use std::cmp::Reverse;

/// Election timeouts after which a leader gives up a handover and accepts proposals again.
const HANDOVER_ELECTIONS: u64 = 4;

/// A handover under way. Until it ends, proposals are rejected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Handover {
    to: Option<ReplicaId>,
    /// The tick at which the handover is given up.
    until: u64,
}

impl Replica {
    /// Campaigns, because the catalogue prefers this replica as leader.
    pub(super) fn on_campaign(&mut self) {
        // A candidate already waits for votes. A new campaign would discard them.
        let idle = self.driver.raft().state != StateRole::Candidate && !self.driver.is_writing();
        let fit = !self.repair.is_repairing() && !self.driver.disk.stuck && !self.has_given_way();
        let may = self.leader().is_none() && idle && fit && !self.abstains();
        // A voter that loses its vote with the current change doesn't campaign, because it would
        // have to hand leadership over again.
        if may && self.membership.voters.contains(&self.replica) {
            // An error only means that the crate ignored the request.
            let _ = self.driver.call(|raw| raw.campaign());
        }
    }

    /// Begins a handover, if this replica leads and another voter can take over.
    pub(super) fn begin_handover(&mut self, to: Option<ReplicaId>) {
        let voters = &self.membership.voters;
        let possible = voters.iter().any(|voter| *voter != self.replica)
            && to.is_none_or(|to| {
                to != self.replica && voters.contains(&to) && self.may_lead_records(to)
            });
        if self.driver.is_leader() && possible && self.handover.is_none() {
            let until = self.ticks + HANDOVER_ELECTIONS * u64::from(self.options.election_ticks);
            self.handover = Some(Handover { to, until });
        }
    }

    pub(super) fn is_handing_over(&self) -> bool {
        self.handover.is_some() || self.driver.raft().lead_transferee.is_some()
    }

    /// Whether every request is answered and every entry committed. With a stuck disk the requests
    /// are not waited for: they fail when leadership ends.
    fn is_idle(&self) -> bool {
        let answered = self.pending.is_empty() || self.driver.disk.stuck;
        answered && self.driver.commit() == self.driver.storage().view.last().index
    }

    /// Takes the next step of a handover. The crate gives up each attempt after one election
    /// timeout. The next one follows.
    pub(super) fn advance_handover(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let Some(handover) = self.handover else { return };
        if !self.driver.is_leader() || self.ticks >= handover.until {
            self.handover = None;
            return;
        }
        // Acks that are due because of the last input are sent first. Otherwise their producers
        // would get "outcome unknown".
        self.settle(now, out);
        if self.driver.is_leader() && self.is_idle() && self.driver.raft().lead_transferee.is_none()
        {
            let named = handover.to.filter(|to| self.membership.voters.contains(to));
            let to = named.or_else(|| self.successor());
            if let Some(to) = to {
                self.driver.call(|raw| raw.transfer_leader(to.0));
            }
        }
    }

    /// The best voter to hand leadership over to. The criteria in order: it can be reached, it
    /// knows that it is a voter, its disk has room for records, it keeps up and is preferred, it
    /// has most of the log, it would campaign first. So a node divides its leaderships among the
    /// others. Voters that lose their vote with the current change are left out.
    pub(super) fn successor(&self) -> Option<ReplicaId> {
        let rank = |(voter, turn): &(ReplicaId, u64)| {
            let silent = self.peers.silent_ticks(*voter).unwrap_or(u64::MAX);
            let lately =
                silent <= u64::from(self.options.election_ticks) && !self.is_blocked(*voter);
            let able = (self.is_ready_to_lead(*voter), self.may_lead_records(*voter));
            let matched = self.matched(*voter);
            let place =
                self.peers.keeps_up(*voter, matched).then(|| Reverse(self.place_of(*voter)));
            (lately, able, place, matched, Reverse(*turn))
        };
        self.heirs_with_turns(Some(self.replica)).max_by_key(rank).map(|(voter, _)| voter)
    }
}
