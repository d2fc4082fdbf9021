//! Heartbeats, and the answers to them, that carry nothing else. With thousands of idle partitions
//! they are nearly all messages between nodes, so they are small in the queue and travel as columns
//! of numbers, or as runs of earlier ones (`docs/developers/decisions/0014-idle-partitions.md`).

mod history;

use dlog_consensus::{MessageKind, PeerMessage};
use dlog_core::{LogId, LogIndex, NodeId, ReplicaId, Term};
use dlog_protocol::v1;
use history::History;

/// A heartbeat or an answer: a [`PeerMessage`] whose other fields are empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    log: LogId,
    from: ReplicaId,
    to: ReplicaId,
    term: Term,
    commit: LogIndex,
    is_response: bool,
}

impl Heartbeat {
    /// The size of a heartbeat in a queue, in bytes.
    pub const WEIGHT: usize = size_of::<Heartbeat>();

    /// Converts a message, if it has nothing but what a heartbeat can carry.
    pub fn of(message: &PeerMessage) -> Option<Heartbeat> {
        let PeerMessage { log, from, to, term, commit, .. } = *message;
        let is_response = match message.kind {
            MessageKind::Heartbeat => false,
            MessageKind::HeartbeatResponse => true,
            _ => return None,
        };
        let heartbeat = Heartbeat { log, from, to, term, commit, is_response };
        (PeerMessage::from(heartbeat) == *message).then_some(heartbeat)
    }

    /// The receiving replica.
    pub fn to(&self) -> ReplicaId {
        self.to
    }
}

impl From<Heartbeat> for PeerMessage {
    fn from(heartbeat: Heartbeat) -> PeerMessage {
        let Heartbeat { log, from, to, term, commit, is_response } = heartbeat;
        let kind =
            if is_response { MessageKind::HeartbeatResponse } else { MessageKind::Heartbeat };
        PeerMessage { commit, ..PeerMessage::blank(kind, (log, from, to), term, LogIndex::ZERO) }
    }
}

/// Writes the heartbeats of one connection.
#[derive(Default)]
pub struct Packer {
    /// Those of heartbeats and of answers.
    histories: [History; 2],
}

impl Packer {
    /// Puts all heartbeats of a bundle into it. That bundle must be the next to be sent.
    pub fn pack(&mut self, all: Vec<Heartbeat>, bundle: &mut v1::PeerBundle) {
        if all.is_empty() {
            return;
        }
        let (responses, heartbeats) = all.into_iter().partition(|it| it.is_response);
        let [of_heartbeats, of_responses] = &mut self.histories;
        let unless_empty = |runs: v1::HeartbeatRuns| Some(runs).filter(|it| !it.logs.is_empty());
        let (runs, heartbeats) = of_heartbeats.shorten(heartbeats);
        bundle.repeated_heartbeats = unless_empty(runs);
        let (runs, responses) = of_responses.shorten(responses);
        bundle.repeated_responses = unless_empty(runs);
        (bundle.heartbeats, bundle.heartbeat_responses) =
            (columns(&heartbeats), columns(&responses));
    }
}

/// Both ends of the stream know the two nodes, so only the replicas' numbers travel.
fn columns(heartbeats: &[Heartbeat]) -> Option<v1::Heartbeats> {
    (!heartbeats.is_empty()).then(|| v1::Heartbeats {
        logs: heartbeats.iter().map(|it| it.log.0).collect(),
        from: heartbeats.iter().map(|it| it.from.number()).collect(),
        to: heartbeats.iter().map(|it| it.to.number()).collect(),
        terms: heartbeats.iter().map(|it| it.term.0).collect(),
        commits: heartbeats.iter().map(|it| it.commit.0).collect(),
    })
}

/// Reads the heartbeats of one connection.
pub struct Unpacker {
    peer: NodeId,
    own: NodeId,
    /// Those of heartbeats and of answers.
    histories: [History; 2],
}

impl Unpacker {
    /// For a connection from `peer` to node `own`.
    pub fn new(peer: NodeId, own: NodeId) -> Unpacker {
        Unpacker { peer, own, histories: Default::default() }
    }

    /// Takes all heartbeats out of the next bundle.
    ///
    /// # Errors
    /// A text, if they are invalid. Later bundles of the connection can't be read then.
    pub fn unpack(&mut self, bundle: &mut v1::PeerBundle) -> Result<Vec<Heartbeat>, String> {
        let has_new = bundle.heartbeats.is_some() || bundle.heartbeat_responses.is_some();
        if !has_new && bundle.repeated_heartbeats.is_none() && bundle.repeated_responses.is_none() {
            return Ok(Vec::new());
        }
        let heartbeats = self.of_columns(bundle.heartbeats.take().unwrap_or_default(), false)?;
        let responses =
            self.of_columns(bundle.heartbeat_responses.take().unwrap_or_default(), true)?;
        let [of_heartbeats, of_responses] = &mut self.histories;
        let mut all = of_heartbeats
            .expand(&bundle.repeated_heartbeats.take().unwrap_or_default(), heartbeats)?;
        all.extend(
            of_responses
                .expand(&bundle.repeated_responses.take().unwrap_or_default(), responses)?,
        );
        Ok(all)
    }

