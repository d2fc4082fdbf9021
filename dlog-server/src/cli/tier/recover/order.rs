//! Which of two histories of a log was written later, as far as the listing of its objects tells.

use dlog_core::TimestampMs;
use dlog_core::recovery_gaps::GAP_MIN;
use dlog_core::tier::Point;
use dlog_format::units;
use dlog_tier::Object;
use std::collections::BTreeSet;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// A log notes the arrival of records about once a minute.
const ARRIVAL_PRECISION_MS: i64 = 60_000;
/// Stores give times in seconds, and a copy of a store has the times of the copying.
const UPLOAD_PRECISION_MS: i64 = 1_000;

/// The checksum of a history's last frame, which covers the frames before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryId(u32);

impl HistoryId {
    pub fn of(tip: Point) -> HistoryId {
        HistoryId(tip.crc)
    }
}

impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl FromStr for HistoryId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<HistoryId, ParseIntError> {
        u32::from_str_radix(text, 16).map(HistoryId)
    }
}

/// The objects that lead to one point, from new to old.
pub struct History(Vec<Object>);

impl History {
    pub fn new(objects: Vec<Object>) -> History {
        assert!(!objects.is_empty(), "an object ends at each tip");
        History(objects)
    }

    /// False also if nothing tells.
    pub fn is_later_than(&self, other: &History) -> bool {
        if let Some((own, others)) = self.arrival().zip(other.arrival())
            && (own.0 - others.0).abs() > ARRIVAL_PRECISION_MS
        {
            return own > others;
        }
        // A forced recovery goes on after a gap.
        let own = self.tip().next_offset;
        let others = other.tip().next_offset;
        if own.0.abs_diff(others.0) >= GAP_MIN / 2 {
            return own > others;
        }
        let first_own = self.uploads_beside(other).min();
        let last_other = other.uploads_beside(self).max();
        first_own
            .zip(last_other)
            .is_some_and(|(own, others)| own.0 - others.0 > UPLOAD_PRECISION_MS)
    }

    fn tip(&self) -> Point {
        self.0[0].name.last
    }

    /// `None` if the leader didn't trust its clock.
    fn arrival(&self) -> Option<TimestampMs> {
        Some(self.0[0].name.arrival).filter(|time| time.0 > 0)
    }

    /// When the store got the objects that the other history lacks.
    fn uploads_beside(&self, other: &History) -> impl Iterator<Item = TimestampMs> {
        let shared = BTreeSet::from_iter(other.0.iter().map(|object| object.name));
        self.0
            .iter()
            .filter(move |object| !shared.contains(&object.name))
            .map(|object| object.modified)
    }
}

/// A line for the operator who must choose.
impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = HistoryId::of(self.tip());
        let end = self.tip().next_offset;
        let newest = units::show_time(self.0[0].name.greatest_time.0);
        write!(
            f,
            "--history {id}: ends at offset {end}; the greatest timestamp of its last object is \
             {newest}"
        )
    }
}
