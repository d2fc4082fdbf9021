//! `dlog queue work`: runs a command for each job. Its exit code is the verdict.

use super::jobs::TakerArgs;
use crate::cli::consume::sink::is_reader_gone;
use crate::cli::runtime::Interrupts;
use crate::format::exit::Exit;
use crate::format::out;
use crate::format::show::queue::warnings;
use anyhow::{Context, bail};
use dlog_client::queue::{Job, Settled, Verdict, Worker, WorkerOptions};
use dlog_client::{Admin, Error, ErrorCode};
use dlog_core::queue::JOBS_MAX;
use dlog_core::text::escape;
use rustix::process::{Pid, Signal, kill_process_group};
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

/// The exit code for bad input, `EX_DATAERR`.
const REJECTS: i32 = 65;
/// The first and the longest pause before the command looks whether any job is left.
const LOOK_AFTER: Duration = Duration::from_millis(20);
const LOOK_AFTER_MAX: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

#[derive(clap::Args, Debug)]
#[command(after_help = "COMMAND gets the job's value on standard input, and DLOG_JOB_TOPIC, DLOG_JOB_PARTITION, \
DLOG_JOB_OFFSET and DLOG_JOB_DELIVERY in its environment. Exit code 0 accepts the job, 65 rejects it, and any other \
releases it for a retry. The lock is renewed while it runs. Ctrl-C waits for running commands; a second one ends them.")]
pub struct WorkArgs {
    #[command(flatten)]
    taker: TakerArgs,
    /// How many commands run at once, at most 1000
    #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(JOBS_MAX)))]
    jobs: u32,
    /// Wait for new jobs, instead of ending when none is ready, locked or delayed
    #[arg(long)]
    follow: bool,
    /// The program and its arguments
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<OsString>,
}

/// The running commands, and what has become of the others.
#[derive(Default)]
struct Crew {
    running: JoinSet<Result<Finished, Error>>,
    /// Its change ends the running commands.
    ending: watch::Sender<()>,
    accepted: u64,
    released: u64,
    rejected: u64,
    /// Those of the released ones whose last delivery it was.
    used_up: u64,
    locks_lost: u64,
    unsettled: u64,
}

/// A job's verdict, its result, and whether it was the last delivery.
type Finished = (Verdict, Settled, bool);

pub async fn work(args: WorkArgs) -> anyhow::Result<Exit> {
    let mut interrupts = Interrupts::listen().context("can't listen for signals")?;
    let taker = tokio::select! {
        taker = args.taker.connect() => taker?,
        () = interrupts.next() => return Ok(Exit::Interrupted),
    };
    let mut worker = taker.queue.worker(WorkerOptions::default().with_jobs(args.jobs))?;
    let mut crew = Crew::default();
    let admin = taker.client.admin();
    let ended = tokio::select! {
        ended = crew.keep_working(&args, &admin, &mut worker) => ended.map(|()| taker.exit()),
        () = interrupts.next() => Ok(Exit::Interrupted),
    };
    if !crew.running.is_empty() {
        out::note(format!("waiting for {} running commands; Ctrl-C ends them", crew.running.len()));
    }
    let closing = tokio::spawn(worker.close());
    loop {
        tokio::select! {
            done = crew.running.join_next() => match done {
                Some(done) => crew.count(done?),
                None => break,
            },
            () = interrupts.next() => crew.ending.send_replace(()),
        }
    }
    tokio::select! {
        _ = closing => {}
        () = interrupts.next() => {}
    }
    let Crew { accepted, released, rejected, used_up, locks_lost, unsettled, .. } = crew;
    let others = [
        (used_up, "dead after their last delivery"),
        (locks_lost, "whose locks had ended"),
        (unsettled, "with an unknown result"),
    ];
    let others = String::from_iter(
        others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")),
    );
    out::note(format!("{accepted} accepted, {released} released, {rejected} rejected{others}"));
    Ok(match ended? {
        Exit::Done if unsettled > 0 => Exit::OutcomeUnknown,
        exit => exit,
    })
}

impl Crew {
    async fn keep_working(&mut self, args: &WorkArgs, admin: &Admin, worker: &mut Worker) -> anyhow::Result<()> {
        let cannot = || format!("can't take jobs of queue {}", escape(&args.taker.queue));
        loop {
            tokio::select! {
                biased;
                Some(done) = self.running.join_next() => self.count(done?),
                Some(job) = worker.next() => match job {
                    Ok(job) => self.start(&args.command, job).await?,
                    Err(error) if args.follow && (error.is_retryable() || error.code() == ErrorCode::CorruptData) => {
                        out::note(format!("warning: {:#}; still trying", anyhow::Error::new(error).context(cannot())));
                        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                    }
                    Err(error) => return Err(error).with_context(cannot),
                },
                drained = until_drained(admin, &args.taker.queue), if !args.follow && self.running.is_empty() => {
                    return drained.with_context(cannot);
                }
            }
        }
    }

