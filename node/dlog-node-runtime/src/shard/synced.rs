//! [`SyncedGroups`]: how far the journals of this node are synced. Peers remember this, and so
//! detect a node that restarts from an older copy of its directory.
//!
//! A committer records a group here before it reports the group as durable, and a stream reads the
//! numbers after it has taken the messages to send. So a message that depends on a group is never
//! sent before that group's number.

use dlog_core::ShardId;
use dlog_protocol::v1;
use dlog_storage::GroupNumber;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Two journal groups for each shard: the last one that this start recovered, and the last one that
/// is synced.
pub struct SyncedGroups {
    recovered: Vec<AtomicU64>,
    now: Vec<AtomicU64>,
}

/// The last group of each shard that one stream has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reported(BTreeMap<usize, u64>);

impl SyncedGroups {
    /// The numbers for `shards` shards, none of which is open yet.
    pub fn new(shards: u16) -> SyncedGroups {
        let zeros = || (0..shards).map(|_| AtomicU64::new(0)).collect();
        SyncedGroups { recovered: zeros(), now: zeros() }
    }

    /// Notes what a shard recovered, before its thread runs and before any hello.
    pub fn begin(&self, shard: ShardId, recovered: GroupNumber) {
        self.recovered[usize::from(shard.0)].store(recovered.0, Ordering::Release);
        self.note(shard, recovered);
    }

    /// Notes that a shard's journal is synced up to a group; the numbers of one shard come in
    /// order.
    pub fn note(&self, shard: ShardId, group: GroupNumber) {
        self.now[usize::from(shard.0)].store(group.0, Ordering::Release);
    }

    pub fn has(&self, shard: ShardId, group: GroupNumber) -> bool {
        self.now.get(usize::from(shard.0)).is_some_and(|now| now.load(Ordering::Acquire) >= group.0)
    }

    /// The groups that this start recovered, for the hello.
    pub fn recovered(&self) -> Vec<v1::SyncedGroup> {
        let numbered = (0u32..).zip(&self.recovered);
        numbered
            .map(|(shard, group)| v1::SyncedGroup { shard, group: group.load(Ordering::Acquire) })
            .collect()
    }

    /// The shards whose numbers have risen since the stream's last report, and notes them as
    /// reported.
    pub fn take_risen(&self, reported: &mut Reported) -> Vec<v1::SyncedGroup> {
        let mut take_risen = Vec::new();
        for (shard, now) in self.now.iter().enumerate() {
            let group = now.load(Ordering::Acquire);
            if reported.0.insert(shard, group) != Some(group) {
                take_risen.push(v1::SyncedGroup { shard: shard as u32, group });
            }
        }
        take_risen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_tells_what_rose_and_nothing_twice() {
        let synced = SyncedGroups::new(2);
        synced.begin(ShardId(0), GroupNumber(4));
        let group = |shard, group| v1::SyncedGroup { shard, group };
        assert_eq!(synced.recovered(), [group(0, 4), group(1, 0)]);
        let mut reported = Reported::default();
        assert_eq!(
            synced.take_risen(&mut reported),
            [group(0, 4), group(1, 0)],
            "a new stream tells all"
        );
        assert_eq!(synced.take_risen(&mut reported), []);
        synced.note(ShardId(1), GroupNumber(7));
        assert_eq!(synced.take_risen(&mut reported), [group(1, 7)]);
        assert_eq!(synced.take_risen(&mut reported), []);
        assert_eq!(synced.recovered(), [group(0, 4), group(1, 0)], "as it was at the start");
    }
}
