//! The share groups of a Kafka cluster: their start offsets and settings.

mod offsets;

pub use offsets::ShareStart;

use super::connection::Link;
use super::{Error, check, kafka_value, text};
use dlog_core::queue::settings;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use std::collections::BTreeMap;

/// Kafka's numbers for a group as a resource, and for a value that was set for one.
const GROUP: i8 = 32;
const SET_FOR_GROUP: i8 = 8;

pub struct ShareGroup {
    /// Those that a queue has, and that were set for the group or differ from a queue's defaults.
    pub settings: BTreeMap<String, String>,
    pub starts: Vec<ShareStart>,
}

/// `link` leads to the group's coordinator.
pub(super) async fn describe(link: &Link, name: &str) -> Result<ShareGroup, Error> {
    let settings = settings(link, name).await?;
    let answer = link.ask(0..=1, &offsets::Request::of(name)).await?;
    answer.error_codes.iter().try_for_each(|code| check("DescribeShareGroupOffsets", *code))?;
    Ok(ShareGroup { settings, starts: answer.starts })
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
        let (name, default) = settings::ALL.iter().find(|(name, _)| *name == it.name.as_str())?;
        let value = kafka_value(name, it.value.as_ref()?);
        (it.config_source == SET_FOR_GROUP || value != *default)
            .then(|| ((*name).to_owned(), value))
    });
    Ok(copied.collect())
}
