//! [`Link`]: one produce stream to one node, shared by the queues of all partitions that this node
//! leads.

use crate::client::Client;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::NodeInfo;
use crate::producer::window::Window;
use dlog_core::{ErrorCode, ErrorDetail, NodeId, Stage};
use dlog_protocol::v1::{ProduceRequest, ProduceResponse};
use dlog_protocol::{services, status};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

/// The longest wait for a node to take a stream.
const OPENING: Duration = Duration::from_secs(2);

/// An event of a link for a queue.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// The result of one request.
    Answer {
        /// The queue's number of the attempt.
        attempt: u64,
        /// The node's answer, or the reason why there is none.
        result: Box<Result<ProduceResponse, Error>>,
    },
    /// It is this queue's turn to send a batch.
    Turn(SendPermit),
}

/// The event channel of a queue.
type PartitionQueue = mpsc::UnboundedSender<LinkEvent>;

/// A permit to send one batch within a link's window. When it is dropped, the next waiting queue
/// gets its turn.
#[derive(Debug)]
pub(crate) struct SendPermit(Arc<Mutex<Waiting>>);

impl SendPermit {
    /// Whether the permit belongs to this link.
    pub(crate) fn is_on(&self, link: &Link) -> bool {
        Arc::ptr_eq(&self.0, &link.waiting)
    }
}

impl Drop for SendPermit {
    fn drop(&mut self) {
        lock(&self.0).window.leave(Window::cost(0));
        next_turns(&self.0);
    }
}

/// A produce stream to one node. The stream ends when the last reference to the link is dropped.
///
/// The queue of requests has no limit of its own: the producer limits the bytes of all records that
/// aren't acknowledged.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) node: NodeId,
    /// Where it was opened. If the node has moved, another one may be answering there.
    address: String,
    /// Unique among the links of a producer.
    pub(crate) number: u64,
    requests: mpsc::UnboundedSender<ProduceRequest>,
    waiting: Arc<Mutex<Waiting>>,
}

/// The queues that wait for answers or for permits.
///
/// Invariants: once `closed` is set, no request is added, and every waiting queue has got an event;
/// the window contains the cost of every request in `requests` and of every [`SendPermit`].
#[derive(Debug, Default)]
struct Waiting {
    closed: Option<Error>,
    /// The waiting requests, by number.
    requests: BTreeMap<u64, Waiter>,
    window: Window,
    /// Queues that wait for their turn, first come first served.
    turns: VecDeque<PartitionQueue>,
}

impl Waiting {
    /// Whether a queue can continue at once. On a closed link it can, since it has to look for
    /// another link.
    fn has_room(&self) -> bool {
        self.closed.is_some() || self.window.has_room()
    }
}

/// A queue that waits for a response.
#[derive(Debug)]
struct Waiter {
    queue: PartitionQueue,
    /// The queue's number of the attempt.
    attempt: u64,
    cost: usize,
    sent: Instant,
}

/// The link to one node. The slot is locked while the link is opened, so that all queues share one
/// attempt.
type Slot = tokio::sync::Mutex<Option<Arc<Link>>>;

/// The links of a producer, one for each node.
#[derive(Debug)]
pub(crate) struct Links {
    client: Client,
    /// The largest batch, in bytes.
    batch_bytes: usize,
    /// The next number of a link or a request.
    numbers: AtomicU64,
    /// How often a node has said that requests wait for the quota.
    throttled: Arc<AtomicU64>,
    open: Mutex<BTreeMap<NodeId, Arc<Slot>>>,
}

impl Links {
    /// Links for batches of up to `batch_bytes` bytes.
    pub(crate) fn new(client: Client, batch_bytes: usize) -> Links {
        Links {
            client,
            batch_bytes,
            numbers: AtomicU64::new(1),
            throttled: Arc::default(),
            open: Mutex::default(),
        }
    }

    /// A number that rises while a quota holds the producer back.
    pub(crate) fn times_throttled(&self) -> u64 {
        self.throttled.load(Ordering::Relaxed)
    }

