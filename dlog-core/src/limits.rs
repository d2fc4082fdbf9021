//! The hard limits of records, logs and nodes, with the reason for each value. Those of
//! transactions, tiering and encryption are beside their code. Constant assertions check the
//! relations between them.
//!
//! Sizes of things in memory or on the wire are `usize`, sizes and positions of files `u64`. A
//! `_DEFAULT` is the default value of a setting, and `_MIN` and `_MAX` are the setting's range. All
//! other limits are fixed.

/// One kibibyte.
pub const KIB: usize = 1 << 10;
/// One mebibyte.
pub const MIB: usize = 1 << 20;

// ---- Records and batches
// ----------------------------------------------------------------------------------------------

/// Least effective `max.batch.bytes`. With smaller batches, the header of 61 bytes would be a large
/// part of each batch.
pub const BATCH_BYTES_MIN: usize = KIB;
/// Default of `max.batch.bytes`: bytes of one batch as sent, after compression. A small batch may
/// have to wait behind one of this size on its connection (about 1 ms at 1 GB/s). As in Kafka, it
/// is 1 MiB after a batch's offset and length.
pub const BATCH_BYTES_DEFAULT: usize = MIB + 12;
/// Greatest effective `max.batch.bytes`. Every queue, message and cache must have room for a batch
/// of this size.
pub const BATCH_BYTES_MAX: usize = 16 * MIB;
/// The largest ordinary batch. Only a topic that asks for it gets larger ones
/// ([`SizeClass`](crate::SizeClass)).
pub const STANDARD_BATCH_BYTES_MAX: usize = 8 * MIB;

/// The size of the smallest record in a batch: length, attributes, two deltas, key and value
/// length, header count.
pub const RECORD_BYTES_MIN: usize = 7;
/// Records of one batch. This bounds the work and memory that one batch can cost a consumer, about
/// 100 bytes for each record. Without compression, a batch of the default size can't reach it.
pub const RECORDS_PER_BATCH_MAX: u32 = 1 << 18;
/// Bytes of a record's key. The limit is lower than that of values because readers of compacted
/// topics keep keys in memory.
pub const RECORD_KEY_BYTES_MAX: usize = MIB;
/// Headers of one record. A header may have only two bytes in a batch, but takes about 60 bytes
/// when decoded.
pub const RECORD_HEADERS_MAX: usize = 1024;
/// Bytes of the name of one header.
pub const RECORD_HEADER_KEY_BYTES_MAX: usize = 32 * KIB;
/// The most bytes that a batch of one record takes in addition to key, value and headers: the
/// batch's header and seven varints.
pub const RECORD_OVERHEAD_BYTES_MAX: usize = 128;
/// Bytes of a record's value, and of the value of one header. A record with only this value must
/// fit into a batch.
pub const RECORD_VALUE_BYTES_MAX: usize = BATCH_BYTES_MAX - RECORD_OVERHEAD_BYTES_MAX;

/// Bytes to which any batch may decompress, however small it is. The same as the greatest size of
/// an uncompressed batch of the standard class.
pub const DECOMPRESSION_FREE_BYTES: usize = STANDARD_BATCH_BYTES_MAX;
/// The greatest ratio of decompressed to compressed bytes, for batches that decompress to more than
/// [`DECOMPRESSION_FREE_BYTES`]. Text of log files stays below 100. Decompression bombs have ratios
/// of 1,000 to 30,000. Snappy can't exceed 22, and lz4 can't exceed 255.
pub const DECOMPRESSION_RATIO_MAX: usize = 512;
/// The most bytes to which one batch may decompress. A consumer holds them in memory while it reads
/// the records.
pub const DECOMPRESSED_BYTES_MAX: usize = 64 * MIB;

/// The most bytes to which readers decompress a stored batch. Earlier versions acknowledged batches
/// above the limits of admission. librdkafka reads up to 100 MB by default.
pub const STORED_DECOMPRESSED_BYTES_MAX: usize = 256 * MIB;
/// The most headers that readers decode for one stored record; 56 MiB in memory.
pub const STORED_RECORD_HEADERS_MAX: usize = 1 << 20;

