//! Transactions for dlog's own clients. Any node checks the caller's permissions, and forwards the
//! request to the coordinator's node, which handles it with the same functions.

use super::{ask, list_here};
use crate::api::cuts;
use crate::api::groups::gathering::Part;
use crate::api::groups::{GroupApi, forwarded};
use crate::state::context::CoordinatorContext;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::COORDINATORS;
use dlog_core::transaction::{ProducerEpoch, TRANSACTIONAL_ID_BYTES_MAX};
use dlog_groups::transactions::{
    Answer, Described, Protocol, Request, TransactionError, TransactionState,
};
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::transactions_client::TransactionsClient;
use dlog_protocol::v1::{self, TransactionDescription};
use dlog_replication::Catalogue;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;

/// The calls about transactions. Clones share the node.
#[derive(Clone)]
pub struct TransactionApi {
    /// The coordinators of groups also keep the transactions.
    groups: GroupApi,
}

impl TransactionApi {
    /// It forwards requests if `groups` does.
    pub fn new(groups: GroupApi) -> TransactionApi {
        TransactionApi { groups }
    }

    pub fn context(&self) -> &Arc<CoordinatorContext> {
        self.groups.context()
    }

    /// Takes over a transactional id, or a new one if the request has none.
    ///
    /// # Errors
    /// Here and in all other calls: `unsupported`, `permission_denied`, and those of the
    /// coordinator.
    pub async fn init(
        &self,
        caller: &Caller,
        mut request: v1::InitTransactionsRequest,
    ) -> Result<v1::InitTransactionsResponse, ErrorDetail> {
        let id = request.transactional_id.get_or_insert_with(|| random_id(caller)).clone();
        self.check(caller, Operation::Write, &id).await?;
        if let Some(mut node) = self.coordinator(&id).await? {
            return forwarded(node.init(self.context().node.peers().request(request)).await);
        }
        let timeout = Duration::from_millis(request.timeout_ms.into());
        let producer = request.producer;
        let producer = producer.map(ProducerEpoch::try_from).transpose()?;
        match self
            .ask(Request::Init { id: id.clone(), timeout, producer, connected: None, spare: None })
            .await?
        {
            Answer::Producer(producer) => Ok(v1::InitTransactionsResponse {
                transactional_id: id,
                producer: Some(producer.into()),
                coordinator: self.context().node.node_id().0,
            }),
            _ => Err(unexpected()),
        }
    }

    /// Stages offsets at their group's coordinator.
    pub async fn add_positions(
        &self,
        caller: &Caller,
        request: v1::AddPositionsRequest,
    ) -> Result<v1::AddPositionsResponse, ErrorDetail> {
        self.check(caller, Operation::Write, &request.transactional_id).await?;
        let topics = request
            .positions
            .iter()
            .map(|position| &position.topic)
            .chain(request.topic_ids.keys());
        self.groups.check(caller, Operation::Read, &request.group, topics)?;
        match self.coordinator(&request.group).await? {
            Some(mut node) => {
                forwarded(node.add_positions(self.context().node.peers().request(request)).await)
            }
            None => self
                .groups
                .stage(required(request.producer)?, request)
                .await
                .map(|()| v1::AddPositionsResponse {}),
        }
    }

    /// Commits or aborts the caller's transaction.
    pub async fn end(
        &self,
        caller: &Caller,
        request: v1::EndTransactionRequest,
    ) -> Result<v1::EndTransactionResponse, ErrorDetail> {
        self.check(caller, Operation::Write, &request.transactional_id).await?;
        if let Some(mut node) = self.coordinator(&request.transactional_id).await? {
            return forwarded(node.end(self.context().node.peers().request(request)).await);
        }
        let end = Request::End {
            id: request.transactional_id,
            producer: required(request.producer)?,
            commits: request.commit,
            protocol: Protocol::New,
            awaits_markers: true,
            spare: None,
        };
        match self.ask(end).await? {
            Answer::Ended { next, is_complete } => Ok(v1::EndTransactionResponse {
                producer: Some(next.into()),
                complete: is_complete,
                coordinator: self.context().node.node_id().0,
            }),
            _ => Err(unexpected()),
        }
    }

