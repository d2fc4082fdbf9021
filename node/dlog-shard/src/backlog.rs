//! [`Backlog`]: how far a flusher is behind its committer.

use crate::disk_load::Effort;
use dlog_core::GroupNumber;
use dlog_core::limits::SHARD_UNSYNCED_BYTES_STOP;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

/// How much a flusher still has to do for durable groups. The flusher and its committer share it
/// across threads, without waiting.
#[derive(Debug)]
pub struct Backlog {
    /// Unwritten bytes from which on the next group waits.
    unwritten_max: usize,
    unwritten: AtomicUsize,
    /// Bytes that are written but not synced.
    unsynced: AtomicU64,
    /// Segments can't be written because the disk is full.
    is_stuck: AtomicBool,
    owes_removal: AtomicBool,
    /// The flusher makes no pauses: the journal is nearly full, or acks use another disk.
    is_unpaced: AtomicBool,
    /// The last group that is in the segments.
    written: AtomicU64,
    /// The flusher's syncs that the committer hasn't seen yet.
    effort: Mutex<Effort>,
}

impl Backlog {
    /// Makes an empty backlog. The next group waits if `unwritten_max` bytes or more are unwritten.
    pub fn new(unwritten_max: usize) -> Backlog {
        let (unwritten, unsynced, is_stuck, owes_removal, is_unpaced, written, effort) =
            Default::default();
        Backlog {
            unwritten_max,
            unwritten,
            unsynced,
            is_stuck,
            owes_removal,
            is_unpaced,
            written,
            effort,
        }
    }

    /// Whether the next group has to wait. Without a bound for unsynced bytes a disk that is too
    /// slow would let the journal fill up, and nothing would be acked while a checkpoint is made.
    /// On a full disk the journal's own length is the bound.
    pub fn is_far(&self) -> bool {
        let far = self.unwritten.load(SeqCst) >= self.unwritten_max
            || self.unsynced.load(SeqCst) >= SHARD_UNSYNCED_BYTES_STOP;
        far && !self.is_stuck.load(SeqCst)
    }

    /// Adds a durable group of `bytes` bytes.
    pub(crate) fn add(&self, bytes: usize) {
        self.unwritten.fetch_add(bytes, SeqCst);
    }

    /// Subtracts `bytes` that were written to segments. True if the next group may have waited for
    /// that.
    pub(crate) fn remove(&self, bytes: usize) -> bool {
        let before = self.unwritten.fetch_sub(bytes, SeqCst);
        before >= self.unwritten_max && before - bytes < self.unwritten_max
    }

    /// Sets the number of unsynced bytes. True if the next group may have waited for that.
    pub(crate) fn set_unsynced(&self, bytes: u64) -> bool {
        self.unsynced.swap(bytes, SeqCst) >= SHARD_UNSYNCED_BYTES_STOP
            && bytes < SHARD_UNSYNCED_BYTES_STOP
    }

    pub(crate) fn unsynced(&self) -> u64 {
        self.unsynced.load(SeqCst)
    }

    pub(crate) fn is_unpaced(&self) -> bool {
        self.is_unpaced.load(SeqCst)
    }

    pub(crate) fn set_unpaced(&self, is_unpaced: bool) {
        self.is_unpaced.store(is_unpaced, SeqCst);
    }

    pub(crate) fn written(&self) -> GroupNumber {
        GroupNumber(self.written.load(SeqCst))
    }

    pub(crate) fn set_written(&self, group: GroupNumber) {
        self.written.store(group.0, SeqCst);
    }

    pub(crate) fn note_sync(&self, bytes: u64, took: Duration) {
        self.effort.lock().expect("no holder panics").note(bytes, took);
    }

    pub(crate) fn take_effort(&self, fastest_sync: Duration) -> Effort {
        std::mem::replace(
            &mut self.effort.lock().expect("no holder panics"),
            Effort { fastest_sync, ..Effort::default() },
        )
    }

    pub(crate) fn set_stuck(&self, is_stuck: bool) {
        self.is_stuck.store(is_stuck, SeqCst);
    }

    /// Whether files below log starts wait for a checkpoint.
    pub fn owes_removal(&self) -> bool {
        self.owes_removal.load(SeqCst)
    }

    pub(crate) fn set_owes_removal(&self, owes: bool) {
        self.owes_removal.store(owes, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_waits_while_too_much_is_unwritten_unless_the_disk_is_full() {
        let backlog = Backlog::new(100);
        backlog.add(99);
        assert!(!backlog.is_far());
        backlog.add(1);
        assert!(backlog.is_far());
        backlog.set_stuck(true);
        assert!(!backlog.is_far(), "the journal bounds it");
        backlog.set_stuck(false);
        assert!(backlog.remove(1) && !backlog.is_far(), "who waits must hear of it");
        assert!(!backlog.remove(1), "nobody waited");
    }

    #[test]
    fn a_group_waits_while_too_much_is_unsynced() {
        let backlog = Backlog::new(100);
        assert!(!backlog.set_unsynced(SHARD_UNSYNCED_BYTES_STOP));
        assert!(backlog.is_far());
        assert!(backlog.set_unsynced(SHARD_UNSYNCED_BYTES_STOP - 1) && !backlog.is_far());
    }
}
