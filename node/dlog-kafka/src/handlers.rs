//! The handler of each request.

use super::connection::Session;
use super::groups::membership::{self, Client};
use super::groups::{
    self, commits, committed_offsets, consumer_group_describe, consumer_group_heartbeat,
    find_coordinator,
};
use super::queues::{self, fetch as share_fetch};
use super::repeats::Distinct;
use super::request::{EncodedResponse, Fault, Request};
use super::transactions::{Call, listing, steps};
use super::{
    Broker, acls, alter_configs, api_versions, create_partitions, create_topics, delete_records,
    delete_topics, describe_cluster, describe_configs, describe_log_dirs, describe_producers,
    describe_quorum, describe_topic_partitions, elect_leaders, fetch, incremental_alter_configs,
    leader_epochs, list_offsets, metadata, passwords, produce, quotas, reassignments,
};
use dlog_memory::Reservation;
use kafka_protocol::messages::ApiKey;
use std::net::IpAddr;

/// Decodes a request, with `distinct` without repeated names, and encodes the expression's result.
macro_rules! reply {
    ($request:ident, $asked:ident $(.$distinct:ident)? => $answer:expr) => {{
        let $asked = $request.decode()$(.map(Distinct::$distinct))??;
        let answer = $answer;
        $request.answer(&answer).map(Some)
    }};
}

/// Calls the handler. Returns `None` if the client wants no answer. A Fetch replaces `memory` with
/// the reservation for its batches.
pub async fn handle(
    broker: &Broker,
    session: &mut Session,
    address: Option<IpAddr>,
    mut request: Request,
    memory: &mut Reservation,
) -> Result<Option<EncodedResponse>, Fault> {
    let key = request.key();
    let version = request.version();
    let call = Call { broker, key, version };
    match key {
        ApiKey::Produce => {
            let answer = produce::answer(broker, session, request.decode()?, version).await?;
            answer.map(|answer| request.answer(&answer)).transpose()
        }
        ApiKey::Fetch => {
            let asked = request.decode().map(Distinct::distinct)?;
            let answer;
            (answer, *memory) = fetch::answer(broker, session, &request, asked).await?;
            Ok(Some(answer))
        }
        ApiKey::Metadata => {
            let client = api_versions::printable(request.client_id().unwrap_or_default());
            let referral = session.referrals.next(broker).await?;
            reply!(request, it.distinct => {
                let answer = metadata::answer(broker, it, version, &client, referral).await;
                session.referrals.note(referral, &answer);
                answer
            })
        }
        ApiKey::InitProducerId => reply!(request, it => {
            let answer = steps::init(&call, &it).await;
            super::redirect::check_repeatable(broker, answer.error_code).map(|()| answer)?
        }),
        ApiKey::AddPartitionsToTxn => {
            reply!(request, it.distinct => steps::add_partitions(&call, it).await)
        }
        ApiKey::AddOffsetsToTxn => reply!(request, it => steps::add_group(&call, it).await),
        ApiKey::EndTxn => reply!(request, it => steps::end(&call, it).await),
        ApiKey::DescribeTransactions => {
            reply!(request, it.distinct => listing::describe(&call, it).await)
        }
        ApiKey::ListTransactions => reply!(request, it => listing::list(broker, it).await),
        ApiKey::ListOffsets => {
            reply!(request, it.distinct => list_offsets::answer(broker, it, version).await)
        }
        ApiKey::OffsetForLeaderEpoch => {
            reply!(request, it => leader_epochs::answer(broker, it).await)
        }
        ApiKey::DescribeProducers => {
            reply!(request, it.distinct => describe_producers::answer(broker, it).await)
        }
        ApiKey::CreateTopics => {
            reply!(request, it => create_topics::answer(broker, it, version).await)
        }
        ApiKey::CreatePartitions => {
            reply!(request, it => create_partitions::answer(broker, it).await?)
        }
        ApiKey::DeleteRecords => reply!(request, it => delete_records::answer(broker, it).await),
        ApiKey::DeleteTopics => {
            reply!(request, it => delete_topics::answer(broker, it, version).await)
        }
        ApiKey::DescribeConfigs => {
            reply!(request, it.distinct => describe_configs::answer(broker, it, version).await?)
        }
        ApiKey::AlterConfigs => reply!(request, it => alter_configs::answer(broker, it).await),
        ApiKey::IncrementalAlterConfigs => {
            reply!(request, it => incremental_alter_configs::answer(broker, it).await)
        }
        ApiKey::DescribeLogDirs => reply!(request, it => describe_log_dirs::answer(broker, it)),
        ApiKey::DescribeCluster => reply!(request, it => describe_cluster::answer(broker, &it)),
        ApiKey::DescribeTopicPartitions => {
            reply!(request, it => describe_topic_partitions::answer(broker, it).await?)
        }
        ApiKey::DescribeAcls => reply!(request, it => acls::describe(broker, it)),
        ApiKey::CreateAcls => reply!(request, it => acls::create(broker, it).await),
        ApiKey::DeleteAcls => reply!(request, it => acls::delete(broker, it).await),
        ApiKey::AlterPartitionReassignments => {
            reply!(request, it.distinct => reassignments::alter(broker, it).await)
        }
        ApiKey::ListPartitionReassignments => {
            reply!(request, it.distinct => reassignments::list(broker, it))
        }
        ApiKey::ElectLeaders => {
            reply!(request, it.distinct => elect_leaders::answer(broker, it, version).await?)
        }
        ApiKey::DescribeQuorum => {
            reply!(request, it => describe_quorum::answer(broker, it, version).await)
        }
        ApiKey::DescribeClientQuotas => reply!(request, it => quotas::describe(broker, &it)),
        ApiKey::AlterClientQuotas => reply!(request, it => quotas::alter(broker, it).await),
        ApiKey::DescribeUserScramCredentials => {
            reply!(request, it => passwords::describe(broker, &it))
        }
        ApiKey::AlterUserScramCredentials => {
            reply!(request, it => passwords::alter(broker, it).await)
        }
        ApiKey::ShareFetch => {
            reply!(request, it => share_fetch::fetch(broker, &mut session.shares, it, memory).await)
        }
        _ => handle_group(broker, address, request).await,
    }
}

