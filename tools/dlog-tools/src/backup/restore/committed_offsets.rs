//! Restores committed offsets, translated to the offsets that the records have after the restore.

use super::plan::{Plans, TopicPlan};
use crate::backup::archive::Archive;
use crate::backup::archive::batches::Damage;
use crate::backup::archive::groups::{CommittedOffset, GroupFile};
use anyhow::Context;
use dlog_client::v1::GroupPosition;
use dlog_client::{Client, ErrorCode};
use dlog_core::text::escape;
use dlog_format::out;
use std::collections::BTreeMap;

/// What became of a group's offsets.
#[derive(PartialEq, Eq)]
pub enum Outcome {
    Moved,
    Unchanged,
    InUse,
}

impl Outcome {
    /// Returns 1 if the group has moved, and says why not if it should have.
    pub fn count(self, group: &str) -> usize {
        if self == Outcome::InUse {
            out::note(format!(
                "the committed offsets of group {} were not restored, because it has active members",
                escape(group)
            ));
        }
        usize::from(self == Outcome::Moved)
    }
}

/// Sets the committed offsets of all consumer groups in these topics, and returns how many groups
/// changed. No offset moves back, because a group may have continued since an earlier restore.
pub async fn restore(
    client: &Client,
    archive: &Archive,
    groups: &[GroupFile],
    plans: &Plans<'_>,
) -> anyhow::Result<usize> {
    let mut moved = 0;
    for group in groups.iter().filter(|group| group.queue.is_none()) {
        let outcome = restore_one(client, archive, &group.group, &group.positions, plans).await?;
        moved += outcome.count(&group.group);
    }
    Ok(moved)
}

pub async fn restore_one(
    client: &Client,
    archive: &Archive,
    group: &str,
    saved: impl IntoIterator<Item = &CommittedOffset>,
    plans: &Plans<'_>,
) -> anyhow::Result<Outcome> {
    let name = escape(group);
    let mut positions = Vec::new();
    for at in saved {
        if let Some(plan) = plans.get(at.topic.as_str()).filter(|plan| at.is_in(&plan.topic)) {
            positions.extend(tokio::task::block_in_place(|| restored(archive, plan, at))?);
        }
    }
    if positions.is_empty() {
        return Ok(Outcome::Unchanged);
    }
    let known = match client.admin().describe_group(group).await {
        Err(error) if error.code() == ErrorCode::UnknownGroup => Default::default(),
        known => {
            known.with_context(|| format!("can't read the committed offsets of group {name}"))?
        }
    };
    let known = known.positions.into_iter().filter_map(|lag| lag.position);
    let known: BTreeMap<(String, u32), u64> =
        known.map(|at| ((at.topic, at.partition), at.offset)).collect();
    positions.retain(|at| {
        known.get(&(at.topic.clone(), at.partition)).is_none_or(|known| *known < at.offset)
    });
    if positions.is_empty() {
        return Ok(Outcome::Unchanged);
    }
    match client.admin().set_positions(group, positions).await {
        Ok(()) => Ok(Outcome::Moved),
        Err(error) if error.code() == ErrorCode::GroupInUse => Ok(Outcome::InUse),
        Err(error) => {
            Err(error).with_context(|| format!("can't set the committed offsets of group {name}"))
        }
    }
}

/// The committed offset after a restore; `None` if the backup lacks its partition.
pub fn restored(
    archive: &Archive,
    plan: &TopicPlan,
    at: &CommittedOffset,
) -> anyhow::Result<Option<GroupPosition>> {
    let Some(has) = plan.topic.partitions.get(at.partition as usize) else { return Ok(None) };
    let offset = if plan.is_original {
        at.offset
    } else if plan.keeps_offsets {
        at.offset.min(plan.topic.offsets(has).end)
    } else {
        // Nothing after damage is restored.
        let counted = archive.records_before(&at.topic, *has, at.offset);
        counted.or_else(|error| error.downcast::<Damage>().map(|damage| damage.intact.records))?
    };
    Ok(Some(GroupPosition {
        topic: plan.name.clone(),
        partition: at.partition,
        offset,
        metadata: at.metadata.clone(),
    }))
}
