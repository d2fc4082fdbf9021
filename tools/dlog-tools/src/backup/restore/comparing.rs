//! Finds out whether a partition in the cluster was made by a restore of this backup.

use super::filling;
use crate::backup::archive::batches::{BatchReader, Extent};
use crate::backup::replicas::Replicas;
use anyhow::Context;
use bytes::Bytes;
use dlog_client::v1::PartitionOffsets;
use dlog_core::batch::{BATCH_HEADER_BYTES, BatchHeader, decode_records};
use dlog_core::{Offset, Record};
use std::ops::Range;
use std::path::Path;

/// How a partition in the cluster compares with its backup.
pub enum Comparison {
    /// The partition has none of the offsets that a restore writes.
    NoRecords,
    Same,
    /// Why no restore of this backup can have made it.
    Differs(String),
}

/// A batch in the cluster, and the offset of one of its records.
type Place = (u64, BatchHeader, Bytes);

/// Compares the first and the last of the backup's records that the partition still has. `kept_end`
/// is where a restore ends that keeps the offsets.
pub async fn compare(
    replicas: &Replicas,
    path: &Path,
    (has, kept_end): (Extent, Option<u64>),
    marks: &PartitionOffsets,
) -> anyhow::Result<Comparison> {
    let (first, end) = kept_end.map_or((0, has.records), |end| (has.first_offset, end));
    let common = end.min(marks.high_watermark);
    let lacks = marks.high_watermark < end;
    let Some(places) = first_and_last(replicas, marks.log_start..common).await? else {
        let gone = "no longer has any of the backup's records, so they can't be compared";
        return Ok(if lacks && has.records > 0 && common > first {
            Comparison::Differs(gone.to_owned())
        } else {
            Comparison::NoRecords
        });
    };
    let by_others = lacks
        && if kept_end.is_some() {
            places[1].1.producer().is_some()
        } else {
            filling::after(&places[1].1).is_none()
        };
    for (number, header, bytes) in places {
        let skipped = number.saturating_sub(header.base_offset.0);
        let Some((before, in_backup)) = saved_batch(path, has, number, kept_end.is_some())? else {
            return Ok(Comparison::Differs(format!(
                "has a record at offset {number}, where the backup has none"
            )));
        };
        // A restore sends a batch with malformed records unchanged.
        let is_same_batch = skipped == number - before
            && bytes[BATCH_HEADER_BYTES..] == in_backup[BATCH_HEADER_BYTES..];
        let is_same = match record(&in_backup, number - before) {
            Ok(ours) => record(&bytes, skipped).is_ok_and(|theirs| theirs == ours),
            Err(_) => is_same_batch,
        };
        if !is_same {
            return Ok(Comparison::Differs(format!("has a different record at offset {number}")));
        }
    }
    Ok(if by_others {
        Comparison::Differs(
            "was written to by another producer before the restore was complete".into(),
        )
    } else {
        Comparison::Same
    })
}

/// The batch that has the record for this offset in the cluster, and the offset of its first record
/// there.
fn saved_batch(
    path: &Path,
    has: Extent,
    offset: u64,
    keeps_offsets: bool,
) -> anyhow::Result<Option<(u64, Bytes)>> {
    if has.records == 0 {
        return Ok(None);
    }
    let mut saved = BatchReader::open(path, Extent::empty(has.partition), has.bytes)?;
    if keeps_offsets {
        saved.records_before(offset)?;
        return Ok(saved
            .next()?
            .map(|(header, batch)| (header.base_offset.0, batch))
            .filter(|(first, _)| *first <= offset));
    }
    saved.skip_to(offset)?;
    let first = saved.passed().records;
    Ok(Some((
        first,
        saved.next()?.with_context(|| format!("{} ends too early", path.display()))?.1,
    )))
}

/// The first and the last record that exist in a range of offsets.
async fn first_and_last(
    replicas: &Replicas,
    offsets: Range<u64>,
) -> anyhow::Result<Option<[Place; 2]>> {
    let Some((header, bytes)) = replicas.first_batch(offsets.clone()).await? else {
        return Ok(None);
    };
    let first = (header.base_offset.0.max(offsets.start), header, bytes);
    // Logs are read forwards only, so this is a binary search. It tries the last offset first,
    // which has a record unless compaction has removed it.
    let mut last = first.clone();
    let mut end = offsets.end;
    let mut tried = offsets.end - 1;
    while last.0 + 1 < end {
        match replicas.first_batch(tried..end).await? {
            Some((header, bytes)) => last = (header.next_offset().0.min(end) - 1, header, bytes),
            None => end = tried,
        }
        tried = (last.0 + 1).midpoint(end);
    }
    Ok(Some([first, last]))
}

/// A record of a batch, by its number in it.
fn record(batch: &Bytes, number: u64) -> anyhow::Result<Record> {
    let mut records = decode_records(batch).context("a batch can't be read")?;
    let base: Offset = records.header().base_offset;
    records.skip_to(base.plus(number)).context("a batch can't be read")?;
    let found = records.next().context("a batch has too few records")?;
    Ok(found.context("a batch can't be read")?.record)
}