    /// The next request id, unique in this producer.
    pub(crate) fn next_request_id(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// The link to a node, opened now if there is no open one to its present address. After an
    /// error, no request was sent.
    pub(crate) async fn get(
        &self,
        node: &NodeInfo,
        deadline: Deadline,
    ) -> Result<Arc<Link>, Error> {
        let slot = self
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(node.id)
            .or_default()
            .clone();
        let mut slot = slot.lock().await;
        if let Some(link) =
            slot.as_ref().filter(|link| !link.is_closed() && link.address == node.address)
        {
            return Ok(link.clone());
        }
        let link = Arc::new(self.open(node, deadline).await?);
        *slot = Some(link.clone());
        Ok(link)
    }

    async fn open(&self, node: &NodeInfo, deadline: Deadline) -> Result<Link, Error> {
        let within = deadline.remaining(OPENING);
        let connection =
            self.client.connections().get(&node.address, Deadline::after(within)).await?;
        let (requests, receiver) = mpsc::unbounded_channel();
        let request = self.client.request(UnboundedReceiverStream::new(receiver));
        let mut service = services::log_client(connection.channel.clone());
        let result = tokio::time::timeout(within, service.produce(request)).await;
        let failed = match result {
            Ok(Ok(response)) => {
                let window = Window::new(self.batch_bytes);
                let waiting = Arc::new(Mutex::new(Waiting { window, ..Waiting::default() }));
                let number = self.numbers.fetch_add(1, Ordering::Relaxed);
                let link = Link {
                    node: node.id,
                    address: node.address.clone(),
                    number,
                    requests,
                    waiting: waiting.clone(),
                };
                let reader = Reader {
                    client: self.client.clone(),
                    connection,
                    waiting,
                    name: node.name.clone(),
                    throttled: Arc::clone(&self.throttled),
                };
                tokio::spawn(reader.run(response.into_inner()));
                return Ok(link);
            }
            Ok(Err(failure)) => status::from_status(&failure),
            Err(_) => {
                let message = format!("{} took no produce stream within {within:?}", node.address);
                ErrorDetail::rejected(ErrorCode::Timeout, Stage::Connection, message)
            }
        };
        if failed.stage == Stage::Connection {
            self.client.connections().forget(&connection).await;
        }
        // No request was on the stream yet.
        Err(Error::new(ErrorDetail { outcome: dlog_core::Outcome::Rejected, ..failed }))
    }
}

impl Link {
    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.waiting).closed.is_some()
    }

    /// A permit for one batch, if the window has room now. If not, `queue` gets an event when its
    /// turn has come.
    pub(crate) fn enter(&self, queue: &PartitionQueue) -> Option<SendPermit> {
        let mut waiting = lock(&self.waiting);
        if !waiting.turns.is_empty() || !waiting.has_room() {
            waiting.turns.push_back(queue.clone());
            return None;
        }
        waiting.window.enter(Window::cost(0));
        Some(SendPermit(self.waiting.clone()))
    }

    /// Sends a request. `queue` gets the answer as the result of its `attempt`, or an error if the
    /// stream ends first. The caller can drop the batch's permit afterwards. A batch that is sent
    /// again needs no permit.
    ///
    /// # Errors
    /// The error with which the stream has ended. The request was not sent.
    pub(crate) fn submit(
        &self,
        request: ProduceRequest,
        attempt: u64,
        queue: &PartitionQueue,
    ) -> Result<(), Error> {
        let mut waiting = lock(&self.waiting);
        if let Some(error) = &waiting.closed {
            return Err(error.clone());
        }
        let request_id = request.request_id;
        let cost = Window::cost(request.batch.len());
        if self.requests.send(request).is_err() {
            let message = "the produce stream has ended";
            return Err(Error::new(ErrorDetail::rejected(
                ErrorCode::Unavailable,
                Stage::Connection,
                message,
            )));
        }
        waiting.window.enter(cost);
        waiting.requests.insert(
            request_id,
            Waiter { queue: queue.clone(), attempt, cost, sent: Instant::now() },
        );
        Ok(())
    }

    /// Forgets a request whose answer the queue doesn't need.
    pub(crate) fn abandon(&self, request_id: u64) {
        let mut waiting = lock(&self.waiting);
        if let Some(waiter) = waiting.requests.remove(&request_id) {
            waiting.window.leave(waiter.cost);
        }
        drop(waiting);
        next_turns(&self.waiting);
    }
}

fn lock(waiting: &Mutex<Waiting>) -> MutexGuard<'_, Waiting> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Gives permits to the next queues, as far as there is room.
fn next_turns(shared: &Arc<Mutex<Waiting>>) {
    loop {
        let mut waiting = lock(shared);
        let next = if waiting.has_room() { waiting.turns.pop_front() } else { None };
        let Some(queue) = next else { return };
        // Skip queues that have ended. Dropping a permit that such a queue can't receive would call
        // this function again, one level deeper for each of them.
        if !queue.is_closed() {
            waiting.window.enter(Window::cost(0));
            drop(waiting);
            queue.send(LinkEvent::Turn(SendPermit(shared.clone()))).unwrap_or(());
        }
    }
}

/// Passes answers to the queues until the stream ends.
struct Reader {
    client: Client,
    connection: Connection,
    waiting: Arc<Mutex<Waiting>>,
    name: String,
    throttled: Arc<AtomicU64>,
}

impl Reader {
    async fn run(self, mut answers: Streaming<ProduceResponse>) {
        let error = loop {
            match answers.message().await {
                Ok(Some(response)) if response.throttled => self.note_throttled(),
                Ok(Some(response)) => self.hand_over(response),
                Ok(None) => {
                    let message = "the node ended the produce stream";
                    break ErrorDetail::unknown(ErrorCode::Unavailable, Stage::Connection, message);
                }
                Err(failure) => break self.client.of_open_stream(status::from_status(&failure)),
            }
        };
        if error.stage == Stage::Connection {
            self.client.connections().forget(&self.connection).await;
        }
        let node = error.node.clone().unwrap_or_else(|| self.name.clone());
        self.close(Error::new(error.with_node(node)));
    }

