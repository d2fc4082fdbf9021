//! The corpus: valid inputs that a target's encoders make for each run, and the files
//! `corpus/<target>/found-<checksum>`, which once showed a bug.

use crate::target::Target;
use std::path::PathBuf;
use std::{fs, io};

/// A member of the corpus is no longer: many small ones are quicker to mutate, and to review.
pub const MEMBER_BYTES_MAX: usize = 4 << 10;

/// One input and its name.
pub struct Member {
    /// `seed-<number>`, or the file's name.
    pub name: String,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

impl Member {
    /// Whether it is valid input; others showed a bug.
    pub fn is_seed(&self) -> bool {
        self.name.starts_with("seed-")
    }
}

/// Where a target's found inputs stand.
fn folder(target: &Target) -> PathBuf {
    // The fuzzer also runs without cargo.
    let package =
        std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    PathBuf::from(package).join("corpus").join(target.name)
}

/// The seeds, and then the found inputs by name. Making them allocates, so the caller holds
/// [`turn`](crate::bound::turn).
///
/// # Errors
/// If the folder or a file in it can't be read.
pub fn load(target: &Target) -> io::Result<Vec<Member>> {
    let mut members = Vec::new();
    for (number, bytes) in (target.seeds)().into_iter().enumerate() {
        members.push(Member { name: format!("seed-{number:02}"), bytes });
    }
    let folder = folder(target);
    if !folder.exists() {
        return Ok(members);
    }
    let mut found = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    found.sort_by_key(fs::DirEntry::file_name);
    for file in found {
        let name = file.file_name().to_string_lossy().into_owned();
        members.push(Member { name, bytes: fs::read(file.path())? });
    }
    Ok(members)
}

/// Keeps an input that shows a bug, and says under which name.
///
/// # Errors
/// If the folder can't be written.
pub fn keep(target: &Target, bytes: &[u8]) -> io::Result<PathBuf> {
    fs::create_dir_all(folder(target))?;
    let path = folder(target).join(format!("found-{:08x}", crc32c::crc32c(bytes)));
    fs::write(&path, bytes)?;
    Ok(path)
}
