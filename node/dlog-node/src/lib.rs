//! A running node of dlog: its catalogue, its background tasks and the calls for topics and nodes.
//! It has no listener and no command line. Several nodes can live in one process. The layers below
//! are in [`dlog_node_runtime`], and groups, queues and transactions are a crate above.
//!
//! [`lifecycle`] starts and stops a node, and [`api`] is the only way from a protocol into it. Each
//! folder uses only those that are declared before it.

mod state;

mod cluster;

pub mod api;

pub mod lifecycle;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
