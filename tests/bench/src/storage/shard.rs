//! [`Shard`]: a store with some logs, written directly and without threads.

use super::frames::Logs;
use crate::Result;
use crate::scale::Scale;
use dlog_core::ShardId;
use dlog_core::limits::{KIB, MIB};
use dlog_core::write::ReplicaWrite;
use dlog_storage::journal::GroupWeight;
use dlog_storage::{ClusterId, JournalOptions, LogOptions, OsDisk, ShardIdentity, ShardStore, StoreOptions};

pub const IDENTITY: ShardIdentity = ShardIdentity { cluster: ClusterId([3; 16]), shard: ShardId(0) };

/// The options of a node. A tiny run has small files, so that it still rolls and recycles them.
pub fn store_options(scale: Scale) -> StoreOptions {
    let file_bytes = 4 * MIB as u64;
    let journal =
        JournalOptions { first_file_bytes: file_bytes, file_bytes, files_max: 4, reserve_bytes: 64 * KIB as u64 };
    let log = LogOptions { segment_bytes: MIB as u64, ..LogOptions::default() };
    scale.pick(StoreOptions::default(), StoreOptions { journal, log, ..StoreOptions::default() })
}

pub struct Shard {
    pub store: ShardStore<OsDisk>,
    pub logs: Logs,
}

impl Shard {
    /// Creates the store and its logs in an empty folder.
    pub fn create(disk: OsDisk, options: StoreOptions, logs: Logs) -> Result<Shard> {
        let (store, _) = ShardStore::open(disk, "", IDENTITY, options)?;
        let mut shard = Shard { store, logs };
        shard.write(shard.logs.create())?;
        Ok(shard)
    }

    /// Appends `mib` MiB of batches, and makes a checkpoint only when the journal is full.
    pub fn append(&mut self, mib: usize) -> Result<()> {
        for _ in 0..mib {
            let group = self.logs.next_group(MIB / self.logs.batch_bytes());
            self.write(group)?;
        }
        Ok(())
    }

    fn write(&mut self, group: Vec<ReplicaWrite>) -> Result<()> {
        let weight = group.iter().map(GroupWeight::of).fold(GroupWeight::default(), GroupWeight::plus);
        while !self.store.has_room(weight) {
            self.store.checkpoint(Vec::new())?;
        }
        self.store.commit(group)?;
        self.store.write_out()?;
        Ok(())
    }
}
