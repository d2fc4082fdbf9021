//! All of dlog that reaches a cluster only through `dlog-client`: the commands, the HTTP gateway
//! with its console, and the formats that they share. Each folder uses only those that are declared
//! before it.

pub mod format;

pub mod http;

pub mod cli;
