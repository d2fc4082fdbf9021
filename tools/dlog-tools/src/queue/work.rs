//! `dlog queue work`: runs a command for each job. Its exit code is the verdict.

use super::commands::{Commands, Running, Stop};
use super::jobs::{Taker, TakerArgs};
use super::last_line::LastLine;
use crate::consume::sink::is_reader_gone;
use anyhow::{Context, anyhow};
use dlog_client::encryption::is_sealed;
use dlog_client::queue::{Job, Queue, Settled, Verdict, Worker, WorkerOptions};
use dlog_client::{Admin, Error, ErrorCode, Outcome};
use dlog_core::queue::JOBS_MAX;
use dlog_core::text::{command, escape};
use dlog_format::cli::signals::StopSignals;
use dlog_format::exit::Exit;
use dlog_format::show::queue::warnings;
use dlog_format::{out, units};
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The exit code for bad input, `EX_DATAERR`.
const REJECTS: i32 = 65;
/// The first and the longest pause before the command looks whether any job is left.
const LOOK_AFTER: Duration = Duration::from_millis(20);
const LOOK_AFTER_MAX: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

#[derive(clap::Args, Debug)]
#[command(after_help = "COMMAND gets the job's value on standard input, and DLOG_JOB_TOPIC, \
                        DLOG_JOB_PARTITION, DLOG_JOB_OFFSET, DLOG_JOB_DELIVERY, DLOG_JOB_KEY and \
                        DLOG_JOB_HEADER_NAME in its environment. Exit code 0 accepts the job, 65 \
                        rejects it, and any other releases it for a retry. The lock is renewed \
                        while it runs. Ctrl-C and SIGTERM wait for running commands; a second one \
                        ends them, and gives their jobs back.")]
pub struct WorkArgs {
    #[command(flatten)]
    taker: TakerArgs,
    /// How many commands run at once, at most 1000
    #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(JOBS_MAX)))]
    jobs: u32,
    /// Wait for new jobs, instead of ending when none is ready, locked or delayed
    #[arg(short = 'F', long)]
    follow: bool,
    /// End a command that runs longer, and count that as a failed delivery [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = job_timeout)]
    job_timeout: Option<Duration>,
    /// Store the last line that a failed command prints on standard error as the job's reason.
    /// Nodes keep it unencrypted, and whoever may list the queue's jobs can read it
    #[arg(long)]
    reason_from_stderr: bool,
    /// The program and its arguments
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<OsString>,
}

fn job_timeout(text: &str) -> Result<Duration, String> {
    let timeout = units::duration(text)?;
    if timeout.is_zero() {
        Err("no job could finish; leave the flag out for no limit".into())
    } else {
        Ok(timeout)
    }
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
    // Whoever sends SIGTERM has a grace period of its own, so there is no deadline here.
    let mut signals = StopSignals::listen()?;
    let taker = tokio::select! {
        taker = args.taker.connect() => taker?,
        _ = signals.stop() => return Ok(Exit::Interrupted),
    };
    // A command that crashes takes no other job along.
    let mut worker =
        taker.queue.worker(WorkerOptions::default().with_jobs(args.jobs).without_isolation())?;
    let mut crew = Crew::default();
    let ended = tokio::select! {
        ended = crew.keep_working(&args, &taker, &mut worker) => ended.map(|()| taker.exit()),
        _ = signals.stop() => Ok(Exit::Interrupted),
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
            _ = signals.stop() => crew.ending.send_replace(()),
        }
    }
    tokio::select! {
        _ = closing => {}
        _ = signals.stop() => {}
    }
    let Crew { accepted, released, rejected, used_up, locks_lost, unsettled, .. } = crew;
    let others = [
        (used_up, "dead after their last delivery"),
        (taker.unverified(), "failed deliveries of jobs that didn't open"),
        (locks_lost, "whose locks had ended"),
        (unsettled, "with an unknown result"),
    ];
    let others = String::from_iter(
        others
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!(", {count} {what}")),
    );
    out::note(format!("{accepted} accepted, {released} released, {rejected} rejected{others}"));
    if rejected + used_up + taker.unverified() > 0 {
        let retry = command("dlog queue retry", &[&args.taker.queue], "--dead");
        out::note(format!("`{retry}` redelivers the dead jobs"));
    }
    Ok(match ended? {
        Exit::Done if unsettled > 0 => Exit::OutcomeUnknown,
        exit => exit,
    })
}

