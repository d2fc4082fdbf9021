//! [`Deliveries`]: the results of the records of one call, batch by batch.

use super::queue::Caller;
use super::{Delivered, runtime_ended};
use crate::error::Error;
use dlog_core::Offset;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};

/// The result of those records of a call that were in one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BatchResult {
    /// The batch's partition.
    pub partition: u32,
    /// The places of the records in the call, in rising order, from 0.
    pub places: Vec<usize>,
    /// The offset of the first of them, which the others follow without a gap. The errors are those
    /// of [`Delivery`](super::Delivery).
    pub first_offset: Result<Offset, Error>,
}

/// The future of the records of one [`send_all`](super::Producer::send_all) or
/// [`send_some`](super::Producer::send_some). It resolves when all of them are acknowledged or have
/// failed, to their results in the order of the call. [`Deliveries::next_batch`] costs less.
///
/// Dropping the future doesn't cancel the records. Each record's errors are those of
/// [`Delivery`](super::Delivery).
#[derive(Debug)]
#[must_use = "only this tells whether the records were acked"]
pub struct Deliveries {
    records: usize,
    results: mpsc::UnboundedReceiver<BatchResult>,
    /// The results that a poll of the future has received.
    received: VecDeque<BatchResult>,
}

impl Deliveries {
    /// For a call with so many records. The results end when all senders are dropped.
    pub(super) fn new(records: usize) -> (mpsc::UnboundedSender<BatchResult>, Deliveries) {
        let (sender, results) = mpsc::unbounded_channel();
        (sender, Deliveries { records, results, received: VecDeque::new() })
    }

    /// The next result that is known, of any partition; `None` once each record had one. The future
    /// leaves out the records whose results this has returned. Safe to cancel.
    pub async fn next_batch(&mut self) -> Option<BatchResult> {
        match self.received.pop_front() {
            None => self.results.recv().await,
            received => received,
        }
    }
}

impl Future for Deliveries {
    type Output = Vec<Result<Delivered, Error>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        while let Some(result) = ready!(self.results.poll_recv(context)) {
            self.received.push_back(result);
        }
        let mut each = vec![None; self.records];
        for BatchResult { partition, places, first_offset } in self.received.drain(..) {
            for (number, place) in (0..).zip(places) {
                let delivered = |first: Offset| Delivered { partition, offset: first.plus(number) };
                each[place] = Some(first_offset.clone().map(delivered));
            }
        }
        Poll::Ready(each.into_iter().flatten().collect())
    }
}

/// The receiver of the result of consecutive records of a partition.
#[derive(Debug)]
pub(crate) enum Reply {
    /// One record's own future.
    Alone(oneshot::Sender<Result<Delivered, Error>>),
    Together(Part),
}

/// Some records of a call. If it is dropped without a result, its runtime has ended.
#[derive(Debug)]
pub(crate) struct Part {
    pub(super) call: mpsc::UnboundedSender<BatchResult>,
    pub(super) partition: u32,
    pub(super) places: VecDeque<usize>,
}

impl Part {
    fn tell(&mut self, first_offset: Result<Offset, Error>) {
        let places = std::mem::take(&mut self.places).into();
        // Sending fails only if the caller has dropped its future.
        let _ = self.call.send(BatchResult { partition: self.partition, places, first_offset });
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        if !self.places.is_empty() {
            self.tell(Err(runtime_ended()));
        }
    }
}

impl Reply {
    pub(crate) fn records(&self) -> usize {
        match self {
            Reply::Alone(_) => 1,
            Reply::Together(part) => part.places.len(),
        }
    }

    pub(crate) fn tell(self, partition: u32, first_offset: Result<Offset, Error>) {
        match self {
            Reply::Alone(caller) => {
                // Sending fails only if the caller has dropped its future.
                let _ = caller.send(first_offset.map(|offset| Delivered { partition, offset }));
            }
            Reply::Together(mut part) => part.tell(first_offset),
        }
    }
}

impl Caller for Reply {
    fn split_front(&mut self, count: usize) -> Reply {
        let Reply::Together(part) = self else { unreachable!("one record is never split") };
        let places = part.places.drain(..count).collect();
        Reply::Together(Part { call: part.call.clone(), partition: part.partition, places })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{ErrorCode, Outcome};

    #[tokio::test]
    async fn each_record_gets_one_result_in_the_order_of_the_call() {
        let (call, mut deliveries) = Deliveries::new(5);
        let [mut even, odd] = [(0, &[0, 2, 4][..]), (1, &[1, 3])].map(|(partition, places)| {
            let places = places.iter().copied().collect();
            Reply::Together(Part { call: call.clone(), partition, places })
        });
        drop(call);
        even.split_front(1).tell(0, Ok(Offset(3)));
        let first = BatchResult { partition: 0, places: vec![0], first_offset: Ok(Offset(3)) };
        assert_eq!(deliveries.next_batch().await, Some(first));
        even.tell(0, Ok(Offset(7)));
        // The runtime of its queue has ended.
        drop(odd);
        let [Err(lost), Ok(third), Err(_), Ok(fifth)] = &deliveries.await[..] else {
            panic!("in the order given")
        };
        assert_eq!([third.offset, fifth.offset], [Offset(7), Offset(8)]);
        assert_eq!((lost.code(), lost.outcome()), (ErrorCode::ShuttingDown, Outcome::Unknown));
    }
}
