//! The thread of a shard's [`Committer`]. It runs the committer's turns, carries out its outputs,
//! and measures how long the disk takes.

use super::disk_health::DiskHealth;
use super::inbox::{Inbox, ShardMessage};
use super::queue::Queue;
use super::stalls::StallWatch;
use super::sync_times::SyncTimes;
use crate::base::clock::{Clock, wall_clock};
use crate::shard::synced::SyncedGroups;
use dlog_core::{MonotonicTime, ShardId, Space, SpaceLevel};
use dlog_metrics::Metrics;
use dlog_shard::{
    Committed, Committer, CommitterMessage, CommitterOutput, CommitterPort, DiskLoad,
    FlusherMessage,
};
use dlog_storage::{OsDisk, StorageError};
use std::sync::{Arc, mpsc};

/// The receivers of a committer's outputs.
pub struct CommitterChannels {
    pub inbox: Inbox,
    pub segments: mpsc::Sender<FlusherMessage>,
    /// The state of the disk.
    pub health: Arc<DiskHealth>,
    /// How long syncs take.
    pub stats: Arc<SyncTimes>,
    /// Names what holds up the writes.
    pub stalls: StallWatch,
    pub metrics: Arc<Metrics>,
    /// The synced journal groups that the node reports to its peers.
    pub synced: (ShardId, Arc<SyncedGroups>),
    /// The process's clock.
    pub clock: Clock,
}

struct Port {
    queue: Queue<CommitterMessage>,
    channels: CommitterChannels,
    /// When the operation in flight began.
    began: MonotonicTime,
    level: SpaceLevel,
    /// Whether the last write of a group failed for lack of space.
    waits_for_space: bool,
    /// Whether the last checkpoint failed for lack of space.
    checkpoint_failed: bool,
}

/// Runs until the store is closed, or until every sender is gone.
///
/// # Errors
/// An error of the store after which it can't be used. The caller must end the process.
pub fn run(
    mut committer: Committer<OsDisk>,
    queue: mpsc::Receiver<CommitterMessage>,
    channels: CommitterChannels,
) -> Result<(), StorageError> {
    let mut port = Port {
        queue: Queue::new(queue),
        channels,
        began: MonotonicTime::default(),
        level: SpaceLevel::Ample,
        waits_for_space: false,
        checkpoint_failed: false,
    };
    loop {
        let next = committer.turn(port.channels.clock.now(), &mut port)?;
        if !port.queue.wait(next) {
            return Ok(());
        }
        port.channels.stats.set_journal(committer.stats());
    }
}

impl CommitterPort for Port {
    fn receive(&mut self) -> Option<CommitterMessage> {
        self.queue.take()
    }

    fn send(&mut self, output: CommitterOutput) {
        let channels = &mut self.channels;
        match output {
            CommitterOutput::Begins(work) => {
                self.began = channels.clock.now();
                channels.stalls.committer.set(Some(work), self.began);
                channels.health.committer.begin();
            }
            CommitterOutput::Rests => {
                channels.stalls.committer.set(None, channels.clock.now());
                channels.health.committer.rest();
            }
            CommitterOutput::Waits(work) => {
                channels.stalls.committer.set(Some(work), channels.clock.now())
            }
            CommitterOutput::Committed(committed) => {
                let now = channels.clock.now();
                channels.stalls.committed(now);
                self.waits_for_space = false;
                self.report_committed(committed, now);
            }
            CommitterOutput::Finished { received, since, synced } => {
                channels.inbox.received().release(received);
                if synced {
                    channels.metrics.append.observe_duration(channels.clock.now().since(since));
                    if let Some((stall, took)) = channels.stalls.finished(since) {
                        channels.metrics.stalled(stall, took, wall_clock());
                    }
                }
            }
            CommitterOutput::Flush(message) => {
                // The flusher is gone only if the process ends.
                let _ = channels.segments.send(message);
            }
            CommitterOutput::WantsProducers => {
                channels.inbox.send(ShardMessage::TakeProducers);
            }
            CommitterOutput::Room(space) => {
                log_level(std::mem::replace(&mut self.level, space.level), space);
                channels.inbox.send(ShardMessage::Space(space));
            }
            CommitterOutput::Load(load) => {
                log_load(channels.synced.0, channels.health.load(), load);
                channels.health.set_load(load);
            }
            CommitterOutput::NoRoom(error) => {
                if !std::mem::replace(&mut self.waits_for_space, true) {
                    tracing::error!(%error, "can't write the journal; waiting for disk space");
                }
            }
            CommitterOutput::CheckpointMade => self.checkpoint_failed = false,
            CommitterOutput::NoCheckpoint(error) => {
                if !std::mem::replace(&mut self.checkpoint_failed, true) {
                    tracing::warn!(
                        %error,
                        "not enough disk space for a checkpoint; it will be retried"
                    );
                }
            }
        }
    }

    fn now(&self) -> MonotonicTime {
        self.channels.clock.now()
    }

    fn is_awaited(&self) -> bool {
        self.channels.inbox.is_awaited()
    }

    /// The bytes of all unanswered batches, and of all entries from peers that aren't durable. All
    /// of them may still have to be written.
    fn owed_bytes(&self) -> u64 {
        (self.channels.inbox.admitted_bytes() + self.channels.inbox.received().bytes()) as u64
    }
}

impl Port {
    fn report_committed(&self, committed: Committed, now: MonotonicTime) {
        let Committed { group, writes, truncated, count, bytes, synced } = committed;
        let channels = &self.channels;
        // Note the group before any message depends on it.
        channels.synced.1.note(channels.synced.0, group);
        channels.inbox.send(ShardMessage::Committed { group, writes, truncated });
        if synced {
            let took = now.since(self.began);
            channels.stats.record(took);
            channels.metrics.journal_sync.observe_duration(took);
            channels.metrics.group_bytes.observe(bytes as u64);
            channels.metrics.group_writes.observe(count as u64);
        }
    }
}

fn log_level(before: SpaceLevel, space: Space) {
    match space.level {
        same if same == before => {}
        SpaceLevel::Ample => {
            tracing::info!(%space, "the disk has free space again: accepting records")
        }
        SpaceLevel::Full => {
            tracing::error!(%space, "the disk is full: refusing records from producers")
        }
        SpaceLevel::Exhausted => {
            tracing::error!(
                %space,
                "the disk is exhausted: refusing all records, including replicated ones"
            )
        }
    }
}

fn log_load(ShardId(shard): ShardId, before: DiskLoad, load: DiskLoad) {
    match (before.logs_written_once, load.logs_written_once) {
        (0, partitions @ 1..) => {
            tracing::info!(shard, partitions, "the disk is saturated: records skip the journal")
        }
        (1.., 0) => tracing::info!(shard, "records go through the journal again"),
        _ => {}
    }
}
