//! `dlog queue jobs`, `retry` and `discard`: single jobs, and dead ones above all.

use crate::confirm;
use anyhow::Context;
use dlog_client::v1::JobState;
use dlog_core::text::{command, escape, flag};
use dlog_format::cli::args::Confirm;
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::show::queue::{ListedJobJson, ReportJson};
use dlog_format::show::table;
use dlog_format::{out, units};
use dlog_jobs::{Change, Goal, Job, Jobs, Known, Report};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const JOBS_AT_ONCE: usize = 10_000;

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
    /// Only the dead jobs with exactly this reason, among the newest 1000 deaths
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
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
    #[arg(long, required_unless_present_any = ["jobs", "reason"])]
    dead: bool,
    /// Only this job, or the job of this letter; can be repeated
    #[arg(long = "job", value_name = "TOPIC:PARTITION:OFFSET", value_parser = dlog_jobs::place)]
    jobs: Vec<(String, u32, u64)>,
    /// Only the dead jobs with exactly this reason, among the newest 1000 deaths
    #[arg(long, value_name = "TEXT", conflicts_with = "jobs")]
    reason: Option<String>,
    /// Only say what would be done
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub async fn list(args: JobsArgs) -> anyhow::Result<Exit> {
    if args.reason.is_some() && args.state != State::Dead {
        return Err(ExitError::usage(
            "only dead jobs have reasons: give --state dead, or remove --reason",
        ));
    }
    let client = args.client.connect().await?;
    let queue = args.queue.as_str();
    let cannot = || format!("can't list the jobs of queue {}", escape(queue));
    let state = match args.state {
        State::Dead => JobState::Dead,
        State::Delayed => JobState::Delayed,
        State::Locked => JobState::Locked,
        State::Dying => JobState::Dying,
    };
    let mut known =
        Known::find(&client.admin(), queue, state, u64::MAX).await.with_context(cannot)?;
    let mut left_out = args.reason.as_deref().and_then(|reason| known.keep_reason(reason));
    if args.state == State::Delayed {
        left_out = known.add_unexamined(&client, None).await.with_context(cannot)?;
    }
    let hidden = known.hidden;
    let mut jobs = Jobs::open(&client, known).await;
    let mut rows = Vec::new();
    while let Some(page) =
        Some(jobs.page(JOBS_AT_ONCE, None).await.with_context(cannot)?).filter(|it| !it.is_empty())
    {
        if args.output.is_json() {
            page.iter().try_for_each(|job| out::json(&ListedJobJson::new(job)))?;
        } else {
            page.into_iter().for_each(|job| add_row(&mut rows, job));
        }
    }
    if !args.output.is_json() {
        let headings = ["TOPIC", "PARTITION", "OFFSETS", "DELIVERIES", "LEFT", "DIED", "REASON"];
        table::print(&headings, &Vec::from_iter(rows.iter().map(cells)))?;
    }
    if hidden > 0 {
        out::note(format!("{hidden} jobs are left out, since this login may not see their topics"));
    }
    if let Some(error) = &jobs.failure {
        out::note(format!(
            "jobs may be missing, since the dead-letter topic can't be read: {error}"
        ));
    }
    left_out.iter().for_each(out::note);
    Ok(if hidden > 0 || jobs.failure.is_some() || left_out.is_some() {
        Exit::Failed
    } else {
        Exit::Done
    })
}

/// Neighbours with the same history share a row.
fn add_row(rows: &mut Vec<Job>, job: Job) {
    let history = |Job { place, reason, died_ms, .. }: &Job| {
        (
            place.topic.clone(),
            place.partition,
            place.deliveries,
            place.left_ms,
            reason.clone(),
            *died_ms,
        )
    };
    match rows.last_mut() {
        Some(last) if last.place.end == job.place.first && history(last) == history(&job) => {
            last.place.end = job.place.end
        }
        _ => rows.push(job),
    }
}

fn cells(Job { place, reason, died_ms, .. }: &Job) -> Vec<String> {
    let first = place.first;
    let last = place.end - 1;
    let offsets = if first == last { first.to_string() } else { format!("{first}-{last}") };
    let others = [
        place.deliveries.map(|count| count.to_string()),
        place.left_ms.map(|ms| units::show_duration(Duration::from_millis(ms))),
        died_ms.map(units::show_time),
        reason.as_deref().map(|it| escape(it).into_owned()),
    ];
    let topic =
        if place.topic.is_empty() { "(deleted)".into() } else { escape(&place.topic).into_owned() };
    [topic, place.partition.to_string(), offsets]
        .into_iter()
        .chain(others.map(|it| it.unwrap_or("-".into())))
        .collect()
}

