//! Divides a node's file descriptors among their uses.
//!
//! Files, connections and RocksDB all need descriptors, and fail without them. So everything that
//! grows with clients or partitions has a limit that leaves enough for the rest.

use anyhow::ensure;
use dlog_core::limits;

/// Enough file descriptors for the maximum number of clients and a few thousand files.
const HANDLES_WANTED: u64 = limits::CONNECTIONS_MAX as u64 + 4096;
/// Handles for fixed needs: the runtime, listeners, the state store, streams to some peers, and
/// clients that are being refused.
const RESERVED: u64 = 80;
/// Handles that the threads of a shard open for a moment.
const RESERVED_PER_SHARD: u64 = 8;
/// Files of a shard that are always open: those of its journal, and its ballast.
const FILES_PER_SHARD: u64 = 4;
/// The minimum to divide. With fewer, a node couldn't serve clients.
const SHARED_MIN: u64 = 20;
/// Connections of other nodes: a few for each, plus those that are being replaced.
const PEERS_MAX: usize = (3 + APPEND_STREAMS_MAX) * limits::NODES_MAX;
/// The most streams of appends to one peer.
const APPEND_STREAMS_MAX: usize = 4;
/// Connections to the listener for metrics and probes.
const OPERATORS_MAX: usize = 64;
/// Files of the tables' index.
const INDEX_MAX: u16 = 128;
/// The most connections of Kafka's clients, beside those of any kind. A consumer has up to three,
/// and each costs only some KiB.
const KAFKA_MAX: usize = 16_384;

/// The number of descriptors for each use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handles {
    /// Connections of clients.
    pub clients: usize,
    /// More connections, for Kafka's clients alone.
    pub kafka: usize,
    /// Connections that other nodes have made.
    pub peers: usize,
    /// Connections to the listener for operators.
    pub operators: usize,
    /// Files of shards that are open at a time.
    pub files: usize,
    /// Files of the tables' index that are open at a time.
    pub index: u16,
}

impl Handles {
    /// Divides the `limit` handles that a node with `shards` shards may have.
    ///
    /// # Errors
    /// If they are too few to run a node.
    pub fn within_limit(limit: u64, shards: u16) -> anyhow::Result<Handles> {
        let shards = u64::from(shards);
        let reserved = RESERVED + RESERVED_PER_SHARD * shards;
        let least = reserved + FILES_PER_SHARD * shards + SHARED_MIN;
        ensure!(
            limit >= least,
            "a node may have {limit} file handles here and needs {least}: raise the hard limit \
             (`ulimit -Hn`, LimitNOFILE= for systemd) to 8192 or more"
        );
        let shared = limit - reserved;
        let part =
            |of_sixteen: u64| usize::try_from(shared / 16 * of_sixteen).unwrap_or(usize::MAX);
        let clients = part(8).min(limits::CONNECTIONS_MAX);
        let kafka = (part(8) - clients).min(KAFKA_MAX);
        let peers = part(2).min(PEERS_MAX);
        let operators = part(1).min(OPERATORS_MAX);
        let rest =
            usize::try_from(shared).unwrap_or(usize::MAX) - clients - kafka - peers - operators;
        let index = u16::try_from(rest / 4).unwrap_or(u16::MAX).min(INDEX_MAX);
        // If there are plenty, half stay free. So if an operator sees few free handles, there are
        // too many connections.
        Ok(Handles {
            clients,
            kafka,
            peers,
            operators,
            files: (rest - usize::from(index)).min(part(8)),
            index,
        })
    }
}

/// The number of streams that carry appends to one peer. One core encrypts all that a stream
/// carries, which is enough for two shards.
pub fn append_streams(limit: u64, shards: usize) -> usize {
    // The peers probably have the same limit, and then accept few connections.
    if limit < HANDLES_WANTED {
        return 1;
    }
    shards.div_ceil(2).min(APPEND_STREAMS_MAX)
}

/// Tells the operator if a limit of `max` descriptors reduces what the node can serve.
pub fn warn_if_few(max: u64, handles: &Handles) {
    if max < HANDLES_WANTED {
        let connections = handles.clients;
        let files = handles.files;
        let advice = "the node has few file handles, which limits connections and open files: \
                      raise the hard limit (ulimit -Hn)";
        tracing::warn!(max, wanted = HANDLES_WANTED, connections, files, "{advice}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_shards_get_more_streams_unless_handles_are_short() {
        for (limit, shards, streams) in
            [(8192, 1, 1), (8192, 2, 1), (8192, 3, 2), (8192, 64, 4), (1024, 8, 1)]
        {
            assert_eq!(append_streams(limit, shards), streams, "{limit} handles, {shards} shards");
        }
    }

    #[test]
    fn all_get_enough_and_together_not_too_many() {
        for (limit, shards) in
            [(112, 1), (256, 1), (1024, 4), (4096, 1), (8192, 2), (65536, 64), (u64::MAX, 1)]
        {
            let handles = Handles::within_limit(limit, shards).expect("enough");
            let Handles { clients, kafka, peers, operators, files, index } = handles;
            let sum = [clients, kafka, peers, operators, files, index.into()]
                .iter()
                .map(|part| *part as u64)
                .sum::<u64>();
            assert!(
                sum + RESERVED + RESERVED_PER_SHARD * u64::from(shards) <= limit,
                "{limit}: {handles:?}"
            );
            assert!(
                files as u64 > FILES_PER_SHARD * u64::from(shards) && operators > 0 && peers > 0,
                "{handles:?}"
            );
        }
        assert_eq!(
            Handles::within_limit(65536, 1).expect("enough").clients,
            limits::CONNECTIONS_MAX
        );
        assert_eq!(Handles::within_limit(65536, 1).expect("enough").kafka, KAFKA_MAX);
        let few =
            Handles::within_limit(64, 1).expect_err("a node has more open at rest").to_string();
        assert!(few.contains("may have 64 file handles") && few.contains("ulimit -Hn"), "{few}");
    }
}
