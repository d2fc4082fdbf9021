//! SaslHandshake and SaslAuthenticate: the order of a login's messages. A client may log in again
//! as the same user, which it does before its JWT expires (KIP-368).

mod mechanisms;

use super::request::{EncodedResponse, Fault, Request};
use bytes::BytesMut;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::limits::LOGIN_REFUSAL_DELAY;
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::NodeContext;
use dlog_node_runtime::auth::{Auth, Caller};
use dlog_node_runtime::base::config::WithoutTls;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use mechanisms::{Expected, Mechanism, Next};
use std::sync::Arc;

/// Clients convert a login's lifetime to nanoseconds, which must not overflow.
const LIFETIME_MS_MAX: i64 = i32::MAX as i64;

/// The state of a connection's authentication.
#[derive(Default)]
pub(super) struct Login {
    /// The caller of all further requests. On an open cluster it may have no login.
    pub(super) caller: Option<Caller>,
    /// How often it has been set.
    pub(super) count: u64,
    /// The connection ends after the answer.
    pub(super) has_failed: bool,
    mechanism: Option<Mechanism>,
    expected: Option<Expected>,
    /// After version 0 of the handshake, the messages have no header.
    is_bare: bool,
}

impl Login {
    /// Whether the client has chosen a mechanism.
    pub(super) fn has_begun(&self) -> bool {
        self.mechanism.is_some()
    }

    pub(super) fn expects_bare_message(&self) -> bool {
        self.is_bare && self.expected.is_some()
    }

