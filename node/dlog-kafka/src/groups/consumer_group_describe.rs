//! ConsumerGroupDescribe: the members of groups of the new protocol, with their targets.

use super::ask;
use super::listing::state;
use crate::{Broker, authorized, topic_ids};
use dlog_core::TopicId;
use dlog_groups::request::{DescribedMember, Partition};
use dlog_groups::{Answer, Request};
use dlog_node_coordinator::api::groups::by_topic;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, TopicName,
};

/// The types of members, by their protocol.
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

pub async fn answer(
    broker: &Broker,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::new();
    for name in request.group_ids {
        let group = match describe(broker, &name).await {
            Ok(group) if request.include_authorized_operations => {
                group.with_authorized_operations(authorized::on_group(broker, &name))
            }
            Ok(group) => group,
            Err(error) => DescribedGroup::default().with_error_code(error.code()),
        };
        groups.push(group.with_group_id(name));
    }
    ConsumerGroupDescribeResponse::default().with_groups(groups)
}

async fn describe(broker: &Broker, name: &str) -> Result<DescribedGroup, ResponseError> {
    match ask(
        broker,
        ApiKey::ConsumerGroupDescribe,
        name,
        Request::Describe { group: name.to_owned() },
    )
    .await?
    {
        Answer::Described(group) if group.has_new_protocol() => Ok(DescribedGroup::default()
            .with_group_state(state(group.phase, true).into())
            .with_group_epoch(group.generation)
            .with_assignment_epoch(group.generation)
            .with_assignor_name(group.protocol.into())
            .with_members(
                group
                    .members
                    .into_iter()
                    .map(|one| member(broker, one))
                    .collect::<Result<_, _>>()?,
            )),
        // Clients then send DescribeGroups.
        _ => Err(ResponseError::GroupIdNotFound),
    }
}

fn member(broker: &Broker, member: DescribedMember) -> Result<Member, ResponseError> {
    let member_state = member.new_protocol.ok_or(ResponseError::UnknownServerError)?;
    Ok(Member::default()
        .with_member_id(member.member.into())
        .with_instance_id(member.instance.map(Into::into))
        .with_rack_id(member_state.rack.map(Into::into))
        .with_member_epoch(member_state.epoch)
        .with_client_id(member.client.into())
        .with_client_host(member.host.into())
        .with_subscribed_topic_names(
            member_state
                .subscription
                .names
                .iter()
                .cloned()
                .map(|it| TopicName(it.into()))
                .collect(),
        )
        .with_subscribed_topic_regex(Some(member_state.subscription.pattern.clone().into()))
        .with_assignment(assignment(broker, &member_state.owned)?)
        .with_target_assignment(assignment(broker, &member_state.target)?)
        .with_member_type(if member_state.is_classic { CLASSIC } else { CONSUMER }))
}

fn assignment(broker: &Broker, partitions: &[Partition]) -> Result<Assignment, ResponseError> {
    let topics = by_topic(&broker.context().catalogue(), partitions);
    if !topics.iter().all(|of| broker.caller.sees_topic(&of.topic)) {
        return Err(ResponseError::TopicAuthorizationFailed);
    }
    let topics = topics.into_iter().map(|of| {
        TopicPartitions::default()
            .with_topic_id(topic_ids::uuid_of(broker.context().cluster_id(), TopicId(of.topic_id)))
            .with_topic_name(TopicName(of.topic.into()))
            .with_partitions(of.partitions.into_iter().map(|index| index as i32).collect())
    });
    Ok(Assignment::default().with_topic_partitions(topics.collect()))
}
