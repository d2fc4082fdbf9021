//! [`Planner`]: compares a backup with the cluster, and makes a [`TopicPlan`] or a [`Refusal`].

use super::comparing::{self, Comparison, Difference, SavedPartition, compare};
use super::plan::{PartitionPlan, TopicPlan};
use super::settings::{are_protected, are_unfinished};
use crate::archive::batches::{Damage, Extent};
use crate::archive::tails::Files;
use crate::archive::{Archive, TopicFile};
use crate::concurrent;
use crate::replicas::Replicas;
use anyhow::Context;
use dlog_client::v1::PartitionOffsets;
use dlog_client::{Client, NewTopic, OffsetsQuery};
use dlog_core::TopicId;
use dlog_core::copy::active_source;
use dlog_core::recovery_gaps::GAP_MIN;
use dlog_core::table::PARTITIONER;
use dlog_core::text::command;
use dlog_format::out;
use std::sync::Arc;
use std::time::Duration;

/// Why a topic that exists can't be restored.
pub struct Refusal {
    pub why: String,
    /// A way out other than another name or cluster.
    pub next: Option<String>,
}

impl Refusal {
    fn of_content(name: &str, why: &str) -> Refusal {
        Refusal {
            why: format!("topic {name} already exists with other content: {why}"),
            next: None,
        }
    }

    fn of_difference(name: &str, partition: u32, difference: &Difference) -> Refusal {
        let delete = command("dlog topic delete", &[name], "");
        let again =
            format!("if only restores have written to it, run `{delete}`, and restore again");
        let next = match difference {
            Difference::Renumbered => Some(again),
            Difference::PassedTransaction => {
                Some(format!("{again}; give --standby until the last restore"))
            }
            _ => None,
        };
        Refusal {
            next,
            ..Refusal::of_content(name, &format!("partition {partition} {difference}"))
        }
    }
}

#[derive(Clone)]
pub struct Planner {
    pub client: Client,
    pub archive: Arc<Archive>,
    /// The timeout of one request.
    pub timeout: Duration,
    /// Nodes that can hold replicas.
    pub nodes: u32,
    /// Whether an empty partition gets the records that were trimmed or had expired.
    pub with_deleted: bool,
    /// `--standby`.
    pub is_standby: bool,
}

impl Planner {
    /// The plan for restoring one topic as `name`.
    pub async fn plan(
        self,
        topic: TopicFile,
        name: String,
        there: Option<TopicId>,
    ) -> anyhow::Result<Result<TopicPlan, Refusal>> {
        let admin = self.client.admin();
        let mut plan = self.for_new_topic(topic, &name);
        plan.there = there;
        if let Some(id) = there {
            let marks = admin.offsets(&name, &[], OffsetsQuery::default()).await?;
            if self.is_original(&plan.topic, id, &marks) {
                if let Some(partition) = self.lost_in_recovery(&plan.topic, id, &marks).await? {
                    let why = format!(
                        "{name}/{partition} has lost records of this backup in a forced recovery"
                    );
                    return Ok(Err(Refusal { why, next: None }));
                }
                explain_original(&plan.topic, &marks);
                return Ok(Ok(TopicPlan { is_original: true, unfinished: false, ..plan }));
            }
            if let Some(refusal) = self.plan_rest(&mut plan, id, &marks).await? {
                return Ok(Err(refusal));
            }
            Planner::warn_of_first_records(&plan);
        } else {
            let checked = admin.create_topic(NewTopic { dry_run: true, ..plan.new_topic() }).await;
            checked.with_context(|| format!("can't create topic {name}"))?;
        }
        tokio::task::block_in_place(|| count_records(&mut plan))?;
        if plan.new_partitions > 0 {
            let checked = admin.add_partitions(&name, plan.partitions.len() as u32, true).await;
            checked.with_context(|| format!("can't add partitions to topic {name}"))?;
        }
        Ok(Ok(plan))
    }

    /// Its records are not counted yet.
    fn for_new_topic(&self, mut topic: TopicFile, name: &str) -> TopicPlan {
        let tails = if self.is_standby { std::mem::take(&mut topic.tails) } else { [].into() };
        let partition = |has: &Extent| {
            let files = self.archive.files(&topic, has.partition);
            let log_start = topic.log_start(has.partition);
            let start = match files.first_offset() {
                Some(first) if self.with_deleted => first.min(log_start),
                _ => log_start,
            };
            let offsets = start..topic.end(has.partition).unwrap_or(start);
            PartitionPlan { saved: SavedPartition { files, offsets }, there: 0..0, missing: 0 }
        };
        TopicPlan {
            name: name.to_owned(),
            partitions: topic.partitions.iter().map(partition).collect(),
            unfinished: true,
            replicas: topic.replicas.min(self.nodes),
            deleted_records: Some(0),
            held_back: tails.values().map(|tail| tail.has.records).sum(),
            topic,
            ..TopicPlan::default()
        }
    }

