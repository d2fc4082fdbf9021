//! [`Committer`]: makes the writes of a shard's replicas durable, one group and one sync at a time.
//!
//! The committer never waits for a group to fill: a group has the writes that queued during the
//! last sync. A turn commits at most one group, and reports it before it does anything else. If a
//! sync fails, the process ends, because the disk may have lost any unsynced byte.

use crate::message::{CommitterMessage, FlusherMessage, FlusherReport, ProducerTable, SegmentCommand};
use crate::room::Room;
use crate::{Backlog, Next, Work};
use dlog_consensus::WriteId;
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::ReplicaWrite;
use dlog_core::{MonotonicTime, ReplicaId, Space, limits};
use dlog_storage::journal::GroupWeight;
use dlog_storage::{
    ClosedSegments, Disk, DurableGroup, GroupNumber, JournalSide, SpaceKeeper, StorageError, StoreStats,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// After this long without work, a seal proves that the last sync succeeded.
const IDLE_BEFORE_SEAL: Duration = Duration::from_millis(5);
/// The pause between two slices of a journal file that is prepared in idle time: some 20 MB/s.
const PREPARE_EVERY: Duration = Duration::from_millis(12);
/// After this long without a write, the committer makes a checkpoint if there were changes since
/// the last one. An idle log then has nothing to replay, and its files have the commit index.
const IDLE_BEFORE_CHECKPOINT: Duration = Duration::from_millis(800);
/// The interval at which an idle committer looks for maintenance work.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before the next try of a checkpoint that found the disk full.
const RETRY_CHECKPOINT: Duration = Duration::from_secs(1);
/// While no reader waits, groups are held until they have this many bytes and go to the flusher
/// together. Waking the flusher for every record, and the replicas for its report, would cost as
/// much as the record. Later readers wait for at most this much, and no longer than
/// [`IDLE_BEFORE_SEAL`].
const HELD_BYTES_MAX: usize = 64 << 10;
const _: () = assert!(HELD_BYTES_MAX < limits::SEGMENTS_BEHIND_BYTES_MAX / 2);

/// Sizes and times that depend on those of the files.
#[derive(Clone, Copy, Debug)]
pub struct CommitterOptions {
    /// Bytes at which no more writes are collected for a group.
    pub group_bytes: usize,
    /// Bytes of the next journal file, or of ballast, that are written in one slice of idle time.
    pub slice_bytes: u64,
    /// While files below log starts wait for it, a checkpoint is made this often though no other
    /// reason asks for one.
    pub removal_every: Duration,
    /// How long after a start the node begins to make ballast. Other work comes first.
    pub ballast_after: Duration,
    /// How long after a compaction the journal's files are replaced, since they may hold removed
    /// values. This also bounds how often new files are filled with zeros.
    pub erase_after: Duration,
}

impl Default for CommitterOptions {
    fn default() -> CommitterOptions {
        CommitterOptions {
            group_bytes: limits::JOURNAL_GROUP_BYTES_TARGET,
            slice_bytes: 256 << 10,
            removal_every: Duration::from_secs(5),
            ballast_after: Duration::from_secs(5),
            erase_after: Duration::from_secs(300),
        }
    }
}

/// What surrounds a committer.
pub trait CommitterPort {
    /// The next message, if one has queued.
    fn receive(&mut self) -> Option<CommitterMessage>;
    /// Handles an output, at once and in order.
    fn send(&mut self, output: CommitterOutput);
    /// Whether a reader waits at the end of a log. New records must then be readable soon.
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
    /// A checkpoint needs the producer tables of all replicas.
    WantsProducers,
    /// The free room on the disk, for the replicas.
    Room(Space),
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
    /// The last write of each replica in it.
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

/// A write that waits for its group.
struct Queued {
    id: WriteId,
    write: ReplicaWrite,
    weight: GroupWeight,
}

/// The writes of one message, and how many of them aren't durable yet.
struct Batch {
    left: usize,
    received: usize,
    since: MonotonicTime,
}

/// A request that waits until the writes before it are durable.
enum Barrier {
    Checkpoint(Vec<ProducerTable>),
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

/// Decides when to ask for a checkpoint.
#[derive(Default)]
struct Checkpoints {
    /// A checkpoint was requested, or is being made.
    asked: bool,
    /// When the last checkpoint was finished or given up.
    ended: Option<MonotonicTime>,
    /// The last checkpoint was given up for lack of room.
    failed: bool,
}

/// The journal of a shard, and the writes and requests that wait for it.
///
/// Invariant: `writes` are in the order in which replicas wrote them; while there is a `barrier`,
/// no message is taken.
pub struct Committer<D: Disk> {
    journal: JournalSide<D>,
    room: Room<D>,
    backlog: Arc<Backlog>,
    options: CommitterOptions,
    writes: VecDeque<Queued>,
    queued_bytes: usize,
    batches: VecDeque<Batch>,
    barrier: Option<Barrier>,
    /// Durable groups that the flusher hasn't got yet.
    held: Vec<DurableGroup>,
    held_bytes: usize,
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
    /// The next turn comes after a pause, unless there is a message.
    pauses: bool,
    /// A group waits for the flusher.
    waits: bool,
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
            writes: VecDeque::new(),
            queued_bytes: 0,
            batches: VecDeque::new(),
            barrier: None,
            held: Vec::new(),
            held_bytes: 0,
            unsealed: false,
            preparing: false,
            idle_since: None,
            dirty: false,
            flusher_stuck: false,
            checkpoints: Checkpoints::default(),
            erase_at: None,
            pauses: false,
            waits: false,
            closed: false,
        }
    }

    /// Takes the queued messages and commits one group of writes. After a pause without a message
    /// it does maintenance instead.
    ///
    /// # Errors
    /// An error of the store after which the process must end.
    pub fn turn(&mut self, now: MonotonicTime, port: &mut impl CommitterPort) -> Result<Next, StorageError> {
        if !self.waits {
            // While a group waits for segments, the disk is as slow as they are.
            port.send(CommitterOutput::Begins(Work::JournalFile));
        }
        let came = !self.closed && self.take_queued(now, port)?;
        if self.closed {
            return Ok(Next::Never);
        }
        if self.pauses && !came && !self.waits {
            self.idle(now, port)?;
        }
        let group = self.commit_group(port)?;
        self.erase(now, port)?;
        self.waits = group == Group::Waits;
        if group == Group::NoRoom {
            self.ask_for_checkpoint(now, true, port);
        }
        if matches!(group, Group::NoRoom | Group::Empty) {
            self.pass_barrier(port);
        }
        self.ask_for_checkpoint(now, false, port);
        self.look_at_room(now, port)?;
        self.pauses = group != Group::Durable || (self.writes.is_empty() && self.barrier.is_none());
        if !self.pauses {
            return Ok(Next::Now);
        }
        if !self.waits {
            port.send(CommitterOutput::Rests);
        }
        match group {
            Group::Waits => port.send(CommitterOutput::Waits(Work::SegmentsBehind)),
            Group::NoRoom => port.send(CommitterOutput::Waits(Work::NoRoom)),
            Group::Durable | Group::Empty => {}
        }
        Ok(Next::After(match () {
            () if self.unsealed || !self.held.is_empty() => IDLE_BEFORE_SEAL,
            () if self.preparing || self.room.wants_ballast(now) => PREPARE_EVERY,
            () => IDLE_CHECK_INTERVAL,
        }))
    }

    /// The journal's sizes.
    pub fn stats(&self) -> StoreStats {
        self.journal.stats()
    }

    /// The last group that is durable.
    pub fn last_group(&self) -> GroupNumber {
        self.journal.last_group()
    }

    /// Takes messages until a group is full. True if there was one.
    fn take_queued(&mut self, now: MonotonicTime, port: &mut impl CommitterPort) -> Result<bool, StorageError> {
        let mut came = false;
        // At least one message is taken: it may make room.
        while self.barrier.is_none() && (!came || self.queued_bytes < self.options.group_bytes) {
            let Some(message) = port.receive() else { break };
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
            CommitterMessage::Writes { writes, received, since } => {
                self.dirty |= !writes.is_empty();
                self.idle_since = None;
                self.batches.push_back(Batch { left: writes.len(), received, since });
                for (id, write) in writes {
                    let weight = GroupWeight::of(&write);
                    self.queued_bytes += weight.bytes;
                    self.writes.push_back(Queued { id, write, weight });
                }
            }
            CommitterMessage::Producers(tables) => self.barrier = Some(Barrier::Checkpoint(tables)),
            CommitterMessage::Segments(command) => {
                match &command {
                    SegmentCommand::SegmentBytes(replica, bytes) => self.journal.set_segment_bytes(*replica, *bytes),
                    SegmentCommand::EndSegment(replica) => self.journal.release_segment(*replica),
                    SegmentCommand::CatalogueSynced(index) => self.journal.forget_tombstones(*index),
                    // Replicas report this after a start too, so a restart doesn't cancel the erasure.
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
            FlusherReport::Checkpoint(need) => {
                // The checkpoint may free the journal file that writes wait for.
                self.journal.free(need)?;
                self.room.written();
                self.checkpoints = Checkpoints { asked: false, ended: Some(now), failed: false };
                port.send(CommitterOutput::CheckpointMade);
            }
            FlusherReport::NoCheckpoint(error) => {
                // An idle log needs a checkpoint only after a change.
                self.dirty = true;
                let failed = !self.room.relieve(&error)?;
                self.checkpoints = Checkpoints { asked: false, ended: Some(now), failed };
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
    fn commit_group(&mut self, port: &mut impl CommitterPort) -> Result<Group, StorageError> {
        if self.writes.is_empty() {
            self.finish_batches(0, false, port);
            return Ok(Group::Empty);
        }
        if self.backlog.is_far() {
            self.hand_on(port);
            return Ok(Group::Waits);
        }
        let queued = self.writes.iter().map(|queued| queued.weight);
        let (count, weight) = self.journal.next_group(queued, self.options.group_bytes);
        if !self.journal.has_room(weight) {
            return Ok(Group::NoRoom);
        }
        let (mut writes, mut ids) = (Vec::with_capacity(count), Vec::with_capacity(count));
        for Queued { id, write, weight } in self.writes.drain(..count) {
            ids.push((id, write.replica, weight));
            writes.push(write);
        }
        let synced = writes.iter().any(|write| !write.ops.is_empty());
        port.send(CommitterOutput::Begins(Work::JournalSync));
        let group = match self.journal.commit_from(&mut writes) {
            Err(error) if error.is_full() => {
                for ((id, _, weight), write) in ids.into_iter().zip(writes).rev() {
                    self.writes.push_front(Queued { id, write, weight });
                }
                let given = self.room.relieve(&error)?;
                port.send(CommitterOutput::NoRoom(error));
                // Only once: after that, no ballast is left.
                return if given { self.commit_group(port) } else { Ok(Group::NoRoom) };
            }
            done => done?,
        };
        self.queued_bytes -= weight.bytes;
        if mutants::is(Mutant::QueuedIsDurable) {
            ids.extend(self.writes.iter().map(|queued| (queued.id, queued.write.replica, queued.weight)));
        }
        // If a replica has several writes, only the last is reported.
        let last: BTreeMap<ReplicaId, WriteId> = ids.iter().map(|(id, replica, _)| (*replica, *id)).collect();
        port.send(CommitterOutput::Committed(Committed {
            group: self.journal.last_group(),
            writes: last.into_iter().collect(),
            truncated: group.shortened().collect(),
            count,
            bytes: weight.bytes,
            synced,
        }));
        self.finish_batches(count, synced, port);
        self.follow(group, port);
        if synced {
            self.unsealed = true;
            port.send(CommitterOutput::Begins(Work::JournalFile));
            StorageError::or_if_full(self.journal.keep_up(), ())?;
        }
        Ok(Group::Durable)
    }

    /// Notes that `count` writes are durable.
    fn finish_batches(&mut self, mut count: usize, synced: bool, port: &mut impl CommitterPort) {
        while let Some(batch) = self.batches.front_mut() {
            if batch.left > count {
                batch.left -= count;
                return;
            }
            count -= batch.left;
            port.send(CommitterOutput::Finished { received: batch.received, since: batch.since, synced });
            self.batches.pop_front();
        }
    }

    /// Passes a group to the flusher: at once if a reader waits, otherwise together with later
    /// groups.
    fn follow(&mut self, group: DurableGroup, port: &mut impl CommitterPort) {
        let bytes = group.bytes();
        self.backlog.add(bytes);
        self.held_bytes += bytes;
        self.held.push(group);
        if self.held_bytes >= HELD_BYTES_MAX || port.is_awaited() {
            self.hand_on(port);
        }
    }

    fn hand_on(&mut self, port: &mut impl CommitterPort) {
        self.held_bytes = 0;
        self.held.drain(..).for_each(|group| port.send(CommitterOutput::Flush(FlusherMessage::Follow(group))));
    }

    /// Sends a message that takes effect after all groups so far.
    fn flush(&mut self, message: FlusherMessage, port: &mut impl CommitterPort) {
        self.hand_on(port);
        port.send(CommitterOutput::Flush(message));
    }

    fn pass_barrier(&mut self, port: &mut impl CommitterPort) {
        match self.barrier.take() {
            Some(Barrier::Checkpoint(tables)) => {
                self.journal.note_tables(&tables);
                self.flush(FlusherMessage::Checkpoint(tables), port);
            }
            Some(Barrier::Stop(tables)) => self.flush(FlusherMessage::Stop(tables), port),
            None => {}
        }
    }

    fn idle(&mut self, now: MonotonicTime, port: &mut impl CommitterPort) -> Result<(), StorageError> {
        self.hand_on(port);
        let was_sealed = !std::mem::take(&mut self.unsealed);
        if !was_sealed {
            self.journal.seal()?;
        }
        port.send(CommitterOutput::Begins(Work::JournalFile));
        // On a full disk, the next file is prepared only when it is needed. Until then, checkpoints
        // and segments can use the room.
        let slice = self.options.slice_bytes;
        self.preparing = !self.room.is_full() && !StorageError::or_if_full(self.journal.prepare(slice), true)?;
        if !self.preparing {
            self.make_ballast(now, false, port)?;
        }
        let at_rest = now.since(*self.idle_since.get_or_insert(now)) >= IDLE_BEFORE_CHECKPOINT;
        if was_sealed && at_rest && !self.flusher_stuck && std::mem::take(&mut self.dirty) {
            // Some commit indexes are only in memory. After a checkpoint, every node has the commit
            // index of an idle log on disk, and the next start has nothing to replay.
            self.ask_for_checkpoint(now, true, port);
        }
        Ok(())
    }

    /// Replaces the journal's files if that is due. On a full disk, the old ones are needed.
    fn erase(&mut self, now: MonotonicTime, port: &mut impl CommitterPort) -> Result<(), StorageError> {
        if self.room.is_full() {
            return Ok(());
        }
        if self.erase_at.is_some_and(|at| at <= now) {
            StorageError::or_if_full(self.journal.begin_erasing().map(|()| self.erase_at = None), ())?;
        }
        if let Some(group) = self.journal.go_on_erasing()? {
            self.follow(group, port);
        }
        Ok(())
    }

    /// Asks for a checkpoint if the journal needs one; with `urgent`, in any case.
    fn ask_for_checkpoint(&mut self, now: MonotonicTime, urgent: bool, port: &mut impl CommitterPort) {
        let since = self.checkpoints.ended.map_or(Duration::MAX, |ended| now.since(ended));
        if self.checkpoints.asked || (self.checkpoints.failed && since < RETRY_CHECKPOINT) {
            return;
        }
        let for_removal = self.backlog.owes_removal() && since >= self.options.removal_every;
        if urgent || for_removal || self.journal.wants_checkpoint() {
            self.checkpoints.asked = true;
            port.send(CommitterOutput::WantsProducers);
        }
    }

    fn look_at_room(&mut self, now: MonotonicTime, port: &mut impl CommitterPort) -> Result<(), StorageError> {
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
