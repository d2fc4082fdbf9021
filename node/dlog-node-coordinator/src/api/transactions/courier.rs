//! The task that takes checks to coordinators, markers to partitions and groups, and burials to
//! partitions. Each errand is one call, to this node or another, and is not repeated here: its
//! sender does that.

use super::targets::{self, Checked};
use crate::api::groups::GroupApi;
use crate::api::queues::{QueueApi, dead_letters};
use crate::state::context::CoordinatorContext;
use crate::state::log_of;
use dlog_consensus::retry_transactional;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::transaction::{Check, CheckId, Marker};
use dlog_core::{LogId, NodeId};
use dlog_groups::message::Message;
use dlog_groups::transactions::{self, Target, TransactionError};
use dlog_groups::{Request, coordinator_of, queue};
use dlog_node::api::cluster::metadata::Metadata;
use dlog_node_runtime::shard::errands::Errand;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

/// The longest call. By then its sender has given up, or has sent the errand again.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

struct Courier {
    context: Arc<CoordinatorContext>,
    metadata: Metadata,
    queues: Arc<QueueApi>,
    /// The leaders of logs without a replica here, until a call fails. Finding one asks all nodes.
    leaders: Mutex<BTreeMap<LogId, NodeId>>,
}

/// Runs until the node stops.
pub async fn run(context: Arc<CoordinatorContext>) {
    let Some(mut queue) = context.node.replicas().errands.take_queue() else { return };
    let queues = QueueApi::new(GroupApi::for_peers(Arc::clone(&context)));
    let courier = Arc::new(Courier {
        metadata: Metadata::new(Arc::clone(&context.node)),
        context,
        queues,
        leaders: Mutex::default(),
    });
    let mut calls = JoinSet::new();
    while let Some(errand) = queue.recv().await {
        while calls.try_join_next().is_some() {}
        match errand {
            Errand::Leads(log) => courier.context.groups.start(&courier.context.node, log),
            Errand::Check { log, id, check } => {
                drop(calls.spawn(Arc::clone(&courier).check_partition(log, id, check)))
            }
            Errand::Messages(log, messages) => {
                for message in messages {
                    calls.spawn(Arc::clone(&courier).deliver(log, message));
                }
            }
        }
    }
}

impl Courier {
    async fn check_partition(self: Arc<Self>, log: LogId, id: CheckId, check: Check) {
        let partition = self
            .context
            .node
            .catalogue()
            .partition_of_log(log)
            .map(|info| (info.topic, info.index));
        let checked = match partition {
            Some(partition) => self.check(check, Target::Partition(partition)).await,
            None => Err(unknown_leader()),
        };
        let result = checked.map_err(|error| {
            retry_transactional(&format!(
                "the transaction's coordinator can't be asked ({})",
                error.message
            ))
        });
        if let Some(replica) = self.context.node.find_replica(log) {
            replica.checked(
                id,
                result.and_then(|checked| checked.map_err(|error| batch_error(&error))),
            );
        }
    }

    async fn deliver(self: Arc<Self>, from: LogId, message: Message) {
        let result = match message {
            Message::Decided(decision) => {
                return self.context.node.metrics().transactions[decision as usize].add(1);
            }
            Message::Expired { group, topics } => {
                return tracing::warn!(
                    ?group,
                    ?topics,
                    "offsets of a group have expired (offsets.retention.minutes)"
                );
            }
            Message::GivenUp { queue, span, fate } => {
                return dead_letters::log_given_up(&self.context, &queue, span, &fate);
            }
            Message::Bury(burial) => {
                let Some(partition) = burial.runs.first().map(|run| run.span.partition()) else {
                    return;
                };
                let result = self.queues.bury(&burial).await.map_err(|error| error.message);
                Request::Queue(Box::new(queue::Request::Buried {
                    queue: burial.queue,
                    partition,
                    id: burial.id,
                    result,
                }))
            }
            Message::Check { id, check, group } => {
                let result = self
                    .check(check, Target::Group(group))
                    .await
                    .unwrap_or(Err(TransactionError::Ending));
                Request::Checked { id, result }
            }
            Message::Marker { id, marker, target } => {
                let result = self.mark(marker, target.clone()).await;
                if let Err(error) = &result {
                    tracing::debug!(id, ?target, %error, "a marker will be sent again");
                }
                Request::Transaction(transactions::Request::Marked {
                    id,
                    marker,
                    target,
                    is_acknowledged: result.is_ok(),
                })
            }
        };
        self.context.groups.tell(&self.context.node, from, result);
    }

