//! DescribeConfigs: lists all settings of topics, groups and nodes, and where each value comes
//! from. Tools read all settings, change some, and write all back.

use super::configs::{self, Config, Source};
use super::request::Fault;
use super::{Broker, errors, group_configs, metadata};
use dlog_core::PartitionIndex;
use dlog_core::recovery_gaps::CONFIG_PREFIX;
use dlog_node_runtime::auth::{Operation, Permission};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{ApiKey, DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;

/// From this version on, the answer has the type and the documentation of each setting.
const KINDS_SINCE: i16 = 3;

pub async fn answer(
    broker: &Broker,
    request: DescribeConfigsRequest,
    version: i16,
) -> Result<DescribeConfigsResponse, Fault> {
    let topics =
        request.resources.iter().filter(|resource| resource.resource_type == configs::TOPIC);
    metadata::catch_up_if_missing(broker, topics.map(|resource| resource.resource_name.as_str()))
        .await?;
    let mut results = Vec::with_capacity(request.resources.len());
    for resource in request.resources {
        let described = describe(broker, &resource).await;
        let gaps = gaps_of_recoveries(broker, &resource);
        let result = DescribeConfigsResult::default().with_resource_type(resource.resource_type);
        let result = result.with_resource_name(resource.resource_name);
        results.push(match described {
            Ok(configs) => {
                let wanted = |config: &Config| {
                    let keys = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty());
                    keys.is_none_or(|keys| keys.iter().any(|key| key.as_str() == config.name))
                };
                let selected = configs.into_iter().filter(wanted).map(|config| Config {
                    documentation: if request.include_documentation {
                        config.documentation
                    } else {
                        None
                    },
                    ..config
                });
                result.with_configs(
                    selected
                        .map(|config| message(config, request.include_synonyms, version))
                        .chain(gaps)
                        .collect(),
                )
            }
            Err((error, text)) => {
                broker.count_error(ApiKey::DescribeConfigs, error.code());
                result
                    .with_error_code(error.code())
                    .with_error_message(Some(StrBytes::from_static_str(text)))
            }
        });
    }
    Ok(DescribeConfigsResponse::default().with_results(results))
}

async fn describe(
    broker: &Broker,
    resource: &DescribeConfigsResource,
) -> Result<Vec<Config>, (ResponseError, &'static str)> {
    let permission = match resource.resource_type {
        configs::TOPIC => Permission::topic(Operation::DescribeConfigs, &resource.resource_name),
        configs::GROUP => Permission::group(Operation::DescribeConfigs, &resource.resource_name),
        _ => Permission { operation: Operation::DescribeConfigs, ..Permission::VIEWER },
    };
    broker.may(permission).map_err(|_| {
        (errors::denied(permission.resource), "this login may not see these settings")
    })?;
    match resource.resource_type {
        configs::TOPIC => {
            let catalogue = broker.context().catalogue();
            let info = catalogue.topic_by_name(&resource.resource_name);
            let info = info.ok_or_else(|| configs::missing_topic(&resource.resource_name))?;
            let mut all = configs::of_topic(&catalogue, info);
            if resource.configuration_keys.as_ref().is_some_and(|keys| !keys.is_empty()) {
                all.extend(configs::only_of_dlog(&catalogue, info));
            }
            Ok(all)
        }
        configs::GROUP => {
            let late = (ResponseError::RequestTimedOut, "the group's coordinator didn't answer");
            group_configs::describe(broker, &resource.resource_name).await.ok_or(late)
        }
        // An empty name means the settings for all nodes together.
        configs::NODE if resource.resource_name.is_empty() => {
            Ok(super::broker_configs::of_cluster(broker.context()))
        }
        configs::NODE
            if resource.resource_name.as_str() == broker.context().node_id().0.to_string() =>
        {
            Ok(super::broker_configs::of_node(broker.context()))
        }
        configs::NODE => Err((
            ResponseError::InvalidRequest,
            "a node reports only its own settings: send the request to that node",
        )),
        _ => Err((ResponseError::InvalidRequest, "only topics, groups and nodes have settings")),
    }
}

/// The gaps of the partitions that a mirror asks for. Kafka's protocol has no other place for them.
fn gaps_of_recoveries(
    broker: &Broker,
    resource: &DescribeConfigsResource,
) -> Vec<DescribeConfigsResourceResult> {
    let catalogue = broker.context().catalogue();
    let topic = if resource.resource_type == configs::TOPIC {
        catalogue.topic_by_name(&resource.resource_name)
    } else {
        None
    };
    let keys = resource.configuration_keys.iter().flatten();
    let asked = BTreeSet::from_iter(
        keys.filter_map(|key| key.strip_prefix(CONFIG_PREFIX)?.parse::<u32>().ok()),
    );
    let config = |index| {
        let gaps = &catalogue.partition(topic?.topic, PartitionIndex(index))?.gaps;
        let config = DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(format!("{CONFIG_PREFIX}{index}")))
            .with_value(Some(StrBytes::from_string(gaps.to_string())));
        Some(config.with_read_only(true).with_config_source(Source::Node as i8))
    };
    asked.into_iter().filter_map(config).collect()
}

fn message(config: Config, with_synonyms: bool, version: i16) -> DescribeConfigsResourceResult {
    let Config { name, value, source, kind, fixed, default, inherited, documentation } = config;
    let synonym = |name: &'static str, value: &str, source: Source| {
        DescribeConfigsSynonym::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_string(value.to_owned())))
            .with_source(source as i8)
    };
    // All places that define a value. The first one wins.
    let is_inherited = inherited.is_some() && source == Source::Cluster;
    let own = (source != Source::Default && !is_inherited).then(|| synonym(name, &value, source));
    let of_broker = default.as_ref().map_or(name, |(name, _)| name);
    let inherited = inherited.map(|it| synonym(of_broker, &it, Source::Cluster));
    let default = default.map(|(name, value)| synonym(name, &value, Source::Default));
    let result = DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_static_str(name))
        .with_value(Some(StrBytes::from_string(value)))
        .with_read_only(fixed)
        .with_config_source(source as i8)
        .with_synonyms(if with_synonyms {
            own.into_iter().chain(inherited).chain(default).collect()
        } else {
            Vec::new()
        });
    if version >= KINDS_SINCE {
        result
            .with_config_type(kind as i8)
            .with_documentation(documentation.map(StrBytes::from_string))
    } else {
        result
    }
}
