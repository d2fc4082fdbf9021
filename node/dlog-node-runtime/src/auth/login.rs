//! How a [`Caller`] logs in, and when that login ends. Every login but an admin's only names a
//! user.

use super::provider::{Claims, EXPIRED, Provider, Refusal};
use super::refusals::Reason;
use super::transport::PeerCertificate;
use super::{Auth, Caller, Mode, Rules, Transport, lock, not_yet, try_again, unauthenticated};
use crate::base::clock::wall_clock;
use dlog_core::error::ErrorDetail;
use dlog_core::text;
use dlog_protocol::bearer::{Bearer, Jwt};
use dlog_protocol::token::{NotAToken, Token};
use dlog_protocol::v1::TokenUse;
use dlog_replication::access::{ANONYMOUS, Access, Password, TokenInfo};
use dlog_replication::level::LEVEL_OF_CERTIFICATE_USERS;
use std::net::IpAddr;
use std::sync::Arc;

/// How long connections and streams outlive their JWT, in milliseconds. Clients renew it late.
const GRACE_MS: i64 = 5_000;

/// How a caller has authenticated.
#[derive(Clone, Debug)]
pub(super) enum Login {
    None,
    Admin(Arc<PeerCertificate>),
    /// The token as it was at the login.
    Token(Arc<TokenInfo>),
    Password {
        /// The password as it was at the login.
        stored: Arc<Password>,
        /// Whether the password itself came without TLS.
        is_exposed: bool,
    },
    /// No login, at a listener whose clients are the user [`ANONYMOUS`].
    AnonymousListener,
    Jwt(Arc<Claims>),
    /// A certificate from the users' CA.
    Certificate(Arc<PeerCertificate>),
    /// Another node, which has authorized the request that it forwards.
    Node,
}

impl Login {
    /// The user whose grants and quotas apply.
    pub(super) fn user(&self) -> Option<&str> {
        match self {
            Login::Token(token) => Some(&token.user),
            Login::Password { stored, .. } => Some(&stored.name.user),
            Login::AnonymousListener => Some(ANONYMOUS),
            Login::Jwt(claims) => Some(&claims.user),
            Login::Certificate(shown) => shown.user(),
            Login::None | Login::Admin(_) | Login::Node => None,
        }
    }
}

impl Auth {
    /// Authenticates a caller. A token takes precedence over a certificate, so that the users of a
    /// gateway don't get the permissions of its admin certificate.
    ///
    /// # Errors
    /// `unauthenticated` for a wrong login, and on a closed cluster for none; `unavailable` while
    /// this node may not know the newest revocations.
    pub fn log_in(
        self: &Arc<Auth>,
        transport: &Transport,
        address: Option<IpAddr>,
        token: Option<Result<Bearer, NotAToken>>,
    ) -> Result<Caller, ErrorDetail> {
        self.log_in_with(transport, address, token, false)
    }

    /// As [`Auth::log_in`], but a node that has not reached a majority since its start accepts the
    /// tokens that it knows. It may have missed a revocation, so the caller must get nothing but
    /// unique ids, which disclose no data.
    ///
    /// # Errors
    /// As [`Auth::log_in`].
    pub fn log_in_for_ids(
        self: &Arc<Auth>,
        transport: &Transport,
        address: Option<IpAddr>,
        token: Option<Result<Bearer, NotAToken>>,
    ) -> Result<Caller, ErrorDetail> {
        self.log_in_with(transport, address, token, true)
    }

    /// As [`Auth::log_in`] without a token, but a client without a certificate is the user
    /// [`ANONYMOUS`]. It is only for Kafka's protocol, which no web page can speak.
    ///
    /// # Errors
    /// As [`Auth::log_in`].
    pub fn log_in_at_anonymous_listener(
        self: &Arc<Auth>,
        transport: &Transport,
        address: Option<IpAddr>,
    ) -> Result<Caller, ErrorDetail> {
        if matches!(transport, Transport::Certified(_)) {
            return self.log_in(transport, address, None);
        }
        let caller = Caller::stranger(self, transport, address);
        if !self.is_open() {
            caller.access_by_any_transport(false)?;
        }
        caller.admit(Login::AnonymousListener)
    }

    /// Whether the user of anonymous listeners exists.
    pub fn has_anonymous_user(&self) -> bool {
        self.rules.borrow().access.has_user(ANONYMOUS)
    }

