//! The service `dlog.v1.Security`: users, tokens, grants and the audit.

pub mod change;
pub mod convert;

use super::caller;
use super::errors::to_status;
use super::report::REPORT_TIMEOUT;
use crate::context::NodeContext;
use crate::gate::Need;
use dlog_core::NodeId;
use dlog_protocol::v1::security_server::Security;
use dlog_protocol::v1::{self, AccessReportResponse};
use dlog_replication::access::{EVERY_USER, TokenInfo};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status};

/// The service. Clones share the node.
#[derive(Clone)]
pub struct SecurityService {
    context: Arc<NodeContext>,
}

impl SecurityService {
    /// A service of this node.
    pub fn new(context: Arc<NodeContext>) -> SecurityService {
        SecurityService { context }
    }
}

/// The report of each node; `None` from one that didn't answer.
type Reports = BTreeMap<NodeId, Option<AccessReportResponse>>;

async fn gather(context: &Arc<NodeContext>, with_callers: bool, within: Duration) -> Reports {
    let mut asked = JoinSet::new();
    for node in context.catalogue().nodes().map(|info| info.node) {
        let context = Arc::clone(context);
        asked.spawn(async move {
            let report = match node == context.node_id() {
                true => Some(context.gate.report(node.0, with_callers)),
                false => context.peers.access_report(node, with_callers, within).await.ok(),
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

#[tonic::async_trait]
impl Security for SecurityService {
    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> Result<Response<v1::WhoAmIResponse>, Status> {
        let (caller, catalogue) = (caller(&request), self.context.catalogue());
        let roles = [("admin", Need::ADMIN), ("operator", Need::OPERATOR), ("viewer", Need::VIEWER)];
        let role = roles.into_iter().find(|(_, need)| caller.has(*need)).map_or("", |(role, _)| role);
        let is_user = !caller.is_stranger() && caller.fingerprint().is_none();
        let users = [caller.name(), EVERY_USER].into_iter().filter(|_| is_user);
        Ok(Response::new(v1::WhoAmIResponse {
            closed: !self.context.gate.is_open(),
            user: caller.name().to_owned(),
            role: role.to_owned(),
            grants: users.flat_map(|user| catalogue.access().grants_of(user)).map(convert::grant_message).collect(),
        }))
    }

    async fn describe_access(
        &self,
        _: Request<v1::DescribeAccessRequest>,
    ) -> Result<Response<v1::DescribeAccessResponse>, Status> {
        let reports = gather(&self.context, true, REPORT_TIMEOUT).await;
        let catalogue = self.context.catalogue();
        let (access, reports) = (catalogue.access(), || reports.values().flatten());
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
            report.refusals.iter().map(move |refusal| v1::Refusal { node: node.clone(), ..refusal.clone() })
        });
        let quotas = [(EVERY_USER, access.quota(EVERY_USER))].into_iter().chain(access.users());
        Ok(Response::new(v1::DescribeAccessResponse {
            closed: access.is_closed(),
            users: access.users().map(|(name, _)| name.to_owned()).collect(),
            grants: access.grants().map(convert::grant_message).collect(),
            quotas: quotas.filter_map(|(user, quota)| convert::quota_message(user, quota)).collect(),
            tokens: access.tokens().map(token).collect(),
            revoked_certificates: access.revoked().iter().map(|fingerprint| fingerprint.to_vec().into()).collect(),
            refusals: refusals.collect(),
        }))
    }

    async fn change_access(
        &self,
        request: Request<v1::ChangeAccessRequest>,
    ) -> Result<Response<v1::ChangeAccessResponse>, Status> {
        let changed = change::change(&self.context, &caller(&request), request.into_inner()).await;
        changed.map(Response::new).map_err(|error| to_status(&self.context, error))
    }

    async fn audit(&self, request: Request<v1::AuditRequest>) -> Result<Response<v1::AuditResponse>, Status> {
        let (user, catalogue) = (request.into_inner().user, self.context.catalogue());
        let wanted = catalogue.audit().filter(|(_, entry)| user.as_ref().is_none_or(|user| *user == entry.user));
        let entries = wanted.map(|(index, entry)| convert::audit_message(index, entry.clone()));
        Ok(Response::new(v1::AuditResponse { entries: entries.collect() }))
    }
}
