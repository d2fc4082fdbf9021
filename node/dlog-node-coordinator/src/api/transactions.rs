//! Transactions, for every protocol: the requests to a coordinator on this node.

pub(crate) mod courier;
pub mod service;
pub(super) mod targets;

use crate::state::Groups;
use crate::state::context::CoordinatorContext;
use dlog_core::MonotonicTime;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_groups::transactions::{self, Answer, Described, Request, TransactionError};
use dlog_groups::{GroupError, coordinator_of};
use dlog_node::api::admin;
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Sends a client's request to the coordinator of its id, if that is on this node. The caller
/// checks the permissions on topics and groups, and that the topics exist.
///
/// # Errors
/// `permission_denied`, and those of [`CoordinatorContext::ask_group`]. The
/// inner result is the coordinator's answer.
pub async fn ask(
    context: &Arc<CoordinatorContext>,
    caller: &Caller,
    mut request: Request,
) -> Result<Result<Answer, TransactionError>, ErrorDetail> {
    let id = request.id().unwrap_or_default();
    match &request {
        Request::Abort { .. } | Request::Describe { .. } if caller.has(Permission::OPERATOR) => {
            caller.may(Permission::OPERATOR)?;
        }
        Request::Describe { .. } => {
            caller.may(Permission::transactional_id(Operation::Describe, id))?
        }
        _ => caller.may(Permission::transactional_id(Operation::Write, id))?,
    }
    let coordinator = coordinator_of(id);
    let most = context.node.config().transaction_timeout_max;
    if matches!(&request, Request::Init { timeout, .. } if timeout.is_zero() || *timeout > most) {
        return Ok(Err(TransactionError::InvalidTimeout(most)));
    }
    let answer = ask_coordinator(context, coordinator, request.clone()).await?;
    let needs_id = match &answer {
        // Copied topics refuse producer ids from before level 6, so such an id is replaced.
        Ok(Answer::Producer(given)) => given.id.is_counted(),
        other => matches!(other, Err(TransactionError::NeedsProducerId)),
    };
    match &mut request {
        Request::Init { spare, .. } | Request::End { spare, .. } if needs_id => {
            *spare = Some(admin::allocate_producer_ids(&context.node, 1).await?.0);
            ask_coordinator(context, coordinator, request).await
        }
        _ => Ok(answer),
    }
}

async fn ask_coordinator(
    context: &CoordinatorContext,
    coordinator: u32,
    request: Request,
) -> Result<Result<Answer, TransactionError>, ErrorDetail> {
    match context
        .groups
        .ask_number(&context.node, coordinator, dlog_groups::Request::Transaction(request))
        .await?
    {
        Ok(dlog_groups::Answer::Transaction(answer)) => Ok(Ok(answer)),
        Err(GroupError::Transaction(error)) => Ok(Err(error)),
        other => {
            let text =
                format!("unexpected answer from the coordinator: {other:?}; this is a bug in dlog");
            Err(ErrorDetail::unknown(ErrorCode::Internal, Stage::Service, text))
        }
    }
}

/// The transactional ids that the caller may see, sorted, by the number of their coordinator.
/// Coordinators that don't answer on this node are missing. Without `all`, only ids with a
/// transaction that is open or ending are listed.
/// With the time of a Kafka client's request, coordinators that have just moved away are included.
pub async fn list_here(
    context: &Arc<CoordinatorContext>,
    caller: &Caller,
    all: bool,
    at: Option<MonotonicTime>,
) -> BTreeMap<u32, Vec<Described>> {
    let mut asked = JoinSet::new();
    for (number, answer, state) in
        Groups::ask_all(context, &dlog_groups::Request::Transaction(Request::List), at).await
    {
        let dlog_groups::Answer::Transaction(Answer::Listed(active)) = answer else { continue };
        asked.spawn(async move {
            let idle = if all {
                tokio::task::spawn_blocking(move || transactions::idle(&*state)).await.ok()?
            } else {
                Vec::new()
            };
            // The coordinator's own state of an id is the newer one.
            let ids: BTreeMap<_, _> =
                idle.into_iter().chain(active).map(|id| (id.id.clone(), id)).collect();
            Some((number, ids))
        });
    }
    let sees_all = context.node.auth().is_open() || caller.has(Permission::OPERATOR);
    let is_listed = |id: &Described| {
        (all || id.began_ms.is_some())
            && (sees_all || caller.has(Permission::transactional_id(Operation::Describe, &id.id)))
    };
    let lists = asked.join_all().await.into_iter().flatten();
    lists.map(|(number, ids)| (number, ids.into_values().filter(is_listed).collect())).collect()
}
