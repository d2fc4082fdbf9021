//! What both the schema registry and the nodes, which audit its changes, know of its topic.

/// Each record of dlog's registry has this header, with the cluster, the topic's id, its log start,
/// and the record's offset.
pub const PLACE_HEADER: &str = "dlog.registry";
/// The hidden subject whose versions only use up ids.
pub const FLOOR: &str = "_dlog.ids";
