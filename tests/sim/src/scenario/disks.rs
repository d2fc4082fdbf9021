//! What happens to a node's disk: syncs, checkpoints, power losses, decay, copies.

use super::node::{CLUSTER, directory, name};
use super::stage::{Sort, Stage};
use super::words;
use crate::checkers::promises::Promises;
use dlog_consensus::Input;
use dlog_core::write::LogPoint;
use dlog_core::{MonotonicTime, ReplicaId, ShardId, TimestampMs};
use dlog_shard::{Committed, CommitterMessage, CommitterOutput, FlusherOutput, Next};
use dlog_storage::{Disk, DiskFile, Identity, LoseUnsynced, SimDisk, SimDiskOptions, identity, inspect};
use std::io;

impl Stage {
    /// One journal group of all that a node has said: durable, told, and in segments.
    pub(super) fn sync(&mut self, node: u32) -> Result<(), String> {
        if self.process(node)?.store.to_committer.is_empty() {
            return Ok(());
        }
        let Some(groups) = self.commit(node)? else { return Ok(()) };
        for Committed { group, writes, truncated, .. } in groups {
            self.turn(node, |replicator, now| replicator.committed(now, group, writes, truncated))?;
        }
        self.flush(node)
    }

    /// The committer makes what a node has said durable, and nobody is told. `None`: the power went
    /// in the middle of it.
    pub(super) fn commit(&mut self, node: u32) -> Result<Option<Vec<Committed>>, String> {
        let (now, mut groups) = (self.now(), Vec::new());
        loop {
            let (outputs, next) = self.process(node)?.store.commit(now, true, 0);
            for output in outputs {
                match output {
                    CommitterOutput::Committed(committed) => {
                        if committed.synced {
                            self.say(Sort::Disk, format!("{node} syncs group {}", committed.group.0));
                        }
                        groups.push(committed);
                    }
                    CommitterOutput::Flush(message) => self.process(node)?.store.to_flusher.push_back(message),
                    // Only a script asks for checkpoints, and its disks have room.
                    _ => {}
                }
            }
            match next {
                Err(error) => {
                    self.say(Sort::Event, format!("{node} dies in the middle of a group: {error}"));
                    return self.die(node, LoseUnsynced::Random).map(|()| None);
                }
                Ok(next) if next == Next::Now || !self.process(node)?.store.to_committer.is_empty() => {}
                Ok(_) => return Ok(Some(groups)),
            }
        }
    }

    /// The flusher does all that it has to do.
    fn flush(&mut self, node: u32) -> Result<(), String> {
        let now = self.now();
        loop {
            let (outputs, next) = self.process(node)?.store.flush(now, wall_clock(now), usize::MAX);
            for output in outputs {
                match output {
                    FlusherOutput::Begins(_) => {}
                    FlusherOutput::Written { as_of, written } => {
                        self.turn(node, |replicator, now| replicator.written(now, as_of, written))?;
                    }
                    FlusherOutput::LocalStarts(starts) => self.tell_local_starts(starts)?,
                    FlusherOutput::Report(report) => {
                        self.process(node)?.store.to_committer.push_back(CommitterMessage::Flusher(report));
                    }
                    FlusherOutput::Repaired { .. } => return Err("scenarios repair no replica".to_owned()),
                }
            }
            if next.map_err(|error| error.to_string())? != Next::Now {
                return Ok(());
            }
        }
    }

    /// Ends a node's process.
    pub(super) fn die(&mut self, node: u32, lose: LoseUnsynced) -> Result<(), String> {
        let one = self.node(node)?;
        let process = one.process.take();
        one.disk.set_lose_unsynced(lose);
        one.disk.crash();
        one.paused = false;
        if let Some(process) = process {
            let unsynced = process.store.queued_writes().filter(|write| !write.ops.is_empty()).count();
            let text = if unsynced > 0 { format!(" with {unsynced} unsynced writes") } else { String::new() };
            self.say(Sort::Event, format!("{node} is down{text}"));
        }
        Ok(())
    }

    /// A checkpoint, with what it drops below the log start.
    pub(super) fn checkpoint(&mut self, node: u32) -> Result<(), String> {
        self.sync(node)?;
        let process = self.process(node)?;
        let tables = process.replicator.host_mut().producer_tables();
        process.store.to_committer.push_back(CommitterMessage::Producers(tables));
        self.say(Sort::Disk, format!("{node} makes a checkpoint"));
        self.sync(node)
    }

    fn tell_local_starts(&mut self, starts: Vec<(ReplicaId, LogPoint)>) -> Result<(), String> {
        for (replica, start) in starts {
            let who = words::replica(replica);
            let text =
                format!("{who} keeps its log after {} @{}", words::place(start.term, start.index), start.next_offset.0);
            self.say(Sort::Disk, text);
            self.step(replica, Input::LocalStart { start })?;
        }
        Ok(())
    }

