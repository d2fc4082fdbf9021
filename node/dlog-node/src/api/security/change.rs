//! Changes users, tokens and grants, and waits until the nodes enforce the change.

use super::{Reports, convert, gather};
use crate::api::admin::{dry_run, execute, rejection, request_id, unexpected};
use crate::cluster::audit;
use crate::cluster::report::REPORT_TIMEOUT;
use crate::state::context::NodeContext;
use crate::state::group_zero::check_level;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::{ChangeAccessRequest, ChangeAccessResponse};
use dlog_replication::access::{ChangeAccess, Password};
use dlog_replication::{CommandBody, CommandOutcome, RejectionCode};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The interval at which the nodes are polled.
const ASK_AGAIN: Duration = Duration::from_millis(10);
const DECLARED_BACKOFF: Duration = Duration::from_secs(1);

/// Applies a change, or with `dry_run` only checks it.
///
/// # Errors
/// `permission_denied`; `unsafe_refused` for a change that would lock its caller out or leave a
/// node without authentication; the rejection by the catalogue; errors of group 0.
pub async fn change(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: ChangeAccessRequest,
) -> Result<ChangeAccessResponse, ErrorDetail> {
    caller.may_change_access()?;
    let deadline = Instant::now() + Duration::from_millis(request.wait_ms.into());
    let id = request_id(request.request_id.as_deref())?;
    let is_dry = request.dry_run;
    request.set_passwords.iter().try_for_each(|new| new.check()).map_err(invalid_argument)?;
    let agreed = if convert::has_durations(&request) {
        Some(context.clock_agreement.agreed_time().await?)
    } else {
        None
    };
    let change = convert::command(request, agreed);
    let body = CommandBody::ChangeAccess(change.clone());
    let confirmed = context.confirmed_catalogue(Instant::now()).await?;
    check_level(&confirmed, &body)?;
    let shut_out = check_nodes(context, caller, &change).await?;
    let what = audit::describe(&context.catalogue(), &body);
    let present = |new: &Password| confirmed.access().passwords().get(&new.name);
    let is_equal = |new: &&Password| present(new).is_some_and(|old| old.has_hash_of(new));
    let equal = change.set_passwords.iter().filter(is_equal);
    let equal_passwords = Vec::from_iter(equal.map(convert::password_message));
    let replaces = change.set_passwords.iter().filter_map(present).count() > equal_passwords.len();
    let outcome = if is_dry {
        dry_run(&confirmed, body).0
    } else {
        execute(context, caller, id, body).await?
    };
    let behind = match outcome {
        CommandOutcome::AccessChanged { .. } if is_dry => BTreeSet::new(),
        CommandOutcome::AccessChanged { version } if replaces || takes_away(&change) => {
            behind(context, version, deadline, |node, _| !shut_out.contains(&node)).await
        }
        CommandOutcome::AccessChanged { version } => {
            // Wait until a new login works on every node that is up. The others can catch up later.
            behind(
                context,
                version,
                deadline.min(Instant::now() + REPORT_TIMEOUT),
                |_, answers| answers,
            )
            .await;
            BTreeSet::new()
        }
        CommandOutcome::Rejected(mut why)
            if why.code == RejectionCode::LimitReached && !change.create_tokens.is_empty() =>
        {
            why.message += "; remove unused ones with `dlog token revoke` or `dlog user delete`";
            return Err(rejection(&why));
        }
        CommandOutcome::Rejected(why) => return Err(rejection(&why)),
        other => return Err(unexpected(&other)),
    };
    let catalogue = context.catalogue();
    Ok(ChangeAccessResponse {
        what,
        nodes_behind: behind.into_iter().map(|node| catalogue.node_name(node)).collect(),
        equal_passwords,
    })
}

