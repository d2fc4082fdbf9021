//! Decides what retention may remove from a log's front. [`plan`] decides for one log, and
//! [`ClockGuard`] tells whether the wall clock can be trusted. The code is pure: sizes and both
//! clocks are arguments.
//!
//! The rules:
//! - Only whole ended segments are removed, the oldest first, and none that reaches above the high
//!   watermark. So a log keeps up to one segment more than its settings say, and the active one.
//! - By size: the oldest segment is removed if the others together still have the configured bytes.
//!   A segment from the time of a higher limit is cut instead ([`trim_oversized`]).
//! - By age: the oldest segment is removed when the configured age has passed since its newest
//!   record arrived. The records' own timestamps don't count, because they may be years old at
//!   arrival, or in a wrong unit. If the arrival time is *in the future* (the clock is wrong), the
//!   segment and all later ones stay until that time. They can still be removed by size.
//! - Idle and slow topics expire too: an active segment is ended when the configured age has passed
//!   since its last write, or since its first record arrived. So a record is kept
//!   for at most about twice the configured age. `segment.ms` ends it earlier, but not before 1 %
//!   of that age.
//! - Each pass removes at most [`TIME_BYTES_PER_PASS`] and a quarter of a log by age, and at most
//!   [`SIZE_BYTES_PER_PASS`] by size. The first segment is always allowed.
//! - If the wall clock jumps by more than [`JUMP_MS`] relative to the monotonic clock, retention by
//!   age is suspended for [`SETTLE_MS`], so that an operator or a program can correct the clock. A
//!   slew of at most [`SLEW_PPM`] isn't a jump. The first pass of a process only reads the clock.

use dlog_core::limits::RETENTION_SLACK_BYTES;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{Offset, TimestampMs};

/// The most bytes of one log that one pass removes by age.
pub const TIME_BYTES_PER_PASS: u64 = 1 << 30;
/// The most bytes of one log that one pass removes by size.
pub const SIZE_BYTES_PER_PASS: u64 = 4 << 30;
/// How far the wall clock may differ from what the monotonic clock predicts, in milliseconds.
pub const JUMP_MS: u64 = 2_000;
/// How long after a jump nothing is removed by age, in milliseconds.
pub const SETTLE_MS: u64 = 3_600_000;
/// The highest slew rate of a wall clock, in parts per million. Clock daemons don't exceed it.
pub const SLEW_PPM: u64 = 500;

/// The retention settings of a log. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct RetentionLimits {
    /// Retention by size keeps at least this many bytes.
    pub bytes: Option<u64>,
    /// Milliseconds that a segment is kept after its last write.
    pub ms: Option<u64>,
    /// With `ms`, the age at which the active segment is ended, if that is earlier.
    pub segment_ms: Option<u64>,
}

/// One segment, as retention sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentFacts {
    /// The offset of its first record; for a segment without records, the offset that the first one
    /// would get.
    pub start: Offset,
    /// The offset after its last record.
    pub end: Offset,
    /// Its size.
    pub bytes: u64,
    /// When its last record came into the log.
    pub written: TimestampMs,
    /// Whether the segment is closed for appends.
    pub ended: bool,
    /// The segment's generation, which identifies it within the log.
    pub generation: u64,
}

/// A log at one moment.
#[derive(Clone, Copy, Debug)]
pub struct LogFacts<'a> {
    /// The first readable offset.
    pub log_start: Offset,
    /// Records at or above this offset are never removed.
    pub high_watermark: Offset,
    /// The segments, from old to new.
    pub segments: &'a [SegmentFacts],
    /// Milliseconds since the last segment got its first record, as far as known.
    pub active_ms: u64,
}

/// The decision for one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct RetentionPlan {
    /// The new log start, if it must move.
    pub log_start: Option<Offset>,
    /// Whether to end the active segment, so that a later pass can remove it.
    pub end_segment: bool,
    /// The log start should move into the first segment, which ends here, as far as leaves the
    /// configured bytes.
    pub cut_below: Option<Offset>,
}

/// Decides for one log. `now` is the wall clock, or `None` if it can't be trusted. Then nothing is
/// removed by age.
pub fn plan(
    log: &LogFacts<'_>,
    limits: RetentionLimits,
    now: Option<TimestampMs>,
) -> RetentionPlan {
    // Segments below the log start are already removed, except for their files.
    let below =
        log.segments.partition_point(|segment| segment.end <= log.log_start && segment.ended);
    let segments = &log.segments[below..];
    // Earlier records are tiered, and a segment without records says nothing about their age.
    let says_nothing =
        |segment: &&SegmentFacts| segment.start > log.log_start && segment.start == segment.end;
    let skipped = segments.iter().take_while(says_nothing).count();
    let segments =
        if mutants::is(Mutant::EmptySegmentExpiresTier) { segments } else { &segments[skipped..] };
    let ended = segments
        .iter()
        .take_while(|segment| segment.ended && segment.end <= log.high_watermark)
        .count();
    let total: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let by_size = limits.bytes.map_or(0, |keep| {
        let mut left = total;
        capped(&segments[..ended], SIZE_BYTES_PER_PASS, |segment| {
            left -= segment.bytes;
            left >= keep
        })
    });
    let age = limits.ms.zip(now);
    let by_time = age.map_or(0, |(ms, now)| {
        let cap = TIME_BYTES_PER_PASS.min(total / 4);
        capped(&segments[..ended], cap, |segment| {
            segment.start == segment.end || is_past(segment, ms, now)
        })
    });
    let log_start = segments[..by_size.max(by_time)].last().map(|segment| segment.end);
    let end_segment = age.is_some_and(|(ms, now)| {
        let active =
            segments.last().filter(|segment| !segment.ended && segment.start < segment.end);
        // The lower bound keeps a log at a few hundred segments.
        let ms = limits.segment_ms.map_or(ms, |segment_ms| segment_ms.clamp(ms / 100, ms));
        active.is_some_and(|segment| is_past(segment, ms, now) || log.active_ms >= ms)
    });
    RetentionPlan {
        log_start: log_start.filter(|to| *to > log.log_start),
        end_segment,
        cut_below: None,
    }
}

