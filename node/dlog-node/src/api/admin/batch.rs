//! Executes the commands of one request at the same time, so that they share group 0's syncs.

use super::tier::first_store;
use super::{execute, rejection};
use crate::cluster::registration::command;
use crate::state::confirmed::ConfirmedCatalogue;
use crate::state::context::NodeContext;
use crate::state::group_zero::check_level;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_node_runtime::auth::Caller;
use dlog_replication::{Catalogue, CommandBody, CommandId, CommandOutcome};
use std::sync::Arc;
use tokio::task::JoinSet;

/// Commands in flight. The catalogue must still remember each outcome when it is read.
const AT_ONCE: usize = dlog_replication::catalogue::REQUESTS_MAX / 4;

/// A command with the client's request id, or the reason why it isn't sent.
pub(super) type Prepared = Result<(Option<CommandId>, CommandBody), ErrorDetail>;
/// The outcome of a command; a rejection is an error.
pub(super) type Done = Result<CommandOutcome, ErrorDetail>;

/// Executes commands in any order; one that fails doesn't affect the others. Returns their outcomes
/// in the given order, and the catalogue after them. A dry run applies them to a copy.
pub(super) async fn run(
    context: &Arc<NodeContext>,
    caller: &Caller,
    catalogue: &ConfirmedCatalogue,
    mut commands: Vec<Prepared>,
    is_dry_run: bool,
) -> (Vec<Done>, Arc<Catalogue>) {
    first_store::prepare(context, caller, &mut commands, is_dry_run).await;
    if is_dry_run {
        let mut copy = first_store::copy_for(catalogue, &commands);
        let mut outcomes = Vec::new();
        for prepared in commands {
            outcomes.push(prepared.and_then(|(_, body)| try_out(&mut copy, body)));
            tokio::task::consume_budget().await;
        }
        return (outcomes, Arc::new(copy));
    }
    (execute_all(context, caller, commands).await, context.catalogue())
}

/// The only result of a request for one topic.
pub(super) fn only<T>(mut results: Vec<T>) -> T {
    results.pop().expect("each command has a result")
}

pub(super) fn try_out(copy: &mut Catalogue, body: CommandBody) -> Done {
    check_level(copy, &body)?;
    accepted(copy.apply(copy.applied().next(), &command(body).encode()).outcome)
}

fn accepted(outcome: CommandOutcome) -> Done {
    match outcome {
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        outcome => Ok(outcome),
    }
}

async fn execute_all(
    context: &Arc<NodeContext>,
    caller: &Caller,
    commands: Vec<Prepared>,
) -> Vec<Done> {
    let mut outcomes = Vec::with_capacity(commands.len());
    let mut waiting = commands.into_iter().enumerate();
    let mut running = JoinSet::new();
    // After one timeout, the remaining commands don't each wait for theirs.
    let mut has_timed_out = false;
    loop {
        while running.len() < AT_ONCE
            && let Some((at, prepared)) = waiting.next()
        {
            match prepared {
                Err(error) => outcomes.push((at, Err(error))),
                Ok(_) if has_timed_out => {
                    let text = "the metadata group does not answer; `dlog cluster health` shows \
                                what is wrong";
                    outcomes.push((
                        at,
                        Err(ErrorDetail::rejected(ErrorCode::Timeout, Stage::Service, text)),
                    ));
                }
                Ok((id, body)) => {
                    let context = Arc::clone(context);
                    let caller = caller.clone();
                    running.spawn(async move {
                        (at, execute(&context, &caller, id, body).await.and_then(accepted))
                    });
                }
            }
        }
        let Some(joined) = running.join_next().await else { break };
        // Only a runtime that shuts down cancels a task, and it then drops this one too.
        let Ok((at, done)) = joined else { return std::future::pending().await };
        has_timed_out |= done.as_ref().is_err_and(|error| error.code == ErrorCode::Timeout);
        outcomes.push((at, done));
    }
    outcomes.sort_by_key(|(at, _)| *at);
    outcomes.into_iter().map(|(_, done)| done).collect()
}