/// The most bytes to which `compressed` bytes of a producer's records may decompress.
pub const fn decompressed_bytes_max(compressed: usize) -> usize {
    let by_ratio = compressed.saturating_mul(DECOMPRESSION_RATIO_MAX);
    let allowed =
        if by_ratio > DECOMPRESSION_FREE_BYTES { by_ratio } else { DECOMPRESSION_FREE_BYTES };
    if allowed > DECOMPRESSED_BYTES_MAX { DECOMPRESSED_BYTES_MAX } else { allowed }
}

const _: () =
    assert!(BATCH_BYTES_MIN < BATCH_BYTES_DEFAULT && BATCH_BYTES_DEFAULT <= BATCH_BYTES_MAX);
const _: () = assert!(RECORDS_PER_BATCH_MAX as usize * RECORD_BYTES_MIN >= BATCH_BYTES_DEFAULT);
const _: () = assert!(RECORDS_PER_BATCH_MAX <= i32::MAX as u32, "Kafka counts records in an i32");
const _: () = assert!(RECORD_KEY_BYTES_MAX <= RECORD_VALUE_BYTES_MAX);
const _: () = assert!(RECORD_HEADER_KEY_BYTES_MAX <= RECORD_KEY_BYTES_MAX);
const _: () =
    assert!(DECOMPRESSED_BYTES_MAX >= BATCH_BYTES_MAX, "what a builder may build must be readable");
const _: () = assert!(DECOMPRESSED_BYTES_MAX >= DECOMPRESSION_FREE_BYTES);
const _: () = assert!(
    STORED_DECOMPRESSED_BYTES_MAX >= DECOMPRESSED_BYTES_MAX,
    "what is admitted must be readable"
);
const _: () =
    assert!(STORED_RECORD_HEADERS_MAX >= RECORD_HEADERS_MAX, "what is admitted must be readable");

// ---- Names and counts
// -------------------------------------------------------------------------------------------------

/// Bytes of a topic's name, the same as in Kafka. With a partition's number appended, it is still a
/// valid file name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Bytes of a node's name: the greatest length of a DNS name.
pub const NODE_NAME_BYTES_MAX: usize = 253;
/// Bytes of an address (`host:port`) in the catalogue and in errors.
pub const ADDRESS_BYTES_MAX: usize = 253 + 6;
/// Bytes of an error's message. The message is sent in HTTP/2 trailers, whose total size is limited
/// to 8 KiB by default.
pub const ERROR_MESSAGE_BYTES_MAX: usize = 2 * KIB;
/// Nodes of one cluster. Each node has two to five streams to every other node.
pub const NODES_MAX: usize = 1024;
/// Nodes in the list with which a new cluster is started. Each node asks every other one, and all
/// must answer.
pub const INITIAL_CLUSTER_NODES_MAX: usize = 64;
/// Shards of one node: each costs three threads and a journal.
pub const SHARDS_MAX: u16 = 256;
/// Partitions of one topic. One command of the catalogue creates them all, about 64 bytes for each
/// replica set.
pub const PARTITIONS_PER_TOPIC_MAX: u32 = 10_000;
/// Partitions of one cluster: the catalogue is held in memory on every node, about 300 bytes for
/// each.
pub const PARTITIONS_MAX: u32 = 200_000;
/// Replicas of one partition. The leader sends each batch to every replica. Five replicas survive
/// two failures, so nine are more than enough.
pub const REPLICAS_PER_PARTITION_MAX: u32 = 9;
/// Bytes of one command of the catalogue.
pub const COMMAND_BYTES_MAX: usize = 2 * MIB;

const _: () = assert!(INITIAL_CLUSTER_NODES_MAX <= NODES_MAX);
const _: () = assert!(PARTITIONS_PER_TOPIC_MAX <= PARTITIONS_MAX);
const _: () = assert!(
    PARTITIONS_PER_TOPIC_MAX as usize * (REPLICAS_PER_PARTITION_MAX as usize * 12 + 16)
        <= COMMAND_BYTES_MAX
);
const _: () = assert!(COMMAND_BYTES_MAX <= FRAME_PAYLOAD_BYTES_MAX);

