//! Starts and stops a node. A start sets up the lock, identity, cluster, shards, peers and tasks in
//! that order, and a stop reverses it. The caller runs the listeners.

pub mod damage;
mod engine;
mod exposure;
mod formation;

use crate::api::metrics_page::Page;
use crate::api::peers::{Formed, Greeter, PeerApi};
use crate::cluster::cleaner::CleanerThread;
use crate::cluster::readiness::{Readiness, Running};
use crate::cluster::reconciler::Reconciler;
use crate::cluster::{
    ages, auth_rules, clocks, compare, confirmations, indexing, joining, leaders, leadership,
    links, lost_nodes, migration, planner, registration, removed_files, sampling, tier_watch,
    tiering, timers, tokens, upgrade, voters,
};
use crate::state::context::NodeContext;
use crate::state::coordinators::Coordinators;
use crate::state::group_zero::GroupZero;
use crate::state::ids::Ids;
use anyhow::Context;
use dlog_core::NodeId;
use dlog_metrics::Metrics;
use dlog_node_runtime::auth::Auth;
use dlog_node_runtime::base::clock::Clock;
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::{handles, journal_dir};
use dlog_node_runtime::peer::address_book::AddressBook;
use dlog_node_runtime::peer::arrivals::Arrivals;
use dlog_node_runtime::peer::hello::HelloCheck;
use dlog_node_runtime::peer::introduction::Introduction;
use dlog_node_runtime::peer::outgoing::Outgoing;
use dlog_node_runtime::peer::pool::PeerPool;
use dlog_node_runtime::shard::inbox::{Inbox, ShardMessage};
use dlog_node_runtime::shard::outbox::{Outboxes, Priority};
use dlog_replication::{Catalogue, PeerTable};
use dlog_storage::directory::boots;
use dlog_storage::{DirectoryLock, Identity, OsDisk};
use engine::{Engine, EngineThreads};
use formation::Formation;
use std::os::unix::fs::DirBuilderExt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How long a stop waits for leadership transfers. They usually take milliseconds, but never
/// complete if the other nodes stop too.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time that a stop waits for requests in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a stop checks whether it can go on.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(20);

pub struct Node {
    context: Arc<NodeContext>,
    registered: watch::Receiver<bool>,
    tasks: Vec<JoinHandle<()>>,
    threads: EngineThreads,
    cleaner: CleanerThread,
    outboxes: Arc<Outboxes>,
    hello: Arc<HelloCheck>,
    disk: OsDisk,
    _lock: Vec<DirectoryLock>,
}

/// A node that has locked its directory and doesn't run yet. Listeners can already say what it
/// waits for.
pub struct Starting {
    /// The caller enters the real addresses once its listeners are bound.
    pub config: NodeConfig,
    pub metrics: Arc<Metrics>,
    pub readiness: Arc<Readiness>,
    pub auth: Arc<Auth>,
    clock: Clock,
    lock: Vec<DirectoryLock>,
}

impl Starting {
    /// Checks the settings, and locks the data directory.
    ///
    /// # Errors
    /// Why the node can't start, and what to do.
    pub fn new(config: NodeConfig, metrics: Metrics) -> anyhow::Result<Starting> {
        config.validate()?;
        dlog_node_runtime::base::limits::warn_if_limited(config.memory);
        let lock = prepare(&config)?;
        let auth =
            Auth::new(config.certificates.clone(), config.oidc.clone(), config.user_rules.clone());
        auth.set_awaits_users(config.create_users.is_some());
        Ok(Starting {
            config,
            metrics: Arc::new(metrics),
            readiness: Arc::default(),
            auth,
            clock: Clock::start(),
            lock,
        })
    }

    /// The source of `/metrics`.
    pub fn metrics_page(&self) -> Page {
        Page {
            readiness: Arc::clone(&self.readiness),
            clock: self.clock,
            metrics: Arc::clone(&self.metrics),
            data_dir: self.config.data_dir.clone(),
            auth: Arc::clone(&self.auth),
            beyond_loopback: self.config.beyond_loopback(),
        }
    }

