//! The service `dlog.v1.Security`: users, tokens, grants and the audit log.

use super::callers::caller;
use super::status::respond;
use dlog_node::api::{NodeContext, security};
use dlog_protocol::v1;
use dlog_protocol::v1::security_server::Security;
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct SecurityService {
    context: Arc<NodeContext>,
}

impl SecurityService {
    pub fn new(context: Arc<NodeContext>) -> SecurityService {
        SecurityService { context }
    }
}

#[tonic::async_trait]
impl Security for SecurityService {
    async fn who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIResponse>, Status> {
        respond(&self.context, Ok(security::who_am_i(&self.context, &caller(&request))))
    }

    async fn describe_access(
        &self,
        _: Request<v1::DescribeAccessRequest>,
    ) -> Result<Response<v1::DescribeAccessResponse>, Status> {
        respond(&self.context, Ok(security::describe_access(&self.context).await))
    }

    async fn change_access(
        &self,
        request: Request<v1::ChangeAccessRequest>,
    ) -> Result<Response<v1::ChangeAccessResponse>, Status> {
        respond(
            &self.context,
            security::change::change(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn audit(
        &self,
        request: Request<v1::AuditRequest>,
    ) -> Result<Response<v1::AuditResponse>, Status> {
        respond(
            &self.context,
            Ok(security::audit(&self.context, request.get_ref().user.as_deref())),
        )
    }
}
