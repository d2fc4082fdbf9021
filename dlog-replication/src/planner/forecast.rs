//! Forecasts the moves of replicas from nodes that leave or are lost, and the replicas of a topic
//! that gets more or fewer, by applying the planner's steps to a copy of the catalogue.

use super::{Planner, Seen};
use crate::catalogue::{Catalogue, PartitionInfo};
use crate::command::{Command, CommandBody, CommandId, ConfirmReplicas, Rearrange};
use dlog_core::{NodeId, PartitionIndex, TopicId};

/// The move of one replica to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The node that holds the replica.
    pub from: NodeId,
    /// The node that gets the replica; `None` if no node can take it at the moment.
    pub to: Option<NodeId>,
    /// The size of the replica.
    pub bytes: u64,
}

/// The forecast moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The moves in order. Those that wait for a new node come last.
    pub moves: Vec<Move>,
}

impl Forecast {
    /// Bytes to copy.
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|planned| planned.bytes).sum()
    }
}

/// Forecasts the moves of all replicas that have to leave their nodes. In `catalogue`, the nodes
/// must already have the states that are planned for them.
pub fn forecast(mut catalogue: Catalogue, seen: &Seen) -> Forecast {
    let mut moves = play_all(&mut catalogue, seen);
    let leaves = |partition: &PartitionInfo| -> Vec<Move> {
        let stuck = partition.intended.iter().map(|replica| replica.node());
        let stuck = stuck.filter(|node| !catalogue.takes_replicas(*node));
        stuck.map(|from| waiting(partition, from, seen)).collect()
    };
    moves.extend(catalogue.partitions().flat_map(leaves));
    Forecast { moves }
}

/// The catalogue once the planner has taken all steps that are needed and possible now. A partition
/// that has no leader or too few nodes keeps its replicas.
pub fn destined(mut catalogue: Catalogue, seen: &Seen) -> Catalogue {
    play_all(&mut catalogue, seen);
    catalogue
}

/// Applies and completes steps until none is left. Returns the moves among them.
fn play_all(catalogue: &mut Catalogue, seen: &Seen) -> Vec<Move> {
    // Damage only delays a step until the repair.
    let mut seen = seen.clone();
    seen.damaged.clear();
    let mut moves = Vec::new();
    // Running moves are completed first.
    let under_way = catalogue.partitions().filter(|partition| !partition.is_confirmed());
    for place in under_way.map(|partition| (partition.topic, partition.index)).collect::<Vec<_>>() {
        arrive(catalogue, &mut seen, place);
    }
    let newest_intent =
        |catalogue: &Catalogue| catalogue.partitions().map(|partition| partition.intent).max();
    loop {
        let before = newest_intent(catalogue);
        let mut planner = Planner::new(catalogue, &seen, usize::MAX);
        planner.mend();
        let steps = planner.steps;
        for step in steps {
            moves.extend(play(catalogue, &mut seen, step));
        }
        // Each new intent takes a replica off a node that accepts none, or gives a partition its
        // number of replicas, so the loop ends.
        if newest_intent(catalogue) == before {
            return moves;
        }
    }
}

fn waiting(partition: &PartitionInfo, from: NodeId, seen: &Seen) -> Move {
    let bytes = seen.bytes(partition);
    Move { topic: partition.topic, partition: partition.index, from, to: None, bytes }
}

/// Applies one step, and completes it at once. Returns the move; `None` if replicas are only added
/// or removed.
fn play(catalogue: &mut Catalogue, seen: &mut Seen, step: Rearrange) -> Option<Move> {
    let place = (TopicId(step.topic), PartitionIndex(step.partition));
    let before = catalogue.partition(place.0, place.1)?.clone();
    apply(catalogue, CommandBody::Rearrange(step));
    let after = arrive(catalogue, seen, place)?;
    let from = before.intended.iter().find(|replica| !after.intended.contains(replica))?.node();
    let to = after.intended.iter().find(|replica| !before.intended.contains(replica))?.node();
    Some(Move { topic: place.0, partition: place.1, from, to: Some(to), bytes: seen.bytes(&after) })
}

/// Completes the move of a partition: its log gets the intended members, all in sync.
fn arrive(
    catalogue: &mut Catalogue,
    seen: &mut Seen,
    place: (TopicId, PartitionIndex),
) -> Option<PartitionInfo> {
    let after = catalogue.partition(place.0, place.1)?.clone();
    let voters = after.intended.iter().map(|replica| replica.0).collect();
    let membership = after.confirmed_membership.0 + 1;
    let confirm = ConfirmReplicas { log: after.log.0, intent: after.intent.0, membership, voters };
    apply(catalogue, CommandBody::ConfirmReplicas(confirm));
    if let Some(led) = seen.led.get_mut(&after.log) {
        led.in_sync = after.intended.iter().copied().collect();
    }
    Some(after)
}

fn apply(catalogue: &mut Catalogue, body: CommandBody) {
    let index = catalogue.applied().next();
    // Each index gives another id. The ids are close to `u128::MAX`, so no random id equals one of
    // them.
    let id = CommandId(u128::MAX - u128::from(index.0));
    catalogue.apply(index, &Command::new(id, body).encode());
}
