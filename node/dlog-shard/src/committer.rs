//! [`Committer`]: makes the writes of a shard's replicas durable, one group and one sync at a time.
//!
//! A group has the writes that queued during the last sync, or a fair part of them. Only a disk
//! that is short of bytes makes writes wait for more (`committer/budget.rs`).
//!
//! A turn commits at most one group, and reports it before it does
//! anything else. If a sync fails, the process ends, because the disk may have lost any unsynced
//! byte.

mod budget;
mod checkpoints;
mod held;
mod options;
mod pace;
mod queue;

use crate::message::{
    CommitterMessage, FlusherMessage, FlusherReport, ProducerTable, SegmentCommand,
};
use crate::room::Room;
use crate::{Backlog, DiskLoad, Next, Work};
use budget::Budget;
pub use budget::BudgetOptions;
use checkpoints::Checkpoints;
use dlog_consensus::WriteId;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{MonotonicTime, ReplicaId, Space};
use dlog_storage::{
    ClosedSegments, Disk, DurableGroup, GroupNumber, JournalSide, SpaceKeeper, StorageError,
    StoreStats,
};
use held::Held;
pub use options::CommitterOptions;
use pace::Pace;
use queue::{Batch, WriteQueue};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// After this long without work, a seal proves that the last sync succeeded, and the flusher gets
/// the held groups.
const IDLE_BEFORE_SEAL: Duration = Duration::from_millis(10);
/// The pause between two slices of a journal file that is prepared in idle time: some 20 MB/s.
const PREPARE_EVERY: Duration = Duration::from_millis(12);
/// After this long without a write, the committer puts the commit indexes on the disk.
const IDLE_BEFORE_CHECKPOINT: Duration = Duration::from_millis(800);
/// The interval at which an idle committer looks for maintenance work.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before the next try of a checkpoint that found the disk full.
const RETRY_CHECKPOINT: Duration = Duration::from_secs(1);

/// What surrounds a committer.
pub trait CommitterPort {
    /// The next message, if one has queued.
    fn receive(&mut self) -> Option<CommitterMessage>;
    /// Handles an output, at once and in order.
    fn send(&mut self, output: CommitterOutput);
    /// The time within a turn.
    fn now(&self) -> MonotonicTime;
    /// Whether somebody waits for records to reach their segments.
    fn is_awaited(&self) -> bool;
    /// The number of admitted bytes that aren't on the disk yet.
    fn owed_bytes(&self) -> u64;
}

/// An output of a committer.
#[derive(Debug)]
pub enum CommitterOutput {
    /// The next operation on the disk begins. It is in flight until the next one, or
    /// [`Self::Rests`].
    Begins(Work),
    /// No operation on the disk is in flight.
    Rests,
    /// The next group waits for this reason.
    Waits(Work),
    /// A group is durable. Replicas may depend on it only after this output. The flusher gets the
    /// group later.
    Committed(Committed),
    /// All writes of one [`CommitterMessage::Writes`] are durable.
    Finished {
        /// Its bytes.
        received: usize,
        /// When it was written.
        since: MonotonicTime,
        /// Whether the last write needed a sync.
        synced: bool,
    },
    /// A message to the flusher.
    Flush(FlusherMessage),
    /// A checkpoint needs the producer tables that have changed.
    WantsProducers,
    /// The free room on the disk, for the replicas.
    Room(Space),
    /// The load of the disk, about once a second.
    Load(DiskLoad),
    /// A group waits, because the disk has no room for it.
    NoRoom(StorageError),
    /// A checkpoint was made.
    CheckpointMade,
    /// A checkpoint was given up for want of room.
    NoCheckpoint(StorageError),
}

/// A group that is durable.
#[derive(Debug)]
pub struct Committed {
    /// Its number.
    pub group: GroupNumber,
    /// The last write with operations of each replica in it. No replica waits for the others.
    pub writes: Vec<(ReplicaId, WriteId)>,
    /// The replicas whose logs the group truncates.
    pub truncated: Vec<ReplicaId>,
    /// How many writes it has.
    pub count: usize,
    /// Bytes of the writes.
    pub bytes: usize,
    /// Whether the group needed a sync. A commit index alone needs none.
    pub synced: bool,
}

/// A request that waits until the writes before it are durable.
enum Barrier {
    /// With the queue's mark. Later writes may pass it.
    Checkpoint(Vec<ProducerTable>, u64),
    Stop(Vec<ProducerTable>),
}

