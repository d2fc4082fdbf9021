//! [`Invitations`]: the ids that new clients were told to join a group with.

use dlog_core::MonotonicTime;
use dlog_core::limits::KIB;
use std::collections::VecDeque;
use std::time::Duration;

/// The most bytes of a group's invitations: about two thousand with usual ids.
const BYTES_MAX: usize = 256 * KIB;
/// What an invitation counts beyond its id.
const INVITATION_BYTES: usize = 64;

/// The ids, oldest first, each with the time at which its offer ends.
#[derive(Default)]
pub(super) struct Invitations(VecDeque<(String, MonotonicTime)>);

impl Invitations {
    /// Adds an invitation. At the limit the oldest ones end. That costs their clients another try,
    /// while refusing the new one would let a single faulty client keep all others out.
    pub(super) fn add(&mut self, id: String, until: MonotonicTime) {
        self.0.push_back((id, until));
        let cost = |(id, _): &(String, MonotonicTime)| id.len() + INVITATION_BYTES;
        let mut bytes: usize = self.0.iter().map(cost).sum();
        while bytes > BYTES_MAX
            && let Some(oldest) = self.0.pop_front()
        {
            bytes -= cost(&oldest);
        }
    }

    /// Ends an invitation. Returns whether there was one with this id.
    pub(super) fn remove(&mut self, id: &str) -> bool {
        self.0
            .iter()
            .position(|(invited, _)| invited == id)
            .and_then(|at| self.0.remove(at))
            .is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// When the next offer ends.
    pub(super) fn next_end(&self) -> Option<MonotonicTime> {
        self.0.iter().map(|(_, until)| *until).min()
    }

    pub(super) fn expire(&mut self, now: MonotonicTime) {
        self.0.retain(|(_, until)| now < *until);
    }

    pub(super) fn extend_by(&mut self, pause: Duration) {
        self.0.iter_mut().for_each(|(_, until)| *until = until.plus(pause));
    }
}
