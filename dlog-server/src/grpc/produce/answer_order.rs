//! Orders the answers of a produce stream. The answers of one partition are sent in the order of
//! its requests. Answers of different partitions are sent as soon as they are ready.
//!
//! Each partition with requests in flight has a queue: a task that awaits the answers one after the
//! other. The refusal of a request is sent without the queue if no other request of its partition
//! is in flight.

use dlog_core::LogId;
use dlog_protocol::v1::ProduceResponse;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;

/// The future of an answer.
pub type PendingAnswer = Pin<Box<dyn Future<Output = ProduceResponse> + Send>>;

/// Number of queues that are kept before idle ones are removed. Each costs about a kilobyte.
const IDLE_QUEUES_KEPT: usize = 256;

struct PartitionAnswers {
    queue: mpsc::UnboundedSender<PendingAnswer>,
    /// The number of queued answers that weren't sent yet.
    waiting: Arc<AtomicUsize>,
}

/// The queues of one stream. The limit on the connection's bytes in flight also limits the number
/// of queued answers.
///
/// Invariant: a queue is dropped only while it is empty, so a partition never has answers in two
/// queues.
pub struct AnswerOrder {
    by_log: BTreeMap<LogId, PartitionAnswers>,
    answers: mpsc::Sender<Result<ProduceResponse, Status>>,
    tasks: JoinSet<()>,
    sweep_at: usize,
}

impl AnswerOrder {
    pub fn new(answers: mpsc::Sender<Result<ProduceResponse, Status>>) -> AnswerOrder {
        AnswerOrder {
            by_log: BTreeMap::new(),
            answers,
            tasks: JoinSet::new(),
            sweep_at: IDLE_QUEUES_KEPT,
        }
    }

    /// Whether an answer for `log` is still queued.
    pub fn is_busy(&self, log: LogId) -> bool {
        self.by_log
            .get(&log)
            .is_some_and(|partition_answers| partition_answers.waiting.load(Ordering::Acquire) > 0)
    }

    /// Queues an answer behind those of the same log.
    pub fn push(&mut self, log: LogId, answer: PendingAnswer) {
        if !self.by_log.contains_key(&log) && self.by_log.len() >= self.sweep_at {
            self.sweep();
        }
        let partition_answers = self.by_log.entry(log).or_insert_with(|| {
            let (queue, receiver) = mpsc::unbounded_channel();
            let waiting = Arc::new(AtomicUsize::new(0));
            self.tasks.spawn(run(receiver, self.answers.clone(), Arc::clone(&waiting)));
            PartitionAnswers { queue, waiting }
        });
        partition_answers.waiting.fetch_add(1, Ordering::AcqRel);
        // The task ends early only if the client has disconnected, and then the answer isn't
        // needed.
        let _ = partition_answers.queue.send(answer);
    }

    /// Waits until every answer is sent.
    pub async fn finish(&mut self) {
        self.by_log.clear();
        while self.tasks.join_next().await.is_some() {}
    }

    /// Drops idle queues. If most are busy, the next sweep comes only when there are twice as many.
    fn sweep(&mut self) {
        self.by_log
            .retain(|_, partition_answers| partition_answers.waiting.load(Ordering::Acquire) > 0);
        while self.tasks.try_join_next().is_some() {}
        self.sweep_at = IDLE_QUEUES_KEPT.max(self.by_log.len() * 2);
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.by_log.len()
    }
}

async fn run(
    mut queue: mpsc::UnboundedReceiver<PendingAnswer>,
    answers: mpsc::Sender<Result<ProduceResponse, Status>>,
    waiting: Arc<AtomicUsize>,
) {
    while let Some(answer) = queue.recv().await {
        let response = answer.await;
        if answers.send(Ok(response)).await.is_err() {
            return;
        }
        waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    fn answer(id: u64) -> ProduceResponse {
        ProduceResponse { request_id: id, ..ProduceResponse::default() }
    }

    fn pending(id: u64) -> (oneshot::Sender<()>, PendingAnswer) {
        let (release, released) = oneshot::channel();
        let future = async move {
            let _ = released.await;
            answer(id)
        };
        (release, Box::pin(future))
    }

    async fn next(receiver: &mut mpsc::Receiver<Result<ProduceResponse, Status>>) -> u64 {
        receiver.recv().await.expect("an answer comes").expect("no status").request_id
    }

    #[tokio::test]
    async fn a_partition_keeps_its_order_and_waits_for_no_other() {
        let (sender, mut receiver) = mpsc::channel(16);
        let mut answer_order = AnswerOrder::new(sender);
        let (first, one) = pending(1);
        let (second, two) = pending(2);
        let (other, three) = pending(3);
        answer_order.push(LogId(1), one);
        answer_order.push(LogId(1), two);
        answer_order.push(LogId(2), three);
        assert!(
            answer_order.is_busy(LogId(1))
                && answer_order.is_busy(LogId(2))
                && !answer_order.is_busy(LogId(3))
        );
        second.send(()).expect("waits");
        other.send(()).expect("waits");
        assert_eq!(
            next(&mut receiver).await,
            3,
            "the second of log 1 waits for its first, log 2 doesn't"
        );
        first.send(()).expect("waits");
        assert_eq!(next(&mut receiver).await, 1);
        assert_eq!(next(&mut receiver).await, 2);
        answer_order.finish().await;
        assert!(receiver.try_recv().is_err(), "each answer once");
    }

    #[tokio::test]
    async fn finish_waits_for_what_is_in_flight() {
        let (sender, mut receiver) = mpsc::channel(16);
        let mut answer_order = AnswerOrder::new(sender);
        let (release, one) = pending(1);
        answer_order.push(LogId(1), one);
        let mut finish = Box::pin(answer_order.finish());
        tokio::select! {
            biased;
            () = &mut finish => panic!("an answer is still in flight"),
            () = tokio::task::yield_now() => {}
        }
        release.send(()).expect("waits");
        finish.await;
        assert_eq!(next(&mut receiver).await, 1);
    }

    #[tokio::test]
    async fn idle_lanes_go_and_come_back() {
        let (sender, mut receiver) = mpsc::channel(4);
        let mut answer_order = AnswerOrder::new(sender);
        for log in 0..(3 * IDLE_QUEUES_KEPT as u64) {
            answer_order.push(LogId(log), Box::pin(std::future::ready(answer(log))));
            assert_eq!(next(&mut receiver).await, log);
            while answer_order.is_busy(LogId(log)) {
                tokio::task::yield_now().await;
            }
        }
        assert!(answer_order.len() <= IDLE_QUEUES_KEPT, "{} lanes", answer_order.len());
        answer_order.push(LogId(0), Box::pin(std::future::ready(answer(7))));
        assert_eq!(next(&mut receiver).await, 7);
    }

    #[tokio::test]
    async fn a_client_that_is_gone_ends_the_lanes() {
        let (sender, receiver) = mpsc::channel(1);
        let mut answer_order = AnswerOrder::new(sender);
        drop(receiver);
        for id in 0..10 {
            answer_order.push(LogId(1), Box::pin(std::future::ready(answer(id))));
        }
        answer_order.finish().await;
    }
}
