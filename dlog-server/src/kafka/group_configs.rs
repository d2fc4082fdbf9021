//! The settings of a consumer group, which Kafka's requests treat like those of a topic. There is one.

use super::Broker;
use super::alteration::to_kafka;
use super::configs::{Config, Kind, Source, invalid};
use super::errors::KafkaError;
use dlog_groups::request::NAME_BYTES_MAX;
use dlog_node::api::admin::group_session;
use dlog_node::auth::{Operation, Permission};
use kafka_protocol::ResponseError;
use std::time::Duration;

pub const SESSION: &str = "consumer.session.timeout.ms";

pub fn describe(broker: &Broker, group: &str) -> Vec<Config> {
    let context = broker.context();
    let default = context.config().kafka_members.session_timeout.as_millis().to_string();
    vec![Config {
        name: SESSION,
        value: group_session::of(context, group).as_millis().to_string(),
        source: if context.catalogue().group_session(group).is_some() { Source::Group } else { Source::Default },
        kind: Kind::Int,
        fixed: false,
        default: Some(("group.consumer.session.timeout.ms", default)),
        documentation: None,
    }]
}

/// Sets each setting that has a value, and restores the default of the others.
pub async fn alter(
    broker: &Broker,
    group: &str,
    settings: &[(&str, Option<&str>)],
    validate_only: bool,
) -> Result<(), KafkaError> {
    broker.may(Permission::group(Operation::AlterConfigs, group))?;
    let refused = |text: String| Err((ResponseError::InvalidRequest.code(), text));
    if group.is_empty() || group.len() > NAME_BYTES_MAX {
        return refused(format!("a group's name has 1 to {NAME_BYTES_MAX} bytes"));
    }
    // As in Kafka, an unknown setting may be deleted.
    if let Some((name, _)) = settings.iter().find(|(name, value)| *name != SESSION && value.is_some()) {
        return Err(invalid(format!("there is no group setting {name:.80}; the only one is {SESSION}")));
    }
    let mut values = settings.iter().filter(|(name, _)| *name == SESSION);
    let Some((_, value)) = values.next() else { return Ok(()) };
    if values.next().is_some() {
        return refused(format!("{SESSION} is given twice"));
    }
    let millis = value.map(|value| value.trim().parse()).transpose();
    let timeout = millis.map_err(|_| invalid(format!("{SESSION} must be a number")))?.map(Duration::from_millis);
    let set = group_session::set(broker.context(), &broker.caller, group, timeout, validate_only);
    set.await.map_err(|error| to_kafka(broker, error))
}
