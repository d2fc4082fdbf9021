//! FindCoordinator: tells which node coordinates a consumer group.

use crate::kafka::Broker;
use crate::kafka::metadata::{broker_id, endpoint};
use dlog_core::NodeId;
use dlog_core::error::ErrorCode;
use dlog_node::api::groups::{finding, partition_of};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{ApiKey, BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

/// Kafka's key type for consumer groups. The other types are for transactions, which dlog doesn't
/// support yet.
const GROUP: i8 = 0;
/// From this version on, a request can name several groups.
const SEVERAL_SINCE: i16 = 4;
pub async fn answer(broker: &Broker, request: FindCoordinatorRequest, version: i16) -> FindCoordinatorResponse {
    let kind = request.key_type;
    let response = FindCoordinatorResponse::default();
    if version >= SEVERAL_SINCE {
        let mut found = Vec::new();
        for key in request.coordinator_keys {
            let coordinator = Coordinator::default().with_node_id(BrokerId(-1)).with_port(-1);
            found.push(match find(broker, &key, kind).await {
                Ok((node, host, port)) => coordinator.with_node_id(node).with_host(host).with_port(port),
                Err(error) => coordinator.with_error_code(error.code()).with_error_message(why(kind)),
            });
            let last = found.last_mut().expect("just pushed");
            last.key = key;
        }
        return response.with_coordinators(found);
    }
    match find(broker, &request.key, kind).await {
        Ok((node, host, port)) => response.with_node_id(node).with_host(host).with_port(port),
        Err(error) => {
            let response = response.with_error_code(error.code()).with_error_message(why(kind));
            response.with_node_id(BrokerId(-1)).with_port(-1)
        }
    }
}

/// The text that explains an error to the client.
fn why(kind: i8) -> Option<StrBytes> {
    (kind != GROUP).then(|| StrBytes::from_static_str("dlog has no transactions yet"))
}

async fn find(broker: &Broker, group: &str, kind: i8) -> Result<(BrokerId, StrBytes, i32), ResponseError> {
    let found = if kind == GROUP { leader(broker, group).await } else { Err(ResponseError::InvalidRequest) };
    let place = found.and_then(|node| {
        let (host, port) = endpoint(broker.context(), node).ok_or(ResponseError::CoordinatorNotAvailable)?;
        Ok((broker_id(node), StrBytes::from_string(host), port))
    });
    place.inspect_err(|error| broker.count_error(ApiKey::FindCoordinator, error.code()))
}

/// The node that leads the log of the group's coordinator.
async fn leader(broker: &Broker, group: &str) -> Result<NodeId, ResponseError> {
    super::check_permission(broker, ApiKey::FindCoordinator, group)?;
    let found = finding::node_of(broker.context(), &broker.metadata, partition_of(group).0).await;
    found.map_err(|error| {
        tracing::warn!(%error, "a consumer group has no coordinator");
        let is_old = error.code == ErrorCode::Unsupported;
        if is_old { ResponseError::UnsupportedVersion } else { ResponseError::CoordinatorNotAvailable }
    })
}
