//! [`Pace`]: keeps journal groups short while a quiet log is written beside busy ones.
//!
//! A write waits for the group in flight and then for its own, however early it stands in the
//! queue. Short groups need more syncs, so their length follows what the disk has shown.

use super::CommitterOptions;
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{FrameKind, LogId, MonotonicTime};
use std::collections::BTreeSet;
use std::time::Duration;

/// A log is quiet if it has written records in a period, and never more bytes at once than this.
const SMALL_WRITE_BYTES: usize = 16 << 10;
const PERIOD: Duration = Duration::from_secs(1);
/// A short group takes at least as long as this many bare syncs, which so cost a fifth at most.
const SYNCS_PER_GROUP: u32 = 5;

/// The logs that wrote records in one period.
#[derive(Default)]
struct Writers {
    small: BTreeSet<LogId>,
    large: BTreeSet<LogId>,
}

pub(super) struct Pace {
    options: CommitterOptions,
    period_began: MonotonicTime,
    writers: Writers,
    /// The logs that were quiet in the last period.
    pub(super) quiet: BTreeSet<LogId>,
    pub(super) fastest_sync: Duration,
    /// The bytes of a short group.
    short_bytes: usize,
}

impl Pace {
    pub(super) fn new(options: CommitterOptions, now: MonotonicTime) -> Pace {
        let writers = Writers::default();
        let short_bytes = options.short_group_bytes;
        Pace {
            options,
            period_began: now,
            writers,
            quiet: BTreeSet::new(),
            fastest_sync: Duration::MAX,
            short_bytes,
        }
    }

    /// A log that is written once is busy, however small its writes are.
    pub(super) fn note_write(&mut self, write: &ReplicaWrite, is_written_once: bool) {
        let appends = write
            .ops
            .iter()
            .filter_map(|op| if let WriteOp::Append(frames) = op { Some(frames) } else { None });
        let records = appends.flatten().filter(|frame| frame.kind == FrameKind::Records);
        match records.map(|frame| frame.payload.len()).sum() {
            0 => {}
            1..=SMALL_WRITE_BYTES if !is_written_once => _ = self.writers.small.insert(write.log),
            _ => _ = self.writers.large.insert(write.log),
        }
    }

    /// Notes how long a group took to become durable.
    pub(super) fn note_group(&mut self, bytes: usize, took: Duration) {
        self.fastest_sync = self.fastest_sync.min(took);
        if bytes >= self.options.short_group_bytes && !took.is_zero() {
            let wanted = self
                .options
                .short_group_time
                .max(self.fastest_sync.saturating_mul(SYNCS_PER_GROUP));
            let fitting = (bytes as f64 * wanted.div_duration_f64(took)) as usize;
            self.short_bytes = self
                .short_bytes
                .midpoint(fitting.clamp(self.options.short_group_bytes, self.options.group_bytes));
        }
    }

    /// The bytes at which the next group is full.
    pub(super) fn group_bytes(&mut self, now: MonotonicTime) -> usize {
        if now.since(self.period_began) >= PERIOD {
            let Writers { small, large } = std::mem::take(&mut self.writers);
            (self.period_began, self.quiet) = (now, &small - &large);
        }
        if self.quiet.is_empty() { self.options.group_bytes } else { self.short_bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_group_fits_the_disk() {
        // Microseconds for a bare sync and for a MiB, and the KiB of a group.
        for (sync, mib, wanted) in
            [(100, 1000, 5000..5100), (300, 20_000, 1024..1025), (5000, 5000, 4000..4200)]
        {
            let mut pace = Pace::new(CommitterOptions::default(), MonotonicTime(0));
            pace.note_group(0, Duration::from_micros(sync));
            for _ in 0..50 {
                pace.note_group(
                    pace.short_bytes,
                    Duration::from_micros(sync + ((mib * pace.short_bytes as u64) >> 20)),
                );
            }
            assert!(wanted.contains(&(pace.short_bytes >> 10)), "{}", pace.short_bytes >> 10);
        }
    }
}
