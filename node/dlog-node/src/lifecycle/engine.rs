//! The parts of a node without sockets: its shards, the apply threads, and the replicas found on
//! the disk.

use crate::cluster::confirmations;
use crate::state::coordinator_states::{States, StatesMachine};
use crate::state::machine::{AppliedWatch, CatalogueMachine};
use dlog_consensus::{Membership, StateFound, Topology};
use dlog_core::{LogId, LogIndex, ReplicaId, ShardId, Term, limits};
use dlog_metrics::Metrics;
use dlog_node_runtime::base::clock::Clock;
use dlog_node_runtime::base::clock::agreement::ClockAgreement;
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::errors::StartError;
use dlog_node_runtime::base::names::Names;
use dlog_node_runtime::base::trash::Trash;
use dlog_node_runtime::base::version;
use dlog_node_runtime::shard::apply::{self, ApplyMessage, ApplySenders, StateMachine};
use dlog_node_runtime::shard::confirmation::Confirmation;
use dlog_node_runtime::shard::inbox::{Inbox, NewReplica, ShardMessage};
use dlog_node_runtime::shard::outbox::Outboxes;
use dlog_node_runtime::shard::replicas::Replicas;
use dlog_node_runtime::shard::replicas::current::CatalogueReads;
use dlog_node_runtime::shard::scrub::Scrub;
use dlog_node_runtime::shard::start::{self, ShardThreads};
use dlog_node_runtime::shard::synced::SyncedGroups;
use dlog_node_runtime::shard::{ShardHandle, shard_of};
use dlog_node_runtime::tier::Tier;
use dlog_replication::bootstrap::group_zero_replica;
use dlog_replication::reconcile::LocalReplica;
use dlog_replication::{Catalogue, LocalReplicas};
use dlog_shard::CommitterMessage;
use dlog_storage::directory::identity::save_spare;
use dlog_storage::directory::timers;
use dlog_storage::log::retention::RetentionLimits;
use dlog_storage::space::space_keeper::with_room;
use dlog_storage::state_store::rocks::StateDatabase;
use dlog_storage::{Identity, OsDisk, SpaceOptions, StateStore};
use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use tokio::sync::watch;

/// The running threads, and what the rest of the node needs of them.
pub struct Engine {
    /// Whether retention by age may use the wall clock.
    pub clock_agreement: Arc<ClockAgreement>,
    pub replicas: Arc<Replicas>,
    /// Queues to peers.
    pub outboxes: Arc<Outboxes>,
    /// The catalogue as applied here.
    pub catalogue: watch::Receiver<Arc<Catalogue>>,
    /// The index up to which the catalogue is applied.
    pub applied: AppliedWatch,
    /// The states of the coordinators' logs here.
    pub coordinators: States,
    /// Confirmations of membership changes from local leaders.
    pub confirmed: tokio::sync::mpsc::Receiver<Confirmation>,
    /// The local replicas, and the deleted ones that must never start again.
    pub local: LocalReplicas,
    /// The threads, which must be stopped at the end.
    pub threads: EngineThreads,
}

pub struct EngineThreads {
    shards: Vec<ShardThreads>,
    synced: Arc<SyncedGroups>,
    apply: ApplySenders,
    apply_handles: [JoinHandle<()>; 2],
    scrub: Background,
    trash: Background,
}

/// A thread that ends when its sender is gone.
struct Background(mpsc::Sender<()>, JoinHandle<()>);

impl Background {
    fn spawn(
        name: &str,
        run: impl FnOnce(mpsc::Receiver<()>) + Send + 'static,
    ) -> std::io::Result<Background> {
        let (sender, stop) = mpsc::channel();
        Ok(Background(
            sender,
            std::thread::Builder::new().name(name.to_owned()).spawn(move || run(stop))?,
        ))
    }

    fn stop(self) -> std::thread::Result<()> {
        drop(self.0);
        self.1.join()
    }
}

impl EngineThreads {
    /// One handle for each shard, by number.
    pub fn handles(&self) -> Vec<ShardHandle> {
        self.shards.iter().map(|threads| threads.handle.clone()).collect()
    }

    /// How far the shards' journals are synced, for peers.
    pub fn synced(&self) -> Arc<SyncedGroups> {
        Arc::clone(&self.synced)
    }

    /// Ends all threads once everything queued is done. Blocks.
    ///
    /// # Errors
    /// If a thread failed.
    pub fn stop(self) -> anyhow::Result<()> {
        self.scrub.stop().map_err(|_| anyhow::anyhow!("the scrub thread panicked"))?;
        for threads in self.shards {
            threads.stop()?;
        }
        self.apply.stop();
        for handle in self.apply_handles {
            handle.join().map_err(|_| anyhow::anyhow!("an apply thread panicked"))?;
        }
        self.trash.stop().map_err(|_| anyhow::anyhow!("the trash thread panicked"))
    }
}