/// Users of a cluster. With their tokens and grants they add some 6 MB to the catalogue.
pub const USERS_MAX: usize = 10_000;
/// Tokens of a cluster: two for each user, so that all can be replaced without a gap.
pub const TOKENS_MAX: usize = 2 * USERS_MAX;
/// Grants of a cluster.
pub const GRANTS_MAX: usize = 20_000;
/// Revoked certificates of a cluster.
pub const REVOKED_CERTIFICATES_MAX: usize = 1000;
/// Bytes of a user's name.
pub const USER_NAME_BYTES_MAX: usize = 255;
/// Bytes of the name in a grant.
pub const GRANT_NAME_BYTES_MAX: usize = 255;
/// Bytes of a token's id.
pub const TOKEN_ID_BYTES: usize = 10;
/// Bytes of a token's note.
pub const TOKEN_NOTE_BYTES_MAX: usize = 100;
/// Changes that the audit remembers. The nodes' logs have the older ones.
pub const AUDIT_ENTRIES_MAX: usize = 4096;
/// Bytes that describe one change in the audit. The node's log has the whole text.
pub const AUDIT_TEXT_BYTES_MAX: usize = 512;
const _: () = assert!(ERROR_MESSAGE_BYTES_MAX + ADDRESS_BYTES_MAX + NODE_NAME_BYTES_MAX <= 4 * KIB);

// ---- Raft
// -------------------------------------------------------------------------------------------------

/// Bytes of a frame's payload. A greater length in a header is refused before memory is allocated.
/// A chunk of compaction may hold the largest batch and its own fields.
pub const FRAME_PAYLOAD_BYTES_MAX: usize = BATCH_BYTES_MAX + KIB;
/// Chunks of one pass of compaction. One frame lists them all.
pub const COMPACTION_CHUNKS_MAX: usize = 1 << 17;
/// Spans of a compacted log: the parts of it that have an age of their own.
pub const COMPACTION_SPANS_MAX: usize = 256;
/// Bytes of entries in one Raft append, beyond its first. Larger appends need fewer messages, and
/// smaller ones delay other partitions less.
pub const APPEND_BYTES_MAX: usize = MIB;
/// Raft appends in flight to one peer for one partition, however small they are. With a round trip
/// of 400 ms, this allows 2,500 a second. Further entries share appends.
pub const APPENDS_IN_FLIGHT_MAX: usize = 1024;
/// Bytes of entries in flight to one peer for one partition. A leader may hold this much in memory
/// for a slow follower.
pub const IN_FLIGHT_BYTES_MAX: usize = 16 * MIB;
/// Bytes proposed but not committed in one partition. When reached, its producers get `overloaded`.
pub const UNCOMMITTED_BYTES_MAX: usize = 32 * MIB;
/// Bytes of one bundle of Raft messages to one peer, beyond its first message. A heartbeat may have
/// to wait behind one bundle on the stream.
pub const PEER_BUNDLE_BYTES_MAX: usize = 2 * MIB;
/// Bytes queued for one stream to a peer before further messages to it are dropped (Raft sends
/// them again).
pub const PEER_QUEUE_BYTES_MAX: usize = 32 * MIB;
/// Bytes of frames read back from segments in one step for a follower that lags, beyond its first.
/// The follower syncs each step, and acks wait for that sync. Syncing 256 KiB takes little longer
/// than syncing one record.
pub const CATCH_UP_READ_BYTES_MAX: usize = 256 * KIB;
/// Bytes per second that a shard reads back for followers that lag and for new replicas. The rate
/// is higher if producers write faster. A new replica of 10 GiB takes five minutes. The rate is low
/// because a new node gets this much from several shards at once and writes it twice, and most of
/// the disk's throughput must stay available to producers.
pub const CATCH_UP_BYTES_PER_SECOND: u64 = 32 * MIB as u64;

