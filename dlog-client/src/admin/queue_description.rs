//! A queue's settings and description.

use crate::{Error, Isolation, Offset, Start};
use dlog_core::error::ErrorCode;
use dlog_core::queue::settings::{self, COMMITTED, UNCOMMITTED};
use dlog_core::queue::{Begin, Settings};
use dlog_protocol::v1;
use std::collections::BTreeMap;
use std::time::Duration;

/// Settings to set. Those that are `None` stay as they are, or have their defaults in a new queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSettings {
    /// How long a job stays locked without a renewal: 1 s to 12 h, and 30 s by default.
    pub lock: Option<Duration>,
    /// After so many deliveries without an accept, a job is dead: 2 to 1,000, and 5 by default.
    pub deliveries: Option<u32>,
    /// The most locked jobs of one partition: 1 to 10,000, and 2,000 by default.
    pub max_locked: Option<u32>,
    /// The wait before a job's second delivery: up to 1 h, and 1 s by default. It doubles with each
    /// further one.
    pub retry_delay: Option<Duration>,
    /// The topic that gets copies of dead jobs. By default, and if it is empty, the queue keeps
    /// their offsets instead; see [`Admin::list_jobs`](crate::Admin::list_jobs).
    pub dead_letter: Option<String>,
    /// Whether the queue remembers the jobs that have letters, so that they can be retried in
    /// place. By default it does.
    pub remembers_dead: Option<bool>,
    /// Whether records of open and aborted transactions are jobs. By default they are not.
    pub isolation: Option<Isolation>,
    /// Where the queue begins in topics that are added: by default at the earliest record, or else
    /// at the latest, or at a time.
    pub from: Option<Start>,
    /// Whether each partition has one job in flight, in the order of offsets. A job that waits for
    /// its retry then holds back the later ones. It is off by default.
    pub ordered: Option<bool>,
    /// The longest [delay](crate::queue::delayed) that a producer may set: up to 7 days, and half
    /// of the topics' `retention.ms`. By default, and with zero, the queue ignores delays.
    pub delay_max: Option<Duration>,
    /// Whether no job is handed out. Those that workers have can still be settled.
    pub paused: Option<bool>,
}

impl QueueSettings {
    /// Checks the ranges, as the cluster will.
    ///
    /// # Errors
    /// `invalid_argument`, which says what is allowed.
    pub fn check(&self) -> Result<(), Error> {
        self.texts().map(drop)
    }

    /// The settings as the cluster stores them.
    pub(super) fn texts(&self) -> Result<BTreeMap<String, String>, Error> {
        let from = |from| match from {
            Start::Earliest => Ok(Begin::Earliest.text()),
            Start::Latest => Ok(Begin::Latest.text()),
            Start::Time(time) => Ok(Begin::At(time).text()),
            _ => Err(invalid(
                "a queue begins at earliest, at latest, or at a time; a seek moves it elsewhere",
            )),
        };
        let millis = |duration: Duration| duration.as_millis().to_string();
        let isolation = |isolation| {
            if isolation == Isolation::Committed { COMMITTED } else { UNCOMMITTED }.to_owned()
        };
        let all = [
            (settings::LOCK, self.lock.map(millis)),
            (settings::DELIVERIES, self.deliveries.map(|count| count.to_string())),
            (settings::MAX_LOCKED, self.max_locked.map(|count| count.to_string())),
            (settings::RETRY_DELAY, self.retry_delay.map(millis)),
            (settings::ORDERED, self.ordered.map(|is_on| is_on.to_string())),
            (settings::DELAY_MAX, self.delay_max.map(millis)),
            (settings::PAUSED, self.paused.map(|is_on| is_on.to_string())),
            (settings::DEAD_LETTER, self.dead_letter.clone()),
            (settings::REMEMBERS, self.remembers_dead.map(|is_on| is_on.to_string())),
            (settings::ISOLATION, self.isolation.map(isolation)),
            (settings::FROM, self.from.map(from).transpose()?),
        ];
        let texts =
            all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
        Settings::parse(&texts).map(|_| texts).map_err(invalid)
    }
}

/// A queue and its jobs. The settings are explained at [`QueueSettings`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueDescription {
    /// Its name.
    pub queue: String,
    /// The names of its topics, as far as the caller may see them.
    pub topics: Vec<String>,
    /// The number of its other topics. Their jobs count only in `jobs`.
    pub hidden_topics: u32,
    /// How long a job stays locked.
    pub lock: Duration,
    /// How often a job is delivered at most.
    pub deliveries: u32,
    /// The most locked jobs of one partition.
    pub max_locked: u32,
    /// The wait before a job's second delivery.
    pub retry_delay: Duration,
    /// Whether each partition has one job in flight.
    pub is_ordered: bool,
    /// The longest delay that a producer may set; zero if the queue is ordered, or ignores delays.
    pub delay_max: Duration,
    /// Whether nobody has set that limit. A delayed job of an ordered queue is then dead.
    pub has_default_limit: bool,
    /// Whether no job is handed out.
    pub is_paused: bool,
    /// The topic that gets copies of dead jobs.
    pub dead_letter: Option<String>,
    /// Whether it remembers the jobs that have letters.
    pub remembers_dead: bool,
    /// Its dead-letter topic, and the former ones that may have its letters.
    pub letter_topics: Vec<String>,
    /// The dead jobs that were neither retried nor discarded, but for those that it was told to
    /// forget. It is always there.
    pub dead_waiting: Option<u64>,
    /// Whether `dead_waiting` may be too low, since some letters have not been read yet.
    pub is_dead_incomplete: bool,
    /// How often a job has died. It is always there.
    pub died: Option<u64>,
    /// For how long its oldest ready job has waited, if there is one and that is known.
    pub oldest_ready: Option<Duration>,
    /// Which records of transactions are jobs.
    pub isolation: Isolation,
    /// Whether so many jobs are unfinished that, where some wait, it hands out only those.
    pub is_full: bool,
    /// The sums of all partitions.
    pub jobs: JobCounts,
    /// By topic and partition.
    pub partitions: Vec<QueuePartition>,
    /// The settings that somebody has set, as the cluster stores them. This is for dlog's own
    /// commands.
    #[doc(hidden)]
    pub own_settings: BTreeMap<String, String>,
}

