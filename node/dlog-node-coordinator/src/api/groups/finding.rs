//! Finds the coordinators of groups, and the catalogue that a coordinator on this node uses.

use crate::state::context::CoordinatorContext;
use crate::state::{Groups, log_of};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::{COORDINATOR_TOPIC, COORDINATORS};
use dlog_core::{MonotonicTime, NodeId, ReplicaId};
use dlog_groups::coordinator_of;
use dlog_groups::request::Listed;
use dlog_node::api::admin;
use dlog_node::api::cluster::metadata::Metadata;
use dlog_node::api::coordinators::snapshots;
use dlog_node_runtime::auth::Caller;
use dlog_replication::Catalogue;
use dlog_replication::command::{CommandBody, CreateCoordinators};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait for a coordinator to get a leader. A client that is told to retry would pause
/// for longer.
const WAIT: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// How long a list waits for coordinators without a leader. It is enough for an election.
const LEADERS_WAIT: Duration = Duration::from_secs(2);
/// For this long, a coordinator that a client may have missed is listed by both of its nodes. Then
/// the client gets an error instead, since duplicates break exporters of metrics.
const LISTED_TWICE_FOR: Duration = Duration::from_millis(750);
const LIST_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Returns the node of the coordinator with this number. Creates all coordinators if there are
/// none.
///
/// # Errors
/// `no_leader` if no leader is found in time, and the errors of [`prepare`].
pub async fn node_of(
    context: &Arc<CoordinatorContext>,
    metadata: &Metadata,
    coordinator: u32,
) -> Result<NodeId, ErrorDetail> {
    prepare(context).await?;
    let log = log_of(coordinator);
    let deadline = Instant::now() + WAIT;
    loop {
        let catalogue = context.node.catalogue();
        let topic: Vec<_> = catalogue.topic_by_name(COORDINATOR_TOPIC).into_iter().collect();
        if let Some((node, _)) = metadata.leaders(&catalogue, &topic).await.of(log) {
            return Ok(node);
        }
        if Instant::now() >= deadline || context.node.is_cut_off() {
            let text = "the group has no coordinator at the moment; `dlog cluster health` shows \
                        which nodes are missing";
            return Err(ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, text));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The catalogue by which a group's coordinator translates between names and ids of topics.
///
/// A new coordinator may know less than the one before, above all just after its start. It would
/// miss the committed offsets of new topics, or take a deleted topic for its successor. So it
/// catches up once in each term, and again if `is_enough` misses something. It also waits for the
/// changes that its peers have told of.
///
/// # Errors
/// As [`CoordinatorContext::ask_group`], and `no_leader` if group 0 doesn't answer or this node
/// is behind.
pub async fn catalogue_for(
    context: &CoordinatorContext,
    metadata: &Metadata,
    group: &str,
    is_enough: impl FnOnce(&Catalogue) -> bool,
) -> Result<Arc<Catalogue>, ErrorDetail> {
    let log = log_of(coordinator_of(group));
    let caught_up = || context.groups.caught_up.lock().expect("no holder panics");
    let no_leader = |error: ErrorDetail| {
        ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, error.message)
    };
    context.node.leading_replica(log)?;
    context.node.until_current().await.map_err(no_leader)?;
    let mut is_enough = is_enough(&context.node.catalogue());
    // The term can change during the wait.
    loop {
        let term = context.node.leading_replica(log)?.1.term;
        if is_enough && caught_up().get(&log) == Some(&term) {
            return Ok(context.node.catalogue());
        }
        metadata.catch_up(Instant::now()).await.map_err(no_leader)?;
        caught_up().insert(log, term);
        is_enough = true;
    }
}

/// Creates the topic `__coordinator` if it doesn't exist. The first client that needs a coordinator
/// causes this.
///
/// # Errors
/// `unsupported` while some node's version doesn't know that topic, and the errors of group 0.
async fn prepare(context: &Arc<CoordinatorContext>) -> Result<(), ErrorDetail> {
    if context.node.catalogue().topic_by_name(COORDINATOR_TOPIC).is_none() {
        let body = CommandBody::CreateCoordinators(CreateCoordinators {});
        admin::execute(&context.node, &Caller::node(context.node.auth()), None, body).await?;
    }
    Ok(())
}

/// The groups that this node coordinates, as [`own_lists`] returns them.
pub async fn own_groups(context: &Arc<CoordinatorContext>) -> (Vec<Listed>, bool) {
    own_lists(context, |asked| Groups::list_here(context, Some(asked))).await
}

/// Joins what `list_here` gets from the coordinators on this node, and says whether all others are
/// on other nodes. A client joins the lists of all nodes, and can't tell by itself that some are
/// missing. `list_here` gets the time of the request.
pub async fn own_lists<T, F>(
    context: &Arc<CoordinatorContext>,
    list_here: impl Fn(MonotonicTime) -> F,
) -> (Vec<T>, bool)
where
    F: Future<Output = BTreeMap<u32, Vec<T>>>,
{
    let Some(topic) =
        context.node.catalogue().topic_by_name(COORDINATOR_TOPIC).map(|info| info.topic)
    else {
        return (Vec::new(), true);
    };
    let asked = context.node.clock().now();
    let deadline = Instant::now() + LEADERS_WAIT;
    loop {
        // Only a leader's own report counts: followers name a dead leader for a while.
        let view = snapshots::at_topic(&context.node, topic).await.view;
        let is_elsewhere = |number| {
            view.leader(log_of(number))
                .is_some_and(|leader| ReplicaId(leader.replica).node() != context.node.node_id())
        };
        let mut lists = list_here(asked).await;
        let lately_led = context.groups.lately_led(asked);
        let is_complete = (0..COORDINATORS).all(|number| {
            if lists.contains_key(&number) {
                is_elsewhere(number) || context.node.leading_replica(log_of(number)).is_ok()
            } else {
                is_elsewhere(number) && !lately_led.contains_key(&number)
            }
        });
        if is_complete || Instant::now() >= deadline {
            let mut may_be_missed = false;
            lists.retain(|number, _| {
                let log = log_of(*number);
                let Some(end) = context.groups.led_until(log) else { return true };
                if !is_elsewhere(*number) {
                    return true;
                }
                let is_listed_there = view.leader(log).is_some_and(|leader| leader.is_in_all_lists);
                let is_listed_here = !is_listed_there && asked < end.plus(LISTED_TWICE_FOR);
                may_be_missed |= !is_listed_there && !is_listed_here;
                is_listed_here
            });
            return (lists.into_values().flatten().collect(), is_complete && !may_be_missed);
        }
        tokio::time::sleep(LIST_AGAIN_AFTER).await;
    }
}
