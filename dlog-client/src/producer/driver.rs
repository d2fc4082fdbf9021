//! [`Driver`]: the task around a [`PartitionQueue`]. It passes events to the queue and carries out
//! the queue's outputs, over the links to the nodes.

use super::link::{Link, LinkEvent, SendPermit};
use super::queue::{
    Find, FoundLeader, NewId, Output, PartitionQueue, PartitionQueueOptions, Placed, QueuedRecords,
    Refused, Send,
};
use super::together::Reply;
use super::{Shared, note_first};
use crate::backoff::random_seed;
use crate::clock::TICK;
use crate::deadline::Deadline;
use crate::encryption::Sealer;
use crate::error::Error;
use crate::metadata::Topic;
use dlog_core::transaction::ProducerEpoch;
use dlog_core::{MonotonicTime, Offset, PartitionIndex, Record, TopicId, TopicName};
use dlog_protocol::convert::PRODUCE_TIMEOUT_MS_MAX;
use dlog_protocol::v1::{ProduceRequest, ProduceResponse};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::time::Instant;

/// A message to a queue's task.
#[derive(Debug)]
pub(crate) enum Command {
    Records(Pending),
    /// Answer once every earlier record is acknowledged or has failed.
    Flush(oneshot::Sender<()>),
    /// The records that follow belong to this transaction.
    Begin(OpenTransaction),
}

/// What a queue knows of its transaction.
#[derive(Clone, Debug)]
pub(crate) struct OpenTransaction {
    /// The transactional id.
    pub(crate) id: Arc<str>,
    pub(crate) producer: ProducerEpoch,
    /// The first error of a record. It stops the transaction's queues, and not the producer.
    pub(crate) failure: watch::Sender<Option<Error>>,
    /// Set once the commit is certain, before the next transaction begins.
    pub(crate) is_committed: Arc<AtomicBool>,
}

/// Records of one call on their way to the queue.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) records: VecDeque<Record>,
    pub(crate) deadline: MonotonicTime,
    pub(crate) reply: Reply,
    pub(crate) room: OwnedSemaphorePermit,
}

type Finding =
    Pin<Box<dyn Future<Output = Result<(Arc<Link>, FoundLeader), Error>> + std::marker::Send>>;

/// A queue's permits for a link's window.
#[derive(Default)]
struct Entry {
    /// Permits for the batches that the queue seals in this turn. The driver holds them until the
    /// batches are sent.
    places: Vec<SendPermit>,
    /// A permit that the queue had to wait for.
    given: Option<SendPermit>,
    /// The number of the link for whose permit the queue waits.
    waits_on: Option<u64>,
}

impl Entry {
    /// Whether one more batch may go on the link now. If not, `queue` gets an event when it may.
    fn enter(&mut self, link: &Link, queue: &mpsc::UnboundedSender<LinkEvent>) -> bool {
        if self.waits_on == Some(link.number) {
            return false;
        }
        let place = self.given.take().or_else(|| link.enter(queue));
        self.waits_on = place.is_none().then_some(link.number);
        self.places.extend(place);
        self.waits_on.is_none()
    }
}

/// The task of one partition's queue.
///
/// Invariants: `room` has as many permits as the queue's records cost; `out` has the attempts that
/// may still be answered.
pub(crate) struct Driver {
    shared: Arc<Shared>,
    topic: TopicName,
    topic_id: TopicId,
    partition: PartitionIndex,
    queue: PartitionQueue<Reply>,
    commands: mpsc::UnboundedReceiver<Command>,
    events: mpsc::UnboundedReceiver<LinkEvent>,
    event_sender: mpsc::UnboundedSender<LinkEvent>,
    flushes: Vec<(u64, oneshot::Sender<()>)>,
    room: Option<OwnedSemaphorePermit>,
    /// The link found last.
    link: Option<Arc<Link>>,
    entry: Entry,
    /// The request and its link, by the queue's attempt.
    out: BTreeMap<u64, (Arc<Link>, u64)>,
    finding: Option<Finding>,
    /// The error that stopped the producer or the transaction. It may come from any of their
    /// queues.
    stopped: watch::Receiver<Option<Error>>,
    transaction: Option<OpenTransaction>,
    sealer: Option<Box<Sealer>>,
    /// [`Links::times_throttled`](super::link::Links::times_throttled) at the latest turn.
    times_throttled: u64,
}

