//! Every metric of a node, in one table: its name, its type and its help. docs/reference/metrics.md
//! lists the same; a test compares.
//!
//! Label values are limited: listeners, reasons, acks and codes are fixed lists; peers are at most
//! the cluster's nodes; and of the replicas here at most [`PARTITIONS_MAX`] have series of their
//! own.

use prometheus_client::metrics::MetricType;

/// Replicas of this node that have series of their own, in the order of their logs' ids;
/// `dlog_partitions_unlisted` counts the others. Each costs about 15 lines of the page.
pub const PARTITIONS_MAX: usize = 1000;

/// How many lags of consumer groups are shown. The largest are chosen.
pub const GROUP_LAGS_MAX: usize = 1000;

/// Upper bounds of a journal group's bytes, from one block to the largest group.
pub const GROUP_BYTES_BOUNDS: &[f64] = &[
    4096.0,
    16_384.0,
    65_536.0,
    262_144.0,
    1_048_576.0,
    4_194_304.0,
    8_388_608.0,
    16_777_216.0,
    25_165_824.0,
];
/// Upper bounds of the writes in a journal group.
pub const GROUP_WRITES_BOUNDS: &[f64] =
    &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// Metrics of one name.
#[derive(Debug, Clone, Copy)]
pub struct Family {
    /// Without the `_total` that a counter's series carry.
    pub name: &'static str,
    pub kind: MetricType,
    /// The help text.
    pub help: &'static str,
}

impl Family {
    /// The name as queries use it: counters end with `_total`.
    pub fn series(&self) -> String {
        match self.kind {
            MetricType::Counter => format!("{}_total", self.name),
            _ => self.name.to_string(),
        }
    }
}

/// Makes a constant of each family, and the list of all of them.
macro_rules! families {
    ($($constant:ident = $kind:ident $name:literal, $help:literal;)+) => {
        $(
            #[doc = $help]
            pub const $constant: Family = Family { name: $name, kind: MetricType::$kind, help: $help };
        )+

        /// All of them, in the order of the page.
        pub const ALL: &[Family] = &[$($constant),+];
    };
}

