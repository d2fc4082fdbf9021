//! The arrival times of old entries that a replica copies from another. They travel with the
//! messages that carry the entries. So records expire by age at the same time on new and old
//! replicas.
//!
//! New entries need no time: the receiver writes them when the sender does.

use crate::base::clock::agreement::{ClockAgreement, Verdict};
use crate::shard::replicas::Replicas;
use dlog_consensus::PeerMessage;
use dlog_core::{LogIndex, NodeId, ReplicaId, Term, TimestampMs};
use dlog_protocol::v1;
use dlog_storage::Arrival;
use std::sync::Arc;

/// The source of arrival times.
#[derive(Clone)]
pub struct Arrivals {
    /// The replicas whose segments know the times.
    pub replicas: Arc<Replicas>,
    /// While the clock is wrong, the times may be wrong too.
    pub clock: Arc<ClockAgreement>,
}

impl Arrivals {
    /// Adds the arrival times for a message to its `bundle`.
    pub fn add(&self, message: &PeerMessage, bundle: &mut v1::PeerBundle) {
        let (Some(first), Some(last)) = (message.entries.first(), message.entries.last()) else { return };
        if last.index > message.commit || matches!(self.clock.verdict(), Verdict::Differs(_)) {
            return;
        }
        let Some(handle) = self.replicas.get(message.log) else { return };
        let arrivals = handle.reader().map(|reader| reader.arrivals(first.index, (last.index, last.term)));
        bundle.arrivals.extend(arrivals.into_iter().flatten().map(|arrival| v1::Arrival {
            to: message.to.0,
            index: arrival.index.0,
            term: arrival.term.0,
            at_ms: arrival.at.0,
        }));
    }
}

/// The arrival times in a bundle, for replicas of node `own`.
pub fn unpack(own: NodeId, bundle: &v1::PeerBundle) -> impl Iterator<Item = (ReplicaId, Arrival)> {
    let here = bundle.arrivals.iter().filter(move |arrival| ReplicaId(arrival.to).node() == own && arrival.at_ms >= 0);
    here.map(|arrival| {
        let (index, term) = (LogIndex(arrival.index), Term(arrival.term));
        (ReplicaId(arrival.to), Arrival { index, term, at: TimestampMs(arrival.at_ms) })
    })
}
