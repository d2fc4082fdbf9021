//! [`Held`]: durable groups that wait to go to the flusher together.
//!
//! Readers get new records from the [`Tail`](crate::Tail), so nothing waits for most groups.
//! Gathered, they cost one write for each log instead of one for each batch, and wake two threads
//! less often.

use super::CommitterOptions;
use dlog_core::{MonotonicTime, ReplicaId};
use dlog_storage::DurableGroup;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Held {
    groups: Vec<DurableGroup>,
    bytes: usize,
    logs: BTreeSet<ReplicaId>,
    since: MonotonicTime,
    /// A group does more than append, and its effect may be awaited.
    is_urgent: bool,
}

impl Held {
    pub(super) fn add(&mut self, group: DurableGroup, bytes: usize, now: MonotonicTime) {
        if self.groups.is_empty() {
            self.since = now;
        }
        self.bytes += bytes;
        self.logs.extend(group.appended());
        self.is_urgent |= !group.only_appends();
        self.groups.push(group);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn is_due(&self, now: MonotonicTime, options: &CommitterOptions) -> bool {
        let enough = options.held_bytes_max.min(options.held_log_bytes * self.logs.len().max(1));
        self.is_urgent || self.bytes >= enough || now.since(self.since) >= options.held_for
    }

    pub(super) fn take(&mut self) -> Vec<DurableGroup> {
        std::mem::take(self).groups
    }
}