    async fn check(&self, check: Check, target: Target) -> Result<Checked, ErrorDetail> {
        let context = &*self.context;
        let log = log_of(coordinator_of(&check.transactional_id));
        let result = match self.other_leader(log).await? {
            None => in_time(targets::check_here(context, check, target)).await,
            Some(node) => {
                let request = targets::check_request(&check, target);
                context
                    .node
                    .peers()
                    .check_transaction(node, request, CALL_TIMEOUT)
                    .await
                    .map(targets::checked)
            }
        };
        result.inspect_err(|_| self.forget_leader(log))
    }

    async fn mark(&self, marker: Marker, target: Target) -> Result<(), ErrorDetail> {
        let context = &*self.context;
        let catalogue = self.context.node.catalogue();
        let log = match &target {
            Target::Partition((topic, _)) if catalogue.was_topic_deleted(*topic) => return Ok(()),
            Target::Partition((topic, index)) => {
                catalogue.partition(*topic, *index).ok_or_else(unknown_leader)?.log
            }
            Target::Group(group) => log_of(coordinator_of(group)),
        };
        let result = match self.other_leader(log).await? {
            None => in_time(targets::mark_here(context, marker, target)).await,
            Some(node) => {
                context
                    .node
                    .peers()
                    .write_marker(node, targets::marker_request(marker, target), CALL_TIMEOUT)
                    .await
            }
        };
        result.inspect_err(|_| self.forget_leader(log))
    }

    /// The node that leads a log; `None` if that is this one.
    async fn other_leader(&self, log: LogId) -> Result<Option<NodeId>, ErrorDetail> {
        let known = || self.leaders.lock().expect("no holder panics").get(&log).copied();
        let leader = match self.metadata.own_hint(log).map(|(node, _)| node).or_else(known) {
            Some(leader) => leader,
            None => {
                let catalogue = self.context.node.catalogue();
                let leader = self.metadata.leader_of(log).await.ok_or_else(unknown_leader)?;
                let mut leaders = self.leaders.lock().expect("no holder panics");
                leaders.retain(|log, _| catalogue.partition_of_log(*log).is_some());
                leaders.insert(log, leader);
                leader
            }
        };
        Ok(Some(leader).filter(|leader| *leader != self.context.node.node_id()))
    }

    fn forget_leader(&self, log: LogId) {
        self.leaders.lock().expect("no holder panics").remove(&log);
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T, ErrorDetail>>) -> Result<T, ErrorDetail> {
    let late = |_| {
        ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, "no majority answered in time")
    };
    tokio::time::timeout(CALL_TIMEOUT, call).await.map_err(late)?
}

fn unknown_leader() -> ErrorDetail {
    ErrorDetail::rejected(
        ErrorCode::NoLeader,
        Stage::Service,
        "a partition or coordinator of the transaction has no known leader",
    )
}

/// A coordinator's refusal as the error of a batch. The stage tells it from the partition's own.
fn batch_error(error: &TransactionError) -> ErrorDetail {
    let code = match error {
        TransactionError::Fenced => ErrorCode::InvalidProducerEpoch,
        TransactionError::WrongProducerId => ErrorCode::UnknownProducerId,
        TransactionError::NotRegistered | TransactionError::TooLarge => ErrorCode::InvalidArgument,
        _ => {
            return retry_transactional(
                "the producer's previous transaction hasn't ended in all of its partitions",
            );
        }
    };
    ErrorDetail::rejected(code, Stage::Apply, error.to_string())
}
