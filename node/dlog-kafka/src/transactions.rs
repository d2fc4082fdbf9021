//! Requests about transactional ids. This node must be the id's coordinator.

pub mod listing;
pub mod steps;

use super::Broker;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::transaction::ProducerEpoch;
use dlog_core::{MonotonicTime, ProducerId};
use dlog_groups::transactions::{self, Answer, TransactionError};
use dlog_node_coordinator::api;
use dlog_node_runtime::auth::{Operation, Permission};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{self, ApiKey};

/// Tells a client why the cluster has no transactions.
pub const NOT_ENABLED: &str =
    "transactions need a finished upgrade: run `dlog cluster finish-upgrade`";

/// A request that is being handled.
pub struct Call<'a> {
    pub broker: &'a Broker,
    pub key: ApiKey,
    pub version: i16,
}

impl Call<'_> {
    /// Sends a request to the id's coordinator, if the caller may.
    async fn ask(&self, request: transactions::Request) -> Result<Answer, ResponseError> {
        match api::transactions::ask(&self.broker.coordinators, &self.broker.caller, request).await
        {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                self.broker.age.note(&error);
                Err(number(&error))
            }
            Err(error) => Err(not_asked(&error)),
        }
    }

    fn connected(&self) -> MonotonicTime {
        self.broker.age.accepted(self.broker.context())
    }

    /// Returns the error code for a result, and counts the error.
    fn code<T>(&self, result: &Result<T, ResponseError>) -> i16 {
        let code = result
            .as_ref()
            .err()
            .map_or(0, |error| in_version(self.key, self.version, *error).code());
        self.broker.count_error(self.key, code);
        code
    }
}

/// Checks the caller's permission on a transactional id, and that the cluster has transactions.
///
/// # Errors
/// Kafka's error code; `NotCoordinator` if the node can't tell now.
pub async fn check_id(
    broker: &Broker,
    operation: Operation,
    id: &str,
) -> Result<(), ResponseError> {
    let allowed = broker.may(Permission::transactional_id(operation, id));
    allowed.map_err(|_| ResponseError::TransactionalIdAuthorizationFailed)
}

/// The sender of a request. A coordinator refuses negative numbers like any other wrong ones.
pub fn producer(id: messages::ProducerId, epoch: i16) -> ProducerEpoch {
    ProducerEpoch { id: ProducerId(id.0), epoch }
}

/// The error for a request that got no answer from a coordinator.
fn not_asked(error: &ErrorDetail) -> ResponseError {
    match error.code {
        // After a temporary error, clients would repeat the request forever.
        ErrorCode::Unsupported => ResponseError::InvalidRequest,
        ErrorCode::PermissionDenied | ErrorCode::Unauthenticated => {
            ResponseError::TransactionalIdAuthorizationFailed
        }
        _ => ResponseError::NotCoordinator,
    }
}

/// Kafka's error code for a coordinator's refusal, before [`in_version`].
pub fn number(error: &TransactionError) -> ResponseError {
    match error {
        TransactionError::InvalidId => ResponseError::InvalidRequest,
        TransactionError::InvalidTimeout(_) => ResponseError::InvalidTransactionTimeout,
        TransactionError::UnknownId => ResponseError::TransactionalIdNotFound,
        TransactionError::WrongProducerId => ResponseError::InvalidProducerIdMapping,
        TransactionError::Fenced => ResponseError::ProducerFenced,
        TransactionError::InvalidState => ResponseError::InvalidTxnState,
        TransactionError::NotRegistered => ResponseError::TransactionAbortable,
        TransactionError::TooLarge => ResponseError::PolicyViolation,
        TransactionError::Ending => ResponseError::ConcurrentTransactions,
        TransactionError::Late | TransactionError::NeedsProducerId => ResponseError::NotCoordinator,
    }
}

/// Replaces an error that clients don't expect in this version of this request.
pub fn in_version(key: ApiKey, version: i16, error: ResponseError) -> ResponseError {
    use ApiKey::{
        AddOffsetsToTxn, AddPartitionsToTxn, DescribeTransactions, EndTxn, InitProducerId,
        TxnOffsetCommit,
    };
    use ResponseError::{
        InvalidProducerIdMapping, ProducerFenced, TransactionAbortable, TransactionalIdNotFound,
    };
    match (error, key, version) {
        (TransactionalIdNotFound, DescribeTransactions, _)
        | (ProducerFenced, AddPartitionsToTxn | AddOffsetsToTxn | EndTxn, 2..)
        | (TransactionAbortable, TxnOffsetCommit, 4..)
        | (TransactionAbortable, ApiKey::Produce, 11..) => error,
        (ProducerFenced | InvalidProducerIdMapping, InitProducerId, 4..) => ProducerFenced,
        (ProducerFenced, ..) | (InvalidProducerIdMapping, InitProducerId, _) => {
            ResponseError::InvalidProducerEpoch
        }
        (TransactionalIdNotFound, ..) => InvalidProducerIdMapping,
        (TransactionAbortable, ..) => ResponseError::InvalidTxnState,
        (ResponseError::NotCoordinator, ApiKey::Produce, _) => ResponseError::NotEnoughReplicas,
        (ResponseError::NotCoordinator, ApiKey::FindCoordinator, _) => {
            ResponseError::CoordinatorNotAvailable
        }
        (ResponseError::ConcurrentTransactions, TxnOffsetCommit, _) => {
            ResponseError::CoordinatorLoadInProgress
        }
        _ => error,
    }
}
