//! Gives a node's committer its turns, with time between them. A turn happens at one moment, but
//! the power may go in the middle of it, and a sync takes its time before the turn and until
//! anybody hears of it.

use super::{Event, Phase, World};
use crate::broken::Broken;
use crate::harness::DiskReport;
use crate::node::{DiskStep, Inbound, Lost, Process};
use crate::options::Fault;
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_shard::{Committed, CommitterMessage, CommitterOutput, Next};
use dlog_storage::{LoseUnsynced, StorageError};
use std::time::Duration;

/// How late a build syncs that does so in the background.
const BACKGROUND_SYNC: u64 = 100 * MILLISECOND;

impl World {
    /// Puts a message into the committer's queue.
    pub(crate) fn queue_for_disk(&mut self, node: usize, message: CommitterMessage) {
        let Some(mut process) = self.nodes[node].process.take() else { return };
        self.tell_disk(node, &mut process, message);
        self.nodes[node].process = Some(process);
    }

    /// The same, for whoever holds the process. A thread that rests begins.
    pub(crate) fn tell_disk(
        &mut self,
        node: usize,
        process: &mut Process,
        message: CommitterMessage,
    ) {
        process.shard.store.to_committer.push_back(message);
        if matches!(process.disk.step, DiskStep::Rest) {
            self.begin_turn(node, process, false);
        }
    }

    /// Lets the committer take its turn soon: if there is something to write, when half of the time
    /// of a sync has passed.
    fn begin_turn(&mut self, node: usize, process: &mut Process, more: bool) {
        let writes =
            |message: &CommitterMessage| matches!(message, CommitterMessage::Writes { .. });
        let mut delay = 20 * MICROSECOND;
        let syncs = more || process.shard.store.to_committer.iter().any(writes);
        if syncs {
            delay += self.sync_time(node);
        }
        if self.options.broken == Broken::SyncLater {
            delay += BACKGROUND_SYNC;
        }
        self.next_step(node, process, DiskStep::Turn, delay);
        process.disk.in_flight = syncs.then_some(process.disk.token);
    }

    fn next_step(&mut self, node: usize, process: &mut Process, step: DiskStep, delay: u64) {
        process.disk.step = step;
        process.disk.token += 1;
        let (life, token) = (self.nodes[node].life, process.disk.token);
        self.schedule.after(delay, Event::Disk { node, life, token });
    }

    pub(crate) fn on_disk(&mut self, node: usize, life: u64, token: u64) -> Result<(), Failure> {
        let valid =
            self.nodes[node].process.as_ref().is_some_and(|process| process.disk.token == token);
        if !self.is_alive(node, life) || !valid {
            return Ok(());
        }
        let (now, paused) = (self.schedule.now(), self.nodes[node].paused_until);
        if paused > now {
            self.schedule.after(paused - now, Event::Disk { node, life, token });
            return Ok(());
        }
        match self.disk_step(node) {
            Ok(()) => Ok(()),
            Err(error) => self.on_turn_failed(node, life, &error),
        }
    }

    /// The process will die in the middle of a turn of its committer or flusher. The others have
    /// heard what was said until then.
    pub(crate) fn on_turn_failed(
        &mut self,
        node: usize,
        life: u64,
        error: &StorageError,
    ) -> Result<(), Failure> {
        self.let_others_act(node)?;
        if self.is_alive(node, life) { self.on_store_error(node, error) } else { Ok(()) }
    }

    /// The replicator takes a turn.
    pub(crate) fn let_others_act(&mut self, node: usize) -> Result<(), Failure> {
        // What they read may fail by now.
        let faulted = std::mem::replace(&mut self.nodes[node].disk_faulted, true);
        let life = self.nodes[node].life;
        self.on_turn(node, life)?;
        if self.nodes[node].life == life {
            self.nodes[node].disk_faulted = faulted;
        }
        Ok(())
    }

    /// The process ends itself, as the server does.
    pub(crate) fn on_store_error(
        &mut self,
        node: usize,
        error: &StorageError,
    ) -> Result<(), Failure> {
        if self.is_damage(node, error) {
            self.lose(node, Lost::Damaged);
            return Ok(());
        }
        if !self.is_disk_bad(node) && !self.is_lost(node) {
            return Err(Failure::crash(format!("node {node}'s store, on a healthy disk: {error}")));
        }
        self.note(format_args!("node {node}'s store: {error}"));
        self.count_full(error);
        let lose = self.nodes[node].power_armed.unwrap_or(LoseUnsynced::Nothing);
        self.kill(node, lose);
        Ok(())
    }

    /// Runs the scheduled step. The process is put back whatever happens: a crash is the caller's.
    pub(crate) fn disk_step(&mut self, node: usize) -> Result<(), StorageError> {
        let Some(mut process) = self.nodes[node].process.take() else { return Ok(()) };
        let done = match std::mem::take(&mut process.disk.step) {
            DiskStep::Rest | DiskStep::Turn => self.commit(node, &mut process),
            DiskStep::Tell(outputs, next) => {
                self.tell(node, &mut process, outputs, next);
                Ok(())
            }
        };
        let closed = process.disk.closed;
        self.nodes[node].process = Some(process);
        if closed && done.is_ok() {
            self.note(format_args!("node {node} closed its store"));
            self.on_closed(node);
        } else {
            self.want_turn(node);
        }
        done
    }

