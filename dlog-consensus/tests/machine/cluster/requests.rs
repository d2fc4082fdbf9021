//! Requests to the machines, and what became of them.

use super::{Asked, Cluster};
use bytes::Bytes;
use dlog_consensus::{Acks, Appended, Input, Proposal, Reply};
use dlog_core::batch::BATCH_CRC_START;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_core::{FrameKind, Offset, ReplicaId, RequestId};

impl Cluster {
    /// A number for a request to `node`.
    pub fn ask(&mut self, node: ReplicaId, acks: Acks) -> RequestId {
        self.next_request += 1;
        let request = RequestId(self.next_request);
        self.asked.insert(request, Asked { node, acks });
        request
    }

    pub fn propose(&mut self, node: ReplicaId, batch: Bytes, acks: Acks) -> RequestId {
        let request = self.ask(node, acks);
        self.proposed.insert(request, (batch.clone(), acks));
        self.step(
            node,
            Input::Propose(Proposal { request, batch, append_time: None, any_first_sequence: false, acks }),
        );
        request
    }

    pub fn move_log_start(&mut self, node: ReplicaId, to: Offset) -> RequestId {
        let request = self.ask(node, Acks::Quorum);
        self.step(node, Input::MoveLogStart { request, to });
        request
    }

    pub fn take_answer(&mut self, request: RequestId) -> Option<Result<Reply, ErrorDetail>> {
        let at = self.answers.iter().position(|answer| answer.request == request)?;
        Some(self.answers.swap_remove(at).result)
    }

    pub fn read_index(&mut self, node: ReplicaId) -> RequestId {
        let request = self.ask(node, Acks::Quorum);
        self.step(node, Input::ReadIndex { request });
        request
    }

    pub fn command(&mut self, node: ReplicaId, command: Bytes) -> RequestId {
        let request = self.ask(node, Acks::Quorum);
        self.step(node, Input::ProposeCommand { request, command, term: None });
        request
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

    /// Heals the cluster, waits for one log everywhere, and compares every proposal with it.
    pub fn heal_and_check(&mut self) {
        self.heal();
        self.network.clear();
        self.elect();
        self.run_until("one log everywhere", |cluster| {
            let length = cluster.ledger.len() as u64;
            cluster.member_nodes().all(|node| {
                node.jobs.is_empty() && node.durable.last().index.0 == length && node.progress.commit.0 == length
            })
        });
        self.check_converged();
        for (request, (batch, acks)) in &self.proposed {
            let records = self.ledger.iter().filter(|frame| frame.kind == FrameKind::Records);
            // The leader stamps the bytes before those that the checksum covers.
            let copies = records.filter(|frame| frame.payload[BATCH_CRC_START..] == batch[BATCH_CRC_START..]);
            let offsets: Vec<Offset> = copies.map(|frame| frame.base_offset).collect();
            let sent_once = self.proposed.values().filter(|(other, _)| other == batch).count() == 1;
            match self.answer(*request) {
                Some(Ok(Reply::Appended(at))) if *acks != Acks::Leader => assert_eq!(offsets, [at.base_offset]),
                Some(Err(error)) if error.outcome == Outcome::Rejected && sent_once => {
                    assert_eq!(offsets, [], "request {request} was rejected: {error}");
                }
                _ => assert!(offsets.len() <= 1, "request {request} stands at {offsets:?}"),
            }
        }
    }
}
