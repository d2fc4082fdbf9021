//! The driver of `raft::RawNode`: the only place that touches `Ready`, `LightReady` and
//! `advance_*`.
//!
//! Every call into the crate is followed by a drain of its `Ready`. So between two inputs the
//! [`LogView`] equals the crate's log. A `Ready` becomes at most one write. These messages may
//! leave before that write is durable:
//!
//! * a leader's messages, if no hard state is still waiting for the disk: then its current term and
//!   vote are durable, and after a restart this replica can't lead the same term with other
//!   entries;
//! * a follower's answer to a heartbeat, on the same condition: it promises nothing about the log,
//!   and the leader must not take a follower with a slow disk for dead;
//! * a follower's read index request, and its report of how much of a state has arrived, on the
//!   same condition;
//! * no others: a follower's and a candidate's messages wait for every earlier write.
//!
//! The crate learns of durable writes in their order (`on_persist_ready`), and counts a leader's
//! own entries only then.
//!
//! A snapshot resets the log in one write. Until that write is durable, storage may still report
//! older frames as durable or written out. So the reset counts as a truncation of all entries after
//! the snapshot's point.

mod configuring;
mod hearing;
mod notice;
mod sending;
mod window;

use crate::election::{Delays, ElectionTimer};
use crate::error::LoadError;
use crate::log_view::LogView;
use crate::membership::Membership;
use crate::message::{MessageKind, PeerMessage, kind_of};
use crate::options::ReplicaOptions;
use crate::output::{FetchId, Output, WriteId};
use crate::raft_storage::RaftStorage;
use crate::snapshot::Snapshot;
use bytes::Bytes;
use dlog_core::batch::BatchHeader;
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{Create, LogPoint, ReplicaWrite, RestoredReplica, WriteOp};
use dlog_core::{
    DiskState, Frame, FrameKind, LogId, LogIndex, MonotonicTime, Offset, ReplicaId, SpaceLevel,
    Term,
};
use raft::{Raft, RawNode, Ready, SnapshotStatus, StateRole};
use raft_proto::eraftpb::{Entry, HardState, Message};
use std::collections::{BTreeMap, VecDeque};
use window::Windows;

/// A write that isn't durable yet.
struct Outstanding {
    id: WriteId,
    /// The last `Ready` that is durable with it.
    ready: u64,
    hard_state: bool,
    frames: bool,
    membership: bool,
    /// The write truncates the log from this index on.
    cut: Option<LogIndex>,
    /// The write resets the log to this snapshot.
    snapshot: Option<Box<Snapshot>>,
    since: MonotonicTime,
    messages: Vec<PeerMessage>,
}

/// The content of a drained `Ready` that the replica must handle.
#[derive(Default)]
pub(crate) struct Drained {
    /// Entries that are committed and durable here, in order.
    pub(crate) committed: Vec<Frame>,
    /// The new membership and the entry of its last change, if these entries changed it.
    pub(crate) membership: Option<(LogIndex, Membership)>,
    /// Confirmed reads: context and index.
    pub(crate) reads: Vec<(Bytes, LogIndex)>,
    /// Snapshots to send, still without their content.
    pub(crate) snapshots: Vec<PeerMessage>,
}

/// The raft crate's node, with its pending writes and messages.
///
/// Invariants: write ids rise; `outstanding` holds every write with operations that isn't durable,
/// in order.
pub(crate) struct Driver {
    raw: RawNode<RaftStorage>,
    election: ElectionTimer,
    windows: Windows,
    replica: ReplicaId,
    log: LogId,
    /// The crate's membership, as dlog's type.
    membership: Membership,
    /// The last entry that the newest snapshot's membership includes. Entries up to it don't change
    /// the membership.
    as_of: LogIndex,
    /// Term and vote as last written.
    hard_state: (u64, u64),
    last_write: u64,
    noted_commit: u64,
    outstanding: VecDeque<Outstanding>,
    /// The number of outstanding writes with a hard state, a truncation and a membership. They are
    /// counted because every step needs them, and a slow disk makes the queue long.
    hard_states: usize,
    cuts: usize,
    memberships: usize,
    /// The last `Ready` that is durable. The crate may not know it yet.
    durable: u64,
    /// The snapshot of the message that is being stepped.
    offered: Option<Box<Snapshot>>,
    /// A snapshot whose write is durable. The crate and the replica don't know it yet.
    installed: Option<Box<Snapshot>>,
    /// What the node's disk allows.
    pub(crate) disk: DiskState,
    /// The last commit index that a leader has sent to all reachable followers.
    sent_commit: u64,
    /// Whether this replica has been read while it followed.
    pub(crate) has_readers: bool,
    /// The free space that a leader's peers have reported in this term.
    pub(crate) peer_space: BTreeMap<ReplicaId, SpaceLevel>,
}