    fn of_columns(
        &self,
        columns: v1::Heartbeats,
        is_response: bool,
    ) -> Result<Vec<Heartbeat>, String> {
        let count = columns.logs.len();
        let others =
            [columns.from.len(), columns.to.len(), columns.terms.len(), columns.commits.len()];
        if others != [count; 4] {
            return Err(format!(
                "a bundle of {count} heartbeats has columns of the lengths {others:?}"
            ));
        }
        let heartbeat = |at: usize| Heartbeat {
            log: LogId(columns.logs[at]),
            from: ReplicaId::new(self.peer, columns.from[at]),
            to: ReplicaId::new(self.own, columns.to[at]),
            term: Term(columns.terms[at]),
            commit: LogIndex(columns.commits[at]),
            is_response,
        };
        Ok((0..count).map(heartbeat).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;

    const OWN: NodeId = NodeId(2);
    const PEER: NodeId = NodeId(1);

    fn any_heartbeat() -> impl Strategy<Value = Heartbeat> {
        let numbers =
            (any::<u64>(), any::<u32>(), any::<u32>(), any::<u64>(), any::<u64>(), any::<bool>());
        numbers.prop_map(|(log, from, to, term, commit, is_response)| Heartbeat {
            log: LogId(log),
            from: ReplicaId::new(PEER, from),
            to: ReplicaId::new(OWN, to),
            term: Term(term),
            commit: LogIndex(commit),
            is_response,
        })
    }

    proptest! {
        #[test]
        fn they_are_the_same_at_the_other_end(sent in prop::collection::vec(any_heartbeat(), 0..20)) {
            let (mut packer, mut unpacker) = (Packer::default(), Unpacker::new(PEER, OWN));
            // Questions come before answers, each in their order.
            let mut expected = sent.clone();
            expected.sort_by_key(|heartbeat| heartbeat.is_response);
            for is_repeated in [false, true] {
                let mut bundle = v1::PeerBundle::default();
                packer.pack(sent.clone(), &mut bundle);
                let has_runs = bundle.repeated_heartbeats.is_some() || bundle.repeated_responses.is_some();
                prop_assert_eq!(has_runs, is_repeated && !sent.is_empty());
                prop_assert_eq!(&unpacker.unpack(&mut bundle).expect("a valid bundle"), &expected);
            }
            expected.retain(|heartbeat| Heartbeat::of(&PeerMessage::from(*heartbeat)) != Some(*heartbeat));
            prop_assert!(expected.is_empty(), "changed on the way through a message: {:?}", expected);
        }
    }

    #[test]
    fn what_says_more_stays_a_message() {
        let heartbeat = Heartbeat {
            log: LogId(1),
            from: ReplicaId::new(PEER, 1),
            to: ReplicaId::new(OWN, 1),
            term: Term(1),
            commit: LogIndex(1),
            is_response: true,
        };
        let plain = PeerMessage::from(heartbeat);
        let more = [
            PeerMessage { kind: MessageKind::AppendResponse, ..plain.clone() },
            PeerMessage { reject: true, ..plain.clone() },
            PeerMessage { reject_hint: LogIndex(1), ..plain.clone() },
            PeerMessage { context: Bytes::from_static(b"read").into(), ..plain.clone() },
            PeerMessage { index: LogIndex(1), ..plain.clone() },
            PeerMessage { log_term: Term(1), ..plain.clone() },
            PeerMessage { commit_term: Term(1), ..plain.clone() },
            PeerMessage { priority: 1, ..plain.clone() },
        ];
        assert_eq!(Heartbeat::of(&plain), Some(heartbeat));
        assert!(more.iter().all(|message| Heartbeat::of(message).is_none()));
    }

    #[test]
    fn uneven_columns_are_refused() {
        let columns = v1::Heartbeats {
            logs: vec![1, 2],
            from: vec![1, 2],
            to: vec![1, 2],
            terms: vec![1],
            commits: vec![1, 2],
        };
        let mut bundle = v1::PeerBundle { heartbeats: Some(columns), ..Default::default() };
        assert!(Unpacker::new(PEER, OWN).unpack(&mut bundle).is_err());
    }
}
