//! Copies of another log that keep its offsets, for a mirror and a restore.
//!
//! Only committed records are copied, so a copy has gaps where its source has markers, aborted or
//! compacted records. A frame takes the gap before its batch. A gap at the end gets a marker, so
//! that every gap still ends at a record.
//!
//! ```text
//! offset     0   1   2         3       4   5         6
//! source     a   b   aborted   abort   c   aborted   abort
//! frames   [ a   b ][                  c ][          marker ]
//! ```
//!
//! Each append names the end that it expects. So it happens once, however often it is sent.

mod convert;

pub use convert::{Converted, Unfit, convert, convert_batch};

use crate::limits::STANDARD_BATCH_BYTES_MAX;
use crate::transaction::{Marker, ProducerEpoch};
use crate::{BatchHeader, Frame, FrameKind, Offset, ProducerId, Term, TimestampMs, batch};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The topic setting that names a mirror's source, as `CLUSTER ID/TOPIC ID`.
pub const SOURCE: &str = "mirror.source";
/// Its value for a topic that is no mirror.
pub const NO_SOURCE: &str = "none";
/// The topic setting that ends a mirror, and admits producers.
pub const PROMOTED: &str = "mirror.promoted";
/// The topic setting that lists a mirror's settings that don't follow its source, with commas.
pub const OWN: &str = "mirror.own";
/// Its value if all follow the source.
pub const NONE_OWN: &str = "none";
/// The topic setting that says whether the source is `protected`. The copy becomes protected only
/// at its promotion, because until then it must follow the source's trims.
pub const PROTECTED: &str = "mirror.protected";
/// The settings that describe a mirror.
pub const SETTINGS: [&str; 4] = [SOURCE, PROMOTED, OWN, PROTECTED];
/// The longest gap before one batch. A frame counts its offsets in 32 bits.
pub const GAP_MAX: u64 = 1 << 31;
/// The most batches of one call.
pub const BATCHES_MAX: usize = 4096;
/// The producer of the markers that close a gap. A cluster gives lower ids, and a restore takes
/// higher ones.
pub const CLOSER: ProducerId = ProducerId(i64::MAX / 2);

/// What a topic with these settings mirrors, or mirrored until it was promoted.
pub fn source(settings: &BTreeMap<String, String>) -> Option<&str> {
    settings.get(SOURCE).map(String::as_str).filter(|source| *source != NO_SOURCE)
}

/// The source of a mirror that isn't promoted.
pub fn active_source(settings: &BTreeMap<String, String>) -> Option<&str> {
    if settings.get(PROMOTED).is_none_or(|promoted| promoted != "true") {
        source(settings)
    } else {
        None
    }
}

/// The names in a value of [`OWN`].
pub fn own_names(value: &str) -> BTreeSet<&str> {
    value.split(',').map(str::trim).filter(|name| ![NONE_OWN, ""].contains(name)).collect()
}

/// The marker that makes a log end at `end`, which is above 0. Its time stamp is the earliest, so
/// that it doesn't hide the age of the copied records.
pub fn closing_marker(end: Offset) -> Bytes {
    let marker =
        Marker { producer: ProducerEpoch { id: CLOSER, epoch: 0 }, number: 0, commits: true };
    batch::stamp(&marker.batch(TimestampMs(0)), Offset(end.0 - 1), Term::ZERO, None)
}

/// Whether a frame's batch leaves a gap before it, or closes one.
pub fn has_gap(frame: &Frame) -> bool {
    let has_gap = |header: BatchHeader| {
        header.base_offset != frame.base_offset
            || (header.is_control() && header.producer_id == CLOSER.0)
    };
    frame.kind == FrameKind::Records && BatchHeader::decode(&frame.payload).is_ok_and(has_gap)
}

/// The offset after a batch, if it may follow in a log that ends at `end`.
pub fn end_after(end: Offset, header: &BatchHeader) -> Option<Offset> {
    let gap = header.base_offset.0.checked_sub(end.0)?;
    let next = header.base_offset.0 + u64::from(header.record_count);
    // No checksum of a batch covers its base offset, so a gap before a producer's batch is damage.
    let may_be_copied = header.producer_id < 0 || header.producer_id == CLOSER.0;
    let gap_max = if may_be_copied { GAP_MAX } else { 0 };
    (gap <= gap_max && next <= Offset::MAX.0).then_some(Offset(next))
}

/// What is still to be appended to a copy.
#[derive(Debug)]
pub struct Backlog {
    /// The copy's end.
    pub end: Offset,
    /// In the order of their offsets, all from `end` on.
    pub batches: VecDeque<(BatchHeader, Bytes)>,
    /// The copy must reach this offset, even if its last batch ends earlier.
    pub reach: Offset,
}

impl Backlog {
    /// The batches of the next call, and the end after it; `None` if nothing is left.
    pub fn next_call(&self) -> Option<(Vec<Bytes>, Offset)> {
        let mut batches = Vec::new();
        let mut bytes = 0;
        let mut end = self.end;
        for (header, batch) in &self.batches {
            bytes += batch.len();
            if batches.len() == BATCHES_MAX
                || (bytes > STANDARD_BATCH_BYTES_MAX && !batches.is_empty())
            {
                return Some((batches, end));
            }
            let Some(next) = end_after(end, header) else {
                return Some((batches, end.plus(GAP_MAX)));
            };
            batches.push(batch.clone());
            end = next;
        }
        let end = self.reach.clamp(end, Offset(end.0 + GAP_MAX));
        (end > self.end).then_some((batches, end))
    }

    /// Takes the answer to a call, which may have appended only its first batches.
    pub fn appended(&mut self, end: Offset) {
        self.batches.drain(..self.batches.partition_point(|(header, _)| header.base_offset < end));
        self.end = end;
    }
}

#[cfg(test)]
mod tests;