/// The result of the attempt to commit the next group.
#[derive(PartialEq, Eq)]
enum Group {
    Durable,
    /// Nothing is queued.
    Empty,
    /// The flusher has to catch up first.
    Waits,
    /// The journal or the disk has no room.
    NoRoom,
}

/// How a turn ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TurnEnd {
    /// More is queued, so the next turn follows at once.
    Busy,
    /// The next turn comes after a pause, unless there is a message.
    Paused,
    /// As `Paused`, and a group waits for the flusher.
    WaitsForFlusher,
}

/// The journal of a shard, and the writes and requests that wait for it.
///
/// Invariant: while a stop waits as the `barrier`, no message is taken.
pub struct Committer<D: Disk> {
    journal: JournalSide<D>,
    room: Room<D>,
    backlog: Arc<Backlog>,
    options: CommitterOptions,
    queue: WriteQueue,
    pace: Pace,
    budget: Budget,
    barrier: Option<Barrier>,
    held: Held,
    /// No seal follows the last group yet.
    unsealed: bool,
    /// The next journal file isn't ready yet.
    preparing: bool,
    /// The time of the last write.
    idle_since: Option<MonotonicTime>,
    /// Whether there were changes since the last checkpoint.
    dirty: bool,
    /// The flusher can't write segments for lack of room.
    flusher_stuck: bool,
    checkpoints: Checkpoints,
    /// When the journal's files are to be replaced.
    erase_at: Option<MonotonicTime>,
    last_turn: TurnEnd,
    closed: bool,
}

impl<D: Disk> Committer<D> {
    /// A committer for the journal of an open store.
    pub fn new(
        (journal, keeper): (JournalSide<D>, SpaceKeeper<D>),
        backlog: Arc<Backlog>,
        options: CommitterOptions,
        now: MonotonicTime,
    ) -> Committer<D> {
        let room = Room::new(keeper, now, options.ballast_after);
        Committer {
            journal,
            room,
            backlog,
            options,
            queue: WriteQueue::new(options.short_group_bytes.min(options.group_bytes)),
            pace: Pace::new(options, now),
            budget: Budget::new(options.budget, now),
            barrier: None,
            held: Held::default(),
            unsealed: false,
            preparing: false,
            idle_since: None,
            dirty: false,
            flusher_stuck: false,
            checkpoints: Checkpoints::new(options.idle_checkpoint_rate),
            erase_at: None,
            last_turn: TurnEnd::Busy,
            closed: false,
        }
    }

