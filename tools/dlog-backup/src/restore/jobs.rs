//! Gives a queue the jobs of a backup.

use super::committed_offsets::{Outcome, restored};
use super::plan::{Plans, TopicPlan};
use crate::archive::groups::{CommittedOffset, GroupFile};
use crate::archive::jobs::JobsFile;
use crate::archive::letters::Offsets;
use dlog_client::v1::{DeadJobsChange, JobRange};
use dlog_client::{Client, ErrorCode};
use dlog_core::text::escape;
use dlog_format::out;
use std::collections::BTreeMap;

/// A queue's saved starts, in the topics that are restored.
pub struct Starts<'a> {
    client: &'a Client,
    queue: &'a str,
    /// The jobs that are dead, and have letters.
    lettered: Vec<&'a Offsets>,
    all: Vec<(&'a TopicPlan, &'a CommittedOffset)>,
    /// Its first offset that was never handed out, where it has one.
    own_next: BTreeMap<(&'a str, u32), u64>,
}

impl<'a> Starts<'a> {
    pub fn new(client: &'a Client, group: &'a GroupFile, plans: &'a Plans<'a>) -> Starts<'a> {
        let with_plan = |at: &'a CommittedOffset| {
            let plan = plans.get(at.topic.as_str()).filter(|plan| at.is_in(&plan.topic))?;
            Some((*plan, at))
        };
        let all = group.positions.iter().filter_map(with_plan).collect();
        let remembered = group.queue.iter().flat_map(|queue| &queue.letters.remembered);
        Starts {
            client,
            queue: &group.group,
            lettered: remembered.map(|[_, jobs]| jobs).collect(),
            all,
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
            let is_empty = !plan.is_done() && plan.is_empty();
            let (Some(own), false) = (own(plan, at), is_empty) else { continue };
            if restored(plan, at).is_none_or(|start| start.offset <= own.next.0) {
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
            let Some(mut jobs) = restored_jobs(plan, at) else { continue };
            let topic_id = admin.topic_id(&plan.name).await?.0;
            let topic = plan.name.clone();
            let place =
                JobRange { topic, topic_id, partition: at.partition, ..JobRange::default() };
            let own_next = self.own_next.get(&(at.topic.as_str(), at.partition)).copied();
            let mut messages = Vec::new();
            if own_next > Some(0) {
                jobs.name_finished();
                let is_here = |it: &&&Offsets| it.topic == at.topic && it.partition == at.partition;
                let lettered = self.lettered.iter().filter(is_here).map(|it| it.first..it.end);
                messages = jobs.final_messages(&place, lettered.collect());
            }
            // A queue that a later backup has brought further takes only those.
            if own_next <= Some(jobs.next) || !plan.is_past_backup(at.partition) {
                messages.splice(..0, jobs.into_messages(&place));
            }
            if !messages.is_empty() {
                count += admin.restore_jobs(self.queue, &messages).await?;
            }
        }
        Ok(if count > 0 { Outcome::Moved } else { Outcome::Unchanged })
    }

    /// Adds the dead jobs before the starts that a mirror has set.
    pub async fn restore_all_dead(&self) -> anyhow::Result<()> {
        let admin = self.client.admin();
        let mut dead = Vec::new();
        for (plan, at) in self.all.iter().filter(|(_, at)| !at.dead.is_empty()) {
            let topic_id = admin.topic_id(&plan.name).await?.0;
            let partition = at.partition;
            let jobs = restored_jobs(plan, at).unwrap_or_default();
            let range = |[first, end]: [u64; 2]| JobRange {
                topic_id,
                partition,
                first,
                end,
                ..JobRange::default()
            };
            dead.extend(jobs.dead().into_iter().map(range));
        }
        match admin.change_dead_jobs(self.queue, DeadJobsChange::Restore, &dead).await {
            Err(error) if error.code() == ErrorCode::GroupInUse => {
                let name = escape(self.queue);
                out::note(format!(
                    "warning: the dead jobs of queue {name} were not restored: {error}"
                ));
            }
            restored => _ = restored?,
        }
        Ok(())
    }
}

/// `None` if the backup lacks the partition.
fn restored_jobs(plan: &TopicPlan, at: &CommittedOffset) -> Option<JobsFile> {
    let end = plan.topic.end(at.partition)?;
    let mut jobs = at.jobs.clone().unwrap_or_else(|| JobsFile::of_start(at.offset, &at.dead));
    // Later records will get the offsets beyond the saved ones, and must be new jobs.
    if !plan.is_original {
        jobs.end_at(jobs.next.min(end));
    }
    Some(jobs)
}
