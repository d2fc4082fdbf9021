//! The server side of Kafka's protocol.
//!
//! A `connection` handles one request at a time; only Produce requests overlap (`pipeline`).
//! `shape` checks a request before memory is allocated for it. `apis` lists the supported requests,
//! and each has a file of its own. They reach the node through [`dlog_node::api`] and the handles
//! of its replicas, like dlog's own protocol.
//!
//! The tests that send requests need the listeners, so they are in `dlog-server/src/kafka_tests`.

mod acls;
mod age;
mod alter_configs;
mod alteration;
pub mod api_versions;
pub mod apis;
mod authorized;
mod broker_configs;
mod budget;
mod configs;
mod connection;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod dispatch;
mod dropped_versions;
mod elect_leaders;
mod errors;
mod fetch;
mod fetch_answer;
mod framing;
mod group_configs;
mod groups;
mod handlers;
mod incremental_alter_configs;
mod leader_epochs;
mod list_offsets;
mod metadata;
mod order;
mod pace;
mod partitions;
mod passwords;
mod pipeline;
mod produce;
mod producer_id;
mod queues;
mod quotas;
mod reassignments;
mod redirect;
pub mod repeats;
pub mod request;
mod sasl;
pub mod shape;
pub mod stats;
pub mod topic_ids;
mod topic_list;
mod transactions;

pub use connection::{Connection, begins_request};
pub use pipeline::REQUESTS_MAX;

use age::Age;
use budget::Budget;
use dlog_core::ErrorCode;
use dlog_core::error::ErrorDetail;
use dlog_core::{PartitionIndex, Term};
use dlog_node::api::cluster::metadata::Metadata;
use dlog_node::api::{NodeContext, ReplicaHandle, lookup};
use dlog_node_coordinator::CoordinatorContext;
use dlog_node_coordinator::api::groups::GroupApi;
use dlog_node_coordinator::api::queues::QueueApi;
use dlog_node_runtime::auth::{Caller, Direction, Operation, Permission};
use dlog_protocol::TopicRef;
use errors::KafkaError;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;
use std::time::Instant;
use tokio_util::sync::CancellationToken;

/// Answers the requests of Kafka clients on a running node. Clones share all state.
#[derive(Clone)]
pub struct Broker {
    coordinators: Arc<CoordinatorContext>,
    /// Cancelled when the listener closes, so that waiting requests end.
    closing: CancellationToken,
    metadata: Arc<Metadata>,
    queues: Arc<QueueApi>,
    share_sessions: queues::sessions::Sessions,
    /// The memory of the request that it answers. A connection sets this in its own clone.
    budget: Budget,
    /// Whose request it answers. A connection sets this in its own clone.
    caller: Caller,
    /// The age of the request's connection, which sets this in its own clone.
    age: Arc<Age>,
    /// The request that it answers, if a refusal of that may be held.
    paced: Option<Arc<pace::Paced>>,
}

impl Broker {
    /// Creates the broker of one listener.
    pub fn new(
        coordinators: Arc<CoordinatorContext>,
        metadata: Arc<Metadata>,
        closing: CancellationToken,
    ) -> Broker {
        let context = coordinators.node();
        let budget = Budget::new(context.memory().requests.reservation());
        let age = Arc::new(Age::new(Instant::now()));
        let queues = QueueApi::new(GroupApi::for_clients(
            Arc::clone(&coordinators),
            Arc::clone(&metadata),
            closing.clone(),
        ));
        let share_sessions = queues::sessions::Sessions::default();
        Broker {
            paced: None,
            caller: Caller::anonymous(context.auth()),
            coordinators,
            closing,
            metadata,
            queues,
            share_sessions,
            budget,
            age,
        }
    }

    fn context(&self) -> &Arc<NodeContext> {
        self.coordinators.node()
    }

    /// Returns this node's replica of a partition and its term, if it leads and the caller may do
    /// `operation`. `epoch` is the leader epoch that the client knows.
    ///
    /// # Errors
    /// Kafka's error code.
    fn leading(
        &self,
        operation: Operation,
        topic: &TopicName,
        index: i32,
        epoch: i32,
    ) -> Result<(Arc<ReplicaHandle>, Term), i16> {
        let context = self.context();
        let name = topic.parse().map_err(|_| ResponseError::UnknownTopicOrPartition.code())?;
        let index = PartitionIndex(u32::try_from(index).unwrap_or(u32::MAX));
        let catalogue = context.catalogue();
        let found = lookup::topic_for(&self.caller, operation, &catalogue, &TopicRef::Name(name))
            .and_then(|topic| lookup::partition(&catalogue, topic, index))
            .and_then(|partition| context.leading_replica(partition.log));
        let (replica, progress) = found.map_err(|error| self.number(&error))?;
        match fetch::wrong_epoch(epoch, progress.term) {
            Some(error) => Err(error.code()),
            None => Ok((replica, progress.term)),
        }
    }

    /// Checks a permission of the caller.
    ///
    /// # Errors
    /// Kafka's error for this kind of resource, and the reason.
    fn may(&self, permission: Permission<'_>) -> Result<(), KafkaError> {
        self.caller
            .may(permission)
            .map_err(|error| (errors::denied(permission.resource).code(), error.message))
    }

    /// Counts bytes against the caller's quota. Returns the milliseconds that it must wait.
    fn throttle_ms(&self, direction: Direction, bytes: usize) -> i32 {
        i32::try_from(self.caller.charge(direction, bytes).as_millis()).unwrap_or(i32::MAX)
    }

    /// Counts an error that a client gets, and returns Kafka's code for it.
    fn number(&self, error: &ErrorDetail) -> i16 {
        self.context().metrics().error(error.code);
        errors::number(error)
    }

    /// As [`Broker::number`], for a failed read. Consumers try again after a storage error.
    fn number_of_read(&self, error: &ErrorDetail) -> i16 {
        let number = self.number(error);
        if error.code == ErrorCode::Unavailable {
            ResponseError::KafkaStorageError.code()
        } else {
            number
        }
    }

    /// Returns the error code and text for the result of a request, and counts the error.
    fn code_and_text(&self, key: ApiKey, done: Result<(), KafkaError>) -> (i16, Option<StrBytes>) {
        let Err((error, text)) = done else { return (0, None) };
        self.count_error(key, error);
        (error, Some(StrBytes::from_string(text)))
    }

    /// Counts an error that a client gets. The code 0 is no error.
    fn count_error(&self, key: ApiKey, error: i16) {
        stats::count_error(&self.context().metrics().kafka, key, error);
        if error != 0
            && let Some(paced) = &self.paced
        {
            paced.note_error();
        }
    }
}
