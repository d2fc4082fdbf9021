//! [`ConsumedRecord`] and [`TopicPartition`]: what consumers return.

use dlog_core::{Offset, Record, TopicId};
use std::sync::Arc;

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct TopicPartition {
    /// The topic's id. A topic that is deleted and created again has another one.
    pub topic_id: TopicId,
    /// The partition, numbered from 0.
    pub partition: u32,
    /// The topic's name.
    pub topic: Arc<str>,
}

/// A record with its partition and offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The partition that the record was read from, numbered from 0.
    pub partition: u32,
    /// The record's offset in that partition. To resume after it, start at this offset plus one.
    pub offset: Offset,
    /// Key, value, headers and timestamp, already decompressed.
    pub record: Record,
}
