//! `Replica`: the state machine of one replica of one log.
//!
//! [`Replica::step`] takes one input and returns outputs. The replica itself keeps the required
//! order: messages wait for syncs (`ready.rs`), replies for acks (`proposal.rs`), and reads for a
//! majority (`replica/reads.rs`). The clock and the seed are arguments, so the same inputs always
//! give the same outputs.

pub(crate) mod admission;
pub(crate) mod applying;
mod catching_up;
pub(crate) mod change_step;
pub(crate) mod changes;
mod compacting;
mod conditions;
pub(crate) mod disk;
pub(crate) mod early;
pub(crate) mod expiry;
mod failover;
pub(crate) mod guard;
pub(crate) mod handover;
pub(crate) mod held;
pub(crate) mod log_start;
pub(crate) mod peers;
pub(crate) mod quiescence;
pub(crate) mod reads;
pub(crate) mod repairing;
pub(crate) mod reporting;
mod room;
pub(crate) mod snapshots;
mod stall;
pub(crate) mod state_receiving;
pub(crate) mod state_sending;
mod stream;
mod tiering;
mod transacting;

use crate::error::LoadError;
use crate::giving::Giving;
use crate::input::Input;
use crate::log_view::LogView;
use crate::membership::Membership;
use crate::message::{MessageKind, PeerMessage};
use crate::options::ReplicaOptions;
use crate::output::{Output, ReplicaProgress, Role};
use crate::producers::{ProducerTable, Producers, Retries};
use crate::proposal::{PendingQueue, Reached};
use crate::ready::Driver;
use crate::repair::Repair;
use crate::replica_loader::ReplicaLoader;
use crate::snapshot::Snapshot;
use crate::topology::Topology;
use changes::Changes;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::AbortIndex;
use dlog_core::write::{Create, LogPoint, ReplicaState, RestoredReplica};
use dlog_core::{Frame, LogId, LogIndex, MonotonicTime, Offset, ReplicaId, Term};
use early::Early;
use handover::Handover;
use held::Held;
use log_start::LogStartMove;
use peers::Peers;
use raft::StateRole;
use reads::Reads;
use reporting::refuse_halted;
use snapshots::Sending;
use stall::Stall;
use state_receiving::Incoming;
use state_sending::StateSending;
use std::sync::Arc;
use stream::Stream;

/// The parts from which a loader builds a replica.
pub(crate) struct Parts {
    pub(crate) restored: RestoredReplica,
    pub(crate) membership: Membership,
    pub(crate) membership_index: LogIndex,
    pub(crate) view: LogView,
    pub(crate) table: ProducerTable,
    pub(crate) commit: LogIndex,
    /// Entries up to this index change neither membership nor producers.
    pub(crate) as_of: LogIndex,
    pub(crate) state_applied: LogIndex,
    pub(crate) commands: Vec<Frame>,
    /// The place of the state store's last command, if the log has a state machine.
    pub(crate) state_place: LogPoint,
    /// The snapshot after which the log begins, if storage doesn't know it yet.
    pub(crate) restart: Option<Box<Snapshot>>,
}

