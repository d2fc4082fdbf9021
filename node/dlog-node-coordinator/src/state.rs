//! The coordinators of consumer groups and transactions on this node.

pub mod context;
pub mod coordinator;
pub(crate) mod cuts;
mod deleted_topics;
pub(crate) mod lists;
mod measured;
mod offset_expiry;
pub(crate) mod room;
pub(crate) mod waiting;

use coordinator::{Asked, Task, Waiting};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::COORDINATORS;
use dlog_core::{LogId, MonotonicTime, PartitionIndex, ReplicaId, Term};
use dlog_node::api::NodeContext;

use dlog_groups::request::Partition;
use dlog_groups::transactions::Described;
use dlog_groups::{Answer, GroupError, Request, coordinator_of};

use dlog_node::api::coordinators::LogState;
pub(crate) use dlog_node::api::coordinators::log_of;
pub use measured::{Backlog, MeasuredPartition, MeasuredQueue, TimesInSeconds};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot, watch};

/// The coordinators on this node. Each runs while the node leads its log.
///
/// Invariant: there is at most one task for a replica.
#[derive(Default)]
pub struct Groups {
    queues: Mutex<BTreeMap<ReplicaId, mpsc::UnboundedSender<Asked>>>,
    /// For each log, the term in which this node led it and caught up with group 0.
    pub(crate) caught_up: Mutex<BTreeMap<LogId, Term>>,
    pub(crate) lags: Mutex<Arc<Lags>>,
    /// Held while the lag of all groups is measured.
    pub(crate) measuring: tokio::sync::Mutex<()>,
    pub(crate) room: Arc<room::Room>,
    pub(crate) busy: Mutex<Arc<Vec<Described>>>,
    pub(crate) described_queues: Mutex<Arc<Vec<MeasuredQueue>>>,
    /// By queue and partition.
    pub(crate) backlogs: Mutex<BTreeMap<(String, Partition), Backlog>>,
    pub(crate) times_in_seconds: TimesInSeconds,
    pub(crate) waiting: waiting::WaitingMembers,
    pub(crate) cuts: cuts::CutQueue,
    took_over: watch::Sender<MonotonicTime>,
    led: Arc<lists::Led>,
}

/// One measurement of the groups that this node coordinates.
#[derive(Debug, Default)]
pub struct Lags {
    pub began: Option<tokio::time::Instant>,
    /// Running groups come first, and then those that have committed last, so that abandoned ones
    /// never hide them.
    pub by_topic: Arc<Vec<TopicLag>>,
    /// The groups whose topics are unknown, so that their sums may be too low.
    pub unknown: Vec<String>,
    /// The groups with a member whose subscription has no room for its new topics.
    pub outgrown: Vec<String>,
}

/// The lag of a group in a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicLag {
    pub group: String,
    pub topic: String,
    /// Records that the group has yet to read, in all partitions together.
    pub records: u64,
    /// The time stamp of the oldest unread batch, in milliseconds since the Unix epoch.
    pub since_ms: Option<i64>,
    /// Records that were deleted before the group read them.
    pub lost: u64,
    /// Whether some partitions are missing in the numbers, because their leaders didn't answer.
    pub is_partial: bool,
    /// Whether a partition has unread records whose time stamp couldn't be read.
    pub lacks_time: bool,
    /// Whether members of the group subscribe to the topic, or it belongs to a queue.
    pub is_read: bool,
    /// The time of the newest commit, in milliseconds since the Unix epoch.
    pub committed_ms: i64,
    /// When the first of the offsets expires, if health should tell of it already.
    pub expires_ms: Option<i64>,
}

impl Groups {
    /// The lag of the groups that this node coordinates, as last measured.
    pub fn lags(&self) -> Arc<Vec<TopicLag>> {
        Arc::clone(&self.measurement().by_topic)
    }

    pub(crate) fn measurement(&self) -> Arc<Lags> {
        Arc::clone(&self.lags.lock().expect("no holder panics"))
    }

    /// The work queues that this node coordinates, as last measured.
    pub fn queues(&self) -> Arc<Vec<MeasuredQueue>> {
        Arc::clone(&self.described_queues.lock().expect("no holder panics"))
    }

    /// Like [`context::CoordinatorContext::ask_group`], for a coordinator by its number.
    ///
    /// # Errors
    /// As [`context::CoordinatorContext::ask_group`].
    pub async fn ask_number(
        &self,
        context: &NodeContext,
        coordinator: u32,
        request: Request,
    ) -> Result<Result<Answer, GroupError>, ErrorDetail> {
        let queue = self.queue(context, log_of(coordinator))?;
        let (reply, answer) = oneshot::channel();
        let _ = queue.send((request, Waiting(reply)));
        answer.await.map_err(|_| {
            let text = "the coordinator has moved; ask for it again";
            ErrorDetail::unknown(ErrorCode::NotLeader, Stage::Replication, text)
        })
    }

    /// Starts the task of a log that this node leads, unless it runs.
    pub(crate) fn start(&self, context: &NodeContext, log: LogId) {
        let _ = self.queue(context, log);
    }

    /// Passes the result of a message to its coordinator. A coordinator that has moved repeats the
    /// message.
    pub(crate) fn tell(&self, context: &NodeContext, log: LogId, request: Request) {
        if let Ok(queue) = self.queue(context, log) {
            let _ = queue.send((request, Waiting(oneshot::channel().0)));
        }
    }

    /// The states of the coordinators that this node leads, by their numbers.
    pub(crate) fn led_states(&self, context: &NodeContext) -> Vec<(u32, Arc<LogState>)> {
        let led = (0..COORDINATORS)
            .filter_map(|number| Some((number, context.leading_replica(log_of(number)).ok()?.0)));
        led.map(|(number, handle)| (number, context.coordinator_states().of(handle.replica)))
            .collect()
    }

    /// The transactions of the coordinators on this node that are open or ending, as last seen.
    pub fn busy_transactions(&self) -> Arc<Vec<Described>> {
        Arc::clone(&self.busy.lock().expect("no holder panics"))
    }

    /// The queue of the coordinator of a log that this node leads. The first call starts its task.
    fn queue(
        &self,
        context: &NodeContext,
        log: LogId,
    ) -> Result<mpsc::UnboundedSender<Asked>, ErrorDetail> {
        let (handle, _) = context.leading_replica(log)?;
        let mut queues = self.queues.lock().expect("no holder panics");
        queues.retain(|_, queue| !queue.is_closed());
        if let Some(queue) = queues.get(&handle.replica) {
            return Ok(queue.clone());
        }
        let (sender, queue) = mpsc::unbounded_channel();
        queues.insert(handle.replica, sender.clone());
        let task = Task {
            state: context.coordinator_states().of(handle.replica),
            handle,
            catalogue: context.watch_catalogue(),
            clock: context.clock(),
            replicas: Arc::clone(context.replicas()),
            clock_agreement: Arc::clone(context.clock_agreement()),
            took_over: self.took_over.clone(),
            led: Arc::clone(&self.led),
            room: Arc::clone(&self.room),
            expire_every: context.config().expiry_check_interval,
            expiry: Arc::default(),
        };
        tokio::spawn(task.run(queue));
        Ok(sender)
    }
}

/// The partition of the topic `__coordinator` that stores a group.
pub fn partition_of(group: &str) -> PartitionIndex {
    PartitionIndex(coordinator_of(group))
}
