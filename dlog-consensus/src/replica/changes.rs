//! Changes a log's membership to the one that the catalogue wants. Only the leader does this, one
//! safe step at a time (`change_step.rs`).
//!
//! Nothing is proposed while the log may have a configuration entry that isn't applied: the crate
//! would silently replace the proposal by an empty entry. It may do so for other reasons, too, so
//! the next step always follows from the applied membership, never from a proposal. The leader also
//! waits until it has applied an entry of its own term, because only then it knows the last
//! membership.
//!
//! When the membership is as intended, the leader asks a majority whether it still leads. Then it
//! confirms the membership, together with an index up to which the log can have no other
//! membership. These indexes increase from one confirmation to the next, even if the leader
//! changes.

use super::Replica;
use super::change_step::{Step, next_step};
use crate::configuration::{Change, ChangeEntry};
use crate::membership::Membership;
use crate::output::Output;
use crate::status::{ChangeStatus, ChangeStep};
use bytes::Bytes;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{FrameKind, LogIndex, MonotonicTime, ReplicaId};
use dlog_replication::Intent;

/// Election timeouts before a leader asks again whether it still leads.
const ASK_ELECTIONS: u64 = 1;
/// Election timeouts before a confirmation that the catalogue doesn't have yet is sent again.
const SAY_ELECTIONS: u64 = 4;

/// A read index request that was sent when the membership matched the intent.
#[derive(Clone, Debug)]
struct Asked {
    intent: LogIndex,
    context: Vec<u8>,
    /// The tick at which the request is repeated.
    again: u64,
    /// The commit index that a majority has confirmed.
    confirmed: Option<LogIndex>,
}

/// A replica's knowledge of the intended change.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The newest intent. A follower keeps it in case it becomes leader.
    intent: Option<Intent>,
    /// The tick at which the intent arrived.
    since: u64,
    /// The next step may be possible and must be looked for.
    due: bool,
    asked: Option<Asked>,
    /// The last confirmed intent of this term, and the tick at which the confirmation is repeated.
    said: Option<(LogIndex, u64)>,
}

impl Changes {
    /// Makes the next tick look for a step.
    pub(crate) fn wake(&mut self) {
        self.due = true;
    }

    /// Forgets questions and confirmations after a change of term or role.
    pub(crate) fn reset(&mut self) {
        (self.asked, self.said, self.due) = (None, None, true);
    }

    /// Whether the catalogue has confirmed the newest intent, and no question is pending.
    pub(crate) fn are_settled(&self) -> bool {
        self.asked.is_none() && self.intent.as_ref().is_none_or(|intent| intent.confirmed)
    }

    /// Handles the answer to the leader's own question. Returns `false` if the answer belongs to a
    /// client's read.
    pub(crate) fn take_answer(&mut self, context: &Bytes, index: LogIndex) -> bool {
        let ours = self.asked.as_mut().filter(|asked| asked.context[..] == context[..]);
        let is_ours = ours.is_some();
        if let Some(asked) = ours {
            asked.confirmed = Some(index);
            self.due = true;
        }
        is_ours
    }

    /// Takes an intent unless it is older than the newest that is known.
    fn take_intent(&mut self, intent: Intent, tick: u64) {
        match &mut self.intent {
            Some(known) if known.version > intent.version => {}
            Some(known) if known.version == intent.version => known.confirmed |= intent.confirmed,
            known => {
                *known = Some(intent);
                self.since = tick;
            }
        }
        self.due = true;
    }
}

impl Replica {
    pub(super) fn on_intend(&mut self, intent: Intent) {
        match intent.validate() {
            Ok(()) => self.changes.take_intent(intent, self.ticks),
            Err(reason) => {
                let version = intent.version.0;
                tracing::warn!(
                    log = self.log.0,
                    replica = self.replica.0,
                    version,
                    reason,
                    "a requested membership change is ignored"
                );
            }
        }
    }

    /// Adopts and writes the membership of the newest committed entries.
    pub(super) fn take_membership(
        &mut self,
        now: MonotonicTime,
        index: LogIndex,
        membership: Membership,
        out: &mut Vec<Output>,
    ) {
        self.driver.write_membership(now, index, membership.encode(), out);
        let left = self.membership.contains(self.replica) && !membership.contains(self.replica);
        tracing::debug!(
            log = self.log.0,
            replica = self.replica.0,
            %index,
            left,
            "the membership changed"
        );
        (self.membership, self.membership_index) = (membership, index);
        self.changes.wake();
    }

