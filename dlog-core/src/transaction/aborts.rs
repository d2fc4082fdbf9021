//! [`AbortIndex`]: tells readers which transactional batches of a log don't count.
//!
//! The index is part of the producer table, so it is replicated and stored like that. To keep it
//! small, the leader moves its aborts into an entry of the log from time to time
//! ([`Entry::Aborts`](super::Entry::Aborts)), and the index keeps where that entry is. Such a list
//! is behind all of its markers, so retention and compaction never remove it before them.

use crate::frame::EntryError;
use crate::{BatchHeader, LogIndex, Offset, ProducerId};
use std::ops::Range;
use std::sync::Arc;

/// An aborted transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Abort {
    pub producer: ProducerId,
    /// The offset of its first record.
    pub first: Offset,
    /// The offset of its marker.
    pub marker: Offset,
}

impl Abort {
    /// Whether a batch belongs to this transaction. Its marker does too.
    pub fn covers(&self, batch: &BatchHeader) -> bool {
        batch.is_transactional()
            && batch.producer_id == self.producer.0
            && (self.first..=self.marker).contains(&batch.base_offset)
    }

    /// Whether it begins before `range` ends, and ends at its start or later.
    pub fn overlaps(&self, range: &Range<Offset>) -> bool {
        self.first < range.end && self.marker >= range.start
    }
}

/// The place of a list of aborts in the log, and the offsets that they span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortList {
    pub index: LogIndex,
    least_first: Offset,
    last_marker: Offset,
}

/// All aborts of a log whose markers are at [`AbortIndex::complete_from`] or later.
///
/// Invariant: the markers rise through `lists` and then through `recent`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbortIndex {
    /// Shared, because readers get a copy of the index after each abort.
    lists: Arc<Vec<AbortList>>,
    recent: Vec<Abort>,
    complete_from: Offset,
    /// The last deleted offsets, as far back as none of them had a record that counts.
    deleted_hidden: Range<Offset>,
}

impl AbortIndex {
    pub fn complete_from(&self) -> Offset {
        self.complete_from
    }

    /// The aborts that are in no list yet, in the order of their markers.
    pub fn recent(&self) -> &[Abort] {
        &self.recent
    }

    /// The lists that may have an abort which overlaps `range`.
    pub fn lists_of(&self, range: &Range<Offset>) -> impl Iterator<Item = &AbortList> {
        let first = self.lists.partition_point(|list| list.last_marker < range.start);
        self.lists[first..].iter().filter(|list| list.least_first < range.end)
    }

    /// Adds an abort whose marker is behind all others.
    pub fn push(&mut self, abort: Abort) {
        self.recent.push(abort);
    }

    /// Notes that the entry at `index` lists the oldest recent aborts.
    pub fn note_list(&mut self, index: LogIndex, aborts: &[Abort]) {
        let Some(last_marker) = aborts.last().map(|abort| abort.marker) else { return };
        let listed = self.recent.partition_point(|abort| abort.marker <= last_marker);
        if let Some(least_first) = self.recent.drain(..listed).map(|abort| abort.first).min() {
            Arc::make_mut(&mut self.lists).push(AbortList { index, least_first, last_marker });
        }
    }

    /// Forgets the aborts whose markers are below `offset`, since their batches are gone.
    pub fn forget_below(&mut self, offset: Offset) {
        self.complete_from = self.complete_from.max(offset);
        self.recent.retain(|abort| abort.marker >= offset);
        let gone = self.lists.partition_point(|list| list.last_marker < offset);
        if gone > 0 {
            Arc::make_mut(&mut self.lists).drain(..gone);
        }
    }

    /// Notes that deleted offsets had only markers and aborted records.
    pub fn note_deleted_hidden(&mut self, offsets: Range<Offset>) {
        let known = &mut self.deleted_hidden;
        if offsets.end > known.end {
            let start = if offsets.start <= known.end {
                offsets.start.min(known.start)
            } else {
                offsets.start
            };
            *known = start..offsets.end;
        }
    }

    /// How many offsets right below the log start had no record that counts. A reader whose next
    /// offset is among them has lost nothing.
    pub fn hidden_below(&self, log_start: Offset) -> u64 {
        let known = &self.deleted_hidden;
        if log_start <= known.end { log_start.0.saturating_sub(known.start.0) } else { 0 }
    }

    pub fn to_proto(&self) -> AbortIndexProto {
        let list = |list: &AbortList| ListProto {
            index: list.index.0,
            least_first: list.least_first.0,
            last_marker: list.last_marker.0,
        };
        AbortIndexProto {
            lists: self.lists.iter().map(list).collect(),
            recent: self.recent.iter().map(AbortProto::of).collect(),
            complete_from: self.complete_from.0,
            hidden_start: self.deleted_hidden.start.0,
            hidden_end: self.deleted_hidden.end.0,
        }
    }

    /// # Errors
    /// If the invariant doesn't hold.
    pub fn from_proto(proto: &AbortIndexProto) -> Result<AbortIndex, EntryError> {
        let list = |list: &ListProto| AbortList {
            index: LogIndex(list.index),
            least_first: Offset(list.least_first),
            last_marker: Offset(list.last_marker),
        };
        let lists: Vec<_> = proto.lists.iter().map(list).collect();
        let recent = AbortProto::checked(&proto.recent)?;
        let markers = lists
            .iter()
            .map(|list| list.last_marker)
            .chain(recent.iter().map(|abort| abort.marker));
        if !markers.is_sorted_by(|a, b| a < b)
            || lists.iter().any(|list| list.index >= LogIndex::MAX)
        {
            return Err(EntryError::Invalid("the lists of aborts are not in order"));
        }
        let deleted_hidden = Offset(proto.hidden_start)..Offset(proto.hidden_end);
        Ok(AbortIndex {
            lists: Arc::new(lists),
            recent,
            complete_from: Offset(proto.complete_from),
            deleted_hidden,
        })
    }
}

/// The stored form of an [`AbortIndex`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct AbortIndexProto {
    #[prost(message, repeated, tag = "1")]
    lists: Vec<ListProto>,
    #[prost(message, repeated, tag = "2")]
    recent: Vec<AbortProto>,
    #[prost(uint64, tag = "3")]
    complete_from: u64,
    #[prost(uint64, tag = "4")]
    hidden_start: u64,
    #[prost(uint64, tag = "5")]
    hidden_end: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ListProto {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    least_first: u64,
    #[prost(uint64, tag = "3")]
    last_marker: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AbortProto {
    #[prost(int64, tag = "1")]
    producer: i64,
    #[prost(uint64, tag = "2")]
    first: u64,
    #[prost(uint64, tag = "3")]
    marker: u64,
}

impl AbortProto {
    pub(super) fn of(abort: &Abort) -> AbortProto {
        AbortProto { producer: abort.producer.0, first: abort.first.0, marker: abort.marker.0 }
    }

    pub(super) fn checked(aborts: &[AbortProto]) -> Result<Vec<Abort>, EntryError> {
        let is_valid = |at: &AbortProto| {
            at.producer >= 0 && at.first <= at.marker && at.marker < Offset::MAX.0
        };
        if !aborts.iter().all(is_valid) || !aborts.is_sorted_by(|a, b| a.marker < b.marker) {
            return Err(EntryError::Invalid("the aborts are out of range, or not in order"));
        }
        let abort = |at: &AbortProto| Abort {
            producer: ProducerId(at.producer),
            first: Offset(at.first),
            marker: Offset(at.marker),
        };
        Ok(aborts.iter().map(abort).collect())
    }
}
