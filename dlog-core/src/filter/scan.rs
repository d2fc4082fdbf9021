//! [`Scan`]: applies a [`Selection`] to stored batches, for one answer of a node.
//!
//! Each run of consecutive matches becomes a batch, as in compaction. A scan bounds its output and
//! its work, so it may end early, also inside a batch.

use super::Selection;
use crate::batch::{BATCH_HEADER_BYTES, BatchError, BatchLimits, validate};
use crate::batch_records::{Records, decode_records_within};
use crate::batch_runs::{RUN_BYTES_MAX, Source};
use crate::limits::MIB;
use crate::record::RecordSpan;
use crate::{CodecError, Offset, TimestampMs, varint};
use bytes::Bytes;

/// Decompressed bytes after which a scan begins no further batch. One read may decompress to
/// hundreds of times its size, and other readers wait for the thread.
const WORK_BYTES: usize = 4 * MIB;

/// What to select, and within which limits.
#[derive(Clone, Copy, Debug)]
pub struct Scan<'a> {
    pub selection: &'a Selection,
    /// Records from this time on are selected even if they don't match: the reader ends at the
    /// first.
    pub stop_at: Option<TimestampMs>,
    /// The most bytes of the result, unless it is a single batch.
    pub bytes_max: usize,
    /// The most bytes to which one batch may decompress.
    pub decompressed_max: usize,
}

/// The result of a scan.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Scanned {
    /// The selected records. They share no memory with the input.
    pub batches: Vec<Bytes>,
    /// The bytes of `batches`.
    pub bytes: usize,
    /// The offset up to which `batches` has all selected records.
    pub next: Offset,
    /// The time stamp of the last record that was scanned before `next`.
    pub timestamp: Option<TimestampMs>,
    /// The stored bytes of the batches that were scanned.
    pub scanned_bytes: usize,
    /// Whether all of the input was scanned.
    pub is_complete: bool,
}

/// Why a scan can't get past its first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unscannable {
    /// The batch decompresses to more than [`Scan::decompressed_max`].
    TooLarge,
    /// The batch is damaged or malformed, or the record wouldn't fit into a batch of its own.
    Unsplittable,
}

impl From<BatchError> for Unscannable {
    fn from(error: BatchError) -> Unscannable {
        match error {
            BatchError::Codec(CodecError::TooLarge { .. }) => Unscannable::TooLarge,
            _ => Unscannable::Unsplittable,
        }
    }
}

/// The matches that aren't encoded yet.
#[derive(Default)]
struct Run {
    spans: Vec<RecordSpan>,
    bytes: usize,
    last_timestamp: TimestampMs,
}

impl Scan<'_> {
    /// Selects the records of `batches` from offset `from` on.
    ///
    /// # Errors
    /// If it can't move beyond `from`. A later obstacle only ends the scan there.
    pub fn run(&self, batches: &[Bytes], from: Offset) -> Result<Scanned, Unscannable> {
        let mut scanned = Scanned { next: from, ..Scanned::default() };
        let mut work = 0;
        for batch in batches {
            if work >= WORK_BYTES {
                return Ok(scanned);
            }
            match self.scan_batch(batch, &mut scanned, &mut work) {
                Ok(true) => {}
                Err(error) if scanned.next == from => return Err(error),
                Ok(false) | Err(_) => return Ok(scanned),
            }
        }
        Ok(Scanned { is_complete: true, ..scanned })
    }

    /// Returns whether the result had room for all matches of the batch.
    fn scan_batch(
        &self,
        batch: &Bytes,
        scanned: &mut Scanned,
        work: &mut usize,
    ) -> Result<bool, Unscannable> {
        // The runs get new checksums, which would hide damage.
        let header = validate(batch, BatchLimits::HARD)?;
        if !header.is_control() {
            let mut records = decode_records_within(batch, self.decompressed_max)?;
            *work += records.bytes().len();
            scanned.scanned_bytes += batch.len();
            records.skip_to(scanned.next)?;
            if !self.scan_records(batch, records, scanned)? {
                return Ok(false);
            }
        }
        scanned.next = scanned.next.max(header.next_offset());
        Ok(true)
    }

    fn scan_records(
        &self,
        batch: &Bytes,
        mut records: Records,
        scanned: &mut Scanned,
    ) -> Result<bool, Unscannable> {
        let header = *records.header();
        let bytes = records.bytes().clone();
        let source = Source { header, bytes: &bytes, omits_values: self.selection.omits_values };
        let mut run = Run::default();
        while let Some((span, timestamp)) = records.next_span().transpose()? {
            let is_selected =
                self.stop_at.is_some_and(|at| timestamp >= at) || self.matches(&span, &bytes);
            let size = source.content_bytes(&span) + 2 * varint::VARLONG_BYTES_MAX;
            let is_near = |first: &RecordSpan| {
                span.timestamp_delta.checked_sub(first.timestamp_delta).is_some()
            };
            let fits = BATCH_HEADER_BYTES + run.bytes + size <= RUN_BYTES_MAX
                && run.spans.first().is_none_or(is_near);
            let continues = is_selected && fits;
            if !continues && !self.end_run(batch, &source, &mut run, scanned)? {
                return Ok(false);
            }
            if is_selected {
                (run.bytes, run.last_timestamp) = (run.bytes + size, timestamp);
                run.spans.push(span);
            } else {
                (scanned.next, scanned.timestamp) =
                    (source.offset_of(&span).plus(1), Some(timestamp));
            }
        }
        self.end_run(batch, &source, &mut run, scanned)
    }

    fn matches(&self, span: &RecordSpan, bytes: &[u8]) -> bool {
        let key = span.key().map(|key| &bytes[key]);
        let value = span.value().map(|value| &bytes[value]);
        self.selection.filter.matches_parts(key, value, span.headers(bytes))
    }

    /// Adds the run to the result, and returns whether there was room for it.
    fn end_run(
        &self,
        batch: &Bytes,
        source: &Source,
        run: &mut Run,
        scanned: &mut Scanned,
    ) -> Result<bool, Unscannable> {
        let Some(last) = run.spans.last() else { return Ok(true) };
        let built =
            if run.spans.len() == source.header.record_count as usize && !source.omits_values {
                Bytes::copy_from_slice(batch)
            } else if source.fits_alone(last) {
                source.build(&run.spans).1
            } else {
                return Err(Unscannable::Unsplittable);
            };
        if scanned.bytes > 0 && scanned.bytes + built.len() > self.bytes_max {
            return Ok(false);
        }
        (scanned.next, scanned.timestamp) =
            (source.offset_of(last).plus(1), Some(run.last_timestamp));
        scanned.bytes += built.len();
        scanned.batches.push(built);
        run.spans.clear();
        run.bytes = 0;
        Ok(true)
    }
}

#[cfg(test)]
#[path = "scan_tests.rs"]
mod tests;
