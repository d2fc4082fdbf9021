//! A cut: an end for each partition of some topics, with every transaction wholly in or wholly out.
//!
//! The node that is asked reads the partitions (`partitions.rs`). That is the cut if no transaction
//! can have ended meanwhile. Otherwise it is taken while the coordinators put off their commits
//! (`holding.rs`). `steps.rs` is what each node does for it.

mod holding;
mod partitions;
pub(crate) mod steps;

use super::groups::{GroupApi, forwarded};
use crate::state::context::CoordinatorContext;
use dlog_core::TopicId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_groups::transactions::Scope;
use dlog_node::api::lookup;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{CutRequest, CutResponse, PartitionCut, TopicCut};
use dlog_replication::level::LEVEL_OF_CUTS;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// The coordinator of this name takes the cuts that need a hold. Any name would do.
const HOLDER: &str = "cuts";

/// Makes one attempt. A topic that can't be read gets its error, and stops no other.
///
/// # Errors
/// `permission_denied` if that holds for all; `unsupported` below level 11; one that a retry can
/// help if a node has failed.
pub async fn take(
    api: &GroupApi,
    caller: &Caller,
    request: CutRequest,
) -> Result<CutResponse, ErrorDetail> {
    let context = api.context();
    if !api.metadata().has_level(LEVEL_OF_CUTS).await? {
        let text = "a cut needs version 0.10 on every node; then run `dlog cluster finish-upgrade`";
        return Err(ErrorDetail::rejected(ErrorCode::Unsupported, Stage::Service, text));
    }
    let wanted = request.topics.into_iter().map(|topic| TopicRef::try_from(Some(topic)));
    let wanted = wanted.collect::<Result<Vec<_>, _>>()?;
    let mut found = find(context, caller, &wanted);
    if found.iter().any(Result::is_err) {
        api.metadata().catch_up(Instant::now()).await?;
        found = find(context, caller, &wanted);
    }
    let is_denied = |it: &Result<_, ErrorDetail>| {
        it.as_ref().is_err_and(|error| error.code != ErrorCode::UnknownTopic)
    };
    if let (true, Some(Err(denied))) = (found.iter().all(is_denied), found.first()) {
        return Err(denied.clone());
    }
    let topics = found.iter().flatten().copied().collect();
    let scope = Scope { topics, has_groups: request.with_groups };
    let mut cut = if api.passes_on() {
        of_scope(api, scope).await?
    } else {
        holding::in_turn(api, scope).await?
    };
    let by_id = BTreeMap::from_iter(cut.topics.drain(..).map(|topic| (TopicId(topic.id), topic)));
    for found in found {
        cut.topics.push(found.map_or_else(
            |error| TopicCut {
                error: Some(context.node.error_message(error)),
                ..TopicCut::default()
            },
            |id| by_id[&id].clone(),
        ));
    }
    cut.groups.retain(|group| caller.sees_group(&group.group));
    Ok(cut)
}

/// The id of each topic, or why it can't be read.
fn find(
    context: &CoordinatorContext,
    caller: &Caller,
    wanted: &[TopicRef],
) -> Vec<Result<TopicId, ErrorDetail>> {
    let catalogue = context.node.catalogue();
    let find_one = |topic| Ok(lookup::topic_for(caller, Operation::Read, &catalogue, topic)?.topic);
    wanted.iter().map(find_one).collect()
}

/// The result has an entry for each topic of the scope.
async fn of_scope(api: &GroupApi, scope: Scope) -> Result<CutResponse, ErrorDetail> {
    // A hold for a topic without a leader would only delay the commits.
    let (failed, first): (Vec<_>, Vec<_>) =
        partitions::read(api, &scope.topics).await.into_iter().partition(|it| it.error.is_some());
    let scope = Scope { topics: first.iter().map(|topic| TopicId(topic.id)).collect(), ..scope };
    let is_cut = if scope.has_groups {
        first.is_empty() || api.is_unused().await?
    } else {
        is_at_rest(api, &scope.topics, &first).await?
    };
    let mut cut = if is_cut {
        CutResponse { topics: first, groups: Vec::new() }
    } else {
        at_holder(api, scope).await?
    };
    check_partitions(api, &cut).await?;
    cut.topics.extend(failed);
    Ok(cut)
}

/// Whether no transaction was open in these partitions, or began or ended while they were read.
async fn is_at_rest(
    api: &GroupApi,
    topics: &BTreeSet<TopicId>,
    first: &[TopicCut],
) -> Result<bool, ErrorDetail> {
    // The gaps of a restored topic count as transactions too.
    if !partitions_of(first).any(PartitionCut::has_transactions) || api.is_unused().await? {
        return Ok(true);
    }
    if partitions_of(first).any(|partition| !partition.open_transactions.is_empty()) {
        return Ok(false);
    }
    let second = partitions::read(api, topics).await;
    let has_rested = |(before, now): (&PartitionCut, &PartitionCut)| {
        !now.has_transactions() || (now.end == before.end && now.open_transactions.is_empty())
    };
    let has_same_partitions = first
        .iter()
        .zip(&second)
        .all(|(one, other)| one.partitions.len() == other.partitions.len());
    Ok(has_same_partitions && partitions_of(first).zip(partitions_of(&second)).all(has_rested))
}

fn partitions_of(topics: &[TopicCut]) -> impl Iterator<Item = &PartitionCut> {
    topics.iter().flat_map(|topic| &topic.partitions)
}

async fn at_holder(api: &GroupApi, scope: Scope) -> Result<CutResponse, ErrorDetail> {
    let Some(node) = api.other_node(HOLDER).await? else {
        return holding::in_turn(api, scope).await;
    };
    let topics = scope.topics.iter().map(|id| (&TopicRef::Id(*id)).into()).collect();
    let peers = &api.context().node.peers();
    let request = peers.request(CutRequest { topics, with_groups: scope.has_groups });
    let cut = forwarded(peers.transactions(node)?.cut(request).await)?;
    if cut.topics.iter().any(|topic| topic.error.is_some()) {
        return Err(again("a topic was deleted"));
    }
    Ok(cut)
}

/// A transaction of the cut may have records in a partition that this node didn't know.
async fn check_partitions(api: &GroupApi, cut: &CutResponse) -> Result<(), ErrorDetail> {
    api.metadata().catch_up(Instant::now()).await?;
    let catalogue = api.context().node.catalogue();
    let is_whole = |topic: &TopicCut| {
        catalogue.partitions_of(TopicId(topic.id)).count() == topic.partitions.len()
    };
    if cut.topics.iter().all(is_whole) { Ok(()) } else { Err(again("a topic has changed")) }
}

fn again(why: &str) -> ErrorDetail {
    let text = format!("no cut was taken, because {why}; try again");
    ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text)
}
