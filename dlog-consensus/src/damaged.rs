//! `DamagedReplica`: a replica that can't start, because its disk has lost frames that the start
//! needs.
//!
//! It asks the log's other members for these frames, and gives them its own. It doesn't vote or
//! ack. When all frames are repaired, the shell loads the replica again. If frames can't repair the
//! damage, the replica stays like this until it is deleted, and the node's other replicas aren't
//! affected.

use crate::error::{LoadError, Refusal};
use crate::giving::Giving;
use crate::input::Input;
use crate::log_view::term_at;
use crate::membership::Membership;
use crate::message::{MessageKind, PeerMessage};
use crate::output::{Output, ReplicaProgress, WriteId};
use crate::repair::{FaultStatus, Next, Part, Repair, of_our_terms};
use crate::status::Status;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::write::{LogPoint, ReplicaState, ReplicaWrite, RestoredReplica, WriteOp};
use dlog_core::{Fault, LogId, LogIndex, ReplicaId, Term};
use dlog_replication::Intent;
use std::collections::BTreeSet;

/// A replica that can't start until its log is repaired.
#[derive(Debug)]
pub struct DamagedReplica {
    restored: RestoredReplica,
    membership: Membership,
    repair: Repair,
    giving: Giving,
    /// Why frames from other replicas can't repair it.
    stuck: Option<String>,
    /// The newest intent that arrived since the damage was found.
    intent: Option<Intent>,
}

/// A replica that can be loaded.
#[derive(Debug)]
pub struct Intact {
    /// The state that storage restored.
    pub restored: RestoredReplica,
    /// The catalogue's intent, for [`Input::Intend`] once the replica runs.
    pub intent: Option<Intent>,
}

impl DamagedReplica {
    /// Creates a replica that lacks the frames of these faults.
    ///
    /// # Errors
    /// [`LoadError::Membership`] if the members aren't known.
    pub fn new(restored: RestoredReplica, faults: &[Fault]) -> Result<DamagedReplica, LoadError> {
        let mut repair = Repair::default();
        repair.add(faults);
        Ok(DamagedReplica {
            membership: membership_of(&restored)?,
            restored,
            repair,
            giving: Giving::default(),
            stuck: None,
            intent: None,
        })
    }

    /// Creates a replica that frames can't repair, for the given reason.
    ///
    /// # Errors
    /// [`LoadError::Membership`] if its members aren't known.
    pub fn stuck(restored: RestoredReplica, reason: String) -> Result<DamagedReplica, LoadError> {
        Ok(DamagedReplica { stuck: Some(reason), ..DamagedReplica::new(restored, &[])? })
    }

    /// The replica's id.
    pub fn id(&self) -> ReplicaId {
        self.restored.state.replica
    }

    /// The id of the replica's log.
    pub fn log(&self) -> LogId {
        self.restored.state.log
    }

    /// The log's members, as far as storage knows.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The damaged parts of its log, and whether other replicas have them.
    pub fn faults(&self) -> Vec<FaultStatus> {
        self.repair.statuses()
    }

    /// Whether all frames are repaired, so that the replica can be loaded.
    pub fn is_done(&self) -> bool {
        self.repair.is_empty() && self.stuck.is_none()
    }

    /// The state from which the repaired replica is loaded.
    pub fn into_intact(self) -> Intact {
        Intact { restored: self.restored, intent: self.intent }
    }

