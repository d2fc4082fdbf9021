//! What a partition's log records about tiered storage: how far the object store has its frames,
//! and how far replicas may drop them. The store's listing says which objects have them.

use crate::frame::EntryError;
use crate::mutants::{self, Mutant};
use crate::write::LogPoint;
use crate::{Frame, LogIndex, Offset, TimestampMs};
use bytes::Bytes;
use prost::Message as _;

/// A position between two frames. Unlike a [`LogPoint`] it has no term, so the frame after it
/// gives it too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Point {
    /// The index of the frame before.
    pub index: LogIndex,
    pub next_offset: Offset,
    /// The CRC of the frame before.
    pub crc: u32,
}

impl Point {
    pub fn before(frame: &Frame) -> Point {
        Point {
            index: frame.index.previous(),
            next_offset: frame.base_offset,
            crc: frame.previous_crc,
        }
    }

    pub fn after(frame: &Frame) -> Point {
        frame.point().into()
    }

    /// Whether one log can have this point and, there or later, the other.
    pub fn leads_to(self, later: Point) -> bool {
        self == later || (self.index < later.index && self.next_offset <= later.next_offset)
    }

    /// `None` if a number is out of range.
    pub fn checked(index: u64, next_offset: u64, crc: u32) -> Option<Point> {
        let index = LogIndex(index);
        let next_offset = Offset(next_offset);
        (index < LogIndex::MAX && next_offset <= Offset::MAX).then_some(Point {
            index,
            next_offset,
            crc,
        })
    }
}

impl From<LogPoint> for Point {
    fn from(LogPoint { index, next_offset, crc, .. }: LogPoint) -> Point {
        Point { index, next_offset, crc }
    }
}

/// The payload of [`FrameKind::Tier`](crate::FrameKind::Tier).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The store has the frames between this point and `to`. They are equal if only the floor
    /// moves.
    pub from: Point,
    pub to: Point,
    pub floor: Point,
    /// The greatest timestamp in these frames.
    pub greatest_time: TimestampMs,
    /// See [`TierState::floor_time`]. Level 5.
    pub floor_time: Option<TimestampMs>,
}

impl Entry {
    pub fn encode(&self) -> Bytes {
        let proto = EntryProto {
            from: Some(self.from.into()),
            to: Some(self.to.into()),
            floor: Some(self.floor.into()),
            greatest_time: self.greatest_time.0,
            floor_time: self.floor_time.map(|time| time.0),
        };
        Bytes::from(proto.encode_to_vec())
    }

    /// # Errors
    /// If no leader writes these bytes.
    pub fn decode(bytes: &[u8]) -> Result<Entry, EntryError> {
        let proto =
            EntryProto::decode(bytes).map_err(|error| EntryError::Encoding(error.to_string()))?;
        let from = PointProto::checked(proto.from)?;
        let to = PointProto::checked(proto.to)?;
        if !from.leads_to(to) {
            return Err(EntryError::Invalid("the tiered frames end before they begin"));
        }
        Ok(Entry {
            from,
            to,
            floor: PointProto::checked(proto.floor)?,
            greatest_time: TimestampMs(proto.greatest_time),
            floor_time: proto.floor_time.map(TimestampMs),
        })
    }

    /// Checks that the entry may stand at this index, before this offset.
    ///
    /// # Errors
    /// If it speaks of frames that aren't before it.
    pub fn check_place(&self, index: LogIndex, next_offset: Offset) -> Result<(), EntryError> {
        if [self.to, self.floor]
            .iter()
            .all(|point| point.index < index && point.next_offset <= next_offset)
        {
            Ok(())
        } else {
            Err(EntryError::Invalid("the tiered frames are not before their entry"))
        }
    }
}

