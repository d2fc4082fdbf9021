//! Problems of replicas that don't have what they should, and the ways back.

use crate::state::context::NodeContext;
use dlog_consensus::Status;
use dlog_node_runtime::base::names::name_of_log;
use dlog_node_runtime::shard::replicas::{Difference, ReplicaHandle};
use dlog_protocol::v1::NodeTrouble;
use std::sync::Arc;

const START: &str = "start the nodes that are down, since they may have it. Otherwise";

pub(super) fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let mut all = different(context);
    all.extend(context.replicas.state_damaged.lock().expect("no holder panics").clone());
    all.extend(context.replicas.all().iter().filter_map(|handle| forked(context, handle)));
    for shard in &context.shards {
        let statuses = shard.status.lock().expect("no holder panics").clone();
        all.extend(statuses.values().filter_map(|status| damaged(context, status)));
    }
    all
}

/// The problem of a replica that has lost frames on its disk, or that can't start.
fn damaged(context: &NodeContext, status: &Status) -> Option<NodeTrouble> {
    let node = &context.config.name;
    let copy = || {
        format!(
            "stop the producers, and run `dlog cluster backup DIR --node {node} --topic NAME \
             --with-unconfirmed`, also for each other node that has a partition of the topic. If \
             `dlog cluster restore DIR --check` then names no other gap, run `dlog topic delete \
             NAME` and `dlog cluster restore DIR`"
        )
    };
    let (detail, next) = if let Some(reason) = &status.stuck {
        let next = format!(
            "move the replica to another node and back, or lower and raise the topic's --replicas. \
             If it is the only one, {}",
            copy()
        );
        (format!("its replica {} can't start: {reason}", status.replica), next)
    } else {
        let fault = status.faults.iter().find(|fault| fault.lost).or(status.faults.first())?;
        let (from, end) = fault.offsets;
        let what = if from < end {
            format!("the offsets {from} to {}", end.0 - 1)
        } else {
            format!("the entries {} to {}", fault.first, fault.last)
        };
        let next = if !fault.lost {
            "wait; if it persists, start the nodes that are down, and check the disk".to_owned()
        } else if status.log.has_state() {
            format!(
                "{START} stop all nodes, and run `dlog recover`, which begins this log anew from \
                 its state; name all of them in --survivors"
            )
        } else if status.progress.is_stopped {
            format!("{START} {}", copy())
        } else {
            format!(
                "{START} they are lost, and reading them returns corrupt_data. To keep all other \
                 records, {}. Or delete the earlier ones too: `dlog topic trim NAME --partition N \
                 --to {end}`",
                copy()
            )
        };
        let catalogue = context.catalogue();
        let was_recovered =
            catalogue.partition_of_log(status.log).is_some_and(|it| !it.gaps.is_empty());
        let rest = if fault.lost && was_recovered {
            ", and no other replica has them, unless `dlog recover` has set one aside: `dlog \
             cluster backup DIR --data-dir` of the stopped nodes also reads those"
        } else if fault.lost {
            ", and no other replica has them"
        } else {
            "; they are being fetched from the other replicas"
        };
        (format!("{what} are damaged here{rest}"), next)
    };
    let subject = format!("{} on {node}", context.name_of_log(status.log));
    Some(NodeTrouble { code: "replica_damaged".into(), subject, detail, next, warning: false })
}

fn forked(context: &NodeContext, handle: &ReplicaHandle) -> Option<NodeTrouble> {
    let own = &context.config.name;
    let (leader, index) = *handle.fork.get()?;
    Some(NodeTrouble {
        code: "replicas_differ".into(),
        subject: context.name_of_log(handle.log),
        detail: format!(
            "the history has forked: {own} has committed entry {index}, and {} leads with another \
             one. A disk was rolled back, and each side may have records that the other lacks",
            context.catalogue().node_name(leader)
        ),
        next:
            "stop all nodes, save each side with `dlog cluster backup DIR --data-dir DATA`, and go \
             on with one side only: `dlog recover --rolled-back`"
                .into(),
        warning: false,
    })
}

/// Problems of logs that are led here if another replica has different entries.
fn different(context: &NodeContext) -> Vec<NodeTrouble> {
    let catalogue = context.catalogue();
    let issue = |handle: Arc<ReplicaHandle>| {
        let Difference { node, same, differs } = handle.difference()?;
        let other = catalogue.node_name(node);
        Some(NodeTrouble {
            code: "replicas_differ".into(),
            subject: name_of_log(&catalogue, handle.log),
            detail: format!(
                "{} and {other} have different entries between {same} and {differs}, although both \
                 pass their checksums",
                context.config.name
            ),
            next: "compare `dlog inspect log` on all replicas, then move the one that differs to \
                   another node"
                .into(),
            warning: false,
        })
    };
    context.replicas.all().into_iter().filter_map(issue).collect()
}