    /// Notes what the cluster's topic has. Returns why it can't be continued, if so.
    async fn plan_rest(
        &self,
        plan: &mut TopicPlan,
        id: TopicId,
        marks: &[PartitionOffsets],
    ) -> anyhow::Result<Option<Refusal>> {
        let config = self.client.admin().describe_topic(&plan.name).await?.config;
        if active_source(&config).is_some() {
            return Ok(Some(Refusal::of_content(&plan.name, "it is a mirror")));
        }
        plan.unfinished = are_unfinished(&config);
        let was_begun = plan.unfinished;
        for (partition, marks) in plan.partitions.iter_mut().zip(marks) {
            partition.there = marks.log_start..marks.high_watermark;
            plan.unfinished |= marks.high_watermark < partition.saved.offsets.end;
        }
        plan.new_partitions = plan.partitions.len().saturating_sub(marks.len()) as u32;
        let is_unused = marks.iter().all(|marks| marks.high_watermark == 0);
        let partitioner = config.get(PARTITIONER).filter(|name| *name != "none");
        plan.stays_table = partitioner.is_some()
            && partitioner == plan.own_settings().get(PARTITIONER)
            && !is_unused;
        plan.is_protected = are_protected(&config);
        plan.settings_there = config.into_keys().collect();
        if let Some(refusal) = self.conflict(plan, id, marks).await? {
            return Ok(Some(refusal));
        }
        // A standby has its protection from the backup.
        let may_change = is_unused || was_begun || are_protected(&plan.topic.config);
        if plan.is_protected && !plan.is_done() && !may_change {
            let lift = command("dlog topic alter", &[&plan.name], "--config protected=false");
            return Ok(Some(Refusal {
                why: format!("topic {} has records and is protected", plan.name),
                next: Some(format!("run `{lift}`, and restore again")),
            }));
        }
        Ok(None)
    }

    fn is_original(&self, topic: &TopicFile, id: TopicId, marks: &[PartitionOffsets]) -> bool {
        let is_same_cluster =
            self.client.cluster_id().is_some_and(|id| id.to_string() == self.archive.cluster_id);
        let reaches = |has: &Extent| {
            marks
                .get(has.partition as usize)
                .is_some_and(|marks| marks.high_watermark >= has.next_offset)
        };
        is_same_cluster && id.0 == topic.id && topic.partitions.iter().all(reaches)
    }

    /// A partition whose log has a gap where the backup has its last record.
    async fn lost_in_recovery(
        &self,
        topic: &TopicFile,
        id: TopicId,
        marks: &[PartitionOffsets],
    ) -> anyhow::Result<Option<u32>> {
        for (has, marks) in
            topic.partitions.iter().zip(marks).filter(|(_, marks)| marks.high_watermark >= GAP_MIN)
        {
            let replicas = self.replicas(&topic.name, id, has.partition)?;
            if replicas
                .read(has.next_offset, marks.high_watermark)
                .find_gaps()
                .await?
                .lost_before(has.next_offset)
                .is_some()
            {
                return Ok(Some(has.partition));
            }
            // The cluster doesn't know the gaps that were made below level 8.
            if has.records > 0 && has.next_offset > marks.log_start.max(marks.compacted_to) {
                let last = replicas.first_batch(has.next_offset - 1..has.next_offset).await?;
                if last.is_none_or(|(header, _)| header.base_offset.0 >= has.next_offset) {
                    return Ok(Some(has.partition));
                }
            }
        }
        Ok(None)
    }

    /// Why the cluster's topic can't be one that a restore of this backup made. A partition that
    /// has records keeps them all, so its start is lowered to the first.
    async fn conflict(
        &self,
        plan: &mut TopicPlan,
        id: TopicId,
        marks: &[PartitionOffsets],
    ) -> anyhow::Result<Option<Refusal>> {
        let is_short = |it: &PartitionPlan| it.there.end < it.saved.offsets.end;
        let would_write = plan.partitions.iter().any(is_short) || plan.new_partitions > 0;
        if would_write && marks.len() > plan.partitions.len() {
            let why = format!(
                "it has {} partitions, and {} in the backup",
                marks.len(),
                plan.partitions.len()
            );
            let is_unused = marks.iter().all(|marks| marks.high_watermark == 0);
            let next = is_unused.then(|| delete_empty(plan));
            return Ok(Some(Refusal { next, ..Refusal::of_content(&plan.name, &why) }));
        }
        let mut has_match = false;
        let compared = self.compare_all(plan, id, marks).await?;
        for (number, (partition, comparison)) in (0..).zip(plan.partitions.iter_mut().zip(compared))
        {
            match comparison {
                Comparison::NoRecords => {}
                Comparison::Same(first) => {
                    has_match = true;
                    partition.saved.offsets.start = first.min(partition.saved.offsets.start);
                }
                Comparison::Differs(how) => {
                    return Ok(Some(Refusal::of_difference(&plan.name, number, &how)));
                }
            }
        }
        if has_match && !would_write {
            return Ok(None);
        }
        for marks in marks {
            let partition = marks.partition;
            let extra = plan.topic.end(partition).unwrap_or(0).max(marks.log_start);
            if extra >= marks.high_watermark {
                continue;
            }
            // Records of other producers: the topic may be unrelated, and new partitions would move
            // those producers' keys.
            if would_write && (!has_match || plan.new_partitions > 0) {
                let why = format!("partition {partition} has records that the backup lacks");
                return Ok(Some(Refusal::of_content(&plan.name, &why)));
            }
            let replicas = self.replicas(&plan.name, id, partition)?;
            let first = replicas.first_batch(extra..marks.high_watermark).await?;
            if first.is_some_and(|(header, _)| comparing::may_be_restored(&header)) {
                let why = format!(
                    "partition {partition} was restored from an earlier topic of this name, or \
                     from another backup"
                );
                return Ok(Some(Refusal::of_content(&plan.name, &why)));
            }
        }
        Ok(None)
    }