impl Driver {
    /// Starts the crate on a restored log. The loader has checked everything that could make the
    /// crate panic.
    pub(crate) fn load(
        restored: &RestoredReplica,
        membership: &Membership,
        view: LogView,
        options: &ReplicaOptions,
        (commit, as_of): (LogIndex, LogIndex),
        seed: u64,
    ) -> Result<Driver, LoadError> {
        let replica = restored.state.replica;
        let log = restored.state.log;
        let vote = restored.state.vote.map_or(0, |vote| vote.0);
        let state = HardState {
            term: restored.state.term.0,
            vote,
            commit: commit.0,
            ..HardState::default()
        };
        let config = options.raft_config(log, replica, commit.0)?;
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let storage = RaftStorage::new(view, state, membership.clone());
        let mut raw = RawNode::new(&config, storage, &logger)
            .map_err(|error| LoadError::Options { replica, reason: error.to_string() })?;
        let mut election = ElectionTimer::new(seed, options.election_ticks);
        election.settle(&mut raw.raft);
        let hard_state = (raw.raft.term, raw.raft.vote);
        // The stored commit index may be older than the one that other replicas reported. The next
        // tick stores the newer one.
        let noted_commit = restored.state.commit.0;
        Ok(Driver {
            raw,
            election,
            windows: Windows::new(options),
            replica,
            log,
            membership: membership.clone(),
            as_of,
            hard_state,
            last_write: 0,
            noted_commit,
            outstanding: VecDeque::new(),
            hard_states: 0,
            cuts: 0,
            memberships: 0,
            durable: 0,
            offered: None,
            installed: None,
            disk: DiskState::default(),
            sent_commit: 0,
            has_readers: false,
            peer_space: BTreeMap::new(),
        })
    }

    pub(crate) fn raft(&self) -> &Raft<RaftStorage> {
        &self.raw.raft
    }

    pub(crate) fn storage(&self) -> &RaftStorage {
        self.raw.store()
    }

    pub(crate) fn storage_mut(&mut self) -> &mut RaftStorage {
        self.raw.mut_store()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Whether this replica asks for votes or pre-votes.
    pub(crate) fn is_candidate(&self) -> bool {
        matches!(self.raw.raft.state, StateRole::Candidate | StateRole::PreCandidate)
    }

    pub(crate) fn commit(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.committed)
    }

