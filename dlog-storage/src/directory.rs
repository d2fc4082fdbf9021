//! The small files at the top of a data directory, which belong to the node and to no shard.

pub mod boots;
pub mod directory_lock;
pub mod identity;
pub mod obelisk;
pub mod timers;
