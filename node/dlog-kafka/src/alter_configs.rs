//! AlterConfigs: replaces all settings of a topic. Settings that the request leaves out return to
//! their defaults.

use super::alteration::{Alteration, Repeated};
use super::errors::KafkaError;
use super::{Broker, configs, group_configs};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse, ApiKey};
use tokio::time::Instant;

/// Alters topics one by one. If one fails, the others are still altered.
pub async fn answer(broker: &Broker, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let asked = Instant::now();
    let repeated = Repeated::among(
        request.resources.iter().map(|it| (it.resource_type, it.resource_name.clone())),
    );
    let mut responses = Vec::with_capacity(request.resources.len());
    for resource in request.resources {
        let done = match repeated.check(resource.resource_type, &resource.resource_name) {
            Ok(()) => replace(broker, &resource, request.validate_only, asked).await,
            refused => refused,
        };
        let (error, text) = broker.code_and_text(ApiKey::AlterConfigs, done);
        let response =
            AlterConfigsResourceResponse::default().with_error_code(error).with_error_message(text);
        let response = response.with_resource_type(resource.resource_type);
        responses.push(response.with_resource_name(resource.resource_name));
    }
    AlterConfigsResponse::default().with_responses(responses)
}

async fn replace(
    broker: &Broker,
    resource: &AlterConfigsResource,
    validate_only: bool,
    asked: Instant,
) -> Result<(), KafkaError> {
    if resource.resource_type == configs::GROUP {
        let mut settings = Vec::from_iter(
            resource.configs.iter().map(|it| (it.name.as_str(), it.value.as_deref())),
        );
        let others = Vec::from_iter(
            group_configs::names().filter(|name| settings.iter().all(|(set, _)| set != name)),
        );
        settings.extend(others.into_iter().map(|name| (name, None)));
        return group_configs::alter(broker, &resource.resource_name, &settings, validate_only)
            .await;
    }
    let mut alteration =
        Alteration::begin(broker, resource.resource_type, &resource.resource_name, asked).await?;
    for config in &resource.configs {
        let missing = || {
            (
                ResponseError::InvalidRequest.code(),
                format!("no value was given for {}", config.name),
            )
        };
        alteration.set(&config.name, config.value.as_deref().ok_or_else(missing)?)?;
    }
    alteration.reset_others();
    alteration.finish(broker, validate_only).await
}