/// One replica.
///
/// Invariants ([`Replica::assert_invariants`]): between two steps the log view is the raft crate's
/// log; requests wait only on a leader, and all of them in its current term; the read bound is at
/// most the high watermark, and neither decreases.
pub struct Replica {
    log: LogId,
    replica: ReplicaId,
    options: ReplicaOptions,
    membership: Membership,
    membership_index: LogIndex,
    /// The membership must be written, because the start found a newer one in the log than storage
    /// has.
    membership_unsaid: bool,
    /// The last entry that the newest installed snapshot includes. Entries up to it change neither
    /// membership nor producers.
    as_of: LogIndex,
    /// The first readable offset.
    log_start: Offset,
    /// The log start must be written again, because storage may have an older one.
    log_start_unsaid: bool,
    moving: Option<LogStartMove>,
    /// Storage doesn't know the present state of compaction.
    compaction_unsaid: bool,
    /// The same for the state of tiering.
    tier_unsaid: bool,
    /// The start of the log in storage, while the view still begins earlier.
    dropped: Option<LogPoint>,
    driver: Driver,
    producers: Producers,
    retries: Retries,
    /// Snapshots that are being sent.
    sending: Sending,
    /// The state machine's state that is being sent to peers.
    states: StateSending,
    incoming: Option<Incoming>,
    restart: Option<Box<Snapshot>>,
    pending: PendingQueue,
    early: Early,
    recent_keys: Option<conditions::RecentKeys>,
    held: Held,
    /// Whether it counts the bytes of the log while it leads.
    counts_bytes: bool,
    reported_aborts: Option<Arc<AbortIndex>>,
    /// The last list of aborts that this replica has proposed.
    listed: LogIndex,
    reads: Reads,
    peers: Peers,
    topology: Arc<Topology>,
    repeats: failover::Repeats,
    /// The progress that was reported last.
    progress: ReplicaProgress,
    /// Committed commands that the state machine doesn't have yet. They are passed on with the
    /// first step, or when an earlier membership is durable.
    untold: Vec<Frame>,
    ticks: u64,
    state_applied: LogIndex,
    failed_fetches: u64,
    installed_snapshots: u64,
    changes: Changes,
    handover: Option<Handover>,
    stall: Stall,
    stream: Stream,
    /// See [`ReplicaProgress::durable_bytes`].
    durable_bytes: u64,
    /// The repair of this replica's damage. `giving` serves the repairs of other replicas.
    repair: Repair,
    giving: Giving,
    halted: bool,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} of {:?}: {:?}", self.replica, self.log, self.progress)
    }
}

impl Replica {
    /// Creates a new replica. Its first output creates it in storage.
    ///
    /// # Errors
    /// [`LoadError`] if the membership or the options are not valid.
    pub fn create(
        options: ReplicaOptions,
        replica: ReplicaId,
        log: LogId,
        create: Create,
        seed: u64,
        now: MonotonicTime,
        out: &mut Vec<Output>,
    ) -> Result<Replica, LoadError> {
        let restored = RestoredReplica {
            state: ReplicaState {
                commit: create.start.index,
                term: options.first_term,
                ..ReplicaState::new(replica, log, &create)
            },
            local_start: create.start,
            log_start: create.start.next_offset,
            last: create.start,
            term_starts: Vec::new(),
            producers: Some((
                create.start.index,
                ProducerTable::new(options.producers_max).encode(),
            )),
        };
        let loader = ReplicaLoader::new(restored, LogIndex::ZERO, &options)?;
        let mut created = loader.finish(options, seed)?;
        created.driver.write_create(now, create, out);
        Ok(created)
    }

    /// Builds a replica from a loader's parts.
    pub(crate) fn assemble(
        parts: Parts,
        options: ReplicaOptions,
        seed: u64,
    ) -> Result<Replica, LoadError> {
        let Parts { restored, membership, membership_index, view, table, commit, as_of, .. } =
            parts;
        let Parts { state_applied, commands, state_place, restart, .. } = parts;
        let mut random = fastrand::Rng::with_seed(seed ^ restored.state.replica.0.rotate_left(17));
        let driver =
            Driver::load(&restored, &membership, view, &options, (commit, as_of), random.u64(..))?;
        let mut replica = Replica {
            log: restored.state.log,
            replica: restored.state.replica,
            peers: Peers::new(options.election_ticks, options.heartbeat_ticks),
            topology: Arc::default(),
            repeats: failover::Repeats::default(),
            retries: Retries::new(commit.max(as_of)),
            options,
            membership,
            membership_index,
            membership_unsaid: membership_index > restored.state.membership_index,
            as_of,
            log_start: restored.log_start.max(table.log_start()),
            log_start_unsaid: table.log_start() > restored.log_start,
            moving: None,
            compaction_unsaid: true,
            tier_unsaid: true,
            dropped: None,
            progress: ReplicaProgress {
                term: Term(driver.raft().term),
                ..ReplicaProgress::default()
            },
            driver,
            producers: Producers::new(table),
            sending: Sending::default(),
            states: StateSending::new(state_place),
            incoming: None,
            restart,
            pending: PendingQueue::default(),
            early: Early::default(),
            recent_keys: None,
            reads: Reads::new(restored.state.replica, random.u64(..)),
            held: Held::new(random.u64(..)),
            counts_bytes: false,
            reported_aborts: None,
            listed: LogIndex::ZERO,
            untold: commands,
            ticks: 0,
            state_applied,
            failed_fetches: 0,
            installed_snapshots: 0,
            changes: Changes::default(),
            handover: None,
            stall: Stall::default(),
            stream: Stream::default(),
            durable_bytes: 0,
            repair: Repair::default(),
            giving: Giving::default(),
            halted: false,
        };
        if replica.log.has_state() {
            replica.driver.storage_mut().set_state_place(None);
        }
        replica.progress = replica.measure();
        Ok(replica)
    }

