//! `dlog sql export`: writes a topic to Parquet files, each record exactly once.
//!
//! The files are the only state. Each names the offset at which the next one begins, and the next
//! one has that offset as its name. A name can be created only once, so a partition's files form
//! one chain, however many exporters run or crash.

mod destination;
mod manifest;
mod partition;

use crate::error::{Error, Kind};
use crate::records::columns::{self, Field};
use crate::records::convert::{Converter, Doubts, Purpose};
use crate::records::decoder::Decoding;
use crate::records::source::{Source, Topic};
use crate::records::warnings::Warnings;
use destination::Destination;
use dlog_format::cli::signals::StopSignals;
use dlog_format::cli::sql::ExportArgs;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::retries::{Pauses, Retries};
use dlog_format::show::problem;
use dlog_format::{out, units};
use dlog_store::Listed;
use manifest::Manifest;
use partition::Exporter;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The files that are built at once, each in memory.
const FILES_AT_ONCE: usize = 2;
/// How often `--follow` looks for added partitions.
const PARTITIONS_EVERY: Duration = Duration::from_secs(2);
/// The first and the longest pause of `--follow` after a failure.
const PAUSES: Pauses = Duration::from_secs(1)..=Duration::from_secs(16);

/// What the exporters of all partitions share.
struct Export {
    args: Arc<ExportArgs>,
    topic: Topic,
    destination: Destination,
    manifest: Manifest,
    converter: Converter,
    /// The last file of each partition at the start.
    last_files: BTreeMap<u32, Listed>,
    files: Semaphore,
    report: Mutex<Report>,
}

/// What this run has written.
#[derive(Default)]
struct Report {
    files: u64,
    records: u64,
    bytes: u64,
    next_offsets: BTreeMap<u32, u64>,
}

pub async fn run(args: ExportArgs) -> anyhow::Result<Exit> {
    let args = Arc::new(args);
    let mut signals = StopSignals::listen()?;
    let declared = args.columns.as_deref().map(columns::parse).transpose();
    let declared =
        declared.map_err(|error| ExitError::usage(format!("--columns is invalid: {error}")))?;
    let destination = Destination::new(&args)?;
    // Exit code 0 says that a single run is complete.
    let stopped = |exit| if args.follow { exit } else { Exit::Interrupted };
    let export = tokio::select! {
        export = Export::open(&args, destination, declared) => Arc::new(export?),
        exit = signals.stop() => return Ok(stopped(exit)),
    };
    let result = tokio::select! {
        result = Arc::clone(&export).run() => result,
        exit = signals.stop() => Ok(stopped(exit)),
    };
    export.topic.warnings.print();
    export.print_report()?;
    result
}

impl Export {
    async fn open(
        args: &Arc<ExportArgs>,
        destination: Destination,
        declared: Option<Vec<Field>>,
    ) -> anyhow::Result<Export> {
        let decoding = Decoding::of(&args.decode, args.client.timeout())?.map(Decoding::for_export);
        let client = args.client.connect().await?;
        let cluster = client.cluster_id().map(|id| id.to_string()).unwrap_or_default();
        let warnings = Warnings::default();
        if args.decode.decode_key {
            warnings.add(
                "--decode-key doesn't change an export, whose _key has the stored bytes".into(),
            );
        }
        let source = Source::new(client, None, decoding, args.client.timeout()).begin(&warnings);
        let topic = source.topic(args.topic.as_str(), &warnings).await?;
        destination.create_folder()?;
        let last_files = destination.last_files("").await?;
        let doubts = Doubts {
            of_numbers: declared.is_none(),
            of_others: declared.is_none(),
            ..Doubts::default()
        };
        let manifest =
            manifest::settle(&destination, !last_files.is_empty(), cluster, &topic, declared)
                .await?;
        let columns = columns::of(&manifest.columns, &columns::RAW);
        let converter = Converter::new(&topic.name, columns, Purpose::Export, &topic.warnings)
            .with_doubts(doubts);
        let args = Arc::clone(args);
        let files = Semaphore::new(FILES_AT_ONCE);
        Ok(Export {
            args,
            topic,
            destination,
            manifest,
            converter,
            last_files,
            files,
            report: Mutex::default(),
        })
    }

    /// Each partition has its own task, so one that fails stops no other. They share `files`.
    async fn run(self: Arc<Self>) -> anyhow::Result<Exit> {
        let exporter = |partition| Exporter::new(Arc::clone(&self), partition);
        if !self.args.follow {
            let tasks = JoinSet::from_iter(
                (0..self.topic.partitions).map(|partition| exporter(partition).once()),
            );
            let failures = tasks.join_all().await.into_iter().filter_map(Result::err);
            return Ok(failures.fold(Exit::Done, |_, error| problem::tell(&error)));
        }
        let mut tasks = JoinSet::new();
        let mut retry = Retry::new();
        loop {
            let count = self.topic.count_partitions().await.map_err(anyhow::Error::from);
            for partition in tasks.len() as u32..retry.after(count).await?.unwrap_or(0) {
                tasks.spawn(exporter(partition).follow());
            }
            self.topic.warnings.print();
            if let Ok(Some(ended)) = tokio::time::timeout(PARTITIONS_EVERY, tasks.join_next()).await
            {
                match ended?? {}
            }
        }
    }

    fn report(&self) -> std::sync::MutexGuard<'_, Report> {
        self.report.lock().expect("no holder panics")
    }

    fn print_report(&self) -> anyhow::Result<()> {
        let Report { files, records, bytes, next_offsets } = &*self.report();
        if !self.args.output.is_json() {
            let [records, files] = [(records, "record"), (files, "file")].map(|(count, noun)| {
                format!("{count} {noun}{}", if *count == 1 { "" } else { "s" })
            });
            let size = units::show_bytes(*bytes);
            let dest = &self.args.dest;
            return out::line(&format!("exported {records} in {files} ({size}) to {dest}"));
        }
        let partitions = next_offsets
            .iter()
            .map(|(partition, next)| json!({"partition": partition, "next_offset": next}));
        out::json(&json!({
            "files": files,
            "records": records,
            "bytes": bytes,
            "partitions": Vec::from_iter(partitions),
        }))
    }
}

/// The growing pause of `--follow` after failures.
struct Retry(Retries);

impl Retry {
    fn new() -> Retry {
        Retry(Retries::new(PAUSES))
    }

    /// Passes on a success, or an error that no retry cures. Otherwise pauses, and returns `None`.
    async fn after<T>(&mut self, result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        let is_final = |error: &anyhow::Error| {
            error.is::<ExitError>()
                || error.downcast_ref().is_some_and(|error: &Error| error.kind != Kind::Cluster)
        };
        match result {
            Err(error) if !is_final(&error) => {
                let pause = self.0.next_pause();
                out::note(format!(
                    "warning: trying again in {:.1}s: {error:#}",
                    pause.as_secs_f64()
                ));
                tokio::time::sleep(pause).await;
                Ok(None)
            }
            result => {
                self.0.reset();
                result.map(Some)
            }
        }
    }
}
