//! [`Fetcher`]: joins the fetches of single partitions into one request for each broker.
//!
//! A broker has two loops, each with its own connection. One polls for the partitions that are at
//! their end. The other serves those with a backlog, which so never wait for a poll.

use super::connection::Link;
use super::{Error, Kafka, Route, check, text};
use bytes::Bytes;
use dlog_core::byte_rate::ByteRate;
use dlog_core::limits::MIB;
use dlog_core::{Offset, ProducerId};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

/// The bytes of all answers that callers hold. Sending them on takes as much again.
const MEMORY_BYTES: usize = 64 * MIB;
/// The most bytes of one answer, unless its first batch is larger.
const BACKLOG_BYTES: usize = 8 * MIB;
const POLL_BYTES: usize = MIB;
const PARTITION_BYTES: i32 = 2 * MIB as i32;
/// How long a broker holds a poll.
const POLL: Duration = Duration::from_millis(100);
/// How long a broker may take for a backlog. It answers at once, unless it reads from an object
/// store.
const BACKLOG_WAIT: Duration = Duration::from_secs(5);
/// The time in which the partitions that a poll has served can join the next one.
const REJOIN: Duration = Duration::from_millis(2);
const READ_COMMITTED: i8 = 1;

/// A broker, and whether the loop polls.
type LoopKey = (Arc<str>, bool);

pub struct Fetcher {
    loops: Mutex<BTreeMap<LoopKey, mpsc::UnboundedSender<Wanted>>>,
    limits: Arc<Limits>,
}

struct Limits {
    memory: Arc<Semaphore>,
    rate: Mutex<ByteRate<Instant>>,
}

struct Wanted {
    route: Route,
    offset: Offset,
    was_throttled: bool,
    reply: oneshot::Sender<Result<Fetched, Error>>,
}

/// A partition's part of an answer.
pub struct Fetched {
    pub records: Bytes,
    /// The first offset and the producer of each aborted transaction.
    pub aborts: Vec<(Offset, ProducerId)>,
    pub last_stable: Offset,
    /// Whether a quota has delayed it.
    pub was_throttled: bool,
    /// Keep it as long as the records, or a copy of them.
    pub memory: Option<OwnedSemaphorePermit>,
}

impl Fetcher {
    pub fn new(bytes_per_second: Option<u64>) -> Fetcher {
        let rate = Mutex::new(ByteRate::new(bytes_per_second.unwrap_or(u64::MAX), Instant::now()));
        let limits = Limits { memory: Arc::new(Semaphore::new(MEMORY_BYTES)), rate };
        Fetcher { loops: Mutex::default(), limits: Arc::new(limits) }
    }

    /// Fetches committed records. If it `polls`, it returns only once the source has some.
    ///
    /// # Errors
    /// The broker's, also if the leader's epoch has changed.
    pub async fn fetch(
        &self,
        kafka: &Kafka,
        route: &Route,
        offset: Offset,
        polls: bool,
    ) -> Result<Fetched, Error> {
        let start = || {
            let (sender, receiver) = mpsc::unbounded_channel();
            tokio::spawn(
                FetchLoop {
                    link: kafka.own_link(&route.leader),
                    limits: Arc::clone(&self.limits),
                    polls,
                }
                .run(receiver),
            );
            sender
        };
        let key = (Arc::clone(&route.leader), polls);
        let sender =
            self.loops.lock().expect("no holder panics").entry(key).or_insert_with(start).clone();
        let (reply, answer) = oneshot::channel();
        // A loop that has ended drops the reply.
        let _ = sender.send(Wanted { route: route.clone(), offset, was_throttled: false, reply });
        answer.await.unwrap_or_else(|_| Err(Error::Refused("the fetch was cancelled".into())))
    }
}

impl Limits {
    async fn keep_rate(&self, bytes: usize, began: Instant) {
        let paid_at = self.rate.lock().expect("no holder panics").reserve(began, bytes as u64).end;
        if paid_at > Instant::now() {
            sleep_until(paid_at).await;
        }
    }
}

struct FetchLoop {
    link: Link,
    limits: Arc<Limits>,
    polls: bool,
}

fn bytes_of(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, Bytes::len)
}

