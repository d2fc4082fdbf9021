//! What a protocol may ask of a node. Functions check the [`Caller`](crate::auth::Caller), pass the
//! request to a shard, a log or the metadata group, and return errors as `ErrorDetail`.

pub mod admin;
pub mod admission;
pub mod append;
pub mod cluster;
pub mod copy;
pub mod cuts;
pub mod diagnostics;
pub mod direct_routes;
pub mod first_batches;
pub mod groups;
pub mod ids;
pub mod kv;
pub mod lookup;
pub mod metrics_page;
pub mod offsets;
pub mod peers;
pub mod queues;
pub mod racks;
pub mod security;
pub mod successor;
pub mod transactions;

pub use crate::base::concurrent::each_partition;
pub use crate::cluster::first_answers::Audience;
pub use crate::cluster::readiness::Readiness;
pub use crate::shard::read;
pub use crate::shard::replicas::ends::EndAsked;
pub use crate::shard::replicas::{CompactionStatus, ReplicaHandle, ReplicaProgress};
pub use crate::state::confirmed::ConfirmedCatalogue;
pub use crate::state::context::NodeContext;
pub use dlog_consensus::ProducerStatus;
