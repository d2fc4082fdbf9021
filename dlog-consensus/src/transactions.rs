//! The transactions of a partition as of one entry: the open ones, and the aborted ones. They are
//! part of the producer table, and follow from the committed entries alone.

use crate::payload::LogStart;
use dlog_core::frame::EntryError;
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::{Abort, AbortIndex, AbortIndexProto, Entry, Marker, ProducerEpoch};
use dlog_core::{BatchHeader, Frame, FrameKind, LogIndex, Offset, ProducerId, copy};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A transaction that has begun in this log, and has no marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerEpoch,
    pub number: u64,
    /// None of its records is below this offset.
    pub first: Offset,
}

/// A frame that begins or ends a producer's transaction. A copy's gap counts as an end, because
/// readers treat both alike.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Boundary {
    pub(crate) index: LogIndex,
    pub(crate) producer: ProducerId,
    /// `None` for a marker.
    pub(crate) begins: Option<OpenTransaction>,
}

impl Boundary {
    pub(crate) fn of(frame: &Frame) -> Option<Boundary> {
        let (producer, begins) = match frame.kind {
            FrameKind::Records if BatchHeader::has_control_flag(&frame.payload) => {
                (BatchHeader::decode(&frame.payload).ok()?.producer()?.id, None)
            }
            FrameKind::Transaction if Entry::is_begin(&frame.payload) => {
                let Ok(Entry::Begin { producer, number }) = Entry::decode(&frame.payload) else {
                    return None;
                };
                (producer.id, Some(OpenTransaction { producer, number, first: frame.base_offset }))
            }
            _ if copy::has_gap(frame) => (copy::CLOSER, None),
            _ => return None,
        };
        Some(Boundary { index: frame.index, producer, begins })
    }
}

/// Invariant: `firsts` names each open transaction once; the rest is empty unless `had_any`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Transactions {
    had_any: bool,
    open: BTreeMap<ProducerId, OpenTransaction>,
    firsts: BTreeSet<(Offset, ProducerId)>,
    aborts: Arc<AbortIndex>,
}

impl Transactions {
    pub(crate) fn had_any(&self) -> bool {
        self.had_any
    }

    pub(crate) fn open(&self) -> &BTreeMap<ProducerId, OpenTransaction> {
        &self.open
    }

    /// The least first offset of the open transactions.
    pub(crate) fn open_from(&self) -> Option<Offset> {
        self.firsts.first().map(|(first, _)| *first)
    }

    pub(crate) fn aborts(&self) -> &Arc<AbortIndex> {
        &self.aborts
    }

    /// Applies a committed frame of [`FrameKind::Transaction`].
    pub(crate) fn apply(&mut self, frame: &Frame) -> Result<(), EntryError> {
        match Entry::decode(&frame.payload)? {
            Entry::Begin { producer, number } => {
                self.begin(OpenTransaction { producer, number, first: frame.base_offset });
            }
            Entry::Aborts(aborts) => {
                Arc::make_mut(&mut self.aborts).note_list(frame.index, &aborts)
            }
        }
        Ok(())
    }

    /// No leader begins a producer's second transaction before the first has ended.
    fn begin(&mut self, open: OpenTransaction) {
        self.had_any = true;
        let first = self.open.entry(open.producer.id).or_insert(open).first;
        self.firsts.insert((first, open.producer.id));
    }

    /// Applies a committed frame of records, which may have the gap of a copy.
    pub(crate) fn note_gap(&mut self, frame: &Frame) {
        self.had_any = self.had_any || (copy::has_gap(frame) && !mutants::is(Mutant::GapUnflagged));
    }

    /// Applies a committed marker.
    pub(crate) fn end(&mut self, header: &BatchHeader, batch: &[u8]) {
        let producer = ProducerId(header.producer_id);
        let Some(OpenTransaction { first, .. }) = self.open.remove(&producer) else { return };
        self.firsts.remove(&(first, producer));
        if !Marker::batch_commits(batch) {
            Arc::make_mut(&mut self.aborts).push(Abort {
                producer,
                first,
                marker: header.base_offset,
            });
        }
    }

    /// Applies a committed move of the log start.
    pub(crate) fn move_log_start(&mut self, LogStart { offset, hidden }: LogStart) {
        self.forget_below(offset);
        if self.had_any && hidden > 0 {
            Arc::make_mut(&mut self.aborts).note_deleted_hidden(Offset(offset.0 - hidden)..offset);
        }
    }

    /// Forgets the aborts that retention or compaction has removed.
    pub(crate) fn forget_below(&mut self, offset: Offset) {
        if self.had_any && offset > self.aborts.complete_from() {
            Arc::make_mut(&mut self.aborts).forget_below(offset);
        }
    }

    /// `None` for a log without transactions, whose table keeps the bytes of earlier versions.
    pub(crate) fn to_proto(&self) -> Option<TransactionsProto> {
        let open = self.open.values().map(|open| OpenProto {
            producer: open.producer.id.0,
            epoch: open.producer.epoch.into(),
            number: open.number,
            first: open.first.0,
        });
        self.had_any.then(|| TransactionsProto {
            open: open.collect(),
            aborts: Some(self.aborts.to_proto()),
        })
    }

    pub(crate) fn from_proto(proto: Option<TransactionsProto>) -> Result<Transactions, EntryError> {
        let Some(proto) = proto else { return Ok(Transactions::default()) };
        let aborts = Arc::new(AbortIndex::from_proto(&proto.aborts.unwrap_or_default())?);
        let mut transactions = Transactions { had_any: true, aborts, ..Transactions::default() };
        for OpenProto { producer, epoch, number, first } in proto.open {
            let producer =
                if first <= Offset::MAX.0 { ProducerEpoch::checked(producer, epoch) } else { None };
            let producer =
                producer.ok_or(EntryError::Invalid("an open transaction is out of range"))?;
            transactions.begin(OpenTransaction { producer, number, first: Offset(first) });
        }
        Ok(transactions)
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TransactionsProto {
    #[prost(message, repeated, tag = "1")]
    open: Vec<OpenProto>,
    #[prost(message, optional, tag = "2")]
    aborts: Option<AbortIndexProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct OpenProto {
    #[prost(int64, tag = "1")]
    producer: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(uint64, tag = "3")]
    number: u64,
    #[prost(uint64, tag = "4")]
    first: u64,
}
