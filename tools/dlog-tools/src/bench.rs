//! `dlog bench`: benchmarks. The cluster's results are printed with the sync times of each node's
//! disk.

mod closed_loop;
pub mod disk;
pub mod figures;
pub mod kv;
pub mod load;
pub mod reading;
pub mod sending;
pub mod temporary_topic;
pub mod transactions;

use dlog_client::{Acks, Client, ProducerOptions};
use dlog_core::TopicName;
use dlog_core::limits::{PARTITIONS_PER_TOPIC_MAX, RECORD_VALUE_BYTES_MAX};
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::{out, units};
use figures::Figures;
use load::Load;
use reading::ReadLoad;
use sending::{Pace, Spread};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use transactions::TransactionLoad;

/// The default number of partitions of a temporary topic.
const PARTITIONS_DEFAULT: u32 = 3;
/// The limit of `--window`.
const WINDOW_MAX: i64 = 1_000_000;
/// The limit of `--together`.
const TOGETHER_MAX: i64 = 10_000;
/// The limit of `--producers`. Each producer has its own streams and batches.
const PRODUCERS_MAX: i64 = 1_000;

#[derive(clap::Subcommand, Debug)]
pub enum BenchCommand {
    /// Measure write throughput, with up to --window records in flight (closed loop)
    Produce(ProduceArgs),
    /// Measure read throughput, by repeatedly reading a topic from the beginning
    Consume(ConsumeArgs),
    /// Measure write latency at a fixed rate, counted from each record's scheduled send time (open
    /// loop)
    Latency(LatencyArgs),
    /// Measure transactions per second, and the time from begin to commit
    Transaction(TransactionArgs),
    /// Measure a table's puts, swaps or gets per second, and their latency
    Kv(kv::KvArgs),
    /// Measure the fdatasync latency and write throughput of a local disk
    Disk(disk::DiskArgs),
}

/// Flags of all cluster benchmarks.
#[derive(clap::Args, Debug, Clone)]
pub struct LoadArgs {
    /// Use this existing topic [default: a temporary topic, deleted afterwards]
    #[arg(long, value_name = "NAME")]
    topic: Option<TopicName>,
    /// Size of each record
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = record_bytes)]
    record_bytes: usize,
    /// Duration of the measurement
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    duration: Duration,
    /// Number of partitions [default: 3, or all partitions of --topic]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_PER_TOPIC_MAX)))]
    partitions: Option<u32>,
    /// When a record is acknowledged: after it is synced on a majority (quorum), on the leader only
    /// (leader), or on all in-sync replicas (all)
    #[arg(long, value_name = "quorum|leader|all", default_value_t = Acks::Quorum)]
    acks: Acks,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

/// Flags of the benchmarks that write.
#[derive(clap::Args, Debug)]
pub struct SendingArgs {
    /// Number of producers; records are distributed among them round-robin
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=PRODUCERS_MAX))]
    producers: u32,
    /// Maximum size of a batch
    #[arg(long, value_name = "SIZE", default_value = "256KiB", value_parser = super::produce::batch_bytes)]
    batch_bytes: usize,
    /// How long a batch waits for more records [default: only while other batches are in flight]
    #[arg(long, value_name = "DURATION", default_value = "0ms", value_parser = units::duration, hide_default_value = true)]
    linger: Duration,
    /// How long to send records before the measurement starts
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = units::duration)]
    warm_up: Duration,
}

#[derive(clap::Args, Debug)]
pub struct ProduceArgs {
    /// Maximum number of records in flight
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=WINDOW_MAX))]
    window: u32,
    /// Number of records passed to the producer in one call and timed together; higher values speed
    /// up small records
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "rate")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=TOGETHER_MAX))]
    together: u32,
    /// Maximum number of records per second [default: unlimited]
    #[arg(long, value_name = "N", value_parser = units::rate)]
    rate: Option<f64>,
    /// How records are distributed across partitions
    #[arg(long, value_enum, default_value_t = Spread::Batch)]
    spread: Spread,
    #[command(flatten)]
    sending: SendingArgs,
    #[command(flatten)]
    load: LoadArgs,
}

#[derive(clap::Args, Debug)]
pub struct ConsumeArgs {
    /// Maximum number of records in flight while the temporary topic is filled, before the
    /// measurement
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=WINDOW_MAX))]
    window: u32,
    /// Maximum number of records per second [default: unlimited]
    #[arg(long, value_name = "N", value_parser = units::rate)]
    rate: Option<f64>,
    /// Read from the replicas on this node [default: the leaders]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    load: LoadArgs,
}

#[derive(clap::Args, Debug)]
pub struct LatencyArgs {
    /// Number of records per second
    #[arg(long, value_name = "N", default_value = "100/s", value_parser = units::rate)]
    rate: f64,
    /// Maximum number of records in flight; time spent waiting for this limit counts as latency
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=WINDOW_MAX))]
    window: u32,
    #[command(flatten)]
    sending: SendingArgs,
    #[command(flatten)]
    load: LoadArgs,
}

