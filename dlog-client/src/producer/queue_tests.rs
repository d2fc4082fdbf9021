//! A queue against a model of the cluster: leaders that change and lose what isn't committed, links
//! that end, and requests that arrive long after nobody waits for them.

use super::*;
use dlog_core::batch::decode_records;
use dlog_core::{ErrorCode, ErrorDetail, Stage, TimestampMs};
use proptest::prelude::*;
use std::collections::BTreeMap;

const NODES: usize = 3;

/// A batch in the log, and who is told once it is committed.
struct Entry {
    sequence: Option<ProducerSequence>,
    records: Vec<u32>,
    first: u64,
    askers: Vec<(usize, u64)>,
}

/// A stream to a node. What is on its way arrives in order, also after its client's end is closed.
struct Stream {
    node: usize,
    open: bool,
    requests: VecDeque<(u64, Bytes)>,
    unanswered: Vec<u64>,
}

struct Model {
    random: fastrand::Rng,
    /// Whether it is the queue's turn to send.
    turns: fastrand::Rng,
    now: MonotonicTime,
    idempotent: bool,
    stops: bool,
    queue: PartitionQueue<Range<u64>>,
    given: u32,
    pushes: u64,
    held: usize,
    told: BTreeMap<u32, Result<Offset, Outcome>>,
    /// The record that was sent under each epoch and sequence number.
    numbered: BTreeMap<(i16, i32), u32>,
    finding: Option<Find>,
    leader: usize,
    log: Vec<Entry>,
    committed: usize,
    streams: Vec<Stream>,
    /// Answers on their way: stream, attempt, answer.
    answers: Vec<(usize, u64, Result<Placed, Refused>)>,
}

fn refused(code: ErrorCode, outcome: Outcome, hinted: bool) -> Refused {
    Refused { error: Error::new(ErrorDetail::new(code, Stage::Service, outcome, "said")), hinted }
}

fn sequence_and_records(batch: &Bytes) -> (Option<ProducerSequence>, Vec<u32>) {
    let header = BatchHeader::decode(batch).expect("a batch");
    let number = |key: Bytes| u32::from_be_bytes(key[..].try_into().expect("4 bytes"));
    let decoded = decode_records(batch).expect("a batch");
    let records = decoded.map(|one| number(one.expect("whole").record.key.expect("a key")));
    (header.producer(), records.collect())
}

impl Model {
    fn new(seed: u64) -> Model {
        let mut random = fastrand::Rng::with_seed(seed);
        let idempotent = random.u8(0..4) > 0;
        let stops = idempotent && seed.is_multiple_of(3);
        let queue = PartitionQueue::new(PartitionQueueOptions {
            place: "t/0".into(),
            codec: Codec::None,
            linger: Duration::from_millis([0, 0, 5][random.usize(0..3)]),
            batch_bytes: 400,
            idempotent,
            own_id: false,
            seed,
            stops: stops.then_some(Duration::from_secs(2)),
        });
        Model {
            random,
            turns: fastrand::Rng::with_seed(!seed),
            now: MonotonicTime(1),
            idempotent,
            stops,
            queue,
            given: 0,
            pushes: 0,
            held: 0,
            told: BTreeMap::new(),
            numbered: BTreeMap::new(),
            finding: None,
            leader: 0,
            log: Vec::new(),
            committed: 0,
            streams: Vec::new(),
            answers: Vec::new(),
        }
    }

    fn carry_out(&mut self) {
        self.queue.turn(self.now, || self.turns.u8(..4) > 0);
        let mut unsent = Vec::new();
        for output in self.queue.outputs() {
            match output {
                Output::Tell(records, result) => {
                    for (place, record) in (0..).zip(records) {
                        let own = result.as_ref().map(|first| first.plus(place));
                        let before = self.told.insert(record as u32, own.map_err(Error::outcome));
                        assert!(before.is_none(), "record {record} is told of twice");
                    }
                }
                Output::Release(bytes) => self.held -= bytes,
                Output::Find(find) => {
                    assert!(self.finding.replace(find).is_none(), "one search at a time")
                }
                Output::Send(send) => {
                    self.check_sequence(&send.batch);
                    let stream = self.streams.last_mut().expect("a link was found");
                    if stream.open {
                        stream.requests.push_back((send.attempt, send.batch));
                        stream.unanswered.push(send.attempt);
                    } else {
                        unsent.push(send.attempt);
                    }
                }
                Output::Abandon(_) => {}
            }
        }
        if !unsent.is_empty() {
            self.queue.unsent(
                self.now,
                &unsent,
                refused(ErrorCode::Unavailable, Outcome::Rejected, false),
            );
            self.carry_out();
        }
    }

