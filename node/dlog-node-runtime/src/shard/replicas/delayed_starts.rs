//! [`DelayedStarts`]: the delayed jobs that keep the full partitions here from being trimmed.

use super::Replicas;
use crate::base::clock::wall_clock;
use dlog_core::{LogId, TimestampMs, units};
use dlog_groups::queue::exchange::DelayedStart;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

#[derive(Default)]
pub struct DelayedStarts(Mutex<BTreeMap<LogId, DelayedStart>>);

impl DelayedStarts {
    pub fn replace(&self, all: BTreeMap<LogId, DelayedStart>) {
        *self.0.lock().expect("no holder panics") = all;
    }
}

/// It is shown as a part of a sentence.
pub struct HoldingJob {
    /// As `--job` takes it.
    pub name: String,
    due_in: Duration,
}

impl fmt::Display for HoldingJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let due_in = units::show_duration(self.due_in);
        write!(f, "job {} is due in {due_in}, and keeps all later records", self.name)
    }
}

impl Replicas {
    /// The queue whose start a delayed job holds in a log, and that job.
    pub fn delayed_start(&self, log: LogId) -> Option<(String, HoldingJob)> {
        let start = self.delayed_starts.0.lock().expect("no holder panics").get(&log)?.clone();
        let name = format!("{}:{}", self.names.of_log(log).replace('/', ":"), start.job.first);
        let due_in = wall_clock().until(TimestampMs(start.due_ms));
        Some((start.queue, HoldingJob { name, due_in }))
    }
}
