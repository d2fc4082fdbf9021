//! Single reads and writes of encoded batches, for gateways that keep no state between requests.

use super::{Admin, topic_name};
use crate::batch_stream::{BatchStream, CheckedBatches};
use crate::connection::Connection;
use crate::error::Error;
use bytes::Bytes;
use dlog_core::batch::BatchHeader;
use dlog_core::filter::Selection;
use dlog_core::recovery_gaps::RecoveryGaps;
use dlog_core::{ErrorCode, Offset, PartitionIndex, TimestampMs, batch_cut};
use dlog_protocol::{TopicRef, services, v1};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// The result of [`Admin::read_batches`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batches {
    /// The batches, in the order of their offsets.
    pub batches: Vec<Bytes>,
    /// The offset at which to read on.
    pub next: Offset,
}

/// The result of [`Admin::read_stored_batches`]. It isn't part of the stable interface.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct StoredBatches {
    /// Each batch, and whether the node has applied the selection to it.
    pub batches: Vec<(Bytes, bool)>,
    /// The offset up to which the node has read.
    pub next: Offset,
    /// The timestamp of the last record that the node has tested against the selection.
    pub scanned_until: Option<TimestampMs>,
    log_start: Offset,
}

impl StoredBatches {
    /// The time after which a read with conditions returns what it has.
    pub const SCAN_TIME: Duration = Duration::from_millis(500);

    /// The size of the batches.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(|(batch, _)| batch.len()).sum()
    }

    async fn read(
        mut stream: BatchStream,
        enough_bytes: usize,
        selection: &Selection,
    ) -> Result<StoredBatches, Error> {
        stream.request.select(selection);
        let mut read = StoredBatches::default();
        let from = stream.request.from;
        let begun = Instant::now();
        while let Some(answer) = stream.ask().await? {
            read.add(answer);
            let is_late =
                !selection.filter.is_empty() && begun.elapsed() >= StoredBatches::SCAN_TIME;
            if read.next.0 > from && (is_late || read.bytes() >= enough_bytes) {
                break;
            }
        }
        Ok(read)
    }

    fn add(&mut self, CheckedBatches { batches, marks: answer }: CheckedBatches) {
        self.batches.extend(batches.into_iter().map(|(_, batch)| (batch, answer.filtered)));
        (self.next, self.log_start) = (Offset(answer.next_offset), Offset(answer.log_start));
        self.scanned_until = answer.scanned_timestamp_ms.map(TimestampMs).or(self.scanned_until);
    }
}

impl Admin {
    /// Appends one RecordBatch v2 that has a producer id and a sequence number, and returns once a
    /// majority has it on disk. If it is one of the producer's last five in this partition, it
    /// isn't appended again, and the answer has the offsets of the original append.
    ///
    /// # Errors
    /// `invalid_batch`, also without a producer id; `out_of_order_sequence`, `unknown_producer_id`,
    /// and those of [`Delivery`](crate::Delivery).
    pub async fn append_batch(
        &self,
        name: &str,
        partition: u32,
        batch: Bytes,
    ) -> Result<v1::ProduceOnceResponse, Error> {
        if !BatchHeader::decode(&batch).is_ok_and(|header| header.producer().is_some()) {
            return Err(Error::rejected(
                ErrorCode::InvalidBatch,
                "this is no batch with a producer id",
            ));
        }
        let client = &self.client;
        let deadline = self.client.deadline();
        let topic = client.topic(&topic_name(name)?, false, deadline).await?;
        let request = v1::ProduceOnceRequest {
            topic: Some((&TopicRef::Id(topic.id)).into()),
            partition: Some(partition),
            batch: Some(batch),
            ..v1::ProduceOnceRequest::default()
        };
        let call = |connection: Connection, within: Duration| {
            let request = client.timed_request(request.clone(), within);
            async move { services::log_client(connection.channel).produce_once(request).await }
        };
        client.ask_leader(&topic, PartitionIndex(partition), "appending to", deadline, call).await
    }

    /// Reads the batches that hold these committed offsets from any replica, checked but not
    /// decompressed. It stops early once it has received `enough_bytes`; each response adds up to
    /// 1 MiB, or one larger batch. A batch that begins below the log start is encoded again without
    /// its deleted records, and without its producer id. Compaction and transactions leave gaps
    /// between the batches, so the result also says where to read on.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`, `offset_out_of_range`, `corrupt_data`, `timeout`.
    pub async fn read_batches(
        &self,
        name: &str,
        partition: u32,
        offsets: Range<u64>,
        enough_bytes: usize,
    ) -> Result<Batches, Error> {
        let from = Offset(offsets.start);
        let stream = self.stream_of(name, partition, offsets).await?;
        let read = StoredBatches::read(stream, enough_bytes, &Selection::default()).await?;
        let mut batches = Vec::from_iter(read.batches.into_iter().map(|(batch, _)| batch));
        // The log start may have passed `from` during the read.
        let start = read.log_start.min(from);
        if let Some(first) = batches.first()
            && BatchHeader::decode(first).is_ok_and(|header| header.base_offset < start)
        {
            let cut = batch_cut::from_offset(first, start).map_err(|error| {
                let message = format!(
                    "the batch at offset {start} of {name}/{partition} can't be read: {error}"
                );
                Error::rejected(ErrorCode::CorruptData, message)
            })?;
            batches.splice(..1, cut.into_iter().map(|(_, batch)| batch));
        }
        Ok(Batches { batches, next: read.next.max(from) })
    }

    /// The gaps of forced recoveries, if one can end in this range. This is for dlog's own gateway.
    #[doc(hidden)]
    pub async fn recovery_gaps(
        &self,
        name: &str,
        partition: u32,
        offsets: Range<u64>,
    ) -> Result<RecoveryGaps, Error> {
        self.stream_of(name, partition, offsets).await?.find_gaps().await
    }

    async fn stream_of(
        &self,
        name: &str,
        partition: u32,
        offsets: Range<u64>,
    ) -> Result<BatchStream, Error> {
        let client = &self.client;
        let topic = client.topic(&topic_name(name)?, false, client.deadline()).await?;
        let mut stream =
            BatchStream::new(client, topic.name.clone(), topic.id, partition, client.timeout());
        stream.seek(offsets.start, Some(offsets.end));
        Ok(stream)
    }

    /// As [`Admin::read_batches`], but the first batch is not cut at the log start, and the node
    /// is asked to apply `selection`. This is for dlog's own
    /// gateway, which skips records itself and limits how many batches are decompressed at once.
    #[doc(hidden)]
    pub async fn read_stored_batches(
        &self,
        name: &str,
        partition: u32,
        offsets: Range<u64>,
        enough_bytes: usize,
        selection: &Selection,
    ) -> Result<StoredBatches, Error> {
        StoredBatches::read(
            self.stream_of(name, partition, offsets).await?,
            enough_bytes,
            selection,
        )
        .await
    }
}
