//! Requests to the replicas, and what became of them.

use super::Cluster;
use bytes::Bytes;
use dlog_consensus::{Acks, Appended, Input, Proposal, Reply, SizeLimit};
use dlog_core::batch::BATCH_CRC_START;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_core::{
    BatchBuilder, Codec, FrameKind, Offset, ProducerId, Record, ReplicaId, RequestId, TimestampMs,
};

/// A request.
#[derive(Clone, Debug)]
pub struct Asked {
    pub node: ReplicaId,
    pub acks: Acks,
    /// Its name in the transcript.
    pub name: String,
    /// The end of the log that some client knew before it.
    pub(super) known_end: Offset,
}

/// An answer.
#[derive(Clone, Debug)]
pub struct Answer {
    pub request: RequestId,
    pub asked: Asked,
    pub result: Result<Reply, ErrorDetail>,
}

/// A batch of one record, told apart by `text`.
pub fn named(text: &str, producer: Option<(i64, i16, i32)>) -> Bytes {
    batch_of(producer, [text.as_bytes().to_vec()])
}

/// A batch of these values. A producer is its id, its epoch and the first sequence number.
pub fn batch_of(
    producer: Option<(i64, i16, i32)>,
    values: impl IntoIterator<Item = Vec<u8>>,
) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some((id, epoch, sequence)) = producer {
        builder = builder.producer(ProducerId(id), epoch, sequence);
    }
    for value in values {
        let record = Record {
            timestamp: TimestampMs(1_000),
            value: Some(Bytes::from(value)),
            ..Record::default()
        };
        builder.push(&record).expect("fits");
    }
    builder.build().expect("has records")
}

/// An ordinary proposal. The replicator gives it its request id.
pub fn proposal(batch: Bytes, acks: Acks) -> Proposal {
    let (request, any_first_sequence, bound) = (RequestId(0), false, SizeLimit::default());
    Proposal {
        request,
        batch,
        append_time: None,
        any_first_sequence,
        keys: None,
        guard: None,
        after: None,
        chain: None,
        transaction: None,
        bound,
        acks,
    }
}

impl Cluster {
    fn begin_request(&mut self, node: ReplicaId, acks: Acks, name: String) -> RequestId {
        self.next_request += 1;
        let request = RequestId(self.next_request);
        self.asked.insert(request, Asked { node, acks, name, known_end: self.known_end });
        request
    }

    /// A request that isn't a batch arrives at a replica.
    pub fn ask(
        &mut self,
        node: ReplicaId,
        name: &str,
        input: impl FnOnce(RequestId) -> Input,
    ) -> RequestId {
        let request = self.begin_request(node, Acks::Quorum, name.to_owned());
        self.turn(node, |shard, now| shard.replicator.ask(now, node, request, input));
        request
    }

    pub fn propose(&mut self, node: ReplicaId, batch: Bytes, acks: Acks) -> RequestId {
        self.propose_all(node, vec![proposal(batch, acks)])[0]
    }

    /// Several proposals arrive in one turn. Each has the name of its first value.
    pub fn propose_all(&mut self, node: ReplicaId, proposals: Vec<Proposal>) -> Vec<RequestId> {
        let mut requests = Vec::new();
        for Proposal { batch, acks, .. } in &proposals {
            let request =
                self.begin_request(node, *acks, super::words::content(FrameKind::Records, batch));
            self.proposed.insert(request, batch.clone());
            requests.push(request);
        }
        self.turn(node, |shard, now| {
            for (proposal, request) in proposals.into_iter().zip(&requests) {
                shard.replicator.propose(now, node, proposal, *request);
            }
        });
        requests
    }

    pub fn move_log_start(&mut self, node: ReplicaId, to: Offset) -> RequestId {
        self.ask(node, "the log start", |request| Input::MoveLogStart { request, to: to.into() })
    }

    pub fn take_answer(&mut self, request: RequestId) -> Option<Result<Reply, ErrorDetail>> {
        let at = self.answers.iter().position(|answer| answer.request == request)?;
        Some(self.answers.swap_remove(at).result)
    }

    /// Rounds until a request is answered.
    ///
    /// # Errors
    /// The request's.
    pub fn await_answer(&mut self, request: RequestId) -> Result<Reply, ErrorDetail> {
        self.run_until("an answer", |cluster| cluster.answer(request).is_some());
        self.take_answer(request).expect("just seen")
    }

    pub fn read_index(&mut self, node: ReplicaId) -> RequestId {
        self.ask(node, "a read", |request| Input::ReadIndex { request })
    }

    pub fn command(&mut self, node: ReplicaId, command: Bytes) -> RequestId {
        self.ask(node, "a command", |request| Input::ProposeCommand {
            request,
            command,
            term: None,
        })
    }

    pub fn answer(&self, request: RequestId) -> Option<&Result<Reply, ErrorDetail>> {
        self.answers.iter().find(|answer| answer.request == request).map(|answer| &answer.result)
    }

    /// Asserts that the request was acked.
    #[track_caller]
    pub fn appended(&self, request: RequestId) -> Appended {
        match self.answer(request) {
            Some(Ok(Reply::Appended(appended))) => *appended,
            other => panic!("{other:?}"),
        }
    }

    /// Asserts that the request failed.
    #[track_caller]
    pub fn error(&self, request: RequestId) -> ErrorDetail {
        self.answer(request).expect("an answer").clone().expect_err("an error")
    }

    /// Whether every member has the whole ledger, knows it, and has nothing to write.
    pub fn has_converged(&self) -> bool {
        let length = self.ledger.len() as u64;
        self.member_nodes().all(|node| {
            node.jobs.is_empty()
                && node.durable.last().index.0 == length
                && node.progress.commit.0 == length
        })
    }

    /// Rounds until all members have one log.
    pub fn converge(&mut self) {
        self.run_until("one log everywhere", |cluster| cluster.has_converged());
        self.check_converged();
    }

    /// Heals the cluster, waits for one log everywhere, and compares every proposal with it.
    pub fn heal_and_check(&mut self) {
        self.heal();
        self.network.clear();
        self.elect();
        self.converge();
        for (request, batch) in &self.proposed {
            let records = self.ledger.iter().filter(|frame| frame.kind == FrameKind::Records);
            // The leader stamps the bytes before those that the checksum covers.
            let copies = records
                .filter(|frame| frame.payload[BATCH_CRC_START..] == batch[BATCH_CRC_START..]);
            let offsets: Vec<Offset> = copies.map(|frame| frame.base_offset).collect();
            let sent_once = self.proposed.values().filter(|other| *other == batch).count() == 1;
            let may_be_lost = self
                .answers
                .iter()
                .any(|one| one.request == *request && one.asked.acks == Acks::Leader);
            match self.answer(*request) {
                Some(Ok(Reply::Appended(at))) if !may_be_lost => {
                    assert_eq!(offsets, [at.base_offset])
                }
                Some(Err(error)) if error.outcome == Outcome::Rejected && sent_once => {
                    assert_eq!(offsets, [], "request {request} was rejected: {error}");
                }
                _ => assert!(offsets.len() <= 1, "request {request} stands at {offsets:?}"),
            }
        }
    }
}