/// Makes the users of `--dev-users`, and tries until that succeeds. Only then are logins judged.
pub(crate) async fn create_declared(context: &Arc<NodeContext>) {
    let Some(request) = &context.config.create_users else { return };
    while let Err(error) = change(context, &Caller::node(&context.auth), request.clone()).await {
        tracing::warn!(
            "the node is not ready: it can't create the users of --dev-users: {}",
            error.message
        );
        tokio::time::sleep(DECLARED_BACKOFF).await;
    }
    context.auth.set_awaits_users(false);
    context.auth.take_catalogue(&context.catalogue(), &context.identity);
}

fn takes_away(change: &ChangeAccess) -> bool {
    let ChangeAccess {
        delete_users, revoke_grants, end_tokens, revoke_certificates, closed, ..
    } = change;
    *closed == Some(true)
        || !change.delete_passwords.is_empty()
        || !change.forbid_certificates.is_empty()
        || delete_users.len() + revoke_grants.len() + end_tokens.len() + revoke_certificates.len()
            > 0
}

/// Checks what the catalogue can't know. Returns the nodes whose certificates the change revokes.
async fn check_nodes(
    context: &Arc<NodeContext>,
    caller: &Caller,
    change: &ChangeAccess,
) -> Result<BTreeSet<NodeId>, ErrorDetail> {
    let closes = change.closed == Some(true);
    if !closes && change.revoke_certificates.is_empty() {
        return Ok(BTreeSet::new());
    }
    let revokes = |fingerprint: &[u8]| {
        change.revoke_certificates.iter().any(|revoked| revoked == fingerprint)
    };
    match caller.fingerprint() {
        None if closes => {
            return Err(refused(
                "turning authentication on requires an admin's certificate, so that you can't lock \
                 yourself out",
            ));
        }
        Some(own) if revokes(&own.0) => {
            return Err(refused(
                "this is the certificate that you are using; revoke it as another admin: dlog cert \
                 admin DIR NAME",
            ));
        }
        _ => {}
    }
    let reports = gather(context, false, REPORT_TIMEOUT).await;
    if closes {
        check_all_can_close(context, &reports)?;
    }
    let shut_out = reports.values().flatten().filter(|report| revokes(&report.fingerprint));
    let shut_out: BTreeSet<NodeId> = shut_out.map(|report| NodeId(report.node_id)).collect();
    if shut_out.contains(&context.node_id()) {
        // The other nodes would disconnect this one before it learns the outcome. The client
        // retries at another node.
        let text = "a node can't revoke the certificate that it uses: send the request to another \
                    node, or give it a new certificate first";
        return Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text));
    }
    Ok(shut_out)
}

fn check_all_can_close(context: &NodeContext, reports: &Reports) -> Result<(), ErrorDetail> {
    for (node, report) in reports {
        let why = match report {
            None => {
                "doesn't answer, and would keep accepting anonymous clients: start it, or remove it"
            }
            Some(report) if report.fingerprint.is_empty() => {
                "has no certificates: restart it with --certs"
            }
            Some(_) => continue,
        };
        return Err(refused(&format!("node {} {why}", context.catalogue().node_name(*node))));
    }
    Ok(())
}

fn refused(text: &str) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text)
}

/// Asks the nodes until all enforce `version`, or until the deadline. Returns those that don't.
/// `counts` gets a node and whether it answers, and says whether to wait for it.
async fn behind(
    context: &Arc<NodeContext>,
    version: u64,
    deadline: Instant,
    counts: impl Fn(NodeId, bool) -> bool,
) -> BTreeSet<NodeId> {
    let mut behind: BTreeSet<NodeId> = context.catalogue().nodes().map(|info| info.node).collect();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let reports = gather(context, false, left.clamp(ASK_AGAIN, REPORT_TIMEOUT)).await;
        behind.retain(|node| {
            let report = reports.get(node).and_then(Option::as_ref);
            counts(*node, report.is_some()) && report.is_none_or(|report| report.version < version)
        });
        if behind.is_empty() || Instant::now() >= deadline {
            return behind;
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}
