//! [`FlusherThread`]: runs the turns of a shard's flusher.

use crate::Result;
use dlog_core::{MonotonicTime, ReplicaId, TimestampMs};
use dlog_shard::{CommitterMessage, Flusher, FlusherMessage, FlusherOutput, FlusherPort, Next};
use dlog_storage::{LogReader, OsDisk, WrittenOut};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Instant;

/// The error for callers after the thread has failed and printed its own error.
pub const ENDED: &str = "the flusher has ended";

/// The thread ends when this is dropped.
pub struct FlusherThread {
    /// Messages for the committer.
    pub reports: mpsc::Receiver<CommitterMessage>,
    commands_done: mpsc::Receiver<()>,
    running: Option<(mpsc::Sender<FlusherMessage>, JoinHandle<()>)>,
}

impl FlusherThread {
    /// Both clocks of the flusher begin at 0.
    pub fn start(flusher: Flusher<OsDisk>) -> FlusherThread {
        let (sender, queue) = mpsc::channel();
        let (committer, reports) = mpsc::channel();
        let (done, commands_done) = mpsc::channel();
        let port = Port { queue, first: None, committer, took_command: false };
        let thread = std::thread::spawn(move || {
            if let Err(error) = run(flusher, port, &done) {
                eprintln!("  the flusher: {error}");
            }
        });
        FlusherThread { reports, commands_done, running: Some((sender, thread)) }
    }

    pub fn send(&self, message: FlusherMessage) {
        if let Some((sender, _)) = &self.running {
            // If the thread has ended, the next wait for it fails.
            let _ = sender.send(message);
        }
    }

    /// Waits until the flusher has handled a command, and so has written all groups before it.
    pub fn wait_for_command(&self) -> Result<()> {
        self.commands_done.recv().map_err(|_| ENDED.into())
    }
}

impl Drop for FlusherThread {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.running.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

fn run(mut flusher: Flusher<OsDisk>, mut port: Port, done: &mpsc::Sender<()>) -> Result<()> {
    let started = Instant::now();
    loop {
        let passed = started.elapsed();
        let next = flusher.turn(MonotonicTime(0).plus(passed), TimestampMs(passed.as_millis() as i64), &mut port)?;
        if std::mem::take(&mut port.took_command) {
            done.send(())?;
        }
        match next {
            Next::Now => {}
            Next::After(wait) => match port.queue.recv_timeout(wait) {
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
                message => port.first = message.ok(),
            },
            Next::Never => return Ok(()),
        }
    }
}

struct Port {
    queue: mpsc::Receiver<FlusherMessage>,
    /// The message that ended the last wait.
    first: Option<FlusherMessage>,
    committer: mpsc::Sender<CommitterMessage>,
    took_command: bool,
}

impl FlusherPort<OsDisk> for Port {
    fn receive(&mut self) -> Option<FlusherMessage> {
        let message = self.first.take().or_else(|| self.queue.try_recv().ok());
        self.took_command |= matches!(message, Some(FlusherMessage::Command(_)));
        message
    }

    fn send(&mut self, output: FlusherOutput) {
        if let FlusherOutput::Report(report) = output {
            let _ = self.committer.send(CommitterMessage::Flusher(report));
        }
    }

    fn add_readers(&mut self, _: &[WrittenOut], _: impl Fn(ReplicaId) -> Option<LogReader<OsDisk>>) {}
}
