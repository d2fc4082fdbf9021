//! [`Pace`]: how long the fetch of one of Kafka's consumers may wait while it has work.
//!
//! Some clients fetch from one node at a time, and others send an accept only between two fetches.
//! So their fetches end early. The same client may also be busy, or unable to reach its job, so the
//! wait grows until it gets one.

use crate::request::Partition;
use dlog_core::MonotonicTime;
use std::collections::BTreeMap;
use std::time::Duration;

/// The shortest wait for a member's own accept, and of a repeated fetch at a node without jobs.
const ACCEPT_WAIT_MIN: Duration = Duration::from_millis(2);
const REPEATED_WAIT_MIN: Duration = Duration::from_millis(10);
/// A member has one holder at each node, and another after each reconnection.
const HOLDERS_MAX: usize = 256;

/// Why a member's fetch should end without a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    /// Its own lock at this node holds back the next job.
    BehindOwnLock,
    /// Another of its partitions has a job, or will after its accept.
    Elsewhere,
}

#[derive(Default)]
pub(super) struct Pace {
    /// With which holder it has last got jobs of each partition.
    pub(super) holders: BTreeMap<Partition, u64>,
    /// By holder, since when its fetches have ended early without a job in between.
    ended_since: BTreeMap<u64, MonotonicTime>,
}

impl Pace {
    pub(super) fn note_jobs(&mut self, holder: u64, partitions: impl Iterator<Item = Partition>) {
        self.holders.extend(partitions.map(|partition| (partition, holder)));
        self.ended_since.clear();
    }

    pub(super) fn wait_max(
        &mut self,
        now: MonotonicTime,
        holder: u64,
        work: Option<Work>,
    ) -> Option<Duration> {
        let Some(work) = work else {
            self.ended_since.remove(&holder);
            return None;
        };
        let waited = self.ended_since.get(&holder).map(|since| now.since(*since));
        if waited.is_none() {
            if self.ended_since.len() >= HOLDERS_MAX {
                self.ended_since.pop_first();
            }
            self.ended_since.insert(holder, now);
        }
        Some(match (work, waited) {
            // The accept is then late by half of the job's time at most.
            (Work::BehindOwnLock, _) => ACCEPT_WAIT_MIN.max(waited.unwrap_or_default() / 2),
            (Work::Elsewhere, None) => Duration::ZERO,
            (Work::Elsewhere, Some(waited)) => REPEATED_WAIT_MIN.max(waited),
        })
    }
}
