//! Shows queues and their jobs as text and as JSON.

use crate::queue_settings::SettingsJson;
use crate::records::envelope::Field;
use crate::records::format::{RecordJson, RecordView};
use crate::show::table;
use crate::units::show_duration;
use dlog_client::Isolation;
use dlog_client::queue::{JobCounts, QueueDescription, QueuePartition, Settled, TakenJob};
use dlog_core::text::{command, escape};
use dlog_jobs::{Job, Report};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
#[schema(as = Queue)]
pub struct QueueJson<'a> {
    queue: &'a str,
    topics: &'a [String],
    /// The number of further topics that the caller may not see. The sums include their jobs
    hidden_topics: u32,
    /// Its dead-letter topic, and the former ones that may have its letters
    #[schema(required = false)]
    letter_topics: &'a [String],
    settings: SettingsJson,
    #[serde(flatten)]
    jobs: CountsJson,
    /// The dead jobs that were neither retried nor discarded
    dead_waiting: Option<u64>,
    /// Whether that may be too low, since some letters have not been read yet
    #[schema(required = false)]
    dead_incomplete: bool,
    /// How often a job has died
    died: Option<u64>,
    /// For how long its oldest ready job has waited
    oldest_ready_ms: Option<u64>,
    /// Whether so many jobs are unfinished that, where some wait, only those are handed out
    full: bool,
    #[schema(inline)]
    partitions: Vec<PartitionJson<'a>>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = JobCounts)]
struct CountsJson {
    /// Null if a partition's leader didn't answer
    #[schema(required)]
    ready: Option<u64>,
    locked: u64,
    delayed: u64,
    /// Dead, and not yet in the dead-letter topic
    dying: u64,
    dead: u64,
    /// Deleted before they were finished
    lost: u64,
}

#[derive(Serialize, ToSchema)]
struct PartitionJson<'a> {
    topic: &'a str,
    partition: u32,
    /// The first unfinished offset
    start: u64,
    /// The first offset that was never handed out
    next: u64,
    #[serde(flatten)]
    jobs: CountsJson,
    /// Why dying jobs can't be copied
    #[schema(required)]
    dead_letter_error: Option<&'a str>,
    /// Its lowest job that waits, unless that is due. In an ordered queue it holds back the others
    #[schema(inline)]
    first_delayed: Option<DelayedJson<'a>>,
}

#[derive(Serialize, ToSchema)]
struct DelayedJson<'a> {
    offset: u64,
    deliveries: u32,
    left_ms: u64,
    /// Why its last delivery has failed
    reason: Option<&'a str>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Job)]
pub struct JobJson<'a> {
    #[serde(flatten)]
    record: RecordJson<'a>,
    /// From 1
    delivery: u32,
    lock_ms: u64,
    receipt: &'a str,
}

#[derive(Serialize, ToSchema)]
#[schema(as = ListedJob)]
pub struct ListedJobJson<'a> {
    /// Empty if it was deleted
    topic: &'a str,
    partition: u32,
    offset: u64,
    deliveries: Option<u32>,
    /// Until its lock or delay ends
    left_ms: Option<u64>,
    /// When a delayed job is due, in milliseconds since 1970
    due_ms: Option<i64>,
    /// Absent if its record is gone, or the caller may not read it
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key: Option<Field>,
    /// Why it has died, or else why its last delivery has failed
    reason: Option<&'a str>,
    died_ms: Option<i64>,
    /// Its copy in a dead-letter topic
    #[schema(inline)]
    letter: Option<LetterJson<'a>>,
    /// Only over HTTP, unless it is gone or the caller may not read it
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    record: Option<RecordJson<'a>>,
}

#[derive(Serialize, ToSchema)]
struct LetterJson<'a> {
    topic: &'a str,
    partition: u32,
    offset: u64,
}

impl<'a> ListedJobJson<'a> {
    pub fn without_record(job: &'a Job) -> Self {
        ListedJobJson { record: None, ..ListedJobJson::new(job) }
    }

    pub fn new(job: &'a Job) -> Self {
        let Job { place, reason, died_ms, due_ms, letter, record, value_bytes, .. } = job;
        let view = |record: &'a dlog_client::Record| RecordView {
            topic: &place.topic,
            partition: place.partition,
            offset: place.first,
            timestamp_ms: record.timestamp.0,
            key: record.key.as_ref(),
            value: record.value.as_ref(),
            headers: &record.headers,
            schemas: Default::default(),
        };
        ListedJobJson {
            topic: &place.topic,
            partition: place.partition,
            offset: place.first,
            deliveries: place.deliveries,
            left_ms: place.left_ms,
            due_ms: *due_ms,
            key: record.as_ref().map(|record| Field(record.key.clone())),
            reason: reason.as_deref(),
            died_ms: *died_ms,
            letter: letter.as_ref().map(|it| LetterJson {
                topic: &it.topic,
                partition: it.partition,
                offset: it.first,
            }),
            record: record.as_ref().map(|record| RecordJson::new(&view(record), *value_bytes)),
        }
    }
}

