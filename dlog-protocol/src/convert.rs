//! Converts messages to checked values. Services work only with these, and every error says which
//! field is wrong.

use crate::v1;
use bytes::Bytes;
use dlog_core::filter::Selection;
use dlog_core::limits::{
    CONSUME_ANSWER_BYTES_MAX, PARTITIONS_PER_TOPIC_MAX, RECORDS_PER_BATCH_MAX,
};
use dlog_core::{
    Acks, Codec, ErrorCode, ErrorDetail, Header, Offset, PartitionIndex, Record, Stage,
    TimestampMs, TopicId,
};
use dlog_core::{TopicName, TopicNameError};
use std::fmt;
use std::time::Duration;

/// The longest time that a produce request may wait for its answer, in milliseconds. For this time
/// it may take an entry in the server's tables.
pub const PRODUCE_TIMEOUT_MS_MAX: u32 = 600_000;
/// The longest wait of a consume stream for new records, in milliseconds. After it the stream sends
/// log start and high watermark, so this also bounds their age.
pub const CONSUME_WAIT_MS_MAX: u32 = 60_000;
/// The wait of a consume stream if the client doesn't choose one, in milliseconds.
pub const CONSUME_WAIT_MS_DEFAULT: u32 = 1_000;

/// A topic in a request, by name or by id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicRef {
    /// The topic that has this name now.
    Name(TopicName),
    /// The topic with this id, and no later one of the same name.
    Id(TopicId),
}

/// A checked [`v1::ProduceRequest`]. The batch's bytes are not checked here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceInput {
    /// The client's number; the answer repeats it.
    pub request_id: u64,
    pub topic: TopicRef,
    pub partition: PartitionIndex,
    /// The batch as sent. Shares the transport's buffer.
    pub batch: Bytes,
    /// How durable the records must be before the ack.
    pub acks: Acks,
    /// The longest wait for the ack, 1 ms to [`PRODUCE_TIMEOUT_MS_MAX`].
    pub timeout: Duration,
}

/// A checked [`v1::ProduceOnceRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceOnceInput {
    pub topic: TopicRef,
    /// The partition. `None` only with [`OnceBody::Records`]; the server then chooses one.
    pub partition: Option<PartitionIndex>,
    /// The batch or the records to append.
    pub body: OnceBody,
    /// How durable the records must be before the ack.
    pub acks: Acks,
}

/// The content of a [`ProduceOnceInput`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OnceBody {
    /// A batch from the client; never empty.
    Batch(Bytes),
    /// At least one record, for the server to encode.
    Records(Vec<Record>, Codec),
}

/// Which records of transactions a reader gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Isolation {
    /// No records of aborted transactions, and nothing from the first record of an open one on.
    #[default]
    Committed,
    /// The records of open and aborted transactions too.
    Uncommitted,
}

impl Isolation {
    /// The value of a request's field.
    pub fn to_message(self) -> i32 {
        match self {
            Isolation::Committed => v1::Isolation::Committed.into(),
            Isolation::Uncommitted => v1::Isolation::Uncommitted.into(),
        }
    }

    fn from_message(number: i32) -> Result<Isolation, ErrorDetail> {
        match v1::Isolation::try_from(number) {
            Ok(v1::Isolation::Unspecified | v1::Isolation::Committed) => Ok(Isolation::Committed),
            Ok(v1::Isolation::Uncommitted) => Ok(Isolation::Uncommitted),
            Err(_) => {
                Err(refused(format!("isolation {number} is unknown; use committed or uncommitted")))
            }
        }
    }
}

impl v1::PartitionCut {
    /// The last stable offset of the cut. A reader that resumes by offset must stop there.
    pub fn stable_end(&self) -> u64 {
        self.open_transactions.iter().map(|open| open.first_offset).fold(self.end, u64::min)
    }

    /// Whether the partition has had transactions.
    pub fn has_transactions(&self) -> bool {
        self.offsets.as_ref().is_some_and(|offsets| offsets.has_transactions)
    }
}

/// A checked [`v1::ConsumeRequest`].
#[derive(Clone, Debug, PartialEq)]
pub struct ConsumeInput {
    pub topic: TopicRef,
    pub partition: PartitionIndex,
    /// The first offset to read.
    pub from: Offset,
    /// The offset at which the stream ends (exclusive); at least `from`.
    pub until: Option<Offset>,
    /// Whether the stream waits for new records at the end of the log.
    pub follow: bool,
    /// Bytes of batches in one answer beyond the first, 1 to [`CONSUME_ANSWER_BYTES_MAX`].
    pub max_bytes: usize,
    /// How long to wait for new records, 1 ms to [`CONSUME_WAIT_MS_MAX`].
    pub max_wait: Duration,
    /// Whether the replica first waits until it has all records that were acked before the request.
    pub linearizable: bool,
    pub isolation: Isolation,
    /// Whether the stream goes on behind the last stable offset, whatever the isolation.
    pub past_open_transactions: bool,
    /// The cut as of which it reads. It implies `past_open_transactions` and an end.
    pub cut: Option<v1::PartitionCut>,
    /// Which records to send, and whether with their values.
    pub selection: Selection,
    /// Records from this time on are sent even if they don't match.
    pub stop_at: Option<TimestampMs>,
}