    /// Returns once the node runs. It may accept writes only later, see [`Node::ready`].
    /// `serve_peers` must start to answer other nodes, since a new cluster is formed with them.
    ///
    /// # Errors
    /// Why the node can't start, and what to do. Some reasons are a
    /// [`StartError`](dlog_node_runtime::base::errors::StartError).
    pub async fn run(
        self,
        coordinators: Arc<dyn Coordinators>,
        serve_peers: impl FnOnce(PeerApi),
    ) -> anyhow::Result<Node> {
        let Starting { config, metrics, readiness, auth, clock, lock } = self;
        let (disk, formation) = open_disk(&config)?;
        let formed = Arc::new(OnceLock::new());
        serve_peers(PeerApi::new(formation.bootstrap(), Arc::clone(&formed), Arc::clone(&auth)));
        let identity = formation.finish(&config, &disk, &readiness).await?;
        let seen = PeerTable::new(boots::load(&disk, "")?);
        readiness.waits("the node is recovering its data directory".to_string());
        let engine = start_engine(&config, &identity, &disk, clock, &auth, &metrics).await?;
        let Engine {
            clock_agreement,
            replicas,
            outboxes,
            catalogue,
            applied,
            coordinators: coordinator_states,
            confirmed,
            local,
            threads,
        } = engine;
        let book = Arc::new(address_book(&config, &identity, &catalogue.borrow()));
        let peers = Arc::new(PeerPool::new(
            identity.cluster,
            identity.node,
            Arc::clone(&book),
            Arc::clone(&auth),
        ));
        exposure::begin(&config, &auth, &catalogue.borrow(), &identity);
        let (registered_sender, registered) = watch::channel(false);
        let context = Arc::new(NodeContext {
            group_zero: GroupZero::new(
                identity.node,
                Arc::clone(&replicas),
                Arc::clone(&peers),
                catalogue.clone(),
                applied,
            ),
            memory: Arc::new(config.memory.pools(identity.shards)),
            config,
            clock,
            clock_agreement,
            shards: threads.handles(),
            replicas,
            catalogue: catalogue.clone(),
            links: peers.links(),
            peers,
            presence: Arc::default(),
            running_since: std::time::Instant::now(),
            registered: registered.clone(),
            auth,
            producer_ids: Arc::default(),
            tables: Arc::default(),
            oversized: Arc::default(),
            leaderships: Arc::default(),
            placing: Arc::default(),
            lost_nodes: Arc::default(),
            rack_read_at: Arc::default(),
            ids: Arc::new(Ids::new(identity.node, disk.clone(), clock)),
            coordinator_states,
            coordinators,
            metrics,
            shared_snapshot: Arc::default(),
            grouped_log: Arc::default(),
            stopping: Arc::default(),
            identity: identity.clone(),
            listener: 0,
            has_declared_topics: Arc::default(),
        });
        let own = context.config.peer_advertise.clone();
        let hello = Arc::new(HelloCheck::new(
            identity,
            own,
            seen,
            disk.clone(),
            threads.handles(),
            threads.synced(),
        ));
        let meet = Arc::new(meet_peers(&context, &book, &hello, &outboxes));
        let _ = formed.set(Formed {
            context: Arc::clone(&context),
            hello: Arc::clone(&hello),
            greet: greeter(&book, &meet),
        });
        book.nodes().into_iter().for_each(|node| meet(node));
        let introduced = introduce(&context, &book, &hello, &registered);
        let reconciler = Reconciler {
            context: Arc::clone(&context),
            local,
            book,
            meet: Box::new(move |node| meet(node)),
            outboxes: Arc::clone(&outboxes),
        };
        let mut tasks = vec![
            introduced,
            tokio::spawn(reconciler.run(catalogue)),
            tokio::spawn(confirmations::propose(Arc::clone(&context), confirmed)),
            tokio::spawn(register(Arc::clone(&context), registered_sender)),
        ];
        tasks.extend(background_tasks(&context, &disk, &hello, &readiness));
        readiness.set_running(Running {
            context: Arc::clone(&context),
            outboxes: Arc::clone(&outboxes),
        });
        let cleaner = CleanerThread::spawn(&context)?;
        Ok(Node {
            context,
            registered,
            tasks,
            threads,
            cleaner,
            outboxes,
            hello,
            disk,
            _lock: lock,
        })
    }
}

