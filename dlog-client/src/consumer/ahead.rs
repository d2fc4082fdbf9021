//! [`Ahead`]: the permit that a partition needs to read a backlog.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Number of responses for one partition's backlog before a waiting partition gets its turn.
/// Answers that are already on their way are then lost and sent again later, so a smaller number
/// would waste much of the network.
const TURN: usize = 16;

/// A partition's permit to read its backlog ahead of the caller. A partition that has caught up
/// needs none, since few records arrive.
pub(super) struct Ahead {
    all: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
    answers: usize,
}

impl Ahead {
    pub(super) fn new(all: &Arc<Semaphore>) -> Ahead {
        Ahead { all: Arc::clone(all), held: None, answers: 0 }
    }

    /// Waits for a permit.
    pub(super) async fn wait(&mut self) {
        self.held = Arc::clone(&self.all).acquire_owned().await.ok();
    }

    pub(super) fn is_held(&self) -> bool {
        self.held.is_some()
    }

    /// Decides after a response whether the stream may continue. A partition that is still behind
    /// needs a permit, and shares the permits with others.
    pub(super) fn goes_on(&mut self, is_behind: bool) -> bool {
        self.answers += 1;
        if !is_behind || self.answers >= TURN {
            self.held = None;
        }
        if is_behind && self.held.is_none() {
            // Partitions that wait already come first.
            self.held = Arc::clone(&self.all).try_acquire_owned().ok();
            self.answers = 0;
        }
        self.is_held() || !is_behind
    }
}
