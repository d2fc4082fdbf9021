//! A node's listeners and gRPC, and the binary `dlog`. Each folder uses only those that are
//! declared before it.

mod grpc;

mod startup;

pub mod cli;

#[cfg(test)]
mod kafka_tests;
#[cfg(test)]
mod testing;