    /// Takes the queued messages and commits one group of writes. After a pause without a message
    /// it does maintenance instead.
    ///
    /// # Errors
    /// An error of the store after which the process must end.
    pub fn turn(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Result<Next, StorageError> {
        if self.last_turn != TurnEnd::WaitsForFlusher {
            // While a group waits for segments, the disk is as slow as they are.
            port.send(CommitterOutput::Begins(Work::JournalFile));
        }
        let came = !self.closed && self.take_queued(now, port)?;
        if self.closed {
            return Ok(Next::Never);
        }
        let is_gathering = self.queue.gathered().is_some();
        let round_pause = self.follow_budget(now, port);
        if self.last_turn == TurnEnd::Paused && !came && !is_gathering {
            self.idle(now, port)?;
        }
        let group = self.commit_group(now, port)?;
        self.erase(now, port)?;
        if group == Group::NoRoom {
            self.ask_for_checkpoint(now, true, port);
        }
        let is_reached = matches!(self.barrier, Some(Barrier::Checkpoint(_, mark)) if self.queue.has_passed(mark));
        if is_reached || matches!(group, Group::NoRoom | Group::Empty) {
            self.pass_barrier(port);
        }
        let is_short = group == Group::NoRoom || self.journal.is_short_of(self.backlog.unsynced());
        self.backlog.set_unpaced(is_short || self.options.budget.has_journal_disk);
        self.ask_for_checkpoint(now, false, port);
        self.look_at_room(now, port)?;
        let has_more = !self.queue.is_empty() || self.barrier.is_some();
        self.last_turn = match group {
            Group::Durable if has_more => TurnEnd::Busy,
            Group::Waits => TurnEnd::WaitsForFlusher,
            Group::Durable | Group::Empty | Group::NoRoom => TurnEnd::Paused,
        };
        match self.last_turn {
            TurnEnd::Busy => return Ok(Next::Now),
            TurnEnd::Paused => port.send(CommitterOutput::Rests),
            TurnEnd::WaitsForFlusher => {}
        }
        match group {
            Group::Waits => port.send(CommitterOutput::Waits(Work::SegmentsBehind)),
            Group::NoRoom => port.send(CommitterOutput::Waits(Work::NoRoom)),
            Group::Durable | Group::Empty => {}
        }
        if let Some(pause) = round_pause {
            return Ok(Next::After(pause.saturating_sub(port.now().since(now))));
        }
        Ok(Next::After(match () {
            () if self.unsealed || !self.held.is_empty() => IDLE_BEFORE_SEAL,
            () if self.preparing || self.room.wants_ballast(now) => PREPARE_EVERY,
            () => IDLE_CHECK_INTERVAL,
        }))
    }

    /// Chooses how logs are written. Returns how long gathered writes still wait, if any do.
    fn follow_budget(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Option<Duration> {
        self.journal.note_written(self.backlog.written());
        if self.budget.has_window_ended(now) {
            let flusher = self.backlog.take_effort(self.pace.fastest_sync);
            let load = self.budget.end_window(now, flusher, |it| self.journal.can_write_once(it));
            self.journal.write_once(self.budget.once.clone());
            port.send(CommitterOutput::Load(load));
        }
        let pause = self.budget.round_pause(now, self.queue.gathered()?);
        if pause.is_zero() || self.barrier.is_some() {
            self.queue.release();
            return None;
        }
        Some(pause)
    }

    /// The journal's sizes.
    pub fn stats(&self) -> StoreStats {
        self.journal.stats()
    }

    /// The last group that is durable.
    pub fn last_group(&self) -> GroupNumber {
        self.journal.last_group()
    }

    /// Takes all messages, so that a small write is seen behind large ones. True if there was one.
    fn take_queued(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Result<bool, StorageError> {
        let mut came = false;
        while !matches!(self.barrier, Some(Barrier::Stop(_)))
            && let Some(message) = port.receive()
        {
            came = true;
            self.take(now, message, port)?;
        }
        Ok(came)
    }

    fn take(
        &mut self,
        now: MonotonicTime,
        message: CommitterMessage,
        port: &mut impl CommitterPort,
    ) -> Result<(), StorageError> {
        match message {
            CommitterMessage::Writes { writes, received, since } if writes.is_empty() => {
                port.send(CommitterOutput::Finished { received, since, synced: false });
            }
            CommitterMessage::Writes { writes, received, since } => {
                (self.dirty, self.idle_since) = (true, None);
                let once = &self.budget.once;
                writes.iter().for_each(|(_, write)| {
                    self.pace.note_write(write, once.contains(&write.replica))
                });
                self.queue.push(writes, received, since, once);
            }
            CommitterMessage::Producers(tables) => {
                self.barrier = Some(Barrier::Checkpoint(tables, self.queue.mark()))
            }
            CommitterMessage::Awaited => self.hand_on(port),
            CommitterMessage::Segments(command) => {
                match &command {
                    SegmentCommand::SegmentBytes(replica, bytes) => {
                        self.journal.set_segment_bytes(*replica, *bytes)
                    }
                    SegmentCommand::EndSegment(replica) => {
                        self.journal.release_segment(*replica);
                        self.checkpoints.lack_segment_end = true;
                    }
                    SegmentCommand::CatalogueSynced(index) => {
                        self.journal.forget_tombstones(*index)
                    }
                    // Replicas report this after a start too, so a restart doesn't cancel the
                    // erasure.
                    SegmentCommand::Compacted(..) => {
                        _ = self.erase_at.get_or_insert(now.plus(self.options.erase_after))
                    }
                    SegmentCommand::Arrivals(_)
                    | SegmentCommand::Tiered(..)
                    | SegmentCommand::StatesSynced(_)
                    | SegmentCommand::Repair { .. } => {}
                }
                self.flush(FlusherMessage::Command(command), port);
            }
            CommitterMessage::Flusher(report) => self.hear(now, report, port)?,
            CommitterMessage::NoRoom(error) => {
                self.room.relieve(&error)?;
            }
            CommitterMessage::Stop(tables) => self.barrier = Some(Barrier::Stop(tables)),
        }
        Ok(())
    }

    fn hear(
        &mut self,
        now: MonotonicTime,
        report: FlusherReport,
        port: &mut impl CommitterPort,
    ) -> Result<(), StorageError> {
        match report {
            FlusherReport::CaughtUp => {}
            FlusherReport::NoRoom(error) => {
                self.flusher_stuck = true;
                if self.room.relieve(&error)? {
                    self.flush(FlusherMessage::Retry, port);
                }
            }
            FlusherReport::Written => {
                self.flusher_stuck = false;
                self.room.written();
            }
            FlusherReport::Checkpoint(need, bytes) => {
                // The checkpoint may free the journal file that writes wait for.
                self.journal.free(need)?;
                self.room.written();
                self.checkpoints.note_end(now, bytes, false);
                port.send(CommitterOutput::CheckpointMade);
            }
            FlusherReport::NoCheckpoint(error) => {
                // An idle log needs a checkpoint only after a change.
                self.dirty = true;
                let failed = !self.room.relieve(&error)?;
                self.checkpoints.note_end(now, 0, failed);
                port.send(CommitterOutput::NoCheckpoint(error));
            }
            FlusherReport::Closed(segments) => self.close(segments)?,
            FlusherReport::NotClosed(_) => self.closed = true,
        }
        Ok(())
    }

    /// Closes the journal after the segments, and notes the clean stop.
    fn close(&mut self, segments: ClosedSegments) -> Result<(), StorageError> {
        self.closed = true;
        // Without that note, the next start recovers as after a crash.
        StorageError::or_if_full(self.journal.close(segments), ())
    }

    /// Commits one group of the queued writes.
    fn commit_group(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Result<Group, StorageError> {
        if self.queue.is_empty() {
            return Ok(Group::Empty);
        }
        if self.backlog.is_far() {
            self.hand_on(port);
            return Ok(Group::Waits);
        }
        let limit = self.pace.group_bytes(now);
        let chosen = self.queue.choose(limit, &self.pace.quiet);
        let (count, weight) = self.journal.next_group(chosen, self.options.group_bytes);
        if !self.journal.has_room(weight) {
            return Ok(Group::NoRoom);
        }
        let (tickets, mut writes) = self.queue.take(count);
        let awaited = writes.iter().zip(&tickets).filter(|(write, _)| !write.ops.is_empty());
        let mut last = Vec::with_capacity(count);
        last.extend(awaited.map(|(write, ticket)| (write.replica, ticket.id)));
        let synced = !last.is_empty();
        for (write, ticket) in
            writes.iter().zip(&tickets).filter(|(_, ticket)| ticket.weight.frames > 0)
        {
            self.budget.note_write(write.replica, ticket.weight.bytes);
        }
        port.send(CommitterOutput::Begins(Work::JournalSync));
        let began = port.now();
        let group = match self.journal.commit_from(&mut writes) {
            Err(error) if error.is_full() => {
                self.queue.put_back(tickets, writes);
                let given = self.room.relieve(&error)?;
                port.send(CommitterOutput::NoRoom(error));
                // Only once: after that, no ballast is left.
                return if given { self.commit_group(now, port) } else { Ok(Group::NoRoom) };
            }
            done => done?,
        };
        if mutants::is(Mutant::QueuedIsDurable) {
            last.extend(self.queue.iter().map(|queued| (queued.write.replica, queued.ticket.id)));
        }
        // If a replica has several writes, only the last is reported.
        last.sort_unstable_by_key(|(replica, id)| (*replica, Reverse(*id)));
        last.dedup_by_key(|(replica, _)| *replica);
        port.send(CommitterOutput::Committed(Committed {
            group: self.journal.last_group(),
            writes: last,
            truncated: group.shortened().collect(),
            count,
            bytes: weight.bytes,
            synced,
        }));
        for Batch { received, since, .. } in
            tickets.into_iter().filter_map(|ticket| self.queue.finish(ticket))
        {
            port.send(CommitterOutput::Finished { received, since, synced });
        }
        self.follow(group, now, port);
        if synced {
            self.checkpoints.note_records(weight.bytes as u64);
            self.pace.note_group(weight.bytes, port.now().since(began));
            self.unsealed = true;
            port.send(CommitterOutput::Begins(Work::JournalFile));
            let zeros = StorageError::or_if_full(self.journal.keep_up(), 0)?;
            self.budget.effort.fastest_sync = self.pace.fastest_sync;
            if self.budget.note_sync(began, port.now().since(began), weight.bytes as u64 + zeros) {
                // The flusher's part of the window begins again too.
                self.backlog.take_effort(self.pace.fastest_sync);
            }
        }
        Ok(Group::Durable)
    }

    /// Passes a group to the flusher, mostly together with later ones.
    fn follow(&mut self, group: DurableGroup, now: MonotonicTime, port: &mut impl CommitterPort) {
        let bytes = group.bytes();
        self.backlog.add(bytes);
        self.held.add(group, bytes, now);
        if self.held.is_due(now, &self.options) || port.is_awaited() {
            self.hand_on(port);
        }
    }

    fn hand_on(&mut self, port: &mut impl CommitterPort) {
        if !self.held.is_empty() {
            port.send(CommitterOutput::Flush(FlusherMessage::Follow(self.held.take())));
        }
    }

    /// Sends a message that takes effect after all groups so far.
    fn flush(&mut self, message: FlusherMessage, port: &mut impl CommitterPort) {
        self.hand_on(port);
        port.send(CommitterOutput::Flush(message));
    }

    fn pass_barrier(&mut self, port: &mut impl CommitterPort) {
        match self.barrier.take() {
            Some(Barrier::Checkpoint(tables, _)) => {
                let start = self.journal.note_tables(tables);
                self.flush(FlusherMessage::Checkpoint(start), port);
            }
            Some(Barrier::Stop(tables)) => self.flush(FlusherMessage::Stop(tables), port),
            None => {}
        }
    }

    fn idle(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Result<(), StorageError> {
        self.hand_on(port);
        let was_sealed = !std::mem::take(&mut self.unsealed);
        if !was_sealed {
            self.journal.seal()?;
        }
        if self.budget.is_disk_short() {
            // This is only a gap between two groups.
            return Ok(());
        }
        port.send(CommitterOutput::Begins(Work::JournalFile));
        // On a full disk, the next file is prepared only when it is needed. Until then, checkpoints
        // and segments can use the room.
        let slice = self.options.slice_bytes;
        self.preparing =
            !self.room.is_full() && !StorageError::or_if_full(self.journal.prepare(slice), true)?;
        if !self.preparing {
            self.make_ballast(now, false, port)?;
        }
        let at_rest = now.since(*self.idle_since.get_or_insert(now)) >= IDLE_BEFORE_CHECKPOINT;
        if was_sealed && at_rest && !self.flusher_stuck && self.dirty {
            self.rest(now, port)?;
        }
        Ok(())
    }

    /// Writes the commit indexes that are only in memory, so that every node has those of idle logs
    /// on disk. After a checkpoint, the next start also has nothing to replay.
    fn rest(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Result<(), StorageError> {
        if self.checkpoints.allow_idle(now) {
            self.dirty = false;
            self.ask_for_checkpoint(now, true, port);
        } else if let Some(group) = StorageError::or_if_full(self.journal.record_commits(), None)? {
            self.unsealed = true;
            self.follow(group, now, port);
        }
        Ok(())
    }

    /// Replaces the journal's files if that is due. On a full disk, the old ones are needed.
    fn erase(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Result<(), StorageError> {
        if self.room.is_full() {
            return Ok(());
        }
        if self.erase_at.is_some_and(|at| at <= now) {
            StorageError::or_if_full(
                self.journal.begin_erasing().map(|()| self.erase_at = None),
                (),
            )?;
        }
        if let Some(group) = self.journal.go_on_erasing()? {
            self.follow(group, now, port);
        }
        Ok(())
    }

    /// Asks for a checkpoint if the journal needs one; with `urgent`, in any case.
    fn ask_for_checkpoint(
        &mut self,
        now: MonotonicTime,
        urgent: bool,
        port: &mut impl CommitterPort,
    ) {
        let since = self.checkpoints.since_last(now);
        if self.checkpoints.asked || (self.checkpoints.failed && since < RETRY_CHECKPOINT) {
            return;
        }
        let for_segment_end = self.checkpoints.lack_segment_end && self.checkpoints.allow_idle(now);
        let for_removal =
            (self.backlog.owes_removal() || for_segment_end) && since >= self.options.removal_every;
        if urgent || for_removal || self.journal.wants_checkpoint() {
            (self.checkpoints.asked, self.checkpoints.lack_segment_end) = (true, false);
            port.send(CommitterOutput::WantsProducers);
        }
    }

    fn look_at_room(
        &mut self,
        now: MonotonicTime,
        port: &mut impl CommitterPort,
    ) -> Result<(), StorageError> {
        self.make_ballast(now, true, port)?;
        if let Some(space) = self.room.look(now, port.owed_bytes())? {
            port.send(CommitterOutput::Room(space));
        }
        Ok(())
    }

    fn make_ballast(
        &mut self,
        now: MonotonicTime,
        busy: bool,
        port: &mut impl CommitterPort,
    ) -> Result<(), StorageError> {
        if self.room.is_ballast_due(now, busy) {
            port.send(CommitterOutput::Begins(Work::Ballast));
            self.room.make_ballast(now, self.options.slice_bytes)?;
        }
        Ok(())
    }
}