impl Driver {
    /// Starts a queue's task. The task ends once the sender is dropped and every record is
    /// acknowledged or has failed. `own_id` says that an earlier queue of this partition used the
    /// shared producer id, so that this queue needs another one.
    pub(crate) fn start(
        shared: Arc<Shared>,
        topic: &Topic,
        partition: PartitionIndex,
        own_id: bool,
    ) -> mpsc::UnboundedSender<Command> {
        let (sender, commands) = mpsc::unbounded_channel();
        let (event_sender, events) = mpsc::unbounded_channel();
        let topic_bytes =
            if topic.max_batch_bytes == 0 { usize::MAX } else { topic.max_batch_bytes };
        let options = &shared.options;
        let overtime =
            if shared.client.has_strict_timeout { Duration::ZERO } else { options.timeout };
        let queue = PartitionQueue::new(PartitionQueueOptions {
            place: format!("{}/{partition}", topic.name),
            codec: options.codec,
            linger: options.linger,
            batch_bytes: options.batch_bytes.min(topic_bytes),
            idempotent: options.idempotent,
            own_id,
            seed: random_seed(),
            stops: shared.stops.then_some(overtime),
        });
        let stopped = shared.stopped.subscribe();
        let sealer = shared
            .encryption
            .clone()
            .map(|keys| Box::new(Sealer::of(keys, topic.name.clone(), partition.0)));
        let driver = Driver {
            times_throttled: shared.links.times_throttled(),
            shared,
            topic: topic.name.clone(),
            topic_id: topic.id,
            partition,
            queue,
            commands,
            events,
            event_sender,
            flushes: Vec::new(),
            room: None,
            link: None,
            entry: Entry::default(),
            out: BTreeMap::new(),
            finding: None,
            stopped,
            transaction: None,
            sealer,
        };
        tokio::spawn(driver.run());
        sender
    }

    async fn run(mut self) {
        let mut closing = false;
        loop {
            let now = self.turn();
            // A commit looks for a failure as soon as its flush is answered.
            match (self.queue.stopped(), &self.transaction) {
                (Some(error), Some(transaction)) => _ = note_first(&transaction.failure, error),
                (Some(error), None) => self.shared.stop(error),
                (None, _) => {}
            }
            self.answer_flushes();
            if self.queue.is_done() {
                return;
            }
            let wake =
                self.queue.wake_at(now).map(|at| self.shared.clock.instant(at.min(now.plus(TICK))));
            // An idle queue, too, forgets its data key in time.
            let wake = wake.or_else(|| self.sealer.as_ref()?.expires().map(Instant::from_std));
            let goes_on = self.queue.stopped().is_none();
            tokio::select! {
                biased;
                // This channel never closes, since the task itself holds a sender.
                Some(events) = self.events.recv() => self.on_event(events),
                error = stopped(&mut self.stopped), if goes_on => self.queue.stop(&error),
                found = found(&mut self.finding) => self.on_found(found),
                command = self.commands.recv(), if !closing => match command {
                    Some(command) => self.take(command),
                    None => {
                        closing = true;
                        self.queue.close();
                    }
                },
                () = sleep_until(wake) => {}
            }
            while let Ok(events) = self.events.try_recv() {
                self.on_event(events);
            }
            while let Ok(command) = self.commands.try_recv() {
                self.take(command);
            }
        }
    }