/// A queue's state in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuePartition {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The first unfinished offset.
    pub start: Offset,
    /// The first offset that was never handed out.
    pub next: Offset,
    /// Its jobs.
    pub jobs: JobCounts,
    /// Why its dying jobs can't be copied.
    pub trouble: Option<String>,
    /// Its lowest job that waits, unless that is due. In an ordered queue it holds back the others.
    pub first_delayed: Option<DelayedJob>,
    /// How many of its delayed jobs lie at `next` or later, since no worker has asked for them.
    pub delayed_from_next: u64,
}

/// A job that waits for a retry, or for the time that its producer has set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelayedJob {
    /// Its offset.
    pub offset: Offset,
    /// How often it was delivered.
    pub deliveries: u32,
    /// The time until it is due.
    pub left: Duration,
    /// Why its last delivery has failed, if that is known.
    pub reason: Option<String>,
}

/// Numbers of jobs by their states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobCounts {
    /// Those that a take could get, and records of open transactions; `None` if a leader didn't
    /// answer.
    pub ready: Option<u64>,
    /// Those that workers have.
    pub locked: u64,
    /// Those that wait for a retry, or for the time that their producer has set.
    pub delayed: u64,
    /// Those that are dead, and not yet in the dead-letter topic.
    pub dying: u64,
    /// Those that were rejected or have used up their deliveries, and are finished.
    pub dead: u64,
    /// Those whose records were deleted before they were finished.
    pub lost: u64,
}

impl JobCounts {
    fn count_as_delayed(&mut self, count: u64) {
        self.ready = self.ready.map(|ready| ready.saturating_sub(count));
        self.delayed += count;
    }
    fn new(counts: Option<v1::JobCounts>) -> JobCounts {
        let v1::JobCounts { ready, locked, delayed, dying, dead, lost } =
            counts.unwrap_or_default();
        JobCounts { ready, locked, delayed, dying, dead, lost }
    }
}

impl QueueDescription {
    fn add_delays(&mut self, delays: v1::PartitionDelays) {
        let is_meant = |one: &&mut QueuePartition| {
            one.partition == delays.partition && one.topic == delays.topic
        };
        let Some(partition) = self.partitions.iter_mut().find(is_meant) else { return };
        self.jobs.count_as_delayed(delays.unexamined);
        partition.jobs.count_as_delayed(delays.unexamined);
        partition.delayed_from_next = delays.unexamined;
        partition.first_delayed = delays.first.map(|job| DelayedJob {
            offset: Offset(job.first),
            deliveries: job.deliveries.unwrap_or_default(),
            left: Duration::from_millis(job.left_ms.unwrap_or_default()),
            reason: Some(delays.reason).filter(|reason| !reason.is_empty()),
        });
    }

    pub(crate) fn new(details: v1::QueueDetails) -> Result<QueueDescription, Error> {
        let described = details.described.unwrap_or_default();
        let v1::QueueDefinition { queue, topics, settings: mut own } =
            described.definition.unwrap_or_default();
        // A later version may have more settings.
        own.retain(|name, _| settings::is_known(name));
        let settings = Settings::parse(&own).map_err(invalid)?;
        let partitions = described.partitions.into_iter().map(|one| QueuePartition {
            topic: one.topic,
            partition: one.partition,
            start: Offset(one.start),
            next: Offset(one.next),
            jobs: JobCounts::new(one.jobs),
            trouble: Some(one.trouble).filter(|why| !why.is_empty()),
            first_delayed: None,
            delayed_from_next: 0,
        });
        let mut description = QueueDescription {
            queue,
            topics,
            hidden_topics: described.hidden_topics,
            lock: settings.lock,
            deliveries: settings.deliveries,
            max_locked: settings.max_locked,
            retry_delay: settings.retry_delay,
            is_ordered: settings.is_ordered,
            delay_max: settings.delay_max,
            has_default_limit: settings.has_default_limit,
            is_paused: settings.is_paused,
            letter_topics: details.letter_topics,
            dead_letter: settings.dead_letter.map(|topic| topic.to_string()),
            isolation: if settings.is_committed {
                Isolation::Committed
            } else {
                Isolation::Uncommitted
            },
            remembers_dead: settings.remembers_dead,
            dead_waiting: Some(details.dead_waiting),
            is_dead_incomplete: details.dead_incomplete,
            died: Some(details.died),
            oldest_ready: details.oldest_ready_ms.map(Duration::from_millis),
            is_full: described.full,
            jobs: JobCounts::new(described.jobs),
            partitions: partitions.collect(),
            own_settings: own,
        };
        details.delays.into_iter().for_each(|delays| description.add_delays(delays));
        Ok(description)
    }
}

fn invalid(why: impl Into<String>) -> Error {
    Error::rejected(ErrorCode::InvalidArgument, why)
}
