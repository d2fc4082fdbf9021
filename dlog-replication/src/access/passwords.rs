//! What the catalogue keeps of passwords. It computes nothing with them.

use prost::Message;
use std::fmt;

/// Bytes with which a password could be guessed. `Debug` doesn't show them.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Secret(#[prost(bytes = "vec", tag = "1")] pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("secret")
    }
}

/// A user has at most one password for each mechanism.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct PasswordName {
    #[prost(string, tag = "1")]
    pub user: String,
    /// Its name in SASL.
    #[prost(string, tag = "2")]
    pub mechanism: String,
}

/// A password as SCRAM stores it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Password {
    #[prost(message, required, tag = "1")]
    pub name: PasswordName,
    #[prost(uint32, tag = "2")]
    pub iterations: u32,
    #[prost(message, required, tag = "3")]
    pub salt: Secret,
    #[prost(message, required, tag = "4")]
    pub stored_key: Secret,
    #[prost(message, required, tag = "5")]
    pub server_key: Secret,
    /// [`Access::version`](super::Access::version) before it was first set. A replacement keeps
    /// this; a deletion doesn't.
    #[prost(uint64, tag = "6")]
    pub since: u64,
}

impl Password {
    /// Whether both are the same hash. One password has another hash with each salt.
    pub fn has_hash_of(&self, other: &Password) -> bool {
        Password { since: other.since, ..self.clone() } == *other
    }
}
