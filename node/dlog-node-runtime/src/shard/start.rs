//! Starts a shard: opens its files, restores its replicas and starts its threads.

use super::ShardHandle;
use super::committer_thread::{self, CommitterChannels};
use super::disk_health::{DiskHealth, DiskWatch};
use super::flusher_thread::{self, FlusherChannels};
use super::inbox::{Inbox, ShardMessage};
use super::read_thread::{self, ReadRequest};
use super::repair::RepairMessage;
use super::replicator::shared::SharedReplicator;
use super::replicator::{ReplicatorChannels, ReplicatorShell, ShardStatus};
use super::restore::restore;
use super::stalls::StallWatch;
use super::sync_times::SyncTimes;
use crate::base::clock::agreement::ClockAgreement;
use crate::base::clock::{Clock, wall_clock};
use crate::base::config::NodeConfig;
use crate::base::random::random_seed;
use crate::shard::apply::ApplySenders;
use crate::shard::confirmation::Confirmation;
use crate::shard::outbox::Outboxes;
use crate::shard::replicas::{ReplicaProgress, Replicas};
use crate::shard::synced::SyncedGroups;
use anyhow::Context;
use dlog_consensus::{DamagedReplica, Host};
use dlog_core::write::RestoredReplica;
use dlog_core::{LogId, ReplicaId, ShardId};
use dlog_memory::budget::ShardShare;
use dlog_metrics::Metrics;
use dlog_replication::reconcile::LocalReplica;
use dlog_shard::{
    Backlog, BudgetOptions, Committer, CommitterMessage, CommitterOptions, Flusher, Loaded,
    RestoreError, StatesFound,
};
use dlog_storage::space::space_keeper::open_store;
use dlog_storage::{
    Identity, LogReader, OsDisk, ShardIdentity, ShardStore, SpaceKeeper, SpaceOptions,
    StorageError, StoreOptions,
};
use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use tokio::sync::mpsc::UnboundedReceiver;

/// The inputs for the start of a node's shards.
pub struct Plan<'a> {
    pub identity: &'a Identity,
    /// The data directory.
    pub disk: &'a OsDisk,
    /// The process's clock.
    pub clock: Clock,
    /// Says whether retention by age may use the wall clock.
    pub clock_agreement: &'a Arc<ClockAgreement>,
    /// The registry of the node's replicas.
    pub replicas: &'a Arc<Replicas>,
    /// Queues to peers.
    pub outboxes: &'a Arc<Outboxes>,
    pub apply: &'a ApplySenders,
    /// Confirmations of memberships by leaders, for the catalogue.
    pub confirmations: &'a tokio::sync::mpsc::Sender<Confirmation>,
    pub metrics: &'a Arc<Metrics>,
    /// The synced journal groups that the node reports to its peers.
    pub synced: &'a Arc<SyncedGroups>,
    /// The content of the state stores.
    pub states: StatesFound,
    /// The options of the disk's reserve.
    pub space: SpaceOptions,
    pub memory: ShardShare,
    pub config: &'a NodeConfig,
}

/// A running shard.
pub struct Started {
    pub threads: ShardThreads,
    /// The replicas found on its disk.
    pub local: Vec<LocalReplica>,
    /// Replicas that must never be started again.
    pub tombstones: Vec<ReplicaId>,
}

/// The threads of a shard.
pub struct ShardThreads {
    pub handle: ShardHandle,
    ticks: JoinHandle<()>,
    committer: JoinHandle<()>,
}

impl ShardThreads {
    /// Ends the threads once everything queued is done, and closes the files cleanly.
    ///
    /// # Errors
    /// A thread that panicked.
    pub fn stop(self) -> anyhow::Result<()> {
        self.handle.inbox.send(ShardMessage::Stop);
        self.ticks.join().map_err(|_| anyhow::anyhow!("a replicator thread panicked"))?;
        self.committer.join().map_err(|_| anyhow::anyhow!("a committer thread panicked"))
    }
}

