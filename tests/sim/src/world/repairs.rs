//! Damage of segments: whoever meets it has the segment examined and the replica told, which gets
//! the frames from others; what was to start with them starts once they are back.

use super::World;
use super::starts::Failed;
use crate::node::{Inbound, Lost, Process};
use dlog_consensus::{FaultStatus, Input};
use dlog_core::write::RestoredReplica;
use dlog_core::{Fault, LogId, MonotonicTime, Repaired, ReplicaId};
use dlog_storage::{LogReader, SimDisk, StorageError};

impl World {
    /// A read of a replica's log met what may be damage. `true`: it is, and is being seen to;
    /// `false`: the node is lost by it.
    pub(crate) fn repair(&mut self, node: usize, replica: ReplicaId, error: &StorageError) -> bool {
        let Some(process) = &mut self.nodes[node].process else { return true };
        let known = process
            .shard
            .replicator
            .host()
            .get(replica)
            .is_some_and(|machine| !machine.faults().is_empty());
        if known && process.faulty.contains(&replica) {
            return true;
        }
        let Some(faults) =
            process.shard.store.readers.get(&replica).and_then(|reader| faults_of(reader, error))
        else {
            return false;
        };
        process.faulty.insert(replica);
        self.counts.faults += faults.len() as u64;
        self.note_of(replica, format_args!("{replica} has lost {faults:?}"));
        self.push(node, Inbound::Faulty(replica, faults));
        true
    }

    /// A start found a segment missing or short.
    pub(crate) fn report_damage(
        &mut self,
        process: &mut Process,
        replica: ReplicaId,
        error: &StorageError,
    ) {
        let Some(faults) =
            process.shard.store.readers.get(&replica).and_then(|reader| faults_of(reader, error))
        else {
            return;
        };
        self.note_of(replica, format_args!("{replica} starts without {faults:?}"));
        if process.faulty.insert(replica) {
            self.counts.faults += faults.len() as u64;
        }
        process.inbox.push_back(Inbound::Faulty(replica, faults));
    }

    /// All segments of a node whose disk decayed are read: what nobody has met by now is found.
    pub(crate) fn scrub(&mut self, node: usize) {
        if !self.nodes[node].decayed || self.is_lost(node) {
            return;
        }
        let Some(process) = &self.nodes[node].process else { return };
        let mut found = Vec::new();
        for (replica, reader) in &process.shard.store.readers {
            for name in reader.segment_names() {
                match reader.faults_in(name, &mut |_| true) {
                    Ok(faults) if !faults.is_empty() => found.push((*replica, faults)),
                    _ => {}
                }
            }
        }
        for (replica, faults) in found {
            self.note_of(replica, format_args!("{replica} is scrubbed: {faults:?}"));
            if let Some(process) = &mut self.nodes[node].process
                && process.faulty.insert(replica)
            {
                self.counts.faults += faults.len() as u64;
            }
            self.push(node, Inbound::Faulty(replica, faults));
        }
    }

    /// A replica whose frames nobody keeps any more, because of retention, or that nobody else ever
    /// kept, because they weren't committed, is moved by operators: its node counts as lost.
    pub(crate) fn give_up_hopeless(&mut self) {
        // A node that is out for good may still be a member, and never answers that it has nothing.
        let waits_for_lost = (0..self.nodes.len()).any(|node| self.is_lost(node));
        for node in 0..self.nodes.len() {
            let Some(process) = self.nodes[node].process.as_ref().filter(|_| !self.is_lost(node))
            else {
                continue;
            };
            let hopeless = |replica: &&ReplicaId| {
                let Some(log) = self.directory.log_of(**replica) else { return false };
                let given_up = |fault: &FaultStatus| fault.lost || waits_for_lost;
                process
                    .shard
                    .replicator
                    .host()
                    .faults(**replica)
                    .iter()
                    .any(|fault| given_up(fault) && !self.is_kept(node, log, fault))
            };
            if let Some(replica) = process.faulty.iter().find(hopeless).copied() {
                self.note_of(replica, format_args!("{replica} has lost what nobody keeps"));
                self.lose(node, Lost::Damaged);
            }
        }
    }

    /// Whether another node that nobody touched could give these frames.
    fn is_kept(&self, node: usize, log: LogId, fault: &FaultStatus) -> bool {
        (0..self.nodes.len()).filter(|other| *other != node && self.is_sound(*other)).any(|other| {
            let Some(process) = &self.nodes[other].process else { return true };
            let Some(reader) = process
                .by_log
                .get(&log)
                .and_then(|replica| process.shard.store.readers.get(replica))
            else {
                return false;
            };
            let last = reader.read_frames(fault.last, fault.last.next(), 1);
            let same =
                last.is_ok_and(|frames| frames.first().is_some_and(|frame| frame.crc == fault.crc));
            same && reader.local_start().index < fault.first
        })
    }

    /// Whether a node has, or knows of, damage that others can repair.
    pub(crate) fn is_repairing(&self, node: usize) -> bool {
        let Some(process) = &self.nodes[node].process else { return false };
        process
            .faulty
            .iter()
            .any(|replica| !process.shard.replicator.host().faults(*replica).is_empty())
    }

    /// What became of frames that were put back.
    pub(crate) fn take_repaired(
        &mut self,
        process: &mut Process,
        now: MonotonicTime,
        replica: ReplicaId,
        (fault, result): (Fault, Result<Repaired, String>),
    ) {
        process.shard.replicator.step(
            now,
            replica,
            Input::Repaired { fault: Box::new(fault), result },
        );
        let is_whole = process
            .shard
            .replicator
            .host()
            .get(replica)
            .is_some_and(|machine| machine.faults().is_empty());
        if is_whole && process.faulty.remove(&replica) {
            self.counts.repaired += 1;
        }
    }

    /// A replica has all that it needs to start.
    pub(crate) fn load_intact(
        &mut self,
        node: usize,
        restored: RestoredReplica,
        seed: u64,
    ) -> Result<(), Failed> {
        let Some(mut process) = self.nodes[node].process.take() else { return Ok(()) };
        let replica = restored.state.replica;
        process.faulty.remove(&replica);
        self.counts.repaired += 1;
        let loaded = self.load(node, &mut process, restored, seed);
        self.nodes[node].process = Some(process);
        self.push(node, Inbound::Loaded(replica, loaded?));
        Ok(())
    }
}

/// What of the segment that an error names can't be read; `None` if it names none, or nothing is
/// wrong with it.
fn faults_of(reader: &LogReader<SimDisk>, error: &StorageError) -> Option<Vec<Fault>> {
    reader.faults_of(error).ok().filter(|faults| !faults.is_empty())
}
