//! `dlog cluster backup`: copies topics with their records and settings into a directory. A later
//! run copies only new records.

mod copying;

use super::archive::batches::Extent;
use super::archive::{Archive, TopicFile, groups};
use super::meter::Meter;
use super::replicas::Replicas;
use super::topics::{self, TopicShape};
use super::{concurrent, selection};
use crate::cli::{ClientArgs, Output, runtime};
use crate::format::exit::Exit;
use crate::format::{out, units};
use anyhow::{Context, bail, ensure};
use copying::{PartitionBackup, PartitionResult};
use dlog_client::v1::TopicSummary;
use dlog_client::{Client, ErrorCode, OffsetsQuery};
use dlog_core::{TopicId, TopicName};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The restore of version 0.2 sets every setting in a backup, so it needs the defaults of these,
/// and its nodes refuse all others.
const SETTINGS_OF_0_2: [&str; 8] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.batch.bytes",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "timestamp.type",
];

#[derive(clap::Args, Debug)]
pub struct BackupArgs {
    /// Backup directory; created if it doesn't exist. If it already holds a backup of this cluster,
    /// only new records are added
    dir: PathBuf,
    /// Back up only this topic; can be repeated [default: all topics]
    #[arg(long, value_name = "NAME")]
    topic: Vec<TopicName>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

struct Backup {
    args: BackupArgs,
    client: Client,
    archive: Archive,
}

/// The results for the selected topics.
#[derive(Default)]
struct Results {
    done: Vec<TopicResult>,
    failed: Vec<String>,
    /// Topics that were deleted while the backup ran.
    deleted: Vec<String>,
}

/// The result for one topic.
struct TopicResult {
    topic: TopicFile,
    /// Records that weren't in the directory before.
    new: u64,
    /// The partitions that an open transaction has cut short, as `TOPIC/N`.
    held_back: Vec<String>,
}

pub async fn backup(args: BackupArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let cluster_id = client.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    let archive = Archive::for_backup(&args.dir, &cluster_id)?;
    tokio::select! {
        result = Backup { args, client, archive }.run() => result,
        () = runtime::interrupted() => {
            out::note("interrupted; run the same command again to resume");
            Ok(Exit::Interrupted)
        }
    }
}

impl Backup {
    async fn run(mut self) -> anyhow::Result<Exit> {
        let (before, sees_all) = (topics::current(&self.client).await?, sees_all(&self.client).await?);
        let (chosen, mut left_out) =
            selection::choose(before.keys().cloned().collect(), &self.args.topic, "the cluster")?;
        let is_deleted = |name: &str| sees_all && !before.contains_key(name);
        self.archive.drop_stale_offsets()?;
        let removed = self.archive.begin(&chosen, is_deleted)?;
        if !removed.is_empty() {
            out::note(format!(
                "warning: the directories of these topics are missing from the backup: {}",
                selection::list(&removed)
            ));
        }
        // Committed offsets refer to topics by name. They are saved only for topics that have the
        // same id before and after, and for partitions that exist afterwards.
        let groups = groups::of_cluster(&self.client).await?;
        let mut shapes = topics::current(&self.client).await?;
        shapes.retain(|name, shape| before.get(name).is_some_and(|before| before.id == shape.id));

        let results = self.all_topics(chosen, &shapes).await?;
        let saved = Vec::from_iter(results.done.iter().map(|one| &one.topic));
        self.archive.write_groups(&groups, sees_all, &saved)?;
        if self.args.topic.is_empty() {
            self.archive.back_up_users(&self.client).await?;
        }
        self.archive.finish(&saved, &results.deleted)?;

        let gone = Vec::from_iter(self.archive.topic_names()?.into_iter().filter(|name| is_deleted(name)));
        selection::print_left_out(&left_out, "because they were not selected with --topic");
        selection::print_left_out(&results.deleted, "because they were deleted during the backup");
        selection::print_left_out(&gone, "because they no longer exist in the cluster (their existing backup is kept)");
        if !sees_all {
            out::note("left out, because this login has no role: the topics and groups that it may not see");
        }
        left_out.extend(results.deleted.iter().cloned());
        self.report(&results, &left_out, sees_all)?;
        if !results.failed.is_empty() {
            bail!(
                "topics that aren't backed up: {}; run the same command again to retry",
                selection::list(&results.failed)
            );
        }
        Ok(Exit::Done)
    }

