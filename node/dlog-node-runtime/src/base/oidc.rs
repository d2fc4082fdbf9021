//! The settings of an OpenID Connect provider, and how its keys are read. They never come from an
//! address in a token.

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use dlog_core::limits::MIB;
use jsonwebtoken::jwk::Jwk;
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
    /// The claim that must have the audience.
    pub audience_claim: String,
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

/// All that a provider has published.
#[derive(Debug)]
pub struct KeySet {
    pub keys: Vec<Key>,
    /// The id of each key that dlog can't use, and why.
    pub left_out: Vec<String>,
}

impl KeySet {
    /// # Errors
    /// If it has no key for signatures.
    pub fn usable(&self) -> anyhow::Result<()> {
        ensure!(
            !self.keys.is_empty(),
            "it has no RSA, ECDSA or Ed25519 key for signatures under \"keys\""
        );
        Ok(())
    }
}

/// A claim by its name, or else by a JSON pointer or a path with dots.
pub fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    let nested = || name.split('.').try_fold(claims, |value, part| value.get(part));
    claims.get(name).or_else(|| claims.pointer(name)).or_else(nested).unwrap_or(&Value::Null)
}

impl OidcConfig {
    /// Checks the settings and their files, without contacting the provider.
    ///
    /// # Errors
    /// Names the flag that is wrong.
    pub fn new(
        [issuer, audience, audience_claim, user_claim]: [String; 4],
        jwks: Option<&str>,
        ca: Option<&Path>,
    ) -> anyhow::Result<OidcConfig> {
        let discovery =
            format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let keys = match jwks.map(|place| place.trim_start_matches("file://")) {
            // With keys from elsewhere the issuer is only compared, and may be any text.
            None => KeySource::Discovery(
                safe_url(&discovery).context("--oidc-issuer, without --oidc-jwks")?,
            ),
            Some(url) if url.contains("://") => {
                KeySource::Url(safe_url(url).context("--oidc-jwks")?)
            }
            Some(path) => {
                let checked = dlog_protocol::files::read(path)
                    .map_err(Into::into)
                    .and_then(|file| Key::all(&file)?.usable());
                checked
                    .map(|()| KeySource::File(path.into()))
                    .with_context(|| format!("--oidc-jwks: {path}"))?
            }
        };
        let read_ca = |path: &Path| -> anyhow::Result<_> {
            let all =
                dlog_protocol::tls::certificates("the file", &dlog_protocol::files::read(path)?)?;
            Ok(all.iter().map(|der| Certificate::from_der(der)).collect::<Result<_, _>>()?)
        };
        let ca = ca
            .map(|path| read_ca(path).with_context(|| format!("--oidc-ca: {}", path.display())))
            .transpose()?;
        Ok(OidcConfig { issuer, audience, audience_claim, user_claim, keys, ca })
    }

    /// The provider's present keys.
    ///
    /// # Errors
    /// If it doesn't answer in time with a list of keys. An empty list is an answer.
    pub async fn read_keys(&self) -> anyhow::Result<KeySet> {
        let url = match &self.keys {
            KeySource::File(path) => {
                return Key::all(&tokio::fs::read(path).await.context("--oidc-jwks")?);
            }
            KeySource::Url(url) => url.clone(),
            KeySource::Discovery(url) => {
                let document = json(&self.get(url).await?).with_context(|| url.to_string())?;
                ensure!(
                    document["issuer"] == self.issuer,
                    "it calls itself {}, unlike --oidc-issuer",
                    document["issuer"]
                );
                safe_url(document["jwks_uri"].as_str().unwrap_or_default())
                    .context("its jwks_uri")?
            }
        };
        Key::all(&self.get(&url).await?).with_context(|| url.to_string())
    }

