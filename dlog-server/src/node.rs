//! One node from start to stop: lock, identity, cluster, shards, peers, services, in that order,
//! and back.

mod engine;
mod exposure;
mod formation;
mod leaders;
pub mod notify;

use crate::clock::{Clock, agreement};
use crate::compare;
use crate::config::{ClientListener, NodeConfig};
use crate::context::NodeContext;
use crate::gate::{Gate, keeping};
use crate::groups::{Groups, lag};
use crate::listen_on::ListenOn;
use crate::memory::Memory;
use crate::metadata::group_zero::GroupZero;
use crate::metadata::reconciler::Reconciler;
use crate::metadata::{confirmations, leadership, planner, registration, upgrade, voters};
use crate::metrics::page::Page;
use crate::metrics::{Metrics, recent};
use crate::peer::address_book::AddressBook;
use crate::peer::arrivals::Arrivals;
use crate::peer::hello::HelloCheck;
use crate::peer::outbox::{Outboxes, Priority};
use crate::peer::outgoing::Outgoing;
use crate::peer::pool::PeerPool;
use crate::peer::service::{Formed, Greeter};
use crate::readiness::{Readiness, Running};
use crate::shard::inbox::{Inbox, ShardMessage};
use crate::{ops, service};
use anyhow::Context;
use dlog_core::{NodeId, limits};
use dlog_replication::PeerTable;
use dlog_storage::{DirectoryLock, Identity, OsDisk, boots};
use engine::{Engine, EngineThreads};
use formation::Formation;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Longest time that a stop waits for leadership to be taken over: some milliseconds are usual, and
/// nobody takes it while the other nodes stop too.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time that a stop waits for requests in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a stop checks whether it can go on.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// File handles with which a node has room for all clients that it may take, and some thousand
/// files.
const HANDLES_WANTED: u64 = limits::CONNECTIONS_MAX as u64 + 4096;

/// A running node.
pub struct Node {
    context: Arc<NodeContext>,
    registered: watch::Receiver<bool>,
    shutdown: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
    listeners: Vec<JoinHandle<anyhow::Result<()>>>,
    threads: EngineThreads,
    outboxes: Arc<Outboxes>,
    hello: Arc<HelloCheck>,
    _lock: DirectoryLock,
}

