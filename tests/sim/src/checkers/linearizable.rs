//! The operations on one key of a table are linearizable. Tests with real processes use this too.
//!
//! The log orders the writes, so no search is needed. Write number `i` (from 1) has the place `2i`.
//! A read that sees this write has the place `2i + 1`. If operation A ends before B begins, B's
//! place must not be lower than A's.

use dlog_core::Offset;
use dlog_core::table::{Condition, Seen};
use std::collections::BTreeMap;

/// A record of the key in the whole log, before any compaction.
#[derive(Clone, Copy, Debug)]
pub struct Logged {
    pub offset: Offset,
    pub is_put: bool,
    /// The id of its write, if the record has one.
    pub id: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub id: u64,
    pub is_put: bool,
    pub condition: Option<Condition>,
}

/// What a client was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Told {
    Written(Offset),
    /// The key's revision, from a get or a conflict.
    Saw(Option<Offset>),
    Rejected,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// `None` for a get.
    pub write: Option<Write>,
    pub began: u64,
    pub ended: u64,
    pub told: Told,
}

/// The key's revision after these records.
pub fn revision(log: &[Logged]) -> Option<Offset> {
    log.last().filter(|last| last.is_put).map(|last| last.offset)
}

/// # Errors
/// Names the first operation that no order explains.
pub fn check(log: &[Logged], operations: &[Operation]) -> Result<(), String> {
    // For each number of records: when the last of their writes began.
    let mut begun = vec![0];
    for writer in writers(log, operations)? {
        begun.push(begun[begun.len() - 1].max(writer.map_or(0, |writer| writer.began)));
    }
    let mut by_end = Vec::from_iter(operations);
    by_end.sort_by_key(|operation| operation.ended);
    // The end of each operation, and the greatest place so far.
    let mut reached = vec![(0, 0)];
    for operation in by_end {
        let least =
            reached[reached.partition_point(|(ended, _)| *ended < operation.began).max(1) - 1].1;
        let place = match operation.told {
            Told::Written(offset) => {
                Some(2 * log.partition_point(|record| record.offset <= offset))
            }
            // A key may be absent many times. The earliest leaves the most room for later
            // operations.
            Told::Saw(seen) => (least / 2..=log.len())
                .find(|count| revision(&log[..*count]) == seen)
                .map(|count| 2 * count + 1),
            Told::Rejected | Told::Unknown => continue,
        };
        let place = place
            .filter(|place| *place >= least)
            .ok_or_else(|| format!("{operation:?} is stale, or made up"))?;
        if begun[place / 2] > operation.ended {
            return Err(format!("{operation:?} follows a write that began after its end"));
        }
        reached.push((operation.ended, place.max(reached[reached.len() - 1].1)));
    }
    Ok(())
}

/// The operation that wrote each record, if it is known. Checks that the two agree.
fn writers<'a>(
    log: &[Logged],
    operations: &'a [Operation],
) -> Result<Vec<Option<&'a Operation>>, String> {
    let (mut writers, mut by_id) = (vec![None; log.len()], BTreeMap::new());
    for (at, record) in log.iter().enumerate() {
        if record.id.is_some_and(|id| by_id.insert(id, at).is_some()) {
            return Err(format!("{record:?} is in the log twice"));
        }
    }
    for (operation, write) in
        operations.iter().filter_map(|operation| Some((operation, operation.write?)))
    {
        let holds = |revision| {
            write
                .condition
                .is_none_or(|condition| condition.holds(Seen { revision, ..Seen::default() }))
        };
        let is_own = |at: &usize| {
            log[*at].is_put == write.is_put && log[*at].id.is_none_or(|id| id == write.id)
        };
        let at = match (operation.told, by_id.get(&write.id).copied()) {
            (Told::Written(offset), _) => {
                log.binary_search_by_key(&offset, |record| record.offset).ok().filter(is_own)
            }
            (Told::Saw(seen), _) if holds(seen) => {
                return Err(format!("{operation:?} is no conflict"));
            }
            (_, None) => continue,
            (Told::Unknown, at) => at,
            (_, Some(_)) => return Err(format!("{operation:?} was refused, and is in the log")),
        };
        let at = at
            .filter(|at| writers[*at].replace(operation).is_none())
            .ok_or_else(|| format!("{operation:?} is lost"))?;
        if !holds(revision(&log[..at])) {
            return Err(format!(
                "{operation:?} was applied though the revision was {:?}",
                revision(&log[..at])
            ));
        }
    }
    Ok(writers)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A put, a delete and a put. Each id is its offset.
    fn log() -> Vec<Logged> {
        Vec::from_iter([1, 2, 3].map(|at| Logged {
            offset: Offset(at),
            is_put: at != 2,
            id: Some(at),
        }))
    }

    fn write(
        id: u64,
        condition: Option<Condition>,
        (began, ended): (u64, u64),
        told: Told,
    ) -> Operation {
        Operation { write: Some(Write { id, is_put: id != 2, condition }), began, ended, told }
    }

    fn acked(id: u64, span: (u64, u64)) -> Operation {
        write(id, None, span, Told::Written(Offset(id)))
    }

    fn get(revision: Option<u64>, (began, ended): (u64, u64)) -> Operation {
        Operation { write: None, began, ended, told: Told::Saw(revision.map(Offset)) }
    }

    #[test]
    fn overlapping_operations_and_late_writes_pass() {
        let late = write(3, Some(Condition::Absent), (1, 2), Told::Unknown);
        let history = [
            late,
            acked(1, (3, 9)),
            get(None, (4, 5)),
            get(Some(1), (4, 7)),
            get(None, (10, 11)),
            get(Some(3), (12, 13)),
        ];
        assert_eq!(check(&log(), &history), Ok(()));
    }

    #[test]
    fn each_kind_of_bad_history_is_found() {
        let (span, exists) = ((1, 2), Some(Condition::Exists));
        for (history, why) in [
            (vec![acked(3, span), get(Some(1), (3, 4))], "stale"),
            (vec![acked(3, (1, 9)), get(Some(3), span), get(None, (3, 4))], "stale"),
            (vec![acked(3, span), write(7, exists, (3, 4), Told::Saw(None))], "stale"),
            (vec![get(Some(2), span)], "made up"),
            (vec![get(Some(3), span), acked(3, (3, 4))], "began after"),
            (vec![acked(3, span), acked(1, (3, 4))], "began after"),
            (vec![acked(1, span), get(None, (3, 4)), acked(2, (5, 6))], "began after"),
            (vec![acked(4, span)], "lost"),
            (vec![write(7, None, span, Told::Written(Offset(1)))], "lost"),
            (vec![write(3, exists, span, Told::Unknown)], "was applied though"),
            (vec![write(1, None, span, Told::Rejected)], "is in the log"),
            (
                vec![write(1, Some(Condition::Absent), span, Told::Saw(Some(Offset(1))))],
                "is in the log",
            ),
            (vec![write(7, exists, span, Told::Saw(Some(Offset(1))))], "no conflict"),
        ] {
            assert!(
                check(&log(), &history).is_err_and(|found| found.contains(why)),
                "{why}: {history:?}"
            );
        }
        let twice = [log(), vec![Logged { offset: Offset(4), ..log()[0] }]].concat();
        assert!(check(&twice, &[]).is_err_and(|found| found.contains("twice")));
    }
}
