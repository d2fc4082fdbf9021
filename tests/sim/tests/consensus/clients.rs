//! Producers that never give up, and what they were promised.

use bytes::Bytes;
use dlog_consensus::{Acks, Reply};
use dlog_core::batch::{BatchHeader, decode_records};
use dlog_core::error::{ErrorCode, Outcome};
use dlog_core::limits::PRODUCER_WINDOW_BATCHES;
use dlog_core::{FrameKind, Offset, ReplicaId, RequestId};
use dlog_sim::harness::cluster::{Cluster, batch_of};
use std::collections::{BTreeMap, VecDeque};

/// A batch of `count` records whose values are numbers from `first` on.
pub fn batch(producer: Option<(i64, i16, i32)>, first: u64, count: u32) -> Bytes {
    sized_batch(producer, first, count, 8)
}

/// The same with values of `bytes` bytes.
pub fn sized_batch(
    producer: Option<(i64, i16, i32)>,
    first: u64,
    count: u32,
    bytes: usize,
) -> Bytes {
    let value = |number: u64| {
        let mut value = number.to_be_bytes().to_vec();
        value.resize(bytes.max(8), 0);
        value
    };
    batch_of(producer, (first..first + u64::from(count)).map(value))
}

/// The number in a batch's first record.
pub fn first_number(payload: &Bytes) -> u64 {
    let records: Vec<_> = decode_records(payload).expect("a batch").collect();
    let record = records.into_iter().next().expect("a record").expect("a whole record");
    let value = record.record.value.expect("a value");
    u64::from_be_bytes(value[..8].try_into().expect("eight bytes"))
}

#[derive(Clone, Debug)]
struct Batch {
    number: u64,
    /// Its place among the producer's batches.
    place: usize,
    sequence: i32,
    count: u32,
    acks: Acks,
    request: Option<RequestId>,
    /// All earlier batches were acked when it was last sent.
    in_order: bool,
}

/// An idempotent producer: at most five batches in flight, sent again until they are acked.
struct Producer {
    id: i64,
    next_sequence: i32,
    sent: usize,
    waiting: VecDeque<Batch>,
}

impl Producer {
    /// A partition remembers five batches of a producer: the oldest that isn't acked must stay
    /// among them.
    fn may_send(&self) -> bool {
        self.waiting.front().is_none_or(|oldest| self.sent - oldest.place < PRODUCER_WINDOW_BATCHES)
    }
}

/// What became of a batch that was sent once.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Unknown,
    Acked(Offset),
    Rejected,
}

pub struct Clients {
    producers: Vec<Producer>,
    next_number: u64,
    /// Acked batches of producers: number to offset.
    acked: BTreeMap<u64, (Offset, u32)>,
    /// The producer of every batch that has one, with its sequence.
    sequences: BTreeMap<u64, (i64, i32)>,
    /// Batches without a producer, sent once.
    plain: BTreeMap<u64, (Fate, Acks)>,
    plain_requests: BTreeMap<RequestId, u64>,
    /// Where the log was said to start, at least.
    log_start: Offset,
    pub reads_done: u64,
    /// The errors that requests ended with.
    pub errors: Vec<(ErrorCode, Outcome)>,
}

impl Clients {
    pub fn new(producers: i64) -> Clients {
        let producer = |id| Producer { id, next_sequence: 0, sent: 0, waiting: VecDeque::new() };
        Clients {
            producers: (1..=producers).map(producer).collect(),
            next_number: 1,
            acked: BTreeMap::new(),
            sequences: BTreeMap::new(),
            plain: BTreeMap::new(),
            plain_requests: BTreeMap::new(),
            log_start: Offset::ZERO,
            reads_done: 0,
            errors: Vec::new(),
        }
    }

    pub fn acked(&self) -> usize {
        self.acked.len()
    }

    pub fn is_idle(&self) -> bool {
        self.producers.iter().all(|producer| producer.waiting.is_empty())
    }

    /// Where to send: mostly to the leader.
    fn target(cluster: &mut Cluster) -> Option<ReplicaId> {
        let ids = cluster.ids();
        let any = ids[cluster.random.usize(0..ids.len())];
        let target =
            if cluster.random.u32(0..10) == 0 { any } else { cluster.leader().unwrap_or(any) };
        cluster.is_up(target).then_some(target)
    }

    /// One thing that a client does. `fresh`: new batches too, not only those that wait.
    pub fn act(&mut self, cluster: &mut Cluster, fresh: bool) {
        self.listen(cluster);
        let Some(target) = Clients::target(cluster) else { return };
        match cluster.random.u32(0..10) {
            0 if fresh => self.send_plain(cluster, target),
            1 if fresh => _ = cluster.read_index(target),
            _ => self.send(cluster, target, fresh),
        }
        self.listen(cluster);
    }

    fn send_plain(&mut self, cluster: &mut Cluster, target: ReplicaId) {
        let number = self.next_number;
        let count = cluster.random.u32(1..4);
        self.next_number += u64::from(count);
        let acks = [Acks::Quorum, Acks::Leader, Acks::All][cluster.random.usize(0..3)];
        self.plain.insert(number, (Fate::Unknown, acks));
        let request = cluster.propose(target, batch(None, number, count), acks);
        self.plain_requests.insert(request, number);
    }

