//! [`StallWatch`]: decides whether a disk answers, from the duration of the current operation.
//!
//! A sync that hangs can't be cancelled, and it may never return. After some time the node should
//! hand its leaderships over. After a longer time the process ends, so that a supervisor or an
//! operator notices the problem.

use dlog_core::MonotonicTime;
use std::time::Duration;

/// The most time that counts between two checks. A longer gap means that the process was paused,
/// not the disk.
const STEP_MAX: Duration = Duration::from_secs(1);
/// A stuck disk counts as healthy again after `stuck_after` times this without another slow
/// operation.
const CALM_BOUNDS: u32 = 2;

/// The bounds of an operation's duration.
///
/// Invariant: `stuck_after` is at most `hopeless_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StallBounds {
    /// How long an operation may take before the node hands its leaderships over.
    pub stuck_after: Duration,
    /// How long an operation may take before the process ends.
    pub hopeless_after: Duration,
}

/// The state of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// The disk answers.
    Well,
    /// The disk doesn't answer, or didn't until recently. The duration is that of the current
    /// operation.
    Stuck(Duration),
    /// The disk hasn't answered for so long that the process should end. The duration is that of
    /// the current operation.
    Hopeless(Duration),
}

/// Watches the operations on a disk.
///
/// Invariant: `busy` is at most the time for which `operation` has been in flight.
#[derive(Clone, Debug)]
pub struct StallWatch {
    bounds: StallBounds,
    looked: Option<MonotonicTime>,
    operation: Option<u64>,
    busy: Duration,
    stuck: bool,
    calm: Duration,
}

impl StallWatch {
    /// A watch for a disk that hasn't been checked yet.
    pub fn new(bounds: StallBounds) -> StallWatch {
        let busy = Duration::ZERO;
        let calm = Duration::ZERO;
        StallWatch { bounds, looked: None, operation: None, busy, stuck: false, calm }
    }

    /// Checks the disk. `operation` is the number of the operation in flight; two consecutive
    /// operations must have different numbers.
    pub fn look(&mut self, now: MonotonicTime, operation: Option<u64>) -> Stall {
        let step = self.looked.map_or(Duration::ZERO, |before| now.since(before)).min(STEP_MAX);
        self.looked = Some(now);
        let same = operation.is_some() && operation == self.operation;
        self.operation = operation;
        self.busy = if same { self.busy + step } else { Duration::ZERO };
        if self.busy >= self.bounds.stuck_after {
            (self.stuck, self.calm) = (true, Duration::ZERO);
        } else if self.stuck {
            self.calm += step;
            self.stuck = self.calm < self.bounds.stuck_after * CALM_BOUNDS;
        }
        match () {
            () if self.busy >= self.bounds.hopeless_after => Stall::Hopeless(self.busy),
            () if self.stuck => Stall::Stuck(self.busy),
            () => Stall::Well,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: StallBounds = StallBounds {
        stuck_after: Duration::from_secs(5),
        hopeless_after: Duration::from_secs(60),
    };

    /// Checks every tenth of a second for `seconds` seconds, and returns the last result.
    fn look(watch: &mut StallWatch, from: &mut u64, seconds: u64, operation: Option<u64>) -> Stall {
        let mut last = Stall::Well;
        for _ in 0..seconds * 10 {
            *from += 100_000_000;
            last = watch.look(MonotonicTime(*from), operation);
        }
        last
    }

    #[test]
    fn one_operation_that_hangs_is_stuck_and_then_hopeless() {
        let (mut watch, mut now) = (StallWatch::new(BOUNDS), 0);
        assert_eq!(
            look(&mut watch, &mut now, 5, Some(1)),
            Stall::Well,
            "the first look begins the count"
        );
        assert_eq!(
            look(&mut watch, &mut now, 1, Some(1)),
            Stall::Stuck(Duration::from_millis(5900))
        );
        assert!(matches!(look(&mut watch, &mut now, 54, Some(1)), Stall::Stuck(_)));
        assert_eq!(
            look(&mut watch, &mut now, 1, Some(1)),
            Stall::Hopeless(Duration::from_millis(60_900))
        );
    }

    #[test]
    fn many_short_operations_are_well() {
        let (mut watch, mut now) = (StallWatch::new(BOUNDS), 0);
        for operation in 0..100 {
            assert_eq!(look(&mut watch, &mut now, 4, Some(operation)), Stall::Well);
            assert_eq!(look(&mut watch, &mut now, 20, None), Stall::Well, "rest is no operation");
        }
    }

    #[test]
    fn it_goes_back_by_itself_and_doesnt_flap() {
        let (mut watch, mut now) = (StallWatch::new(BOUNDS), 0);
        for operation in 0..10 {
            // It stays stuck while the next operation may still turn out to be slow.
            let between = look(&mut watch, &mut now, 3, Some(2 * operation));
            assert_eq!(matches!(between, Stall::Stuck(_)), operation > 0);
            assert!(matches!(look(&mut watch, &mut now, 3, Some(2 * operation)), Stall::Stuck(_)));
            assert!(matches!(
                look(&mut watch, &mut now, 1, Some(2 * operation + 1)),
                Stall::Stuck(_)
            ));
        }
        assert!(matches!(look(&mut watch, &mut now, 8, None), Stall::Stuck(_)));
        assert_eq!(look(&mut watch, &mut now, 2, None), Stall::Well);
    }

    #[test]
    fn a_process_that_stood_still_doesnt_blame_its_disk() {
        let (mut watch, mut now) = (StallWatch::new(BOUNDS), 0);
        look(&mut watch, &mut now, 1, Some(1));
        now += 3_600_000_000_000;
        assert_eq!(
            watch.look(MonotonicTime(now), Some(1)),
            Stall::Well,
            "an hour counts as a second"
        );
        assert_eq!(
            watch.look(MonotonicTime(now - 1), Some(1)),
            Stall::Well,
            "and a clock that goes back as nothing"
        );
    }
}
