//! The lower layers of a running node: settings, logins, the object store, the threads of shards,
//! and the connections to other nodes. Each folder uses only those that are declared before it.
//!
//! The crate's name begins with `dlog_node`, so that `RUST_LOG=dlog_node=debug` includes it.

pub mod base;

pub mod auth;

pub mod tier;

pub mod shard;

pub mod peer;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
