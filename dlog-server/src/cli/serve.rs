//! `dlog serve`: one node, until a signal ends it.

use super::signals::StopSignals;
use crate::config::ServeArgs;
use crate::exit::{Exit, ExitError};
use crate::node::Node;
use crate::show::log::EscapedFields;
use anyhow::Context;

/// Runs a node to its end.
///
/// # Errors
/// What keeps it from starting.
pub fn run(args: ServeArgs) -> anyhow::Result<Exit> {
    init_tracing("info");
    let (args, places) = args.with_file().map_err(|error| ExitError::usage(format!("{error:#}")))?;
    serve(args).map_err(|error| places.name(error))
}

fn serve(args: ServeArgs) -> anyhow::Result<Exit> {
    let config = args.into_config().map_err(|error| ExitError::usage(format!("{error:#}")))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .worker_threads(socket_threads())
        .thread_name("dlog-io")
        .build()
        .context("can't start the runtime")?;
    let result = runtime.block_on(async {
        let mut signals = StopSignals::listen()?;
        let name = config.name.clone();
        let node = tokio::select! {
            node = Node::start(config) => node.with_context(|| format!("node {name} can't start"))?,
            _ = signals.stop() => return Ok(Exit::Done),
        };
        let mut is_ready = false;
        loop {
            tokio::select! {
                ready = node.ready(), if !is_ready => {
                    is_ready = true;
                    if ready {
                        crate::node::notify::ready();
                    }
                }
                why = node.refused() => return end_refused(node, &why).await,
                _ = signals.stop() => return signals.finish(node.stop()).await,
            }
        }
    });
    runtime.shutdown_timeout(std::time::Duration::from_secs(2));
    result
}

/// How many threads serve sockets: half the cores, for consensus, disk and segments have threads of
/// their own. On two cores a second one only takes tasks from the first, and wakes a core for it:
/// with one, records take a sixth less time.
fn socket_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2))
}

/// Ends a node that a peer has refused for good. Either it has lost something that it may have
/// acked or voted, or it was removed from the cluster. It hands nothing over.
///
/// # Errors
/// Always: why it ended, with what to do.
async fn end_refused(node: Node, why: &str) -> anyhow::Result<Exit> {
    tracing::error!(why, "refused for good");
    if let Err(error) = node.stop_with_cluster().await {
        tracing::warn!(%error, "the stop went badly");
    }
    Err(ExitError::needs_operator(why))
}

/// Traces go to standard error; `RUST_LOG` chooses what.
pub fn init_tracing(default: &str) {
    use std::io::IsTerminal;
    use tracing_subscriber::EnvFilter;
    let wanted = std::env::var("RUST_LOG").ok().filter(|filter| !filter.is_empty());
    let filter = wanted.and_then(|filter| EnvFilter::try_new(filter).ok()).unwrap_or_else(|| EnvFilter::new(default));
    let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(colour);
    // If standard error is closed (a closed terminal, `2>&1 | head`), log lines are lost. Reporting
    // that there would panic. The call fails if another cluster in this process has set the
    // subscriber already.
    let _ = lines.fmt_fields(EscapedFields).log_internal_errors(false).try_init();
}
