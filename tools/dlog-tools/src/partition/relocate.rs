//! `dlog partition move`: moves the replicas of a partition to the nodes that are named.

use super::transfer::place;
use crate::placement;
use crate::waiting::{Remaining, wait};
use anyhow::Context;
use dlog_client::v1::TopicDescription;
use dlog_core::TopicName;
use dlog_format::cli::args::allow_long_wait;
use dlog_format::cli::{ClientArgs, similar};
use dlog_format::exit::Exit;
use dlog_format::racks::Layout;
use dlog_format::{out, units};
use std::collections::BTreeSet;

#[derive(clap::Args, Debug)]
#[command(mut_arg("timeout", allow_long_wait))]
pub struct MoveArgs {
    /// The partition, like orders/0
    #[arg(value_name = "TOPIC/PARTITION", value_parser = place)]
    partition: (TopicName, u32),
    /// Nodes that should hold the partition, one for each replica. Nodes that already hold it keep
    /// their data. Automatic balancing will not move the partition afterwards
    #[arg(long, value_name = "NAME,…", required = true, value_delimiter = ',')]
    replicas: Vec<String>,
    /// Show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Wait until the move is complete, for at most --timeout (10m by default)
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub async fn relocate(args: MoveArgs) -> anyhow::Result<Exit> {
    let topic = args.partition.0.as_str();
    let partition = args.partition.1;
    let place = format!("{topic}/{partition}");
    let client = args.client.connect().await?;
    let answer =
        client.admin().move_partition(topic, partition, &args.replicas, args.dry_run).await;
    let answer = similar::explain(&client.admin(), topic, answer).await;
    let answer = answer.with_context(|| format!("can't move {place}"))?;
    placement::warn(&Layout::ask(&client.admin()).await, |layout| {
        let was_stopped = layout.stopping(&answer.from);
        let stopping = layout.stopping(&answer.to);
        let loses = was_stopped.is_empty() && !stopping.is_empty();
        loses.then(|| {
            format!("on these nodes, the loss of rack {} would stop {place}", stopping.join(" or "))
        })
    });
    let from = set(&answer.from);
    let to = set(&answer.to);
    let before = answer.from.join(", ");
    let after = answer.to.join(", ");
    if args.dry_run {
        out::line(&if from == to {
            format!("{place}: its replicas are on {after} already")
        } else {
            format!(
                "{place}: its replicas would go from {before} to {after}; each new replica copies \
                 {}",
                units::show_bytes(answer.bytes)
            )
        })?;
        out::note("nothing was changed");
        return Ok(Exit::Done);
    }
    out::note(if from == to {
        format!("the replicas of {place} are on {after} already, and stay there")
    } else {
        format!("the replicas of {place} go from {before} to {after}")
    });
    if args.wait {
        let took = wait(&args.client, async || {
            let topics = client
                .admin()
                .list_partitions(Some(topic), Default::default())
                .await
                .map_err(|error| error.to_string())?
                .topics;
            Ok(left(&topics, partition, &to))
        });
        let took = took.await.with_context(|| format!("waiting for {place}"))?;
        out::note(format!("{place} is on {after}, all in sync ({:.1} s)", took.as_secs_f64()));
    }
    Ok(Exit::Done)
}

fn set(names: &[String]) -> BTreeSet<String> {
    names.iter().cloned().collect()
}

/// What is left until a partition is on these nodes, all in sync. `None`: nothing.
fn left(topics: &[TopicDescription], partition: u32, to: &BTreeSet<String>) -> Option<Remaining> {
    let mut entries = topics.iter().flat_map(|topic| &topic.partitions);
    let entry = entries.find(|entry| entry.partition == partition)?;
    let is_there =
        entry.moving.is_none() && set(&entry.replicas) == *to && set(&entry.in_sync) == *to;
    if is_there {
        return None;
    }
    let Some(moving) = &entry.moving else {
        return Some(Remaining {
            bytes: 0,
            summary: "not all of its replicas are in sync".to_owned(),
        });
    };
    let summary = format!(
        "{} of {} are copied{}",
        units::show_bytes(moving.bytes_done),
        units::show_bytes(moving.bytes_total),
        if moving.waits_for.is_empty() {
            String::new()
        } else {
            format!(", waiting for {}", moving.waits_for.join(", "))
        }
    );
    Some(Remaining { bytes: moving.bytes_total.saturating_sub(moving.bytes_done), summary })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::{PartitionDescription, PartitionMove};

    #[test]
    fn a_partition_is_there_when_its_new_replicas_are_in_sync() {
        let names =
            |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let left = |replicas: &[&str], in_sync: &[&str], moving| {
            let (replicas, in_sync) = (names(replicas), names(in_sync));
            let entry = PartitionDescription {
                partition: 2,
                replicas,
                in_sync,
                moving,
                ..Default::default()
            };
            let topic = TopicDescription {
                name: "t".into(),
                partitions: vec![entry],
                ..Default::default()
            };
            left(&[topic], 2, &set(&names(&["n1", "n4"])))
        };
        let moving = PartitionMove {
            waits_for: names(&["n4"]),
            bytes_done: 1024,
            bytes_total: 3072,
            ..Default::default()
        };
        let state = left(&["n1", "n4"], &["n1", "n2"], Some(moving)).expect("on its way");
        assert_eq!(
            (state.bytes, state.summary.as_str()),
            (2048, "1.0 KiB of 3.0 KiB are copied, waiting for n4")
        );
        assert!(left(&["n1", "n2"], &["n1", "n2"], None).is_some(), "not heard of yet");
        assert!(left(&["n1", "n4"], &["n1"], None).is_some());
        assert_eq!(left(&["n1", "n4"], &["n4", "n1"], None), None);
    }
}
