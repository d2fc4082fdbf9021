//! Retention on a shard. Every few seconds it checks all logs that have limits, a few logs in each
//! tick, and computes the new log starts of those that are led here. Followers get a new log start
//! as an entry of the log. They end their own segments, so that they can tell the records' ages.
//!
//! All its inputs are in memory, so it never waits for the disk. [`dlog_storage::log::retention`]
//! decides what is deleted. A task then has group 0 confirm the limits, and the log is planned
//! again. In a log with transactions, that task first counts the hidden offsets below the new log
//! start.

use super::inbox::ReplyResult;
use super::read::PartitionReader;
use super::replicas::deletions::{Confirmed, settings_of};
use super::replicas::{ReplicaHandle, Replicas};
use crate::base::random::random;
use dlog_consensus::LogStart;
use dlog_core::{LogIndex, MonotonicTime, Offset, ReplicaId, TimestampMs};
use dlog_replication::TopicSettings;
use dlog_storage::Ages;
use dlog_storage::log::retention::{
    LogFacts, RetentionLimits, RetentionPlan, SegmentFacts, plan, trim_oversized,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Time between two passes. A random fifth is added, so that shards and nodes don't work in step.
const PASS_EVERY: Duration = Duration::from_secs(5);
/// Logs checked in one tick; each takes some microseconds.
const LOGS_PER_TICK: usize = 64;
/// The longest search for hidden offsets below a new log start.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of [`confirmed_log_start`].
type ConfirmedStart = Option<Confirmed<LogStart>>;

pub fn limits_of(settings: &TopicSettings) -> RetentionLimits {
    RetentionLimits {
        bytes: settings.retention_bytes(),
        ms: settings.retention_ms(),
        segment_ms: settings.segment_ms(),
    }
}

/// The log start at `to`, if the topic still has the `limits` from which that follows.
pub async fn confirmed_log_start(
    replicas: &Replicas,
    handle: &Arc<ReplicaHandle>,
    to: Offset,
    limits: RetentionLimits,
) -> ConfirmedStart {
    let to = if handle.progress().has_transactions {
        PartitionReader::committed(handle).measure_log_start(to, SEARCH_TIMEOUT).await
    } else {
        to.into()
    };
    replicas
        .confirm_unchanged(to, limits, |catalogue| {
            settings_of(catalogue, handle.log).map(limits_of)
        })
        .await
        .ok()
}

/// The confirmed log start for a plan. Only the index of a segment tells where to cut it.
pub async fn planned_log_start(
    replicas: &Replicas,
    handle: &Arc<ReplicaHandle>,
    plan: RetentionPlan,
    limits: RetentionLimits,
) -> ConfirmedStart {
    let to = match plan.log_start {
        Some(to) => to,
        None => {
            let found = PartitionReader::committed(handle).start_of_last_bytes(limits.bytes?).await;
            Some(found.ok()?.min(plan.cut_below?)).filter(|to| *to > handle.log_start())?
        }
    };
    confirmed_log_start(replicas, handle, to, limits).await
}

/// The state of a log between two passes.
#[derive(Default)]
struct Watched {
    limits: RetentionLimits,
    /// The pending answer to the last request to move the log start.
    asked: Option<oneshot::Receiver<ReplyResult>>,
}

/// The limits of a shard's logs, and the state of the present pass over them.
#[derive(Default)]
pub struct Retention {
    logs: BTreeMap<ReplicaId, Watched>,
    /// The index of the catalogue from which the limits are.
    pub as_of: LogIndex,
    next_pass: MonotonicTime,
    /// Logs still to be checked in this pass.
    queue: VecDeque<ReplicaId>,
    /// The running searches for a confirmed log start.
    searches: BTreeMap<ReplicaId, oneshot::Receiver<ConfirmedStart>>,
    /// The wall clock at the start of this pass; `None` if it can't be trusted.
    wall: Option<TimestampMs>,
}

impl Retention {
    /// Sets a replica's limits. Without any it is no longer checked.
    pub fn set(&mut self, replica: ReplicaId, limits: RetentionLimits) {
        if limits.bytes.is_none() && limits.ms.is_none() {
            self.logs.remove(&replica);
        } else {
            self.logs.entry(replica).or_default().limits = limits;
        }
    }

    /// Removes a deleted replica.
    pub fn remove(&mut self, replica: ReplicaId) {
        self.logs.remove(&replica);
    }

    /// The replicas to check in this tick. `wall` is called once in each pass. If it returns
    /// `None`, no record is deleted by age in this pass.
    pub fn due(
        &mut self,
        now: MonotonicTime,
        wall: impl FnOnce() -> Option<TimestampMs>,
    ) -> Vec<ReplicaId> {
        if self.queue.is_empty() {
            if now < self.next_pass {
                return Vec::new();
            }
            self.begin_pass(now, wall());
        }
        let count = LOGS_PER_TICK.min(self.queue.len());
        self.queue.drain(..count).collect()
    }

    fn begin_pass(&mut self, now: MonotonicTime, wall: Option<TimestampMs>) {
        self.next_pass = now.plus(PASS_EVERY + PASS_EVERY.mul_f64(random().f64() / 5.0));
        self.wall = wall;
        self.queue = self.logs.keys().copied().collect();
    }

    /// The plan for a log. The plan is empty while an earlier move of the log
    /// start is pending. Nothing is deleted by size while the limits are older than `bound_as_of`,
    /// the catalogue of the log's last bound: the topic may discard new records by now.
    pub fn plan(
        &mut self,
        replica: ReplicaId,
        now: MonotonicTime,
        (log_start, high_watermark): (Offset, Offset),
        bound_as_of: LogIndex,
        (segments, ages): (&[SegmentFacts], &Ages),
    ) -> RetentionPlan {
        let watched =
            if self.searches.contains_key(&replica) { None } else { self.logs.get_mut(&replica) };
        let Some(watched) = watched else { return RetentionPlan::default() };
        if let Some(asked) = &mut watched.asked
            && matches!(asked.try_recv(), Err(oneshot::error::TryRecvError::Empty))
        {
            return RetentionPlan::default();
        }
        watched.asked = None;
        let active_ms = ages.seen.age_of_first(segments.last(), now);
        let limits = RetentionLimits {
            bytes: if self.as_of >= bound_as_of { watched.limits.bytes } else { None },
            ..watched.limits
        };
        let segments =
            Vec::from_iter(segments.iter().map(|segment| ages.dated(*segment, now, self.wall)));
        let log = LogFacts { log_start, high_watermark, segments: &segments, active_ms };
        let mut plan = plan(&log, limits, self.wall);
        if let Some(keep) = limits.bytes {
            trim_oversized(&log, keep, &mut plan);
        }
        plan
    }

    /// Notes that the search for a planned log start begins. Returns the limits of that plan, and
    /// where to send the result.
    pub fn begin_search(
        &mut self,
        replica: ReplicaId,
    ) -> (RetentionLimits, oneshot::Sender<ConfirmedStart>) {
        let (sender, result) = oneshot::channel();
        self.searches.insert(replica, result);
        (self.logs.get(&replica).expect("only a log with limits has a plan").limits, sender)
    }

    /// The log starts that searches have found.
    pub fn take_searches(&mut self) -> Vec<(ReplicaId, Confirmed<LogStart>)> {
        let ended = self.searches.extract_if(.., |_, result| !result.is_empty());
        ended
            .filter_map(|(replica, mut result)| Some((replica, result.try_recv().ok()??)))
            .collect()
    }

    /// Stores the pending answer to a request to move the log start.
    pub fn asked(&mut self, replica: ReplicaId, answer: oneshot::Receiver<ReplyResult>) {
        if let Some(watched) = self.logs.get_mut(&replica) {
            watched.asked = Some(answer);
        }
    }
}

#[cfg(test)]
#[path = "retention_tests.rs"]
mod tests;
