//! The messages of each SASL mechanism.

use dlog_core::error::ErrorDetail;
use dlog_net::incoming::ConnectionInfo;
use dlog_node_runtime::auth::{Auth, Caller, Challenged};
use dlog_node_runtime::base::config::WithoutTls;
use dlog_protocol::bearer::Bearer;
use dlog_protocol::scram;
use dlog_protocol::token::NotAToken;
use std::sync::Arc;

const FOR_ANOTHER: &str = "a user can't log in on behalf of another";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// With a token or a password.
    Plain,
    Scram(scram::Mechanism),
    OauthBearer,
}

impl Mechanism {
    pub fn all(auth: &Auth) -> impl Iterator<Item = Mechanism> {
        let always =
            [Mechanism::Plain].into_iter().chain(scram::Mechanism::ALL.map(Mechanism::Scram));
        always.chain(auth.has_provider().then_some(Mechanism::OauthBearer))
    }

    /// Whether a connection without TLS may use it.
    pub fn is_offered(self, listener: WithoutTls) -> bool {
        match self {
            Mechanism::Scram(_) => matches!(listener, WithoutTls::Scram | WithoutTls::ScramOrPlain),
            Mechanism::Plain => listener == WithoutTls::ScramOrPlain,
            Mechanism::OauthBearer => false,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(scram) => scram.name(),
            Mechanism::OauthBearer => "OAUTHBEARER",
        }
    }
}

/// The message that a client has to send.
pub enum Expected {
    First(Mechanism),
    Proof(Box<Challenged>),
}

pub enum Next {
    Message(Expected),
    Done(Caller),
}

impl Expected {
    /// Also returns the reply.
    pub async fn take(
        self,
        auth: &Arc<Auth>,
        connection: &ConnectionInfo,
        message: &[u8],
    ) -> Result<(Next, String), ErrorDetail> {
        let stranger = Caller::stranger(auth, &connection.transport, connection.address());
        let log_in = |token| auth.log_in(&connection.transport, connection.address(), Some(token));
        let text = str::from_utf8(message).unwrap_or_default();
        let (caller, reply) = match self {
            Expected::First(Mechanism::Plain) => {
                (plain(stranger, log_in, text).await?, String::new())
            }
            Expected::First(Mechanism::OauthBearer) => {
                (oauth_bearer(&stranger, log_in, text)?, String::new())
            }
            Expected::First(Mechanism::Scram(mechanism)) => {
                let (challenged, challenge) = stranger.begin_scram(mechanism, message)?;
                return Ok((Next::Message(Expected::Proof(Box::new(challenged))), challenge));
            }
            Expected::Proof(challenged) => challenged.finish(message)?,
        };
        Ok((Next::Done(caller), reply))
    }
}

/// RFC 4616: on whose behalf, the user and the password, with zero bytes between them.
async fn plain(
    stranger: Caller,
    log_in: impl FnOnce(Result<Bearer, NotAToken>) -> Result<Caller, ErrorDetail>,
    message: &str,
) -> Result<Caller, ErrorDetail> {
    let mut parts = message.splitn(3, '\0');
    let [acts_for, user, password] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    if !["", user].contains(&acts_for) {
        return Err(stranger.refuse_login(FOR_ANOTHER.to_owned()));
    }
    let caller = match password.parse() {
        Err(NotAToken::Other) => {
            return stranger.with_password(user.to_owned(), password.to_owned()).await;
        }
        token => log_in(token.map(Bearer::Token))?,
    };
    if user != caller.name() {
        return Err(caller.refuse_other_name());
    }
    Ok(caller)
}

/// RFC 7628: a header such as `n,,` and pairs such as `auth=Bearer JWT`, each followed by the
/// byte 1.
fn oauth_bearer(
    stranger: &Caller,
    log_in: impl FnOnce(Result<Bearer, NotAToken>) -> Result<Caller, ErrorDetail>,
    message: &str,
) -> Result<Caller, ErrorDetail> {
    let mut parts = message.split('\x01');
    let acts_for = parts.next().and_then(|header| header.strip_prefix("n,")?.strip_suffix(','));
    let token =
        parts.find_map(|pair| Bearer::from_header(pair.strip_prefix("auth=")?.as_bytes()).ok());
    let Some((acts_for, token)) = acts_for.zip(token) else {
        return Err(stranger
            .refuse_login("the message has no JWT; opaque tokens aren't accepted".to_owned()));
    };
    let caller = log_in(Ok(token))?;
    let is_own = acts_for.is_empty() || acts_for.strip_prefix("a=") == Some(caller.name());
    if is_own { Ok(caller) } else { Err(caller.refuse_login(FOR_ANOTHER.to_owned())) }
}
