//! [`Caller`]: the authenticated sender of a request. Its permissions are always checked against
//! the current rules of [`Auth`].

use super::login::Login;
use super::refusals::{Kind, Reason};
use super::{
    Auth, Direction, Mode, Operation, Permission, Rules, Transport, lock, unauthenticated,
};
use crate::base::clock::wall_clock;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::GRANT_NAME_BYTES_MAX;
use dlog_protocol::tls::Fingerprint;
use dlog_replication::access::ANONYMOUS;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest wait before a stream reads the wall clock again, since the clock may be adjusted.
const CLOCK_INTERVAL_MS: i64 = 60_000;

/// The caller of one gRPC call or one Kafka connection. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(super) auth: Arc<Auth>,
    pub(super) login: Login,
    pub(super) is_plain: bool,
    pub(super) address: Option<IpAddr>,
}

impl Caller {
    /// A caller without a login. It has no permissions if authentication is on.
    pub fn anonymous(auth: &Arc<Auth>) -> Caller {
        Caller { auth: Arc::clone(auth), login: Login::None, is_plain: true, address: None }
    }

    /// A client before its login.
    pub fn stranger(auth: &Arc<Auth>, transport: &Transport, address: Option<IpAddr>) -> Caller {
        Caller { is_plain: transport.is_plain(), address, ..Caller::anonymous(auth) }
    }

    /// A node that [`Auth::admit_node`] has accepted. It has all permissions.
    pub fn node(auth: &Arc<Auth>) -> Caller {
        Caller { login: Login::Node, ..Caller::anonymous(auth) }
    }

    /// The name of the user or admin; empty without a login.
    pub fn name(&self) -> &str {
        match &self.login {
            Login::Admin(shown) => shown.admin().unwrap_or_default(),
            login => login.user().unwrap_or_default(),
        }
    }

    /// The token id or certificate fingerprint by which its login can be revoked; else its kind.
    pub fn login_id(&self) -> String {
        match &self.login {
            Login::Token(token) => token.id.clone(),
            Login::Admin(shown) | Login::Certificate(shown) => {
                shown.chain.fingerprint().to_string()
            }
            Login::Password { .. } => "password".to_owned(),
            Login::AnonymousListener => "listener".to_owned(),
            Login::Jwt(_) => "oidc".to_owned(),
            Login::None | Login::Node => String::new(),
        }
    }

    /// The fingerprint of its certificate, if it has logged in with an admin's.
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
            let text = "this is for admins only, even if authentication is off: use --login with \
                        an admin's login file, which `dlog cert new` creates";
            return if is_enforced { Err(self.refuse_login(text.to_owned())) } else { Ok(()) };
        }
        let permission = Permission {
            name: &permission.name[..permission.name.floor_char_boundary(GRANT_NAME_BYTES_MAX)],
            ..permission
        };
        self.note(
            Reason::Permission(
                permission.operation,
                permission.resource,
                permission.name.to_owned(),
            ),
            is_enforced,
        );
        if !is_enforced {
            return Ok(());
        }
        self.auth.denied[&permission.operation].add(1);
        Err(ErrorDetail::rejected(
            ErrorCode::PermissionDenied,
            Stage::Service,
            permission.refusal(self.name()),
        ))
    }

    /// Checks that it may change users, secrets and grants. Without TLS, others could read a new
    /// secret, or add such a request to an admin's connection.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub fn may_change_access(&self) -> Result<(), ErrorDetail> {
        self.may(Permission::ADMIN)?;
        if self.is_plain && self.login.user().is_some() {
            let text = "changes of users, passwords, grants and quotas need TLS: use SASL_SSL";
            return Err(ErrorDetail::rejected(ErrorCode::PermissionDenied, Stage::Service, text));
        }
        Ok(())
    }

    /// Whether its login has a permission, even if authentication is off. Nothing is recorded.
    pub fn has(&self, permission: Permission<'_>) -> bool {
        self.is_granted(&self.auth.rules.borrow(), permission)
    }

    /// Whether authentication is on, and only the user's name gives it this permission.
    pub fn has_only_by_name(&self, permission: Permission<'_>) -> bool {
        let rules = self.auth.rules.borrow();
        let Permission { operation, resource, name } = permission;
        rules.mode != Mode::Open
            && self.is_granted(&rules, permission)
            && self
                .login
                .user()
                .is_some_and(|user| !rules.access.has_grant(user, operation, resource, name))
    }

    /// Whether this caller may read the topic's records, and so what workers have said of them.
    pub fn reads_topic(&self, name: &str) -> bool {
        self.auth.is_open() || self.has(Permission::topic(Operation::Read, name))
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
            let left_ms = self
                .login_end(&self.auth.rules.borrow())?
                .map(|end| end.saturating_sub(self.auth.now_ms()));
            Ok(left_ms
                .map(|left| Duration::from_millis(left.clamp(1, CLOCK_INTERVAL_MS).unsigned_abs())))
        };
        self.auth.until(check).await
    }

    /// Counts bytes against the user's quota. Returns how long the user must wait.
    pub fn charge(&self, direction: Direction, bytes: usize) -> Duration {
        let Some(rate) = self.quota(direction) else { return Duration::ZERO };
        lock(&self.auth.quotas).charge(
            (self.name().to_owned(), direction),
            rate,
            bytes,
            Instant::now(),
        )
    }

    /// Counts bytes as [`Caller::charge`] does, and waits. A change of the quota ends the wait.
    pub async fn throttle(&self, direction: Direction, bytes: usize) {
        let wait = self.charge(direction, bytes);
        if !wait.is_zero() {
            let rate = self.quota(direction);
            let mut rules = self.auth.rules.subscribe();
            let changed =
                async { drop(rules.wait_for(|rules| self.rate(rules, direction) != rate).await) };
            let _ = tokio::time::timeout(wait, changed).await;
        }
    }

    /// Refuses a unary call of a user that is over its quota, since waiting calls would hold
    /// memory.
    ///
    /// # Errors
    /// `overloaded`, with the time to wait.
    pub fn check_quota(&self, direction: Direction) -> Result<(), ErrorDetail> {
        match u32::try_from(self.charge(direction, 0).as_millis()).unwrap_or(u32::MAX) {
            0 => Ok(()),
            wait_ms => {
                let text = format!("{} has used up its quota; retry in {wait_ms} ms", self.name());
                Err(ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Admission, text)
                    .with_reason(dlog_core::error::ErrorReason::Quota)
                    .with_retry_after_ms(wait_ms))
            }
        }
    }

    /// The user's quota in bytes a second.
    pub fn quota(&self, direction: Direction) -> Option<u64> {
        self.rate(&self.auth.rules.borrow(), direction)
    }

    fn rate(&self, rules: &Rules, direction: Direction) -> Option<u64> {
        let quota = rules.access.quota(self.login.user()?);
        Some(if direction == Direction::Produce { quota.produce } else { quota.consume })
            .filter(|rate| *rate > 0)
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

    fn is_granted(&self, rules: &Rules, permission: Permission<'_>) -> bool {
        match &self.login {
            Login::Admin(_) | Login::Node => true,
            Login::AnonymousListener => permission.is_held_by(&rules.access, ANONYMOUS),
            login => login.user().is_some_and(|user| {
                rules.access.allows(
                    user,
                    permission.operation,
                    permission.resource,
                    permission.name,
                )
            }),
        }
    }

    pub(super) fn note(&self, reason: Reason, is_real: bool) {
        let kind = Kind { user: self.name().to_owned(), address: self.address, reason };
        lock(&self.auth.refusals).note(kind, is_real, wall_clock().0);
    }
}
