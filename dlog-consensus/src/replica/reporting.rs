//! Reports about a replica, and its invariants.

use super::{Replica, stream};
use crate::input::Input;
use crate::membership::{Membership, Standing};
use crate::output::{Output, ReplicaProgress};
use crate::status::{PeerStatus, Status};
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogId, LogIndex, Offset, ReplicaId};
use std::time::Duration;

impl Replica {
    /// The replica's id.
    pub fn id(&self) -> ReplicaId {
        self.replica
    }

    /// The id of the replica's log.
    pub fn log(&self) -> LogId {
        self.log
    }

    /// Whether this replica leads.
    pub fn is_leader(&self) -> bool {
        !self.halted && self.driver.is_leader()
    }

    /// The replica's progress, with its role and the known leader.
    pub fn progress(&self) -> ReplicaProgress {
        self.progress
    }

    pub(super) fn measure(&self) -> ReplicaProgress {
        let view = &self.driver.storage().view;
        let commit = self.driver.commit();
        let high_watermark =
            view.offset_after(commit).expect("every frame above the applied one is pinned");
        // Segments are reset only after the snapshot is durable. Until then they may contain frames
        // that were never committed, so the read bound stays where it was.
        let is_reset = self.driver.is_installing() || view.awaits_reset;
        let read_bound = if is_reset {
            self.progress.read_bound
        } else if mutants::is(Mutant::ReadPastWritten) {
            high_watermark
        } else if mutants::is(Mutant::ReadUncommitted) {
            view.written().next_offset
        } else {
            high_watermark.min(view.written().next_offset)
        };
        let durable_bound = if is_reset {
            self.progress.durable_bound
        } else {
            view.offset_after(view.applied()).expect("the next frame is pinned").max(read_bound)
        };
        let log_end = view.last().next_offset;
        let log_start = self.log_start;
        let open_from = self.open_from();
        let has_transactions = self.has_transactions();
        let is_end_unknown = self.is_end_unknown(high_watermark);
        let progress = ReplicaProgress {
            high_watermark,
            is_end_unknown,
            commit,
            read_bound,
            log_end,
            log_start,
            ..self.progress
        };
        ReplicaProgress {
            open_from,
            has_transactions,
            durable_bound,
            durable_bytes: self.durable_bytes,
            ..progress
        }
    }

    /// Whether this is a leader whose log may have acknowledged records after this point.
    fn is_end_unknown(&self, high_watermark: Offset) -> bool {
        let has_more = high_watermark < self.driver.storage().view.last().next_offset;
        has_more && self.driver.is_leader() && !self.driver.raft().commit_to_current_term()
    }

    pub(super) fn note_progress(&mut self, out: &mut Vec<Output>) {
        let progress = self.measure();
        if progress == self.progress {
            return;
        }
        let before = std::mem::replace(&mut self.progress, progress);
        assert!(
            progress.commit >= before.commit,
            "the commit index went from {} to {}",
            before.commit,
            progress.commit
        );
        assert!(
            progress.high_watermark >= before.high_watermark
                && progress.read_bound >= before.read_bound
        );
        assert!(progress.durable_bound >= before.durable_bound);
        out.push(Output::Progress(progress));
    }

    /// The log's current membership.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// How long the followers may wait for the newest commit index; `None` if it has been sent.
    pub(crate) fn commit_notice_delay(&self) -> Option<Duration> {
        let delay = || {
            if self.followers_can_wait() {
                stream::NOTICE_AFTER
            } else {
                self.options.commit_notice_after
            }
        };
        (!self.halted && self.driver.needs_commit_notice()).then(delay)
    }

    /// The replica's current status.
    pub fn status(&self) -> Status {
        let view = &self.driver.storage().view;
        Status {
            log: self.log,
            replica: self.replica,
            term: self.term(),
            progress: self.progress,
            local_start: view.local_start().index,
            local_start_offset: view.local_start().next_offset,
            last: view.last().index,
            persisted: self.driver.persisted(),
            written: view.written().index,
            applied: view.applied(),
            state_applied: self.state_applied,
            membership: self.membership.clone(),
            membership_index: self.membership_index,
            standing: self.membership.standing_of(self.replica),
            change: self.change_status(),
            peers: if self.driver.is_leader() { self.peer_statuses() } else { Vec::new() },
            held_bytes: self.held_bytes(),
            pinned_bytes: view.pinned_bytes(),
            pending_requests: self.pending.len()
                + self.early.len()
                + self.held.len()
                + self.reads.len(),
            producers: self.producers.table().len(),
            knows_who_retries: self.knows_who_retries(),
            unpersisted_since: self.driver.writing_since(),
            waited_ticks: self.waited_ticks(),
            failed_fetches: self.failed_fetches,
            as_of: self.as_of,
            sent_snapshots: self.sending.sent(),
            failed_snapshots: self.sending.failed(),
            installed_snapshots: self.installed_snapshots,
            faults: self.repair.statuses(),
            repaired_faults: self.repair.repaired(),
            stuck: None,
        }
    }

