//! [`Allowance`]: what a coordinator lets a queue store, by the room that is left.
//!
//! The limits are the same on every node. Together they keep a coordinator's queues below three
//! quarters of [`STATE_BYTES_MAX`](dlog_core::limits::STATE_BYTES_MAX), unless their names are long.

use dlog_core::limits::MIB;

/// The most bytes of runs in a queue, and in all queues of a coordinator.
const BYTES_MAX: [usize; 2] = [80 * MIB, 96 * MIB];
/// With more ranges of dead jobs in a queue, or in all queues of a coordinator, further ones are
/// dropped.
pub(super) const QUEUE_DEAD_RANGES_MAX: usize = 250_000;
pub(crate) const COORDINATOR_DEAD_RANGES_MAX: usize = 1_000_000;
/// With more reasons in all queues of a coordinator, each keeps only as many as it has.
pub(crate) const COORDINATOR_REASONS_MAX: usize = 100_000;

#[derive(Clone, Copy, Default)]
pub(crate) struct Allowance {
    pub(crate) may_keep_dead: bool,
    pub(crate) may_keep_reasons: bool,
    /// The bytes of all queues' runs after the last step.
    pub(crate) coordinator_bytes: usize,
}

/// How much of the room for runs is used, in the queue or at its coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fill {
    Low,
    Half,
    /// Neighbouring delayed jobs share a timer, and so need next to no further room.
    NearlyFull,
    /// Where jobs wait, only those are handed out.
    Full,
    /// Not even the backup of a full queue is restored.
    Overfull,
}

impl Allowance {
    pub(super) fn fill(self, queue_bytes: usize) -> Fill {
        let [of_queue, of_all] = BYTES_MAX;
        match (8 * queue_bytes / of_queue).max(8 * self.coordinator_bytes / of_all) {
            ..4 => Fill::Low,
            4..7 => Fill::Half,
            7 => Fill::NearlyFull,
            8 => Fill::Full,
            _ => Fill::Overfull,
        }
    }
}
