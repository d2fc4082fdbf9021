//! ApiVersions: lists the supported requests and their versions. Every client sends this first.

use super::apis::APIS;
use super::{Broker, request};
use dlog_replication::{LEVEL, LEVEL_BEFORE};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

/// The most characters that are kept of a client's description.
const CLIENT_MAX: usize = 100;
/// The cluster's feature level, which `dlog cluster finish-upgrade` raises.
const FEATURE: &str = "dlog.level";
/// This feature lets clients use the new protocol of transactions (KIP-890).
const TRANSACTIONS: (&str, i16) = ("transaction.version", 2);
/// This one tells Kafka's tools that there are share groups.
const QUEUES: (&str, i16) = ("share.version", 1);

/// All supported requests and feature levels. Once the node runs, also the cluster's levels.
pub fn all(broker: Option<&Broker>) -> ApiVersionsResponse {
    let supported = |name: &'static str, min, max| {
        SupportedFeatureKey::default()
            .with_name(name.into())
            .with_min_version(min)
            .with_max_version(max)
    };
    let [transactions, queues] =
        [TRANSACTIONS, QUEUES].map(|(name, version)| supported(name, version, version));
    let supported = [supported(FEATURE, LEVEL_BEFORE as i16, LEVEL as i16), transactions, queues];
    let answer = ApiVersionsResponse::default().with_api_keys(versions(|_| true));
    let answer = answer.with_supported_features(supported.into());
    let Some(context) = broker.map(Broker::context) else { return answer };
    let level = context.catalogue().level().max(LEVEL_BEFORE) as i16;
    let levels = [(FEATURE, level), TRANSACTIONS, QUEUES].into_iter();
    let finalized = levels.map(|(name, level)| {
        let feature = FinalizedFeatureKey::default().with_name(name.into());
        feature.with_min_version_level(level).with_max_version_level(level)
    });
    // The level never falls, so it can be its own epoch.
    answer.with_finalized_features(finalized.collect()).with_finalized_features_epoch(level.into())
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
