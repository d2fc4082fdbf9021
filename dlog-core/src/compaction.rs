//! The state of a log's key compaction, which follows from its committed entries.
//!
//! In a *pass*, the leader appends the surviving records below an offset to the log again, in
//! *chunks*, and then a *finish* entry ([`entry`]). From then on those chunks are the log's *clean
//! part*, and every replica drops the older segments. The records after it are the *dirty part*.

pub mod entry;

use crate::frame::EntryError;
use crate::{Frame, LogIndex, Offset};
use entry::{Entry, OutcomeProto, PassProto};

/// What a pass covers. Every leader gets the same survivors from it, so another one can continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    /// The end of the clean part that the pass makes.
    pub to: Offset,
    /// The first frame that is needed afterwards. Its base offset is `to`.
    pub keep_from: LogIndex,
    /// Tombstones below this offset are old enough to be removed.
    pub tombstone_limit: Offset,
}

/// The result of a pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The log start when the pass began.
    pub from: Offset,
    /// One past the highest tombstone that was removed because of its age, by any pass.
    pub tombstones_below: Offset,
    /// The records in the clean part.
    pub records: u64,
    /// Records that stayed because they have no key.
    pub keyless: u64,
    /// Records that stayed because their batch can't be decoded or split.
    pub unreadable: u64,
}

/// The frames that a pass has appended. Other frames lie between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copies {
    pub pass: Pass,
    pub first: LogIndex,
    pub last: LogIndex,
    /// Their size in segments.
    pub bytes: u64,
}

/// A pass whose finish entry is committed. That entry is `copies.last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Finished {
    pub copies: Copies,
    pub outcome: Outcome,
}

impl Finished {
    /// The index of the finish entry.
    pub fn index(&self) -> LogIndex {
        self.copies.last
    }

    /// The end of the clean part.
    pub fn to(&self) -> Offset {
        self.copies.pass.to
    }

    /// The first frame that is still needed.
    pub fn keep_from(&self) -> LogIndex {
        self.copies.pass.keep_from
    }
}

/// A log's compaction as of one entry. It is stored with the producer table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionState {
    /// The last pass.
    pub finished: Option<Finished>,
    /// A later pass that has chunks, but no finish entry.
    pub open: Option<Copies>,
}

impl CompactionState {
    /// The end of the clean part; 0 without one.
    pub fn to(&self) -> Offset {
        self.finished.map_or(Offset::ZERO, |finished| finished.to())
    }

    /// The outcome of the last pass; all zero without one.
    pub fn outcome(&self) -> Outcome {
        self.finished.map(|finished| finished.outcome).unwrap_or_default()
    }

    /// Whether the frames up to and including `index` are replaced by the clean part.
    pub fn replaces(&self, index: LogIndex) -> bool {
        self.finished.is_some_and(|finished| index < finished.keep_from())
    }

    /// Whether a pass may follow. It must replace all frames of the last one, so that a log holds
    /// at most two copies of a record.
    pub fn accepts(&self, pass: &Pass) -> bool {
        self.finished
            .is_none_or(|finished| pass.keep_from > finished.index() && pass.to >= finished.to())
    }

    /// Applies a committed frame of compaction. One of a pass that isn't accepted has no effect.
    ///
    /// # Errors
    /// If the payload isn't an [`Entry`].
    pub fn apply(&mut self, frame: &Frame) -> Result<(), EntryError> {
        let entry = Entry::decode(&frame.payload)?;
        let Some(pass) = entry.pass().filter(|pass| self.accepts(pass)) else { return Ok(()) };
        let before = self.open.take().filter(|open| open.pass == pass);
        let copies = Copies {
            pass,
            first: before.map_or(frame.index, |open| open.first),
            last: frame.index,
            bytes: before.map_or(0, |open| open.bytes).saturating_add(frame.encoded_bytes() as u64),
        };
        match entry {
            Entry::Finish(finish) => {
                let tombstones_below =
                    finish.outcome.tombstones_below.max(self.outcome().tombstones_below);
                self.finished = Some(Finished {
                    copies,
                    outcome: Outcome { tombstones_below, ..finish.outcome },
                });
            }
            _ => self.open = Some(copies),
        }
        Ok(())
    }

    /// The stored form of `finished` and of `open`.
    pub fn to_protos(&self) -> (Option<CopiesProto>, Option<CopiesProto>) {
        let proto = |copies: Copies, outcome: Option<Outcome>| CopiesProto {
            pass: Some(copies.pass.into()),
            first: copies.first.0,
            last: copies.last.0,
            bytes: copies.bytes,
            outcome: outcome.map(Outcome::into),
        };
        let finished = self.finished.map(|finished| proto(finished.copies, Some(finished.outcome)));
        (finished, self.open.map(|open| proto(open, None)))
    }

    /// Reads the output of [`CompactionState::to_protos`].
    ///
    /// # Errors
    /// If a value is missing or out of range.
    pub fn from_protos(
        finished: Option<CopiesProto>,
        open: Option<CopiesProto>,
    ) -> Result<Self, EntryError> {
        let copies = |proto: &CopiesProto| {
            let pass = PassProto::checked(proto.pass)?;
            let first = LogIndex(proto.first);
            let last = LogIndex(proto.last);
            let is_in_order = pass.keep_from <= first && first <= last && last < LogIndex::MAX;
            let copies = Copies { pass, first, last, bytes: proto.bytes };
            is_in_order
                .then_some(copies)
                .ok_or(EntryError::Invalid("the entries of a pass are not in order"))
        };
        let finished = finished.map(|proto| {
            let copies = copies(&proto)?;
            Ok(Finished { copies, outcome: OutcomeProto::checked(proto.outcome, &copies.pass)? })
        });
        Ok(CompactionState {
            finished: finished.transpose()?,
            open: open.as_ref().map(copies).transpose()?,
        })
    }
}

/// The stored form of [`Copies`] and [`Finished`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct CopiesProto {
    #[prost(message, optional, tag = "1")]
    pass: Option<PassProto>,
    #[prost(uint64, tag = "2")]
    first: u64,
    #[prost(uint64, tag = "3")]
    last: u64,
    #[prost(uint64, tag = "4")]
    bytes: u64,
    #[prost(message, optional, tag = "5")]
    outcome: Option<OutcomeProto>,
}

#[cfg(test)]
mod tests;
