//! `dlog cluster backup`: copies topics with their records and settings into a directory. A later
//! run copies only new records.

use super::archive::batches::{BatchWriter, Extent};
use super::archive::{Archive, TopicFile, groups};
use super::meter::Meter;
use super::replicas::Replicas;
use super::topics::{self, TopicShape};
use super::{concurrent, selection};
use crate::cli::{ClientArgs, Output, runtime};
use crate::format::exit::Exit;
use crate::format::{out, units};
use anyhow::{Context, bail, ensure};
use dlog_client::v1::TopicSummary;
use dlog_client::{Client, Error, ErrorCode};
use dlog_core::{Offset, TopicId, TopicName, batch_cut};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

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
}

/// The result for one partition.
struct PartitionResult {
    has: Extent,
    new: u64,
    /// Records that were trimmed or expired before a backup could save them.
    missed: u64,
    log_start: u64,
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
            ..TopicFile::default()
        };
        let added = topic.partitions.len() as u32..shape.partitions.max(described.partitions.len() as u32);
        topic.partitions.extend(added.map(Extent::empty));
        if known.is_none() {
            // From here on the directory says which topic the files belong to.
            self.archive.write_topic(&topic)?;
        }
        let jobs = topic.partitions.iter().map(|known| {
            let (client, timeout, partition) = (self.client.clone(), self.args.client.timeout(), known.partition);
            let replicas = Replicas { client, topic: name.to_owned(), id: shape.id, partition, timeout };
            one_partition(replicas, self.archive.partition_path(name, partition), *known, Arc::clone(meter))
        });
        let mut copied = concurrent::run(jobs.collect::<Vec<_>>()).await?;
        copied.sort_by_key(|one| one.has.partition);
        for PartitionResult { has, missed, .. } in copied.iter().filter(|one| one.missed > 0) {
            let partition = has.partition;
            out::note(format!(
                "{name}/{partition}: retention or a trim deleted {missed} records before they could be backed up"
            ));
        }
        (topic.partitions, topic.log_starts) = copied.iter().map(|one| (one.has, one.log_start)).unzip();
        topic.backed_up_at = Some(Timestamp::now().to_string());
        self.archive.write_topic(&topic)?;
        Ok(TopicResult { topic, new: copied.iter().map(|one| one.new).sum() })
    }

    /// What earlier backups saved of this topic. Fails if the directory may hold a different topic.
    fn saved_part(&self, name: &str, id: TopicId) -> anyhow::Result<Option<TopicFile>> {
        let why = match self.archive.topic(name)? {
            Some(known) if known.id == id.0 => return Ok(Some(known)),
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

/// Whether the cluster's lists of topics and groups are complete for this login.
async fn sees_all(client: &Client) -> anyhow::Result<bool> {
    match client.security().who_am_i().await {
        // A version that had no users.
        Err(error) if error.code() == ErrorCode::Unsupported => Ok(true),
        own => Ok(own.map(|own| !own.closed || !own.role.is_empty()).context("can't check the login")?),
    }
}

fn topic_json(one: &TopicResult) -> Value {
    let TopicResult { topic, new } = one;
    json!({
        "name": topic.name, "partitions": topic.partitions.len(), "records": topic.records(), "new_records": new,
        "bytes": topic.bytes(),
    })
}

async fn one_partition(
    replicas: Replicas,
    path: PathBuf,
    known: Extent,
    meter: Arc<Meter>,
) -> anyhow::Result<PartitionResult> {
    let (topic, partition) = (&replicas.topic, replicas.partition);
    let mut file = tokio::task::block_in_place(|| BatchWriter::open(&path, known))?;
    meter.add(file.has.bytes);
    let (mut until, mut tried) = (None, None);
    let log_start = loop {
        let marks = replicas.offsets().await?;
        let (until, next) = (*until.get_or_insert(marks.high_watermark), file.has.next_offset);
        if next > until {
            bail!("{topic}/{partition} ends at offset {until}, but its backup ends at {next}: use another directory");
        }
        match copy(&replicas, &mut file, next.max(marks.log_start), until, &meter).await {
            // Retention has moved the log start in the meantime.
            Err(error) if has_code(&error, ErrorCode::OffsetOutOfRange) && tried != Some(marks.log_start) => {
                tried = Some(marks.log_start);
            }
            copied => break copied.map(|()| marks.log_start)?,
        }
    };
    if file.has != known {
        tokio::task::block_in_place(|| file.sync())?;
    }
    let (new, missed) = (file.has.records - known.records, file.has.missed().saturating_sub(known.missed()));
    Ok(PartitionResult { has: file.has, new, missed, log_start })
}

fn has_code(error: &anyhow::Error, code: ErrorCode) -> bool {
    error.downcast_ref::<Error>().is_some_and(|error| error.code() == code)
}

async fn copy(replicas: &Replicas, file: &mut BatchWriter, from: u64, until: u64, meter: &Meter) -> anyhow::Result<()> {
    let mut reading = replicas.read(from, until);
    while let Some(mut batches) = reading.next().await? {
        if let Some((header, bytes)) = batches.first().filter(|(header, _)| header.base_offset.0 < from) {
            let rest = tokio::task::block_in_place(|| batch_cut::from_offset(bytes, Offset(from))).with_context(|| {
                let (Replicas { topic, partition, .. }, end) = (replicas, header.next_offset());
                format!("{topic}/{partition} begins inside a batch that can't be decoded; the next begins at offset {end}")
            })?;
            batches.splice(..1, rest);
        }
        tokio::task::block_in_place(|| file.append(&batches))?;
        meter.add(batches.iter().map(|(_, bytes)| bytes.len() as u64).sum());
    }
    Ok(())
}
