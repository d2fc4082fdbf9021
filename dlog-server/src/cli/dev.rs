//! `dlog dev`: a whole cluster in one process on loopback, for trying things out.

use super::variables;
use crate::startup::serve_args::ServeArgs;
use crate::startup::serve_args::tier::TierArgs;
use crate::startup::server::{Server, Settings};
use anyhow::Context;
use dlog_core::limits::PARTITIONS_PER_TOPIC_MAX;
use dlog_core::text;
use dlog_format::cli::signals::StopSignals;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out::note;
use dlog_format::schemas::settings::RegistryArgs;
use dlog_http::settings::HttpConfig;
use dlog_metrics::process;
use dlog_node::lifecycle::has_identity;
use dlog_node_runtime::base::certificates::Certificates;
use dlog_node_runtime::base::config::{ClientListener, NodeConfig, WithoutTls};
use dlog_node_runtime::base::listen_on::ListenOn;
use dlog_tools::cert::folder::{CA_KEY, FIRST_ADMIN, Folder};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
pub struct DevArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Number of partitions for topics that are created automatically on first use
    /// [default: 1, or that of `dlog cluster defaults`]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_PER_TOPIC_MAX)))]
    partitions: Option<u32>,
    /// Directory in which to keep the data [default: a temporary directory, deleted on exit]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Base for port numbers. Node 1 uses base+1 for clients, base+2 for peers and base+3 for
    /// metrics and probes. Each further node adds 10
    #[arg(long, default_value_t = 7410, value_parser = clap::value_parser!(u16).range(1024..=65400))]
    port_base: u16,
    /// Enable TLS and authentication
    #[arg(long)]
    secure: bool,
    #[command(flatten)]
    tier: TierArgs,
    #[command(flatten)]
    registry: RegistryArgs,
}

impl DevArgs {
    fn address(&self, node: u16, port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.port_base + 10 * (node - 1) + port))
    }

    fn configs(&self, data_dir: &Path) -> anyhow::Result<Vec<NodeConfig>> {
        let tier = self
            .tier
            .clone()
            .into_config()
            .map_err(|error| ExitError::usage(format!("{error:#}")))?;
        let initial_cluster: BTreeMap<String, String> =
            (1..=self.nodes).map(|i| (format!("n{i}"), self.address(i, 2).to_string())).collect();
        let node = |i: u16| NodeConfig {
            name: format!("n{i}"),
            data_dir: data_dir.join(format!("n{i}")),
            clients: vec![ClientListener {
                listen: ListenOn::from(self.address(i, 1)).with_both_loopbacks(),
                advertise: self.address(i, 1).to_string(),
                without_tls: WithoutTls::Refused,
            }],
            peer_listen: self.address(i, 2).into(),
            peer_advertise: self.address(i, 2).to_string(),
            ops_listen: Some(self.address(i, 3).into()),
            initial_cluster: initial_cluster.clone(),
            join: Vec::new(),
            rack: String::new(),
            cluster_name: "dev".to_string(),
            shards: 1,
            auto_create_topics: Some(self.partitions.unwrap_or(0)),
            topic_defaults: None,
            create_topics: BTreeMap::new(),
            create_users: None,
            certificates: None,
            insecure: false,
            single: true,
            disk_reserve: None,
            journal_dir: None,
            disk_stall: dlog_node_runtime::base::config::DISK_STALL,
            disk_direct_trial: true,
            transaction_timeout_max: dlog_node_runtime::base::config::TRANSACTION_TIMEOUT_MAX,
            expiry_check_interval: dlog_node_runtime::base::config::EXPIRY_CHECK_INTERVAL,
            memory: dlog_memory::Budget::new(
                dlog_node_runtime::base::limits::memory_of_process() / u64::from(self.nodes),
            ),
            kafka_members: dlog_node_runtime::base::config::KAFKA_MEMBERS,
            file_handles: process::max_fds().unwrap_or(u64::MAX) / u64::from(self.nodes),
            tier: tier.clone(),
            oidc: None,
            user_rules: Default::default(),
        };
        Ok((1..=self.nodes).map(node).collect())
    }
}

/// Runs the cluster until a signal stops it.
///
/// # Errors
/// If a node can't start.
pub fn run(args: DevArgs) -> anyhow::Result<Exit> {
    // The nodes start together, so warnings about peers that are briefly unreachable are noise.
    // They also share the file handles of one process, of which a trial needs few.
    dlog_format::cli::runtime::init_tracing(
        "warn,dlog_node_runtime::peer=error,dlog_node::api::peers=error,dlog_node_runtime::base::handles=error",
    );
    name_ignored_variables();
    let last_port = u32::from(args.port_base) + 10 * u32::from(args.nodes - 1) + 3;
    if last_port > u32::from(u16::MAX) {
        return Err(ExitError::usage(
            "--port-base is too high for this number of nodes: the highest port is 65535",
        ));
    }
    let (data_dir, scratch) = match &args.data_dir {
        Some(dir) => (dir.clone(), false),
        None => (std::env::temp_dir().join(format!("dlog-dev-{}", std::process::id())), true),
    };
    check_nodes(&data_dir, args.nodes)?;
    let configs = args.configs(&data_dir)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("dlog-io")
        .build()
        .context("can't start the runtime")?;
    let result = runtime.block_on(run_cluster(&args, &data_dir, configs));
    runtime.shutdown_timeout(std::time::Duration::from_secs(2));
    if scratch && let Err(error) = std::fs::remove_dir_all(&data_dir) {
        note(format!("can't remove {}: {error}", data_dir.display()));
    }
    result
}