/// Opens a shard's store, restores its replicas and starts its threads.
///
/// # Errors
/// The store can't be opened, a replica can't continue, or a thread can't be started.
pub fn start_shard(
    plan: &Plan<'_>,
    number: u16,
    inbox: Inbox,
    queue: UnboundedReceiver<ShardMessage>,
    (disk_sender, disk_queue): (mpsc::Sender<CommitterMessage>, mpsc::Receiver<CommitterMessage>),
) -> anyhow::Result<Started> {
    let identity = ShardIdentity { cluster: plan.identity.cluster, shard: ShardId(number) };
    // At most half of the open files may belong to unsynced logs, so that the others can be closed
    // without a sync.
    let unsynced_logs = plan.disk.open_max() / 2 / usize::from(plan.identity.shards);
    let options = StoreOptions {
        unsynced_logs,
        tail_cache_bytes: plan.memory.cache,
        ..StoreOptions::default()
    };
    let (store, restored) = open_store(plan.disk, identity, options)
        .with_context(|| format!("shard {number} can't be opened"))?;
    let keeper = SpaceKeeper::open(plan.disk.clone(), identity.shard, plan.space)?;
    inbox.send(ShardMessage::Space(keeper.space()));
    plan.synced.begin(identity.shard, store.last_group());
    let tombstones = store.known_tombstones().map(|(replica, _)| replica).collect();
    let mut host = Host::new(random_seed());
    let beyond_repair = report_damage(plan, &store, &restored, &inbox);
    let untold = |replica: &RestoredReplica| {
        LocalReplica::untold(replica.state.replica, replica.state.log, replica.state.intent)
    };
    let local = restored.iter().map(untold).collect();
    let adopted = restored
        .into_iter()
        .map(|replica| {
            take_in(plan, store.reader(replica.state.replica), replica, &beyond_repair, &mut host)
        })
        .collect::<anyhow::Result<Vec<Adopted>>>()?;
    let sync_times = Arc::new(SyncTimes::default());
    let status = ShardStatus::default();
    let disk_health = Arc::<DiskHealth>::default();
    let (read_sender, read_queue) = mpsc::channel();
    let channels = channels(plan, ShardId(number), disk_sender.clone(), read_sender);
    let mut replicator = ReplicatorShell::new(
        host,
        plan.clock,
        inbox.clone(),
        queue,
        channels,
        Arc::clone(plan.replicas),
        (Arc::clone(&status), DiskWatch::new(Arc::clone(&disk_health), plan.config.disk_stall)),
    );
    for (log, replica, progress, reader) in adopted {
        replicator.adopt(log, replica, progress, reader);
    }
    let handle =
        ShardHandle { inbox: inbox.clone(), status, disk: disk_sender, sync_times, disk_health };
    let committer = start_store(plan, identity.shard, (store, keeper), &handle, disk_queue)?;
    let replicator = SharedReplicator::new(replicator, inbox.woken());
    tokio::spawn(Arc::clone(&replicator).serve());
    let ticks = spawn(format!("dlog-tick-{number}"), move || replicator.tick())?;
    let threads = ShardThreads { handle, ticks, committer };
    let replicas = Arc::clone(plan.replicas);
    // The read thread ends when the replicator drops the sender of its queue.
    let states = plan.states.clone();
    let disk = Arc::clone(&threads.handle.disk_health);
    spawn(format!("dlog-read-{number}"), move || {
        read_thread::run(&read_queue, &inbox, &replicas, &states, &disk)
    })?;
    Ok(Started { threads, local, tombstones })
}

/// Starts the threads of the committer and the flusher. Returns that of the committer, which ends
/// last.
fn start_store(
    plan: &Plan<'_>,
    shard: ShardId,
    (store, keeper): (ShardStore<OsDisk>, SpaceKeeper<OsDisk>),
    handle: &ShardHandle,
    queue: mpsc::Receiver<CommitterMessage>,
) -> anyhow::Result<JoinHandle<()>> {
    let (journal, segments) = store.split();
    let backlog = Arc::new(Backlog::new(plan.memory.unwritten));
    let now = plan.clock.now();
    let (segment_sender, segment_queue) = mpsc::channel();
    let flusher = Flusher::new(segments, Arc::clone(&backlog), now, wall_clock());
    let stalls = StallWatch::default();
    let channels = FlusherChannels {
        health: plan.disk.journal_dir().map(|_| Arc::clone(&handle.disk_health)),
        timeline: stalls.flusher.clone(),
        inbox: handle.inbox.clone(),
        disk: handle.disk.clone(),
        replicas: Arc::clone(plan.replicas),
        stats: Arc::clone(&handle.sync_times),
        clock: plan.clock,
    };
    spawn(format!("dlog-flush-{}", shard.0), move || {
        if let Err(error) = flusher_thread::run(flusher, segment_queue, channels) {
            crate::base::fatal::fatal(&format!("shard {}'s segments: {error}", shard.0));
        }
    })?;
    let budget = BudgetOptions::new(plan.identity.shards, plan.disk.journal_dir().is_some());
    let budget = BudgetOptions { allows_trial: plan.config.disk_direct_trial, ..budget };
    let options = CommitterOptions {
        budget,
        held_bytes_max: plan.memory.unwritten / 2,
        ..Default::default()
    };
    let committer = Committer::new((journal, keeper), backlog, options, now);
    let channels = CommitterChannels {
        stalls,
        inbox: handle.inbox.clone(),
        segments: segment_sender,
        health: Arc::clone(&handle.disk_health),
        stats: Arc::clone(&handle.sync_times),
        metrics: Arc::clone(plan.metrics),
        synced: (shard, Arc::clone(plan.synced)),
        clock: plan.clock,
    };
    spawn(format!("dlog-commit-{}", shard.0), move || {
        if let Err(error) = committer_thread::run(committer, queue, channels) {
            crate::base::fatal::fatal(&format!("shard {}'s disk: {error}", shard.0));
        }
    })
}

