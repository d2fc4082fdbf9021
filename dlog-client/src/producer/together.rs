//! [`Deliveries`]: the results of the records of one [`send_all`](super::Producer::send_all).

use super::{Delivered, runtime_ended};
use crate::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use tokio::sync::oneshot;

/// The result of one record.
type Answer = Result<Delivered, Error>;

/// The future of the records of one [`send_all`](super::Producer::send_all). It resolves when all
/// of them are acknowledged or have failed, to their results in the order of the call.
///
/// Dropping the future doesn't cancel the records. Each record's errors are those of
/// [`Delivery`](super::Delivery).
#[derive(Debug)]
#[must_use = "only this tells whether the records were acked"]
pub struct Deliveries {
    answers: oneshot::Receiver<Vec<OnceLock<Answer>>>,
}

impl Future for Deliveries {
    type Output = Vec<Result<Delivered, Error>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answers = ready!(Pin::new(&mut self.answers).poll(context))
            .expect("a call tells when it is dropped");
        let answer =
            |answer: OnceLock<Answer>| answer.into_inner().unwrap_or_else(|| Err(runtime_ended()));
        Poll::Ready(answers.into_iter().map(answer).collect())
    }
}

/// The answers to the records of one call. Each record holds an `Arc` of it until it is settled, or
/// until its runtime ends. When the last `Arc` is dropped, the caller gets the answers.
#[derive(Debug)]
pub(crate) struct Call {
    answers: Vec<OnceLock<Answer>>,
    /// `None` only during the drop.
    caller: Option<oneshot::Sender<Vec<OnceLock<Answer>>>>,
}

impl Call {
    /// A call with `records` records.
    pub(crate) fn new(records: usize) -> (Arc<Call>, Deliveries) {
        let (caller, answers) = oneshot::channel();
        let unanswered = std::iter::repeat_with(OnceLock::new).take(records).collect();
        (Arc::new(Call { answers: unanswered, caller: Some(caller) }), Deliveries { answers })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some(caller) = self.caller.take() {
            // Sending fails only if the caller has dropped its future.
            caller.send(std::mem::take(&mut self.answers)).unwrap_or(());
        }
    }
}

/// The receiver of a record's result.
#[derive(Debug)]
pub(crate) enum Reply {
    /// The record's own future.
    Alone(oneshot::Sender<Answer>),
    /// The call that sent the record, and the record's number in it.
    Together(Arc<Call>, usize),
}

impl Reply {
    pub(crate) fn tell(self, answer: Answer) {
        match self {
            // Sending fails only if the caller has dropped its future.
            Reply::Alone(caller) => caller.send(answer).unwrap_or(()),
            // Each record gets one result.
            Reply::Together(call, number) => call.answers[number].set(answer).unwrap_or(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{ErrorCode, Offset, Outcome};

    #[tokio::test]
    async fn the_last_record_tells_for_all() {
        let (call, mut deliveries) = Call::new(3);
        let mut replies: Vec<Reply> =
            (0..3).map(|number| Reply::Together(call.clone(), number)).collect();
        drop(call);
        let at = |offset| Delivered { partition: 1, offset: Offset(offset) };
        replies.pop().expect("three").tell(Ok(at(9)));
        replies.remove(0).tell(Ok(at(7)));
        assert!(
            std::future::poll_fn(|context| Poll::Ready(Pin::new(&mut deliveries).poll(context)))
                .await
                .is_pending()
        );
        // The runtime of its queue has ended.
        drop(replies);
        let [Ok(first), Err(second), Ok(third)] = &deliveries.await[..] else {
            panic!("in the order given")
        };
        assert_eq!((*first, *third), (at(7), at(9)));
        assert_eq!((second.code(), second.outcome()), (ErrorCode::ShuttingDown, Outcome::Unknown));
    }
}
