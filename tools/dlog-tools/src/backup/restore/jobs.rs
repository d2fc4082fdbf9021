//! Gives a queue the jobs of a backup, at the offsets that their records have after the restore.

use super::committed_offsets::{Outcome, restore_one, restored};
use super::plan::{Plans, TopicPlan};
use crate::backup::archive::Archive;
use crate::backup::archive::groups::{CommittedOffset, GroupFile};
use crate::backup::archive::jobs::JobsFile;
use dlog_client::v1::{DeadJobsChange, JobRange};
use dlog_client::{Client, ErrorCode};
use dlog_core::text::escape;
use dlog_format::out;
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::block_in_place;

/// A queue's saved starts, in the topics that are restored.
pub struct Starts<'a> {
    client: &'a Client,
    archive: &'a Archive,
    queue: &'a str,
    plans: &'a Plans<'a>,
    all: Vec<(&'a TopicPlan, &'a CommittedOffset)>,
    /// Those that the cluster's queue has reached by itself.
    reached: BTreeSet<(&'a str, u32)>,
    /// Its first offset that was never handed out, where it has one.
    own_next: BTreeMap<(&'a str, u32), u64>,
}

impl<'a> Starts<'a> {
    pub fn new(
        client: &'a Client,
        archive: &'a Archive,
        group: &'a GroupFile,
        plans: &'a Plans<'a>,
    ) -> Starts<'a> {
        let with_plan = |at: &'a CommittedOffset| {
            let plan = plans.get(at.topic.as_str()).filter(|plan| at.is_in(&plan.topic))?;
            Some((*plan, at))
        };
        let all = group.positions.iter().filter_map(with_plan).collect();
        Starts {
            client,
            archive,
            queue: &group.group,
            plans,
            all,
            reached: BTreeSet::new(),
            own_next: BTreeMap::new(),
        }
    }

    /// Where a queue that exists has come further, it knows better which jobs are finished or dead.
    /// Its start says nothing there, since a retry moves that back.
    pub async fn compare(&mut self) -> anyhow::Result<()> {
        let known = self.client.admin().describe_queue(self.queue).await?.partitions;
        let own = |plan: &TopicPlan, at: &CommittedOffset| {
            known.iter().find(|own| own.topic == plan.name && own.partition == at.partition)
        };
        self.all.retain(|(plan, at)| !plan.is_original || own(plan, at).is_none());
        let mut left_dead = 0;
        for (plan, at) in &self.all {
            if let Some(own) = own(plan, at) {
                self.own_next.insert((&at.topic, at.partition), own.next.0);
            }
            // An earlier run may have ended between the starts and the dead jobs.
            let is_empty = !plan.is_done() && plan.missing_records() == plan.topic.records();
            let (Some(own), false) = (own(plan, at), is_empty) else { continue };
            let start = block_in_place(|| restored(self.archive, plan, at))?;
            if start.is_none_or(|start| start.offset <= own.next.0) {
                self.reached.insert((&at.topic, at.partition));
                let dead = at.dead.iter().map(|[first, end]| end - first).sum::<u64>();
                if plan.is_done() && dead > own.jobs.dead {
                    left_dead += dead;
                }
            }
        }
        if left_dead > 0 {
            out::note(format!(
                "queue {} keeps its own dead jobs; to get the backup's {left_dead} instead, delete \
                 it and restore again",
                escape(self.queue)
            ));
        }
        Ok(())
    }

    /// The queue may have workers.
    pub async fn restore_jobs(&self) -> anyhow::Result<Outcome> {
        let admin = self.client.admin();
        let mut count = 0;
        for (plan, at) in &self.all {
            let Some(mut jobs) = block_in_place(|| restored_jobs(self.archive, plan, at))? else {
                continue;
            };
            match self.own_next.get(&(at.topic.as_str(), at.partition)) {
                // The queue has come further than this backup, perhaps by a later one.
                Some(next) if *next > jobs.next => continue,
                Some(1..) => jobs.name_finished(),
                _ => {}
            }
            let topic_id = admin.topic_id(&plan.name).await?.0;
            let topic = plan.name.clone();
            let place =
                JobRange { topic, topic_id, partition: at.partition, ..JobRange::default() };
            count += admin.restore_jobs(self.queue, &jobs.into_messages(&place)).await?;
        }
        Ok(if count > 0 { Outcome::Moved } else { Outcome::Unchanged })
    }

    /// Below level 10, a queue without workers takes the starts, and the dead jobs before them.
    pub async fn restore_starts(&self) -> anyhow::Result<Outcome> {
        let ahead = || {
            self.all
                .iter()
                .filter(|(_, at)| !self.reached.contains(&(at.topic.as_str(), at.partition)))
        };
        let starts = Vec::from_iter(ahead().map(|(_, at)| *at));
        let outcome =
            restore_one(self.client, self.archive, self.queue, starts, self.plans).await?;
        let admin = self.client.admin();
        let mut dead = Vec::new();
        for (plan, at) in Vec::from_iter(ahead().filter(|(_, at)| !at.dead.is_empty())) {
            let topic_id = admin.topic_id(&plan.name).await?.0;
            let partition = at.partition;
            let ranges =
                block_in_place(|| restored_ranges(self.archive, plan, partition, &at.dead))?;
            for [first, end] in ranges.into_iter().filter(|[first, end]| first < end) {
                dead.push(JobRange { topic_id, partition, first, end, ..JobRange::default() });
            }
        }
        match admin.change_dead_jobs(self.queue, DeadJobsChange::Restore, &dead).await {
            Err(error)
                if matches!(error.code(), ErrorCode::Unsupported | ErrorCode::GroupInUse) =>
            {
                let name = escape(self.queue);
                out::note(format!(
                    "warning: the dead jobs of queue {name} were not restored: {error}"
                ));
            }
            restored => _ = restored?,
        }
        Ok(outcome)
    }
}

/// `None` if the backup lacks the partition.
fn restored_jobs(
    archive: &Archive,
    plan: &TopicPlan,
    at: &CommittedOffset,
) -> anyhow::Result<Option<JobsFile>> {
    let Some(has) = plan.topic.partitions.get(at.partition as usize) else { return Ok(None) };
    let mut jobs = at.jobs.clone().unwrap_or_else(|| JobsFile::of_start(at.offset, &at.dead));
    // Later records will get the offsets beyond the saved ones, and must be new jobs.
    if !plan.is_original {
        jobs.end_at(jobs.next.min(plan.topic.offsets(has).end));
    }
    let mut bounds = Vec::from_iter(jobs.ranges.iter().map(|range| [range.first, range.end]));
    bounds.push([jobs.next; 2]);
    let bounds = restored_ranges(archive, plan, at.partition, &bounds)?;
    for (range, [first, end]) in jobs.ranges.iter_mut().zip(&bounds) {
        range.first = *first;
        range.end = *end;
    }
    jobs.end_at(bounds[bounds.len() - 1][0]);
    Ok(Some(jobs))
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
