//! Consumer groups, queues and transactions on a running node. [`dlog_groups`] makes their
//! decisions; this crate runs it, finds and calls other coordinators, and checks permissions.
//!
//! A node is started with [`Groups`], and protocols call [`api`] with a [`CoordinatorContext`].
//! Each folder uses only those that are declared before it. The crate's name begins with
//! `dlog_node`, so that `RUST_LOG=dlog_node=debug` includes it.

mod state;

mod monitoring;

pub mod api;

mod start;

pub use state::Groups;
pub use state::context::CoordinatorContext;