families! {
    BUILD_INFO = Gauge "dlog_build_info", "Always 1; the label says which version runs.";
    UPTIME = Gauge "dlog_uptime_seconds", "Seconds since the node started.";
    READY = Gauge "dlog_ready", "1 if the node accepts writes, as reported by /readyz.";
    INSECURE = Gauge "dlog_insecure", "1 if the node listens on a non-loopback address without \
         authentication.";
    CLOCK_AGREES = Gauge "dlog_wall_clock_agrees", "1 if this node's clock agrees with a majority \
         of the nodes; otherwise retention by age is suspended.";
    RESIDENT = Gauge "dlog_process_resident_memory_bytes", "Resident memory of the process.";
    OPEN_FDS = Gauge "dlog_process_open_fds", "File descriptors that the process has open.";
    MAX_FDS = Gauge "dlog_process_max_fds", "The process's limit on open file descriptors.";
    CPU = Counter "dlog_process_cpu_seconds", "Processor time that the process has used.";

    CONNECTIONS = Gauge "dlog_connections", "Connections open now.";
    ACCEPTED = Counter "dlog_connections_accepted", "Accepted connections.";
    PLAIN = Gauge "dlog_connections_plain", "Open connections without TLS.";
    HANDSHAKES = Counter "dlog_tls_handshakes", "TLS handshakes, by whether they succeeded.";
    CERTIFICATE_EXPIRES = Gauge "dlog_certificate_expires_timestamp_seconds", "When the node's \
         certificate expires, or its CA if that is sooner.";
    LOGINS = Counter "dlog_logins", "Authentication attempts of gRPC calls and Kafka connections, \
                                     by result.";
    DENIED = Counter "dlog_denied", "Requests denied for lack of a permission, by operation.";
    REJECTED = Counter "dlog_connections_turned_away", "Connections that were refused or closed \
         because of a limit, by reason.";

    PRODUCE_BATCHES = Counter "dlog_produce_batches", "Batches acked to producers.";
    PRODUCE_RECORDS = Counter "dlog_produce_records", "Records acked to producers.";
    PRODUCE_BYTES = Counter "dlog_produce_bytes", "Bytes of batches acked to producers, as sent.";
    PRODUCE_DUPLICATES = Counter "dlog_produce_duplicates", "Acked batches that were duplicates, \
         because the producer retried.";
    ACK = Histogram "dlog_produce_ack_duration_seconds", "Time from a batch's arrival to its ack.";
    CONSUME_BATCHES = Counter "dlog_consume_batches", "Batches sent to readers.";
    CONSUME_RECORDS = Counter "dlog_consume_records", "Records sent to readers.";
    CONSUME_BYTES = Counter "dlog_consume_bytes", "Bytes of batches sent to readers, as stored.";
    CONSUME_STREAMS = Gauge "dlog_consume_streams", "Consume streams open now.";
    GROUP_LAG_RECORDS = Gauge "dlog_group_lag_records", "Records that a consumer group has yet to \
         read in a topic, as its coordinator last measured.";
    GROUP_LAG_SECONDS = Gauge "dlog_group_lag_seconds", "Age of the oldest batch that a consumer \
         group has yet to read in a topic.";
    GROUP_MEMBERS_WAITING = Gauge "dlog_group_members_waiting", "Clients that wait to join a \
         consumer group whose members have the other protocol.";
    GROUP_LAGS_UNKNOWN = Gauge "dlog_group_lags_unknown", "Lags of a group in a topic that have no \
         series, because a partition did not answer.";
    GROUP_LAGS_UNLISTED = Gauge "dlog_group_lags_unlisted", "Lags and queues that have no series, \
         because the node has too many.";
    GROUP_LOST = Gauge "dlog_group_lost_records", "Records of a topic that were deleted before a \
         consumer group read them.";
    QUEUE_JOBS = Gauge "dlog_queue_jobs", "Jobs of a queue, by state: ready, locked, delayed, \
         dying, dead or lost.";
    QUEUE_DEAD_KEPT = Gauge "dlog_queue_dead_jobs_kept", "Dead jobs that a queue keeps itself, and \
         that can be retried.";
    QUEUE_DEAD_DROPPED = Gauge "dlog_queue_dead_jobs_dropped", "Dead jobs of a queue that can't be retried.";
    QUEUE_OLDEST_READY = Gauge "dlog_queue_oldest_ready_seconds", "Age of a queue's oldest ready \
         job; 0 if it has none.";
    MIRROR_AGE = Gauge "dlog_mirror_age_seconds", "Time since a mirrored topic last had all \
         records of its source, or else since it was created.";
    MIRROR_LOST = Gauge "dlog_mirror_lost_offsets", "Offsets that the mirror of a topic has passed \
         without copying them.";
    TRANSACTIONS = Counter "dlog_transactions", "Transactions that coordinators on this node have \
         decided, by result.";
    TRANSACTION_OLDEST = Gauge "dlog_transaction_oldest_seconds", "Age of the oldest open or \
         ending transaction of the coordinators on this node.";
    ERRORS = Counter "dlog_errors", "Errors returned to clients, by code; some, such as \
                                     not_leader, occur in normal operation.";

    KAFKA_REQUESTS = Counter "dlog_kafka_requests", "Requests of Kafka's clients, by kind.";
    KAFKA_ERRORS = Counter "dlog_kafka_errors", "Errors returned to Kafka clients, by request type \
         and Kafka error name.";

    IN_FLIGHT = Gauge "dlog_produce_in_flight_bytes", "Bytes of produce requests that wait for \
         their acks.";
    MEMORY_BUDGET = Gauge "dlog_memory_budget_bytes", "The memory for which caches and pools are \
         sized: --memory, or the limit of the process.";
    CLIENT_MEMORY = Gauge "dlog_client_memory_bytes", "Memory that is reserved for the requests \
         and answers of clients, by pool.";
    CLIENT_MEMORY_WAITERS = Gauge "dlog_client_memory_waiters", "Requests that wait for memory, by pool.";
    ADMITTED = Gauge "dlog_shard_admitted_bytes", "Bytes of producers' batches between admission \
         and reply.";
    RECEIVED = Gauge "dlog_shard_received_bytes", "Bytes of peers' entries that are not durable \
         here yet.";
    PEER_QUEUE = Gauge "dlog_peer_queue_bytes", "Bytes that wait to be sent to another node.";
    PEER_ROUND_TRIP = Gauge "dlog_peer_round_trip_seconds", "The shortest of the last three round \
         trips to a connected node.";
    PEER_SENT = Counter "dlog_peer_sent_bytes", "Bytes of replication sent to another node.";
    PEER_RECEIVED = Counter "dlog_peer_received_bytes", "Bytes of replication received from \
         another node.";

    APPEND = Histogram "dlog_append_duration_seconds", "Time from a shard's write request until \
         the write is durable on this node, including queueing.";
    SYNC = Histogram "dlog_journal_sync_duration_seconds", "Time to write and fdatasync one \
         journal group.";
    STALLS = Counter "dlog_stalls", "Times that a shard's writes or the node's requests made no \
                                     progress for 100 ms or more, by cause.";
    GROUP_BYTES = Histogram "dlog_journal_group_bytes", "Bytes that one fdatasync made durable.";
    GROUP_WRITES = Histogram "dlog_journal_group_writes", "Replicas' writes that one fdatasync \
         made durable.";
    JOURNAL_BYTES = Gauge "dlog_journal_bytes", "Bytes of a shard's journal files, spare ones \
         included.";
    JOURNAL_FILES = Gauge "dlog_journal_files", "Files of a shard's journal, spare ones included.";
    DATA_BYTES = Gauge "dlog_data_bytes", "Bytes of all segments of a shard.";
    DISK_FREE = Gauge "dlog_disk_free_bytes", "Bytes available to this node on the data \
         directory's file system.";
    JOURNAL_DISK_FREE = Gauge "dlog_journal_disk_free_bytes", "Bytes available to this node on the \
         journal's file system.";
    DISK_SIZE = Gauge "dlog_disk_capacity_bytes", "Size of the data directory's file system.";

    FAULTS_FOUND = Counter "dlog_faults_found", "Ranges of damaged frames found on this node's \
         disk.";
    FAULTS_REPAIRED = Counter "dlog_faults_mended", "Ranges of damaged frames repaired from other \
         replicas.";
    SCRUB_BYTES = Counter "dlog_scrub_bytes", "Bytes of segments that the scrub has read.";
    SCRUB_PASSES = Counter "dlog_scrub_passes", "Times that the scrub has read every segment of \
         this node.";
    COMPARED_RANGES = Counter "dlog_compared_ranges", "Ranges of logs led here that were compared \
         with another replica.";
    DISK_FULL = Gauge "dlog_disk_full", "0: records are accepted; 1: the disk is full and \
         producers are refused; 2: replication is refused too.";
    DISK_STUCK = Gauge "dlog_disk_stuck", "1 while the disk is unresponsive; the node then gives \
         up its leaderships.";
    DISK_SATURATION = Gauge "dlog_disk_saturation_ratio", "Share of the last second that a shard \
         spent in slow syncs.";
    DISK_LIMITED = Gauge "dlog_disk_limited", "1 while the disk's throughput has limited a shard \
         for about 10 s.";
    WRITTEN_ONCE = Gauge "dlog_disk_direct_partitions", "Replicas whose records skip the journal \
         because the disk is saturated.";
    DISK_RESERVE = Gauge "dlog_disk_reserve_bytes", "Bytes of the disk that are kept free.";

    COMPACTION_PASSES = Counter "dlog_compaction_passes", "Compaction passes that this node has \
         completed as a leader.";
    COMPACTION_COPIED = Counter "dlog_compaction_copied_bytes", "Bytes of surviving records that \
         compaction has written again as a leader.";
    COMPACTION_STALLED = Gauge "dlog_compaction_stalled_partitions", "Partitions led here whose \
         compaction is due but has made no progress for 10 minutes.";

    TIER_REQUESTS = Counter "dlog_tier_requests", "Requests to the store of tiered storage, by \
         kind.";
    TIER_ERRORS = Counter "dlog_tier_errors", "Requests to the store of tiered storage that \
         failed, by kind.";
    TIER_BEHIND = Gauge "dlog_tier_behind_bytes", "Bytes of ended segments that wait for their \
         upload, in the partitions led here.";

    ELECTIONS_STARTED = Counter "dlog_elections_started", "Elections that replicas of this node began.";
    ELECTIONS_WON = Counter "dlog_elections_won", "Elections that replicas of this node won.";
    LEADER_CHANGES = Counter "dlog_leader_changes", "Leader changes seen by replicas on this node.";
    REPLICAS = Gauge "dlog_replicas", "Replicas on this node, the metadata group's included.";
    LED = Gauge "dlog_replicas_led", "Replicas on this node that lead.";
    FULL = Gauge "dlog_full_partitions", "Partitions led here that refuse records because they \
         hold their retention.bytes.";
    LEADERLESS = Gauge "dlog_replicas_without_leader", "Replicas on this node that know of no \
         leader.";
    WRITES_STALLED = Gauge "dlog_partitions_stalled", "Partitions led here in which a write has \
         waited for 3 s or more.";
    LINKS_BLOCKED = Gauge "dlog_links_blocked", "Peers that small messages reach, but large ones \
         don't.";
    LINKS_DOWN = Gauge "dlog_links_down", "Peers that other nodes reach, but this one doesn't.";
    METADATA_BEHIND = Gauge "dlog_metadata_behind", "1 if the node's cluster metadata stays behind \
         that of its peers.";
    DELETIONS_WAIT = Gauge "dlog_deletions_wait", "1 if the node deletes nothing, because the \
         metadata group doesn't answer.";
    UNDER_REPLICATED = Gauge "dlog_partitions_under_replicated", "Partitions led here of which \
         some replica is not in sync.";
    UNLISTED = Gauge "dlog_partitions_unlisted", "Replicas on this node that have no per-partition \
         series, because of the limit on series.";

    LEADER = Gauge "dlog_partition_leader", "1 if the replica here leads.";
    TERM = Gauge "dlog_partition_term", "The partition's term, as known here.";
    HIGH_WATERMARK = Gauge "dlog_partition_high_watermark", "First offset that is not committed, \
         as known here.";
    LOG_START = Gauge "dlog_partition_log_start", "First offset that can be read.";
    LOG_END = Gauge "dlog_partition_log_end", "First offset that is not written here.";
    LAG = Gauge "dlog_partition_lag_records", "Records that are committed but can't be read here \
         yet.";
    SIZE = Gauge "dlog_partition_size_bytes", "Bytes of the replica's segments.";
    READ_RECORDS = Counter "dlog_partition_read_records", "Records sent to readers from here.";
    READ_BYTES = Counter "dlog_partition_read_bytes", "Bytes of batches sent to readers from here.";
    MEMBERS = Gauge "dlog_partition_replicas", "Voting replicas; reported only by the leader.";
    IN_SYNC = Gauge "dlog_partition_in_sync_replicas", "In-sync voting replicas, including the \
         leader; reported only by the leader.";
    HELD = Gauge "dlog_partition_held_bytes", "Bytes that count against retention.bytes with \
         retention.discard=new; reported only by the leader.";
    INDEX_LAG = Gauge "dlog_partition_index_lag_records", "Committed offsets of a table that the \
         index of this replica lacks.";
    FOLLOWER_LAG = Gauge "dlog_partition_follower_lag_entries", "Entries that another node's \
         replica has not confirmed; reported only by the leader.";
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_follow_the_conventions() {
        let names: BTreeSet<&str> = ALL.iter().map(|family| family.name).collect();
        assert_eq!(names.len(), ALL.len(), "no name twice");
        for family in ALL {
            let name = family.name;
            assert!(name.starts_with("dlog_"), "{name}");
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'), "{name}");
            assert!(
                !["_total", "_count", "_sum", "_bucket"].iter().any(|end| name.ends_with(end)),
                "{name}"
            );
            assert!(
                family.help.ends_with('.') && !family.help.contains(['\n', '\\', '"']),
                "{name}: {}",
                family.help
            );
            let duration = name.contains("duration") || name.contains("uptime");
            assert!(!duration || name.ends_with("_seconds"), "{name} needs its unit");
        }
    }

    #[test]
    fn the_manual_lists_every_metric_and_no_other() {
        let manual = include_str!("../../../docs/reference/metrics.md");
        // A row of the table: | `name` | type | …
        let row = |line: &str| -> Option<String> {
            let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
            let is_type =
                ["gauge ", "counter ", "histogram "].iter().any(|kind| rest.starts_with(kind));
            is_type.then(|| name.to_string())
        };
        let listed: BTreeSet<String> = manual.lines().filter_map(row).collect();
        let known: BTreeSet<String> = ALL.iter().map(Family::series).collect();
        let missing: Vec<_> = known.difference(&listed).collect();
        let gone: Vec<_> = listed.difference(&known).collect();
        assert!(
            missing.is_empty() && gone.is_empty(),
            "docs/reference/metrics.md lacks {missing:?} and has {gone:?}"
        );
    }
}
