//! [`Object`]: what a listing tells about a run of frames. Its name has all that the chain,
//! retention and a search by time need.

use crate::store::Listed;
use dlog_core::tier::Point;
use dlog_core::{Offset, TimestampMs};
use std::fmt;
use std::ops::Range;

/// The name of an object. Names sort by their ends, as values and as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    /// The point after the last frame.
    pub last: Point,
    /// The point before the first frame.
    pub before: Point,
    /// No record has a greater timestamp. It isn't negative.
    pub greatest_time: TimestampMs,
    /// When the last record came into the log; 0 if the leader didn't trust its clock.
    pub arrival: TimestampMs,
    /// New for each upload, so that no object is ever overwritten.
    pub nonce: u64,
}

impl ObjectName {
    /// `None` unless dlog writes exactly this text.
    pub fn parse(text: &str) -> Option<ObjectName> {
        let mut fields = text.strip_suffix(".dlog")?.split('-');
        let mut number = |radix| u64::from_str_radix(fields.next()?, radix).ok();
        let mut point = || {
            let next_offset = number(10)?;
            let index = number(10)?;
            Point::checked(index, next_offset, number(16)?.try_into().ok()?)
        };
        let last = point()?;
        let before = point()?;
        let mut time = || Some(TimestampMs(number(10)?.try_into().ok()?));
        let greatest_time = time()?;
        let arrival = time()?;
        let name = ObjectName { last, before, greatest_time, arrival, nonce: number(16)? };
        (before != last && before.leads_to(last) && name.to_string() == text).then_some(name)
    }

    /// A text after which exactly the names sort that end at this offset or later.
    pub fn before_those_ending_at(offset: Offset) -> String {
        format!("{:020}", offset.0)
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for point in [self.last, self.before] {
            write!(f, "{:020}-{:020}-{:08x}-", point.next_offset.0, point.index.0, point.crc)?;
        }
        write!(f, "{}-{}-{:016x}.dlog", self.greatest_time.0, self.arrival.0, self.nonce)
    }
}

/// An object in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Object {
    pub name: ObjectName,
    pub bytes: u64,
    /// When it was written, by the store's clock.
    pub modified: TimestampMs,
}

impl Object {
    /// `None` for a foreign file.
    pub fn of(listed: &Listed) -> Option<Object> {
        Some(Object {
            name: ObjectName::parse(&listed.name)?,
            bytes: listed.bytes,
            modified: listed.modified,
        })
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.name.before.next_offset..self.name.last.next_offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use proptest::prelude::*;

    const NAME: &str = "00000000000000000050-00000000000000000005-00000005-00000000000000000020-00000000000000000002-00000002-7-0-00000000000000ff.dlog";

    #[test]
    fn golden_name() {
        let name = ObjectName { greatest_time: TimestampMs(7), nonce: 255, ..object(2, 5).name };
        assert_eq!((name.to_string().as_str(), ObjectName::parse(NAME)), (NAME, Some(name)));
        let after = |offset| NAME > ObjectName::before_those_ending_at(Offset(offset)).as_str();
        assert!(after(50) && !after(51));
    }

    #[test]
    fn foreign_names_are_no_objects() {
        let backwards = object(5, 2).name.to_string();
        for text in [
            "",
            ".dlog",
            &NAME[1..],
            &NAME.replace("-7-", "-+7-"),
            &format!("{NAME}.tmp"),
            &backwards,
        ] {
            assert_eq!(ObjectName::parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn names_round_trip(before in 0..1u64 << 50, frames in 1..1000u64, time in 0i64.., nonce: u64) {
            let name = ObjectName { arrival: TimestampMs(time), nonce, ..object(before, before + frames).name };
            prop_assert_eq!(ObjectName::parse(&name.to_string()), Some(name));
        }
    }
}
