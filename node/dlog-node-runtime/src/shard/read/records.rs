//! What dlog's own readers get of a read: it is cut at their end, loses its hidden batches, and is
//! then filled or filtered.

use super::{Answer, Filtering, PartitionReader, Read};
use crate::base::errors::{no_memory, out_of_range};
use bytes::Bytes;
use dlog_core::error::ErrorDetail;
use dlog_core::{Offset, TimestampMs};
use dlog_memory::Reservation;
use dlog_metrics::Traffic;
use dlog_protocol::gaps;
use dlog_shard::read::{drop_hidden, drop_open, trim};
use dlog_storage::BatchRead;
use std::collections::BTreeMap;
use std::ops::Range;

/// How a reader wants its records.
#[derive(Debug)]
pub struct RecordOptions {
    pub bytes_max: usize,
    pub filtering: Option<Filtering>,
    /// The first offset of each transaction that was open at the reader's cut, by its producer.
    pub open_at_cut: BTreeMap<i64, Offset>,
}

/// The batches for one answer.
#[derive(Debug)]
pub struct Chunk {
    pub read: BatchRead,
    pub memory: Reservation,
    /// Whether a selection was applied. If not, these are the stored batches.
    pub is_filtered: bool,
    /// The stored bytes that were scanned for it.
    pub scanned_bytes: usize,
    /// The time stamp of the last record that the scan has passed.
    pub scanned_timestamp: Option<TimestampMs>,
}

impl Chunk {
    /// Stored batches, which `memory` counts.
    pub(super) fn stored(read: BatchRead, memory: Reservation) -> Chunk {
        Chunk { read, memory, is_filtered: false, scanned_bytes: 0, scanned_timestamp: None }
    }

    /// The bytes that count against a quota.
    pub fn charged_bytes(&self) -> usize {
        self.read.batches.iter().map(Bytes::len).sum::<usize>().max(self.scanned_bytes)
    }
}

impl PartitionReader {
    /// Reads the next chunk of a range that ends at the bound, without the batches from `until` on.
    /// A chunk that ends at the range's start means: read again.
    ///
    /// The returned future does what may take long on a healthy node: a scan, or a
    /// [`Wait`](super::Wait).
    ///
    /// # Errors
    /// `offset_out_of_range` if records are deleted; if the log can't be read, or memory is short.
    pub async fn records<'a>(
        &self,
        mut answer: Answer<'_>,
        Range { start: from, end: bound }: Range<Offset>,
        until: Option<Offset>,
        RecordOptions { bytes_max, filtering, open_at_cut }: &'a RecordOptions,
    ) -> Result<impl Future<Output = Result<Chunk, ErrorDetail>> + use<'a>, ErrorDetail> {
        let (read, wait) =
            if filtering.as_ref().is_some_and(|filtering| filtering.selection.is_offsets_only) {
                (BatchRead::none(bound), None)
            } else {
                match answer.read(self, from..bound, *bytes_max).await?.ok_or_else(no_memory)? {
                    Read::Batches(read) => (read, None),
                    Read::Wait(wait) => (BatchRead::none(from), Some(wait)),
                    Read::BeforeStart(start) if !self.replica.has_lost(from, start) => {
                        (BatchRead::none(start), None)
                    }
                    Read::BeforeStart(start) => return Err(out_of_range(from, start, bound)),
                }
            };
        let mut read = trim(read, until);
        let memory = answer.finish();
        if self.replica.progress().has_transactions {
            drop_hidden(&mut read);
            drop_open(&mut read, open_at_cut);
        }
        let chunk = Chunk::stored(read, memory);
        Ok(async move {
            if let Some(wait) = wait {
                wait.over().await;
            }
            let Some(filtering) = filtering else { return Ok(chunk) };
            filtering.apply(chunk, from).await
        })
    }

    /// Counts batches that are sent, and their records from `from` on, for the replica and in
    /// `total`.
    pub fn count_sent(&self, batches: &[Bytes], from: Offset, total: &Traffic) {
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        let records = gaps::records_from(batches, from);
        [total, &self.replica.reads]
            .iter()
            .for_each(|traffic| traffic.add(batches.len() as u64, records, bytes as u64));
    }
}
