//! [`SpaceKeeper`]: manages the reserve and the ballast of one shard.
//!
//! The store's driver checks the disk from time to time and tells the replicas the result. It
//! passes every "disk full" of the engine to [`SpaceKeeper::relieve`], and lets the ballast grow
//! while it has nothing else to do.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::recovery::ShardPaths;
use crate::shard_store::{ShardIdentity, ShardStore, StoreOptions};
use crate::space::ballast::Ballast;
use crate::space::spares::{FOR_START_MAX, Spares};
use crate::space::{DiskSpace, SpaceOptions};
use dlog_core::write::RestoredReplica;
use dlog_core::{Inodes, ShardId, Space, SpaceLevel};

/// The inodes that are left for the temporary files of a checkpoint and of the state store.
const INODES_FOR_CHECKPOINTS: u64 = 3;

/// Runs a write that a start needs. If there is no room, it removes the ballast of these shards and
/// tries again: a node whose disk was filled while the node was down can free space only after it
/// has started.
///
/// # Errors
/// The errors of `write` and of the disk.
pub fn with_room<D: Disk, T>(
    disk: &D,
    shards: impl IntoIterator<Item = ShardId>,
    mut write: impl FnMut() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    let error = match write() {
        Err(error @ StorageError::Full { .. }) => error,
        done => return done,
    };
    let mut given = false;
    for shard in shards {
        let dir = ShardPaths::new("", shard).dir;
        given |= Ballast::open(disk.clone(), &dir, u64::MAX)?.give_back()?
            | Spares::open(disk.clone(), &dir)?.give_back(0)?;
    }
    if !given {
        return Err(error);
    }
    tracing::warn!(%error, "released the reserved disk space (ballast) so that the node can start");
    write()
}

/// Opens the store of a shard below the disk's root. Makes room like [`with_room`].
///
/// # Errors
/// The same as for [`ShardStore::open`].
pub fn open_store<D: Disk>(
    disk: &D,
    identity: ShardIdentity,
    options: StoreOptions,
) -> Result<(ShardStore<D>, Vec<RestoredReplica>), StorageError> {
    with_room(disk, [identity.shard], || ShardStore::open(disk.clone(), "", identity, options))
}

/// The free space of a shard's disk, and the shard's ballast.
///
/// Invariant: while `denied` is set, the level is at least full, even if the disk reports free
/// bytes.
pub struct SpaceKeeper<D: Disk> {
    disk: D,
    space: DiskSpace,
    ballast: Ballast<D>,
    /// The inodes at the last check, and their level, which follows the same rules as that of the
    /// bytes.
    inodes: Option<(Inodes, DiskSpace)>,
    spares: Spares<D>,
    /// A write found no room, and the ballast hasn't been rebuilt since.
    denied: bool,
    /// A write found no room, and no write that needs room has succeeded since. Writes of the
    /// ballast count too, so this state ends even without other writes.
    refused: bool,
    now: Space,
}

