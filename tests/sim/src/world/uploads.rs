//! What is in the object store: the checkers look at every upload, and readers go there for what a
//! replica has dropped.

use super::World;
use crate::object_store::{SimStore, Stored};
use crate::report::Failure;
use bytes::Bytes;
use dlog_consensus::Status;
use dlog_core::transaction::AbortIndex;
use dlog_core::{Frame, FrameKind, LogId, LogIndex, Offset, ReplicaId};
use dlog_shard::read::{Local, from_object, from_replica};
use dlog_storage::{BatchRead, LogReader, SimDisk, StorageError};
use dlog_tier::{Chain, Object, Round, Summary, read_whole};
use std::ops::Range;

/// An object that is checked as soon as the checkers have seen its frames in the log.
pub struct Upload {
    log: LogId,
    stored: Stored,
    /// The last entry that its leader knew.
    as_of: LogIndex,
}

impl World {
    /// Notes what a leader's round has done.
    pub(super) fn note_round(&mut self, log: LogId, leader: &Status, round: &Round) {
        let activity = self.tier.store.take_activity();
        self.counts.uploads += activity.puts.len() as u64;
        self.counts.objects_deleted += activity.deletions;
        self.counts.store_faults += activity.faults;
        for stored in activity.puts {
            self.note_of(
                leader.replica,
                format_args!("{} puts {:?}", leader.replica, stored.object.offsets()),
            );
            self.checkers.of(log).tier.uploaded(stored.object);
            self.tier.uploads.push(Upload { log, stored, as_of: leader.applied.max(leader.as_of) });
        }
        if let Some(entry) = round.entry {
            self.note_of(leader.replica, format_args!("{} wants {entry:?}", leader.replica));
            let wanted = self.tier.wanted_floors.entry(log).or_default();
            *wanted = entry.floor.index.max(*wanted);
        }
    }

    /// Shows the checker of tiering what a replica has applied, and where its segments begin.
    pub(super) fn observe_tier(&mut self, node: usize, replica: ReplicaId) -> Result<(), Failure> {
        let is_tiered = |log: &LogId| self.options.tiering.is_some() && !log.has_state();
        let Some(log) = self.directory.log_of(replica).filter(is_tiered) else { return Ok(()) };
        let Some(process) = &self.nodes[node].process else { return Ok(()) };
        let Some(machine) = process.shard.replicator.host().get(replica) else { return Ok(()) };
        let text = |what| Failure::correctness(format!("replica {replica}: {what}")).about(log);
        let (now, checks) = (self.true_time(), &mut self.checkers.of(log).tier);
        checks.applied(&machine.tier(), &machine.progress(), now).map_err(text)?;
        let Some(reader) = process.shard.store.readers.get(&replica) else { return Ok(()) };
        checks.begins(reader.local_start(), reader.log_start()).map_err(text)
    }

    pub(super) fn check_store(&mut self, log: LogId) -> Result<(), Failure> {
        let stored = self.checkers.of(log).tier.stored(intact(&self.tier.store.objects(log)));
        stored.map_err(|what| Failure::correctness(what).about(log))
    }

    /// The store loses all or a part of an object of which the replicas still have all frames.
    pub(super) fn lose_object(&mut self, log: LogId) {
        let floor = self.tier.wanted_floors.get(&log).copied().unwrap_or_default();
        let above: Vec<_> = intact(&self.tier.store.objects(log))
            .filter(|it| it.name.before.index >= floor)
            .collect();
        if let Some(object) = self.fault_random.choice(above) {
            self.note(format_args!("the store loses {:?} of log {log}", object.offsets()));
            self.counts.objects_lost += 1;
            match self.fault_random.bool() {
                true => self.tier.store.lose(log, &object),
                false => self.tier.store.cut(log, &object, self.fault_random.u64(0..object.bytes)),
            }
        }
    }

