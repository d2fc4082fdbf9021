//! `GroupedLog`: keeps the node's log short. An event of many partitions becomes one line with a
//! count, and a repeated warning is logged once a minute.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A group of events is logged once nothing was added to it for this time.
const QUIET: Duration = Duration::from_secs(5);
/// A group that goes on is logged this often, and so is a repeated warning.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// How often groups are checked for being due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most partitions that a line names.
const NAMED: usize = 3;
/// The most warnings that are remembered, so that remote input can't exhaust the memory.
const WARNINGS_MAX: usize = 256;

/// Events that aren't logged yet, and warnings that were logged lately.
#[derive(Default)]
pub struct GroupedLog {
    groups: Mutex<BTreeMap<String, Group>>,
    warnings: Mutex<BTreeMap<String, Warning>>,
}

/// Partitions to which one thing happened.
struct Group {
    partitions: BTreeSet<String>,
    first: Instant,
    last: Instant,
}

struct Warning {
    logged: Instant,
    times: u64,
}

impl GroupedLog {
    /// Records an event of a partition. `what` is the log message, such as "transferring leadership
    /// to n2".
    pub fn note(&self, what: &str, partition: String) {
        tracing::debug!(partition, "{what}");
        let now = Instant::now();
        let mut groups = self.groups.lock().expect("no holder panics");
        let new = || Group { partitions: BTreeSet::new(), first: now, last: now };
        let group = groups.entry(what.to_string()).or_insert_with(new);
        group.partitions.insert(partition);
        group.last = now;
    }

    /// If a warning is to be logged now, returns how often it came since it was last logged, this
    /// time included.
    pub fn warns(&self, text: &str) -> Option<u64> {
        self.warns_at(text, Instant::now())
    }

    fn warns_at(&self, text: &str, now: Instant) -> Option<u64> {
        let mut warnings = self.warnings.lock().expect("no holder panics");
        if let Some(warning) = warnings.get_mut(text) {
            warning.times += 1;
            if now.duration_since(warning.logged) < REPORT_INTERVAL {
                return None;
            }
            warning.logged = now;
            return Some(std::mem::take(&mut warning.times));
        }
        if warnings.len() >= WARNINGS_MAX {
            warnings.clear();
        }
        warnings.insert(text.to_string(), Warning { logged: now, times: 0 });
        Some(1)
    }

    /// Logs each group when it is due. Never returns.
    pub async fn run(self: Arc<GroupedLog>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.write_due(Instant::now());
        }
    }

    /// Logs all remaining groups, at shutdown.
    pub fn flush(&self) {
        self.write_due(Instant::now() + REPORT_INTERVAL);
    }

    fn write_due(&self, now: Instant) {
        for (what, partitions) in self.due(now) {
            tracing::info!(count = partitions.len(), partitions = some_of(&partitions), "{what}");
        }
    }

    fn due(&self, now: Instant) -> Vec<(String, BTreeSet<String>)> {
        let is_due = |_: &String, group: &mut Group| {
            now.duration_since(group.last) >= QUIET
                || now.duration_since(group.first) >= REPORT_INTERVAL
        };
        let mut groups = self.groups.lock().expect("no holder panics");
        groups.extract_if(.., is_due).map(|(what, group)| (what, group.partitions)).collect()
    }
}

/// The first few names, to keep the line short.
pub fn some_of(names: &BTreeSet<String>) -> String {
    let first: Vec<&str> = names.iter().take(NAMED).map(String::as_str).collect();
    let more = if names.len() > NAMED { ", …" } else { "" };
    first.join(", ") + more
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_is_told_once_and_when_it_is_over() {
        let grouped_log = GroupedLog::default();
        for partition in 0..300 {
            grouped_log.note("they come", format!("flights/{partition}"));
        }
        grouped_log.note("they go", "flights/7".to_string());
        let now = Instant::now();
        assert!(grouped_log.due(now).is_empty(), "more may come");
        let due = grouped_log.due(now + QUIET);
        let logged: Vec<_> =
            due.iter().map(|(what, all)| (what.as_str(), all.len(), some_of(all))).collect();
        let first = "flights/0, flights/1, flights/10, …".to_string();
        assert_eq!(logged, [("they come", 300, first), ("they go", 1, "flights/7".to_string())]);
        assert!(grouped_log.due(now + REPORT_INTERVAL).is_empty(), "it was told");
    }

    #[test]
    fn a_crowd_without_end_is_told_now_and_then() {
        let grouped_log = GroupedLog::default();
        grouped_log.note("they come", "flights/0".to_string());
        let first = Instant::now();
        grouped_log
            .groups
            .lock()
            .expect("no holder panics")
            .get_mut("they come")
            .expect("noted")
            .last = first + REPORT_INTERVAL;
        assert!(grouped_log.due(first + REPORT_INTERVAL / 2).is_empty());
        assert_eq!(grouped_log.due(first + REPORT_INTERVAL).len(), 1);
    }

    #[test]
    fn a_warning_is_told_once_a_minute_with_a_count() {
        let grouped_log = GroupedLog::default();
        let now = Instant::now();
        let warns =
            |text: &str, seconds| grouped_log.warns_at(text, now + Duration::from_secs(seconds));
        assert_eq!(
            [warns("a", 0), warns("a", 1), warns("a", 59), warns("b", 59)],
            [Some(1), None, None, Some(1)]
        );
        assert_eq!([warns("a", 60), warns("a", 61)], [Some(3), None]);
        (0..2 * WARNINGS_MAX).for_each(|number| assert_eq!(warns(&number.to_string(), 0), Some(1)));
        assert!(grouped_log.warnings.lock().expect("no holder panics").len() <= WARNINGS_MAX);
    }
}
