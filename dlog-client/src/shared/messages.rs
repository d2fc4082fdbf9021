//! A [`SharedConsumer`] as the source of [`Messages`].

use super::link::Link;
use super::member::{Change, TopicPartition};
use super::{SharedConsumer, task_ended};
use crate::error::Error;
use crate::messages::{Commits, Ledger, Message, Messages, Pending, Shared, Source};
use dlog_core::Offset;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::time::Instant;

impl SharedConsumer {
    /// Turns the consumer into a stream of messages, which the program may finish in any order.
    /// Records that `next` has returned before count as done.
    ///
    /// A partition that goes to another member waits until its messages are done, but no longer
    /// than the [grace](Messages::with_grace). The program needn't ask for a message meanwhile.
    ///
    /// The stream fails with `invalid_argument` if the consumer is transactional, or has unmarked
    /// records after [`SharedConsumer::by_hand`].
    pub fn messages(mut self) -> Messages {
        if !self.is_by_hand {
            self.mark_done();
        }
        self.release_revoked();
        let refusal = match (&self.next_commit, self.read.is_empty()) {
            (Some(_), _) => {
                Some("a transactional consumer has no `messages`; use `next` and `commit_in`")
            }
            (None, false) => Some("call `mark_done` before `messages`"),
            (None, true) => None,
        };
        let ledger = Shared::new(self.link.clone());
        let link = Arc::downgrade(&self.link);
        let weak = Arc::downgrade(&ledger);
        // A loss waits for the program, so that a member that hangs doesn't join again.
        self.link.after_each_heartbeat(move || {
            let (Some(link), Some(ledger)) = (link.upgrade(), weak.upgrade()) else { return };
            let mut ledger = ledger.lock();
            let revoked = link.member().take_revoked();
            ledger.revoke(revoked, Instant::now());
            ledger.release_overdue(Instant::now());
        });
        Messages::new(self, ledger, refusal)
    }
}

impl Commits for Link {
    fn done(&self, partition: &TopicPartition, next: Offset) {
        self.member().done(partition, next);
    }

    fn release(&self, partition: &TopicPartition) {
        self.member().release_one(partition);
        self.commit_now.notify_one();
    }
}

impl Source for SharedConsumer {
    fn poll_message(
        &mut self,
        ledger: &mut Ledger,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Message>, Error>> {
        while self.news.poll_recv(context).is_ready() {}
        loop {
            if let Some(error) = self.link.failure.get() {
                return Poll::Ready(Err(error.clone()));
            }
            let revoked = ledger.take_revoked();
            if !revoked.is_empty() {
                self.readers.stop(&revoked);
            }
            let change = self.link.member().next_change(self.link.now());
            match change {
                Some(Change::Revoked(partitions)) => ledger.revoke(partitions, Instant::now()),
                Some(change) => {
                    if matches!(change, Change::Lost(_)) {
                        ledger.forget_all();
                    }
                    self.apply(change);
                }
                None => {
                    if let Poll::Ready(Some(lookup)) = self.lookups.poll_join_next(context) {
                        self.start(lookup.map_err(task_ended)?)?;
                    } else if !ledger.has_room() {
                        return Poll::Pending;
                    } else if let Some(read) = ready!(self.readers.poll(context))? {
                        let Some(message) = ledger.admit(read) else { continue };
                        return Poll::Ready(Ok(Some(message)));
                    } else {
                        return if self.is_at_end() {
                            Poll::Ready(Ok(None))
                        } else {
                            Poll::Pending
                        };
                    }
                }
            }
        }
    }

    fn commit(&self) -> Pending {
        let link = Arc::clone(&self.link);
        Box::pin(async move { link.commit().await })
    }

    fn close(self: Box<Self>) -> Pending {
        Box::pin(SharedConsumer::close(*self))
    }

    fn take_warnings(&mut self) -> Vec<String> {
        SharedConsumer::take_warnings(self)
    }
}
