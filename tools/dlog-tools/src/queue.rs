//! `dlog queue`: work queues, in which any number of workers share the records of topics.

mod commands;
mod dead;
mod descendants;
mod jobs;
mod last_line;
mod listing;
mod work;

use super::each::{self, each};
use super::{confirm, group};
use anyhow::Context;
use dlog_client::queue::{QueueDescription, Verdict};
use dlog_client::{Admin, Error, v1};
use dlog_core::TopicName;
use dlog_core::queue::settings::{DEAD_LETTER, ORDERED};
use dlog_core::text::{self, escape};
use dlog_format::cli::args::{Confirm, ShowArgs};
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::queue_losses;
use dlog_format::queue_settings::StoredSettings;
use dlog_format::records::range::From;
use dlog_format::retries::{Pauses, Retries};
use dlog_format::show::queue::{QueueJson, describe_text};
use dlog_format::show::to_value;
use dlog_format::{out, units};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

const ELECTION_PAUSES: Pauses = Duration::from_millis(50)..=Duration::from_secs(1);

#[derive(clap::Subcommand, Debug)]
pub enum QueueCommand {
    /// Create a queue whose jobs are the records of topics
    #[command(mut_arg("topic", |topic| topic.required(true)))]
    Create(ChangeArgs),
    /// Add topics to a queue, or change its settings
    Alter(ChangeArgs),
    /// List queues
    #[command(visible_alias = "ls")]
    List(ShowArgs),
    /// Show the settings of queues, and their jobs in each partition
    Describe(DescribeArgs),
    /// Run a command for each job
    Work(work::WorkArgs),
    /// Lock jobs, and print each as a line of JSON with its receipt
    Take(jobs::TakeArgs),
    /// Acknowledge jobs, so that they are not redelivered
    #[command(visible_alias = "ack")]
    Accept(jobs::Receipts),
    /// Unlock jobs, so that they are redelivered after a delay
    #[command(visible_alias = "nack")]
    Release {
        #[command(flatten)]
        receipts: jobs::Receipts,
        /// Wait this long instead of the queue's retry delay, at most 7d
        #[arg(long, value_name = "DURATION", value_parser = units::duration)]
        delay: Option<Duration>,
        /// Why they have failed, at most 256 bytes; `dlog queue jobs` shows it
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        reason: String,
    },
    /// Declare jobs dead, so that only `retry` redelivers them
    Reject {
        #[command(flatten)]
        receipts: jobs::Receipts,
        /// Why they are dead, at most 256 bytes
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        reason: String,
    },
    /// Start the locks of jobs again
    Renew(jobs::Receipts),
    /// List the jobs that are dead, delayed, ready or locked, with their keys
    Jobs(listing::JobsArgs),
    /// Redeliver dead jobs, each with all its deliveries, or run delayed ones now
    #[command(mut_arg("dead", |dead| dead.required_unless_present("delayed")))]
    Retry {
        #[command(flatten)]
        dead: dead::DeadArgs,
        /// Run jobs now that wait for their time or for a retry, in place of dead ones: those of
        /// --job, or else all
        #[arg(long, conflicts_with_all = ["dead", "reason", "overwrite"])]
        delayed: bool,
        #[command(flatten)]
        confirm: Confirm,
        /// Also send dead letters back to compacted topics, where they replace newer values
        #[arg(long)]
        overwrite: bool,
    },
    /// Give up dead or delayed jobs
    #[command(mut_arg("dead", |dead| dead.required_unless_present("delayed")))]
    Discard {
        #[command(flatten)]
        dead: dead::DeadArgs,
        /// Give up jobs that wait for a delivery, in place of dead ones: those of --job, or else
        /// all
        #[arg(long, conflicts_with_all = ["dead", "reason"])]
        delayed: bool,
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Move the start of a queue that has no locked jobs: forward to skip jobs, or back to repeat
    /// them
    Seek(group::SeekArgs),
    /// Delete queues, or take topics out of them; records are not affected
    #[command(visible_alias = "rm")]
    Delete(group::DeleteArgs),
}

#[derive(clap::Args, Debug)]
pub struct ChangeArgs {
    /// Name of the queue
    #[arg(value_name = "QUEUE", value_parser = name)]
    queue: String,
    /// A topic whose records are jobs; can be repeated
    #[arg(long, value_name = "TOPIC", num_args = 1.., value_delimiter = ',')]
    topic: Vec<TopicName>,
    /// Where to begin in these topics: earliest, latest or @TIME [default: earliest]
    #[arg(long, value_name = "START", value_parser = from, requires = "topic", allow_hyphen_values = true)]
    from: Option<From>,
    #[command(flatten)]
    settings: StoredSettings,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args, Debug)]