/// Bytes of group 0's state in its snapshot. Measured: a partition with three replicas takes about
/// 95 bytes, so 100,000 partitions take 9 MiB. The greatest number of topics with one partition and
/// the longest names takes about 110 MiB. Sender and receiver hold the state in memory during the
/// transfer.
pub const STATE_BYTES_MAX: usize = 256 * MIB;
/// Bytes of one part of such a state. One part is in flight to a peer, and a heartbeat may have to
/// wait behind it.
pub const STATE_PART_BYTES: usize = MIB;

const _: () = assert!(STATE_PART_BYTES <= PEER_BUNDLE_BYTES_MAX);
const _: () = assert!(FRAME_PAYLOAD_BYTES_MAX >= BATCH_BYTES_MAX);
const _: () = assert!(
    FRAME_PAYLOAD_BYTES_MAX <= u32::MAX as usize,
    "a frame's header holds the length in a u32"
);
const _: () = assert!(IN_FLIGHT_BYTES_MAX >= STANDARD_BATCH_BYTES_MAX + APPEND_BYTES_MAX);
const _: () = assert!(IN_FLIGHT_BYTES_MAX >= APPEND_BYTES_MAX);
const _: () = assert!(
    UNCOMMITTED_BYTES_MAX >= IN_FLIGHT_BYTES_MAX,
    "else a leader could not keep a follower busy"
);
const _: () = assert!(PEER_QUEUE_BYTES_MAX >= PEER_BUNDLE_BYTES_MAX + FRAME_PAYLOAD_BYTES_MAX);

// ---- The wire
// -------------------------------------------------------------------------------------------------

/// The most bytes of an RPC message that aren't batches: ids, positions, framing.
pub const GRPC_OVERHEAD_BYTES: usize = 256 * KIB;
/// Bytes of one gRPC message, set on both sides of every connection. Senders stay below 16 MiB:
/// only a large batch needs the rest.
pub const GRPC_MESSAGE_BYTES_MAX: usize = 20 * MIB;
/// Bytes of one HTTP/2 data frame. Measured: with 1 MiB instead of 16 KiB, the throughput of
/// uploads more than doubles. A larger window alone has no effect.
pub const GRPC_FRAME_BYTES: u32 = MIB as u32;
/// HTTP/2 flow control window of one stream: the bytes that a sender may send before the receiver
/// has read them.
pub const GRPC_STREAM_WINDOW_BYTES: u32 = 4 * MIB as u32;
/// HTTP/2 flow control window of one connection, shared by its streams.
pub const GRPC_CONNECTION_WINDOW_BYTES: u32 = 16 * MIB as u32;
/// Bytes of batches in one answer of a consume stream, beyond its first batch.
pub const CONSUME_ANSWER_BYTES_MAX: usize = MIB;
/// Conditions of one filter. A node tests each on every record that it scans.
pub const FILTER_CONDITIONS_MAX: usize = 16;
/// Bytes of one condition.
pub const FILTER_CONDITION_BYTES_MAX: usize = KIB;
/// Levels of a condition's JSON pointer. Each may cost one more pass over the value.
pub const FILTER_POINTER_DEPTH_MAX: usize = 32;
/// Bytes of produce requests that one connection may have waiting for their acks. At this limit the
/// node stops reading from the connection.
pub const CONNECTION_IN_FLIGHT_BYTES_MAX: usize = 32 * MIB;
/// The greatest limit of a node's pool of memory for requests. When the pool is full, producers
/// wait or get `overloaded`.
pub const NODE_IN_FLIGHT_BYTES_MAX: usize = 256 * MIB;
/// Connections of clients to one node: each costs a socket and about 100 KiB of buffers.
pub const CONNECTIONS_MAX: usize = 4096;
/// Connections to one listener from one address, so that one machine can't take all connections. A
/// client needs one connection to each node, and one to four more for streams of records.
pub const CONNECTIONS_PER_ADDRESS_MAX: usize = 1024;
/// Connections that have made no request yet. At this limit, a new connection closes one of them.
/// So clients that connect and send nothing can't block others.
pub const HANDSHAKES_MAX: usize = 256;
/// Streams of one connection, open at once.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 1024;
/// Consume streams of one node, open at once: each holds a reader.
pub const CONSUME_STREAMS_MAX: usize = 4096;

