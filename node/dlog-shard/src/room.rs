//! [`Room`]: how much room a shard's disk has, when the replicas learn it, and when ballast is
//! made.

use dlog_core::{MonotonicTime, Space, SpaceLevel};
use dlog_storage::{Disk, SpaceKeeper, StorageError};
use std::time::Duration;

/// Time between two checks of the disk, which cost a microsecond or two. Writes in between are
/// admitted by the last result.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a full disk is reported again.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two slices of ballast under load, because each slice costs a sync. Also the
/// pause after a slice that found no room.
const BALLAST_EVERY: Duration = Duration::from_millis(250);

/// The room of one shard's disk.
pub(crate) struct Room<D: Disk> {
    keeper: SpaceKeeper<D>,
    /// The time from which on ballast is made.
    ballast_from: MonotonicTime,
    looked: Option<MonotonicTime>,
    told: (SpaceLevel, MonotonicTime),
    sliced: MonotonicTime,
    /// The last slice found no room, although the figures showed some.
    found_none: bool,
}

impl<D: Disk> Room<D> {
    /// The room of a shard that starts. Its replicas know nothing of it yet.
    pub(crate) fn new(
        keeper: SpaceKeeper<D>,
        now: MonotonicTime,
        ballast_after: Duration,
    ) -> Room<D> {
        let told = (SpaceLevel::Ample, now);
        Room {
            keeper,
            ballast_from: now.plus(ballast_after),
            looked: None,
            told,
            sliced: now,
            found_none: false,
        }
    }

    /// Checks the disk, if it is due. Returns a change that the replicas must learn. `owed` is the
    /// number of bytes that are admitted and not yet on the disk.
    pub(crate) fn look(
        &mut self,
        now: MonotonicTime,
        owed: u64,
    ) -> Result<Option<Space>, StorageError> {
        if self.looked.is_some_and(|at| now.since(at) < CHECK_INTERVAL) {
            return Ok(None);
        }
        let first = self.looked.replace(now).is_none();
        let space = self.keeper.look(owed)?;
        let (level, at) = self.told;
        if level == space.level && !first && (!space.is_full() || now.since(at) < REPORT_INTERVAL) {
            return Ok(None);
        }
        self.told = (space.level, now);
        Ok(Some(space))
    }

    /// Handles a failed write. Returns true if the disk was full and ballast was released, so that
    /// the caller can try again at once.
    pub(crate) fn relieve(&mut self, error: &StorageError) -> Result<bool, StorageError> {
        if !matches!(error, StorageError::Full { .. }) {
            return Ok(false);
        }
        self.looked = None;
        self.keeper.relieve()
    }

    /// Whether records are refused for lack of room, by the last check.
    pub(crate) fn is_full(&self) -> bool {
        self.keeper.space().is_full()
    }

    /// Notes that a write that needs room has succeeded.
    pub(crate) fn written(&mut self) {
        self.keeper.note_written();
    }

    /// Whether ballast is to be made while there is nothing else to do.
    pub(crate) fn wants_ballast(&self, now: MonotonicTime) -> bool {
        let held = self.found_none && now.since(self.sliced) < BALLAST_EVERY;
        self.keeper.wants_ballast() && now >= self.ballast_from && !held
    }

    /// Whether to make a slice of ballast now. If the shard is `busy`, that is rarely so.
    pub(crate) fn is_ballast_due(&self, now: MonotonicTime, busy: bool) -> bool {
        self.wants_ballast(now) && (!busy || now.since(self.sliced) >= BALLAST_EVERY)
    }

    /// Makes a slice of the ballast, of `bytes` bytes.
    pub(crate) fn make_ballast(
        &mut self,
        now: MonotonicTime,
        bytes: u64,
    ) -> Result<(), StorageError> {
        self.sliced = now;
        self.found_none = !self.keeper.idle(bytes)?;
        Ok(())
    }
}
