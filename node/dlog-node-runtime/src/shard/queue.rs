//! [`Queue`]: the messages of a committer or a flusher, and the wait between two of its turns.

use dlog_shard::Next;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// The pause between turns that take no message, although one is there.
const UNTAKEN_PAUSE: Duration = Duration::from_millis(1);

/// Gives out every message once and in order, however many turns take none.
pub(super) struct Queue<M> {
    receiver: Receiver<M>,
    /// The message that ended a wait.
    first: Option<M>,
}

impl<M> Queue<M> {
    pub(super) fn new(receiver: Receiver<M>) -> Queue<M> {
        Queue { receiver, first: None }
    }

    /// The next message, if one has queued.
    pub(super) fn take(&mut self) -> Option<M> {
        self.first.take().or_else(|| self.receiver.try_recv().ok())
    }

    /// Waits until the next turn is due or a message comes. Returns `false` if no turn follows.
    pub(super) fn wait(&mut self, next: Next) -> bool {
        match next {
            Next::Now => {}
            // A committer takes no message while a stop waits for earlier writes.
            Next::After(wait) if self.first.is_some() => {
                std::thread::sleep(wait.min(UNTAKEN_PAUSE))
            }
            Next::After(wait) => match self.receiver.recv_timeout(wait) {
                Ok(message) => self.first = Some(message),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return false,
            },
            Next::Never => return false,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_that_take_no_message_lose_none() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let mut queue = Queue::new(receiver);
        for message in 0..3 {
            sender.send(message).expect("open");
            assert!(queue.wait(Next::After(Duration::from_secs(1))));
        }
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| queue.take())), [0, 1, 2]);
    }
}