    pub(crate) fn persisted(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.persisted)
    }

    /// Whether a write of this replica is not yet durable.
    pub(crate) fn is_writing(&self) -> bool {
        !self.outstanding.is_empty()
    }

    /// Whether frames are not yet durable.
    pub(crate) fn is_writing_frames(&self) -> bool {
        self.outstanding.iter().any(|write| write.frames)
    }

    /// Whether the log was reset to a snapshot whose write isn't durable.
    pub(crate) fn is_installing(&self) -> bool {
        self.installing_as_of().is_some()
    }

    /// The last entry that the state of the newest snapshot includes, while the snapshot is being
    /// installed.
    pub(crate) fn installing_as_of(&self) -> Option<LogIndex> {
        // Every snapshot counts as a truncation, so the search ends with the last of these.
        let cuts = self.outstanding.iter().filter(|write| write.cut.is_some()).take(self.cuts);
        let written = cuts.filter_map(|write| write.snapshot.as_ref());
        written.chain(&self.installed).map(|snapshot| snapshot.as_of).max()
    }

    /// When the oldest outstanding write was made.
    pub(crate) fn writing_since(&self) -> Option<MonotonicTime> {
        self.outstanding.front().map(|write| write.since)
    }

    /// Multiplies the election timeout by `times` from now on.
    pub(crate) fn put_off_elections(&mut self, times: u32) {
        self.election.put_off(times);
    }

    pub(crate) fn delay_elections(&mut self, delays: Delays) {
        self.election.delays = delays;
        self.election.settle(&mut self.raw.raft);
    }

    /// Calls the crate. Its `Ready` must be drained before the next input.
    pub(crate) fn call<R>(&mut self, call: impl FnOnce(&mut RawNode<RaftStorage>) -> R) -> R {
        let result = call(&mut self.raw);
        self.election.settle(&mut self.raw.raft);
        result
    }

    /// Sends every peer as many entries as its window allows. The crate itself sends one message
    /// for a proposal of any size, and the rest only after the peer's next answer.
    pub(crate) fn fill_windows(&mut self) {
        let last = self.raw.raft.raft_log.last_index();
        let peers =
            self.raw.raft.prs().iter().map(|(id, _)| *id).filter(|peer| *peer != self.replica.0);
        // This is mostly empty, and then allocates nothing.
        let behind = Vec::from_iter(peers.filter(|peer| self.next_for(*peer, last).is_some()));
        for peer in behind {
            while let Some(next) = self.next_for(peer, last) {
                self.raw.raft.send_append(peer);
                if self.next_for(peer, last) == Some(next) {
                    // Its entries must be read first.
                    break;
                }
            }
        }
    }

    /// The next index to send to a peer whose window has room.
    fn next_for(&self, peer: u64, last: u64) -> Option<u64> {
        let progress = self.raw.raft.prs().get(peer).filter(|progress| !progress.is_paused());
        progress.map(|progress| progress.next_idx).filter(|next| *next <= last)
    }

    /// Sends read frames to the peers that wait for them.
    pub(crate) fn entries_read(&mut self, fetch: FetchId, frames: Vec<Frame>) -> bool {
        let Some(contexts) = self.storage_mut().begin_fetched(fetch, frames) else { return false };
        for context in contexts {
            self.call(|raw| raw.on_entries_fetched(context));
        }
        self.storage_mut().end_fetched();
        true
    }

    /// Removes the frames up to and including `start`, which storage has dropped.
    pub(crate) fn clip(&mut self, start: LogPoint) {
        self.storage_mut().clip(start);
    }

    /// Sets the content of the snapshot that the next message carries.
    pub(crate) fn offer(&mut self, snapshot: Box<Snapshot>) {
        self.offered = Some(snapshot);
    }

    /// Removes and returns the snapshot whose write has become durable.
    pub(crate) fn take_installed(&mut self) -> Option<Box<Snapshot>> {
        // While a truncation isn't durable, the crate doesn't know of the installation yet.
        if self.cuts == 0 { self.installed.take() } else { None }
    }

    /// Reports whether a snapshot has arrived at a peer.
    pub(crate) fn report_snapshot(&mut self, peer: ReplicaId, arrived: bool) {
        let status = if arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.call(|raw| raw.report_snapshot(peer.0, status));
    }

    /// Writes the committed log start. Repeating it is harmless: the log start never decreases.
    pub(crate) fn write_log_start(
        &mut self,
        now: MonotonicTime,
        offset: Offset,
        out: &mut Vec<Output>,
    ) {
        self.write(now, 0, vec![WriteOp::LogStart(offset)], None, out);
    }

    /// Resets the stored log to the snapshot whose state was found at the start. The term is at
    /// least that of the snapshot's point.
    pub(crate) fn write_restart(
        &mut self,
        now: MonotonicTime,
        snapshot: &Snapshot,
        out: &mut Vec<Output>,
    ) {
        let (term, vote) = self.hard_state;
        let mut ops = vec![WriteOp::HardState {
            term: Term(term),
            vote: (vote != 0).then_some(ReplicaId(vote)),
        }];
        ops.extend(snapshot.ops(self.log));
        self.write(now, 0, ops, None, out);
    }

    /// Makes the first write of a new replica. All its messages wait until the write is durable.
    /// The write includes the first term, because the crate takes that for written.
    pub(crate) fn write_create(
        &mut self,
        now: MonotonicTime,
        create: Create,
        out: &mut Vec<Output>,
    ) {
        let mut ops = vec![WriteOp::Create(create)];
        let term = Term(self.hard_state.0);
        if term > Term::ZERO {
            ops.push(WriteOp::HardState { term, vote: None });
        }
        self.write(now, 0, ops, None, out);
    }

    /// Makes the last write of a replica, which deletes it.
    pub(crate) fn write_delete(&mut self, ended: LogIndex, out: &mut Vec<Output>) {
        let (id, write) = self.next_write(vec![WriteOp::Delete { ended }]);
        out.push(Output::Write { id, write });
    }

    /// Whether no write has included the newest commit index.
    pub(crate) fn owes_commit(&self) -> bool {
        self.raw.raft.raft_log.committed > self.noted_commit
    }

    /// Writes the commit index if no other write has included it. This needs no sync.
    pub(crate) fn note_commit(&mut self, out: &mut Vec<Output>) {
        if self.owes_commit() {
            let (id, write) = self.next_write(Vec::new());
            out.push(Output::Write { id, write });
        }
    }

    /// Handles that all writes up to `write` are durable. Returns `false` if there was no such
    /// write.
    pub(crate) fn on_persisted(&mut self, write: WriteId, out: &mut Vec<Output>) -> bool {
        if write.0 > self.last_write {
            return false;
        }
        while self.outstanding.front().is_some_and(|oldest| oldest.id <= write) {
            if let Some(done) = self.outstanding.pop_front() {
                self.durable = self.durable.max(done.ready);
                self.hard_states -= usize::from(done.hard_state);
                self.memberships -= usize::from(done.membership);
                self.cuts -= usize::from(done.cut.is_some());
                done.messages.into_iter().for_each(|message| sending::release(message, out));
                self.installed = done.snapshot.or(self.installed.take());
            }
        }
        debug_assert!(
            !self.outstanding.is_empty() || self.hard_states + self.memberships + self.cuts == 0,
            "the counters count only outstanding writes"
        );
        // The crate takes a durable entry for the one it has now if index and term are the same.
        // While a truncation isn't durable, it may be another entry that was appended, truncated
        // and appended again. The crate then learns of it together with the truncation.
        if self.cuts == 0 {
            let durable = self.durable;
            self.call(|raw| raw.on_persist_ready(durable));
            if let Some(applied) = self.installed.as_ref().map(|snapshot| snapshot.point.index.0) {
                self.call(|raw| raw.advance_apply_to(applied));
            }
        }
        true
    }

    /// Handles that frames up to `index` are in segments. While a truncation isn't durable, the
    /// report may be about truncated frames, so only frames before the truncation count.
    pub(crate) fn on_written_out(&mut self, index: LogIndex) {
        let cut = match self.cuts {
            0 => None,
            _ => self.outstanding.iter().filter_map(|write| write.cut).min(),
        };
        let index = cut.map_or(index, |from| index.min(from.previous()));
        let is_installing =
            cut.is_some() && self.outstanding.iter().any(|write| write.snapshot.is_some());
        let view = &mut self.storage_mut().view;
        view.awaits_reset &= is_installing;
        view.set_written(index);
    }

    /// Takes everything that the crate has ready and turns it into outputs. Most steps leave
    /// `drained` at `None`.
    pub(crate) fn drain(
        &mut self,
        now: MonotonicTime,
        drained: &mut Option<Drained>,
        out: &mut Vec<Output>,
    ) {
        loop {
            while self.raw.has_ready() {
                let messages = std::mem::take(&mut self.raw.raft.msgs);
                // A `Ready` is dear, and messages alone need none.
                if messages.is_empty() || self.raw.has_ready() {
                    self.drain_one(now, messages, drained, out);
                } else {
                    self.send_drained(messages, drained, out);
                }
            }
            if !self.is_leader() || !self.fit_windows() {
                break;
            }
            self.fill_windows();
        }
        if self.is_leader() {
            self.ask_for_entries(out);
        } else {
            self.windows.clear();
            self.storage_mut().drop_fetches();
        }
        self.offered = None;
    }

    fn drain_one(
        &mut self,
        now: MonotonicTime,
        messages: Vec<Message>,
        drained: &mut Option<Drained>,
        out: &mut Vec<Output>,
    ) {
        let mut ready = self.raw.ready();
        let number = ready.number();
        let mut ops = Vec::new();
        let snapshot = self.reset(&ready, &mut ops);
        self.append(ready.take_entries(), &mut ops);
        let hard_state = ready.hs().map_or(self.hard_state, |state| (state.term, state.vote));
        if hard_state != self.hard_state {
            self.hard_state = hard_state;
            let (term, vote) = hard_state;
            ops.push(WriteOp::HardState {
                term: Term(term),
                vote: (vote != 0).then_some(ReplicaId(vote)),
            });
        }
        let committed = ready.take_committed_entries();
        for read in ready.take_read_states() {
            drained
                .get_or_insert_default()
                .reads
                .push((Bytes::from(read.request_ctx), LogIndex(read.index)));
        }
        // After this call the crate reads the frames from the view, which has them already.
        self.raw.advance_append_async(ready);
        if !ops.is_empty() {
            self.write(now, number, ops, snapshot, out);
            if mutants::is(Mutant::OwnCopyBeforeSync) && self.is_leader() {
                self.call(|raw| raw.on_persist_ready(number));
            }
        } else if let Some(newest) = self.outstanding.back_mut() {
            newest.ready = number;
        } else {
            self.call(|raw| raw.on_persist_ready(number));
        }
        self.send_drained(messages, drained, out);
        self.apply(&committed, drained);
    }

    fn send_drained(
        &mut self,
        messages: Vec<Message>,
        drained: &mut Option<Drained>,
        out: &mut Vec<Output>,
    ) {
        for message in messages {
            let Some(message) = PeerMessage::from_raft(self.log, message) else { continue };
            self.windows.note_sent(&message);
            match message.kind {
                MessageKind::Snapshot => drained.get_or_insert_default().snapshots.push(message),
                _ => self.send_one(self.is_leader(), message, out),
            }
        }
    }

    /// Resets the log to a snapshot: it is empty and continues after the snapshot's point.
    fn reset(&mut self, ready: &Ready, ops: &mut Vec<WriteOp>) -> Option<Box<Snapshot>> {
        if ready.snapshot().is_empty() {
            return None;
        }
        let snapshot = self
            .offered
            .take()
            .expect("the crate holds a snapshot only between its step and its drain");
        assert_eq!(
            ready.snapshot().get_metadata().index,
            snapshot.point.index.0,
            "the snapshot that was stepped"
        );
        let log = self.log;
        let storage = self.storage_mut();
        storage.view.reset(snapshot.point);
        storage.drop_fetches();
        self.membership.clone_from(&snapshot.membership);
        self.as_of = snapshot.as_of;
        ops.extend(snapshot.ops(log));
        Some(snapshot)
    }

    fn apply(&mut self, committed: &[Entry], drained: &mut Option<Drained>) {
        let Some(last) = committed.last() else { return };
        let drained = drained.get_or_insert_default();
        let view = &self.raw.store().view;
        let frames = committed.iter().map(|entry| view.frame(LogIndex(entry.index)));
        drained
            .committed
            .extend(frames.map(|frame| frame.expect("unapplied frames are pinned").clone()));
        let last = last.index;
        if let Some(changed) = self.apply_changes(committed) {
            drained.membership = Some(changed);
        }
        self.call(|raw| raw.advance_apply_to(last));
        self.storage_mut().view.set_applied(LogIndex(last));
    }

    /// Appends frames for new entries, and truncates the log first if they replace others.
    fn append(&mut self, entries: Vec<Entry>, ops: &mut Vec<WriteOp>) {
        let Some(first) = entries.first().map(|entry| LogIndex(entry.index)) else { return };
        let log = self.log;
        let storage = self.storage_mut();
        if first <= storage.view.last().index {
            storage.view.truncate(first);
            storage.drop_fetches();
            let too_far = u64::from(mutants::is(Mutant::CutTooFar));
            ops.push(WriteOp::Truncate { from: LogIndex(first.0 - too_far) });
        }
        let mut frames = Vec::with_capacity(entries.len());
        for entry in entries {
            let frame = frame_after(log, storage.view.last(), entry);
            storage.view.push(frame.clone());
            frames.push(frame);
        }
        // Mostly this is the only operation, and it is kept until the flusher has it.
        ops.reserve_exact(1);
        ops.push(WriteOp::Append(frames));
    }

    fn next_write(&mut self, ops: Vec<WriteOp>) -> (WriteId, ReplicaWrite) {
        self.last_write += 1;
        self.noted_commit = self.raw.raft.raft_log.committed;
        let commit =
            LogIndex(if mutants::is(Mutant::CommitNotCarried) { 0 } else { self.noted_commit });
        (
            WriteId(self.last_write),
            ReplicaWrite { replica: self.replica, log: self.log, commit, ops },
        )
    }

    fn write(
        &mut self,
        now: MonotonicTime,
        ready: u64,
        ops: Vec<WriteOp>,
        snapshot: Option<Box<Snapshot>>,
        out: &mut Vec<Output>,
    ) {
        let hard_state =
            ops.iter().any(|op| matches!(op, WriteOp::HardState { .. } | WriteOp::Create(_)));
        let cut = ops.iter().find_map(|op| match op {
            WriteOp::Truncate { from } => Some(*from),
            WriteOp::Reset(at) => Some(at.index.next()),
            _ => None,
        });
        let frames = ops.iter().any(|op| matches!(op, WriteOp::Append(_) | WriteOp::Reset(_)));
        let membership = ops.iter().any(|op| matches!(op, WriteOp::Configuration { .. }));
        let (id, write) = self.next_write(ops);
        self.hard_states += usize::from(hard_state);
        self.memberships += usize::from(membership);
        self.cuts += usize::from(cut.is_some());
        self.outstanding.push_back(Outstanding {
            id,
            ready,
            hard_state,
            frames,
            membership,
            cut,
            snapshot,
            since: now,
            messages: Vec::new(),
        });
        out.push(Output::Write { id, write });
    }

    fn ask_for_entries(&mut self, out: &mut Vec<Output>) {
        if !self.storage().has_new_fetches() {
            return;
        }
        let progress =
            self.raw.raft.prs().iter().filter(|(id, _)| !self.is_exhausted(ReplicaId(**id)));
        let mut waiting: Vec<_> =
            progress.map(|(id, peer)| (ReplicaId(*id), LogIndex(peer.next_idx))).collect();
        waiting.sort_unstable();
        for fetch in self.storage_mut().take_fetch_requests(&waiting) {
            let from = fetch.from;
            let to = fetch.to;
            let max_bytes = fetch.max_bytes;
            let peer = fetch.peer;
            out.push(Output::ReadEntries { fetch: fetch.id, from, to, max_bytes, peer });
        }
    }
}

/// Builds the frame of the entry after `last`. It depends only on the entry and the log before it,
/// so all replicas build the same frame.
pub(crate) fn frame_after(log: LogId, last: LogPoint, entry: Entry) -> Frame {
    let kind = kind_of(&entry);
    let count = match kind {
        FrameKind::Records => {
            let header = BatchHeader::decode(&entry.data)
                .expect("batches are checked before they are stepped");
            header.next_offset().since(last.next_offset) as u32
        }
        _ => 0,
    };
    let term = Term(entry.term);
    let index = LogIndex(entry.index);
    Frame::new(log, kind, term, index, last.next_offset, count, last.crc, entry.data)
}
