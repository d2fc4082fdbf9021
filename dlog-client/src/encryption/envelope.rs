//! [`Envelope`]: a data key wrapped for each reader, with its place and the producer's signature.

use super::cipher::DataKey;
use super::{Cause, PrivateKey, PublicKey, library_failed};
use crate::error::Error;
use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use dlog_core::TopicName;
use rustls::crypto::aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_AES_256 as HPKE;
use rustls::crypto::hpke::{EncapsulatedSecret, Hpke, HpkePublicKey};
use zeroize::Zeroizing;

pub(super) const READERS_MAX: usize = 16;
const VERSION: u8 = 1;
/// So much of a reader's public key stands before its entry, so that it needn't try all entries.
const HINT_BYTES: usize = 4;
const ENC_BYTES: usize = 32;
const ENTRY_BYTES: usize = HINT_BYTES + ENC_BYTES + 48;
const SIGNER_BYTES: usize = 32;
const SIGNATURE_BYTES: usize = 64;
const INFO_LABEL: &[u8] = b"dlog-e2e-1 data key\0";
const SIGNATURE_LABEL: &[u8] = b"dlog-e2e-1 signature\0";

/// A well-formed envelope. Nothing in it is verified yet.
pub(super) struct Envelope<'a> {
    bytes: &'a [u8],
    pub(super) topic: TopicName,
    pub(super) partition: u32,
    commitment: &'a [u8],
    /// From the version through the commitment.
    head: &'a [u8],
    entries: &'a [u8],
    /// The Ed25519 key that the signature names.
    pub(super) signer: Option<&'a [u8]>,
}

impl<'a> Envelope<'a> {
    /// The length of what [`Envelope::write`] returns.
    pub(super) fn length(topic: &TopicName, readers: usize, is_signed: bool) -> usize {
        let signature = if is_signed { SIGNER_BYTES + SIGNATURE_BYTES } else { 0 };
        2 + topic.as_str().len() + 4 + 32 + 1 + readers * ENTRY_BYTES + 1 + signature
    }

    pub(super) fn write(
        key: &DataKey,
        (topic, partition): (&TopicName, u32),
        readers: &[PublicKey],
        signer: Option<&PrivateKey>,
    ) -> Result<Vec<u8>, Error> {
        let mut bytes =
            Vec::with_capacity(Envelope::length(topic, readers.len(), signer.is_some()));
        bytes.extend([
            VERSION,
            u8::try_from(topic.as_str().len()).expect("a name has at most 249 bytes"),
        ]);
        bytes.extend_from_slice(topic.as_str().as_bytes());
        bytes.extend_from_slice(&partition.to_be_bytes());
        bytes.extend_from_slice(&key.commitment());
        let info = [INFO_LABEL, &bytes].concat();
        bytes.push(u8::try_from(readers.len()).expect("there are at most 16 readers"));
        for reader in readers {
            bytes.extend_from_slice(&entry(key, &info, reader).map_err(library_failed)?);
        }
        bytes.push(u8::from(signer.is_some()));
        if let Some(signer) = signer {
            bytes.extend_from_slice(signer.public().signing());
            let signature = signer
                .signing()
                .try_sign(&[SIGNATURE_LABEL, &bytes].concat())
                .map_err(library_failed)?;
            bytes.extend_from_slice(signature.as_ref());
        }
        Ok(bytes)
    }

    pub(super) fn parse(bytes: &'a [u8]) -> Result<Envelope<'a>, Cause> {
        let mut rest = bytes;
        let mut take = |length: usize| {
            rest.split_off(..length).ok_or(Cause::Malformed("its envelope is cut short"))
        };
        if take(1)?[0] != VERSION {
            return Err(Cause::Malformed(
                "its envelope has an unknown version, so it may need a newer reader",
            ));
        }
        let name_bytes = usize::from(take(1)?[0]);
        let topic =
            std::str::from_utf8(take(name_bytes)?).ok().and_then(|name| TopicName::new(name).ok());
        let topic = topic.ok_or(Cause::Malformed("its envelope names no valid topic"))?;
        let partition = u32::from_be_bytes(take(4)?.try_into().expect("four bytes"));
        let commitment = take(32)?;
        let head = &bytes[..2 + name_bytes + 4 + 32];
        let readers = usize::from(take(1)?[0]);
        if !(1..=READERS_MAX).contains(&readers) {
            return Err(Cause::Malformed("its envelope doesn't have 1 to 16 readers"));
        }
        let entries = take(readers * ENTRY_BYTES)?;
        let signer = match take(1)?[0] {
            0 => None,
            1 => Some(&take(SIGNER_BYTES + SIGNATURE_BYTES)?[..SIGNER_BYTES]),
            _ => return Err(Cause::Malformed("its envelope has an unknown kind of signature")),
        };
        if !rest.is_empty() {
            return Err(Cause::Malformed("bytes follow the end of its envelope"));
        }
        Ok(Envelope { bytes, topic, partition, commitment, head, entries, signer })
    }

    /// Checks the signature, if there is one.
    pub(super) fn verify(&self) -> Result<(), Cause> {
        let Some(signer) = self.signer else { return Ok(()) };
        let (signed, signature) = self.bytes.split_at(self.bytes.len() - SIGNATURE_BYTES);
        let verified = UnparsedPublicKey::new(&ED25519, signer)
            .verify(&[SIGNATURE_LABEL, signed].concat(), signature);
        verified.map_err(|_| Cause::Changed("the signature of its envelope is wrong"))
    }

    /// The data key, by the first entry that one of `keys` opens.
    pub(super) fn data_key(&self, keys: &[PrivateKey]) -> Result<DataKey, Cause> {
        let info = [INFO_LABEL, self.head].concat();
        let mut cause = Cause::NotForKey;
        for entry in self.entries.as_chunks::<ENTRY_BYTES>().0 {
            let (hint, wrapped) = entry.split_at(HINT_BYTES);
            let (enc, ciphertext) = wrapped.split_at(ENC_BYTES);
            for key in keys.iter().filter(|key| key.public().receiving().starts_with(hint)) {
                let opened = HPKE.open(
                    &EncapsulatedSecret(enc.to_vec()),
                    &info,
                    &[],
                    ciphertext,
                    key.receiving(),
                );
                let Ok(opened) = opened.map(Zeroizing::new) else {
                    cause = Cause::Changed("the data key in its envelope can't be unwrapped");
                    continue;
                };
                let key = DataKey::of(opened[..].try_into().expect("48 bytes hold 32 and a tag"));
                if key.commitment() == self.commitment {
                    return Ok(key);
                }
                cause = Cause::Changed("its data key isn't the one that its envelope commits to");
            }
        }
        Err(cause)
    }
}

/// The data key, wrapped for one reader. Fails for a point of low order, which would hide nothing.
pub(super) fn entry(
    key: &DataKey,
    info: &[u8],
    reader: &PublicKey,
) -> Result<Vec<u8>, rustls::Error> {
    let (enc, ciphertext) =
        HPKE.seal(info, &[], key.bytes(), &HpkePublicKey(reader.receiving().to_vec()))?;
    Ok([&reader.receiving()[..HINT_BYTES], &enc.0, &ciphertext].concat())
}
