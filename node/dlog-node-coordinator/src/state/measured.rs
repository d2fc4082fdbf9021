//! What a node knows of queues beyond their stored state, for descriptions, health and metrics.

use dlog_core::TimestampMs;
use dlog_core::queue::Settings;
use dlog_groups::queue::WaitingJob;
use dlog_groups::queue::exchange::{Span, TimesFound};
use dlog_protocol::v1::DescribeQueueResponse;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// How long health warns of a time that looks like seconds.
const SECONDS_SHOWN_FOR: Duration = Duration::from_secs(3_600);

/// A queue's description, and what only metrics and health show.
#[derive(Clone, Debug, Default)]
pub struct MeasuredQueue {
    pub described: DescribeQueueResponse,
    /// The dead jobs that wait, with and without letters.
    pub kept: u64,
    /// Those of them that it knows only by their letters.
    pub counted: u64,
    /// The offsets of dead-letter topics that may have further ones.
    pub uncounted: Vec<Span>,
    /// Why the last attempt to count those didn't finish.
    pub counting_trouble: Option<String>,
    /// Its dead-letter topic, and the former ones that it knows.
    pub letter_topics: Vec<String>,
    /// How often a job has died.
    pub died: u64,
    /// The dead jobs that can't be retried, and when that last grew.
    pub dropped: u64,
    pub dropped_ms: i64,
    pub settings: Option<Settings>,
    pub partitions: Vec<MeasuredPartition>,
    /// Whether it or its coordinator has used half of the room for unfinished jobs.
    pub is_half_full: bool,
    /// A topic that may delete the jobs that their producers have delayed, and the setting that
    /// does it.
    pub short_retention: Option<(String, String)>,
}

/// Its times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub struct MeasuredPartition {
    pub topic: String,
    pub start: u64,
    /// The offsets that were never handed out. It is empty if their leader didn't answer.
    pub new: Span,
    /// Since when the oldest of those has been ready, and the oldest retry.
    pub new_since_ms: Option<i64>,
    pub retry_since_ms: Option<i64>,
    /// How many of the new jobs are known not to be due.
    pub unexamined: u64,
    pub first_delayed: Option<WaitingJob>,
    /// When that one is due.
    pub due_ms: i64,
}

impl MeasuredPartition {
    pub fn ready_since_ms(&self) -> Option<i64> {
        self.new_since_ms.into_iter().chain(self.retry_since_ms).min()
    }
}

impl MeasuredQueue {
    /// Since when the oldest ready job has waited, in milliseconds since the Unix epoch.
    pub fn ready_since_ms(&self) -> Option<i64> {
        self.partitions.iter().filter_map(MeasuredPartition::ready_since_ms).min()
    }

    /// The new jobs that its description counts as ready, although they aren't due.
    pub fn unexamined(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.unexamined).sum()
    }
}

/// The times of a partition's new jobs, as far as they were read.
#[derive(Clone, Debug, Default)]
pub struct Backlog {
    pub first: u64,
    pub found: TimesFound,
}

impl Backlog {
    pub fn starting_at(first: u64) -> Backlog {
        Backlog { first, found: TimesFound { end: first, ..TimesFound::default() } }
    }

    pub fn add(&mut self, later: TimesFound) {
        self.found.end = later.end;
        self.found.due_ms.extend(later.due_ms);
        self.note_ready(later.ready_since_ms);
    }

    /// Takes the jobs for ready whose times have come.
    pub fn pass(&mut self, now: TimestampMs) {
        let earliest = self.found.due_ms.extract_if(.., |due_ms| *due_ms <= now.0).min();
        self.note_ready(earliest);
    }

    fn note_ready(&mut self, since_ms: Option<i64>) {
        self.found.ready_since_ms = self.found.ready_since_ms.into_iter().chain(since_ms).min();
    }
}

/// By queue, the last job that this node has delivered at once because its time looks like seconds.
#[derive(Default)]
pub struct TimesInSeconds(Mutex<BTreeMap<String, (String, TimestampMs, Instant)>>);

impl TimesInSeconds {
    pub fn note(&self, queue: &str, job: String, time: TimestampMs) {
        let mut all = self.0.lock().expect("no holder panics");
        all.insert(queue.to_owned(), (job, time, Instant::now()));
    }

    /// The queue, the job and the time of each.
    pub fn recent(&self) -> Vec<(String, String, TimestampMs)> {
        let mut all = self.0.lock().expect("no holder panics");
        all.retain(|_, (.., at)| at.elapsed() < SECONDS_SHOWN_FOR);
        all.iter().map(|(queue, (job, time, _))| (queue.clone(), job.clone(), *time)).collect()
    }
}
