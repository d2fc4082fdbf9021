//! The layout of the unique ids that nodes give to clients: a positive `i64` with 41 bits of
//! milliseconds since [`EPOCH`], 10 bits of the node's id, and 12 bits of sequence.

use crate::{NodeId, TimestampMs};

const SEQUENCE_BITS: u32 = 12;
const NODE_BITS: u32 = 10;
const TIME_BITS: u32 = 41;

/// The time of the smallest id: 2026-01-01T00:00:00Z.
pub const EPOCH: TimestampMs = TimestampMs(1_767_225_600_000);
/// The ids that a node has for each millisecond.
pub const PER_MILLISECOND: u64 = 1 << SEQUENCE_BITS;
/// The highest node id that fits.
pub const NODE_MAX: NodeId = NodeId((1 << NODE_BITS) - 1);
/// The ids that a node has in all. They last until September 2095.
pub const PER_NODE: u64 = 1 << (TIME_BITS + SEQUENCE_BITS);
/// The most ids in one call. The response then has 800 kB.
pub const COUNT_MAX: u32 = 100_000;

/// A node's id at `position`, which counts [`PER_MILLISECOND`] for each millisecond since
/// [`EPOCH`]. The node must not exceed [`NODE_MAX`], and the position must be below [`PER_NODE`].
pub fn at_position(node: NodeId, position: u64) -> i64 {
    debug_assert!(node <= NODE_MAX && position < PER_NODE);
    let milliseconds = position / PER_MILLISECOND;
    let sequence = position % PER_MILLISECOND;
    (milliseconds << (NODE_BITS + SEQUENCE_BITS) | u64::from(node.0) << SEQUENCE_BITS | sequence)
        as i64
}

/// Checks the number of ids in a call.
///
/// # Errors
/// The message for a count that is out of range.
pub fn check_count(count: u32) -> Result<(), String> {
    match count {
        1..=COUNT_MAX => Ok(()),
        _ => Err(format!("{count} ids were requested: 1 to {COUNT_MAX} are allowed in one call")),
    }
}

/// The three parts of a unique id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IdParts {
    /// Roughly when the id was given. It may be ahead of the node's clock.
    pub time: TimestampMs,
    /// The id of the node that gave it.
    pub node: u32,
    /// Its number within that node's millisecond.
    pub sequence: u32,
}

impl IdParts {
    /// Splits an id; `None` if the number isn't positive.
    pub fn of(id: i64) -> Option<IdParts> {
        (id > 0).then(|| IdParts {
            time: TimestampMs(EPOCH.0 + (id >> (NODE_BITS + SEQUENCE_BITS))),
            node: (id >> SEQUENCE_BITS) as u32 & NODE_MAX.0,
            sequence: (id as u64 % PER_MILLISECOND) as u32,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Users store ids, so the layout never changes.
    #[test]
    fn golden_ids() {
        let id = at_position(NodeId(3), 1_000 * PER_MILLISECOND + 7);
        assert_eq!(id, 4_194_316_295);
        assert_eq!(
            IdParts::of(id),
            Some(IdParts { time: TimestampMs(1_767_225_601_000), node: 3, sequence: 7 })
        );
        assert_eq!(at_position(NODE_MAX, PER_NODE - 1), i64::MAX);
        let last = IdParts { time: TimestampMs(3_966_248_855_551), node: 1023, sequence: 4095 };
        assert_eq!(IdParts::of(i64::MAX), Some(last));
        assert_eq!([0, -1, i64::MIN].map(IdParts::of), [None; 3]);
    }
}