    /// Runs one turn of the queue, and another one whenever a link turned out to be closed.
    fn turn(&mut self) -> MonotonicTime {
        self.expire_data_key();
        let times = self.shared.links.times_throttled();
        if std::mem::replace(&mut self.times_throttled, times) != times {
            self.queue.wait_until(self.shared.clock.now().plus(self.shared.options.timeout));
        }
        loop {
            if self.link.as_ref().is_some_and(|link| link.is_closed()) {
                self.queue.link_closed();
            }
            let now = self.shared.clock.now();
            let Driver { queue, link, entry, event_sender, .. } = self;
            queue.turn(now, || link.as_ref().is_some_and(|link| entry.enter(link, event_sender)));
            let done = self.carry_out(now);
            // Sent batches are counted by the window itself, and an unused permit goes to another
            // queue.
            self.entry.places.clear();
            self.entry.given = None;
            if done {
                return now;
            }
        }
    }

    fn expire_data_key(&mut self) {
        if let Some(sealer) = &mut self.sealer {
            sealer.expire(std::time::Instant::now());
        }
    }

    fn take(&mut self, command: Command) {
        self.expire_data_key();
        match command {
            Command::Records(pending) => self.give(pending),
            Command::Flush(reply) => self.flushes.push((self.queue.flush(), reply)),
            Command::Begin(transaction) => {
                self.queue.begin_transaction(transaction.producer);
                self.stopped = transaction.failure.subscribe();
                let previous = self.transaction.replace(transaction);
                // Readers never get the numbers of an aborted transaction.
                if let Some(sealer) = &mut self.sealer
                    && previous
                        .is_some_and(|previous| !previous.is_committed.load(Ordering::Acquire))
                {
                    sealer.rotate();
                }
            }
        }
    }

    fn give(&mut self, Pending { mut records, deadline, reply, room }: Pending) {
        let cost = room.num_permits();
        match &mut self.room {
            Some(held) => held.merge(room),
            None => self.room = Some(room),
        }
        // A queue that has stopped refuses the records, so none is sent plain.
        if let Some(sealer) = &mut self.sealer
            && self.queue.stopped().is_none()
            && let Err(error) = records.iter_mut().try_for_each(|it| sealer.seal_checked(it))
        {
            self.queue.stop(&error);
        }
        let now = self.shared.clock.now();
        self.queue.push(now, QueuedRecords { records, cost, deadline, waiter: reply });
    }

    fn answer_flushes(&mut self) {
        let settled = self.queue.settled_below();
        for (_, reply) in self.flushes.extract_if(.., |(number, _)| *number <= settled) {
            reply.send(()).unwrap_or(());
        }
    }

    fn on_found(&mut self, result: Result<(Arc<Link>, FoundLeader), Error>) {
        self.finding = None;
        let result = match result {
            Ok((link, found)) => {
                self.link = Some(link);
                Ok(found)
            }
            Err(error) => Err(self.refused(error)),
        };
        let now = self.shared.clock.now();
        self.queue.found(now, result);
        self.carry_out(now);
    }

    fn on_event(&mut self, events: LinkEvent) {
        match events {
            LinkEvent::Answer { attempt, result } => self.on_answer(attempt, *result),
            LinkEvent::Turn(place) => {
                if self.link.as_ref().is_some_and(|link| place.is_on(link)) {
                    self.entry.given = Some(place);
                    self.entry.waits_on = None;
                }
            }
        }
    }

    fn on_answer(&mut self, attempt: u64, result: Result<ProduceResponse, Error>) {
        self.out.remove(&attempt);
        if !self.queue.awaits(attempt) {
            return;
        }
        let placed = |response: ProduceResponse| Placed {
            first: Offset(response.base_offset),
            last: Offset(response.last_offset),
        };
        let result = result.map(placed).map_err(|error| self.refused(error));
        let now = self.shared.clock.now();
        self.queue.answered(now, attempt, result);
        self.carry_out(now);
    }

