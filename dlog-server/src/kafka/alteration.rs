//! A change of one topic's settings, for AlterConfigs and IncrementalAlterConfigs.

use super::Broker;
use super::configs::{self, invalid};
use super::errors::KafkaError;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_node::api::admin;
use dlog_node::auth::{Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::AlterTopicRequest;
use dlog_replication::catalogue::TopicInfo;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

/// The settings of a topic to change.
pub struct Alteration {
    info: TopicInfo,
    /// The new values in dlog's spelling. An empty value restores the default.
    config: BTreeMap<String, String>,
}

impl Alteration {
    /// Starts an alteration without changes.
    ///
    /// # Errors
    /// If the topic doesn't exist, or the resource isn't a topic.
    pub fn begin(broker: &Broker, resource_type: i8, name: &str) -> Result<Alteration, KafkaError> {
        let refused = |error: ResponseError, text: &str| Err((error.code(), text.to_owned()));
        broker.may(if resource_type == configs::TOPIC {
            Permission::topic(Operation::AlterConfigs, name)
        } else {
            Permission::OPERATOR
        })?;
        match resource_type {
            configs::TOPIC => match broker.context().catalogue().topic_by_name(name).cloned() {
                Some(info) => Ok(Alteration { info, config: BTreeMap::new() }),
                None => {
                    let (error, text) = configs::missing_topic(name);
                    refused(error, text)
                }
            },
            configs::NODE => refused(ResponseError::InvalidRequest, "a node's settings can only be set when it starts"),
            _ => refused(ResponseError::InvalidRequest, "only topics and groups have settings that can be changed"),
        }
    }

    /// The topic before the change.
    pub fn topic(&self) -> &TopicInfo {
        &self.info
    }

    /// Sets a value.
    ///
    /// # Errors
    /// If dlog doesn't allow the value, or the request names the setting twice.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), KafkaError> {
        self.put(name, configs::to_dlog(name, value)?)
    }

    /// Restores a setting's default. As in Kafka, an unknown setting is one that isn't set.
    ///
    /// # Errors
    /// If the request names the setting twice.
    pub fn reset(&mut self, name: &str) -> Result<(), KafkaError> {
        configs::named(name).map_or(Ok(()), |_| self.put(name, String::new()))
    }

    fn put(&mut self, name: &str, value: String) -> Result<(), KafkaError> {
        match self.config.insert(name.to_owned(), value) {
            None => Ok(()),
            Some(_) => Err((ResponseError::InvalidRequest.code(), format!("{name} is given twice"))),
        }
    }

    /// Applies the changes. With `validate_only` it only checks them.
    ///
    /// # Errors
    /// If the catalogue refuses the changes, or can't be reached.
    pub async fn finish(self, broker: &Broker, validate_only: bool) -> Result<(), KafkaError> {
        if self.config.is_empty() {
            return Ok(());
        }
        let request = AlterTopicRequest {
            topic: Some((&TopicRef::Id(self.info.topic)).into()),
            config: self.config,
            dry_run: validate_only,
            ..AlterTopicRequest::default()
        };
        admin::alter(broker.context(), &broker.caller, request).await.map(drop).map_err(|error| to_kafka(broker, error))
    }
}

/// The error for a change of settings that has failed.
pub fn to_kafka(broker: &Broker, error: ErrorDetail) -> KafkaError {
    let number = broker.number(&error);
    match error.code {
        ErrorCode::InvalidArgument | ErrorCode::Unsupported | ErrorCode::UnsafeRefused => invalid(error.message),
        _ => (number, error.message),
    }
}

/// The resources that a request names more than once. None of their changes is applied.
pub struct Repeated(BTreeSet<(i8, StrBytes)>);

impl Repeated {
    /// Takes the type and the name of each resource.
    pub fn among(resources: impl Iterator<Item = (i8, StrBytes)>) -> Repeated {
        let mut seen = BTreeSet::new();
        Repeated(resources.filter(|resource| !seen.insert(resource.clone())).collect())
    }

    /// # Errors
    /// If this resource is among them.
    pub fn check(&self, resource_type: i8, name: &StrBytes) -> Result<(), KafkaError> {
        match self.0.contains(&(resource_type, name.clone())) {
            true => {
                Err((ResponseError::InvalidRequest.code(), "the request names this resource more than once".into()))
            }
            false => Ok(()),
        }
    }
}
