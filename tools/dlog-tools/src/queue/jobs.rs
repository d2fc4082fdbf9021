//! `dlog queue take`, and the commands that settle jobs by their receipts.

use anyhow::Context;
use dlog_client::Client;
use dlog_client::encryption::Decryption;
use dlog_client::queue::{Queue, Settled, Verdict};
use dlog_core::TopicName;
use dlog_core::queue::{JOBS_MAX, Receipt, check_settling};
use dlog_core::text::escape;
use dlog_format::cli::{ClientArgs, Output, keys, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::show::queue::{JobJson, ResultsJson};
use dlog_format::{out, units};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The queue of a command that takes jobs.
#[derive(clap::Args, Debug)]
pub struct TakerArgs {
    /// Name of the queue
    #[arg(value_name = "QUEUE", value_parser = super::name)]
    pub queue: String,
    /// Decrypt and verify each job with one of these private keys. A job that fails is released,
    /// and the command ends with code 1
    #[arg(long, value_name = "FILE", num_args = 1..)]
    pub decrypt_with: Vec<PathBuf>,
    #[command(flatten)]
    producers: keys::ProducerArgs,
    /// Also accept jobs that were encrypted for this topic, as dead letters were
    #[arg(long, value_name = "NAME", requires = "decrypt_with")]
    from_topic: Option<TopicName>,
    #[command(flatten)]
    client: ClientArgs,
}

/// A queue that is ready for takes.
pub struct Taker {
    pub client: Client,
    pub queue: Queue,
    unverified: Arc<AtomicU64>,
}

impl TakerArgs {
    pub async fn connect(&self) -> anyhow::Result<Taker> {
        let unverified = Arc::default();
        let decryption = (!self.decrypt_with.is_empty())
            .then(|| self.decryption(Arc::clone(&unverified)))
            .transpose()?;
        let client = self.client.connect().await?;
        let mut queue = client.queue(&self.queue);
        if let Some(decryption) = decryption {
            queue = queue.decrypting(decryption)?;
        }
        Ok(Taker { client, queue, unverified })
    }

    fn decryption(&self, unverified: Arc<AtomicU64>) -> anyhow::Result<Decryption> {
        let decryption =
            keys::decryption(&self.decrypt_with, &self.producers, self.from_topic.as_ref())?;
        Ok(decryption.skip_unverified(move |record| {
            unverified.fetch_add(1, Ordering::Relaxed);
            out::note(format!("a job was released: {record}"));
        }))
    }
}

impl Taker {
    /// The deliveries that have failed because their jobs didn't open.
    pub fn unverified(&self) -> u64 {
        self.unverified.load(Ordering::Relaxed)
    }

    /// The exit code of a command that has had no other failure.
    pub fn exit(&self) -> Exit {
        if self.unverified() > 0 { Exit::Failed } else { Exit::Done }
    }
}

#[derive(clap::Args, Debug)]
pub struct TakeArgs {
    #[command(flatten)]
    taker: TakerArgs,
    /// The most jobs to take, at most 1000
    #[arg(short = 'n', long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(JOBS_MAX)))]
    count: u32,
    /// Wait this long for a job if there is none
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = units::duration)]
    max_wait: Duration,
}

pub async fn take(args: TakeArgs) -> anyhow::Result<Exit> {
    let taker = args.taker.connect().await?;
    let jobs = taker.queue.take(args.count, args.max_wait).await;
    let jobs =
        jobs.with_context(|| format!("can't take jobs of queue {}", escape(&args.taker.queue)))?;
    for (printed, job) in jobs.iter().enumerate() {
        if let Err(error) = out::json(&JobJson::new(job)) {
            // If this fails too, their locks run out.
            drop(
                taker
                    .queue
                    .settle(jobs[printed..].iter().map(|job| (&job.receipt, Verdict::GiveBack)))
                    .await,
            );
            return Err(error);
        }
    }
    Ok(taker.exit())
}

#[derive(clap::Args, Debug)]
pub struct Receipts {
    /// Name of the queue
    #[arg(value_name = "QUEUE", value_parser = super::name)]
    queue: String,
    /// The receipts that `dlog queue take` has printed, at most 1000
    #[arg(value_name = "RECEIPT", required = true)]
    receipts: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

impl Receipts {
    pub fn settle(self, verdict: &Verdict) -> anyhow::Result<Exit> {
        let (delay, reason) = match verdict {
            Verdict::FailAfter(delay, reason) => (Some(*delay), reason.as_str()),
            Verdict::Fail(reason) | Verdict::Reject(reason) => (None, reason.as_str()),
            _ => (None, ""),
        };
        check_settling(self.receipts.len(), delay, reason).map_err(ExitError::usage)?;
        for receipt in &self.receipts {
            Receipt::parse(receipt, &self.queue).map_err(ExitError::usage)?;
        }
        runtime::run_change("the same command, which can be repeated", async {
            let queue = self.client.connect().await?.queue(&self.queue);
            let results =
                queue.settle(self.receipts.iter().map(|receipt| (receipt, verdict.clone()))).await;
            let results = results.with_context(|| {
                format!("can't settle the jobs of queue {}", escape(&self.queue))
            })?;
            let lost = Vec::from_iter(
                self.receipts.iter().zip(&results).filter(|(_, result)| **result != Settled::Ok),
            );
            for (receipt, _) in &lost {
                out::note(format!(
                    "lock_lost: the lock of {receipt} had ended, so its job was left as it is"
                ));
            }
            if self.output.is_json() {
                out::json(&ResultsJson::new(&self.receipts, &results))?;
            }
            Ok(if lost.is_empty() { Exit::Done } else { Exit::ConditionFailed })
        })
    }
}