    /// Handles one input. Requests from clients are refused. Messages that have nothing to do with
    /// repairs are ignored.
    pub fn step(&mut self, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Tick => self.repair.tick(),
            Input::Peer(message) => self.on_peer(message, out),
            Input::Faulty { faults } => self.repair.add(&faults),
            Input::Repaired { fault, result } => self.repair.wrote(&fault, result),
            Input::EntriesRead { fetch, result } => out.extend(self.giving.finish(fetch, result)),
            Input::Intend(intent) => self.intent = Some(intent),
            Input::LocalStart { start } => self.clip(start),
            other => {
                let text = "this replica's log is damaged here and is being repaired; another \
                            replica serves the partition";
                other.refuse(
                    &ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Replication, text),
                    out,
                );
            }
        }
        let members = self.members();
        match self.repair.next(self.restored.state.replica, || members) {
            Some(Next::Ask(question)) => {
                let request = self.blank(MessageKind::RepairRequest, question.to, question.after);
                out.push(Output::Send {
                    message: PeerMessage { commit: question.through, ..request },
                });
            }
            Some(Next::Write(part)) => out.push(part.into()),
            None => {}
        }
    }

    /// The replicas to ask: the last members that storage knows, and those of the intent. All
    /// earlier members may have left the log while the node was down.
    fn members(&self) -> BTreeSet<ReplicaId> {
        let wanted =
            self.intent.iter().flat_map(|intent| intent.voters.iter().chain(&intent.learners));
        // A deleted replica never answers, and the repair would wait for it.
        let is_settled = self.intent.as_ref().is_some_and(|intent| intent.confirmed);
        let known = if is_settled { BTreeSet::new() } else { self.membership.members() };
        known.into_iter().chain(wanted.copied()).collect()
    }

    /// Storage has dropped all frames up to and including `start`.
    fn clip(&mut self, start: LogPoint) {
        if start.index > self.restored.local_start.index {
            self.restored.local_start = start;
            self.restored.term_starts.retain(|term| term.index > start.index);
        }
    }

    fn on_peer(&mut self, message: PeerMessage, out: &mut Vec<Output>) {
        let from = message.from;
        let ours =
            message.to == self.restored.state.replica && message.log == self.restored.state.log;
        if !ours || message.validate().is_err() || !self.members().contains(&from) {
            out.push(Output::Refused { from, refusal: Refusal::NotAMember(from) });
            return;
        }
        match message.kind {
            MessageKind::RepairRequest => {
                let answer = self.blank(MessageKind::RepairResponse, from, message.index);
                let has = self.restored.local_start.index..=self.restored.last.index;
                out.push(self.giving.begin(
                    answer,
                    message.commit,
                    has,
                    dlog_core::limits::APPEND_BYTES_MAX,
                ));
            }
            MessageKind::RepairResponse => {
                let RestoredReplica { term_starts, local_start, last, .. } = &self.restored;
                let term = |index| {
                    (index <= last.index).then(|| term_at(term_starts, local_start.term, index))
                };
                let entries = of_our_terms((!message.reject).then_some(message.entries), term);
                match self.repair.answered(self.restored.state.log, from, message.index, entries) {
                    Ok(part) => out.extend(part.map(Output::from)),
                    Err(refusal) => out.push(Output::Refused { from, refusal }),
                }
            }
            _ => {}
        }
    }

    fn blank(&self, kind: MessageKind, to: ReplicaId, index: LogIndex) -> PeerMessage {
        let ReplicaState { log, replica, term, .. } = self.restored.state;
        PeerMessage::blank(kind, (log, replica, to), term.max(Term(1)), index)
    }

    /// Deletes the replica, like [`crate::Replica::delete`].
    pub fn delete(self, ended: LogIndex, out: &mut Vec<Output>) {
        let ReplicaState { replica, log, commit, .. } = self.restored.state;
        let write = ReplicaWrite { replica, log, commit, ops: vec![WriteOp::Delete { ended }] };
        out.push(Output::Write { id: WriteId(1), write });
    }

    /// The replica's current status.
    pub fn status(&self) -> Status {
        let restored = &self.restored;
        Status {
            log: restored.state.log,
            replica: restored.state.replica,
            term: restored.state.term,
            progress: ReplicaProgress {
                is_stopped: true,
                commit: restored.state.commit,
                log_start: restored.log_start,
                log_end: restored.last.next_offset,
                term: restored.state.term,
                ..ReplicaProgress::default()
            },
            local_start: restored.local_start.index,
            local_start_offset: restored.local_start.next_offset,
            last: restored.last.index,
            persisted: restored.last.index,
            written: restored.last.index,
            applied: LogIndex::ZERO,
            state_applied: LogIndex::ZERO,
            membership: self.membership.clone(),
            membership_index: restored.state.membership_index,
            standing: self.membership.standing_of(restored.state.replica),
            change: None,
            as_of: LogIndex::ZERO,
            peers: Vec::new(),
            held_bytes: None,
            pinned_bytes: 0,
            pending_requests: 0,
            producers: 0,
            knows_who_retries: true,
            unpersisted_since: None,
            waited_ticks: 0,
            failed_fetches: 0,
            sent_snapshots: 0,
            failed_snapshots: 0,
            installed_snapshots: 0,
            faults: self.faults(),
            repaired_faults: self.repair.repaired(),
            stuck: self.stuck.clone(),
        }
    }
}

fn membership_of(restored: &RestoredReplica) -> Result<Membership, LoadError> {
    let replica = restored.state.replica;
    Membership::decode(&restored.state.membership)
        .map_err(|error| LoadError::Membership { replica, reason: error.to_string() })
}

impl From<Part> for Output {
    fn from(part: Part) -> Output {
        Output::Repair { fault: Box::new(part.fault), place: part.place, frames: part.frames }
    }
}
