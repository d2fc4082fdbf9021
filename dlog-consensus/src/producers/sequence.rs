//! What a partition remembers of one producer, and what that means for its next batch.

use dlog_core::batch::ProducerSequence;
use dlog_core::limits::PRODUCER_WINDOW_BATCHES;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, Offset, ProducerId};

/// An appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KnownBatch {
    pub(super) first_sequence: i32,
    pub(super) count: u32,
    pub(crate) base_offset: Offset,
    pub(crate) index: LogIndex,
}

/// One producer: its epoch, and its last batches in order.
///
/// Invariant: 1 to [`PRODUCER_WINDOW_BATCHES`] batches, indexes and offsets rising.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Producer {
    pub(super) id: ProducerId,
    pub(super) epoch: i16,
    /// Most producers of a full table have written once, and need no allocation.
    pub(super) earlier: Box<[KnownBatch]>,
    pub(super) last: KnownBatch,
}

/// How a leader handles a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The batch is the producer's next one.
    Append,
    /// The batch is a retry of this one.
    Duplicate(KnownBatch),
}

/// Why a batch can't be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SequenceError {
    #[error(
        "expected sequence {expected}, but the batch begins with {found}; batches before it are \
         missing, or it is older than the last {PRODUCER_WINDOW_BATCHES}"
    )]
    OutOfOrder { expected: i32, found: i32 },
    #[error(
        "a newer instance of this producer has epoch {current}, the batch has {found}; close this \
         producer"
    )]
    Epoch { current: i16, found: i16 },
    #[error(
        "the partition does not remember this producer, and the batch begins with sequence \
         {found}; use a new epoch and begin with 0"
    )]
    Unknown { found: i32 },
}

impl SequenceError {
    /// Whether the refusal of earlier batches explains the error.
    pub(crate) fn follows_gap(self) -> bool {
        match self {
            // Sequences wrap around, so half of them count as later ones.
            SequenceError::OutOfOrder { expected, found } => {
                (found.wrapping_sub(expected) & i32::MAX) < i32::MAX / 2
            }
            SequenceError::Unknown { .. } => true,
            SequenceError::Epoch { .. } => false,
        }
    }
}

/// Decides whether a batch of `count` records is new, a retry or out of order.
pub(super) fn decide(
    known: Option<&Producer>,
    batch: ProducerSequence,
    count: u32,
) -> Result<Decision, SequenceError> {
    let found = batch.base_sequence;
    if mutants::is(Mutant::SequenceUnchecked) {
        return Ok(Decision::Append);
    }
    let Some(producer) = known else {
        return if found == 0 {
            Ok(Decision::Append)
        } else {
            Err(SequenceError::Unknown { found })
        };
    };
    if batch.epoch < producer.epoch {
        return Err(SequenceError::Epoch { current: producer.epoch, found: batch.epoch });
    }
    if batch.epoch > producer.epoch {
        return if found == 0 {
            Ok(Decision::Append)
        } else {
            Err(SequenceError::OutOfOrder { expected: 0, found })
        };
    }
    if let Some(original) =
        producer.batches().rfind(|known| (known.first_sequence, known.count) == (found, count))
    {
        return Ok(Decision::Duplicate(*original));
    }
    let expected = ProducerSequence::advance(producer.last.last_sequence(), 1);
    if found == expected {
        Ok(Decision::Append)
    } else {
        Err(SequenceError::OutOfOrder { expected, found })
    }
}

impl KnownBatch {
    pub(super) fn last_sequence(&self) -> i32 {
        ProducerSequence::advance(self.first_sequence, self.count.saturating_sub(1))
    }

    pub(crate) fn last_offset(&self) -> Offset {
        self.base_offset.plus(self.count.saturating_sub(1).into())
    }
}

impl Producer {
    /// The producer's state after its batch at `base_offset`, entry `index`, is appended.
    pub(super) fn with(
        known: Option<&Producer>,
        batch: ProducerSequence,
        count: u32,
        base_offset: Offset,
        index: LogIndex,
    ) -> Producer {
        let kept = |known: &Producer| {
            let is_full = known.earlier.len() + 1 == PRODUCER_WINDOW_BATCHES;
            known.batches().skip(is_full.into()).copied().collect()
        };
        let earlier =
            known.filter(|known| known.epoch == batch.epoch).map(kept).unwrap_or_default();
        let last = KnownBatch { first_sequence: batch.base_sequence, count, base_offset, index };
        Producer { id: batch.id, epoch: batch.epoch, earlier, last }
    }

    /// [`Producer::with`] in place. A full window needs no allocation.
    pub(super) fn add(
        &mut self,
        batch: ProducerSequence,
        count: u32,
        base_offset: Offset,
        index: LogIndex,
    ) {
        if self.epoch == batch.epoch && self.earlier.len() + 1 == PRODUCER_WINDOW_BATCHES {
            self.earlier.copy_within(1.., 0);
            self.earlier[PRODUCER_WINDOW_BATCHES - 2] = self.last;
            self.last =
                KnownBatch { first_sequence: batch.base_sequence, count, base_offset, index };
        } else {
            *self = Producer::with(Some(self), batch, count, base_offset, index);
        }
    }

    pub(super) fn batches(&self) -> impl DoubleEndedIterator<Item = &KnownBatch> {
        self.earlier.iter().chain([&self.last])
    }
}