impl FetchLoop {
    async fn run(self, mut new: mpsc::UnboundedReceiver<Wanted>) {
        let bytes_max = if self.polls { POLL_BYTES } else { BACKLOG_BYTES };
        let bytes_per_second = self.limits.rate.lock().expect("no holder panics").bytes_per_second;
        let bytes_max = (bytes_max as u64).min(bytes_per_second.div_ceil(4)) as u32;
        // Partitions that got nothing stay in front, so each has its turn.
        let mut waiting = Vec::new();
        while !waiting.is_empty() || new.recv_many(&mut waiting, 1).await > 0 {
            let Ok(memory) = Arc::clone(&self.limits.memory).acquire_many_owned(bytes_max).await
            else {
                return;
            };
            waiting.extend(std::iter::from_fn(|| new.try_recv().ok()));
            waiting.retain(|wanted: &Wanted| !wanted.reply.is_closed());
            if waiting.is_empty() {
                continue;
            }
            let began = Instant::now();
            match self.ask(&waiting, bytes_max).await {
                Ok((answers, throttle)) => {
                    let bytes = answers.iter().map(bytes_of).sum();
                    self.limits.keep_rate(bytes, began).await;
                    waiting
                        .iter_mut()
                        .for_each(|wanted| wanted.was_throttled |= !throttle.is_zero());
                    waiting = self.hand_out(waiting, answers, memory, !throttle.is_zero());
                    let pause = throttle.max(if self.polls { REJOIN } else { Duration::ZERO });
                    if !pause.is_zero() {
                        sleep(pause).await;
                    }
                }
                Err(error) => {
                    waiting.drain(..).for_each(|wanted| _ = wanted.reply.send(Err(error.clone())))
                }
            }
        }
    }

    /// The answer for each partition, and the pause that the broker's quota asks for.
    async fn ask(
        &self,
        waiting: &[Wanted],
        bytes_max: u32,
    ) -> Result<(Vec<PartitionData>, Duration), Error> {
        let mut topics = Vec::new();
        let mut places = HashMap::new();
        for Wanted { route, offset, .. } in waiting {
            let place = *places.entry((&route.topic, route.topic_id)).or_insert_with(|| {
                topics.push(
                    FetchTopic::default()
                        .with_topic(text(&route.topic))
                        .with_topic_id(route.topic_id),
                );
                topics.len() - 1
            });
            let partition = FetchPartition::default()
                .with_partition(route.partition as i32)
                .with_fetch_offset(offset.0 as i64);
            topics[place].partitions.push(
                partition
                    .with_current_leader_epoch(route.epoch)
                    .with_partition_max_bytes(PARTITION_BYTES),
            );
        }
        // From version 13 on, a topic is named only by its id.
        let newest = if topics.iter().any(|topic| topic.topic_id.is_nil()) { 12 } else { 13 };
        let request =
            FetchRequest::default().with_isolation_level(READ_COMMITTED).with_topics(topics);
        let wait =
            if self.polls { POLL } else { BACKLOG_WAIT.min(self.link.timeout() / 2).max(POLL) };
        let request = request
            .with_min_bytes(1)
            .with_max_bytes(bytes_max as i32)
            .with_max_wait_ms(wait.as_millis() as i32);
        let answer = self.link.ask(10..=newest, &request).await?;
        check("Fetch", answer.error_code)?;
        let all = answer
            .responses
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |data| (topic, data)));
        let found: HashMap<_, _> = all
            .map(|(of, data)| ((of.topic.as_str(), of.topic_id, data.partition_index as u32), data))
            .collect();
        let answer_for = |Wanted { route, .. }: &Wanted| {
            let keys = [
                ("", route.topic_id, route.partition),
                (&route.topic, uuid::Uuid::nil(), route.partition),
            ];
            keys.iter()
                .find_map(|key| found.get(key).copied())
                .cloned()
                .unwrap_or_else(|| PartitionData::default().with_last_stable_offset(-1))
        };
        Ok((
            waiting.iter().map(answer_for).collect(),
            Duration::from_millis(answer.throttle_time_ms.max(0) as u64),
        ))
    }

    /// Returns the partitions that go on waiting: for new records, for room in an answer, or for a
    /// quota.
    fn hand_out(
        &self,
        waiting: Vec<Wanted>,
        answers: Vec<PartitionData>,
        mut memory: OwnedSemaphorePermit,
        is_throttled: bool,
    ) -> Vec<Wanted> {
        let mut unserved = Vec::new();
        let is_full = is_throttled || answers.iter().any(|data| bytes_of(data) > 0);
        for (wanted, data) in waiting.into_iter().zip(answers) {
            // A poll may never have room for a large batch, so its partition moves to the other
            // loop.
            let may_wait = if self.polls {
                data.last_stable_offset <= wanted.offset.0 as i64
            } else {
                is_full
            };
            if may_wait && data.error_code == 0 && bytes_of(&data) == 0 {
                unserved.push(wanted);
                continue;
            }
            let offset = |offset: i64| Offset(offset.max(0) as u64);
            let aborts = data.aborted_transactions.iter().flatten();
            let fetched = Fetched {
                aborts: aborts
                    .map(|abort| (offset(abort.first_offset), ProducerId(abort.producer_id.0)))
                    .collect(),
                last_stable: offset(data.last_stable_offset),
                was_throttled: wanted.was_throttled,
                memory: memory.split(bytes_of(&data).min(memory.num_permits())),
                records: data.records.unwrap_or_default(),
            };
            let _ = wanted.reply.send(check("Fetch", data.error_code).map(|()| fetched));
        }
        unserved
    }
}
