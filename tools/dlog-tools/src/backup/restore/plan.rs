//! Plans what a restore does to each topic, before anything is written.

use super::comparing::{Comparison, compare};
use super::{filling, tiering};
use crate::backup::archive::batches::{Damage, Extent};
use crate::backup::archive::{Archive, TopicFile};
use crate::backup::replicas::Replicas;
use anyhow::{Context, ensure};
use dlog_client::v1::PartitionOffsets;
use dlog_client::{Client, ErrorCode, NewTopic, OffsetsQuery, Stage};
use dlog_core::SizeClass;
use dlog_core::TopicId;
use dlog_core::copy::{SOURCE, active_source};
use dlog_core::recovery_gaps::GAP_MIN;
use dlog_core::table::PARTITIONER;
use dlog_format::out;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// `retention.ms` of a topic that is being restored: a hundred years, which nobody else sets. It
/// shows that the topic's own settings are still missing.
const UNFINISHED_MS: &str = dlog_format::RESTORING_MS;

/// The same for a restore with `--keep-offsets`.
const UNFINISHED_KEEPING_MS: &str = "3153599999999";
/// The setting whose valid values depend on the number of replicas.
const MIN_IN_SYNC: &str = "min.insync.replicas";
const DISCARD: &str = "retention.discard";
const PROTECTED: &str = "protected";
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// Restored topics, by their names in the backup.
pub type Plans<'a> = BTreeMap<&'a str, &'a TopicPlan>;

pub fn by_name<'a>(plans: impl IntoIterator<Item = &'a TopicPlan>) -> Plans<'a> {
    plans.into_iter().map(|plan| (plan.topic.name.as_str(), plan)).collect()
}

#[derive(Clone, Debug)]
pub struct TopicPlan {
    /// The topic's name in the cluster. Its files and committed offsets have that in `topic`.
    pub name: String,
    /// What the backup has.
    pub topic: TopicFile,
    /// The topic's id in the cluster; `None` if it must be created.
    pub there: Option<TopicId>,
    /// Records that the cluster lacks, for each partition.
    pub missing: Vec<u64>,
    /// Its settings are those of a topic that is being restored, or a partition ends too early.
    pub unfinished: bool,
    /// The names of the settings that the cluster's topic has.
    pub settings_there: Vec<String>,
    /// Whether the cluster's topic is this table already, and has records. The rest were then
    /// written to a table, so none of their keys is misplaced.
    pub stays_table: bool,
    /// How many replicas each partition gets.
    pub replicas: u32,
    /// Partitions that are added to a topic that exists.
    pub new_partitions: u32,
    /// How many of the missing records were below the log start at the newest backup, if it says.
    pub deleted_records: Option<u64>,
    /// Whether the cluster's topic is the very one that was backed up, with its own offsets.
    pub is_original: bool,
    /// `--keep-offsets`.
    pub keeps_offsets: bool,
}

impl TopicPlan {
    /// Records that the cluster lacks.
    pub fn missing_records(&self) -> u64 {
        self.missing.iter().sum()
    }

    /// Where a partition ends after a restore that keeps its offsets.
    fn kept_end(&self, has: &Extent) -> Option<u64> {
        self.keeps_offsets.then(|| self.topic.offsets(has).end)
    }

    /// Leaves out what follows damage in one of its files.
    pub fn end_at(&mut self, Damage { intact, .. }: &Damage) {
        let number = intact.partition as usize;
        self.topic.partitions[number] = *intact;
        self.topic.read_to.remove(&intact.partition);
        if let Some(log_start) = self.topic.log_starts.get_mut(number) {
            *log_start = intact.next_offset.min(*log_start);
        }
    }

    /// Whether nothing is to be done.
    pub fn is_done(&self) -> bool {
        self.there.is_some()
            && !self.unfinished
            && self.missing_records() == 0
            && self.new_partitions == 0
    }

    /// The action, in a word or two.
    pub fn action(&self) -> &'static str {
        match self.there {
            None => "create",
            Some(_) if self.is_done() => "none",
            Some(_) => "go on",
        }
    }
}

/// Compares the backup with the cluster.
#[derive(Clone)]
pub struct Planner {
    pub client: Client,
    pub archive: Arc<Archive>,
    /// The timeout of one request.
    pub timeout: Duration,
    /// Nodes that can hold replicas.
    pub nodes: u32,
    /// `--keep-offsets`.
    pub keeps_offsets: bool,
}