/// Completes a plan that leaves more than twice the bytes to `keep`. That happens only if the first
/// segment is larger than the limit now allows, and deleting it whole would take the newest records.
pub fn trim_oversized(log: &LogFacts<'_>, keep: u64, plan: &mut RetentionPlan) {
    let below = log.segments.partition_point(|segment| segment.end <= log.log_start);
    let kept = &log.segments[below..];
    let Some(first) = kept.first() else { return };
    if plan.log_start.is_some() || !is_oversized(kept, keep) {
        return;
    }
    if !first.ended {
        plan.end_segment = true;
    } else if first.end <= log.high_watermark {
        plan.cut_below = Some(first.end);
    }
}

/// Whether these segments are more than a log with this limit may have.
pub fn is_oversized(segments: &[SegmentFacts], keep: u64) -> bool {
    let bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
    bytes > keep.saturating_mul(2).saturating_add(RETENTION_SLACK_BYTES)
}

/// The offset below which all passes together would remove the records, if none were added until
/// `then`.
pub fn forecast(segments: &[SegmentFacts], limits: RetentionLimits, then: TimestampMs) -> Offset {
    let mut left: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let goes = |segment: &&SegmentFacts| {
        left -= segment.bytes;
        (segment.ended && limits.bytes.is_some_and(|keep| left >= keep))
            || limits.ms.is_some_and(|ms| is_past(segment, ms, then))
    };
    let with_records = segments.iter().filter(|segment| segment.start < segment.end);
    with_records.take_while(goes).last().map_or(Offset::ZERO, |segment| segment.end)
}

/// How many of the first segments are removed: those for which `goes` holds, up to `bytes` bytes.
/// The first segment may be larger.
fn capped(
    segments: &[SegmentFacts],
    bytes: u64,
    mut goes: impl FnMut(&SegmentFacts) -> bool,
) -> usize {
    let mut taken = 0u64;
    let fits = |(number, segment): &(usize, &SegmentFacts)| {
        taken += segment.bytes;
        (*number == 0 || taken <= bytes) && goes(segment)
    };
    segments.iter().enumerate().take_while(fits).count()
}

/// Whether the last write is more than `ms` milliseconds ago, and not in the future.
fn is_past(segment: &SegmentFacts, ms: u64, now: TimestampMs) -> bool {
    segment.written <= now && now.0.abs_diff(segment.written.0) > ms
}

/// Compares the wall clock with the monotonic one from pass to pass.
///
/// Invariant: `offset` is what the wall clock is expected to be ahead of the monotonic one, in
/// milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClockGuard {
    seen: Option<Seen>,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    offset: i128,
    /// The monotonic time of the last check.
    at: u64,
    /// Until when the wall clock isn't trusted.
    suspended_until: u64,
}

/// The result of [`ClockGuard::look`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockVerdict {
    /// The wall clock can be trusted.
    Steady,
    /// The wall clock has just jumped by this many milliseconds. Nothing is removed by age for
    /// [`SETTLE_MS`].
    Jumped(i64),
    /// The wall clock can't be trusted yet.
    Settling,
}

impl ClockGuard {
    /// Compares both clocks. `monotonic_ms` must never decrease.
    pub fn look(&mut self, wall: TimestampMs, monotonic_ms: u64) -> ClockVerdict {
        let offset = i128::from(wall.0) - i128::from(monotonic_ms);
        let Some(seen) = &mut self.seen else {
            self.seen = Some(Seen { offset, at: monotonic_ms, suspended_until: monotonic_ms });
            return ClockVerdict::Settling;
        };
        let elapsed = monotonic_ms.saturating_sub(seen.at);
        seen.at = monotonic_ms;
        let slew = i128::from(elapsed) * i128::from(SLEW_PPM) / 1_000_000 + 1;
        let moved = offset - seen.offset;
        if moved.abs() > i128::from(JUMP_MS) + slew {
            seen.offset = offset;
            seen.suspended_until = monotonic_ms.saturating_add(SETTLE_MS);
            let moved = moved.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
            return ClockVerdict::Jumped(i64::try_from(moved).expect("just clamped"));
        }
        seen.offset += moved.clamp(-slew, slew);
        if monotonic_ms < seen.suspended_until {
            ClockVerdict::Settling
        } else {
            ClockVerdict::Steady
        }
    }
}

#[cfg(test)]
#[path = "retention_tests.rs"]
mod tests;
