//! [`Generator`]: chooses a node's unique ids below a durable ceiling. It gets the time as an
//! argument, so that tests can move the clock.

use dlog_core::TimestampMs;
use dlog_core::unique_id::{EPOCH, PER_MILLISECOND, PER_NODE};
use dlog_storage::{Disk, ObeliskSequencer, StorageError};
use std::ops::Range;

/// The file in the data directory. Its length is the ceiling, in seconds since [`EPOCH`].
pub const CEILING_FILE: &str = "id-ceiling";
/// How far ahead of the clock the ceiling is set. More would save syncs, but the ids after a
/// restart would be further ahead of their time.
const AHEAD_SECONDS: u64 = 3;
/// A clock that is 20 years away from the ceiling is taken to be wrong. A single id from such a
/// future would use up the node's ids until then.
const CLOCK_DISTANCE_MAX_MS: u64 = 20 * 365 * 86_400_000;
const PER_SECOND: u64 = 1000 * PER_MILLISECOND;

/// Why a generator gives no ids.
#[derive(Debug)]
pub enum Refusal {
    /// The clock is before [`EPOCH`] at the first use, or decades behind the ceiling.
    ClockBehind {
        ceiling: TimestampMs,
    },
    /// The clock is decades ahead of the ceiling.
    ClockAhead {
        ceiling: TimestampMs,
    },
    /// The time doesn't fit into an id.
    UsedUp,
    Storage(StorageError),
}

/// The positions (see [`dlog_core::unique_id::at_position`]) of one node's ids.
///
/// Invariant: all positions that were ever returned for this file are below `next`, and below the
/// durable ceiling.
pub struct Generator<D: Disk> {
    ceiling: ObeliskSequencer<D>,
    next: u64,
}

impl<D: Disk> Generator<D> {
    /// Begins above the ceiling, whose file is created if it is missing. Blocks.
    pub fn open(disk: &D) -> Result<Generator<D>, StorageError> {
        let ceiling = ObeliskSequencer::open(disk, CEILING_FILE)?;
        Ok(Generator { next: ceiling.get().saturating_mul(PER_SECOND), ceiling })
    }

    /// Takes positions without touching the disk. `None` if only [`Generator::take`] can decide.
    pub fn try_take(&mut self, count: u32, now: TimestampMs) -> Option<Range<u64>> {
        let positions = self
            .plan(count, now)
            .ok()
            .filter(|it| it.end.div_ceil(PER_SECOND) <= self.ceiling.get())?;
        self.next = positions.end;
        Some(positions)
    }

    /// Takes positions, and first raises the ceiling if they would exceed it. Blocks.
    pub fn take(&mut self, count: u32, now: TimestampMs) -> Result<Range<u64>, Refusal> {
        let positions = self.plan(count, now)?;
        let needed = positions.end.div_ceil(PER_SECOND);
        if needed > self.ceiling.get() {
            // Ahead of the clock, not of the ids, or each quick restart would add to their lead.
            let ahead = since_epoch_ms(now) / 1000 + AHEAD_SECONDS;
            self.ceiling.advance_to(needed.max(ahead)).map_err(Refusal::Storage)?;
        }
        self.next = positions.end;
        Ok(positions)
    }

    fn plan(&self, count: u32, now: TimestampMs) -> Result<Range<u64>, Refusal> {
        let start = self.next.max(since_epoch_ms(now).saturating_mul(PER_MILLISECOND));
        let end = start.saturating_add(count.into());
        if end > PER_NODE {
            return Err(Refusal::UsedUp);
        }
        let ceiling = ceiling_time(self.ceiling.get());
        let is_far = now.0.abs_diff(ceiling.0) >= CLOCK_DISTANCE_MAX_MS;
        if is_far && now > ceiling {
            Err(Refusal::ClockAhead { ceiling })
        } else if is_far || (now < EPOCH && ceiling == EPOCH) {
            Err(Refusal::ClockBehind { ceiling })
        } else {
            Ok(start..end)
        }
    }
}

/// Milliseconds since [`EPOCH`]; 0 before it.
pub fn since_epoch_ms(time: TimestampMs) -> u64 {
    time.0.saturating_sub(EPOCH.0).try_into().unwrap_or(0)
}

/// The time that a ceiling of this length stands for. All ids of the node are earlier.
pub fn ceiling_time(seconds: u64) -> TimestampMs {
    TimestampMs(EPOCH.0.saturating_add_unsigned(seconds.saturating_mul(1000)))
}
