//! [`Producer`]: sends records, and returns their partitions and offsets.
//!
//! Each partition has a *queue*. It makes batches of the queued records and sends them in order to
//! the partition's leader. If the leader fails, it sends the same bytes in the same order to the
//! next one. All queues of one leader share one stream, and take turns on it while the leader is
//! busy. The bytes of unacknowledged records are limited: at the limit, `send` waits.

mod driver;
mod encrypting;
mod finishing;
mod in_flight;
mod link;
mod many;
pub(crate) mod queue;
mod together;
pub(crate) mod transactional;
mod window;

use crate::admin::topic_name;
use crate::backoff::random_seed;
use crate::client::Client;
use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::encryption::Encryption;
use crate::error::Error;
use crate::metadata::Topic;
use crate::partitioner::Sticky;
use dlog_core::TopicId;
use dlog_core::limits::{BATCH_BYTES_MAX, BATCH_BYTES_MIN, KIB, MIB};
use dlog_core::{
    Codec, ErrorCode, ErrorDetail, MonotonicTime, Offset, Outcome, PartitionIndex, ProducerId,
    Record, Stage, TimestampMs, TopicName,
};
use dlog_protocol::Acks;
use dlog_protocol::convert::PRODUCE_TIMEOUT_MS_MAX;
use driver::{Command, Driver, Pending};
pub use finishing::Undelivered;
use link::Links;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use together::Reply;
pub use together::{BatchResult, Deliveries};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

/// Bytes that a queued record costs in addition to its own, for its entries in the queue and in a
/// batch. This cost limits the number of empty records in the queue.
const RECORD_COST_BYTES: usize = 128;

/// Durability, batching and memory limit of a producer. The defaults wait for a majority of the
/// replicas, and write each record once even if it is sent again.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// Which replicas must have a record on disk before it is acknowledged. Default:
    /// [`Acks::Quorum`]. With [`Acks::Leader`], a change of leader can lose acknowledged records.
    pub acks: Acks,
    /// How batches are compressed. They stay compressed on disk, and consumers decompress them.
    /// Default: none.
    pub codec: Codec,
    /// How long a record may wait for others to share its batch. Default 0: a record is sent at
    /// once if no batch of its partition is in flight. Records that queue while a batch is in
    /// flight form the next batch. That batch is sent when the first is acknowledged, or when as
    /// many bytes have queued as the first has. Whatever the linger, partitions take turns while
    /// their leader's node is busy, so that their batches become larger and not more numerous.
    pub linger: Duration,
    /// The size in bytes at which a batch is sent, even if others are in flight. Default 256 KiB;
    /// also limited by the topic's `max.batch.bytes`.
    pub batch_bytes: usize,
    /// Whether the leader appends a batch only once even if the producer sends it again. Default:
    /// yes. Otherwise a batch whose outcome is unknown is not sent again, and each partition has at
    /// most one batch in flight.
    pub idempotent: bool,
    /// The maximum bytes of records that are queued or in flight. Each record counts 128 bytes more
    /// than its own. At the limit, `send` waits for capacity. A record that is larger than the
    /// limit takes all of it. Default 32 MiB; at least [`batch_bytes`](Self::batch_bytes), at most
    /// 4 GiB.
    pub in_flight_bytes: usize,
    /// The longest time from `send` to the acknowledgement, including retries. Default 10 s, at
    /// most 10 minutes.
    pub timeout: Duration,
    /// Whether to create a missing topic, on nodes whose configuration allows that. Default: no.
    pub create_missing: bool,
}

impl Default for ProducerOptions {
    fn default() -> ProducerOptions {
        ProducerOptions {
            acks: Acks::Quorum,
            codec: Codec::None,
            linger: Duration::ZERO,
            batch_bytes: 256 * KIB,
            idempotent: true,
            in_flight_bytes: 32 * MIB,
            timeout: Duration::from_secs(10),
            create_missing: false,
        }
    }
}

