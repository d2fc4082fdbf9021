//! A [`GroupConsumer`] as the source of [`Messages`].

use super::reader::{Command, Offsets};
use super::{GroupConsumer, ask};
use crate::consumed::TopicPartition;
use crate::error::Error;
use crate::messages::{Commits, Ledger, Message, Messages, Pending, Read, Shared, Source};
use dlog_core::{Offset, TopicId};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use tokio_stream::Stream;

struct WholeTopic {
    group: GroupConsumer,
    topic: Arc<str>,
    topic_id: TopicId,
}

impl GroupConsumer {
    /// Turns the consumer into a stream of messages, which the program may finish in any order.
    /// Records that `next` has returned before count as done.
    ///
    /// The stream fails with `invalid_argument` if there are unmarked records after
    /// [`GroupConsumer::by_hand`].
    pub fn messages(mut self) -> Messages {
        if !self.is_by_hand {
            self.mark_done();
        }
        let refusal = (self.last.is_some() || !self.read.is_empty())
            .then_some("call `mark_done` before `messages`");
        let ledger = Shared::new(self.done.clone());
        let topic = self.consumer.topic_name().into();
        let topic_id = self.consumer.topic_id();
        Messages::new(WholeTopic { group: self, topic, topic_id }, ledger, refusal)
    }
}

impl Commits for Mutex<Offsets> {
    fn done(&self, partition: &TopicPartition, next: Offset) {
        self.lock().unwrap_or_else(PoisonError::into_inner).insert(partition.partition, next);
    }
}

impl Source for WholeTopic {
    fn poll_message(
        &mut self,
        ledger: &mut Ledger,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Message>, Error>> {
        if let Poll::Ready(Some(error)) = self.group.lost.poll_recv(context) {
            ledger.forget_all();
            return Poll::Ready(Err(error));
        }
        if self.group.is_lost {
            return Poll::Ready(Ok(None));
        }
        if !ledger.has_room() {
            return Poll::Pending;
        }
        let next = Pin::new(&mut self.group.consumer).poll_next(context);
        let of = |partition| TopicPartition {
            topic_id: self.topic_id,
            partition,
            topic: Arc::clone(&self.topic),
        };
        while let Some((partition, next)) = self.group.consumer.passed.pop_first() {
            let _ = ledger.admit(Read { partition: of(partition), next, record: None });
        }
        let Some(found) = ready!(next).transpose()? else { return Poll::Ready(Ok(None)) };
        let read = Read {
            partition: of(found.partition),
            next: found.offset.plus(1),
            record: Some(found),
        };
        Poll::Ready(Ok(ledger.admit(read)))
    }

    fn commit(&self) -> Pending {
        Box::pin(ask(self.group.commands.clone(), Command::Commit))
    }

    fn close(self: Box<Self>) -> Pending {
        Box::pin(self.group.close())
    }

    fn take_warnings(&mut self) -> Vec<String> {
        self.group.take_warnings()
    }
}
