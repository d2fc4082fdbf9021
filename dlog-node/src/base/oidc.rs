//! The settings of an OpenID Connect provider, and how its keys are read. They never come from an
//! address in a token.

use anyhow::{Context, ensure};
use dlog_core::limits::MIB;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use reqwest::{Certificate, Client, Url, dns, redirect};
use serde_json::Value;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const DOCUMENT_BYTES_MAX: usize = MIB;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct OidcConfig {
    pub issuer: String,
    pub audience: String,
    /// The claim that has the user's name.
    pub user_claim: String,
    keys: KeySource,
    /// `None` for the system's.
    ca: Option<Vec<Certificate>>,
}

#[derive(Clone, Debug)]
enum KeySource {
    /// The document that names the keys' address.
    Discovery(Url),
    Url(Url),
    File(PathBuf),
}

/// A public key with which the provider signs.
#[derive(Debug)]
pub struct Key {
    pub id: Option<String>,
    /// The only algorithm for it, if the provider names one.
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl OidcConfig {
    /// Checks the settings and their files, without contacting the provider.
    ///
    /// # Errors
    /// Names the flag that is wrong.
    pub fn new(
        [issuer, audience, user_claim]: [String; 3],
        jwks: Option<&str>,
        ca: Option<&Path>,
    ) -> anyhow::Result<OidcConfig> {
        let discovery = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let discovery = safe_url(&discovery).context("--oidc-issuer")?;
        let keys = match jwks.map(|place| place.trim_start_matches("file://")) {
            None => KeySource::Discovery(discovery),
            Some(url) if url.contains("://") => KeySource::Url(safe_url(url).context("--oidc-jwks")?),
            Some(path) => {
                let checked = std::fs::read(path).map_err(Into::into).and_then(|file| Key::all(&file));
                checked.map(|_| KeySource::File(path.into())).with_context(|| format!("--oidc-jwks: {path}"))?
            }
        };
        let read_ca = |path: &Path| -> anyhow::Result<_> {
            let all = dlog_protocol::tls::certificates("the file", &std::fs::read(path)?)?;
            Ok(all.iter().map(|der| Certificate::from_der(der)).collect::<Result<_, _>>()?)
        };
        let ca = ca.map(|path| read_ca(path).with_context(|| format!("--oidc-ca: {}", path.display()))).transpose()?;
        Ok(OidcConfig { issuer, audience, user_claim, keys, ca })
    }

    /// The provider's present keys.
    ///
    /// # Errors
    /// If it has no usable one, or doesn't answer in time.
    pub async fn read_keys(&self) -> anyhow::Result<Vec<Key>> {
        let url = match &self.keys {
            KeySource::File(path) => return Key::all(&tokio::fs::read(path).await.context("--oidc-jwks")?),
            KeySource::Url(url) => url.clone(),
            KeySource::Discovery(url) => {
                let document = json(&self.get(url).await?).with_context(|| url.to_string())?;
                ensure!(
                    document["issuer"] == self.issuer,
                    "it calls itself {}, unlike --oidc-issuer",
                    document["issuer"]
                );
                safe_url(document["jwks_uri"].as_str().unwrap_or_default()).context("its jwks_uri")?
            }
        };
        Key::all(&self.get(&url).await?).with_context(|| url.to_string())
    }

    async fn get(&self, url: &Url) -> anyhow::Result<Vec<u8>> {
        let mut builder = Client::builder().redirect(redirect::Policy::none()).timeout(TIMEOUT).user_agent("dlog");
        builder = builder.dns_resolver(Lookups);
        if is_loopback(url) {
            builder = builder.no_proxy();
        }
        if self.ca.is_some() || url.scheme() == "http" {
            builder = builder.tls_certs_only(self.ca.clone().unwrap_or_default());
        }
        // This reads the system's CAs from the disk.
        let client = tokio::task::spawn_blocking(|| builder.build()).await??;
        let (mut response, mut body) = (client.get(url.clone()).send().await?, Vec::new());
        ensure!(response.status().is_success(), "{url} answers with {}", response.status());
        while let Some(chunk) = response.chunk().await? {
            body.extend_from_slice(&chunk);
            ensure!(body.len() <= DOCUMENT_BYTES_MAX, "{url} has more than 1 MiB");
        }
        Ok(body)
    }
}

/// Whoever can change the keys on their way can log in as anybody.
fn safe_url(text: &str) -> anyhow::Result<Url> {
    let url = Url::parse(text).context("it must be a URL that begins with https://")?;
    ensure!(
        url.scheme() == "https" || (url.scheme() == "http" && is_loopback(&url)),
        "it must begin with https://, except on loopback"
    );
    ensure!(url.username().is_empty() && url.password().is_none(), "it must not have a user or a password");
    Ok(url)
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn json(document: &[u8]) -> anyhow::Result<Value> {
    serde_json::from_slice(document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document)).context("it isn't JSON")
}

impl Key {
    /// Keys of other kinds or for other uses are left out.
    fn all(document: &[u8]) -> anyhow::Result<Vec<Key>> {
        let keys = Vec::from_iter(json(document)?["keys"].as_array().into_iter().flatten().filter_map(Key::of));
        ensure!(!keys.is_empty(), "it has no RSA, ECDSA or Ed25519 key for signatures under \"keys\"");
        Ok(keys)
    }

    fn of(described: &Value) -> Option<Key> {
        let jwk: Jwk = serde_json::from_value(described.clone()).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok().filter(|key| key.family() != AlgorithmFamily::Hmac)?;
        let algorithm = described["alg"].as_str().map(str::parse).transpose().ok()?;
        let signs = jwk.common.public_key_use.is_none_or(|purpose| purpose == PublicKeyUse::Signature);
        signs.then_some(Key { id: jwk.common.key_id, algorithm, key })
    }

    pub fn has_signed(&self, jwt: &str, algorithm: Algorithm) -> bool {
        let fits = self.key.family() == algorithm.family() && self.algorithm.is_none_or(|only| only == algorithm);
        let verifies = |(signed, signature): (&str, &str)| {
            jsonwebtoken::crypto::verify(signature, signed.as_bytes(), &self.key, algorithm).unwrap_or(false)
        };
        fits && jwt.rsplit_once('.').is_some_and(verifies)
    }
}

/// Looks up the provider's name as all others, so that a slow name server doesn't stop logins.
struct Lookups;

impl dns::Resolve for Lookups {
    fn resolve(&self, name: dns::Name) -> dns::Resolving {
        // The port is taken from the URL.
        let address = format!("{}:0", name.as_str());
        Box::pin(async move { Ok(Box::new(dlog_protocol::names::resolve(&address).await?.into_iter()) as dns::Addrs) })
    }
}