    /// Lists the transactions that the caller may see.
    pub async fn list(
        &self,
        caller: &Caller,
        request: v1::ListTransactionsRequest,
    ) -> Result<v1::ListTransactionsResponse, ErrorDetail> {
        if !self.groups.passes_on() {
            return Ok(own_list(self.context(), request.all).await);
        }
        let list = |context: Arc<CoordinatorContext>, node| async move {
            let listed = if node == context.node.node_id() {
                own_list(&context, request.all).await
            } else {
                let mut node = context.node.peers().transactions(node).ok()?;
                forwarded(node.list(context.node.peers().request(request)).await).ok()?
            };
            Some(Part { items: listed.transactions, coordinators: listed.coordinators })
        };
        let sees = |id: &str| {
            self.context().node.auth().is_open()
                || caller.has(Permission::transactional_id(Operation::Describe, id))
        };
        let seen =
            self.groups.gather(list).await?.into_iter().filter(|it| sees(&it.transactional_id));
        let by_id =
            BTreeMap::from_iter(seen.map(|it| (it.transactional_id.clone(), visible(caller, it))));
        let transactions = by_id.into_values().collect();
        let coordinators = (0..COORDINATORS).collect();
        Ok(v1::ListTransactionsResponse { transactions, coordinators })
    }

    /// Describes an id's latest transaction.
    pub async fn describe(
        &self,
        caller: &Caller,
        request: v1::DescribeTransactionRequest,
    ) -> Result<v1::DescribeTransactionResponse, ErrorDetail> {
        let id = request.transactional_id.clone();
        self.check(caller, Operation::Describe, &id).await?;
        let described = match self.coordinator_of_known(&id).await? {
            Some(mut node) => {
                forwarded(node.describe(self.context().node.peers().request(request)).await)?
                    .transaction
            }
            None => Some(self.ask_for_description(Request::Describe { id }).await?),
        };
        Ok(v1::DescribeTransactionResponse { transaction: described.map(|it| visible(caller, it)) })
    }

    /// Aborts an id's open transaction, for an operator or a user of the id.
    ///
    /// # Errors
    /// Also `unsafe_refused` if the latest transaction is committing or committed.
    pub async fn abort(
        &self,
        caller: &Caller,
        request: v1::AbortTransactionRequest,
    ) -> Result<v1::AbortTransactionResponse, ErrorDetail> {
        let id = request.transactional_id.clone();
        let needed =
            if caller.has(Permission::OPERATOR) { Operation::Describe } else { Operation::Write };
        self.check(caller, needed, &id).await?;
        let described = match self.coordinator_of_known(&id).await? {
            Some(mut node) => {
                forwarded(node.abort(self.context().node.peers().request(request)).await)?
                    .transaction
            }
            None => Some(self.ask_for_description(Request::Abort { id }).await?),
        };
        if let Some(v1::TransactionState::Committing | v1::TransactionState::Committed) =
            described.as_ref().map(|it| it.state())
        {
            let text = "the transaction is already committed, so readers may have seen its records";
            return Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
        }
        Ok(v1::AbortTransactionResponse { transaction: described.map(|it| visible(caller, it)) })
    }

    /// Answers another node that checks a batch's transaction here.
    ///
    /// # Errors
    /// `wrong_cluster`, and those of the coordinator.
    pub async fn check_transaction(
        &self,
        request: v1::CheckTransactionRequest,
    ) -> Result<v1::CheckTransactionResponse, ErrorDetail> {
        let context = self.groups.context();
        context.node.check_cluster(&request.cluster_id)?;
        super::targets::answer_check(context, request).await
    }

    /// Writes another node's marker to a partition or group here.
    ///
    /// # Errors
    /// `wrong_cluster`, and those of the log.
    pub async fn write_marker(
        &self,
        request: v1::WriteMarkerRequest,
    ) -> Result<v1::WriteMarkerResponse, ErrorDetail> {
        let context = self.groups.context();
        context.node.check_cluster(&request.cluster_id)?;
        super::targets::answer_marker(context, request).await
    }

    /// Does this node's part of a cut that another node takes.
    ///
    /// # Errors
    /// `wrong_cluster`, and those of the step.
    pub async fn cut_step(
        &self,
        request: v1::CutStepRequest,
    ) -> Result<v1::CutStepResponse, ErrorDetail> {
        let context = self.groups.context();
        context.node.check_cluster(&request.cluster_id)?;
        cuts::steps::answer(context, request).await
    }

    /// See [`cuts::take`].
    pub async fn cut(
        &self,
        caller: &Caller,
        request: v1::CutRequest,
    ) -> Result<v1::CutResponse, ErrorDetail> {
        cuts::take(&self.groups, caller, request).await
    }

    /// Checks what every call about one id needs, before it is forwarded.
    async fn check(
        &self,
        caller: &Caller,
        operation: Operation,
        id: &str,
    ) -> Result<(), ErrorDetail> {
        if !(1..=TRANSACTIONAL_ID_BYTES_MAX).contains(&id.len()) {
            return Err(refusal(&TransactionError::InvalidId));
        }
        caller.may(Permission::transactional_id(operation, id))
    }