impl Node {
    /// Starts a node: returns once it runs. Its ports answer from the first moment, and say what
    /// the node waits for. It may accept writes only later, see [`Node::ready`].
    ///
    /// # Errors
    /// Why it can't start, and what to do. A directory that needs an operator has an error type of
    /// its own.
    pub async fn start(mut config: NodeConfig) -> anyhow::Result<Node> {
        config.validate()?;
        let lock = prepare(&config)?;
        let (clock, metrics, readiness) = (Clock::start(), Arc::<Metrics>::default(), Arc::<Readiness>::default());
        let ((shutdown, shutdown_seen), gate) = (watch::channel(false), Gate::new(config.certificates.clone()));
        let (mut listeners, peer_listeners) =
            open_ports(&mut config, clock, &metrics, &readiness, &gate, &shutdown_seen).await?;
        let disk = OsDisk::bounded(&config.data_dir, config.handles()?.files)?;
        let stats = Arc::clone(&metrics.connections.peer);
        let formation = Formation::begin(&config, &disk, &gate, peer_listeners, stats, shutdown_seen)?;
        let (identity, peer_server, formed) = formation.finish(&config, &disk, &readiness).await?;
        listeners.push(peer_server);
        let book = Arc::new(address_book(&config, &identity));
        readiness.waits("the node recovers what its disk holds".to_string());
        let engine = {
            let (config, identity, disk) = (config.clone(), identity.clone(), disk.clone());
            let metrics = Arc::clone(&metrics);
            tokio::task::spawn_blocking(move || engine::start(&config, &identity, &disk, clock, &metrics)).await??
        };
        tracing::info!(replicas = engine.replicas.all().len(), "the data directory is recovered");
        let Engine { clock_agreement, replicas, outboxes, catalogue, applied, coordinators, confirmed, local, threads } =
            engine;
        let peers = Arc::new(PeerPool::new(identity.cluster, identity.node, Arc::clone(&book), Arc::clone(&gate)));
        exposure::begin(&config, &gate, &catalogue.borrow(), &identity);
        let known = catalogue.clone();
        let context = Arc::new(NodeContext {
            group_zero: GroupZero::new(identity.node, Arc::clone(&replicas), Arc::clone(&peers), known, applied),
            memory: Arc::new(Memory::new(config.shards.into())),
            config,
            clock,
            clock_agreement,
            shards: threads.handles(),
            replicas,
            catalogue: catalogue.clone(),
            peers,
            presence: Arc::default(),
            gate,
            producer_ids: Arc::default(),
            groups: Arc::new(Groups::new(coordinators)),
            metrics,
            looks: Arc::default(),
            grouped_log: Arc::default(),
            stopping: Arc::default(),
            identity: identity.clone(),
            listener: 0,
        });
        let (peers, own_address) = (PeerTable::new(boots::load(&disk, "")?), context.config.peer_advertise.clone());
        let hello =
            Arc::new(HelloCheck::new(identity.clone(), own_address, peers, disk, threads.handles(), threads.synced()));
        let meet = Arc::new(meet_peers(&context, &book, &hello, &outboxes));
        let _ = formed.set(Formed::new(Arc::clone(&context), Arc::clone(&hello), greeter(&book, &meet)));
        book.nodes().into_iter().for_each(|node| meet(node));
        let meet = Box::new(move |node| meet(node));
        let (shards, grouped_log) = (context.shards.clone(), Arc::clone(&context.grouped_log));
        let reconciler = Reconciler { shards, local, book, meet, outboxes: Arc::clone(&outboxes), grouped_log };
        let (registered_sender, registered) = watch::channel(false);
        let mut tasks = vec![
            tokio::spawn(reconciler.run(catalogue)),
            tokio::spawn(confirmations::propose(Arc::clone(&context), confirmed)),
            tokio::spawn(Arc::clone(&hello).keep_told()),
            tokio::spawn(register(Arc::clone(&context), registered_sender)),
            tokio::spawn(upgrade::keep_level(Arc::clone(&context), Arc::clone(&hello))),
        ];
        tasks.extend(keepers(&context));
        let running =
            Running { context: Arc::clone(&context), outboxes: Arc::clone(&outboxes), registered: registered.clone() };
        readiness.set_running(running);
        Ok(Node { context, registered, shutdown, tasks, listeners, threads, outboxes, hello, _lock: lock })
    }

    /// The state that the services share.
    pub fn context(&self) -> &Arc<NodeContext> {
        &self.context
    }

    /// Waits until writes can be taken: group 0 has a leader and has this node registered. `false`
    /// if that never happens.
    pub async fn ready(&self) -> bool {
        self.registered.clone().wait_for(|registered| *registered).await.is_ok()
    }

    /// Waits until a peer refuses this start for good, if one ever does, with its words: the
    /// directory has forgotten what the node had said, and the node must not go on.
    pub async fn refused(&self) -> String {
        self.hello.refused().await
    }

    /// Stops in order: no new work, leadership handed over, what is in flight finished, files
    /// closed.
    ///
    /// # Errors
    /// A thread or listener that ended badly; the data is safe either way.
    pub async fn stop(self) -> anyhow::Result<()> {
        self.context.stopping.store(true, Ordering::Release);
        tracing::info!("stopping");
        self.hand_over().await;
        self.stop_with_cluster().await
    }

