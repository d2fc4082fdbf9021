//! [`Intent`]: the membership that the catalogue wants for a log. Every node passes it to its
//! replica of that log.
//!
//! An intent is a target, not a step: the log's leader goes from the present membership to the
//! newest intent. So a change survives the loss of a leader, and a new intent with the old set
//! cancels it.

use crate::catalogue::Catalogue;
use dlog_core::{LogId, LogIndex, LogKind, ReplicaId, limits};
use std::collections::BTreeSet;

/// The membership that the catalogue wants for a log.
///
/// Invariant: no replica is both voter and learner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Intent {
    /// The group 0 index that made the intent. Of two intents, the one with the higher version is
    /// valid.
    pub version: LogIndex,
    /// The intended voters.
    pub voters: BTreeSet<ReplicaId>,
    /// The intended learners. Only group 0 has them, one on each node without a voter.
    pub learners: BTreeSet<ReplicaId>,
    /// Whether the catalogue knows that the log has reached it.
    pub confirmed: bool,
}

impl Intent {
    /// Checks that the intent can't harm a log.
    ///
    /// # Errors
    /// Says what is wrong. Such an intent must be ignored.
    pub fn validate(&self) -> Result<(), &'static str> {
        let mut all = self.voters.iter().chain(&self.learners);
        let rules = [
            (!self.voters.is_empty(), "it names no voter"),
            (
                self.voters.len() <= limits::REPLICAS_PER_PARTITION_MAX as usize,
                "it names more voters than a log may have",
            ),
            (
                self.learners.len() <= limits::NODES_MAX,
                "it names more learners than a log may have",
            ),
            (self.voters.is_disjoint(&self.learners), "it names a voter as a learner too"),
            (all.all(|replica| replica.node().0 != 0), "it names a replica id without a node"),
        ];
        match rules.into_iter().find(|(holds, _)| !holds) {
            Some((_, broken)) => Err(broken),
            None => Ok(()),
        }
    }

    /// The newest intent for `log`; `None` if this catalogue doesn't have the log, or for group 0
    /// before the cluster is founded.
    pub fn of(catalogue: &Catalogue, log: LogId) -> Option<Intent> {
        match log.kind() {
            LogKind::Metadata => Intent::of_group_zero(catalogue),
            LogKind::Coordinator | LogKind::Records => {
                catalogue.partition_of_log(log).map(|partition| Intent {
                    version: partition.intent,
                    voters: partition.intended.iter().copied().collect(),
                    learners: BTreeSet::new(),
                    confirmed: partition.is_confirmed(),
                })
            }
        }
    }

    fn of_group_zero(catalogue: &Catalogue) -> Option<Intent> {
        let metadata = catalogue.metadata_voters();
        let voters: BTreeSet<ReplicaId> = metadata.replicas().into_iter().collect();
        let all = catalogue.nodes().map(|info| crate::bootstrap::group_zero_replica(info.node));
        let learners = all.filter(|replica| !voters.contains(replica)).collect();
        let confirmed = metadata.is_confirmed();
        (!voters.is_empty()).then_some(Intent {
            version: metadata.intent,
            voters,
            learners,
            confirmed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::NodeId;

    #[test]
    fn a_dangerous_intent_is_told_from_a_good_one() {
        let ids = |nodes: std::ops::Range<u32>| -> BTreeSet<ReplicaId> {
            nodes.map(|node| ReplicaId::new(NodeId(node), 1)).collect()
        };
        let intent =
            |voters, learners| Intent { version: LogIndex(1), voters, learners, confirmed: false };
        assert_eq!(intent(ids(1..4), ids(4..6)).validate(), Ok(()));
        assert!(intent(ids(1..1), ids(4..6)).validate().is_err());
        assert!(intent(ids(1..4), ids(3..6)).validate().is_err());
        assert!(
            intent(ids(1..2 + limits::REPLICAS_PER_PARTITION_MAX), ids(0..0)).validate().is_err()
        );
        assert!(intent([ReplicaId(7)].into(), ids(0..0)).validate().is_err());
    }
}