/// What was done, or in a dry run would be
#[derive(Serialize, ToSchema)]
#[schema(as = DeadJobsReport)]
pub struct ReportJson {
    dry_run: bool,
    /// Retried for this queue alone
    in_place: u64,
    /// Written to their topics again, from their letters
    from_letters: u64,
    discarded: u64,
    /// The other groups and queues of those topics, which get these jobs again
    other_readers: BTreeSet<String>,
    /// Why some jobs were left as they are; empty if none was
    problems: Vec<String>,
    /// Whether it has stopped early; the same request goes on
    interrupted: bool,
}

impl ReportJson {
    pub fn new(report: Report) -> Self {
        let Report {
            dry_run,
            in_place,
            from_letters,
            discarded,
            other_readers,
            problems,
            interrupted,
        } = report;
        ReportJson {
            dry_run,
            in_place,
            from_letters,
            discarded,
            other_readers,
            problems,
            interrupted,
        }
    }
}

#[derive(Serialize, ToSchema)]
#[schema(as = Settlements)]
pub struct ResultsJson<'a> {
    #[schema(inline)]
    results: Vec<ResultJson<'a>>,
}

#[derive(Serialize, ToSchema)]
struct ResultJson<'a> {
    receipt: &'a str,
    /// ok, or lock_lost if the lock had ended and nothing was changed
    result: &'static str,
}

impl CountsJson {
    fn new(JobCounts { ready, locked, delayed, dying, dead, lost, .. }: JobCounts) -> Self {
        CountsJson { ready, locked, delayed, dying, dead, lost }
    }
}

impl<'a> QueueJson<'a> {
    pub fn new(queue: &'a QueueDescription) -> Self {
        let partition = |one: &'a QueuePartition| PartitionJson {
            topic: &one.topic,
            partition: one.partition,
            start: one.start.0,
            next: one.next.0,
            jobs: CountsJson::new(one.jobs),
            dead_letter_error: one.trouble.as_deref(),
            first_delayed: one.first_delayed.as_ref().map(|job| DelayedJson {
                offset: job.offset.0,
                deliveries: job.deliveries,
                left_ms: job.left.as_millis() as u64,
                reason: job.reason.as_deref(),
            }),
        };
        QueueJson {
            queue: &queue.queue,
            topics: &queue.topics,
            letter_topics: &queue.letter_topics,
            hidden_topics: queue.hidden_topics,
            settings: SettingsJson::new(queue),
            jobs: CountsJson::new(queue.jobs),
            dead_waiting: queue.dead_waiting,
            dead_incomplete: queue.is_dead_incomplete,
            died: queue.died,
            oldest_ready_ms: queue.oldest_ready.map(|age| age.as_millis() as u64),
            full: queue.is_full,
            partitions: queue.partitions.iter().map(partition).collect(),
        }
    }
}

impl<'a> JobJson<'a> {
    pub fn new(job: &'a TakenJob) -> Self {
        let view = RecordView {
            topic: &job.topic,
            partition: job.partition,
            offset: job.offset.0,
            timestamp_ms: job.record.timestamp.0,
            key: job.record.key.as_ref(),
            value: job.record.value.as_ref(),
            headers: &job.record.headers,
            schemas: Default::default(),
        };
        let lock_ms = job.lock.as_millis() as u64;
        JobJson {
            record: RecordJson::new(&view, None),
            delivery: job.delivery,
            lock_ms,
            receipt: &job.receipt,
        }
    }
}

impl<'a> ResultsJson<'a> {
    pub fn new(receipts: &'a [String], results: &[Settled]) -> Self {
        let result = |(receipt, settled): (&'a String, &Settled)| ResultJson {
            receipt,
            result: if *settled == Settled::Ok { "ok" } else { "lock_lost" },
        };
        ResultsJson { results: receipts.iter().zip(results).map(result).collect() }
    }
}

fn isolation(queue: &QueueDescription) -> &'static str {
    if queue.isolation == Isolation::Committed { "committed" } else { "uncommitted" }
}

/// What the queue does with the times of its jobs.
fn scheduling(queue: &QueueDescription) -> String {
    if queue.is_ordered {
        ", ordered".to_owned()
    } else if queue.delay_max.is_zero() {
        ", ignores delays".to_owned()
    } else {
        format!(", delay max {}", exactly(queue.delay_max))
    }
}

