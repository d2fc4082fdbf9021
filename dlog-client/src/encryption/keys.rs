//! [`PrivateKey`] and [`PublicKey`]: an X25519 half to receive, and an Ed25519 half to sign.

use super::key_text::{self, HALVES_BYTES, Kind};
use super::{invalid, library_failed};
use crate::error::Error;
use aws_lc_rs::agreement;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use rustls::crypto::hpke::HpkePrivateKey;
use std::fmt;
use std::io::ErrorKind;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use zeroize::Zeroizing;

/// Opens records that are encrypted to its [`PublicKey`], and signs for a producer. Clones share
/// the secret, which is overwritten when the last is dropped. `Debug` shows only the public key.
#[derive(Clone)]
pub struct PrivateKey(Arc<Secret>);

struct Secret {
    halves: Box<Zeroizing<[u8; HALVES_BYTES]>>,
    receiving: HpkePrivateKey,
    signing: Ed25519KeyPair,
    public: PublicKey,
}

/// Names a reader to producers, and a producer to readers. As text it is one word with a checksum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey([u8; HALVES_BYTES]);

impl PrivateKey {
    /// Draws a new key.
    ///
    /// # Errors
    /// `internal` if the system gives no random numbers.
    pub fn generate() -> Result<PrivateKey, Error> {
        let mut halves = Zeroizing::new([0; HALVES_BYTES]);
        aws_lc_rs::rand::fill(&mut halves[..]).map_err(library_failed)?;
        PrivateKey::of(&halves)
    }

    pub(super) fn of(secret: &[u8; HALVES_BYTES]) -> Result<PrivateKey, Error> {
        let (x25519, seed) = secret.split_at(32);
        let receiving = agreement::PrivateKey::from_private_key(&agreement::X25519, x25519)
            .map_err(library_failed)?;
        let signing = Ed25519KeyPair::from_seed_unchecked(seed).map_err(library_failed)?;
        let mut public = PublicKey([0; HALVES_BYTES]);
        public.0[..32]
            .copy_from_slice(receiving.compute_public_key().map_err(library_failed)?.as_ref());
        public.0[32..].copy_from_slice(signing.public_key().as_ref());
        let mut halves = Box::new(Zeroizing::new([0; HALVES_BYTES]));
        halves.copy_from_slice(secret);
        Ok(PrivateKey(Arc::new(Secret {
            halves,
            receiving: x25519.to_vec().into(),
            signing,
            public,
        })))
    }

    /// Reads a file that [`PrivateKey::write_new`] or `dlog key new` wrote.
    ///
    /// # Errors
    /// `invalid_argument` if the file can't be read, and as [`PrivateKey::parse`].
    pub fn read(path: impl AsRef<Path>) -> Result<PrivateKey, Error> {
        let path = path.as_ref();
        if path.to_str().is_some_and(|text| Kind::Public.looks_like(text)) {
            return Err(invalid(
                "a public key was given, where the file of a private key is needed",
            ));
        }
        from_file(path, PrivateKey::parse)
    }

    /// Parses the content of a key file.
    ///
    /// # Errors
    /// `invalid_argument` unless it has exactly one intact private key.
    pub fn parse(file: &[u8]) -> Result<PrivateKey, Error> {
        let text = dlog_protocol::files::decode(file)
            .map_err(|error| invalid(format!("this is no key file: {error}")))?;
        let words = key_text::words(&text).map_err(invalid)?;
        let halves = decode_line(Kind::Private, words[0])?;
        if let Some((line, _)) = words.get(1) {
            return Err(invalid(format!(
                "line {line}: more follows the private key; give each key its own file"
            )));
        }
        PrivateKey::of(&halves)
    }

    /// Writes the key to a new file with mode 600, and syncs it.
    ///
    /// # Errors
    /// `invalid_argument` if the file exists or can't be written.
    pub fn write_new(&self, path: impl AsRef<Path>) -> Result<(), Error> {
        let path = path.as_ref();
        key_text::create(path, &Kind::Private.encode(&self.0.halves)).map_err(|error| {
            invalid(match error.kind() {
                ErrorKind::AlreadyExists => {
                    format!(
                        "{} exists, and a key never replaces a file; choose another name",
                        path.display()
                    )
                }
                _ => format!("{}: the key file can't be written: {error}", path.display()),
            })
        })
    }

    /// The key that others may know.
    pub fn public(&self) -> PublicKey {
        self.0.public
    }

    pub(super) fn receiving(&self) -> &HpkePrivateKey {
        &self.0.receiving
    }

    pub(super) fn signing(&self) -> &Ed25519KeyPair {
        &self.0.signing
    }
}

impl PublicKey {
    /// Parses a list of public keys, one a line. Empty lines and those that begin with `#` are
    /// ignored.
    ///
    /// # Errors
    /// `invalid_argument` if a line is no intact public key, or there is none.
    pub fn parse_all(file: &[u8]) -> Result<Vec<PublicKey>, Error> {
        let text = dlog_protocol::files::decode(file)
            .map_err(|error| invalid(format!("this is no key file: {error}")))?;
        let words = key_text::words(&text).map_err(invalid)?;
        words.into_iter().map(|line| Ok(PublicKey(*decode_line(Kind::Public, line)?))).collect()
    }

    /// Reads a file with a list of public keys.
    ///
    /// # Errors
    /// `invalid_argument` if the file can't be read, and as [`PublicKey::parse_all`].
    pub fn read_all(path: impl AsRef<Path>) -> Result<Vec<PublicKey>, Error> {
        from_file(path.as_ref(), PublicKey::parse_all)
    }

    /// The key that the text is, or else the keys of the file that it names.
    ///
    /// # Errors
    /// As [`PublicKey::read_all`].
    pub fn resolve(word_or_path: &str) -> Result<Vec<PublicKey>, Error> {
        // A file must not be able to stand in for a key by having its name.
        match word_or_path.parse() {
            Ok(key) => Ok(vec![key]),
            Err(error)
                if Kind::Public.looks_like(word_or_path)
                    || Kind::Private.looks_like(word_or_path) =>
            {
                Err(error)
            }
            Err(_) => PublicKey::read_all(word_or_path),
        }
    }

    pub(super) fn receiving(&self) -> &[u8] {
        &self.0[..32]
    }

    pub(super) fn signing(&self) -> &[u8] {
        &self.0[32..]
    }
}

fn decode_line(
    kind: Kind,
    (line, word): (usize, &str),
) -> Result<Zeroizing<[u8; HALVES_BYTES]>, Error> {
    kind.decode(word).map_err(|why| invalid(format!("line {line}: {why}")))
}

fn from_file<T>(path: &Path, parse: fn(&[u8]) -> Result<T, Error>) -> Result<T, Error> {
    // The errors below show the path.
    if path.to_string_lossy().contains(Kind::Private.prefix()) && !path.exists() {
        return Err(invalid("a private key was given, where the name of a file is needed"));
    }
    let wrong = |why: &str| invalid(format!("{}: {why}", path.display()));
    let file = key_text::read(path).map_err(|why| wrong(&why))?;
    parse(&file).map_err(|error| wrong(&error.detail().message))
}

impl FromStr for PublicKey {
    type Err = Error;

    fn from_str(word: &str) -> Result<PublicKey, Error> {
        Ok(PublicKey(*Kind::Public.decode(word.trim()).map_err(invalid)?))
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Kind::Public.encode(&self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateKey").field("public", &self.0.public).finish_non_exhaustive()
    }
}
