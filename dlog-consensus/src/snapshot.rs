//! `Snapshot`: brings a replica up to date whose next entries have been dropped. It contains the
//! point at which the replica continues, and the state as of an entry C. It contains no records:
//! they follow as ordinary appends.
//!
//! C is at or above the point. A running replica keeps only its newest membership and producers,
//! not those as of the point. So the receiver takes the newer ones, and the entries up to C then
//! change neither. That is safe because everything up to C is committed: every later leader has the
//! same entries there.
//!
//! A snapshot of a log with a state machine has no producers. Its point is the last command of its
//! state. The state is sent in parts (`state_image.rs`). Each part is a snapshot message of its own
//! and repeats the other fields.

use crate::membership::Membership;
use crate::message::{NUMBER_MAX, WireSnapshot};
use crate::producers::ProducerTable;
use crate::state_image::{StatePart, StatePartProto};
use bytes::Bytes;
use dlog_core::limits;
use dlog_core::write::{LogPoint, WriteOp};
use dlog_core::{LogId, LogIndex, Offset, Term};
use prost::Message as _;

/// The most bytes of a snapshot's membership and data together. A full producer table needs about
/// half of it.
pub const SNAPSHOT_BYTES_MAX: usize = 4 * limits::MIB;

const _: () = assert!(
    SNAPSHOT_BYTES_MAX <= limits::FRAME_PAYLOAD_BYTES_MAX,
    "what has room for a batch has room for it"
);

/// The version of the data's encoding.
const DATA_VERSION: u32 = 1;

/// A decoded and checked snapshot.
///
/// Invariants: `point.index >= 1` and `point.term >= 1`; `as_of >= point.index`; `log_start >=
/// point.next_offset`, unless compaction or tiering has replaced the frames up to the point; the
/// membership is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// The point before the first entry that follows.
    pub(crate) point: LogPoint,
    /// C: membership and producers are as of this entry.
    pub(crate) as_of: LogIndex,
    pub(crate) log_start: Offset,
    pub(crate) membership: Membership,
    pub(crate) table: ProducerTable,
    /// A part of the state. Only in a log with a state machine.
    pub(crate) state: Option<StatePart>,
}

/// Why a snapshot from the wire is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error("it has {0} bytes")]
    Size(usize),
    #[error("{0}")]
    Encoding(String),
    #[error("version {0} is not known")]
    Version(u32),
    #[error("{0}")]
    Invalid(&'static str),
}

#[derive(Clone, PartialEq, prost::Message)]
struct DataProto {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    as_of: u64,
    #[prost(uint64, tag = "3")]
    log_start: u64,
    #[prost(uint64, tag = "4")]
    next_offset: u64,
    #[prost(fixed32, tag = "5")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "6")]
    producers: Bytes,
    #[prost(message, optional, tag = "7")]
    state: Option<StatePartProto>,
}

/// The origin that is stored with an installed state.
#[derive(Clone, PartialEq, prost::Message)]
struct OriginProto {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(bytes = "bytes", tag = "3")]
    membership: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

impl Snapshot {
    pub(crate) fn encode(&self) -> WireSnapshot {
        let data = DataProto {
            version: DATA_VERSION,
            as_of: self.as_of.0,
            log_start: self.log_start.0,
            next_offset: self.point.next_offset.0,
            crc: self.point.crc,
            producers: self.table.encode(),
            state: self.state.as_ref().map(StatePart::to_proto),
        };
        WireSnapshot {
            index: self.point.index,
            term: self.point.term,
            membership: self.membership.encode(),
            data: Bytes::from(data.encode_to_vec()),
        }
    }

    /// Decodes the output of [`Snapshot::encode`] and checks the invariants. `producers_max` is the
    /// receiver's bound.
    pub(crate) fn decode(
        wire: &WireSnapshot,
        producers_max: usize,
    ) -> Result<Snapshot, SnapshotError> {
        let bytes = wire.bytes();
        if bytes > SNAPSHOT_BYTES_MAX {
            return Err(SnapshotError::Size(bytes));
        }
        let data = DataProto::decode(wire.data.clone())
            .map_err(|error| SnapshotError::Encoding(error.to_string()))?;
        if data.version != DATA_VERSION {
            return Err(SnapshotError::Version(data.version));
        }
        let rules = [
            ((1..=NUMBER_MAX).contains(&wire.index.0), "the index is out of range"),
            ((1..=NUMBER_MAX).contains(&wire.term.0), "the term is out of range"),
            (
                (wire.index.0..=NUMBER_MAX).contains(&data.as_of),
                "the state is older than the place",
            ),
            (
                data.log_start.max(data.next_offset) <= Offset::MAX.0,
                "the log start is out of range",
            ),
        ];
        if let Some((_, broken)) = rules.into_iter().find(|(holds, _)| !holds) {
            return Err(SnapshotError::Invalid(broken));
        }
        let membership = Membership::decode(&wire.membership)
            .map_err(|error| SnapshotError::Encoding(error.to_string()))?;
        let table = ProducerTable::decode(&data.producers, producers_max)
            .map_err(|error| SnapshotError::Encoding(error.to_string()))?;
        let index = wire.index;
        let term = wire.term;
        let point = LogPoint { index, term, next_offset: Offset(data.next_offset), crc: data.crc };
        let as_of = LogIndex(data.as_of);
        let log_start = Offset(data.log_start);
        if log_start < point.next_offset && !table.replaces(point) {
            return Err(SnapshotError::Invalid("the log start lies below the place"));
        }
        let state =
            data.state.map(StatePart::from_proto).transpose().map_err(SnapshotError::Invalid)?;
        Ok(Snapshot { point, as_of, log_start, membership, table, state })
    }

    /// The origin for the state store: this snapshot without its state.
    pub(crate) fn to_origin(&self) -> Bytes {
        let WireSnapshot { index, term, membership, data } =
            Snapshot { state: None, ..self.clone() }.encode();
        Bytes::from(OriginProto { index: index.0, term: term.0, membership, data }.encode_to_vec())
    }

    /// Decodes the output of [`Snapshot::to_origin`].
    pub(crate) fn from_origin(bytes: &Bytes) -> Result<Snapshot, SnapshotError> {
        let origin = OriginProto::decode(bytes.clone())
            .map_err(|error| SnapshotError::Encoding(error.to_string()))?;
        let index = LogIndex(origin.index);
        let term = Term(origin.term);
        let wire = WireSnapshot { index, term, membership: origin.membership, data: origin.data };
        Snapshot::decode(&wire, limits::PRODUCERS_PER_PARTITION_MAX)
    }

    /// The operations that make the snapshot durable. They must be in one write. A log with a state
    /// machine has no producers to store.
    pub(crate) fn ops(&self, log: LogId) -> Vec<WriteOp> {
        let mut ops = vec![
            WriteOp::Reset(self.point),
            WriteOp::LogStart(self.log_start),
            WriteOp::Configuration { index: self.as_of, membership: self.membership.encode() },
        ];
        if !log.has_state() {
            ops.push(WriteOp::Producers { index: self.as_of, table: self.table.encode() });
        }
        ops
    }
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
