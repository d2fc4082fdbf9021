//! What issues logins outside dlog: a key that signs JWTs, and a CA for users.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
};
use serde_json::{Value, json};
use std::time::SystemTime;

pub const AUDIENCE: &str = "dlog";

/// Seconds since the epoch.
pub fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs()
}

/// One key of an identity provider.
pub struct Signer {
    pub issuer: String,
    id: String,
    algorithm: Algorithm,
    key: KeyPair,
}

impl Signer {
    /// `algorithm` is ES256 or EdDSA.
    pub fn new(issuer: &str, id: &str, algorithm: Algorithm) -> Signer {
        let kind = if algorithm == Algorithm::EdDSA {
            &rcgen::PKCS_ED25519
        } else {
            &rcgen::PKCS_ECDSA_P256_SHA256
        };
        Signer {
            issuer: issuer.into(),
            id: id.into(),
            algorithm,
            key: KeyPair::generate_for(kind).expect("a key"),
        }
    }

    /// The document with its public key.
    pub fn jwks(&self) -> String {
        let (raw, text) = (self.key.public_key_raw(), |bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes));
        let key = match self.algorithm {
            Algorithm::EdDSA => {
                json!({"kid": self.id, "kty": "OKP", "crv": "Ed25519", "x": text(raw)})
            }
            _ => {
                json!({
                    "kid": self.id,
                    "kty": "EC",
                    "crv": "P-256",
                    "x": text(&raw[1..33]),
                    "y": text(&raw[33..]),
                })
            }
        };
        json!({"keys": [{"kty": "of a kind that nodes must skip"}, key]}).to_string()
    }

    pub fn jwt(&self, user: &str) -> String {
        self.changed(user, &json!({}))
    }

    /// A JWT with these other claims or header fields.
    pub fn changed(&self, user: &str, changes: &Value) -> String {
        let mut header = json!({"alg": self.algorithm, "kid": self.id});
        let mut claims =
            json!({"iss": self.issuer, "aud": AUDIENCE, "sub": user, "exp": now() + 3600});
        for (name, value) in changes.as_object().expect("an object") {
            let part = if ["alg", "kid", "crit"].contains(&name.as_str()) {
                &mut header
            } else {
                &mut claims
            };
            part[name] = value.clone();
        }
        let signed = [&header, &claims]
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let (key, algorithm) = match (header["alg"].as_str(), self.algorithm) {
            (Some("none"), _) => return signed + ".",
            (Some("HS256"), _) => (
                EncodingKey::from_secret(self.key.public_key_raw()).expect("long enough"),
                Algorithm::HS256,
            ),
            (_, Algorithm::EdDSA) => {
                (EncodingKey::from_ed_der(self.key.serialized_der()), self.algorithm)
            }
            _ => (EncodingKey::from_ec_der(self.key.serialized_der()), self.algorithm),
        };
        format!(
            "{signed}.{}",
            jsonwebtoken::crypto::sign(signed.as_bytes(), &key, algorithm).expect("signed")
        )
    }
}

pub struct UsersCa {
    issuer: Issuer<'static, KeyPair>,
    /// The text of `users-ca.crt`.
    pub pem: String,
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

impl UsersCa {
    pub fn generate() -> UsersCa {
        let (key, mut params) = (KeyPair::generate().expect("a key"), CertificateParams::default());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = pem("CERTIFICATE", params.self_signed(&key).expect("signed").der());
        UsersCa { issuer: Issuer::new(params, key), pem }
    }

    /// A certificate with up to two CNs and these DNS names, and its key, in one PEM text.
    pub fn issue(&self, common_names: &[&str], hosts: &[&str]) -> String {
        let key = KeyPair::generate().expect("a key");
        let mut params =
            CertificateParams::new(Vec::from_iter(hosts.iter().map(ToString::to_string)))
                .expect("names");
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "example");
        // rcgen keeps one value of each type, so the second CN goes by its number.
        for (kind, name) in [DnType::CommonName, DnType::CustomDnType(vec![2, 5, 4, 3])]
            .into_iter()
            .zip(common_names)
        {
            params.distinguished_name.push(kind, *name);
        }
        let certificate = params.signed_by(&key, &self.issuer).expect("signed");
        pem("CERTIFICATE", certificate.der()) + &pem("PRIVATE KEY", key.serialized_der())
    }
}

/// The text of a login file with the result of [`UsersCa::issue`].
pub fn login_file(ca: &str, issued: &str) -> String {
    format!("ca = {ca:?}\ncertificate = {issued:?}\nkey = {issued:?}\n")
}
