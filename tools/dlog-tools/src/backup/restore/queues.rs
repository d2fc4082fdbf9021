//! Makes the queues of a backup again. Their starts are committed offsets, and are restored before.

use super::plan::TopicPlan;
use crate::backup::archive::Archive;
use crate::backup::archive::groups::{GroupFile, QueueFile};
use dlog_client::v1::{ConfigureQueueRequest, DeadJobsChange, JobRange, QueueDefinition};
use dlog_client::{Admin, Client, Error, ErrorCode};
use dlog_core::queue::settings::{DEAD_LETTER, FROM};
use dlog_core::text::escape;
use dlog_format::out;
use std::collections::{BTreeMap, BTreeSet};

/// The restored topics, by their names in the backup.
pub type Plans<'a> = BTreeMap<&'a str, &'a TopicPlan>;

/// The cluster's own queue of this name, if it has one.
pub async fn existing(admin: &Admin, queue: &str) -> Result<Option<QueueDefinition>, Error> {
    match admin.queue_definition(queue).await {
        Err(error) if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) => {
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// The plans that may change a queue. A copy under another name doesn't join one that exists, whose
/// workers would do its jobs again.
pub fn joining<'a>(plans: &Plans<'a>, existing: Option<&QueueDefinition>) -> Plans<'a> {
    let joins = |name: &str, plan: &TopicPlan| {
        existing.is_none_or(|queue| plan.name == name || queue.topics.contains(&plan.name))
    };
    plans
        .iter()
        .filter(|(name, plan)| joins(name, plan))
        .map(|(name, plan)| (*name, *plan))
        .collect()
}

/// Says how many finished jobs a queue gets again, since a backup has only its starts.
pub fn warn_of_finished_jobs(
    group: &GroupFile,
    plans: &Plans<'_>,
    existing: Option<&QueueDefinition>,
) {
    let is_new = |plan: &&&TopicPlan| {
        !plan.is_done() || existing.is_none_or(|it| !it.topics.contains(&plan.name))
    };
    let starts =
        group.positions.iter().filter(|at| plans.get(at.topic.as_str()).filter(is_new).is_some());
    let name = escape(&group.group);
    match starts.map(|at| at.finished).sum() {
        Some(0) => {}
        Some(count) => out::note(format!(
            "warning: queue {name} will redeliver up to {count} finished jobs, which follow an \
             unfinished one"
        )),
        None => out::note(format!(
            "warning: queue {name} will redeliver the finished jobs that follow an unfinished one; \
             this backup doesn't count them"
        )),
    }
}

/// Gives a queue the dead jobs before its starts. Those after them are redelivered anyway.
pub async fn restore_dead_jobs(
    client: &Client,
    archive: &Archive,
    group: &GroupFile,
    plans: &Plans<'_>,
) -> anyhow::Result<()> {
    let admin = client.admin();
    let mut jobs = Vec::new();
    for at in group.positions.iter().filter(|at| !at.dead.is_empty()) {
        let Some(plan) = plans.get(at.topic.as_str()).filter(|plan| at.is_in(&plan.topic)) else {
            continue;
        };
        let topic_id = admin.topic_id(&plan.name).await?.0;
        let partition = at.partition;
        let ranges =
            tokio::task::block_in_place(|| restored_ranges(archive, plan, partition, &at.dead))?;
        let ranges = ranges.into_iter().filter(|[first, end]| first < end);
        jobs.extend(ranges.map(|[first, end]| JobRange {
            topic_id,
            partition,
            first,
            end,
            ..JobRange::default()
        }));
    }
    match admin.change_dead_jobs(&group.group, DeadJobsChange::Restore, &jobs).await {
        Err(error) if matches!(error.code(), ErrorCode::Unsupported | ErrorCode::GroupInUse) => {
            out::note(format!(
                "warning: the dead jobs of queue {} were not restored: {error}",
                escape(&group.group)
            ));
            Ok(())
        }
        restored => Ok(restored.map(drop)?),
    }
}

/// The offsets that these ranges of a partition have after the restore.
pub fn restored_ranges(
    archive: &Archive,
    plan: &TopicPlan,
    partition: u32,
    ranges: &[[u64; 2]],
) -> anyhow::Result<Vec<[u64; 2]>> {
    let Some(has) = plan.topic.partitions.get(partition as usize) else { return Ok(Vec::new()) };
    if plan.is_original || plan.keeps_offsets {
        return Ok(ranges.to_vec());
    }
    let saved = Vec::from_iter(BTreeSet::from_iter(ranges.iter().flatten().copied()));
    let restored = BTreeMap::from_iter(saved.iter().zip(archive.records_before_each(
        &plan.topic.name,
        *has,
        &saved,
    )?));
    Ok(ranges.iter().map(|range| range.map(|offset| restored[&offset])).collect())
}

/// Creates a queue, or adds the restored topics to one that `exists`, whose settings then stay.
pub async fn restore(
    admin: &Admin,
    name: &str,
    queue: &QueueFile,
    plans: &Plans<'_>,
    exists: bool,
) -> Result<(), Error> {
    let topics = Vec::from_iter(
        queue.topics.iter().filter_map(|topic| Some(plans.get(topic.as_str())?.name.clone())),
    );
    if topics.is_empty() {
        if exists {
            return Ok(());
        }
        out::note(format!(
            "queue {} is restored for its dead letters, without any of its topics",
            escape(name)
        ));
    }
    let mut settings =
        if exists { admin.queue_definition(name).await?.settings } else { queue.settings.clone() };
    let from = settings.remove(FROM);
    if exists {
        out::note(format!(
            "queue {} exists, and gets the jobs of {} with its own settings",
            escape(name),
            topics.join(", ")
        ));
        settings.clear();
    } else if let Some(topic) = settings.get_mut(DEAD_LETTER)
        && let Some(plan) = plans.get(topic.as_str())
    {
        topic.clone_from(&plan.name);
    }
    if let Some(topic) = settings.get(DEAD_LETTER).filter(|topic| !topic.is_empty())
        && admin.topic_id(topic).await.is_err_and(|error| error.code() == ErrorCode::UnknownTopic)
    {
        out::note(format!(
            "warning: the dead-letter topic {topic} of queue {} doesn't exist",
            escape(name)
        ));
    }
    // In a partition without a start, no job was finished.
    settings.insert(FROM.to_owned(), "earliest".to_owned());
    let change = ConfigureQueueRequest {
        queue: name.to_owned(),
        kafka_defaults: true,
        copied: true,
        ..Default::default()
    };
    match admin.configure_queue(ConfigureQueueRequest { topics, settings, ..change.clone() }).await
    {
        Err(error) if error.code() == ErrorCode::GroupInUse => {
            out::note(format!(
                "queue {} was not restored, because a group of its name has active members",
                escape(name)
            ));
            return Ok(());
        }
        made => made?,
    };
    let settings = BTreeMap::from_iter(from.map(|from| (FROM.to_owned(), from)));
    admin
        .configure_queue(ConfigureQueueRequest {
            settings,
            defaults: vec![FROM.to_owned()],
            ..change
        })
        .await
        .map(drop)
}
