//! What a protocol may ask of a node. Functions check the caller's permissions, pass the request to
//! a shard, a log or the metadata group, and return errors as `ErrorDetail`.

pub mod admin;
pub mod admission;
pub mod append;
pub mod cluster;
pub mod coordinators;
pub mod copy;
pub mod diagnostics;
pub mod direct_routes;
pub mod first_batches;
pub mod ids;
pub mod kv;
pub mod lookup;
pub mod metrics_page;
pub mod offsets;
pub mod peers;
pub mod racks;
pub mod security;
pub mod successor;

pub use crate::cluster::first_answers::Audience;
pub use crate::cluster::readiness::Readiness;
pub use crate::state::confirmed::ConfirmedCatalogue;
pub use crate::state::context::NodeContext;
pub use dlog_consensus::ProducerStatus;
pub use dlog_node_runtime::base::concurrent::each_partition;
pub use dlog_node_runtime::shard::read;
pub use dlog_node_runtime::shard::replicas::ends::EndAsked;
pub use dlog_node_runtime::shard::replicas::{CompactionStatus, ReplicaHandle, ReplicaProgress};
