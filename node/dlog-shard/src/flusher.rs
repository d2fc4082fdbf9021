//! [`Flusher`]: writes durable groups to the logs' segments, where readers see them, and makes
//! checkpoints.
//!
//! No ack waits for the flusher, unless it falls far behind ([`Backlog::is_far`]): then the next
//! group waits. A sync that fails here ends the process, like a failed sync of the journal.

mod syncs;

use crate::message::{FlusherMessage, FlusherReport, SegmentCommand};
use crate::wall::WallWatch;
use crate::{Backlog, Next, Work};
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{LogPoint, ReplicaWrite};
use dlog_core::{Fault, Frame, MonotonicTime, RepairPlace, Repaired, ReplicaId, TimestampMs};
use dlog_storage::{
    Disk, DurableGroup, GroupNumber, LogReader, SegmentSide, SegmentStats, StorageError, WrittenOut,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use syncs::SyncPace;

/// How long segments that could not be written (a full disk) wait before the next try.
const RETRY_WRITE_OUT: Duration = Duration::from_millis(500);
/// How often an idle flusher looks for maintenance work.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What surrounds a flusher.
pub trait FlusherPort<D: Disk> {
    /// The next message, if one has queued.
    fn receive(&mut self) -> Option<FlusherMessage>;
    /// Handles an output, at once and in order.
    fn send(&mut self, output: FlusherOutput);
    /// Frames of these replicas were written; `open` returns a reader for one. This is called
    /// before the frames are reported.
    fn add_readers(
        &mut self,
        written: &[WrittenOut],
        open: impl Fn(ReplicaId) -> Option<LogReader<D>>,
    );
}

/// An output of a flusher.
#[derive(Debug)]
pub enum FlusherOutput {
    /// Work on the disk begins. It lasts until the next one, or the end of the turn.
    Begins(Work),
    /// How far the segments of replicas are written. Pass it through their
    /// [`TruncationFence`](crate::TruncationFence).
    Written {
        /// The last group that was followed.
        as_of: GroupNumber,
        /// The written end of each log that has changed.
        written: Vec<WrittenOut>,
    },
    /// Segments below log starts were dropped. For each log, the point before its first remaining
    /// frame.
    LocalStarts(Vec<(ReplicaId, LogPoint)>),
    /// The result of writing repaired frames.
    Repaired {
        replica: ReplicaId,
        /// The fault that the frames repair.
        fault: Fault,
        /// What was repaired, or why the frames couldn't be written.
        result: Result<Repaired, String>,
    },
    /// A report to the committer.
    Report(FlusherReport),
}

/// The segments of a shard.
pub struct Flusher<D: Disk> {
    segments: SegmentSide<D>,
    backlog: Arc<Backlog>,
    /// Segment sizes, also for replicas whose create record hasn't arrived yet.
    segment_bytes: BTreeMap<ReplicaId, u64>,
    /// The bytes of received groups that aren't written yet.
    owed_bytes: usize,
    /// Segments can't be written for lack of room.
    is_stuck: bool,
    pace: SyncPace,
    /// When the last turn began and how many bytes it synced, if it made a sync.
    last_sync: Option<(MonotonicTime, u64)>,
    wall: WallWatch,
    closed: bool,
}

impl<D: Disk> Flusher<D> {
    /// A flusher for the segments of an open store.
    pub fn new(
        segments: SegmentSide<D>,
        backlog: Arc<Backlog>,
        now: MonotonicTime,
        wall: TimestampMs,
    ) -> Flusher<D> {
        let segment_bytes = BTreeMap::new();
        let wall = WallWatch::new(now, wall);
        Flusher {
            segments,
            backlog,
            segment_bytes,
            owed_bytes: 0,
            is_stuck: false,
            pace: SyncPace::new(now),
            last_sync: None,
            wall,
            closed: false,
        }
    }

    /// Writes all queued groups to segments, and makes at most one step each of write-back and a
    /// checkpoint.
    ///
    /// # Errors
    /// An error of the store after which the process must end.
    pub fn turn(
        &mut self,
        now: MonotonicTime,
        wall: TimestampMs,
        port: &mut impl FlusherPort<D>,
    ) -> Result<Next, StorageError> {
        if self.closed {
            return Ok(Next::Never);
        }
        if let Some((began, bytes)) = self.last_sync.take() {
            self.backlog.note_sync(bytes, now.since(began));
        }
        port.send(FlusherOutput::Begins(Work::SegmentWrite));
        while let Some(message) = port.receive() {
            if let FlusherMessage::Stop(tables) = message {
                self.closed = true;
                match self.segments.close(tables) {
                    Err(error) if error.is_full() => report(FlusherReport::NotClosed(error), port),
                    closed => report(FlusherReport::Closed(closed?), port),
                }
                return Ok(Next::Never);
            }
            self.take(now, message, port)?;
        }
        self.write_out(port)?;
        self.wall.look(now, wall, &mut self.segments);
        let pause = self.sync(now, port)?;
        self.backlog.set_owes_removal(self.segments.owes_removal());
        if self.backlog.set_unsynced(self.segments.unsynced_bytes()) {
            report(FlusherReport::CaughtUp, port);
        }
        let longest = if self.is_stuck { RETRY_WRITE_OUT } else { IDLE_CHECK_INTERVAL };
        Ok(if pause.is_zero() { Next::Now } else { Next::After(pause.min(longest)) })
    }

    /// Makes the next sync if its time has come. Returns the pause before the next turn.
    fn sync(
        &mut self,
        now: MonotonicTime,
        port: &mut impl FlusherPort<D>,
    ) -> Result<Duration, StorageError> {
        let before = self.segments.synced_bytes();
        let is_checkpointing = self.segments.is_checkpointing();
        self.pace.observe(now, before + self.segments.unsynced_bytes());
        // A checkpoint syncs every log anyway, so only a much busier one goes first.
        let ready = self
            .segments
            .ready_for_sync(self.pace.part_bytes() * if is_checkpointing { 2 } else { 1 });
        let log_pause = if ready.is_some() { self.pace.pause(now) } else { Duration::MAX };
        let is_owed = self.segments.owes_sync();
        let is_unpaced = self.backlog.is_unpaced();
        let syncs = is_owed || log_pause.is_zero() || (is_unpaced && ready.is_some());
        if syncs {
            port.send(FlusherOutput::Begins(Work::SegmentSync));
            match ready {
                Some(replica) if !is_owed => self.segments.sync_log(replica)?,
                _ => self.segments.sync_ahead()?,
            }
        }
        let step_pause = if is_checkpointing { self.pace.step_pause(now) } else { Duration::MAX };
        let steps = is_checkpointing && (step_pause.is_zero() || is_owed || is_unpaced);
        if steps {
            self.go_on_with_checkpoint(port)?;
        } else if !syncs {
            return Ok(log_pause.min(step_pause));
        }
        let bytes = self.segments.synced_bytes() - before;
        self.pace.count(now, bytes, steps);
        self.last_sync = Some((now, bytes));
        Ok(Duration::ZERO)
    }

    /// Truncates the logs of a group before it is durable. Only a mutant does so.
    ///
    /// # Errors
    /// The store's.
    pub fn truncate_before_group(&mut self, writes: &[ReplicaWrite]) -> Result<(), StorageError> {
        self.segments.truncate_before_group(writes)
    }

    /// Whether a checkpoint is being made.
    pub fn is_checkpointing(&self) -> bool {
        self.segments.is_checkpointing()
    }

    /// The segments' sizes. Reads every log's state.
    pub fn stats(&self) -> SegmentStats {
        self.segments.stats()
    }

    fn take(
        &mut self,
        now: MonotonicTime,
        message: FlusherMessage,
        port: &mut impl FlusherPort<D>,
    ) -> Result<(), StorageError> {
        match message {
            FlusherMessage::Follow(groups) => {
                self.pace.last_group = now;
                groups.into_iter().for_each(|group| self.follow(group, port));
            }
            FlusherMessage::Checkpoint(start) => {
                self.pace.checkpoint_began = now;
                if let Err(error) = self.segments.begin_checkpoint(start) {
                    give_up(error, port)?;
                }
            }
            FlusherMessage::Command(command) => self.carry_out(command, port)?,
            FlusherMessage::Retry | FlusherMessage::Stop(_) => {}
        }
        Ok(())
    }

    fn follow(&mut self, group: DurableGroup, port: &mut impl FlusherPort<D>) {
        self.owed_bytes += group.bytes();
        let created: Vec<ReplicaId> = group.created().collect();
        for replica in group.deleted() {
            port.send(FlusherOutput::Begins(Work::Deletion));
            self.segment_bytes.remove(&replica);
        }
        self.segments.follow(group);
        for replica in created {
            if let Some(bytes) = self.segment_bytes.get(&replica) {
                self.segments.set_segment_bytes(replica, *bytes);
            }
        }
    }

    fn carry_out(
        &mut self,
        command: SegmentCommand,
        port: &mut impl FlusherPort<D>,
    ) -> Result<(), StorageError> {
        match command {
            SegmentCommand::SegmentBytes(replica, bytes) => {
                self.segments.set_segment_bytes(replica, bytes);
                self.segment_bytes.insert(replica, bytes);
            }
            SegmentCommand::EndSegment(replica) => self.segments.end_segment(replica)?,
            SegmentCommand::Compacted(replica, state) => {
                self.segments.note_compaction(replica, state)
            }
            SegmentCommand::Tiered(replica, state) => self.segments.note_tier(replica, state),
            SegmentCommand::Arrivals(arrivals) => {
                arrivals
                    .into_iter()
                    .for_each(|(replica, arrival)| self.segments.note_arrival(replica, arrival));
            }
            SegmentCommand::CatalogueSynced(index) => {
                self.segments.note_catalogue_synced(index);
            }
            SegmentCommand::StatesSynced(states) => {
                states
                    .into_iter()
                    .for_each(|(replica, index)| self.segments.note_state_synced(replica, index));
            }
            SegmentCommand::Repair { replica, fault, place, frames } => {
                let result = self.repair(replica, &fault, place, &frames)?;
                port.send(FlusherOutput::Repaired { replica, fault: *fault, result });
            }
        }
        Ok(())
    }

    /// Writes repaired frames to their old place. If the disk is full, nothing changes, and the
    /// next try starts by itself.
    fn repair(
        &mut self,
        replica: ReplicaId,
        fault: &Fault,
        place: RepairPlace,
        frames: &[Frame],
    ) -> Result<Result<Repaired, String>, StorageError> {
        match self.segments.repair(replica, fault, place, frames) {
            Err(error) if error.is_full() => Ok(Err(error.to_string())),
            done => done.map(Ok),
        }
    }

    fn write_out(&mut self, port: &mut impl FlusherPort<D>) -> Result<(), StorageError> {
        match self.segments.write_out() {
            Ok(written) => {
                self.backlog.set_written(self.segments.last_group());
                if !mutants::is(Mutant::BacklogKept)
                    && self.backlog.remove(std::mem::take(&mut self.owed_bytes))
                {
                    report(FlusherReport::CaughtUp, port);
                }
                if std::mem::take(&mut self.is_stuck) {
                    self.backlog.set_stuck(false);
                    report(FlusherReport::Written, port);
                }
                if !written.is_empty() {
                    port.add_readers(&written, |replica| self.segments.reader(replica));
                    port.send(FlusherOutput::Written {
                        as_of: self.segments.last_group(),
                        written,
                    });
                }
                Ok(())
            }
            Err(error) if error.is_full() => {
                self.is_stuck = true;
                self.backlog.set_stuck(true);
                report(FlusherReport::NoRoom(error), port);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Does one step of a checkpoint, so that no reader waits for all of them.
    fn go_on_with_checkpoint(
        &mut self,
        port: &mut impl FlusherPort<D>,
    ) -> Result<(), StorageError> {
        port.send(FlusherOutput::Begins(if self.segments.owes_removal() {
            Work::Retention
        } else {
            Work::Checkpoint
        }));
        match self.segments.checkpoint_slice(1) {
            Ok(None) => {}
            Ok(Some(need)) => {
                report(FlusherReport::Checkpoint(need, self.segments.take_checkpoint_bytes()), port)
            }
            Err(error) => give_up(error, port)?,
        }
        let starts = self.segments.take_local_starts();
        if !starts.is_empty() {
            // Reports written frames first: a replica must know of a frame before it learns that
            // the frame was dropped.
            self.write_out(port)?;
            port.send(FlusherOutput::LocalStarts(starts));
        }
        Ok(())
    }
}

fn report<D: Disk>(report: FlusherReport, port: &mut impl FlusherPort<D>) {
    port.send(FlusherOutput::Report(report));
}

/// Gives up a checkpoint for lack of room.
fn give_up<D: Disk>(
    error: StorageError,
    port: &mut impl FlusherPort<D>,
) -> Result<(), StorageError> {
    if !error.is_full() {
        return Err(error);
    }
    if !mutants::is(Mutant::NoCheckpointUnreported) {
        report(FlusherReport::NoCheckpoint(error), port);
    }
    Ok(())
}
