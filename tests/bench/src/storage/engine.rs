//! [`Engine`]: the committer and the flusher of `dlog-shard` on two threads, as in a node.

use super::flusher_thread::{ENDED, FlusherThread};
use super::frames::Logs;
use super::shard::{IDENTITY, Shard, store_options};
use crate::Result;
use crate::scale::Scale;
use dlog_consensus::WriteId;
use dlog_core::limits::{MIB, SEGMENTS_BEHIND_BYTES_MAX};
use dlog_core::write::ReplicaWrite;
use dlog_core::{MonotonicTime, TimestampMs};
use dlog_shard::{Backlog, Committer, CommitterMessage, CommitterOptions, CommitterOutput, CommitterPort};
use dlog_shard::{Flusher, Next, SegmentCommand};
use dlog_storage::{OsDisk, SpaceKeeper, SpaceOptions, StorageError};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

/// The committer runs on the caller's thread.
pub struct Engine {
    committer: Committer<OsDisk>,
    port: Port,
    pub logs: Logs,
    /// The bytes of batches in one run. They fill several journal files, so that the wait for the
    /// last checkpoint counts little.
    pub run_bytes: usize,
    started: Instant,
}

struct Port {
    queue: VecDeque<CommitterMessage>,
    flusher: FlusherThread,
    is_durable: bool,
    wants_producers: bool,
    is_in_checkpoint: bool,
    /// A node would wait for disk space. Here it makes the measurement invalid.
    disk_full: Option<StorageError>,
}

impl Engine {
    pub fn start(folder: PathBuf, scale: Scale, logs: Logs) -> Result<Engine> {
        let disk = OsDisk::new(folder)?;
        let Shard { mut store, logs } = Shard::create(disk.clone(), store_options(scale), logs)?;
        // A node prepares its next journal file while it is idle.
        while !store.prepare(u64::MAX)? {}
        let keeper = SpaceKeeper::open(disk, IDENTITY.shard, SpaceOptions::of_reserve(0, 1))?;
        let (journal, segments) = store.split();
        let backlog = Arc::new(Backlog::new(SEGMENTS_BEHIND_BYTES_MAX));
        let flusher = Flusher::new(segments, Arc::clone(&backlog), MonotonicTime(0), TimestampMs(0));
        let port = Port {
            queue: VecDeque::new(),
            flusher: FlusherThread::start(flusher),
            is_durable: false,
            wants_producers: false,
            is_in_checkpoint: false,
            disk_full: None,
        };
        let committer = Committer::new((journal, keeper), backlog, CommitterOptions::default(), MonotonicTime(0));
        Ok(Engine { committer, port, logs, run_bytes: scale.pick(256, 16) * MIB, started: Instant::now() })
    }

    /// Runs until journal files are recycled instead of created.
    pub fn warm_up(&mut self, frames_per_group: usize) -> Result<()> {
        (0..2).try_for_each(|_| self.run(frames_per_group).map(drop))
    }

    /// Returns the bytes of batches written per second. The clock starts after the frames are
    /// generated, and stops when all are in segments and no checkpoint is running.
    pub fn run(&mut self, frames_per_group: usize) -> Result<f64> {
        let group_bytes = frames_per_group * self.logs.batch_bytes();
        let count = self.run_bytes.div_ceil(group_bytes);
        let groups = Vec::from_iter((0..count).map(|_| self.logs.next_group(frames_per_group)));
        let began = Instant::now();
        groups.into_iter().try_for_each(|group| self.commit(group))?;
        self.drain()?;
        Ok((count * group_bytes) as f64 / began.elapsed().as_secs_f64())
    }

    /// Returns when the writes are durable, and the committer is ready for the next group.
    pub fn commit(&mut self, group: Vec<ReplicaWrite>) -> Result<()> {
        let writes = group.into_iter().map(|write| (WriteId(0), write)).collect();
        self.port.queue.push_back(CommitterMessage::Writes { writes, received: 0, since: MonotonicTime(0) });
        loop {
            let next = self.turn()?;
            if std::mem::take(&mut self.port.is_durable) {
                return Ok(());
            }
            if next != Next::Now && self.port.queue.is_empty() {
                self.wait_for_flusher()?;
            }
        }
    }

    fn drain(&mut self) -> Result<()> {
        // A command takes effect after all earlier groups. This one changes nothing.
        self.port.queue.push_back(CommitterMessage::Segments(SegmentCommand::Arrivals(Vec::new())));
        while !self.port.queue.is_empty() {
            self.turn()?;
        }
        self.port.flusher.wait_for_command()?;
        while self.port.is_in_checkpoint {
            if self.port.queue.is_empty() {
                self.wait_for_flusher()?;
            }
            self.turn()?;
        }
        Ok(())
    }

    fn turn(&mut self) -> Result<Next> {
        let next = self.committer.turn(MonotonicTime(0).plus(self.started.elapsed()), &mut self.port)?;
        if std::mem::take(&mut self.port.wants_producers) {
            self.port.is_in_checkpoint = true;
            self.port.queue.push_back(CommitterMessage::Producers(self.logs.producers().collect()));
        }
        self.port.disk_full.take().map_or(Ok(next), |error| Err(error.into()))
    }

    fn wait_for_flusher(&mut self) -> Result<()> {
        self.port.queue.push_back(self.port.flusher.reports.recv().map_err(|_| ENDED)?);
        Ok(())
    }
}

impl CommitterPort for Port {
    fn receive(&mut self) -> Option<CommitterMessage> {
        self.flusher.reports.try_recv().ok().or_else(|| self.queue.pop_front())
    }

    fn send(&mut self, output: CommitterOutput) {
        match output {
            CommitterOutput::Finished { .. } => self.is_durable = true,
            CommitterOutput::Flush(message) => self.flusher.send(message),
            CommitterOutput::WantsProducers => self.wants_producers = true,
            CommitterOutput::CheckpointMade => self.is_in_checkpoint = false,
            CommitterOutput::NoRoom(error) | CommitterOutput::NoCheckpoint(error) => self.disk_full = Some(error),
            CommitterOutput::Begins(_)
            | CommitterOutput::Rests
            | CommitterOutput::Load(_)
            | CommitterOutput::Committed(_)
            | CommitterOutput::Room(_)
            | CommitterOutput::Waits(_) => {}
        }
    }

    /// One writer has no neighbours, for whom groups would be timed.
    fn now(&self) -> MonotonicTime {
        MonotonicTime(0)
    }

    fn is_awaited(&self) -> bool {
        false
    }

    fn owed_bytes(&self) -> u64 {
        0
    }
}
