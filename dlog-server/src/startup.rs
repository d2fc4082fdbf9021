//! The server process: starts a node with its listeners, and routes each connection to its
//! protocol.

mod authenticator;
mod dev_directory;
pub mod listeners;
pub mod notify;
pub mod ops;
mod routes;
pub mod serve_args;
pub mod server;
pub mod thread_stalls;
