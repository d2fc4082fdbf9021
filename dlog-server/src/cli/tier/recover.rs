//! `dlog tier recover`: writes a backup from the objects of a cluster that is lost.

mod copying;
mod history;
mod logs;
mod order;
mod topics;

use anyhow::{bail, ensure};
use dlog_backup::{Extent, Meter, NewBackup, TopicFile, concurrent, selection};
use dlog_core::text::quote;
use dlog_core::{Offset, TopicId, TopicName};
use dlog_format::cli::{Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::show::table;
use dlog_format::{out, units};
use dlog_replication::catalogue::REPLICAS_DEFAULT;
use dlog_store::{Credentials, Location, ObjectStore};
use order::HistoryId;
use serde_json::{Value, json};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use topics::{StoredTopic, Survey};

#[derive(clap::Args, Debug)]
pub struct RecoverArgs {
    /// The store, as the nodes had it in --tier
    url: String,
    /// Directory for the backup; it must be empty or not exist
    dir: PathBuf,
    /// The cluster's id; required if several clusters have used the store
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Recover only this topic; can be repeated [default: all topics]
    #[arg(long, value_name = "NAME")]
    topic: Vec<TopicName>,
    /// Recover the topic with this id, such as a deleted one whose name is in use again; can be
    /// repeated. A run without it prints the ids of such topics
    #[arg(long, value_name = "ID")]
    topic_id: Vec<u64>,
    /// Of a partition with several histories, recover this one; can be repeated. A run that can't
    /// tell which is the latest prints their ids
    #[arg(long, value_name = "ID")]
    history: Vec<HistoryId>,
    /// Address of an S3-compatible server or an emulator
    #[arg(long, env = "DLOG_TIER_ENDPOINT", value_name = "URL", hide_env_values = true)]
    tier_endpoint: Option<String>,
    /// Take keys from the cloud's environment variables, or use the identity of this machine
    #[arg(long, env = "DLOG_TIER_CREDENTIALS", value_name = "env|machine", default_value = "env")]
    tier_credentials: Credentials,
    #[command(flatten)]
    output: Output,
}

/// A topic in the backup.
struct Recovered {
    name: TopicName,
    partitions: Vec<Extent>,
}

/// Offsets that the backup lacks.
struct Missing {
    /// `None` if no object of the log says whose it is.
    partition: Option<(TopicName, u32)>,
    offsets: Range<Offset>,
}

pub async fn run(args: RecoverArgs) -> anyhow::Result<Exit> {
    tokio::select! {
        result = recover(&args) => result,
        () = runtime::interrupted() => {
            out::note(format!("interrupted; remove {}, and run the same command again", args.dir.display()));
            Ok(Exit::Interrupted)
        }
    }
}

async fn recover(args: &RecoverArgs) -> anyhow::Result<Exit> {
    let location = Location::new(&args.url, args.tier_endpoint.as_deref(), args.tier_credentials);
    let store = ObjectStore::open(&location.map_err(ExitError::usage)?)?;
    let cluster = logs::choose_cluster(&store, args.cluster.as_deref()).await?;
    let logs = logs::of_cluster(&store, &cluster, &args.history).await?;
    for id in &args.history {
        let ends_there = |object: &dlog_tier::Object| HistoryId::of(object.name.last) == *id;
        ensure!(
            logs.iter().any(|log| log.objects().any(ends_there)),
            "no history has the id {id}, or another --history is of the same partition"
        );
    }
    let refused = Vec::from_iter(logs.iter().map(|log| Arc::clone(&log.refused)));
    let ids = Vec::from_iter(args.topic_id.iter().copied().map(TopicId));
    let Survey { mut topics, unknown } = Survey::of(logs, &ids).await?;
    ensure!(
        !topics.is_empty() || !unknown.is_empty(),
        "the store has no records of cluster {cluster}"
    );
    let mut named = args.topic.clone();
    for id in ids {
        let why = || {
            format!(
                "the store has no topic with the id {id}, or another --topic-id has the same name"
            )
        };
        let same = Vec::from_iter(
            topics.values().filter(|topic| topic.id == id).map(|topic| topic.name.clone()),
        );
        ensure!(!same.is_empty(), why());
        named.extend(same);
    }
    let (chosen, left_out) =
        selection::choose(topics.keys().cloned().collect(), &named, "the store")?;
    selection::print_left_out(&left_out, "because they were not selected with --topic");
    topics.retain(|name, _| chosen.contains(name));
    refuse_if_undecided(topics.values())?;

    let mut backup = NewBackup::create(&args.dir, &cluster, &chosen)?;
    let meter = Arc::new(Meter::new(topics.values().map(StoredTopic::bytes).sum()));
    let mut missing =
        Vec::from_iter(unknown.into_iter().map(|offsets| Missing { partition: None, offsets }));
    let abandoned = Vec::from_iter(topics.values().flat_map(abandoned));
    let mut recovered = Vec::new();
    for topic in topics.into_values() {
        recovered.push(write_topic(&mut backup, topic, &meter, &mut missing).await?);
    }
    meter.finish();
    let refused = Vec::from_iter(
        refused.iter().flat_map(|keys| keys.lock().expect("no holder panics").clone()),
    );
    report(args, &recovered, [&missing, &abandoned], &refused)
}

fn refuse_if_undecided<'a>(topics: impl Iterator<Item = &'a StoredTopic>) -> Result<(), ExitError> {
    let mut lines = String::new();
    for topic in topics {
        for (partition, log) in &topic.logs {
            lines.extend(
                log.undecided
                    .iter()
                    .map(|history| format!("  {}/{partition}: {history}\n", topic.name)),
            );
        }
    }
    if lines.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the history forks, as after a start from disk snapshots, and the objects' times don't \
         tell which is the later:\n{lines}next: choose one for each partition; to compare them, \
         recover each into a directory of its own"
    );
    Err(ExitError { exit: Exit::Unsafe, message })
}

