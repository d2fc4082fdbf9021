//! `dlog produce`: sends one record per line, with many in flight, and always prints a report.

pub mod advice;
mod delay;
mod encode;
mod encrypt;
pub mod files;
mod if_end;
pub mod input;
pub mod limit;
pub mod line;
pub mod pipeline;
pub mod reader;
pub mod stamp;
pub mod transaction;

use advice::Invocation;
use anyhow::Context;
use bytes::Bytes;
use dlog_client::encryption::Encryption;
use dlog_client::{Acks, Client, Codec, Header, ProducerOptions, TransactionalProducer};
use dlog_core::TopicName;
use dlog_core::codec::UnknownCodec;
use dlog_core::limits::{BATCH_BYTES_MAX, BATCH_BYTES_MIN};
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::progress::{Counted, Progress};
use dlog_format::records::pick::Pointer;
use dlog_format::records::ranges::Ranges;
use dlog_format::records::time::Unit;
use dlog_format::schemas::Registry;
use dlog_format::show::{problem, to_value};
use dlog_format::{out, units};
use encode::{EncodeArgs, Encoding};
use encrypt::EncryptArgs;
use files::{FileStarts, Files, is_stdin};
use input::InputError;
use limit::Limit;
use line::{KeySource, LineFormat};
use pipeline::{Pipeline, ReadProgress, RunResult, Target};
use reader::Plan;
use stamp::Stamp;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transaction::{Interrupts, TransactionArgs};

/// The most batches that are read and not yet acknowledged.
const BATCHES_AHEAD_MAX: usize = 1024;

#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("keys").args(["key", "key_separator", "key_json"])))]
pub struct ProduceArgs {
    /// Topic to write to
    topic: TopicName,
    /// Input files; with - or no file, read standard input. Line numbers continue across files. An
    /// empty line is a record with an empty value, or is skipped if lines must be JSON
    #[arg(value_name = "FILE", default_value = "-", hide_default_value = true)]
    files: Vec<PathBuf>,
    /// Input format. lines: each line is a value. json: each line is a complete record with key,
    /// value, headers and timestamp, as printed by `dlog consume -f json` or `kcat -J`
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "lines|json",
        hide_possible_values = true
    )]
    format: InputFormat,
    /// With --format json, send each record to its original partition. Records that are already
    /// encrypted go there by default, since readers accept them nowhere else
    #[arg(long, conflicts_with = "partition")]
    keep_partitions: bool,
    /// Keep carriage returns as part of the value; only a newline ends a line
    #[arg(long)]
    keep_cr: bool,
    /// Send the input unchanged, even if it starts with a byte-order mark or looks like UTF-16 or
    /// compressed data
    #[arg(long)]
    any_bytes: bool,
    /// Send only these lines, like 1000-1999,2500, or 7- for line 7 onwards; @FILE reads the list
    /// from a file
    #[arg(long, value_name = "LINES", value_parser = Ranges::parse)]
    lines: Option<Ranges>,
    /// Send all records to this partition [default: chosen by key; any partition if there is no
    /// key]
    #[arg(short, long, value_name = "N")]
    partition: Option<u32>,
    /// Hash function that maps keys to partitions: murmur2 (as in dlog and the Java Kafka client)
    /// or crc32 (the default of librdkafka)
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "murmur2|crc32",
        hide_possible_values = true
    )]
    partitioner: Partitioner,
    /// Use this key for every record
    #[arg(short, long, value_name = "KEY")]
    key: Option<String>,
    /// Split each line into key and value at this separator (\t for a tab); a line without it is an
    /// error
    #[arg(long, value_name = "SEP", value_parser = separator, allow_hyphen_values = true)]
    key_separator: Option<String>,
    /// Take the key from this JSON pointer in each line: a string, number or boolean. If the field
    /// is null or missing, the record has no key
    #[arg(long, value_name = "/POINTER", value_parser = Pointer::new)]
    key_json: Option<Pointer>,
    /// Take the timestamp from this JSON pointer in each line: an RFC 3339 string or a number
    /// [default: the current time]
    #[arg(long, value_name = "/POINTER", value_parser = Pointer::new)]
    timestamp_json: Option<Pointer>,
    /// Unit of numeric timestamps, counted since 1970, for --timestamp-json or --format json
    /// [default: ms, and implausible times are rejected]
    #[arg(long, value_enum, value_name = "s|ms|us|ns", hide_possible_values = true)]
    timestamp_unit: Option<Unit>,
    /// Add this header to every record; can be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// When a record is acknowledged. quorum: synced on a majority of replicas. leader: synced on
    /// the leader only, so it may be lost if the leader fails. all: synced on all in-sync replicas
    #[arg(long, value_name = "quorum|leader|all", default_value_t = Acks::Quorum)]
    acks: Acks,
    /// Compression codec: none, gzip, snappy, lz4 or zstd [default: none; lz4 with --encrypt-to]
    #[arg(long, value_name = "CODEC", value_parser = codec)]
    compression: Option<Codec>,
    /// How long a batch waits for more records. With 0ms, it is sent as soon as no other batch is
    /// in flight for the partition
    #[arg(long, value_name = "DURATION", default_value = "0ms", value_parser = units::duration)]
    linger: Duration,
    /// Send a batch when it reaches this size
    #[arg(long, value_name = "SIZE", default_value = "256KiB", value_parser = batch_bytes)]
    batch_bytes: usize,
    /// Print `partition offset line-number` for each acknowledged record
    #[arg(short, long)]
    verbose: bool,
    /// Send all input as one batch, and only if the partition ends at this offset; otherwise exit
    /// with code 5
    #[arg(long, value_name = "OFFSET", requires = "partition")]
    #[arg(conflicts_with_all = ["acks", "compression", "encrypt_to", "transaction", "transactional_id", "transaction_timeout"])]
    if_end: Option<u64>,
    #[command(flatten)]
    delay: delay::DelayArgs,
    #[command(flatten)]
    encode: EncodeArgs,
    #[command(flatten)]
    encrypt: EncryptArgs,
    #[command(flatten)]
    transaction: TransactionArgs,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