    /// A client of the node that coordinates an id or a group; `None` if that is this node.
    async fn coordinator(
        &self,
        name: &str,
    ) -> Result<Option<TransactionsClient<Channel>>, ErrorDetail> {
        let node = self.groups.other_node(name).await?;
        node.map(|node| self.context().node.peers().transactions(node)).transpose()
    }

    /// As [`TransactionApi::coordinator`], without creating the coordinators for an unknown id.
    async fn coordinator_of_known(
        &self,
        id: &str,
    ) -> Result<Option<TransactionsClient<Channel>>, ErrorDetail> {
        if self.groups.is_unused().await? {
            return Err(refusal(&TransactionError::UnknownId));
        }
        self.coordinator(id).await
    }

    /// Sends a request, whose permission is checked, to its coordinator on this node.
    async fn ask(&self, request: Request) -> Result<Answer, ErrorDetail> {
        let context = self.context();
        ask(context, &Caller::node(context.node.auth()), request)
            .await?
            .map_err(|error| refusal(&error))
    }

    async fn ask_for_description(
        &self,
        request: Request,
    ) -> Result<TransactionDescription, ErrorDetail> {
        match self.ask(request).await? {
            Answer::Described(described) => {
                Ok(description(&self.context().node.catalogue(), described))
            }
            _ => Err(unexpected()),
        }
    }
}

/// An id that no other producer has, and that the caller owns without a grant.
fn random_id(caller: &Caller) -> String {
    let separator = if caller.name().is_empty() { "" } else { "." };
    format!(
        "{}{separator}dlog-{:016x}",
        caller.name(),
        dlog_node_runtime::base::random::random_seed()
    )
}

fn required(producer: Option<v1::TransactionProducer>) -> Result<ProducerEpoch, ErrorDetail> {
    producer.ok_or_else(|| invalid_argument("`producer` is missing; Init returns it"))?.try_into()
}

/// The transactions whose coordinators are on this node.
async fn own_list(context: &Arc<CoordinatorContext>, all: bool) -> v1::ListTransactionsResponse {
    let lists = list_here(context, &Caller::node(context.node.auth()), all, None).await;
    let coordinators = lists.keys().copied().collect();
    let catalogue = context.node.catalogue();
    let transactions =
        lists.into_values().flatten().map(|described| description(&catalogue, described)).collect();
    v1::ListTransactionsResponse { transactions, coordinators }
}

fn description(catalogue: &Catalogue, described: Described) -> TransactionDescription {
    let state = match described.state {
        TransactionState::Empty => v1::TransactionState::Empty,
        TransactionState::Open => v1::TransactionState::Open,
        TransactionState::Committing => v1::TransactionState::Committing,
        TransactionState::Aborting => v1::TransactionState::Aborting,
        TransactionState::Committed => v1::TransactionState::Committed,
        TransactionState::Aborted => v1::TransactionState::Aborted,
    };
    let named = described.partitions.iter().filter_map(|(topic, index)| {
        Some(v1::TransactionPartition {
            topic: catalogue.topic(*topic)?.name.to_string(),
            partition: index.0,
        })
    });
    let mut partitions = Vec::from_iter(named);
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    TransactionDescription {
        transactional_id: described.id,
        producer: Some(described.producer.into()),
        state: state.into(),
        age_ms: described
            .began_ms
            .map(|began| wall_clock().0.saturating_sub(began).max(0).unsigned_abs()),
        timeout_ms: u32::try_from(described.timeout.as_millis()).unwrap_or(u32::MAX),
        partitions,
        groups: described.groups,
    }
}

/// Removes the topics and groups that the caller may not see.
fn visible(caller: &Caller, mut described: TransactionDescription) -> TransactionDescription {
    described.partitions.retain(|partition| caller.sees_topic(&partition.topic));
    described.groups.retain(|group| caller.sees_group(group));
    described
}

/// Converts a coordinator's error to the error for a client.
pub(crate) fn refusal(error: &TransactionError) -> ErrorDetail {
    let code = match error {
        TransactionError::InvalidId
        | TransactionError::InvalidTimeout(_)
        | TransactionError::InvalidState
        | TransactionError::NotRegistered
        | TransactionError::TooLarge => ErrorCode::InvalidArgument,
        TransactionError::UnknownId | TransactionError::WrongProducerId => {
            ErrorCode::UnknownProducerId
        }
        TransactionError::Fenced => ErrorCode::InvalidProducerEpoch,
        TransactionError::Ending => ErrorCode::NotYetAvailable,
        TransactionError::Late | TransactionError::NeedsProducerId => ErrorCode::Internal,
    };
    ErrorDetail::rejected(code, Stage::Service, error.to_string())
}

fn unexpected() -> ErrorDetail {
    let text = "unexpected response from the transaction coordinator; this is a bug in dlog";
    ErrorDetail::unknown(ErrorCode::Internal, Stage::Service, text)
}
