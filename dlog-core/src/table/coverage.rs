//! [`Coverage`]: how far a copy of a table is complete. Compaction may remove records that it
//! lacks.

use crate::Offset;
use crate::mutants::{self, Mutant};

/// What has been removed from a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogMarks {
    pub log_start: Offset,
    /// The end of the clean part.
    pub compacted_to: Offset,
    /// One past the highest tombstone that compaction has removed.
    pub tombstones_below: Offset,
}

/// How far a copy of one partition goes: a node's index, or the state of a watcher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The next offset to read.
    pub indexed_to: Offset,
    /// Before this offset, the copy may lack keys whose older records compaction has removed.
    pub complete_at: Offset,
    /// The log's start when the copy began.
    pub log_start: Offset,
    /// Tombstones below this offset were gone before the copy began, and so were their keys.
    pub tombstones_below: Offset,
}

impl Coverage {
    /// An empty copy. Take the marks before its first read.
    pub fn begin(LogMarks { log_start, tombstones_below, .. }: LogMarks) -> Coverage {
        Coverage { indexed_to: log_start, complete_at: log_start, log_start, tombstones_below }
    }

    /// The coverage after a read up to `next`, with the marks from after that read. `None` if the
    /// copy may have missed a deletion, and must begin again.
    #[must_use]
    pub fn after_read(self, next: Offset, marks: LogMarks) -> Option<Coverage> {
        let has_missed = marks.tombstones_below > self.indexed_to.max(self.tombstones_below);
        let complete_at = self.complete_at.max(marks.compacted_to);
        (!has_missed && marks.log_start <= self.log_start).then_some(Coverage {
            indexed_to: next,
            complete_at,
            ..self
        })
    }

    /// Whether the copy is the table as it was at this offset, or at a later one.
    pub fn covers(self, end: Offset) -> bool {
        self.indexed_to >= end
            && (self.indexed_to >= self.complete_at || mutants::is(Mutant::AnswerInCleanPart))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// A key, and whether it is put.
    type Change = (u8, bool);

    fn apply(table: &mut BTreeMap<u8, u64>, offset: u64, (key, is_put): Change) {
        if is_put {
            table.insert(key, offset)
        } else {
            table.remove(&key)
        };
    }

    /// A pass keeps the newest record of each key. It removes the tombstones that an earlier pass
    /// has kept.
    fn compact(log: &mut BTreeMap<u64, Change>, marks: &mut LogMarks, end: u64) {
        let newest = BTreeMap::from_iter(log.iter().map(|(offset, (key, _))| (*key, *offset)));
        log.retain(|offset, (key, _)| newest[key] == *offset);
        for (offset, _) in log.extract_if(..marks.compacted_to.0, |_, (_, is_put)| !*is_put) {
            marks.tombstones_below = Offset(offset + 1);
        }
        marks.compacted_to = Offset(end);
    }

    proptest! {
        #[test]
        fn a_complete_copy_is_the_table_at_its_offset(steps in prop::collection::vec((0..8, 0..4u8, any::<bool>()), 0..200)) {
            let (mut all, mut log, mut marks) = (Vec::new(), BTreeMap::new(), LogMarks::default());
            let (mut copy, mut coverage) = (BTreeMap::new(), Coverage::begin(marks));
            for (step, key, flag) in steps {
                let end = all.len() as u64;
                if step < 3 {
                    all.push((key, flag));
                    log.insert(end, (key, flag));
                    continue;
                }
                let read = log.range(coverage.indexed_to.0..).next().map(|(offset, change)| (*offset, *change));
                // Passes may end between a read and its marks.
                (0..key).filter(|_| step == 3).for_each(|_| compact(&mut log, &mut marks, end));
                read.into_iter().for_each(|(offset, change)| apply(&mut copy, offset, change));
                match coverage.after_read(Offset(read.map_or(end, |(offset, _)| offset + 1)), marks) {
                    Some(after) => coverage = after,
                    None => (copy, coverage) = (BTreeMap::new(), Coverage::begin(marks)),
                }
                let mut table = BTreeMap::new();
                (0..coverage.indexed_to.0).for_each(|offset| apply(&mut table, offset, all[offset as usize]));
                prop_assert!(!coverage.covers(Offset::ZERO) || copy == table, "{copy:?} is not {table:?}");
                prop_assert!(coverage.indexed_to.0 < end || coverage.covers(Offset(end)));
            }
        }
    }

    #[test]
    fn a_copy_begins_again_when_the_log_start_moves() {
        let marks = LogMarks { log_start: Offset(1), ..LogMarks::default() };
        assert_eq!(Coverage::default().after_read(Offset(5), marks), None);
    }
}
