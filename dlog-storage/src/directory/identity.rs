//! Reads and writes the [`Identity`] of a data directory: the node that it belongs to (file
//! `identity`).
//!
//! Written whole: a new file, synced, renamed over the old one, the folder synced. All integers
//! little-endian:
//!
//! ```text
//! position  size  field
//!        0     8  magic "DLOGIDN\0"
//!        8     4  version, 2
//!       12     4  bytes in all
//!       16    16  cluster id, 0 before bootstrap
//!       32    16  directory id
//!       48     4  node id, 0 if not known yet
//!       52     2  shards
//!       54     2  members of the bootstrap set
//!       56     8  boot number
//!       64     8  boot's random value
//!       72        name: length u16, UTF-8; then for each member: name (likewise), directory id;
//!                 then the boots before: count u16, their random values, u64 each, the latest first
//!      end     4  CRC32C over all before
//! ```

use crate::Disk;
use crate::disk::whole_file::{self, take};
use crate::error::StorageError;
use dlog_core::{Boot, BootstrapMember, ClusterId, DirectoryId, EarlierBoots, Identity, NodeId};

pub const IDENTITY_FILE: &str = "identity";
/// A second copy. A start writes it after it has opened the shards, so it also proves that they
/// exist.
pub const SPARE_FILE: &str = "identity.spare";
/// The file's name while a recovery is under way. No version starts on such a directory.
pub const FROZEN_FILE: &str = "identity.recovering";
const IDENTITY_MAGIC: &[u8; 8] = b"DLOGIDN\0";
const VERSION: u32 = 2;
const FIXED_BYTES: usize = 72;
const CRC_BYTES: usize = 4;

/// Reads the identity of the directory `root`; an empty string is the disk's root. `None` if there
/// is no identity yet.
///
/// # Errors
/// [`StorageError::NeedsOperator`] if it is damaged or of another version; [`StorageError::Io`].
pub fn load<D: Disk>(disk: &D, root: &str) -> Result<Option<Identity>, StorageError> {
    let first = load_file(disk, root, IDENTITY_FILE);
    if !matches!(first, Ok(None) | Err(StorageError::NeedsOperator { .. })) {
        return first;
    }
    if load_file(disk, root, FROZEN_FILE)?.is_some() {
        let detail =
            "a recovery is under way: finish it with the same `dlog recover`, or give that \
             --cancel"
                .to_owned();
        return Err(StorageError::NeedsOperator {
            path: whole_file::join(root, FROZEN_FILE),
            detail,
        });
    }
    load_file(disk, root, SPARE_FILE).ok().flatten().map_or(first, |spare| Ok(Some(spare)))
}

/// Reads one of the files that hold an identity.
///
/// # Errors
/// As [`load`].
pub fn load_file<D: Disk>(
    disk: &D,
    root: &str,
    name: &str,
) -> Result<Option<Identity>, StorageError> {
    let path = whole_file::join(root, name);
    let Some(bytes) = whole_file::read(disk, &path)? else { return Ok(None) };
    decode(&bytes).map(Some).map_err(|what| StorageError::NeedsOperator {
        path,
        detail: format!(
            "{what}; without an intact identity the node can't tell whose data this is. Replace \
             the node with a new one, or save its records with `dlog cluster backup DIR --data-dir \
             DATA`"
        ),
    })
}

/// Writes the second copy of an identity that [`save`] has accepted.
///
/// # Errors
/// As [`save`].
pub fn save_spare<D: Disk>(disk: &D, root: &str, identity: &Identity) -> Result<(), StorageError> {
    whole_file::replace(disk, root, SPARE_FILE, &encode(identity))
}

/// Whether this is the name of the temporary file that a crash during [`save`] may leave.
pub fn is_unfinished(name: &str) -> bool {
    name == whole_file::unfinished(IDENTITY_FILE)
}

/// Saves the identity of a running node again if its file is gone. Then it returns the file's name.
///
/// # Errors
/// The disk's errors.
pub fn restore<D: Disk>(
    disk: &D,
    root: &str,
    identity: &Identity,
) -> Result<Option<&'static str>, StorageError> {
    let is_gone = |name| {
        disk.modified(&whole_file::join(root, name))
            .is_err_and(|e| e.kind() == std::io::ErrorKind::NotFound)
    };
    // If all is being removed, an identity alone would claim data that is gone.
    if is_gone(IDENTITY_FILE) && !is_gone("shard-0") {
        save(disk, root, identity).map(|()| Some(IDENTITY_FILE))
    } else {
        Ok(None)
    }
}

