//! The storage engine: segments, indexes, the journal, checkpoints, recovery, the state store.
//!
//! The engine is synchronous and uses a small [`Disk`] trait: [`OsDisk`] uses real files, and
//! [`SimDisk`] simulates a disk that loses power. A [`ShardStore`] has all data of one shard. One
//! journal group is one write and one sync for all replicas of the shard. Their frames are also
//! written to segments, without a sync. A checkpoint allows old journal files to be reused.
//! [`recovery`] restores the shard after a crash.

pub mod checkpoint;
pub mod compaction;
pub mod directory;
pub mod disk;
pub mod error;
pub mod inspect;
pub mod journal;
pub mod journal_dir;
pub mod log;
pub mod recovery;
pub mod shard_store;
pub mod space;
pub mod state_store;
#[cfg(test)]
mod testing;
pub mod timeline;

pub use checkpoint::{Tombstone, TombstoneKind};
pub use directory::directory_lock::DirectoryLock;
pub use directory::obelisk::ObeliskSequencer;
pub use disk::bounded_disk::BoundedDisk;
pub use disk::os_disk::OsDisk;
pub use disk::overlay::Overlay;
pub use disk::sim_disk::{LoseUnsynced, SimDisk, SimDiskOptions};
pub use disk::stall::{Stall, StallBounds, StallWatch};
pub use disk::{Disk, DiskFile};
pub use dlog_core::{ClusterId, DirectoryId, GroupNumber, Identity};
pub use error::StorageError;
pub use journal::JournalOptions;
pub use log::ages::Ages;
pub use log::log_state::{LogIdentity, LogOptions, LogState, SegmentName, SegmentState};
pub use log::reader::{BatchRead, LogReader};
pub use log::tail_cache::TailCache;
pub use log::writer::Log;
pub use log::writer::times::Arrival;
pub use recovery::{ShardPicture, inspect_shard, rescue_shard};
pub use shard_store::{
    CheckpointStart, ClosedSegments, DirectWriteOptions, DurableGroup, JournalNeed, JournalSide,
    SegmentSide, SegmentStats, ShardIdentity, ShardStore, StoreOptions, StoreStats, WrittenOut,
};
pub use space::ballast::Ballast;
pub use space::space_keeper::SpaceKeeper;
pub use space::{DiskSpace, SpaceOptions};
pub use state_store::StateStore;
pub use state_store::state_logs::{StateLogOptions, StateLogs};
