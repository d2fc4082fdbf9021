//! Gives a node's flusher its turns, early or late, while the committer commits. A turn happens at
//! one moment, but the power may go in the middle of it.

use super::{Event, Phase, World};
use crate::harness::DiskReport;
use crate::node::{Inbound, Process};
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use dlog_shard::{CommitterMessage, FlusherMessage, FlusherOutput, FlusherReport, Next};
use dlog_storage::StorageError;

impl World {
    /// There is a message for the thread. Now and then it is busy elsewhere, and groups pile up.
    pub(crate) fn wake_segments(&mut self, node: usize, process: &mut Process) {
        let late = self.random.u8(0..4) == 0;
        let delay = if late { self.random.u64(30..=4 * self.options.sync_us_max) } else { 30 };
        self.segments_after(node, process, delay * MICROSECOND);
    }

    /// Its next turn comes after so long, unless it comes before.
    fn segments_after(&mut self, node: usize, process: &mut Process, delay: u64) {
        let at = self.schedule.now() + delay;
        if process.segments_at.is_none_or(|before| before > at) {
            process.segments_at = Some(at);
            let life = self.nodes[node].life;
            self.schedule.after(delay, Event::Segments { node, life });
        }
    }

    pub(crate) fn on_segments(&mut self, node: usize, life: u64) -> Result<(), Failure> {
        let now = self.schedule.now();
        let Some(process) = &self.nodes[node].process else { return Ok(()) };
        let paused = self.nodes[node].paused_until.max(process.segments_still_until);
        if !self.is_alive(node, life) || process.segments_at.is_none_or(|due| due > now) {
            return Ok(());
        }
        if paused > now {
            self.schedule.after(paused - now, Event::Segments { node, life });
            return Ok(());
        }
        match self.segment_step(node) {
            Ok(()) => Ok(()),
            Err(error) => self.on_turn_failed(node, life, &error),
        }
    }

    /// The flusher's turn. The process is put back whatever happens: a crash is the caller's.
    pub(crate) fn segment_step(&mut self, node: usize) -> Result<(), StorageError> {
        let Some(mut process) = self.nodes[node].process.take() else { return Ok(()) };
        process.segments_at = None;
        let done = self.flush(node, &mut process);
        self.nodes[node].process = Some(process);
        self.want_turn(node);
        done
    }

    fn flush(&mut self, node: usize, process: &mut Process) -> Result<(), StorageError> {
        let waiting = process.shard.store.to_flusher.len();
        let most = if self.random.u8(0..4) == 0 { self.random.usize(0..=waiting) } else { waiting };
        let most = self.stand_still(process).unwrap_or(most);
        let (now, wall) = (self.nodes[node].clock(self.schedule.now()), self.wall_clock(node));
        let (outputs, turned) = process.shard.store.flush(now, wall, most);
        for output in outputs {
            match output {
                FlusherOutput::Begins(_) => {}
                FlusherOutput::Written { as_of, written } => {
                    process.inbox.push_back(Inbound::Report(DiskReport::Written(as_of, written)))
                }
                FlusherOutput::LocalStarts(starts) => {
                    self.counts.drops += starts.len() as u64;
                    process.inbox.push_back(Inbound::Report(DiskReport::LocalStarts(starts)));
                }
                FlusherOutput::Repaired { replica, fault, result } => {
                    self.note_of(replica, format_args!("{replica} mends {fault:?}: {result:?}"));
                    process.inbox.push_back(Inbound::Repaired(replica, Box::new((fault, result))));
                }
                FlusherOutput::Report(report) => {
                    if let FlusherReport::NoRoom(error) = &report {
                        self.count_full(error);
                    }
                    self.tell_disk(node, process, CommitterMessage::Flusher(report));
                }
            }
        }
        match turned? {
            Next::Now => {
                let took = self.sync_time(node);
                self.segments_after(node, process, took);
            }
            Next::After(_) if !process.shard.store.to_flusher.is_empty() => {
                self.segments_after(node, process, 30 * MICROSECOND);
            }
            Next::After(pause) => self.segments_after(node, process, pause.as_nanos() as u64),
            Next::Never => {}
        }
        Ok(())
    }

    /// Now and then the thread stands still after this turn, for as long as an election takes. It
    /// always does just before a group that takes frames away: what it told last may be of these.
    /// Gives how many messages come before such a group.
    fn stand_still(&mut self, process: &mut Process) -> Option<usize> {
        let still_ms = self.options.segments_still_ms;
        if still_ms == 0 || self.phase != Phase::Safety {
            return None;
        }
        let shortens = |message: &FlusherMessage| match message {
            FlusherMessage::Follow(groups) => {
                groups.iter().any(|it| it.shortened().next().is_some())
            }
            _ => false,
        };
        let before =
            process.shard.store.to_flusher.iter().position(shortens).filter(|before| *before > 0);
        if before.is_some() || self.fault_random.u8(0..100) == 0 {
            process.segments_still_until =
                self.schedule.now() + self.fault_random.u64(0..=still_ms) * MILLISECOND;
        }
        before
    }
}
