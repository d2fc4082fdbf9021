//! ConsumerGroupHeartbeat: Kafka's consumers as members of a group of the new protocol (KIP-848).

use super::membership::Client;
use super::pattern::Pattern;
use crate::{Broker, topic_ids};
use dlog_core::error::ErrorDetail;
use dlog_core::{LogIndex, PartitionIndex};
use dlog_groups::consumer_group::{Assignor, Beat, JOINS, PAUSES, Subscription};
use dlog_groups::request::Partition;
use dlog_groups::{Answer, Request};
use dlog_node::api::admin::group_session;
use dlog_node_coordinator::api::groups::finding::catalogue_for;
use dlog_node_coordinator::api::groups::members::look_up;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_replication::Catalogue;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest as Asked, ConsumerGroupHeartbeatResponse as Response,
};
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;
use std::time::Duration;

const KEY: ApiKey = ApiKey::ConsumerGroupHeartbeat;
/// From this version on, a member chooses its id.
const OWN_ID_SINCE: i16 = 1;

/// An error with its text, which clients show.
struct Refusal(ResponseError, String);

impl From<ErrorDetail> for Refusal {
    fn from(error: ErrorDetail) -> Refusal {
        Refusal(super::not_here(&error), error.message)
    }
}

pub async fn answer(
    broker: &Broker,
    client: Client<'_>,
    mut request: Asked,
    version: i16,
) -> Response {
    if version < OWN_ID_SINCE && request.member_epoch == JOINS && request.member_id.is_empty() {
        request.member_id = client.fresh_id().into();
    }
    match exchange(broker, client, &request).await {
        Ok(response) => response.with_member_id(Some(request.member_id)),
        Err(Refusal(error, text)) => {
            broker.count_error(KEY, error.code());
            Response::default().with_error_code(error.code()).with_error_message(Some(text.into()))
        }
    }
}

async fn exchange(
    broker: &Broker,
    client: Client<'_>,
    request: &Asked,
) -> Result<Response, Refusal> {
    let context = broker.context();
    let group = request.group_id.as_str();
    let epoch = request.member_epoch;
    let allowed = broker.caller.may(Permission::group(Operation::Read, group));
    allowed.map_err(|error| Refusal(ResponseError::GroupAuthorizationFailed, error.message))?;
    check_topics(
        broker,
        request.subscribed_topic_names.iter().flatten().map(|name| name.as_str()),
    )?;
    check(request)?;
    let catalogue =
        catalogue_for(&broker.coordinators, &broker.metadata, group, |_| epoch != JOINS).await?;
    let subscribes =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    // Names and pattern change separately, so a change first fetches the stored subscription.
    let as_of = if subscribes { LogIndex(u64::MAX) } else { catalogue.applied() };
    let mut answer = match epoch {
        JOINS => Answer::Outdated(Subscription::default()),
        _ => ask(broker, Beat { as_of, ..beat(broker, &client, request) }).await?,
    };
    if let Answer::Outdated(stored) = answer {
        let as_of = catalogue.applied();
        let subscription = Some(subscribe(broker, catalogue, request, stored).await?);
        answer =
            ask(broker, Beat { as_of, subscription, ..beat(broker, &client, request) }).await?;
    }
    let Answer::Shared(given) = answer else {
        return Ok(Response::default().with_member_epoch(epoch));
    };
    // After an error a client sends all fields, and expects all.
    let is_full =
        subscribes && request.rebalance_timeout_ms >= 0 && request.topic_partitions.is_some();
    Ok(Response::default()
        .with_member_epoch(given.epoch)
        // It isn't shorter while partitions move, since librdkafka also takes it as the timeout.
        .with_heartbeat_interval_ms(
            context.config().kafka_members.heartbeat_interval.as_millis() as i32
        )
        .with_assignment(
            (is_full || !given.is_known).then(|| assignment(broker, &given.partitions)),
        ))
}

async fn ask(broker: &Broker, beat: Beat) -> Result<Answer, Refusal> {
    let group = beat.group.clone();
    let answer = broker.coordinators.ask_group(&group, Request::Beat(Box::new(beat))).await?;
    answer
        .map_err(|error| Refusal(super::refusal_of_join(broker, &group, &error), error.to_string()))
}

