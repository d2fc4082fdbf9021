//! Restores committed offsets, translated to the offsets that the records have after the restore.

use super::plan::TopicPlan;
use super::queues::{self, Plans};
use crate::backup::archive::Archive;
use crate::backup::archive::batches::Damage;
use crate::backup::archive::groups::{CommittedOffset, GroupFile};
use anyhow::{Context, bail};
use dlog_client::v1::GroupPosition;
use dlog_client::{Client, ErrorCode};
use dlog_core::text::escape;
use dlog_format::out;
use std::collections::BTreeMap;

/// What became of a group's offsets.
#[derive(PartialEq, Eq)]
enum Outcome {
    Moved,
    Unchanged,
    InUse,
}

/// Sets the starts of the queues that already have a topic of this name, before it gets its
/// records. Their workers would otherwise get the finished jobs at once.
pub async fn start_queues(
    client: &Client,
    archive: &Archive,
    groups: &[GroupFile],
    plan: &TopicPlan,
) -> anyhow::Result<()> {
    let plans = Plans::from([(plan.topic.name.as_str(), plan)]);
    for group in groups
        .iter()
        .filter(|group| group.queue.as_ref().is_some_and(|it| it.topics.contains(&plan.topic.name)))
    {
        let existing = queues::existing(&client.admin(), &group.group).await?;
        if existing.is_none_or(|queue| !queue.topics.contains(&plan.name)) {
            continue;
        }
        // An earlier run may have ended between the starts and the dead jobs.
        let is_empty = plan.missing_records() == plan.topic.records();
        let group = &if is_empty {
            group.clone()
        } else {
            ahead_of_queue(client, archive, group, &plans).await?
        };
        if restore_one(client, archive, group, &plans).await? == Outcome::InUse {
            bail!(
                "queue {} has locked jobs or members, so its start can't be set, and its workers \
                 would repeat finished jobs\n\
                 next: stop its workers, and run the same command again",
                escape(&group.group)
            );
        }
        queues::restore_dead_jobs(client, archive, group, &plans).await?;
    }
    Ok(())
}

/// The saved starts that a queue which exists has not reached by itself. In the other partitions it
/// knows better which jobs are finished or dead. Its start says nothing there, since a retry moves
/// that back.
async fn ahead_of_queue(
    client: &Client,
    archive: &Archive,
    group: &GroupFile,
    plans: &Plans<'_>,
) -> anyhow::Result<GroupFile> {
    let known = client.admin().describe_queue(&group.group).await?.partitions;
    let mut positions = Vec::new();
    let mut left_dead = 0;
    for at in &group.positions {
        let Some(plan) = plans.get(at.topic.as_str()).filter(|plan| at.is_in(&plan.topic)) else {
            continue;
        };
        let is_ahead = match known
            .iter()
            .find(|own| own.topic == plan.name && own.partition == at.partition)
        {
            None => true,
            Some(_) if plan.is_original => continue,
            Some(own) => tokio::task::block_in_place(|| restored(archive, plan, at))?
                .is_some_and(|it| it.offset > own.next.0),
        };
        if is_ahead {
            positions.push(at.clone());
        } else if plan.is_done() {
            left_dead += at.dead.iter().map(|[first, end]| end - first).sum::<u64>();
        }
    }
    if left_dead > 0 {
        out::note(format!(
            "queue {} keeps its own dead jobs; to get the backup's {left_dead} instead, delete it \
             and restore again",
            escape(&group.group)
        ));
    }
    Ok(GroupFile { positions, ..group.clone() })
}

/// Sets the committed offsets of all groups in these topics, and returns how many groups changed.
/// No offset moves back, because a group may have continued since an earlier restore.
pub async fn restore(
    client: &Client,
    archive: &Archive,
    groups: &[GroupFile],
    plans: &[&TopicPlan],
) -> anyhow::Result<usize> {
    let by_name = BTreeMap::from_iter(plans.iter().map(|plan| (plan.topic.name.as_str(), *plan)));
    let admin = client.admin();
    let mut moved = 0;
    let mut count = |group: &GroupFile, outcome| match outcome {
        Outcome::Moved => moved += 1,
        Outcome::Unchanged => {}
        Outcome::InUse => out::note(format!(
            "the committed offsets of group {} were not restored, because it has active members",
            escape(&group.group)
        )),
    };
    for group in groups {
        let Some(queue) = &group.queue else {
            count(group, restore_one(client, archive, group, &by_name).await?);
            continue;
        };
        // A copy of the letters under another name is only there to be looked at.
        let has_letters = queue
            .letters
            .topics()
            .iter()
            .any(|it| by_name.get(it).is_some_and(|plan| plan.name == *it));
        if !has_letters && !queue.topics.iter().any(|topic| by_name.contains_key(topic.as_str())) {
            continue;
        }
        let cannot = || format!("can't restore queue {}", escape(&group.group));
        let existing = queues::existing(&admin, &group.group).await.with_context(cannot)?;
        let plans = queues::joining(&by_name, existing.as_ref());
        let ahead = match existing {
            Some(_) => {
                &ahead_of_queue(client, archive, group, &plans).await.with_context(cannot)?
            }
            None => group,
        };
        count(group, restore_one(client, archive, ahead, &plans).await?);
        queues::restore(&admin, &group.group, queue, &plans, existing.is_some())
            .await
            .with_context(cannot)?;
        queues::restore_dead_jobs(client, archive, ahead, &plans).await.with_context(cannot)?;
        let mut with_letters = plans.clone();
        with_letters.extend(
            by_name.iter().filter(|(name, _)| !queue.topics.iter().any(|own| own == *name)),
        );
        super::letters::restore(
            &admin,
            archive,
            &group.group,
            &queue.letters,
            &with_letters,
            existing.is_some(),
        )
        .await
        .with_context(cannot)?;
        queues::warn_of_finished_jobs(group, &plans, existing.as_ref());
    }
    Ok(moved)
}

async fn restore_one(
    client: &Client,
    archive: &Archive,
    group: &GroupFile,
    plans: &Plans<'_>,
) -> anyhow::Result<Outcome> {
    let name = escape(&group.group);
    let mut positions = Vec::new();
    for at in &group.positions {
        if let Some(plan) = plans.get(at.topic.as_str()).filter(|plan| at.is_in(&plan.topic)) {
            positions.extend(tokio::task::block_in_place(|| restored(archive, plan, at))?);
        }
    }
    if positions.is_empty() {
        return Ok(Outcome::Unchanged);
    }
    let known = match client.admin().describe_group(&group.group).await {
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
    match client.admin().set_positions(&group.group, positions).await {
        Ok(()) => Ok(Outcome::Moved),
        Err(error) if error.code() == ErrorCode::GroupInUse => Ok(Outcome::InUse),
        Err(error) => {
            Err(error).with_context(|| format!("can't set the committed offsets of group {name}"))
        }
    }
}

/// The committed offset after a restore; `None` if the backup lacks its partition.
fn restored(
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