    /// Handles one input and appends the resulting outputs to `out`, in order.
    pub fn step(&mut self, now: MonotonicTime, input: Input, out: &mut Vec<Output>) {
        self.step_after(now, 0, input, out);
    }

    /// Handles one input, after the `ticks` that were withheld while the replica was idle
    /// (`replica/quiescence.rs`).
    pub(crate) fn step_after(
        &mut self,
        now: MonotonicTime,
        ticks: u32,
        input: Input,
        out: &mut Vec<Output>,
    ) {
        if self.halted {
            refuse_halted(&input, out);
            return;
        }
        self.begin(now, out);
        for _ in 0..ticks {
            self.on_tick(now, out);
        }
        match input {
            Input::Tick => self.on_tick(now, out),
            Input::ProposeAll(proposals) => self.propose_all(now, proposals, out),
            Input::ProposeCommand { request, command, term } => {
                self.propose_command(now, request, (command, term), out)
            }
            Input::ProposeCompaction { request, entry, term } => {
                self.propose_compaction(now, request, (entry, term), out)
            }
            Input::ProposeTier { request, entry } => self.propose_tier(now, request, &entry, out),
            Input::ProposeMarker { request, marker, at } => {
                self.propose_marker(now, request, (marker, at), out)
            }
            Input::TransactionChecked { check, result } => {
                self.on_checked(now, (check, result), out)
            }
            Input::Peer(message) => self.on_peer(message, out),
            Input::Persisted { write } => {
                if !self.driver.on_persisted(write, out) {
                    self.halt(format!("write {} was acknowledged but never made", write.0), out);
                }
                self.install_snapshot();
            }
            Input::WrittenOut { index, .. } => self.driver.on_written_out(index),
            Input::EntriesRead { fetch, result } => self.on_read(fetch, result, out),
            Input::Faulty { faults } => self.on_faulty(&faults),
            Input::Repaired { fault, result } => self.on_repaired(&fault, result),
            Input::ReadIndex { request } => self.on_read_index(request, out),
            Input::MoveLogStart { request, to } => self.move_log_start(now, request, to, out),
            Input::RetriesEnded { through } => self.retries.end(through),
            Input::ExpireProducers { through } => self.expire_producers(now, through, out),
            Input::CountBytes(counts) => self.counts_bytes = counts,
            Input::Measured { span, result } => self.on_measured(span, result),
            Input::LocalStart { start } => self.on_local_start(start, out),
            Input::TransferLeadership { to } => self.begin_handover(to),
            Input::Intend(intent) => self.on_intend(intent),
            Input::Campaign => self.on_campaign(),
            Input::Unreachable { peer } => {
                self.driver.call(|raw| raw.report_unreachable(peer.0));
                self.give_up_snapshot(peer);
            }
            Input::Blocked { peer } => self.on_blocked(peer),
            Input::Ended { peer } => self.on_ended(peer),
            Input::Applied { index } => self.on_applied(index),
            Input::StateTaken { index, state } => self.on_state_taken(index, state),
            Input::StateInstalled { index, result } => self.on_state_installed(index, result, out),
            Input::Disk(disk) => self.set_disk(disk),
            Input::Topology(topology) => self.set_topology(topology),
            Input::HasReaders => self.driver.has_readers = true,
            Input::SendCommitNotice => self.driver.send_commit_notice(),
        }
        self.advance_handover(now, out);
        self.settle(now, out);
        self.count_bytes(out);
        self.take_early(now, out);
        self.list_aborts(now, out);
        self.advance_changes(now, out);
        self.advance_repair(out);
    }