    async fn get(&self, url: &Url) -> anyhow::Result<Vec<u8>> {
        let mut builder = Client::builder()
            .redirect(redirect::Policy::none())
            .timeout(TIMEOUT)
            .user_agent("dlog");
        builder = builder.dns_resolver(Lookups);
        if is_loopback(url) {
            builder = builder.no_proxy();
        }
        if self.ca.is_some() || url.scheme() == "http" {
            builder = builder.tls_certs_only(self.ca.clone().unwrap_or_default());
        }
        // This reads the system's CAs from the disk.
        let client = tokio::task::spawn_blocking(|| builder.build()).await??;
        let mut response = client.get(url.clone()).send().await?;
        let mut body = Vec::new();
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
    ensure!(
        url.username().is_empty() && url.password().is_none(),
        "it must not have a user or a password"
    );
    Ok(url)
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn json(document: &[u8]) -> anyhow::Result<Value> {
    serde_json::from_str(&dlog_protocol::files::decode(document)?).context("it isn't JSON")
}

impl Key {
    fn all(document: &[u8]) -> anyhow::Result<KeySet> {
        let document = json(document)?;
        let mut set = KeySet { keys: Vec::new(), left_out: Vec::new() };
        let listed =
            document["keys"].as_array().context("it has no list of keys under \"keys\"")?;
        for described in
            listed.iter().filter(|key| key["use"].as_str().is_none_or(|purpose| purpose == "sig"))
        {
            match Key::of(described) {
                Ok(key) => set.keys.push(key),
                Err(why) => {
                    set.left_out.push(format!("{:.80}: {why:#}", described["kid"].to_string()))
                }
            }
        }
        Ok(set)
    }

    fn of(described: &Value) -> anyhow::Result<Key> {
        let jwk: Jwk = serde_json::from_value(normalized(described))
            .context("it is malformed, or of another kind")?;
        let key = DecodingKey::from_jwk(&jwk).context("it is malformed, or of another kind")?;
        ensure!(key.family() != AlgorithmFamily::Hmac, "it is a shared secret");
        let algorithm = described["alg"]
            .as_str()
            .map(str::parse)
            .transpose()
            .context("its alg is unsupported")?;
        Ok(Key { id: jwk.common.key_id, algorithm, key })
    }

    pub fn has_signed(&self, jwt: &str, algorithm: Algorithm) -> bool {
        let fits = self.key.family() == algorithm.family()
            && self.algorithm.is_none_or(|only| only == algorithm);
        let verifies = |(signed, signature): (&str, &str)| {
            jsonwebtoken::crypto::verify(signature, signed.as_bytes(), &self.key, algorithm)
                .unwrap_or(false)
        };
        fits && jwt.rsplit_once('.').is_some_and(verifies)
    }
}

/// Mends what providers get wrong in a key's numbers: padding, the other alphabet of base64, and
/// the zero byte that Java puts before an RSA modulus.
fn normalized(described: &Value) -> Value {
    let mut key = described.clone();
    for name in ["n", "e", "x", "y"] {
        let text = described[name]
            .as_str()
            .map(|text| text.trim_end_matches('=').replace('+', "-").replace('/', "_"));
        let Some(bytes) = text.and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok()) else {
            continue;
        };
        let zeros = if described["kty"] == "RSA" {
            bytes.iter().take_while(|byte| **byte == 0).count()
        } else {
            0
        };
        key[name] = BASE64_URL_SAFE_NO_PAD.encode(&bytes[zeros..]).into();
    }
    key
}

/// Looks up the provider's name as all others, so that a slow name server doesn't stop logins.
struct Lookups;

impl dns::Resolve for Lookups {
    fn resolve(&self, name: dns::Name) -> dns::Resolving {
        // The port is taken from the URL.
        let address = format!("{}:0", name.as_str());
        Box::pin(async move {
            Ok(Box::new(dlog_protocol::names::resolve(&address).await?.into_iter()) as dns::Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::BASE64_STANDARD;
    use serde_json::json;

    #[test]
    fn a_modulus_is_read_in_the_forms_that_providers_write() {
        let modulus = [0xfb; 256];
        let key = |n: String| json!({"kty": "RSA", "kid": "a", "n": n, "e": "AQAB"});
        let right = key(BASE64_URL_SAFE_NO_PAD.encode(modulus));
        let signed = [&[0][..], &modulus].concat();
        for n in [
            BASE64_URL_SAFE_NO_PAD.encode(&signed),
            BASE64_STANDARD.encode(modulus),
            BASE64_STANDARD.encode(&signed),
        ] {
            assert_eq!(normalized(&key(n)), right);
        }
        let set = Key::all(json!({"keys": [right, key("?".into())]}).to_string().as_bytes())
            .expect("a list");
        assert_eq!((set.keys.len(), set.left_out.len()), (1, 1));
    }

    #[test]
    fn a_claim_may_be_nested() {
        let claims = json!({"a.b": "flat", "a": {"b": "nested", "c": "dotted"}});
        assert_eq!(
            ["a.b", "/a/b", "a.c"].map(|name| claim(&claims, name)),
            ["flat", "nested", "dotted"]
        );
        assert!(claim(&claims, "x").is_null());
    }
}
