//! The three loops of a shard, for its replicas, its journal and its segments.
//!
//! - [`Replicator`] steps the replicas, and returns their outputs.
//! - [`Committer`] makes their writes durable: one journal group, one sync.
//! - [`Flusher`] writes the durable groups to segments, and makes checkpoints.
//!
//! Each is a plain state machine. Its caller runs the turns, passes the time, and delivers the
//! outputs in order. The server does so with threads and channels, the simulator with a schedule.
//! No loop waits, starts a thread or reads a clock.
//!
//! [`coordinator_state`] has the work of the apply thread that serves the coordinators' logs, and
//! [`read`] the decisions of a read.

pub mod backlog;
pub mod committer;
pub mod coordinator_state;
mod disk_load;
mod dispatch;
pub mod fair_queue;
pub mod fence;
pub mod flusher;
pub mod message;
mod pacer;
pub mod read;
pub mod replicator;
pub mod restore;
mod room;
pub mod tail;
mod wall;
pub mod work;

pub use backlog::Backlog;
pub use committer::{
    BudgetOptions, Committed, Committer, CommitterOptions, CommitterOutput, CommitterPort,
};
pub use disk_load::DiskLoad;
pub use dispatch::{Fetch, ReplicaPort, StateWork, dispatch};
pub use fair_queue::FairQueue;
pub use fence::TruncationFence;
pub use flusher::{Flusher, FlusherOutput, FlusherPort};
pub use message::{CommitterMessage, FlusherMessage, FlusherReport, ProducerTable, SegmentCommand};
pub use pacer::Pacer;
pub use replicator::{MESSAGES_PER_TURN, Replicator, ReplicatorOutput, take_with_room};
pub use restore::{Loaded, RestoreError, RestoreOptions, StatesFound, restore};
pub use tail::Tail;
pub use work::Work;

use std::time::Duration;

/// The shard of a node that holds a replica.
pub fn shard_of(replica: dlog_core::ReplicaId, shards: usize) -> usize {
    replica.number() as usize % shards
}

/// When a loop wants its next turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// At once: the loop has more to do.
    Now,
    /// When a message arrives, or after this time.
    After(Duration),
    /// Never: the loop has ended.
    Never,
}
