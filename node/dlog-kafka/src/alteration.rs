//! A change of a topic's settings or of their defaults, for AlterConfigs and
//! IncrementalAlterConfigs.

use super::configs::{self, Config, Source, invalid};
use super::errors::KafkaError;
use super::{Broker, broker_configs};
use dlog_core::TopicId;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::inherited::INHERIT;
use dlog_node::api::admin;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{AlterDefaultsRequest, AlterTopicRequest};
use dlog_replication::command::SetTopicDefaults;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

#[derive(Clone, Copy)]
enum Target {
    Topic(TopicId),
    /// The defaults, by the resource of all brokers.
    Cluster,
    /// The same by that of one broker, which has no settings of its own.
    Node,
}

/// The settings to change.
pub struct Alteration {
    target: Target,
    /// All settings before the change.
    pub held: Vec<Config>,
    /// The new values in dlog's spelling. An empty value, or `inherit`, resets a setting.
    config: BTreeMap<String, String>,
}

impl Alteration {
    /// Starts an alteration without changes, for a request that arrived at `asked`.
    ///
    /// # Errors
    /// If the topic doesn't exist, the resource has no settings to change, or group 0 doesn't
    /// answer.
    pub async fn begin(
        broker: &Broker,
        resource_type: i8,
        name: &str,
        asked: Instant,
    ) -> Result<Alteration, KafkaError> {
        let refused = |error: ResponseError, text: &str| Err((error.code(), text.to_owned()));
        broker.may(if resource_type == configs::TOPIC {
            Permission::topic(Operation::AlterConfigs, name)
        } else {
            Permission::OPERATOR
        })?;
        // Resets and appends depend on the present settings and defaults, which this node may not
        // have yet.
        let context = broker.context();
        let catalogue =
            context.confirmed_catalogue(asked).await.map_err(|error| to_kafka(broker, error))?;
        let begin = |target, held| Ok(Alteration { target, held, config: BTreeMap::new() });
        let is_node = || catalogue.nodes().any(|info| name.parse() == Ok(info.node.0));
        match resource_type {
            configs::TOPIC => match catalogue.topic_by_name(name) {
                Some(info) => begin(Target::Topic(info.topic), configs::of_topic(&catalogue, info)),
                None => {
                    let (error, text) = configs::missing_topic(name);
                    refused(error, text)
                }
            },
            configs::NODE if name.is_empty() => {
                begin(Target::Cluster, broker_configs::of_node(context))
            }
            configs::NODE if is_node() => begin(Target::Node, broker_configs::of_node(context)),
            configs::NODE => {
                refused(ResponseError::InvalidRequest, "there is no node with this id")
            }
            _ => refused(
                ResponseError::InvalidRequest,
                "only topics, groups and nodes have settings",
            ),
        }
    }

    /// Resets the resource's own settings that the request doesn't name.
    pub fn reset_others(&mut self) {
        let own = match self.target {
            Target::Topic(_) => Source::Topic,
            Target::Cluster => Source::Cluster,
            Target::Node => return,
        };
        // One default may have several names.
        let named = Vec::from_iter(self.config.keys().map(|key| SetTopicDefaults::name_of(key)));
        let others = self
            .held
            .iter()
            .filter(|it| it.source == own && !named.contains(&SetTopicDefaults::name_of(it.name)));
        let reset = self.reset_value();
        self.config.extend(others.map(|it| (it.name.to_owned(), reset.to_owned())));
    }

    /// As in Kafka, a topic's setting gets the cluster's present default; `finish` looks it up.
    fn reset_value(&self) -> &'static str {
        if let Target::Topic(_) = self.target { INHERIT } else { "" }
    }

    /// Sets a value.
    ///
    /// # Errors
    /// If dlog doesn't allow the value, or the request names the setting twice.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), KafkaError> {
        match self.target {
            Target::Topic(_) => self.put(name, configs::to_dlog(name, value)?),
            Target::Cluster | Target::Node => self.put(name, broker_configs::to_dlog(name, value)?),
        }
    }

    /// Restores a setting's default. As in Kafka, an unknown setting is one that isn't set.
    ///
    /// # Errors
    /// If the request names the setting twice.
    pub fn reset(&mut self, name: &str) -> Result<(), KafkaError> {
        let is_known = match self.target {
            Target::Topic(_) => configs::named(name).is_ok(),
            Target::Cluster | Target::Node => broker_configs::is_default(name),
        };
        if is_known { self.put(name, self.reset_value().to_owned()) } else { Ok(()) }
    }

    fn put(&mut self, name: &str, value: String) -> Result<(), KafkaError> {
        match self.config.insert(name.to_owned(), value) {
            None => Ok(()),
            Some(_) => {
                Err((ResponseError::InvalidRequest.code(), format!("{name} is given twice")))
            }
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
        let Target::Topic(topic) = self.target else {
            let request = AlterDefaultsRequest {
                config: self.config,
                dry_run: validate_only,
                request_id: None,
            };
            let altered = admin::defaults::alter(broker.context(), &broker.caller, request).await;
            return altered.map(drop).map_err(|error| to_kafka(broker, error));
        };
        let catalogue = broker.context().catalogue();
        let config = match catalogue.topic(topic) {
            Some(info) => catalogue.with_present_defaults(info, self.config),
            None => self.config,
        };
        if config.is_empty() {
            return Ok(());
        }
        let request = AlterTopicRequest {
            topic: Some((&TopicRef::Id(topic)).into()),
            config,
            dry_run: validate_only,
            ..AlterTopicRequest::default()
        };
        admin::alter(broker.context(), &broker.caller, request)
            .await
            .map(drop)
            .map_err(|error| to_kafka(broker, error))
    }
}

/// The error for a change of settings that has failed.
pub fn to_kafka(broker: &Broker, error: ErrorDetail) -> KafkaError {
    let number = broker.number(&error);
    match error.code {
        ErrorCode::InvalidArgument | ErrorCode::Unsupported | ErrorCode::UnsafeRefused => {
            invalid(error.message)
        }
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
        if self.0.contains(&(resource_type, name.clone())) {
            Err((
                ResponseError::InvalidRequest.code(),
                "the request names this resource more than once".into(),
            ))
        } else {
            Ok(())
        }
    }
}