    pub(super) fn check_uploads(&mut self) -> Result<(), Failure> {
        for upload in std::mem::take(&mut self.tier.uploads) {
            let (log, name) = (upload.log, upload.stored.object.name);
            if name.last.index > self.checkers.of(log).log.last() {
                self.tier.uploads.push(upload);
            } else if let Err(what) = self.check_upload(upload) {
                return Err(Failure::correctness(format!("the object {name}: {what}")).about(log));
            }
        }
        Ok(())
    }

    /// An object has committed frames, and all that a reader must know of their transactions.
    fn check_upload(&mut self, Upload { log, stored, as_of }: Upload) -> Result<(), String> {
        let (summary, frames) = match (read_whole(&stored.bytes, &stored.object), stored.is_intact)
        {
            (Ok(whole), true) => whole,
            (Err(_), false) => return Ok(()),
            (Ok(_), false) => return Err("a changed bit isn't noticed".to_owned()),
            (Err(error), true) => return Err(error.to_string()),
        };
        frames.iter().try_for_each(|frame| self.observe_frame(log, frame))?;
        let read =
            from_object(batches_of(&frames), stored.object.offsets(), usize::MAX, &summary.aborts);
        self.checkers.transactions.read(log, &read, as_of).map(drop)
    }

    /// At the end, the checkers have seen every committed frame.
    pub(super) fn finish_uploads(&mut self) -> Result<(), Failure> {
        self.check_uploads()?;
        let Some(Upload { log, stored, .. }) = self.tier.uploads.first() else { return Ok(()) };
        Err(Failure::correctness(format!("the object {} was never committed", stored.object.name))
            .about(*log))
    }

    /// Reads as a node does. If the store lacks the batch too, the error is that of the segments.
    pub(super) fn read_replica(
        &mut self,
        (node, segments): (usize, &LogReader<SimDisk>),
        range: Range<Offset>,
        bytes_max: usize,
        aborts: Option<&AbortIndex>,
    ) -> Result<BatchRead, StorageError> {
        let tail = self.tail(node, segments.identity().replica);
        match from_replica((segments, &tail), range.clone(), bytes_max, aborts)? {
            Local::Batches(read) => Ok(read),
            Local::BeforeStart(log_start) => {
                Err(StorageError::OutOfRange { log_start, end: segments.log_end() })
            }
            Local::InStore(error) => {
                let (summary, frames) =
                    object_with(&self.tier.store, segments, range.start).ok_or(error)?;
                self.counts.tiered_reads += 1;
                Ok(from_object(
                    batches_of(&frames),
                    range,
                    bytes_max,
                    aborts.map_or(&[], |_| &summary.aborts),
                ))
            }
        }
    }

    /// Whether a replica can't answer a read yet, because it is behind the log.
    pub(super) fn is_not_yet_available(&self, error: &StorageError) -> bool {
        matches!(error, StorageError::Incomplete)
            && (self.options.compaction.is_some() || self.options.tiering.is_some())
    }
}

fn intact(objects: &[Stored]) -> impl Iterator<Item = Object> {
    objects.iter().filter(|stored| stored.is_intact).map(|stored| stored.object)
}

/// The object that has an offset, in the chain that a replica knows.
fn object_with(
    store: &SimStore,
    segments: &LogReader<SimDisk>,
    offset: Offset,
) -> Option<(Summary, Vec<Frame>)> {
    let objects = store.objects(segments.identity().log);
    let chain = Chain::back_from(segments.tier().end, segments.log_start(), intact(&objects));
    let object = chain.find(offset)?;
    let stored = objects.iter().find(|stored| stored.object.name == object.name)?;
    Some(read_whole(&stored.bytes, object).expect("an intact object can be read"))
}

/// Each batch, with the offset after it.
fn batches_of(frames: &[Frame]) -> impl Iterator<Item = (Bytes, Offset)> {
    let records = frames.iter().filter(|frame| frame.kind == FrameKind::Records);
    records.map(|frame| (frame.payload.clone(), frame.next_offset()))
}
