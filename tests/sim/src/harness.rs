//! The harness of every simulated cluster: production code on simulated disks, without threads.
//!
//! A node runs one [`Shard`]. The [`World`](crate::world::World) gives shards their turns from a
//! schedule. In a [`Cluster`] the caller chooses each step: a scenario's script, or a test.

pub mod cluster;
pub mod peer_check;
pub mod shard;
pub mod store;

pub use cluster::Cluster;
pub use dlog_shard::Fetch;
pub use peer_check::{Bundle, PeerCheck};
pub use shard::{DiskReport, Recovered, SHARD, Shard};