    /// Does what [`Node::stop`] does, but hands no leadership over, because every other node stops
    /// too.
    ///
    /// # Errors
    /// As [`Node::stop`].
    pub async fn stop_with_cluster(self) -> anyhow::Result<()> {
        self.context.stopping.store(true, Ordering::Release);
        let drained = tokio::time::Instant::now() + DRAIN_TIMEOUT;
        while self.context.shards.iter().any(|s| s.inbox.admitted_bytes() > 0) && tokio::time::Instant::now() < drained
        {
            tokio::time::sleep(STOP_CHECK_INTERVAL).await;
        }
        for task in &self.tasks {
            task.abort();
        }
        let _ = self.shutdown.send(true);
        for listener in self.listeners {
            match tokio::time::timeout(DRAIN_TIMEOUT, listener).await {
                Ok(Ok(Ok(()))) | Err(_) => {}
                Ok(Ok(Err(error))) => tracing::warn!(%error, "a listener ended badly"),
                Ok(Err(error)) => tracing::warn!(%error, "a listener ended badly"),
            }
        }
        self.outboxes.close();
        let (threads, hello) = (self.threads, self.hello);
        tokio::task::spawn_blocking(move || {
            hello.save_told();
            threads.stop()
        })
        .await??;
        self.context.grouped_log.flush();
        tracing::info!("stopped");
        Ok(())
    }

    /// Asks again until nothing is led here that another could lead, or until time is up.
    async fn hand_over(&self) {
        let deadline = tokio::time::Instant::now() + HAND_OVER_TIMEOUT;
        loop {
            let mut led = 0;
            for shard in &self.context.shards {
                let (reply, answer) = tokio::sync::oneshot::channel();
                if shard.inbox.send(ShardMessage::HandOver { reply }) {
                    led += answer.await.unwrap_or(0);
                }
            }
            if led == 0 || tokio::time::Instant::now() >= deadline {
                return;
            }
            tokio::time::sleep(STOP_CHECK_INTERVAL).await;
        }
    }
}

/// The node's background tasks: they look after leaders, voters, replicas, the clock and the log.
fn keepers(context: &Arc<NodeContext>) -> [JoinHandle<()>; 11] {
    [
        tokio::spawn(keeping::follow_catalogue(Arc::clone(context))),
        tokio::spawn(keeping::follow_folder(Arc::clone(context))),
        tokio::spawn(Arc::clone(&context.grouped_log).run()),
        tokio::spawn(leaders::tell(Arc::clone(context))),
        tokio::spawn(compare::keep_comparing(Arc::clone(context))),
        tokio::spawn(leadership::balance(Arc::clone(context))),
        tokio::spawn(voters::keep_healthy(Arc::clone(context))),
        tokio::spawn(planner::keep_placed(Arc::clone(context))),
        tokio::spawn(agreement::compare(Arc::clone(context))),
        tokio::spawn(lag::keep_measuring(Arc::clone(context))),
        tokio::spawn(recent::keep(Arc::clone(context))),
    ]
}

/// Readies what a node needs before anything of it runs: its directory, and the lock on it.
fn prepare(config: &NodeConfig) -> anyhow::Result<DirectoryLock> {
    let (max, handles) = (config.file_handles, config.handles()?);
    if max < HANDLES_WANTED {
        let (connections, files) = (handles.clients, handles.files);
        let advice = "few file handles, so few connections and open files: raise the hard limit (ulimit -Hn)";
        tracing::warn!(max, wanted = HANDLES_WANTED, connections, files, "{advice}");
    }
    // Records are nobody else's business; a directory that is there already keeps the mode that it
    // was given.
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&config.data_dir)
        .with_context(|| format!("can't make the data directory {}", config.data_dir.display()))?;
    let lock = DirectoryLock::acquire(&config.data_dir)?;
    if config.insecure && config.certificates.is_none() {
        tracing::warn!("--insecure: there are no logins; anyone who reaches the ports can read and write");
    }
    Ok(lock)
}

