//! [`ChildParser`]: gives the registry's parsing to a [`child`] process. It reads a line with the
//! tasks of a job, and writes a line for each. Its start takes longer than most jobs, so it stays
//! for a few seconds.

use crate::problem::Problem;
use crate::{TIMEOUT, child};
use dlog_registry::parser::{self, Outcome, Outcomes, Parser, Task};
use dlog_registry::{Code, Refusal};
use std::io::{self, BufRead, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// It is above the child's limit on CPU time. So only a busy machine reaches it, and no schema is
/// blamed.
const JOB_TIME_MAX: Duration = Duration::from_secs(15);
const IDLE_MAX: Duration = Duration::from_secs(5);

pub struct ChildParser {
    /// Whoever has the lock has the only child.
    idle: Arc<Mutex<Option<Running>>>,
    /// Takes the memory that the child may use.
    command: fn(u64) -> io::Result<Command>,
    memory: u64,
    job_time_max: Duration,
}

struct Running {
    process: KilledOnDrop,
    input: pipe::Sender,
    output: BufReader<pipe::Receiver>,
    last_job: Instant,
}

struct KilledOnDrop(Child);

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Running {
    fn start(mut command: Command) -> io::Result<Running> {
        let mut process = KilledOnDrop(
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?,
        );
        let (input, output) =
            process.0.stdin.take().zip(process.0.stdout.take()).expect("both are pipes");
        let input = pipe::Sender::from_owned_fd(input.into())?;
        let output = pipe::Receiver::from_owned_fd(output.into())?;
        Ok(Running { process, input, output: BufReader::new(output), last_job: Instant::now() })
    }

    /// The outcomes until there are `count`, or the child has ended.
    async fn work(&mut self, job: &[u8], count: usize) -> Vec<Outcome> {
        // A child that has died takes no input, and then gives no output.
        let _ = self.input.write_all(job).await;
        let mut output = (&mut self.output).take(child::OUTPUT_BYTES_MAX);
        let mut outcomes = Vec::new();
        while outcomes.len() < count {
            let mut line = Vec::new();
            let _ = output.read_until(b'\n', &mut line).await;
            let Ok(outcome) = serde_json::from_slice(&line) else { break };
            outcomes.push(outcome);
        }
        self.last_job = Instant::now();
        outcomes
    }
}

impl ChildParser {
    pub fn new(memory: u64) -> ChildParser {
        let command = |memory| child::command("parse-piped", memory);
        ChildParser { idle: Arc::default(), command, memory, job_time_max: JOB_TIME_MAX }
    }

    async fn outcomes(&self, tasks: Vec<Task>) -> Result<Vec<Outcome>, Refusal> {
        let unavailable = |why: String| {
            Code::Unavailable.refusal(format!("the process that parses schemas {why}"))
        };
        let mut idle = timeout(TIMEOUT, self.idle.lock())
            .await
            .map_err(|_| Problem::busy("requests that parse schemas"))?;
        let count = tasks.len();
        let mut job = serde_json::to_vec(&tasks).expect("all keys are strings");
        job.push(b'\n');
        loop {
            let is_new = idle.is_none();
            let running = idle
                .take()
                .map_or_else(|| (self.command)(self.memory).and_then(Running::start), Ok);
            let mut running =
                running.map_err(|error| unavailable(format!("doesn't start: {error}")))?;
            let outcomes = timeout(self.job_time_max, running.work(&job, count)).await;
            let outcomes =
                outcomes.map_err(|_| unavailable("took too long; try again".to_owned()))?;
            if outcomes.len() == count {
                *idle = Some(running);
                if is_new {
                    tokio::spawn(end_when_idle(Arc::clone(&self.idle)));
                }
            }
            // An older child may have used up its limits on earlier jobs.
            if outcomes.len() == count || is_new {
                return Ok(outcomes);
            }
        }
    }
}

async fn end_when_idle(idle: Arc<Mutex<Option<Running>>>) {
    let Some(first) = idle.lock().await.as_ref().map(|running| running.process.0.id()) else {
        return;
    };
    loop {
        tokio::time::sleep(IDLE_MAX).await;
        let mut idle = idle.lock().await;
        idle.take_if(|running| running.last_job.elapsed() >= IDLE_MAX);
        if idle.as_ref().is_none_or(|running| running.process.0.id() != first) {
            return;
        }
    }
}

impl Parser for ChildParser {
    fn run(&self, tasks: Vec<Task>) -> Outcomes<'_> {
        Box::pin(self.outcomes(tasks))
    }
}

/// The work of the child.
///
/// # Errors
/// If its pipes break, or its limits can't be set.
pub fn parse_piped() -> anyhow::Result<()> {
    child::limit_itself()?;
    for job in io::stdin().lock().lines() {
        for outcome in parser::outcomes(serde_json::from_str(&job?)?) {
            io::stdout().write_all(&[&serde_json::to_vec(&outcome)?[..], b"\n"].concat())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_schema::{Kind, Schema};

    fn shell(script: &str) -> io::Result<Command> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Ok(command)
    }

    async fn run(parser: &ChildParser, tasks: usize) -> Result<usize, Code> {
        let task = || {
            Task::Fingerprint(Schema {
                kind: Kind::Avro,
                text: String::new(),
                references: Vec::new(),
            })
        };
        let outcomes = parser.run(std::iter::repeat_with(task).take(tasks).collect()).await;
        outcomes.map(|outcomes| outcomes.len()).map_err(|refusal| refusal.code)
    }

    #[tokio::test]
    async fn only_the_crash_of_a_new_child_ends_the_outcomes_and_a_timeout_is_none() {
        let command = |_| shell(r#"read job; printf '{"Failed":"a"}\n{"cut'; kill -9 $$"#);
        let crashing = ChildParser { command, ..ChildParser::new(0) };
        assert_eq!(
            [run(&crashing, 1).await, run(&crashing, 1).await, run(&crashing, 2).await],
            [Ok(1); 3]
        );
        let (command, job_time_max) = (|_| shell("exec sleep 60"), Duration::from_millis(100));
        assert_eq!(
            run(&ChildParser { command, job_time_max, ..ChildParser::new(0) }, 1).await,
            Err(Code::Unavailable)
        );
    }
}
