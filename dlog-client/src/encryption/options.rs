//! [`Encryption`] and [`Decryption`]: the keys and choices of a producer and of a reader.

use super::cipher::{DataKey, SEAL_BYTES};
use super::envelope::{self, Envelope, READERS_MAX};
use super::{
    ENVELOPE_HEADER, PrivateKey, PublicKey, SEAL_HEADER, Unverified, invalid, is_own_header,
};
use crate::admin::topic_name;
use crate::error::Error;
use dlog_core::filter::Filter;
use dlog_core::limits::{RECORD_HEADERS_MAX, RECORD_VALUE_BYTES_MAX};
use dlog_core::{Codec, ErrorCode, Record, TopicName};
use std::fmt;
use std::sync::Arc;

/// For whom a producer encrypts, and who signs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Encryption {
    pub(super) readers: Arc<[PublicKey]>,
    pub(super) signer: Option<PrivateKey>,
    /// For a producer whose options name none.
    pub(crate) codec: Codec,
}

impl Encryption {
    /// Encrypts so that the private key of any one of `readers` opens the records.
    ///
    /// # Errors
    /// `invalid_argument` unless there are 1 to 16 different, usable keys.
    pub fn to(readers: impl IntoIterator<Item = PublicKey>) -> Result<Encryption, Error> {
        let mut readers = Vec::from_iter(readers);
        readers.sort_unstable();
        readers.dedup();
        if !(1..=READERS_MAX).contains(&readers.len()) {
            let count = readers.len();
            return Err(invalid(format!(
                "records are encrypted to 1 to {READERS_MAX} public keys, not to {count}"
            )));
        }
        let trial = DataKey::draw()?;
        if let Some(reader) =
            readers.iter().find(|reader| envelope::entry(&trial, &[], reader).is_err())
        {
            return Err(invalid(format!(
                "nothing can be encrypted to {reader}; make a key with `dlog key new`"
            )));
        }
        Ok(Encryption { readers: readers.into(), signer: None, codec: Codec::Lz4 })
    }

    /// Signs each data key, for readers that [trust](Decryption::trust) only certain producers.
    #[must_use]
    pub fn signed_with(self, key: PrivateKey) -> Encryption {
        Encryption { signer: Some(key), ..self }
    }

    /// Keeps [`Codec::None`] in the producer's options. Otherwise it is replaced by lz4, which
    /// stores the envelope about once for each batch instead of once for each record.
    #[must_use]
    pub fn uncompressed(self) -> Encryption {
        Encryption { codec: Codec::None, ..self }
    }

    /// Checks that a valid record can be sealed, and stays valid. Returns the bytes that it gains.
    pub(crate) fn check(&self, topic: &TopicName, record: &Record) -> Result<usize, Error> {
        if let Some(header) = record.headers.iter().find(|header| is_own_header(&header.key)) {
            let name = &header.key;
            return Err(invalid(format!(
                "the record has the header {name}, which encryption sets; copy encrypted records \
                 without encrypting them"
            )));
        }
        let (value, headers, seal_header) = match &record.value {
            Some(value) => (value.len(), record.headers.len() + 1, 0),
            None => (0, record.headers.len() + 2, SEAL_HEADER.len()),
        };
        let too_large = |what: &str, size: usize, max: usize| {
            let message =
                format!("encrypted, the record has {size} {what}, at most {max} are allowed");
            Err(Error::rejected(ErrorCode::BatchTooLarge, message))
        };
        if headers > RECORD_HEADERS_MAX {
            return too_large("headers", headers, RECORD_HEADERS_MAX);
        }
        let envelope = Envelope::length(topic, self.readers.len(), self.signer.is_some());
        let gain = SEAL_BYTES + ENVELOPE_HEADER.len() + envelope + seal_header;
        if value + gain > RECORD_VALUE_BYTES_MAX {
            return too_large("bytes of value and envelope", value + gain, RECORD_VALUE_BYTES_MAX);
        }
        Ok(gain)
    }
}