fn name_ignored_variables() {
    let present = variables::present();
    let own = variables::read_by::<DevArgs>();
    let mut ignored = variables::read_by::<ServeArgs>();
    ignored.retain(|name| present.contains(name) && !own.contains(name));
    if !ignored.is_empty() {
        note(format!(
            "warning: `dlog dev` ignores {}; `dlog serve --dev` runs one node with such settings, \
             as in a container",
            ignored.join(", ")
        ));
    }
}

/// A directory keeps the number of nodes of its first start.
fn check_nodes(data_dir: &Path, wanted: u16) -> anyhow::Result<()> {
    let formed = (1..=9).rev().find(|number| has_identity(&data_dir.join(format!("n{number}"))));
    match formed {
        // A node has a shard once its cluster is formed.
        Some(nodes) if nodes != wanted && data_dir.join("n1/shard-0").exists() => {
            let message = format!(
                "{} has a cluster of {nodes} nodes: give --nodes {nodes}, or another --data-dir",
                data_dir.display()
            );
            Err(ExitError { exit: Exit::NeedsOperator, message }.into())
        }
        _ => Ok(()),
    }
}

async fn run_cluster(
    args: &DevArgs,
    data_dir: &Path,
    mut configs: Vec<NodeConfig>,
) -> anyhow::Result<Exit> {
    let mut signals = StopSignals::listen()?;
    let http =
        HttpConfig { registry: args.registry.read(dlog_http::TIMEOUT)?, ..HttpConfig::default() };
    let login = args.secure.then(|| secure(&data_dir.join("certs"), &mut configs)).transpose()?;
    let work = async {
        let mut starting = tokio::task::JoinSet::new();
        for config in configs {
            let http = http.clone();
            starting.spawn(async move {
                let name = config.name.clone();
                let started = Server::start(Settings { node: config, http, is_dev: false }).await;
                started.with_context(|| format!("node {name} can't start")).map_err(other_ports)
            });
        }
        let mut nodes = Vec::new();
        while let Some(joined) = starting.join_next().await {
            nodes.push(joined.context("a node's startup task failed")??);
        }
        for node in &nodes {
            node.node().ready().await;
        }
        anyhow::Ok(nodes)
    };
    let nodes = tokio::select! {
        nodes = work => nodes?,
        exit = signals.stop() => return Ok(exit),
    };
    print_welcome(args, data_dir, login.as_deref());
    crate::startup::notify::ready();
    // Ctrl-C is the normal way to stop this command, so it exits with code 0.
    signals.stop().await;
    let mut stopping = tokio::task::JoinSet::new();
    for node in nodes {
        stopping.spawn(node.stop_with_cluster());
    }
    let stopped = async {
        while let Some(joined) = stopping.join_next().await {
            joined.context("a node's shutdown task failed")??;
        }
        Ok(())
    };
    signals.finish(stopped).await
}

/// Gives the nodes their certificates, which are created at the first start. Returns the admin's
/// login.
fn secure(dir: &Path, configs: &mut [NodeConfig]) -> anyhow::Result<PathBuf> {
    let folder = if dir.join(CA_KEY).exists() {
        Folder::open(dir)?
    } else {
        Folder::create(dir, &configs[0].initial_cluster, &[])?
    };
    for config in configs {
        config.certificates = Some(Certificates::read(&dir.join(&config.name), &config.name)?);
    }
    Ok(std::path::absolute(folder.login_path(FIRST_ADMIN))?)
}

/// Adds a hint about `--port-base`, because `dlog dev` doesn't have the `--listen` flags.
fn other_ports(error: anyhow::Error) -> anyhow::Error {
    let taken = |cause: &(dyn std::error::Error + 'static)| {
        cause
            .downcast_ref::<std::io::Error>()
            .is_some_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
    };
    if error.chain().any(taken) {
        error.context("a port is taken; `dlog dev --port-base 17410` uses others")
    } else {
        error
    }
}

fn print_welcome(args: &DevArgs, data_dir: &Path, login: Option<&Path>) {
    match login {
        Some(login) => note(format!(
            "Web console: dlog console {}",
            text::flag("--login", &login.to_string_lossy())
        )),
        None => note(format!("Web console: http://{}/", args.address(1, 1))),
    }
    note(format!(
        "A {}-node cluster is running in this process. Its data is in {}.",
        args.nodes,
        data_dir.display()
    ));
    for i in 1..=args.nodes {
        let [client, peer, ops] = [1, 2, 3].map(|port| args.address(i, port));
        note(format!("  n{i}  clients {client}  peers {peer}  http {ops}"));
    }
    let server = args.address(1, 1);
    let flag = if server.port() == 7411 { String::new() } else { format!(" -s {server}") };
    note("Try this in another terminal:");
    if let Some(login) = login {
        note(format!("  export DLOG_LOGIN={}", text::quote(&login.to_string_lossy())));
    }
    note(format!("  echo hello | dlog produce{flag} greetings"));
    note(format!("  dlog consume{flag} greetings"));
    note(format!("  dlog cluster status{flag}"));
    note(format!(
        "Press Ctrl-C to stop the cluster{}.",
        if args.data_dir.is_some() { "" } else { " and delete its data" }
    ));
}
