//! Key compaction on a log's leader. [`Cleaner`] decides when a pass is due (`plan`), finds the
//! records that go (`marking`), and makes the entries that copy the others (`copying`).
//!
//! It reads the log in small steps, and gets time and the replicas' progress as arguments. Its
//! caller proposes the entries. [`dlog_core::compaction`] says what they mean once committed.

mod cleaner;
mod copying;
mod key_map;
mod marking;
mod plan;
mod source;
mod spans;

#[cfg(test)]
mod tests;

pub use cleaner::{Cleaner, Resources, Step};

use crate::Ages;
use dlog_core::limits::{KIB, MIB};
use dlog_core::transaction::AbortIndex;
use dlog_core::{LogIndex, MonotonicTime, Offset, Term, TimestampMs};
use std::sync::Arc;

/// A topic's settings for compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionSettings {
    /// A pass is due when this share of the bytes is dirty.
    pub dirty_ratio: f64,
    /// The age at which the active segment may be compacted; `None`: five minutes.
    pub segment_ms: Option<u64>,
    /// Younger records are not touched.
    pub min_lag_ms: u64,
    /// A pass is due when a dirty record is this old.
    pub max_lag_ms: Option<u64>,
    /// How long a tombstone stays after the first pass that covered it.
    pub delete_retention_ms: u64,
}

/// The sizes with which a cleaner works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanerOptions {
    /// The most memory for keys. More keys need more rounds of reading.
    pub map_bytes: usize,
    /// The size of a chunk before compression. A read of one record decompresses its whole chunk.
    pub chunk_bytes: usize,
    /// The most bytes of chunks that aren't committed. Producers' batches may wait behind them.
    pub in_flight_bytes: usize,
    /// The bytes that one step reads.
    pub step_bytes: usize,
    /// A larger log isn't copied for a small gain.
    pub large_log_bytes: u64,
}

impl Default for CleanerOptions {
    fn default() -> CleanerOptions {
        CleanerOptions {
            map_bytes: 64 * MIB,
            chunk_bytes: 64 * KIB,
            in_flight_bytes: 256 * KIB,
            step_bytes: 256 * KIB,
            large_log_bytes: 64 * MIB as u64,
        }
    }
}

/// What a leader knows at one moment.
#[derive(Clone, Debug)]
pub struct Leader {
    pub now: MonotonicTime,
    /// The wall clock; `None` if it can't be trusted.
    pub wall: Option<TimestampMs>,
    pub ages: Arc<Ages>,
    pub term: Term,
    pub commit: LogIndex,
    /// No pass covers records at or above this offset. It is at most the last stable offset.
    pub bound: Offset,
    /// Taken after `bound`.
    pub aborts: Arc<AbortIndex>,
    /// The last entry of the slowest replica that is reachable, but not in sync. A pass beyond it
    /// would make that replica start again from a snapshot.
    pub lagging: Option<LogIndex>,
    /// Tombstones are removed only then: a replica that was away may still serve the old values.
    pub all_in_sync: bool,
}

/// Whether `at` is at least `ms` milliseconds ago. Nothing is old by a clock that isn't trusted.
fn is_older(at: TimestampMs, ms: u64, wall: Option<TimestampMs>) -> bool {
    wall.is_some_and(|wall| at <= wall && wall.0.abs_diff(at.0) >= ms)
}