    /// The caller of an ordinary request. Without SASL, the connection's transport identifies it.
    ///
    /// # Errors
    /// If it isn't authenticated. Kafka's protocol has no answer for that, so the connection ends.
    pub(super) async fn caller(
        &mut self,
        context: &NodeContext,
        connection: &ConnectionInfo,
    ) -> Result<Caller, Fault> {
        if self.caller.is_none() && self.mechanism.is_none() {
            let auth = context.auth();
            let transport = &connection.transport;
            let address = connection.address();
            self.caller = match without_tls(context, connection) {
                WithoutTls::Anonymous => auth.log_in_at_anonymous_listener(transport, address).ok(),
                _ => auth.log_in(transport, address, None).ok(),
            };
        }
        if let Some(caller) = &self.caller {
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
        let allowed = without_tls(context, connection);
        let offered =
            || Mechanism::all(context.auth()).filter(|it| !is_plain || it.is_offered(allowed));
        let chosen = offered().find(|it| it.name() == asked.mechanism.as_str());
        let is_in_turn = self.expected.is_none()
            && (self.caller.is_none() || (chosen.is_some() && chosen == self.mechanism));
        let unsupported = ResponseError::UnsupportedSaslMechanism.code();
        let (error, names) = if !is_in_turn {
            (ResponseError::IllegalSaslState.code(), Vec::new())
        } else if offered().next().is_none() {
            // Without a mechanism the client sends no secret. The answer has no error message, but
            // clients print the list, so the advice stands there.
            (unsupported, vec![advice_without_tls(context, connection)])
        } else {
            (self.mechanism, self.expected, self.is_bare) =
                (chosen, chosen.map(Expected::First), request.version() == 0);
            (
                if chosen.is_some() { 0 } else { unsupported },
                offered().map(Mechanism::name).collect(),
            )
        };
        let names = names.into_iter().map(StrBytes::from_static_str).collect();
        request
            .answer(&SaslHandshakeResponse::default().with_error_code(error).with_mechanisms(names))
    }

    pub(super) async fn authenticate(
        &mut self,
        auth: &Arc<Auth>,
        connection: &ConnectionInfo,
        request: &mut Request,
    ) -> Result<EncodedResponse, Fault> {
        let asked: SaslAuthenticateRequest = request.decode()?;
        let answer = SaslAuthenticateResponse::default();
        let Some(expected) = self.expected.take() else {
            return request.answer(
                &answer
                    .with_error_code(ResponseError::IllegalSaslState.code())
                    .with_error_message(None),
            );
        };
        let answer =
            match self.advance(expected.take(auth, connection, &asked.auth_bytes).await).await {
                Ok(reply) => {
                    let lifetime_ms = if request.version() > 0 {
                        self.caller.as_ref().and_then(Caller::renews_within_ms)
                    } else {
                        None
                    };
                    let answer = answer
                        .with_session_lifetime_ms(lifetime_ms.unwrap_or(0).min(LIFETIME_MS_MAX));
                    answer.with_auth_bytes(reply.into()).with_error_message(None)
                }
                // Clients give up after a failed login, but come again after a closed connection.
                Err(error) if error.code == ErrorCode::Unavailable => {
                    return Err(Fault::Later("the login can't be judged now"));
                }
                Err(error) => answer
                    .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                    .with_error_message(Some(StrBytes::from_string(error.message))),
            };
        request.answer(&answer)
    }

    /// Takes a message without a header, and answers without one.
    pub(super) async fn authenticate_bare(
        &mut self,
        auth: &Arc<Auth>,
        connection: &ConnectionInfo,
        message: &[u8],
    ) -> Result<EncodedResponse, Fault> {
        let taken =
            self.expected.take().ok_or(Fault::NoLogin)?.take(auth, connection, message).await;
        let reply = self.advance(taken).await.map_err(|_| Fault::NoLogin)?;
        EncodedResponse::whole(BytesMut::from_iter([0; 4].into_iter().chain(reply.bytes())))
    }

    /// Takes the result of a message, and returns the reply to it.
    async fn advance(
        &mut self,
        taken: Result<(Next, String), ErrorDetail>,
    ) -> Result<String, ErrorDetail> {
        let reply = taken.and_then(|(next, reply)| {
            match next {
                Next::Message(expected) => self.expected = Some(expected),
                Next::Done(new)
                    if self.caller.as_ref().is_some_and(|old| old.name() != new.name()) =>
                {
                    return Err(new.refuse_login("a connection can't change its user".to_owned()));
                }
                Next::Done(new) => (self.caller, self.count) = (Some(new), self.count + 1),
            }
            Ok(reply)
        });
        if reply.is_err() {
            self.has_failed = true;
            tokio::time::sleep(LOGIN_REFUSAL_DELAY).await;
        }
        reply
    }
}

/// Comes before an answer is written. A login that has ended meanwhile would show in it as a
/// missing permission, which is fatal to clients.
pub(super) fn check_still_valid(caller: &Caller) -> Result<(), Fault> {
    if caller.is_anonymous() || caller.check_login().is_ok() { Ok(()) } else { Err(Fault::NoLogin) }
}

/// Whether a client is accepted as it is: by its certificate, by its listener, or because
/// authentication is off.
pub(super) fn is_needless(context: &NodeContext, connection: &ConnectionInfo) -> bool {
    let auth = context.auth();
    auth.needs_no_token(&connection.transport)
        || (without_tls(context, connection) == WithoutTls::Anonymous && auth.has_anonymous_user())
}

fn without_tls(context: &NodeContext, connection: &ConnectionInfo) -> WithoutTls {
    context.config().clients[connection.listener].without_tls
}

/// Logs a handshake without TLS, and returns the advice for the client.
fn advice_without_tls(context: &NodeContext, connection: &ConnectionInfo) -> &'static str {
    // librdkafka shows only the first 32 characters.
    let advice = match context.auth().certificates() {
        Some(_) => "none without TLS: use SASL_SSL",
        None => "none while authentication is off: set security.protocol=PLAINTEXT",
    };
    if let Some(times) = context.warns(advice) {
        let remote = connection.remote;
        tracing::warn!(
            ?remote,
            times,
            "a Kafka client asks for a SASL mechanism, but there is {advice}"
        );
    }
    advice
}
