//! InitProducerId without a transactional id: gives an idempotent producer its id.

use super::{Broker, errors, transactions};
use dlog_core::transaction::ProducerEpoch;
use dlog_node::api::admin::allocate_producer_ids;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, InitProducerIdResponse, ProducerId};

pub async fn answer(broker: &Broker, request: &InitProducerIdRequest) -> InitProducerIdResponse {
    let response =
        InitProducerIdResponse::default().with_producer_id(ProducerId(-1)).with_producer_epoch(-1);
    if let Err(error) = present(request) {
        return response.with_error_code(error.code());
    }
    match allocate_producer_ids(broker.context(), 1).await {
        Ok((first, _)) => response.with_producer_id(ProducerId(first.0)).with_producer_epoch(0),
        Err(error) => {
            broker.context().metrics().error(error.code);
            let number = if error.is_retryable() {
                ResponseError::CoordinatorLoadInProgress.code()
            } else {
                errors::number(&error)
            };
            broker.count_error(ApiKey::InitProducerId, number);
            response.with_error_code(number)
        }
    }
}

/// The producer id and epoch that the sender has had so far.
///
/// # Errors
/// If it names only one of them.
pub fn present(request: &InitProducerIdRequest) -> Result<Option<ProducerEpoch>, ResponseError> {
    match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => Ok(None),
        (-1, _) | (_, -1) => Err(ResponseError::InvalidRequest),
        _ => Ok(Some(transactions::producer(request.producer_id, request.producer_epoch))),
    }
}
