//! [`LocalReplicas`]: the replicas on one node, from which the node's actions are computed.

use crate::catalogue::Catalogue;
use crate::reconcile::{LocalAction, LocalReplica, plan, plan_part};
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
    /// The catalogue of the last actions.
    followed: Catalogue,
    /// The replicas that no partition of `followed` has. Any change may decide about them.
    unlisted: BTreeSet<ReplicaId>,
}

impl LocalReplicas {
    /// The replicas and tombstones that `node` found at its start.
    pub fn new(
        node: NodeId,
        standing: impl IntoIterator<Item = LocalReplica>,
        tombstones: impl IntoIterator<Item = ReplicaId>,
    ) -> LocalReplicas {
        let mut all = LocalReplicas {
            node,
            standing: BTreeMap::new(),
            tombstones: tombstones.into_iter().collect(),
            followed: Catalogue::new(),
            unlisted: BTreeSet::new(),
        };
        standing.into_iter().for_each(|local| all.add(local));
        all
    }

    /// A replica on this node, if it is here.
    pub fn get(&self, replica: ReplicaId) -> Option<&LocalReplica> {
        self.standing.get(&replica)
    }

    /// Adds a replica that the catalogue doesn't name: group 0's own, at the node's first start.
    pub fn add(&mut self, local: LocalReplica) {
        self.unlisted.insert(local.replica);
        self.standing.insert(local.replica, local);
    }

    /// Returns the actions by which the node gets the replicas that this catalogue intends. The
    /// caller must carry out all of them in this order, since they already count as done here.
    pub fn follow(&mut self, catalogue: &Catalogue) -> Vec<LocalAction> {
        // Only the partitions that have changed can need an action.
        let mut affected = std::mem::take(&mut self.unlisted);
        let mut needed = BTreeMap::new();
        let is_here = |replica: &ReplicaId| replica.node() == self.node;
        for (topic, index) in catalogue.partitions_changed_since(&self.followed) {
            let before = self.followed.partition(topic, index);
            let now = catalogue.partition(topic, index);
            let holders = before.into_iter().chain(now).flat_map(|it| &it.holders);
            affected.extend(holders.copied().filter(is_here));
            if let Some(now) = now {
                needed.extend(now.needed().into_iter().filter(is_here).map(|it| (it, now)));
            }
        }
        let local = Vec::from_iter(affected.iter().filter_map(|it| self.get(*it)).cloned());
        let actions = plan_part(catalogue, needed, &local, &self.tombstones);
        debug_assert_eq!(actions, self.plan_all(catalogue));
        for action in &actions {
            self.note(action);
        }
        affected.retain(|replica| {
            let partition = |local: &LocalReplica| catalogue.partition_of_log(local.log);
            let is_listed = |local| partition(local).is_some_and(|it| it.holders.contains(replica));
            self.get(*replica).is_some_and(|local| !is_listed(local))
        });
        (self.unlisted, self.followed) = (affected, catalogue.clone());
        self.assert_invariants();
        actions
    }

    fn plan_all(&self, catalogue: &Catalogue) -> Vec<LocalAction> {
        let standing = Vec::from_iter(self.standing.values().cloned());
        plan(catalogue, self.node, &standing, &self.tombstones)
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