/// A restored replica: its log, its id, its progress and its reader.
type Adopted = (LogId, ReplicaId, ReplicaProgress, Option<LogReader<OsDisk>>);

/// Logs the damage that was found at the start, and begins the repairs that are possible with
/// frames from peers. Returns the replicas that can't be repaired in this way.
fn report_damage(
    plan: &Plan<'_>,
    store: &ShardStore<OsDisk>,
    restored: &[RestoredReplica],
    inbox: &Inbox,
) -> BTreeMap<ReplicaId, StorageError> {
    let mut beyond_repair = BTreeMap::new();
    for (replica, error) in store.damage() {
        if let Some(segment) = error.segment() {
            let log = restored
                .iter()
                .find(|found| found.state.replica == replica)
                .map(|found| found.state.log);
            tracing::error!(
                partition = log.map(|log| plan.replicas.names.of_log(log)),
                %error,
                "damage was found at the start"
            );
            inbox.send(ShardMessage::Repair(RepairMessage::Met { replica, segment }));
        } else {
            beyond_repair.entry(replica).or_insert(error);
        }
    }
    beyond_repair
}

/// Adds a restored replica to the host, running or waiting. A replica that can't be repaired stays
/// stopped, and the rest of the node continues to work.
fn take_in(
    plan: &Plan<'_>,
    reader: Option<LogReader<OsDisk>>,
    restored: RestoredReplica,
    beyond_repair: &BTreeMap<ReplicaId, StorageError>,
    host: &mut Host,
) -> anyhow::Result<Adopted> {
    let log = restored.state.log;
    let id = restored.state.replica;
    let loaded = if let Some(error) = beyond_repair.get(&id) {
        let partition = plan.replicas.names.of_log(log);
        tracing::error!(partition, %error, "a replica can't start; move it to another node");
        DamagedReplica::stuck(restored, error.to_string())
            .map(|waits| Loaded::Waits(Box::new(waits)))
            .map_err(RestoreError::from)
    } else {
        restore(reader.as_ref(), restored, &plan.states, host.draw_seed(), &plan.replicas.names)
    };
    let progress = match loaded.with_context(|| {
        format!("the replica of {} can't be restored", plan.replicas.names.of_log(log))
    })? {
        Loaded::Running(machine) => {
            let progress = machine.progress();
            host.add(*machine);
            progress
        }
        Loaded::Waits(damaged) => {
            plan.metrics.faults_found.add(damaged.faults().len() as u64);
            let progress = damaged.status().progress;
            host.add_damaged(*damaged);
            progress
        }
    };
    Ok((log, id, progress, reader))
}

/// The channels for the outputs of the shard's replicator.
fn channels(
    plan: &Plan<'_>,
    shard: ShardId,
    disk: mpsc::Sender<CommitterMessage>,
    reads: mpsc::Sender<ReadRequest>,
) -> ReplicatorChannels {
    ReplicatorChannels {
        shard,
        disk,
        reads,
        apply: plan.apply.clone(),
        confirmations: plan.confirmations.clone(),
        outboxes: Arc::clone(plan.outboxes),
        metrics: Arc::clone(plan.metrics),
        clock_agreement: Arc::clone(plan.clock_agreement),
        runtime: tokio::runtime::Handle::current(),
    }
}

fn spawn<T: Send + 'static>(
    name: String,
    body: impl FnOnce() -> T + Send + 'static,
) -> anyhow::Result<JoinHandle<T>> {
    std::thread::Builder::new()
        .name(name)
        .spawn(body)
        .with_context(|| format!("can't start a thread; {}", crate::base::limits::MORE_THREADS))
}