/// Bytes of a Kafka client's produce request. Some clients send up to 100 MiB of batches for many
/// partitions in one request.
pub const KAFKA_REQUEST_BYTES_MAX: usize = 100 * MIB;
/// Bytes of any other request of a Kafka client. A request that names 200,000 partitions fits.
pub const KAFKA_QUESTION_BYTES_MAX: usize = 4 * MIB;
/// Bytes of records in one answer to a Kafka client, even if the client allows more. Only an
/// answer of one batch may be larger.
pub const KAFKA_ANSWER_BYTES_MAX: usize = 16 * MIB;
/// The greatest limit of a node's pool of memory for answers that aren't sent yet, of all
/// protocols.
pub const KAFKA_ANSWERS_BYTES_MAX: usize = 256 * MIB;

const _: () = assert!(GRPC_MESSAGE_BYTES_MAX >= BATCH_BYTES_MAX + GRPC_OVERHEAD_BYTES);
const _: () = assert!(
    KAFKA_REQUEST_BYTES_MAX <= NODE_IN_FLIGHT_BYTES_MAX,
    "room for one is there at some time"
);
const _: () = assert!(KAFKA_ANSWER_BYTES_MAX + BATCH_BYTES_MAX <= KAFKA_ANSWERS_BYTES_MAX);
const _: () = assert!(
    GRPC_MESSAGE_BYTES_MAX >= PEER_BUNDLE_BYTES_MAX + FRAME_PAYLOAD_BYTES_MAX + GRPC_OVERHEAD_BYTES
);
const _: () = assert!(
    GRPC_MESSAGE_BYTES_MAX >= APPEND_BYTES_MAX + FRAME_PAYLOAD_BYTES_MAX + GRPC_OVERHEAD_BYTES
);
const _: () = assert!(
    GRPC_MESSAGE_BYTES_MAX >= CONSUME_ANSWER_BYTES_MAX + BATCH_BYTES_MAX + GRPC_OVERHEAD_BYTES
);
const _: () = assert!(GRPC_MESSAGE_BYTES_MAX >= COMMAND_BYTES_MAX + GRPC_OVERHEAD_BYTES);
const _: () = assert!(GRPC_FRAME_BYTES < 1 << 24, "HTTP/2 lengths have 24 bits");
const _: () = assert!(GRPC_FRAME_BYTES <= GRPC_STREAM_WINDOW_BYTES);
const _: () = assert!(GRPC_STREAM_WINDOW_BYTES <= GRPC_CONNECTION_WINDOW_BYTES);
const _: () = assert!(CONNECTION_IN_FLIGHT_BYTES_MAX >= GRPC_MESSAGE_BYTES_MAX);
const _: () = assert!(NODE_IN_FLIGHT_BYTES_MAX >= CONNECTION_IN_FLIGHT_BYTES_MAX);
const _: () = assert!(
    HANDSHAKES_MAX <= CONNECTIONS_PER_ADDRESS_MAX && CONNECTIONS_PER_ADDRESS_MAX <= CONNECTIONS_MAX
);

// ---- The shard and its files
// ------------------------------------------------------------------------------------------

