//! [`Message`]: a record, and the duty to finish it.

use super::ledger::Origin;
use crate::consumed::ConsumedRecord;
use dlog_core::{Offset, Record, TopicId};
use std::fmt;
use std::sync::Arc;

/// A record from [`Messages`](super::Messages). It can be moved to any task or thread.
///
/// Call [`Message::done`] when its work is finished, or if you choose to skip it. If it is dropped
/// without that, the stream fails, and the group gets this record again.
#[must_use = "the stream fails unless `done` is called"]
pub struct Message {
    found: ConsumedRecord,
    origin: Arc<Origin>,
    /// Its share of the limit on unfinished bytes.
    bytes: usize,
    is_done: bool,
}

impl Message {
    pub(super) fn new(found: ConsumedRecord, origin: Arc<Origin>, bytes: usize) -> Message {
        Message { found, origin, bytes, is_done: false }
    }

    /// The value; `None` for a tombstone.
    pub fn value(&self) -> Option<&[u8]> {
        self.found.record.value.as_deref()
    }

    /// The key, if it has one.
    pub fn key(&self) -> Option<&[u8]> {
        self.found.record.key.as_deref()
    }

    /// The whole record, with its headers and timestamp. A clone shares the bytes.
    pub fn record(&self) -> &Record {
        &self.found.record
    }

    /// The name of its topic.
    pub fn topic(&self) -> &str {
        &self.origin.partition.topic
    }

    /// The id of its topic.
    pub fn topic_id(&self) -> TopicId {
        self.origin.partition.topic_id
    }

    /// Its partition, numbered from 0.
    pub fn partition(&self) -> u32 {
        self.found.partition
    }

    /// Its offset in that partition.
    pub fn offset(&self) -> Offset {
        self.found.offset
    }

    /// Says that the record is finished. It is committed within a second, once all before it in its
    /// partition are done too. This has no effect if the partition has gone to another member
    /// meanwhile.
    pub fn done(mut self) {
        self.is_done = true;
    }
}

impl Drop for Message {
    fn drop(&mut self) {
        self.origin.give_back(self.found.offset, self.bytes, self.is_done);
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Message").field(&self.topic()).field(&self.found).finish()
    }
}
