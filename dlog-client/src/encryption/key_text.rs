//! Keys as words, and files of such words. No error shows any of the text, since it may be secret.

use super::sha256;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dlog_core::limits::KIB;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::Path;
use zeroize::Zeroizing;

/// The X25519 half and the Ed25519 half.
pub(super) const HALVES_BYTES: usize = 64;
/// 64 + 5 bytes leave no unused bits in base64.
const CHECKSUM_BYTES: usize = 5;
const WORD_BYTES: usize = 100;
const FILE_BYTES_MAX: usize = 256 * KIB;

/// The two kinds of words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Public,
    Private,
}

impl Kind {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Kind::Public => "dlogpub1",
            Kind::Private => "dlogsec1",
        }
    }

    /// Whether the text is meant as a word of this kind, and not as the name of a file.
    pub(super) fn looks_like(self, text: &str) -> bool {
        text.trim().starts_with(self.prefix()) && !Path::new(text).exists()
    }

    pub(super) fn encode(self, halves: &[u8; HALVES_BYTES]) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new([0; HALVES_BYTES + CHECKSUM_BYTES]);
        bytes[..HALVES_BYTES].copy_from_slice(halves);
        bytes[HALVES_BYTES..].copy_from_slice(&self.checksum(halves)[..CHECKSUM_BYTES]);
        let mut word = Zeroizing::new(String::with_capacity(WORD_BYTES));
        word.push_str(self.prefix());
        URL_SAFE_NO_PAD.encode_string(&bytes[..], &mut word);
        word
    }

    pub(super) fn decode(self, word: &str) -> Result<Zeroizing<[u8; HALVES_BYTES]>, String> {
        let Some(encoded) = word.strip_prefix(self.prefix()) else { return Err(self.other(word)) };
        let length = word.chars().count();
        if length != WORD_BYTES {
            return Err(format!(
                "the key has {length} characters instead of {WORD_BYTES}; copy it again"
            ));
        }
        let mut bytes = Zeroizing::new([0; HALVES_BYTES + CHECKSUM_BYTES]);
        if URL_SAFE_NO_PAD.decode_slice(encoded, &mut bytes[..]) != Ok(bytes.len()) {
            return Err(
                "the key has a character other than letters, digits, - and _; copy it again"
                    .to_owned(),
            );
        }
        let mut halves = Zeroizing::new([0; HALVES_BYTES]);
        halves.copy_from_slice(&bytes[..HALVES_BYTES]);
        if self.checksum(&halves)[..CHECKSUM_BYTES] != bytes[HALVES_BYTES..] {
            return Err(
                "the key's checksum is wrong, so a character was changed; copy it again".to_owned()
            );
        }
        Ok(halves)
    }

    fn checksum(self, halves: &[u8; HALVES_BYTES]) -> [u8; 32] {
        sha256(&[self.prefix().as_bytes(), halves])
    }

    /// What is wrong with a word that lacks this kind's prefix.
    fn other(self, word: &str) -> String {
        match self {
            Kind::Public if word.starts_with(Kind::Private.prefix()) => {
                "this is a private key, where a public one is needed; `dlog key show FILE` prints \
                 that"
                    .to_owned()
            }
            Kind::Private if word.starts_with(Kind::Public.prefix()) => {
                "this is a public key, where a private one is needed; give the file that `dlog key \
                 new` wrote"
                    .to_owned()
            }
            Kind::Public => format!("this is no public key, which begins with {}", self.prefix()),
            Kind::Private => format!("this is no private key, which begins with {}", self.prefix()),
        }
    }
}

/// The words of a key file with their line numbers; at least one.
pub(super) fn words(text: &str) -> Result<Vec<(usize, &str)>, String> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let words: Vec<_> =
        lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).collect();
    if words.is_empty() {
        return Err("there is no key in it; `dlog key new FILE` makes one".to_owned());
    }
    Ok(words)
}

/// Reads a file or a pipe into a buffer that never grows, since that would leave copies behind.
pub(super) fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(FILE_BYTES_MAX + 2));
    let read = File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    match read {
        Err(error) => Err(format!("the key file can't be read: {error}")),
        Ok(length) if length > FILE_BYTES_MAX => {
            Err("this is no key file, which has at most 256 KiB".to_owned())
        }
        Ok(_) => Ok(bytes),
    }
}

/// Creates the file of a private key, for its owner alone. It is synced, because records that are
/// encrypted to a lost key are lost.
pub(super) fn create(path: &Path, word: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.write(true).create_new(true).open(path)?;
    let lines = [
        "# A private key of dlog. Keep it secret. `dlog key show FILE` prints its public key.\n",
        word,
        "\n",
    ];
    let written = lines
        .iter()
        .try_for_each(|text| file.write_all(text.as_bytes()))
        .and_then(|()| file.sync_all());
    if written.is_err() {
        // Half a file would make the next attempt fail.
        drop(std::fs::remove_file(path));
        return written;
    }
    // Not every system lets a folder be opened and synced.
    let folder =
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    drop(File::open(folder).and_then(|folder| folder.sync_all()));
    Ok(())
}