impl Planner {
    /// The plan for restoring one topic as `name`; the inner error says why that can't be done.
    pub async fn plan(
        self,
        topic: TopicFile,
        name: String,
        there: Option<TopicId>,
    ) -> anyhow::Result<Result<TopicPlan, String>> {
        let admin = self.client.admin();
        let mut plan = TopicPlan {
            name: name.clone(),
            there,
            missing: topic.partitions.iter().map(|partition| partition.records).collect(),
            unfinished: there.is_none(),
            settings_there: Vec::new(),
            stays_table: false,
            replicas: topic.replicas.min(self.nodes),
            new_partitions: 0,
            deleted_records: Some(0),
            is_original: false,
            keeps_offsets: self.keeps_offsets,
            topic,
        };
        if let Some(id) = there {
            let marks = admin.offsets(&name, &[], OffsetsQuery::default()).await?;
            if self.is_original(&plan.topic, id, &marks) {
                if let Some(partition) = self.lost_in_recovery(&plan.topic, id, &marks).await? {
                    return Ok(Err(format!(
                        "{name}/{partition} has lost records of this backup in a forced recovery"
                    )));
                }
                explain_original(&plan.topic, &marks);
                plan.missing.fill(0);
                return Ok(Ok(TopicPlan { is_original: true, ..plan }));
            }
            if let Some(why) = self.plan_rest(&mut plan, id, &marks).await? {
                return Ok(Err(format!("topic {name} already exists with other content: {why}")));
            }
            warn_of_first_records(&plan, &marks);
        } else {
            let checked = admin.create_topic(NewTopic { dry_run: true, ..plan.new_topic() }).await;
            checked.with_context(|| format!("can't create topic {name}"))?;
        }
        if plan.keeps_offsets {
            // A mirror needs the same level, and a login without a role can't ask for that.
            let config = [(SOURCE.to_owned(), "-".to_owned())].into();
            let tried =
                admin.create_topic(NewTopic { dry_run: true, config, ..plan.new_topic() }).await;
            // The service checks only the setting. Old nodes, which don't know it, send no reason.
            let is_too_old = |error: dlog_client::Error| {
                error.stage() == Stage::Service
                    && matches!(error.code(), ErrorCode::InvalidArgument | ErrorCode::Unsupported)
            };
            ensure!(
                !tried.is_err_and(is_too_old),
                "--keep-offsets needs version 0.4 on all nodes; then run `dlog cluster \
                 finish-upgrade`"
            );
        }
        if plan.new_partitions > 0 {
            let checked = admin.add_partitions(&name, plan.missing.len() as u32, true).await;
            checked.with_context(|| format!("can't add partitions to topic {name}"))?;
        }
        if plan.missing_records() > 0 {
            plan.deleted_records = tokio::task::block_in_place(|| self.deleted_records(&plan))?;
        }
        Ok(Ok(plan))
    }

    /// Notes what the cluster's topic lacks. Returns why it can't be continued, if so.
    async fn plan_rest(
        &self,
        plan: &mut TopicPlan,
        id: TopicId,
        marks: &[PartitionOffsets],
    ) -> anyhow::Result<Option<String>> {
        let config = self.client.admin().describe_topic(&plan.name).await?.config;
        let has = |key: &str, value: &str| config.get(key).is_some_and(|has| has == value);
        if has("retention.ms", unfinished_ms(!plan.keeps_offsets)) {
            return Ok(Some(other_mode(plan.keeps_offsets)));
        }
        if active_source(&config).is_some() {
            return Ok(Some("it is a mirror".to_owned()));
        }
        plan.unfinished = has("retention.ms", unfinished_ms(plan.keeps_offsets));
        for (saved, marks) in plan.topic.partitions.iter().zip(marks) {
            let mut present = marks.high_watermark;
            if let Some(end) = plan.kept_end(saved) {
                plan.unfinished |= marks.high_watermark < end;
                present = tokio::task::block_in_place(|| {
                    self.records_before(&plan.topic.name, saved, present)
                })?;
            }
            plan.missing[saved.partition as usize] = saved.records.saturating_sub(present);
        }
        plan.new_partitions = plan.missing.len().saturating_sub(marks.len()) as u32;
        let partitioner = config.get(PARTITIONER).filter(|name| *name != "none");
        plan.stays_table = partitioner.is_some()
            && partitioner == plan.own_settings().get(PARTITIONER)
            && marks.iter().any(|marks| marks.high_watermark > 0);
        if has(PROTECTED, "true") && !plan.is_done() {
            return Ok(Some(
                "it is protected, so a restore can't change its settings; set protected=false \
                 first"
                    .to_owned(),
            ));
        }
        plan.settings_there = config.into_keys().collect();
        self.conflict(plan, id, marks).await
    }