impl Node {
    pub fn context(&self) -> &Arc<NodeContext> {
        &self.context
    }

    /// Waits until the node accepts writes: the metadata group has a leader and has registered it,
    /// and it is not alone by mistake. Then creates its declared topics. Returns `false` if it will
    /// never be ready.
    pub async fn ready(&self) -> bool {
        if self.registered.clone().wait_for(|registered| *registered).await.is_err() {
            return false;
        }
        let config = &self.context.config;
        let mut catalogue = self.context.catalogue.clone();
        if let Err(error) = config.single_node_rule(self.context.catalogue().nodes_ever()) {
            tracing::warn!("the node is not ready, and refuses all records: {}", error.message);
        }
        if catalogue
            .wait_for(|catalogue| config.single_node_rule(catalogue.nodes_ever()).is_ok())
            .await
            .is_err()
        {
            return false;
        }
        crate::api::security::change::create_declared(&self.context).await;
        crate::api::admin::create::create_declared(&self.context).await;
        self.context.has_declared_topics.store(true, Ordering::Release);
        true
    }

    /// Waits until a peer permanently refuses this start, and returns the reason. The directory has
    /// then lost data that the node had reported, so the node must stop.
    pub async fn refused(&self) -> String {
        self.hello.refused().await
    }

    /// Stops in order: no new work, requests in flight finished, `close_listeners` awaited, files
    /// closed. Call [`Node::hand_over`] before, unless all other nodes stop too.
    ///
    /// # Errors
    /// If a thread failed. The data is safe either way.
    pub async fn stop(self, close_listeners: impl Future<Output = ()>) -> anyhow::Result<()> {
        self.context.stopping.store(true, Ordering::Release);
        let drained = tokio::time::Instant::now() + DRAIN_TIMEOUT;
        while self.context.shards.iter().any(|s| s.inbox.admitted_bytes() > 0)
            && tokio::time::Instant::now() < drained
        {
            tokio::time::sleep(STOP_CHECK_INTERVAL).await;
        }
        for task in &self.tasks {
            task.abort();
        }
        close_listeners.await;
        self.context.replicas.tier.remote().inspect(|remote| remote.stop());
        self.outboxes.close();
        let threads = self.threads;
        let cleaner = self.cleaner;
        let hello = self.hello;
        let context = Arc::clone(&self.context);
        tokio::task::spawn_blocking(move || {
            cleaner.stop();
            context.tables.set(None);
            hello.save_reports();
            let stopped = threads.stop();
            timers::finish(&context, &self.disk);
            stopped
        })
        .await??;
        self.context.grouped_log.flush();
        tracing::info!("stopped");
        Ok(())
    }

    /// Refuses new work, and transfers every leadership that another node can take in time.
    pub async fn hand_over(&self) {
        self.context.stopping.store(true, Ordering::Release);
        tracing::info!("stopping");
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
                break;
            }
            tokio::time::sleep(STOP_CHECK_INTERVAL).await;
        }
        crate::api::racks::send_readers_away(&self.context).await;
    }
}

async fn start_engine(
    config: &NodeConfig,
    identity: &Identity,
    disk: &OsDisk,
    clock: Clock,
    auth: &Auth,
    metrics: &Arc<Metrics>,
) -> anyhow::Result<Engine> {
    let clock_agreement = Arc::clone(&auth.clocks);
    let config = config.clone();
    let identity = identity.clone();
    let disk = disk.clone();
    let metrics = Arc::clone(metrics);
    let start = move || {
        engine::start(&config, &identity, &disk, clock, clock_agreement, &metrics)
            .map_err(|it| damage::explain(it, &config))
    };
    let engine = tokio::task::spawn_blocking(start).await??;
    tracing::info!(replicas = engine.replicas.all().len(), "the data directory is recovered");
    Ok(engine)
}

