//! A running node of dlog: threads, clocks and connections to other nodes around the pure crates.
//! It has no listener and no command line. Several nodes can live in one process.
//!
//! [`lifecycle`] starts and stops a node, and [`api`] is the only way from a protocol into it. Each
//! folder uses only those that are declared before it.

pub mod base;

pub mod auth;

mod tier;

mod shard;

mod peer;

mod state;

mod cluster;

pub mod api;

pub mod lifecycle;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
