//! Plans a change of a group's committed offsets, for the command line and for HTTP.

use super::range::From;
use dlog_client::queue::QueuePartition;
use dlog_client::v1::GroupPosition;
use dlog_client::{Admin, Error, ErrorCode};
use dlog_core::text::escape;
use dlog_core::{ErrorDetail, Stage};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// One partition's committed offset, and its new one.
pub struct Move {
    pub before: Option<u64>,
    pub after: GroupPosition,
    /// The most finished jobs that a queue gets again.
    pub redelivered: u64,
    /// The offsets that the partition has, with its end.
    existing: RangeInclusive<u64>,
    jobs: Option<QueuePartition>,
}

impl Move {
    /// Chooses the new offset, within the existing records.
    pub fn move_to(&mut self, offset: u64) {
        let offset = offset.clamp(*self.existing.start(), *self.existing.end());
        self.after.offset = offset;
        self.redelivered = self
            .jobs
            .as_ref()
            .filter(|it| offset <= it.start.0)
            .map_or(0, |it| finished_from(it, offset));
    }
}

/// The most finished jobs from an offset on, which must be at or before the queue's start. Retries
/// that are due can't be told from them, nor can offsets without records.
pub fn finished_from(partition: &QueuePartition, offset: u64) -> u64 {
    let delayed = partition.jobs.delayed - partition.delayed_from_next;
    let unfinished = partition.jobs.locked + delayed + partition.jobs.dying;
    partition.next.0.saturating_sub(offset).saturating_sub(unfinished)
}

/// The moves in these partitions, or in all if there are none. Each is limited to the existing
/// records.
///
/// # Errors
/// `group_in_use` while the group has members, and those of the cluster.
pub async fn plan(
    admin: &Admin,
    group: &str,
    topic: &str,
    partitions: &[u32],
    to: From,
) -> Result<Vec<Move>, Error> {
    let marks = admin.offsets(topic, partitions, to.start().query()).await?;
    let before = match admin.describe_group(group).await {
        Err(error) if error.code() == ErrorCode::UnknownGroup => Default::default(),
        described => described?,
    };
    if let Some(member) = before.members.first() {
        let client = escape(&member.client);
        let host = escape(&member.host);
        let text = format!(
            "the group has an active member: {client} at {host} reads as it; stop that consumer \
             first"
        );
        return Err(ErrorDetail::rejected(ErrorCode::GroupInUse, Stage::Client, text).into());
    }
    let is_queue = before.summary.as_ref().is_some_and(|it| it.kind == dlog_core::queue::KIND);
    let jobs = if is_queue { admin.describe_queue(group).await?.partitions } else { Vec::new() };
    let known =
        before.positions.into_iter().filter_map(|lag| lag.position).filter(|at| at.topic == topic);
    let known = BTreeMap::from_iter(known.map(|at| (at.partition, at.offset)));
    let moves = marks.iter().map(|marks| {
        let mut one = Move {
            before: known.get(&marks.partition).copied(),
            after: GroupPosition {
                topic: topic.into(),
                partition: marks.partition,
                ..GroupPosition::default()
            },
            redelivered: 0,
            existing: marks.log_start..=marks.high_watermark.max(marks.log_start),
            jobs: jobs
                .iter()
                .find(|it| it.topic == topic && it.partition == marks.partition)
                .cloned(),
        };
        one.move_to(offset(to, marks));
        one
    });
    Ok(moves.collect())
}

/// The group's new offset in a partition, limited to the existing records.
pub fn offset(to: From, marks: &dlog_client::v1::PartitionOffsets) -> u64 {
    to.start().offset_in(marks).clamp(marks.log_start, marks.high_watermark.max(marks.log_start))
}
