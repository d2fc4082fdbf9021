//! Selects logs to sync between two checkpoints, so that the next checkpoint has little to sync.
//!
//! A checkpoint syncs each log that was written to since its last sync, and older journal files are
//! freed only then. If there were many unsynced bytes, the journal could be full before the
//! checkpoint is finished, and every ack would wait.
//!
//! Acks also wait during each of these syncs. Under a light load, a log is therefore synced early,
//! in small parts. Under a heavy load, so many syncs would cost throughput.

use dlog_core::ReplicaId;
use std::collections::{BTreeMap, BTreeSet};

/// Under a light load, a log is synced at this part of its bound: an eighth.
const EARLY_PART: u64 = 8;
/// The load is light if at most this part of a log's bound is written between two chances to sync.
const LIGHT_PART: u64 = 4;

/// A log's unsynced bytes.
#[derive(Clone, Copy, Debug)]
struct Owed {
    /// The log's position in the order of first unsynced writes.
    since: u64,
    bytes: u64,
}

/// The logs with unsynced bytes.
///
/// Invariants (`assert_invariants`): `by_age` has each log of `owed` once, `total` is the sum of
/// their bytes, and `large` are those with `log_max` or more.
#[derive(Debug)]
pub(super) struct WriteBack {
    log_max: u64,
    shard_max: u64,
    logs_max: usize,
    owed: BTreeMap<ReplicaId, Owed>,
    by_age: BTreeMap<u64, ReplicaId>,
    large: BTreeSet<ReplicaId>,
    total: u64,
    next: u64,
    /// Bytes that were written since the last chance to sync.
    fresh: u64,
    /// A log of these writes that is worth an early sync.
    early: Option<ReplicaId>,
}

impl WriteBack {
    /// The bounds are the unsynced bytes of one log, those of all logs, and the number of unsynced
    /// logs.
    pub(super) fn new(log_max: u64, shard_max: u64, logs_max: usize) -> WriteBack {
        let (owed, by_age, large) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        WriteBack { log_max, shard_max, logs_max, owed, by_age, large, total: 0, next: 0, fresh: 0, early: None }
    }

    /// Notes that a log was written to and now has `bytes` unsynced bytes.
    pub(super) fn wrote(&mut self, replica: ReplicaId, bytes: u64) {
        let since = self.next;
        let owed = self.owed.entry(replica).or_insert(Owed { since, bytes: 0 });
        if owed.since == since {
            self.by_age.insert(since, replica);
            self.next += 1;
        }
        self.total = self.total + bytes - owed.bytes;
        self.fresh += bytes.saturating_sub(owed.bytes);
        owed.bytes = bytes;
        if bytes >= self.log_max / EARLY_PART {
            self.early = Some(replica);
        }
        if bytes >= self.log_max {
            self.large.insert(replica);
        }
    }

    /// Notes that a log was synced or deleted.
    pub(super) fn synced(&mut self, replica: ReplicaId) {
        if let Some(owed) = self.owed.remove(&replica) {
            self.by_age.remove(&owed.since);
            self.large.remove(&replica);
            self.total -= owed.bytes;
        }
    }

    /// The unsynced bytes of all logs.
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// The log to sync next, if a bound is exceeded: first a log that exceeds its own bound, then
    /// the log with the oldest unsynced write.
    pub(super) fn due(&self) -> Option<ReplicaId> {
        let oldest = || self.by_age.first_key_value().map(|(_, replica)| *replica);
        self.large
            .first()
            .copied()
            .or_else(|| oldest().filter(|_| self.total > self.shard_max || self.owed.len() > self.logs_max))
    }

    /// The log to sync at this chance: one that is due, or an early one.
    pub(super) fn take_next(&mut self) -> Option<ReplicaId> {
        let is_light = std::mem::take(&mut self.fresh) <= self.log_max / LIGHT_PART;
        let early = self.early.take().filter(|replica| is_light && self.owed.contains_key(replica));
        self.due().or(early)
    }

    #[cfg(test)]
    fn assert_invariants(&self) {
        assert!(self.by_age.iter().all(|(since, replica)| self.owed[replica].since == *since));
        assert_eq!(self.by_age.len(), self.owed.len());
        assert_eq!(self.total, self.owed.values().map(|owed| owed.bytes).sum::<u64>());
        let large = self.owed.iter().filter(|(_, owed)| owed.bytes >= self.log_max);
        assert!(large.map(|(replica, _)| replica).eq(&self.large));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_oldest_is_due_while_all_owe_much_together() {
        let mut owing = WriteBack::new(100, 150, 2);
        owing.wrote(ReplicaId(9), 60);
        owing.wrote(ReplicaId(1), 60);
        assert_eq!(owing.due(), None);
        owing.wrote(ReplicaId(9), 95);
        assert_eq!(owing.due(), Some(ReplicaId(9)), "written to first, and again");
        owing.wrote(ReplicaId(1), 100);
        assert_eq!(owing.due(), Some(ReplicaId(1)), "much by itself");
        owing.synced(ReplicaId(1));
        assert_eq!(owing.due(), None);
        owing.wrote(ReplicaId(3), 1);
        owing.wrote(ReplicaId(2), 1);
        assert_eq!(owing.due(), Some(ReplicaId(9)), "more than two of them");
    }

    #[test]
    fn a_log_is_synced_early_only_under_a_light_load() {
        let (mut owing, log) = (WriteBack::new(800, 8000, 2), ReplicaId(1));
        for (unsynced, is_synced) in [(60, false), (120, true), (300, false), (600, false), (900, true)] {
            owing.wrote(log, unsynced);
            assert_eq!(owing.take_next(), is_synced.then_some(log), "{unsynced}");
            if is_synced {
                owing.synced(log);
            }
        }
    }

    proptest! {
        #[test]
        fn what_is_owed_is_counted_once(steps in proptest::collection::vec((0..5u64, 0..40u64), 0..200)) {
            let mut owing = WriteBack::new(100, 150, usize::MAX);
            let mut bytes = [0; 5];
            for (log, more) in steps {
                let (replica, owed) = (ReplicaId(log), &mut bytes[log as usize]);
                // A fifth are syncs.
                if more < 8 {
                    *owed = 0;
                    owing.synced(replica);
                } else {
                    *owed += more;
                    owing.wrote(replica, *owed);
                }
                owing.assert_invariants();
                prop_assert_eq!(owing.total, bytes.iter().sum::<u64>());
                prop_assert!(owing.due().is_some() || owing.total <= 150);
            }
        }
    }
}
