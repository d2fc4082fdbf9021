//! Moves a partition to the nodes that an operator chooses. The catalogue stores the choice, and
//! the partition's leader carries it out.

use super::{dry_run, execute, invalid_argument, rejection, request_id, unexpected};
use crate::api::lookup;
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{NodeId, PartitionIndex};
use dlog_node_runtime::auth::Caller;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{MovePartitionRequest, MovePartitionResponse};
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use dlog_replication::{Catalogue, CommandBody, CommandOutcome, SetReplicas};
use std::sync::Arc;
use tokio::time::Instant;

/// Moves a partition. With `dry_run`, only returns the planned move.
///
/// # Errors
/// The topic, the partition or a node doesn't exist; the number of nodes differs from the topic's
/// number of replicas; a new node doesn't answer or accepts no replicas; the partition has no
/// leader; those of group 0.
pub async fn relocate(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: MovePartitionRequest,
) -> Result<MovePartitionResponse, ErrorDetail> {
    let id = request_id(request.request_id.as_deref())?;
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    let topic = lookup::topic(&catalogue, &TopicRef::try_from(request.topic)?)?;
    let info = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?;
    let nodes = nodes(&catalogue, topic, &request.nodes)?;
    let asked = report::of_logs(vec![info.log.0]);
    let view = ClusterView::new(report::gather(context, &asked).await, &catalogue);
    let bytes =
        check_alive(&catalogue, info, &view, &format!("{}/{}", topic.name, info.index), &nodes)?;
    let set = SetReplicas {
        topic: topic.topic.0,
        partition: info.index.0,
        nodes: nodes.iter().map(|node| node.0).collect(),
        intent: info.intent.0,
    };
    let body = CommandBody::SetReplicas(set);
    let outcome = if request.dry_run {
        dry_run(&catalogue, body).0
    } else {
        execute(context, caller, id, body).await?
    };
    match outcome {
        CommandOutcome::ReplicasIntended { .. } => {
            let from =
                info.intended.iter().map(|replica| catalogue.node_name(replica.node())).collect();
            Ok(MovePartitionResponse { from, to: request.nodes, bytes })
        }
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        other => Err(unexpected(&other)),
    }
}

/// The nodes with these names. There must be as many as the topic has replicas, each once.
fn nodes(
    catalogue: &Catalogue,
    topic: &TopicInfo,
    names: &[String],
) -> Result<Vec<NodeId>, ErrorDetail> {
    let nodes: Vec<NodeId> = names
        .iter()
        .map(|name| Ok(lookup::node(catalogue, name)?.node))
        .collect::<Result<_, ErrorDetail>>()?;
    let replicas = catalogue.replicas_wanted(topic);
    if nodes.len() != replicas as usize {
        return Err(invalid_argument(format!(
            "topic {} has {replicas} replicas, so list that many nodes, not {}; `dlog topic alter \
             --replicas` changes the number",
            topic.name,
            nodes.len()
        )));
    }
    Ok(nodes)
}

/// Checks that the partition can move to these nodes. Returns the bytes that each new node has to
/// copy.
pub(super) fn check_alive(
    catalogue: &Catalogue,
    info: &PartitionInfo,
    view: &ClusterView,
    partition_name: &str,
    nodes: &[NodeId],
) -> Result<u64, ErrorDetail> {
    let Some(leader) = view.leader(info.log) else {
        let text = format!("{partition_name} has no leader at the moment, so it can't be moved");
        return Err(ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, text)
            .with_retry_after_ms(200));
    };
    let alive = view.alive();
    let refuse =
        |text: String| Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
    let mut pending_max = nodes.iter().filter(|node| info.replica_on(**node).is_none());
    if let Some(dead) = pending_max.find(|node| !alive.contains(node)) {
        let name = catalogue.node_name(*dead);
        return refuse(format!(
            "node {name} does not answer, so {partition_name} can't be moved there; start it first"
        ));
    }
    let answer = nodes.iter().filter(|node| alive.contains(node)).count();
    if answer < dlog_replication::quorum::majority(nodes.len()) {
        let text = format!(
            "only {answer} of these {} nodes are up: {partition_name} could not accept writes \
             there",
            nodes.len()
        );
        return refuse(text);
    }
    Ok(leader.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_core::ReplicaId;
    use dlog_protocol::v1::{NodeReportResponse, ReplicaReport};
    use std::collections::BTreeMap;

    fn view(catalogue: &Catalogue, info: &PartitionInfo, alive: &[u32]) -> ClusterView {
        let leader = info.replica_on(NodeId(1)).unwrap_or(ReplicaId(0));
        let replica = ReplicaReport {
            log: info.log.0,
            replica: leader.0,
            leader: Some(leader.0),
            bytes: 77,
            ..ReplicaReport::default()
        };
        let report = |node: u32| NodeReportResponse {
            replicas: if node == 1 { vec![replica.clone()] } else { Vec::new() },
            ..NodeReportResponse::default()
        };
        let reports: BTreeMap<NodeId, Option<NodeReportResponse>> = (1..=3)
            .map(|node| (NodeId(node), alive.contains(&node).then(|| report(node))))
            .collect();
        ClusterView::new(reports, catalogue)
    }

    #[test]
    fn as_many_nodes_as_replicas_and_all_known() {
        let catalogue = catalogue();
        let topic = catalogue.topic_by_name("a").expect("made");
        let names =
            |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let ids = nodes(&catalogue, topic, &names(&["n3", "n1", "n2"])).expect("all three");
        assert_eq!(ids, [3, 1, 2].map(NodeId));
        let code =
            |given: &[&str]| nodes(&catalogue, topic, &names(given)).expect_err("refused").code;
        assert_eq!(code(&["n1", "n2"]), ErrorCode::InvalidArgument);
        assert_eq!(code(&["n1", "n2", "n9"]), ErrorCode::UnknownNode);
    }

    #[test]
    fn nothing_goes_where_nobody_answers() {
        let catalogue = catalogue();
        let mut info = catalogue.partitions().next().expect("two").clone();
        let all = [1, 2, 3].map(NodeId);
        let check = |info: &PartitionInfo, alive: &[u32]| {
            check_alive(&catalogue, info, &view(&catalogue, info, alive), "a/0", &all)
        };
        assert_eq!(check(&info, &[1, 2, 3]), Ok(77));
        assert_eq!(check(&info, &[1, 2]), Ok(77), "who is there already may be away");
        assert_eq!(check(&info, &[1]).expect_err("no majority").code, ErrorCode::UnsafeRefused);
        assert_eq!(check(&info, &[2, 3]).expect_err("no leader").code, ErrorCode::NoLeader);
        info.intended.retain(|replica| replica.node() != NodeId(3));
        let error = check(&info, &[1, 2]).expect_err("n3 is to come");
        assert!(
            error.code == ErrorCode::UnsafeRefused && error.message.contains("n3 does not answer"),
            "{error}"
        );
    }
}
