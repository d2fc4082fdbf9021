//! Gives the queue of a mirror the jobs that its source has, as a restore would.

use super::committed_offsets::restored;
use super::jobs::Starts;
use super::letters;
use super::plan::{TopicPlan, by_name};
use crate::archive::TopicFile;
use crate::archive::batches::Extent;
use crate::archive::groups::GroupFile;
use crate::archive::letters::LettersFile;
use dlog_client::Client;
use dlog_client::v1::{CommitPositionsRequest, DeadJobsChange};
use dlog_core::TopicId;
use dlog_format::queue_losses::dead_jobs;
use std::collections::BTreeSet;

/// A topic that is a mirror.
pub struct Mirrored(TopicPlan);

impl Mirrored {
    /// `ends` says how far each partition is copied.
    pub fn new(name: &str, source: TopicId, copy: TopicId, ends: &[u64]) -> Mirrored {
        let extent = |(partition, end): (u32, &u64)| Extent {
            next_offset: *end,
            ..Extent::empty(partition)
        };
        let partitions = (0..).zip(ends).map(extent).collect();
        let name = name.to_owned();
        let topic =
            TopicFile { name: name.clone(), id: source.0, partitions, ..TopicFile::default() };
        Mirrored(TopicPlan { name, topic, there: Some(copy), ..TopicPlan::default() })
    }
}

/// Replaces the queue's jobs in these topics. No worker may have used it.
pub async fn copy_jobs(
    client: &Client,
    queue: &GroupFile,
    topics: &[Mirrored],
) -> anyhow::Result<()> {
    let admin = client.admin();
    let plans = by_name(topics.iter().map(|topic| &topic.0));
    let starts =
        queue.positions.iter().filter_map(|at| restored(plans.get(at.topic.as_str())?, at));
    let positions = Vec::from_iter(starts);
    if positions.is_empty() {
        return Ok(());
    }
    let ids = positions
        .iter()
        .filter_map(|at| Some((at.topic.clone(), plans[at.topic.as_str()].there?.0)));
    let topic_ids = ids.collect();
    let group = queue.group.clone();
    let seek = CommitPositionsRequest { group, membership: None, positions, topic_ids };
    // A seek to the start itself makes all later jobs new again. The source may have retried some.
    admin.commit_copied(seek.clone()).await?;
    admin.commit_copied(seek).await?;
    let starts = Starts::new(client, queue, &plans);
    starts.restore_jobs().await?;

    let mut own = dead_jobs(&admin, &queue.group).await?;
    own.retain(|jobs| plans.contains_key(jobs.topic.as_str()));
    let wanted = queue.positions.iter().filter(|at| plans.contains_key(at.topic.as_str()));
    let wanted =
        wanted.flat_map(|at| at.dead.iter().map(move |range| (&at.topic, at.partition, *range)));
    let present = own.iter().map(|jobs| (&jobs.topic, jobs.partition, [jobs.first, jobs.end]));
    if BTreeSet::from_iter(wanted) != BTreeSet::from_iter(present) {
        admin.change_dead_jobs(&queue.group, DeadJobsChange::Discard, &own).await?;
        starts.restore_all_dead().await?;
    }
    Ok(())
}

/// Tells the queue which letters were retried or discarded, which is for good. Before a promotion
/// it also learns the jobs of those that wait.
pub async fn copy_letters(
    client: &Client,
    queue: &GroupFile,
    topics: &[Mirrored],
    is_last: bool,
) -> anyhow::Result<()> {
    let Some(all) = queue.queue.as_ref().map(|queue| &queue.letters) else { return Ok(()) };
    let settled = LettersFile { settled: all.settled.clone(), ..LettersFile::default() };
    let file = if is_last { all } else { &settled };
    let plans = by_name(topics.iter().map(|topic| &topic.0));
    letters::add(&client.admin(), &queue.group, file, &plans, false).await
}
