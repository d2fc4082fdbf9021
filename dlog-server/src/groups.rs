//! The coordinators of consumer groups on this node.

pub mod coordinator;
pub mod finding;
pub mod lag;
pub mod states;
pub mod unread;

use crate::context::NodeContext;
use crate::gate::Caller;
use crate::service::lookup;
use coordinator::{Asked, Task, Waiting};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::{COORDINATOR_TOPIC, COORDINATORS};
use dlog_core::{LogId, PartitionIndex, ReplicaId};
use dlog_groups::{Answer, GroupError, Request, coordinator_of};
use dlog_replication::command::{CommandBody, CreateCoordinators};
use lag::TopicLag;
use states::States;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot};

/// The coordinators on this node. Each runs while the node leads its log.
///
/// Invariant: there is at most one task for a replica.
pub struct Groups {
    states: States,
    queues: Mutex<BTreeMap<ReplicaId, mpsc::UnboundedSender<Asked>>>,
    lags: Mutex<Arc<Vec<TopicLag>>>,
}

/// The log of the coordinator with this number.
pub fn log_of(coordinator: u32) -> LogId {
    LogId(LogId::FIRST_STATE.0 + u64::from(coordinator % COORDINATORS))
}

impl Groups {
    /// Creates the coordinators over the stored states of this node's replicas.
    pub fn new(states: States) -> Groups {
        Groups { states, queues: Mutex::default(), lags: Mutex::default() }
    }

    /// The lag of the groups that this node coordinates, as last measured.
    pub fn lags(&self) -> Arc<Vec<TopicLag>> {
        Arc::clone(&self.lags.lock().expect("no holder panics"))
    }

    /// Sends a request to a group's coordinator, if that is on this node.
    ///
    /// # Errors
    /// `not_leader` with a hint if another node coordinates the group, `no_leader` while no node
    /// does. The request can be repeated in both cases. The inner result is the coordinator's
    /// answer.
    pub async fn ask(
        &self,
        context: &Arc<NodeContext>,
        group: &str,
        request: Request,
    ) -> Result<Result<Answer, GroupError>, ErrorDetail> {
        self.ask_number(context, coordinator_of(group), request).await
    }

    /// Like [`Groups::ask`], for a coordinator by its number.
    ///
    /// # Errors
    /// As [`Groups::ask`].
    pub async fn ask_number(
        &self,
        context: &Arc<NodeContext>,
        coordinator: u32,
        request: Request,
    ) -> Result<Result<Answer, GroupError>, ErrorDetail> {
        let queue = self.queue(context, log_of(coordinator))?;
        let (reply, answer) = oneshot::channel();
        let _ = queue.send((request, Waiting(reply)));
        answer.await.map_err(|_| {
            let text = "the group's coordinator has moved; ask for it again";
            ErrorDetail::unknown(ErrorCode::NotLeader, Stage::Replication, text)
        })
    }

    /// The queue of the coordinator of a log that this node leads. The first request starts its
    /// task.
    fn queue(&self, context: &Arc<NodeContext>, log: LogId) -> Result<mpsc::UnboundedSender<Asked>, ErrorDetail> {
        let (handle, _) = lookup::leading_replica(context, log)?;
        let mut queues = self.queues.lock().expect("no holder panics");
        queues.retain(|_, queue| !queue.is_closed());
        if let Some(queue) = queues.get(&handle.replica) {
            return Ok(queue.clone());
        }
        let (sender, queue) = mpsc::unbounded_channel();
        queues.insert(handle.replica, sender.clone());
        let task = Task {
            state: self.states.of(handle.replica),
            handle,
            catalogue: context.catalogue.clone(),
            clock: context.clock,
            clock_agreement: Arc::clone(&context.clock_agreement),
        };
        tokio::spawn(task.run(queue));
        Ok(sender)
    }
}

/// Creates the topic `__coordinator` if it doesn't exist. The first client that needs a coordinator
/// causes this.
///
/// # Errors
/// `unsupported` while some node's version doesn't know that topic, and the errors of group 0.
pub async fn prepare(context: &Arc<NodeContext>) -> Result<(), ErrorDetail> {
    if context.catalogue().topic_by_name(COORDINATOR_TOPIC).is_none() {
        let body = CommandBody::CreateCoordinators(CreateCoordinators {});
        crate::service::admin::execute(context, &Caller::node(&context.gate), None, body).await?;
    }
    Ok(())
}

/// The partition of the topic `__coordinator` that stores a group.
pub fn partition_of(group: &str) -> PartitionIndex {
    PartitionIndex(coordinator_of(group))
}
