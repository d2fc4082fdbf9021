//! Keeps the timers of this node's replicas: notes how far each has come, tells it which waits are
//! over, and saves the notes. [`dlog_storage::directory::timers`] says how time counts across a
//! restart.

use super::producer_expiry::{self, Sweep};
use crate::state::context::NodeContext;
use dlog_consensus::{RETRIES_END_AFTER, Role};
use dlog_core::{LogIndex, MonotonicTime, ReplicaId};
use dlog_node_runtime::shard::inbox::ShardMessage;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_storage::OsDisk;
use dlog_storage::directory::timers::{self, ReplicaTimers};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// For so long after a start it looks more often, because the first requests may depend on the
/// downtime.
const EAGER_FOR: Duration = Duration::from_secs(10);
/// The longest time between two searches for expired producers.
const SWEEP_EVERY_MAX: Duration = Duration::from_secs(60);
/// The pause after a write grows with the file. A crash delays a wait by one pause at most.
const SAVED_BYTES_PER_SECOND: usize = 2048;
const SAVE_EVERY_MIN: Duration = Duration::from_secs(10);
const SAVE_EVERY_MAX: Duration = Duration::from_secs(600);

/// How long the notes for producers wait for the time of a majority. Without it they get no
/// downtime, and may replace a note that would.
const CLOCK_WAIT: Duration = Duration::from_secs(60);

/// For each replica, the index through which it was told that retries have ended.
type Told = BTreeMap<ReplicaId, LogIndex>;

/// What one look leaves to the next.
struct Looks {
    told: Told,
    /// When a majority last had this node's time, or else when the looks began.
    agreed_at: MonotonicTime,
}

impl Looks {
    fn begin(context: &NodeContext) -> Looks {
        Looks { told: Told::new(), agreed_at: context.clock.now() }
    }
}

/// One look at all replicas.
struct Look {
    now: MonotonicTime,
    /// Whether the downtime was just added to all notes.
    has_aged: bool,
    awaits_clock: bool,
    producer_expiry: Duration,
    delete_delay: Option<Duration>,
}

/// Runs until the node stops.
pub async fn keep(context: Arc<NodeContext>, disk: OsDisk) {
    let (sweeps, found) = mpsc::channel(1);
    tokio::join!(
        keep_noting(&context, sweeps),
        producer_expiry::run(&context.replicas, found),
        keep_saving(&context, &disk)
    );
}

async fn keep_noting(context: &NodeContext, sweeps: mpsc::Sender<Sweep>) {
    let sweep_every = context.config.expiry_check_interval.min(SWEEP_EVERY_MAX);
    let mut looks = Looks::begin(context);
    let mut swept = context.clock.now();
    loop {
        note_all(context, &mut looks);
        if context.clock.now().since(swept) >= sweep_every {
            swept = context.clock.now();
            // While an earlier sweep waits for group 0, this one is left to the next.
            let _ = sweeps.try_send(sweep(context));
        }
        tokio::time::sleep(pause(context)).await;
    }
}

/// Finds how far the producers of the logs that are led here have expired.
fn sweep(context: &NodeContext) -> Sweep {
    let expiry = context.catalogue().expirations().of_producers();
    let handles = context.replicas.all();
    let timers = context.replicas.timers.lock();
    let now = context.clock.now();
    let bounds = handles.iter().filter(|handle| handle.progress().role == Role::Leader).filter_map(
        |handle| {
            let through =
                LogIndex(timers.replicas.get(&handle.replica.0)?.producers.before(expiry, now));
            (through > LogIndex::ZERO && handle.reader().is_some()).then_some((handle.log, through))
        },
    );
    Sweep { expiry, bounds: bounds.collect() }
}

fn pause(context: &NodeContext) -> Duration {
    if context.running_since.elapsed() < EAGER_FOR
        && context.replicas.timers.lock().lacks_downtime()
    {
        return LOOK_EVERY / 10;
    }
    context.config.tier.as_ref().map_or(LOOK_EVERY, |tier| LOOK_EVERY.min(tier.delete_delay / 4))
}

