//! Finds out whether a partition in the cluster was made by a restore of this backup.

use crate::archive::tails::Files;
use crate::replicas::Replicas;
use anyhow::Context;
use bytes::Bytes;
use dlog_client::v1::PartitionOffsets;
use dlog_core::batch::{BATCH_HEADER_BYTES, BatchHeader, decode_records};
use dlog_core::{Offset, Record};
use std::ops::Range;
use tokio::task::block_in_place;

/// What a restore gives a partition.
#[derive(Clone, Debug)]
pub struct SavedPartition {
    pub files: Files,
    /// Its log start and its end afterwards.
    pub offsets: Range<u64>,
}

/// How a partition in the cluster compares with its backup.
pub enum Comparison {
    /// The partition has no record at the offsets that a restore writes.
    NoRecords,
    /// With the offset of its first record.
    Same(u64),
    /// Why no restore of this backup can have made it.
    Differs(Difference),
}

#[derive(Debug, thiserror::Error)]
pub enum Difference {
    #[error("no longer has any of the backup's records, so they can't be compared")]
    Gone,
    #[error("was restored by version 0.9 or earlier, which gave its records other offsets")]
    Renumbered,
    #[error("has a record at offset {0}, where the backup has none")]
    Extra(u64),
    #[error("has a different record at offset {0}")]
    Record(u64),
    #[error("was written to by another producer before the restore was complete")]
    OtherProducer,
    #[error("was restored past a transaction that was open then, and has committed since")]
    PassedTransaction,
}

/// A batch in the cluster, and the offset of one of its records.
type Place = (u64, BatchHeader, Bytes);

/// Whether a restore may have written a batch. It has no producer, or that of an earlier version's.
pub fn may_be_restored(header: &BatchHeader) -> bool {
    header.producer().is_none_or(|producer| producer.is_restore())
}

/// Compares the first and the last of the backup's records that the partition still has.
pub async fn compare(
    replicas: &Replicas,
    SavedPartition { files, offsets }: &SavedPartition,
    marks: &PartitionOffsets,
) -> anyhow::Result<Comparison> {
    let common = offsets.end.min(marks.high_watermark);
    let lacks = marks.high_watermark < offsets.end;
    let Some(places) = first_and_last(replicas, marks.log_start..common).await? else {
        let has_passed = |first: u64| lacks && common > first.max(offsets.start);
        return Ok(if files.first_offset().is_some_and(has_passed) {
            Comparison::Differs(Difference::Gone)
        } else {
            Comparison::NoRecords
        });
    };
    if places[0].1.producer().is_some_and(|producer| producer.is_restore()) {
        // Such a restore has numbered the records from 0.
        let count = marks.high_watermark.min(files.records());
        if block_in_place(|| files.records_before(count))? != count {
            return Ok(Comparison::Differs(Difference::Renumbered));
        }
    }
    for (offset, header, bytes) in &places {
        let Some((first, in_backup)) = block_in_place(|| files.batch_at(*offset))? else {
            return Ok(Comparison::Differs(Difference::Extra(*offset)));
        };
        let skipped = offset.saturating_sub(header.base_offset.0);
        let is_same = match record(&in_backup, offset - first) {
            Ok(ours) => record(bytes, skipped).is_ok_and(|theirs| theirs == ours),
            // A restore sends a batch with malformed records unchanged.
            Err(_) => {
                skipped == offset - first
                    && bytes[BATCH_HEADER_BYTES..] == in_backup[BATCH_HEADER_BYTES..]
            }
        };
        if !is_same {
            return Ok(Comparison::Differs(Difference::Record(*offset)));
        }
    }
    Ok(if lacks && !may_be_restored(&places[1].1) {
        Comparison::Differs(Difference::OtherProducer)
    } else {
        Comparison::Same(places[0].0)
    })
}

/// Whether a partition lacks records of the backup in offsets that a tail has covered. A restore
/// can only append, so it could never add them.
pub async fn has_passed_transaction(
    replicas: &Replicas,
    files: &Files,
    passed: &Range<u64>,
    marks: &PartitionOffsets,
) -> anyhow::Result<bool> {
    let end = marks.high_watermark;
    if end <= passed.start || end > passed.end {
        return Ok(false);
    }
    // Compaction hides what the partition had.
    if marks.compacted_to > passed.start && end == passed.end {
        return Ok(true);
    }
    let from = passed.start.max(marks.log_start).max(marks.compacted_to).min(end);
    let mut there = 0;
    let mut reading = replicas.read(from, end);
    while let Some(answer) = reading.next().await? {
        for (header, _) in &answer.batches {
            there += header.next_offset().0.min(end) - header.base_offset.0.max(from);
        }
    }
    block_in_place(|| Ok(there < files.records_before(end)? - files.records_before(from)?))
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
