//! The logs whose topics were deleted. Nodes delete the replicas of these logs.
//!
//! A log that is only missing from the catalogue may be newer than the catalogue. So a node deletes
//! a replica only because of an entry here, and the entries are kept for ever. Log ids are assigned
//! in order and never reused, so consecutive ids are stored as one run. There are at most as many
//! runs as topics and additions of partitions together, plus one.

use super::ids::Ids;
use super::state::{DeletedValue, Key};
use super::topics::Topics;
use crate::changes::Changes;
use crate::shared_map::SharedMap;
use dlog_core::{LogId, LogIndex};
use std::ops::Range;

/// Runs of deleted log ids, by their first id.
///
/// Invariants: runs are not empty, don't overlap and don't touch; no topic has a log in one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeletedLogs {
    runs: SharedMap<LogId, Run>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    /// The log id after the last.
    end: LogId,
    /// The greatest group 0 index at which one of the logs was deleted. One index for the whole run
    /// is enough, since a deleted log gets no further intents: the index is greater than every
    /// intent of these logs.
    deleted_at: LogIndex,
}

impl DeletedLogs {
    pub(crate) fn load(&mut self, first: LogId, value: DeletedValue) -> Result<(), String> {
        self.runs
            .insert(first, Run { end: LogId(value.end), deleted_at: LogIndex(value.deleted_at) });
        Ok(())
    }

    pub(crate) fn save_all(&self, changes: &mut Changes) {
        for (&first, &run) in self.runs.iter() {
            put(first, run, changes);
        }
    }

    pub(crate) fn deleted_at(&self, log: LogId) -> Option<LogIndex> {
        let (_, run) = self.runs.range(..=log).next_back()?;
        (log < run.end).then_some(run.deleted_at)
    }

    /// Adds the logs of a topic that is deleted at `index`, which must be greater than all earlier
    /// ones. Adjacent runs are merged.
    pub(crate) fn insert(&mut self, logs: Range<LogId>, index: LogIndex, changes: &mut Changes) {
        let mut first = logs.start;
        let mut end = logs.end;
        let last_before = self.runs.range(..first).next_back().map(|(first, run)| (*first, *run));
        if let Some((before, run)) = last_before
            && run.end == first
        {
            self.runs.remove(&before);
            changes.delete(Key::Deleted(before));
            first = before;
        }
        if let Some(run) = self.runs.remove(&end) {
            changes.delete(Key::Deleted(end));
            end = run.end;
        }
        let run = Run { end, deleted_at: index };
        self.runs.insert(first, run);
        put(first, run, changes);
    }

    pub(crate) fn check(
        &self,
        topics: &Topics,
        ids: &Ids,
        applied: LogIndex,
    ) -> Result<(), String> {
        let mut previous_end = LogId(0);
        for (&first, run) in self.runs.iter() {
            if first <= previous_end
                || run.end <= first
                || run.end > ids.next_log()
                || run.deleted_at > applied
            {
                return Err(format!(
                    "the run of deleted logs {first} to {} is not possible",
                    run.end
                ));
            }
            if let Some(log) = topics.first_log_in(first..run.end) {
                return Err(format!("log {log} is deleted and in use"));
            }
            previous_end = run.end;
        }
        Ok(())
    }
}

fn put(first: LogId, run: Run, changes: &mut Changes) {
    changes
        .put(Key::Deleted(first), &DeletedValue { end: run.end.0, deleted_at: run.deleted_at.0 });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn insert(logs: &mut DeletedLogs, first: u64, end: u64, index: u64) -> usize {
        let mut changes = Changes::default();
        logs.insert(LogId(first)..LogId(end), LogIndex(index), &mut changes);
        changes.finish().len()
    }

    #[test]
    fn runs_that_touch_are_joined() {
        let mut logs = DeletedLogs::default();
        assert_eq!(insert(&mut logs, 1, 3, 10), 1);
        assert_eq!(insert(&mut logs, 5, 6, 11), 1);
        assert_eq!(logs.deleted_at(LogId(2)), Some(LogIndex(10)));
        assert_eq!(logs.deleted_at(LogId(3)), None);
        assert_eq!(logs.deleted_at(LogId(5)), Some(LogIndex(11)));
        assert_eq!(logs.deleted_at(LogId(6)), None);
        assert_eq!(insert(&mut logs, 3, 5, 12), 2, "the run at 5 goes, the run at 1 grows");
        assert_eq!(logs.runs.len(), 1);
        assert!((1..6).all(|log| logs.deleted_at(LogId(log)) == Some(LogIndex(12))));
        assert_eq!(logs.deleted_at(LogId(0)), None);
        assert_eq!(logs.deleted_at(LogId(6)), None);
    }
}