fn check(request: &Asked) -> Result<(), Refusal> {
    let ids = [&request.group_id.0, &request.member_id].into_iter();
    let mut ids = ids.chain(&request.instance_id).chain(&request.rack_id);
    let problem = match request.member_epoch {
        _ if ids.any(|id| id.trim().is_empty()) => {
            "the ids of group, member, instance and rack must not be empty"
        }
        ..PAUSES => "the epoch must be at least -2",
        PAUSES if request.instance_id.is_none() => "the epoch -2 needs an instance id",
        JOINS if request.rebalance_timeout_ms < 0 => "a member must join with a rebalance timeout",
        JOINS if request.topic_partitions != Some(Vec::new()) => {
            "a member must join with an empty list of partitions"
        }
        JOINS
            if request.subscribed_topic_names.is_none()
                && request.subscribed_topic_regex.is_none() =>
        {
            "a member must join with topics or a regular expression"
        }
        _ if request
            .server_assignor
            .as_ref()
            .is_some_and(|name| Assignor::by_name(name).is_none()) =>
        {
            return Err(Refusal(
                ResponseError::UnsupportedAssignor,
                "the assignors are uniform and range".into(),
            ));
        }
        _ => return Ok(()),
    };
    Err(Refusal(ResponseError::InvalidRequest, problem.into()))
}

fn check_topics<'a>(
    broker: &Broker,
    mut names: impl Iterator<Item = &'a str>,
) -> Result<(), Refusal> {
    let allowed =
        names.try_for_each(|name| broker.caller.may(Permission::topic(Operation::Describe, name)));
    allowed.map_err(|error| Refusal(ResponseError::TopicAuthorizationFailed, error.message))
}

/// The heartbeat without its subscription.
fn beat(broker: &Broker, client: &Client<'_>, request: &Asked) -> Beat {
    let owned = request.topic_partitions.as_ref().map(|topics| {
        let known = topics.iter().filter_map(|of| {
            Some((topic_ids::topic_of(broker.context().cluster_id(), of.topic_id)?, of))
        });
        known
            .flat_map(|(topic, of)| {
                of.partitions.iter().map(move |it| (topic, PartitionIndex(*it as u32)))
            })
            .collect()
    });
    Beat {
        group: request.group_id.to_string(),
        member: request.member_id.to_string(),
        instance: request.instance_id.as_ref().map(StrBytes::to_string),
        epoch: request.member_epoch,
        converts: true,
        client: client.name.to_owned(),
        host: client.host(),
        rack: request.rack_id.as_ref().map(StrBytes::to_string),
        assignor: request.server_assignor.as_ref().and_then(|name| Assignor::by_name(name)),
        session: group_session::timeout(broker.context(), &request.group_id),
        rebalance: u64::try_from(request.rebalance_timeout_ms).ok().map(Duration::from_millis),
        owned,
        ..Beat::default()
    }
}

/// Applies a request's changes to a subscription, and looks its topics up.
async fn subscribe(
    broker: &Broker,
    catalogue: Arc<Catalogue>,
    request: &Asked,
    stored: Subscription,
) -> Result<Subscription, Refusal> {
    let names = request.subscribed_topic_names.as_ref();
    let names =
        names.map_or(stored.names, |names| names.iter().map(|name| name.to_string()).collect());
    check_topics(broker, names.iter().map(String::as_str))?;
    let pattern =
        request.subscribed_topic_regex.as_ref().map_or(stored.pattern, StrBytes::to_string);
    let mut subscription = Subscription { names, pattern, ..Subscription::default() };
    if subscription.pattern.is_empty() {
        return Ok(look_up(&catalogue, subscription));
    }
    let caller = broker.caller.clone();
    dlog_memory::heavy::run_if(true, async move {
        let names = catalogue.topics().map(|info| info.name.as_str());
        let matches = Pattern::new(&subscription.pattern).and_then(|pattern| pattern.select(names));
        let matches =
            matches.map_err(|text| Refusal(ResponseError::InvalidRegularExpression, text))?;
        let readable = matches.into_iter().filter(|name| caller.reads_topic(name));
        subscription.matches = readable.map(str::to_owned).collect();
        Ok(look_up(&catalogue, subscription))
    })
    .await
}

fn assignment(broker: &Broker, partitions: &[Partition]) -> Assignment {
    let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|partitions| {
        TopicPartitions::default()
            .with_topic_id(topic_ids::uuid_of(broker.context().cluster_id(), partitions[0].0))
            .with_partitions(partitions.iter().map(|(_, index)| index.0 as i32).collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
