//! A change of one topic's settings, for AlterConfigs and IncrementalAlterConfigs.

use super::errors::{self, KafkaError};
use super::{Broker, configs};
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_node::api::admin;
use dlog_node::auth::{Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::AlterTopicRequest;
use dlog_replication::catalogue::TopicInfo;
use kafka_protocol::ResponseError;
use std::collections::{BTreeMap, BTreeSet};

/// The settings of a topic to change.
pub struct Alteration {
    info: TopicInfo,
    /// The settings in the request, by Kafka's names.
    named: BTreeSet<String>,
    /// The new values by dlog's names. An empty value restores the default.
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
                Some(info) => Ok(Alteration { info, named: BTreeSet::new(), config: BTreeMap::new() }),
                None => refused(ResponseError::UnknownTopicOrPartition, "there is no such topic"),
            },
            configs::NODE => refused(ResponseError::InvalidRequest, "a node's settings can only be set when it starts"),
            _ => refused(ResponseError::InvalidRequest, "only topics have settings that can be changed"),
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
        self.name(name)?;
        let ours = configs::to_dlog(name, value, self.info.replicas).map_err(invalid)?;
        self.config.extend(ours.map(|(key, value)| (key.to_owned(), value)));
        Ok(())
    }

    /// Restores a setting's default.
    ///
    /// # Errors
    /// If the setting doesn't exist, or the request names it twice.
    pub fn reset(&mut self, name: &str) -> Result<(), KafkaError> {
        self.name(name)?;
        let ours = configs::name_in_dlog(name).map_err(invalid)?;
        self.config
            .extend(ours.filter(|ours| self.info.settings.is_set(ours)).map(|key| (key.to_owned(), String::new())));
        Ok(())
    }

    fn name(&mut self, name: &str) -> Result<(), KafkaError> {
        match self.named.insert(name.to_owned()) {
            true => Ok(()),
            false => Err((ResponseError::InvalidRequest.code(), format!("{name} is given twice"))),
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
            config: self.config.into_iter().collect(),
            dry_run: validate_only,
            ..AlterTopicRequest::default()
        };
        let to_kafka = |error: ErrorDetail| {
            broker.context().metrics().error(error.code);
            match error.code {
                ErrorCode::InvalidArgument => invalid(error.message),
                _ => (errors::number(&error), error.message),
            }
        };
        admin::alter(broker.context(), &broker.caller, request).await.map(drop).map_err(to_kafka)
    }
}

pub fn invalid(why: String) -> KafkaError {
    (ResponseError::InvalidConfig.code(), why)
}
