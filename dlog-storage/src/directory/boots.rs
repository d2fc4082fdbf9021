//! The known starts of the other nodes (file `boots`).
//!
//! Written whole: a new file, synced, renamed over the old one, the folder synced. All integers
//! little-endian:
//!
//! ```text
//! position  size  field
//!        0     8  magic "DLOGBTS\0"
//!        8     4  version, 2
//!       12     4  count of nodes
//!       16        for each node, by rising id: node id u32, boot number u64, random value u64, count of shards u32;
//!                 then for each of its shards, rising: shard u16, group u64; then the last start that was
//!                 refused: boot number u64, random value u64, both 0 if there was none
//!      end     4  CRC32C over all before
//! ```

use crate::Disk;
use crate::disk::whole_file::{self, take};
use crate::error::StorageError;
use dlog_core::{Boot, GroupNumber, NodeId, PeerStarts, ShardId};
use std::collections::BTreeMap;

const FILE: &str = "boots";
const MAGIC: &[u8; 8] = b"DLOGBTS\0";
const VERSION: u32 = 2;

/// Reads the known starts from the directory `root`. Empty if there is no file yet.
///
/// # Errors
/// [`StorageError::NeedsOperator`] if the file is damaged; [`StorageError::Io`].
pub fn load<D: Disk>(disk: &D, root: &str) -> Result<BTreeMap<NodeId, PeerStarts>, StorageError> {
    let path = whole_file::join(root, FILE);
    let Some(bytes) = whole_file::read(disk, &path)? else { return Ok(BTreeMap::new()) };
    decode(&bytes).map_err(|what| StorageError::NeedsOperator {
        path,
        detail: format!(
            "{what}; if no peer was ever restored from a copy, move this file away, otherwise \
             replace the node with a new one"
        ),
    })
}

/// Replaces the file durably.
///
/// # Errors
/// The same as for [`crate::directory::identity::save`].
pub fn save<D: Disk>(
    disk: &D,
    root: &str,
    peers: &BTreeMap<NodeId, PeerStarts>,
) -> Result<(), StorageError> {
    whole_file::replace(disk, root, FILE, &encode(peers))
}

fn encode(peers: &BTreeMap<NodeId, PeerStarts>) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes.extend_from_slice(&(peers.len() as u32).to_le_bytes());
    for (node, PeerStarts { boot, synced, barred }) in peers {
        bytes.extend_from_slice(&node.0.to_le_bytes());
        bytes.extend_from_slice(&boot.number.to_le_bytes());
        bytes.extend_from_slice(&boot.random.to_le_bytes());
        bytes.extend_from_slice(&(synced.len() as u32).to_le_bytes());
        for (shard, group) in synced {
            bytes.extend_from_slice(&shard.0.to_le_bytes());
            bytes.extend_from_slice(&group.0.to_le_bytes());
        }
        let barred = barred.unwrap_or_default();
        bytes.extend_from_slice(&barred.number.to_le_bytes());
        bytes.extend_from_slice(&barred.random.to_le_bytes());
    }
    whole_file::seal(bytes)
}

fn decode(bytes: &[u8]) -> Result<BTreeMap<NodeId, PeerStarts>, String> {
    let body = whole_file::open(bytes, MAGIC, VERSION)?;
    let mut rest = body.get(12..).ok_or("it ends too early")?;
    let count = u32::from_le_bytes(take(&mut rest)?);
    let mut peers = BTreeMap::new();
    for _ in 0..count {
        let node = NodeId(u32::from_le_bytes(take(&mut rest)?));
        let boot = take_boot(&mut rest)?;
        let shards = u32::from_le_bytes(take(&mut rest)?);
        let mut synced = BTreeMap::new();
        for _ in 0..shards {
            let shard = ShardId(u16::from_le_bytes(take(&mut rest)?));
            synced.insert(shard, GroupNumber(u64::from_le_bytes(take(&mut rest)?)));
        }
        if synced.len() != shards as usize {
            return Err("a node's count of shards is wrong".to_string());
        }
        let barred = take_boot(&mut rest)?;
        let barred = (barred.number > 0).then_some(barred);
        peers.insert(node, PeerStarts { boot, synced, barred });
    }
    if !rest.is_empty() || peers.len() != count as usize {
        return Err("the count of nodes is wrong".to_string());
    }
    Ok(peers)
}

fn take_boot(rest: &mut &[u8]) -> Result<Boot, String> {
    let number = u64::from_le_bytes(take(rest)?);
    Ok(Boot { number, random: u64::from_le_bytes(take(rest)?) })
}

#[cfg(test)]
#[path = "boots_tests.rs"]
mod tests;