    async fn all_topics(&self, chosen: Vec<String>, shapes: &BTreeMap<String, TopicShape>) -> anyhow::Result<Results> {
        let summaries = self.client.admin().list_topics().await.context("can't list the topics")?;
        let summaries: BTreeMap<&String, &TopicSummary> = summaries.iter().map(|topic| (&topic.name, topic)).collect();
        let meter = Arc::new(Meter::new(chosen.iter().filter_map(|name| Some(summaries.get(name)?.bytes)).sum()));
        let mut results = Results::default();
        for name in chosen {
            let shape = shapes.get(&name);
            let result = match shape {
                Some(shape) => self.one_topic(&name, *shape, summaries.get(&name).copied(), &meter).await,
                None => Err(anyhow::anyhow!("it was deleted")),
            };
            let error = match result {
                Ok(backed_up) => {
                    results.done.push(backed_up);
                    continue;
                }
                Err(error) => error,
            };
            // Without a cluster every other topic would fail, too.
            let now = topics::current(&self.client).await.with_context(|| {
                format!(
                    "topic {name} isn't backed up ({error:#}), and the cluster is unreachable; run the same \
                     command again later to resume"
                )
            })?;
            let why = match now.get(&name) {
                None => {
                    results.deleted.push(name);
                    continue;
                }
                Some(now) if shape.is_some_and(|shape| shape.id == now.id) => format!("{error:#}"),
                Some(_) => "it was deleted and created again during the backup".to_owned(),
            };
            out::note(format!("error: topic {name} isn't backed up: {why}"));
            results.failed.push(name);
        }
        meter.finish();
        Ok(results)
    }

    async fn one_topic(
        &self,
        name: &str,
        shape: TopicShape,
        summary: Option<&TopicSummary>,
        meter: &Arc<Meter>,
    ) -> anyhow::Result<TopicResult> {
        let known = self.saved_part(name, shape.id)?;
        let described = self.client.admin().describe_topic(name).await?;
        ensure!(described.id == shape.id.0, "a node still knows an earlier topic of this name");
        let placed = described.partitions.first().map_or(1, |partition| partition.replicas.len() as u32);
        let mut topic = TopicFile {
            name: described.name,
            id: described.id,
            replicas: summary.filter(|summary| summary.id == described.id).map_or(placed, |summary| summary.replicas),
            config: described.config.into_iter().collect(),
            config_defaults: described.config_defaults,
            partitions: known.as_ref().map(|known| known.partitions.clone()).unwrap_or_default(),
            tombstones_below: known.as_ref().map(|known| known.tombstones_below.clone()).unwrap_or_default(),
            read_to: known.as_ref().map(|known| known.read_to.clone()).unwrap_or_default(),
            ..TopicFile::default()
        };
        topic.config.retain(|key, _| !topic.config_defaults.contains(key) || SETTINGS_OF_0_2.contains(&key.as_str()));
        let added = topic.partitions.len() as u32..shape.partitions.max(described.partitions.len() as u32);
        topic.partitions.extend(added.map(Extent::empty));
        let has_changed = self.note_tombstones(&mut topic).await?;
        match known {
            // From here on the directory says which topic the files belong to.
            None => self.archive.write_topic(&topic)?,
            Some(known) if has_changed => {
                self.archive.write_topic(&TopicFile { tombstones_below: topic.tombstones_below.clone(), ..known })?;
            }
            Some(_) => {}
        }
        let jobs = topic.partitions.iter().zip(&topic.tombstones_below).map(|(known, tombstones_below)| {
            let (client, timeout, partition) = (self.client.clone(), self.args.client.timeout(), known.partition);
            let replicas = Replicas { client, topic: name.to_owned(), id: shape.id, partition, timeout };
            let (path, meter) = (self.archive.partition_path(name, partition), Arc::clone(meter));
            let (tombstones_below, read_to) = (*tombstones_below, topic.read_to.get(&partition).copied());
            PartitionBackup { replicas, path, known: *known, tombstones_below, read_to, meter }.run()
        });
        let mut copied = concurrent::run(jobs.collect::<Vec<_>>()).await?;
        copied.sort_by_key(|one| one.has.partition);
        let held_back = report_unsaved(name, &copied);
        topic.read_to = copied.iter().filter_map(|one| Some((one.has.partition, one.read_to?))).collect();
        topic.tombstones_below = copied.iter().map(|one| one.tombstones_below).collect();
        (topic.partitions, topic.log_starts) = copied.iter().map(|one| (one.has, one.log_start)).unzip();
        topic.backed_up_at = Some(Timestamp::now().to_string());
        self.archive.write_topic(&topic)?;
        Ok(TopicResult { topic, new: copied.iter().map(|one| one.new).sum(), held_back })
    }

