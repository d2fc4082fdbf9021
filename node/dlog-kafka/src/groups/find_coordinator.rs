//! FindCoordinator: tells which node coordinates a consumer group or a transactional id.

use crate::metadata::{broker_id, endpoint};
use crate::request::Fault;
use crate::{Broker, redirect, transactions};
use dlog_core::NodeId;
use dlog_core::error::ErrorCode;
use dlog_node_coordinator::api::groups::{finding, partition_of};
use dlog_node_runtime::auth::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{ApiKey, BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

/// Kafka's key type for consumer groups.
const GROUP: i8 = 0;
/// Kafka's key type for transactional ids.
const TRANSACTION: i8 = 1;
/// From this version on, a request can name several keys.
const SEVERAL_SINCE: i16 = 4;

pub async fn answer(
    broker: &Broker,
    request: FindCoordinatorRequest,
    version: i16,
) -> Result<FindCoordinatorResponse, Fault> {
    let answer = find_all(broker, request, version).await;
    let mut errors =
        answer.coordinators.iter().map(|found| found.error_code).chain([answer.error_code]);
    errors.try_for_each(|error| redirect::check_repeatable(broker, error))?;
    Ok(answer)
}

async fn find_all(
    broker: &Broker,
    request: FindCoordinatorRequest,
    version: i16,
) -> FindCoordinatorResponse {
    let kind = request.key_type;
    let response = FindCoordinatorResponse::default();
    if version >= SEVERAL_SINCE {
        let mut found = Vec::new();
        for key in request.coordinator_keys {
            let coordinator = Coordinator::default().with_node_id(BrokerId(-1)).with_port(-1);
            found.push(match find(broker, &key, kind).await {
                Ok((node, host, port)) => {
                    coordinator.with_node_id(node).with_host(host).with_port(port)
                }
                Err(error) => {
                    coordinator.with_error_code(error.code()).with_error_message(why(kind, error))
                }
            });
            let last = found.last_mut().expect("just pushed");
            last.key = key;
        }
        return response.with_coordinators(found);
    }
    match find(broker, &request.key, kind).await {
        Ok((node, host, port)) => response.with_node_id(node).with_host(host).with_port(port),
        Err(error) => {
            let response =
                response.with_error_code(error.code()).with_error_message(why(kind, error));
            response.with_node_id(BrokerId(-1)).with_port(-1)
        }
    }
}

/// The text that explains an error to the client.
fn why(kind: i8, error: ResponseError) -> Option<StrBytes> {
    let text = match (kind, error) {
        (TRANSACTION, ResponseError::InvalidRequest) => transactions::NOT_ENABLED,
        (_, ResponseError::InvalidRequest) => {
            "dlog has coordinators only for consumer groups and transactions"
        }
        _ => return None,
    };
    Some(StrBytes::from_static_str(text))
}

async fn find(
    broker: &Broker,
    key: &str,
    kind: i8,
) -> Result<(BrokerId, StrBytes, i32), ResponseError> {
    let found = leader(broker, key, kind).await;
    let place = found.and_then(|node| {
        let (host, port) =
            endpoint(broker.context(), node).ok_or(ResponseError::CoordinatorNotAvailable)?;
        Ok((broker_id(node), StrBytes::from_string(host), port))
    });
    place.inspect_err(|error| broker.count_error(ApiKey::FindCoordinator, error.code()))
}

/// The node that leads the log of the key's coordinator.
async fn leader(broker: &Broker, key: &str, kind: i8) -> Result<NodeId, ResponseError> {
    match kind {
        GROUP => super::check_permission(broker, ApiKey::FindCoordinator, key)?,
        TRANSACTION => {
            let checked = transactions::check_id(broker, Operation::Describe, key).await;
            checked.map_err(|error| transactions::in_version(ApiKey::FindCoordinator, 0, error))?;
        }
        _ => return Err(ResponseError::InvalidRequest),
    }
    let found = finding::node_of(&broker.coordinators, &broker.metadata, partition_of(key).0).await;
    found.map_err(|error| {
        tracing::warn!(%error, "a consumer group or transactional id has no coordinator");
        let is_old = error.code == ErrorCode::Unsupported;
        if is_old {
            ResponseError::UnsupportedVersion
        } else {
            ResponseError::CoordinatorNotAvailable
        }
    })
}
