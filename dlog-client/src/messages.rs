//! [`Messages`]: a group's records, each with a handle that says when it is finished.

mod ledger;
mod message;

pub(crate) use ledger::{Commits, Ledger, Shared};
pub use message::Message;

use crate::consumed::{ConsumedRecord, TopicPartition};
use crate::error::Error;
use dlog_core::{ErrorCode, Offset};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio_stream::Stream;

/// How long the end of a stream waits while no message is finished. It is short, because a program
/// that collects batches finishes the last one only after the end.
const QUIET_AT_END: Duration = Duration::from_secs(2);

pub(crate) type Pending = Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>;

/// A partition's progress: the next offset, and the record before it unless that is left out.
pub(crate) struct Read {
    pub(crate) partition: TopicPartition,
    pub(crate) next: Offset,
    pub(crate) record: Option<ConsumedRecord>,
}

/// The consumer behind a stream of messages. Dropping it commits, and leaves the group.
pub(crate) trait Source: Send {
    /// The next message. It reads only while the ledger has room.
    fn poll_message(
        &mut self,
        ledger: &mut Ledger,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Message>, Error>>;
    fn commit(&self) -> Pending;
    fn close(self: Box<Self>) -> Pending;
    fn take_warnings(&mut self) -> Vec<String>;
}

enum Stage {
    Reading,
    /// All is read, or the stream was refused. It ends with this future.
    Ending(Pending),
    Ended,
}

/// A stream of records that a program may handle in any order, and many at once. Get one from
/// [`SharedConsumer::messages`](crate::SharedConsumer::messages) or
/// [`GroupConsumer::messages`](crate::GroupConsumer::messages).
///
/// A partition's offset is committed only up to its first message without [`Message::done`]. So
/// every record is finished at least once, whenever the program dies.
///
/// Dropping the stream does in the background what [`Messages::close`] does, as long as the runtime
/// lives.
#[must_use = "a stream reads nothing until it is polled"]
pub struct Messages {
    /// `None` only once it is closed.
    source: Option<Box<dyn Source>>,
    ledger: Arc<Shared>,
    stage: Stage,
}

impl Messages {
    /// A stream that returns the error `refusal`, if there is one, and nothing else.
    pub(crate) fn new(
        source: impl Source + 'static,
        ledger: Arc<Shared>,
        refusal: Option<&str>,
    ) -> Messages {
        let refusal = refusal.map(|why| Err(Error::rejected(ErrorCode::InvalidArgument, why)));
        let stage = refusal
            .map_or(Stage::Reading, |error| Stage::Ending(Box::pin(std::future::ready(error))));
        Messages { source: Some(Box::new(source)), ledger, stage }
    }

    /// Sets how many messages may be unfinished, and how many bytes of keys, values and headers
    /// they may have. At either limit the stream waits. One message is always allowed. Default:
    /// 10,000 and 64 MiB.
    pub fn with_limits(self, messages: usize, bytes: usize) -> Messages {
        self.ledger.lock().set_limits(messages, bytes);
        self
    }

    /// Sets how long unfinished messages may hold up [`Messages::close`], and a partition that goes
    /// to another member. After that time, others get them again. Default: 20 s.
    pub fn with_grace(self, grace: Duration) -> Messages {
        self.ledger.lock().grace = grace;
        self
    }

    /// The next message; `None` after the last, and after an error. Safe to cancel.
    ///
    /// Before a stream without `follow` ends, it waits as long as messages are being finished, and
    /// commits.
    ///
    /// # Errors
    /// Those of the consumer's own `next`. `invalid_argument`, with its topic, partition and
    /// offset, if a message was dropped without [`Message::done`].
    pub async fn next(&mut self) -> Option<Result<Message, Error>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// As [`Consumer::take_warnings`](crate::Consumer::take_warnings).
    pub fn take_warnings(&mut self) -> Vec<String> {
        self.source.as_mut().map(|source| source.take_warnings()).unwrap_or_default()
    }

    /// Waits for unfinished messages, but no longer than the [grace](Messages::with_grace). Then it
    /// commits what is finished, and leaves the group.
    ///
    /// # Errors
    /// Those of the consumer's own `close`; `timeout` if messages are still unfinished; and the
    /// error of a dropped message that the stream hasn't returned. It leaves the group in any case.
    pub async fn close(mut self) -> Result<(), Error> {
        let source = self.source.take().expect("only this and `drop` take it");
        leave(source, Arc::clone(&self.ledger)).await
    }
}

async fn leave(source: Box<dyn Source>, ledger: Arc<Shared>) -> Result<(), Error> {
    let grace = ledger.lock().grace;
    let _ = tokio::time::timeout(grace, ledger.all_finished()).await;
    let unfinished = ledger.lock().close();
    source.close().await.and(unfinished)
}

/// Adapters drop a stream as soon as it ends, and many programs end soon after.
async fn commit_at_end(ledger: Arc<Shared>, commit: Pending) -> Result<(), Error> {
    loop {
        let before = ledger.lock().held();
        if tokio::time::timeout(QUIET_AT_END, ledger.all_finished()).await.is_ok()
            || ledger.lock().held() == before
        {
            break;
        }
    }
    let dropped = ledger.lock().take_dropped();
    commit.await.and(dropped)
}

impl Stream for Messages {
    type Item = Result<Message, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            let end = match (&mut this.stage, &mut this.source) {
                (Stage::Ending(end), _) => ready!(end.as_mut().poll(context)),
                (Stage::Reading, Some(source)) => {
                    let mut ledger = this.ledger.lock();
                    let next = match ledger.take_dropped() {
                        Ok(()) => source.poll_message(&mut ledger, context),
                        Err(error) => Poll::Ready(Err(error)),
                    };
                    if next.is_pending() {
                        ledger.wake_later(context.waker());
                    }
                    match ready!(next) {
                        Ok(Some(message)) => return Poll::Ready(Some(Ok(message))),
                        Ok(None) => {
                            let end = commit_at_end(Arc::clone(&this.ledger), source.commit());
                            this.stage = Stage::Ending(Box::pin(end));
                            continue;
                        }
                        Err(error) => Err(error),
                    }
                }
                _ => Ok(()),
            };
            this.stage = Stage::Ended;
            return Poll::Ready(end.err().map(Err));
        }
    }
}

impl Drop for Messages {
    fn drop(&mut self) {
        if let (Some(source), Ok(runtime)) =
            (self.source.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(leave(source, Arc::clone(&self.ledger)));
        }
    }
}

impl fmt::Debug for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Messages")
            .field("unfinished", &self.ledger.lock().held())
            .finish_non_exhaustive()
    }
}
