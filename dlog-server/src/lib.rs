//! The server of dlog: threads, sockets and services around the pure crates; and the command line.
//!
//! A node ([`node`]) is made of shards ([`shard`]: a replicator, a committer and a flusher over one
//! journal), the metadata side ([`metadata`]: group 0's apply thread, the way to change the
//! catalogue, the local reconciler), the peer side ([`peer`]) and the services that clients call
//! ([`service`]). Several nodes can live in one process: there are no globals.

pub mod addresses;
pub mod apply;
pub mod base64;
pub mod bootstrap;
pub mod certificates;
pub mod cli;
pub mod clock;
pub mod compare;
pub mod config;
pub mod context;
pub mod exit;
pub mod fatal;
pub mod gate;
pub mod grouped_log;
pub mod groups;
pub mod handles;
pub mod http;
pub mod joining;
pub mod kafka;
pub mod listen_on;
pub mod memory;
pub mod metadata;
pub mod metrics;
pub mod names;
pub mod node;
pub mod ops;
pub mod out;
pub mod peer;
pub mod random;
pub mod readiness;
pub mod records;
pub mod replicas;
pub mod scrub;
pub mod serve_args;
pub mod server;
pub mod service;
pub mod shard;
pub mod show;
pub mod spelling;
pub mod testing;
pub mod trash;
pub mod units;
pub mod version;
