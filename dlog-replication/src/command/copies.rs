//! The command with which a mirror or a restore tells the cluster about its copies.

use prost::Message;

/// Adds to what the catalogue knows of copied topics. A topic that no longer exists is passed over.
/// Level 6.
#[derive(Clone, PartialEq, Message)]
pub struct NoteCopies {
    /// The proposer's time, in milliseconds since the Unix epoch.
    #[prost(int64, tag = "1")]
    pub now_ms: i64,
    #[prost(message, repeated, tag = "2")]
    pub notes: Vec<CopyNote>,
}

/// News of one topic. All but `is_restored` count only while it is a mirror that isn't promoted.
#[derive(Clone, PartialEq, Message)]
pub struct CopyNote {
    #[prost(uint64, tag = "1")]
    pub topic: u64,
    /// The copy has all that its source had at this time; 0 if that isn't known.
    #[prost(int64, tag = "2")]
    pub current_ms: i64,
    /// The end of each partition before a promotion; empty at other times.
    #[prost(uint64, repeated, tag = "3")]
    pub ends: Vec<u64>,
    #[prost(message, repeated, tag = "4")]
    pub losses: Vec<CopyLoss>,
    /// Earlier losses that the operator has accepted.
    #[prost(message, repeated, tag = "5")]
    pub forgotten: Vec<CopyLoss>,
    /// Whether the topic is restored from a backup of another cluster.
    #[prost(bool, tag = "6")]
    pub is_restored: bool,
}

/// Offsets that a mirror has passed without copying them.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CopyLoss {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    #[prost(uint64, tag = "2")]
    pub from: u64,
    /// The offset after the last one.
    #[prost(uint64, tag = "3")]
    pub to: u64,
    /// Whether dlog can't take the records. Otherwise the source has deleted them too early.
    #[prost(bool, tag = "4")]
    pub is_skipped: bool,
}
