//! [`Shard`]: the three loops of a running node, and how it starts from its disk.

use super::store::Store;
use super::{Bundle, PeerCheck};
use dlog_consensus::{Input, PeerMessage, ReplicaOptions, WriteId};
use dlog_core::write::{LogPoint, RestoredReplica};
use dlog_core::{
    ClusterId, Fault, Frame, GroupNumber, MonotonicTime, ReplicaId, ShardId, TimestampMs,
};
use dlog_shard::Fetch;
use dlog_shard::{Loaded, Replicator, RestoreError, RestoreOptions, StatesFound, restore};
use dlog_storage::space::space_keeper::open_store;
use dlog_storage::{
    ShardIdentity, ShardStore, SimDisk, SpaceKeeper, SpaceOptions, StorageError, StoreOptions,
    WrittenOut,
};
use std::rc::Rc;

/// The one shard of every simulated node.
pub const SHARD: ShardIdentity =
    ShardIdentity { cluster: ClusterId([0xd1; 16]), shard: ShardId(0) };
/// Bytes of frames that a start reads at once; small, so that it needs several reads.
const REPLAY_BYTES: usize = 16 << 10;

/// A report of the committer or the flusher to the replicator.
#[derive(Debug)]
pub enum DiskReport {
    /// A journal group is durable: the last write of each replica, and the replicas that it
    /// truncates.
    Committed(GroupNumber, Vec<(ReplicaId, WriteId)>, Vec<ReplicaId>),
    /// Frames are in segments, as of a group.
    Written(GroupNumber, Vec<WrittenOut>),
    /// Segments were dropped.
    LocalStarts(Vec<(ReplicaId, LogPoint)>),
}

/// What recovery has found on a disk. No loop runs yet.
pub struct Recovered {
    pub store: ShardStore<SimDisk>,
    pub replicas: Vec<RestoredReplica>,
    peer_check: PeerCheck,
    keeper: SpaceKeeper<SimDisk>,
}

impl Recovered {
    /// Recovers a disk that keeps `reserve_bytes` free.
    ///
    /// # Errors
    /// The store's.
    pub fn open(
        disk: &SimDisk,
        mut peer_check: PeerCheck,
        options: StoreOptions,
        reserve_bytes: u64,
    ) -> Result<Recovered, StorageError> {
        let (store, replicas) = open_store(disk, SHARD, options)?;
        let keeper = SpaceKeeper::open(
            disk.clone(),
            SHARD.shard,
            SpaceOptions::of_reserve(reserve_bytes, 1),
        )?;
        peer_check.recovered(store.last_group());
        Ok(Recovered { store, replicas, peer_check, keeper })
    }

    /// Starts the loops. Also returns the replicas that the caller must load.
    pub fn run<C>(
        self,
        replicator: Replicator<C>,
        now: MonotonicTime,
        wall: TimestampMs,
    ) -> (Shard<C>, Vec<RestoredReplica>) {
        let store = Store::new(self.store, self.keeper, now, wall);
        (Shard { peer_check: self.peer_check, replicator, store }, self.replicas)
    }
}

/// The production loops of a running node. `C` is a caller that waits for a reply.
pub struct Shard<C> {
    pub peer_check: PeerCheck,
    pub replicator: Replicator<C>,
    pub store: Store,
}

impl<C> Shard<C> {
    /// Loads a replica. Also returns the faults whose repair it must wait for.
    ///
    /// # Errors
    /// Damage that no peer can repair.
    pub fn load(
        &self,
        restored: RestoredReplica,
        states: &StatesFound,
        replica: ReplicaOptions,
        seed: u64,
    ) -> Result<(Loaded, Vec<Fault>), RestoreError> {
        let options = RestoreOptions { states, replica, read_bytes: REPLAY_BYTES };
        let (reader, mut missing) = (self.store.readers.get(&restored.state.replica), Vec::new());
        let loaded =
            restore(reader, restored, &options, seed, |_, faults| missing = faults.to_vec())?;
        Ok((loaded, missing))
    }

    /// Adds a replica that was loaded at the start.
    pub fn add(&mut self, loaded: Loaded) {
        match loaded {
            Loaded::Running(replica) => self.replicator.host_mut().add(*replica),
            Loaded::Waits(damaged) => self.replicator.host_mut().add_damaged(*damaged),
        }
    }

    /// Passes a report to the replicator.
    pub fn hear(&mut self, now: MonotonicTime, report: DiskReport) {
        match report {
            DiskReport::Committed(group, writes, truncated) => {
                self.replicator.committed(now, group, writes, truncated)
            }
            DiskReport::Written(as_of, written) => self.replicator.written(now, as_of, written),
            DiskReport::LocalStarts(starts) => {
                for (replica, start) in starts {
                    self.replicator.step(now, replica, Input::LocalStart { start });
                }
            }
        }
    }

    /// Reads frames for a peer. `None` if the replica has no segments yet.
    pub fn read(&self, fetch: &Fetch) -> Option<Result<Vec<Frame>, StorageError>> {
        Some(self.store.readers.get(&fetch.replica)?.read_frames(
            fetch.from,
            fetch.to,
            fetch.max_bytes,
        ))
    }

    /// A message of this start, whose journal is durable up to `synced`.
    pub fn bundle(&self, message: PeerMessage, synced: GroupNumber) -> Bundle {
        Bundle { message, claim: Rc::clone(&self.peer_check.claim), synced }
    }
}
