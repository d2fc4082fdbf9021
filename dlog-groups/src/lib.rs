//! Consumer groups: their members, the partitions of each member, and the group's positions.
//!
//! A [`Coordinator`] has the groups of one log. It is a plain state machine: its caller passes in
//! the time and the requests, and gets answers and *changes* of keys. The changes must be committed
//! to the log before the answers may be sent. The log holds results instead of requests, so that
//! nodes of two versions apply the same changes.
//!
//! ```text
//! request ─► Coordinator ─► changes ─► one entry of the log ─► every replica's state store
//!                     └───► answers, once the entry is applied here
//! ```
//!
//! Groups and their members are also held in memory, positions only in the state store. The next
//! leader of the log loads the groups from its own store, so no member has to join again. Sessions
//! are only in memory, and start again with each coordinator.
//!
//! This crate reads no clock, draws no random numbers and knows no wire format.

pub mod changes;
pub mod committed_offsets;
pub mod coordinator;
pub mod error;
pub mod group;
pub mod request;
mod state;
mod subscription;

pub use changes::Change;
pub use coordinator::{Coordinator, Now, Outcome, StateView};
pub use error::GroupError;
pub use group::Caller;
pub use request::{Answer, Request};

/// The partition of the topic `__coordinator` that stores the group of this name.
pub fn coordinator_of(group: &str) -> u32 {
    crc32c::crc32c(group.as_bytes()) % dlog_core::limits::COORDINATORS
}
