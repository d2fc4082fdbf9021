//! [`Topology`]: how far away the other nodes are, and which of them should lead.

use dlog_core::{LogId, NodeId, ReplicaId};
use std::collections::BTreeMap;

/// A longer round trip counts as this many ticks: 1 s on a node. So no measurement stops elections.
const ROUND_TRIP_TICKS_MAX: u32 = 20;

/// It changes only timeouts and the order of candidates, so safety doesn't depend on it. By
/// default, all nodes are near and alike.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The round trips in whole ticks. Other nodes are less than a tick away.
    pub round_trips: BTreeMap<NodeId, u32>,
    /// The nodes that should lead, each with its place in the order of preference.
    pub places: BTreeMap<NodeId, usize>,
    /// The same for the logs that have an order of their own.
    pub places_by_log: BTreeMap<LogId, BTreeMap<NodeId, usize>>,
    /// Whether this node serves no client, and so should lead no log but that of the metadata. Its
    /// replicas still vote.
    pub abstains: bool,
}

impl Topology {
    pub(crate) fn round_trip(&self, peer: ReplicaId) -> u32 {
        self.round_trips.get(&peer.node()).map_or(0, |ticks| ROUND_TRIP_TICKS_MAX.min(*ticks))
    }

    /// A replica with a lower place should lead first.
    pub(crate) fn place(&self, log: LogId, replica: ReplicaId) -> usize {
        let places = self.places_by_log.get(&log).unwrap_or(&self.places);
        places.get(&replica.node()).copied().unwrap_or(usize::MAX)
    }
}
