//! `Node`: the committer and the flusher of `dlog-shard`, a thread each, and timed.

use crate::flusher_thread::{ENDED, FlusherThread};
use crate::frames::LogFrames;
use crate::shard::{IDENTITY, Shard};
use crate::spent::{Run, Spent};
use crate::{Bench, Result};
use dlog_consensus::WriteId;
use dlog_core::limits::SEGMENTS_BEHIND_BYTES_MAX;
use dlog_core::write::ReplicaWrite;
use dlog_core::{MonotonicTime, TimestampMs};
use dlog_shard::{Backlog, Committer, CommitterMessage, CommitterOptions, CommitterOutput, CommitterPort};
use dlog_shard::{Flusher, Next, SegmentCommand};
use dlog_storage::{OsDisk, SpaceKeeper, SpaceOptions, StorageError};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

/// Runs after which every journal file of the steady state was made: what follows is recycling.
const WARM_RUNS: usize = 2;

/// A shard without replicas. What makes the frames is not measured: they are made before.
pub struct Node {
    committer: Committer<OsDisk>,
    port: Port,
    logs: Vec<LogFrames>,
    next_log: usize,
    /// Bytes of batches in one run.
    run_bytes: u64,
    started: Instant,
    /// No checkpoint is begun unless the journal has no room.
    pub hold_checkpoints: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Checkpoint {
    None,
    Wanted,
    Begun,
}

/// What surrounds the committer.
struct Port {
    queue: VecDeque<CommitterMessage>,
    flusher: FlusherThread,
    /// When the writes of this round became durable.
    durable: Option<Instant>,
    /// The committer pauses, and not because the flusher is behind.
    rests: bool,
    checkpoint: Checkpoint,
    checkpoints: u64,
    /// A server would wait for room. A measurement is void then.
    full: Option<StorageError>,
}

impl Node {
    /// A new shard in this folder, with so many logs of batches of so many bytes.
    pub fn start(bench: &Bench, folder: &str, logs: usize, batch_bytes: usize) -> Result<Node> {
        let disk = bench.place.fresh_disk(folder)?;
        let Shard { mut store, logs, next_log } = Shard::new(disk.clone(), bench.scale.options(), logs, batch_bytes)?;
        // A server does this while it is idle.
        while !store.prepare(u64::MAX)? {}
        let keeper = SpaceKeeper::open(disk, IDENTITY.shard, SpaceOptions::of_reserve(0, 1))?;
        let (journal, segments) = store.split();
        let backlog = Arc::new(Backlog::new(SEGMENTS_BEHIND_BYTES_MAX));
        let flusher =
            FlusherThread::start(Flusher::new(segments, Arc::clone(&backlog), MonotonicTime(0), TimestampMs(0)));
        let (queue, checkpoint) = (VecDeque::new(), Checkpoint::None);
        Ok(Node {
            committer: Committer::new((journal, keeper), backlog, CommitterOptions::default(), MonotonicTime(0)),
            port: Port { queue, flusher, durable: None, rests: false, checkpoint, checkpoints: 0, full: None },
            logs,
            next_log,
            run_bytes: bench.scale.run_bytes,
            started: Instant::now(),
            hold_checkpoints: false,
        })
    }

    /// Checkpoints that were finished.
    pub fn checkpoints(&self) -> u64 {
        self.port.checkpoints
    }

    /// Whether a checkpoint is due, and held back.
    pub fn wants_checkpoint(&self) -> bool {
        self.port.checkpoint == Checkpoint::Wanted
    }

    /// Groups of `count` frames, dealt to the logs in turn, of about `bytes` in all. All must be
    /// used, in order.
    pub fn deal(&mut self, count: usize, bytes: u64) -> VecDeque<Vec<ReplicaWrite>> {
        let group_bytes = (count * self.logs[0].batch_bytes()) as u64;
        (0..bytes.div_ceil(group_bytes))
            .map(|_| Shard::<OsDisk>::deal_to(&mut self.logs, &mut self.next_log, count))
            .collect()
    }

