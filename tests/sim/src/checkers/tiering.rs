//! Tiering loses no record: replicas drop frames only up to the floor, the store has everything
//! from the log start to the floor, and the log start moves only by a trim or by the log's limits.

use dlog_consensus::ReplicaProgress;
use dlog_core::tier::{Point, TierState};
use dlog_core::write::LogPoint;
use dlog_core::{Offset, TimestampMs};
use dlog_storage::log::retention::{RetentionLimits, SegmentFacts};
use dlog_tier::{Chain, Object};
use std::collections::BTreeMap;

/// What is known of the tier of one log. Its points are the highest that any replica has applied.
#[derive(Debug, Default)]
pub struct Tiering {
    pub end: Point,
    pub floor: Point,
    pub log_start: Offset,
    /// The highest log start that a trim has asked for, or that the limits have allowed.
    allowed_start: Offset,
    /// When the log first reached each end, on any replica.
    reached: BTreeMap<Offset, TimestampMs>,
    uploads: Vec<Object>,
}

impl Tiering {
    /// A replica has applied this much.
    ///
    /// # Errors
    /// If its floor is above its tiered end.
    pub fn applied(
        &mut self,
        tier: &TierState,
        progress: &ReplicaProgress,
        now: TimestampMs,
    ) -> Result<(), String> {
        if tier.floor.index > tier.end.index {
            return Err(format!("the floor has passed the tiered end: {tier:?}"));
        }
        (self.end, self.floor) = (self.end.max(tier.end), self.floor.max(tier.floor));
        self.log_start = self.log_start.max(progress.log_start);
        if self.reached.range(progress.log_end..).next().is_none() {
            self.reached.insert(progress.log_end, now);
        }
        Ok(())
    }

    /// A replica's segments begin here.
    ///
    /// # Errors
    /// If it has dropped frames or records that must be kept.
    pub fn begins(&self, local_start: LogPoint, log_start: Offset) -> Result<(), String> {
        let (log_start, allowed) = (log_start.max(self.log_start), self.allowed_start);
        if log_start > allowed {
            return Err(format!(
                "the log start is {log_start}, and trims and limits allow only {allowed}"
            ));
        }
        match local_start.index <= self.floor.index || local_start.next_offset <= log_start {
            true => Ok(()),
            false => Err(format!(
                "frames up to {local_start:?} are dropped above the floor, {:?}",
                self.floor
            )),
        }
    }

    /// The store has these intact objects.
    ///
    /// # Errors
    /// If their chain lacks a record that replicas may drop.
    pub fn stored(&self, intact: impl IntoIterator<Item = Object>) -> Result<(), String> {
        let (chain, mut at) = (Chain::back_from(self.end, self.log_start, intact), self.log_start);
        while at < self.floor.next_offset {
            let missing =
                || format!("no intact object has offset {at} below the floor, {:?}", self.floor);
            at = chain.find(at).ok_or_else(missing)?.offsets().end;
        }
        Ok(())
    }

    pub fn uploaded(&mut self, object: Object) {
        self.uploads.push(object);
    }

    /// An operator asks for this log start.
    pub fn trimmed(&mut self, to: Offset) {
        self.allowed_start = self.allowed_start.max(to);
    }

    /// The retention of a leader with these segments asks for this log start.
    ///
    /// # Errors
    /// If the records before it are too young, and those after it too few.
    pub fn expired(
        &mut self,
        to: Offset,
        (limits, now): (RetentionLimits, TimestampMs),
        segments: &[SegmentFacts],
    ) -> Result<(), String> {
        let age_ms = self.reached.range(to..).next().map_or(0, |(_, at)| now.0.abs_diff(at.0));
        // An upper bound: what is both local and tiered, or was uploaded twice, counts twice.
        let local =
            segments.iter().filter(|segment| segment.end >= to).map(|segment| segment.bytes);
        let tiered = self
            .uploads
            .iter()
            .filter(|object| object.offsets().end > to)
            .map(|object| object.bytes);
        let bytes: u64 = local.chain(tiered).sum();
        let is_allowed = limits.ms.is_some_and(|ms| age_ms >= ms)
            || limits.bytes.is_some_and(|least| bytes >= least);
        if !is_allowed && to > self.allowed_start {
            return Err(format!(
                "retention expires offset {to} after {age_ms} ms and keeps {bytes} bytes: \
                 {limits:?}"
            ));
        }
        self.trimmed(to);
        Ok(())
    }
}
