//! SaslHandshake and SaslAuthenticate: a client logs in by SASL/PLAIN over TLS, with its user's
//! name and a token as the password.

use super::request::{EncodedResponse, Fault, Request};
use crate::net::incoming::ConnectionInfo;
use bytes::BytesMut;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::limits::LOGIN_REFUSAL_DELAY;
use dlog_node::api::NodeContext;
use dlog_node::auth::{Auth, Caller};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;

/// The only mechanism.
const PLAIN: &str = "PLAIN";

/// The state of a connection's authentication.
#[derive(Debug, Default)]
pub(super) enum Login {
    #[default]
    NotBegun,
    /// SaslAuthenticate comes next.
    Agreed,
    /// After version 0 of the handshake, the password comes next without a header.
    AgreedBare,
    /// The connection ends after the answer.
    Failed,
    /// The caller of all further requests. On an open cluster it may have no login.
    Done(Caller),
}

impl Login {
    /// The caller of an ordinary request. Without SASL, the connection's transport identifies it.
    ///
    /// # Errors
    /// If it isn't authenticated. Kafka's protocol has no answer for that, so the connection ends.
    pub(super) async fn caller(&mut self, auth: &Arc<Auth>, connection: &ConnectionInfo) -> Result<Caller, Fault> {
        if let Login::NotBegun = self
            && let Ok(caller) = auth.log_in(&connection.transport, connection.address(), None)
        {
            *self = Login::Done(caller);
        }
        if let Login::Done(caller) = self {
            return Ok(caller.clone());
        }
        tokio::time::sleep(LOGIN_REFUSAL_DELAY).await;
        Err(Fault::NoLogin)
    }

    pub(super) fn handshake(
        &mut self,
        context: &NodeContext,
        connection: &ConnectionInfo,
        request: &mut Request,
    ) -> Result<EncodedResponse, Fault> {
        let asked: SaslHandshakeRequest = request.decode()?;
        let is_plain = connection.transport.is_plain();
        // Without TLS there is no mechanism, so the client doesn't send its token. The answer has no
        // error message, but clients print the list, so the advice stands there.
        let mut offered =
            vec![StrBytes::from_static_str(if is_plain { without_tls(context, connection) } else { PLAIN })];
        let error = match self {
            Login::NotBegun if !is_plain && asked.mechanism.as_str() == PLAIN => {
                *self = if request.version() == 0 { Login::AgreedBare } else { Login::Agreed };
                0
            }
            Login::NotBegun => ResponseError::UnsupportedSaslMechanism.code(),
            _ => {
                offered.clear();
                ResponseError::IllegalSaslState.code()
            }
        };
        request.answer(&SaslHandshakeResponse::default().with_error_code(error).with_mechanisms(offered))
    }

    pub(super) async fn authenticate(
        &mut self,
        auth: &Arc<Auth>,
        connection: &ConnectionInfo,
        request: &mut Request,
    ) -> Result<EncodedResponse, Fault> {
        let asked: SaslAuthenticateRequest = request.decode()?;
        let (error, text) = match self {
            Login::Agreed => match self.finish(auth, connection, &asked.auth_bytes).await {
                Ok(()) => (0, None),
                // Clients give up after a failed login, but come again after a closed connection.
                Err(error) if error.code == ErrorCode::Unavailable => {
                    return Err(Fault::Later("the node has just started"));
                }
                Err(error) => {
                    (ResponseError::SaslAuthenticationFailed.code(), Some(StrBytes::from_string(error.message)))
                }
            },
            _ => (ResponseError::IllegalSaslState.code(), None),
        };
        request.answer(&SaslAuthenticateResponse::default().with_error_code(error).with_error_message(text))
    }

    /// Takes a password without a header. The answer is an empty message.
    pub(super) async fn authenticate_bare(
        &mut self,
        auth: &Arc<Auth>,
        connection: &ConnectionInfo,
        message: &[u8],
    ) -> Result<EncodedResponse, Fault> {
        self.finish(auth, connection, message).await.map_err(|_| Fault::NoLogin)?;
        EncodedResponse::whole(BytesMut::zeroed(4))
    }

    async fn finish(
        &mut self,
        auth: &Arc<Auth>,
        connection: &ConnectionInfo,
        message: &[u8],
    ) -> Result<(), ErrorDetail> {
        let checked = check(auth, connection, message);
        *self = checked.clone().map_or(Login::Failed, Login::Done);
        if checked.is_err() {
            tokio::time::sleep(LOGIN_REFUSAL_DELAY).await;
        }
        checked.map(drop)
    }
}

/// Logs a handshake without TLS, and returns the advice for the client.
fn without_tls(context: &NodeContext, connection: &ConnectionInfo) -> &'static str {
    let advice = match context.auth().certificates() {
        Some(_) => "none without TLS: set security.protocol=SASL_SSL",
        None => "none while authentication is off: set security.protocol=PLAINTEXT",
    };
    if let Some(times) = context.warns(advice) {
        let remote = connection.remote;
        tracing::warn!(?remote, times, "a Kafka client asks for a SASL mechanism, but there is {advice}");
    }
    advice
}

/// Checks a PLAIN message: the authorization identity, the user and the password, separated by zero
/// bytes.
fn check(auth: &Arc<Auth>, connection: &ConnectionInfo, message: &[u8]) -> Result<Caller, ErrorDetail> {
    let mut parts = str::from_utf8(message).unwrap_or_default().splitn(3, '\0');
    let [acts_for, user, password] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let caller = auth.log_in(&connection.transport, connection.address(), Some(password.parse()))?;
    if user != caller.name() || !(acts_for.is_empty() || acts_for == user) {
        let (id, owner) = (caller.login_id(), caller.name());
        return Err(caller.refuse_login(format!("token {id} belongs to user {owner}: use that as the user name")));
    }
    Ok(caller)
}