    /// Emits the outputs that a start requires, with the first step.
    fn begin(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        if let Some(snapshot) = self.restart.take() {
            self.driver.write_restart(now, &snapshot, out);
        }
        if std::mem::take(&mut self.log_start_unsaid) {
            self.driver.write_log_start(now, self.log_start, out);
        }
        if std::mem::take(&mut self.membership_unsaid) {
            self.driver.write_membership(now, self.membership_index, self.membership.encode(), out);
        }
        self.apply_commands(out);
    }

    /// Drains the raft crate and handles the result.
    fn settle(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let mut drained = None;
        self.driver.drain(now, &mut drained, out);
        self.note_role(out);
        if let Some(mut drained) = drained {
            let has_new_members = drained.membership.is_some();
            self.apply(now, &mut drained, out);
            if has_new_members {
                self.time_elections();
            }
            self.send_snapshots(drained.snapshots, out);
        } else {
            self.report_table(out);
            self.apply_commands(out);
        }
        self.ask_for_state(out);
        self.clip();
        // Whoever gets an ack must find the high watermark above it.
        self.note_progress(out);
        if self.driver.is_leader() && !self.pending.is_empty() {
            self.pending.release(self.term(), self.reached(), out);
        }
        self.reads.release(self.progress.commit, self.progress.high_watermark, out);
    }

    fn on_tick(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        self.ticks += 1;
        self.repair.tick();
        self.changes.wake();
        self.peers.tick(self.driver.commit());
        self.reads.expire(self.ticks, out);
        self.held.expire(now, out);
        self.ask_again();
        self.expire_snapshots();
        if self.log.has_state() {
            self.tick_states(out);
        }
        self.watch_progress();
        self.repeat_pre_vote();
        // A follower's timer stops while it writes: if it won an election with frames that aren't
        // durable, the crate would panic. A replica with a stuck disk couldn't lead anyway.
        let rests = self.driver.is_writing() || self.driver.disk.stuck || self.has_given_way();
        if self.abstains() {
            self.driver.tick_without_campaign();
        } else if self.driver.is_leader() || !rests {
            self.driver.call(|raw| raw.tick());
        }
        let slow = self
            .driver
            .writing_since()
            .is_some_and(|since| now.since(since) > self.options.stuck_disk);
        if (slow || self.driver.disk.stuck) && self.driver.is_leader() {
            self.begin_handover(None);
        } else if let Some(to) = self.roomier() {
            self.begin_handover(Some(to));
        }
        self.expire_recent_keys(now);
        if !self.stream.goes_on(self.ticks) {
            self.driver.note_commit(out);
        }
    }

    fn on_peer(&mut self, mut message: PeerMessage, out: &mut Vec<Output>) {
        let from = message.from;
        let checked = self.check_message(&message).and_then(|()| self.trim(&mut message));
        let snapshot = match checked.and_then(|()| self.check_snapshot(&message)) {
            Ok(snapshot) => snapshot,
            Err(refusal) => {
                out.push(Output::Refused { from, refusal });
                return;
            }
        };
        match message.kind {
            MessageKind::SnapshotResponse => return self.on_snapshot_response(&message, out),
            MessageKind::RepairRequest => return self.on_repair_request(&message, out),
            MessageKind::RepairResponse => return self.on_repair_response(message, out),
            _ => {}
        }
        self.note_snapshot_answer(&message);
        self.note_space(&mut message);
        self.stream.hear(&mut message);
        match snapshot {
            Some(snapshot) if self.needs_state(&snapshot) => {
                self.take_state_part(message, *snapshot, out)
            }
            snapshot => self.step_message(message, snapshot),
        }
    }

    /// Passes a checked message to the raft crate.
    fn step_message(&mut self, message: PeerMessage, snapshot: Option<Box<Snapshot>>) {
        let from = message.from;
        let term = message.term;
        let committed = (message.kind == MessageKind::HeartbeatResponse).then_some(message.commit);
        let is_empty_append = message.kind == MessageKind::Append && message.entries.is_empty();
        let commit_before = self.driver.commit();
        self.driver.fit_window_to(&message);
        let mut message = message.into_raft();
        if let Some(snapshot) = snapshot {
            message
                .mut_snapshot()
                .mut_metadata()
                .set_conf_state(snapshot.membership.to_conf_state());
            self.driver.offer(snapshot);
        }
        // An error only means that the crate ignored the message.
        let _ = self.driver.call(|raw| raw.step(message));
        if is_empty_append && self.driver.commit() > commit_before && !self.log.has_state() {
            self.driver.drop_answer_to_notice();
        }
        let tracked = self.driver.raft().prs().get(from.0).is_some();
        if tracked && self.driver.is_leader() && term == self.term() {
            self.peers.hear(from);
            if let Some(commit) = committed {
                self.driver.receive_commit(commit);
            }
        }
    }

