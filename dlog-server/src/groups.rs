//! The coordinators of consumer groups on this node.

pub mod coordinator;
pub mod finding;
pub mod lag;
pub mod states;
#[cfg(test)]
pub(crate) mod testing;
pub mod unread;

use crate::context::NodeContext;
use crate::gate::Caller;
use crate::service::cluster::metadata::Metadata;
use crate::service::lookup;
use coordinator::{Asked, Task, Waiting};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::{COORDINATOR_TOPIC, COORDINATORS};
use dlog_core::{LogId, PartitionIndex, ReplicaId, Term};
use dlog_groups::request::Listed;
use dlog_groups::{Answer, GroupError, Request, coordinator_of};
use dlog_replication::Catalogue;
use dlog_replication::command::{CommandBody, CreateCoordinators};
use lag::TopicLag;
use states::States;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The coordinators on this node. Each runs while the node leads its log.
///
/// Invariant: there is at most one task for a replica.
pub struct Groups {
    states: States,
    queues: Mutex<BTreeMap<ReplicaId, mpsc::UnboundedSender<Asked>>>,
    /// For each log, the term in which this node led it and caught up with group 0.
    caught_up: Mutex<BTreeMap<LogId, Term>>,
    lags: Mutex<Arc<Vec<TopicLag>>>,
}

/// The log of the coordinator with this number.
pub fn log_of(coordinator: u32) -> LogId {
    LogId(LogId::FIRST_STATE.0 + u64::from(coordinator % COORDINATORS))
}

impl Groups {
    /// Creates the coordinators over the stored states of this node's replicas.
    pub fn new(states: States) -> Groups {
        Groups { states, queues: Mutex::default(), caught_up: Mutex::default(), lags: Mutex::default() }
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

    /// The groups of the coordinators on this node, by the coordinator's number. Coordinators that
    /// this node doesn't lead are missing.
    pub async fn list_here(context: &Arc<NodeContext>) -> BTreeMap<u32, Vec<Listed>> {
        let mut asked = JoinSet::new();
        for number in 0..COORDINATORS {
            let context = Arc::clone(context);
            asked.spawn(async move { (number, context.groups.ask_number(&context, number, Request::List).await) });
        }
        let mut lists = BTreeMap::new();
        while let Some(answer) = asked.join_next().await {
            if let Ok((number, Ok(Ok(Answer::Groups(groups))))) = answer {
                lists.insert(number, groups);
            }
        }
        lists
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

/// The catalogue by which a group's coordinator translates between names and ids of topics.
///
/// A new coordinator may know less than the one before, above all just after its start. It would
/// miss the positions of new topics, or take a deleted topic for its successor. So it catches up
/// once in each term, and again if `is_enough` misses something.
///
/// # Errors
/// As [`Groups::ask`], and `no_leader` if group 0 doesn't answer.
pub async fn catalogue_for(
    context: &NodeContext,
    metadata: &Metadata,
    group: &str,
    is_enough: impl FnOnce(&Catalogue) -> bool,
) -> Result<Arc<Catalogue>, ErrorDetail> {
    let log = log_of(coordinator_of(group));
    let caught_up = || context.groups.caught_up.lock().expect("no holder panics");
    let mut is_enough = is_enough(&context.catalogue());
    // The term can change during the wait.
    loop {
        let term = lookup::leading_replica(context, log)?.1.term;
        if is_enough && caught_up().get(&log) == Some(&term) {
            return Ok(context.catalogue());
        }
        let done = metadata.catch_up(Instant::now()).await;
        done.map_err(|error| ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, error.message))?;
        caught_up().insert(log, term);
        is_enough = true;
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
