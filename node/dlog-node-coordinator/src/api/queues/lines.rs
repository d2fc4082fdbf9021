//! [`Lines`]: takes that wait for the same partitions stand in line. Only the first asks the
//! coordinator, so the cost doesn't grow with the number of idle workers.

use super::Source;
use dlog_core::LogId;
use dlog_core::error::ErrorDetail;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// How long a queue's takes pass over a partition that couldn't be read.
const PASSED_OVER_FOR: Duration = Duration::from_secs(1);

type Line = tokio::sync::Mutex<()>;
type Key = (String, Vec<LogId>);
/// Until when a partition is passed over, and why.
type Failure = (Instant, ErrorDetail);

#[derive(Default)]
pub(super) struct Lines {
    lines: Mutex<BTreeMap<Key, Weak<Line>>>,
    /// By log and queue.
    failures: Mutex<BTreeMap<LogId, BTreeMap<String, Failure>>>,
}

impl Lines {
    pub(super) fn line(&self, queue: &str, sources: &[Source]) -> Arc<Line> {
        let key = (queue.to_owned(), sources.iter().map(|source| source.replica.log).collect());
        let mut lines = self.lines.lock().expect("no holder panics");
        lines.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            lines.retain(|_, line| line.strong_count() > 0);
            let line = Arc::default();
            lines.insert(key, Arc::downgrade(&line));
            line
        })
    }

    pub(super) fn pass_over(&self, queue: &str, log: LogId, error: ErrorDetail) {
        let now = Instant::now();
        let mut failures = self.failures.lock().expect("no holder panics");
        failures.retain(|_, queues| {
            queues.retain(|_, (until, _)| now < *until);
            !queues.is_empty()
        });
        failures.entry(log).or_default().insert(queue.to_owned(), (now + PASSED_OVER_FOR, error));
    }

    /// Why a partition is passed over.
    pub(super) fn failure(&self, queue: &str, log: LogId) -> Option<ErrorDetail> {
        let failures = self.failures.lock().expect("no holder panics");
        let (until, error) = failures.get(&log)?.get(queue)?;
        (Instant::now() < *until).then(|| error.clone())
    }
}
