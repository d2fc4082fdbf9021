//! ListTransactions and DescribeTransactions.

use super::Call;
use crate::Broker;
use dlog_groups::transactions::{Answer, Described, Request, TransactionState};
use dlog_memory::ELEMENT_BYTES;
use dlog_node_coordinator::api::groups::finding::own_lists;
use dlog_node_coordinator::api::transactions::list_here;
use dlog_node_runtime::base::clock::wall_clock;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{
    TopicData, TransactionState as Description,
};
use kafka_protocol::messages::{
    ApiKey, DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse, list_transactions_response,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::HashSet;

const UNFINISHED: [TransactionState; 3] =
    [TransactionState::Open, TransactionState::Committing, TransactionState::Aborting];
const IDLE: [TransactionState; 3] =
    [TransactionState::Empty, TransactionState::Committed, TransactionState::Aborted];
/// States that only Kafka has. A filter may name them.
const NEVER: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The memory of a listed id, without the id.
const LISTED_BYTES: usize = 128;

fn name(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Empty => "Empty",
        TransactionState::Open => "Ongoing",
        TransactionState::Committing => "PrepareCommit",
        TransactionState::Aborting => "PrepareAbort",
        TransactionState::Committed => "CompleteCommit",
        TransactionState::Aborted => "CompleteAbort",
    }
}

/// Lists the ids that this node coordinates. Clients ask every node. They are told to ask again
/// while some ids have no coordinator: Flink would otherwise leave their transactions open.
pub async fn list(broker: &Broker, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let filters = request.state_filters;
    let is_named = |state: &TransactionState| {
        filters.is_empty() || filters.iter().any(|named| named.as_str() == name(*state))
    };
    let states: Vec<TransactionState> =
        UNFINISHED.into_iter().chain(IDLE).filter(is_named).collect();
    let age_min = Some(request.duration_filter).filter(|ms| *ms >= 0);
    // Idle ids can be many, and are read from the disk.
    let wants_idle = age_min.is_none() && IDLE.iter().any(|state| states.contains(state));
    let (mut found, is_complete) = own_lists(&broker.coordinators, |at| {
        list_here(&broker.coordinators, &broker.caller, wants_idle, Some(at))
    })
    .await;
    let producers: HashSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let now = wall_clock().0;
    found.retain(|one| {
        let is_old = age_min
            .is_none_or(|min| one.began_ms.is_some_and(|began| now.saturating_sub(began) > min));
        is_old
            && states.contains(&one.state)
            && (producers.is_empty() || producers.contains(&one.producer.id.0))
    });
    let bytes = found.iter().map(|one| LISTED_BYTES + 2 * one.id.len()).sum();
    if !is_complete || broker.budget.add(bytes).await.is_err() {
        let error = ResponseError::CoordinatorLoadInProgress.code();
        broker.count_error(ApiKey::ListTransactions, error);
        return ListTransactionsResponse::default().with_error_code(error);
    }
    let listed = found.into_iter().map(|one| {
        list_transactions_response::TransactionState::default()
            .with_transactional_id(StrBytes::from_string(one.id).into())
            .with_producer_id(one.producer.id.0.into())
            .with_transaction_state(StrBytes::from_static_str(name(one.state)))
    });
    let is_known = |named: &str| {
        UNFINISHED.into_iter().chain(IDLE).map(name).chain(NEVER).any(|known| known == named)
    };
    let unknown = filters.into_iter().filter(|named| !is_known(named)).collect();
    ListTransactionsResponse::default()
        .with_transaction_states(listed.collect())
        .with_unknown_state_filters(unknown)
}

pub async fn describe(
    call: &Call<'_>,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut states = Vec::new();
    for id in request.transactional_ids {
        let result = describe_one(call, id.to_string()).await;
        let error = call.code(&result);
        states.push(result.unwrap_or_default().with_error_code(error).with_transactional_id(id));
    }
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

async fn describe_one(call: &Call<'_>, id: String) -> Result<Description, ResponseError> {
    let Answer::Described(described) = call.ask(Request::Describe { id }).await? else {
        return Err(ResponseError::UnknownServerError);
    };
    let topics = topics(call.broker, &described);
    let bytes = topics.len() * ELEMENT_BYTES + described.partitions.len() * 2 * size_of::<i32>();
    call.broker.budget.add(bytes).await.map_err(|_| ResponseError::CoordinatorNotAvailable)?;
    Ok(Description::default()
        .with_transaction_state(StrBytes::from_static_str(name(described.state)))
        .with_transaction_timeout_ms(
            i32::try_from(described.timeout.as_millis()).unwrap_or(i32::MAX),
        )
        .with_transaction_start_time_ms(described.began_ms.unwrap_or(-1))
        .with_producer_id(described.producer.id.0.into())
        .with_producer_epoch(described.producer.epoch)
        .with_topics(topics))
}

/// The partitions of a transaction, in the topics that still exist and that the caller may see.
fn topics(broker: &Broker, described: &Described) -> Vec<TopicData> {
    let catalogue = broker.context().catalogue();
    let topics =
        described.partitions.chunk_by(|one, next| one.0 == next.0).filter_map(|partitions| {
            let name = catalogue.topic(partitions[0].0)?.name.to_string();
            let indexes = partitions.iter().map(|(_, index)| index.0 as i32).collect();
            let is_visible = broker.caller.sees_topic(&name);
            is_visible.then(|| {
                TopicData::default()
                    .with_topic(StrBytes::from_string(name).into())
                    .with_partitions(indexes)
            })
        });
    topics.collect()
}
