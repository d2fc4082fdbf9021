//! Consumer groups: their members, the partitions of each member, and the committed offsets.
//! The same logs keep [`transactions`], and the jobs of each [`queue`].
//!
//! A [`Coordinator`] has the groups of one log. It is a plain state machine: it gets the time and
//! the requests, and returns answers and *changes* of keys. The [`driver`] runs it while this node
//! leads the log, and commits the changes before it releases the answers. The log holds results
//! instead of requests, so that nodes of two versions apply the same changes.
//!
//! ```text
//! request ─► Coordinator ─► changes ─► one entry of the log ─► every replica's state store
//!                     └───► answers, once the entry is committed
//! ```
//!
//! Groups and their members are also held in memory, committed offsets only in the state store. The
//! next leader of the log loads the groups from its own store, so no member has to join again.
//! Sessions are only in memory, and start again with each coordinator.
//!
//! This crate reads no clock, draws no random numbers and knows no wire protocol.

pub mod changes;
pub mod committed_offsets;
mod connections;
pub mod consumer_format;
pub mod consumer_group;
pub mod coordinator;
pub mod driver;
pub mod error;
pub mod group;
pub mod machine;
pub mod message;
pub mod queue;
pub mod request;
mod staging;
mod state;
pub mod transactions;

pub use changes::Change;
pub use coordinator::Coordinator;
pub use error::GroupError;
pub use group::Caller;
pub use machine::{Now, StateView, Topics, WallClock};
pub use request::{Answer, Request};

/// The partition of the topic `__coordinator` that stores the group, or the transactional id, of
/// this name.
pub fn coordinator_of(group: &str) -> u32 {
    crc32c::crc32c(group.as_bytes()) % dlog_core::limits::COORDINATORS
}