    /// No two records share a sequence number. A leader shows such a fault only in rare histories,
    /// as a record that is stored twice or not at all.
    fn check_sequence(&mut self, batch: &Bytes) {
        let (Some(first), records) = sequence_and_records(batch) else { return };
        for (sequence, record) in (first.base_sequence..).zip(records) {
            let known = *self.numbered.entry((first.epoch, sequence)).or_insert(record);
            assert_eq!(known, record, "sequence {sequence} of epoch {}", first.epoch);
        }
    }

    fn give(&mut self) {
        // Some calls have more records than a batch holds.
        let numbers = self.given..self.given + [1, 1, 1, 2, 6][self.random.usize(0..5)];
        let records = VecDeque::from_iter(numbers.clone().map(|number| {
            let value = vec![b'v'; self.random.usize(0..200)];
            Record::new(TimestampMs(1), value).with_key(number.to_be_bytes().to_vec())
        }));
        let cost = self.random.usize(1..300) * records.len();
        self.held += cost;
        let deadline = self.now.plus(Duration::from_secs(3));
        let waiter = numbers.start.into()..numbers.end.into();
        self.queue.push(self.now, QueuedRecords { records, cost, deadline, waiter });
        self.given = numbers.end;
        self.pushes += 1;
    }

    fn find(&mut self, well: bool) {
        let Some(find) = self.finding.take() else { return };
        if !well && self.random.u8(0..4) == 0 {
            return self
                .queue
                .found(self.now, Err(refused(ErrorCode::NoLeader, Outcome::Rejected, false)));
        }
        let node = if well { self.leader } else { self.random.usize(0..NODES) };
        let same = self.streams.last().is_some_and(|stream| stream.open && stream.node == node);
        if !same {
            let stream =
                Stream { node, open: true, requests: VecDeque::new(), unanswered: Vec::new() };
            self.streams.push(stream);
        }
        let (link, node) = (self.streams.len() as u64, NodeId(node as u32 + 1));
        self.queue
            .found(self.now, Ok(FoundLeader { link, node, id: find.id.map(|_| ProducerId(7)) }));
    }

    /// The next request of a stream arrives, if the node is its stream's.
    fn arrive(&mut self, at: usize, well: bool) {
        let Some((attempt, batch)) = self.streams[at].requests.pop_front() else { return };
        let no = |code, hinted| Err(refused(code, Outcome::Rejected, hinted));
        if self.streams[at].node != self.leader {
            let hinted = self.random.bool();
            return self.answers.push((at, attempt, no(ErrorCode::NotLeader, hinted)));
        }
        match self.random.u8(0..40) {
            0 | 1 if !well => {
                return self.answers.push((at, attempt, no(ErrorCode::Overloaded, false)));
            }
            2 if !well => {
                return self.answers.push((at, attempt, no(ErrorCode::BatchTooLarge, false)));
            }
            _ => {}
        }
        let (sequence, records) = sequence_and_records(&batch);
        match self.admit(sequence) {
            Ok(Some(original)) => self.log[original].askers.push((at, attempt)),
            Ok(None) => {
                let first =
                    self.log.last().map_or(0, |entry| entry.first + entry.records.len() as u64);
                self.log.push(Entry { sequence, records, first, askers: vec![(at, attempt)] });
            }
            Err(code) => self.answers.push((at, attempt, no(code, false))),
        }
    }