    fn peer_statuses(&self) -> Vec<PeerStatus> {
        let status = |member: ReplicaId| {
            let ours = member == self.replica;
            let matched = self.matched(member);
            let standing = self.membership.standing_of(member)?;
            Some(PeerStatus {
                replica: member,
                voter: standing != Standing::Learner,
                standing,
                matched,
                silent_ticks: if ours { Some(0) } else { self.peers.silent_ticks(member) },
                in_sync: if ours {
                    self.peers.keeps_up(member, matched)
                } else {
                    self.peers.in_sync(member, matched)
                },
                has_room: self.has_room(member),
                is_blocked: self.is_blocked(member),
            })
        };
        self.membership.members().into_iter().filter_map(status).collect()
    }

    /// The encoded producer table and the last entry that it includes. `None` for a log with a
    /// state machine, while a snapshot is being installed, and while a membership isn't durable: a
    /// start looks for membership changes only after the table's entry. The entry is committed. It
    /// is durable here, unless it comes from a snapshot: then this log may end before it.
    pub fn producer_table(&self) -> Option<(LogIndex, Bytes)> {
        let durable = !self.driver.is_installing() && !self.driver.is_writing_membership();
        (durable && !self.log.has_state())
            .then(|| (self.table_index(), self.producers.table().encode()))
    }

    /// The last entry that the producer table includes.
    pub(crate) fn table_index(&self) -> LogIndex {
        let known = if mutants::is(Mutant::StateOfApplied) { LogIndex::ZERO } else { self.as_of };
        self.driver.storage().view.applied().max(known)
    }

    /// Deletes the replica, which the catalogue has removed as of the group 0 index `ended`. All
    /// waiting requests fail, and the last write deletes the replica's data.
    pub fn delete(mut self, ended: LogIndex, out: &mut Vec<Output>) {
        let text = "the replica was removed from this node; ask for the partition's leader again";
        let error = ErrorDetail::unknown(ErrorCode::NotLeader, Stage::Replication, text);
        self.fail_all(&error, out);
        self.driver.write_delete(ended, out);
    }

    /// Panics if an invariant is broken. Tests call it after every step, so it must be cheap.
    pub fn assert_invariants(&self) {
        let view = &self.driver.storage().view;
        let raft = self.driver.raft();
        view.assert_invariants();
        assert_eq!(view.last().index.0, raft.raft_log.last_index(), "the view is the crate's log");
        if !self.driver.is_installing() {
            assert_eq!(
                view.applied().0,
                raft.raft_log.applied,
                "what is applied is applied on both sides"
            );
            assert_eq!(&self.membership, self.driver.membership(), "the membership is the crate's");
        }
        let counted = raft.prs().conf().to_conf_state();
        let ours = self.driver.membership().to_conf_state();
        assert!(
            raft_proto::conf_state_eq(&counted, &ours),
            "the crate counts with {counted:?}, here it is {ours:?}"
        );
        assert!(
            !self.driver.is_leader() || self.driver.membership().is_voter(self.replica),
            "only a voter leads"
        );
        assert!(raft.raft_log.unstable_entries().is_empty(), "every entry is in the view");
        assert!(
            self.pending.len() + self.early.len() + self.held.len() == 0 || self.driver.is_leader(),
            "requests wait only on a leader"
        );
        assert!(self.progress.read_bound <= self.progress.high_watermark);
        assert!(self.progress.high_watermark <= self.progress.log_end);
    }
}

/// Answers the requests in an input to a stopped replica.
pub(super) fn refuse_halted(input: &Input, out: &mut Vec<Output>) {
    let text = "the replica has stopped after a fault; the node's log has the reason";
    let error = ErrorDetail::rejected(ErrorCode::Internal, Stage::Replication, text);
    input.refuse(&error, out);
}
