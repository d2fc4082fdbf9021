//! Quiescence: an idle replica needs no tick until its next heartbeat is due, or until its leader's
//! heartbeat is overdue. Most of a node's thousands of replicas are idle, and a tick is expensive
//! because it fetches the replica's state from memory. So [`crate::Host`] withholds such ticks, and
//! delivers them with the next input or with the first tick that may have an effect.
//!
//! Heartbeats without news, and the answers to them, are handled without a whole step: with two
//! thousand partitions there are tens of thousands of them a second.
//!
//! Everything still happens at the same tick as without quiescence, except that the keys of
//! conditional writes are forgotten some seconds later.

use super::Replica;
use crate::host::HostOutputs;
use crate::message::{MessageKind, PeerMessage};
use crate::output::Output;
use dlog_core::{LogId, LogIndex, ReplicaId, SpaceLevel, Term};

/// Ticks after which even an idle leader takes a whole step, because only a whole step forgets
/// recent keys. With ticks of 50 ms they are forgotten at most 10 s late.
const WHOLE_STEP_TICKS: u64 = 200;

/// The data from which an idle follower answers its leader. The host keeps a copy, so that it
/// needn't access the replica's own memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Following {
    log: LogId,
    leader: ReplicaId,
    term: Term,
    commit: LogIndex,
    /// See `Driver::known_commit`.
    known_commit: LogIndex,
    /// The number of ticks without effect after a heartbeat of the leader.
    pub(crate) patience: u32,
}

impl Following {
    /// The crate's answer to a heartbeat without news. `None` if the replica must be stepped with
    /// the message.
    pub(crate) fn answer(&self, message: &PeerMessage) -> Option<PeerMessage> {
        let is_from_leader =
            (message.log, message.from, message.term) == (self.log, self.leader, self.term);
        let is_heartbeat = message.kind == MessageKind::Heartbeat && says_no_more(message);
        if !is_heartbeat || !is_from_leader || message.commit > self.commit {
            return None;
        }
        let parties = (self.log, message.to, self.leader);
        let blank =
            PeerMessage::blank(MessageKind::HeartbeatResponse, parties, self.term, LogIndex::ZERO);
        Some(PeerMessage { commit: self.known_commit, ..blank })
    }
}

/// How many ticks can be skipped if the replica has to act `ticks` ticks from now.
fn spared(ticks: usize) -> u32 {
    u32::try_from(ticks).unwrap_or(u32::MAX).saturating_sub(1)
}

/// Whether a heartbeat, or the answer to one, carries nothing else.
fn says_no_more(message: &PeerMessage) -> bool {
    message.context.is_empty() && !message.reject
}

impl Replica {
    /// How many ticks will have no effect unless another input comes.
    pub(crate) fn quiescent_ticks(&self) -> u32 {
        if self.is_quiescent() { self.ticks_left() } else { 0 }
    }

    /// How many ticks will have no effect on a replica that is known to be idle.
    fn ticks_left(&self) -> u32 {
        let raft = self.driver.raft();
        let left = if self.leads_alone() {
            // It has nobody to send heartbeats to, or to hear from.
            (WHOLE_STEP_TICKS - self.ticks % WHOLE_STEP_TICKS) as usize
        } else if self.driver.is_leader() {
            // A leader also has to check whether it still has a majority.
            let heartbeat = raft.heartbeat_timeout().saturating_sub(raft.heartbeat_elapsed());
            heartbeat.min(raft.election_timeout().saturating_sub(raft.election_elapsed))
        } else {
            raft.randomized_election_timeout().saturating_sub(raft.election_elapsed)
        };
        spared(left)
    }

    /// Whether it leads a log that has no other member.
    pub(crate) fn leads_alone(&self) -> bool {
        self.driver.is_leader() && self.driver.raft().prs().iter().len() == 1
    }

    /// The data from which an idle follower answers its leader; `None` if this replica leads or
    /// knows no leader.
    pub(crate) fn following(&self) -> Option<Following> {
        let leader = self.leader().filter(|leader| *leader != self.replica)?;
        Some(Following {
            log: self.log,
            leader,
            term: self.term(),
            commit: self.driver.commit(),
            known_commit: self.driver.known_commit(),
            patience: spared(self.driver.raft().randomized_election_timeout()),
        })
    }

    /// Notes a heartbeat of the leader that arrived before the withheld ticks.
    pub(crate) fn receive_heartbeat(&mut self) {
        self.driver.receive_heartbeat();
    }

    /// Handles a follower's answer without news. Returns `false` if the answer needs a whole step.
    /// Only for an idle leader; `withheld` is the number of ticks that the leader hasn't got yet.
    pub(crate) fn receive_quiescent_answer(
        &mut self,
        message: &PeerMessage,
        withheld: u32,
    ) -> bool {
        let is_answer = message.kind == MessageKind::HeartbeatResponse && says_no_more(message);
        let is_ours =
            message.log == self.log && message.term == self.term() && self.driver.is_leader();
        let has_room = || self.driver.peer_space.get(&message.from) == Some(&SpaceLevel::Ample);
        if !is_answer
            || !is_ours
            || !has_room()
            || !self.driver.receive_heartbeat_answer(message.from, message.commit)
        {
            return false;
        }
        self.peers.hear_in(message.from, withheld);
        true
    }

    /// Advances an idle replica by `ticks` ticks without a whole step. Returns how many further
    /// ticks will have no effect. `None` if another action is due that needs a whole step.
    pub(crate) fn beat_quiescent(&mut self, ticks: u32, out: &mut HostOutputs) -> Option<u32> {
        if self.ticks % WHOLE_STEP_TICKS + u64::from(ticks) >= WHOLE_STEP_TICKS {
            return None;
        }
        let messages = self.driver.beat(ticks)?;
        self.ticks += u64::from(ticks);
        for _ in 0..ticks {
            self.peers.tick(self.driver.commit());
        }
        out.extend(messages.into_iter().map(|message| (self.replica, Output::Send { message })));
        Some(self.ticks_left())
    }

    /// Whether the replica is idle, so that ticks have no effect. A log with a state machine never
    /// counts as idle, because the transfer of its state depends on ticks. There are only few such
    /// logs.
    fn is_quiescent(&self) -> bool {
        let driver = &self.driver;
        let asked = self.pending.len() + self.early.len() + self.held.len() + self.reads.len() > 0;
        let waits = driver.is_writing() || driver.owes_commit() || asked;
        if waits || self.log.has_state() || self.halted {
            return false;
        }
        let mends = !self.repair.is_empty() || driver.disk.stuck || driver.disk.space.is_full();
        if self.is_handing_over() || mends || self.dropped.is_some() {
            return false;
        }
        if driver.is_leader() {
            self.changes.are_settled() && !self.membership.is_joint() && self.all_have_all()
        } else {
            !driver.is_candidate() && self.leader().is_some()
        }
    }

    /// Whether every member has the whole log, as far as the leader knows, and all of it is
    /// committed.
    fn all_have_all(&self) -> bool {
        let raft = self.driver.raft();
        let last = raft.raft_log.last_index();
        raft.raft_log.committed == last && raft.prs().iter().all(|(_, peer)| peer.matched == last)
    }
}
