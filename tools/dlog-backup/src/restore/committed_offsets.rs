//! Restores the committed offsets of consumer groups. They come after the records, and none moves
//! back, because a group may have continued since an earlier restore.

use super::plan::{Plans, TopicPlan};
use crate::archive::groups::{CommittedOffset, GroupFile};
use crate::{concurrent, selection};
use anyhow::{Context, ensure};
use dlog_client::v1::GroupPosition;
use dlog_client::{Admin, ErrorCode};
use dlog_core::text::escape;
use dlog_format::exit::{Exit, ExitError};
use std::collections::{BTreeMap, BTreeSet};

/// What became of a group's offsets.
#[derive(PartialEq, Eq)]
pub enum Outcome {
    Moved,
    Unchanged,
    InUse,
}

/// The offsets that a group is behind.
pub struct Move {
    group: String,
    has_members: bool,
    /// Each with the one that the cluster has.
    positions: Vec<(GroupPosition, Option<u64>)>,
}

impl Move {
    /// `saved` has the offsets that the group should reach.
    pub async fn find(
        admin: Admin,
        group: String,
        saved: Vec<GroupPosition>,
    ) -> anyhow::Result<Move> {
        let (has_members, known) = describe(&admin, &group).await?;
        let behind = |at: GroupPosition| {
            let known = known.get(&(at.topic.clone(), at.partition)).copied();
            (known < Some(at.offset)).then_some((at, known))
        };
        Ok(Move { group, has_members, positions: saved.into_iter().filter_map(behind).collect() })
    }

    /// A consumer that has joined since may have skipped records, or read them again.
    pub async fn make(self, admin: Admin) -> anyhow::Result<Outcome> {
        if self.positions.is_empty() {
            return Ok(Outcome::Unchanged);
        }
        let (_, known) = describe(&admin, &self.group).await?;
        let has_moved = |(at, before): &(GroupPosition, Option<u64>)| {
            let now = known.get(&(at.topic.clone(), at.partition)).copied();
            now != *before && now != Some(at.offset)
        };
        if self.positions.iter().any(has_moved) {
            return Ok(Outcome::InUse);
        }
        let positions = self.positions.into_iter().map(|(at, _)| at).collect();
        match admin.set_positions(&self.group, positions).await {
            Ok(()) => Ok(Outcome::Moved),
            Err(error) if error.code() == ErrorCode::GroupInUse => Ok(Outcome::InUse),
            Err(error) => Err(error).with_context(|| {
                format!("can't set the committed offsets of group {}", escape(&self.group))
            }),
        }
    }
}

/// Whether a group has members, and its offsets by topic and partition.
async fn describe(
    admin: &Admin,
    group: &str,
) -> anyhow::Result<(bool, BTreeMap<(String, u32), u64>)> {
    let described = match admin.describe_group(group).await {
        Err(error) if error.code() == ErrorCode::UnknownGroup => Default::default(),
        described => described.with_context(|| {
            format!("can't read the committed offsets of group {}", escape(group))
        })?,
    };
    let known = described.positions.into_iter().filter_map(|lag| lag.position);
    let known = known.map(|at| ((at.topic, at.partition), at.offset)).collect();
    Ok((!described.members.is_empty(), known))
}

/// Finds the groups that a restore of these topics must move.
///
/// # Errors
/// If one of them has members.
pub async fn plan(
    admin: &Admin,
    groups: &[GroupFile],
    plans: &Plans<'_>,
) -> anyhow::Result<Vec<Move>> {
    let mut jobs = Vec::new();
    for group in groups.iter().filter(|group| group.queue.is_none()) {
        let in_plan = |at: &CommittedOffset| {
            restored(plans.get(at.topic.as_str()).filter(|plan| at.is_in(&plan.topic))?, at)
        };
        let saved = Vec::from_iter(group.positions.iter().filter_map(in_plan));
        if !saved.is_empty() {
            jobs.push(Move::find(admin.clone(), group.group.clone(), saved));
        }
    }
    let mut moves = concurrent::topics(jobs).await?;
    moves.retain(|one| !one.positions.is_empty());
    let active = moves.iter().filter(|one| one.has_members);
    let active = Vec::from_iter(active.map(|one| escape(&one.group).to_string()));
    if active.is_empty() {
        return Ok(moves);
    }
    let message = format!(
        "nothing was restored: these groups have members, which would skip or repeat records: {}\n\
         next: stop their consumers, and run the same command again; --standby moves no group",
        selection::list(&active)
    );
    Err(ExitError { exit: Exit::Unsafe, message }.into())
}

/// Moves the groups in the topics that are complete. Returns the outcome for each.
pub async fn restore(
    admin: &Admin,
    mut moves: Vec<Move>,
    complete: &Plans<'_>,
) -> anyhow::Result<Vec<(String, Outcome)>> {
    let names = BTreeSet::from_iter(complete.values().map(|plan| &plan.name));
    moves.iter_mut().for_each(|one| one.positions.retain(|(at, _)| names.contains(&at.topic)));
    let groups = Vec::from_iter(moves.iter().map(|one| one.group.clone()));
    let jobs = moves.into_iter().map(|one| one.make(admin.clone())).collect();
    Ok(groups.into_iter().zip(concurrent::topics(jobs).await?).collect())
}

/// Fails if a group has got members since it was planned.
pub fn check_moved(outcomes: &[(String, Outcome)]) -> anyhow::Result<()> {
    let in_use = outcomes.iter().filter(|(_, outcome)| *outcome == Outcome::InUse);
    let in_use = Vec::from_iter(in_use.map(|(group, _)| escape(group).to_string()));
    ensure!(
        in_use.is_empty(),
        "the records are restored, but not the offsets of these groups, which consumers have joined \
         meanwhile: {}\n\
         next: stop those, drop what they have committed with `dlog group delete GROUP --topic \
         TOPIC`, and run the same command again",
        selection::list(&in_use)
    );
    Ok(())
}

/// The committed offset after a restore; `None` if the backup lacks its partition.
pub fn restored(plan: &TopicPlan, at: &CommittedOffset) -> Option<GroupPosition> {
    let end = plan.topic.end(at.partition)?;
    let offset = if plan.is_original { at.offset } else { at.offset.min(end) };
    let metadata = at.metadata.clone();
    Some(GroupPosition { topic: plan.name.clone(), partition: at.partition, offset, metadata })
}
