//! SCRAM (RFC 5802) as Kafka uses it: without channel binding and SASLprep.
//!
//! ```text
//! client  n,,n=USER,r=NONCE
//! server  r=NONCES,s=SALT,i=ITERATIONS
//! client  c=biws,r=NONCES,p=PROOF
//! server  v=SIGNATURE
//! ```

mod client;
mod server;

pub use client::ClientExchange;
pub use server::{Credential, ServerExchange};

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

/// The numbers of iterations that Kafka allows.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

/// The iterations and the salt's length of the passwords that dlog hashes itself.
const USUAL_ITERATIONS: u32 = 8192;
const USUAL_SALT_BYTES: usize = 32;
/// The lengths of a salt.
pub const SALT_BYTES: RangeInclusive<usize> = 1..=128;

/// The hash function, with its number in Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    Sha256 = 1,
    Sha512 = 2,
}

/// A message that breaks the protocol. It isn't quoted, since it may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a SCRAM message is malformed")]
pub struct Malformed;

impl Mechanism {
    pub const ALL: [Mechanism; 2] = [Mechanism::Sha256, Mechanism::Sha512];

    /// Its name in SASL.
    pub const fn name(self) -> &'static str {
        match self {
            Mechanism::Sha256 => "SCRAM-SHA-256",
            Mechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    pub fn numbered(number: i64) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| *mechanism as i64 == number)
    }

    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Mechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Mechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    /// The length of its hashes and keys.
    pub fn hash_bytes(self) -> usize {
        self.algorithms().0.digest_algorithm().output_len()
    }

    /// The RFC's SaltedPassword. It takes milliseconds, on purpose.
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut salted = vec![0; self.hash_bytes()];
        let iterations = NonZeroU32::new(iterations);
        pbkdf2::derive(
            self.algorithms().1,
            iterations.unwrap_or(NonZeroU32::MIN),
            salt,
            password,
            &mut salted,
        );
        salted
    }

    fn hmac(self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithms().0, key), text.as_bytes()).as_ref().to_vec()
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithms().0.digest_algorithm(), bytes).as_ref().to_vec()
    }

    /// The RFC's ClientKey and ServerKey.
    fn keys(self, salted: &[u8]) -> [Vec<u8>; 2] {
        ["Client Key", "Server Key"].map(|name| self.hmac(salted, name))
    }

    /// Turns the ClientKey into the proof of an exchange, or the proof into the ClientKey.
    fn mask(self, bytes: &[u8], stored_key: &[u8], exchange: &str) -> Vec<u8> {
        bytes.iter().zip(self.hmac(stored_key, exchange)).map(|(byte, mask)| byte ^ mask).collect()
    }

    /// The server's last message.
    fn signature(self, server_key: &[u8], exchange: &str) -> String {
        format!("v={}", BASE64.encode(self.hmac(server_key, exchange)))
    }
}

/// Bytes that nobody can guess.
///
/// # Panics
/// If the operating system has no random numbers.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    bytes
}

/// A new nonce for either side.
pub fn nonce() -> String {
    format!("{:032x}", u128::from_le_bytes(random()))
}

/// The values of a message's first attributes, which must have these names. Extensions may follow.
fn attributes<const N: usize>(message: &str, names: [char; N]) -> Result<[&str; N], Malformed> {
    let mut parts = message.split(',');
    let values = names.map(|name| parts.next()?.strip_prefix(name)?.strip_prefix('='));
    let values = values.map(Option::unwrap_or_default);
    if values.contains(&"") { Err(Malformed) } else { Ok(values) }
}

#[cfg(test)]
mod tests;
