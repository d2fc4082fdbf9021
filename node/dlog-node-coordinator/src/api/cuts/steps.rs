//! One node's part of each step of a cut.

use crate::state::Groups;
use crate::state::context::CoordinatorContext;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId, Term, TopicId};
use dlog_groups::committed_offsets;
use dlog_groups::transactions::{Answer, HOLD_MAX, Request, Scope};
use dlog_node::api::coordinators::LogState;
use dlog_node::api::each_partition;
use dlog_node::api::offsets::marks;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::replicas::ends::EndAsked;
use dlog_protocol::v1::{
    CutPosition, CutStepKind, CutStepRequest, CutStepResponse, GroupCut, GroupCuts,
    OpenTransaction, PartitionCut, PartitionOffsets,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait of a node for its leaders' majorities.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest step. It leaves a node the time to say which of its parts have failed.
const STEP_TIMEOUT: Duration = HOLD_MAX.saturating_add(Duration::from_millis(500));

/// Runs a step at this node or another.
pub(super) async fn ask(
    context: &Arc<CoordinatorContext>,
    node: NodeId,
    request: CutStepRequest,
) -> Result<CutStepResponse, ErrorDetail> {
    if node != context.node.node_id() {
        return context.node.peers().cut_step(node, request, STEP_TIMEOUT).await;
    }
    let late =
        |_| ErrorDetail::rejected(ErrorCode::Timeout, Stage::Service, "no majority answered");
    tokio::time::timeout(STEP_TIMEOUT, answer(context, request)).await.map_err(late)?
}

/// # Errors
/// `invalid_argument` for an unknown step.
pub async fn answer(
    context: &Arc<CoordinatorContext>,
    request: CutStepRequest,
) -> Result<CutStepResponse, ErrorDetail> {
    let topics = request.topic_ids.iter().copied().map(TopicId).collect();
    let scope = Arc::new(Scope { topics, has_groups: request.with_groups });
    let hold = request.hold;
    let within = Duration::from_millis(request.within_ms.into());
    let asked = match request.kind() {
        CutStepKind::Unspecified => return Err(invalid_argument("the step is unknown")),
        CutStepKind::Partitions => {
            let partitions = read_partitions(context, &request.logs).await;
            return Ok(CutStepResponse { partitions, ..CutStepResponse::default() });
        }
        CutStepKind::Hold => Request::Hold { hold, scope: Arc::clone(&scope), within },
        // A coordinator answers a list once its state has all that it has acknowledged.
        CutStepKind::Groups => Request::List,
        CutStepKind::Release => Request::Release { hold },
    };
    let mut response = CutStepResponse::default();
    let asked = dlog_groups::Request::Transaction(asked);
    for (number, answer, state) in Groups::ask_all(context, &asked, None).await {
        let dlog_groups::Answer::Transaction(answer) = answer else { continue };
        let has_succeeded = match answer {
            Answer::Released { has_lasted, has_put_off } => {
                response.has_put_off |= has_put_off;
                has_lasted
            }
            Answer::Listed(_) => {
                let scope = Arc::clone(&scope);
                let read = tokio::task::spawn_blocking(move || read_groups(&state, &scope)).await;
                read.map(|groups| response.groups.insert(number, groups)).is_ok()
            }
            other => other == Answer::Held,
        };
        response.coordinators.extend(has_succeeded.then_some(number));
    }
    Ok(response)
}

fn read_groups(state: &LogState, scope: &Scope) -> GroupCuts {
    let mut groups = Vec::<GroupCut>::new();
    for (group, (topic, index), at) in committed_offsets::of_all_groups(state) {
        let (Some(offset), true) = (at.next_offset(), scope.topics.contains(&topic)) else {
            continue;
        };
        let position = CutPosition {
            topic_id: topic.0,
            partition: index.0,
            offset: offset.0,
            metadata: at.metadata,
            committed_ms: at.at_ms,
        };
        match groups.last_mut().filter(|last| last.group == group) {
            Some(last) => last.positions.push(position),
            None => groups.push(GroupCut { group, positions: vec![position] }),
        }
    }
    GroupCuts { groups }
}

/// A leader in its term, and its pending read index.
type Asked = (Arc<ReplicaHandle>, Term, EndAsked);

async fn read_partitions(context: &CoordinatorContext, logs: &[u64]) -> Vec<PartitionCut> {
    let deadline = Instant::now() + READ_TIMEOUT;
    let ask = |log: &u64| {
        let (handle, progress) = context.node.leading_replica(LogId(*log))?;
        let end = handle.ask_for_end()?;
        Ok((handle, progress.term, end))
    };
    let visit = async |asked: Result<Asked, ErrorDetail>| {
        async { read_partition(asked?, deadline).await }.await.unwrap_or_else(|error| {
            let error = Some(context.node.error_message(error));
            let offsets = Some(PartitionOffsets { error, ..PartitionOffsets::default() });
            PartitionCut { offsets, ..PartitionCut::default() }
        })
    };
    // All read indexes are asked for before the first wait.
    let mut visits = Vec::with_capacity(logs.len());
    for log in logs {
        visits.push(visit(ask(log)));
    }
    each_partition(visits).await
}

async fn read_partition(
    (handle, term, asked): Asked,
    deadline: Instant,
) -> Result<PartitionCut, ErrorDetail> {
    let confirmed = handle.end_as_leader(asked, term, deadline).await?;
    let (end, open) = handle.cut(confirmed, deadline).await?;
    let stable = open.iter().map(|open| open.first).fold(end, Ord::min);
    let open_transactions = open
        .iter()
        .map(|open| OpenTransaction { producer_id: open.producer.id.0, first_offset: open.first.0 })
        .collect();
    Ok(PartitionCut { end: end.0, open_transactions, offsets: Some(marks(&handle, stable, end)) })
}