/// The other requests about queues.
async fn handle_queue(
    broker: &Broker,
    address: Option<IpAddr>,
    mut request: Request,
) -> Result<Option<EncodedResponse>, Fault> {
    match request.key() {
        ApiKey::ShareGroupHeartbeat => {
            let name = &request.client_id().unwrap_or_default().to_owned();
            reply!(request, it => queues::heartbeat::answer(broker, Client { name, address }, it).await)
        }
        ApiKey::ShareAcknowledge => {
            reply!(request, it => share_fetch::acknowledge(broker, it).await)
        }
        ApiKey::DescribeShareGroupOffsets => {
            reply!(request, it.distinct => queues::offsets::describe(broker, it).await)
        }
        ApiKey::ShareGroupDescribe => {
            reply!(request, it.distinct => queues::admin::describe(broker, it).await)
        }
        ApiKey::AlterShareGroupOffsets => {
            reply!(request, it => queues::offsets::alter(broker, it).await)
        }
        ApiKey::DeleteShareGroupOffsets => {
            reply!(request, it => queues::offsets::delete(broker, it).await)
        }
        key => {
            Err(Fault::Refused(format!("{key:?}, which dlog failed to answer; please report it")))
        }
    }
}

/// The requests about consumer groups.
async fn handle_group(
    broker: &Broker,
    address: Option<IpAddr>,
    mut request: Request,
) -> Result<Option<EncodedResponse>, Fault> {
    let version = request.version();
    match request.key() {
        ApiKey::JoinGroup => {
            let name = &request.client_id().unwrap_or_default().to_owned();
            reply!(request, it => membership::join(broker, Client { name, address }, it, version).await)
        }
        ApiKey::ConsumerGroupHeartbeat => {
            let name = &request.client_id().unwrap_or_default().to_owned();
            reply!(request, it => consumer_group_heartbeat::answer(broker, Client { name, address }, it, version).await)
        }
        ApiKey::ConsumerGroupDescribe => {
            reply!(request, it.distinct => consumer_group_describe::answer(broker, it).await)
        }
        ApiKey::SyncGroup => reply!(request, it => membership::sync(broker, it, version).await),
        ApiKey::Heartbeat => reply!(request, it => membership::heartbeat(broker, it).await),
        ApiKey::LeaveGroup => reply!(request, it => membership::leave(broker, it, version).await),
        ApiKey::FindCoordinator => {
            reply!(request, it => find_coordinator::answer(broker, it, version).await?)
        }
        ApiKey::OffsetCommit => reply!(request, it => commits::commit(broker, it).await),
        ApiKey::TxnOffsetCommit => reply!(request, it => commits::stage(broker, it, version).await),
        ApiKey::OffsetFetch => {
            reply!(request, it.distinct => committed_offsets::fetch(broker, it, version).await)
        }
        ApiKey::OffsetDelete => reply!(request, it => committed_offsets::delete(broker, it).await),
        ApiKey::ListGroups => reply!(request, it => groups::listing::list(broker, it).await),
        ApiKey::DescribeGroups => {
            reply!(request, it.distinct => groups::listing::describe(broker, it, version).await)
        }
        ApiKey::DeleteGroups => {
            reply!(request, it.distinct => groups::listing::delete(broker, it).await)
        }
        _ => handle_queue(broker, address, request).await,
    }
}
