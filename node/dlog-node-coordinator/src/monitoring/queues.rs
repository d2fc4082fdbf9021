//! Counts the jobs of the queues that this node coordinates, for their descriptions, metrics and
//! health.

mod letters;
mod warnings;

pub use letters::letter_topics;
pub use warnings::issues;

use crate::state::context::CoordinatorContext;
use crate::state::{Groups, MeasuredPartition, MeasuredQueue};
use dlog_core::Offset;
use dlog_core::queue::rules::TopicFacts;
use dlog_core::queue::{Settings, outlasts_retention};
use dlog_groups::queue::exchange::{Exchange, Offer, Span};
use dlog_groups::queue::{Answer, Definition, Dropped, LetterChange, Progress, Request, Status};
use dlog_groups::request::Partition;
use dlog_node::api::coordinators::unread::{self, Place};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::v1::{
    DescribeQueueResponse, JobCounts, QueueDefinition, QueuePartition, UnreadRecords,
};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub fn definition(queue: &str, Definition { topics, own, .. }: Definition) -> QueueDefinition {
    QueueDefinition { queue: queue.to_owned(), topics: topics.into_iter().collect(), settings: own }
}

pub fn topic_facts(topic: &TopicInfo) -> TopicFacts<'_> {
    TopicFacts {
        name: &topic.name,
        is_compacted: topic.settings.cleanup_policy().compacts(),
        is_mirror: topic.settings.mirrors().is_some(),
        age_limit_ms: topic.settings.age_limit(),
    }
}

/// A topic's `retention.ms`, if that is too short for the delays that a queue allows.
fn short_retention_ms(topic: &TopicInfo, settings: &Settings) -> Option<u64> {
    topic
        .settings
        .age_limit()
        .filter(|ms| outlasts_retention(settings.delay_max, Duration::from_millis(*ms)))
}

/// Nobody knows how long a limit in bytes keeps a record, so that counts once jobs wait. So does a
/// limit on delays that nobody has chosen.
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
            (Some(ms), _) if has_delayed || !settings.has_default_limit => {
                format!("retention.ms={ms}")
            }
            (_, Some(bytes)) if has_delayed => format!("retention.bytes={bytes}"),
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

async fn ask(context: &CoordinatorContext, request: Request) -> Option<Answer> {
    let queue = request.queue().to_owned();
    match context.ask_group(&queue, dlog_groups::Request::Queue(Box::new(request))).await {
        Ok(Ok(dlog_groups::Answer::Queue(answer))) => Some(*answer),
        _ => None,
    }
}

pub async fn status(context: &CoordinatorContext, queue: &str) -> Option<Status> {
    let Answer::Status(status) = ask(context, Request::Status { queue: queue.to_owned() }).await?
    else {
        return None;
    };
    Some(status)
}

/// Since when a partition's oldest ready job has waited: a retry since it became due, and a new one
/// since its time stamp. `new` is about the records from `progress.next` on.
pub fn ready_since_ms(progress: &Progress, new: Option<&UnreadRecords>) -> Option<i64> {
    retry_since_ms(progress).into_iter().chain(new.and_then(|new| new.since_ms)).min()
}

fn retry_since_ms(progress: &Progress) -> Option<i64> {
    progress.due_for.map(|waited| wall_clock().0 - waited.as_millis() as i64)
}

fn measure(part: &Part, new: Option<&UnreadRecords>) -> MeasuredPartition {
    let Progress { start, next, ref first_delayed, .. } = part.progress;
    let end = new.map_or(next, |new| new.high_watermark.max(next));
    let left = first_delayed.as_ref().map(|job| job.left).unwrap_or_default();
    MeasuredPartition {
        topic: part.name.clone(),
        start,
        new: Span::new(part.partition, next..end),
        new_since_ms: new.and_then(|new| new.since_ms),
        retry_since_ms: retry_since_ms(&part.progress),
        unexamined: 0,
        first_delayed: first_delayed.clone(),
        due_ms: wall_clock().0 + left.as_millis() as i64,
    }
}

/// Describes queues, with the records that the leaders of their partitions have.
pub async fn survey(
    context: &Arc<CoordinatorContext>,
    mut queues: Vec<(String, Status)>,
) -> Vec<MeasuredQueue> {
    let catalogue = context.node.catalogue();
    let find = async |queues: &[(String, Status)]| {
        let parts = queues.iter().flat_map(|(_, status)| parts(&catalogue, status));
        let letters = queues.iter().flat_map(|(_, status)| letters::places(&catalogue, status));
        unread::find(&context.node, parts.map(|part| part.place).chain(letters).collect()).await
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
        settings: Some(status.definition.settings.clone()),
        short_retention: short_retention(catalogue, &status),
        ..MeasuredQueue::default()
    };
    let mut sum = JobCounts { ready: Some(0), ..JobCounts::default() };
    let mut partitions = Vec::new();
    for part in parts(catalogue, &status) {
        measured.partitions.push(measure(&part, found.get(&part.place)));
        let Part { name, partition, progress, place } = part;
        measured.kept += progress.kept;
        measured.died += progress.dead + progress.revived;
        measured.dropped += progress.dropped;
        measured.dropped_ms = measured.dropped_ms.max(progress.dropped_ms);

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
pub async fn survey_all(context: &Arc<CoordinatorContext>) -> Vec<MeasuredQueue> {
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
