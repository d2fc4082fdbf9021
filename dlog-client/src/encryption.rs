//! End-to-end encryption: producers seal values that the cluster can neither read nor change
//! unnoticed. Keys of records, other headers, times and sizes stay visible.
//!
//! Give an [`Encryption`] to [`Client::encrypting_producer`](crate::Client::encrypting_producer) or
//! [`TransactionOptions::with_encryption`](crate::TransactionOptions::with_encryption), and a
//! [`Decryption`] to [`Consumer::decrypting`](crate::Consumer::decrypting) or
//! [`GroupConsumer::decrypting`](crate::GroupConsumer::decrypting). [`Sealer`] and [`Opener`] do
//! the same for records that travel by other means:
//!
//! ```
//! use dlog_client::encryption::{Decryption, Encryption, Opener, PrivateKey, Sealer};
//! use dlog_client::{ConsumedRecord, Offset, Record, TimestampMs};
//!
//! let key = PrivateKey::generate()?;
//! let record = Record::new(TimestampMs(1), "3 apples");
//! let sealed = Sealer::new(Encryption::to([key.public()])?, "orders", 0)?.seal(record.clone())?;
//!
//! let mut opener = Opener::new(Decryption::with([key])?.any_producer(), "orders");
//! let opened = opener.open(ConsumedRecord { partition: 0, offset: Offset(0), record: sealed })?;
//! assert_eq!(opened.map(|found| found.record), Some(record));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The repository's `docs/developers/encryption-format.md` defines the bytes.

mod cipher;
mod envelope;
mod key_text;
mod keys;
mod known;
mod opener;
mod options;
mod refusals;
mod sealer;
#[cfg(test)]
mod tests;
mod unverified;

pub use keys::{PrivateKey, PublicKey};
pub use opener::Opener;
pub use options::{Decryption, Encryption};
pub(crate) use refusals::Refusals;
pub use sealer::Sealer;
pub use unverified::{Cause, Unverified};

use crate::error::Error;
use dlog_core::{ErrorCode, Record};

/// The header of every encrypted record. It has the data key, wrapped for each reader.
pub const ENVELOPE_HEADER: &str = "dlog-envelope";
/// The header that authenticates an encrypted tombstone.
pub const SEAL_HEADER: &str = "dlog-seal";

/// Whether the record has an envelope. Only opening it tells whether it is genuine.
pub fn is_sealed(record: &Record) -> bool {
    record.headers.iter().any(|header| header.key == ENVELOPE_HEADER)
}

fn is_own_header(name: &str) -> bool {
    name == ENVELOPE_HEADER || name == SEAL_HEADER
}

fn invalid(message: impl Into<String>) -> Error {
    Error::rejected(ErrorCode::InvalidArgument, message)
}

/// The library gives no details, so that they can't leak.
fn library_failed<E>(_: E) -> Error {
    Error::rejected(
        ErrorCode::Internal,
        "the cryptographic library failed; it may have no source of random numbers",
    )
}

/// SHA-256 of the joined parts.
fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut context = aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA256);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}