impl ProducerOptions {
    fn check(&self) -> Result<(), Error> {
        let refuse = |message: String| Err(Error::rejected(ErrorCode::InvalidArgument, message));
        if !(BATCH_BYTES_MIN..=BATCH_BYTES_MAX).contains(&self.batch_bytes) {
            return refuse(format!(
                "batch bytes are {}, {BATCH_BYTES_MIN} to {BATCH_BYTES_MAX} are allowed",
                self.batch_bytes
            ));
        }
        let longest = Duration::from_millis(u64::from(PRODUCE_TIMEOUT_MS_MAX));
        if self.timeout.is_zero() || self.timeout > longest {
            return refuse(format!(
                "the timeout is {:?}, at most {longest:?} is allowed, and not 0",
                self.timeout
            ));
        }
        if self.in_flight_bytes < self.batch_bytes || self.in_flight_bytes > u32::MAX as usize {
            return refuse(format!(
                "in-flight bytes are {}, one batch to 4 GiB are allowed",
                self.in_flight_bytes
            ));
        }
        Ok(())
    }
}

/// Appends records to topics. It batches them by partition, and retries when a leader fails.
/// Cloning is cheap; clones share the queues and the memory limit.
///
/// *Back-pressure*: [`ProducerOptions::in_flight_bytes`] limits the bytes of unacknowledged
/// records, for all partitions together. If there is no capacity, [`Producer::send`] waits, and
/// waiting calls get capacity in their order. The producer drops no record, and buffers none beyond
/// the limit.
///
/// *Shutdown*: [`Producer::flush`] waits until all earlier records are acknowledged or have failed.
/// [`Producer::close`] also refuses later records. After the last clone is dropped, the queued
/// records are still sent, within their deadlines, as long as the runtime lives. When the runtime
/// ends, records that aren't acknowledged may be lost, so flush before the end of `main`.
#[derive(Clone, Debug)]
pub struct Producer {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    shared: Arc<Shared>,
    queues: Mutex<BTreeMap<(TopicId, PartitionIndex), mpsc::UnboundedSender<Command>>>,
    sticky: Mutex<Sticky<TopicId>>,
}

/// The state that all queues of a producer share.
#[derive(Debug)]
pub(crate) struct Shared {
    client: Client,
    options: ProducerOptions,
    clock: Clock,
    links: Links,
    id: OnceCell<ProducerId>,
    room: Arc<Semaphore>,
    /// Whether the producer stops at the first record that fails.
    stops: bool,
    /// The error of the record at which the producer stopped.
    stopped: watch::Sender<Option<Error>>,
    encryption: Option<Encryption>,
    undelivered: Mutex<Option<Undelivered>>,
}

/// Where an acknowledged record was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The partition that the caller named or the producer chose, numbered from 0.
    pub partition: u32,
    /// The offset that the leader assigned to the record in that partition.
    pub offset: Offset,
}

/// The future of one record. It resolves when the record is acknowledged or has failed.
///
/// Dropping the future doesn't cancel the record: the record is still sent, and counts against the
/// bytes in flight until it is acknowledged or has failed. Any task may poll the future. A program
/// may await the futures of several records in any order.
///
/// # Errors
/// With outcome unknown the record may be in the log (at most once, if the producer is idempotent):
/// `timeout` when the answer didn't come in time, `shutting_down` when the runtime ended. With
/// outcome rejected the record is not in the log and never will be: `timeout` if it was never sent,
/// `batch_too_large`, `unknown_topic` if the topic was deleted, `disk_full`, or another refusal of
/// the leader.
#[derive(Debug)]
#[must_use = "only this tells whether the record was acked"]
pub struct Delivery {
    answer: oneshot::Receiver<Result<Delivered, Error>>,
}

impl Future for Delivery {
    type Output = Result<Delivered, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = ready!(Pin::new(&mut self.answer).poll(context));
        Poll::Ready(answer.unwrap_or_else(|_| Err(runtime_ended())))
    }
}

fn runtime_ended() -> Error {
    let message = "the runtime ended before the record was acked";
    Error::new(ErrorDetail::unknown(ErrorCode::ShuttingDown, Stage::Client, message))
}

impl Producer {
    pub(crate) fn new(
        client: Client,
        options: ProducerOptions,
        stops: bool,
    ) -> Result<Producer, Error> {
        Producer::with(client, options, stops, None)
    }

