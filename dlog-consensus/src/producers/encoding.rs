//! The producer table as protobuf, for checkpoints and snapshots.

use super::{KnownBatch, Producer, ProducerTable};
use crate::bound::{SizeLimit, SizeLimitProto};
use crate::transactions::{Transactions, TransactionsProto};
use bytes::Bytes;
use dlog_core::compaction::{CompactionState, CopiesProto};
use dlog_core::frame::EntryError;
use dlog_core::limits::PRODUCER_WINDOW_BATCHES;
use dlog_core::tier::{TierState, TierStateProto};
use dlog_core::{LogIndex, Offset, ProducerId};
use prost::Message as _;
use std::collections::BTreeSet;

/// The version of the table's encoding.
const TABLE_VERSION: u32 = 1;

/// Why bytes are not a producer table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TableError {
    #[error("{0}")]
    Encoding(String),
    #[error("version {0} is not known")]
    Version(u32),
    #[error("producer {0} is not valid")]
    Producer(i64),
    #[error("log start {0} is out of range")]
    LogStart(u64),
    #[error("the state of compaction is not valid: {0}")]
    Compaction(#[from] EntryError),
    #[error("the state of transactions is not valid: {0}")]
    Transactions(#[source] EntryError),
    #[error("the state of tiering is not valid: {0}")]
    Tier(#[source] EntryError),
    #[error("the bound is not valid: {0}")]
    SizeLimit(#[source] EntryError),
}

#[derive(Clone, PartialEq, prost::Message)]
struct TableProto {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    producers: Vec<ProducerProto>,
    #[prost(uint64, tag = "3")]
    log_start: u64,
    #[prost(uint64, tag = "4")]
    pushed_out: u64,
    #[prost(message, optional, tag = "5")]
    finished_pass: Option<CopiesProto>,
    #[prost(message, optional, tag = "6")]
    open_pass: Option<CopiesProto>,
    #[prost(message, optional, tag = "7")]
    transactions: Option<TransactionsProto>,
    #[prost(message, optional, tag = "8")]
    tier: Option<TierStateProto>,
    #[prost(message, optional, tag = "9")]
    bound: Option<SizeLimitProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ProducerProto {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(message, repeated, tag = "3")]
    batches: Vec<BatchProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BatchProto {
    #[prost(int32, tag = "1")]
    first_sequence: i32,
    #[prost(uint32, tag = "2")]
    count: u32,
    #[prost(uint64, tag = "3")]
    base_offset: u64,
    #[prost(uint64, tag = "4")]
    index: u64,
}

impl ProducerTable {
    pub(crate) fn encode(&self) -> Bytes {
        let batch = |known: &KnownBatch| BatchProto {
            first_sequence: known.first_sequence,
            count: known.count,
            base_offset: known.base_offset.0,
            index: known.index.0,
        };
        let producers = self.producers.iter().map(|producer| ProducerProto {
            id: producer.id.0,
            epoch: i32::from(producer.epoch),
            batches: producer.batches().map(batch).collect(),
        });
        let (finished_pass, open_pass) = self.compaction.to_protos();
        let table = TableProto {
            version: TABLE_VERSION,
            producers: producers.collect(),
            log_start: self.log_start.0,
            pushed_out: self.pushed_out.0,
            finished_pass,
            open_pass,
            transactions: self.transactions.to_proto(),
            tier: self.tier.to_proto(),
            bound: self.bound.to_proto(),
        };
        Bytes::from(table.encode_to_vec())
    }

    /// Decodes the output of [`ProducerTable::encode`] and checks the invariants.
    pub(crate) fn decode(bytes: &[u8], max: usize) -> Result<ProducerTable, TableError> {
        let proto =
            TableProto::decode(bytes).map_err(|error| TableError::Encoding(error.to_string()))?;
        if proto.version != TABLE_VERSION {
            return Err(TableError::Version(proto.version));
        }
        if proto.log_start > Offset::MAX.0 {
            return Err(TableError::LogStart(proto.log_start));
        }
        let mut table = ProducerTable::new(max);
        table.log_start = Offset(proto.log_start);
        table.pushed_out = LogIndex(proto.pushed_out);
        table.compaction = CompactionState::from_protos(proto.finished_pass, proto.open_pass)?;
        table.transactions =
            Transactions::from_proto(proto.transactions).map_err(TableError::Transactions)?;
        table.tier = TierState::from_proto(proto.tier).map_err(TableError::Tier)?;
        table.bound = proto
            .bound
            .map(SizeLimit::from_proto)
            .transpose()
            .map_err(TableError::SizeLimit)?
            .unwrap_or_default();
        let mut last_indexes = BTreeSet::new();
        table.producers.reserve_exact(proto.producers.len());
        for encoded in proto.producers {
            let id = encoded.id;
            let producer = decode_producer(encoded).ok_or(TableError::Producer(id))?;
            match table.find(producer.id) {
                Err(at) if last_indexes.insert(producer.last.index) => {
                    table.producers.insert(at, producer)
                }
                _ => return Err(TableError::Producer(id)),
            }
        }
        table.forget_oldest();
        Ok(table)
    }
}

fn decode_producer(proto: ProducerProto) -> Option<Producer> {
    let epoch = i16::try_from(proto.epoch).ok().filter(|epoch| *epoch >= 0 && proto.id >= 0)?;
    let mut batches: Vec<KnownBatch> = Vec::new();
    for batch in proto.batches {
        let last_offset = batch.base_offset.checked_add(u64::from(batch.count.checked_sub(1)?))?;
        let known = KnownBatch {
            first_sequence: batch.first_sequence,
            count: batch.count,
            base_offset: Offset(batch.base_offset),
            index: LogIndex(batch.index),
        };
        let rises = batches
            .last()
            .is_none_or(|last| last.index < known.index && last.last_offset() < known.base_offset);
        if batch.first_sequence < 0 || last_offset > Offset::MAX.0 || !rises {
            return None;
        }
        batches.push(known);
    }
    let (&last, earlier) = batches.split_last()?;
    if batches.len() > PRODUCER_WINDOW_BATCHES {
        return None;
    }
    Some(Producer { id: ProducerId(proto.id), epoch, earlier: earlier.into(), last })
}
