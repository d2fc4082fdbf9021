//! All of dlog that reaches a cluster only through `dlog-client`: the commands, the HTTP gateway
//! with its console, the formats that they share, and the mirror with its Kafka client. Each folder uses
//! only those that are declared before it.

pub mod format;

pub mod schemas;

pub mod http;

#[cfg(feature = "mirror")]
pub mod kafka;

#[cfg(feature = "mirror")]
pub mod mirror;

pub mod cli;