/// Opens everything below the data directory and starts the threads. Blocks while the shards
/// recover. `clock` is the node's.
///
/// # Errors
/// What keeps a shard or the state store from opening.
pub fn start(
    config: &NodeConfig,
    identity: &Identity,
    disk: &OsDisk,
    clock: Clock,
    clock_agreement: Arc<ClockAgreement>,
    metrics: &Arc<Metrics>,
) -> anyhow::Result<Engine> {
    let outboxes = Arc::<Outboxes>::default();
    let space = space_of(config, identity);
    let trash = Trash::open(disk.clone(), space.ample_from().saturating_mul(2));
    let trash = Background::spawn("dlog-trash", move |stop| trash.run(&stop))?;
    let memory = config.memory.of_shard(identity.shards);
    let (inboxes, queues): (Vec<Inbox>, Vec<_>) =
        (0..identity.shards).map(|_| Inbox::sized(memory.received)).unzip();
    let (disk_senders, disk_queues): (Vec<_>, Vec<_>) =
        (0..identity.shards).map(|_| mpsc::channel()).unzip();
    let group_zero = group_zero_replica(identity.node);
    let database = open_state(config, identity, disk)?;
    let store = database.of_group_zero()?;
    let coordinators = States::new(database);
    let mut found = coordinators.found()?;
    found.insert(group_zero, StateFound { applied: store.applied(), origin: store.origin()? });
    let group_zero_inbox = inboxes[shard_of(group_zero, inboxes.len())].clone();
    let (machine, catalogue, applied) =
        CatalogueMachine::new(store, group_zero_inbox, disk_senders.clone())?;
    check_catalogue(config, &catalogue.borrow())?;
    dlog_node_runtime::base::journal_dir::settle(config, identity, disk)?;
    // This must reach each shard before its first tick.
    let abstains = catalogue.borrow().needs_migration();
    let topology = Arc::new(Topology { abstains, ..Topology::default() });
    inboxes.iter().for_each(|inbox| _ = inbox.send(ShardMessage::Topology(Arc::clone(&topology))));
    let replicas = open_replicas(config, identity, disk, (&catalogue, &applied), metrics)?;
    let (catalogue_sender, catalogue_queue) = mpsc::channel();
    let (coordinators_sender, coordinators_queue) = mpsc::channel();
    let apply = ApplySenders { catalogue: catalogue_sender, coordinators: coordinators_sender };
    let (confirmations, confirmed) = tokio::sync::mpsc::channel(confirmations::QUEUE_MAX);

    let synced = Arc::new(SyncedGroups::new(identity.shards));
    let plan = start::Plan {
        identity,
        disk,
        clock,
        clock_agreement: &clock_agreement,
        replicas: &replicas,
        outboxes: &outboxes,
        apply: &apply,
        confirmations: &confirmations,
        metrics,
        synced: &synced,
        states: found,
        space,
        memory,
        config,
    };
    let mut shards = Vec::new();
    let mut standing = Vec::new();
    let mut tombstones = Vec::new();
    let ends = queues.into_iter().zip(disk_senders.iter().cloned().zip(disk_queues));
    for ((number, inbox), (queue, disk_ends)) in (0u16..).zip(&inboxes).zip(ends) {
        let started = start::start_shard(&plan, number, inbox.clone(), queue, disk_ends)?;
        standing.extend(started.local);
        tombstones.extend(started.tombstones);
        shards.push(started.threads);
    }
    with_room(disk, (0..identity.shards).map(ShardId), || save_spare(disk, "", identity))?;
    let standing_ids: BTreeSet<ReplicaId> =
        standing.iter().map(|local: &LocalReplica| local.replica).collect();
    coordinators.keep(|replica| standing_ids.contains(&replica))?;
    let states = StatesMachine {
        states: coordinators.clone(),
        inboxes: inboxes.clone(),
        disks: disk_senders.clone(),
    };
    let apply_handles = [
        spawn_apply("dlog-apply", machine, catalogue_queue, disk_senders.clone())?,
        spawn_apply("dlog-apply-groups", states, coordinators_queue, disk_senders.clone())?,
    ];
    let scrub = spawn_scrub(&replicas, metrics, &shards)?;
    let mut local = LocalReplicas::new(identity.node, standing, tombstones);
    if local.get(group_zero).is_none() {
        local.add(start_group_zero(identity, group_zero, &inboxes)?);
    }
    let threads = EngineThreads { shards, synced, apply, apply_handles, scrub, trash };
    Ok(Engine {
        clock_agreement,
        replicas,
        outboxes,
        catalogue,
        applied,
        coordinators,
        confirmed,
        local,
        threads,
    })
}