    fn records_before(&self, name: &str, has: &Extent, offset: u64) -> anyhow::Result<u64> {
        // Nothing after damage is restored. It is reported when the file is read.
        self.archive
            .records_before(name, *has, offset)
            .or_else(|error| Ok(error.downcast::<Damage>()?.intact.records))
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

    fn deleted_records(&self, plan: &TopicPlan) -> anyhow::Result<Option<u64>> {
        let TopicFile { name, partitions, log_starts, .. } = &plan.topic;
        if log_starts.len() != partitions.len() {
            return Ok(None);
        }
        let mut deleted = 0;
        for ((has, log_start), missing) in partitions.iter().zip(log_starts).zip(&plan.missing) {
            deleted +=
                self.records_before(name, has, *log_start)?.saturating_sub(has.records - missing);
        }
        Ok(Some(deleted))
    }

    /// Why the cluster's topic can't be one that a restore of this backup made.
    async fn conflict(
        &self,
        plan: &TopicPlan,
        id: TopicId,
        marks: &[PartitionOffsets],
    ) -> anyhow::Result<Option<String>> {
        let name = &plan.name;
        let partitions = &plan.topic.partitions;
        let would_write = plan.missing_records() > 0 || plan.new_partitions > 0;
        if would_write && marks.len() > partitions.len() {
            return Ok(Some(format!(
                "it has {} partitions, and {} in the backup",
                marks.len(),
                partitions.len()
            )));
        }
        let mut has_match = false;
        for (has, marks) in partitions.iter().zip(marks) {
            let path = self.archive.partition_path(&plan.topic.name, has.partition);
            let replicas = self.replicas(name, id, has.partition)?;
            let other_end = (!plan.keeps_offsets).then(|| plan.topic.offsets(has).end);
            match compare(&replicas, &path, (*has, plan.kept_end(has)), marks).await? {
                Comparison::Same => has_match = true,
                _ if matches!(
                    compare(&replicas, &path, (*has, other_end), marks).await?,
                    Comparison::Same
                ) =>
                {
                    return Ok(Some(other_mode(plan.keeps_offsets)));
                }
                Comparison::NoRecords => {}
                Comparison::Differs(why) => {
                    return Ok(Some(format!("partition {} {why}", has.partition)));
                }
            }
        }
        if has_match && !would_write {
            return Ok(None);
        }
        for marks in marks {
            let saved = partitions
                .get(marks.partition as usize)
                .map_or(0, |has| plan.kept_end(has).unwrap_or(has.records));
            let partition = marks.partition;
            let extra = saved.max(marks.log_start);
            if extra >= marks.high_watermark {
                continue;
            }
            // Records of other producers: the topic may be unrelated, and new partitions would move
            // those producers' keys.
            if would_write && (!has_match || plan.new_partitions > 0) {
                return Ok(Some(format!(
                    "partition {partition} has records that the backup lacks"
                )));
            }
            let first = self
                .replicas(name, id, partition)?
                .first_batch(extra..marks.high_watermark)
                .await?;
            if first.is_some_and(|(header, _)| filling::after(&header).is_some()) {
                return Ok(Some(format!(
                    "partition {partition} was restored from an earlier topic of this name, or \
                     from another backup"
                )));
            }
        }
        Ok(None)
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

impl TopicPlan {
    /// The settings that were set for the topic, if they suit its replicas in this cluster, and
    /// without those of [`tiering`].
    fn own_settings(&self) -> BTreeMap<String, String> {
        let mut own = self.topic.own_settings();
        let has_all_replicas = self.replicas == self.topic.replicas;
        own.retain(|key, _| {
            !tiering::SETTINGS.contains(&key.as_str()) && (key != MIN_IN_SYNC || has_all_replicas)
        });
        own
    }

    /// The topic's settings during the restore: no retention, no bound, no compaction, no table,
    /// original timestamps, and the largest batch size.
    pub fn restore_settings(&self) -> BTreeMap<String, String> {
        // The topic may have taken large batches before its limit was lowered.
        let largest =
            self.topic.partitions.iter().map(|partition| partition.bytes).max().unwrap_or(0);
        let max_batch_bytes = SizeClass::of(largest as usize).batch_bytes_max().to_string();
        let mut config = self.own_settings();
        // A protected topic would refuse its own retention at the end.
        config.remove(PROTECTED);
        // These are named only if needed, because nodes of earlier versions don't know them.
        for (key, value) in [(DISCARD, "old"), (PARTITIONER, "none")] {
            let is_set =
                config.contains_key(key) || self.settings_there.iter().any(|there| there == key);
            if is_set && !(key == PARTITIONER && self.stays_table) {
                config.insert(key.to_owned(), value.to_owned());
            }
        }
        for (key, value) in [
            ("retention.ms", unfinished_ms(self.keeps_offsets)),
            ("retention.bytes", "unlimited"),
            // By this value the cluster knows that the topic takes none of its defaults.
            ("min.compaction.lag.ms", UNFINISHED_MS),
            ("timestamp.type", "create"),
            ("max.batch.bytes", &max_batch_bytes),
        ] {
            config.insert(key.to_owned(), value.to_owned());
        }
        config
    }

    /// The change after the restore: the topic gets its own settings, and defaults for all others.
    pub fn final_settings(&self) -> BTreeMap<String, String> {
        let others = self.restore_settings().into_keys().chain(self.settings_there.iter().cloned());
        let withheld =
            self.withheld_retention().into_keys().map(|key| (key, "unlimited".to_owned()));
        others
            .filter(|key| key != PROTECTED)
            .map(|key| (key, String::new()))
            .chain(self.own_settings())
            .chain(withheld)
            .collect()
    }

    /// The topic's limits that would delete restored records before anybody could use them. Their
    /// age counts from the restore.
    pub fn withheld_retention(&self) -> BTreeMap<String, String> {
        let mut own = self.topic.own_settings();
        let TopicFile { partitions, log_starts, .. } = &self.topic;
        let has = |key: &str, value: &str| own.get(key).is_some_and(|it| it == value);
        let deletes = self.topic.records() > 0 && !has("cleanup.policy", "compact");
        let discards_old = !has(DISCARD, "new");
        let with_deleted = partitions
            .iter()
            .zip(log_starts)
            .filter(|(has, start)| has.records > 0 && has.first_offset < **start);
        let largest = with_deleted.map(|(has, _)| has.bytes).max();
        own.retain(|key, value| match (key.as_str(), value.parse::<u64>()) {
            ("retention.ms", Ok(ms)) => {
                deletes && (ms <= MINUTE_MS || (largest.is_some() && ms < DAY_MS))
            }
            ("retention.bytes", Ok(bytes)) => deletes && discards_old && largest > Some(bytes),
            _ => false,
        });
        own
    }

    /// The request that creates the topic.
    pub fn new_topic(&self) -> NewTopic {
        NewTopic {
            name: self.name.clone(),
            partitions: self.topic.partitions.len() as u32,
            replicas: self.replicas,
            config: self.restore_settings(),
            ..NewTopic::default()
        }
    }
}

fn unfinished_ms(keeps_offsets: bool) -> &'static str {
    if keeps_offsets { UNFINISHED_KEEPING_MS } else { UNFINISHED_MS }
}

/// Why a topic isn't continued in this mode.
fn other_mode(keeps_offsets: bool) -> String {
    let other = if keeps_offsets { "without" } else { "with" };
    format!("its restore was begun {other} --keep-offsets, and must go on so")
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

/// A restore only appends, so it can't add what is below an existing topic's start.
fn warn_of_first_records(
    TopicPlan { name, topic, keeps_offsets, .. }: &TopicPlan,
    marks: &[PartitionOffsets],
) {
    let first = |has: &Extent| if *keeps_offsets { has.first_offset } else { 0 };
    if topic
        .partitions
        .iter()
        .zip(marks)
        .any(|(has, marks)| has.records > 0 && first(has) < marks.log_start)
    {
        out::note(format!(
            "warning: topic {name} lacks the first records of this backup, because it begins after \
             them; restore them with --topic {} --as NEW",
            topic.name
        ));
    }
}
