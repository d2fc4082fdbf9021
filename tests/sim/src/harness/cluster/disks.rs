//! The turns of a node's committer and flusher, and its reads for peers.

use super::{Cluster, Job, words};
use crate::harness::DiskReport;
use dlog_consensus::{FetchError, Input};
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{LogIndex, ReplicaId};
use dlog_shard::{
    Committed, CommitterMessage, CommitterOutput, FlusherOutput, Next, SegmentCommand, Work,
};
use dlog_storage::LoseUnsynced;
use std::collections::VecDeque;

impl Cluster {
    /// The first `count` jobs of a disk become durable, and the replica hears of it.
    pub fn sync(&mut self, id: ReplicaId, count: usize) {
        self.commit(id, count);
        self.tell(id, usize::MAX);
    }

    /// All jobs of a disk become durable and readable, and the replica hears of it.
    pub fn flush(&mut self, id: ReplicaId) {
        self.sync(id, usize::MAX);
        self.write_out(id);
        self.tell(id, usize::MAX);
    }

    /// The replica hears the next `count` reports of its disk.
    pub fn tell(&mut self, id: ReplicaId, count: usize) {
        for _ in 0..count {
            let node = self.node_mut(id);
            let Some(report) = node.told.pop_front() else { return };
            if let DiskReport::Written(_, written) = &report {
                node.written = written.last().map_or(node.written, |out| out.index);
            }
            self.turn(id, |shard, now| shard.hear(now, report));
        }
    }

    /// The first `count` jobs of a disk become durable. The replica doesn't hear of it yet.
    pub fn commit(&mut self, id: ReplicaId, count: usize) {
        let (since, mut taken) = (self.now, VecDeque::new());
        for _ in 0..count {
            let node = self.node_mut(id);
            match node.jobs.pop_front() {
                None => break,
                Some(Job::Write(number, write)) => {
                    taken.push_back(write.clone());
                    let message = CommitterMessage::Writes {
                        writes: vec![(number, write)],
                        received: 0,
                        since,
                    };
                    node.running().store.to_committer.push_back(message);
                }
                Some(Job::Checkpoint(tables)) => {
                    node.running()
                        .store
                        .to_committer
                        .push_back(CommitterMessage::Producers(tables.clone()));
                    self.run_committer(id, &mut taken);
                    for (_, index, table) in tables {
                        self.node_mut(id).durable.keep_producers(index, table);
                    }
                    // A flusher makes one checkpoint at a time.
                    self.write_out(id);
                }
            }
        }
        self.run_committer(id, &mut taken);
    }

    /// The committer works until its queue is empty and the writes that it has `taken` are durable.
    fn run_committer(&mut self, id: ReplicaId, taken: &mut VecDeque<ReplicaWrite>) {
        let (now, mut more) = (self.now, false);
        while let Some(shard) = &mut self.node_mut(id).shard
            && (more || !taken.is_empty() || !shard.store.to_committer.is_empty())
        {
            let (outputs, next) = shard.store.commit(now, true, 0);
            for output in outputs {
                match output {
                    CommitterOutput::Committed(group) => {
                        self.note_durable(id, taken.drain(..group.count), group)
                    }
                    CommitterOutput::Flush(message) => {
                        self.node_mut(id).running().store.to_flusher.push_back(message)
                    }
                    CommitterOutput::Waits(Work::SegmentsBehind) => self.write_out(id),
                    CommitterOutput::Waits(_) => {
                        panic!("the setup's journal is too small for these writes")
                    }
                    _ => {}
                }
            }
            match next {
                Ok(next) => more = next == Next::Now,
                Err(error) => {
                    assert!(self.node(id).tampered, "{error}");
                    self.transcript.event(|| {
                        format!("{} dies in the middle of a group: {error}", id.node().0)
                    });
                    self.kill(id, LoseUnsynced::Random);
                }
            }
        }
    }

    fn note_durable(
        &mut self,
        id: ReplicaId,
        writes: impl Iterator<Item = ReplicaWrite>,
        group: Committed,
    ) {
        if group.synced {
            self.transcript.detail(|| format!("{} syncs group {}", id.node().0, group.group.0));
        }
        let node = self.node_mut(id);
        for write in writes {
            node.durable.apply(write.log, &write);
            for op in &write.ops {
                if let WriteOp::Truncate { from } = op {
                    node.flushed = node.flushed.min(from.previous());
                }
            }
        }
        node.told.push_back(DiskReport::Committed(group.group, group.writes, group.truncated));
    }

