//! Refuses new partitions for which a node has too few inodes.

use super::batch::{Prepared, try_out};
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_replication::{Catalogue, CommandBody};
use std::collections::BTreeMap;

/// Replaces the commands that don't fit with errors. `room` has the number of further replicas that
/// each node can hold.
pub(super) fn refuse_unfit(
    catalogue: &Catalogue,
    mut room: BTreeMap<NodeId, u64>,
    commands: &mut [Prepared],
) {
    let partitions = commands.iter().flatten().map(|(_, body)| match body {
        CommandBody::CreateTopic(create) => {
            u64::from(create.partitions).max(create.assignment.len() as u64).max(1)
        }
        CommandBody::AddPartitions(add) => add.partitions.into(),
        _ => 0,
    });
    // A node gets at most one replica of each. Mostly that shows enough, without a copy of the
    // catalogue.
    let at_most: u64 = partitions.sum();
    room.retain(|_, room| *room < at_most);
    if room.is_empty() {
        return;
    }
    let count = |catalogue: &Catalogue, node| catalogue.replicas_on(node).count() as u64;
    let mut planned = catalogue.clone();
    for prepared in commands {
        let Ok((_, body)) = prepared else { continue };
        let mut after = planned.clone();
        // The command gets any other error when it is executed.
        let _ = try_out(&mut after, body.clone());
        let added = |node| count(&after, node).saturating_sub(count(catalogue, node));
        let Some((node, room)) = room.iter().find(|(node, room)| added(**node) > **room) else {
            planned = after;
            continue;
        };
        let text = format!(
            "{} would get {} replicas, and its disk has free inodes for {room} (see `df -i`); use \
             fewer partitions, or a file system with more inodes",
            catalogue.node_name(*node),
            added(*node)
        );
        *prepared = Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
    }
}
