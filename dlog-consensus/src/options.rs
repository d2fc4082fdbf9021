//! The options of a replica, and its bounds.

use crate::election;
use crate::error::LoadError;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogId, ReplicaId, Term, limits};
use raft::{Config, ReadOnlyOption};
use std::time::Duration;

/// The most bytes of one command of the catalogue.
pub const COMMAND_BYTES_MAX: usize = limits::COMMAND_BYTES_MAX;
/// The most requests that wait at one replica. Each costs some hundred bytes.
pub const PENDING_REQUESTS_MAX: usize = 64 * 1024;
/// The most reads that wait for a confirmation.
pub const PENDING_READS_MAX: usize = 4096;
/// How long a producer may retry a batch that got no answer.
pub const RETRIES_END_AFTER: Duration = Duration::from_secs(15 * 60);

/// The settings of one replica. Production uses [`ReplicaOptions::of_node`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaOptions {
    /// Ticks between two heartbeats of a leader; at least 1.
    pub heartbeat_ticks: u32,
    /// The shortest election timeout in ticks. Each follower draws its timeout between this and
    /// twice as much. A leader that doesn't hear from a majority for this long steps down.
    pub election_ticks: u32,
    /// The most bytes of entries in one append message. A single larger entry is still sent.
    pub append_bytes_max: usize,
    /// No append is sent to a peer while this many bytes of entries are in flight to it.
    pub in_flight_bytes_max: usize,
    /// The most bytes of entries that aren't both committed and durable on the leader. Beyond this,
    /// producers get `overloaded`.
    pub uncommitted_bytes_max: usize,
    /// The most bytes of frames in memory. A frame stays there until it is applied and written to
    /// its segment. Beyond this, producers get `overloaded`, and a follower takes no more entries.
    pub pinned_bytes_max: usize,
    /// The most producers in the producer table. When it is full, the producer with the oldest last
    /// batch (by index) is removed.
    pub producers_max: usize,
    /// How many aborts the producer table collects before the leader moves them into the log.
    pub aborts_per_list: usize,
    /// How long a leader waits for an append that carries a new commit index to its followers,
    /// before it sends the index alone. 0: it doesn't wait. Waiting halves the number of messages
    /// for a steady stream of records, but a follower's readers may get the newest record later by
    /// this time.
    pub commit_notice_after: Duration,
    /// A leader of several voters whose oldest write waits for the disk longer than this hands
    /// leadership over.
    pub stuck_disk: Duration,
    /// The first term of a new replica. A restored replica keeps its own term.
    pub first_term: Term,
}

impl Default for ReplicaOptions {
    fn default() -> ReplicaOptions {
        ReplicaOptions {
            heartbeat_ticks: 2,
            election_ticks: 10,
            append_bytes_max: limits::APPEND_BYTES_MAX,
            in_flight_bytes_max: limits::IN_FLIGHT_BYTES_MAX,
            uncommitted_bytes_max: limits::UNCOMMITTED_BYTES_MAX,
            pinned_bytes_max: 2 * limits::UNCOMMITTED_BYTES_MAX,
            producers_max: limits::PRODUCERS_PER_PARTITION_MAX,
            aborts_per_list: 1024,
            commit_notice_after: Duration::ZERO,
            stuck_disk: Duration::from_secs(10),
            first_term: Term::ZERO,
        }
    }
}

impl ReplicaOptions {
    /// The options of a production node. They differ from the default in three points. Heartbeats
    /// are half as frequent, because they are most of a node's work when thousands of partitions
    /// are idle. A new commit index waits 1 ms for the next append. Appends are smaller, because on
    /// a full link those of other logs wait behind each.
    pub fn of_node() -> ReplicaOptions {
        let commit_notice_after = Duration::from_millis(1);
        let append_bytes_max = 256 * limits::KIB;
        ReplicaOptions {
            heartbeat_ticks: 4,
            commit_notice_after,
            append_bytes_max,
            ..ReplicaOptions::default()
        }
    }

    /// Checks the settings, and that they don't contradict each other.
    ///
    /// # Errors
    /// A sentence that names the wrong setting.
    pub fn validate(&self) -> Result<(), &'static str> {
        let rules = [
            (self.heartbeat_ticks >= 1, "heartbeat_ticks must be at least 1"),
            (
                self.election_ticks > 2 * self.heartbeat_ticks,
                "election_ticks must be more than two heartbeats",
            ),
            (
                (1..=limits::APPEND_BYTES_MAX).contains(&self.append_bytes_max),
                "append_bytes_max is out of its range",
            ),
            (self.in_flight_bytes_max >= 1, "in_flight_bytes_max must be at least 1"),
            (
                self.uncommitted_bytes_max >= self.append_bytes_max,
                "uncommitted_bytes_max is less than one append",
            ),
            (
                self.pinned_bytes_max >= self.uncommitted_bytes_max,
                "pinned_bytes_max is less than uncommitted_bytes_max",
            ),
            (
                (1..=limits::PRODUCERS_PER_PARTITION_MAX).contains(&self.producers_max),
                "producers_max is out of its range",
            ),
            (self.aborts_per_list >= 1, "aborts_per_list must be at least 1"),
        ];
        match rules.into_iter().find(|(holds, _)| !holds) {
            Some((_, broken)) => Err(broken),
            None => Ok(()),
        }
    }

    pub(crate) fn raft_config(
        &self,
        log: LogId,
        replica: ReplicaId,
        applied: u64,
    ) -> Result<Config, LoadError> {
        let options = |reason: String| LoadError::Options { replica, reason };
        self.validate().map_err(|reason| options(reason.to_owned()))?;
        let config = Config {
            id: replica.0,
            election_tick: self.election_ticks as usize,
            // Timeouts are drawn in `election.rs`, usually below twice the shortest.
            max_election_tick: election::ticks_max(self.election_ticks as usize),
            heartbeat_tick: self.heartbeat_ticks as usize,
            applied,
            max_size_per_msg: self.append_bytes_max as u64,
            // `ready/window.rs` changes this with the sizes of the appends.
            max_inflight_msgs: self
                .in_flight_bytes_max
                .div_ceil(self.append_bytes_max)
                .min(limits::APPENDS_IN_FLIGHT_MAX),
            check_quorum: true,
            pre_vote: true,
            read_only_option: if mutants::is(Mutant::LeaseRead) {
                ReadOnlyOption::LeaseBased
            } else {
                ReadOnlyOption::Safe
            },
            skip_bcast_commit: !self.commit_notice_after.is_zero(),
            max_uncommitted_size: self.uncommitted_bytes_max as u64,
            ..Config::default()
        };
        config.validate().map_err(|error| options(format!("log {log}: {error}")))?;
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::NodeId;

    #[test]
    fn the_default_is_valid() {
        let options = ReplicaOptions::default();
        assert_eq!(options.validate(), Ok(()));
        assert_eq!(ReplicaOptions::of_node().validate(), Ok(()));
        options
            .raft_config(LogId(1), ReplicaId::new(NodeId(1), 1), 0)
            .expect("a valid configuration");
    }

    #[test]
    fn contradictions_are_refused() {
        let options = ReplicaOptions { election_ticks: 4, ..ReplicaOptions::default() };
        assert!(options.validate().is_err());
        let options = ReplicaOptions { append_bytes_max: 0, ..ReplicaOptions::default() };
        assert!(options.raft_config(LogId(1), ReplicaId::new(NodeId(1), 1), 0).is_err());
    }
}
