//! The types that all other crates share: ids, records, batches, log entries, errors and limits.
//!
//! Ids and offsets have their own types ([`ids`], [`offset`]). An [`identity`] says to which node a
//! data directory belongs. A [`frame`] is one Raft entry in its format on disk. A
//! [`write`](mod@write) is a set of operations that one replica must make durable in one step. A
//! [`batch`] is Kafka's RecordBatch v2, the bytes that a producer sends and a consumer gets.
//! [`limits`] has every hard bound with its reason, and [`error`] the errors that a client can get.
//!
//! The crate uses no files, sockets, threads or clocks, and gets its seeds as arguments.

pub mod acks;
pub mod backoff;
pub mod batch;
mod batch_builder;
pub mod batch_cut;
mod batch_error;
mod batch_records;
pub mod batch_runs;
mod batch_times;
pub mod byte_rate;
pub mod codec;
mod codec_check;
pub mod compaction;
pub mod copy;
pub mod disk_state;
mod earlier_boots;
pub mod error;
pub mod fault;
pub mod filter;
pub mod frame;
pub mod grant;
pub mod identity;
pub mod ids;
pub mod inherited;
pub mod limits;
mod lz4;
pub mod memory_limit;
pub mod mutants;
pub mod object_store;
pub mod offset;
pub mod partitioner;
pub mod portability;
pub mod queue;
pub mod racks;
pub mod record;
pub mod recovery_gaps;
pub mod registry;
mod size_class;
mod snappy;
pub mod table;
pub mod text;
pub mod tier;
pub mod time;
pub mod topic_name;
pub mod transaction;
pub mod unique_id;
pub mod units;
pub mod varint;
pub mod write;
mod zstd_window;

pub use acks::Acks;
pub use batch::{BatchBuilder, BatchError, BatchHeader, BatchLimits, ProducerSequence};
pub use codec::{Codec, CodecError};
pub use disk_state::{DiskState, Inodes, Space, SpaceLevel};
pub use earlier_boots::{EARLIER_BOOTS_MAX, EarlierBoots};
pub use error::{ErrorCode, ErrorDetail, ErrorReason, Outcome, Stage};
pub use fault::{Fault, RepairPlace, Repaired};
pub use frame::{Frame, FrameKind};
pub use identity::{Boot, BootstrapMember, ClusterId, DirectoryId, Identity, PeerStarts};
pub use ids::{
    GroupNumber, LogId, LogIndex, LogKind, NodeId, PartitionIndex, ProducerId, ReplicaId,
    RequestId, ShardId, Term, TopicId,
};
pub use offset::Offset;
pub use record::{Header, Record, RecordError};
pub use size_class::SizeClass;
pub use time::{AgreedTime, MonotonicTime, TimestampMs};
pub use topic_name::{TopicName, TopicNameError};