/// A setting's duration, without rounding.
fn exactly(duration: Duration) -> String {
    let shown = show_duration(duration);
    if crate::units::duration(&shown) == Ok(duration) {
        shown
    } else {
        format!("{}ms", duration.as_millis())
    }
}

/// `queue describe` as text.
pub fn describe_text(queue: &QueueDescription) -> String {
    let counts = |JobCounts { ready, locked, delayed, dying, dead, lost, .. }: JobCounts| {
        let ready = ready.map_or_else(|| "unknown".to_owned(), |ready| ready.to_string());
        [ready]
            .into_iter()
            .chain([locked, delayed, dying, dead, lost].map(|count| count.to_string()))
    };
    let states = ["ready", "locked", "delayed", "dying", "dead", "lost"];
    let mut sums = Vec::from_iter(
        counts(queue.jobs).zip(states).map(|(count, state)| format!("{count} {state}")),
    );
    if let Some((waiting, died)) = queue.dead_waiting.zip(queue.died) {
        sums[4] = if died == waiting {
            format!("{waiting} dead")
        } else {
            format!("{waiting} dead ({died} died in all)")
        };
    }
    if queue.is_dead_incomplete {
        sums[4].insert_str(0, "at least ");
    }
    let mut text = format!(
        "{}  {}\nlock {}, deliveries {}, max locked {}, retry delay {}, dead letter {}, isolation \
         {}{}\n",
        escape(&queue.queue),
        sums.join(", "),
        exactly(queue.lock),
        queue.deliveries,
        queue.max_locked,
        exactly(queue.retry_delay),
        queue.dead_letter.clone().unwrap_or("none".into())
            + if queue.remembers_dead { "" } else { " (not remembered)" },
        isolation(queue),
        scheduling(queue),
    );
    let row = |one: &QueuePartition| {
        let place = [
            one.topic.clone(),
            one.partition.to_string(),
            one.start.to_string(),
            one.next.to_string(),
        ];
        place.into_iter().chain(counts(one.jobs)).collect()
    };
    let mut headings = [
        "TOPIC",
        "PARTITION",
        "START",
        "NEXT",
        "READY",
        "LOCKED",
        "DELAYED",
        "DYING",
        "DEAD",
        "LOST",
    ];

    // A job with a letter stays in a partition's count after its retry.
    if queue.dead_waiting.is_some_and(|waiting| waiting != queue.jobs.dead) {
        headings[8] = "DIED";
    }
    text += &table::render(&headings, &Vec::from_iter(queue.partitions.iter().map(row)));
    text.extend(warnings(queue).into_iter().map(|warning| format!("warning: {warning}\n")));
    text
}

/// What keeps a queue from working, as far as its description shows it.
pub fn warnings(queue: &QueueDescription) -> Vec<String> {
    let missing =
        queue.topics.iter().filter(|topic| queue.partitions.iter().all(|one| one.topic != **topic));
    let missing = missing.map(|topic| {
        format!("topic {topic} doesn't exist; a new one of that name is read from its start")
    });
    let uncopied = queue.partitions.iter().find_map(|one| one.trouble.as_ref());
    let uncopied =
        uncopied.map(|why| format!("dead jobs wait for the dead-letter topic: {}", escape(why)));
    let full = queue
        .is_full
        .then(|| "so many jobs are unfinished that, where some wait, only those come".to_owned());
    let hidden = (queue.hidden_topics > 0)
        .then(|| format!("this login may not see {} of its topics", queue.hidden_topics));
    let resume = command("dlog queue alter", &[&queue.queue], "--paused=false");
    let paused = queue.is_paused.then(|| format!("it is paused; `{resume}` resumes it"));
    let blocked = queue.partitions.iter().filter_map(|partition| blocked(queue, partition));
    missing.chain(uncopied).chain(full).chain(paused).chain(blocked).chain(hidden).collect()
}

/// Names the job that holds back a partition of an ordered queue.
fn blocked(queue: &QueueDescription, partition: &QueuePartition) -> Option<String> {
    if !queue.is_ordered {
        return None;
    }
    let first = partition.first_delayed.as_ref()?;
    let job = format!("{}:{}:{}", partition.topic, partition.partition, first.offset.0);
    let reason = first.reason.as_ref().map(|reason| format!(" ({})", escape(reason)));
    let retry = command("dlog queue retry", &[&queue.queue], &format!("--delayed --job {job}"));
    Some(format!(
        "job {job} holds back its partition until its retry in {}{}; `{retry}` runs it now",
        show_duration(first.left),
        reason.unwrap_or_default()
    ))
}
