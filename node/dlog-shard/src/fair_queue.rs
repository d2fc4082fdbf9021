//! [`FairQueue`]: a queue in which a log with little to send passes those with much.
//!
//! This is self-clocked fair queueing. An item gets a virtual time: that of its log's last item, or
//! else the present one, plus its bytes. Items leave in the order of these times. So each log keeps
//! its order, and logs that always have something queued get equal shares of bytes.
//!
//! While all items can leave together, their order doesn't matter, and they aren't sorted.

use dlog_core::LogId;
use dlog_core::mutants::{self, Mutant};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Invariants: `unsorted` or `logs` is empty; no log's queue is empty, and `heads` has the time of
/// the first item of each.
#[derive(Debug)]
pub struct FairQueue<T> {
    /// The items with their logs and bytes, as they came.
    unsorted: VecDeque<(LogId, usize, T)>,
    unsorted_bytes: usize,
    together_bytes: usize,
    logs: BTreeMap<LogId, VecDeque<(u64, T)>>,
    heads: BTreeSet<(u64, LogId)>,
    /// The time of the last item that left in its turn.
    now: u64,
}

impl<T> FairQueue<T> {
    /// A queue from which up to `together_bytes` are taken at once.
    pub fn new(together_bytes: usize) -> FairQueue<T> {
        let (unsorted, logs, heads) = Default::default();
        FairQueue { unsorted, unsorted_bytes: 0, together_bytes, logs, heads, now: 0 }
    }

    pub fn push(&mut self, log: LogId, bytes: usize, item: T) {
        if self.logs.is_empty() && self.unsorted_bytes + bytes < self.together_bytes {
            self.unsorted_bytes += bytes;
            return self.unsorted.push_back((log, bytes, item));
        }
        self.unsorted_bytes = 0;
        while let Some((log, bytes, item)) = self.unsorted.pop_front() {
            self.sort_in(log, bytes, item);
        }
        self.sort_in(log, bytes, item);
    }

    fn sort_in(&mut self, log: LogId, bytes: usize, item: T) {
        let items = self.logs.entry(log).or_default();
        let time = items.back().map_or(self.now, |(last, _)| *last) + bytes as u64;
        if items.is_empty() {
            self.heads.insert((time, log));
        }
        let is_ahead = mutants::is(Mutant::OvertakesOwnLog) && items.len() > 1;
        items.insert(items.len() - usize::from(is_ahead), (time, item));
    }

    pub fn pop(&mut self) -> Option<T> {
        if let Some((_, bytes, item)) = self.unsorted.pop_front() {
            self.unsorted_bytes -= bytes;
            return Some(item);
        }
        let (time, log) = *self.heads.first()?;
        self.now = time;
        self.pop_of(log)
    }

    /// The item that [`FairQueue::pop`] would take.
    pub fn peek(&self) -> Option<&T> {
        let Some((_, log)) = self.heads.first() else {
            return self.unsorted.front().map(|(_, _, item)| item);
        };
        self.logs.get(log)?.front().map(|(_, item)| item)
    }

    /// Takes a log's next item before its turn, unless all can leave together. Its later items
    /// don't move up.
    pub fn pop_of(&mut self, log: LogId) -> Option<T> {
        let items = self.logs.get_mut(&log)?;
        let (time, item) = items.pop_front()?;
        self.heads.remove(&(time, log));
        match items.front() {
            Some((next, _)) => _ = self.heads.insert((*next, log)),
            None => _ = self.logs.remove(&log),
        }
        Some(item)
    }

    pub fn is_empty(&self) -> bool {
        self.unsorted.is_empty() && self.logs.is_empty()
    }

    /// All items, those of each log in their order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.unsorted
            .iter()
            .map(|(_, _, item)| item)
            .chain(self.logs.values().flatten().map(|(_, item)| item))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_item_passes_other_logs_and_never_its_own() {
        let mut queue = FairQueue::new(2000);
        for (log, bytes, name) in
            [(1, 900, "a1"), (1, 900, "a2"), (1, 0, "a3"), (2, 1000, "b1"), (3, 10, "c1")]
        {
            queue.push(LogId(log), bytes, name);
        }
        assert_eq!([queue.pop(), queue.pop()], [Some("c1"), Some("a1")]);
        queue.push(LogId(3), 10, "c2");
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| queue.pop())), ["c2", "b1", "a2", "a3"]);
        assert!(queue.is_empty() && queue.heads.is_empty());
    }

    #[test]
    fn items_that_leave_together_keep_their_order() {
        let mut queue = FairQueue::new(1000);
        for _ in 0..2 {
            queue.push(LogId(1), 900, "large");
            queue.push(LogId(2), 10, "small");
            assert_eq!(queue.peek(), Some(&"large"));
            assert_eq!(
                [queue.pop(), queue.pop(), queue.pop()],
                [Some("large"), Some("small"), None]
            );
        }
    }

    #[test]
    fn a_stream_of_small_items_does_not_starve_a_large_one() {
        let mut queue = FairQueue::new(100);
        queue.push(LogId(1), 1000, true);
        let passed = (0..1000).position(|_| {
            queue.push(LogId(2), 10, false);
            queue.pop() == Some(true)
        });
        assert_eq!(passed, Some(99));
    }
}
