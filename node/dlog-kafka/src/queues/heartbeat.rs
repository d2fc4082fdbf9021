//! ShareGroupHeartbeat: makes the queue, adds the member's topics, and says which partitions it
//! should ask.

use super::{ask, change, invalid, refusal};
use crate::api_versions::printable;
use crate::errors::KafkaError;
use crate::groups::membership::Client;
use crate::{Broker, topic_ids};
use dlog_core::TopicName;
use dlog_core::error::ErrorCode;
use dlog_groups::consumer_group::{JOINS, LEAVES};
use dlog_groups::queue::{Answer, Beat, Definition, Request};
use dlog_groups::request::{NAME_BYTES_MAX, Partition};
use dlog_node::api::each_partition;
use dlog_node_coordinator::api::groups::finding::catalogue_for;
use dlog_node_coordinator::api::queues::QueueApi;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_protocol::v1::ConfigureQueueRequest;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ApiKey, ShareGroupHeartbeatRequest as Asked, ShareGroupHeartbeatResponse as Response,
};
use std::collections::BTreeMap;

pub async fn answer(broker: &Broker, client: Client<'_>, request: Asked) -> Response {
    match exchange(broker, &client, &request).await {
        Ok(response) => response.with_member_id(Some(request.member_id)),
        Err(error) => {
            let (code, text) = broker.code_and_text(ApiKey::ShareGroupHeartbeat, Err(error));
            Response::default().with_error_code(code).with_error_message(text)
        }
    }
}

async fn exchange(
    broker: &Broker,
    client: &Client<'_>,
    request: &Asked,
) -> Result<Response, KafkaError> {
    let queue = request.group_id.as_str();
    let epoch = request.member_epoch;
    broker.may(Permission::group(Operation::Read, queue))?;
    let names = || request.subscribed_topic_names.iter().flatten();
    // The queue gains them for all its workers, so seeing them is not enough.
    names().try_for_each(|name| broker.may(Permission::topic(Operation::Read, name)))?;
    check(request)?;
    QueueApi::check_name(queue).map_err(refusal)?;

    let valid = names()
        .filter_map(|name| name.parse::<TopicName>().ok())
        .filter(|name| !name.is_reserved());
    let beat = Beat {
        queue: queue.to_owned(),
        member: request.member_id.to_string(),
        epoch,
        client: printable(client.name),
        host: client.host(),
        rack: request.rack_id.as_deref().map(printable),
        topics: request
            .subscribed_topic_names
            .as_ref()
            .map(|_| valid.map(|name| name.to_string()).collect()),
    };
    let Answer::Subscribed { topics, definition } =
        ask(broker, Request::Beat(beat), epoch == JOINS).await?
    else {
        return Ok(Response::default().with_member_epoch(epoch));
    };
    let catalogue =
        catalogue_for(&broker.coordinators, &broker.metadata, queue, |_| epoch != JOINS)
            .await
            .map_err(refusal)?;
    let existing = topics.iter().filter_map(|name| catalogue.topic_by_name(name));
    let topics = BTreeMap::from_iter(
        existing.map(|info| (info.name.to_string(), (info.topic, info.partitions))),
    );
    add_topics(broker, queue, topics.keys().filter(|name| !definition.topics.contains(*name)))
        .await?;

    let assign =
        Request::Assign { queue: queue.to_owned(), member: request.member_id.to_string(), topics };
    let Answer::Assigned { epoch, partitions } = ask(broker, assign, false).await? else {
        return Err((
            ResponseError::UnknownServerError.code(),
            "the coordinator gave no assignment".to_owned(),
        ));
    };
    Ok(Response::default()
        .with_member_epoch(epoch)
        .with_heartbeat_interval_ms(interval_ms(broker, &definition))
        .with_assignment(partitions.map(|partitions| assignment(broker, &partitions))))
}

fn check(request: &Asked) -> Result<(), KafkaError> {
    let mut ids = [&request.group_id.0, &request.member_id].into_iter().chain(&request.rack_id);
    Err(invalid(match request.member_epoch {
        _ if ids.any(|id| id.trim().is_empty() || id.len() > NAME_BYTES_MAX) => {
            "the ids of group, member and rack have 1 to 1024 bytes"
        }
        epoch if epoch < LEAVES => "the epoch must be at least -1",
        JOINS if request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) => {
            "a member must join with topics"
        }
        _ => return Ok(()),
    }))
}

/// Adds each topic by itself. One with a partition that has no leader is added by a later
/// heartbeat.
async fn add_topics(
    broker: &Broker,
    queue: &str,
    names: impl Iterator<Item = &String>,
) -> Result<(), KafkaError> {
    let mut changes = Vec::new();
    for name in names {
        changes.push(broker.queues.apply(
            &broker.caller,
            ConfigureQueueRequest { topics: vec![name.clone()], ..change(queue) },
        ));
    }
    let errors = each_partition(changes).await.into_iter().filter_map(Result::err);
    let mut lasting =
        errors.filter(|error| !error.is_retryable() && error.code != ErrorCode::UnknownTopic);
    lasting.next().map(refusal).map_or(Ok(()), Err)
}

fn interval_ms(broker: &Broker, Definition { own, settings, .. }: &Definition) -> i32 {
    let of_node = broker.context().config().kafka_members.heartbeat_interval;
    let is_set = own.contains_key(dlog_core::queue::settings::HEARTBEAT);
    if is_set { settings.heartbeat } else { settings.heartbeat.min(of_node) }.as_millis() as i32
}

fn assignment(broker: &Broker, partitions: &[Partition]) -> Assignment {
    let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|partitions| {
        TopicPartitions::default()
            .with_topic_id(topic_ids::uuid_of(broker.context().cluster_id(), partitions[0].0))
            .with_partitions(partitions.iter().map(|(_, index)| index.0 as i32).collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
