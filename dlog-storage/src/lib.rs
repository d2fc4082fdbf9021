//! The storage engine: segments, indexes, the journal, checkpoints, recovery, the state store.
//!
//! The engine is synchronous and uses a small [`Disk`] trait: [`OsDisk`] uses real files, and
//! [`SimDisk`] simulates a disk that loses power. A [`ShardStore`] has all data of one shard. One
//! journal group is one write and one sync for all replicas of the shard. Their frames are also
//! written to segments, without a sync. A checkpoint allows old journal files to be reused.
//! [`recovery`] restores the shard after a crash.

pub mod ages;
pub mod ballast;
pub mod boots;
pub mod bounded_disk;
pub mod checkpoint;
mod clean_part;
pub mod compaction;
pub mod directory_lock;
pub mod disk;
#[cfg(test)]
mod disk_conformance;
pub mod error;
mod faults;
pub mod identity;
pub mod index;
pub mod inspect;
pub mod journal;
pub mod journal_dir;
#[cfg(feature = "rocksdb")]
pub mod key_index;
pub mod log;
pub mod log_state;
pub mod manifest;
pub mod obelisk;
pub mod os_disk;
pub mod producers;
mod quarantine;
pub mod reader;
pub mod recovery;
mod replica_meta;
pub mod retention;
pub mod segment;
#[cfg(test)]
mod shard_model;
pub mod shard_store;
pub mod sim_disk;
pub mod space;
pub mod space_keeper;
mod spares;
pub mod stall;
mod state_logs;
pub mod state_store;
pub mod tail_cache;
#[cfg(test)]
mod testing;
mod untimed;
pub mod verify;
mod view;
mod walk;
mod whole_file;

pub use ages::Ages;
pub use ballast::Ballast;
pub use bounded_disk::BoundedDisk;
pub use checkpoint::{Tombstone, TombstoneKind};
pub use directory_lock::DirectoryLock;
pub use disk::{Disk, DiskFile};
pub use dlog_core::{ClusterId, DirectoryId, GroupNumber, Identity};
pub use error::StorageError;
pub use journal::JournalOptions;
pub use log::Log;
pub use log::times::Arrival;
pub use log_state::{LogIdentity, LogOptions, LogState, SegmentName, SegmentState};
pub use obelisk::ObeliskSequencer;
pub use os_disk::OsDisk;
pub use reader::{BatchRead, LogReader};
pub use recovery::{ShardPicture, inspect_shard, rescue_shard};
pub use shard_store::{
    CheckpointStart, ClosedSegments, DirectWriteOptions, DurableGroup, JournalNeed, JournalSide, SegmentSide,
    SegmentStats, ShardIdentity, ShardStore, StoreOptions, StoreStats, WrittenOut,
};
pub use sim_disk::{LoseUnsynced, SimDisk, SimDiskOptions};
pub use space::{DiskSpace, SpaceOptions};
pub use space_keeper::SpaceKeeper;
pub use stall::{Stall, StallBounds, StallWatch};
pub use state_logs::{StateLogOptions, StateLogs};
pub use state_store::StateStore;
pub use tail_cache::TailCache;
