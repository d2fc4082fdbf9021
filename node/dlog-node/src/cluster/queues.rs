//! Counts the jobs of the queues that this node coordinates, for their descriptions, metrics and
//! health.

mod letters;

pub use letters::letter_topics;

use super::unread::{self, Place};
use crate::base::clock::wall_clock;
use crate::state::context::NodeContext;
use crate::state::groups::{Groups, MeasuredQueue};
use dlog_core::queue::{Settings, outlasts_retention};
use dlog_core::{Offset, text};
use dlog_groups::queue::exchange::{Exchange, Offer, Span};
use dlog_groups::queue::{Answer, Definition, Dropped, LetterChange, Progress, Request, Status};
use dlog_groups::request::Partition;
use dlog_protocol::v1::{
    DescribeQueueResponse, JobCounts, NodeTrouble, QueueDefinition, QueuePartition, UnreadRecords,
};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long health warns of lost and dropped jobs. Their counts stay.
const LOSS_SHOWN_MS: i64 = 24 * 3_600_000;
/// Health warns of a ready job that has waited for so long.
const BEHIND_AFTER_MS: i64 = 3_600_000;

pub fn definition(queue: &str, Definition { topics, own, .. }: Definition) -> QueueDefinition {
    QueueDefinition { queue: queue.to_owned(), topics: topics.into_iter().collect(), settings: own }
}

/// A topic's `retention.ms`, if that is too short for the delays that a queue allows.
pub fn short_retention_ms(topic: &TopicInfo, settings: &Settings) -> Option<u64> {
    topic
        .settings
        .age_limit()
        .filter(|ms| outlasts_retention(settings.delay_max, Duration::from_millis(*ms)))
}

/// Nobody knows how long a limit in bytes keeps a record, so that counts once jobs wait.
fn short_retention(catalogue: &Catalogue, status: &Status) -> Option<(String, String)> {
    let Definition { topics, settings, .. } = &status.definition;
    if settings.delay_max.is_zero() {
        return None;
    }
    topics.iter().filter_map(|name| catalogue.topic_by_name(name)).find_map(|topic| {
        let has_delayed =
            status.partitions.iter().any(|((id, _), it)| *id == topic.topic && it.delayed > 0);
        let setting = match (short_retention_ms(topic, settings), topic.settings.retention_bytes())
        {
            (Some(ms), _) => format!("retention.ms={ms}"),
            (None, Some(bytes)) if has_delayed => format!("retention.bytes={bytes}"),
            _ => return None,
        };
        Some((topic.name.to_string(), setting))
    })
}

/// One partition of a queue's topics.
struct Part {
    name: String,
    partition: Partition,
    progress: Progress,
    place: Place,
}

fn parts(catalogue: &Catalogue, status: &Status) -> Vec<Part> {
    let topics = status.definition.topics.iter().filter_map(|name| catalogue.topic_by_name(name));
    let all = topics
        .flat_map(|topic| catalogue.partitions_of(topic.topic).map(move |info| (topic, info)));
    let parts = all.map(|(topic, info)| {
        let partition = (topic.topic, info.index);
        let progress = status.partitions.get(&partition).cloned().unwrap_or_default();
        Part {
            name: topic.name.to_string(),
            partition,
            place: (info.log, Offset(progress.next)),
            progress,
        }
    });
    parts.collect()
}

async fn ask(context: &NodeContext, request: Request) -> Option<Answer> {
    let queue = request.queue().to_owned();
    match context.ask_group(&queue, dlog_groups::Request::Queue(Box::new(request))).await {
        Ok(Ok(dlog_groups::Answer::Queue(answer))) => Some(*answer),
        _ => None,
    }
}

pub async fn status(context: &NodeContext, queue: &str) -> Option<Status> {
    let Answer::Status(status) = ask(context, Request::Status { queue: queue.to_owned() }).await?
    else {
        return None;
    };
    Some(status)
}

