//! [`Provider`]: checks the JWTs of an identity provider, and keeps its keys current.

use super::{Auth, lock};
use crate::base::oidc::{Key, OidcConfig};
use dlog_core::limits::KIB;
use jsonwebtoken::AlgorithmFamily;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

const JWT_BYTES_MAX: usize = 12 * KIB;
/// How far the provider's clock may be ahead, in milliseconds.
const EARLY_MS_MAX: i64 = 60_000;
/// The most tokens whose check is remembered.
const VERIFIED_MAX: usize = 4096;
/// The least and the most time between two reads of the keys. Anybody can name an unknown key.
const READ_AFTER: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(300)];

#[derive(Debug)]
pub(super) struct Provider {
    config: OidcConfig,
    keys: Mutex<Arc<Keys>>,
    lacks_key: Notify,
    /// Why the last read of the keys has failed.
    problem: Mutex<Option<String>>,
}

#[derive(Debug, Default)]
struct Keys {
    all: Vec<Key>,
    /// The tokens that these keys have signed, by their hashes.
    verified: Mutex<HashMap<[u8; 32], Arc<Claims>>>,
}

#[derive(Debug)]
pub(super) struct Claims {
    pub(super) user: String,
    /// In milliseconds since the epoch.
    pub(super) expires_ms: i64,
}

pub(super) enum Refusal {
    /// The reason, which quotes nothing of the token.
    Invalid(&'static str),
    /// The provider may have a new key.
    UnknownKey,
}

pub(super) const EXPIRED: &str = "has expired";

fn require(holds: bool, or_else: &'static str) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(Refusal::Invalid(or_else)) }
}

impl Provider {
    pub(super) fn new(config: OidcConfig) -> Provider {
        Provider { config, keys: Mutex::default(), lacks_key: Notify::new(), problem: Mutex::default() }
    }

    pub(super) fn verify(&self, jwt: &str, now_ms: i64) -> Result<Arc<Claims>, Refusal> {
        require(jwt.len() <= JWT_BYTES_MAX, "has more than 12 KiB")?;
        let (keys, hash): (_, [u8; 32]) = (Arc::clone(&lock(&self.keys)), Sha256::digest(jwt).into());
        if let Some(known) = lock(&keys.verified).get(&hash).filter(|known| now_ms < known.expires_ms) {
            return Ok(Arc::clone(known));
        }
        let header = jsonwebtoken::decode_header(jwt).ok().filter(|it| it.alg.family() != AlgorithmFamily::Hmac);
        let header = header.ok_or(Refusal::Invalid("isn't signed with RSA, ECDSA or Ed25519"))?;
        require(header.crit.is_none(), "needs extensions that dlog lacks (crit)")?;
        // The claims come first, so that another issuer's token is refused, and doesn't wait for its key.
        let claims =
            jsonwebtoken::dangerous::insecure_decode_claims(jwt).map_err(|_| Refusal::Invalid("is malformed"))?;
        let claims = Arc::new(self.check_claims(&claims, now_ms)?);
        let mut named = keys.all.iter().filter(|key| header.kid.is_none() || key.id == header.kid).peekable();
        if named.peek().is_none() {
            self.lacks_key.notify_one();
            return Err(Refusal::UnknownKey);
        }
        require(named.any(|key| key.has_signed(jwt, header.alg)), "has a wrong signature")?;
        let mut verified = lock(&keys.verified);
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(hash, Arc::clone(&claims));
        Ok(claims)
    }

    fn check_claims(&self, claims: &Value, now_ms: i64) -> Result<Claims, Refusal> {
        let OidcConfig { issuer, audience, user_claim, .. } = &self.config;
        require(claims["iss"] == *issuer, "is from another issuer (iss) than --oidc-issuer")?;
        let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        require(audiences.iter().any(|one| one == audience), "is for another audience (aud) than --oidc-audience")?;
        let time_ms = |name: &str| claims[name].as_f64().map(|seconds| (seconds * 1000.0) as i64);
        let expires_ms = time_ms("exp").ok_or(Refusal::Invalid("has no time of expiry (exp)"))?;
        require(now_ms < expires_ms, EXPIRED)?;
        let has_begun = claims["nbf"].is_null() || time_ms("nbf").is_some_and(|begins| begins <= now_ms + EARLY_MS_MAX);
        require(has_begun, "isn't valid yet (nbf)")?;
        let user = claims[user_claim].as_str().ok_or(Refusal::Invalid("lacks the claim of --oidc-user-claim"))?;
        Ok(Claims { user: user.to_owned(), expires_ms })
    }
}

impl Auth {
    /// Whether the node accepts JWTs.
    pub fn has_provider(&self) -> bool {
        self.provider.is_some()
    }

    /// Why the provider's keys can't be read.
    pub(crate) fn provider_problem(&self) -> Option<String> {
        lock(&self.provider.as_ref()?.problem).clone()
    }

    /// Runs until the node stops. The last keys stay while the provider is down.
    pub(crate) async fn follow_provider(self: Arc<Auth>) {
        let [least, most] = READ_AFTER;
        while let Some(provider) = &self.provider {
            let read = provider.config.read_keys().await;
            let problem = read.as_ref().err().map(|error| format!("{error:#}"));
            let before = std::mem::replace(&mut *lock(&provider.problem), problem.clone());
            match read {
                Ok(all) => *lock(&provider.keys) = Arc::new(Keys { all, verified: Mutex::default() }),
                Err(_) if before.is_none() => {
                    tracing::warn!(error = problem, "can't read the identity provider's keys")
                }
                Err(_) => {}
            }
            tokio::time::sleep(least).await;
            if problem.is_none() {
                let _ = tokio::time::timeout(most - least, provider.lacks_key.notified()).await;
            }
        }
    }
}
