//! `dlog serve`: one node, until a signal ends it.

use super::variables;
use crate::startup::serve_args::ServeArgs;
use crate::startup::server::Server;
use crate::startup::{notify, thread_stalls};
use anyhow::Context;
use dlog_format::cli::runtime::init_tracing;
use dlog_format::cli::signals::StopSignals;
use dlog_format::exit::{Exit, ExitError};
use dlog_node_runtime::base::errors::StartError;
use dlog_node_runtime::base::permissions::check_writable;
use dlog_storage::StorageError;
use std::sync::Arc;

/// Runs a node until it stops.
///
/// # Errors
/// If it can't start.
pub fn run(args: ServeArgs) -> anyhow::Result<Exit> {
    // `object_store` logs each retry; the node reports a failing store itself.
    init_tracing("info,object_store=warn");
    for warning in variables::misplaced(&variables::present(), &variables::read_by::<ServeArgs>()) {
        tracing::warn!("{warning}");
    }
    let (args, places) =
        args.with_file().map_err(|error| ExitError::usage(format!("{error:#}")))?;
    serve(args).map_err(|error| places.name(with_exit_code(error)))
}

fn serve(args: ServeArgs) -> anyhow::Result<Exit> {
    let config = args.into_config().map_err(|error| {
        if error.is::<StartError>() { error } else { ExitError::usage(format!("{error:#}")) }
    })?;
    let threads = socket_threads().min(config.node.memory.socket_threads_max());
    dlog_node_runtime::base::limits::check_threads(config.node.shards, threads)?;
    check_writable(&config.node.data_dir)?;
    config.node.journal_dir.as_deref().map_or(Ok(()), check_writable)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .worker_threads(threads)
        .thread_name("dlog-io")
        .build()
        .context("can't start the runtime")?;
    let result = runtime.block_on(async {
        let mut signals = StopSignals::listen()?;
        let name = config.node.name.clone();
        let report = |readiness| drop(tokio::spawn(notify::report_status(readiness)));
        let server = tokio::select! {
            server = Server::start_watched(config, report) => server.with_context(|| format!("node {name} can't start"))?,
            _ = signals.stop() => return Ok(Exit::Done),
        };
        tokio::spawn(thread_stalls::watch(Arc::clone(server.node().context())));
        let mut is_ready = false;
        loop {
            tokio::select! {
                ready = server.node().ready(), if !is_ready => {
                    is_ready = true;
                    if ready {
                        notify::ready();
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

/// The number of network threads: half the cores, because consensus, disk and segments have their
/// own threads. On two cores a second thread only steals tasks from the first and wakes a core to
/// do so; with one thread, latency is a sixth lower.
fn socket_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2))
}

/// Stops a node that a peer has permanently rejected, without transferring leadership. Either it
/// has lost data or votes that it may have acknowledged, or it was removed from the cluster.
///
/// # Errors
/// Always: the reason, and what to do.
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