/// Since when a partition's oldest ready job has waited: a retry since it became due, and a new one
/// since its time stamp. `new` is about the records from `progress.next` on.
pub fn ready_since_ms(progress: &Progress, new: Option<&UnreadRecords>) -> Option<i64> {
    let due_ms = progress.due_for.map(|waited| wall_clock().0 - waited.as_millis() as i64);
    due_ms.into_iter().chain(new.and_then(|new| new.since_ms)).min()
}

/// Describes queues, with the records that the leaders of their partitions have.
pub async fn survey(
    context: &Arc<NodeContext>,
    mut queues: Vec<(String, Status)>,
) -> Vec<MeasuredQueue> {
    let catalogue = context.catalogue();
    let find = async |queues: &[(String, Status)]| {
        let parts = queues.iter().flat_map(|(_, status)| parts(&catalogue, status));
        let letters = queues.iter().flat_map(|(_, status)| letters::places(&catalogue, status));
        unread::find(context, parts.map(|part| part.place).chain(letters).collect()).await
    };
    let mut found = find(&queues).await;
    let mut has_moved = false;
    for (queue, known) in &mut queues {
        let ranges = letters::deleted(&catalogue, known, &found);
        if !ranges.is_empty() {
            ask(
                context,
                Request::ChangeLetters {
                    queue: queue.clone(),
                    change: LetterChange::Expire,
                    ranges,
                },
            )
            .await;
            *known = status(context, queue).await.unwrap_or_else(|| known.clone());
            has_moved = true;
        }
        // A queue that no worker asks would never learn of what retention has deleted.
        let offers = Vec::from_iter(
            parts(&catalogue, known).into_iter().filter_map(|part| overtaken(part, &found)),
        );
        if !offers.is_empty() {
            ask(
                context,
                Request::Exchange(Exchange { queue: queue.clone(), offers, ..Exchange::default() }),
            )
            .await;
            *known = status(context, queue).await.unwrap_or_else(|| known.clone());
            has_moved = true;
        }
    }
    if has_moved {
        found = find(&queues).await;
    }
    queues.into_iter().map(|(queue, status)| describe(&queue, &catalogue, status, &found)).collect()
}

/// An offer that tells a queue of a log start that has passed its own, or a dead job.
fn overtaken(part: Part, found: &BTreeMap<Place, UnreadRecords>) -> Option<Offer> {
    let first = part.progress.start.min(part.progress.first_kept.unwrap_or(u64::MAX));
    let found = found.get(&part.place).filter(|found| found.log_start > first)?;
    let span = Span::new(part.partition, found.log_start..found.log_start);
    Some(Offer {
        name: part.name,
        span,
        stable_end: found.log_start,
        hidden: found.hidden_below_start,
    })
}

fn describe(
    queue: &str,
    catalogue: &Catalogue,
    status: Status,
    found: &BTreeMap<Place, UnreadRecords>,
) -> MeasuredQueue {
    // The coordinator learns of a deleted topic only later.
    let deleted =
        status.partitions.iter().filter(|((topic, _), _)| catalogue.was_topic_deleted(*topic));
    let dropped = deleted
        .map(|(_, it)| Dropped::with_topic(it, wall_clock().0))
        .fold(status.dropped, Dropped::plus);
    let mut measured = MeasuredQueue {
        dropped: dropped.count,
        dropped_ms: dropped.at_ms,
        kept: status.remembered + status.counted,
        counted: status.counted,
        uncounted: letters::uncounted(catalogue, &status, found),
        letter_topics: letter_topics(catalogue, &status),
        is_half_full: status.is_half_full,
        short_retention: short_retention(catalogue, &status),
        ..MeasuredQueue::default()
    };
    let mut sum = JobCounts { ready: Some(0), ..JobCounts::default() };
    let mut partitions = Vec::new();
    for Part { name, partition, progress, place } in parts(catalogue, &status) {
        measured.kept += progress.kept;
        measured.died += progress.dead + progress.revived;
        measured.dropped += progress.dropped;
        measured.dropped_ms = measured.dropped_ms.max(progress.dropped_ms);
        let since_ms = ready_since_ms(&progress, found.get(&place));
        measured.ready_since_ms = measured.ready_since_ms.into_iter().chain(since_ms).min();
        let Progress {
            start, next, due, delayed, locked, dying, dead, lost, lost_ms, trouble, ..
        } = progress;
        let new = |found: &UnreadRecords| {
            found
                .high_watermark
                .saturating_sub(next.max(found.log_start))
                .saturating_sub(found.removed)
        };
        let ready = found.get(&place).map(|found| due + new(found));
        sum.ready = sum.ready.zip(ready).map(|(sum, ready)| sum + ready);
        sum.locked += locked;
        sum.delayed += delayed;
        sum.dying += dying;
        sum.dead += dead;
        sum.lost += lost;
        let jobs = Some(JobCounts { ready, locked, delayed, dying, dead, lost });
        let trouble = trouble.unwrap_or_default();
        partitions.push(QueuePartition {
            topic: name,
            partition: partition.1.0,
            start,
            next,
            jobs,
            trouble,
            lost_ms,
        });
    }
    let definition = Some(definition(queue, status.definition));
    let described = DescribeQueueResponse {
        definition,
        jobs: Some(sum),
        partitions,
        full: status.is_full,
        hidden_topics: 0,
    };
    // The jobs of restored and mirrored letters have died elsewhere.
    MeasuredQueue { described, died: measured.died.max(measured.kept), ..measured }
}

