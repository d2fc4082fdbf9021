//! Checks and markers at the node that leads their log, and their form between nodes.

use super::ask_coordinator;
use crate::state::context::CoordinatorContext;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::transaction::{Check, Marker, ProducerEpoch};
use dlog_core::{PartitionIndex, TopicId};
use dlog_groups::coordinator_of;
use dlog_groups::transactions::{Answer, Request, Target, TransactionError};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::{self, CheckRefusal};

/// The number of the open transaction, or the coordinator's refusal.
pub(super) type Checked = Result<u64, TransactionError>;

/// # Errors
/// If the id's coordinator isn't on this node.
pub(super) async fn check_here(
    context: &CoordinatorContext,
    check: Check,
    target: Target,
) -> Result<Checked, ErrorDetail> {
    let coordinator = coordinator_of(&check.transactional_id);
    let ask = |replaces| {
        ask_coordinator(
            context,
            coordinator,
            Request::Check { check: check.clone(), target: target.clone(), replaces },
        )
    };
    let mut answer = ask(None).await?;
    if answer == Err(TransactionError::NotRegistered)
        && let Some(deleted) =
            deleted_predecessor(context, &check.transactional_id, &target).await?
    {
        answer = ask(Some(deleted)).await?;
    }
    Ok(match answer {
        Ok(Answer::Open(number)) => Ok(number),
        // The same for a check from any node.
        Err(error) => Err(error_of(refusal_of(&error))),
        Ok(_) => Err(TransactionError::Ending),
    })
}

/// Finds a registered partition with the target's number whose topic is deleted. A client of the
/// old protocol registers each name only once, even if the topic is created again.
async fn deleted_predecessor(
    context: &CoordinatorContext,
    id: &str,
    target: &Target,
) -> Result<Option<Target>, ErrorDetail> {
    let Target::Partition((_, number)) = target else { return Ok(None) };
    let described =
        ask_coordinator(context, coordinator_of(id), Request::Describe { id: id.to_owned() })
            .await?;
    let (Ok(Answer::Described(described)), catalogue) = (described, context.node.catalogue())
    else {
        return Ok(None);
    };
    let mut partitions = described.partitions.into_iter();
    Ok(partitions
        .find(|(topic, index)| index == number && catalogue.was_topic_deleted(*topic))
        .map(Target::Partition))
}

/// # Errors
/// If this node doesn't lead the target's log, or the marker isn't committed.
pub(super) async fn mark_here(
    context: &CoordinatorContext,
    marker: Marker,
    target: Target,
) -> Result<(), ErrorDetail> {
    match target {
        Target::Partition((topic, index)) => {
            let log =
                context.node.catalogue().partition(topic, index).map(|partition| partition.log);
            let text = "this node doesn't know the marker's partition";
            let log = log.ok_or_else(|| {
                ErrorDetail::rejected(ErrorCode::UnknownPartition, Stage::Service, text)
            })?;
            context.node.leading_replica(log)?.0.write_marker(marker).await
        }
        Target::Group(group) => {
            let request = dlog_groups::Request::Marker { group: group.clone(), marker };
            context.ask_group(&group, request).await.map(drop)
        }
    }
}

pub(super) fn check_request(check: &Check, target: Target) -> v1::CheckTransactionRequest {
    v1::CheckTransactionRequest {
        transactional_id: check.transactional_id.to_string(),
        producer_id: check.producer.id.0,
        producer_epoch: check.producer.epoch.into(),
        target: Some(target_message(target)),
        registers: check.registers,
        ..Default::default()
    }
}

pub async fn answer_check(
    context: &CoordinatorContext,
    request: v1::CheckTransactionRequest,
) -> Result<v1::CheckTransactionResponse, ErrorDetail> {
    let (producer, target) = parties(request.producer_id, request.producer_epoch, request.target)?;
    let check = Check {
        transactional_id: request.transactional_id.into(),
        producer,
        registers: request.registers,
    };
    Ok(match check_here(context, check, target).await? {
        Ok(number) => v1::CheckTransactionResponse { number, refusal: None },
        Err(error) => {
            v1::CheckTransactionResponse { number: 0, refusal: Some(refusal_of(&error).into()) }
        }
    })
}

pub(super) fn checked(response: v1::CheckTransactionResponse) -> Checked {
    if response.refusal.is_none() { Ok(response.number) } else { Err(error_of(response.refusal())) }
}

pub(super) fn marker_request(marker: Marker, target: Target) -> v1::WriteMarkerRequest {
    v1::WriteMarkerRequest {
        target: Some(target_message(target)),
        producer_id: marker.producer.id.0,
        producer_epoch: marker.producer.epoch.into(),
        number: marker.number,
        commits: marker.commits,
        ..Default::default()
    }
}

pub async fn answer_marker(
    context: &CoordinatorContext,
    request: v1::WriteMarkerRequest,
) -> Result<v1::WriteMarkerResponse, ErrorDetail> {
    let (producer, target) = parties(request.producer_id, request.producer_epoch, request.target)?;
    mark_here(
        context,
        Marker { producer, number: request.number, commits: request.commits },
        target,
    )
    .await?;
    Ok(v1::WriteMarkerResponse {})
}

fn target_message(target: Target) -> v1::TransactionTarget {
    match target {
        Target::Partition((topic, index)) => {
            v1::TransactionTarget { topic: topic.0, partition: index.0, group: None }
        }
        Target::Group(group) => v1::TransactionTarget { group: Some(group), ..Default::default() },
    }
}

fn parties(
    id: i64,
    epoch: i32,
    target: Option<v1::TransactionTarget>,
) -> Result<(ProducerEpoch, Target), ErrorDetail> {
    let target = target.map(|target| {
        let partition = (TopicId(target.topic), PartitionIndex(target.partition));
        target.group.map_or(Target::Partition(partition), Target::Group)
    });
    ProducerEpoch::checked(id, epoch)
        .zip(target)
        .ok_or_else(|| invalid_argument("the producer or the target is not valid"))
}

fn refusal_of(error: &TransactionError) -> CheckRefusal {
    match error {
        TransactionError::Fenced => CheckRefusal::Fenced,
        TransactionError::InvalidId
        | TransactionError::UnknownId
        | TransactionError::WrongProducerId => CheckRefusal::WrongProducerId,
        TransactionError::NotRegistered => CheckRefusal::NotRegistered,
        TransactionError::TooLarge => CheckRefusal::TooLarge,
        _ => CheckRefusal::Unspecified,
    }
}

fn error_of(refusal: CheckRefusal) -> TransactionError {
    match refusal {
        CheckRefusal::Fenced => TransactionError::Fenced,
        CheckRefusal::WrongProducerId => TransactionError::WrongProducerId,
        CheckRefusal::NotRegistered => TransactionError::NotRegistered,
        CheckRefusal::TooLarge => TransactionError::TooLarge,
        CheckRefusal::Unspecified => TransactionError::Ending,
    }
}
