//! IncrementalAlterConfigs: changes only the settings in the request. It can also add words to a
//! list or remove them.

use super::alteration::{Alteration, Repeated};
use super::configs::invalid;
use super::errors::KafkaError;
use super::{Broker, configs, group_configs};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use tokio::time::Instant;

/// Kafka's numbers for the operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Alters topics one by one. If one fails, the others are still altered.
pub async fn answer(
    broker: &Broker,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let asked = Instant::now();
    let repeated = Repeated::among(
        request.resources.iter().map(|it| (it.resource_type, it.resource_name.clone())),
    );
    let mut responses = Vec::with_capacity(request.resources.len());
    for resource in request.resources {
        let done = match repeated.check(resource.resource_type, &resource.resource_name) {
            Ok(()) => alter(broker, &resource, request.validate_only, asked).await,
            refused => refused,
        };
        let (error, text) = broker.code_and_text(ApiKey::IncrementalAlterConfigs, done);
        let response =
            AlterConfigsResourceResponse::default().with_error_code(error).with_error_message(text);
        let response = response.with_resource_type(resource.resource_type);
        responses.push(response.with_resource_name(resource.resource_name));
    }
    IncrementalAlterConfigsResponse::default().with_responses(responses)
}

async fn alter(
    broker: &Broker,
    resource: &AlterConfigsResource,
    validate_only: bool,
    asked: Instant,
) -> Result<(), KafkaError> {
    if resource.resource_type == configs::GROUP {
        let settings: Vec<_> = resource.configs.iter().map(of_group).collect::<Result<_, _>>()?;
        return group_configs::alter(broker, &resource.resource_name, &settings, validate_only)
            .await;
    }
    let mut alteration =
        Alteration::begin(broker, resource.resource_type, &resource.resource_name, asked).await?;
    for config in &resource.configs {
        change(&mut alteration, config)?;
    }
    alteration.finish(broker, validate_only).await
}

/// The name, and the new value unless it is deleted.
fn of_group(config: &AlterableConfig) -> Result<(&str, Option<&str>), KafkaError> {
    match (config.config_operation, config.value.as_deref()) {
        (DELETE, _) => Ok((&config.name, None)),
        (SET, Some(value)) => Ok((&config.name, Some(value))),
        _ => Err(invalid(format!(
            "{:.80} can only be set to a value, or deleted",
            config.name.as_str()
        ))),
    }
}

fn change(alteration: &mut Alteration, config: &AlterableConfig) -> Result<(), KafkaError> {
    let name = config.name.as_str();
    let refused = |text: String| Err((ResponseError::InvalidRequest.code(), text));
    match (config.config_operation, config.value.as_deref()) {
        (DELETE, _) => alteration.reset(name),
        (SET, Some(value)) => alteration.set(name, value),
        (operation @ (APPEND | SUBTRACT), Some(words)) => {
            let held = alteration.held.iter().find(|held| held.name == name).cloned();
            match held.filter(|held| held.kind == configs::Kind::List) {
                Some(held) => {
                    alteration.set(name, &changed_list(&held.value, words, operation == APPEND))
                }
                None => Err(invalid(format!(
                    "{name} is not a list: nothing can be appended or subtracted"
                ))),
            }
        }
        (SET | APPEND | SUBTRACT, None) => refused(format!("no value was given for {name}")),
        (other, _) => refused(format!("there is no operation {other} on settings")),
    }
}

/// Adds words to a comma-separated list, or removes them.
fn changed_list(held: &str, words: &str, append: bool) -> String {
    let words: Vec<&str> = words.split(',').map(str::trim).collect();
    let kept = held.split(',').filter(|word| !word.is_empty() && (append || !words.contains(word)));
    let added =
        words.iter().copied().filter(|word| append && held.split(',').all(|held| held != *word));
    kept.chain(added).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_join_and_leave_a_list() {
        assert_eq!(changed_list("delete", "compact", true), "delete,compact");
        assert_eq!(changed_list("delete", "delete", true), "delete");
        assert_eq!(changed_list("compact,delete", " delete", false), "compact");
        assert_eq!(changed_list("compact", "delete", false), "compact");
        assert_eq!(changed_list("compact", "compact", false), "");
        assert_eq!(changed_list("", "0:1", true), "0:1");
        assert_eq!(changed_list("compact,delete", "compact", true), "compact,delete");
    }
}
