//! The gRPC services for clients, over a node's [`NodeContext`](crate::context::NodeContext).
//!
//! Every service checks its request ([`lookup`], [`admission`]), passes it to the responsible shard
//! or log reader, and returns errors in the same form ([`errors`]). Shards make all decisions about
//! records, and group 0 those about topics. [`listener`] limits the number of connections.

pub mod admin;
pub mod admin_grpc;
pub mod admission;
pub mod append;
pub mod audit;
pub mod callers;
pub mod cluster;
pub mod cluster_grpc;
pub mod consume;
pub mod errors;
pub mod groups;
pub mod groups_grpc;
pub mod health;
pub mod listener;
pub mod log;
pub mod look;
pub mod lookup;
pub mod offsets;
pub mod peer_grpc;
pub mod produce;
pub mod reach;
pub mod reading;
pub mod report;
pub mod security;
pub mod security_grpc;
pub mod snapshot;
pub mod status;
pub mod troubles;
pub mod view;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