    fn log_in_with(
        self: &Arc<Auth>,
        transport: &Transport,
        address: Option<IpAddr>,
        token: Option<Result<Bearer, NotAToken>>,
        may_be_stale: bool,
    ) -> Result<Caller, ErrorDetail> {
        let caller = Caller::stranger(self, transport, address);
        let login = match (token, transport, &self.provider) {
            (Some(Ok(Bearer::Token(token))), ..) => {
                Login::Token(caller.find(&token, may_be_stale)?)
            }
            (Some(Ok(Bearer::Password(password))), ..) => caller.recall(password)?,
            (Some(Ok(Bearer::Jwt(jwt))), _, Some(provider)) => {
                Login::Jwt(caller.verify(provider, &jwt, may_be_stale)?)
            }
            // A proxy before an open cluster may add a header `authorization` of its own.
            (Some(Ok(Bearer::Jwt(_)) | Err(NotAToken::Other)), ..)
                if self.certificates().is_none() =>
            {
                Login::None
            }
            (Some(Ok(Bearer::Jwt(_))), ..) => {
                return Err(caller.refuse_login(
                    "this node takes no JWT: it runs without --oidc-issuer".to_owned(),
                ));
            }
            (Some(Err(why)), ..) => return Err(caller.refuse_login(why.to_string())),
            (None, Transport::Certified(shown), _) if shown.admin().is_some() => {
                Login::Admin(Arc::clone(shown))
            }
            (None, Transport::Certified(shown), _) if shown.is_of_users_ca() => {
                caller.current_access(may_be_stale)?;
                Login::Certificate(Arc::clone(shown))
            }
            (None, ..) => Login::None,
        };
        caller.admit(login)
    }
}

fn invalid_token(id: &str) -> String {
    format!("token {id} is not valid, or has expired or been revoked: ask an admin for a new one")
}

impl Caller {
    /// This caller with a login that it has proved.
    pub(super) fn admit(self, login: Login) -> Result<Caller, ErrorDetail> {
        let caller = Caller { login, ..self };
        caller.check_login()?;
        caller.auth.logins_accepted.add(u64::from(!caller.is_anonymous()));
        Ok(caller)
    }

    /// The refusal of a token that came with another name than its user's.
    pub fn refuse_other_name(&self) -> ErrorDetail {
        let id = self.login_id();
        let owner = self.name();
        self.refuse_login(format!("token {id} belongs to user {owner}: use that as the user name"))
    }

    /// The users by which a new login is judged.
    pub(super) fn current_access(&self, may_be_stale: bool) -> Result<Arc<Access>, ErrorDetail> {
        if self.is_plain {
            return Err(self.refuse_login(
                "a login was sent without TLS, so others may have read it".to_owned(),
            ));
        }
        self.access_by_any_transport(may_be_stale)
    }

    /// The same for the logins of which the listener decides whether they need TLS.
    pub(super) fn access_by_any_transport(
        &self,
        may_be_stale: bool,
    ) -> Result<Arc<Access>, ErrorDetail> {
        let rules = self.auth.rules.borrow();
        if rules.is_current || may_be_stale {
            Ok(Arc::clone(&rules.access))
        } else {
            Err(not_yet())
        }
    }

    /// The milliseconds until its JWT expires, if it has logged in with one.
    pub fn renews_within_ms(&self) -> Option<i64> {
        let Login::Jwt(claims) = &self.login else { return None };
        Some(claims.expires_ms.saturating_sub(self.auth.now_ms()).max(1))
    }

    fn verify(
        &self,
        provider: &Provider,
        jwt: &Jwt,
        may_be_stale: bool,
    ) -> Result<Arc<Claims>, ErrorDetail> {
        self.current_access(may_be_stale)?;
        provider.verify(jwt.reveal(), self.auth.now_ms()).map_err(|refusal| match refusal {
            Refusal::Invalid(why) => self.refuse_login(format!("the JWT {why}")),
            Refusal::UnknownKey => try_again(
                self.refuse_login(
                    "this node lacks the key that the JWT names (kid), and asks the provider for \
                     it"
                    .to_owned(),
                )
                .message,
            ),
        })
    }

    /// The caller has proved its name, so it may learn that there is no such user.
    fn check_user(&self, rules: &Rules, proof: &str) -> Result<(), ErrorDetail> {
        match self.login.user() {
            Some(user) if rules.access.has_user(user) => Ok(()),
            Some(_) if !rules.is_current => Err(not_yet()),
            Some(user) => Err(self.refuse_login(format!(
                "the {proof} names {user:?}, for whom an admin must run `dlog user create NAME \
                 --no-token`"
            ))),
            None => Err(self.refuse_login(format!(
                "the {proof} names no user: none of --certificate-rules applies to it"
            ))),
        }
    }

    /// Whoever runs the users' CA can put any name into a certificate, also an admin's.
    fn check_certificate_user(&self, rules: &Rules) -> Result<(), ErrorDetail> {
        let user = self.login.user().unwrap_or_default();
        if rules.level < LEVEL_OF_CERTIFICATE_USERS
            || !rules.access.has_own_role(user)
            || rules.access.certificate_users().contains(user)
        {
            return Ok(());
        }
        let allow = text::command("dlog user grant", &[user], "--certificate");
        Err(self.refuse_login(format!(
            "the certificate names {user:?}, who has a role and allows no such login; an admin can \
             allow it: {allow}"
        )))
    }

