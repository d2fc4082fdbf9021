//! `dlog cluster`: status, health, turning authentication on and off, upgrades, backup, restore
//! and bug reports.

mod bundle;
mod close;
mod defaults;
mod finish_upgrade;

use super::access;
use anyhow::Context;
use dlog_backup::create;
use dlog_backup::restore;
use dlog_client::v1::HealthResponse;
use dlog_client::{Client, ErrorCode};
use dlog_core::text::{escape, escape_lines};
use dlog_format::cli::args::{TIMEOUT_DEFAULT, WAIT_DEFAULT, allow_long_wait};
use dlog_format::cli::local_node::LocalNode;
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::{out, show};
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// How long `health` tries each advertised address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two checks of `--wait`.
const WAIT_INTERVAL: Duration = Duration::from_millis(250);
/// Pause between two checks of `-w`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Moves the cursor to the top and clears what is below it.
const CLEAR: &str = "\x1b[H\x1b[J";

#[derive(clap::Subcommand, Debug)]
pub enum ClusterCommand {
    /// Show an overview of nodes, leaders and versions
    Status(StatusArgs),
    /// Report problems and how to fix them; exits with code 10 if the cluster is unhealthy, or 1 if
    /// no node responds
    Health(HealthArgs),
    /// Show or change the defaults of new topics; existing topics stay as they are
    Defaults(defaults::DefaultsArgs),
    /// Turn authentication on: reject clients without a login. Every node must run with --certs
    Close(close::CloseArgs),
    /// Turn authentication off: give every client full access
    Open(close::CloseArgs),
    /// Finalize a rolling upgrade; afterwards, nodes can no longer be downgraded
    FinishUpgrade(finish_upgrade::FinishUpgradeArgs),
    /// Back up topics with their records and settings to a directory; later runs are incremental
    Backup(create::BackupArgs),
    /// Restore topics from a backup into a cluster that doesn't have them, or check a backup
    Restore(restore::RestoreArgs),
    /// Write one archive for a bug report: versions, health, status, metrics, settings and recent
    /// stalls, without records or secrets
    Bundle(bundle::BundleArgs),
}

