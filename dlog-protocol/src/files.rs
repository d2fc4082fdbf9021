//! Reads the files that a user names. One that is named by mistake may be larger than the memory.

use dlog_core::limits::MIB;
use dlog_core::units::show_bytes;
use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The limit for settings, logins, passwords, certificates and keys.
const SETTINGS_BYTES_MAX: usize = 4 * MIB;
/// The limit for input that lists topics, users, lines or statements.
const LIST_BYTES_MAX: usize = 64 * MIB;

/// Reads settings, a login, a password, certificates or keys.
///
/// # Errors
/// If the file can't be read, or is too large for that.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_within(File::open(path)?, SETTINGS_BYTES_MAX)
}

/// As [`read`], for text.
///
/// # Errors
/// Also as [`decode`].
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&read(path)?)?.into_owned())
}

/// Reads input that lists topics, users, lines or statements.
///
/// # Errors
/// If it can't be read, or is too large for that.
pub fn read_list(input: impl Read) -> io::Result<Vec<u8>> {
    read_within(input, LIST_BYTES_MAX)
}

/// As [`read_list`], for text.
///
/// # Errors
/// Also as [`decode`].
pub fn read_list_to_string(input: impl Read) -> io::Result<String> {
    Ok(decode(&read_list(input)?)?.into_owned())
}

/// The text of settings or a secret: UTF-8, or what a byte-order mark names, without that mark.
///
/// # Errors
/// If it is malformed.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text),
        (_, encoding, true) => {
            let text = format!("it is no text in {}", encoding.name());
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        }
    }
}

fn read_within(input: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        let text = format!("it is larger than the limit of {}", show_bytes(bytes_max as u64));
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_names_the_encoding_and_nothing_is_guessed() {
        for marked in
            [&b"\xc3\xa9"[..], b"\xef\xbb\xbf\xc3\xa9", b"\xff\xfe\xe9\0", b"\xfe\xff\0\xe9"]
        {
            assert_eq!(decode(marked).expect("text"), "é");
        }
        for malformed in [&b"\xe9"[..], b"\xff\xfe\xe9"] {
            assert!(decode(malformed).is_err());
        }
    }
}
