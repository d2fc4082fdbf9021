//! `dlog cluster backup`: copies topics with their records and settings into a directory. A later
//! run copies only new records.

use super::archive::batches::{Extent, Growing};
use super::archive::{Archive, TopicFile, groups};
use super::meter::Meter;
use super::replicas::Replicas;
use super::{choice, side_by_side};
use crate::cli::{ClientArgs, Output, runtime};
use crate::exit::Exit;
use crate::{out, units};
use anyhow::{Context, bail};
use dlog_client::v1::TopicSummary;
use dlog_client::{Client, Error, ErrorCode};
use dlog_core::{TopicId, TopicName};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;

/// Flags of `dlog cluster backup`.
#[derive(clap::Args, Debug)]
pub struct BackupArgs {
    /// The directory; made if it is missing. One that has a backup of this cluster gets what came
    /// since
    dir: PathBuf,
    /// Only this topic; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    topic: Vec<TopicName>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

/// The result for one topic.
struct BackedUp {
    topic: TopicFile,
    /// Records that weren't in the directory before.
    new: u64,
}

/// One partition's part of that.
struct Copied {
    has: Extent,
    new: u64,
    /// Records that retention took between the last backup and this one.
    missed: u64,
}

/// Makes the backup.
///
/// # Errors
/// An error of the cluster or the disk; topics that couldn't be saved.
pub async fn backup(args: BackupArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let cluster_id = client.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    let archive = Arc::new(Archive::for_backup(&args.dir, &cluster_id)?);
    tokio::select! {
        result = all_topics(&args, &client, &archive) => result,
        () = runtime::interrupted() => {
            out::note("interrupted; the same command goes on from here");
            Ok(Exit::Interrupted)
        }
    }
}

async fn all_topics(args: &BackupArgs, client: &Client, archive: &Arc<Archive>) -> anyhow::Result<Exit> {
    let topics = client.admin().list_topics().await.context("can't list the topics")?;
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let gone: Vec<String> = archive.topic_names()?.into_iter().filter(|known| !names.contains(known)).collect();
    let (chosen, left_out) = choice::choose(names, &args.topic, "the cluster")?;
    let chosen: Vec<&TopicSummary> = topics.iter().filter(|topic| chosen.contains(&topic.name)).collect();
    let groups = groups::of_cluster(client).await?;
    let meter = Arc::new(Meter::new(chosen.iter().map(|topic| topic.bytes).sum()));
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for topic in chosen {
        match one_topic(args, client, archive, topic, &meter).await {
            Ok(backed_up) => done.push(backed_up),
            Err(error) if has_code(&error, ErrorCode::UnknownTopic) => {
                out::note(format!("left out, since it was deleted meanwhile: {}", topic.name));
            }
            Err(error) => {
                out::note(format!("error: topic {} isn't backed up: {error:#}", topic.name));
                failed.push(topic.name.clone());
                // Without a cluster every other topic would fail, too.
                client.admin().list_topics().await.context("the cluster is gone; the same command goes on later")?;
            }
        }
    }
    meter.finish();
    let copied: Vec<&str> = done.iter().map(|one| one.topic.name.as_str()).collect();
    archive.write_groups(&groups, &copied)?;
    if args.topic.is_empty() {
        archive.back_up_users(client).await?;
    }
    choice::print_left_out(&left_out, "since --topic names others");
    choice::print_left_out(&gone, "since the cluster has them no more; what the backup has of them stays");
    report(args, &done, &left_out, &failed)?;
    if !failed.is_empty() {
        bail!("topics that aren't backed up: {}; the same command tries again", choice::list(&failed));
    }
    Ok(Exit::Done)
}

fn report(args: &BackupArgs, done: &[BackedUp], left_out: &[String], failed: &[String]) -> anyhow::Result<()> {
    let new: u64 = done.iter().map(|one| one.new).sum();
    if args.output.is_json() {
        let topics: Vec<Value> = done.iter().map(topic_json).collect();
        return out::json(&json!({"topics": topics, "new_records": new, "left_out": left_out, "failed": failed}));
    }
    let records: u64 = done.iter().map(|one| one.topic.records()).sum();
    let bytes = units::show_bytes(done.iter().map(|one| one.topic.bytes()).sum());
    out::note(format!(
        "backed up {} into {}: {records} records ({bytes}), {new} of them new; each partition up to its end when its turn came",
        choice::topics(done.len()),
        args.dir.display(),
    ));
    Ok(())
}

fn topic_json(one: &BackedUp) -> Value {
    let BackedUp { topic, new } = one;
    json!({
        "name": topic.name, "partitions": topic.partitions.len(), "records": topic.records(), "new_records": new,
        "bytes": topic.bytes(),
    })
}

async fn one_topic(
    args: &BackupArgs,
    client: &Client,
    archive: &Arc<Archive>,
    summary: &TopicSummary,
    meter: &Arc<Meter>,
) -> anyhow::Result<BackedUp> {
    let described = client.admin().describe_topic(&summary.name).await?;
    let known = archive.topic(&summary.name)?;
    if known.as_ref().is_some_and(|known| known.id != described.id) {
        let (dir, name) = (args.dir.display(), &summary.name);
        bail!(
            "it was deleted and made again since its last backup; move {dir}/topics/{name} away, or give another directory"
        );
    }
    let mut topic = TopicFile {
        name: described.name,
        id: described.id,
        replicas: summary.replicas,
        config: described.config.into_iter().collect(),
        backed_up_at: None,
        partitions: described.partitions.iter().map(|partition| Extent::empty(partition.partition)).collect(),
    };
    match known {
        Some(known) => topic.partitions = known.partitions,
        // From here on the directory says which topic the files belong to.
        None => archive.write_topic(&topic)?,
    }
    let jobs = topic.partitions.iter().map(|known| {
        let (client, timeout) = (client.clone(), args.client.timeout());
        let (id, partition) = (TopicId(topic.id), known.partition);
        let replicas = Replicas { client, topic: topic.name.clone(), id, partition, timeout };
        one_partition(replicas, Arc::clone(archive), *known, Arc::clone(meter))
    });
    let copied = side_by_side::run(jobs.collect::<Vec<_>>()).await?;
    let mut new = 0;
    for one in copied {
        new += one.new;
        if one.missed > 0 {
            let (name, partition) = (&topic.name, one.has.partition);
            out::note(format!(
                "{name}/{partition}: retention took {} records before they could be backed up",
                one.missed
            ));
        }
        topic.partitions[one.has.partition as usize] = one.has;
    }
    topic.backed_up_at = Some(Timestamp::now().to_string());
    archive.write_topic(&topic)?;
    Ok(BackedUp { topic, new })
}

async fn one_partition(
    replicas: Replicas,
    archive: Arc<Archive>,
    known: Extent,
    meter: Arc<Meter>,
) -> anyhow::Result<Copied> {
    let (topic, partition) = (&replicas.topic, replicas.partition);
    let mut file = tokio::task::block_in_place(|| Growing::open(&archive.partition_path(topic, partition), known))?;
    meter.add(file.has.bytes);
    let (mut until, mut log_start) = (None, None);
    loop {
        let marks = replicas.offsets().await?;
        let (until, next) = (*until.get_or_insert(marks.high_watermark), file.has.next_offset);
        if next > until {
            bail!("{topic}/{partition} ends at offset {until}, and its backup at {next}: give another directory");
        }
        match copy(&replicas, &mut file, next.max(marks.log_start), until, &meter).await {
            // Retention was faster, and has moved the log start.
            Err(error) if has_code(&error, ErrorCode::OffsetOutOfRange) && log_start != Some(marks.log_start) => {
                log_start = Some(marks.log_start);
            }
            copied => break copied?,
        }
    }
    if file.has != known {
        tokio::task::block_in_place(|| file.sync())?;
    }
    let (new, missed) = (file.has.records - known.records, file.has.missed().saturating_sub(known.missed()));
    Ok(Copied { has: file.has, new, missed })
}

fn has_code(error: &anyhow::Error, code: ErrorCode) -> bool {
    error.downcast_ref::<Error>().is_some_and(|error| error.code() == code)
}

async fn copy(replicas: &Replicas, file: &mut Growing, from: u64, until: u64, meter: &Meter) -> anyhow::Result<()> {
    let mut reading = replicas.read(from, until);
    while let Some(batches) = reading.next().await? {
        tokio::task::block_in_place(|| file.append(&batches))?;
        meter.add(batches.iter().map(|(_, bytes)| bytes.len() as u64).sum());
    }
    Ok(())
}