/// Bytes of producers' batches that one shard has admitted and not yet answered. Above it producers
/// get `overloaded`. The same bound holds, counted apart, for peers' entries that aren't persisted
/// yet; above it the peers' streams aren't read.
pub const SHARD_INBOX_BYTES_MAX: usize = 64 * MIB;
/// Alignment of journal groups, in bytes. It is a block of the file system, so that the system
/// needn't read a block before it writes a part of it.
pub const JOURNAL_GROUP_ALIGN: u64 = 4096;
/// Bytes of one journal group. One fdatasync covers it, so this bounds how long one sync can take.
pub const JOURNAL_GROUP_BYTES_MAX: u64 = 24 * MIB as u64;
/// Bytes of queued writes at which a committer stops collecting and writes the group. Larger groups
/// need fewer syncs, and smaller groups are acked sooner; at 1 GB/s this size takes 8 ms. The last
/// write may exceed the target by one frame.
pub const JOURNAL_GROUP_BYTES_TARGET: usize = 8 * MIB;
/// Bytes of the first journal file of a new shard. It is small because the node fills it with zeros
/// while it starts.
pub const JOURNAL_FIRST_FILE_BYTES: u64 = 32 * MIB as u64;
/// Bytes of every further journal file. Under small writes it is first filled with zeros. With
/// larger files, checkpoints are rarer.
pub const JOURNAL_FILE_BYTES: u64 = 64 * MIB as u64;
/// The largest producer table, in bytes, that is stored in the checkpoint itself; it has about 80
/// producers. So a checkpoint of a thousand logs needs one sync and not one for each log. The store
/// keeps such tables in memory. A larger table has its own file, which is written again only if the
/// table changed.
pub const CHECKPOINT_TABLE_BYTES_MAX: usize = 16 * KIB;
/// Unsynced bytes of a log's segments at which they are synced without a pause. Acks wait during
/// such a sync, so the paced ones take a sixteenth to a half of this, depending on the load.
pub const SEGMENT_UNSYNCED_BYTES_MAX: u64 = 4 * MIB as u64;
/// Unsynced bytes of all logs of a shard together. Above this, the shard syncs the log that was
/// written to longest ago, which bounds the work of a checkpoint. A smaller value costs more syncs
/// if there are many logs: with a thousand logs and evenly distributed writes, each is synced once
/// for every 192 KiB.
pub const SHARD_UNSYNCED_BYTES_MAX: u64 = 192 * MIB as u64;
/// Unsynced bytes of all logs of a shard at which the next journal group waits: the disk is slower
/// than the producers. A short wait now is better than a full journal, which stops all acks until a
/// checkpoint is made.
pub const SHARD_UNSYNCED_BYTES_STOP: u64 = 240 * MIB as u64;
/// The least bytes of one log in a group that can be written directly to the log's segment, with
/// only a reference in the journal. Each byte is then written once and not twice, but the ack needs
/// a second sync. For fewer bytes, that sync costs more than the write that it saves.
pub const DIRECT_WRITE_BYTES: usize = 512 * KIB;
/// Bytes of large writes of a log after which its writes go directly to the segment.
pub const DIRECT_FIRST_BYTES: u64 = 1536 * KIB as u64;
/// The same for a log whose direct writes have ended before. Each beginning makes a new segment, so
/// short bursts would leave many small files.
pub const DIRECT_AFTER_BYTES: u64 = 8 * MIB as u64;
/// Bytes of a shard's direct writes after which a checkpoint is due. They hardly fill the journal,
/// but a start after a crash reads them all to rebuild the producer tables.
pub const DIRECT_CHECKPOINT_BYTES: u64 = 256 * MIB as u64;
/// Bytes of durable frames that wait to be written to their segments. At this limit, the next group
/// waits, which slows the producers down. On a full disk, the length of the journal is the limit
/// instead.
pub const SEGMENTS_BEHIND_BYTES_MAX: usize = 32 * MIB;
/// Journal files of one shard. If none is free, appends wait. A restart may have to replay all of
/// them. A shard with few logs never needs more than five; more files are made only because of
/// [`CHECKPOINT_LOGS_PER_FILE`].
pub const JOURNAL_FILES_MAX: usize = 12;
/// Number of logs for which a checkpoint waits for one more journal file, as far as there are
/// files. It counts logs that were written to since the last checkpoint. A checkpoint syncs each of
/// these logs, and each sync costs the disk as much as an ack. With this value, a shard with a
/// thousand such logs spends a quarter of its time on checkpoints.
pub const CHECKPOINT_LOGS_PER_FILE: usize = 200;
/// Journal files that stay free for appends during a checkpoint, even if the checkpoint was delayed
/// as long as possible.
pub const CHECKPOINT_SPARE_FILES: usize = 4;
/// Bytes of the journal that are reserved for hard states. So replicas can still vote when the
/// journal is full and appends wait.
pub const JOURNAL_RESERVE_BYTES: u64 = 4 * MIB as u64;

