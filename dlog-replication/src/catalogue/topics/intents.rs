//! Intents: the replicas that should hold a partition, and the last set that its leader has
//! confirmed.
//!
//! An intent alone only starts replicas. The partition's leader changes the log's membership
//! accordingly, and then confirms that intent. Only then may the other replicas be deleted. Their
//! ids are never reused, so a node may delete such a replica at any time.

use super::{PartitionInfo, Topics, put_partition};
use crate::catalogue::nodes::Nodes;
use crate::changes::Changes;
use crate::command::{ConfirmReplicas, SetReplicas};
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use dlog_core::limits::REPLICAS_PER_PARTITION_MAX;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogId, LogIndex, NodeId, PartitionIndex, ReplicaId, TopicId};
use std::collections::BTreeSet;

/// The origin of a choice of a partition's replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arranger {
    Operator,
    Planner,
}

/// A `SetReplicas` that passed all checks.
pub(crate) struct IntentPlan {
    place: (TopicId, PartitionIndex),
    nodes: Vec<NodeId>,
    /// Those of `nodes` that hold no replica of the partition.
    pub(crate) fresh: Vec<NodeId>,
}

impl Topics {
    /// Checks a command. Returns `None` if its set is already the intended one.
    pub(crate) fn check_set_replicas(
        &self,
        set: &SetReplicas,
        nodes: &Nodes,
    ) -> Result<Option<IntentPlan>, Rejection> {
        let reject = |code, message: String| Err(Rejection::new(code, message));
        let place = (TopicId(set.topic), PartitionIndex(set.partition));
        let Some(partition) = self.partition(place.0, place.1) else {
            let message = format!(
                "there is no partition {} of a topic with id {}; was it deleted?",
                place.1, place.0
            );
            return reject(RejectionCode::UnknownTopic, message);
        };
        if set.intent != 0 && set.intent != partition.intent.0 {
            let message = format!(
                "the replicas of partition {} were changed meanwhile (intent {}); look at them and \
                 decide anew",
                place.1, partition.intent
            );
            return reject(RejectionCode::StaleIntent, message);
        }
        let wanted: Vec<NodeId> = set.nodes.iter().copied().map(NodeId).collect();
        let distinct: BTreeSet<NodeId> = wanted.iter().copied().collect();
        if wanted.is_empty()
            || wanted.len() > REPLICAS_PER_PARTITION_MAX as usize
            || distinct.len() != wanted.len()
        {
            let message = format!(
                "name 1 to {REPLICAS_PER_PARTITION_MAX} nodes, each once, for a partition's \
                 replicas"
            );
            return reject(RejectionCode::InvalidArgument, message);
        }
        // A node that holds the partition may stay in the set in any state, since replicas leave
        // one at a time.
        let newcomers = wanted.iter().filter(|node| partition.holder_on(**node).is_none());
        for joining in newcomers {
            match nodes.get(*joining) {
                Some(info) if info.takes_replicas() => {}
                Some(info) => {
                    let message =
                        format!("node {} takes no replicas: it is {}", info.name, info.state);
                    return reject(RejectionCode::Unsafe, message);
                }
                None => {
                    let message = format!("there is no node {joining}; see `dlog node list`");
                    return reject(RejectionCode::InvalidArgument, message);
                }
            }
        }
        let intended: BTreeSet<NodeId> =
            partition.intended.iter().map(|replica| replica.node()).collect();
        if intended == distinct {
            return Ok(None);
        }
        let fresh =
            wanted.iter().copied().filter(|node| partition.holder_on(*node).is_none()).collect();
        Ok(Some(IntentPlan { place, nodes: wanted, fresh }))
    }

    /// The answer to a `SetReplicas` whose set is intended already.
    pub(crate) fn intended_already(&self, set: &SetReplicas) -> CommandOutcome {
        let known = self
            .partition(TopicId(set.topic), PartitionIndex(set.partition))
            .map(|partition| partition.intent);
        CommandOutcome::ReplicasIntended { intent: known.unwrap_or_default() }
    }