/// Surveys all queues here.
pub async fn survey_all(context: &Arc<NodeContext>) -> Vec<MeasuredQueue> {
    let mut queues = Vec::new();
    for listed in Groups::list_here(context, None)
        .await
        .into_values()
        .flatten()
        .filter(|listed| listed.is_queue)
    {
        queues.extend(status(context, &listed.group).await.map(|status| (listed.group, status)));
    }
    if queues.is_empty() { Vec::new() } else { survey(context, queues).await }
}

/// A warning's code, detail and next step.
type Warning = (&'static str, String, String);

/// Warnings about the queues here, as last measured.
pub fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let queues = context.groups.queues();
    let of_kind = |kind: fn(&str, &MeasuredQueue) -> Option<Warning>| {
        let issues = queues.iter().filter_map(move |measured| {
            let queue = &measured.described.definition.as_ref()?.queue;
            let (code, detail, next) = kind(queue, measured)?;
            Some(NodeTrouble {
                code: code.into(),
                subject: format!("queue {}", text::escape(queue)),
                detail,
                next,
                warning: true,
            })
        });
        issues.take(REASONS_PER_CODE_MAX)
    };
    [uncopied, full, half_full, deletes_delayed, lost, dropped, dead, uncounted, behind]
        .into_iter()
        .flat_map(of_kind)
        .collect()
}

fn uncopied(queue: &str, MeasuredQueue { described, .. }: &MeasuredQueue) -> Option<Warning> {
    let why = &described.partitions.iter().find(|partition| !partition.trouble.is_empty())?.trouble;
    let detail = format!(
        "{} dead jobs can't be copied to its dead-letter topic: {why}",
        described.jobs?.dying
    );
    let alter = text::command("dlog queue alter", &[queue], "--dead-letter TOPIC");
    Some((
        "queue_dead_letters_wait",
        detail,
        format!("remove that cause, or choose another topic: `{alter}`"),
    ))
}

fn full(queue: &str, MeasuredQueue { described, .. }: &MeasuredQueue) -> Option<Warning> {
    let JobCounts { delayed, dying, .. } = described.jobs?;
    if !described.full {
        return None;
    }
    let detail = format!(
        "it hands out only retries, since its coordinator keeps too many unfinished jobs: \
         {delayed} of its own are delayed, and {dying} dying"
    );
    let describe = text::command("dlog queue describe", &[queue], "");
    Some((
        "queue_full",
        detail,
        format!("delay fewer jobs, or find out why they fail; `{describe}` counts them"),
    ))
}

