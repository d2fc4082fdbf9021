//! Describes and changes users, tokens and grants, and returns the audit log.

pub mod change;
mod convert;

use crate::cluster::report::REPORT_TIMEOUT;
use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_node_runtime::auth::{Caller, Permission};
use dlog_protocol::v1::{self, AccessReportResponse};
use dlog_replication::access::{EVERY_USER, TokenInfo};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The report of each node; `None` from one that didn't answer.
type Reports = BTreeMap<NodeId, Option<AccessReportResponse>>;

async fn gather(context: &Arc<NodeContext>, with_callers: bool, within: Duration) -> Reports {
    let mut asked = JoinSet::new();
    for node in context.catalogue().nodes().map(|info| info.node) {
        let context = Arc::clone(context);
        asked.spawn(async move {
            let report = if node == context.node_id() {
                Some(context.auth.report(node.0, with_callers))
            } else {
                context.peers.access_report(node, with_callers, within).await.ok()
            };
            (node, report.filter(|report| report.node_id == node.0))
        });
    }
    let mut reports = Reports::new();
    while let Some(joined) = asked.join_next().await {
        reports.extend(joined.ok());
    }
    reports
}

/// The caller's name, role and grants.
pub fn who_am_i(context: &NodeContext, caller: &Caller) -> v1::WhoAmIResponse {
    let catalogue = context.catalogue();
    let roles = [
        ("admin", Permission::ADMIN),
        ("operator", Permission::OPERATOR),
        ("viewer", Permission::VIEWER),
    ];
    let role = roles
        .into_iter()
        .find(|(_, permission)| caller.has(*permission))
        .map_or("", |(role, _)| role);
    let is_user = !caller.is_anonymous() && caller.fingerprint().is_none();
    let users: &[&str] = if is_user { &[caller.name(), EVERY_USER] } else { &[] };
    let access = catalogue.access();
    let is_empty = access.users().next().is_none()
        && access.grants().next().is_none()
        && access.quota(EVERY_USER) == Default::default();
    v1::WhoAmIResponse {
        lacks_users: context.auth.is_open() && is_empty,
        closed: !context.auth.is_open(),
        user: caller.name().to_owned(),
        role: role.to_owned(),
        grants: users
            .iter()
            .flat_map(|user| catalogue.access().grants_of(user))
            .map(v1::Grant::from)
            .collect(),
    }
}

/// All users, grants, quotas and tokens, with what the nodes report of their use.
pub async fn describe_access(context: &Arc<NodeContext>) -> v1::DescribeAccessResponse {
    let reports = gather(context, true, REPORT_TIMEOUT).await;
    let catalogue = context.catalogue();
    let access = catalogue.access();
    let reports = || reports.values().flatten();
    let token = |token: &TokenInfo| v1::TokenDescription {
        id: token.id.clone(),
        user: token.user.clone(),
        made_ms: token.made_ms,
        expires_ms: token.expires_ms,
        note: token.note.clone(),
        last_use: reports()
            .filter_map(|report| report.token_uses.get(&token.id))
            .max_by_key(|used| used.at_ms)
            .cloned(),
    };
    let refusals = reports().flat_map(|report| {
        let node = catalogue.node_name(NodeId(report.node_id));
        report
            .refusals
            .iter()
            .map(move |refusal| v1::Refusal { node: node.clone(), ..refusal.clone() })
    });
    let quotas = [(EVERY_USER, access.quota(EVERY_USER))].into_iter().chain(access.users());
    v1::DescribeAccessResponse {
        closed: access.is_closed(),
        users: access.users().map(|(name, _)| name.to_owned()).collect(),
        grants: access.grants().map(v1::Grant::from).collect(),
        quotas: quotas.filter_map(|(user, quota)| convert::quota_message(user, quota)).collect(),
        tokens: access.tokens().map(token).collect(),
        revoked_certificates: access
            .revoked()
            .iter()
            .map(|fingerprint| fingerprint.to_vec().into())
            .collect(),
        refusals: refusals.collect(),
        passwords: access.passwords().values().map(convert::password_message).collect(),
        certificate_users: access.certificate_users().iter().cloned().collect(),
    }
}

/// The audit log, or its entries about one user.
pub fn audit(context: &NodeContext, user: Option<&str>) -> v1::AuditResponse {
    let catalogue = context.catalogue();
    let wanted = catalogue.audit().filter(|(_, entry)| user.is_none_or(|user| user == entry.user));
    v1::AuditResponse {
        entries: wanted
            .map(|(index, entry)| convert::audit_message(index, entry.clone()))
            .collect(),
    }
}
