//! The commands about consumer groups.

/// Sets how long the members of a group of the new protocol may be silent. Level 6.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetGroupSession {
    #[prost(string, tag = "1")]
    pub group: String,
    /// 0 restores the nodes' default.
    #[prost(uint32, tag = "2")]
    pub session_ms: u32,
}

/// Only adds its audit entry, for a change that a coordinator has made. Level 7.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NoteChange {}
