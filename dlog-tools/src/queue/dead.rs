//! `dlog queue jobs`, `retry` and `discard`: single jobs, and dead ones above all.

use super::letters::{Letters, Resent};
use crate::confirm;
use anyhow::Context;
use dlog_client::v1::{DeadJobsChange, JobRange, JobState, ListJobsResponse};
use dlog_client::{Client, Error, ErrorCode};
use dlog_core::text::{command, escape};
use dlog_format::cli::args::Confirm;
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::show::table;
use dlog_format::{out, units};
use serde_json::json;
use std::time::Duration;

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Those that `retry --dead` would retry
    Dead,
    /// Those that wait for their next delivery
    Delayed,
    /// Those that workers have
    Locked,
    /// Those that wait for the dead-letter topic
    Dying,
}

#[derive(clap::Args, Debug)]
pub struct JobsArgs {
    /// Name of the queue
    #[arg(value_name = "QUEUE", value_parser = super::name)]
    queue: String,
    /// Which jobs to list
    #[arg(long, value_enum)]
    state: State,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args, Debug)]
pub struct DeadArgs {
    /// Name of the queue
    #[arg(value_name = "QUEUE", value_parser = super::name)]
    queue: String,
    /// All of its dead jobs
    #[arg(long, required = true)]
    dead: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The dead jobs that a queue keeps itself, and its dead-letter topic. A queue whose settings have changed has both.
async fn find_dead(client: &Client, queue: &str) -> Result<(ListJobsResponse, Option<String>), Error> {
    let topic = client.admin().describe_queue(queue).await?.dead_letter;
    match client.admin().list_jobs(queue, JobState::Dead).await {
        Err(error) if error.code() == ErrorCode::Unsupported && topic.is_some() => Ok((Default::default(), topic)),
        kept => Ok((kept?, topic)),
    }
}

/// The exit code of a command that had these jobs to work on.
fn exit_with(listed: &ListJobsResponse) -> Exit {
    if listed.hidden == 0 {
        return Exit::Done;
    }
    out::note(format!("{} jobs are left out, since this login may not see their topics", listed.hidden));
    Exit::Failed
}

pub async fn list(args: JobsArgs) -> anyhow::Result<Exit> {
    let (client, queue) = (args.client.connect().await?, args.queue.as_str());
    let cannot = || format!("can't list the jobs of queue {}", escape(queue));
    let unfinished = async |state| Ok((client.admin().list_jobs(queue, state).await?, None));
    let found = match args.state {
        State::Dead => find_dead(&client, queue).await,
        State::Delayed => unfinished(JobState::Delayed).await,
        State::Locked => unfinished(JobState::Locked).await,
        State::Dying => unfinished(JobState::Dying).await,
    };
    let (listed, dead_letter) = found.with_context(cannot)?;
    let mut rows = Vec::new();
    let mut show = |jobs: &JobRange, reason: Option<&str>| {
        if args.output.is_json() {
            return print_json(jobs, reason);
        }
        rows.push(row(jobs, reason));
        Ok(())
    };
    listed.jobs.iter().try_for_each(|jobs| show(jobs, None))?;
    if let Some(topic) = &dead_letter {
        let mut letters = Letters::open(&client, queue, topic).await.with_context(cannot)?;
        while let Some((_, origin)) = letters.next().await.with_context(cannot)? {
            let Some(origin) = origin else { continue };
            let (first, end, deliveries) = (origin.offset, origin.offset.saturating_add(1), Some(origin.deliveries));
            let jobs = JobRange {
                topic: origin.topic,
                partition: origin.partition,
                first,
                end,
                deliveries,
                ..Default::default()
            };
            show(&jobs, Some(&origin.message))?;
        }
    }
    if !args.output.is_json() {
        table::print(&["TOPIC", "PARTITION", "OFFSETS", "DELIVERIES", "LEFT", "REASON"], &rows)?;
    }
    Ok(exit_with(&listed))
}

/// A line for each job.
fn print_json(jobs: &JobRange, reason: Option<&str>) -> anyhow::Result<()> {
    let JobRange { topic, partition, deliveries, left_ms, .. } = jobs;
    (jobs.first..jobs.end).try_for_each(|offset| {
        out::json(&json!({
            "topic": topic, "partition": partition, "offset": offset, "deliveries": deliveries, "left_ms": left_ms,
            "reason": reason,
        }))
    })
}

fn row(jobs: &JobRange, reason: Option<&str>) -> Vec<String> {
    let offsets =
        if jobs.first + 1 == jobs.end { jobs.first.to_string() } else { format!("{}-{}", jobs.first, jobs.end - 1) };
    let left = jobs.left_ms.map(|ms| units::show_duration(Duration::from_millis(ms)));
    let others = [jobs.deliveries.map(|count| count.to_string()), left, reason.map(|it| escape(it).into_owned())];
    let others = others.map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
    [escape(&jobs.topic).into_owned(), jobs.partition.to_string(), offsets].into_iter().chain(others).collect()
}

pub fn retry(args: &DeadArgs, overwrites: bool) -> anyhow::Result<Exit> {
    let (queue, shown) = (args.queue.as_str(), escape(&args.queue));
    runtime::run(async {
        let cannot = || format!("can't retry the dead jobs of queue {shown}");
        let in_place = async {
            let client = args.client.connect().await?;
            let (kept, dead_letter) = find_dead(&client, queue).await.with_context(cannot)?;
            let retried = client.admin().change_dead_jobs(queue, DeadJobsChange::Retry, &kept.jobs).await;
            anyhow::Ok((retried.with_context(cannot)?, client, kept, dead_letter))
        };
        let interrupted = || {
            out::note("interrupted; the same command retries the others");
            Ok(Exit::Interrupted)
        };
        let mut interrupts = runtime::Interrupts::listen()?;
        let (retried, client, kept, dead_letter) = tokio::select! {
            done = in_place => done?,
            () = interrupts.next() => return interrupted(),
        };
        let mut resent = Resent::default();
        let result = match &dead_letter {
            Some(topic) => {
                let letters = Letters::open(&client, queue, topic).await.with_context(cannot)?;
                letters.resend(overwrites, interrupts, &mut resent).await
            }
            None => Ok(()),
        };
        out::note(format!("retried {} dead jobs of queue {shown}", retried + resent.sent));
        result.with_context(cannot)?;
        if resent.is_interrupted {
            return interrupted();
        }
        Ok(if resent.empty > 0 { Exit::Failed } else { exit_with(&kept) })
    })
}

pub fn discard(args: &DeadArgs, confirmed: Confirm) -> anyhow::Result<Exit> {
    let (queue, shown) = (args.queue.as_str(), escape(&args.queue));
    if !confirmed.yes {
        confirm::check_terminal("queue discard", &command("dlog queue discard", &[queue], "--dead --yes"))?;
    }
    runtime::run_change("`dlog queue jobs QUEUE --state dead`", async {
        let cannot = || format!("can't discard the dead jobs of queue {shown}");
        let client = args.client.connect().await?;
        let (kept, dead_letter) = find_dead(&client, queue).await.with_context(cannot)?;
        let count: u64 = kept.jobs.iter().map(|jobs| jobs.end - jobs.first).sum();
        if !confirmed.yes && count > 0 {
            confirm::agreed(&format!("Give up {count} dead jobs of queue {shown}?")).await?;
        }
        let discarded = client.admin().change_dead_jobs(queue, DeadJobsChange::Discard, &kept.jobs).await;
        out::note(format!("discarded {} dead jobs of queue {shown}", discarded.with_context(cannot)?));
        if let Some(topic) = dead_letter {
            out::note(format!(
                "its dead letters stay in topic {topic}; `dlog topic trim` deletes them, and those of other queues"
            ));
        }
        Ok(exit_with(&kept))
    })
}
