//! Dispatches the requests that don't need the state of the connection to their handlers.

use super::repeats::Distinct;
use super::request::{EncodedResponse, Fault, Request};
use super::{
    Broker, acls, alter_configs, api_versions, create_partitions, create_topics, delete_records, delete_topics,
    describe_cluster, describe_configs, describe_log_dirs, describe_producers, describe_quorum,
    describe_topic_partitions, elect_leaders, incremental_alter_configs, leader_epochs, list_offsets, metadata, quotas,
    reassignments,
};
use kafka_protocol::messages::ApiKey;

/// Decodes a request, and encodes the answer that the given expression returns.
macro_rules! reply {
    ($request:ident, $asked:ident => $answer:expr) => {{
        let $asked = $request.decode()?;
        let answer = $answer;
        $request.answer(&answer).map(Some)
    }};
}

/// Answers a request. Returns `None` if it is for a coordinator.
///
/// # Errors
/// If the request can't be decoded.
pub async fn answer(broker: &Broker, request: &mut Request) -> Result<Option<EncodedResponse>, Fault> {
    let version = request.version();
    match request.key() {
        ApiKey::Metadata => {
            let client = api_versions::printable(request.client_id().unwrap_or_default());
            reply!(request, asked => metadata::answer(broker, Distinct::distinct(asked), version, &client).await)
        }
        ApiKey::ListOffsets => {
            reply!(request, asked => list_offsets::answer(broker, Distinct::distinct(asked), version).await)
        }
        ApiKey::OffsetForLeaderEpoch => reply!(request, asked => leader_epochs::answer(broker, asked).await),
        ApiKey::DescribeProducers => {
            reply!(request, asked => describe_producers::answer(broker, Distinct::distinct(asked)).await)
        }
        ApiKey::CreateTopics => reply!(request, asked => create_topics::answer(broker, asked, version).await),
        ApiKey::CreatePartitions => reply!(request, asked => create_partitions::answer(broker, asked).await),
        ApiKey::DeleteRecords => reply!(request, asked => delete_records::answer(broker, asked).await),
        ApiKey::DeleteTopics => reply!(request, asked => delete_topics::answer(broker, asked, version).await),
        ApiKey::DescribeConfigs => {
            reply!(request, asked => describe_configs::answer(broker, Distinct::distinct(asked), version).await)
        }
        ApiKey::AlterConfigs => reply!(request, asked => alter_configs::answer(broker, asked).await),
        ApiKey::IncrementalAlterConfigs => {
            reply!(request, asked => incremental_alter_configs::answer(broker, asked).await)
        }
        ApiKey::DescribeLogDirs => reply!(request, asked => describe_log_dirs::answer(broker, asked)),
        ApiKey::DescribeCluster => reply!(request, asked => describe_cluster::answer(broker, &asked)),
        ApiKey::DescribeTopicPartitions => {
            reply!(request, asked => describe_topic_partitions::answer(broker, asked).await)
        }
        ApiKey::DescribeAcls => reply!(request, asked => acls::describe(broker, asked)),
        ApiKey::CreateAcls => reply!(request, asked => acls::create(broker, asked).await),
        ApiKey::DeleteAcls => reply!(request, asked => acls::delete(broker, asked).await),
        _ => answer_about_cluster(broker, request).await,
    }
}

/// Answers the requests with which operators manage the cluster.
async fn answer_about_cluster(broker: &Broker, request: &mut Request) -> Result<Option<EncodedResponse>, Fault> {
    let version = request.version();
    match request.key() {
        ApiKey::AlterPartitionReassignments => {
            reply!(request, asked => reassignments::alter(broker, Distinct::distinct(asked)).await)
        }
        ApiKey::ListPartitionReassignments => {
            reply!(request, asked => reassignments::list(broker, Distinct::distinct(asked)))
        }
        ApiKey::ElectLeaders => {
            reply!(request, asked => elect_leaders::answer(broker, Distinct::distinct(asked), version).await)
        }
        ApiKey::DescribeQuorum => reply!(request, asked => describe_quorum::answer(broker, asked, version).await),
        ApiKey::DescribeClientQuotas => reply!(request, asked => quotas::describe(broker, &asked)),
        ApiKey::AlterClientQuotas => reply!(request, asked => quotas::alter(broker, asked).await),
        _ => Ok(None),
    }
}
