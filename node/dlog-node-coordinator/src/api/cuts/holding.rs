//! Takes a cut while the coordinators put off their commits: hold, groups, partitions, release.
//!
//! Once all coordinators hold, each commit has all its markers or none. The groups come before the
//! partitions, so that no committed offset is ahead of the records.

use super::{again, partitions, steps};
use crate::api::groups::GroupApi;
use crate::state::context::CoordinatorContext;
use crate::state::cuts::Allowance;
use dlog_core::error::ErrorDetail;
use dlog_core::limits::COORDINATORS;
use dlog_core::{NodeId, TopicId};
use dlog_groups::transactions::Scope;
use dlog_node_runtime::base::errors::shutting_down;
use dlog_node_runtime::base::random::random_seed;
use dlog_protocol::v1::{CutResponse, CutStepKind, CutStepRequest, CutStepResponse, GroupCut};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// The node at which each coordinator has answered the hold. Only its later answers count.
type Holders = BTreeMap<u32, NodeId>;

/// Waits for the next cut of this node, and returns the scope's part of it.
pub(super) async fn in_turn(api: &GroupApi, scope: Scope) -> Result<CutResponse, ErrorDetail> {
    let (reply, answer) = oneshot::channel();
    let waiting = &api.context().groups.cuts.waiting;
    waiting.lock().expect("no holder panics").push((scope.clone(), reply));
    // The hold must be released even if this caller goes away.
    tokio::spawn(serve_waiting(api.clone()));
    let all = answer.await.map_err(|_| shutting_down())??;
    let has = |id: u64| scope.topics.contains(&TopicId(id));
    let topics = all.topics.iter().filter(|topic| has(topic.id)).cloned().collect();
    let own_part = |GroupCut { group, positions }: &GroupCut| {
        let own = positions.iter().filter(|at| scope.has_groups && has(at.topic_id));
        let positions = Vec::from_iter(own.cloned());
        (!positions.is_empty()).then(|| GroupCut { group: group.clone(), positions })
    };
    Ok(CutResponse { topics, groups: all.groups.iter().filter_map(own_part).collect() })
}

async fn serve_waiting(api: GroupApi) {
    let queue = &api.context().groups.cuts;
    let mut allowance = queue.allowance.lock().await;
    if queue.waiting.lock().expect("no holder panics").is_empty() {
        return;
    }
    tokio::time::sleep_until(allowance.ready_at()).await;
    let mut waiting = std::mem::take(&mut *queue.waiting.lock().expect("no holder panics"));
    waiting.retain(|(_, reply)| !reply.is_closed());
    if waiting.is_empty() {
        return;
    }
    let scope = Scope {
        topics: waiting.iter().flat_map(|(scope, _)| &scope.topics).copied().collect(),
        has_groups: waiting.iter().any(|(scope, _)| scope.has_groups),
    };
    let result = attempt(&api, &scope, &mut allowance).await.map(Arc::new);
    for (_, reply) in waiting {
        let _ = reply.send(result.clone());
    }
}

async fn attempt(
    api: &GroupApi,
    scope: &Scope,
    allowance: &mut Allowance,
) -> Result<CutResponse, ErrorDetail> {
    let context = api.context();
    let began = Instant::now();
    let within = allowance.left_at(began);
    let request = CutStepRequest {
        hold: random_seed(),
        topic_ids: scope.topics.iter().map(|topic| topic.0).collect(),
        with_groups: scope.has_groups,
        within_ms: within.as_millis() as u32,
        ..CutStepRequest::default()
    };
    let step = |kind: CutStepKind, holders| {
        at_coordinators(context, CutStepRequest { kind: kind.into(), ..request.clone() }, holders)
    };
    let Some(held) = step(CutStepKind::Hold, None).await else {
        // No answer is needed, and a node that is silent must not delay the next attempt.
        drop(ask_all(context, &CutStepRequest { kind: CutStepKind::Release.into(), ..request }));
        allowance.spend(began.elapsed());
        // The markers may need more time than the hold had.
        allowance.note_duration(began.elapsed().min(within));
        return Err(again("a coordinator has no leader, or waits for a marker"));
    };
    let read = async {
        let mut groups = Vec::new();
        if scope.has_groups {
            let mut read = step(CutStepKind::Groups, Some(&held.holders)).await?;
            groups = std::mem::take(&mut read.groups);
        }
        let topics = partitions::read(api, &scope.topics).await;
        topics.iter().all(|it| it.error.is_none()).then_some(CutResponse { topics, groups })
    };
    let cut = read.await;
    let released = step(CutStepKind::Release, Some(&held.holders)).await;
    if released.as_ref().is_none_or(|released| released.has_put_off) {
        allowance.spend(began.elapsed());
    }
    let cut = cut.ok_or_else(|| again("a leader has changed"))?;
    allowance.note_duration(began.elapsed());
    released.ok_or_else(|| again("a coordinator has moved, or a commit couldn't wait"))?;
    Ok(cut)
}

/// The result of a step at all coordinators.
#[derive(Default)]
struct Gathered {
    holders: Holders,
    groups: Vec<GroupCut>,
    has_put_off: bool,
}

/// Returns as soon as each coordinator has succeeded; `None` if one hasn't.
async fn at_coordinators(
    context: &Arc<CoordinatorContext>,
    request: CutStepRequest,
    holders: Option<&Holders>,
) -> Option<Gathered> {
    let mut answers = ask_all(context, &request);
    let mut awaited = holders.map(|holders| BTreeSet::from_iter(holders.values().copied()));
    let mut all = Gathered::default();
    while all.holders.len() < COORDINATORS as usize {
        if awaited.as_ref().is_some_and(BTreeSet::is_empty) {
            return None;
        }
        let (node, mut answer) = answers.recv().await?;
        awaited.iter_mut().for_each(|nodes| _ = nodes.remove(&node));
        all.has_put_off |= answer.has_put_off;
        for number in answer.coordinators {
            if holders.is_none_or(|holders| holders.get(&number) == Some(&node)) {
                all.holders.insert(number, node);
                all.groups.extend(answer.groups.remove(&number).unwrap_or_default().groups);
            }
        }
    }
    Some(all)
}

/// Sends a step to every node. The calls go on if nobody waits for their answers.
fn ask_all(
    context: &Arc<CoordinatorContext>,
    request: &CutStepRequest,
) -> mpsc::UnboundedReceiver<(NodeId, CutStepResponse)> {
    let (sender, answers) = mpsc::unbounded_channel();
    for node in context.node.catalogue().nodes().map(|info| info.node) {
        let context = Arc::clone(context);
        let request = request.clone();
        let sender = sender.clone();
        tokio::spawn(async move {
            let answer = steps::ask(&context, node, request).await;
            let _ = sender.send((node, answer.unwrap_or_default()));
        });
    }
    answers
}
