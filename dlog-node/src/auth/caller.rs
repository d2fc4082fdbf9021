//! [`Caller`]: the authenticated sender of a request. Its permissions are always checked against
//! the current rules of [`Auth`].

use super::refusals::{Kind, Reason};
use super::transport::PeerCertificate;
use super::{Auth, Direction, Mode, Operation, Permission, Rules, Transport, lock, not_yet, unauthenticated};
use crate::base::clock::wall_clock;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::GRANT_NAME_BYTES_MAX;
use dlog_protocol::tls::Fingerprint;
use dlog_protocol::token::{NotAToken, Token};
use dlog_protocol::v1::TokenUse;
use dlog_replication::access::TokenInfo;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest wait before a stream reads the wall clock again, since the clock may be adjusted.
const CLOCK_INTERVAL_MS: i64 = 60_000;

/// How a caller has authenticated.
#[derive(Clone, Debug)]
enum Login {
    None,
    Admin(Arc<PeerCertificate>),
    /// The token as it was at the login.
    User(Arc<TokenInfo>),
    /// Another node, which has authorized the request that it forwards.
    Node,
}

/// The caller of one gRPC call or one Kafka connection. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    auth: Arc<Auth>,
    login: Login,
    is_plain: bool,
    address: Option<IpAddr>,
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
        token: Option<Result<Token, NotAToken>>,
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
        token: Option<Result<Token, NotAToken>>,
    ) -> Result<Caller, ErrorDetail> {
        self.log_in_with(transport, address, token, true)
    }

    fn log_in_with(
        self: &Arc<Auth>,
        transport: &Transport,
        address: Option<IpAddr>,
        token: Option<Result<Token, NotAToken>>,
        may_be_stale: bool,
    ) -> Result<Caller, ErrorDetail> {
        let mut caller = Caller { is_plain: transport.is_plain(), address, ..Caller::anonymous(self) };
        caller.login = match (token, transport) {
            // A proxy before an open cluster may add a header `authorization` of its own.
            (Some(Err(NotAToken::Other)), _) if self.certificates().is_none() => Login::None,
            (Some(Err(why)), _) => return Err(caller.refuse_login(why.to_string())),
            (Some(Ok(token)), _) => Login::User(caller.find(&token, may_be_stale)?),
            (None, Transport::Certified(shown)) if shown.admin.is_some() => Login::Admin(Arc::clone(shown)),
            (None, _) => Login::None,
        };
        caller.check_login()?;
        self.logins_accepted.add(u64::from(!caller.is_anonymous()));
        Ok(caller)
    }
}

fn invalid_token(id: &str) -> String {
    format!("token {id} is not valid, or has expired or been revoked: ask an admin for a new one")
}

impl Caller {
    /// A caller without a login. It has no permissions if authentication is on.
    pub fn anonymous(auth: &Arc<Auth>) -> Caller {
        Caller { auth: Arc::clone(auth), login: Login::None, is_plain: true, address: None }
    }

    /// A node that [`Auth::admit_node`] has accepted. It has all permissions.
    pub fn node(auth: &Arc<Auth>) -> Caller {
        Caller { login: Login::Node, ..Caller::anonymous(auth) }
    }

    /// The name of the user or admin; empty without a login.
    pub fn name(&self) -> &str {
        match &self.login {
            Login::Admin(shown) => shown.admin.as_deref().unwrap_or_default(),
            Login::User(token) => &token.user,
            Login::None | Login::Node => "",
        }
    }

    /// The token id or certificate fingerprint by which its login can be revoked.
    pub fn login_id(&self) -> String {
        match &self.login {
            Login::User(token) => token.id.clone(),
            _ => self.fingerprint().map(|fingerprint| fingerprint.to_string()).unwrap_or_default(),
        }
    }