    fn with(
        client: Client,
        options: ProducerOptions,
        stops: bool,
        keys: Option<Encryption>,
    ) -> Result<Self, Error> {
        options.check()?;
        if stops && !options.idempotent {
            let message = "a producer that stops at a failure asks again what became of its \
                           records: it has to be idempotent";
            return Err(Error::rejected(ErrorCode::InvalidArgument, message));
        }
        let shared = Shared {
            clock: Clock::new(),
            links: Links::new(client.clone(), options.batch_bytes),
            client,
            id: OnceCell::new(),
            room: Arc::new(Semaphore::new(options.in_flight_bytes)),
            stops,
            stopped: watch::Sender::new(None),
            encryption: keys,
            undelivered: Mutex::default(),
            options,
        };
        let inner = Inner {
            shared: Arc::new(shared),
            queues: Mutex::default(),
            sticky: Mutex::new(Sticky::new(random_seed())),
        };
        Ok(Producer { inner: Arc::new(inner) })
    }

    /// Queues a record for `partition`. Without a partition, the record's key decides; without a
    /// key, the producer chooses any. Returns once there is capacity for the record; the
    /// [`Delivery`] then says whether the record was acknowledged. A record whose timestamp is
    /// [`TimestampMs::NONE`] gets the current time. Records sent one after the other to the same
    /// partition keep their order.
    ///
    /// Safe to cancel: if the future is dropped before it returns, the record isn't sent, and uses
    /// no capacity. Once the future has returned, the record is queued.
    ///
    /// # Errors
    /// Always with outcome rejected: `unknown_topic`, `unknown_partition`, `invalid_topic_name`,
    /// `batch_too_large`, `timeout` if there was no capacity or no metadata in time, or
    /// `shutting_down` after [`Producer::close`].
    pub async fn send(
        &self,
        topic: &str,
        partition: Option<u32>,
        record: Record,
    ) -> Result<Delivery, Error> {
        let (topic, partition, pending, delivery) = self.prepare(topic, partition, record).await?;
        // No code below awaits, so a cancelled call can't take capacity without queueing its
        // record.
        self.to_queue(&topic, partition, Command::Records(pending));
        Ok(delivery)
    }

    /// As [`Producer::send`], to this topic and no later one with its name.
    pub(crate) async fn send_to(
        &self,
        topic: &Arc<Topic>,
        mut record: Record,
    ) -> Result<Delivery, Error> {
        let shared = &self.inner.shared;
        let cost = shared.ready(&topic.name, &mut record, now)?;
        let deadline = shared.clock.now().plus(shared.options.timeout);
        let (room, deadline) =
            self.room(cost.min(shared.options.in_flight_bytes), deadline).await?;
        let partition = self.chooser(topic).choose(None, &record, cost)?;
        let (reply, answer) = oneshot::channel();
        let pending =
            Pending { records: [record].into(), deadline, reply: Reply::Alone(reply), room };
        self.to_queue(topic, partition, Command::Records(pending));
        Ok(Delivery { answer })
    }

    /// Checks a record, takes its capacity and chooses its partition.
    async fn prepare(
        &self,
        topic: &str,
        partition: Option<u32>,
        mut record: Record,
    ) -> Result<(Arc<Topic>, PartitionIndex, Pending, Delivery), Error> {
        let name = topic_name(topic)?;
        let cost = self.inner.shared.ready(&name, &mut record, now)?;
        let (topic, room, deadline) = self.admit(&name, partition, cost).await?;
        let partition = self.chooser(&topic).choose(partition, &record, cost)?;
        let (reply, answer) = oneshot::channel();
        let pending =
            Pending { records: [record].into(), deadline, reply: Reply::Alone(reply), room };
        Ok((topic, partition, pending, Delivery { answer }))
    }