enum InputFormat {
    /// One value per line
    #[default]
    Lines,
    /// One record per line
    Json,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Partitioner {
    /// As in dlog and the Java Kafka client
    #[default]
    Murmur2,
    /// The default of librdkafka
    Crc32,
}

fn separator(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("the separator is empty; give at least one character".into());
    }
    let unescape = |part: &str| part.replace(r"\t", "\t").replace(r"\n", "\n");
    Ok(text.split(r"\\").map(unescape).collect::<Vec<_>>().join(r"\"))
}

fn header(text: &str) -> Result<Header, String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok(Header {
            key: key.to_string(),
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
        }),
        _ => Err(format!("{text:?} is not a valid header: write NAME=VALUE")),
    }
}

fn codec(name: &str) -> Result<Codec, String> {
    name.parse().map_err(|error: UnknownCodec| error.to_string())
}

/// Parses `--batch-bytes`.
pub(super) fn batch_bytes(text: &str) -> Result<usize, String> {
    let bytes = usize::try_from(units::size(text)?).unwrap_or(usize::MAX);
    if (BATCH_BYTES_MIN..=BATCH_BYTES_MAX).contains(&bytes) {
        return Ok(bytes);
    }
    let [min, max] =
        [BATCH_BYTES_MIN, BATCH_BYTES_MAX].map(|bytes| units::show_bytes(bytes as u64));
    Err(format!("{text} is out of range: {min} to {max} are allowed"))
}

impl ProduceArgs {
    /// Refuses flags that contradict each other.
    fn check(&self) -> anyhow::Result<()> {
        let refuse = |why| Err(ExitError::usage(why));
        if self.linger > self.client.timeout() {
            return refuse("--linger is longer than --timeout: no record would be sent in time");
        }
        if self.transaction.is_wanted() && self.acks == Acks::Leader {
            return refuse("a transaction is always synced on a majority: remove --acks leader");
        }
        if self.encrypt.is_wanted() && self.acks == Acks::Leader {
            return refuse(
                "readers of encrypted records take a lost record for tampering: remove --acks \
                 leader",
            );
        }
        let has_key = self.key.is_some() || self.key_separator.is_some() || self.key_json.is_some();
        match self.format {
            InputFormat::Json if has_key || self.timestamp_json.is_some() => refuse(
                "--format json takes keys and timestamps from the records; remove the key and \
                 timestamp options",
            ),
            InputFormat::Lines if self.encode.has_key_schema() && !has_key => refuse(
                "--key-schema needs keys: give --key, --key-separator, --key-json or --format json",
            ),
            InputFormat::Lines if self.keep_partitions => {
                refuse("--keep-partitions needs --format json: plain lines have no partition")
            }
            InputFormat::Lines
                if self.timestamp_unit.is_some() && self.timestamp_json.is_none() =>
            {
                refuse(
                    "--timestamp-unit needs --timestamp-json or --format json: plain lines have no \
                     timestamp",
                )
            }
            _ => Ok(()),
        }
    }

