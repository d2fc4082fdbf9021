//! [`Authenticator`]: decides who may use the gateway. A node checks the tokens of its users, and
//! `dlog console` checks its own secret.

use dlog_core::error::ErrorDetail;
use dlog_protocol::bearer::Bearer;
use dlog_protocol::token::NotAToken;

/// What a request shows to log in.
#[derive(Default)]
pub struct Credentials {
    pub token: Option<Result<Bearer, NotAToken>>,
    /// The name that came with a token by Basic authentication. The token must be this user's.
    pub user: Option<String>,
}

/// Authenticates the requests of one connection.
pub trait Authenticator: Send + Sync {
    /// Checks the credentials of a request. No result is kept, so a revoked token fails at its next
    /// request.
    ///
    /// # Errors
    /// Why the request is refused.
    fn authenticate(&self, credentials: Credentials) -> Result<Identity, ErrorDetail>;

    /// As [`Authenticator::authenticate`], for a request that gets nothing but unique ids. A node
    /// accepts it even before it has reached a majority.
    ///
    /// # Errors
    /// Why the request is refused.
    fn authenticate_for_ids(&self, credentials: Credentials) -> Result<Identity, ErrorDetail> {
        self.authenticate(credentials)
    }

    /// As [`Authenticator::authenticate`], for a request that is answered from what any caller has
    /// read of this topic. A gateway with several callers also checks that this one may read it.
    ///
    /// # Errors
    /// Why the request is refused.
    fn authenticate_reader(
        &self,
        credentials: Credentials,
        _topic: &str,
    ) -> Result<Identity, ErrorDetail> {
        self.authenticate(credentials)
    }

    /// Whether requests need no token.
    fn is_open(&self) -> bool {
        false
    }

    /// The reason if all requests of the connection are refused.
    fn refusal(&self) -> Option<&str> {
        None
    }

    /// Called once a request is let in, so that the connection isn't closed as an idle one.
    fn admitted(&self) {}
}

/// The identity with which the gateway calls the cluster.
pub enum Identity {
    /// With the gateway's own client.
    Gateway,
    /// With a user's token, over connections that trust the certificates in `ca`.
    User { token: Bearer, ca: String },
}
