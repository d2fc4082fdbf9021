//! [`Api`]: the REST API of Confluent's schema registry, which the others have too.

use super::settings::Endpoint;
use super::{Answer, Cause, Name, Registered, RegistryError};
use dlog_core::limits::MIB;
use dlog_protocol::tls::refused_certificate;
use dlog_schema::SchemaId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use reqwest::{Client, Response, StatusCode, redirect};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

pub use reqwest::Method;

/// How long an id counts as unknown.
pub(super) const UNKNOWN_FOR: Duration = Duration::from_secs(10);
/// Room for the largest schema with its escapes, or for a long list of subjects.
const ANSWER_BYTES_MAX: usize = 32 * MIB;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A name as a segment of a path.
pub fn escaped(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}

pub struct Api {
    endpoint: Endpoint,
    client: OnceCell<Client>,
    is_registry: OnceCell<()>,
}

impl Api {
    pub(super) fn new(endpoint: Endpoint) -> Api {
        Api { endpoint, client: OnceCell::new(), is_registry: OnceCell::new() }
    }

    pub async fn find(&self, name: &Name, with_deleted: bool) -> Answer<Arc<Registered>> {
        let path = match name {
            Name::Id(id @ SchemaId::Number(_), subject) => {
                if let Some(subject) = subject {
                    match self
                        .get(&format!(
                            "schemas/ids/{id}?subject={}",
                            utf8_percent_encode(subject, ESCAPED)
                        ))
                        .await
                    {
                        Ok(Some(found)) => return Ok(Ok(Arc::new(found))),
                        Err(error) if error.cause == Cause::Outage => return Err(error),
                        // The subject is only a guess, since serializers can name theirs otherwise.
                        _ => {}
                    }
                }
                format!("schemas/ids/{id}")
            }
            Name::Id(guid, _) => format!("schemas/guids/{guid}"),
            // In a URL these would lead to another path.
            Name::Subject(subject, _) if subject.bytes().all(|byte| byte == b'.') => {
                return Ok(Err(self.lacks(name)));
            }
            Name::Subject(subject, version) => {
                let query = if with_deleted && version.is_some() { "?deleted=true" } else { "" };
                let version =
                    version.map_or_else(|| "latest".to_owned(), |number| number.to_string());
                format!(
                    "subjects/{}/versions/{version}{query}",
                    utf8_percent_encode(subject, ESCAPED)
                )
            }
        };
        match self.get(&path).await? {
            Some(found) => Ok(Ok(Arc::new(found))),
            None if matches!(name, Name::Id(..)) && self.has_wrong_path().await => Err(self.error(
                Cause::Other,
                "has no list of subjects",
                "the path in --schema-registry",
            )),
            None => Ok(Err(self.lacks(name))),
        }
    }

    /// Under a wrong path, every schema seems to be missing.
    async fn has_wrong_path(&self) -> bool {
        let probe = || async {
            if let Ok(None) = self.get::<IgnoredAny>("subjects").await { Err(()) } else { Ok(()) }
        };
        self.is_registry.get_or_try_init(probe).await.is_err()
    }

    pub async fn subjects(&self) -> Result<Vec<String>, RegistryError> {
        let subjects: Option<Vec<String>> = self.get("subjects").await?;
        let mut subjects = subjects.ok_or_else(|| {
            self.error(Cause::Other, "has no list of subjects", "--schema-registry")
        })?;
        subjects.sort_unstable();
        Ok(subjects)
    }