    /// Caches the leader that the error names, if any, and passes the error on.
    fn refused(&self, error: Error) -> Refused {
        let hinted = self.shared.client.take_hint(&self.topic, self.partition, &error);
        Refused { error, hinted }
    }

    /// Carries out the queue's outputs. Returns `false` if a link had closed, so that the queue
    /// needs another turn.
    fn carry_out(&mut self, now: MonotonicTime) -> bool {
        let mut unsent = Vec::new();
        let mut ended = None;
        for output in self.queue.outputs() {
            match output {
                Output::Tell(reply, result) => {
                    if let Err(error) = &result {
                        self.shared.count_failures(error, reply.records());
                    }
                    reply.tell(self.partition.0, result);
                }
                Output::Release(bytes) => {
                    drop(self.room.as_mut().and_then(|room| room.split(bytes)))
                }
                Output::Find(find) => {
                    // The previous leader has lost its leadership, or doesn't answer.
                    if let Some(link) = self.link.as_ref()
                        && find.stale_since.is_some()
                    {
                        self.shared.client.ask_others(link.node);
                    }
                    self.finding = Some(self.find(&find));
                }
                Output::Send(send) => {
                    let attempt = send.attempt;
                    if let Err(error) = self.send(send) {
                        unsent.push(attempt);
                        ended = Some(error);
                    }
                }
                Output::Abandon(attempt) => {
                    if let Some((link, request_id)) = self.out.remove(&attempt) {
                        link.abandon(request_id);
                    }
                }
            }
        }
        let Some(error) = ended else { return true };
        let refused = self.refused(error);
        self.queue.unsent(now, &unsent, refused);
        false
    }

    fn send(&mut self, send: Send) -> Result<(), Error> {
        let link = self.link.clone().expect("a lane sends only on a link that was found");
        let request = ProduceRequest {
            request_id: self.shared.links.next_request_id(),
            topic: Some(Shared::selector(self.topic_id)),
            partition: self.partition.0,
            batch: send.batch,
            acks: self.shared.options.acks.to_message(),
            timeout_ms: (send.within.as_millis() as u32).clamp(1, PRODUCE_TIMEOUT_MS_MAX),
            transactional_id: self
                .transaction
                .as_ref()
                .map(|open| open.id.to_string())
                .unwrap_or_default(),
            accepts_throttled: true,
        };
        let request_id = request.request_id;
        link.submit(request, send.attempt, &self.event_sender)?;
        self.out.insert(send.attempt, (link, request_id));
        Ok(())
    }

    fn find(&self, find: &Find) -> Finding {
        let shared = self.shared.clone();
        let topic = self.topic.clone();
        let topic_id = self.topic_id;
        let partition = self.partition;
        let id = find.id;
        let stale = find.stale_since.map(|at| shared.clock.instant(at));
        let deadline = Deadline::at(shared.clock.instant(find.deadline));
        Box::pin(async move {
            let node = shared.client.leader(&topic, topic_id, partition, stale, deadline).await?;
            let link = shared.links.get(&node, deadline).await?;
            let id = match id {
                None => None,
                Some(NewId::Shared) => Some(shared.shared_id(deadline).await?),
                Some(NewId::Own) => Some(shared.new_id(deadline).await?),
            };
            let found = FoundLeader { link: link.number, node: link.node, id };
            Ok((link, found))
        })
    }
}

/// The result of a search for the leader. Never returns if no search is running.
async fn found(finding: &mut Option<Finding>) -> Result<(Arc<Link>, FoundLeader), Error> {
    match finding {
        Some(finding) => finding.await,
        None => std::future::pending().await,
    }
}

/// Waits for the error that stops the producer or the transaction.
async fn stopped(stopped: &mut watch::Receiver<Option<Error>>) -> Error {
    let error = stopped.wait_for(Option::is_some).await.ok().and_then(|error| error.clone());
    match error {
        Some(error) => error,
        None => std::future::pending().await,
    }
}

async fn sleep_until(wake: Option<Instant>) {
    match wake {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
