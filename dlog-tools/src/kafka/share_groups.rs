//! The share groups of a Kafka cluster: their start offsets and settings.

use super::connection::Link;
use super::{Error, check, text};
use dlog_client::v1::GroupPosition;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeShareGroupOffsetsRequest};
use std::collections::BTreeMap;

/// Kafka's numbers for a group as a resource, and for a value that was set for one.
const GROUP: i8 = 32;
const SET_FOR_GROUP: i8 = 8;

/// The first unfinished offset of each partition that has one. `link` leads to the group's
/// coordinator.
pub(super) async fn starts(link: &Link, name: &str) -> Result<Vec<GroupPosition>, Error> {
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(name)).with_topics(None);
    let answer = link.ask(0..=0, &DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])).await?;
    let group = answer.groups.first().ok_or_else(|| Error::Transient("the source's answer lacks the group".into()))?;
    check("DescribeShareGroupOffsets", group.error_code)?;
    let mut positions = Vec::new();
    for topic in &group.topics {
        for part in &topic.partitions {
            check("DescribeShareGroupOffsets", part.error_code)?;
            positions.extend(u64::try_from(part.start_offset).ok().map(|offset| GroupPosition {
                topic: topic.topic_name.to_string(),
                partition: part.partition_index as u32,
                offset,
                metadata: String::new(),
            }));
        }
    }
    Ok(positions)
}

/// The settings that were set for the group, as far as a queue has them.
pub(super) async fn settings(link: &Link, name: &str) -> Result<BTreeMap<String, String>, Error> {
    let resource = DescribeConfigsResource::default().with_resource_type(GROUP).with_resource_name(text(name));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)]);
    let answer = link.ask(1..=4, &request).await?;
    let result =
        answer.results.first().ok_or_else(|| Error::Transient("the source's answer lacks the group".into()))?;
    check("DescribeConfigs", result.error_code)?;
    let own = result
        .configs
        .iter()
        .filter(|it| it.config_source == SET_FOR_GROUP && dlog_core::queue::settings::is_known(&it.name));
    Ok(own.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.trim().to_owned()))).collect())
}