impl Crew {
    async fn keep_working(
        &mut self,
        args: &WorkArgs,
        taker: &Taker,
        worker: &mut Worker,
    ) -> anyhow::Result<()> {
        let admin = taker.client.admin();
        if admin.describe_queue(&args.taker.queue).await.is_ok_and(|queue| queue.is_paused) {
            let resume = command("dlog queue alter", &[&args.taker.queue], "--paused=false");
            out::note(format!("the queue is paused, so no job comes until `{resume}`"));
        }
        let commands = Commands::new().context("can't listen for signals")?;
        let cannot = || format!("can't take jobs of queue {}", escape(&args.taker.queue));
        loop {
            tokio::select! {
                biased;
                Some(done) = self.running.join_next() => self.count(done?),
                Some(job) = worker.next() => match job {
                    Ok(job) => self.start(args, &taker.queue, &commands, job).await?,
                    Err(error) if args.follow && (error.is_retryable() || error.code() == ErrorCode::CorruptData) => {
                        out::note(format!("warning: {:#}; still trying", anyhow::Error::new(error).context(cannot())));
                        sleep(PAUSE_AFTER_FAILURE).await;
                    }
                    Err(error) => return Err(error).with_context(cannot),
                },
                drained = until_drained(&admin, &args.taker.queue), if !args.follow && self.running.is_empty() => {
                    return drained.with_context(cannot);
                }
            }
        }
    }

