//! [`Pace`]: how fast the passes of a node may work.
//!
//! At its full rates a pass takes much of a small machine. So the pass of a large log slows down
//! while producers write to this node, unless its own log grows so fast that it would fall behind.

use dlog_core::MonotonicTime;
use dlog_core::limits::MIB;
use dlog_shard::Pacer;
use dlog_storage::compaction::Step;
use std::time::Duration;

const READ_BYTES_PER_SECOND: usize = 128 * MIB;
const PROPOSED_BYTES_PER_SECOND: usize = 32 * MIB;
/// A pass that yields to producers has this fraction of the rates.
const YIELDING_DIVISOR: usize = 16;
/// Producers are active if the replicas here get records at this rate, measured over a window.
const ACTIVE_RECORDS_PER_SECOND: f64 = 100.0;
const WINDOW: Duration = Duration::from_millis(50);

pub struct Pace {
    pacer: Pacer,
    /// The share of the rates that the disk has room for.
    share: f64,
    /// The cost of the steps since the last pause, in bytes of reading, and when they began.
    unpaid: Option<(MonotonicTime, u64)>,
    /// When the present window began, and the records that had arrived by then.
    window: (MonotonicTime, u64),
    has_producers: bool,
}

impl Pace {
    pub fn new(now: MonotonicTime) -> Pace {
        Pace {
            pacer: Pacer::new(now),
            share: 1.0,
            unpaid: None,
            window: (now, 0),
            has_producers: false,
        }
    }

    /// How long the next step has to wait.
    pub fn pause(&mut self, now: MonotonicTime) -> Duration {
        if let Some((began, cost)) = self.unpaid.take() {
            self.pacer.count(began, cost);
        }
        self.pacer.pause(now, self.share * READ_BYTES_PER_SECOND as f64)
    }

    /// Takes the number of records that the replicas of this node have got so far.
    pub fn observe(&mut self, now: MonotonicTime, records: u64, share: f64) {
        self.share = share;
        let (began, before) = self.window;
        let passed = now.since(began);
        if passed >= WINDOW {
            self.has_producers =
                (records - before) as f64 >= ACTIVE_RECORDS_PER_SECOND * passed.as_secs_f64();
            self.window = (now, records);
        }
    }

    /// Counts a step that began at `began`. Returns whether it did some work.
    pub fn pay(&mut self, began: MonotonicTime, step: &Step, may_yield: bool) -> bool {
        let bytes = match step {
            Step::Read(bytes) => *bytes,
            Step::Propose(entry) => {
                entry.len() * (READ_BYTES_PER_SECOND / PROPOSED_BYTES_PER_SECOND)
            }
            Step::Idle | Step::Waits => return false,
        };
        let factor = if may_yield && self.has_producers { YIELDING_DIVISOR } else { 1 };
        self.unpaid.get_or_insert((began, 0)).1 += (bytes * factor) as u64;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The MiB that a pass reads in ten seconds of a made-up clock.
    fn read(records_per_second: u64, may_yield: bool) -> usize {
        let began = MonotonicTime(0);
        let (mut pace, mut now, mut bytes) = (Pace::new(began), began, 0);
        while now < began.plus(Duration::from_secs(10)) {
            pace.observe(now, now.since(began).as_millis() as u64 * records_per_second / 1000, 1.0);
            pace.pay(now, &Step::Read(MIB / 4), may_yield);
            (now, bytes) = (now.plus(pace.pause(now)), bytes + MIB / 4);
        }
        bytes / MIB
    }

    #[test]
    fn a_pass_yields_only_to_busy_producers_and_only_if_it_may() {
        assert_eq!([read(0, true), read(20, true), read(10_000, false)], [1280; 3]);
        assert_eq!([read(200, true), read(10_000, true)].map(|read| read / 20), [4; 2]);
    }
}
