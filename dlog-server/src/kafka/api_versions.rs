//! ApiVersions: lists the supported requests and their versions. Every client sends this first.

use super::apis::APIS;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

/// The most characters that are kept of a client's description.
const CLIENT_MAX: usize = 100;

/// All supported requests.
pub fn all() -> ApiVersionsResponse {
    ApiVersionsResponse::default().with_api_keys(versions(|_| true))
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
    client.trim().chars().filter(|item| !item.is_control()).take(CLIENT_MAX).collect()
}
