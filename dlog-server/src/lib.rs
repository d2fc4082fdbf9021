//! The protocols of a node, and the binary `dlog`. Each folder uses only those that are declared
//! before it.

mod grpc;

pub mod kafka;

mod startup;

pub mod cli;

#[cfg(test)]
mod testing;