    fn note_throttled(&self) {
        if !lock(&self.waiting).requests.is_empty() {
            self.throttled.fetch_add(1, Ordering::Relaxed);
            crate::quota::warn();
        }
    }

    fn hand_over(&self, mut response: ProduceResponse) {
        let mut waiting = lock(&self.waiting);
        let Some(waiter) = waiting.requests.remove(&response.request_id) else { return };
        waiting.window.answered(waiter.cost, waiter.sent.elapsed());
        waiting.window.leave(waiter.cost);
        drop(waiting);
        next_turns(&self.waiting);
        let result = match response.error.take() {
            None => Ok(response),
            Some(error) => Err(Error::new(self.client.of_open_stream(status::from_message(error)))),
        };
        tell(&waiter.queue, waiter.attempt, result);
    }

    /// Closes the link. Each waiting queue gets an error with outcome unknown.
    fn close(&self, error: Error) {
        let mut waiting = lock(&self.waiting);
        let requests = std::mem::take(&mut waiting.requests);
        let cost = requests.values().map(|waiter| waiter.cost).sum();
        waiting.window.leave(cost);
        // Later requests will not be sent, so their outcome is rejected.
        waiting.closed = Some(error.clone().with_outcome(dlog_core::Outcome::Rejected));
        drop(waiting);
        for waiter in requests.into_values() {
            let error = error.clone().with_outcome(dlog_core::Outcome::Unknown);
            tell(&waiter.queue, waiter.attempt, Err(error));
        }
        next_turns(&self.waiting);
    }

    fn is_closed(&self) -> bool {
        lock(&self.waiting).closed.is_some()
    }
}

fn tell(queue: &PartitionQueue, attempt: u64, result: Result<ProduceResponse, Error>) {
    // Sending fails only if the queue has ended, and then it needs no answer.
    queue.send(LinkEvent::Answer { attempt, result: Box::new(result) }).unwrap_or(());
}

/// When the runtime shuts down, it drops this task before `run` can close the link.
impl Drop for Reader {
    fn drop(&mut self) {
        if !self.is_closed() {
            let message = "the runtime of the produce stream has ended";
            self.close(Error::new(ErrorDetail::unknown(
                ErrorCode::Unavailable,
                Stage::Connection,
                message,
            )));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Lanes {
        link: Link,
        /// The requests that were sent.
        requests: mpsc::UnboundedReceiver<ProduceRequest>,
    }

    impl Lanes {
        /// A link whose window is full with requests 1, 2 and so on.
        fn full() -> (Lanes, u64) {
            let (requests, receiver) = mpsc::unbounded_channel();
            let link = Link {
                node: NodeId(1),
                address: String::new(),
                number: 1,
                requests,
                waiting: Arc::default(),
            };
            let (queue, _told) = mpsc::unbounded_channel();
            let mut count = 0;
            while let Some(place) = link.enter(&queue) {
                count += 1;
                let request = ProduceRequest { request_id: count, ..ProduceRequest::default() };
                link.submit(request, count, &queue).expect("it is open");
                drop(place);
            }
            // The queue that filled it was the first that had to wait.
            lock(&link.waiting).turns.clear();
            (Lanes { link, requests: receiver }, count)
        }

        /// A queue that waits for its turn.
        fn waits(&self) -> mpsc::UnboundedReceiver<LinkEvent> {
            let (queue, events) = mpsc::unbounded_channel();
            assert!(self.link.enter(&queue).is_none(), "there is no room");
            events
        }
    }

    fn turn(events: &mut mpsc::UnboundedReceiver<LinkEvent>) -> Option<SendPermit> {
        match events.try_recv() {
            Ok(LinkEvent::Turn(place)) => Some(place),
            _ => None,
        }
    }

    #[test]
    fn lanes_have_their_turns_in_the_order_in_which_they_asked() {
        let (queues, count) = Lanes::full();
        assert_eq!(count, 32, "what may wait at a node");
        let (mut first, ended, mut third) = (queues.waits(), queues.waits(), queues.waits());
        assert!(turn(&mut first).is_none());
        queues.link.abandon(1);
        let place = turn(&mut first).expect("there is room for one");
        assert!(place.is_on(&queues.link) && turn(&mut third).is_none());
        // An unused permit goes to the next queue that is still running.
        drop(ended);
        drop(place);
        let place = turn(&mut third).expect("the second has ended");
        let request = ProduceRequest { request_id: 99, ..ProduceRequest::default() };
        let (queue, _told) = mpsc::unbounded_channel();
        queues.link.submit(request, 1, &queue).expect("it is open");
        drop(place);
        assert!(!lock(&queues.link.waiting).window.has_room(), "it took the place");
        assert_eq!(queues.requests.len(), count as usize + 1);
    }
}
