//! [`SharedOptions`]: what a member of a group of the new protocol reads.

use crate::consumer::{ConsumerOptions, OnGap, ReadLevel, Start};
use std::time::Duration;

/// What a [`SharedConsumer`](super::SharedConsumer) reads. Start with [`SharedOptions::new`], and
/// set the fields that should differ.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SharedOptions {
    /// They must exist at the start. One that is deleted and created again is read from its first
    /// record.
    pub topics: Vec<String>,
    /// Where to begin in partitions without a committed offset. That start is committed at once.
    /// Partitions that are added later begin at their first record. Default: earliest.
    pub from: Start,
    /// Whether to wait for new records. Default: yes. Otherwise the stream ends once no partition
    /// is on its way to this member, and each of its own is read to where it ended when it was
    /// assigned.
    pub follow: bool,
    /// As [`ConsumerOptions::prefer_rack`].
    pub prefer_rack: Option<String>,
    /// As [`ConsumerOptions::read`].
    pub read: ReadLevel,
    /// As [`ConsumerOptions::on_gap`].
    pub on_gap: OnGap,
    /// The longest wait for each response. With `follow`, a member that has joined tries again for
    /// as long as it takes. Default 10 s.
    pub timeout: Duration,
    /// Whether only [`commit_in`](super::SharedConsumer::commit_in) commits records. Default: no.
    pub transactional: bool,
}

impl SharedOptions {
    /// Options that follow these topics.
    pub fn new(topics: impl IntoIterator<Item = impl Into<String>>) -> SharedOptions {
        let ConsumerOptions { from, prefer_rack, read, on_gap, timeout, .. } =
            ConsumerOptions::new("");
        let topics = topics.into_iter().map(Into::into).collect();
        SharedOptions {
            topics,
            from,
            follow: true,
            prefer_rack,
            read,
            on_gap,
            timeout,
            transactional: false,
        }
    }

    /// The options of a topic's readers.
    pub(super) fn of_topic(&self, topic: &str) -> ConsumerOptions {
        let SharedOptions { from, follow, read, on_gap, timeout, .. } = *self;
        let prefer_rack = self.prefer_rack.clone();
        ConsumerOptions {
            from,
            follow,
            prefer_rack,
            read,
            on_gap,
            timeout,
            ..ConsumerOptions::new(topic)
        }
    }
}
