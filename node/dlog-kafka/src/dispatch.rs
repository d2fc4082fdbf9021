//! Passes a request to its handler, and reserves memory for the answer.

use super::Broker;
use super::connection::Session;
use super::handlers::handle;
use super::request::{EncodedResponse, Fault, Request};
use dlog_core::limits::STANDARD_BATCH_BYTES_MAX;
use dlog_memory::{ELEMENT_BYTES, NoMemory, RESERVATION_BYTES_MAX, Reservation, heavy};
use dlog_node::api::cluster::metadata;
use kafka_protocol::messages::ApiKey;
use std::net::IpAddr;

/// Whether handling a request would keep a thread busy for long.
pub fn is_heavy(broker: &Broker, request: &Request) -> bool {
    let may_describe_all = match request.key() {
        ApiKey::Metadata => metadata::may_describe_all(request.elements()),
        key => matches!(
            key,
            ApiKey::DescribeLogDirs | ApiKey::ListPartitionReassignments | ApiKey::ElectLeaders
        ),
    };
    let partitions =
        if may_describe_all { broker.context().catalogue().partitions().len() } else { 0 };
    request.bytes() > STANDARD_BATCH_BYTES_MAX
        || heavy::is_heavy(request.decoded_bytes() + partitions * ELEMENT_BYTES)
}

/// Whether a request changes nothing, so that it can be handled twice or not at all.
pub fn only_reads(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::Fetch
            | ApiKey::Metadata
            | ApiKey::ListOffsets
            | ApiKey::OffsetFetch
            | ApiKey::ListGroups
            | ApiKey::DescribeGroups
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::ShareGroupDescribe
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::ListTransactions
            | ApiKey::DescribeTransactions
            | ApiKey::DescribeProducers
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeCluster
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::DescribeQuorum
            | ApiKey::ListPartitionReassignments
            | ApiKey::ElectLeaders
    )
}

/// Handles a request. Returns the answer with its reservation, or `None` if the client wants none.
///
/// # Errors
/// If the connection has to end.
pub async fn answer(
    broker: &Broker,
    session: &mut Session,
    address: Option<IpAddr>,
    request: Request,
) -> Result<Option<(EncodedResponse, Reservation)>, Fault> {
    session.referrals.note_request(broker);
    super::redirect::check_current(broker, request.key()).await?;
    let mut memory = broker.context().memory().answers.reservation();
    loop {
        let Some(answer) = handle(broker, session, address, request.clone(), &mut memory).await?
        else {
            return Ok(None);
        };
        let bytes = answer.bytes();
        if bytes > RESERVATION_BYTES_MAX {
            return Err(Fault::answer_too_large(bytes));
        }
        // An answer may wait for memory only while other reservations cover it.
        if bytes <= memory.bytes() + broker.budget.bytes().await {
            memory.resize(bytes).await?;
        } else if memory.try_resize(bytes).is_err() {
            if !only_reads(request.key()) {
                return Err(NoMemory.into());
            }
            drop(answer);
            broker.budget.restart().await;
            memory.resize(bytes).await?;
            continue;
        }
        return Ok(Some((answer, memory)));
    }
}