/// Starts the background tasks for leaders, voters, replicas, coordinators, the clock and the log.
fn background_tasks(
    context: &Arc<NodeContext>,
    disk: &OsDisk,
    hello: &Arc<HelloCheck>,
    readiness: &Arc<Readiness>,
) -> Vec<JoinHandle<()>> {
    let mut tasks = vec![
        tokio::spawn(removed_files::keep_looking(Arc::clone(context), disk.clone())),
        tokio::spawn(timers::keep(Arc::clone(context), disk.clone())),
        tokio::spawn(Arc::clone(hello).save_reports_periodically()),
        tokio::spawn(migration::run(Arc::clone(context), Arc::clone(readiness))),
        tokio::spawn(upgrade::keep_level(Arc::clone(context), Arc::clone(hello))),
        tokio::spawn(auth_rules::follow_catalogue(Arc::clone(context))),
        tokio::spawn(Arc::clone(&context.auth).follow_provider()),
        tokio::spawn(auth_rules::follow_folder(Arc::clone(context))),
        tokio::spawn(Arc::clone(&context.grouped_log).run()),
        tokio::spawn(leaders::log_changes(Arc::clone(context))),
        tokio::spawn(compare::keep_comparing(Arc::clone(context))),
        tokio::spawn(leadership::balance(Arc::clone(context))),
        tokio::spawn(voters::keep_healthy(Arc::clone(context))),
        spawn_after_migration(context, planner::keep_placed),
        tokio::spawn(clocks::compare(Arc::clone(context))),
        tokio::spawn(ages::keep_asking(Arc::clone(context))),
        tokio::spawn(links::keep_probing(Arc::clone(context))),
        tokio::spawn(crate::cluster::connectivity::keep_watching(Arc::clone(context))),
        tokio::spawn(crate::cluster::topology::keep_telling(Arc::clone(context))),
        tokio::spawn(crate::api::admin::keep_producer_ids(Arc::clone(context))),
        tokio::spawn(lost_nodes::keep_probing(Arc::clone(context))),
        tokio::spawn(sampling::keep(Arc::clone(context))),
        spawn_after_migration(context, tokens::keep_deleting),
        tokio::spawn(tier_watch::run(Arc::clone(context))),
        tokio::spawn(indexing::run(Arc::clone(context))),
        tokio::spawn(tiering::run(Arc::clone(context))),
        spawn_after_migration(context, crate::api::admin::propose_barriers),
    ];
    tasks.extend(Arc::clone(&context.coordinators).start(context));
    tasks
}

/// Starts a task that changes the catalogue. The tasks of partitions' leaders need not wait, since
/// the node leads none before.
fn spawn_after_migration<F: Future<Output = ()> + Send + 'static>(
    context: &Arc<NodeContext>,
    task: fn(Arc<NodeContext>) -> F,
) -> JoinHandle<()> {
    let context = Arc::clone(context);
    tokio::spawn(async move {
        migration::until_done(&context).await;
        task(context).await
    })
}

/// Whether a node has ever started on this data directory.
pub fn has_identity(data_dir: &std::path::Path) -> bool {
    // A damaged identity counts too.
    data_dir.is_dir()
        && OsDisk::new(data_dir).is_ok_and(|disk| {
            !matches!(dlog_storage::directory::identity::load(&disk, ""), Ok(None))
        })
}

fn open_disk(config: &NodeConfig) -> anyhow::Result<(OsDisk, Formation)> {
    let journals = journal_dir::place(&config.data_dir, config.journal_dir.as_deref())?;
    let disk = OsDisk::bounded(&config.data_dir, config.handles()?.files)?.with_journals(&journals);
    let formation = Formation::begin(config, &disk)?;
    dlog_node_runtime::base::permissions::close_to_others(config);
    Ok((disk, formation))
}

/// Creates and locks the data directory, and the journals' folder.
fn prepare(config: &NodeConfig) -> anyhow::Result<Vec<DirectoryLock>> {
    handles::warn_if_few(config.file_handles, &config.handles()?);
    dlog_store::privacy::close_new_files();
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&config.data_dir)
        .with_context(|| format!("can't make the data directory {}", config.data_dir.display()))?;
    let lock = DirectoryLock::acquire(&config.data_dir)?;
    if config.insecure && config.certificates.is_none() {
        tracing::warn!(
            "--insecure: authentication is off; anyone who reaches the ports can read and write"
        );
    }
    Ok([lock].into_iter().chain(journal_dir::prepare(config)?).collect())
}

