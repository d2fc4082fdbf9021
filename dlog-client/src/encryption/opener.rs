//! [`Opener`]: verifies and decrypts the records of one topic.

use super::cipher::{Cipher, EnvelopeHash, SEAL_BYTES};
use super::envelope::Envelope;
use super::known::{Known, KnownKeys};
use super::refusals::{Refusal, Refusals};
use super::{Cause, Decryption, ENVELOPE_HEADER, SEAL_HEADER, Unverified, is_own_header, sha256};
use crate::consumed::ConsumedRecord;
use bytes::BytesMut;
use dlog_core::{Offset, Record};
use dlog_protocol::dead_letter::{self, Origin};
use std::collections::BTreeMap;
use std::fmt;

/// Verifies and decrypts a topic's records, for programs that read them by other means than
/// [`Consumer::decrypting`](crate::Consumer::decrypting). Give it each partition's records once, in
/// the order of their offsets.
///
/// It remembers at least the 65,536 data keys that it met last, in about 40 MB at most. It doesn't
/// notice a gap or a replay under a data key that it has forgotten.
pub struct Opener {
    decryption: Decryption,
    topic: String,
    /// That of the latest record. Invariant: it is not in `others`.
    current: Option<Current>,
    pub(super) others: KnownKeys,
    /// The latest envelope that was refused, and in which partition. A reader that skips a run of
    /// records then checks their signature once.
    refused: Option<((EnvelopeHash, u32), Cause)>,
    /// Room for opened values.
    buffer: BytesMut,
    checks_order: bool,
    /// Where the reader's group keeps its refusals.
    refusals: Option<Refusals>,
    /// Those of the group's earlier readers, by partition.
    refused_before: BTreeMap<u32, Refusal>,
}

/// A data key that is ready for use. The next record most likely has the same, and then costs no
/// hash and no key schedule.
struct Current {
    /// A copy, so that it doesn't keep a whole batch alive.
    envelope: Vec<u8>,
    hash: EnvelopeHash,
    cipher: Cipher,
    known: Known,
}

impl Opener {
    /// An opener for records that are read from `topic`. It accepts any number as the first of a
    /// data key, unless [`Opener::begins_at_zero`] is called.
    pub fn new(decryption: Decryption, topic: &str) -> Opener {
        let topic = topic.to_owned();
        let others = KnownKeys::new();
        Opener {
            decryption,
            topic,
            current: None,
            others,
            refused: None,
            buffer: BytesMut::new(),
            checks_order: true,
            refusals: None,
            refused_before: BTreeMap::new(),
        }
    }

    /// Refuses again what the group has refused, and notes what it refuses itself.
    pub(crate) fn join(&mut self, refusals: &Refusals) {
        self.refused_before = refusals.of_topic(&self.topic);
        self.refusals = Some(refusals.clone());
    }

    /// This opener for records that come in any order and any number of times, as jobs do. It
    /// notices no gap and no replay.
    #[must_use]
    pub fn unordered(self) -> Opener {
        Opener { checks_order: false, ..self }
    }

    /// Says that the partition is read from offset 0, so that no data key's first records may be
    /// missing. Call it before the partition's first record.
    pub fn begins_at_zero(&mut self, partition: u32) {
        self.others.histories.entry(partition).or_default().is_complete = true;
    }

    /// Says that the reader has left records of the partition out on purpose, as after retention
    /// overtook it. Each data key may then have one gap.
    pub fn moved(&mut self, partition: u32) {
        let history = self.others.histories.entry(partition).or_default();
        (history.is_complete, history.moves) = (false, history.moves.wrapping_add(1));
    }

    /// Says that the partition begins or goes on at an offset that doesn't follow its last record.
    pub(crate) fn goes_on_at(&mut self, partition: u32, next: Offset) {
        if next == Offset::ZERO { self.begins_at_zero(partition) } else { self.moved(partition) }
    }

    /// The record as its producer gave it. `None` if it doesn't match the
    /// [filter](Decryption::filter), or is [skipped](Decryption::skip_unverified).
    ///
    /// # Errors
    /// The record can't be verified. The opener can go on with the next.
    pub fn open(
        &mut self,
        mut found: ConsumedRecord,
    ) -> Result<Option<ConsumedRecord>, Unverified> {
        let Err(cause) = self.verify(&mut found) else {
            let matches =
                self.decryption.filter.as_ref().is_none_or(|filter| filter.matches(&found.record));
            return Ok(matches.then_some(found));
        };
        let unverified = Unverified {
            topic: self.topic.clone(),
            partition: found.partition,
            offset: found.offset,
            cause,
        };
        let Some(report) = &self.decryption.skip else {
            let last = self.current.as_ref().and_then(|current| current.known.last());
            self.refusals.iter().for_each(|it| it.note(&unverified, last.unwrap_or_default()));
            return Err(unverified);
        };
        report(&unverified);
        Ok(None)
    }

    fn verify(&mut self, found: &mut ConsumedRecord) -> Result<(), Cause> {
        let before = self.refused_before.get(&found.partition);
        let Some(refusal) = before.filter(|it| it.offset == found.offset).cloned() else {
            return self.decrypt_any(found.partition, &mut found.record);
        };
        // The count goes on where the earlier reader had it, so that the next replay fails too.
        self.decrypt(found.partition, &mut found.record, false)?;
        self.current.iter_mut().for_each(|current| current.known.has_counted(refusal.last));
        match refusal.cause {
            Cause::Gap { .. } if self.decryption.allows_gaps => Ok(()),
            cause => Err(cause),
        }
    }

