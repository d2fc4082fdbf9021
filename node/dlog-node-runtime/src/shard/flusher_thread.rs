//! The thread of a shard's [`Flusher`]. It runs the flusher's turns, and carries out its outputs.

use super::disk_health::DiskHealth;
use super::inbox::{Inbox, ShardMessage};
use super::queue::Queue;
use super::repair::RepairMessage;
use super::stalls::Timeline;
use super::sync_times::SyncTimes;
use crate::base::clock::{Clock, wall_clock};
use crate::shard::replicas::Replicas;
use dlog_core::ReplicaId;
use dlog_shard::{
    CommitterMessage, Flusher, FlusherMessage, FlusherOutput, FlusherPort, FlusherReport,
};
use dlog_storage::{LogReader, OsDisk, StorageError, WrittenOut};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// Time between two measurements of all logs' sizes, since each costs more than a busy thread's
/// other work.
const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// The receivers of a flusher's outputs.
pub struct FlusherChannels {
    pub inbox: Inbox,
    pub disk: mpsc::Sender<CommitterMessage>,
    /// The replicas, whose readers need the segments.
    pub replicas: Arc<Replicas>,
    /// The segments' sizes.
    pub stats: Arc<SyncTimes>,
    /// The flusher's work, which may explain a stall.
    pub timeline: Timeline,
    /// Present if the committer uses another disk.
    pub health: Option<Arc<DiskHealth>>,
    /// The process's clock.
    pub clock: Clock,
}

struct Port {
    queue: Queue<FlusherMessage>,
    channels: FlusherChannels,
    /// Whether segments can't be written for lack of space.
    is_stuck: bool,
}

/// Runs until the segments are closed, or the committer is gone.
///
/// # Errors
/// An error of the store after which it can't be used. The caller must end the process.
pub fn run(
    mut flusher: Flusher<OsDisk>,
    queue: mpsc::Receiver<FlusherMessage>,
    channels: FlusherChannels,
) -> Result<(), StorageError> {
    let mut port = Port { queue: Queue::new(queue), channels, is_stuck: false };
    let mut measured: Option<Instant> = None;
    loop {
        let next = flusher.turn(port.channels.clock.now(), wall_clock(), &mut port)?;
        port.channels.timeline.set(None, port.channels.clock.now());
        port.channels.health.iter().for_each(|health| health.flusher.rest());
        if !port.queue.wait(next) {
            return Ok(());
        }
        if !flusher.is_checkpointing() && measured.is_none_or(|at| at.elapsed() >= MEASURE_EVERY) {
            port.channels.stats.set_segments(flusher.stats());
            measured = Some(Instant::now());
        }
    }
}

impl FlusherPort<OsDisk> for Port {
    fn receive(&mut self) -> Option<FlusherMessage> {
        self.queue.take()
    }

    fn send(&mut self, output: FlusherOutput) {
        let message = match output {
            FlusherOutput::Begins(work) => {
                self.channels.health.iter().for_each(|health| health.flusher.begin());
                return self.channels.timeline.set(Some(work), self.channels.clock.now());
            }
            FlusherOutput::Written { as_of, written } => ShardMessage::Written { as_of, written },
            FlusherOutput::LocalStarts(starts) => ShardMessage::LocalStarts(starts),
            FlusherOutput::Repaired { replica, fault, result } => {
                ShardMessage::Repair(RepairMessage::Repaired { replica, fault, result })
            }
            FlusherOutput::Report(report) => return self.report(report),
        };
        self.channels.inbox.send(message);
    }

    fn add_readers(
        &mut self,
        written: &[WrittenOut],
        open: impl Fn(ReplicaId) -> Option<LogReader<OsDisk>>,
    ) {
        self.channels.replicas.add_readers(written, open);
    }
}

impl Port {
    fn report(&mut self, report: FlusherReport) {
        match &report {
            FlusherReport::NoRoom(error) if !std::mem::replace(&mut self.is_stuck, true) => {
                tracing::error!(%error, "segments can't be written; new records stay in the \
                                         journal until there is space");
            }
            FlusherReport::NotClosed(error) => {
                tracing::warn!(
                    %error,
                    "stopping without a last checkpoint; the next start recovers from the journal"
                );
            }
            FlusherReport::Written => self.is_stuck = false,
            _ => {}
        }
        // The committer is gone only if the process ends.
        let _ = self.channels.disk.send(CommitterMessage::Flusher(report));
    }
}