    /// Sets `tombstones_below` for the partitions of which nothing is saved yet, and returns whether
    /// that changed one. It must be stored before their records, or a first backup that was
    /// interrupted couldn't tell the tombstones that went before it from those that went since.
    async fn note_tombstones(&self, topic: &mut TopicFile) -> anyhow::Result<bool> {
        topic.tombstones_below.resize(topic.partitions.len(), 0);
        let before = topic.tombstones_below.clone();
        let is_empty = |partition: u32| {
            !self.archive.partition_path(&topic.name, partition).metadata().is_ok_and(|file| file.len() > 0)
        };
        if topic.partitions.iter().any(|has| is_empty(has.partition)) {
            let all = self.client.admin().offsets(&topic.name, &[], OffsetsQuery::default()).await?;
            for (noted, now) in topic.tombstones_below.iter_mut().zip(all).filter(|(_, now)| is_empty(now.partition)) {
                *noted = now.tombstones_below;
            }
        }
        Ok(topic.tombstones_below != before)
    }

    /// What earlier backups saved of this topic. Fails if the directory may hold a different topic.
    fn saved_part(&self, name: &str, id: TopicId) -> anyhow::Result<Option<TopicFile>> {
        let why = match self.archive.topic(name)? {
            Some(known) if known.id == id.0 => return self.archive.recount(known).map(Some),
            Some(known) if known.backed_up_at.is_some() || self.archive.has_records(name)? => {
                "it was deleted and created again since its last backup"
            }
            None if self.archive.has_records(name)? && self.archive.listed_id(name) != Some(id.0) => {
                "its topic.json is missing, and its files may belong to an earlier topic with this name"
            }
            _ => return Ok(None),
        };
        let folder = self.archive.topic_dir(name);
        bail!("{why}; use another directory, or move {} out of this one and keep it", folder.display())
    }

    fn report(&self, results: &Results, left_out: &[String], sees_all: bool) -> anyhow::Result<()> {
        let Results { done, failed, .. } = results;
        let new: u64 = done.iter().map(|one| one.new).sum();
        if self.args.output.is_json() {
            return out::json(&json!({
                "topics": Value::from_iter(done.iter().map(topic_json)), "new_records": new, "left_out": left_out,
                "failed": failed, "limited_by_login": !sees_all,
                "held_back": Vec::from_iter(done.iter().flat_map(|one| &one.held_back)),
            }));
        }
        let records: u64 = done.iter().map(|one| one.topic.records()).sum();
        let bytes = units::show_bytes(done.iter().map(|one| one.topic.bytes()).sum());
        out::note(format!(
            "backed up {} into {}: {records} records ({bytes}), {new} of them new; each partition is saved \
             up to the end it had when its copy began",
            selection::topics(done.len()),
            self.args.dir.display(),
        ));
        Ok(())
    }
}

/// Says which records of a topic weren't saved. Returns the partitions that were held back.
fn report_unsaved(name: &str, copied: &[PartitionResult]) -> Vec<String> {
    for one in copied.iter().filter(|one| one.missed > 0) {
        let (partition, missed, up_to) = (one.has.partition, one.missed, if one.may_have_gaps { "up to " } else { "" });
        out::note(format!(
            "{name}/{partition}: retention or a trim deleted {up_to}{missed} records before they could be backed up"
        ));
    }
    let held_back = copied.iter().filter(|one| one.is_held_back);
    let held_back = Vec::from_iter(held_back.map(|one| format!("{name}/{}", one.has.partition)));
    if !held_back.is_empty() {
        out::note(format!(
            "warning: an open transaction holds back the last records of {}; a backup after its end will add them",
            selection::list(&held_back)
        ));
    }
    held_back
}

/// Whether the cluster's lists of topics and groups are complete for this login.
async fn sees_all(client: &Client) -> anyhow::Result<bool> {
    match client.security().who_am_i().await {
        // A version that had no users.
        Err(error) if error.code() == ErrorCode::Unsupported => Ok(true),
        own => Ok(own.map(|own| !own.closed || !own.role.is_empty()).context("can't check the login")?),
    }
}

fn topic_json(one: &TopicResult) -> Value {
    let TopicResult { topic, new, .. } = one;
    json!({
        "name": topic.name, "partitions": topic.partitions.len(), "records": topic.records(), "new_records": new,
        "bytes": topic.bytes(),
    })
}