    /// The flusher does all that it has to do. The replica doesn't hear of it yet.
    pub fn write_out(&mut self, id: ReplicaId) {
        let (mut now, wall, mut more) = (self.now, self.wall_clock(), false);
        while let Some(shard) = &mut self.node_mut(id).shard
            && (more || !shard.store.to_flusher.is_empty())
        {
            let (outputs, next) = shard.store.flush(now, wall, usize::MAX);
            let next = next.expect("segments can be written");
            more = next == Next::Now || shard.store.flusher.is_checkpointing();
            if let Next::After(pause) = next {
                // The cluster's clock stands still, but a checkpoint has pauses.
                now = now.plus(pause);
            }
            outputs.into_iter().for_each(|output| self.note_flushed(id, output));
        }
    }

    fn note_flushed(&mut self, id: ReplicaId, output: FlusherOutput) {
        let node = self.node_mut(id);
        match output {
            FlusherOutput::Begins(_) | FlusherOutput::Repaired { .. } => {}
            FlusherOutput::Written { as_of, written } => {
                node.flushed = written.last().map_or(node.flushed, |out| out.index);
                node.told.push_back(DiskReport::Written(as_of, written));
            }
            FlusherOutput::LocalStarts(starts) => {
                let (replica, start) = starts[0];
                node.durable.drop_through(start.index);
                node.said.drop_through(start.index);
                node.told.push_back(DiskReport::LocalStarts(starts));
                let (who, place) = (words::replica(replica), words::place(start.term, start.index));
                self.transcript.detail(|| {
                    format!("{who} keeps its log after {place} @{}", start.next_offset.0)
                });
            }
            FlusherOutput::Report(report) => {
                node.running().store.to_committer.push_back(CommitterMessage::Flusher(report))
            }
        }
    }

    /// Queues a checkpoint. It writes down the producers, and drops the segments that may go.
    pub fn checkpoint(&mut self, id: ReplicaId) {
        let tables = self.node_mut(id).running().replicator.host().producer_tables();
        for (_, index, table) in &tables {
            assert_eq!(self.tables.told(*index, table), Ok(()));
        }
        self.transcript.detail(|| format!("{} makes a checkpoint", id.node().0));
        self.node_mut(id).jobs.push_back(Job::Checkpoint(tables));
    }

    /// Queues a checkpoint that may drop the entries of a synced state, but for the last `keep`.
    pub fn shorten(&mut self, id: ReplicaId, keep: u64) {
        let node = self.node_mut(id);
        let synced = vec![(id, LogIndex(node.store.synced.applied.0.saturating_sub(keep)))];
        node.running()
            .store
            .to_committer
            .push_back(CommitterMessage::Segments(SegmentCommand::StatesSynced(synced)));
        self.checkpoint(id);
    }

    /// Writes the proof that the last sync had returned, as a committer does when it is idle.
    pub fn seal(&mut self, id: ReplicaId) {
        self.commit(id, 0);
        let now = self.now;
        self.node_mut(id).running().store.commit(now, true, 0).1.expect("a seal can be written");
    }

    /// Answers the oldest request to measure the log. In bad weather some are late, and some fail.
    pub fn measure(&mut self, id: ReplicaId) {
        let is_bad = self.weather.slow_disk > 0;
        if self.node(id).measures.is_empty() || (is_bad && self.random.bool()) {
            return;
        }
        let fails = is_bad && self.random.u32(0..20) == 0;
        let node = self.node_mut(id);
        let span = node.measures.pop_front().expect("just seen");
        let measured = node.running().store.readers[&id].held_bytes(span.from, span.through);
        let bytes = measured.expect("written frames can be measured");
        let result = if fails { Err("the disk has failed".to_owned()) } else { Ok(bytes) };
        self.step(id, Input::Measured { span, result });
    }

    /// Answers the oldest read for a lagging peer. In bad weather some fail.
    pub fn read(&mut self, id: ReplicaId) {
        let Some(fetch) = self.node_mut(id).reads.pop_front() else { return };
        self.fetches += 1;
        let fails = self.weather.drop > 0 && self.random.u32(0..10) == 0;
        let read = self.node_mut(id).running().read(&fetch).filter(|_| !fails);
        let result = read
            .map_or(Err("no segments".to_owned()), |read| read.map_err(|error| error.to_string()));
        let what = match &result {
            Ok(frames) => format!("{} frames from {}", frames.len(), fetch.from),
            Err(error) => format!("nothing: {error}"),
        };
        self.transcript
            .detail(|| format!("{} reads {what} for {}", id.node().0, words::replica(fetch.peer)));
        let result = result.map_err(|reason| FetchError { reason });
        self.step(fetch.replica, Input::EntriesRead { fetch: fetch.fetch, result });
    }
}
