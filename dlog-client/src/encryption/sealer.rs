//! [`Sealer`]: encrypts the records of one partition.

use super::cipher::{Cipher, DataKey};
use super::envelope::Envelope;
use super::{ENVELOPE_HEADER, Encryption, SEAL_HEADER, sha256};
use crate::admin::topic_name;
use crate::error::Error;
use bytes::Bytes;
use dlog_core::{ErrorCode, Header, Record, TopicName};
use std::time::{Duration, Instant};

const DATA_KEY_AGE_MAX: Duration = Duration::from_secs(3600);
const DATA_KEY_RECORDS_MAX: u32 = 1 << 24;

/// Encrypts records for one partition, for programs that write them by other means than
/// [`Client::encrypting_producer`](crate::Client::encrypting_producer).
///
/// Readers expect every sealed record in the log, once and in the order of sealing. So retry with
/// the same sealed record, and call [`Sealer::rotate`] after one was lost or aborted.
// Not `Clone`: two copies would use each nonce twice.
#[derive(Debug)]
pub struct Sealer {
    encryption: Encryption,
    topic: TopicName,
    partition: u32,
    current: Option<Current>,
}

/// The data key in use.
#[derive(Debug)]
struct Current {
    cipher: Cipher,
    envelope: Bytes,
    /// Invariant: no number from this one on was used.
    next: u32,
    expires: Instant,
}

impl Sealer {
    /// Draws its first data key with the first record.
    ///
    /// # Errors
    /// `invalid_topic_name`.
    pub fn new(encryption: Encryption, topic: &str, partition: u32) -> Result<Sealer, Error> {
        Ok(Sealer::of(encryption, topic_name(topic)?, partition))
    }

    pub(crate) fn of(encryption: Encryption, topic: TopicName, partition: u32) -> Sealer {
        Sealer { encryption, topic, partition, current: None }
    }

    /// Gives the record the next number, encrypts its value, and adds the envelope.
    ///
    /// # Errors
    /// `invalid_argument` if the record has a header of encryption already, `batch_too_large` if
    /// the result would exceed a record's limits. Such a record gets no number.
    pub fn seal(&mut self, mut record: Record) -> Result<Record, Error> {
        record
            .check()
            .map_err(|error| Error::rejected(ErrorCode::BatchTooLarge, error.to_string()))?;
        self.encryption.check(&self.topic, &record)?;
        self.expire(Instant::now());
        self.seal_checked(&mut record)?;
        Ok(record)
    }

    /// Forgets the data key. The next record gets a new one, and the number 0.
    pub fn rotate(&mut self) {
        self.current = None;
    }

    /// Forgets the data key if it is too old.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.current.take_if(|current| current.expires <= now);
    }

    /// When [`Sealer::expire`] has something to forget.
    pub(crate) fn expires(&self) -> Option<Instant> {
        self.current.as_ref().map(|current| current.expires)
    }

    /// Seals a record that has passed [`Encryption::check`]. After an error it is still plain.
    pub(crate) fn seal_checked(&mut self, record: &mut Record) -> Result<(), Error> {
        let current = match &mut self.current {
            Some(current) if current.next < DATA_KEY_RECORDS_MAX => current,
            spent => spent.insert(Current::draw(&self.encryption, &self.topic, self.partition)?),
        };
        let number = current.next;
        let envelope = current.envelope.clone();
        current.next += 1;
        let seal = current.cipher.seal(number, record).inspect_err(|_| self.rotate())?;
        record.headers.reserve_exact(1);
        record.headers.push(Header { key: ENVELOPE_HEADER.to_owned(), value: Some(envelope) });
        match &mut record.value {
            Some(value) => *value = seal,
            None => record.headers.push(Header { key: SEAL_HEADER.to_owned(), value: Some(seal) }),
        }
        Ok(())
    }
}

impl Current {
    fn draw(encryption: &Encryption, topic: &TopicName, partition: u32) -> Result<Current, Error> {
        let key = DataKey::draw()?;
        let envelope = Envelope::write(
            &key,
            (topic, partition),
            &encryption.readers,
            encryption.signer.as_ref(),
        )?;
        let cipher = Cipher::new(&key, &sha256(&[&envelope]));
        Ok(Current {
            cipher,
            envelope: envelope.into(),
            next: 0,
            expires: Instant::now() + DATA_KEY_AGE_MAX,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::PrivateKey;
    use super::*;
    use dlog_core::TimestampMs;

    /// The envelope and the number of the next record.
    fn next(sealer: &mut Sealer) -> (Option<Bytes>, u32) {
        let mut record = sealer.seal(Record::new(TimestampMs(1), "v")).expect("sealed");
        let number =
            u32::from_be_bytes(*record.value.expect("a value").first_chunk().expect("a number"));
        (record.headers.remove(0).value, number)
    }

    #[test]
    fn a_data_key_ends_after_an_hour_after_its_last_number_and_on_demand() {
        let encryption =
            Encryption::to([PrivateKey::generate().expect("a key").public()]).expect("one reader");
        let mut sealer = Sealer::new(encryption, "t", 0).expect("a name");
        let (first, _) = next(&mut sealer);
        sealer.expire(Instant::now() + DATA_KEY_AGE_MAX / 2);
        assert_eq!(next(&mut sealer), (first.clone(), 1));
        sealer.current.as_mut().expect("a key").next = DATA_KEY_RECORDS_MAX - 1;
        assert_eq!(next(&mut sealer), (first.clone(), (1 << 24) - 1));
        let after_the_last = next(&mut sealer);
        sealer.expire(Instant::now() + DATA_KEY_AGE_MAX);
        assert_eq!(sealer.expires(), None, "it is forgotten even if no record follows");
        let after_an_hour = next(&mut sealer);
        sealer.rotate();
        let all = std::collections::BTreeSet::from([
            (first, 0),
            after_the_last,
            after_an_hour,
            next(&mut sealer),
        ]);
        assert_eq!(all.iter().map(|(_, number)| *number).collect::<Vec<_>>(), [0; 4]);
    }
}
