//! [`LocalReplicas`]: the replicas on one node, from which the node's actions are computed.

use crate::catalogue::Catalogue;
use crate::reconcile::{LocalAction, LocalReplica, plan};
use dlog_core::{NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of one node, and the tombstones of those that must never start there again.
///
/// Invariant: no replica is in both sets.
#[derive(Clone, Debug)]
pub struct LocalReplicas {
    node: NodeId,
    standing: BTreeMap<ReplicaId, LocalReplica>,
    tombstones: BTreeSet<ReplicaId>,
}

impl LocalReplicas {
    /// The replicas and tombstones that `node` found at its start.
    pub fn new(
        node: NodeId,
        standing: impl IntoIterator<Item = LocalReplica>,
        tombstones: impl IntoIterator<Item = ReplicaId>,
    ) -> LocalReplicas {
        let standing = standing.into_iter().map(|local| (local.replica, local)).collect();
        LocalReplicas { node, standing, tombstones: tombstones.into_iter().collect() }
    }

    /// A replica on this node, if it is here.
    pub fn get(&self, replica: ReplicaId) -> Option<&LocalReplica> {
        self.standing.get(&replica)
    }

    /// Adds a replica that the catalogue doesn't name: group 0's own, at the node's first start.
    pub fn add(&mut self, local: LocalReplica) {
        self.standing.insert(local.replica, local);
    }

    /// Returns the actions by which the node gets the replicas that this catalogue intends. The
    /// caller must carry out all of them in this order, since they already count as done here.
    pub fn follow(&mut self, catalogue: &Catalogue) -> Vec<LocalAction> {
        let standing: Vec<LocalReplica> = self.standing.values().cloned().collect();
        let actions = plan(catalogue, self.node, &standing, &self.tombstones);
        for action in &actions {
            self.note(action);
        }
        self.assert_invariants();
        actions
    }

    fn note(&mut self, action: &LocalAction) {
        match action {
            LocalAction::Start(start) => self.add(LocalReplica::started(start)),
            LocalAction::Configure { replica, settings } => {
                if let Some(local) = self.standing.get_mut(replica) {
                    local.settings = Some(settings.clone());
                }
            }
            LocalAction::Intend { replica, intent } => {
                if let Some(local) = self.standing.get_mut(replica) {
                    local.told = Some((intent.version, intent.confirmed));
                }
            }
            LocalAction::Delete { replica, .. } => {
                self.standing.remove(replica);
                self.tombstones.insert(*replica);
            }
        }
    }

    fn assert_invariants(&self) {
        debug_assert!(self.tombstones.iter().all(|mark| !self.standing.contains_key(mark)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::CommandBody;
    use crate::support_tests::{apply, cluster, create_topic, delete};

    #[test]
    fn what_was_given_out_is_not_given_out_again() {
        let mut catalogue = cluster(&["", "", ""]);
        create_topic(&mut catalogue, "t", 2, 3);
        let mut local = LocalReplicas::new(NodeId(1), [], []);
        let first = local.follow(&catalogue);
        let starts = |actions: &[LocalAction]| {
            actions.iter().filter(|a| matches!(a, LocalAction::Start(_))).count()
        };
        assert_eq!(starts(&first), 2);
        assert_eq!(local.follow(&catalogue), []);
        apply(&mut catalogue, CommandBody::DeleteTopic(delete("t")));
        let gone = local.follow(&catalogue);
        assert!(
            gone.len() == 2
                && gone.iter().all(|action| matches!(action, LocalAction::Delete { .. })),
            "{gone:?}"
        );
        assert_eq!(local.follow(&catalogue), []);
    }
}
