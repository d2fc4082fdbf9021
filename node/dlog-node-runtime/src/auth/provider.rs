//! [`Provider`]: checks the JWTs of an identity provider, and keeps its keys current.

use super::{Auth, lock};
use crate::base::oidc::{Key, KeySet, OidcConfig, claim};
use dlog_core::limits::KIB;
use jsonwebtoken::AlgorithmFamily;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

const JWT_BYTES_MAX: usize = 12 * KIB;
/// How far the provider's clock may be ahead, in milliseconds.
const EARLY_MS_MAX: i64 = 60_000;
/// The most tokens whose check is remembered.
const VERIFIED_MAX: usize = 4096;
/// The most ids of missing keys that are remembered.
const MISSING_MAX: usize = 1024;
/// The least and the most time between two reads of the keys. Anybody can name an unknown key.
const READ_AFTER: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(300)];

#[derive(Debug)]
pub(super) struct Provider {
    config: OidcConfig,
    keys: Mutex<Arc<Keys>>,
    lacks_key: Notify,
    /// The ids that JWTs have named in vain since the last read of the keys began.
    wanted: Mutex<HashSet<KeyId>>,
    /// Why the last read of the keys has failed.
    problem: Mutex<Option<String>>,
}

/// The hash of a key's id, which anybody may choose.
type KeyId = [u8; 32];

fn key_id(id: Option<&str>) -> KeyId {
    Sha256::digest(id.unwrap_or_default()).into()
}

#[derive(Debug, Default)]
struct Keys {
    all: Vec<Key>,
    /// The ids that were known or wanted before these keys were read. Waiting won't bring them.
    settled: HashSet<KeyId>,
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
        Provider {
            config,
            keys: Mutex::default(),
            lacks_key: Notify::new(),
            wanted: Mutex::default(),
            problem: Mutex::default(),
        }
    }

    pub(super) fn verify(&self, jwt: &str, now_ms: i64) -> Result<Arc<Claims>, Refusal> {
        require(jwt.len() <= JWT_BYTES_MAX, "has more than 12 KiB")?;
        let keys = Arc::clone(&lock(&self.keys));
        let hash: [u8; 32] = Sha256::digest(jwt).into();
        if let Some(known) =
            lock(&keys.verified).get(&hash).filter(|known| now_ms < known.expires_ms)
        {
            return Ok(Arc::clone(known));
        }
        let header = jsonwebtoken::decode_header(jwt)
            .ok()
            .filter(|it| it.alg.family() != AlgorithmFamily::Hmac);
        let header = header.ok_or(Refusal::Invalid("isn't signed with RSA, ECDSA or Ed25519"))?;
        require(header.crit.is_none(), "needs extensions that dlog lacks (crit)")?;
        // The claims come first, so that another issuer's token is refused, and doesn't wait for
        // its key.
        let claims = jsonwebtoken::dangerous::insecure_decode_claims(jwt)
            .map_err(|_| Refusal::Invalid("is malformed"))?;
        let claims = Arc::new(self.check_claims(&claims, now_ms)?);
        let mut named =
            keys.all.iter().filter(|key| header.kid.is_none() || key.id == header.kid).peekable();
        if named.peek().is_none() {
            self.lacks_key.notify_one();
            let id = key_id(header.kid.as_deref());
            require(
                !keys.settled.contains(&id),
                "names a key (kid) that the provider doesn't have",
            )?;
            let mut wanted = lock(&self.wanted);
            if wanted.len() < MISSING_MAX {
                wanted.insert(id);
            }
            return Err(Refusal::UnknownKey);
        }
        if !named.any(|key| key.has_signed(jwt, header.alg)) {
            // The provider may have replaced a key, and kept its id.
            self.lacks_key.notify_one();
            return Err(Refusal::Invalid("has a wrong signature"));
        }
        let mut verified = lock(&keys.verified);
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(hash, Arc::clone(&claims));
        Ok(claims)
    }

    fn check_claims(&self, claims: &Value, now_ms: i64) -> Result<Claims, Refusal> {
        let OidcConfig { issuer, audience, audience_claim, user_claim, .. } = &self.config;
        require(claims["iss"] == *issuer, "is from another issuer (iss) than --oidc-issuer")?;
        let audiences = claim(claims, audience_claim);
        let audiences = audiences.as_array().map_or(std::slice::from_ref(audiences), Vec::as_slice);
        require(
            !audiences.iter().all(Value::is_null),
            "names no audience (aud); --oidc-audience-claim can choose another claim",
        )?;
        require(
            audiences.iter().any(|one| one == audience),
            "is for another audience (aud) than --oidc-audience",
        )?;
        let time_ms = |name: &str| claims[name].as_f64().map(|seconds| (seconds * 1000.0) as i64);
        let expires_ms = time_ms("exp").ok_or(Refusal::Invalid("has no time of expiry (exp)"))?;
        require(now_ms < expires_ms, EXPIRED)?;
        let has_begun = claims["nbf"].is_null()
            || time_ms("nbf").is_some_and(|begins| begins <= now_ms + EARLY_MS_MAX);
        require(has_begun, "isn't valid yet (nbf)")?;
        let user = claim(claims, user_claim)
            .as_str()
            .ok_or(Refusal::Invalid("lacks the claim of --oidc-user-claim"))?;
        Ok(Claims { user: user.to_owned(), expires_ms })
    }

    /// Takes the keys of a read that began when these ids were `wanted`.
    fn replace_keys(&self, all: Vec<Key>, wanted: HashSet<KeyId>) {
        let mut keys = lock(&self.keys);
        let mut settled = Vec::from_iter(wanted);
        if keys.settled.len() < MISSING_MAX {
            settled.extend(&keys.settled);
        }
        settled.extend(keys.all.iter().map(|key| key_id(key.id.as_deref())));
        *keys = Arc::new(Keys {
            all,
            settled: settled.into_iter().collect(),
            verified: Mutex::default(),
        });
    }
}

impl Auth {
    /// Whether the node accepts JWTs.
    pub fn has_provider(&self) -> bool {
        self.provider.is_some()
    }

    /// Why the provider's keys can't be read.
    pub fn provider_problem(&self) -> Option<String> {
        lock(&self.provider.as_ref()?.problem).clone()
    }

    /// Runs until the node stops. The last keys stay while the provider is down.
    pub async fn follow_provider(self: Arc<Auth>) {
        let [least, most] = READ_AFTER;
        let mut told = Vec::new();
        while let Some(provider) = &self.provider {
            let wanted = std::mem::take(&mut *lock(&provider.wanted));
            let read = provider.config.read_keys().await;
            let problem = read.as_ref().map_or_else(
                |error| Some(format!("{error:#}")),
                |set| Some(set.usable().err()?.to_string()),
            );
            let before = std::mem::replace(&mut *lock(&provider.problem), problem.clone());
            if problem.is_some() && before.is_none() {
                tracing::warn!(error = problem, "can't read the identity provider's keys");
            }
            if let Ok(KeySet { keys, left_out }) = read {
                for key in left_out.iter().filter(|key| !told.contains(*key)) {
                    tracing::warn!(key, "a key of the identity provider is left out");
                }
                told = left_out;
                provider.replace_keys(keys, wanted);
            }
            tokio::time::sleep(least).await;
            if problem.is_none() {
                let _ = tokio::time::timeout(most - least, provider.lacks_key.notified()).await;
            }
        }
    }
}