#[derive(clap::Args, Debug)]
pub struct TransactionArgs {
    /// Number of producers; each commits one transaction after the other
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=PRODUCERS_MAX))]
    producers: u32,
    /// Number of records in each transaction; they go to the partitions in turn
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=WINDOW_MAX))]
    records: u32,
    /// How long to commit transactions before the measurement starts
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = units::duration)]
    warm_up: Duration,
    #[command(flatten)]
    load: LoadArgs,
}

fn record_bytes(text: &str) -> Result<usize, String> {
    match units::size(text)? {
        bytes if (1..=RECORD_VALUE_BYTES_MAX as u64).contains(&bytes) => Ok(bytes as usize),
        _ => {
            Err(format!("{text} is out of range: 1B to {RECORD_VALUE_BYTES_MAX} bytes are allowed"))
        }
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    match units::duration(text)? {
        duration if duration.is_zero() => {
            Err("the duration must be greater than zero, like 10s".into())
        }
        duration => Ok(duration),
    }
}

pub fn run(command: BenchCommand) -> anyhow::Result<Exit> {
    match command {
        BenchCommand::Produce(args) => {
            let pace = args.rate.map_or(Pace::Closed, Pace::ClosedAt);
            run_load(args.load, args.sending, (args.window, args.together), (pace, args.spread))
        }
        // At a low rate, filling a batch takes minutes, so `Spread::Batch` would measure only one
        // partition.
        BenchCommand::Latency(args) => run_load(
            args.load,
            args.sending,
            (args.window, 1),
            (Pace::Open(args.rate), Spread::Record),
        ),
        BenchCommand::Consume(args) => run_reading(args),
        BenchCommand::Transaction(args) => run_transactions(args),
        BenchCommand::Kv(args) => kv::run(args),
        BenchCommand::Disk(args) => disk::run(args),
    }
}

fn run_load(
    args: LoadArgs,
    sending: SendingArgs,
    (window, together): (u32, u32),
    (pace, spread): (Pace, Spread),
) -> anyhow::Result<Exit> {
    let load = Load {
        topic: args.topic.as_ref().map(|topic| topic.as_str().to_string()),
        partitions: args.partitions,
        record_bytes: args.record_bytes,
        warm_up: sending.warm_up,
        duration: args.duration,
        producers: sending.producers,
        batch_bytes: sending.batch_bytes,
        linger: sending.linger,
        spread,
        window,
        together,
        pace,
        acks: args.acks,
        timeout: args.client.timeout(),
    };
    measure(args, async move |client: &Client, stop: &CancellationToken| {
        load.run(client, stop).await
    })
}

fn run_reading(args: ConsumeArgs) -> anyhow::Result<Exit> {
    let window = args.window;
    let rate = args.rate;
    let node = args.node;
    let args = args.load;
    let reading = ReadLoad {
        topic: args.topic.as_ref().map(|topic| topic.as_str().to_string()),
        partitions: args.partitions,
        record_bytes: args.record_bytes,
        duration: args.duration,
        window,
        rate,
        node,
        acks: args.acks,
        timeout: args.client.timeout(),
    };
    measure(args, async move |client: &Client, stop: &CancellationToken| {
        reading.run(client, stop).await
    })
}

fn run_transactions(
    TransactionArgs { producers, records, warm_up, load: args }: TransactionArgs,
) -> anyhow::Result<Exit> {
    if args.acks == Acks::Leader {
        return Err(ExitError::usage(
            "a transaction is always synced on a majority: remove --acks leader",
        ));
    }
    let load = TransactionLoad {
        topic: args.topic.as_ref().map(|topic| topic.as_str().to_string()),
        partitions: args.partitions,
        producers,
        records,
        record_bytes: args.record_bytes,
        warm_up,
        duration: args.duration,
        options: ProducerOptions {
            acks: args.acks,
            timeout: args.client.timeout(),
            ..ProducerOptions::default()
        },
    };
    measure(args, async move |client: &Client, stop: &CancellationToken| {
        load.run(client, stop).await
    })
}

/// Runs a measurement until its end or Ctrl-C, and prints what it found either way.
fn measure(
    args: LoadArgs,
    work: impl AsyncFnOnce(&Client, &CancellationToken) -> anyhow::Result<Figures>,
) -> anyhow::Result<Exit> {
    runtime::run(async move {
        let stop = CancellationToken::new();
        let interrupted = stop.clone();
        tokio::spawn(async move {
            runtime::interrupted().await;
            interrupted.cancel();
        });
        let client = tokio::select! {
            client = args.client.connect() => client?,
            () = stop.cancelled() => return Ok(Exit::Interrupted),
        };
        let figures = match work(&client, &stop).await {
            Err(error) if stop.is_cancelled() => {
                out::note(format!("{error:#}"));
                return Ok(Exit::Interrupted);
            }
            figures => figures?,
        };
        if args.output.is_json() {
            out::json(&figures.to_json())?;
        } else {
            out::print(&figures.text())?;
        }
        Ok(match figures.records {
            _ if stop.is_cancelled() => Exit::Interrupted,
            0 => Exit::Failed,
            _ => Exit::Done,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges() {
        assert_eq!(record_bytes("1KiB"), Ok(1024));
        assert!(record_bytes("0").is_err() && record_bytes("1GiB").is_err());
        assert!(duration("0").is_err() && duration("1s").is_ok());
    }
}