    /// Makes the intent of `index`. `fresh` are the new replicas' ids, as the plan names their
    /// nodes.
    pub(crate) fn set_replicas(
        &mut self,
        index: LogIndex,
        plan: &IntentPlan,
        fresh: &[ReplicaId],
        changes: &mut Changes,
    ) -> CommandOutcome {
        let before =
            self.partitions.get(&plan.place).cloned().expect("check_set_replicas found it");
        let mut after = before.clone();
        let new = |node: NodeId| fresh.iter().copied().find(|replica| replica.node() == node);
        let id = |node: &NodeId| {
            before.holder_on(*node).or_else(|| new(*node)).expect("each fresh node got an id")
        };
        after.intended = plan.nodes.iter().map(id).collect();
        after.intent = index;
        after.holders.extend(fresh);
        after.holders.sort_unstable();
        if !after.intended.contains(&after.preferred) {
            after.preferred = after.intended[0];
        }
        self.replace_partition(&before, after, changes);
        CommandOutcome::ReplicasIntended { intent: index }
    }

    /// Notes whether an operator or the planner has chosen a partition's replicas. The planner also
    /// chooses the preferred leader.
    pub(crate) fn arranged(&mut self, set: &SetReplicas, by: Arranger, changes: &mut Changes) {
        let place = (TopicId(set.topic), PartitionIndex(set.partition));
        let Some(partition) = self.partitions.get_mut(&place) else { return };
        let before = (partition.preferred, partition.chosen);
        match by {
            Arranger::Operator => partition.chosen = true,
            Arranger::Planner => {
                let first = set.nodes.first().and_then(|node| partition.replica_on(NodeId(*node)));
                partition.preferred = first.unwrap_or(partition.preferred);
            }
        }
        if before != (partition.preferred, partition.chosen) {
            self.load.hand_over(before.0.node(), partition.preferred.node());
            put_partition(partition, changes);
        }
    }

    /// Applies a leader's confirmation that its log has the members of the newest intent.
    pub(crate) fn confirm_replicas(
        &mut self,
        confirm: &ConfirmReplicas,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let log = LogId(confirm.log);
        let Some(before) = self.partition_of_log(log).cloned() else {
            let message = format!("log {log} is no partition's; was its topic deleted?");
            return Err(Rejection::new(RejectionCode::UnknownTopic, message));
        };
        check_confirm(confirm, before.intent, before.confirmed_membership, &before.intended)?;
        let mut after = before.clone();
        after.confirmed = before.intended.clone();
        after.confirmed_intent = before.intent;
        after.confirmed_membership = LogIndex(confirm.membership);
        after.holders = before.intended.clone();
        after.holders.sort_unstable();
        if after != before {
            self.replace_partition(&before, after, changes);
        }
        Ok(CommandOutcome::ReplicasConfirmed { intent: before.intent })
    }

    fn replace_partition(
        &mut self,
        before: &PartitionInfo,
        after: PartitionInfo,
        changes: &mut Changes,
    ) {
        self.unindex_partition(before);
        self.index_partition(&after);
        put_partition(&after, changes);
        self.partitions.insert((after.topic, after.index), after);
    }
}

impl PartitionInfo {
    /// The replica that `node` may still hold, intended or not.
    pub fn holder_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.holders.iter().copied().find(|replica| replica.node() == node)
    }

    /// Whether the leader has confirmed the newest intent.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed_intent == self.intent
    }
}

/// Checks that a confirmation is for the newest intent, has the intended members, and isn't older
/// than the last one.
pub(crate) fn check_confirm(
    confirm: &ConfirmReplicas,
    intent: LogIndex,
    membership: LogIndex,
    intended: &[ReplicaId],
) -> Result<(), Rejection> {
    if mutants::is(Mutant::LateConfirmation) {
        return Ok(());
    }
    if confirm.intent != intent.0 || confirm.membership < membership.0 {
        let message = format!(
            "the confirmation of intent {} as of membership {} is late: the newest intent is \
             {intent}, confirmed up to membership {membership}",
            confirm.intent, confirm.membership
        );
        return Err(Rejection::new(RejectionCode::StaleIntent, message));
    }
    let told: BTreeSet<u64> = confirm.voters.iter().copied().collect();
    let wanted: BTreeSet<u64> = intended.iter().map(|replica| replica.0).collect();
    if told == wanted {
        Ok(())
    } else {
        let message =
            format!("the voters {told:?} are not those that intent {intent} asks for: {wanted:?}");
        Err(Rejection::new(RejectionCode::InvalidArgument, message))
    }
}

#[cfg(test)]
#[path = "intents_tests.rs"]
mod tests;