/// A function that opens the streams to a peer, once.
fn meet_peers(
    context: &Arc<NodeContext>,
    book: &Arc<AddressBook>,
    hello: &Arc<HelloCheck>,
    outboxes: &Arc<Outboxes>,
) -> impl Fn(NodeId) + Send + Sync + 'static {
    let inboxes: Vec<Inbox> = context.shards.iter().map(|shard| shard.inbox.clone()).collect();
    let own = context.node_id();
    let book = Arc::clone(book);
    let hello = Arc::clone(hello);
    let outboxes = Arc::clone(outboxes);
    let names = context.replicas.names.clone();
    let grouped_log = Arc::clone(&context.grouped_log);
    let auth = Arc::clone(&context.auth);
    let presence = Arc::clone(&context.presence);
    let links = Arc::clone(&context.links);
    let arrivals = Arrivals {
        replicas: Arc::clone(&context.replicas),
        clock: context.clock,
        agreement: Arc::clone(&context.clock_agreement),
        catalogue: context.catalogue.clone(),
    };
    let catalogue = context.catalogue.clone();
    let runtime = tokio::runtime::Handle::current();
    let append_streams = handles::append_streams(context.config.file_handles, inboxes.len());
    move |node| {
        if node == own {
            return;
        }
        for (priority, streams) in [(Priority::Consensus, 1), (Priority::Bulk, append_streams)] {
            for (number, queue) in outboxes.open(node, priority, streams).into_iter().enumerate() {
                let stream = Outgoing {
                    auth: Arc::clone(&auth),
                    node,
                    priority,
                    book: Arc::clone(&book),
                    hello: Arc::clone(&hello),
                    presence: Arc::clone(&presence),
                    links: Arc::clone(&links),
                    inboxes: inboxes.iter().skip(number).step_by(streams).cloned().collect(),
                    arrivals: arrivals.clone(),
                    catalogue: catalogue.clone(),
                    names: names.clone(),
                    grouped_log: Arc::clone(&grouped_log),
                };
                runtime.spawn(stream.run(queue));
            }
        }
    }
}

/// The peers' addresses in the settings. A removed node is never dialed: after a recovery it
/// doesn't know of its removal, and its refusal would end this process.
fn address_book(config: &NodeConfig, identity: &Identity, catalogue: &Catalogue) -> AddressBook {
    let book = AddressBook::new(identity.node, identity.boot, &config.peer_advertise);
    for (node, address) in formation::known_addresses(config, identity) {
        if !catalogue.was_removed(node) {
            book.hint(node, &address);
        }
    }
    book
}

/// Starts to greet the addresses in the node's settings.
fn introduce(
    context: &NodeContext,
    book: &Arc<AddressBook>,
    hello: &Arc<HelloCheck>,
    registered: &watch::Receiver<bool>,
) -> JoinHandle<()> {
    let introduction = Introduction {
        auth: Arc::clone(&context.auth),
        hello: Arc::clone(hello),
        book: Arc::clone(book),
    };
    let catalogue = context.catalogue();
    let mut addresses = joining::listed_addresses(&context.config);
    let is_removed = |name: &str| {
        catalogue.removed_nodes().any(|it| it.name == name)
            && catalogue.nodes().all(|it| it.name != name)
    };
    addresses.retain(|address| {
        match context.config.initial_cluster.iter().find(|(_, listed)| *listed == address) {
            Some((name, _)) => !is_removed(name),
            None => !catalogue
                .removed_nodes()
                .any(|it| it.peer_address == *address && is_removed(&it.name)),
        }
    });
    tokio::spawn(introduction.run(addresses, registered.clone()))
}

/// Notes the address that a peer advertises, and connects to the peer. A joining node needs this
/// too, since its first messages come from nodes that aren't in its catalogue yet.
fn greeter(
    book: &Arc<AddressBook>,
    meet: &Arc<impl Fn(NodeId) + Send + Sync + 'static>,
) -> Greeter {
    let book = Arc::clone(book);
    let meet = Arc::clone(meet);
    Box::new(move |node, address| {
        if book.hint(node, address) {
            meet(node);
        }
    })
}

async fn register(context: Arc<NodeContext>, registered: watch::Sender<bool>) {
    if let Err(rejection) = registration::register(&context, &registered).await {
        dlog_node_runtime::base::fatal::fatal(&format!(
            "the cluster refuses this node: {rejection}"
        ));
    }
}