    /// The fingerprint of its certificate, if it has logged in with one.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        if let Login::Admin(shown) = &self.login { Some(shown.chain.fingerprint()) } else { None }
    }

    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    /// Whether it has no login.
    pub fn is_anonymous(&self) -> bool {
        matches!(self.login, Login::None)
    }

    /// Checks a permission, and records a denial.
    ///
    /// # Errors
    /// `permission_denied`; those of [`Auth::log_in`] if the login has ended.
    pub fn may(&self, permission: Permission<'_>) -> Result<(), ErrorDetail> {
        let rules = self.auth.rules.borrow();
        self.login_end(&rules)?;
        if self.is_granted(&rules, permission) {
            return Ok(());
        }
        let is_enforced = rules.mode != Mode::Open || permission == Permission::ADMIN;
        if self.is_anonymous() {
            let text = "this is for admins only, even if authentication is off: use --login with an admin's login \
                file, which `dlog cert new` creates";
            return if is_enforced { Err(self.refuse_login(text.to_owned())) } else { Ok(()) };
        }
        let permission = Permission {
            name: &permission.name[..permission.name.floor_char_boundary(GRANT_NAME_BYTES_MAX)],
            ..permission
        };
        self.note(
            Reason::Permission(permission.operation, permission.resource, permission.name.to_owned()),
            is_enforced,
        );
        if !is_enforced {
            return Ok(());
        }
        self.auth.denied[&permission.operation].add(1);
        Err(ErrorDetail::rejected(ErrorCode::PermissionDenied, Stage::Service, permission.refusal(self.name())))
    }

    /// Whether its login has a permission, even if authentication is off. Nothing is recorded.
    pub fn has(&self, permission: Permission<'_>) -> bool {
        self.is_granted(&self.auth.rules.borrow(), permission)
    }

    /// Whether this caller may see the topic in a list.
    pub fn sees_topic(&self, name: &str) -> bool {
        self.auth.is_open() || self.has(Permission::topic(Operation::Describe, name))
    }

    /// Whether this caller may see the group in a list.
    pub fn sees_group(&self, name: &str) -> bool {
        self.auth.is_open() || self.has(Permission::group(Operation::Describe, name))
    }

    /// Waits until the login ends, or loses a permission. A stream ends with the error.
    pub async fn loses(&self, permission: Option<Permission<'_>>) -> ErrorDetail {
        let check = || {
            permission.map_or(Ok(()), |permission| self.may(permission))?;
            let left_ms = self.login_end(&self.auth.rules.borrow())?.map(|end| end.saturating_sub(wall_clock().0));
            Ok(left_ms.map(|left| Duration::from_millis(left.clamp(1, CLOCK_INTERVAL_MS).unsigned_abs())))
        };
        self.auth.until(check).await
    }

    /// Counts bytes against the user's quota. Returns how long the user must wait.
    pub fn charge(&self, direction: Direction, bytes: usize) -> Duration {
        let Some(rate) = self.quota(direction) else { return Duration::ZERO };
        lock(&self.auth.quotas).charge((self.name().to_owned(), direction), rate, bytes, Instant::now())
    }

    /// Counts bytes as [`Caller::charge`] does, and waits. A change of the quota ends the wait.
    pub async fn throttle(&self, direction: Direction, bytes: usize) {
        let wait = self.charge(direction, bytes);
        if !wait.is_zero() {
            let rate = self.quota(direction);
            let mut rules = self.auth.rules.subscribe();
            let changed = async { drop(rules.wait_for(|rules| self.rate(rules, direction) != rate).await) };
            let _ = tokio::time::timeout(wait, changed).await;
        }
    }

    /// Refuses a unary call of a user that is over its quota, since waiting calls would hold memory.
    ///
    /// # Errors
    /// `overloaded`, with the time to wait.
    pub fn check_quota(&self, direction: Direction) -> Result<(), ErrorDetail> {
        match u32::try_from(self.charge(direction, 0).as_millis()).unwrap_or(u32::MAX) {
            0 => Ok(()),
            wait_ms => {
                let text = format!("{} has used up its quota; retry in {wait_ms} ms", self.name());
                Err(ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Admission, text).with_retry_after_ms(wait_ms))
            }
        }
    }

    /// The user's quota in bytes a second.
    pub fn quota(&self, direction: Direction) -> Option<u64> {
        self.rate(&self.auth.rules.borrow(), direction)
    }

    fn rate(&self, rules: &Rules, direction: Direction) -> Option<u64> {
        let Login::User(token) = &self.login else { return None };
        let quota = rules.access.quota(&token.user);
        Some(if direction == Direction::Produce { quota.produce } else { quota.consume }).filter(|rate| *rate > 0)
    }

    /// Checks that the login is still valid.
    ///
    /// # Errors
    /// Those of [`Auth::log_in`].
    pub fn check_login(&self) -> Result<(), ErrorDetail> {
        self.login_end(&self.auth.rules.borrow()).map(drop)
    }

    /// Records a failed authentication, and returns its error.
    pub fn refuse_login(&self, text: String) -> ErrorDetail {
        self.auth.logins_refused.add(1);
        self.note(Reason::Login(text.clone()), true);
        unauthenticated(text)
    }

    /// Only the log says why a token is refused.
    fn refuse_token(&self, id: &str, why: &str) -> ErrorDetail {
        ErrorDetail { message: invalid_token(id), ..self.refuse_login(format!("token {id} {why}")) }
    }

    fn find(&self, token: &Token, may_be_stale: bool) -> Result<Arc<TokenInfo>, ErrorDetail> {
        let (id, rules) = (token.id(), self.auth.rules.borrow());
        if self.is_plain {
            return Err(self.refuse_login(format!(
                "token {id} was sent without TLS, so others may have read it: dlog token revoke {id}"
            )));
        }
        let needs_current = rules.mode != Mode::Open && !may_be_stale;
        match rules.access.token(id) {
            known if !rules.is_current && (known.is_none() || needs_current) => Err(not_yet()),
            None => Err(self.refuse_token(id, "is unknown or revoked")),
            Some(known) if !token.has_hash(&known.hash) => Err(self.refuse_token(id, "has a wrong secret")),
            Some(known) => {
                let address = self.address.map(|address| address.to_string()).unwrap_or_default();
                lock(&self.auth.token_uses).insert(id.to_owned(), TokenUse { at_ms: wall_clock().0, address });
                Ok(Arc::new(known.clone()))
            }
        }
    }

    /// Checks the login. Returns when it expires, in milliseconds since the epoch.
    fn login_end(&self, rules: &Rules) -> Result<Option<i64>, ErrorDetail> {
        match &self.login {
            Login::Node => Ok(None),
            Login::None => self.check_anonymous(rules).map(|()| None),
            Login::Admin(shown) => match shown.check(rules) {
                Ok(()) => Ok(Some(shown.until_ms)),
                Err(error) => Err(self.refuse_login(error.message)),
            },
            Login::User(token) => match rules.access.token(&token.id).filter(|now| now.hash == token.hash) {
                None => Err(self.refuse_token(&token.id, "is revoked")),
                Some(now) if now.expires_ms.is_some_and(|end| end <= wall_clock().0) => {
                    Err(self.refuse_token(&token.id, "has expired"))
                }
                Some(now) => Ok(now.expires_ms),
            },
        }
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
                let tls = if self.is_plain { " (this port requires TLS and a login: use --login)" } else { "" };
                let message = format!(
                    "this cluster requires authentication: set DLOG_LOGIN to a login file{tls}. An admin can create \
                     one: dlog user create NAME"
                );
                return Err(ErrorDetail { message, ..self.refuse_login(how.to_owned()) });
            }
        }
        Ok(())
    }

    fn is_granted(&self, rules: &Rules, permission: Permission<'_>) -> bool {
        match &self.login {
            Login::None => false,
            Login::Admin(_) | Login::Node => true,
            Login::User(token) => {
                rules.access.allows(&token.user, permission.operation, permission.resource, permission.name)
            }
        }
    }

    fn note(&self, reason: Reason, is_real: bool) {
        let kind = Kind { user: self.name().to_owned(), address: self.address, reason };
        lock(&self.auth.refusals).note(kind, is_real, wall_clock().0);
    }
}
