//! DescribeCluster: lists the nodes that are up, and names the leader of group 0 as the controller.

use super::{Broker, authorized, metadata, topic_ids};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{ApiKey, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

/// Kafka's endpoint type for brokers. Older versions of the request have no other type.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub fn answer(broker: &Broker, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    if request.endpoint_type != BROKERS {
        let error = match request.endpoint_type {
            CONTROLLERS => ResponseError::MismatchedEndpointType.code(),
            _ => ResponseError::UnsupportedEndpointType.code(),
        };
        broker.count_error(ApiKey::DescribeCluster, error);
        let text = StrBytes::from_static_str(
            "every node serves clients: there are no separate controllers",
        );
        return DescribeClusterResponse::default()
            .with_error_code(error)
            .with_error_message(Some(text));
    }
    let context = broker.context();
    let node = |node: MetadataResponseBroker| {
        let described = DescribeClusterBroker::default().with_broker_id(node.node_id);
        described.with_host(node.host).with_port(node.port).with_rack(node.rack)
    };
    let controller = metadata::controller(broker);
    let brokers = metadata::brokers(context, &context.catalogue(), &[controller].into());
    let mut answer = DescribeClusterResponse::default();
    if request.include_cluster_authorized_operations {
        answer.cluster_authorized_operations = authorized::on_cluster(broker);
    }
    answer
        .with_endpoint_type(BROKERS)
        .with_cluster_id(StrBytes::from_string(topic_ids::cluster_text(context.cluster_id())))
        .with_controller_id(controller)
        .with_brokers(brokers.into_iter().map(node).collect())
}