    /// The entry that is the original of a duplicate; an error if the sequence doesn't follow.
    fn admit(&self, sequence: Option<ProducerSequence>) -> Result<Option<usize>, ErrorCode> {
        let Some(sequence) = sequence else { return Ok(None) };
        let last = self
            .log
            .iter()
            .rev()
            .find_map(|entry| entry.sequence.map(|known| (known, entry.records.len())));
        let (epoch, due) = last.map_or((sequence.epoch, 0), |(known, count)| {
            (known.epoch, ProducerSequence::advance(known.base_sequence, count as u32))
        });
        if sequence.epoch < epoch {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if let Some(at) = self.log.iter().position(|entry| entry.sequence == Some(sequence)) {
            return Ok(Some(at));
        }
        let due = if sequence.epoch > epoch { 0 } else { due };
        if sequence.base_sequence == due { Ok(None) } else { Err(ErrorCode::OutOfOrderSequence) }
    }

    /// Entries up to here are committed; who asked for them is answered.
    fn commit(&mut self, to: usize) {
        self.committed = self.committed.max(to);
        for entry in &mut self.log[..self.committed] {
            let last = Offset(entry.first + entry.records.len() as u64 - 1);
            let placed = Placed { first: Offset(entry.first), last };
            self.answers.extend(
                entry.askers.drain(..).map(|(stream, attempt)| (stream, attempt, Ok(placed))),
            );
        }
    }

    /// Another node leads; what wasn't committed may be lost.
    fn fail_over(&mut self) {
        self.leader = self.random.usize(0..NODES);
        let kept = self.random.usize(self.committed..=self.log.len());
        for entry in self.log.drain(kept..) {
            for (stream, attempt) in entry.askers {
                let lost = refused(ErrorCode::NotLeader, Outcome::Unknown, self.random.bool());
                self.answers.push((stream, attempt, Err(lost)));
            }
        }
    }

    fn answer(&mut self, at: usize) {
        let (stream, attempt, result) = self.answers.swap_remove(at);
        let stream = &mut self.streams[stream];
        let waits = stream.unanswered.iter().position(|one| *one == attempt);
        if let (true, Some(at)) = (stream.open, waits) {
            stream.unanswered.swap_remove(at);
            self.queue.answered(self.now, attempt, result);
        }
    }

    fn close(&mut self, at: usize) {
        let stream = &mut self.streams[at];
        stream.open = false;
        if at + 1 == self.streams.len() {
            self.queue.link_closed();
        }
        for attempt in std::mem::take(&mut self.streams[at].unanswered) {
            let unknown = refused(ErrorCode::Unavailable, Outcome::Unknown, false);
            self.queue.answered(self.now, attempt, Err(unknown));
        }
    }

    fn step(&mut self) {
        let streams = self.streams.len();
        let newest = streams.saturating_sub(2);
        match self.random.u8(0..32) {
            0..=5 => self.give(),
            6..=9 => self.now = self.now.plus(Duration::from_millis(self.random.u64(0..60))),
            10 => self.now = self.now.plus(Duration::from_millis(self.random.u64(0..1500))),
            11..=13 => self.find(self.leader.is_multiple_of(2)),
            14..=19 if streams > 0 => {
                let at = self.random.usize(newest..streams);
                self.arrive(at, false);
            }
            20 if streams > 0 => {
                let at = self.random.usize(0..streams);
                self.arrive(at, false);
            }
            21..=23 => {
                let to = self.random.usize(self.committed..=self.log.len());
                self.commit(to);
            }
            24..=27 if !self.answers.is_empty() => {
                let at = self.random.usize(0..self.answers.len());
                self.answer(at);
            }
            28 => self.fail_over(),
            29 if streams > 0 => self.close(streams - 1),
            30 => drop(self.queue.flush()),
            _ => {}
        }
        self.carry_out();
    }

    /// Nothing fails any more; then all that is left on its way arrives.
    fn end(&mut self) {
        self.queue.close();
        for _ in 0..2_000 {
            self.find(true);
            if let Some(stream) = self.streams.len().checked_sub(1) {
                self.arrive(stream, true);
            }
            self.commit(self.log.len());
            if !self.answers.is_empty() {
                self.answer(self.answers.len() - 1);
            }
            self.now = self.now.plus(Duration::from_millis(5));
            self.carry_out();
        }
        assert!(self.queue.is_done(), "{:?}", self.queue);
        for at in 0..self.streams.len() {
            while !self.streams[at].requests.is_empty() {
                self.leader = self.streams[at].node;
                self.arrive(at, true);
            }
        }
    }

    fn check(&self) {
        let log: Vec<u32> =
            self.log.iter().flat_map(|entry| entry.records.iter().copied()).collect();
        if self.idempotent {
            assert!(log.is_sorted_by(|a, b| a < b), "out of order, or twice: {log:?}");
        }
        if self.stops {
            assert!(
                log.iter().copied().eq(0..log.len() as u32),
                "it went on behind a gap: {log:?}"
            );
        }
        assert_eq!(self.told.len(), self.given as usize, "everybody is told");
        for (record, result) in &self.told {
            let stands: Vec<usize> = (0..log.len()).filter(|at| log[*at] == *record).collect();
            match result {
                Ok(offset) => assert_eq!(stands, [offset.0 as usize], "record {record}"),
                Err(Outcome::Rejected) => {
                    assert!(stands.is_empty(), "record {record} was rejected, stands at {stands:?}")
                }
                Err(Outcome::Unknown) => {
                    assert!(stands.len() <= 1, "record {record} stands at {stands:?}")
                }
            }
        }
        assert_eq!(self.held, 0, "all bytes are given back");
        assert_eq!(self.queue.settled_below(), self.pushes);
    }
}

fn play(seed: u64) -> Model {
    let mut model = Model::new(seed);
    for _ in 0..model.random.usize(50..600) {
        model.step();
    }
    model.end();
    model.check();
    model
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn nothing_twice_nothing_out_of_order_nothing_untrue(seed in any::<u64>()) {
        play(seed);
    }
}

/// A record whose deadline passed between two attempts was said to be rejected, and went out with
/// the rest of its batch; a batch got a new epoch while an older attempt at another node could
/// still arrive, and stood twice; a new epoch counted a batch's calls, and not its records.
#[test]
fn seeds_that_showed_a_bug() {
    for seed in [12202041212702418766, 2627036287893645284, 1830594790429775437] {
        play(seed);
    }
}

/// The model does meet what it is for.
#[test]
fn the_model_meets_new_epochs_doubts_and_rejections() {
    let (mut epochs, mut acked, mut unknown, mut rejected) = (0, 0, 0, 0);
    for seed in 0..200 {
        let model = play(seed);
        epochs += model
            .log
            .iter()
            .filter(|entry| entry.sequence.is_some_and(|known| known.epoch > 0))
            .count();
        acked += model.told.values().filter(|told| told.is_ok()).count();
        unknown += model.told.values().filter(|told| **told == Err(Outcome::Unknown)).count();
        rejected += model.told.values().filter(|told| **told == Err(Outcome::Rejected)).count();
    }
    assert!(
        epochs > 50 && acked > 1000 && unknown > 50 && rejected > 50,
        "{epochs} {acked} {unknown} {rejected}"
    );
}

/// Two batches are on their way at most, and the second only once it is as large as the first:
/// small ones cost by their number.
#[test]
fn as_much_again_follows_a_batch_on_its_way() {
    let now = MonotonicTime(1);
    let mut queue = PartitionQueue::new(PartitionQueueOptions {
        place: "t/0".into(),
        codec: Codec::None,
        linger: Duration::ZERO,
        batch_bytes: 1 << 20,
        idempotent: true,
        own_id: false,
        seed: 1,
        stops: None,
    });
    let give = |queue: &mut PartitionQueue<Range<u64>>, cost: usize| {
        let deadline = now.plus(Duration::from_secs(1));
        let record = Record::new(TimestampMs(1), vec![b'v'; 9]);
        queue.push(now, QueuedRecords::one(record, cost, deadline, 0));
        queue.turn(now, || true);
        queue.outputs().into_iter().filter(|output| matches!(output, Output::Send(_))).count()
    };
    assert_eq!(give(&mut queue, 100), 0, "nobody was found yet");
    queue.found(now, Ok(FoundLeader { link: 1, node: NodeId(1), id: Some(ProducerId(7)) }));
    assert_eq!(give(&mut queue, 20), 1, "both");
    assert_eq!([60, 59, 1].map(|cost| give(&mut queue, cost)), [0, 0, 1]);
    assert_eq!(give(&mut queue, 1000), 0, "two are on their way");
}

/// Sends a record each millisecond. Returns the longest delay after the start, and the number of
/// batches.
fn steady_stream(round_trip_ms: u64) -> (u64, u64) {
    let options = PartitionQueueOptions {
        linger: Duration::ZERO,
        batch_bytes: 1 << 20,
        ..Model::new(1).queue.options
    };
    let mut queue =
        PartitionQueue::new(PartitionQueueOptions { idempotent: true, stops: None, ..options });
    let (mut flying, mut longest, mut batches) = (VecDeque::new(), 0, 0);
    for ms in 0..5000 {
        let now = MonotonicTime(1).plus(Duration::from_millis(ms));
        let record = Record { timestamp: TimestampMs(1), ..Record::default() };
        queue.push(now, QueuedRecords::one(record, 1, now.plus(Duration::from_secs(9)), ms));
        while let Some((_, attempt, count)) = flying.pop_front_if(|(due, _, _)| *due <= ms) {
            queue.answered(now, attempt, Ok(Placed { first: Offset(1), last: Offset(count) }));
        }
        queue.turn(now, || true);
        for output in queue.outputs() {
            match output {
                Output::Find(_) => queue.found(
                    now,
                    Ok(FoundLeader { link: 1, node: NodeId(1), id: Some(ProducerId(1)) }),
                ),
                Output::Send(send) => {
                    let count = BatchHeader::decode(&send.batch).expect("a batch").next_offset().0;
                    flying.push_back((ms + round_trip_ms, send.attempt, count));
                    batches += 1;
                }
                Output::Tell(pushed, _) if pushed.start > 1000 => {
                    longest = longest.max(ms - pushed.start)
                }
                _ => {}
            }
        }
    }
    (longest, batches)
}

#[test]
fn only_a_long_link_gets_the_whole_window_of_small_batches() {
    assert!((150..=180).contains(&steady_stream(150).0), "{:?}", steady_stream(150));
    assert!(steady_stream(50).1 <= 2 * 5000 / 50 + 2, "{:?}", steady_stream(50));
}
