//! [`CommitterOptions`]: the sizes and times of a committer.

use super::BudgetOptions;
use dlog_core::limits;
use std::time::Duration;

/// Sizes and times that depend on those of the files.
#[derive(Clone, Copy, Debug)]
pub struct CommitterOptions {
    /// Bytes at which no more writes are collected for a group.
    pub group_bytes: usize,
    /// How long a group should take while quiet logs are written, and its least bytes for that.
    pub short_group_time: Duration,
    pub short_group_bytes: usize,
    /// Durable groups go to the flusher once they have this many bytes for each of their logs.
    pub held_log_bytes: usize,
    /// They go sooner at this many bytes, or after this time.
    pub held_bytes_max: usize,
    pub held_for: Duration,
    /// Bytes of the next journal file, or of ballast, that are written in one slice of idle time.
    pub slice_bytes: u64,
    /// While files below log starts wait for it, a checkpoint is made this often though no other
    /// reason asks for one.
    pub removal_every: Duration,
    /// The bytes a second that the checkpoints of an idle shard take on average.
    pub idle_checkpoint_rate: u64,
    /// How long after a start the node begins to make ballast. Other work comes first.
    pub ballast_after: Duration,
    /// How long after a compaction the journal's files are replaced, since they may hold removed
    /// values. This also bounds how often new files are filled with zeros.
    pub erase_after: Duration,
    pub budget: BudgetOptions,
}

impl Default for CommitterOptions {
    fn default() -> CommitterOptions {
        CommitterOptions {
            group_bytes: limits::JOURNAL_GROUP_BYTES_TARGET,
            short_group_time: Duration::from_millis(5),
            short_group_bytes: 1 << 20,
            held_log_bytes: 256 << 10,
            // Acks stop at the whole bound.
            held_bytes_max: limits::SEGMENTS_BEHIND_BYTES_MAX / 2,
            held_for: Duration::from_millis(200),
            slice_bytes: 256 << 10,
            removal_every: Duration::from_secs(5),
            idle_checkpoint_rate: 4 << 10,
            ballast_after: Duration::from_secs(5),
            erase_after: Duration::from_secs(300),
            budget: BudgetOptions::new(1, false),
        }
    }
}