pub struct DescribeArgs {
    /// Names of the queues
    #[arg(value_name = "QUEUE", required = true, value_parser = name)]
    queues: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub(super) fn name(text: &str) -> Result<String, String> {
    if (1..=1024).contains(&text.len()) {
        Ok(text.to_owned())
    } else {
        Err("a name has 1 to 1024 bytes".to_owned())
    }
}

pub(super) fn from(text: &str) -> Result<From, String> {
    dlog_format::records::range::beginning(text, units::now_ms())
}

pub fn run(command: QueueCommand) -> anyhow::Result<Exit> {
    match command {
        QueueCommand::Create(args) => change(&args, v1::QueueMode::Create),
        QueueCommand::Alter(args) => change(&args, v1::QueueMode::Alter),
        QueueCommand::List(args) => {
            group::run_for(group::GroupCommand::List(args), group::Kind::Queue)
        }
        QueueCommand::Seek(args) => {
            group::run_for(group::GroupCommand::Seek(args), group::Kind::Queue)
        }
        QueueCommand::Delete(args) => group::delete(args, group::Kind::Queue),
        QueueCommand::Describe(args) => runtime::run_until_interrupted(describe(args)),
        QueueCommand::Jobs(args) => runtime::run_until_interrupted(listing::list(args)),
        QueueCommand::Retry { dead, delayed: true, confirm, .. } => dead::hurry(&dead, confirm),
        QueueCommand::Retry { dead, overwrite, .. } => dead::retry(&dead, overwrite),
        QueueCommand::Discard { dead, delayed, confirm } => dead::discard(&dead, delayed, confirm),
        QueueCommand::Work(args) => runtime::run(work::work(args)),
        QueueCommand::Take(args) => runtime::run_until_interrupted(jobs::take(args)),
        QueueCommand::Accept(receipts) => receipts.settle(&Verdict::Accept),
        QueueCommand::Release { receipts, delay, reason } => {
            receipts.settle(&Verdict::release(delay, reason))
        }
        QueueCommand::Reject { receipts, reason } => receipts.settle(&Verdict::Reject(reason)),
        QueueCommand::Renew(receipts) => receipts.settle(&Verdict::Renew),
    }
}

impl ChangeArgs {
    fn settings(&self) -> anyhow::Result<StoredSettings> {
        let mut settings = self.settings.clone();
        if matches!(self.from, Some(From::At(time)) if time > units::now_ms()) {
            return Err(ExitError::usage(
                "--from is in the future, but each new record would be a job at once; give --from \
                 latest, and perhaps --paused",
            ));
        }
        // An earlier `--from` was meant for the topics of its own command.
        if !self.topic.is_empty() {
            settings.begin_at(self.from.unwrap_or(From::Earliest));
        }
        settings.check().map_err(ExitError::usage)?;
        dlog_core::queue::check_topics(self.topic.len()).map_err(ExitError::usage)?;
        if settings.0.is_empty() {
            return Err(ExitError::usage("nothing to change: give --topic or a setting"));
        }
        Ok(settings)
    }
}

fn change(args: &ChangeArgs, mode: v1::QueueMode) -> anyhow::Result<Exit> {
    let settings = args.settings()?;
    let topics = Vec::from_iter(args.topic.iter().map(TopicName::as_str));
    let queue = args.queue.as_str();
    let shown = escape(queue);
    runtime::run_change("`dlog queue describe QUEUE`", async {
        let admin = args.client.connect().await?.admin();
        let positions =
            admin.describe_group(queue).await.map(|group| group.positions).unwrap_or_default();
        let started = positions.into_iter().filter_map(|lag| Some(lag.position?.topic));
        let started = std::collections::BTreeSet::from_iter(
            started.filter(|topic| topics.contains(&topic.as_str())),
        );
        let needs_before = settings.delay_max().is_some() || settings.get(ORDERED) == Some("true");
        let before = if needs_before && mode == v1::QueueMode::Alter {
            Some(
                admin
                    .describe_queue(queue)
                    .await
                    .with_context(|| format!("can't alter queue {shown}"))?,
            )
        } else {
            None
        };
        let mut risks = replaced_jobs(&admin, queue, &topics).await;
        risks.extend(
            before.iter().filter_map(|it| queue_losses::warning_of_lower_limit(it, &settings)),
        );
        if confirm::warn(risks) {
            confirm::consent(args.confirm.yes, &format!("Let queue {shown} lose such jobs?"))
                .await?;
        }
        let (verb, done) = if mode == v1::QueueMode::Create {
            ("create", "created")
        } else {
            ("alter", "altered")
        };
        let changed = admin.change_queue(mode, queue, &topics, settings.0.clone()).await;
        changed.with_context(|| format!("can't {verb} queue {shown}"))?;
        out::note(format!("{done} queue {shown}"));
        for topic in started {
            let seek = text::command("dlog queue seek", &[queue], &text::flag("--topic", &topic));
            out::note(format!(
                "in {topic} it goes on at the offsets that {shown} had; `{seek} --to START` moves \
                 them"
            ));
        }
        note_retention(&admin, settings.get(DEAD_LETTER).unwrap_or_default()).await;
        if settings.delay_max().is_some() || !topics.is_empty() {
            queue_losses::warn_of_delays(&admin, queue).await;
        }
        // Until the upgrade is finished, only a topic keeps dead jobs.
        if settings.get(DEAD_LETTER).map_or(mode == v1::QueueMode::Create, str::is_empty)
            && !admin
                .list_jobs(queue, v1::JobState::Dying)
                .await
                .is_ok_and(|listed| listed.keeps_dead)
        {
            let alter = text::command("dlog queue alter", &[queue], "--dead-letter TOPIC");
            out::note(format!(
                "warning: jobs that keep failing will be dropped; `{alter}` keeps them"
            ));
        }
        if args.output.is_json() {
            out::json(&QueueJson::new(
                &admin.describe_queue(queue).await.context("can't describe the queue")?,
            ))?;
        }
        Ok(Exit::Done)
    })
}

/// The warnings for those of a queue's new topics that are compacted.
async fn replaced_jobs(admin: &Admin, queue: &str, topics: &[&str]) -> Vec<String> {
    let mut warnings = Vec::new();
    for topic in topics {
        if admin.describe_topic(topic).await.is_ok_and(|it| dlog_jobs::compacts(&it.config)) {
            warnings.push(queue_losses::warning_of_replaced_jobs(queue, topic));
        }
    }
    warnings
}

/// A dead-letter topic may have inherited a retention that nobody has chosen for it.
pub(super) async fn note_retention(admin: &Admin, topic: &str) {
    let Ok(described) = admin.describe_topic(topic).await else { return };
    for name in ["retention.ms", "retention.bytes"] {
        if let Some(limit) = described
            .config
            .get(name)
            .filter(|limit| !["unlimited", "-1"].contains(&limit.as_str()))
        {
            out::note(format!("retention deletes the letters in {topic}: {name}={limit}"));
        }
    }
}

/// Describes a queue, and waits until `deadline` for partitions that have no leader, as after a
/// restart.
async fn count_jobs(
    admin: &Admin,
    queue: &str,
    deadline: Instant,
) -> Result<QueueDescription, Error> {
    let mut found = admin.describe_queue(queue).await?;
    let Some(first) = found.partitions.iter().find(|one| one.jobs.ready.is_none()) else {
        return Ok(found);
    };
    out::note(format!("waiting for the leader of {}/{}", first.topic, first.partition));
    let mut retries = Retries::new(ELECTION_PAUSES);
    let repeat = async {
        while found.jobs.ready.is_none() {
            sleep(retries.next_pause()).await;
            found = admin.describe_queue(queue).await?;
        }
        Ok::<_, Error>(())
    };
    // The counts of the other partitions are still worth printing at the deadline.
    timeout_at(deadline, repeat).await.unwrap_or(Ok(()))?;
    Ok(found)
}

async fn describe(args: DescribeArgs) -> anyhow::Result<Exit> {
    let admin = args.client.connect().await?.admin();
    let deadline = Instant::now() + args.client.timeout();
    let mut found = Vec::new();
    let exit = each(&args.queues, async |queue| {
        let counted = count_jobs(&admin, queue, deadline).await;
        found.push(counted.with_context(|| format!("can't describe queue {}", escape(queue)))?);
        Ok(())
    });
    let exit = exit.await?;
    each::print(
        args.output,
        args.queues.len(),
        &found,
        |queue| to_value(QueueJson::new(queue)),
        describe_text,
    )?;
    if found.iter().any(|queue| queue.jobs.ready.is_none()) {
        out::note(
            "the leaders of some partitions didn't answer, so their ready jobs are unknown; see \
             `dlog cluster health`",
        );
        return Ok(Exit::Failed);
    }
    Ok(exit)
}