fn abandoned(topic: &StoredTopic) -> impl Iterator<Item = Missing> {
    topic.logs.iter().filter_map(|(partition, log)| {
        Some(Missing {
            partition: Some((topic.name.clone(), *partition)),
            offsets: log.abandoned.clone()?,
        })
    })
}

async fn write_topic(
    backup: &mut NewBackup,
    topic: StoredTopic,
    meter: &Arc<Meter>,
    missing: &mut Vec<Missing>,
) -> anyhow::Result<Recovered> {
    let StoredTopic { name, id, partitions, logs } = topic;
    let ends = logs.iter().map(|(partition, log)| (*partition, log.offsets().end.0)).collect();
    let jobs = logs.into_iter().map(|(partition, log)| {
        let file = backup.partition(&name, partition);
        let meter = Arc::clone(meter);
        async move { copying::copy(&log, file?, &meter).await }
    });
    let mut copied = concurrent::run(jobs).await?;
    copied.sort_by_key(|one| one.has.partition);
    let mut partitions = Vec::from_iter((0..partitions).map(Extent::empty));
    for one in copied {
        let partition = one.has.partition;
        partitions[partition as usize] = one.has;
        let named = |offsets| Missing { partition: Some((name.clone(), partition)), offsets };
        missing.extend(one.missing.into_iter().map(named));
    }
    backup.finish_topic(TopicFile {
        name: name.to_string(),
        id: id.0,
        replicas: REPLICAS_DEFAULT,
        log_starts: partitions.iter().map(|has| has.first_offset).collect(),
        partitions: partitions.clone(),
        read_to: ends,
        ..TopicFile::default()
    })?;
    Ok(Recovered { name, partitions })
}

fn report(
    args: &RecoverArgs,
    topics: &[Recovered],
    [missing, abandoned]: [&[Missing]; 2],
    refused: &[String],
) -> anyhow::Result<Exit> {
    let taken = if args.history.is_empty() { "later" } else { "chosen or later" };
    for one in abandoned {
        out::note(format!(
            "warning: the history forks, as after a start from disk snapshots; the backup has the \
             {taken} one, and leaves out the other records of {}",
            one.text()
        ));
    }
    if args.output.is_json() {
        let topics = Value::from_iter(topics.iter().map(Recovered::json));
        let [missing, abandoned] =
            [missing, abandoned].map(|all| Value::from_iter(all.iter().map(Missing::json)));
        out::json(&json!({
            "topics": topics,
            "missing": missing,
            "abandoned": abandoned,
            "refused": refused,
        }))?;
    } else {
        let rows = Vec::from_iter(topics.iter().map(Recovered::row));
        table::print(&["TOPIC", "PARTITIONS", "RECORDS", "BYTES"], &rows)?;
    }
    let next = format!("next: dlog cluster restore {}", quote(&args.dir.to_string_lossy()));
    if !missing.is_empty() {
        let lines =
            String::from_iter(missing.iter().map(|missing| format!("  {}\n", missing.text())));
        if refused.is_empty() {
            bail!(
                "objects are missing or damaged; the backup has all records but these:\n\
                 {lines}{next}"
            );
        }
        bail!(
            "the store has refused {} objects, which may be intact; the backup has all records but \
             these:\n{lines}next: keep the store, make the objects that the warnings name \
             readable, and recover into an empty directory",
            refused.len()
        );
    }
    out::note(next);
    Ok(Exit::Done)
}

impl Recovered {
    fn records(&self) -> u64 {
        self.partitions.iter().map(|has| has.records).sum()
    }

    fn bytes(&self) -> u64 {
        self.partitions.iter().map(|has| has.bytes).sum()
    }

    fn json(&self) -> Value {
        let name = self.name.as_str();
        let partitions = self.partitions.len();
        json!({
            "name": name,
            "partitions": partitions,
            "records": self.records(),
            "bytes": self.bytes(),
        })
    }

    fn row(&self) -> Vec<String> {
        let partitions = self.partitions.len().to_string();
        let records = self.records().to_string();
        vec![self.name.to_string(), partitions, records, units::show_bytes(self.bytes())]
    }
}

impl Missing {
    fn json(&self) -> Value {
        let (topic, partition) =
            self.partition.as_ref().map(|(topic, number)| (topic.as_str(), number)).unzip();
        json!({
            "topic": topic,
            "partition": partition,
            "from": self.offsets.start.0,
            "to": self.offsets.end.0,
        })
    }

    fn text(&self) -> String {
        let whose = self.partition.as_ref().map(|(topic, number)| format!("{topic}/{number}"));
        let Range { start, end } = self.offsets;
        format!(
            "{}: offsets {start} to {end}, exclusive",
            whose.as_deref().unwrap_or("an unknown partition")
        )
    }
}