    /// Only the log says why a token is refused.
    fn refuse_token(&self, id: &str, why: &str) -> ErrorDetail {
        ErrorDetail { message: invalid_token(id), ..self.refuse_login(format!("token {id} {why}")) }
    }

    fn find(&self, token: &Token, may_be_stale: bool) -> Result<Arc<TokenInfo>, ErrorDetail> {
        let id = token.id();
        let rules = self.auth.rules.borrow();
        if self.is_plain {
            return Err(self.refuse_login(format!(
                "token {id} was sent without TLS, so others may have read it: dlog token revoke \
                 {id}"
            )));
        }
        let needs_current = rules.mode != Mode::Open && !may_be_stale;
        match rules.access.token(id) {
            known if !rules.is_current && (known.is_none() || needs_current) => Err(not_yet()),
            None => Err(self.refuse_token(id, "is unknown or revoked")),
            Some(known) if !token.has_hash(&known.hash) => {
                Err(self.refuse_token(id, "has a wrong secret"))
            }
            Some(known) => {
                let address = self.address.map(|address| address.to_string()).unwrap_or_default();
                lock(&self.auth.token_uses)
                    .insert(id.to_owned(), TokenUse { at_ms: wall_clock().0, address });
                Ok(Arc::new(known.clone()))
            }
        }
    }

    /// Checks the login. Returns when it expires, in milliseconds since the epoch.
    pub(super) fn login_end(&self, rules: &Rules) -> Result<Option<i64>, ErrorDetail> {
        match &self.login {
            Login::Node => Ok(None),
            Login::None => self.check_anonymous(rules).map(|()| None),
            Login::Admin(shown) => match shown.check(rules) {
                Ok(()) => Ok(Some(shown.until_ms)),
                Err(error) => Err(self.refuse_login(error.message)),
            },
            Login::Certificate(shown) => {
                shown.check(rules).map_err(|error| self.refuse_login(error.message))?;
                self.check_user(rules, "certificate")?;
                self.check_certificate_user(rules).map(|()| Some(shown.until_ms))
            }
            Login::Jwt(claims) => match claims.expires_ms.saturating_add(GRACE_MS) {
                // Idle connections end so as a rule, which is no refusal for the log and the
                // metrics.
                end if end <= self.auth.now_ms() => {
                    Err(unauthenticated(format!("the JWT {EXPIRED}")))
                }
                end => self.check_user(rules, "JWT").map(|()| Some(end)),
            },
            Login::AnonymousListener => self.check_anonymous_user(rules).map(|()| None),
            // Whoever has overheard the password could use the role over TLS.
            Login::Password { stored, is_exposed: true }
                if rules.access.has_role(&stored.name.user) =>
            {
                Err(self.refuse_login(format!(
                    "{} has a role, so PLAIN needs TLS: use SCRAM or SASL_SSL, and change this \
                     password, which others may have read",
                    stored.name.user
                )))
            }
            Login::Password { stored, .. } => match rules.access.passwords().get(&stored.name) {
                Some(now) if now == &**stored => Ok(None),
                Some(_) => Err(self.refuse_login("the password was replaced".to_owned())),
                None => Err(self.refuse_login("the password was deleted".to_owned())),
            },
            Login::Token(token) => {
                match rules.access.token(&token.id).filter(|now| now.hash == token.hash) {
                    None => Err(self.refuse_token(&token.id, "is revoked")),
                    Some(now) if now.expires_ms.is_some_and(|end| end <= self.auth.now_ms()) => {
                        Err(self.refuse_token(&token.id, "has expired"))
                    }
                    Some(now) => Ok(now.expires_ms),
                }
            }
        }
    }

    fn check_anonymous_user(&self, rules: &Rules) -> Result<(), ErrorDetail> {
        if rules.access.has_user(ANONYMOUS) {
            return Ok(());
        }
        let text =
            format!("--anonymous-listener needs its user: dlog user create {ANONYMOUS} --no-token");
        if rules.mode == Mode::Open {
            self.note(Reason::Login(text), false);
            return Ok(());
        }
        Err(self.refuse_login(text))
    }

    fn check_anonymous(&self, rules: &Rules) -> Result<(), ErrorDetail> {
        let how = if self.is_plain { "no login, and no TLS" } else { "no login" };
        match rules.mode {
            // Authentication can't be turned on without certificates, so no dry run needs these
            // callers.
            Mode::Open if rules.certificates.is_none() => {}
            Mode::Open => self.note(Reason::Login(how.to_owned()), false),
            Mode::Unknown => return Err(not_yet()),
            Mode::Closed => {
                let tls = if self.is_plain {
                    " (this port requires TLS and a login: use --login)"
                } else {
                    ""
                };
                let message = format!(
                    "this cluster requires authentication: set DLOG_LOGIN to a login file{tls}. An \
                     admin can create one: dlog user create NAME"
                );
                return Err(ErrorDetail { message, ..self.refuse_login(how.to_owned()) });
            }
        }
        Ok(())
    }
}
