//! Runs a [`Keeper`] for each replica of a topic that is or was tiered, and proposes what its
//! rounds return. All of it runs on the store's runtime, so nothing else waits for the store.

use super::tier_watch;
use crate::state::context::NodeContext;
use dlog_consensus::{Reply, Role};
use dlog_core::tier::Entry;
use dlog_core::{LogId, ReplicaId};
use dlog_node_runtime::base::random::{random, random_seed};
use dlog_node_runtime::shard::inbox::{ReplyResult, ShardMessage};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::retention::{confirmed_log_start, limits_of};
use dlog_node_runtime::shard::shard_of;
use dlog_node_runtime::tier::remote::Remote;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use dlog_shard::{CommitterMessage, SegmentCommand};
use dlog_storage::log::retention::RetentionLimits;
use dlog_tier::{Failure, Keeper, Leader, OBJECT_BYTES_MAX, Origin, Round, Settings};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// The rounds that run at once. Each takes up to 64 MiB.
const ROUNDS_AT_ONCE: usize = 4;
/// The longest pause between two rounds of a log, and between two searches for new logs.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause doubles up to this while the rounds of a log fail and get nothing done.
const BACK_OFF_MAX: Duration = Duration::from_secs(10);
/// The longest wait for a round's entries. After it the next round may upload the same frames
/// again.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the log's reader is asked whether it shows a committed entry.
const ENTRY_CHECK_EVERY: Duration = Duration::from_millis(2);

/// What the keepers of a node share.
struct Keepers {
    context: Arc<NodeContext>,
    remote: Arc<Remote>,
    delete_delay: Duration,
    turns: Semaphore,
}

pub async fn run(context: Arc<NodeContext>) {
    let (Some(remote), Some(config)) =
        (context.replicas.tier.remote().cloned(), &context.config.tier)
    else {
        return;
    };
    let delete_delay = config.delete_delay;
    let turns = Semaphore::new(ROUNDS_AT_ONCE.min(context.config.memory.uploads_max()));
    let keepers = Arc::new(Keepers { context, remote, delete_delay, turns });
    let mut kept: BTreeSet<ReplicaId> = BTreeSet::new();
    loop {
        let catalogue = keepers.context.catalogue();
        let mut handles = keepers.context.replicas.all();
        handles.retain(|handle| tiered_partition(&catalogue, handle.log).is_some());
        let before =
            std::mem::replace(&mut kept, handles.iter().map(|handle| handle.replica).collect());
        for handle in handles.into_iter().filter(|handle| !before.contains(&handle.replica)) {
            keepers.remote.spawn(Arc::clone(&keepers).keep(handle));
        }
        tokio::time::sleep(keepers.pause()).await;
    }
}

fn tiered_partition(catalogue: &Catalogue, log: LogId) -> Option<(&TopicInfo, &PartitionInfo)> {
    let partition = catalogue.partition_of_log(log)?;
    Some((catalogue.topic(partition.topic).filter(|topic| topic.was_tiered)?, partition))
}

impl Keepers {
    /// Short enough that objects go within three delays. Logs don't work in step.
    fn pause(&self) -> Duration {
        PAUSE_MAX.min(self.delete_delay / 4).mul_f64(1.0 - random().f64() / 5.0)
    }

    /// Runs until the replica is deleted.
    async fn keep(self: Arc<Self>, handle: Arc<ReplicaHandle>) {
        let mut keeper = Keeper::new(random_seed());
        let progress = handle.watch();
        let mut back_off = Duration::ZERO;
        while let Some(settings) = self.settings(handle.log)
            && progress.has_changed().is_ok()
        {
            handle.tiering.keeping().uploads = settings.uploads;
            // This also notes since when segments wait.
            if handle.tier_status().damage.is_some() {
                handle.tiering.objects.check_damage(handle.tiered()).await;
            }
            if handle.progress().role == Role::Leader {
                let keepers = Arc::clone(&self);
                let led = Arc::clone(&handle);
                let turn = self.turns.acquire().await;
                let whole = settings.whole;
                let work = move || (keepers.round(&mut keeper, &led, &settings), keeper);
                let Ok((round, same)) = tokio::task::spawn_blocking(work).await else { return };
                drop(turn);
                keeper = same;
                handle.tiering.keeping().gap = keeper.gaps().first().map(|gap| gap.offsets.clone());
                let is_stuck = round.failure.is_some() && round.entry.is_none();
                back_off = if is_stuck {
                    (2 * back_off).clamp(self.pause(), BACK_OFF_MAX)
                } else {
                    Duration::ZERO
                };
                if self.carry_out(&handle, round, whole).await {
                    continue;
                }
            } else {
                back_off = Duration::ZERO;
            }
            tokio::time::sleep(self.pause().max(back_off)).await;
        }
    }

