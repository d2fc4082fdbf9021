//! [`Server`]: a node with its listeners.

use crate::startup::{dev_directory, listeners, ops};
use dlog_http::settings::{HttpConfig, HttpMode};
use dlog_metrics::Metrics;
use dlog_node::api::Readiness;
use dlog_node::lifecycle::{Node, Starting};
use dlog_node_coordinator::Groups;
use dlog_node_runtime::base::config::{ClientListener, NodeConfig};
use dlog_node_runtime::base::listen_on::ListenOn;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The longest time that a stop waits for one listener.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of a server, complete and checked.
#[derive(Debug)]
pub struct Settings {
    pub node: NodeConfig,
    pub http: HttpConfig,
    /// Whether it was started with `--dev`.
    pub is_dev: bool,
}

type Listener = JoinHandle<anyhow::Result<()>>;

/// A running node and its listeners. They also end if this is dropped.
pub struct Server {
    node: Node,
    shutdown: watch::Sender<bool>,
    listeners: Vec<Listener>,
}

impl Server {
    /// Returns once the node runs. Its ports answer from the first moment, and say what the node
    /// waits for.
    ///
    /// # Errors
    /// Why it can't start, and what to do.
    pub async fn start(settings: Settings) -> anyhow::Result<Server> {
        Server::start_watched(settings, drop).await
    }

    /// Like [`Server::start`]. `watch` gets the node's readiness before the node waits for anything.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub async fn start_watched(
        Settings { node, http, is_dev }: Settings,
        watch: impl FnOnce(Weak<Readiness>),
    ) -> anyhow::Result<Server> {
        let mut starting = Starting::new(node, Metrics::new(dlog_kafka::stats::new()))?;
        watch(Arc::downgrade(&starting.readiness));
        if is_dev {
            dev_directory::check(
                &starting.config.data_dir,
                starting.config.create_users.is_some(),
            )?;
        }
        let (shutdown, closing) = watch::channel(false);
        let groups = Arc::<Groups>::default();
        let (mut listeners, peers) =
            open_ports(&mut starting, Arc::clone(&groups), http, &closing).await?;
        if is_dev {
            dev_directory::mark(&starting.config)?;
        }
        let stats = Arc::clone(&starting.metrics.connections.peer);
        let limiter = listeners::limiter_for_peers(starting.config.handles()?.peers, stats);
        let serve_peers = |api| {
            listeners.push(tokio::spawn(listeners::serve_peers(
                peers,
                api,
                Arc::clone(&groups),
                limiter,
                until(closing),
            )))
        };
        let node = starting.run(groups.clone(), serve_peers).await?;
        if !is_dev {
            dev_directory::unmark(&node.context().config().data_dir);
        }
        Ok(Server { node, shutdown, listeners })
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Hands the node's leaderships over, and stops it.
    ///
    /// # Errors
    /// As [`Node::stop`].
    pub async fn stop(self) -> anyhow::Result<()> {
        self.node.hand_over().await;
        self.stop_with_cluster().await
    }

    /// Stops without a handover, because every other node stops too.
    ///
    /// # Errors
    /// As [`Node::stop`].
    pub async fn stop_with_cluster(self) -> anyhow::Result<()> {
        let Server { node, shutdown, listeners } = self;
        let close_listeners = async {
            let _ = shutdown.send(true);
            for listener in listeners {
                match tokio::time::timeout(CLOSE_TIMEOUT, listener).await {
                    Ok(Ok(Ok(()))) | Err(_) => {}
                    Ok(Ok(Err(error))) => tracing::warn!(%error, "a listener failed"),
                    Ok(Err(error)) => tracing::warn!(%error, "a listener failed"),
                }
            }
        };
        node.stop(close_listeners).await
    }
}

/// Binds all ports, and starts to answer clients and operators. Returns their listeners, and the
/// sockets for other nodes. Afterwards the advertised addresses have the real ports.
async fn open_ports(
    starting: &mut Starting,
    groups: Arc<Groups>,
    http: HttpConfig,
    shutdown: &watch::Receiver<bool>,
) -> anyhow::Result<(Vec<Listener>, Vec<TcpListener>)> {
    let config = &mut starting.config;
    let mut clients = Vec::with_capacity(config.clients.len());
    for ClientListener { listen, advertise, .. } in &mut config.clients {
        clients.push(bind("--listen", listen, advertise).await?);
    }
    let peers = bind("--peer-listen", &mut config.peer_listen, &mut config.peer_advertise).await?;
    let ops = match &mut config.ops_listen {
        Some(listen) => Some(listen.bind("--ops-listen").await?),
        None => None,
    };
    for (ClientListener { listen, advertise, .. }, sockets) in
        config.clients.iter().zip(&mut clients)
    {
        sockets.extend(listen.bind_other_loopback().await);
        tracing::info!(%listen, %advertise, "listening for clients");
    }
    tracing::info!(
        listen = %config.peer_listen,
        advertise = %config.peer_advertise,
        "listening for other nodes"
    );
    if let Some(listen) = &config.ops_listen {
        tracing::info!(%listen, "listening for probes and metrics");
    }
    let Starting { config, metrics, readiness, auth, .. } = &*starting;
    let scheme = if config.certificates.is_some() { "https" } else { "http" };
    let console =
        (http.mode == HttpMode::On).then(|| format!("{scheme}://{}/", config.clients[0].advertise));
    let limiter = listeners::limiter_for_clients(config, Arc::clone(&metrics.connections.client))?;
    let readiness = Arc::clone(readiness);
    let auth = Arc::clone(auth);
    let closing = || until(shutdown.clone());
    let mut listeners = vec![tokio::spawn(listeners::serve(
        clients,
        readiness,
        groups,
        http,
        limiter,
        auth,
        closing(),
    ))];
    if let Some(ops) = ops {
        let connections = config.handles()?.operators;
        listeners.push(tokio::spawn(ops::serve(
            ops,
            starting.metrics_page(),
            console,
            connections,
            closing(),
        )));
    }
    Ok((listeners, peers))
}

async fn bind(
    flag: &str,
    listen: &mut ListenOn,
    advertise: &mut String,
) -> anyhow::Result<Vec<TcpListener>> {
    let by_default = *advertise == listen.advertised();
    let listeners = listen.bind(flag).await?;
    if by_default {
        *advertise = listen.advertised();
    }
    Ok(listeners)
}

/// Resolves once the node shuts down.
async fn until(mut shutdown: watch::Receiver<bool>) {
    let _ = shutdown.wait_for(|down| *down).await;
}