type Report = Arc<dyn Fn(&Unverified) + Send + Sync>;

/// The keys of a reader, and what it accepts: what [trusted](Decryption::trust) producers have
/// encrypted to one of its keys, in order and without gaps. It fails at any other record.
#[derive(Clone)]
pub struct Decryption {
    pub(super) keys: Vec<PrivateKey>,
    pub(super) trusted: Option<Vec<PublicKey>>,
    pub(super) takes_any_producer: bool,
    pub(super) allows_gaps: bool,
    pub(super) former_names: Vec<TopicName>,
    pub(super) filter: Option<Filter>,
    pub(super) skip: Option<Report>,
}

impl Decryption {
    /// Opens records that are encrypted to any of `keys`. After a rotation, list old and new ones.
    ///
    /// # Errors
    /// `invalid_argument` if there is no key.
    pub fn with(keys: impl IntoIterator<Item = PrivateKey>) -> Result<Decryption, Error> {
        let keys = Vec::from_iter(keys);
        if keys.is_empty() {
            return Err(invalid("decrypting needs at least one private key"));
        }
        Ok(Decryption {
            keys,
            trusted: None,
            takes_any_producer: false,
            allows_gaps: false,
            former_names: Vec::new(),
            filter: None,
            skip: None,
        })
    }

    /// Accepts only records that one of `producers` has [signed](Encryption::signed_with); with an
    /// empty list, none. Further calls add to the list. A reader needs this, or
    /// [`Decryption::any_producer`].
    #[must_use]
    pub fn trust(mut self, producers: impl IntoIterator<Item = PublicKey>) -> Decryption {
        self.trusted.get_or_insert_default().extend(producers);
        Decryption { takes_any_producer: false, ..self }
    }

    /// Accepts the records of anybody who knows a reader's public key, also unsigned ones. It has
    /// no effect beside [`Decryption::trust`].
    #[must_use]
    pub fn any_producer(self) -> Decryption {
        Decryption { takes_any_producer: self.trusted.is_none(), ..self }
    }

    /// Checks that the program has said whose records it accepts.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.trusted.is_none() && !self.takes_any_producer {
            return Err(invalid(
                "anybody who knows a public key can encrypt for it: name the producers with \
                 Decryption::trust, or call Decryption::any_producer",
            ));
        }
        Ok(())
    }

    /// Accepts that records are missing, as in a compacted topic. Repeated and reordered records
    /// still fail.
    #[must_use]
    pub fn allow_gaps(self) -> Decryption {
        Decryption { allows_gaps: true, ..self }
    }

    /// Also accepts records that were written to the topic `name`: for a topic that was restored or
    /// mirrored under another name.
    ///
    /// # Errors
    /// `invalid_topic_name`.
    pub fn from_topic(mut self, name: &str) -> Result<Decryption, Error> {
        self.former_names.push(topic_name(name)?);
        Ok(self)
    }

    /// Returns only the records that match once they are verified and decrypted. The node doesn't
    /// learn of the filter, and sends all records.
    #[must_use]
    pub fn filter(self, filter: Filter) -> Decryption {
        Decryption { filter: Some(filter), ..self }
    }

    pub(crate) fn has_filter(&self) -> bool {
        self.filter.is_some()
    }

    /// Passes over records that can't be verified, and calls `report` for each, instead of failing.
    /// A group commits past them.
    #[must_use]
    pub fn skip_unverified(
        self,
        report: impl Fn(&Unverified) + Send + Sync + 'static,
    ) -> Decryption {
        Decryption { skip: Some(Arc::new(report)), ..self }
    }
}

impl fmt::Debug for Decryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The filter may tell what is in the values.
        f.debug_struct("Decryption")
            .field("keys", &self.keys)
            .field("trusted", &self.trusted)
            .field("allows_gaps", &self.allows_gaps)
            .field("former_names", &self.former_names)
            .field("skips", &self.skip.is_some())
            .finish_non_exhaustive()
    }
}