    /// Reports a change of term, role or leader, after failing the requests that depended on the
    /// old one.
    fn note_role(&mut self, out: &mut Vec<Output>) {
        let role = match self.driver.raft().state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower => Role::Follower,
        };
        let term = self.term();
        let leader = self.leader();
        if (term, role, leader) == (self.progress.term, self.progress.role, self.progress.leader) {
            return;
        }
        let before = self.progress;
        // The role is reported with the offsets from before the election.
        let is_end_unknown = role == Role::Leader && before.high_watermark < before.log_end;
        let now = ReplicaProgress { term, role, leader, is_end_unknown, ..before };
        self.progress = now;
        if (now.term, now.role == Role::Leader) != (before.term, before.role == Role::Leader) {
            if before.role == Role::Leader {
                let error = self.not_leader(true);
                self.pending.fail_all(&error, out);
                self.held.fail_all(&self.not_leader(false), out);
                if !mutants::is(Mutant::OverlayKept) {
                    self.producers.drop_overlay();
                }
                self.recent_keys.take_if(|_| !mutants::is(Mutant::RecentKeysKept));
                self.handover = None;
                self.moving = None;
                self.sending.clear();
                self.forget_states();
            }
            if now.role == Role::Leader {
                self.driver.await_far_voters();
            }
            self.peers.reset();
            self.driver.peer_space.clear();
            self.changes.reset();
            self.driver.storage_mut().drop_fetches();
        }
        if (now.term, now.leader) != (before.term, before.leader) {
            let text = "the leader changed while the read waited; ask again";
            let error = ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Replication, text);
            self.reads.fail_unconfirmed(&error, out);
            // Without a leader, the turns after the last one still hold.
            if now.leader.is_some() {
                self.time_elections();
            }
        }
        out.push(Output::Role(now));
    }

    /// The last index that satisfies each kind of ack. Only for leaders.
    fn reached(&self) -> Reached {
        let (quorum, leader) = match (self.driver.commit(), self.driver.persisted()) {
            (_, leader) if mutants::is(Mutant::AckedOnLeader) => (leader, leader),
            (commit, leader) if mutants::is(Mutant::LearnerCounted) => (
                self.membership
                    .learners
                    .iter()
                    .map(|id| self.matched(*id).min(leader))
                    .fold(commit, Ord::max),
                leader,
            ),
            reached => reached,
        };
        let mut all = quorum.min(leader);
        for voter in self.membership.voting().filter(|voter| *voter != self.replica) {
            let matched = self.matched(voter);
            if self.peers.is_awaited(voter, matched) {
                all = all.min(matched);
            }
        }
        Reached { quorum, leader, all }
    }

    fn matched(&self, member: ReplicaId) -> LogIndex {
        LogIndex(self.driver.raft().prs().get(member.0).map_or(0, |progress| progress.matched))
    }

    fn leader(&self) -> Option<ReplicaId> {
        let leader = self.driver.raft().leader_id;
        (leader != 0).then_some(ReplicaId(leader))
    }

    /// Stops this replica for good and fails all waiting requests.
    fn halt(&mut self, reason: String, out: &mut Vec<Output>) {
        self.halted = true;
        let text = format!("the replica has stopped: {reason}");
        self.fail_all(&ErrorDetail::unknown(ErrorCode::Internal, Stage::Replication, text), out);
        out.push(Output::Fatal { reason });
    }

    /// Fails every waiting request.
    fn fail_all(&mut self, error: &ErrorDetail, out: &mut Vec<Output>) {
        self.pending.fail_all(error, out);
        self.early.fail_all(error, out);
        self.held.fail_all(error, out);
        self.reads.fail_all(error, out);
    }
}
