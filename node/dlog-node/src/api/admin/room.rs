//! Refuses new replicas for which a node has too little memory or too few inodes.
//!
//! The node that takes the request decides, by the others' reports. The catalogue knows no limit,
//! so the replacement of a lost replica is never refused.

use super::batch::{Prepared, try_out};
use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::units::show_bytes;
use dlog_protocol::v1::NodeReportResponse;
use dlog_replication::{Catalogue, CommandBody};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

/// Requests don't see each other's partitions until those are made. So one that may take more than
/// this part of a node's room waits for the others of its kind.
const SHARE_WITHOUT_TURN: u64 = 256;

/// What the nodes that have answered can still hold.
pub(super) struct Rooms(BTreeMap<NodeId, Room>);

struct Room {
    memory_bytes: u64,
    replicas_max: Option<u64>,
    /// For how many more replicas its disk has inodes.
    by_inodes: Option<u64>,
}

impl Room {
    fn left(&self, held: u64) -> u64 {
        let by_memory = self.replicas_max.map(|most| most.saturating_sub(held));
        by_memory.into_iter().chain(self.by_inodes).min().unwrap_or(u64::MAX)
    }
}

impl Rooms {
    pub(super) fn of<'a>(reports: impl IntoIterator<Item = &'a NodeReportResponse>) -> Rooms {
        let room = |report: &NodeReportResponse| {
            let NodeReportResponse { memory_bytes, replicas_max, room_replicas, .. } = *report;
            (NodeId(report.node_id), Room { memory_bytes, replicas_max, by_inodes: room_replicas })
        };
        Rooms(reports.into_iter().map(room).collect())
    }

    /// Checks that each node can hold what is `added` to its replicas in the catalogue.
    ///
    /// # Errors
    /// `unsafe_refused`.
    pub(super) fn check(
        &self,
        catalogue: &Catalogue,
        added: impl Fn(NodeId) -> u64,
    ) -> Result<(), ErrorDetail> {
        for (node, room) in &self.0 {
            let held = catalogue.replica_count(*node);
            let added = added(*node);
            let name = catalogue.node_name(*node);
            let text = match (room.replicas_max, room.by_inodes) {
                (Some(most), _) if added > most.saturating_sub(held) => format!(
                    "{name} would hold {} replicas, and its {} of memory are enough for {most}; \
                     use fewer partitions or replicas, add nodes, or give {name} more memory",
                    held + added,
                    show_bytes(room.memory_bytes)
                ),
                (_, Some(left)) if added > left => format!(
                    "{name} would get {added} replicas, and its disk has free inodes for {left} \
                     (see `df -i`); use fewer partitions, or a file system with more inodes"
                ),
                _ => continue,
            };
            return Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
        }
        Ok(())
    }

    /// As [`Rooms::check`], for the replicas that a later catalogue has.
    ///
    /// # Errors
    /// `unsafe_refused`.
    pub(super) fn check_change(
        &self,
        before: &Catalogue,
        after: &Catalogue,
    ) -> Result<(), ErrorDetail> {
        self.check(before, |node| {
            after.replica_count(node).saturating_sub(before.replica_count(node))
        })
    }

    /// Replaces the commands that don't fit with errors. Keep the result until the others are
    /// executed.
    pub(super) async fn refuse_unfit(
        &self,
        context: &NodeContext,
        commands: &mut [Prepared],
    ) -> Option<OwnedMutexGuard<()>> {
        let partitions = commands.iter().flatten().map(|(_, body)| match body {
            CommandBody::CreateTopic(create) => {
                u64::from(context.catalogue().with_defaults(create).partitions)
                    .max(create.assignment.len() as u64)
                    .max(1)
            }
            CommandBody::AddPartitions(add) => add.partitions.into(),
            _ => 0,
        });
        // A node gets at most one replica of each.
        let at_most: u64 = partitions.sum();
        let catalogue = context.catalogue();
        let left = self.0.iter().map(|(node, room)| room.left(catalogue.replica_count(*node)));
        if left.min().is_none_or(|left| at_most <= left / SHARE_WITHOUT_TURN) {
            return None;
        }
        let turn = Arc::clone(&context.placing).lock_owned().await;
        let catalogue = context.catalogue();
        let mut planned = Catalogue::clone(&catalogue);
        for prepared in commands {
            let Ok((_, body)) = prepared else { continue };
            let mut after = planned.clone();
            // The command gets any other error when it is executed.
            let _ = try_out(&mut after, body.clone());
            match self.check_change(&catalogue, &after) {
                Ok(()) => planned = after,
                Err(error) => *prepared = Err(error),
            }
            tokio::task::consume_budget().await;
        }
        Some(turn)
    }
}