    /// Gives the committer these writes, and turns until they are durable.
    pub fn round(&mut self, writes: Vec<ReplicaWrite>) -> Result<Spent> {
        let writes = writes.into_iter().map(|write| (WriteId(0), write)).collect();
        self.port.queue.push_back(CommitterMessage::Writes { writes, received: 0, since: MonotonicTime(0) });
        let (began, mut spent) = (Instant::now(), Spent::default());
        let durable = loop {
            let next = self.turn()?;
            if let Some(durable) = self.port.durable.take() {
                break durable;
            }
            if next != Next::Now && self.port.queue.is_empty() {
                let waits = Instant::now();
                self.wait()?;
                spent.behind += waits.elapsed();
            }
        };
        if self.wants_checkpoint() && !self.hold_checkpoints {
            self.begin_checkpoint();
            self.turn()?;
        }
        Ok(Spent { commit: (durable - began).saturating_sub(spent.behind), prepare: durable.elapsed(), ..spent })
    }

    fn turn(&mut self) -> Result<Next> {
        let next = self.committer.turn(MonotonicTime(0).plus(self.started.elapsed()), &mut self.port)?;
        self.port.full.take().map_or(Ok(next), |error| Err(error.into()))
    }

    /// Gets a message for a committer that can't go on.
    fn wait(&mut self) -> Result<()> {
        if self.wants_checkpoint() && self.port.rests {
            self.begin_checkpoint();
        } else {
            self.port.queue.push_back(self.port.flusher.reports.recv().map_err(|_| ENDED)?);
        }
        Ok(())
    }

    fn begin_checkpoint(&mut self) {
        self.port.checkpoint = Checkpoint::Begun;
        self.port.queue.push_back(CommitterMessage::Producers(self.logs.iter().map(LogFrames::producers).collect()));
    }

    /// Rounds of `count` frames, until all of it is in segments and the checkpoint that was begun
    /// is made: what is left undone at the end was left so by the run before.
    pub fn run(&mut self, count: usize) -> Result<Run> {
        let groups = self.deal(count, self.run_bytes);
        let frames = (groups.len() * count) as u64;
        let mut spent = Spent::default();
        for writes in groups {
            spent += self.round(writes)?;
        }
        let began = Instant::now();
        self.settle()?;
        spent.behind += began.elapsed();
        Ok(Run { spent, frames, bytes: frames * self.logs[0].batch_bytes() as u64 })
    }

    /// Waits until nothing is left to do.
    pub fn settle(&mut self) -> Result<()> {
        // Any command takes effect after all groups so far. This one changes nothing.
        self.port.queue.push_back(CommitterMessage::Segments(SegmentCommand::Arrivals(Vec::new())));
        while !self.port.queue.is_empty() {
            self.turn()?;
        }
        self.port.flusher.wait_for_command()?;
        while self.port.checkpoint == Checkpoint::Begun {
            self.wait()?;
            self.turn()?;
        }
        Ok(())
    }

    /// Runs until the journal's files are used again instead of made.
    pub fn warm(&mut self, count: usize) -> Result<()> {
        (0..WARM_RUNS).try_for_each(|_| self.run(count).map(drop))
    }
}

impl CommitterPort for Port {
    fn receive(&mut self) -> Option<CommitterMessage> {
        self.flusher.reports.try_recv().ok().or_else(|| self.queue.pop_front())
    }

    fn send(&mut self, output: CommitterOutput) {
        match output {
            CommitterOutput::Finished { .. } => self.durable = Some(Instant::now()),
            CommitterOutput::Flush(message) => self.flusher.send(message),
            CommitterOutput::WantsProducers => self.checkpoint = Checkpoint::Wanted,
            CommitterOutput::CheckpointMade => {
                self.checkpoint = Checkpoint::None;
                self.checkpoints += 1;
            }
            CommitterOutput::NoRoom(error) | CommitterOutput::NoCheckpoint(error) => self.full = Some(error),
            CommitterOutput::Begins(_) => self.rests = false,
            CommitterOutput::Rests => self.rests = true,
            CommitterOutput::Committed(_) | CommitterOutput::Room(_) | CommitterOutput::Waits(_) => {}
        }
    }

    fn is_awaited(&self) -> bool {
        false
    }

    fn owed_bytes(&self) -> u64 {
        0
    }
}
