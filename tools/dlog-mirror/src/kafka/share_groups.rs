//! The share groups of a Kafka cluster: their start offsets and settings.

use super::connection::Link;
use super::{Error, check, kafka_value, text};
use dlog_core::queue::settings;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeShareGroupOffsetsRequest};
use std::collections::BTreeMap;

/// Kafka's numbers for a group as a resource, and for a value that was set for one.
const GROUP: i8 = 32;
const SET_FOR_GROUP: i8 = 8;

pub struct ShareGroup {
    /// Those that a queue has, and that were set for the group or differ from a queue's defaults.
    pub settings: BTreeMap<String, String>,
    pub starts: Vec<ShareStart>,
}

/// Where a share group stands in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStart {
    pub topic: String,
    pub partition: u32,
    /// No job before it is unfinished. Kafka has none until something is acknowledged.
    pub offset: Option<u64>,
    /// The number of unfinished jobs; `None` if the source doesn't say.
    pub lag: Option<u64>,
}

/// `link` leads to the group's coordinator.
pub(super) async fn describe(link: &Link, name: &str) -> Result<ShareGroup, Error> {
    let settings = settings(link, name).await?;
    Ok(ShareGroup { settings, starts: starts(link, name).await? })
}

async fn starts(link: &Link, name: &str) -> Result<Vec<ShareStart>, Error> {
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(name))
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let answer = link.ask(0..=1, &request).await?;
    let [group] = &answer.groups[..] else {
        return Err(Error::Transient("the source's answer is not about one group".into()));
    };
    let mut starts = Vec::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check("DescribeShareGroupOffsets", partition.error_code)?;
            starts.push(ShareStart {
                topic: topic.topic_name.to_string(),
                partition: partition.partition_index.cast_unsigned(),
                offset: u64::try_from(partition.start_offset).ok(),
                // Version 0 has no lag, which is decoded as -1.
                lag: u64::try_from(partition.lag).ok(),
            });
        }
    }
    check("DescribeShareGroupOffsets", group.error_code)?;
    Ok(starts)
}

async fn settings(link: &Link, name: &str) -> Result<BTreeMap<String, String>, Error> {
    let resource =
        DescribeConfigsResource::default().with_resource_type(GROUP).with_resource_name(text(name));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource.with_configuration_keys(None)]);
    let answer = link.ask(1..=4, &request).await?;
    let result = answer
        .results
        .first()
        .ok_or_else(|| Error::Transient("the source's answer lacks the group".into()))?;
    check("DescribeConfigs of a share group", result.error_code)?;
    let copied = result.configs.iter().filter_map(|it| {
        let settings::Setting { name, default, .. } = settings::Setting::named(&it.name)?;
        let value = kafka_value(name, it.value.as_ref()?);
        (it.config_source == SET_FOR_GROUP || value != *default)
            .then(|| ((*name).to_owned(), value))
    });
    Ok(copied.collect())
}
