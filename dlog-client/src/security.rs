//! [`Security`]: users, tokens, grants and the audit log.

use crate::admin::changes::request_id;
use crate::client::{Client, Retry};
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{services, v1};
use std::time::Duration;

/// Manages users, tokens and grants, and reads the audit log. Get one from [`Client::security`].
/// All calls but [`Security::who_am_i`] are for admins; others get `permission_denied`, and
/// `unauthenticated` without a valid login.
#[derive(Clone, Debug)]
pub struct Security {
    pub(crate) client: Client,
}

impl Security {
    /// The caller's name, role and grants, and whether the cluster requires authentication.
    ///
    /// # Errors
    /// `unauthenticated`, `timeout`.
    pub async fn who_am_i(&self) -> Result<v1::WhoAmIResponse, Error> {
        ask!(
            self,
            "checking the login",
            Retry::Always,
            security_client.who_am_i(v1::WhoAmIRequest {})
        )
        .map_err(Error::of_read)
    }

    /// All users, grants and tokens, and the requests that the nodes have refused.
    ///
    /// # Errors
    /// `permission_denied`, `timeout`.
    pub async fn describe(&self) -> Result<v1::DescribeAccessResponse, Error> {
        let request = v1::DescribeAccessRequest {};
        ask!(self, "listing the users", Retry::Always, security_client.describe_access(request))
            .map_err(Error::of_read)
    }

    /// Applies all parts of a change, or none. If it revokes access, the call waits for every node,
    /// nearly until the client's timeout. The answer names the nodes that haven't confirmed. The
    /// client sets `wait_ms`, and `request_id` if it is missing.
    ///
    /// # Errors
    /// `invalid_argument`, `permission_denied`; `unsafe_refused` if authentication can't be
    /// switched on; `unsupported` until an upgrade is finished; `timeout`, whose outcome may be
    /// unknown.
    pub async fn change(
        &self,
        mut change: v1::ChangeAccessRequest,
    ) -> Result<v1::ChangeAccessResponse, Error> {
        change.request_id.get_or_insert_with(request_id);
        let call = |connection: Connection, within: Duration| {
            // The rest of the time is for the answer.
            let wait_ms = u32::try_from((within * 4 / 5).as_millis()).unwrap_or(u32::MAX);
            let request = self
                .client
                .timed_request(v1::ChangeAccessRequest { wait_ms, ..change.clone() }, within);
            async move { services::security_client(connection.channel).change_access(request).await }
        };
        self.client.any_node(0, "the change", self.client.deadline(), Retry::IfRejected, call).await
    }

    /// The newest 4,096 changes of the cluster, the oldest first; with `user`, only those of that
    /// user.
    ///
    /// # Errors
    /// `permission_denied`, `timeout`.
    pub async fn audit(&self, user: Option<&str>) -> Result<Vec<v1::AuditEntry>, Error> {
        let request = v1::AuditRequest { user: user.map(str::to_owned) };
        let answer = ask!(self, "reading the audit", Retry::Always, security_client.audit(request));
        Ok(answer.map_err(Error::of_read)?.entries)
    }
}