/// A checked [`v1::ListOffsetsRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListOffsetsInput {
    pub topic: TopicRef,
    /// The partitions in ascending order, without duplicates. Empty for all.
    pub partitions: Vec<PartitionIndex>,
    /// Whether to return this replica's own offsets instead of the leader's.
    pub local: bool,
    /// If set, also return the offset of the first record with this time stamp or a later one.
    pub at: Option<TimestampMs>,
    /// If set, also return the offset at which the last `last_records` records begin.
    pub last_records: Option<u64>,
    /// If set, also count the records below this offset.
    pub count_below: Option<Offset>,
    /// Only with `local`: whether this replica first waits until it has all records that were acked
    /// before the request.
    pub linearizable: bool,
    pub isolation: Isolation,
}

fn refused(message: impl Into<String>) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Service, message)
}

/// The error for an invalid topic name.
pub fn topic_name_error(error: &TopicNameError) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::InvalidTopicName, Stage::Service, error.to_string())
}

fn offset(field: &str, value: u64) -> Result<Offset, ErrorDetail> {
    if value > Offset::MAX.0 {
        return Err(refused(format!("{field} is {value}, offsets end at {}", Offset::MAX)));
    }
    Ok(Offset(value))
}

fn partition(value: u32) -> Result<PartitionIndex, ErrorDetail> {
    if value >= PARTITIONS_PER_TOPIC_MAX {
        return Err(refused(format!(
            "partition is {value}, partitions are numbered 0 to {}",
            PARTITIONS_PER_TOPIC_MAX - 1
        )));
    }
    Ok(PartitionIndex(value))
}

impl TryFrom<Option<v1::TopicSelector>> for TopicRef {
    type Error = ErrorDetail;

    fn try_from(selector: Option<v1::TopicSelector>) -> Result<TopicRef, ErrorDetail> {
        use v1::topic_selector::By;
        match selector.and_then(|selector| selector.by) {
            Some(By::Name(name)) => {
                TopicName::new(&name).map(TopicRef::Name).map_err(|e| topic_name_error(&e))
            }
            Some(By::Id(0)) | None => Err(refused("no topic is named; give its name or its id")),
            Some(By::Id(id)) => Ok(TopicRef::Id(TopicId(id))),
        }
    }
}

impl From<&TopicRef> for v1::TopicSelector {
    fn from(topic: &TopicRef) -> v1::TopicSelector {
        use v1::topic_selector::By;
        let by = match topic {
            TopicRef::Name(name) => By::Name(name.as_str().to_owned()),
            TopicRef::Id(id) => By::Id(id.0),
        };
        v1::TopicSelector { by: Some(by) }
    }
}

impl fmt::Display for TopicRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TopicRef::Name(name) => write!(f, "{name}"),
            TopicRef::Id(id) => write!(f, "with id {id}"),
        }
    }
}

impl TryFrom<v1::ProduceRequest> for ProduceInput {
    type Error = ErrorDetail;

    fn try_from(request: v1::ProduceRequest) -> Result<ProduceInput, ErrorDetail> {
        if request.batch.is_empty() {
            return Err(refused("the request has no batch"));
        }
        if request.timeout_ms == 0 || request.timeout_ms > PRODUCE_TIMEOUT_MS_MAX {
            let given = request.timeout_ms;
            return Err(refused(format!(
                "timeout_ms is {given}, 1 to {PRODUCE_TIMEOUT_MS_MAX} are allowed"
            )));
        }
        Ok(ProduceInput {
            request_id: request.request_id,
            topic: request.topic.try_into()?,
            partition: partition(request.partition)?,
            batch: request.batch,
            acks: Acks::from_message(request.acks)?,
            timeout: Duration::from_millis(u64::from(request.timeout_ms)),
        })
    }
}

