//! Election timeouts, drawn from the replica's own random generator.
//!
//! The raft crate draws a timeout from the thread's generator whenever it resets. So the replica's
//! own timeout is set again after every call that may have reset it. The timer stops while a write
//! of this replica waits for the disk (see `replica.rs`): a candidate with frames that aren't
//! durable panics the crate if it wins at once.

use crate::raft_storage::RaftStorage;
use crate::replica::repairing::PATIENCE;
use raft::{Raft, StateRole};

/// The ticks that are added to a drawn timeout (`replica/failover.rs`).
#[derive(Clone, Copy, Default)]
pub(crate) struct Delays {
    /// The time that is left to the voters that come first.
    pub(crate) first: u32,
    /// The time until a majority has answered.
    pub(crate) round_trip: u32,
}

/// All timeouts are below this.
pub(crate) fn ticks_max(election_ticks: usize) -> usize {
    2 * election_ticks * PATIENCE as usize
}

/// One replica's election timeouts, in ticks.
pub(crate) struct ElectionTimer {
    random: fastrand::Rng,
    ticks: usize,
    drawn: usize,
    drawn_for: Option<(u64, StateRole)>,
    /// The drawn timeout is multiplied by this.
    times: usize,
    pub(crate) delays: Delays,
}

impl ElectionTimer {
    /// Timeouts in `ticks..2 * ticks`.
    pub(crate) fn new(seed: u64, ticks: u32) -> ElectionTimer {
        let ticks = ticks as usize;
        let random = fastrand::Rng::with_seed(seed);
        let delays = Delays::default();
        ElectionTimer { random, ticks, drawn: ticks, drawn_for: None, times: 1, delays }
    }

    /// Draws a new timeout if the term or role has changed, and sets it in the raft crate.
    pub(crate) fn settle(&mut self, raft: &mut Raft<RaftStorage>) {
        let now = Some((raft.term, raft.state));
        if self.drawn_for != now {
            self.drawn_for = now;
            self.drawn = self.random.usize(self.ticks..2 * self.ticks);
        }
        let votes = if raft.state == StateRole::Candidate { self.delays.round_trip } else { 0 };
        let timeout = self.drawn * self.times + (self.delays.first + votes) as usize;
        raft.set_randomized_election_timeout(timeout.min(ticks_max(self.ticks) - 1));
    }

    /// Multiplies all later timeouts by `times`. The check whether a leader was heard lately isn't
    /// affected: the crate uses the shortest timeout for it.
    pub(crate) fn put_off(&mut self, times: u32) {
        self.times = times as usize;
    }
}
