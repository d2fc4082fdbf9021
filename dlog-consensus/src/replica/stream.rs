//! Saves what a steady stream of records makes needless: each batch brings the commit index of the
//! one before it to the followers and to the disk.
//!
//! A follower without readers says so in its answers to appends. Older versions don't, and so get
//! the commit index at once.

use super::Replica;
use crate::message::{MessageKind, PeerMessage};
use dlog_core::ReplicaId;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long followers without readers wait for the commit index of a stream's last batch.
pub(super) const NOTICE_AFTER: Duration = Duration::from_millis(50);
/// Records are a stream once they have come for this many ticks.
const STEADY_TICKS: u64 = 10;
/// A longer pause ends it.
const PAUSE_TICKS_MAX: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Stream {
    /// The ticks of its first and its last records.
    first: u64,
    last: u64,
    /// The peers whose last answer said that they have no readers.
    unread: BTreeSet<ReplicaId>,
}

impl Stream {
    pub(super) fn note_records(&mut self, tick: u64) {
        if tick - self.last > PAUSE_TICKS_MAX {
            self.first = tick;
        }
        self.last = tick;
    }

    /// Whether the next batch can be expected in a moment.
    pub(super) fn goes_on(&self, tick: u64) -> bool {
        self.last - self.first >= STEADY_TICKS && tick - self.last <= 1
    }

    pub(super) fn hear(&mut self, message: &mut PeerMessage) {
        if message.kind == MessageKind::AppendResponse {
            if message.take_unread() {
                self.unread.insert(message.from);
            } else {
                self.unread.remove(&message.from);
            };
        }
    }
}

impl Replica {
    pub(super) fn followers_can_wait(&self) -> bool {
        let mut peers = self
            .driver
            .raft()
            .prs()
            .iter()
            .map(|(id, _)| ReplicaId(*id))
            .filter(|id| *id != self.replica);
        self.stream.goes_on(self.ticks) && peers.all(|peer| self.stream.unread.contains(&peer))
    }
}