    /// A dead letter of a former topic is opened as the job that it was. Jobs die in any order.
    fn decrypt_any(&mut self, partition: u32, record: &mut Record) -> Result<(), Cause> {
        let former_names = &self.decryption.former_names;
        let origin = if former_names.is_empty() { None } else { Origin::of(record) };
        let Some(origin) =
            origin.filter(|origin| former_names.iter().any(|name| name.as_str() == origin.topic))
        else {
            return self.decrypt(partition, record, self.checks_order);
        };
        dead_letter::strip(record);
        let opened = self.decrypt(origin.partition, record, false);
        origin.add_to(record);
        opened
    }

    fn decrypt(
        &mut self,
        partition: u32,
        record: &mut Record,
        checks_order: bool,
    ) -> Result<(), Cause> {
        let (envelope, seal) = parts(record)?;
        let is_current = |current: &Current| {
            current.known.partition == partition && current.envelope == envelope
        };
        if !self.current.as_ref().is_some_and(is_current) {
            self.change_to(envelope, partition)?;
        }
        let Current { cipher, known, .. } = self.current.as_mut().expect("it was set above");
        let Some((number, text)) = cipher.open(seal, record, &mut self.buffer) else {
            known.damaged = known.damaged.saturating_add(1);
            return Err(Cause::Changed("its value, key or headers don't fit its seal"));
        };
        let history = self.others.histories.get(&partition).copied().unwrap_or_default();
        if checks_order {
            known.count(number, history, self.decryption.allows_gaps)?;
        }
        record.headers.retain(|header| !is_own_header(&header.key));
        if let Some(value) = &mut record.value {
            *value = text;
        }
        Ok(())
    }

    fn change_to(&mut self, envelope: &[u8], partition: u32) -> Result<(), Cause> {
        let hash = sha256(&[envelope]);
        if let Some((_, cause)) =
            self.refused.as_ref().filter(|(which, _)| *which == (hash, partition))
        {
            return Err(cause.clone());
        }
        let known = match self.others.take(&hash) {
            Some(known) if known.partition == partition => known,
            elsewhere => {
                if let Some(known) = elsewhere {
                    self.others.put(hash, known);
                }
                let admitted = self.admit(envelope, partition);
                admitted
                    .inspect_err(|cause| self.refused = Some(((hash, partition), cause.clone())))?
            }
        };
        let next = Current {
            envelope: envelope.to_vec(),
            hash,
            cipher: Cipher::new(&known.key, &hash),
            known,
        };
        if let Some(previous) = self.current.replace(next) {
            self.others.put(previous.hash, previous.known);
        }
        Ok(())
    }

    /// Checks an envelope that is new in this partition, and takes its data key.
    fn admit(&self, envelope: &[u8], partition: u32) -> Result<Known, Cause> {
        let Decryption { keys, trusted, takes_any_producer, former_names, .. } = &self.decryption;
        let envelope = Envelope::parse(envelope)?;
        envelope.verify()?;
        let mut trusted = trusted.iter().flatten();
        if !takes_any_producer && !trusted.any(|key| Some(key.signing()) == envelope.signer) {
            return Err(Cause::Untrusted { is_signed: envelope.signer.is_some() });
        }
        let is_of_topic =
            envelope.topic.as_str() == self.topic || former_names.contains(&envelope.topic);
        if !is_of_topic || envelope.partition != partition {
            return Err(Cause::Misplaced {
                topic: envelope.topic.to_string(),
                partition: envelope.partition,
            });
        }
        Ok(Known::new(envelope.data_key(keys)?, partition))
    }
}

/// A record's envelope and seal.
fn parts(record: &Record) -> Result<(&[u8], &[u8]), Cause> {
    let only = |name: &str| {
        let mut named = record.headers.iter().filter(|header| header.key == name);
        match (named.next(), named.next()) {
            (first, None) => Ok(first.map(|header| header.value.as_deref().unwrap_or_default())),
            _ => Err(Cause::Malformed("it has a header of encryption twice")),
        }
    };
    let envelope = only(ENVELOPE_HEADER)?.ok_or(Cause::Plain)?;
    match (record.value.as_deref(), only(SEAL_HEADER)?) {
        (Some(seal), None) if seal.len() >= SEAL_BYTES => Ok((envelope, seal)),
        (None, Some(seal)) if seal.len() == SEAL_BYTES => Ok((envelope, seal)),
        (Some(_), None) => Err(Cause::Malformed("its value is too short to be sealed")),
        (Some(_), Some(_)) => Err(Cause::Malformed("it has a value and the seal of a tombstone")),
        (None, _) => Err(Cause::Malformed("it has neither a value nor the seal of a tombstone")),
    }
}

impl fmt::Debug for Opener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opener")
            .field("decryption", &self.decryption)
            .field("topic", &self.topic)
            .field("data_keys", &(self.others.len() + usize::from(self.current.is_some())))
            .finish_non_exhaustive()
    }
}
