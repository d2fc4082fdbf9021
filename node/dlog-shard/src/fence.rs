//! [`TruncationFence`]: keeps reports about truncated frames from replicas.

use dlog_core::ReplicaId;
use dlog_storage::{GroupNumber, WrittenOut};
use std::collections::BTreeMap;

/// The last group that truncated each replica's log.
///
/// A flusher reports how far segments are as of the last group that it has followed. If a later
/// group that truncates the log is already known to be durable, the report may be about truncated
/// frames, and the replica couldn't distinguish them from those in their place.
#[derive(Debug, Default)]
pub struct TruncationFence(BTreeMap<ReplicaId, GroupNumber>);

impl TruncationFence {
    /// This durable group truncates the logs of these replicas.
    pub fn truncated(&mut self, group: GroupNumber, replicas: impl IntoIterator<Item = ReplicaId>) {
        self.0.extend(replicas.into_iter().map(|replica| (replica, group)));
    }

    /// Filters a report as of a group: drops replicas that a later group has truncated.
    pub fn pass(&mut self, as_of: GroupNumber, written: Vec<WrittenOut>) -> Vec<WrittenOut> {
        if !self.0.is_empty() {
            self.0.retain(|_, group| *group > as_of);
        }
        written.into_iter().filter(|out| !self.0.contains_key(&out.replica)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{LogIndex, Offset};

    #[test]
    fn no_report_passes_that_is_older_than_a_durable_truncation() {
        let mut fence = TruncationFence::default();
        let passes = |fence: &mut TruncationFence, as_of, replica| {
            let out = WrittenOut {
                replica: ReplicaId(replica),
                index: LogIndex(1),
                next_offset: Offset(0),
            };
            !fence.pass(GroupNumber(as_of), vec![out]).is_empty()
        };
        assert!(passes(&mut fence, 1, 7));
        fence.truncated(GroupNumber(3), [ReplicaId(7)]);
        assert!(!passes(&mut fence, 2, 7), "it may be about what group 3 takes away");
        assert!(passes(&mut fence, 2, 8), "nothing was taken from this one");
        assert!(passes(&mut fence, 3, 7));
    }
}