impl<D: Disk> SpaceKeeper<D> {
    /// The keeper of a shard whose store is open.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn open(
        disk: D,
        shard: ShardId,
        options: SpaceOptions,
    ) -> Result<SpaceKeeper<D>, StorageError> {
        let dir = ShardPaths::new("", shard).dir;
        let ballast = Ballast::open(disk.clone(), &dir, options.ballast_bytes)?;
        let space = DiskSpace::new(options);
        let spares = Spares::open(disk.clone(), &dir)?;
        let mut keeper = SpaceKeeper {
            disk,
            space,
            ballast,
            inodes: None,
            spares,
            denied: false,
            refused: false,
            now: Space::default(),
        };
        keeper.look(0)?;
        Ok(keeper)
    }

    /// Checks the disk. `owed` accepted bytes aren't written yet.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn look(&mut self, owed: u64) -> Result<Space, StorageError> {
        let free = self
            .disk
            .free_bytes()
            .map_err(|error| StorageError::io("ask for the free bytes of", "", error))?;
        self.now = self.space.look(free, owed);
        let at_least = match (self.refused, self.denied) {
            (true, _) => SpaceLevel::Exhausted,
            (_, true) => SpaceLevel::Full,
            _ => SpaceLevel::Ample,
        };
        self.now.level = self.now.level.max(at_least).max(self.look_at_inodes()?);
        self.keep_spares_for_start()?;
        self.now.inodes = self.inodes.map(|(inodes, _)| inodes).filter(Inodes::are_scarce);
        Ok(self.now)
    }

    fn look_at_inodes(&mut self) -> Result<SpaceLevel, StorageError> {
        let found = self
            .disk
            .inodes()
            .map_err(|error| StorageError::io("ask for the free inodes of", "", error))?;
        let Some(inodes) = found else { return Ok(SpaceLevel::Ample) };
        let new =
            || DiskSpace::new(SpaceOptions { reserve_bytes: inodes.reserve, ballast_bytes: 0 });
        let level = self
            .inodes
            .map(|(_, level)| level)
            .filter(|level| level.options().reserve_bytes == inodes.reserve);
        Ok(self.inodes.insert((inodes, level.unwrap_or_else(new))).1.look(inodes.free, 0).level)
    }

    fn spares_for_start(&self) -> u64 {
        self.inodes.map_or(0, |(inodes, _)| inodes.reserve.min(FOR_START_MAX))
    }

    /// Takes back the inodes that the next start needs, even on a disk that is full. It leaves a
    /// few for the temporary files of checkpoints.
    fn keep_spares_for_start(&mut self) -> Result<(), StorageError> {
        let wanted = self.spares_for_start();
        let free = self.inodes.map_or(0, |(inodes, _)| inodes.free);
        let lacking =
            self.spares.missing(wanted).saturating_sub(free.saturating_sub(INODES_FOR_CHECKPOINTS));
        StorageError::or_if_full(self.spares.grow(wanted - lacking), ())
    }

    fn spares_wanted(&self) -> u64 {
        2 * self.spares_for_start()
    }

    /// The room at the last check.
    pub fn space(&self) -> Space {
        self.now
    }

    /// Handles that a write of the engine found no room. Returns true if the ballast was removed,
    /// so that the write can be tried again at once. No records are taken until the ballast is
    /// rebuilt: the free bytes that the file system reports are not usable, or will soon be used
    /// up.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn relieve(&mut self) -> Result<bool, StorageError> {
        (self.denied, self.refused) = (true, true);
        self.now.level = SpaceLevel::Exhausted;
        let bytes = self.ballast.bytes();
        let given = self.ballast.give_back()? | self.spares.give_back(self.spares_for_start())?;
        if given {
            tracing::warn!(
                bytes,
                "the disk is full: released the reserved space (ballast) for writes that are \
                 already acknowledged"
            );
        }
        Ok(given)
    }

    /// Notes that a write of the engine that needs room succeeded. Leaders' records are accepted
    /// again if enough bytes are free.
    pub fn note_written(&mut self) {
        self.refused = false;
    }

    /// Whether [`SpaceKeeper::idle`] has something to do now.
    pub fn wants_ballast(&self) -> bool {
        let missing = self.ballast.missing();
        let after = self.now.free_bytes.saturating_sub(missing);
        // The ballast's own file needs an inode too.
        let spares = self.spares.missing(self.spares_wanted());
        let has_inodes = self
            .inodes
            .is_none_or(|(inodes, level)| inodes.free > spares + level.options().ample_from());
        (missing > 0 || spares > 0 || self.denied)
            && after >= self.space.options().ample_from()
            && has_inodes
    }

    /// Extends the ballast by about `bytes` if the whole ballast fits above the reserve. Returns
    /// `false` if the disk was full in spite of the reported free bytes. The caller should then
    /// wait before the next call.
    ///
    /// # Errors
    /// [`StorageError::SyncFailed`]; never [`StorageError::Full`].
    pub fn idle(&mut self, bytes: u64) -> Result<bool, StorageError> {
        if !self.wants_ballast() {
            return Ok(true);
        }
        match self.spares.grow(self.spares_wanted()).and_then(|()| self.ballast.grow(bytes)) {
            Ok(true) => (self.denied, self.refused) = (false, false),
            Ok(false) => {}
            Err(StorageError::Full { .. }) => {
                self.ballast.give_back()?;
                self.spares.give_back(self.spares_for_start())?;
                (self.denied, self.refused) = (true, true);
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}

#[cfg(test)]
#[path = "space_keeper_tests.rs"]
mod tests;