    fn line_format(&self, encoding: Option<Arc<Encoding>>) -> LineFormat {
        let fixed =
            self.key.as_ref().map(|key| KeySource::Fixed(Bytes::copy_from_slice(key.as_bytes())));
        let separator = || self.key_separator.clone().map(KeySource::Separator);
        let json = || self.key_json.clone().map(KeySource::Json);
        LineFormat {
            key: fixed.or_else(separator).or_else(json).unwrap_or_default(),
            is_record: self.format == InputFormat::Json,
            keeps_partition: self.keep_partitions,
            record_unit: self.timestamp_unit,
            stamp: self
                .timestamp_json
                .clone()
                .map(|pointer| Stamp { pointer, unit: self.timestamp_unit }),
            headers: self.headers.clone(),
            schedule: self.delay.schedule(),
            encoding,
        }
    }

    fn options(&self) -> ProducerOptions {
        ProducerOptions {
            acks: self.acks,
            codec: self.compression.unwrap_or(Codec::None),
            linger: self.linger,
            batch_bytes: self.batch_bytes,
            timeout: self.client.timeout(),
            create_missing: true,
            // A record's timeout runs while it waits behind those that were read before it.
            in_flight_bytes: (BATCHES_AHEAD_MAX * self.batch_bytes)
                .min(ProducerOptions::default().in_flight_bytes),
            ..ProducerOptions::default()
        }
    }

    /// Connects, finds the schemas, and takes over the transactional id if there is to be a
    /// transaction.
    async fn connect(
        &self,
        encryption: Option<Encryption>,
        registry: Option<&Arc<Registry>>,
    ) -> anyhow::Result<(Client, Target, Option<TransactionalProducer>, Option<Arc<Encoding>>)>
    {
        let client = self.client.connect().await?;
        let topic = self.topic.as_str().to_string();
        let encoding = self.encode.open(registry, (&client, &topic), &self.client).await?;
        let is_encoded = self.options().codec != Codec::None || encryption.is_some();
        let limit = Limit::find(&client, &topic, is_encoded).await;
        self.delay.warn(&client.admin(), &topic).await;
        let by_crc32 = match self.partitioner {
            Partitioner::Murmur2 => None,
            Partitioner::Crc32 => Some(client.admin().partition_count(&topic).await?),
        };
        let transactional = self.transaction.open(&client, self.options(), encryption).await?;
        Ok((
            client,
            Target { topic, partition: self.partition, by_crc32, limit },
            transactional,
            encoding,
        ))
    }

    fn reads_stdin(&self) -> bool {
        self.files.iter().any(|file| is_stdin(file))
    }

    /// This command line without its files, so that it reads standard input.
    fn piped(&self) -> String {
        advice::piped(advice::typed(), &self.files)
    }

    /// The lines to send.
    fn asked(&self) -> Ranges {
        self.lines.clone().unwrap_or_else(|| Ranges::all_from(1))
    }

    fn plan(&self, starts: FileStarts, encoding: Option<Arc<Encoding>>) -> Plan {
        let reading = input::InputOptions { any_bytes: self.any_bytes, keep_cr: self.keep_cr };
        Plan {
            format: self.line_format(encoding),
            reading,
            asked: self.asked(),
            files: self.files.len(),
            starts,
        }
    }

    /// Adds the file name to the error if there are several files, and a decoding command if the
    /// input isn't text.
    fn explain(&self, ended: &mut RunResult, starts: &FileStarts) {
        let Some((line, mut error)) = ended.error.take() else { return };
        if let Some((file, line)) = starts.place(line) {
            let path = &self.files[file];
            if let Some(InputError::Encoded { what }) = error.downcast_ref() {
                let (_, decode) = what.facts();
                let decode = if is_stdin(path) {
                    format!("… | {}", what.filter())
                } else {
                    format!("{decode} {}", advice::shell_line(&[path.display().to_string()]))
                };
                error = ExitError::usage(format!(
                    "{error}: use `{decode} | {}` to decode it, or --any-bytes to send it \
                     unchanged",
                    self.piped()
                ));
            }
            if self.files.len() > 1 {
                error = error.context(format!("{}:{line}", path.display()));
            }
        }
        ended.error = Some((line, error));
    }

    /// Reports a run that ended before anything was read.
    fn nothing_sent(&self, error: Option<anyhow::Error>) -> anyhow::Result<Exit> {
        let mut ended = RunResult { interrupted: error.is_none(), ..RunResult::default() };
        ended.tally.unsent(&self.asked(), 1, None);
        let exit = error.as_ref().map_or(Exit::Interrupted, Exit::of_error);
        ended.error = error.map(|error| (0, error));
        end(self, (&ended, self.transaction.not_begun()), Duration::ZERO, exit)
    }
}