    /// The proof that the last sync had returned.
    pub(super) fn seal(&mut self, node: u32) -> Result<(), String> {
        let now = self.now();
        let store = &mut self.process(node)?.store;
        // A committer seals when it finds nothing to do.
        let queued = std::mem::take(&mut store.to_committer);
        let (_, next) = store.commit(now, true, 0);
        store.to_committer = queued;
        next.map(drop).map_err(|error| error.to_string())
    }

    /// Decay: both headers of a node's last journal group lose a bit.
    pub(super) fn decay(&mut self, node: u32) -> Result<(), String> {
        let one = self.node(node)?;
        if one.process.is_some() {
            return Err(format!("{node} is up: its disk is looked at while it is down"));
        }
        let folder = "shard-0/journal";
        let mut last: Option<(u64, String, u64, u64)> = None;
        for file in one.disk.list(folder).map_err(|error| error.to_string())? {
            let path = format!("{folder}/{file}");
            let visit = &mut |at: dlog_storage::journal::GroupAt, _: &[_]| {
                if last.as_ref().is_none_or(|(number, ..)| *number < at.number) {
                    last = Some((at.number, path.clone(), at.position, at.bytes));
                }
            };
            let read = inspect::journal(&one.disk, &path, ShardId(0), Some(CLUSTER), visit);
            // The next file is made ready without a header.
            read.map_err(|error| error.to_string())?;
        }
        let (number, path, position, bytes) = last.ok_or("its journal holds no group")?;
        one.disk.flip(&path, position + 20, 1);
        one.disk.flip(&path, position + bytes - 44, 1);
        self.say(Sort::Event, format!("{node}: a bit of each header of group {number} flips"));
        Ok(())
    }

    /// Keeps a copy of a node's directory, as a backup would.
    pub(super) fn copy(&mut self, node: u32) -> Result<(), String> {
        let one = self.node(node)?;
        one.copy = Some(copy_of(&one.disk, u64::from(node) + 1_000).map_err(|error| error.to_string())?);
        let boot = one.identity.boot.number;
        self.say(Sort::Event, format!("{node}'s directory is copied, as of boot {boot}"));
        Ok(())
    }

    /// Puts the copy in the directory's place.
    pub(super) fn restore(&mut self, node: u32) -> Result<(), String> {
        let one = self.down(node)?;
        let copy = one.copy.as_ref().ok_or("there is no copy")?;
        one.disk = copy_of(copy, u64::from(node) + 2_000).map_err(|error| error.to_string())?;
        // What the copy doesn't know is what its peers must notice.
        one.promises = Promises::default();
        self.say(Sort::Event, format!("{node}'s directory is replaced by its copy"));
        Ok(())
    }

    /// An empty disk in a node's place, set up anew under its old name and number.
    pub(super) fn wipe(&mut self, node: u32) -> Result<(), String> {
        let one = self.down(node)?;
        one.disk = SimDisk::new(SimDiskOptions { seed: u64::from(node) + 3_000, ..SimDiskOptions::default() });
        let identity = Identity::new(&name(node), 1, directory(node, 1));
        let Identity { cluster, node: number, bootstrap, .. } = one.identity.clone();
        one.identity = Identity { cluster, node: number, bootstrap, ..identity };
        identity::save(&one.disk, "", &one.identity).map_err(|error| error.to_string())?;
        one.promises = Promises::default();
        self.say(Sort::Event, format!("{node}'s directory is wiped, and set up again under its old name and number"));
        Ok(())
    }

    fn down(&mut self, node: u32) -> Result<&mut super::node::Node, String> {
        let one = self.node(node)?;
        if one.process.is_some() { Err(format!("{node} is up")) } else { Ok(one) }
    }
}

/// Nobody sets a wall clock in a scenario.
pub(super) fn wall_clock(now: MonotonicTime) -> TimestampMs {
    TimestampMs((now.0 / 1_000_000) as i64)
}

/// A disk with the same files, all of them durable.
fn copy_of(disk: &SimDisk, seed: u64) -> io::Result<SimDisk> {
    let copy = SimDisk::new(SimDiskOptions { seed, ..SimDiskOptions::default() });
    let tree = disk.tree();
    for (path, _) in tree.iter().filter(|(path, length)| length.is_none() && !path.is_empty()) {
        copy.create_dir(path)?;
    }
    for (path, length) in tree.iter().filter_map(|(path, length)| Some((path, (*length)?))) {
        let mut bytes = vec![0; length as usize];
        disk.open(path)?.read_at(&mut bytes, 0)?;
        let file = copy.create(path)?;
        file.write_at(&[&bytes], 0)?;
        file.sync_data()?;
    }
    for (path, _) in tree.iter().filter(|(_, length)| length.is_none()) {
        copy.sync_dir(path)?;
    }
    copy.sync_dir("")?;
    Ok(copy)
}
