//! The warnings of health about queues.

use crate::state::Groups;
use crate::state::{MeasuredPartition, MeasuredQueue};
use dlog_core::queue::warning_of_seconds;
use dlog_core::{text, units};
use dlog_groups::queue::WaitingJob;
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::v1::{JobCounts, NodeTrouble};
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::time::Duration;

/// How long health warns of lost and dropped jobs. Their counts stay.
const LOSS_SHOWN_MS: i64 = 24 * 3_600_000;
/// Health warns of a ready job that has waited for so long.
const BEHIND_AFTER_MS: i64 = 3_600_000;
/// Health warns of a job that holds back an ordered partition with such a delay.
const BLOCKED_FOR: Duration = Duration::from_secs(60);

/// A warning's code, detail and next step.
type Warning = (&'static str, String, String);

/// Warnings about the queues here, as last measured.
pub fn issues(groups: &Groups) -> Vec<NodeTrouble> {
    let queues = groups.queues();
    let of_kind = |kind: fn(&str, &MeasuredQueue) -> Option<Warning>| {
        let issues = queues.iter().filter_map(move |measured| {
            let queue = &measured.described.definition.as_ref()?.queue;
            Some(trouble(queue, kind(queue, measured)?))
        });
        issues.take(REASONS_PER_CODE_MAX)
    };
    let kinds = [
        uncopied,
        full,
        half_full,
        deletes_delayed,
        lost,
        dropped,
        dead,
        uncounted,
        blocked,
        behind,
    ];
    kinds.into_iter().flat_map(of_kind).chain(in_seconds(groups)).collect()
}

fn trouble(queue: &str, (code, detail, next): Warning) -> NodeTrouble {
    let subject = format!("queue {}", text::escape(queue));
    NodeTrouble { code: code.into(), subject, detail, next, warning: true }
}

/// The leader of a partition finds these, and not the coordinator.
fn in_seconds(groups: &Groups) -> impl Iterator<Item = NodeTrouble> {
    let recent = groups.times_in_seconds.recent().into_iter();
    recent.take(REASONS_PER_CODE_MAX).map(|(queue, job, time)| {
        let detail = format!("in job {job}, {}", warning_of_seconds(time));
        let next = "correct its producer; this warning ends an hour after the last such job";
        trouble(&queue, ("queue_time_in_seconds", detail, next.to_owned()))
    })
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
        "where jobs wait, it hands out only those, since its coordinator keeps too many: \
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
    let next = "increase the retention, set retention.discard=new, or add workers unless the jobs \
                were delayed; this warning ends a day after the last loss";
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

/// The job that holds back later ones in a partition of an ordered queue.
fn blocker<'a>(
    measured: &MeasuredQueue,
    partition: &'a MeasuredPartition,
) -> Option<&'a WaitingJob> {
    let is_ordered = measured.settings.as_ref().is_some_and(|settings| settings.is_ordered);
    if is_ordered && partition.ready_since_ms().is_some() {
        partition.first_delayed.as_ref()
    } else {
        None
    }
}

/// The age of a ready job that has waited too long.
fn late_ms(since_ms: Option<i64>) -> Option<i64> {
    Some(wall_clock().0.saturating_sub(since_ms?)).filter(|age| *age > BEHIND_AFTER_MS)
}

fn blocked(queue: &str, measured: &MeasuredQueue) -> Option<Warning> {
    let mut all = measured.partitions.iter().filter_map(|partition| {
        let job = blocker(measured, partition)?;
        let is_long = job.delay >= BLOCKED_FOR || late_ms(partition.ready_since_ms()).is_some();
        is_long.then_some((partition, job))
    });
    let (partition, first) = all.next()?;
    let job = format!("{}:{}:{}", partition.topic, first.job.index, first.job.first);
    let mut detail = format!(
        "job {job} holds back its partition until its retry in {}",
        units::show_duration(first.left)
    );
    if let others @ 1.. = all.count() {
        detail += &format!(", and {others} more partitions wait likewise");
    }
    let flags = format!("--delayed --job {job}");
    let [retry, discard] =
        ["dlog queue retry", "dlog queue discard"].map(|it| text::command(it, &[queue], &flags));
    let next = format!("remove the cause, and run `{retry}`; or give it up with `{discard}`");
    Some(("queue_blocked", detail, next))
}

fn behind(queue: &str, measured: &MeasuredQueue) -> Option<Warning> {
    let free =
        measured.partitions.iter().filter(|partition| blocker(measured, partition).is_none());
    let age_ms = late_ms(free.filter_map(MeasuredPartition::ready_since_ms).min())?;
    let detail = format!("its oldest ready job is {} minutes old", age_ms / 60_000);
    let describe = text::command("dlog queue describe", &[queue], "");
    let next = if measured.settings.as_ref().is_some_and(|settings| settings.is_paused) {
        let resume = text::command("dlog queue alter", &[queue], "--paused=false");
        format!("it is paused; `{resume}` resumes it")
    } else {
        format!("start or add workers; `{describe}` counts the jobs")
    };
    Some(("queue_behind", detail, next))
}
