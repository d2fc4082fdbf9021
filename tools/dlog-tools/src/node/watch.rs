//! Waits for a change of a node's state to complete.

use crate::waiting::{Remaining, wait};
use dlog_client::Client;
use dlog_client::v1::{
    NodeChange, NodeChangeStep, NodeStatus, PartitionDescription, PartitionMove, TopicDescription,
};
use dlog_format::cli::ClientArgs;
use dlog_format::{out, units};
use std::collections::BTreeSet;

/// Returns once the change is complete, and reports that.
///
/// # Errors
/// If it times out, or another command has undone the change.
pub async fn until_complete(
    client: &Client,
    args: &ClientArgs,
    name: &str,
    change: NodeChange,
    steps: &[NodeChangeStep],
) -> anyhow::Result<()> {
    let partitions: BTreeSet<(String, u32)> =
        steps.iter().map(|step| (step.topic.clone(), step.partition)).collect();
    let mut begun = false;
    let mut undone = None;
    let took = wait(args, async || {
        if change == NodeChange::Remove {
            let topics = client
                .admin()
                .list_partitions(None, Default::default())
                .await
                .map_err(|error| error.to_string())?
                .topics;
            return Ok(rebuilding(&topics, &partitions));
        }
        let nodes = client.admin().nodes().await.map_err(|error| error.to_string())?;
        let status = nodes
            .into_iter()
            .find(|status| status.node.as_ref().is_some_and(|node| node.name == name));
        match left(status.as_ref(), name, change, &mut begun) {
            Ok(left) => Ok(left),
            Err(why) => {
                undone = Some(why);
                Ok(None)
            }
        }
    })
    .await?;
    if let Some(why) = undone {
        anyhow::bail!(why);
    }
    let end = match change {
        NodeChange::Drain => {
            "leads nothing any more, except partitions that no other node can lead"
        }
        NodeChange::Undrain => "leads its partitions again",
        NodeChange::Decommission => {
            "holds no more replicas and was let go from the cluster: its process exits, and its \
             data directory can be deleted"
        }
        _ => "is replaced: all its replicas are rebuilt and in sync on other nodes",
    };
    out::note(format!("{name} {end} ({:.1} s)", took.as_secs_f64()));
    Ok(())
}

/// The remaining work of a change, or `None` if it is complete. `begun` is set once the change was
/// seen in progress: before that, the answering node may not know of it yet.
///
/// # Errors
/// If the change was undone.
fn left(
    status: Option<&NodeStatus>,
    name: &str,
    change: NodeChange,
    begun: &mut bool,
) -> Result<Option<Remaining>, String> {
    let Some(status) = status else {
        return if change == NodeChange::Decommission {
            Ok(None)
        } else {
            Err(format!("node {name} was removed"))
        };
    };
    let (wanted, count) = match change {
        NodeChange::Drain => ("draining", status.leaders_to_move),
        NodeChange::Undrain => ("active", status.leaders_to_come),
        _ => ("decommissioning", status.replicas_to_move + 1),
    };
    if status.state != wanted {
        return if *begun {
            Err(format!(
                "node {name} is {} now: its state was changed by another command",
                status.state
            ))
        } else {
            Ok(Some(Remaining { bytes: 0, summary: format!("{name} is still {}", status.state) }))
        };
    }
    *begun = true;
    if count == 0 {
        return Ok(None);
    }
    let summary = match change {
        NodeChange::Decommission if status.replicas_to_move == 0 => {
            format!("{name} holds only the cluster's metadata")
        }
        NodeChange::Decommission => {
            let bytes = units::show_bytes(status.bytes_to_move);
            format!("{name} still holds {} replicas ({bytes})", status.replicas_to_move)
        }
        NodeChange::Undrain => format!(
            "{count} leadership transfers are still in progress; `dlog partition describe` says \
             what one waits for"
        ),
        _ => format!("{count} leadership transfers are still in progress"),
    };
    Ok(Some(Remaining { bytes: status.bytes_to_move, summary }))
}

/// What is left until all replicas of these partitions are in sync. `None`: nothing.
fn rebuilding(
    topics: &[TopicDescription],
    partitions: &BTreeSet<(String, u32)>,
) -> Option<Remaining> {
    let mut open = Vec::new();
    for topic in topics {
        let awaited = |entry: &&PartitionDescription| {
            partitions.contains(&(topic.name.clone(), entry.partition))
        };
        let is_open = |entry: &&PartitionDescription| {
            entry.moving.is_some()
                || entry.replicas.iter().any(|name| !entry.in_sync.contains(name))
        };
        open.extend(topic.partitions.iter().filter(awaited).filter(is_open));
    }
    let bytes = |moving: &PartitionMove| moving.bytes_total.saturating_sub(moving.bytes_done);
    (!open.is_empty()).then(|| Remaining {
        bytes: open.iter().filter_map(|entry| entry.moving.as_ref()).map(bytes).sum(),
        summary: format!("{} partitions are still missing a replica", open.len()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: &str, replicas: u32, to_move: u32, to_come: u32) -> NodeStatus {
        NodeStatus {
            state: state.into(),
            replicas_to_move: replicas,
            leaders_to_move: to_move,
            leaders_to_come: to_come,
            ..NodeStatus::default()
        }
    }

    #[test]
    fn a_change_is_through_when_nothing_is_left() {
        let look = |status: Option<NodeStatus>, change, mut begun| {
            left(status.as_ref(), "n1", change, &mut begun).map(|left| left.is_none())
        };
        let is_done = |status, change| look(status, change, false);
        assert_eq!(is_done(Some(status("draining", 0, 2, 0)), NodeChange::Drain), Ok(false));
        assert_eq!(is_done(Some(status("draining", 0, 0, 0)), NodeChange::Drain), Ok(true));
        assert_eq!(
            is_done(Some(status("active", 0, 0, 0)), NodeChange::Drain),
            Ok(false),
            "not heard of yet"
        );
        assert_eq!(is_done(Some(status("active", 0, 0, 3)), NodeChange::Undrain), Ok(false));
        assert_eq!(is_done(Some(status("active", 0, 0, 0)), NodeChange::Undrain), Ok(true));
        assert_eq!(
            is_done(Some(status("decommissioning", 0, 0, 0)), NodeChange::Decommission),
            Ok(false)
        );
        assert_eq!(is_done(None, NodeChange::Decommission), Ok(true), "it was let go");
        assert!(
            look(Some(status("active", 0, 0, 0)), NodeChange::Decommission, true).is_err(),
            "taken back"
        );
        assert!(is_done(None, NodeChange::Drain).is_err());
    }

    #[test]
    fn a_lost_node_is_replaced_when_all_is_in_sync() {
        let entry = |in_sync: &[&str], moving| PartitionDescription {
            partition: 1,
            replicas: vec!["n1".into(), "n2".into()],
            in_sync: in_sync.iter().map(|name| (*name).to_owned()).collect(),
            moving,
            ..PartitionDescription::default()
        };
        let left = |entry| {
            let topic = TopicDescription {
                name: "t".into(),
                partitions: vec![entry],
                ..TopicDescription::default()
            };
            rebuilding(&[topic], &BTreeSet::from([("t".to_owned(), 1)])).map(|left| left.bytes)
        };
        let half = PartitionMove { bytes_done: 5, bytes_total: 12, ..PartitionMove::default() };
        assert_eq!(left(entry(&["n1"], Some(half))), Some(7));
        assert_eq!(left(entry(&["n1"], None)), Some(0));
        assert_eq!(left(entry(&["n2", "n1"], None)), None);
    }
}