    fn send(&mut self, cluster: &mut Cluster, target: ReplicaId, fresh: bool) {
        let at = cluster.random.usize(0..self.producers.len());
        let producer = &mut self.producers[at];
        if fresh && producer.may_send() && cluster.random.bool() {
            let count = cluster.random.u32(1..5);
            let acks = if cluster.random.bool() { Acks::Quorum } else { Acks::All };
            let (number, sequence) = (self.next_number, producer.next_sequence);
            self.next_number += u64::from(count);
            producer.next_sequence += i32::try_from(count).expect("small");
            self.sequences.insert(number, (producer.id, sequence));
            producer.waiting.push_back(Batch {
                number,
                place: producer.sent,
                sequence,
                count,
                acks,
                request: None,
                in_order: false,
            });
            producer.sent += 1;
        }
        // A request whose node crashed has no answer; some clients don't wait for one, either.
        for waiting in &mut producer.waiting {
            let lost = waiting.request.is_some_and(|request| !cluster.asked.contains_key(&request));
            if lost || cluster.random.u32(0..20) == 0 {
                waiting.request = None;
            }
        }
        let oldest = producer.waiting.front().map(|batch| batch.number);
        let Some(next) = producer.waiting.iter_mut().find(|batch| batch.request.is_none()) else {
            return;
        };
        let bytes = batch(Some((producer.id, 0, next.sequence)), next.number, next.count);
        next.in_order = oldest == Some(next.number);
        next.request = Some(cluster.propose(target, bytes, next.acks));
    }

    /// Takes the answers.
    pub fn listen(&mut self, cluster: &mut Cluster) {
        for answer in std::mem::take(&mut cluster.answers) {
            self.errors
                .extend(answer.result.as_ref().err().map(|error| (error.code, error.outcome)));
            self.reads_done += u64::from(matches!(answer.result, Ok(Reply::ReadIndex { .. })));
            if let Some(number) = self.plain_requests.remove(&answer.request) {
                let fate = match &answer.result {
                    Ok(Reply::Appended(appended)) => Fate::Acked(appended.base_offset),
                    Err(error) if error.outcome == Outcome::Rejected => Fate::Rejected,
                    _ => Fate::Unknown,
                };
                self.plain.insert(number, (fate, answer.asked.acks));
                continue;
            }
            if let Ok(Reply::LogStart { log_start }) = answer.result {
                self.log_start = self.log_start.max(log_start);
            }
            self.listen_to_producer(answer.request, &answer.result);
        }
    }

    fn listen_to_producer(
        &mut self,
        request: RequestId,
        result: &Result<Reply, dlog_core::error::ErrorDetail>,
    ) {
        for producer in &mut self.producers {
            let Some(at) = producer.waiting.iter().position(|batch| batch.request == Some(request))
            else {
                continue;
            };
            let Ok(Reply::Appended(appended)) = result else {
                let blames = [
                    ErrorCode::OutOfOrderSequence,
                    ErrorCode::UnknownProducerId,
                    ErrorCode::InvalidProducerEpoch,
                ];
                let is_blamed = result.as_ref().is_err_and(|error| blames.contains(&error.code));
                assert!(
                    !(is_blamed && producer.waiting[at].in_order),
                    "an honest producer was told {result:?}"
                );
                producer.waiting[at].request = None;
                return;
            };
            let batch = producer.waiting.remove(at).expect("found");
            assert_eq!(
                appended.last_offset.since(appended.base_offset) + 1,
                u64::from(batch.count)
            );
            let before = self.acked.insert(batch.number, (appended.base_offset, batch.count));
            assert_eq!(before, None);
            return;
        }
    }

    /// Ends a run on a healed cluster: every batch gets its answer, and the log keeps all promises.
    pub fn finish(&mut self, cluster: &mut Cluster) {
        cluster.run_until("an answer for every batch", |cluster| {
            self.act(cluster, false);
            self.is_idle()
        });
        cluster.elect();
        cluster.converge();
        self.listen(cluster);
        self.check(cluster);
    }

    /// Compares what was promised with the log.
    fn check(&self, cluster: &Cluster) {
        let mut found: BTreeMap<u64, Offset> = BTreeMap::new();
        let mut sequences: BTreeMap<i64, i32> = BTreeMap::new();
        for frame in cluster.ledger.iter().filter(|frame| frame.kind == FrameKind::Records) {
            let header = BatchHeader::decode(&frame.payload).expect("a batch");
            assert_eq!(header.base_offset, frame.base_offset);
            assert_eq!(header.term(), Some(frame.term));
            let number = first_number(&frame.payload);
            assert_eq!(
                found.insert(number, frame.base_offset),
                None,
                "nothing stands in the log twice"
            );
            if let Some(sequence) = header.producer() {
                let next = sequences.entry(sequence.id.0).or_default();
                assert_eq!(
                    sequence.base_sequence, *next,
                    "batches of a producer stand in order, without a gap"
                );
                *next += i32::try_from(frame.record_count).expect("small");
                assert_eq!(self.sequences[&number], (sequence.id.0, sequence.base_sequence));
            }
        }
        for node in cluster.member_nodes() {
            assert!(
                node.progress.log_start >= self.log_start,
                "an acked move of the log start stands"
            );
        }
        for (number, (offset, _)) in &self.acked {
            assert_eq!(
                found.get(number),
                Some(offset),
                "what was acked stands where it was said to stand"
            );
        }
        for (number, (fate, acks)) in &self.plain {
            match fate {
                Fate::Rejected => {
                    assert_eq!(found.get(number), None, "what was rejected is not in the log")
                }
                Fate::Acked(offset) if *acks != Acks::Leader => {
                    assert_eq!(found.get(number), Some(offset))
                }
                // acks=leader may be lost, but stands nowhere else.
                Fate::Acked(offset) => assert!(found.get(number).is_none_or(|at| at == offset)),
                Fate::Unknown => {}
            }
        }
    }
}
