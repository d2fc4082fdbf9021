//! [`Claim`]: finds out whether a copy of this node uses the same store. It has no clock and does
//! no I/O.
//!
//! A cluster that was started from snapshots of another's disks has the same ids, and would delete
//! that one's history. So each node keeps the random value of its boot in the store, and writes it
//! again when it finds another. A copy does the same, so neither keeps its value for a whole delay.

use std::time::{Duration, Instant};

/// What the node has done with its object in the store.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    Wrote,
    ReadOwn,
    ReadOther,
    ReadNothing,
    Failed,
}

pub struct Claim {
    delay: Duration,
    /// Since when the store has had this node's value, as far as the node knows.
    written: Option<Instant>,
    pub is_shared: bool,
    pub may_delete: bool,
}

impl Claim {
    pub fn new(delay: Duration) -> Claim {
        Claim { delay, written: None, is_shared: false, may_delete: false }
    }

    /// Whether the next step is a write, and not a read. The first one is, because the store has
    /// the value of the boot before.
    pub fn must_write(&self) -> bool {
        self.written.is_none()
    }

    pub fn note(&mut self, event: Event, now: Instant) {
        self.may_delete = false;
        match event {
            Event::Wrote => self.written = Some(now),
            Event::ReadOwn if self.written.is_some_and(|written| now - written >= self.delay) => {
                (self.is_shared, self.may_delete) = (false, true);
            }
            Event::ReadOther => (self.written, self.is_shared) = (None, true),
            Event::ReadNothing => self.written = None,
            // The wait goes on after a failure: the value of a copy would stay until it is read.
            Event::ReadOwn | Event::Failed => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Event::*;
    use super::*;

    /// `(is_shared, may_delete)` after events at these seconds, with a delay of 60.
    fn after(events: &[(u64, Event)]) -> (bool, bool) {
        let (mut claim, start) = (Claim::new(Duration::from_secs(60)), Instant::now());
        for (second, event) in events {
            assert!(
                matches!(event, Failed) || claim.must_write() == matches!(event, Wrote),
                "{event:?} at {second}"
            );
            claim.note(*event, start + Duration::from_secs(*second));
        }
        (claim.is_shared, claim.may_delete)
    }

    #[test]
    fn deletion_waits_for_a_whole_delay() {
        assert_eq!(after(&[(0, Failed), (10, Wrote), (69, ReadOwn)]), (false, false));
        assert_eq!(after(&[(0, Failed), (10, Wrote), (70, ReadOwn)]), (false, true));
    }

    #[test]
    fn a_copy_stops_deletion_until_it_has_been_gone_for_a_delay() {
        let events = [
            (0, Wrote),
            (60, ReadOwn),
            (70, ReadOther),
            (71, Wrote),
            (130, ReadOwn),
            (131, ReadOwn),
        ];
        assert_eq!(
            [3, 5, 6].map(|count| after(&events[..count])),
            [(true, false), (true, false), (false, true)]
        );
    }

    #[test]
    fn a_failure_stops_deletion_until_the_next_read() {
        let events = [(0, Wrote), (60, ReadOwn), (70, Failed), (80, ReadOwn)];
        assert_eq!([3, 4].map(|count| after(&events[..count])), [(false, false), (false, true)]);
    }

    #[test]
    fn a_missing_value_is_no_copy_but_restarts_the_wait() {
        assert_eq!(
            after(&[(0, Wrote), (60, ReadNothing), (60, Wrote), (70, ReadOwn)]),
            (false, false)
        );
    }
}
