//! No move of the planner makes a log survive fewer lost racks.

use dlog_core::{NodeId, PartitionIndex, TopicId};
use dlog_replication::{Catalogue, CommandBody};
use std::collections::BTreeMap;

/// # Errors
/// If the step exchanges a replica for the worse.
pub fn check_step(catalogue: &Catalogue, step: &CommandBody) -> Result<(), String> {
    let CommandBody::Rearrange(step) = step else { return Ok(()) };
    let partition = catalogue.partition(TopicId(step.topic), PartitionIndex(step.partition));
    let before = partition.ok_or("the planner moves an unknown partition")?.nodes();
    let after = Vec::from_iter(step.nodes.iter().copied().map(NodeId));
    if before.len() == after.len() && survived(catalogue, &after) < survived(catalogue, &before) {
        return Err(format!("the move from {before:?} to {after:?} survives fewer lost racks"));
    }
    Ok(())
}

/// How many of the largest racks a log can lose. A node without a rack is one of its own.
fn survived(catalogue: &Catalogue, nodes: &[NodeId]) -> usize {
    let mut sizes = BTreeMap::<String, usize>::new();
    for node in nodes {
        let rack = catalogue.node(*node).and_then(|info| info.rack.clone());
        *sizes.entry(rack.unwrap_or_else(|| node.to_string())).or_default() += 1;
    }
    let mut sizes = Vec::from_iter(sizes.into_values());
    sizes.sort_unstable();
    (1..sizes.len()).filter(|kept| 2 * sizes[..*kept].iter().sum::<usize>() > nodes.len()).count()
}
