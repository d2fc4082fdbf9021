//! Selects logs to sync between two checkpoints, so that the next checkpoint has little to sync.
//!
//! A checkpoint syncs each log that was written to since its last sync, and older journal files are
//! freed only then. If there were many unsynced bytes, the journal could be full before the
//! checkpoint is finished, and every ack would wait.
//!
//! Acks also wait during each of these syncs. So the caller paces them, and only an exceeded bound
//! makes one due at once.

use dlog_core::ReplicaId;
use std::collections::{BTreeMap, BTreeSet};

/// With so many parts unsynced, half a part is worth a sync. Logs that grow alike would otherwise
/// leave so much that the system writes it all back at once.
const PARTS_BEFORE_HALVES: u64 = 48;

/// A log's unsynced bytes.
#[derive(Clone, Copy, Debug)]
struct Owed {
    /// The log's position in the order of first unsynced writes.
    since: u64,
    bytes: u64,
}

/// The logs with unsynced bytes.
///
/// Invariants (`assert_invariants`): `by_age` and `by_size` have each log of `owed` once, and
/// `total` is the sum of their bytes.
#[derive(Debug)]
pub(super) struct WriteBack {
    log_max: u64,
    shard_max: u64,
    logs_max: usize,
    owed: BTreeMap<ReplicaId, Owed>,
    by_age: BTreeMap<u64, ReplicaId>,
    by_size: BTreeSet<(u64, ReplicaId)>,
    /// Logs that have left a segment for a direct one. No further bytes will make them large.
    ended: BTreeSet<ReplicaId>,
    total: u64,
    next: u64,
    /// The bytes that have been synced or deleted so far.
    pub(super) done: u64,
}

impl WriteBack {
    /// The bounds are the unsynced bytes of one log, those of all logs, and the number of unsynced
    /// logs.
    pub(super) fn new(log_max: u64, shard_max: u64, logs_max: usize) -> WriteBack {
        let (owed, by_age, by_size, ended) = Default::default();
        WriteBack {
            log_max,
            shard_max,
            logs_max,
            owed,
            by_age,
            by_size,
            ended,
            total: 0,
            next: 0,
            done: 0,
        }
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
        self.by_size.remove(&(owed.bytes, replica));
        self.by_size.insert((bytes, replica));
        owed.bytes = bytes;
    }

    /// Notes that a log goes on in a new direct segment.
    pub(super) fn ended_segment(&mut self, replica: ReplicaId) {
        self.ended.insert(replica);
    }

    /// Notes that a log was synced or deleted.
    pub(super) fn synced(&mut self, replica: ReplicaId) {
        self.ended.remove(&replica);
        if let Some(owed) = self.owed.remove(&replica) {
            self.by_age.remove(&owed.since);
            self.by_size.remove(&(owed.bytes, replica));
            self.done += owed.bytes;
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
        self.largest(self.log_max).or_else(|| {
            if self.total > self.shard_max || self.owed.len() > self.logs_max {
                oldest()
            } else {
                None
            }
        })
    }

    /// A log that is worth a sync, if that should have about `part` bytes.
    pub(super) fn ready(&self, part: u64) -> Option<ReplicaId> {
        let part = part.min(self.log_max / 2);
        self.largest(if self.total / PARTS_BEFORE_HALVES >= part { part / 2 } else { part })
            .or_else(|| self.ended.first().copied())
    }

    fn largest(&self, least: u64) -> Option<ReplicaId> {
        self.by_size.last().filter(|(bytes, _)| *bytes >= least).map(|(_, replica)| *replica)
    }

    #[cfg(test)]
    fn assert_invariants(&self) {
        assert!(self.by_age.iter().all(|(since, replica)| self.owed[replica].since == *since));
        assert_eq!(self.by_age.len(), self.owed.len());
        assert_eq!(self.total, self.owed.values().map(|owed| owed.bytes).sum::<u64>());
        assert_eq!(
            self.by_size,
            self.owed.iter().map(|(replica, owed)| (owed.bytes, *replica)).collect()
        );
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
