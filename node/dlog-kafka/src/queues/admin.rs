//! ShareGroupDescribe: the members of queues that use Kafka's protocol.

use crate::groups::ask;
use crate::{Broker, authorized, topic_ids};
use dlog_core::TopicId;
use dlog_groups::request::DescribedMember;
use dlog_groups::{Answer, Request};
use dlog_node_coordinator::api::groups::by_topic;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ApiKey, ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicName,
};

pub async fn describe(
    broker: &Broker,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut groups = Vec::new();
    for name in request.group_ids {
        let group = match describe_one(broker, &name).await {
            Ok(group) if request.include_authorized_operations => {
                group.with_authorized_operations(authorized::on_group(broker, &name))
            }
            Ok(group) => group,
            Err(error) => DescribedGroup::default().with_error_code(error.code()),
        };
        groups.push(group.with_group_id(name));
    }
    ShareGroupDescribeResponse::default().with_groups(groups)
}

async fn describe_one(broker: &Broker, name: &str) -> Result<DescribedGroup, ResponseError> {
    match ask(
        broker,
        ApiKey::ShareGroupDescribe,
        name,
        Request::Describe { group: name.to_owned() },
    )
    .await?
    {
        Answer::Described(group) if group.queue_topics.is_some() => Ok(DescribedGroup::default()
            .with_group_state(group.phase.name().into())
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
        _ => Err(ResponseError::GroupIdNotFound),
    }
}

fn member(broker: &Broker, member: DescribedMember) -> Result<Member, ResponseError> {
    let state = member.new_protocol.ok_or(ResponseError::UnknownServerError)?;
    if !state.subscription.names.iter().all(|name| broker.caller.sees_topic(name)) {
        return Err(ResponseError::TopicAuthorizationFailed);
    }
    let topics = by_topic(&broker.context().catalogue(), &state.owned).into_iter().map(|of| {
        TopicPartitions::default()
            .with_topic_id(topic_ids::uuid_of(broker.context().cluster_id(), TopicId(of.topic_id)))
            .with_topic_name(TopicName(of.topic.into()))
            .with_partitions(of.partitions.into_iter().map(|index| index as i32).collect())
    });
    Ok(Member::default()
        .with_member_id(member.member.into())
        .with_rack_id(state.rack.map(Into::into))
        .with_member_epoch(state.epoch)
        .with_client_id(member.client.into())
        .with_client_host(member.host.into())
        .with_subscribed_topic_names(
            state.subscription.names.iter().cloned().map(|it| TopicName(it.into())).collect(),
        )
        .with_assignment(Assignment::default().with_topic_partitions(topics.collect())))
}