    /// Returns when every earlier record is acknowledged or has failed; the records' [`Delivery`]s
    /// say which. This takes no longer than the latest deadline of these records. Meanwhile no
    /// record waits for [`ProducerOptions::linger`]. Safe to cancel: the records are still sent.
    pub async fn flush(&self) {
        let settled: Vec<_> = {
            let queues = self.inner.queues.lock().unwrap_or_else(PoisonError::into_inner);
            let flush = |queue: &mpsc::UnboundedSender<Command>| {
                let (reply, settled) = oneshot::channel();
                queue.send(Command::Flush(reply)).ok().map(|()| settled)
            };
            queues.values().filter_map(flush).collect()
        };
        for queue in settled {
            // An error means that the queue has ended, so that it has no records left.
            queue.await.unwrap_or(());
        }
    }

    /// Refuses every later [`Producer::send`] of all clones, and every call that still waits for
    /// capacity, then flushes. Safe to cancel: the producer stays closed. [`Producer::finish`] also
    /// says whether all records were written.
    pub async fn close(&self) {
        self.inner.shared.room.close();
        self.flush().await;
    }

    /// The bytes of the records that are neither acknowledged nor failed yet, counted as for
    /// [`ProducerOptions::in_flight_bytes`].
    pub fn bytes_in_flight(&self) -> usize {
        self.inner.shared.options.in_flight_bytes - self.inner.shared.room.available_permits()
    }

    /// Gets what records need before they can be queued: their topic, capacity for their cost, and
    /// their deadline. `highest` is the highest partition that one of them names.
    async fn admit(
        &self,
        name: &TopicName,
        highest: Option<u32>,
        cost: usize,
    ) -> Result<(Arc<Topic>, OwnedSemaphorePermit, MonotonicTime), Error> {
        let shared = &self.inner.shared;
        let at = shared.clock.now().plus(shared.options.timeout);
        let deadline = Deadline::at(shared.clock.instant(at));
        let begun = tokio::time::Instant::now();
        let mut topic = shared
            .client
            .topic(name, shared.options.create_missing, deadline)
            .await
            .map_err(Error::of_read)?;
        if highest.is_some_and(|partition| partition as usize >= topic.partitions.len()) {
            // The partition may have been added since the metadata was fetched.
            topic = shared
                .client
                .refresh(name, false, begun, deadline)
                .await
                .map_err(Error::of_read)?;
        }
        let (room, at) = self.room(cost.min(shared.options.in_flight_bytes), at).await?;
        Ok((topic, room, at))
    }

    /// Waits for capacity among the bytes in flight. Also returns the deadline, which a quota
    /// may have moved.
    async fn room(
        &self,
        bytes: usize,
        mut until: MonotonicTime,
    ) -> Result<(OwnedSemaphorePermit, MonotonicTime), Error> {
        let shared = &self.inner.shared;
        let permits = u32::try_from(bytes).expect("checked with the options");
        let mut room = std::pin::pin!(shared.room.clone().acquire_many_owned(permits));
        loop {
            let times_throttled = shared.links.times_throttled();
            let given = Deadline::at(shared.clock.instant(until)).bound(room.as_mut()).await;
            if shared.links.times_throttled() != times_throttled {
                until = shared.clock.now().plus(shared.options.timeout);
            }
            match given {
                Some(Ok(room)) => return Ok((room, until)),
                Some(Err(_)) => return Err(shared.closed()),
                // The process was stopped for a while, which doesn't count against the deadline.
                None if shared.clock.now() < until => {}
                None => {
                    let full = "earlier records are not acked yet, and their bytes fill the \
                                producer's bound";
                    let full = Error::rejected(ErrorCode::Overloaded, full);
                    return Err(Error::timeout(
                        Outcome::Rejected,
                        "sending the record",
                        Some(full),
                    ));
                }
            }
        }
    }

    fn chooser<'a>(&'a self, topic: &'a Topic) -> Chooser<'a> {
        let sticky = self.inner.sticky.lock().unwrap_or_else(PoisonError::into_inner);
        Chooser { topic, sticky, batch_bytes: self.inner.shared.options.batch_bytes }
    }

    fn to_queue(&self, topic: &Topic, partition: PartitionIndex, command: Command) {
        self.with_queue(topic, partition, command, |_| ());
    }