/// What the committed entries of a log say. All is zero if it was never tiered.
///
/// Invariant: `floor` isn't behind `end`, and `as_of` is behind both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierState {
    /// The *tiered end*: the store has all records from the log start up to here.
    pub end: Point,
    /// Replicas may drop their frames up to here.
    pub floor: Point,
    /// No tiered record has a greater timestamp.
    pub greatest_time: TimestampMs,
    /// No record between the log start and the floor has a greater timestamp; `None` if unknown. So
    /// a search for a later time needs no store.
    pub floor_time: Option<TimestampMs>,
    /// The index of the last entry.
    pub as_of: LogIndex,
}

impl TierState {
    /// Applies a committed entry. `log_start` is as of the entry before.
    ///
    /// # Errors
    /// If the payload isn't an [`Entry`].
    pub fn apply(&mut self, frame: &Frame, log_start: Offset) -> Result<(), EntryError> {
        let entry = Entry::decode(&frame.payload)?;
        // Otherwise its leader didn't know the tiered end, and the chain of objects could break.
        let continues = entry.from == self.end || entry.from.next_offset <= log_start;
        if continues && entry.to > self.end {
            (self.end, self.greatest_time) =
                (entry.to, self.greatest_time.max(entry.greatest_time));
        }
        let floor = if mutants::is(Mutant::FloorAboveTieredEnd) {
            entry.floor
        } else {
            entry.floor.min(self.end)
        };
        if floor > self.floor {
            (self.floor, self.floor_time) = (floor, entry.floor_time);
        }
        self.as_of = frame.index;
        Ok(())
    }

    /// Whether replicas may drop their frames up to this point. Offsets can't decide that: the next
    /// object needs the frames without records behind the tiered end, too.
    pub fn replaces(&self, point: LogPoint) -> bool {
        if mutants::is(Mutant::FloorByOffset) && self.floor != Point::default() {
            return point.next_offset <= self.floor.next_offset;
        }
        point.index <= self.floor.index
    }

    /// `None` if the log was never tiered, so that earlier versions can read its producer table.
    pub fn to_proto(&self) -> Option<TierStateProto> {
        (*self != TierState::default()).then(|| TierStateProto {
            end: Some(self.end.into()),
            floor: Some(self.floor.into()),
            greatest_time: self.greatest_time.0,
            floor_time: self.floor_time.map(|time| time.0),
            as_of: self.as_of.0,
        })
    }

    /// # Errors
    /// If the invariant doesn't hold.
    pub fn from_proto(proto: Option<TierStateProto>) -> Result<TierState, EntryError> {
        let Some(proto) = proto else { return Ok(TierState::default()) };
        let end = PointProto::checked(proto.end)?;
        let floor = PointProto::checked(proto.floor)?;
        let as_of = LogIndex(proto.as_of);
        if !floor.leads_to(end) || end.index >= as_of {
            return Err(EntryError::Invalid(
                "the floor, the tiered end and their entry are not in order",
            ));
        }
        Ok(TierState {
            end,
            floor,
            greatest_time: TimestampMs(proto.greatest_time),
            floor_time: proto.floor_time.map(TimestampMs),
            as_of,
        })
    }
}

/// The stored form of a [`Point`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct PointProto {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    next_offset: u64,
    #[prost(fixed32, tag = "3")]
    crc: u32,
}

impl PointProto {
    /// # Errors
    /// If the point is missing or out of range.
    pub fn checked(proto: Option<PointProto>) -> Result<Point, EntryError> {
        proto
            .and_then(|proto| Point::checked(proto.index, proto.next_offset, proto.crc))
            .ok_or(EntryError::Invalid("a point of the log is missing or out of range"))
    }
}

impl From<Point> for PointProto {
    fn from(point: Point) -> PointProto {
        PointProto { index: point.index.0, next_offset: point.next_offset.0, crc: point.crc }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct EntryProto {
    #[prost(message, optional, tag = "1")]
    from: Option<PointProto>,
    #[prost(message, optional, tag = "2")]
    to: Option<PointProto>,
    #[prost(message, optional, tag = "3")]
    floor: Option<PointProto>,
    #[prost(int64, tag = "4")]
    greatest_time: i64,
    #[prost(int64, optional, tag = "5")]
    floor_time: Option<i64>,
}

/// The stored form of a [`TierState`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct TierStateProto {
    #[prost(message, optional, tag = "1")]
    end: Option<PointProto>,
    #[prost(message, optional, tag = "2")]
    floor: Option<PointProto>,
    #[prost(int64, tag = "3")]
    greatest_time: i64,
    #[prost(uint64, tag = "4")]
    as_of: u64,
    #[prost(int64, optional, tag = "5")]
    floor_time: Option<i64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FrameKind, LogId, Term};
    use proptest::prelude::*;

