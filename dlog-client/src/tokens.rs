//! [`Tokens`]: a client's token, and the task that renews it.

use crate::client::Client;
use crate::error::Error;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dlog_core::{ErrorCode, ErrorDetail, Stage};
use dlog_protocol::bearer::Bearer;
use std::fmt::Display;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// The limits of the time between two calls of a supplier.
const RENEW_AFTER_MIN: Duration = Duration::from_secs(1);
const RENEW_AFTER_MAX: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(crate) struct Tokens {
    current: Mutex<Bearer>,
    renews: bool,
}

impl Tokens {
    pub(crate) fn fixed(token: Bearer) -> Arc<Tokens> {
        Arc::new(Tokens { current: Mutex::new(token), renews: false })
    }

    pub(crate) fn current(&self) -> Bearer {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A node ends a stream when the token that opened it expires. A new stream has the newer
    /// token.
    pub(crate) fn of_open_stream(&self, error: ErrorDetail) -> ErrorDetail {
        match error.code {
            ErrorCode::Unauthenticated if self.renews => ErrorDetail::new(
                ErrorCode::Unavailable,
                Stage::Service,
                error.outcome,
                error.message,
            ),
            _ => error,
        }
    }
}

impl Client {
    /// A client that gets its tokens or JWTs from `supply`, for example from an identity provider.
    /// It shares this client's connections, so this one may be [lazy](Client::lazy) and have only
    /// the CA.
    ///
    /// `supply` is called now, and then in the background when half of a JWT's remaining life has
    /// passed, at least every five minutes. Producers and consumers go on with the new token. If a
    /// later call fails, the client logs a warning, keeps the old token, and calls again after a
    /// second.
    ///
    /// # Errors
    /// `unauthenticated` if the first call fails or outlasts the client's timeout;
    /// `invalid_argument` as for [`Client::as_bearer`].
    pub async fn with_tokens<F, E>(
        &self,
        mut supply: impl FnMut() -> F + Send + 'static,
    ) -> Result<Client, Error>
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Display + 'static,
    {
        let timeout = self.timeout();
        let tokens = Arc::new(Tokens {
            current: Mutex::new(supplied(supply(), timeout).await?),
            renews: true,
        });
        let client = self.with_token(Arc::clone(&tokens))?;
        tokio::spawn(renew(
            Arc::downgrade(&tokens),
            renew_after(&tokens.current()),
            supply,
            timeout,
        ));
        Ok(client)
    }
}

pub(crate) fn parse(token: &str) -> Result<Bearer, Error> {
    token
        .parse::<Bearer>()
        .map_err(|why| Error::rejected(ErrorCode::InvalidArgument, why.to_string()))
}

async fn supplied<E: Display>(
    call: impl Future<Output = Result<String, E>>,
    within: Duration,
) -> Result<Bearer, Error> {
    let why = match tokio::time::timeout(within, call).await {
        Ok(Ok(token)) => return parse(token.trim()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {within:?}"),
    };
    Err(Error::rejected(
        ErrorCode::Unauthenticated,
        format!("the supplier of tokens has failed: {why}"),
    ))
}

/// Runs until the last client with these tokens is gone.
async fn renew<F, E>(
    tokens: Weak<Tokens>,
    mut pause: Duration,
    mut supply: impl FnMut() -> F,
    within: Duration,
) where
    F: Future<Output = Result<String, E>>,
    E: Display,
{
    loop {
        tokio::time::sleep(pause).await;
        let Some(tokens) = tokens.upgrade() else { return };
        pause = match supplied(supply(), within).await {
            Ok(token) => {
                let pause = renew_after(&token);
                *tokens.current.lock().unwrap_or_else(PoisonError::into_inner) = token;
                pause
            }
            Err(error) => {
                tracing::warn!("{error}");
                RENEW_AFTER_MIN
            }
        };
    }
}

fn renew_after(token: &Bearer) -> Duration {
    let left = expires_s(token).map(|at| (at - crate::producer::now().0 as f64 / 1000.0).max(0.0));
    let half = left.and_then(|left| Duration::try_from_secs_f64(left / 2.0).ok());
    half.unwrap_or(RENEW_AFTER_MAX).clamp(RENEW_AFTER_MIN, RENEW_AFTER_MAX)
}

/// The claim `exp` of a JWT. It needs no check, since it only sets a timer.
fn expires_s(token: &Bearer) -> Option<f64> {
    let Bearer::Jwt(jwt) = token else { return None };
    let claims = URL_SAFE_NO_PAD.decode(jwt.reveal().split('.').nth(1)?).ok()?;
    serde_json::from_slice::<serde_json::Value>(&claims).ok()?["exp"].as_f64()
}