fn half_full(
    queue: &str,
    MeasuredQueue { described, is_half_full, .. }: &MeasuredQueue,
) -> Option<Warning> {
    let JobCounts { delayed, dying, .. } = described.jobs?;
    if !*is_half_full || described.full {
        return None;
    }
    let detail = format!(
        "half of the room for unfinished jobs is used, and at the limit new jobs wait: {delayed} \
         of its own are delayed, and {dying} dying"
    );
    let describe = text::command("dlog queue describe", &[queue], "");
    Some((
        "queue_half_full",
        detail,
        format!("delay fewer jobs, or find out why they fail; `{describe}` counts them"),
    ))
}

fn deletes_delayed(_: &str, measured: &MeasuredQueue) -> Option<Warning> {
    let (topic, setting) = measured.short_retention.as_ref()?;
    let detail =
        format!("topic {topic} has {setting}, and may delete jobs while they wait for their time");
    let next = "keep retention.ms at twice the queue's --delay-max or more, and set \
                retention.discard=new beside retention.bytes";
    Some(("queue_retention_short", detail, next.to_owned()))
}

fn lost(_: &str, MeasuredQueue { described, .. }: &MeasuredQueue) -> Option<Warning> {
    let since_ms = wall_clock().0 - LOSS_SHOWN_MS;
    let topic = &described.partitions.iter().find(|partition| partition.lost_ms > since_ms)?.topic;
    let detail = format!(
        "records of topic {topic} were deleted before their jobs were finished; it has lost {} in \
         all",
        described.jobs?.lost
    );
    let next = "add workers, increase the retention, or set retention.discard=new; this warning \
                ends a day after the last loss";
    Some(("queue_lost_jobs", detail, next.to_owned()))
}

fn dropped(queue: &str, measured: &MeasuredQueue) -> Option<Warning> {
    if measured.dropped_ms <= wall_clock().0 - LOSS_SHOWN_MS {
        return None;
    }
    let detail = format!(
        "{} dead jobs can't be retried: their records or letters were deleted, it had no room for \
         them, or the upgrade to 0.6 wasn't finished",
        measured.dropped
    );
    let settings = &measured.described.definition.as_ref()?.settings;
    let cure = match settings
        .get(dlog_core::queue::settings::DEAD_LETTER)
        .filter(|topic| !topic.is_empty())
    {
        Some(topic) => {
            format!("retry dead jobs sooner, or increase the retention of topic {topic}")
        }
        None => {
            format!(
                "`{}` copies all later ones",
                text::command("dlog queue alter", &[queue], "--dead-letter TOPIC")
            )
        }
    };
    Some(("queue_dropped_jobs", detail, format!("{cure}; this warning ends a day after the last")))
}

fn dead(queue: &str, measured: &MeasuredQueue) -> Option<Warning> {
    let mut detail = format!("it has {} dead jobs", Some(measured.kept).filter(|kept| *kept > 0)?);
    if measured.counted > 0 {
        detail += &format!(", and knows {} of them only by their letters", measured.counted);
    }
    let [retry, discard] =
        ["dlog queue retry", "dlog queue discard"].map(|it| text::command(it, &[queue], "--dead"));
    Some((
        "queue_dead_jobs",
        detail,
        format!("remove the cause, and run `{retry}`; or give them up with `{discard}`"),
    ))
}

fn uncounted(queue: &str, measured: &MeasuredQueue) -> Option<Warning> {
    let why = measured.counting_trouble.as_ref()?;
    let detail = format!(
        "it may have dead jobs whose letters are not counted, and expire without a warning: {why}"
    );
    let list = text::command("dlog queue jobs", &[queue], "--state dead");
    Some((
        "queue_dead_letters_uncounted",
        detail,
        format!("if this lasts, remove that cause; `{list}` reads all letters"),
    ))
}

fn behind(queue: &str, measured: &MeasuredQueue) -> Option<Warning> {
    let age_ms = Some(wall_clock().0.saturating_sub(measured.ready_since_ms?))
        .filter(|age| *age > BEHIND_AFTER_MS)?;
    let detail = format!("its oldest ready job is {} minutes old", age_ms / 60_000);
    let describe = text::command("dlog queue describe", &[queue], "");
    Some(("queue_behind", detail, format!("start or add workers; `{describe}` counts the jobs")))
}
