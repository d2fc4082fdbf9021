//! InitProducerId: gives an idempotent producer its id.

use super::{Broker, errors};
use dlog_node::api::admin::allocate_producer_ids;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, InitProducerIdResponse, ProducerId};

pub async fn answer(broker: &Broker, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default().with_producer_id(ProducerId(-1)).with_producer_epoch(-1);
    if request.transactional_id.is_some() {
        // A permanent error is needed here: after a temporary one, clients would repeat the request
        // forever.
        return response.with_error_code(ResponseError::InvalidRequest.code());
    }
    if (request.producer_id.0 == -1) != (request.producer_epoch == -1) {
        return response.with_error_code(ResponseError::InvalidRequest.code());
    }
    match allocate_producer_ids(broker.context(), 1).await {
        Ok((first, _)) => response.with_producer_id(ProducerId(first.0)).with_producer_epoch(0),
        Err(error) => {
            broker.context().metrics().error(error.code);
            let number = match error.is_retryable() {
                true => ResponseError::CoordinatorLoadInProgress.code(),
                false => errors::number(&error),
            };
            broker.count_error(ApiKey::InitProducerId, number);
            response.with_error_code(number)
        }
    }
}
