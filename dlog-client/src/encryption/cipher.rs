//! [`Cipher`]: seals and opens single records under one [`DataKey`].

use super::{is_own_header, library_failed, sha256};
use crate::error::Error;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::{Bytes, BytesMut};
use dlog_core::Record;
use dlog_core::limits::KIB;
use std::fmt;
use zeroize::Zeroizing;

const NUMBER_BYTES: usize = 4;
const TAG_BYTES: usize = 16;
/// What a seal has besides the ciphertext.
pub(super) const SEAL_BYTES: usize = NUMBER_BYTES + TAG_BYTES;
const LABEL: &[u8] = b"dlog-e2e-1 record\0";
/// The label and the envelope's hash.
const PREFIX_BYTES: usize = LABEL.len() + 32;
/// Opened values share buffers of this size, as plain ones share their batch's.
const OPENED_BYTES: usize = 64 * KIB;

/// SHA-256 of an envelope. It identifies the data key and its count.
pub(super) type EnvelopeHash = [u8; 32];

/// A key of AES-256. It is boxed, so that moving it leaves no copy behind.
pub(super) struct DataKey(Box<Zeroizing<[u8; 32]>>);

impl DataKey {
    pub(super) fn draw() -> Result<DataKey, Error> {
        let mut key = Box::new(Zeroizing::new([0; 32]));
        aws_lc_rs::rand::fill(&mut key[..]).map_err(library_failed)?;
        Ok(DataKey(key))
    }

    pub(super) fn of(bytes: &[u8; 32]) -> DataKey {
        let mut key = Box::new(Zeroizing::new([0; 32]));
        key.copy_from_slice(bytes);
        DataKey(key)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0[..]
    }

    /// GCM alone would let one ciphertext open under two keys, as two texts.
    pub(super) fn commitment(&self) -> [u8; 32] {
        sha256(&[b"dlog-e2e-1 commitment\0", self.bytes()])
    }
}

/// The expanded data key. The library overwrites it when it is dropped.
pub(super) struct Cipher {
    key: LessSafeKey,
    /// The associated data of the latest record. The next one reuses the prefix and the memory.
    associated: Vec<u8>,
}

impl Cipher {
    pub(super) fn new(key: &DataKey, envelope: &EnvelopeHash) -> Cipher {
        let key = UnboundKey::new(&AES_256_GCM, key.bytes()).expect("a data key has 32 bytes");
        Cipher { key: LessSafeKey::new(key), associated: [LABEL, envelope].concat() }
    }

    /// The seal of the record's value. The caller must never give a number twice.
    pub(super) fn seal(&mut self, number: u32, record: &Record) -> Result<Bytes, Error> {
        self.build_aad(number, record);
        let value = record.value.as_deref().unwrap_or_default();
        let mut seal = Vec::with_capacity(SEAL_BYTES + value.len());
        seal.extend_from_slice(&number.to_be_bytes());
        seal.extend_from_slice(value);
        let associated = Aad::from(&self.associated);
        let text = &mut seal[NUMBER_BYTES..];
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce(number), associated, text)
            .map_err(library_failed)?;
        seal.extend_from_slice(tag.as_ref());
        Ok(seal.into())
    }

    /// The number and the text of a record's seal, cut from `buffer`; `None` if it isn't genuine.
    pub(super) fn open(
        &mut self,
        seal: &[u8],
        record: &Record,
        buffer: &mut BytesMut,
    ) -> Option<(u32, Bytes)> {
        let (number, rest) = seal.split_first_chunk::<NUMBER_BYTES>()?;
        let (ciphertext, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
        let number = u32::from_be_bytes(*number);
        self.build_aad(number, record);
        if buffer.capacity() < ciphertext.len() {
            *buffer = BytesMut::with_capacity(ciphertext.len().max(OPENED_BYTES));
        }
        buffer.resize(ciphertext.len(), 0);
        let opened = self.key.open_separate_gather(
            nonce(number),
            Aad::from(&self.associated),
            ciphertext,
            tag,
            buffer,
        );
        let text = buffer.split();
        opened.ok().map(|()| (number, text.freeze()))
    }

    fn build_aad(&mut self, number: u32, record: &Record) {
        let out = &mut self.associated;
        out.truncate(PREFIX_BYTES);
        // One record with large headers must not keep its memory for an hour.
        out.shrink_to(4 * KIB);
        out.extend_from_slice(&number.to_be_bytes());
        out.push(u8::from(record.value.is_some()));
        field(out, record.key.as_deref());
        let others = record.headers.iter().filter(|header| !is_own_header(&header.key));
        out.extend_from_slice(&length(others.clone().count()));
        for header in others {
            field(out, Some(header.key.as_bytes()));
            field(out, header.value.as_deref());
        }
    }
}

fn nonce(number: u32) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - NUMBER_BYTES..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

fn field(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.extend_from_slice(&bytes.map_or([0xff; 4], |bytes| length(bytes.len())));
    out.extend_from_slice(bytes.unwrap_or_default());
}

fn length(length: usize) -> [u8; 4] {
    i32::try_from(length).expect("a record's lengths have 31 bits").to_be_bytes()
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey")
    }
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher")
    }
}
