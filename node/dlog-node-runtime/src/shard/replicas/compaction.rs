//! What services know of a replica's compaction, and how they ask for a pass.

use super::{ReplicaHandle, Replicas};
use dlog_consensus::Role;
use dlog_core::Offset;
use std::sync::MutexGuard;

/// The compaction of one replica. All is zero if it was never compacted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionStatus {
    /// The end of the clean part.
    pub to: Offset,
    /// The records below `to`, as of the last pass.
    pub records: u64,
    /// The size of the segments with later records.
    pub dirty_bytes: u64,
    /// One past the highest tombstone that was ever removed.
    pub tombstones_below: Offset,
    /// The records that the last pass kept because they have no key.
    pub keyless: u64,
    /// The records that it kept because it can't decode their batch.
    pub unreadable: u64,
    /// Whether a pass runs or is requested. Only a leader knows.
    pub running: bool,
    /// Why a due pass has made no progress for ten minutes. Only a leader knows.
    pub stalled: Option<String>,
}

/// What a replica's handle and the node's cleaner tell each other.
#[derive(Debug, Default)]
pub struct Cleaning {
    /// A request that the cleaner hasn't seen yet.
    pub requested: bool,
    pub running: bool,
    pub stalled: Option<String>,
}

/// The part of [`CompactionStatus`] that readers need.
#[derive(Clone, Copy, Debug, Default)]
pub struct Compacted {
    pub to: Offset,
    pub tombstones_below: Offset,
}

impl ReplicaHandle {
    /// How far the log is compacted. Unlike the whole status, this is cheap enough for every read.
    pub fn compacted(&self) -> Compacted {
        let Some(state) = self.reader().map(|reader| reader.compaction()) else {
            return Compacted::default();
        };
        Compacted { to: state.to(), tombstones_below: state.outcome().tombstones_below }
    }

    /// The present status. It never waits for the disk.
    pub fn compaction(&self) -> CompactionStatus {
        // First, so that a pass that isn't running any more has its result in the status.
        let (running, stalled) = match self.progress().role {
            Role::Leader => {
                Some(self.cleaning()).map(|now| (now.requested || now.running, now.stalled.clone()))
            }
            _ => None,
        }
        .unwrap_or_default();
        let Some(reader) = self.reader() else {
            return CompactionStatus { running, ..CompactionStatus::default() };
        };
        let state = reader.compaction();
        let outcome = state.outcome();
        let if_readable = |count: u64| if reader.log_start() < state.to() { count } else { 0 };
        CompactionStatus {
            to: state.to(),
            records: if_readable(outcome.records),
            dirty_bytes: reader.dirty_bytes(),
            tombstones_below: outcome.tombstones_below,
            keyless: if_readable(outcome.keyless),
            unreadable: if_readable(outcome.unreadable),
            running,
            stalled,
        }
    }

    pub fn cleaning(&self) -> MutexGuard<'_, Cleaning> {
        self.cleaning.lock().expect("no holder panics")
    }
}

impl Replicas {
    /// Asks a leader for a pass over all committed records that are old enough. The request is lost
    /// if the leader changes.
    pub fn request_compaction(&self, handle: &ReplicaHandle) {
        handle.cleaning().requested = true;
        self.compaction_requests.lock().expect("no holder panics").insert(handle.log);
        if let Some(cleaner) = self.cleaner.get() {
            cleaner.unpark();
        }
    }
}
