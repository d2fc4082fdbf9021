//! `dlog queue retry` and `discard`: changes of dead and delayed jobs.

use crate::confirm;
use anyhow::Context;

use dlog_core::text::{command, escape, flag};
use dlog_format::cli::args::Confirm;
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::show::queue::ReportJson;
use dlog_jobs::{Change, Goal, Report};
use std::sync::atomic::{AtomicBool, Ordering};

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

pub fn retry(args: &DeadArgs, overwrites: bool) -> anyhow::Result<Exit> {
    runtime::run(change(args, Goal::Retry, overwrites, false))
}

/// It asks before it takes all, since that can't be undone.
pub fn hurry(args: &DeadArgs, confirmed: Confirm) -> anyhow::Result<Exit> {
    let asks = args.jobs.is_empty() && !confirmed.yes && !args.dry_run;
    if asks {
        let confirmed = command("dlog queue retry", &[&args.queue], "--delayed --yes");
        confirm::check_terminal("queue retry --delayed", &confirmed)?;
    }
    runtime::run(change(args, Goal::RetryDelayed, false, asks))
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
        Goal::RetryDelayed => ["retry", "retried", "delayed"],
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
        ranges_max: usize::MAX,
    };
    let mut plan = None;
    if asks {
        let mut counted = Report::default();
        plan = Some(
            Change { is_dry_run: true, ..change }.run(&mut counted).await.with_context(cannot)?,
        );
        if counted.count() > 0 {
            let jobs = format!("{} {state} jobs of queue {shown}", counted.count());
            let question = if goal == Goal::RetryDelayed {
                format!("Run {jobs} now?")
            } else {
                format!("Give up {jobs}?")
            };
            confirm::agreed(&question).await?;
        }
    }
    let change = Change { plan: plan.as_ref(), ..change };
    out::outlive_reader();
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
