//! Reads the files that a user names. One that is named by mistake may be larger than the memory.

use dlog_core::limits::MIB;
use dlog_core::units::show_bytes;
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
/// Also if it isn't UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(&read(path)?[..])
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
/// Also if it isn't UTF-8.
pub fn read_list_to_string(input: impl Read) -> io::Result<String> {
    io::read_to_string(&read_list(input)?[..])
}

fn read_within(input: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        let text = format!("it is larger than the limit of {}", show_bytes(bytes_max as u64));
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}