    /// Compares each partition that both sides have.
    async fn compare_all(
        &self,
        plan: &TopicPlan,
        id: TopicId,
        marks: &[PartitionOffsets],
    ) -> anyhow::Result<Vec<Comparison>> {
        let mut jobs = Vec::new();
        for (partition, marks) in plan.partitions.iter().zip(marks.iter().cloned()) {
            let replicas = self.replicas(&plan.name, id, marks.partition)?;
            let saved = partition.saved.clone();
            let mut decided = plan.topic.passed.get(&marks.partition).cloned().unwrap_or_default();
            decided.retain(|passed| passed.start < plan.topic.stable_end(marks.partition));
            jobs.push(async move {
                let comparison = compare(&replicas, &saved, &marks).await?;
                for passed in &decided {
                    if matches!(comparison, Comparison::Same(_))
                        && comparing::has_passed_transaction(
                            &replicas,
                            &saved.files,
                            passed,
                            &marks,
                        )
                        .await?
                    {
                        return Ok(Comparison::Differs(Difference::PassedTransaction));
                    }
                }
                Ok(comparison)
            });
        }
        concurrent::partitions(jobs).await
    }

    /// A restore only appends, so it can't add what is below an existing topic's start.
    fn warn_of_first_records(TopicPlan { name, topic, partitions, .. }: &TopicPlan) {
        let lacks_first = |it: &PartitionPlan| {
            let first = it.saved.files.first_offset();
            first.is_some_and(|first| first.max(it.saved.offsets.start) < it.there.start)
        };
        if partitions.iter().any(lacks_first) {
            out::note(format!(
                "warning: topic {name} lacks the first records of this backup, because it begins \
                 after them; restore them with --topic {} --as NEW",
                topic.name
            ));
        }
    }

    fn replicas(&self, name: &str, id: TopicId, partition: u32) -> anyhow::Result<Replicas> {
        Ok(Replicas {
            client: self.client.clone(),
            topic: name.parse()?,
            id,
            partition,
            timeout: self.timeout,
        })
    }
}

/// Counts the records that the cluster gets, and those of them that were deleted at the source.
fn count_records(plan: &mut TopicPlan) -> anyhow::Result<()> {
    let mut deleted = 0;
    for (number, partition) in (0..).zip(&mut plan.partitions) {
        let SavedPartition { files, offsets } = &partition.saved;
        if partition.there.end >= offsets.end {
            continue;
        }
        let from = partition.there.end.max(offsets.start);
        let present = records_before(files, from)?;
        partition.missing = files.records().saturating_sub(present);
        plan.deleted_left_out += records_before(files, offsets.start)?;
        deleted += records_before(files, plan.topic.log_start(number))?.saturating_sub(present);
    }
    let knows_starts = plan.topic.log_starts.len() == plan.partitions.len();
    plan.deleted_records = (knows_starts || plan.missing_records() == 0).then_some(deleted);
    Ok(())
}

fn records_before(files: &Files, offset: u64) -> anyhow::Result<u64> {
    // Nothing after damage is restored. It is reported when the file is read.
    files.records_before(offset).or_else(|error| Ok(error.downcast::<Damage>()?.intact.records))
}

fn delete_empty(plan: &TopicPlan) -> String {
    let lift = command("dlog topic alter", &[&plan.name], "--config protected=false");
    let lift = if plan.is_protected { format!("`{lift}` and ") } else { String::new() };
    let delete = command("dlog topic delete", &[&plan.name], "");
    format!("it is empty, so run {lift}`{delete}`, and restore again")
}

/// Says how a topic differs from its own backup.
fn explain_original(topic: &TopicFile, marks: &[PartitionOffsets]) {
    let name = &topic.name;
    let saved = topic.partitions.len();
    if marks.len() > saved {
        out::note(format!(
            "topic {name} has {} partitions, and {saved} in the backup; back up again",
            marks.len()
        ));
    }
    if topic
        .partitions
        .iter()
        .zip(marks)
        .any(|(has, marks)| has.records > 0 && has.first_offset < marks.log_start)
    {
        out::note(format!(
            "topic {name} is the one that was backed up; to recover its trimmed or expired \
             records, restore into another cluster, or with --topic {name} --as NEW"
        ));
    }
}
