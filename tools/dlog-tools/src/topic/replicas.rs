//! `dlog topic alter --replicas`: shows the plan of the change, and waits for it.

use crate::waiting::{Remaining, wait};
use anyhow::Context;
use dlog_client::Client;
use dlog_client::v1::{ChangeReplicasResponse, PartitionDescription, ReplicaChange};
use dlog_format::cli::ClientArgs;
use dlog_format::show::table;
use dlog_format::{out, units};
use std::collections::BTreeSet;

/// Says what was begun, or prints the plan of a dry run.
pub fn report(
    name: &str,
    replicas: u32,
    plan: &ChangeReplicasResponse,
    dry_run: bool,
) -> anyhow::Result<()> {
    let before = plan.before;
    if before == replicas && plan.partitions.is_empty() {
        out::note(format!("topic {name} has {} already", count(replicas)));
        return Ok(());
    }
    let bytes = units::show_bytes(plan.partitions.iter().map(|change| change.bytes).sum::<u64>());
    let change = format!("{} (it had {before}), with {bytes} to copy", count(replicas));
    if dry_run {
        let row = |change: &ReplicaChange| {
            let bytes = units::show_bytes(change.bytes);
            vec![change.partition.to_string(), change.from.join(","), change.to.join(","), bytes]
        };
        let rows: Vec<Vec<String>> = plan.partitions.iter().map(row).collect();
        out::print(&table::render(&["PARTITION", "FROM", "TO", "COPIES"], &rows))?;
        out::note(format!(
            "nothing was changed; without --dry-run topic {name} would get {change}"
        ));
    } else {
        out::note(format!("altered topic {name}: it gets {change}"));
    }
    if let Some(risk) = risk(replicas) {
        out::note(risk);
    }
    Ok(())
}

/// What a failure does to a partition with so few replicas.
pub fn risk(replicas: u32) -> Option<&'static str> {
    match replicas {
        1 => Some(
            "with 1 replica, a partition stops with its node, and is lost with that node's disk",
        ),
        2 => Some(
            "with 2 replicas, a partition stops when either of its nodes does; 3 survive a failure",
        ),
        _ => None,
    }
}

/// Waits until every partition of these topics has this many replicas.
pub async fn wait_for(
    client: &Client,
    args: &ClientArgs,
    names: &[&str],
    replicas: u32,
) -> anyhow::Result<()> {
    let only = if let [name] = names { Some(*name) } else { None };
    let took = wait(args, async || {
        let mut topics = client
            .admin()
            .list_partitions(only, Default::default())
            .await
            .map_err(|error| error.to_string())?
            .topics;
        topics.retain(|topic| names.contains(&topic.name.as_str()));
        Ok(left(
            &Vec::from_iter(topics.into_iter().flat_map(|topic| topic.partitions)),
            replicas as usize,
        ))
    });
    let took =
        took.await.with_context(|| format!("waiting for the replicas of {}", names.join(", ")))?;
    out::note(format!("every partition has {} ({:.1} s)", count(replicas), took.as_secs_f64()));
    Ok(())
}

/// What is left until these partitions have this many replicas. `None`: nothing.
fn left(partitions: &[PartitionDescription], replicas: usize) -> Option<Remaining> {
    let open = Vec::from_iter(
        partitions.iter().filter(|one| one.moving.is_some() || one.replicas.len() != replicas),
    );
    if open.is_empty() {
        return None;
    }
    let to_copy = |one: &&PartitionDescription| {
        let begun = one
            .moving
            .as_ref()
            .map_or(0, |moving| moving.bytes_total.saturating_sub(moving.bytes_done));
        begun + replicas.saturating_sub(one.replicas.len()) as u64 * one.bytes
    };
    let bytes: u64 = open.iter().map(to_copy).sum();
    let done = partitions.len() - open.len();
    let all = partitions.len();
    let mut summary =
        format!("{done} of {all} partitions are done, {} to copy", units::show_bytes(bytes));
    let moves = open.iter().filter_map(|one| one.moving.as_ref());
    let awaited =
        BTreeSet::from_iter(moves.flat_map(|moving| &moving.waits_for).map(String::as_str));
    if !awaited.is_empty() {
        summary += &format!(", waiting for {}", Vec::from_iter(awaited).join(", "));
    }
    Some(Remaining { bytes, summary })
}

pub(super) fn count(replicas: u32) -> String {
    if replicas == 1 { "1 replica".to_owned() } else { format!("{replicas} replicas") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::PartitionMove;

    #[test]
    fn partitions_that_have_not_begun_count_too() {
        let partition = |replicas: usize, moving| {
            let replicas = Vec::from_iter((1..=replicas).map(|node| format!("n{node}")));
            PartitionDescription { replicas, bytes: 1024, moving, ..Default::default() }
        };
        let moving = PartitionMove {
            waits_for: vec!["n3".into()],
            bytes_done: 1024,
            bytes_total: 2048,
            ..Default::default()
        };
        let partitions = [partition(3, None), partition(3, Some(moving)), partition(1, None)];
        let state = left(&partitions, 3).expect("two are open");
        assert_eq!(state.summary, "1 of 3 partitions are done, 3.0 KiB to copy, waiting for n3");
        assert_eq!(left(&partitions[..1], 3), None);
        assert_eq!(left(&partitions[..1], 1).expect("too many").bytes, 0);
    }
}