async fn keep_saving(context: &Arc<NodeContext>, disk: &OsDisk) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if context.replicas.timers.take_change() {
            let context = Arc::clone(context);
            let disk = disk.clone();
            let bytes = tokio::task::spawn_blocking(move || save(&context, &disk))
                .await
                .unwrap_or_default();
            let pause = Duration::from_secs((bytes / SAVED_BYTES_PER_SECOND) as u64);
            tokio::time::sleep(pause.clamp(SAVE_EVERY_MIN, SAVE_EVERY_MAX)).await;
        }
    }
}

/// Notes and saves what has happened in the node's last moments. Blocks.
pub fn finish(context: &NodeContext, disk: &OsDisk) {
    note_all(context, &mut Looks::begin(context));
    save(context, disk);
}

/// Returns the size of the file.
fn save(context: &NodeContext, disk: &OsDisk) -> usize {
    let shared = &context.replicas.timers;
    let _alone = shared.saving.lock().expect("no holder panics");
    let encoded = shared.lock().encode(context.cluster_id(), context.clock.now());
    if let Err(error) = timers::save(disk, &encoded) {
        const TEXT: &str = "the timers can't be saved, so retention may be late after a restart";
        shared.note_change();
        if let Some(times) = context.warns(TEXT) {
            tracing::warn!(%error, times, "{TEXT}");
        }
    }
    encoded.len()
}

fn note_all(context: &NodeContext, Looks { told, agreed_at }: &mut Looks) {
    let mut handles = context.replicas.all();
    handles.retain(|handle| !handle.log.has_state());
    let mut timers = context.replicas.timers.lock();
    let wall = context.clock_agreement.wall_clock();
    let now = context.clock.now();
    if wall.is_some() {
        *agreed_at = now;
    }
    let look = Look {
        now,
        has_aged: wall.is_some_and(|wall| timers.note_wall_clock(now, wall)),
        awaits_clock: wall.is_none() && now.since(*agreed_at) < CLOCK_WAIT,
        producer_expiry: context.catalogue().expirations().of_producers(),
        delete_delay: context.config.tier.as_ref().map(|tier| tier.delete_delay),
    };
    let mut has_changed = look.has_aged;
    for handle in &handles {
        has_changed |= look.at(handle, timers.replicas.entry(handle.replica.0).or_default(), told);
    }
    if timers.replicas.len() > handles.len() {
        handles.sort_unstable_by_key(|handle| handle.replica.0);
        timers
            .replicas
            .retain(|id, _| handles.binary_search_by_key(id, |handle| handle.replica.0).is_ok());
        told.retain(|replica, _| timers.replicas.contains_key(&replica.0));
    }
    if has_changed {
        context.replicas.timers.note_change();
    }
}

impl Look {
    /// Returns whether the replica's timers have changed.
    fn at(&self, handle: &ReplicaHandle, timers: &mut ReplicaTimers, told: &mut Told) -> bool {
        let now = self.now;
        let replica = handle.replica;
        let progress = handle.progress();
        let Some(reader) = handle.reader() else { return false };
        if progress.is_stopped {
            return false;
        }
        let is_first = !told.contains_key(&replica);
        if is_first {
            // After a forced recovery, lost indexes are given again. Offsets never are.
            timers.retries.limit(progress.commit.0);
            timers.producers.limit(progress.commit.0);
        }
        let mut has_changed = timers.offsets.note_segments(now, reader, progress.read_bound);
        if let Some(delay) = self.delete_delay {
            has_changed |= timers.offsets.note_log_start(now, progress.log_start, delay);
        }
        if has_changed || is_first || self.has_aged {
            handle.change_ages(|ages| ages.seen.clone_from(&timers.offsets));
        }
        if !self.awaits_clock {
            has_changed |= timers.retries.note_for(now, progress.commit.0, RETRIES_END_AFTER);
            has_changed |= timers.producers.note_for(now, progress.commit.0, self.producer_expiry);
        }

        let through = LogIndex(timers.retries.before(RETRIES_END_AFTER, now));
        if told.insert(replica, through).unwrap_or_default() < through {
            handle.inbox.send(ShardMessage::RetriesEnded(replica, through));
        }
        has_changed
    }
}
