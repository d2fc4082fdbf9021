//! [`FirstRecords`]: the batches that measurements of lag have read. So a group that hasn't moved
//! costs no read.

use dlog_core::{Offset, TimestampMs};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A batch that no measurement asks for is forgotten after this time, or twice that.
const UNUSED_KEPT: Duration = Duration::from_secs(60);

/// The first batch that a reader gets from some offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FirstBatch {
    pub base: Offset,
    pub end: Offset,
    /// Its greatest timestamp, if it has one.
    pub time: Option<TimestampMs>,
}

/// By a batch's end: the lowest offset that is known to lead to it, and the batch.
type Batches = BTreeMap<Offset, (Offset, FirstBatch)>;

/// It has only batches below the last stable offset, which only compaction can change.
#[derive(Default)]
pub(crate) struct FirstRecords {
    used: Batches,
    /// Those that were used before `turned_at`.
    older: Batches,
    turned_at: Option<Instant>,
    compacted_to: Offset,
}

impl FirstRecords {
    pub fn get(&mut self, from: Offset, compacted_to: Offset) -> Option<FirstBatch> {
        if compacted_to != self.compacted_to {
            *self = FirstRecords { compacted_to, ..FirstRecords::default() };
        }
        if self.turned_at.is_none_or(|at| at.elapsed() >= UNUSED_KEPT) {
            self.older = std::mem::take(&mut self.used);
            self.turned_at = Some(Instant::now());
        }
        let find = |batches: &Batches| {
            let (_, (lowest, batch)) = batches.range(from.plus(1)..).next()?;
            (*lowest <= from).then_some((*lowest, *batch))
        };
        find(&self.used).map(|(_, batch)| batch).or_else(|| {
            let (lowest, batch) = find(&self.older)?;
            self.older.remove(&batch.end);
            self.insert(lowest, batch);
            Some(batch)
        })
    }

    pub fn insert(&mut self, from: Offset, batch: FirstBatch) {
        let (lowest, _) = self.used.entry(batch.end).or_insert((batch.base, batch));
        *lowest = from.min(*lowest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_answers_for_its_offsets_and_the_hidden_ones_before_until_compaction() {
        let batch = FirstBatch { base: Offset(5), end: Offset(8), time: Some(TimestampMs(1)) };
        let mut known = FirstRecords::default();
        assert_eq!(known.get(Offset(4), Offset::ZERO), None);
        known.insert(Offset(4), batch);
        let found = [3, 4, 7, 8].map(|from| known.get(Offset(from), Offset::ZERO));
        assert_eq!(found, [None, Some(batch), Some(batch), None]);
        assert_eq!(known.get(Offset(4), Offset(6)), None);
    }
}