    async fn start(&mut self, command: &[OsString], job: Job) -> anyhow::Result<()> {
        // Each command would die of its output, until all jobs are dead.
        if is_reader_gone() {
            drop(job.settle(Verdict::GiveBack).await);
            bail!("the output was closed, so the remaining jobs stay in the queue");
        }
        let (child, exited) = match spawn(command, &job) {
            Ok(started) => started,
            Err(error) => {
                // If this fails too, its lock runs out.
                drop(job.settle(Verdict::GiveBack).await);
                return Err(error)
                    .with_context(|| format!("can't start {}; its job was given back", command[0].display()));
            }
        };
        self.running.spawn(finish(job, child, exited, self.ending.subscribe()));
        Ok(())
    }

    fn count(&mut self, done: Result<Finished, Error>) {
        self.used_up += u64::from(matches!(done, Ok((Verdict::Fail(_), Settled::Ok, true))));
        *match done {
            Ok((Verdict::Accept, Settled::Ok, _)) => &mut self.accepted,
            Ok((Verdict::Reject(_), Settled::Ok, _)) => &mut self.rejected,
            Ok((_, Settled::Ok, _)) => &mut self.released,
            Ok(_) => &mut self.locks_lost,
            Err(_) => &mut self.unsettled,
        } += 1;
    }
}

type Exited = oneshot::Receiver<io::Result<ExitStatus>>;

fn spawn(command: &[OsString], job: &Job) -> io::Result<(Pid, Exited)> {
    let mut child: Child = Command::new(&command[0])
        .args(&command[1..])
        .env("DLOG_JOB_TOPIC", &job.topic)
        .env("DLOG_JOB_PARTITION", job.partition.to_string())
        .env("DLOG_JOB_OFFSET", job.offset.to_string())
        .env("DLOG_JOB_DELIVERY", job.delivery.to_string())
        .stdin(Stdio::piped())
        // A terminal sends Ctrl-C to a whole process group, and the command shall finish its job.
        .process_group(0)
        .spawn()?;
    let id = Pid::from_child(&child);
    let value = job.record.value.clone().unwrap_or_default();
    let input = child.stdin.take();
    // A command needn't read its input, so the write may block or fail.
    std::thread::Builder::new().spawn(move || input.map(|mut input| input.write_all(&value)))?;
    let (exit, exited) = oneshot::channel();
    std::thread::Builder::new().spawn(move || exit.send(child.wait()))?;
    Ok((id, exited))
}

/// Waits for a job's command, and settles the job.
async fn finish(job: Job, child: Pid, mut exited: Exited, mut ending: watch::Receiver<()>) -> Result<Finished, Error> {
    let mut signal = Signal::TERM;
    let status = loop {
        tokio::select! {
            biased;
            status = &mut exited => break status.ok().and_then(Result::ok),
            Ok(()) = ending.changed() => drop(kill_process_group(child, std::mem::replace(&mut signal, Signal::KILL))),
        }
    };
    let how = match status.map(|status| (status.code(), status.signal())) {
        Some((Some(code), _)) => format!("its command exited with code {code}"),
        Some((_, Some(signal))) => format!("its command was ended by signal {signal}"),
        _ => "its command ended in an unknown way".to_owned(),
    };
    let (verdict, fate) = match status.and_then(|status| status.code()) {
        Some(0) => (Verdict::Accept, None),
        Some(REJECTS) => (Verdict::Reject(how.clone()), Some("is dead")),
        _ if is_reader_gone() => (Verdict::GiveBack, Some("was given back")),
        _ => (Verdict::Fail(how.clone()), Some(if job.is_last { "is dead" } else { "will come again" })),
    };
    let name = format!("job {} of {}/{}", job.offset, job.topic, job.partition);
    let (delivery, is_last) = (job.delivery, job.is_last);
    let settled = job.settle(verdict.clone()).await;
    match (&settled, fate) {
        (Ok(Settled::Ok), None) => {}
        (Ok(Settled::Ok), Some(fate)) => out::note(format!("{name} {fate}: {how} in delivery {delivery}")),
        (Ok(_), _) => out::note(format!("warning: the lock of {name} had ended when {how}; it may run again")),
        (Err(error), _) => out::note(format!("warning: {name} may run again, although {how}: {error}")),
    }
    settled.map(|settled| (verdict, settled, is_last))
}

/// Waits until no job is ready, locked or delayed, and the dead ones are copied if they can be.
async fn until_drained(admin: &Admin, queue: &str) -> Result<(), Error> {
    let mut pause = LOOK_AFTER;
    loop {
        tokio::time::sleep(pause).await;
        pause = LOOK_AFTER_MAX.min(2 * pause);
        let found = admin.describe_queue(queue).await?;
        let is_copying = found.partitions.iter().any(|one| one.jobs.dying > 0 && one.trouble.is_none());
        if (found.jobs.ready, found.jobs.locked, found.jobs.delayed) == (Some(0), 0, 0) && !is_copying {
            warnings(&found).into_iter().for_each(|warning| out::note(format!("warning: {warning}")));
            return Ok(());
        }
    }
}
