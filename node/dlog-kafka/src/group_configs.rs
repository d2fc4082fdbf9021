//! The settings of a group, which Kafka's requests treat like those of a topic: the session timeout
//! of a group of the new protocol, and all of a queue's. Kafka's others have `fixed` values.

mod fixed;

use super::alteration::to_kafka;
use super::configs::{Config, Kind, Source, invalid, no_effect_because};
use super::errors::KafkaError;
use super::{Broker, queues};
use dlog_core::error::ErrorCode;
use dlog_core::queue::settings::{self, Settings};
use dlog_core::queue::settings::{Setting, Values};
use dlog_groups::request::NAME_BYTES_MAX;
use dlog_node::api::admin::group_session;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_protocol::v1::{ConfigureQueueRequest, QueueMode};
use kafka_protocol::ResponseError;
use std::collections::BTreeSet;
use std::time::Duration;

const SESSION: &str = "consumer.session.timeout.ms";

/// The names of the settings that can be changed.
pub fn names() -> impl Iterator<Item = &'static str> {
    settings::TABLE.iter().map(|setting| setting.name).chain([SESSION])
}

/// Whether an error only says that the name has no queue.
fn is_no_queue(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownGroup
            | ErrorCode::GroupInUse
            | ErrorCode::Unsupported
            | ErrorCode::InvalidArgument
    )
}

/// `None` if the group's coordinator doesn't answer.
pub async fn describe(broker: &Broker, group: &str) -> Option<Vec<Config>> {
    let context = broker.context();
    let default = context.config().kafka_members.session_timeout.as_millis().to_string();
    let session = Config {
        name: SESSION,
        value: group_session::timeout(context, group).as_millis().to_string(),
        source: if context.catalogue().group_session(group).is_some() {
            Source::Group
        } else {
            Source::Default
        },
        kind: Kind::Int,
        fixed: false,
        default: Some(("group.consumer.session.timeout.ms", default)),
        inherited: None,
        documentation: None,
    };
    let own = broker.queues.settings_of(group).await.ok()?;
    let of_queue =
        settings::TABLE.iter().map(|Setting { name, default, values, ignored, .. }| Config {
            name,
            value: own.get(*name).map_or(*default, String::as_str).to_owned(),
            source: if own.contains_key(*name) { Source::Group } else { Source::Default },
            kind: kind_of(values),
            fixed: false,
            default: None,
            inherited: None,
            documentation: ignored.map(no_effect_because),
        });
    Some([session].into_iter().chain(of_queue).chain(fixed::all(context)).collect())
}

fn kind_of(values: &Values) -> Kind {
    match values {
        Values::Switch => Kind::Boolean,
        Values::Millis(..) | Values::Count(..) | Values::Interval => Kind::Int,
        Values::Topic | Values::Isolation | Values::Begin => Kind::Text,
    }
}

/// Sets each setting that has a value, and restores the default of the others.
pub async fn alter(
    broker: &Broker,
    group: &str,
    all: &[(&str, Option<&str>)],
    validate_only: bool,
) -> Result<(), KafkaError> {
    broker.may(Permission::group(Operation::AlterConfigs, group))?;
    let refused = |text: String| Err((ResponseError::InvalidRequest.code(), text));
    if group.is_empty() || group.len() > NAME_BYTES_MAX {
        return refused(format!("a group's name has 1 to {NAME_BYTES_MAX} bytes"));
    }
    broker.queues.check_alteration(&broker.caller, group).await.map_err(|error| {
        if error.code == ErrorCode::PermissionDenied {
            (ResponseError::GroupAuthorizationFailed.code(), error.message)
        } else {
            (ResponseError::RequestTimedOut.code(), error.message)
        }
    })?;
    // As in Kafka, an unknown setting may be deleted.
    for (name, value) in all.iter().filter(|(name, _)| names().all(|known| known != *name)) {
        if let Some(value) = value {
            fixed::check(broker.context(), name, value)?;
        }
    }
    let mut seen = BTreeSet::new();
    if let Some((name, _)) = all.iter().find(|(name, _)| !seen.insert(*name)) {
        return refused(format!("{name:.80} is given twice"));
    }
    let session = all
        .iter()
        .find(|(name, _)| *name == SESSION)
        .map(|(_, value)| value.map(|value| value.trim().parse()).transpose());
    let session =
        session.transpose().map_err(|_| invalid(format!("{SESSION} must be a number")))?;
    let set_session = async |validate_only| {
        let Some(millis) = session else { return Ok(()) };
        let set = group_session::set(
            broker.context(),
            &broker.caller,
            group,
            millis.map(Duration::from_millis),
            validate_only,
        );
        set.await.map_err(|error| to_kafka(broker, error))
    };
    // The two are stored apart, so a wrong timeout is found before the queue changes.
    set_session(true).await?;
    alter_queue(broker, group, all, validate_only).await?;
    set_session(validate_only).await
}

async fn alter_queue(
    broker: &Broker,
    queue: &str,
    all: &[(&str, Option<&str>)],
    dry_run: bool,
) -> Result<(), KafkaError> {
    let mut change = ConfigureQueueRequest { dry_run, ..queues::change(queue) };
    for (name, value) in all.iter().filter(|(name, _)| settings::is_known(name)) {
        match value {
            Some(value) => _ = change.settings.insert((*name).to_owned(), (*value).to_owned()),
            None => change.defaults.push((*name).to_owned()),
        }
    }
    Settings::parse(&change.settings).map_err(invalid)?;
    let only_deletes = change.settings.is_empty();
    if only_deletes && change.defaults.is_empty() {
        return Ok(());
    }
    if only_deletes {
        change.set_mode(QueueMode::Alter);
    }
    match broker.queues.change_settings(&broker.caller, change).await {
        Err(error) if only_deletes && is_no_queue(error.code) => Ok(()),
        Err(error) if matches!(error.code, ErrorCode::GroupInUse | ErrorCode::UnknownTopic) => {
            Err(invalid(error.message))
        }
        Err(error) if error.is_retryable() => {
            Err((ResponseError::RequestTimedOut.code(), error.message))
        }
        applied => applied.map(drop).map_err(|error| to_kafka(broker, error)),
    }
}