#[derive(clap::Args, Debug)]
pub struct StatusArgs {
    /// Refresh every second until interrupted
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args, Debug)]
#[command(mut_arg("timeout", allow_long_wait))]
pub struct HealthArgs {
    /// Wait until the cluster is healthy, for at most --timeout (10m by default)
    #[arg(long)]
    wait: bool,
    /// List every reason, and not one line for each kind
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub fn run(command: ClusterCommand) -> anyhow::Result<Exit> {
    match command {
        ClusterCommand::Defaults(args) => runtime::run_until_interrupted(defaults::run(args)),
        ClusterCommand::Status(args) => runtime::run_until_interrupted(status(args)),
        ClusterCommand::Health(args) => runtime::run_until_interrupted(health(args)),
        ClusterCommand::FinishUpgrade(args) => runtime::run_change(
            "`dlog cluster status -o json`",
            finish_upgrade::finish_upgrade(args),
        ),
        ClusterCommand::Close(args) => {
            runtime::run_change(access::CHECK_COMMAND, close::close(args))
        }
        ClusterCommand::Open(args) => runtime::run_change(access::CHECK_COMMAND, close::open(args)),
        ClusterCommand::Backup(args) => runtime::run(create::backup(args)),
        ClusterCommand::Restore(args) => restore::run(args),
        ClusterCommand::Bundle(args) => runtime::run_until_interrupted(bundle::bundle(args)),
    }
}

async fn status(args: StatusArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    loop {
        let status = client.admin().status().await.context("can't get the cluster's status");
        let text = match status {
            Ok(status) if args.output.is_json() => {
                format!("{}\n", show::cluster::status_json(&status))
            }
            Ok(status) => escape_lines(&show::cluster::status_text(&status)).into_owned(),
            // Keep watching, so that the user sees the cluster recover.
            Err(error) if args.watch => {
                out::note(format!("{error:#}"));
                tokio::time::sleep(WATCH_INTERVAL).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        let clear = args.watch && !args.output.is_json() && std::io::stdout().is_terminal();
        out::raw(&format!("{}{text}", if clear { CLEAR } else { "" }))?;
        if !args.watch {
            return Ok(Exit::Done);
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn health(args: HealthArgs) -> anyhow::Result<Exit> {
    let health = if args.wait {
        wait_for_health(&args.client).await?
    } else {
        ask(&args.client, args.client.timeout()).await?
    };
    if args.output.is_json() {
        out::json(&show::cluster::health_json(&health))?;
    } else if args.verbose {
        out::print(&show::health::verbose(&health))?;
    } else {
        out::print(&show::health::summary(&health))?;
    }
    if !health.healthy {
        return Ok(Exit::Unhealthy);
    }
    warn_of_unreachable(&health).await;
    Ok(Exit::Done)
}

/// The nodes can try their addresses only from their own network.
async fn warn_of_unreachable(health: &HealthResponse) {
    // In a node's container, its own address may be a port of the host.
    let own = LocalNode::find().map(|node| node.advertised).unwrap_or_default();
    let mut tries = tokio::task::JoinSet::new();
    for node in
        health.nodes.iter().filter(|node| node.alive && !own.contains(&node.address)).cloned()
    {
        tries.spawn(async move {
            let connected =
                tokio::time::timeout(CONNECT_TIMEOUT, dlog_protocol::names::connect(&node.address))
                    .await;
            if let Err(why) = connected.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()))
            {
                let name = escape(&node.name);
                let address = escape(&node.address);
                out::note(format!(
                    "warning: clients on this machine can't connect to {name} at {address}: {why}"
                ));
            }
        });
    }
    tries.join_all().await;
}

/// It asks for nothing else first, since a node that has just started holds other requests.
async fn ask(args: &ClientArgs, timeout: Duration) -> anyhow::Result<HealthResponse> {
    let health = |client: Client| async move { client.admin().health().await };
    args.first_request(timeout, "can't get the health of the cluster at", health).await
}

/// Polls until the cluster is healthy or the time is over, and returns the last answer.
async fn wait_for_health(args: &ClientArgs) -> anyhow::Result<HealthResponse> {
    let deadline = Instant::now() + args.timeout.unwrap_or(WAIT_DEFAULT);
    // Fail at once on a bad login file, because waiting can't fix it.
    args.login()?;
    let is_refused = |error| {
        [ErrorCode::Unauthenticated, ErrorCode::PermissionDenied].map(Some).contains(&error)
    };
    let mut last_printed = String::new();
    let mut previous = None;
    loop {
        let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        // A new client each time, because the set of running nodes may have changed completely.
        let answer = ask(args, left.min(TIMEOUT_DEFAULT)).await;
        let code = answer
            .as_ref()
            .err()
            .and_then(|error| error.downcast_ref().map(dlog_client::Error::code));
        if answer.as_ref().is_ok_and(|health| health.healthy) || is_refused(code) {
            return answer;
        }
        if Instant::now() >= deadline {
            // The deadline has cut this try short, so its failure says less than the answer before.
            return answer.or_else(|error| previous.ok_or(error));
        }
        let state = match &answer {
            Ok(health) => {
                format!("waiting: {} reasons, first {}", health.reasons.len(), first_reason(health))
            }
            Err(_) => "waiting: no node answers".to_string(),
        };
        if state != last_printed && std::io::stderr().is_terminal() {
            out::note(&state);
            last_printed = state;
        }
        previous = answer.ok();
        tokio::time::sleep(WAIT_INTERVAL.min(left)).await;
    }
}

fn first_reason(health: &HealthResponse) -> String {
    health
        .reasons
        .first()
        .map_or_else(|| "none".into(), |reason| format!("{} {}", reason.code, reason.subject))
}