/// Replaces the identity durably.
///
/// # Errors
/// [`StorageError::Invalid`] if a name or a count is too large; [`StorageError::Io`],
/// [`StorageError::Full`] (the old identity stays), [`StorageError::SyncFailed`].
pub fn save<D: Disk>(disk: &D, root: &str, identity: &Identity) -> Result<(), StorageError> {
    let long = |name: &String| name.len() > usize::from(u16::MAX);
    if long(&identity.name)
        || identity.bootstrap.iter().any(|member| long(&member.name))
        || identity.bootstrap.len() > 0xffff
    {
        return Err(StorageError::Invalid {
            detail: "a name or the bootstrap set is too long".to_string(),
        });
    }
    whole_file::replace(disk, root, IDENTITY_FILE, &encode(identity))
}

fn encode(identity: &Identity) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend_from_slice(IDENTITY_MAGIC);
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&identity.cluster.0);
    bytes.extend_from_slice(&identity.directory.0);
    bytes.extend_from_slice(&identity.node.0.to_le_bytes());
    bytes.extend_from_slice(&identity.shards.to_le_bytes());
    bytes.extend_from_slice(&(identity.bootstrap.len() as u16).to_le_bytes());
    bytes.extend_from_slice(&identity.boot.number.to_le_bytes());
    bytes.extend_from_slice(&identity.boot.random.to_le_bytes());
    put_name(&mut bytes, &identity.name);
    for member in &identity.bootstrap {
        put_name(&mut bytes, &member.name);
        bytes.extend_from_slice(&member.directory.0);
    }
    let earlier = identity.earlier.values();
    bytes.extend_from_slice(&(earlier.len() as u16).to_le_bytes());
    for random in earlier {
        bytes.extend_from_slice(&random.to_le_bytes());
    }
    let total = (bytes.len() + CRC_BYTES) as u32;
    bytes[12..16].copy_from_slice(&total.to_le_bytes());
    whole_file::seal(bytes)
}

fn decode(bytes: &[u8]) -> Result<Identity, String> {
    let body = whole_file::open(bytes, IDENTITY_MAGIC, VERSION)?;
    if body.len() < FIXED_BYTES || whole_file::u32_at(body, 12) as usize != bytes.len() {
        return Err("the identity has another length than it says".to_string());
    }
    let members = u16::from_le_bytes([body[54], body[55]]);
    let mut rest = &body[FIXED_BYTES..];
    let name = take_name(&mut rest)?;
    let mut bootstrap = Vec::new();
    for _ in 0..members {
        let name = take_name(&mut rest)?;
        bootstrap.push(BootstrapMember { name, directory: DirectoryId(take(&mut rest)?) });
    }
    let count = u16::from_le_bytes(take(&mut rest)?);
    let mut earlier = Vec::new();
    for _ in 0..count {
        earlier.push(u64::from_le_bytes(take(&mut rest)?));
    }
    if !rest.is_empty() {
        return Err("bytes stand behind the earlier boots".to_string());
    }
    let mut ids = &body[16..48];
    Ok(Identity {
        cluster: ClusterId(take(&mut ids)?),
        directory: DirectoryId(take(&mut ids)?),
        node: NodeId(whole_file::u32_at(body, 48)),
        name,
        shards: u16::from_le_bytes([body[52], body[53]]),
        bootstrap,
        boot: Boot { number: whole_file::u64_at(body, 56), random: whole_file::u64_at(body, 64) },
        earlier: EarlierBoots::new(earlier),
    })
}

fn put_name(bytes: &mut Vec<u8>, name: &str) {
    bytes.extend_from_slice(&(name.len() as u16).to_le_bytes());
    bytes.extend_from_slice(name.as_bytes());
}

fn take_name(bytes: &mut &[u8]) -> Result<String, String> {
    let length = usize::from(u16::from_le_bytes(take(bytes)?));
    let (name, rest) = bytes.split_at_checked(length).ok_or("it ends within a name")?;
    *bytes = rest;
    String::from_utf8(name.to_vec()).map_err(|_| "a name is not UTF-8".to_string())
}

#[cfg(test)]
#[path = "identity_tests.rs"]
mod tests;
