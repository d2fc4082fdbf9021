//! Starts the commands of `dlog queue work`, stops them, and reaps them and their orphans.

use super::descendants::Descendants;
use dlog_client::Record;
use dlog_client::queue::Job;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{self, Pid, Signal, WaitOptions, test_kill_process_group};
use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

/// The time between SIGTERM and SIGKILL.
const KILL_AFTER: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(100);
const PREFIX: &str = "DLOG_JOB_";
/// The most bytes of key and headers in the environment. With too many, no command could start.
const VARIABLE_BYTES_MAX: usize = 64 * 1024;

/// Who waits for each running command. A start holds the lock, so that no command is reaped before
/// it is known.
pub struct Commands(Arc<Mutex<HashMap<Pid, oneshot::Sender<ExitStatus>>>>);

pub struct Running {
    group: Pid,
    exited: oneshot::Receiver<ExitStatus>,
}

/// Why a command was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Interrupt,
    Timeout,
    LockLost,
}

impl Commands {
    pub fn new() -> io::Result<Commands> {
        // Orphans come here as they do to a container's first process. Where that is refused, init
        // has them.
        let _ = process::set_child_subreaper(Some(process::getpid()));
        let mut ended = signal(SignalKind::child())?;
        let commands = Commands(Arc::default());
        let waiting = Arc::clone(&commands.0);
        tokio::spawn(async move {
            while ended.recv().await.is_some() {
                let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
                while let Ok(Some((id, status))) = process::wait(WaitOptions::NOHANG) {
                    if let Some(exit) = waiting.remove(&id) {
                        let _ = exit.send(ExitStatus::from_raw(status.as_raw()));
                    }
                }
            }
        });
        Ok(commands)
    }

    pub fn start(&self, words: &[OsString], job: &Job, errors: Stdio) -> io::Result<Running> {
        // A pipe would end early if this process dies, and the command would take a part for the
        // whole.
        let input = File::from(memfd_create("job", MemfdFlags::CLOEXEC)?);
        input.write_all_at(job.record.value.as_deref().unwrap_or_default(), 0)?;
        let mut command = Command::new(&words[0]);
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.as_bytes().starts_with(PREFIX.as_bytes()))
        {
            command.env_remove(name);
        }
        command
            .args(&words[1..])
            .envs(identity(job))
            .envs(variables(&job.record))
            .stdin(input)
            .stderr(errors)
            // A terminal sends Ctrl-C to a whole process group, and the command shall finish its
            // job.
            .process_group(0);
        let mut waiting = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let group = Pid::from_child(&command.spawn()?);
        let (exit, exited) = oneshot::channel();
        waiting.insert(group, exit);
        Ok(Running { group, exited })
    }
}

/// The variables that tell a delivery from all others.
fn identity(job: &Job) -> [(&'static str, String); 4] {
    [
        ("DLOG_JOB_TOPIC", job.topic.clone()),
        ("DLOG_JOB_PARTITION", job.partition.to_string()),
        ("DLOG_JOB_OFFSET", job.offset.to_string()),
        ("DLOG_JOB_DELIVERY", job.delivery.to_string()),
    ]
}

/// The variables for a record's key and headers.
fn variables(record: &Record) -> BTreeMap<String, OsString> {
    let key = record.key.as_deref().map(|key| (format!("{PREFIX}KEY"), key));
    let headers = record.headers.iter().map(|header| {
        let name =
            header.key.to_ascii_uppercase().replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        (format!("{PREFIX}HEADER_{name}"), header.value.as_deref().unwrap_or_default())
    });
    let mut variables = BTreeMap::new();
    let mut room = VARIABLE_BYTES_MAX;
    let mut omitted = 0;
    for (name, value) in key.into_iter().chain(headers) {
        if let Some(left) = room.checked_sub(name.len() + value.len())
            && !value.contains(&0)
        {
            room = left;
            variables.insert(name, OsStr::from_bytes(value).to_owned());
        } else {
            omitted += 1;
            variables.remove(&name);
        }
    }
    variables
        .extend((omitted > 0).then(|| (format!("{PREFIX}OMITTED"), omitted.to_string().into())));
    variables
}

impl Running {
    /// Waits for the command's end. One that is stopped has ended only once all its processes have.
    pub async fn wait(
        mut self,
        job: &Job,
        timeout: Option<Duration>,
        ending: &mut watch::Receiver<()>,
    ) -> (Option<ExitStatus>, Option<Stop>) {
        let stop = tokio::select! {
            biased;
            status = &mut self.exited => return (status.ok(), None),
            Ok(()) = ending.changed() => Stop::Interrupt,
            () = sleep(timeout.unwrap_or(Duration::MAX)) => Stop::Timeout,
            () = until(|| job.is_lost()) => Stop::LockLost,
        };
        let group = self.group;
        let mut all = Descendants::new(
            group,
            identity(job).map(|(name, value)| format!("{name}={value}")).into(),
        );
        all.signal(Signal::TERM);
        let has_ended = tokio::select! {
            biased;
            () = until(|| !all.are_left() && test_kill_process_group(group).is_err()) => true,
            () = sleep(KILL_AFTER) => false,
            Ok(()) = ending.changed() => false,
        };
        if !has_ended {
            all.signal(Signal::KILL);
        }
        (self.exited.await.ok(), Some(stop))
    }
}

async fn until(mut holds: impl FnMut() -> bool) {
    while !holds() {
        sleep(POLL_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::Header;

    #[test]
    fn what_no_environment_can_hold_is_counted() {
        let header = |key: &str, value: &[u8]| Header {
            key: key.into(),
            value: Some(value.to_vec().into()),
        };
        let large = vec![b'x'; VARIABLE_BYTES_MAX];
        let headers = vec![
            header("a", b"old"),
            header("a", b"\0"),
            header("b", &large),
            header("trace-id=", b"7"),
        ];
        let record = Record { key: Some(b"k".to_vec().into()), headers, ..Record::default() };
        let wanted =
            [("DLOG_JOB_HEADER_TRACE_ID_", "7"), ("DLOG_JOB_KEY", "k"), ("DLOG_JOB_OMITTED", "2")];
        assert_eq!(
            variables(&record),
            wanted.map(|(name, value)| (name.to_owned(), value.into())).into()
        );
    }
}