    /// A log with ten records in each frame.
    fn point(index: u64) -> Point {
        Point { index: LogIndex(index), next_offset: Offset(10 * index), crc: index as u32 }
    }

    fn entry(from: u64, to: u64, floor: u64) -> Entry {
        Entry {
            from: point(from),
            to: point(to),
            floor: point(floor),
            greatest_time: TimestampMs(to as i64),
            floor_time: None,
        }
    }

    fn apply(state: &mut TierState, entry: Entry, log_start: u64) -> (u64, u64) {
        let frame = Frame::new(
            LogId(3),
            FrameKind::Tier,
            Term(1),
            LogIndex(99),
            Offset(990),
            0,
            0,
            entry.encode(),
        );
        state.apply(&frame, Offset(log_start)).expect("an entry");
        (state.end.index.0, state.floor.index.0)
    }

    #[test]
    fn golden_bytes() {
        let hex: String =
            entry(1, 2, 0).encode().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "0a090801100a1d010000001209080210141d020000001a002002");
    }

    #[test]
    fn the_end_moves_only_along_a_chain_and_the_floor_stays_below_it() {
        let mut state = TierState::default();
        assert_eq!(
            apply(&mut state, entry(2, 5, 0), 0),
            (0, 0),
            "records 0 to 20 would be missing"
        );
        assert_eq!(apply(&mut state, entry(2, 5, 0), 25), (5, 0));
        assert_eq!(apply(&mut state, entry(5, 8, 5), 25), (8, 5));
        assert_eq!(apply(&mut state, entry(5, 9, 9), 25), (8, 8), "the end is no longer 5");
        assert_eq!(apply(&mut state, entry(2, 4, 3), 25), (8, 8), "nothing goes back");
        assert_eq!(
            apply(&mut state, entry(20, 30, 0), 200),
            (30, 8),
            "retention has overtaken the uploads"
        );
        assert_eq!(state.greatest_time, TimestampMs(30));
        assert_eq!(TierState::from_proto(state.to_proto()), Ok(state));
    }

    #[test]
    fn the_time_below_the_floor_moves_with_the_floor() {
        let (mut state, time) = (TierState::default(), Some(TimestampMs(4)));
        apply(&mut state, Entry { floor_time: time, ..entry(0, 8, 5) }, 0);
        apply(&mut state, entry(8, 9, 5), 0);
        assert_eq!((state.floor_time, TierState::from_proto(state.to_proto())), (time, Ok(state)));
        apply(&mut state, entry(9, 9, 8), 0);
        assert_eq!(state.floor_time, None, "that leader didn't know it");
    }

    #[test]
    fn what_no_leader_writes_is_refused() {
        assert!(Entry::decode(&[]).is_err() && Entry::decode(&entry(3, 2, 0).encode()).is_err());
        assert!(entry(1, 2, 0).check_place(LogIndex(3), Offset(20)).is_ok());
        assert!(entry(1, 2, 0).check_place(LogIndex(2), Offset(20)).is_err());
        assert!(entry(1, 2, 3).check_place(LogIndex(9), Offset(20)).is_err());
        let floor_ahead = TierState {
            end: point(1),
            floor: point(2),
            as_of: LogIndex(9),
            ..TierState::default()
        };
        assert!(TierState::from_proto(floor_ahead.to_proto()).is_err());
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            if let Ok(entry) = Entry::decode(&bytes) {
                prop_assert_eq!(Entry::decode(&entry.encode()), Ok(entry));
            }
        }
    }
}
