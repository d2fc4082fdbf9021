//! Confluent's REST API, without its transport. The caller has checked that the client may read the
//! topic. The cluster checks the permission to write.

mod changes;
mod reads;
mod request;

pub use request::Request;

use crate::SchemaRegistry;
use crate::error::{Code, Result};
use dlog_client::Client;
use request::Call;
use serde_json::Value;

pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// The first segments of its paths.
const ROOTS: [&str; 6] = ["subjects", "schemas", "compatibility", "config", "mode", "contexts"];
/// The first segments of the paths that dlog lacks, and their features.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("associations", "associations"),
    ("exporters", "exporters"),
    ("dek-registry", "keys"),
    ("catalog", "tags"),
];

pub enum Body {
    Json(Value),
    /// The text of a schema.
    Text(String),
}

/// Whether the path belongs to a registry.
pub fn has_path(path: &str) -> bool {
    let root = path.trim_start_matches('/').split('/').next().unwrap_or_default();
    ROOTS.contains(&root) || UNSUPPORTED.iter().any(|(known, _)| *known == root)
}

impl SchemaRegistry {
    /// # Errors
    /// With the code that clients expect.
    pub async fn answer(&self, client: &Client, request: Request<'_>) -> Result<Body> {
        let call = Call::new(self, client, request)?;
        let path = Vec::from_iter(call.path.iter().map(String::as_str));
        let method = if request.method == "HEAD" { "GET" } else { request.method };
        let json = match (method, &path[..]) {
            ("GET", ["schemas", "ids", id, "schema"]) => {
                return reads::by_id(&call, id).await.map(text_of);
            }
            ("GET", ["subjects", subject, "versions", version, "schema"]) => {
                return reads::version(&call, subject, version).await.map(text_of);
            }
            ("GET", [""]) => Ok(Value::Object(serde_json::Map::new())),
            ("GET", ["schemas"]) => reads::schemas(&call).await,
            ("GET", ["schemas", "types"]) => Ok(Value::from(["AVRO", "JSON", "PROTOBUF"])),
            ("GET", ["schemas", "ids", id]) => reads::by_id(&call, id).await,
            ("GET", ["schemas", "ids", id, "subjects"]) => reads::subjects_of(&call, id).await,
            ("GET", ["schemas", "ids", id, "versions"]) => reads::versions_of(&call, id).await,
            ("GET", ["schemas", "guids", guid]) => reads::by_guid(&call, guid).await,
            ("GET", ["contexts"]) => reads::contexts(&call).await,
            ("GET", ["subjects"]) => reads::subjects(&call).await,
            ("POST", ["subjects", subject]) => reads::look_up(&call, subject).await,
            ("DELETE", ["subjects", subject]) => changes::delete_subject(&call, subject).await,
            ("GET", ["subjects", subject, "versions"]) => reads::versions(&call, subject).await,
            ("POST", ["subjects", subject, "versions"]) => changes::register(&call, subject).await,
            ("GET", ["subjects", subject, "versions", version]) => {
                reads::version(&call, subject, version).await
            }
            ("DELETE", ["subjects", subject, "versions", version]) => {
                changes::delete_version(&call, subject, version).await
            }
            ("GET", ["subjects", subject, "versions", version, "referencedby"]) => {
                reads::referrers(&call, subject, version).await
            }
            ("POST", ["compatibility", "subjects", subject, "versions", version @ ..])
                if version.len() < 2 =>
            {
                reads::compatibility(&call, subject, version.first().copied()).await
            }
            ("GET", ["config"] | ["config", _]) => reads::config(&call).await,
            ("PUT", ["config"] | ["config", _]) => changes::set_config(&call).await,
            ("DELETE", ["config"] | ["config", _]) => changes::delete_config(&call).await,
            ("GET", ["mode"] | ["mode", _]) => reads::mode(&call).await,
            ("PUT", ["mode"] | ["mode", _]) => changes::set_mode(&call).await,
            ("DELETE", ["mode"] | ["mode", _]) => changes::delete_mode(&call).await,
            _ => refuse(method, &path),
        };
        json.map(Body::Json)
    }
}

fn text_of(mut version: Value) -> Body {
    match version["schema"].take() {
        Value::String(text) => Body::Text(text),
        other => Body::Json(other),
    }
}

/// The error for a request without a route.
fn refuse(method: &str, path: &[&str]) -> Result<Value> {
    let feature = match path {
        ["schemas" | "contexts" | "subjects"]
        | ["subjects", _]
        | ["subjects", _, "versions"]
        | ["subjects", _, "versions", _]
        | ["subjects", _, "versions", _, "schema" | "referencedby"]
        | ["schemas", "types"]
        | ["schemas", "ids" | "guids", _]
        | ["schemas", "ids", _, "schema" | "subjects" | "versions"]
        | ["compatibility", "subjects", _, "versions"]
        | ["compatibility", "subjects", _, "versions", _]
        | ["config" | "mode"]
        | ["config" | "mode", _] => {
            return Code::WrongMethod.refuse(format!("this path doesn't take {method}"));
        }
        ["subjects", _, "metadata"] => Some("metadata"),
        ["subjects", _, "versions", _, "tags"] => Some("tags"),
        _ => UNSUPPORTED
            .iter()
            .find(|(root, _)| path.first() == Some(root))
            .map(|(_, feature)| *feature),
    };
    Code::NoSuchPath.refuse(match feature {
        Some(feature) => format!("dlog's registry doesn't support {feature}"),
        None => format!(
            "the registry has nothing at /{:.200}; write a / in a subject as %2F",
            path.join("/")
        ),
    })
}
