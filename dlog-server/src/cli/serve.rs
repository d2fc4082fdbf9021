//! `dlog serve`: one node, until a signal ends it.

use crate::startup::serve_args::ServeArgs;
use crate::startup::server::Server;
use anyhow::Context;
use dlog_node::base::errors::StartError;
use dlog_storage::StorageError;
use dlog_tools::cli::runtime::init_tracing;
use dlog_tools::cli::signals::StopSignals;
use dlog_tools::format::exit::{Exit, ExitError};

/// Runs a node to its end.
///
/// # Errors
/// What keeps it from starting.
pub fn run(args: ServeArgs) -> anyhow::Result<Exit> {
    init_tracing("info");
    let (args, places) = args.with_file().map_err(|error| ExitError::usage(format!("{error:#}")))?;
    serve(args).map_err(|error| places.name(with_exit_code(error)))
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
        let name = config.node.name.clone();
        let server = tokio::select! {
            server = Server::start(config) => server.with_context(|| format!("node {name} can't start"))?,
            _ = signals.stop() => return Ok(Exit::Done),
        };
        let mut is_ready = false;
        loop {
            tokio::select! {
                ready = server.node().ready(), if !is_ready => {
                    is_ready = true;
                    if ready {
                        crate::startup::notify::ready();
                    }
                }
                why = server.node().refused() => return end_refused(server, &why).await,
                _ = signals.stop() => return signals.finish(server.stop()).await,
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
async fn end_refused(server: Server, why: &str) -> anyhow::Result<Exit> {
    tracing::error!(why, "the cluster has permanently rejected this node");
    if let Err(error) = server.stop_with_cluster().await {
        tracing::warn!(%error, "the shutdown failed");
    }
    Err(ExitError { exit: Exit::NeedsOperator, message: why.to_owned() }.into())
}

/// Gives the errors of a node and of its data directory their exit codes.
pub fn with_exit_code(error: anyhow::Error) -> anyhow::Error {
    let exit = error.chain().find_map(|cause| match (cause.downcast_ref(), cause.downcast_ref()) {
        (Some(StartError::NeedsOperator(_)), _) | (_, Some(StorageError::NeedsOperator { .. })) => {
            Some(Exit::NeedsOperator)
        }
        (Some(StartError::Settings(_)), _) => Some(Exit::Usage),
        _ => None,
    });
    match exit {
        Some(exit) => ExitError { exit, message: format!("{error:#}") }.into(),
        None => error,
    }
}
