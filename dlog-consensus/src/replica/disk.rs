//! How replicas behave while their node's disk, or another node's, is full or doesn't answer.
//!
//! A full disk takes no records from producers, and once the reserve is half used up, none from a
//! leader either. Everything else may use the reserve: votes, heartbeats, moves of the log start,
//! configurations, commands. A follower reports its free space with every answer to a heartbeat.
//! The leader then sends it no records that it would refuse. It refuses producers as soon as fewer
//! voters than a majority have free space. Otherwise their records would block the moves of the log
//! start that free space. If its own disk is full, it hands over to a voter with room.
//!
//! A replica whose disk is stuck can neither vote nor lead. It doesn't campaign, not even on
//! request, and a leader hands leadership over.

use super::Replica;
use crate::error::Refusal;
use crate::message::{MessageKind, PeerMessage, WireEntry};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{DiskState, ReplicaId, SpaceLevel};
use dlog_replication::quorum::majority;
use std::collections::BTreeSet;

/// When a producer may retry after a refusal because of a full disk. Freeing space takes seconds at
/// best.
const RETRY_FULL_MS: u32 = 500;

impl Replica {
    pub(crate) fn set_disk(&mut self, disk: DiskState) {
        self.driver.disk = disk;
    }

    /// Removes the state of a follower's disk from its answer to a heartbeat. A leader stores it.
    pub(super) fn note_space(&mut self, message: &mut PeerMessage) {
        if message.kind != MessageKind::HeartbeatResponse {
            return;
        }
        let level = message.take_space();
        if self.driver.is_leader() && message.term == self.term() {
            self.driver.peer_space.insert(message.from, level);
        }
    }

    /// Reduces a message to the entries that an exhausted disk can take: those before the first new
    /// record. Entries that this log already has need no space.
    pub(super) fn trim(&self, message: &mut PeerMessage) -> Result<(), Refusal> {
        let exhausted = self.driver.disk.space.level == SpaceLevel::Exhausted;
        if !exhausted || message.kind != MessageKind::Append {
            return Ok(());
        }
        let view = &self.driver.storage().view;
        let is_new = |entry: &WireEntry| view.term(entry.index) != Some(entry.term);
        match message.entries.iter().position(|entry| entry.has_records() && is_new(entry)) {
            None => Ok(()),
            Some(0) => Err(Refusal::DiskFull),
            Some(first) => {
                message.entries.truncate(first);
                Ok(())
            }
        }
    }

    /// Checks that this disk and the disks of a majority have room for records.
    pub(super) fn check_space(&self) -> Result<(), ErrorDetail> {
        let space = self.driver.disk.space;
        let text = if space.is_full() {
            format!(
                "the leader's disk is full: {space}; free some space there, shorten retention or \
                 delete a topic, then writes resume automatically"
            )
        } else if self.lacks_room() {
            let full: Vec<String> =
                self.full_voters().map(|voter| voter.node().to_string()).collect();
            format!(
                "the disks of a majority of the partition's replicas are full (nodes {}); free \
                 some space there, shorten retention or delete a topic, then writes resume \
                 automatically",
                full.join(", ")
            )
        } else {
            return Ok(());
        };
        Err(ErrorDetail::rejected(ErrorCode::DiskFull, Stage::Storage, text)
            .with_retry_after_ms(RETRY_FULL_MS))
    }

    pub(super) fn has_room(&self, voter: ReplicaId) -> bool {
        if voter == self.replica {
            return !self.driver.disk.space.is_full();
        }
        self.driver.peer_space.get(&voter).is_none_or(|level| *level == SpaceLevel::Ample)
    }

    fn full_voters(&self) -> impl Iterator<Item = ReplicaId> {
        self.membership.voting().filter(|voter| !self.has_room(*voter))
    }

    /// Whether fewer voters than a majority have free space.
    fn lacks_room(&self) -> bool {
        let few = |voters: &BTreeSet<ReplicaId>| {
            voters.iter().filter(|voter| self.has_room(**voter)).count() < majority(voters.len())
        };
        let membership = &self.membership;
        few(&membership.voters)
            || (!membership.voters_outgoing.is_empty() && few(&membership.voters_outgoing))
    }

    /// Whether a voter can lead this log. A log with records needs a leader with free space.
    pub(super) fn may_lead_records(&self, voter: ReplicaId) -> bool {
        self.log.has_state() || self.has_room(voter)
    }

    /// The voter to which a leader on a full disk hands over: one in sync that has reported free
    /// space. `None` for a log with a state machine, since its commands are still accepted.
    pub(super) fn roomier(&self) -> Option<ReplicaId> {
        if !self.driver.disk.space.is_full() || self.log.has_state() {
            return None;
        }
        let fits = |voter: &ReplicaId| {
            let ample = self.driver.peer_space.get(voter) == Some(&SpaceLevel::Ample);
            ample
                && self.is_ready_to_lead(*voter)
                && self.peers.in_sync(*voter, self.matched(*voter))
        };
        let others = self.membership.voters.iter().copied().filter(|voter| *voter != self.replica);
        others.filter(fits).max_by_key(|voter| (self.matched(*voter), std::cmp::Reverse(*voter)))
    }
}
