//! Transactions, as far as partitions, coordinators and readers all know them.
//!
//! In a partition, a transaction is a [`Entry::Begin`], batches with the transactional flag, and a
//! *marker*: Kafka's control batch, which takes one offset and says whether the batches count. A
//! partition begins a transaction only after a [`Check`] with its coordinator, which numbers the
//! transactions of each id. So a late batch leaves nothing open, and a late marker ends nothing.
//!
//! In this log, A has aborted, B has committed, C is open, and `p` is in no transaction:
//!
//! ```text
//! offset     0   1   2      3        4      5   6   7
//! batch      A   B   p   A:abort  B:commit  C   p
//!                                           ^       ^
//!                          last stable offset       high watermark
//! ```
//!
//! A committed reader gets 1 and 2, and waits at 5. An uncommitted one gets 0, 1, 2, 5 and 6.

mod aborts;
mod entry;

pub use aborts::{Abort, AbortIndex, AbortIndexProto, AbortList};
pub use entry::Entry;

use crate::batch::{Attributes, BATCH_HEADER_BYTES};
use crate::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
use bytes::Bytes;
use std::sync::Arc;

/// The most bytes of a transactional id.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = 1024;

/// The position of a marker's type. Five fields of one byte and the key's version are before it.
const MARKER_TYPE_AT: usize = BATCH_HEADER_BYTES + 7;

/// One instance of a producer. A higher epoch fences the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerEpoch {
    pub id: ProducerId,
    pub epoch: i16,
}

impl ProducerEpoch {
    /// Checks stored or received numbers: neither may be negative.
    pub fn checked(id: i64, epoch: i32) -> Option<ProducerEpoch> {
        let epoch = i16::try_from(epoch).ok()?;
        (id >= 0 && epoch >= 0).then_some(ProducerEpoch { id: ProducerId(id), epoch })
    }
}

/// What a request says about the transaction to which its batch or its offsets belong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InTransaction {
    /// The transactional id.
    pub id: Arc<str>,
    /// Whether the check adds the partition or group to the transaction. Clients of Kafka's old
    /// protocol have to do that themselves, before.
    pub registers: bool,
}

impl InTransaction {
    /// The question for the coordinator of the id.
    pub fn check(&self, producer: ProducerEpoch) -> Check {
        Check { transactional_id: Arc::clone(&self.id), producer, registers: self.registers }
    }
}

/// Asks a coordinator for the number of a producer's open transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub transactional_id: Arc<str>,
    pub producer: ProducerEpoch,
    /// See [`InTransaction::registers`].
    pub registers: bool,
}

/// Names the answer to a [`Check`]. Whoever asks makes it unique, also across its restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CheckId(pub u64);

/// A coordinator's committed decision about a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: ProducerEpoch,
    /// The transaction's number.
    pub number: u64,
    pub commits: bool,
}

impl Marker {
    /// The control batch that ends the transaction in a partition.
    pub fn batch(&self, at: TimestampMs) -> Bytes {
        // The key is a version and the type; the value a version and a coordinator's epoch.
        let key = Bytes::from(vec![0, 0, 0, u8::from(self.commits)]);
        let value = Bytes::from_static(&[0; 6]);
        let record = Record {
            timestamp: at.max(TimestampMs(0)),
            key: Some(key),
            value: Some(value),
            headers: vec![],
        };
        let mut builder =
            BatchBuilder::new(Codec::None).producer(self.producer.id, self.producer.epoch, -1);
        builder.attributes =
            Attributes { transactional: true, control: true, ..Attributes::default() };
        builder.push(&record).and_then(|()| builder.build()).expect("a marker is within all limits")
    }

    /// Whether a batch that [`Marker::batch`] has made commits its transaction.
    pub fn batch_commits(batch: &[u8]) -> bool {
        batch.get(MARKER_TYPE_AT..MARKER_TYPE_AT + 2) == Some(&[0, 1])
    }
}

#[cfg(test)]
mod tests;
