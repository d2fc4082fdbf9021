//! `dlog queue jobs`: the jobs in one state, with their keys.

use anyhow::Context;
use dlog_client::Client;
use dlog_client::v1::JobState;
use dlog_core::text::escape;
use dlog_format::cli::{ClientArgs, Output};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::show::queue::ListedJobJson;
use dlog_format::show::table::Table;
use dlog_format::{out, units};
use dlog_jobs::{Delayed, Job, Jobs, Known};
use std::time::Duration;

const JOBS_AT_ONCE: usize = 10_000;

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum ListedJobs {
    /// Those that `retry --dead` would retry
    Dead,
    /// Those that wait for their next delivery
    Delayed,
    /// Those that a take could get
    Ready,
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
    state: ListedJobs,
    /// Only the dead jobs with exactly this reason, among the newest 1000 deaths
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Only the jobs with exactly this key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub async fn list(args: JobsArgs) -> anyhow::Result<Exit> {
    if args.reason.is_some() && args.state != ListedJobs::Dead {
        return Err(ExitError::usage(
            "--reason chooses among dead jobs: give --state dead, or remove --reason",
        ));
    }
    let client = args.client.connect().await?;
    let queue = args.queue.as_str();
    let cannot = || format!("can't list the jobs of queue {}", escape(queue));
    let (known, left_out) = find(&client, &args).await.with_context(cannot)?;
    let hidden = known.hidden;
    let mut jobs = Jobs::open(&client, known).await;
    let time =
        if matches!(args.state, ListedJobs::Delayed | ListedJobs::Ready) { "DUE" } else { "DIED" };
    let mut table =
        Table::new(&["TOPIC", "PARTITION", "OFFSETS", "KEY", "DELIVERIES", "LEFT", time, "REASON"]);
    let mut print =
        |rows: &[Job]| out::print(&table.render(&Vec::from_iter(rows.iter().map(cells))));
    let mut rows = Vec::new();
    let mut unreadable = 0;
    loop {
        let mut page = jobs.page(JOBS_AT_ONCE, Some(0)).await.with_context(cannot)?;
        if page.is_empty() {
            break;
        }
        page.retain(|job| args.state != ListedJobs::Ready || job.is_ready());
        if let Some(wanted) = &args.key {
            unreadable += page.iter().filter(|job| job.record.is_none()).count();
            page.retain(|job| key(job) == Some(wanted.as_bytes()));
        }
        if args.output.is_json() {
            page.iter().try_for_each(|job| out::json_row(&ListedJobJson::without_record(job)))?;
            out::flush()?;
        } else {
            page.into_iter().for_each(|job| add_row(&mut rows, job));
        }
        if rows.len() > JOBS_AT_ONCE {
            // The last row may still gain neighbours.
            let last = rows.split_off(rows.len() - 1);
            print(&std::mem::replace(&mut rows, last))?;
        }
    }
    if !args.output.is_json() {
        print(&rows)?;
    }
    if unreadable > 0 {
        out::note(format!("{unreadable} jobs are left out, since their keys can't be read"));
    }
    if hidden > 0 {
        out::note(format!("{hidden} jobs are left out, since this login may not see their topics"));
    }
    if let Some(error) = &jobs.failure {
        let topic = if args.state == ListedJobs::Ready { "their" } else { "the dead-letter" };
        out::note(format!("jobs may be missing, since {topic} topic can't be read: {error}"));
    }
    left_out.iter().for_each(out::note);
    Ok(if hidden > 0 || unreadable > 0 || jobs.failure.is_some() || left_out.is_some() {
        Exit::Failed
    } else {
        Exit::Done
    })
}

/// It also says what it has left out.
async fn find(client: &Client, args: &JobsArgs) -> anyhow::Result<(Known, Option<String>)> {
    let queue = &args.queue;
    let state = match args.state {
        ListedJobs::Delayed => {
            return Ok(Known::find_delayed(client, queue, Delayed::First(usize::MAX)).await?);
        }
        ListedJobs::Ready => return Ok((Known::find_ready(client, queue).await?, None)),
        ListedJobs::Dead => JobState::Dead,
        ListedJobs::Locked => JobState::Locked,
        ListedJobs::Dying => JobState::Dying,
    };
    let mut known = Known::find(&client.admin(), queue, state, u64::MAX).await?;
    let left_out = args.reason.as_deref().and_then(|reason| known.keep_reason(reason));
    Ok((known, left_out))
}

fn key(job: &Job) -> Option<&[u8]> {
    job.record.as_ref()?.key.as_deref()
}

/// Neighbours with the same key and history share a row.
fn add_row(rows: &mut Vec<Job>, job: Job) {
    let history = |job: &Job| {
        let Job { place, reason, died_ms, due_ms, .. } = job;
        let partition = (place.topic.clone(), place.partition);
        let times = (place.left_ms, *died_ms, *due_ms);
        (partition, key(job).map(<[u8]>::to_vec), place.deliveries, times, reason.clone())
    };
    match rows.last_mut() {
        Some(last) if last.place.end == job.place.first && history(last) == history(&job) => {
            last.place.end = job.place.end
        }
        _ => rows.push(job),
    }
}

fn cells(job: &Job) -> Vec<String> {
    let Job { place, reason, died_ms, due_ms, .. } = job;
    let first = place.first;
    let last = place.end - 1;
    let offsets = if first == last { first.to_string() } else { format!("{first}-{last}") };
    let others = [
        key(job).map(|key| escape(&String::from_utf8_lossy(key)).into_owned()),
        place.deliveries.map(|count| count.to_string()),
        place.left_ms.map(|ms| units::show_duration(Duration::from_millis(ms))),
        died_ms.or(*due_ms).map(units::show_time),
        reason.as_deref().map(|it| escape(it).into_owned()),
    ];
    let topic =
        if place.topic.is_empty() { "(deleted)".into() } else { escape(&place.topic).into_owned() };
    [topic, place.partition.to_string(), offsets]
        .into_iter()
        .chain(others.map(|it| it.unwrap_or("-".into())))
        .collect()
}