impl ProduceOnceInput {
    /// Checks a request. Records without a time stamp get `now`, the server's clock.
    ///
    /// # Errors
    /// `invalid_argument` or `invalid_topic_name`. The outcome is rejected.
    pub fn from_request(
        request: v1::ProduceOnceRequest,
        now: TimestampMs,
    ) -> Result<ProduceOnceInput, ErrorDetail> {
        let partition = request.partition.map(partition).transpose()?;
        let body = match (request.batch, request.records) {
            (Some(_), records) if !records.is_empty() => {
                return Err(refused("give a batch or records, not both"));
            }
            (Some(batch), _) if batch.is_empty() => return Err(refused("the batch is empty")),
            (Some(_), _) if partition.is_none() => {
                return Err(refused("a batch needs its partition given"));
            }
            (Some(batch), _) => OnceBody::Batch(batch),
            (None, records) if records.is_empty() => {
                return Err(refused("the request has neither batch nor records"));
            }
            (None, records) if records.len() > RECORDS_PER_BATCH_MAX as usize => {
                return Err(refused(format!(
                    "{} records, at most {RECORDS_PER_BATCH_MAX} fit a batch",
                    records.len()
                )));
            }
            (None, records) => OnceBody::Records(
                records.into_iter().map(|record| record_from_message(record, now)).collect(),
                codec_from_message(request.codec)?,
            ),
        };
        Ok(ProduceOnceInput {
            topic: request.topic.try_into()?,
            partition,
            body,
            acks: Acks::from_message(request.acks)?,
        })
    }
}

impl TryFrom<v1::ConsumeRequest> for ConsumeInput {
    type Error = ErrorDetail;

    fn try_from(request: v1::ConsumeRequest) -> Result<ConsumeInput, ErrorDetail> {
        let from = offset("from", request.from)?;
        let isolation = Isolation::from_message(request.isolation)?;
        if request.cut.is_some() && (request.follow || isolation != Isolation::Committed) {
            return Err(refused("a cut has an end, and only committed records".to_owned()));
        }
        let until = request.until.or(request.cut.as_ref().map(|cut| cut.end));
        let until = until.map(|until| offset("until", until)).transpose()?;
        if let Some(until) = until.filter(|until| *until < from) {
            return Err(refused(format!("until is {until}, before from ({from})")));
        }
        if request.max_wait_ms > CONSUME_WAIT_MS_MAX {
            return Err(refused(format!(
                "max_wait_ms is {}, at most {CONSUME_WAIT_MS_MAX} is allowed",
                request.max_wait_ms
            )));
        }
        let wait_ms =
            if request.max_wait_ms == 0 { CONSUME_WAIT_MS_DEFAULT } else { request.max_wait_ms };
        let max_bytes = match request.max_bytes as usize {
            0 => CONSUME_ANSWER_BYTES_MAX,
            bytes => bytes.min(CONSUME_ANSWER_BYTES_MAX),
        };
        let selection = crate::filter::selection(&request).map_err(refused)?;
        Ok(ConsumeInput {
            topic: request.topic.try_into()?,
            partition: partition(request.partition)?,
            from,
            until,
            follow: request.follow,
            max_bytes,
            max_wait: Duration::from_millis(u64::from(wait_ms)),
            linearizable: request.linearizable,
            past_open_transactions: request.past_open_transactions || request.cut.is_some(),
            cut: request.cut,
            selection,
            stop_at: request.stop_timestamp_ms.map(TimestampMs),
            isolation,
        })
    }
}

impl TryFrom<v1::ListOffsetsRequest> for ListOffsetsInput {
    type Error = ErrorDetail;

    fn try_from(request: v1::ListOffsetsRequest) -> Result<ListOffsetsInput, ErrorDetail> {
        let mut partitions =
            request.partitions.into_iter().map(partition).collect::<Result<Vec<_>, _>>()?;
        partitions.sort_unstable();
        partitions.dedup();
        Ok(ListOffsetsInput {
            topic: request.topic.try_into()?,
            partitions,
            local: request.local,
            at: request.at_timestamp_ms.map(TimestampMs),
            last_records: request.last_records,
            count_below: request
                .count_below
                .map(|below| offset("count_below", below))
                .transpose()?,
            linearizable: request.linearizable,
            isolation: Isolation::from_message(request.isolation)?,
        })
    }
}

/// Converts a message to a record. A record without a time stamp gets `now`. Sizes are checked when
/// the record is encoded.
pub fn record_from_message(record: v1::Record, now: TimestampMs) -> Record {
    let headers = record
        .headers
        .into_iter()
        .map(|header| Header { key: header.key, value: header.value })
        .collect();
    let timestamp = record.timestamp_ms.map_or(now, TimestampMs);
    Record { timestamp, key: record.key, value: record.value, headers }
}

/// The codec of a request's field.
///
/// # Errors
/// `invalid_argument` for a number that this version doesn't know.
pub fn codec_from_message(number: i32) -> Result<Codec, ErrorDetail> {
    let known = u8::try_from(number).ok().and_then(Codec::from_number);
    known.ok_or_else(|| {
        refused(format!("codec {number} is unknown; use none, gzip, snappy, lz4 or zstd"))
    })
}

#[cfg(test)]
#[path = "convert_tests.rs"]
mod tests;