/// The registry of replicas, which is still empty, with the timers of the last run.
fn open_replicas(
    config: &NodeConfig,
    identity: &Identity,
    disk: &OsDisk,
    (catalogue, applied): (&watch::Receiver<Arc<Catalogue>>, &AppliedWatch),
    metrics: &Arc<Metrics>,
) -> anyhow::Result<Arc<Replicas>> {
    let reads = CatalogueReads::new(catalogue.clone(), applied.clone());
    let replicas = Replicas::new(
        Names::new(catalogue.clone()),
        reads,
        Tier::start(config, identity.cluster, metrics)?,
    );
    match timers::load(disk, identity.cluster) {
        Ok(loaded) => *replicas.timers.lock() = loaded,
        Err(error) => {
            tracing::warn!(
                %error,
                "the timers can't be read, so retention may be late by one period"
            )
        }
    }
    Ok(Arc::new(replicas))
}

fn open_state(
    config: &NodeConfig,
    identity: &Identity,
    disk: &OsDisk,
) -> anyhow::Result<StateDatabase> {
    let state = config.data_dir.join("state");
    let database =
        with_room(disk, (0..identity.shards).map(ShardId), || StateDatabase::open(&state))?;
    // Damage that a later read meets would end the node, again after every restart.
    database.check()?;
    super::damage::check_shards(disk, identity, database.of_group_zero()?.applied())?;
    Ok(database)
}

/// Checks that this version, with these settings, may serve the cluster.
fn check_catalogue(config: &NodeConfig, catalogue: &Catalogue) -> anyhow::Result<()> {
    if let Some(why) = version::too_old(catalogue.level()) {
        return Err(StartError::needs_operator(why));
    }
    if catalogue.access().is_closed() && config.certificates.is_none() {
        let dir = config.data_dir.display();
        return Err(StartError::Settings(format!(
            "{dir} belongs to a closed cluster (authentication is on): start the node with --certs \
             DIR"
        ))
        .into());
    }
    Ok(())
}

fn spawn_scrub(
    replicas: &Arc<Replicas>,
    metrics: &Arc<Metrics>,
    shards: &[ShardThreads],
) -> std::io::Result<Background> {
    let replicas = Arc::clone(replicas);
    let metrics = Arc::clone(metrics);
    let shards = shards.iter().map(|shard| shard.handle.clone()).collect();
    Background::spawn("dlog-scrub", move |stop| Scrub::new(replicas, metrics, shards, stop).run())
}

fn spawn_apply(
    name: &str,
    machine: impl StateMachine + Send + 'static,
    queue: mpsc::Receiver<ApplyMessage>,
    disks: Vec<mpsc::Sender<CommitterMessage>>,
) -> anyhow::Result<JoinHandle<()>> {
    let run = move || {
        if let Err(error) = apply::run(machine, &queue, disks) {
            dlog_node_runtime::base::fatal::fatal(&format!("the state store failed: {error}"));
        }
    };
    Ok(std::thread::Builder::new().name(name.to_owned()).spawn(run)?)
}

/// The part of the disk that isn't for records: the configured reserve, or a fraction of the disk.
fn space_of(config: &NodeConfig, identity: &Identity) -> SpaceOptions {
    let of_disk = || dlog_metrics::process::disk(&config.data_dir).map_or(0, |(_, size)| size);
    let reserve = config.disk_reserve.unwrap_or_else(|| SpaceOptions::default_reserve(of_disk()));
    SpaceOptions::of_reserve(reserve, identity.shards)
}

/// The first start of group 0 here: its members follow from the bootstrap set alone.
fn start_group_zero(
    identity: &Identity,
    replica: ReplicaId,
    inboxes: &[Inbox],
) -> anyhow::Result<LocalReplica> {
    let members = crate::cluster::bootstrap::set_of(identity)?.group_zero();
    let preferred = members.voters.first() == Some(&replica);
    inboxes[shard_of(replica, inboxes.len())].send(ShardMessage::Start(NewReplica {
        replica,
        log: LogId::GROUP_ZERO,
        membership: Membership::of_group_zero(members).encode(),
        intent: LogIndex::ZERO,
        first_term: Term::ZERO,
        preferred,
        segment_bytes: limits::GROUP_ZERO_SEGMENT_BYTES,
        has_bound: false,
        // Its log is truncated up to the index that its state store has synced.
        retention: RetentionLimits::default(),
    }));
    Ok(LocalReplica::untold(replica, LogId::GROUP_ZERO, LogIndex::ZERO))
}