/// Listens on all ports, and starts to answer clients and HTTP. [`Formation`] answers peers.
/// Afterwards the advertised addresses have the real ports.
async fn open_ports(
    config: &mut NodeConfig,
    clock: Clock,
    metrics: &Arc<Metrics>,
    readiness: &Arc<Readiness>,
    gate: &Arc<Gate>,
    shutdown: &watch::Receiver<bool>,
) -> anyhow::Result<(Vec<JoinHandle<anyhow::Result<()>>>, Vec<TcpListener>)> {
    let mut clients = Vec::with_capacity(config.clients.len());
    for ClientListener { listen, advertise } in &mut config.clients {
        clients.push(bind("--listen", listen, advertise).await?);
    }
    let peers = bind("--peer-listen", &mut config.peer_listen, &mut config.peer_advertise).await?;
    let ops = match &mut config.ops_listen {
        Some(listen) => Some(listen.bind("--ops-listen").await?),
        None => None,
    };
    let (down, stats) = (until(shutdown.clone()), Arc::clone(&metrics.connections.client));
    let limiter = service::listener::limiter_for_clients(config, stats)?;
    let serving = service::listener::serve(clients, Arc::clone(readiness), limiter, Arc::clone(gate), down);
    let mut listeners = vec![tokio::spawn(serving)];
    if let Some(ops) = ops {
        let page = Page {
            readiness: Arc::clone(readiness),
            clock,
            metrics: Arc::clone(metrics),
            data_dir: config.data_dir.clone(),
            gate: Arc::clone(gate),
            beyond_loopback: config.beyond_loopback(),
        };
        listeners.push(tokio::spawn(ops::serve(
            ops,
            page,
            config.console_address(),
            config.handles()?.operators,
            until(shutdown.clone()),
        )));
    }
    Ok((listeners, peers))
}

async fn bind(flag: &str, listen: &mut ListenOn, advertise: &mut String) -> anyhow::Result<Vec<TcpListener>> {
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

/// A function that opens the two streams to a peer, once.
fn meet_peers(
    context: &Arc<NodeContext>,
    book: &Arc<AddressBook>,
    hello: &Arc<HelloCheck>,
    outboxes: &Arc<Outboxes>,
) -> impl Fn(NodeId) + Send + Sync + 'static {
    let inboxes: Vec<Inbox> = context.shards.iter().map(|shard| shard.inbox.clone()).collect();
    let (own, book, hello, outboxes) = (context.node_id(), Arc::clone(book), Arc::clone(hello), Arc::clone(outboxes));
    let (names, grouped_log) = (context.replicas.names.clone(), Arc::clone(&context.grouped_log));
    let (gate, presence) = (Arc::clone(&context.gate), Arc::clone(&context.presence));
    let arrivals = Arrivals { replicas: Arc::clone(&context.replicas), clock: Arc::clone(&context.clock_agreement) };
    let runtime = tokio::runtime::Handle::current();
    move |node| {
        if node == own {
            return;
        }
        for priority in Priority::ALL {
            if let Some(queue) = outboxes.open(node, priority) {
                let stream = Outgoing {
                    gate: Arc::clone(&gate),
                    node,
                    priority,
                    book: Arc::clone(&book),
                    hello: Arc::clone(&hello),
                    presence: Arc::clone(&presence),
                    inboxes: inboxes.clone(),
                    arrivals: arrivals.clone(),
                    names: names.clone(),
                    grouped_log: Arc::clone(&grouped_log),
                };
                runtime.spawn(stream.run(queue));
            }
        }
    }
}

/// The peers' addresses that are known before the catalogue is read.
fn address_book(config: &NodeConfig, identity: &Identity) -> AddressBook {
    let book = AddressBook::default();
    for (node, address) in formation::known_addresses(config, identity) {
        book.set(node, &address);
    }
    book
}

/// Takes a peer's word of where it answers if nothing else is known, and meets it there.
fn greeter(book: &Arc<AddressBook>, meet: &Arc<impl Fn(NodeId) + Send + Sync + 'static>) -> Greeter {
    let (book, meet) = (Arc::clone(book), Arc::clone(meet));
    Box::new(move |node, address| {
        if book.learn(node, address) {
            meet(node);
        }
    })
}

async fn register(context: Arc<NodeContext>, registered: watch::Sender<bool>) {
    if let Err(rejection) = registration::register(&context, &registered).await {
        crate::fatal(&format!("the cluster refuses this node: {rejection}"));
    }
}
