//! Turns the batches of a source into those of its copy. Most keep their records' bytes, and aren't
//! decompressed.

use crate::batch::{self, Attributes, BATCH_CRC_START, BATCH_LENGTH_END, BATCH_MAGIC};
use crate::batch_runs::SplitBatch;
use crate::{BatchError, BatchHeader, BatchLimits, Offset, ProducerId, SizeClass};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Range;

/// The position of the format's version, which is the same in all versions.
const MAGIC_AT: usize = 16;

/// A batch that can't be copied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the batch at offset {offset} can't be copied: {error}")]
pub struct Unfit {
    pub offset: Offset,
    pub error: BatchError,
    /// What can be copied of it all the same.
    rest: Converted,
}

impl Unfit {
    /// Passes the batch, but not the offset `limit`. Returns its other records, and the offsets
    /// that are given up.
    pub fn skip(self, limit: Offset) -> (Converted, Vec<Range<u64>>) {
        let next = self.rest.next.min(limit).max(self.offset.plus(1));
        let mut skipped = Vec::new();
        let mut from = self.offset.0;
        let kept = self
            .rest
            .batches
            .iter()
            .map(|(header, _)| header.base_offset.0..header.next_offset().0);
        for kept in kept.chain(std::iter::once(next.0..next.0)) {
            skipped.extend((from < kept.start).then_some(from..kept.start));
            from = kept.end;
        }
        (Converted { next, ..self.rest }, skipped)
    }
}

/// The committed records of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Converted {
    pub batches: Vec<(BatchHeader, Bytes)>,
    /// Where the next fetch begins.
    pub next: Offset,
}

/// Converts the answer to a fetch of committed records from `from` on. `aborts` has the first
/// offset and the producer of each aborted transaction. The last batch may be cut off.
///
/// # Errors
/// If the first batch is unfit. A later one only ends the result, so the next fetch begins with it.
pub fn convert(
    mut rest: &[u8],
    from: Offset,
    mut aborts: Vec<(Offset, ProducerId)>,
    class: SizeClass,
) -> Result<Converted, Unfit> {
    aborts.sort_unstable();
    let mut aborts = aborts.into_iter().peekable();
    let mut aborting = BTreeSet::new();
    let mut converted = Converted { batches: Vec::new(), next: from };
    while let Some(batch) = take_batch(&mut rest) {
        let taken = check(batch).and_then(|header| {
            let producer = ProducerId(header.producer_id);
            while let Some((_, aborted)) =
                aborts.next_if(|(first, _)| *first < header.next_offset())
            {
                aborting.insert(aborted);
            }
            if header.is_control() {
                aborting.remove(&producer);
            } else if !(header.is_transactional() && aborting.contains(&producer)) {
                converted.batches.extend(convert_batch(header, batch, converted.next, class)?);
            }
            Ok(header.next_offset())
        });
        match taken {
            Ok(next) => converted.next = converted.next.max(next),
            Err(_) if converted.next > from => break,
            Err(error) => {
                return Err(Unfit { offset: from, error, rest: salvage(batch, from, class) });
            }
        }
    }
    Ok(converted)
}

/// The records of an unfit batch that are intact and small enough.
fn salvage(batch: &[u8], from: Offset, class: SizeClass) -> Converted {
    let Ok(header) = check(batch) else {
        // In the older formats, the first field is the offset of the last record.
        let last = batch.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        let more = BatchHeader::decode(batch).map_or(0, |header| header.last_offset_delta);
        return Converted {
            batches: Vec::new(),
            next: Offset(last.saturating_add(u64::from(more) + 1)),
        };
    };
    let split = SplitBatch::with_holes(&without_producer(header, batch).1, class, true);
    let batches = split.map_or_else(|_| Vec::new(), |split| split.runs(|offset| offset >= from));
    Converted { batches, next: header.next_offset() }
}

fn without_producer(old: BatchHeader, batch: &[u8]) -> (BatchHeader, Bytes) {
    let attributes = Attributes { transactional: false, delete_horizon: false, ..old.attributes };
    let new =
        BatchHeader { attributes, producer_id: -1, producer_epoch: -1, base_sequence: -1, ..old };
    let mut copy = batch.to_vec();
    (batch::write_header(&mut copy, new), Bytes::from(copy))
}

fn take_batch<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = i32::from_be_bytes(*rest.get(..BATCH_LENGTH_END)?.last_chunk()?);
    rest.split_off(..BATCH_LENGTH_END + length.max(0) as usize)
}

fn check(batch: &[u8]) -> Result<BatchHeader, BatchError> {
    // A message of an older format may be shorter than a header.
    if let Some(magic) =
        batch.get(MAGIC_AT).map(|magic| *magic as i8).filter(|magic| *magic != BATCH_MAGIC)
    {
        return Err(BatchError::Magic(magic));
    }
    let header = BatchHeader::decode(batch)?;
    let found = crc32c::crc32c(&batch[BATCH_CRC_START..]);
    if found != header.crc {
        return Err(BatchError::Checksum { found, stored: header.crc });
    }
    if header.base_offset.0 + u64::from(header.last_offset_delta) >= Offset::MAX.0 {
        return Err(BatchError::Field { field: "base offset", value: header.base_offset.0 as i64 });
    }
    Ok(header)
}

/// The records of an intact batch from `from` on, in batches that a node takes. They have no
/// producer, since the copy's cluster may give the same ids to others.
///
/// # Errors
/// If the batch must be split, and its records can't be decoded or one is too large.
pub fn convert_batch(
    old: BatchHeader,
    batch: &[u8],
    from: Offset,
    class: SizeClass,
) -> Result<Vec<(BatchHeader, Bytes)>, BatchError> {
    if old.is_control() || old.record_count == 0 || old.next_offset() <= from {
        return Ok(Vec::new());
    }
    let (header, copy) = without_producer(old, batch);
    // A large batch is split even for a topic that would take it, so only a large record needs one.
    let fits = SizeClass::of(copy.len()) == SizeClass::Standard
        && header.check_counts(BatchLimits::HARD).is_ok();
    // A delete horizon stands in the place of the first record's time stamp.
    if fits && old.base_offset >= from && !old.attributes.delete_horizon {
        return Ok(vec![(header, copy)]);
    }
    Ok(SplitBatch::with_holes(&copy, class, false)?.runs(|offset| offset >= from))
}
