//! The runtime that a client command runs on.

use crate::exit::Exit;
use crate::out;
use crate::show::log::EscapedFields;
use anyhow::Context;
use std::future::Future;
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// How long a command may take to end after SIGTERM. Kubernetes waits 30 s.
const TERMINATE_WITHIN: Duration = Duration::from_secs(25);

/// The functions below box their commands, or tokio's `block_on` would be compiled for each of
/// them.
type Command<'a> = Pin<Box<dyn Future<Output = anyhow::Result<Exit>> + 'a>>;

/// Runs a command that handles Ctrl-C itself. Unless `RUST_LOG` asks for more, its only traces are
/// the warnings of a read that keeps failing, and of a quota.
pub fn run(command: impl Future<Output = anyhow::Result<Exit>>) -> anyhow::Result<Exit> {
    block_on(Box::pin(command))
}

fn block_on(command: Command<'_>) -> anyhow::Result<Exit> {
    init_tracing("off,dlog_client::batch_stream=warn,dlog_client::quota=warn");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("can't start the runtime")?;
    let result = runtime.block_on(out::with_buffer(command));
    // A thread that waits for input must not keep the process.
    runtime.shutdown_background();
    result
}

/// Runs a command that Ctrl-C simply cancels.
pub fn run_until_interrupted(
    command: impl Future<Output = anyhow::Result<Exit>>,
) -> anyhow::Result<Exit> {
    cancel_at_interrupt(Box::pin(command), None)
}

/// Does what [`run_until_interrupted`] does, for a command that changes something. At Ctrl-C it
/// says that the outcome is unknown, and which command shows it. A closed pipe doesn't end it.
pub fn run_change(
    check_command: &str,
    command: impl Future<Output = anyhow::Result<Exit>>,
) -> anyhow::Result<Exit> {
    out::outlive_reader();
    let note =
        format!("interrupted; the change may still have been applied: check with {check_command}");
    cancel_at_interrupt(Box::pin(command), Some(note))
}

fn cancel_at_interrupt(command: Command<'_>, note: Option<String>) -> anyhow::Result<Exit> {
    run(async {
        tokio::select! {
            result = command => result,
            () = interrupted() => {
                note.into_iter().for_each(out::note);
                Ok(Exit::Interrupted)
            }
        }
    })
}

/// Runs a command that doesn't connect to a cluster. Ctrl-C sets `stop`. If the command
/// `cleans_up`, it checks `stop`, and this waits for its cleanup. Any other command is abandoned.
pub fn run_local(
    cleans_up: bool,
    command: impl FnOnce(&AtomicBool) -> anyhow::Result<Exit> + Send + 'static,
) -> anyhow::Result<Exit> {
    run(async move {
        let stop = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&stop);
        let mut work = tokio::task::spawn_blocking(move || command(&seen));
        tokio::select! {
            done = &mut work => done.context("the command's task failed")?,
            () = interrupted() => {
                stop.store(true, Ordering::Relaxed);
                if cleans_up {
                    work.await.context("the command's task failed")??;
                }
                Ok(Exit::Interrupted)
            }
        }
    })
}

/// Returns at Ctrl-C or SIGTERM, on any thread. Never returns if their handlers can't be installed.
pub async fn interrupted() {
    match Interrupts::listen() {
        Ok(mut interrupts) => interrupts.next().await,
        Err(_) => std::future::pending().await,
    }
}

/// Ctrl-C, and SIGTERM, with which systemd, Docker and Kubernetes stop a command.
pub struct Interrupts([Signal; 2]);

impl Interrupts {
    pub fn listen() -> std::io::Result<Interrupts> {
        static WATCHED: Once = Once::new();
        let mut terminate = signal(SignalKind::terminate())?;
        // Nobody sends a second SIGTERM to a command whose output is blocked.
        WATCHED.call_once(|| {
            tokio::spawn(async move {
                terminate.recv().await;
                tokio::time::sleep(TERMINATE_WITHIN).await;
                std::process::exit(Exit::Interrupted as i32);
            });
        });
        Ok(Interrupts([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
    }

    /// Waits for a signal that this hasn't returned for yet.
    pub async fn next(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Traces go to standard error; `RUST_LOG` chooses what.
pub fn init_tracing(default: &str) {
    use std::io::IsTerminal;
    use tracing_subscriber::EnvFilter;
    let wanted = std::env::var("RUST_LOG").ok().filter(|filter| !filter.is_empty());
    let filter = wanted
        .and_then(|filter| EnvFilter::try_new(filter).ok())
        .unwrap_or_else(|| EnvFilter::new(default));
    let colour = std::io::stderr().is_terminal()
        && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(colour);
    // If standard error is closed (a closed terminal, `2>&1 | head`), log lines are lost. Reporting
    // that there would panic. The call fails if another cluster in this process has set the
    // subscriber already.
    let _ = lines.fmt_fields(EscapedFields).log_internal_errors(false).try_init();
}

/// A generator with a seed that no other process and no other call gets.
pub fn random() -> fastrand::Rng {
    // The standard library seeds its hashers from the operating system's generator.
    fastrand::Rng::with_seed(RandomState::new().hash_one(()))
}
