//! [`DiskSpace`]: decides from the number of free bytes whether a disk has room for records, with
//! hysteresis.
//!
//! If records fill a disk completely, retention can't free space: it removes segments with a
//! checkpoint, which must be written. So records are refused while a reserve is still free, and
//! retention uses the reserve. There are two thresholds. Above each is a band that must be free
//! again before the level falls back:
//!
//! ```text
//! free bytes (without accepted bytes that aren't written yet)
//!    reserve + band   ample again
//!    reserve          full: no producer's records
//!    reserve/2 + band only full again
//!    reserve/2        exhausted: no records at all
//! ```
//!
//! Between the two thresholds a follower still accepts records that leaders appended before they
//! knew that its disk is full. Retention moves the log start with a later entry, so a follower that
//! refused these records could never free space.

pub mod ballast;
pub mod space_keeper;
pub(crate) mod spares;

use dlog_core::{Space, SpaceLevel};

/// The band above each threshold is the reserve divided by this. The level falls back only when the
/// band is free again.
const BAND_PART: u64 = 4;
/// The largest band: the bytes that a busy node writes in some seconds. A large reserve needs no
/// larger one.
const BAND_BYTES_MAX: u64 = 256 << 20;
/// The default reserve is the disk's size divided by this, within the bounds below.
const RESERVE_PART: u64 = 20;
/// The smallest default reserve. A few segments of group 0 and a checkpoint would use up a smaller
/// one.
const RESERVE_BYTES_MIN: u64 = 64 << 20;
/// The largest default reserve. The writes that continue while records are refused need no more.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
/// On a very small disk the default reserve is the disk's size divided by this, so that the disk
/// stays usable.
const RESERVE_PART_MAX: u64 = 8;
/// All ballasts together have at most the size of the reserve divided by this.
const BALLAST_PART: u64 = 4;
/// The largest ballast of a shard. It is enough for a full journal group and the next checkpoint.
/// It is written once, at about 20 MB/s.
const BALLAST_BYTES_MAX: u64 = 32 << 20;

/// The parts of a disk that aren't available for records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceOptions {
    /// Bytes that stay free. With 0, records are accepted until the disk is full.
    pub reserve_bytes: u64,
    /// Bytes of the ballast, which counts as used. 0: there is none.
    pub ballast_bytes: u64,
}

impl SpaceOptions {
    /// Options for this reserve, which `shards` shards share. The ballast's size follows from it.
    pub fn of_reserve(reserve_bytes: u64, shards: u16) -> SpaceOptions {
        let share = reserve_bytes / BALLAST_PART / u64::from(shards.max(1));
        SpaceOptions { reserve_bytes, ballast_bytes: share.min(BALLAST_BYTES_MAX) }
    }

    /// The default reserve of a disk of this size.
    pub fn default_reserve(disk_bytes: u64) -> u64 {
        (disk_bytes / RESERVE_PART)
            .clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX)
            .min(disk_bytes / RESERVE_PART_MAX)
    }

    fn band(&self) -> u64 {
        (self.reserve_bytes / BAND_PART).min(BAND_BYTES_MAX)
    }

    /// The free bytes at which a full disk is ample again.
    pub fn ample_from(&self) -> u64 {
        self.reserve_bytes.saturating_add(self.band())
    }

    fn exhausted_below(&self) -> u64 {
        self.reserve_bytes / 2
    }
}

/// The level of a disk's free space.
///
/// Invariant: after a check that found less than the reserve it is never [`SpaceLevel::Ample`];
/// after one that found less than half of it, never [`SpaceLevel::Full`].
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    options: SpaceOptions,
    level: SpaceLevel,
}

impl DiskSpace {
    /// The space of a disk that hasn't been checked yet: ample.
    pub fn new(options: SpaceOptions) -> DiskSpace {
        DiskSpace { options, level: SpaceLevel::Ample }
    }

    /// Updates the level. The disk has `free` bytes, and `owed` accepted bytes aren't written yet.
    pub fn look(&mut self, free: u64, owed: u64) -> Space {
        let left = free.saturating_sub(owed);
        let full = self.options.reserve_bytes;
        let exhausted = self.options.exhausted_below();
        let at_least = level(left, full, exhausted);
        let at_most =
            level(left, self.options.ample_from(), exhausted.saturating_add(self.options.band()));
        self.level = self.level.min(at_most).max(at_least);
        Space { level: self.level, free_bytes: left, reserve_bytes: full, inodes: None }
    }

    /// The level at the last check.
    pub fn level(&self) -> SpaceLevel {
        self.level
    }

    /// The options.
    pub fn options(&self) -> SpaceOptions {
        self.options
    }
}

fn level(left: u64, full_below: u64, exhausted_below: u64) -> SpaceLevel {
    match left {
        _ if left < exhausted_below => SpaceLevel::Exhausted,
        _ if left < full_below => SpaceLevel::Full,
        _ => SpaceLevel::Ample,
    }
}

#[cfg(test)]
mod tests;
