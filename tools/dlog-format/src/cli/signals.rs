//! [`StopSignals`]: the signals that stop `dlog serve` and `dlog dev`, and those that don't.
//!
//! - SIGTERM and Ctrl-C start a graceful shutdown. A second Ctrl-C exits immediately.
//! - SIGHUP means that the terminal is gone, so a node that was started from one shuts down
//!   gracefully. A node without a terminal keeps running (log rotation may send the signal),
//!   and so does one that was started with `nohup`.
//! - SIGUSR1 and SIGUSR2 are ignored. Other servers reopen their log files on these signals, but
//!   dlog has no log file.

use crate::exit::Exit;
use crate::out;
use anyhow::Context;
use std::fs::File;
use std::future::Future;
use std::io::IsTerminal;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Receives the signals that arrive after it was created.
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    /// `None` if SIGHUP is ignored.
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Installs the signal handlers.
    pub fn listen() -> anyhow::Result<StopSignals> {
        // Once a signal has a listener, it never ends the process by itself again.
        let listen = |kind: SignalKind| {
            signal(kind).with_context(|| format!("can't listen for signal {kind:?}"))
        };
        // At the limit on a file's size, the write then fails with a message.
        let file_too_large = SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw());
        for changes_nothing in
            [SignalKind::user_defined1(), SignalKind::user_defined2(), file_too_large]
        {
            drop(listen(changes_nothing)?);
        }
        let hangup = if ignores_hangup() {
            None
        } else {
            // Without a terminal, listening only keeps the signal from ending the process.
            let hangup = listen(SignalKind::hangup())?;
            has_terminal().then_some(hangup)
        };
        Ok(StopSignals {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup,
        })
    }

    /// Waits for a signal that asks to stop: [`Exit::Interrupted`] for Ctrl-C, else [`Exit::Done`].
    pub async fn stop(&mut self) -> Exit {
        let hung_up = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => Exit::Done,
            _ = hung_up => Exit::Done,
            _ = self.interrupt.recv() => Exit::Interrupted,
        }
    }

    /// Waits for a graceful shutdown, unless another Ctrl-C interrupts it.
    pub async fn finish(
        mut self,
        stopping: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Exit> {
        tokio::select! {
            stopped = stopping => stopped.map(|()| Exit::Done),
            _ = self.interrupt.recv() => {
                out::note("exiting before the graceful shutdown has finished; acknowledged records \
                           are safe");
                Ok(Exit::Interrupted)
            }
        }
    }
}

/// Whether this process has a terminal: it reads or writes one, or was started from one.
fn has_terminal() -> bool {
    let uses_one = std::io::stdin().is_terminal()
        || std::io::stdout().is_terminal()
        || std::io::stderr().is_terminal();
    uses_one || File::open("/dev/tty").is_ok()
}

/// Whether the process was started with SIGHUP ignored, as by `nohup`. This must be asked before
/// anything listens to the signal.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // One bit for each signal; SIGHUP is the first.
    ignored.and_then(|set| u64::from_str_radix(set.trim(), 16).ok()).is_some_and(|set| set & 1 == 1)
}
