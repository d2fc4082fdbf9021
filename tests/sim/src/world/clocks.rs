//! The nodes' clocks: a wall clock that stamps records and may jump, and a monotonic one that
//! begins elsewhere after a reboot.

use super::World;
use crate::node::Inbound;
use crate::schedule::MILLISECOND;
use dlog_core::{LogId, TimestampMs};
use dlog_storage::LoseUnsynced;

/// What an unmoved wall clock shows when the run begins, in milliseconds.
const WALL_AT_START: i64 = 1_700_000_000_000;
/// The furthest jump: six hours.
const JUMP_MS_MAX: i64 = 6 * 3_600_000;
/// The furthest that a clock is wrong after a start: a month.
const WRONG_MS_MAX: i64 = 30 * 86_400_000;
/// A monotonic clock begins somewhere below this, in nanoseconds.
pub(super) const MONOTONIC_START_MAX: u64 = 1 << 40;

/// Every second log wants the time of its appends in its records. Which one a node fills in when it
/// takes the request.
pub(super) fn wants_append_time(log: LogId) -> Option<TimestampMs> {
    log.0.is_multiple_of(2).then_some(TimestampMs::NONE)
}

impl World {
    /// What a node's wall clock shows.
    pub(super) fn wall_clock(&self, node: usize) -> TimestampMs {
        TimestampMs(self.true_time().0 + self.nodes[node].wall_ahead_ms)
    }

    /// The time that checkers go by.
    pub(super) fn true_time(&self) -> TimestampMs {
        TimestampMs(WALL_AT_START + (self.schedule.now() / MILLISECOND) as i64)
    }

    /// A node's wall clock, if it is right. This stands for the nodes' comparison of their clocks.
    pub(super) fn agreed_clock(&self, node: usize) -> Option<TimestampMs> {
        (self.nodes[node].wall_ahead_ms == 0).then(|| self.wall_clock(node))
    }

    /// A machine boots without a time source, or with one again. It is the same one in a whole run.
    pub(crate) fn restart_with_another_clock(&mut self) {
        let node = self.options.seed as usize % self.nodes.len();
        // At once, so that a short run has time for writes by both clocks.
        self.start_after(node, MILLISECOND);
        self.kill(node, LoseUnsynced::Nothing);
        let most = [5_000, JUMP_MS_MAX, WRONG_MS_MAX][self.fault_random.usize(0..3)];
        let ahead_ms = &mut self.nodes[node].wall_ahead_ms;
        *ahead_ms = if *ahead_ms == 0 { self.fault_random.i64(-most..=most / 2) } else { 0 };
        self.counts.clock_jumps += 1;
    }

    /// Files get their times from their disk. Only tiered runs check what expires by age.
    pub(super) fn set_disk_clocks(&self) {
        if self.options.tiering.is_some() {
            (0..self.nodes.len())
                .for_each(|node| self.nodes[node].disk.set_now(self.wall_clock(node)));
        }
    }

    /// Somebody sets the wall clock, or what keeps it right goes wrong: back or forth, by seconds
    /// or by hours.
    pub(crate) fn jump_clock(&mut self, node: usize) {
        let most = [2_000, 60_000, JUMP_MS_MAX][self.fault_random.usize(0..3)];
        self.nodes[node].wall_ahead_ms += self.fault_random.i64(-most..=most);
        self.counts.clock_jumps += 1;
    }

    /// After a loss of power the monotonic clock counts from another start.
    pub(crate) fn reboot_clock(&mut self, node: usize) {
        if self.fault_random.bool() {
            self.nodes[node].clock_ahead = self.fault_random.u64(0..MONOTONIC_START_MAX);
        }
    }

    /// The service that takes a request reads the wall clock, where the topic wants append times,
    /// before the request queues.
    pub(crate) fn stamp(&mut self, node: usize, inbound: &mut Inbound) {
        let now = self.wall_clock(node);
        if let Inbound::Propose { log, proposal, .. } = inbound
            && proposal.append_time.is_some()
        {
            proposal.append_time = Some(now);
            self.checkers.of(*log).stamps.given(now);
        }
    }
}