    /// Takes the next step of a membership change, if one is possible.
    pub(super) fn advance_changes(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        if !std::mem::take(&mut self.changes.due) || !self.may_change() {
            return;
        }
        match self.next_change() {
            Step::Rest | Step::Wait(_) => self.changes.asked = None,
            Step::Propose(change) => {
                self.changes.asked = None;
                let intent =
                    self.changes.intent.as_ref().map_or(LogIndex::ZERO, |intent| intent.version);
                let payload = ChangeEntry { change, intent }.encode();
                // If there is no room for the entry, the next tick tries again.
                let _ = self.propose_entry(now, FrameKind::Configuration, payload, None, out);
            }
            Step::HandOver => {
                if self.successor().is_some_and(|to| self.is_ready_to_lead(to)) {
                    self.begin_handover(None);
                    self.advance_handover(now, out);
                    self.settle(now, out);
                }
            }
            Step::Reached => self.confirm(now, out),
        }
    }

    fn may_change(&self) -> bool {
        let raft = self.driver.raft();
        let leads = self.is_leader() && !self.is_handing_over();
        leads
            && raft.apply_to_current_term()
            && (!self.driver.is_configuring() || mutants::is(Mutant::ChangeInFlight))
    }

    fn next_change(&self) -> Step {
        next_step(self.replica, &self.membership, self.changes.intent.as_ref(), |replica| {
            self.is_caught_up(replica)
        })
    }

    /// Whether a replica is in sync, and has all entries from before this leader's term. It must
    /// also have been heard after the intent came: earlier messages may have been queued while this
    /// process was paused.
    fn is_caught_up(&self, replica: ReplicaId) -> bool {
        let matched = self.matched(replica);
        let view = &self.driver.storage().view;
        let heard_since = self
            .peers
            .silent_ticks(replica)
            .is_some_and(|silent| self.ticks - silent > self.changes.since);
        heard_since
            && self.peers.in_sync(replica, matched)
            && view.term(matched) == Some(self.term())
    }

    /// Whether a peer was heard lately and knows that it is a voter. Before it has applied that
    /// membership, it would not campaign.
    pub(super) fn is_ready_to_lead(&self, peer: ReplicaId) -> bool {
        let silent = self.peers.silent_ticks(peer).unwrap_or(u64::MAX);
        let knows = self
            .driver
            .raft()
            .prs()
            .get(peer.0)
            .is_some_and(|peer| peer.committed_index >= self.membership_index.0);
        silent <= u64::from(self.options.election_ticks) && knows
    }

    /// Confirms that the membership matches the intent, after a majority has confirmed that this
    /// replica leads.
    fn confirm(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let Some((version, confirmed)) =
            self.changes.intent.as_ref().map(|intent| (intent.version, intent.confirmed))
        else {
            return;
        };
        let ticks = self.ticks;
        let election = u64::from(self.options.election_ticks);
        if confirmed
            || self.changes.said.is_some_and(|(said, again)| said == version && ticks < again)
        {
            self.changes.asked = None;
            return;
        }
        match self.changes.asked.take().filter(|asked| asked.intent == version) {
            Some(Asked { confirmed: Some(index), .. }) => {
                self.changes.said = Some((version, ticks + SAY_ELECTIONS * election));
                let membership = Box::new(self.membership.clone());
                out.push(Output::Confirmed {
                    intent: version,
                    membership_index: index,
                    membership,
                });
            }
            Some(asked) if ticks < asked.again => self.changes.asked = Some(asked),
            _ => {
                let context = self.reads.next_context();
                let again = ticks + ASK_ELECTIONS * election;
                let asked =
                    Asked { intent: version, context: context.clone(), again, confirmed: None };
                self.changes.asked = Some(asked);
                self.driver.call(|raw| raw.read_index(context));
                self.settle(now, out);
                // A single voter gets its answer at once.
                self.changes.due |=
                    self.changes.asked.as_ref().is_some_and(|asked| asked.confirmed.is_some());
            }
        }
    }

    /// The state of a membership change. `None` if there is none, and on followers.
    pub(super) fn change_status(&self) -> Option<ChangeStatus> {
        if !self.is_leader() {
            return None;
        }
        let intent = self.changes.intent.as_ref();
        let (step, waits_for) = match self.next_change() {
            Step::Rest => return None,
            Step::Wait(replicas) => (ChangeStep::CatchUp, replicas.into_iter().collect()),
            Step::Propose(Change::AddLearner(replica)) => (ChangeStep::AddLearner, vec![replica]),
            Step::Propose(Change::RemoveLearner(replica)) => {
                (ChangeStep::RemoveLearner, vec![replica])
            }
            Step::Propose(Change::Enter(_)) => (ChangeStep::EnterJoint, Vec::new()),
            Step::Propose(Change::Leave) => (ChangeStep::LeaveJoint, Vec::new()),
            Step::HandOver => (ChangeStep::HandOver, self.successor().into_iter().collect()),
            Step::Propose(Change::Note) => (ChangeStep::Confirm, Vec::new()),
            Step::Reached if intent.is_some_and(|intent| intent.confirmed) => {
                (ChangeStep::Done, Vec::new())
            }
            Step::Reached => (ChangeStep::Confirm, Vec::new()),
        };
        Some(ChangeStatus { intent: intent.map(|intent| intent.version), step, waits_for })
    }
}