    /// Sends a command to a partition's queue, and passes the queue to `then`.
    fn with_queue<T>(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        command: Command,
        then: impl FnOnce(&mpsc::UnboundedSender<Command>) -> T,
    ) -> T {
        let mut queues = self.inner.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let start = |own_id| Driver::start(self.inner.shared.clone(), topic, partition, own_id);
        let queue = queues.entry((topic.id, partition)).or_insert_with(|| start(false));
        if let Err(mpsc::error::SendError(command)) = queue.send(command) {
            // The queue's task has ended, because its runtime is shutting down or the task
            // panicked. The new queue begins its sequence at 0, so it needs its own producer id:
            // with the old id, the leader would take its batches for retries.
            *queue = start(true);
            // If the new queue has ended too, the record's future returns an error.
            queue.send(command).unwrap_or(());
        }
        then(queue)
    }
}

/// Chooses the partitions of one call's records.
struct Chooser<'a> {
    topic: &'a Topic,
    sticky: MutexGuard<'a, Sticky<TopicId>>,
    batch_bytes: usize,
}

impl Chooser<'_> {
    fn choose(
        &mut self,
        partition: Option<u32>,
        record: &Record,
        cost: usize,
    ) -> Result<PartitionIndex, Error> {
        let topic = self.topic;
        let count = topic.partitions.len() as u32;
        let chosen = match (partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => topic.partitioner.unwrap_or_default().partition(key, count),
            (None, None) => {
                let led = |index: u32| topic.partitions[index as usize].leader.is_some();
                self.sticky.choose(topic.id, (count, led), cost, self.batch_bytes)
            }
        };
        topic.route(PartitionIndex(chosen))?;
        Ok(PartitionIndex(chosen))
    }
}

impl Shared {
    /// Checks a record, and gives it a time if it has none. Returns its cost as it will be sent.
    fn ready(
        &self,
        topic: &TopicName,
        record: &mut Record,
        now: impl FnOnce() -> TimestampMs,
    ) -> Result<usize, Error> {
        record
            .check()
            .map_err(|error| Error::rejected(ErrorCode::BatchTooLarge, error.to_string()))?;
        if record.timestamp == TimestampMs::NONE {
            record.timestamp = now();
        }
        Ok(cost(record)
            + self
                .encryption
                .as_ref()
                .map_or(Ok(0), |encryption| encryption.check(topic, record))?)
    }

    /// The producer id that queues begin with, taken when the first batch needs it.
    async fn shared_id(&self, deadline: Deadline) -> Result<ProducerId, Error> {
        self.id.get_or_try_init(|| self.new_id(deadline)).await.copied()
    }

    /// Allocates a producer id that no other producer or queue uses.
    async fn new_id(&self, deadline: Deadline) -> Result<ProducerId, Error> {
        let (id, _) = self.client.admin().allocate_within(1, deadline).await?;
        Ok(id)
    }

    /// Stops the producer after a record failed with this error.
    fn stop(&self, error: &Error) {
        if note_first(&self.stopped, error) {
            self.room.close();
        }
    }

    /// The error for a record that comes after the producer was closed or has stopped.
    fn closed(&self) -> Error {
        let stopped = self.stopped.borrow().clone();
        stopped.unwrap_or_else(|| {
            Error::rejected(ErrorCode::ShuttingDown, "this producer was closed; make another one")
        })
    }

    fn selector(id: TopicId) -> dlog_protocol::v1::TopicSelector {
        (&dlog_protocol::TopicRef::Id(id)).into()
    }
}

/// Stores the error unless there is an earlier one. Returns whether it is the first.
fn note_first(errors: &watch::Sender<Option<Error>>, error: &Error) -> bool {
    errors.send_if_modified(|stored| {
        let is_first = stored.is_none();
        stored.get_or_insert_with(|| error.clone());
        is_first
    })
}

/// A record's share of the bytes in flight.
fn cost(record: &Record) -> usize {
    let bytes = |field: &Option<bytes::Bytes>| field.as_ref().map_or(0, bytes::Bytes::len);
    let headers: usize =
        record.headers.iter().map(|header| header.key.len() + bytes(&header.value) + 32).sum();
    RECORD_COST_BYTES + bytes(&record.key) + bytes(&record.value) + headers
}

pub(crate) fn now() -> TimestampMs {
    // With a system clock before 1970, records get timestamp 0.
    TimestampMs(
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64),
    )
}
