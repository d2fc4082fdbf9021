//! What a producer needs in order to encrypt. Each partition's driver seals a record once, as it
//! enters the queue, so batches, retries and new epochs only ever see the sealed bytes.

use super::{Producer, ProducerOptions};
use crate::client::Client;
use crate::encryption::Encryption;
use crate::error::Error;
use dlog_core::{Codec, ErrorCode};
use dlog_protocol::Acks;

impl Client {
    /// Creates a producer that encrypts every value; see [`encryption`](crate::encryption). It
    /// stops at the first record that fails, as [`Client::fail_stop_producer`] does, because
    /// readers take a gap for tampering. [`Codec::None`] becomes lz4 unless
    /// [`Encryption::uncompressed`] is set.
    ///
    /// A record's envelope and seal count towards all limits of size. [`Producer::send`] also
    /// refuses a record that has a header of encryption already, with `invalid_argument`. A record
    /// that `send` refuses was never queued, and doesn't stop the producer.
    ///
    /// # Errors
    /// As [`Client::producer`]; also `invalid_argument` for [`Acks::Leader`], or if the options
    /// aren't [`idempotent`](ProducerOptions::idempotent).
    pub fn encrypting_producer(
        &self,
        options: ProducerOptions,
        encryption: Encryption,
    ) -> Result<Producer, Error> {
        Producer::with(self.clone(), options.for_encryption(&encryption)?, true, Some(encryption))
    }
}

impl ProducerOptions {
    /// These options for a producer that encrypts.
    fn for_encryption(self, encryption: &Encryption) -> Result<ProducerOptions, Error> {
        if self.acks == Acks::Leader || !self.idempotent {
            let message = "an encrypting producer must be idempotent, and needs acks from a quorum \
                           or from all, because readers take a lost or repeated record for \
                           tampering";
            return Err(Error::rejected(ErrorCode::InvalidArgument, message));
        }
        let codec = if self.codec == Codec::None { encryption.codec } else { self.codec };
        Ok(ProducerOptions { codec, ..self })
    }
}