/// Sends every line.
///
/// # Errors
/// Only usage errors. All other errors are printed here, with the report.
pub fn run(args: ProduceArgs) -> anyhow::Result<Exit> {
    args.check()?;
    out::outlive_reader();
    let encryption = args.encrypt.read(args.compression)?;
    let registry = args.encode.registry(args.format == InputFormat::Json, &args.client)?;
    let (input, size) = match Files::open(&args.files, &args.piped()) {
        Ok(opened) => opened,
        Err(error) => return args.nothing_sent(Some(error)),
    };
    if let Some(place) = args.partition.zip(args.if_end) {
        return runtime::run_change(
            "`dlog consume`",
            if_end::produce(&args, place, input, registry),
        );
    }
    runtime::run(async move {
        let connected = tokio::select! {
            connected = args.connect(encryption.clone(), registry.as_ref()) => connected,
            () = runtime::interrupted() => return args.nothing_sent(None),
        };
        let (client, to, transactional, encoding) = match connected {
            Ok(connected) => connected,
            Err(error) => return args.nothing_sent(Some(error)),
        };
        let (input, read) = Counted::new(input);
        // A progress bar would garble the output of -v.
        let progress = match size {
            Some(size) if !args.verbose => Progress::new(size),
            _ => Progress::none(),
        };
        let began = Instant::now();
        let starts = FileStarts::default();
        let start = || {
            let (pipeline, task) = Pipeline::start(to, args.plan(starts.clone(), encoding), input);
            (pipeline.run(args.verbose, ReadProgress { progress, read }), task)
        };
        let (mut ended, transaction) = match transactional {
            None => {
                let producer = match encryption {
                    Some(encryption) => client.encrypting_producer(args.options(), encryption),
                    None => client.fail_stop_producer(args.options()),
                };
                let mut producer = producer.context("can't produce")?;
                let (counting, task) = start();
                tokio::spawn(async move { task.run(&mut producer).await });
                (counting.await, None)
            }
            Some(mut producer) => {
                let id = producer.id().to_owned();
                let interrupts = Interrupts::listen()?;
                let (counting, task) = start();
                let mut open = producer.begin();
                let (mut ended, ()) = tokio::join!(counting, task.run(&mut open));
                let transaction =
                    transaction::end(id, open, interrupts, (&mut ended, &args.asked())).await;
                (ended, Some(transaction))
            }
        };
        args.explain(&mut ended, &starts);
        end(&args, (&ended, transaction), began.elapsed(), ended.exit())
    })
}

/// Prints the error, if there is one, and the report. There is always a report, so programs can
/// rely on it.
fn end(
    args: &ProduceArgs,
    (ended, transaction): (&RunResult, Option<transaction::Ended>),
    took: Duration,
    mut exit: Exit,
) -> anyhow::Result<Exit> {
    if let Some((_, error)) = &ended.error {
        out::note(problem::text(error));
    }
    let report = ended.tally.report(took);
    if let Some(transaction) = transaction {
        let mut json = to_value(&report);
        json["transaction"] = transaction.json();
        // Scripts decide by the exit code whether to send the lines again, so a report that can't
        // be printed doesn't change it.
        if !args.output.is_json() || out::json(&json).is_err() {
            out::note(format!("{}{}", report.text(), transaction.text()));
        }
        return Ok(transaction.exit(exit));
    }
    if args.output.is_json() {
        match out::json(&report) {
            Err(error) => {
                out::note(format!("error: {error:#}; the report follows here instead:"));
                exit = if exit == Exit::Done { Exit::Failed } else { exit };
            }
            Ok(()) => return Ok(exit),
        }
    }
    let typed = advice::typed();
    let servers = args.client.servers().join(",");
    let call = Invocation {
        topic: args.topic.as_str(),
        // Values from the environment are there the next time, too.
        servers: typed.iter().any(|arg| arg.contains(&servers)).then_some(servers),
        args: typed,
        piped: args.reads_stdin(),
        bad_line: ended.bad_line,
    };
    out::note(format!("{}{}", report.text(), call.advice(&ended.tally)));
    Ok(exit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_codec_is_taken_by_its_name() {
        for known in Codec::ALL {
            assert_eq!(codec(known.name()), Ok(known));
        }
        assert!(
            codec("lzma").expect_err("refused").contains("use none, gzip, snappy, lz4 or zstd")
        );
    }

    #[test]
    fn headers_and_sizes() {
        assert_eq!(header("a=b=c").expect("good").value.as_deref(), Some(&b"b=c"[..]));
        assert_eq!(header("a=").expect("good").value.as_deref(), Some(&b""[..]));
        assert!(header("a").is_err() && header("=b").is_err());
        assert_eq!(batch_bytes("256KiB"), Ok(256 << 10));
        assert!(batch_bytes("1GiB").is_err() && batch_bytes("1").is_err());
    }

    #[test]
    fn separators() {
        assert_eq!(separator(r"\t").as_deref(), Ok("\t"));
        assert_eq!(separator(r"::\").as_deref(), Ok(r"::\"));
        assert_eq!(separator(r"\\t").as_deref(), Ok(r"\t"));
        assert!(separator("").is_err());
    }
}
