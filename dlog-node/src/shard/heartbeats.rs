//! Heartbeats, and the answers to them, that carry nothing else. With thousands of idle partitions
//! they are nearly all messages between nodes, so they are small in the queue and travel as columns
//! of numbers (`docs/developers/decisions/0014-idle-partitions.md`).

use dlog_consensus::{MessageKind, PeerMessage};
use dlog_core::{LogId, LogIndex, NodeId, ReplicaId, Term};
use dlog_protocol::v1;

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
        let kind = if is_response { MessageKind::HeartbeatResponse } else { MessageKind::Heartbeat };
        PeerMessage { commit, ..PeerMessage::blank(kind, (log, from, to), term, LogIndex::ZERO) }
    }
}

/// Adds heartbeats to a bundle. Both ends of the stream know the two nodes, so only the replicas'
/// numbers travel.
pub fn pack(heartbeats: &[Heartbeat], bundle: &mut v1::PeerBundle) {
    for heartbeat in heartbeats {
        let side = match heartbeat.is_response {
            true => &mut bundle.heartbeat_responses,
            false => &mut bundle.heartbeats,
        };
        let columns = side.get_or_insert_default();
        columns.logs.push(heartbeat.log.0);
        columns.from.push(heartbeat.from.number());
        columns.to.push(heartbeat.to.number());
        columns.terms.push(heartbeat.term.0);
        columns.commits.push(heartbeat.commit.0);
    }
}

/// All heartbeats of a bundle that came from `peer` to node `own`.
///
/// # Errors
/// A text, if the columns don't have the same length.
pub fn unpack(peer: NodeId, own: NodeId, bundle: &v1::PeerBundle) -> Result<Vec<Heartbeat>, String> {
    let mut heartbeats = Vec::new();
    for (columns, is_response) in [(&bundle.heartbeats, false), (&bundle.heartbeat_responses, true)] {
        let Some(columns) = columns else { continue };
        let count = columns.logs.len();
        let others = [columns.from.len(), columns.to.len(), columns.terms.len(), columns.commits.len()];
        if others != [count; 4] {
            return Err(format!("a bundle of {count} heartbeats has columns of the lengths {others:?}"));
        }
        heartbeats.reserve(count);
        heartbeats.extend((0..count).map(|at| Heartbeat {
            log: LogId(columns.logs[at]),
            from: ReplicaId::new(peer, columns.from[at]),
            to: ReplicaId::new(own, columns.to[at]),
            term: Term(columns.terms[at]),
            commit: LogIndex(columns.commits[at]),
            is_response,
        }));
    }
    Ok(heartbeats)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;

    const OWN: NodeId = NodeId(2);
    const PEER: NodeId = NodeId(1);

    fn any_heartbeat() -> impl Strategy<Value = Heartbeat> {
        let numbers = (any::<u64>(), any::<u32>(), any::<u32>(), any::<u64>(), any::<u64>(), any::<bool>());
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
            let mut bundle = v1::PeerBundle::default();
            pack(&sent, &mut bundle);
            let mut came = unpack(PEER, OWN, &bundle).expect("columns of one length");
            prop_assert_eq!(came.len(), sent.len());
            // Questions come before answers, each in their order.
            let mut sent = sent;
            sent.sort_by_key(|heartbeat| heartbeat.is_response);
            prop_assert_eq!(&came, &sent);
            came.retain(|heartbeat| Heartbeat::of(&PeerMessage::from(*heartbeat)) != Some(*heartbeat));
            prop_assert!(came.is_empty(), "changed on the way through a message: {:?}", came);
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
            PeerMessage { context: Bytes::from_static(b"read"), ..plain.clone() },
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
        let columns =
            v1::Heartbeats { logs: vec![1, 2], from: vec![1, 2], to: vec![1, 2], terms: vec![1], commits: vec![1, 2] };
        let bundle = v1::PeerBundle { heartbeats: Some(columns), ..Default::default() };
        assert!(unpack(PEER, OWN, &bundle).is_err());
    }
}