    fn settings(&self, log: LogId) -> Option<Settings> {
        let catalogue = self.context.catalogue();
        let (topic, partition) = tiered_partition(&catalogue, log)?;
        let settings = &topic.settings;
        let segment_ms = topic.settings.segment_ms();
        let origin = Origin {
            cluster: self.context.cluster_id(),
            log,
            topic: topic.topic,
            topic_name: topic.name.to_string(),
            partition: partition.index.0,
            partitions: topic.partitions,
        };
        Some(Settings {
            origin,
            uploads: settings.remote_storage(),
            whole: limits_of(settings),
            local: RetentionLimits {
                bytes: settings.local_retention_bytes(),
                ms: settings.local_retention_ms(),
                segment_ms,
            },
            delete_delay: self.delete_delay,
            object_bytes_max: OBJECT_BYTES_MAX,
        })
    }

    fn round(&self, keeper: &mut Keeper, handle: &ReplicaHandle, settings: &Settings) -> Round {
        let progress = handle.progress();
        let Some(reader) = handle.reader() else { return Round::default() };
        if progress.role != Role::Leader {
            return Round::default();
        }
        let leader = Leader {
            now: self.context.clock.now(),
            wall: self.context.clock_agreement.wall_clock(),
            ages: &handle.ages(),
            term: progress.term,
            commit: progress.commit,
            log_start: progress.log_start,
            bound: progress.stable_bound(),
            aborts: &handle.aborts(),
            may_delete: self.remote.may_delete(),
            may_drop: tier_watch::is_one_store(&self.context, &self.remote),
        };
        keeper.round(&self.remote.blocking(), reader, settings, &leader)
    }

    /// Returns whether the next round should begin at once.
    async fn carry_out(
        &self,
        handle: &Arc<ReplicaHandle>,
        round: Round,
        whole: RetentionLimits,
    ) -> bool {
        let replica = handle.replica;
        if let Some(failure) = &round.failure {
            self.report(handle, failure);
        }
        if round.end_segment {
            let shard = &self.context.shards[shard_of(replica, self.context.shards.len())];
            let _ =
                shard.disk.send(CommitterMessage::Segments(SegmentCommand::EndSegment(replica)));
        }
        let proposals = async {
            if let Some(entry) = round.entry {
                propose(handle, entry).await?;
            }
            // Uploads don't wait for a confirmation that is unlikely to come.
            let is_put_off = round.has_more && self.context.replicas.deletions_wait();
            if let Some(to) = round.log_start
                && !is_put_off
            {
                let to = confirmed_log_start(&self.context.replicas, handle, to, whole).await?;
                ask(handle, |reply| ShardMessage::MoveLogStart { replica, to, reply }).await?;
            }
            Some(())
        };
        let is_done = tokio::time::timeout(ENTRY_TIMEOUT, proposals).await == Ok(Some(()));
        is_done && round.has_more && round.failure.is_none()
    }

    fn report(&self, handle: &ReplicaHandle, failure: &Failure) {
        let what = match failure {
            Failure::Store(_) => "tiering can't use the store",
            Failure::Object(_) => "an object is of no use, so its records are uploaded again",
            Failure::Log(error) => {
                handle.report(error);
                "tiering can't read the log"
            }
        };
        if let Some(times) = self.context.warns(what) {
            tracing::warn!(
                partition = self.context.name_of_log(handle.log),
                error = %failure,
                times,
                "{what}"
            );
        }
    }
}

/// Returns once the log's reader shows the entry. `None` if this replica no longer leads.
async fn propose(handle: &ReplicaHandle, entry: Entry) -> Option<()> {
    let message =
        |reply| ShardMessage::Tier { replica: handle.replica, entry: Box::new(entry), reply };
    let Reply::Command { index } = ask(handle, message).await? else { return None };
    while handle.reader()?.tier().as_of < index {
        tokio::time::sleep(ENTRY_CHECK_EVERY).await;
    }
    Some(())
}

async fn ask(
    handle: &ReplicaHandle,
    message: impl FnOnce(oneshot::Sender<ReplyResult>) -> ShardMessage,
) -> Option<Reply> {
    let (reply, answer) = oneshot::channel();
    handle.inbox.send(message(reply));
    answer.await.ok()?.ok()
}