/// Least value of `segment.bytes`. Each segment costs two files and an entry in every checkpoint.
pub const SEGMENT_BYTES_MIN: u64 = 64 * KIB as u64;
/// Bytes per second that the scrub reads. This is a small part of a disk's throughput; a terabyte
/// takes a day and a half.
pub const SCRUB_BYTES_PER_SECOND: u64 = 8 * MIB as u64;
/// The least time between the starts of two passes of the scrub, in seconds, so that a node with
/// little data isn't read all the time.
pub const SCRUB_EVERY_SECONDS: u64 = 3600;
/// Default of `segment.bytes`: retention deletes whole segments, so this is its granularity.
pub const SEGMENT_BYTES_DEFAULT: u64 = 64 * MIB as u64;
/// Greatest value of `segment.bytes`; positions in an index are 32 bits.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// What a partition may hold beyond twice its `retention.bytes`. With less, a small limit would
/// make a file for each few batches.
pub const RETENTION_SLACK_BYTES: u64 = MIB as u64;
/// Bytes of a segment of group 0's log. It is the smallest size, since only whole segments are
/// dropped and this log grows slowly (about 200 bytes a command). With [`GROUP_ZERO_KEPT_BYTES`]
/// there are about 64 segments at most.
pub const GROUP_ZERO_SEGMENT_BYTES: u64 = SEGMENT_BYTES_MIN;
/// Entries of group 0's log that are kept although its synced state covers them. A follower that
/// missed no more than these gets ordinary appends and no snapshot. An idle cluster writes a few
/// entries a day. In one that creates ten topics a second, a node may be away for 100 seconds.
pub const GROUP_ZERO_KEPT_ENTRIES: u64 = 1024;
/// Bytes of segments that are kept for [`GROUP_ZERO_KEPT_ENTRIES`] at most. Entries may be as large
/// as [`COMMAND_BYTES_MAX`], and a snapshot then costs less than the appends.
pub const GROUP_ZERO_KEPT_BYTES: u64 = 4 * MIB as u64;
/// The most voters of group 0. Five voters tolerate two failures, and more would slow down every
/// change of the catalogue.
pub const GROUP_ZERO_VOTERS_MAX: usize = 5;

/// How many of `nodes` nodes vote in group 0: the largest odd number, at most five.
pub const fn voter_count(nodes: usize) -> usize {
    if nodes >= GROUP_ZERO_VOTERS_MAX {
        GROUP_ZERO_VOTERS_MAX
    } else {
        nodes.saturating_sub(1) / 2 * 2 + if nodes > 0 { 1 } else { 0 }
    }
}

/// The topic whose partitions are the logs of the coordinators.
pub const COORDINATOR_TOPIC: &str = "__coordinator";
/// The number of partitions of [`COORDINATOR_TOPIC`]. The name of a consumer group decides its
/// partition, so this number must never change. It is greater than the number of nodes in most
/// clusters.
pub const COORDINATORS: u32 = 32;
/// Bytes of a segment of a coordinator's log, which grows with every position that a consumer
/// commits.
pub const COORDINATOR_SEGMENT_BYTES: u64 = 4 * MIB as u64;
/// As [`GROUP_ZERO_KEPT_ENTRIES`], of a coordinator's log.
pub const COORDINATOR_KEPT_ENTRIES: u64 = 100_000;
/// As [`GROUP_ZERO_KEPT_BYTES`], of a coordinator's log.
pub const COORDINATOR_KEPT_BYTES: u64 = 16 * MIB as u64;
/// Bytes of frames between two entries of a segment's index. A reader may have to skip this much,
/// which takes about 10 µs in memory. The index of a segment of the default size then has 56 KiB,
/// and the first seek reads all of it.
pub const INDEX_INTERVAL_BYTES: u64 = 32 * KIB as u64;
/// Bytes of recent frames that one shard keeps for its readers. All readers share one buffer, and
/// frames in it need no disk read.
pub const TAIL_CACHE_BYTES: usize = 64 * MIB;