    /// The committer's turn.
    fn commit(&mut self, node: usize, process: &mut Process) -> Result<(), StorageError> {
        self.interrupt_cut(node, process)?;
        let (now, ballast) = (self.nodes[node].clock(self.schedule.now()), self.has_ballast(node));
        // In a quarter of the runs the disks seem saturated, so that small writes skip the journal
        // too.
        if self.options.store.state_logs.group_zero.kept_entries.is_multiple_of(4) {
            process.shard.store.group_time =
                Duration::from_millis(25) * (!process.disk.synced.0.is_multiple_of(8)).into();
        }
        let (outputs, turned) =
            process.shard.store.commit(now, self.random.u8(0..4) == 0, process.disk.owed);
        let next = match turned {
            Ok(next) => next,
            Err(error) => {
                self.tell(node, process, outputs, Next::After(Duration::ZERO));
                return Err(error);
            }
        };
        self.counts.ballasts += u64::from(ballast && !self.has_ballast(node));
        let synced = |output: &CommitterOutput| matches!(output, CommitterOutput::Committed(group) if group.synced);
        let delay = if outputs.iter().any(synced) { self.sync_time(node) } else { MICROSECOND };
        self.next_step(node, process, DiskStep::Tell(outputs, next), delay);
        Ok(())
    }

    /// Carries out what the committer said, and lets it rest or go on.
    fn tell(
        &mut self,
        node: usize,
        process: &mut Process,
        outputs: Vec<CommitterOutput>,
        next: Next,
    ) {
        process.disk.in_flight = None;
        for output in outputs {
            match output {
                CommitterOutput::Begins(_) | CommitterOutput::Waits(_) | CommitterOutput::Rests => {
                }
                CommitterOutput::Load(load) => {
                    self.counts.written_once += load.logs_written_once as u64
                }
                CommitterOutput::CheckpointMade => {
                    process.disk.checkpoint_since = None;
                    self.counts.checkpoints += 1;
                }
                CommitterOutput::Committed(Committed { group, writes, truncated, .. }) => {
                    self.note(format_args!("node {node} group {} is durable", group.0));
                    process.disk.synced = group;
                    process.inbox.push_back(Inbound::Report(DiskReport::Committed(
                        group, writes, truncated,
                    )));
                }
                CommitterOutput::Finished { received, .. } => process.disk.owed -= received,
                CommitterOutput::Flush(message) => {
                    process.shard.store.to_flusher.push_back(message);
                    self.wake_segments(node, process);
                }
                CommitterOutput::WantsProducers => {
                    process.disk.checkpoint_since = Some(self.schedule.now());
                    process.inbox.push_back(Inbound::TakeProducers);
                }
                CommitterOutput::Room(space) => self.tell_room(node, process, space),
                CommitterOutput::NoRoom(error) => self.count_full(&error),
                CommitterOutput::NoCheckpoint(error) => {
                    process.disk.checkpoint_since = None;
                    self.count_full(&error);
                }
            }
        }
        match next {
            Next::Never => process.disk.closed = true,
            Next::Now => self.begin_turn(node, process, true),
            Next::After(_) if !process.shard.store.to_committer.is_empty() => {
                self.begin_turn(node, process, false)
            }
            Next::After(pause) => {
                self.next_step(node, process, DiskStep::Rest, pause.as_nanos() as u64)
            }
        }
    }

    /// A group that takes frames away is rare, and so is a fault in its middle: sometimes one is
    /// made.
    fn interrupt_cut(&mut self, node: usize, process: &mut Process) -> Result<(), StorageError> {
        let cuts = |write: &&ReplicaWrite| {
            write.ops.iter().any(|op| matches!(op, WriteOp::Truncate { .. } | WriteOp::Reset(_)))
        };
        let Some(write) = process.shard.store.queued_writes().find(cuts).cloned() else {
            return Ok(());
        };
        let may = self.phase == Phase::Safety
            && self.options.faults.iter().any(|fault| fault.0 == Fault::PowerSoon);
        if may && self.fault_random.u8(0..4) > 0 {
            self.nodes[node].disk.cut_power_after(self.fault_random.u64(1..8));
            self.nodes[node].power_armed = Some(self.draw_loss());
            self.nodes[node].disk_faulted = true;
        }
        if mutants::is(Mutant::TruncateBeforeGroup) {
            process.shard.store.flusher.truncate_before_group(&[write])?;
        }
        Ok(())
    }

    /// Half of the time of a sync: it counts as done somewhere in the middle.
    pub(super) fn sync_time(&mut self, node: usize) -> u64 {
        let usual = self.random.u64(20..=self.options.sync_us_max) * MICROSECOND / 2;
        let slow = self.nodes[node].slow_until > self.schedule.now();
        if slow { usual + self.random.u64(0..=self.nodes[node].slow_ns) } else { usual }
    }
}