    /// The status and the body of any request's answer, unless the registry is down or refuses the
    /// login.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), RegistryError> {
        let response = self.send(method, path, body).await?;
        let status = response.status().as_u16();
        let body = match status {
            400 | 404 | 405 | 409 | 422 => self.body(response).await.ok(),
            _ => self.read(response).await?,
        };
        Ok((status, body.unwrap_or_default()))
    }

    pub fn url(&self) -> &str {
        self.endpoint.url.as_str()
    }

    fn lacks(&self, name: &Name) -> String {
        format!("the registry at {} has no {name}", self.endpoint.url)
    }

    fn error(&self, cause: Cause, what: &str, flag: &str) -> RegistryError {
        cause.error(format!(
            "the schema registry at {} {what}\nnext: check {flag}",
            self.endpoint.url
        ))
    }

    fn failure(&self, error: reqwest::Error) -> RegistryError {
        let error = anyhow::Error::from(error.without_url());
        if error
            .chain()
            .filter_map(|cause| cause.downcast_ref())
            .find_map(refused_certificate)
            .is_some()
        {
            self.error(Cause::Other, &format!("isn't trusted: {error:#}"), "--schema-registry-ca")
        } else {
            self.error(Cause::Outage, &format!("doesn't answer: {error:#}"), "--schema-registry")
        }
    }

    async fn client(&self) -> Result<&Client, RegistryError> {
        let Endpoint { url, ca, timeout, .. } = &self.endpoint;
        let build = || async {
            // After a redirect, another host would get the login.
            let mut builder = Client::builder()
                .redirect(redirect::Policy::none())
                .timeout(*timeout)
                .user_agent("dlog");
            let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
            if host == "localhost"
                || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
            {
                builder = builder.no_proxy();
            }
            if ca.is_some() || url.scheme() == "http" {
                builder = builder.tls_certs_only(ca.clone().unwrap_or_default());
            }
            // This reads the system's CAs from the disk.
            anyhow::Ok(tokio::task::spawn_blocking(|| builder.build()).await??)
        };
        let built = self.client.get_or_try_init(build).await;
        built.map_err(|error| {
            self.error(Cause::Other, &format!("can't be asked: {error:#}"), "--schema-registry-ca")
        })
    }

    /// `None` if the registry has nothing at this path.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, RegistryError> {
        self.read(self.send(Method::GET, path, None).await?).await
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, RegistryError> {
        let url = format!("{}/{path}", self.endpoint.url.as_str().trim_end_matches('/'));
        let client = self.client().await?;
        let request = match body {
            Some(body) => {
                client.request(method, url).header(CONTENT_TYPE, MEDIA_TYPE).body(body.to_string())
            }
            None => client.request(method, url),
        };
        let mut request = request.header(ACCEPT, format!("{MEDIA_TYPE}, application/json"));
        if let Some(login) = &self.endpoint.authorization {
            request = request.header(AUTHORIZATION, login);
        }
        request.send().await.map_err(|error| self.failure(error))
    }

    async fn read<T: DeserializeOwned>(
        &self,
        response: Response,
    ) -> Result<Option<T>, RegistryError> {
        let status = response.status();
        let refusal = |cause, flag| Err(self.error(cause, &format!("answers with {status}"), flag));
        match status {
            StatusCode::OK => {}
            // The second is for a version that no subject can have.
            StatusCode::NOT_FOUND | StatusCode::UNPROCESSABLE_ENTITY => return Ok(None),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                return refusal(Cause::Other, "--schema-registry-login");
            }
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => {
                return refusal(Cause::Outage, "its load");
            }
            _ if status.is_server_error() => return refusal(Cause::Outage, "its log"),
            _ => return refusal(Cause::Other, "--schema-registry"),
        }
        self.body(response).await.map(Some)
    }

    async fn body<T: DeserializeOwned>(&self, mut response: Response) -> Result<T, RegistryError> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.failure(error))? {
            body.extend_from_slice(&chunk);
            if body.len() > ANSWER_BYTES_MAX {
                let what = format!("answers with more than {} MiB", ANSWER_BYTES_MAX / MIB);
                return Err(self.error(Cause::Other, &what, "--schema-registry"));
            }
        }
        let wrong = |_| {
            self.error(
                Cause::Other,
                "answers with something else than a registry does",
                "--schema-registry",
            )
        };
        serde_json::from_slice(&body).map_err(wrong)
    }
}
