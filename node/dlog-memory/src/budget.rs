//! [`Budget`]: divides a node's memory among its caches, queues and pools.
//!
//! Each part has the size that serves it best, or its share of the budget if that is less. The
//! shares add up to about two thirds, and refuse nothing: a larger frame passes a cache, and is
//! alone in a queue. The rest is for the program, its partitions and its groups. New ones of those
//! are refused if they don't fit.

use crate::Memory;
use dlog_core::limits::{self, KIB, MIB};

/// A smaller budget is divided like this one, since the fixed parts don't shrink.
pub const BYTES_MIN: u64 = 256 * MIB as u64;
/// The most memory that a child process gets.
pub const CHILD_BYTES_MAX: u64 = 512 * MIB as u64;
/// The memory with which a shard has most of its cache.
const BYTES_PER_SHARD: usize = 512 * MIB;
/// What a node with one shard and few partitions takes under a full load.
const LOADED_BYTES: usize = 384 * MIB;
/// What a replica takes, with its entry in the catalogue.
const REPLICA_BYTES: usize = 20 * KIB;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    bytes: usize,
}

/// The bytes of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardShare {
    /// The newest frames, for readers.
    pub cache: usize,
    /// Frames from other nodes that aren't durable yet.
    pub received: usize,
    /// Durable frames that aren't in their segments yet.
    pub unwritten: usize,
}

impl Budget {
    pub fn new(bytes: u64) -> Budget {
        Budget { bytes: usize::try_from(bytes.max(BYTES_MIN)).unwrap_or(usize::MAX) }
    }

    pub fn bytes(self) -> u64 {
        self.bytes as u64
    }

    /// The most shards for a new data directory.
    pub fn shards_max(self) -> usize {
        self.one_for_each(BYTES_PER_SHARD)
    }

    /// The most threads for sockets. The allocator keeps freed memory for each of them.
    pub fn socket_threads_max(self) -> usize {
        self.one_for_each(256 * MIB)
    }

    /// The share of each of so many shards.
    pub fn of_shard(self, shards: u16) -> ShardShare {
        let bytes = self.bytes / usize::from(shards);
        // The pools of a small node don't shrink, so its caches leave room for them.
        let spare = (self.bytes - BYTES_MIN as usize).max(self.bytes / 2) / usize::from(shards);
        ShardShare {
            cache: limits::TAIL_CACHE_BYTES.min(spare / 8),
            received: limits::SHARD_INBOX_BYTES_MAX.min(bytes / 16),
            unwritten: limits::SEGMENTS_BEHIND_BYTES_MAX.min(bytes / 16),
        }
    }

    /// The pools for clients. They are never smaller than those of one shard, which take every
    /// request.
    pub fn pools(self, shards: u16) -> Memory {
        Memory::new(self.one_for_each(2 * BYTES_PER_SHARD).min(shards.into()))
    }

    /// The most bytes for reads from the object store, unless the operator has chosen them.
    pub fn tier_cache_max(self) -> u64 {
        self.bytes() / 8
    }

    /// The most uploads at once. Each takes up to 64 MiB.
    pub fn uploads_max(self) -> usize {
        self.one_for_each(16 * 64 * MIB)
    }

    /// The limit of each of the two processes that parse schemas and decode records. The system
    /// counts their memory as the node's.
    pub fn of_child_process(self) -> u64 {
        (self.bytes() / 8).clamp(64 * MIB as u64, CHILD_BYTES_MAX)
    }

    /// The most replicas of partitions.
    pub fn replicas_max(self) -> u64 {
        let bytes = self.bytes.saturating_sub(LOADED_BYTES).clamp(self.bytes / 8, self.bytes / 3);
        (bytes / REPLICA_BYTES) as u64
    }

    /// The most bytes for the groups that the node coordinates.
    pub fn of_groups(self) -> u64 {
        self.bytes() / 8
    }

    fn one_for_each(self, bytes: usize) -> usize {
        (self.bytes / bytes).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_share_less_than_a_quarter_however_many_they_are() {
        for (bytes, shards) in
            [(512 * MIB, 1), (1024 * MIB, 16), (1024 * MIB, 64), (8192 * MIB, 16)]
        {
            let ShardShare { cache, received, unwritten } =
                Budget::new(bytes as u64).of_shard(shards);
            let all = (cache + received + unwritten) * usize::from(shards);
            assert_eq!(all, bytes / 4 - 32 * MIB);
        }
        assert_eq!(Budget::new(BYTES_MIN).of_shard(1).cache, 16 * MIB);
        assert_eq!(Budget::new(u64::MAX).of_shard(64).cache, limits::TAIL_CACHE_BYTES);
        assert_eq!(Budget::new(1), Budget::new(BYTES_MIN));
    }
}
