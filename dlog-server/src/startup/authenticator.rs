//! Connects the HTTP gateway to a node: its settings, and its authentication.

use dlog_client::Router;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_http::authenticator::{Authenticator, Credentials, Identity};
use dlog_http::settings::HttpConfig;
use dlog_http::{Gateway, Host};
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::NodeContext;
use dlog_node::api::direct_routes::DirectRoutes;
use dlog_node_runtime::auth::{Auth, Caller, Operation, Permission};
use dlog_protocol::ClusterId;
use dlog_protocol::bearer::Bearer;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The gateway of a running node. Its streams end once `closing` is cancelled.
pub fn gateway(
    context: &Arc<NodeContext>,
    http: &HttpConfig,
    closing: CancellationToken,
) -> Gateway {
    let clocks = Arc::clone(context.clock_agreement());
    let routes = DirectRoutes::new(Arc::clone(context));
    let host = Host {
        address: context.config().clients[0].advertise.clone(),
        router: Router::new(move |advertised| Arc::clone(&routes).find(advertised)),
        advertised: context
            .config()
            .clients
            .iter()
            .map(|listener| listener.advertise.clone())
            .collect(),
        cluster: ClusterId(context.cluster_id().0),
        cluster_name: context.config().cluster_name.clone(),
        clock: Box::new(move || {
            let clocks = Arc::clone(&clocks);
            Box::pin(async move { clocks.agreed_time().await })
        }),
        memory: Arc::clone(context.memory()),
        child_memory: context.config().memory.of_child_process(),
        closing,
    };
    Gateway::of_node(host, http)
}

/// Authenticates the HTTP requests of a connection as the node does those of other protocols.
pub struct NodeAuthenticator {
    pub auth: Arc<Auth>,
    pub connection: ConnectionInfo,
}

fn unauthenticated(text: &str) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::Unauthenticated, Stage::Service, text)
}

impl NodeAuthenticator {
    fn identity(
        &self,
        admitted: Result<Caller, ErrorDetail>,
        Credentials { token, user }: Credentials,
    ) -> Result<Identity, ErrorDetail> {
        match (admitted, token) {
            (Ok(caller), Some(Ok(Bearer::Token(_))))
                if user.as_deref().is_some_and(|user| user != caller.name()) =>
            {
                Err(caller.refuse_other_name())
            }
            (Ok(caller), Some(Ok(token))) if !caller.is_anonymous() => {
                match self.auth.certificates() {
                    Some(certificates) => Ok(Identity::User { token, ca: certificates.ca.clone() }),
                    None => Err(unauthenticated("this node has no certificates")),
                }
            }
            (Ok(_), _) if self.auth.is_open() => Ok(Identity::Gateway),
            (Ok(_), _) => Err(unauthenticated(
                "over HTTP a certificate is no login: send a token, or use `dlog console`",
            )),
            (Err(error), None) if error.code == ErrorCode::Unauthenticated => {
                Err(unauthenticated(if self.connection.transport.is_plain() {
                    "this cluster requires TLS and authentication: use `https://` at this port, or \
                     `dlog console`"
                } else {
                    "this cluster requires authentication: send the header Authorization: Bearer \
                     TOKEN, or Basic with user and token"
                }))
            }
            (Err(error), Some(Ok(_))) if self.connection.transport.is_plain() => {
                let message =
                    format!("use `https://` at this port, also from a proxy; {}", error.message);
                Err(ErrorDetail { message, ..error })
            }
            (Err(error), _) => Err(error),
        }
    }
}

impl Authenticator for NodeAuthenticator {
    fn authenticate(&self, credentials: Credentials) -> Result<Identity, ErrorDetail> {
        let token = credentials.token.clone();
        self.identity(
            self.auth.log_in(&self.connection.transport, self.connection.address(), token),
            credentials,
        )
    }

    fn authenticate_for_ids(&self, credentials: Credentials) -> Result<Identity, ErrorDetail> {
        let token = credentials.token.clone();
        let admitted =
            self.auth.log_in_for_ids(&self.connection.transport, self.connection.address(), token);
        self.identity(admitted, credentials)
    }

    fn authenticate_reader(
        &self,
        credentials: Credentials,
        topic: &str,
    ) -> Result<Identity, ErrorDetail> {
        let admitted = self.auth.log_in(
            &self.connection.transport,
            self.connection.address(),
            credentials.token.clone(),
        );
        let caller = admitted.as_ref().ok().cloned();
        let identity = self.identity(admitted, credentials)?;
        caller.map_or(Ok(()), |caller| caller.may(Permission::topic(Operation::Read, topic)))?;
        Ok(identity)
    }

    fn is_open(&self) -> bool {
        self.auth.is_open()
    }

    fn refusal(&self) -> Option<&str> {
        self.connection.refused.as_deref()
    }

    fn admitted(&self) {
        self.connection.settle();
    }
}
