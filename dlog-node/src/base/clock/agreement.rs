//! [`ClockAgreement`]: decides whether retention by age may use this node's wall clock.
//!
//! `dlog_storage::retention` detects a wall clock that jumps while the process runs, by comparing
//! it with the monotonic clock. This module detects a clock that was set wrong while the node was
//! down: a majority of the nodes, including this one, must have the same time. Otherwise a leader
//! whose clock is years ahead would delete all records.

use super::wall_clock;
use dlog_core::TimestampMs;
use std::sync::{Mutex, PoisonError};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Verdict {
    /// Too few nodes answered.
    #[default]
    Unknown,
    /// A majority has this node's time.
    Agrees,
    /// No majority has this node's time; another node's clock differs by this many milliseconds.
    Differs(u64),
}

/// The result of the last comparison, shared between the task that compares and the readers.
#[derive(Debug, Default)]
pub struct ClockAgreement {
    verdict: Mutex<Verdict>,
}

impl ClockAgreement {
    /// The wall clock; `None` if retention by age must not use it.
    pub fn wall_clock(&self) -> Option<TimestampMs> {
        (self.verdict() == Verdict::Agrees).then(wall_clock)
    }

    /// The result of the last comparison.
    pub fn verdict(&self) -> Verdict {
        *self.verdict.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores the result of a comparison. Returns the result before it.
    pub(crate) fn note(&self, verdict: Verdict) -> Verdict {
        std::mem::replace(&mut self.verdict.lock().unwrap_or_else(PoisonError::into_inner), verdict)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_decides_only_where_it_agrees() {
        let agreement = ClockAgreement::default();
        assert_eq!(agreement.wall_clock(), None, "nothing was compared yet");
        assert_eq!(agreement.note(Verdict::Agrees), Verdict::Unknown);
        assert!(agreement.wall_clock().is_some());
        assert_eq!(agreement.note(Verdict::Differs(7)), Verdict::Agrees);
        assert_eq!(agreement.wall_clock(), None);
    }
}
