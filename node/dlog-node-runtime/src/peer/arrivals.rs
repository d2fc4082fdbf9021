//! The arrival times of old entries that a replica copies from another. They travel with the
//! messages that carry the entries. So records expire by age at the same time on new and old
//! replicas.
//!
//! New entries need no time: the receiver writes them when the sender does. Only ages that a
//! majority has confirmed are passed on, since a copy of one wrong time would be a second opinion.

use crate::base::clock::agreement::{ClockAgreement, Verdict};
use crate::base::clock::{Clock, wall_clock};
use crate::shard::replicas::Replicas;
use dlog_consensus::PeerMessage;
use dlog_core::{LogId, LogIndex, NodeId, ReplicaId, Term, TimestampMs};
use dlog_protocol::v1;
use dlog_replication::Catalogue;
use dlog_storage::Arrival;
use std::sync::Arc;
use tokio::sync::watch;

/// The source of arrival times.
#[derive(Clone)]
pub struct Arrivals {
    /// The replicas whose segments know the times.
    pub replicas: Arc<Replicas>,
    pub clock: Clock,
    /// While the clock is wrong, the times may be wrong too.
    pub agreement: Arc<ClockAgreement>,
    pub catalogue: watch::Receiver<Arc<Catalogue>>,
}

impl Arrivals {
    /// Adds the arrival times for a message to its `bundle`.
    pub fn add(&self, message: &PeerMessage, bundle: &mut v1::PeerBundle) {
        let (Some(first), Some(last)) = (message.entries.first(), message.entries.last()) else {
            return;
        };
        if last.index > message.commit || matches!(self.agreement.verdict(), Verdict::Differs(_)) {
            return;
        }
        let Some(handle) = self.replicas.get(message.log) else { return };
        let ages = handle.ages();
        let now = self.clock.now();
        let wall = wall_clock();
        let own_counts = self.own_times_count(message.log);
        let vouch = |end, own| {
            let confirmed =
                ages.age(end, now).map(|age| TimestampMs(wall.0.saturating_sub_unsigned(age)));
            confirmed.or(own_counts.then_some(own))
        };
        let arrivals = handle
            .reader()
            .map(|reader| reader.arrivals(first.index, (last.index, last.term), vouch));
        bundle.arrivals.extend(arrivals.into_iter().flatten().map(|arrival| v1::Arrival {
            to: message.to.0,
            index: arrival.index.0,
            term: arrival.term.0,
            age_ms: Some(u64::try_from(wall.0.saturating_sub(arrival.at.0)).unwrap_or(0)),
        }));
    }

    /// Whether there is nobody to confirm this replica's times.
    fn own_times_count(&self, log: LogId) -> bool {
        let catalogue = self.catalogue.borrow();
        catalogue.partition_of_log(log).is_some_and(|it| it.intended.len() == 1)
    }
}

/// The arrival times in a bundle, for replicas of node `own`.
pub fn unpack(own: NodeId, bundle: &v1::PeerBundle) -> impl Iterator<Item = (ReplicaId, Arrival)> {
    let here = bundle.arrivals.iter().filter(move |arrival| ReplicaId(arrival.to).node() == own);
    here.map(|arrival| {
        let index = LogIndex(arrival.index);
        let term = Term(arrival.term);
        let at = wall_clock().0.saturating_sub_unsigned(arrival.age_ms()).max(0);
        (ReplicaId(arrival.to), Arrival { index, term, at: TimestampMs(at) })
    })
}