    async fn start(
        &mut self,
        args: &WorkArgs,
        queue: &Queue,
        commands: &Commands,
        job: Job,
    ) -> anyhow::Result<()> {
        let started = if is_reader_gone() {
            // Each command would die of its output, until all jobs are dead.
            Err(anyhow!("the output was closed, so the remaining jobs stay in the queue"))
        } else if args.taker.decrypt_with.is_empty() && is_sealed(&job.record) {
            Err(anyhow!("{} is encrypted, and was given back; pass --decrypt-with", name_of(&job)))
        } else {
            let cannot =
                || format!("can't start {}; its job was given back", args.command[0].display());
            start_command(args, commands, &job).with_context(cannot)
        };
        match started {
            Ok((running, last_line)) => {
                let timeout = args.job_timeout;
                let follows = args.follow;
                let ending = self.ending.subscribe();
                self.running.spawn(
                    Task { queue: queue.clone(), timeout, follows, ending }
                        .finish(job, running, last_line),
                );
                Ok(())
            }
            Err(error) => {
                // If this fails too, its lock runs out.
                drop(job.settle(Verdict::GiveBack).await);
                Err(error)
            }
        }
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

fn start_command(
    args: &WorkArgs,
    commands: &Commands,
    job: &Job,
) -> std::io::Result<(Running, Option<LastLine>)> {
    if !args.reason_from_stderr {
        return Ok((commands.start(&args.command, job, Stdio::inherit())?, None));
    }
    let (last_line, errors) = LastLine::listen()?;
    Ok((commands.start(&args.command, job, errors.into())?, Some(last_line)))
}

fn name_of(job: &Job) -> String {
    format!("job {} of {}/{}", job.offset, job.topic, job.partition)
}

/// What it takes to finish one job.
struct Task {
    queue: Queue,
    timeout: Option<Duration>,
    follows: bool,
    ending: watch::Receiver<()>,
}

impl Task {
    /// Waits for a job's command, and settles the job.
    async fn finish(
        mut self,
        job: Job,
        running: Running,
        last_line: Option<LastLine>,
    ) -> Result<Finished, Error> {
        let (status, stop) = running.wait(&job, self.timeout, &mut self.ending).await;
        let how = match status.map(|status| (status.code(), status.signal())) {
            _ if stop == Some(Stop::Timeout) => {
                "its command ran longer than --job-timeout".to_owned()
            }
            Some((Some(code), _)) => format!("its command exited with code {code}"),
            Some((_, Some(signal))) => format!("its command was ended by signal {signal}"),
            _ => "its command ended in an unknown way".to_owned(),
        };
        let line = match last_line {
            Some(last_line) => last_line.take().await,
            None => None,
        };
        // The last words of a command that was stopped don't say why it failed.
        let reason = if stop.is_some() { how.clone() } else { line.unwrap_or_else(|| how.clone()) };
        // A command may exit with 0 at SIGTERM, although its job is half done.
        let code = if stop.is_none() { status.and_then(|status| status.code()) } else { None };
        let (verdict, fate) = match code {
            Some(0) => (Verdict::Accept, None),
            Some(REJECTS) => (Verdict::Reject(reason), Some("is dead")),
            // An outage of the cluster is no failure of the job.
            _ if matches!(stop, Some(Stop::Interrupt | Stop::LockLost)) || is_reader_gone() => {
                (Verdict::GiveBack, Some("was given back"))
            }
            _ => (
                Verdict::Fail(reason),
                Some(if job.is_last { "is dead" } else { "will come again" }),
            ),
        };
        let name = name_of(&job);
        let delivery = job.delivery;
        let is_last = job.is_last;
        let settled = self.settle(job, &verdict, stop).await;
        match (&settled, fate) {
            (Ok(Settled::Ok), None) => {}
            (Ok(Settled::Ok), Some(fate)) => {
                out::note(format!("{name} {fate}: {how} in delivery {delivery}"))
            }
            (Ok(_), _) => out::note(format!(
                "warning: the lock of {name} had ended when {how}; it may run again"
            )),
            (Err(error), _) => {
                out::note(format!("warning: {name} may run again, although {how}: {error}"))
            }
        }
        settled.map(|settled| (verdict, settled, is_last))
    }

    /// A lock outlasts an outage of the cluster, so the verdict is repeated: with `--follow` until
    /// an interrupt, and otherwise for the time of a lock.
    async fn settle(
        &mut self,
        job: Job,
        verdict: &Verdict,
        stop: Option<Stop>,
    ) -> Result<Settled, Error> {
        let receipt = job.receipt.clone();
        let until = Instant::now() + job.lock;
        let mut settled = job.settle(verdict.clone()).await;
        while settled
            .as_ref()
            .is_err_and(|error| error.is_retryable() || error.outcome() == Outcome::Unknown)
            && (self.follows || Instant::now() < until)
            && stop != Some(Stop::Interrupt)
        {
            let again = async {
                sleep(PAUSE_AFTER_FAILURE).await;
                self.queue.settle([(&receipt, verdict.clone())]).await
            };
            settled = tokio::select! {
                results = again => results.map(|mut results| results.remove(0)),
                _ = self.ending.changed() => break,
            };
        }
        settled
    }
}

/// Waits until no job is ready, locked or delayed, and the dead ones are copied if they can be.
async fn until_drained(admin: &Admin, queue: &str) -> Result<(), Error> {
    let mut pause = LOOK_AFTER;
    loop {
        sleep(pause).await;
        pause = LOOK_AFTER_MAX.min(2 * pause);
        let found = admin.describe_queue(queue).await?;
        let is_copying =
            found.partitions.iter().any(|one| one.jobs.dying > 0 && one.trouble.is_none());
        if (found.jobs.ready, found.jobs.locked, found.jobs.delayed) == (Some(0), 0, 0)
            && !is_copying
        {
            warnings(&found)
                .into_iter()
                .for_each(|warning| out::note(format!("warning: {warning}")));
            return Ok(());
        }
    }
}