const _: () = assert!(SHARD_INBOX_BYTES_MAX >= UNCOMMITTED_BYTES_MAX);
const _: () = assert!(JOURNAL_GROUP_ALIGN.is_power_of_two() && JOURNAL_GROUP_ALIGN >= 512);
const _: () = assert!(
    JOURNAL_GROUP_BYTES_MAX >= (FRAME_PAYLOAD_BYTES_MAX + APPEND_BYTES_MAX + MIB) as u64,
    "any frame fits with its descriptions"
);
const _: () = assert!(
    JOURNAL_FIRST_FILE_BYTES
        >= JOURNAL_GROUP_BYTES_MAX + JOURNAL_RESERVE_BYTES + 2 * JOURNAL_GROUP_ALIGN
);
const _: () =
    assert!(DIRECT_FIRST_BYTES >= 2 * DIRECT_WRITE_BYTES as u64, "one large write is no stream");
const _: () = assert!(JOURNAL_FILE_BYTES >= JOURNAL_FIRST_FILE_BYTES);
const _: () = assert!(JOURNAL_FILE_BYTES.is_multiple_of(JOURNAL_GROUP_ALIGN));
const _: () = assert!(SEGMENT_UNSYNCED_BYTES_MAX < SHARD_UNSYNCED_BYTES_MAX);
const _: () = assert!(
    SHARD_UNSYNCED_BYTES_MAX < SHARD_UNSYNCED_BYTES_STOP,
    "who waits must be woken by a sync"
);
const _: () = assert!(
    SHARD_UNSYNCED_BYTES_STOP < CHECKPOINT_SPARE_FILES as u64 * JOURNAL_FILE_BYTES,
    "a checkpoint is made before the journal is full"
);
const _: () = assert!(JOURNAL_FILES_MAX >= 3, "one in use, two kept by the two checkpoints");
const _: () = assert!(
    SEGMENT_BYTES_MIN <= SEGMENT_BYTES_DEFAULT && SEGMENT_BYTES_DEFAULT <= SEGMENT_BYTES_MAX
);
const _: () = assert!(
    SEGMENT_BYTES_MAX + FRAME_PAYLOAD_BYTES_MAX as u64 + 64 * KIB as u64 <= u32::MAX as u64
);
const _: () = assert!(INDEX_INTERVAL_BYTES <= SEGMENT_BYTES_MIN);
const _: () = assert!(
    GROUP_ZERO_SEGMENT_BYTES >= SEGMENT_BYTES_MIN
        && GROUP_ZERO_SEGMENT_BYTES <= GROUP_ZERO_KEPT_BYTES
);
const _: () = assert!(TAIL_CACHE_BYTES >= 2 * FRAME_PAYLOAD_BYTES_MAX);

// ---- Producers
// -------------------------------------------------------------------------------------------------

/// Batches that one producer may have in flight to one partition, and for which the partition
/// remembers the offsets to recognize retries. The same number as in Kafka.
pub const PRODUCER_WINDOW_BATCHES: usize = 5;
/// Producers that one partition remembers. Each costs about 200 bytes in memory and in the producer
/// file of a checkpoint.
pub const PRODUCERS_PER_PARTITION_MAX: usize = 10_000;
/// Producer ids in one block from the catalogue. So group 0 needs only one entry for this many new
/// producers.
pub const PRODUCER_ID_BLOCK: u32 = 1000;

const _: () = assert!(
    PRODUCERS_PER_PARTITION_MAX * (32 + PRODUCER_WINDOW_BATCHES * 32) <= GRPC_MESSAGE_BYTES_MAX / 4
);

/// The pause before a refused login is answered, so that clients that try for ever cost little.
pub const LOGIN_REFUSAL_DELAY: std::time::Duration = std::time::Duration::from_millis(100);
