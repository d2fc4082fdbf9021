//! ApiVersions: lists the supported requests and their versions. Every client sends this first.

use super::apis::APIS;
use super::{Broker, request};
use dlog_replication::{LEVEL, LEVEL_BEFORE};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

/// The most characters that are kept of a client's description.
const CLIENT_MAX: usize = 100;
/// The only feature: the cluster's feature level, which `dlog cluster finish-upgrade` raises.
const FEATURE: &str = "dlog.level";

/// All supported requests and feature levels. Once the node runs, also the cluster's level.
pub fn all(broker: Option<&Broker>) -> ApiVersionsResponse {
    let supported = SupportedFeatureKey::default().with_name(FEATURE.into());
    let supported = supported.with_min_version(LEVEL_BEFORE as i16).with_max_version(LEVEL as i16);
    let answer = ApiVersionsResponse::default().with_api_keys(versions(|_| true));
    let answer = answer.with_supported_features(vec![supported]);
    // Kafka's clients take only levels above 0.
    let Some(level @ 1..) = broker.map(|broker| broker.context().catalogue().level() as i16) else { return answer };
    let finalized = FinalizedFeatureKey::default().with_name(FEATURE.into());
    // The level never falls, so it can be its own epoch.
    answer
        .with_finalized_features(vec![finalized.with_min_version_level(level).with_max_version_level(level)])
        .with_finalized_features_epoch(level.into())
}

/// The answer to an ApiVersions request of an unknown version. It lists the versions that the
/// client may use.
pub fn newer() -> ApiVersionsResponse {
    ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(versions(|key| key == ApiKey::ApiVersions))
}

fn versions(which: impl Fn(ApiKey) -> bool) -> Vec<ApiVersion> {
    let listed = APIS.iter().filter(|api| which(api.key)).map(|api| {
        ApiVersion::default()
            .with_api_key(api.key as i16)
            .with_min_version(api.announced_from)
            .with_max_version(*api.versions.end())
    });
    listed.collect()
}

/// The client's description of itself: its library and version, otherwise its id.
pub fn client(request: &ApiVersionsRequest, id: Option<&str>) -> String {
    let client = match request.client_software_name.as_str() {
        "" => id.unwrap_or_default().to_string(),
        name => format!("{name} {}", request.client_software_version.as_str()),
    };
    printable(&client)
}

/// Names a client by the id in one of its requests, unless it has a name. Old clients send no
/// ApiVersions.
pub fn name_by_id(client: &mut String, request: &[u8]) {
    if client.is_empty() {
        *client = printable(request::client_id_of(request).unwrap_or_default());
    }
}

/// A name that a client chose, short and without control characters.
pub fn printable(client: &str) -> String {
    client.trim().chars().filter(|item| !item.is_control()).take(CLIENT_MAX).collect()
}