pub fn retry(args: &DeadArgs, overwrites: bool) -> anyhow::Result<Exit> {
    runtime::run(change(args, Goal::Retry, overwrites, false))
}

pub fn discard(args: &DeadArgs, is_delayed: bool, confirmed: Confirm) -> anyhow::Result<Exit> {
    let asks = !confirmed.yes && !args.dry_run;
    if asks {
        let mut flags = Vec::new();
        if is_delayed {
            flags.push("--delayed".to_owned());
        } else if args.jobs.is_empty() {
            flags.push("--dead".to_owned());
        }
        flags.extend(
            args.jobs
                .iter()
                .map(|(topic, partition, offset)| format!("--job {topic}:{partition}:{offset}")),
        );
        flags.extend(args.reason.as_deref().map(|reason| flag("--reason", reason)));
        let confirmed =
            command("dlog queue discard", &[&args.queue], &(flags.join(" ") + " --yes"));
        confirm::check_terminal("queue discard", &confirmed)?;
    }
    runtime::run(change(
        args,
        if is_delayed { Goal::DiscardDelayed } else { Goal::Discard },
        false,
        asks,
    ))
}

/// The verb, its past tense, and the state of the jobs.
fn words(goal: Goal) -> [&'static str; 3] {
    match goal {
        Goal::Retry => ["retry", "retried", "dead"],
        Goal::Discard => ["discard", "discarded", "dead"],
        Goal::DiscardDelayed => ["discard", "discarded", "delayed"],
    }
}

async fn change(args: &DeadArgs, goal: Goal, overwrites: bool, asks: bool) -> anyhow::Result<Exit> {
    let queue = args.queue.as_str();
    let shown = escape(&args.queue);
    let is_stopped = AtomicBool::new(false);
    let [verb, _, state] = words(goal);
    let cannot = || format!("can't {verb} the {state} jobs of queue {shown}");
    let client = &args.client.connect().await?;
    let jobs = Some(&args.jobs[..]).filter(|jobs| !jobs.is_empty());
    let stopped = || is_stopped.load(Ordering::Relaxed);
    let is_dry_run = args.dry_run;
    let reason = args.reason.as_deref();
    let change = Change {
        client,
        queue,
        jobs,
        reason,
        plan: None,
        goal,
        is_dry_run,
        overwrites,
        is_stopped: &stopped,
    };
    let mut plan = None;
    if asks {
        let mut counted = Report::default();
        plan = Some(
            Change { is_dry_run: true, ..change }.run(&mut counted).await.with_context(cannot)?,
        );
        if counted.count() > 0 {
            confirm::agreed(&format!("Give up {} {state} jobs of queue {shown}?", counted.count()))
                .await?;
        }
    }
    let change = Change { plan: plan.as_ref(), ..change };
    let mut interrupts = runtime::Interrupts::listen()?;
    let mut report = Report::default();
    // The first signal lets the letters that are on their way be settled.
    let second_signal = async {
        interrupts.next().await;
        is_stopped.store(true, Ordering::Relaxed);
        interrupts.next().await;
    };
    let result = tokio::select! {
        result = change.run(&mut report) => result.map(drop),
        () = second_signal => Ok(()),
    };
    let exit = if report.problems.is_empty() { Exit::Done } else { Exit::Failed };
    if result.is_ok() || report.count() > 0 {
        print_report(args, report, goal)?;
    }
    result.with_context(cannot)?;
    if stopped() {
        out::note("interrupted; the same command does the rest");
        return Ok(Exit::Interrupted);
    }
    Ok(exit)
}

fn print_report(args: &DeadArgs, report: Report, goal: Goal) -> anyhow::Result<()> {
    let [verb, past, state] = words(goal);
    let done = if args.dry_run { format!("would {verb}") } else { past.to_owned() };
    out::note(format!("{done} {} {state} jobs of queue {}", report.count(), escape(&args.queue)));
    if report.from_letters > 0 {
        out::note(format!(
            "{} of them go from their letters to their topics, as new records",
            report.from_letters
        ));
    }
    if !report.other_readers.is_empty() {
        let names = Vec::from_iter(report.other_readers.iter().map(|name| escape(name))).join(", ");
        out::note(format!(
            "warning: these read the same topics, and get those records again: {names}"
        ));
    }
    report.problems.iter().for_each(|problem| out::note(escape(problem)));
    if args.output.is_json() { out::json(&ReportJson::new(report)) } else { Ok(()) }
}
