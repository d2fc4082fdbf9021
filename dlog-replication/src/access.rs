//! Who may use the cluster: users, their tokens and [`Grant`]s, and revoked certificates.
//!
//! A cluster is *open* (whoever reaches it may do everything) or *closed* (a caller needs a login).
//! There are no denials: what no grant allows is refused. The catalogue knows only hashes of
//! tokens and passwords; the latter allow guessing, and are [`Secret`].

mod change;
mod passwords;
mod rights;

pub use change::{ChangeAccess, EndToken, SetQuota, check_user_name};
pub use dlog_core::grant::{EVERY_USER, Grant, Operation, Resource};
pub use passwords::{Password, PasswordName, Secret};

use crate::changes::{Changes, StateKey, decode};
use crate::shared_map::SharedMap;
use prost::Message;
use rights::Rights;
use std::collections::BTreeSet;

/// The user of the clients of `--anonymous-listener`. Kafka has the same name for them.
pub const ANONYMOUS: &str = "ANONYMOUS";

/// A SHA-256: of a token, or of a certificate's key.
pub type Digest = [u8; 32];

/// A user's limits on each node, in bytes a second. 0 means that there is none.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Quota {
    #[prost(uint64, tag = "1")]
    pub produce: u64,
    #[prost(uint64, tag = "2")]
    pub consume: u64,
}

/// What the cluster knows of a token.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TokenInfo {
    /// The public part of the token: 10 letters and digits.
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub user: String,
    /// The SHA-256 of the token.
    #[prost(bytes = "vec", tag = "3")]
    pub hash: Vec<u8>,
    /// When it was made, in milliseconds since the epoch.
    #[prost(int64, tag = "4")]
    pub made_ms: i64,
    /// When it ends, in milliseconds since the epoch.
    #[prost(int64, optional, tag = "5")]
    pub expires_ms: Option<i64>,
    #[prost(string, tag = "6")]
    pub note: String,
    /// Whether an admin has revoked it as of `expires_ms`. Health doesn't warn of such an end.
    #[prost(bool, tag = "7")]
    pub is_revoked: bool,
}

/// The value of the key `access`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct Head {
    #[prost(bool, tag = "1")]
    closed: bool,
    #[prost(uint64, tag = "2")]
    version: u64,
    /// The quota of users without their own.
    #[prost(message, required, tag = "3")]
    quota: Quota,
}

/// The catalogue's part about logins and rights.
///
/// Invariant: every token, password and grant belongs to a known user; a grant also to
/// [`EVERY_USER`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    head: Head,
    users: SharedMap<String, Quota>,
    tokens: SharedMap<String, TokenInfo>,
    /// The grants by user. A user without grants has no entry.
    rights: SharedMap<String, Rights>,
    revoked: BTreeSet<Digest>,
    passwords: SharedMap<PasswordName, Password>,
    /// Empty until the first password is set.
    decoy_key: Secret,
    certificate_users: BTreeSet<String>,
}

impl Access {
    /// Whether callers need a login.
    pub fn is_closed(&self) -> bool {
        self.head.closed
    }

    /// A number that rises with every change; 0 before the first.
    pub fn version(&self) -> u64 {
        self.head.version
    }

    /// All users by name, each with its own quota.
    pub fn users(&self) -> impl Iterator<Item = (&str, Quota)> {
        self.users.iter().map(|(name, quota)| (name.as_str(), *quota))
    }

    /// The quota that holds for a user: its own, or else that of [`EVERY_USER`].
    pub fn quota(&self, user: &str) -> Quota {
        let own = self.users.get(user).copied().unwrap_or_default();
        let or = |own, default| if own > 0 { own } else { default };
        Quota {
            produce: or(own.produce, self.head.quota.produce),
            consume: or(own.consume, self.head.quota.consume),
        }
    }

    /// The token with this id, even if it has expired.
    pub fn token(&self, id: &str) -> Option<&TokenInfo> {
        self.tokens.get(id)
    }

    /// All tokens, by id.
    pub fn tokens(&self) -> impl Iterator<Item = &TokenInfo> {
        self.tokens.values()
    }

    /// Whether a user owns the groups and transactional ids that are named after it. One with a dot
    /// in its name doesn't, so that no two users own the same names.
    pub fn owns_names(user: &str) -> bool {
        !user.contains('.')
    }

    pub fn has_user(&self, name: &str) -> bool {
        self.users.contains_key(name)
    }

    pub fn passwords(&self) -> &SharedMap<PasswordName, Password> {
        &self.passwords
    }

    /// The key from which all nodes derive the same salt for a name that has no password.
    pub fn decoy_key(&self) -> &Secret {
        &self.decoy_key
    }

    /// All grants, by user.
    pub fn grants(&self) -> impl Iterator<Item = Grant> {
        self.rights.iter().flat_map(|(user, rights)| rights.grants(user))
    }

    /// The grants that name this user.
    pub fn grants_of(&self, user: &str) -> impl Iterator<Item = Grant> {
        self.rights.get_key_value(user).into_iter().flat_map(|(user, rights)| rights.grants(user))
    }

    /// The fingerprints of revoked certificates.
    pub fn revoked(&self) -> &BTreeSet<Digest> {
        &self.revoked
    }

    /// Whether a user may do this. The cluster's `name` is empty.
    pub fn allows(&self, user: &str, operation: Operation, resource: Resource, name: &str) -> bool {
        let owns = matches!(resource, Resource::Group | Resource::TransactionalId)
            && Access::owns_names(user)
            && name.strip_prefix(user).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        owns || self.has_grant(user, operation, resource, name)
    }

    /// As [`Access::allows`], without the names that a user owns.
    pub fn has_grant(
        &self,
        user: &str,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> bool {
        let granted = |user| {
            self.rights.get(user).is_some_and(|rights| rights.allows(operation, resource, name))
        };
        granted(user) || granted(EVERY_USER)
    }

    /// Whether a client without a login may do this, as [`ANONYMOUS`]. What was meant for users
    /// with a login doesn't count: the grants of [`EVERY_USER`], the names that a user owns, and
    /// any role.
    pub fn allows_anonymous(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        self.rights
            .get(ANONYMOUS)
            .is_some_and(|rights| rights.allows_without_role(operation, resource, name))
    }

    /// Whether a user is a viewer, an operator or an admin.
    pub fn has_role(&self, user: &str) -> bool {
        self.allows(user, Operation::Describe, Resource::Cluster, "")
    }

    /// The users as whom a certificate of the users' CA may log in although they have a role.
    pub fn certificate_users(&self) -> &BTreeSet<String> {
        &self.certificate_users
    }

    /// Whether a grant that names this user gives it a role. The grants of [`EVERY_USER`] don't
    /// count, since a certificate gets them under any name.
    pub fn has_own_role(&self, user: &str) -> bool {
        self.rights
            .get(user)
            .is_some_and(|rights| rights.allows(Operation::Describe, Resource::Cluster, ""))
    }

    /// The users with a role: those without a token or password, and the others.
    pub fn role_holders_by_login(&self) -> (Vec<String>, Vec<String>) {
        let with_login = BTreeSet::from_iter(self.users_with_login());
        let holders = self.users.keys().filter(|user| self.has_own_role(user));
        holders.cloned().partition(|user| !with_login.contains(user))
    }

    /// A user comes once for each of its tokens and passwords.
    fn users_with_login(&self) -> impl Iterator<Item = &String> {
        self.tokens().map(|token| &token.user).chain(self.passwords.keys().map(|name| &name.user))
    }

    /// Takes one entry of the state store.
    pub(crate) fn load(&mut self, key: AccessKey, value: &[u8]) -> Result<(), String> {
        match key {
            AccessKey::Head => self.head = decode(value)?,
            AccessKey::User(name) => _ = self.users.insert(name, decode(value)?),
            AccessKey::Token(id) => _ = self.tokens.insert(id, decode(value)?),
            AccessKey::Grant(grant) => {
                grant.check()?;
                self.rights.get_or_default(grant.user.clone()).insert(&grant);
            }
            AccessKey::Password(name) => _ = self.passwords.insert(name, decode(value)?),
            AccessKey::CertificateUser(name) => _ = self.certificate_users.insert(name),
            AccessKey::DecoyKey => self.decoy_key = decode(value)?,
            AccessKey::Revoked(fingerprint) => _ = self.revoked.insert(fingerprint),
        }
        Ok(())
    }

    pub(crate) fn save_all(&self, changes: &mut Changes) {
        if self.head != Head::default() {
            changes.put(AccessKey::Head, &self.head);
        }
        self.users
            .iter()
            .for_each(|(name, quota)| changes.put(AccessKey::User(name.clone()), quota));
        self.tokens.iter().for_each(|(id, token)| changes.put(AccessKey::Token(id.clone()), token));
        self.passwords
            .iter()
            .for_each(|(name, password)| changes.put(AccessKey::Password(name.clone()), password));
        if !self.decoy_key.0.is_empty() {
            changes.put(AccessKey::DecoyKey, &self.decoy_key);
        }
        for name in &self.certificate_users {
            changes.put(AccessKey::CertificateUser(name.clone()), &());
        }
        self.grants().for_each(|grant| changes.put(AccessKey::Grant(grant), &()));
        self.revoked
            .iter()
            .for_each(|fingerprint| changes.put(AccessKey::Revoked(*fingerprint), &()));
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let granted = self.rights.keys().filter(|user| *user != EVERY_USER);
        let mut named = self.users_with_login().chain(granted).chain(&self.certificate_users);
        match named.find(|user| !self.has_user(user)) {
            Some(user) => {
                Err(format!("a token, a password or a grant belongs to the unknown user {user:?}"))
            }
            None => Ok(()),
        }
    }
}

/// A key of the state store that belongs to [`Access`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AccessKey {
    Head,
    User(String),
    Token(String),
    Grant(Grant),
    Revoked(Digest),
    Password(PasswordName),
    DecoyKey,
    CertificateUser(String),
}

impl StateKey for AccessKey {
    fn encode(&self) -> Vec<u8> {
        // A slash ends the user's name in a key, so one in the name is stored as a byte that none
        // has.
        let escaped = |user: &str| user.replace('/', "\0");
        match self {
            AccessKey::Head => b"access".to_vec(),
            AccessKey::User(name) => [b"user/", name.as_bytes()].concat(),
            AccessKey::Token(id) => [b"token/", id.as_bytes()].concat(),
            AccessKey::Grant(grant) => {
                let numbers = [grant.resource as u8, grant.operation as u8, grant.is_prefix.into()];
                [b"grant/", escaped(&grant.user).as_bytes(), b"/", &numbers, grant.name.as_bytes()]
                    .concat()
            }
            AccessKey::Password(PasswordName { user, mechanism }) => {
                format!("password/{}/{mechanism}", escaped(user)).into()
            }
            AccessKey::CertificateUser(name) => [b"certificate/", name.as_bytes()].concat(),
            AccessKey::DecoyKey => b"access/decoy".to_vec(),
            AccessKey::Revoked(fingerprint) => [b"revoked/", &fingerprint[..]].concat(),
        }
    }
}

impl AccessKey {
    pub(crate) fn decode(bytes: &[u8]) -> Option<AccessKey> {
        fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
            let slash = bytes.iter().position(|byte| *byte == b'/')?;
            Some((&bytes[..slash], &bytes[slash + 1..]))
        }
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
        let name_of = |bytes: &[u8]| Some(text(bytes)?.replace('\0', "/"));
        if bytes == b"access" {
            return Some(AccessKey::Head);
        }
        Some(match split(bytes)? {
            (b"user", name) => AccessKey::User(text(name)?),
            (b"certificate", name) => AccessKey::CertificateUser(text(name)?),
            (b"token", id) => AccessKey::Token(text(id)?),
            (b"access", b"decoy") => AccessKey::DecoyKey,
            (b"password", rest) => {
                let (user, mechanism) = split(rest)?;
                AccessKey::Password(PasswordName {
                    user: name_of(user)?,
                    mechanism: text(mechanism)?,
                })
            }
            (b"revoked", fingerprint) => AccessKey::Revoked(fingerprint.try_into().ok()?),
            (b"grant", rest) => {
                let (user, [resource, operation, is_prefix @ (0 | 1), name @ ..]) = split(rest)?
                else {
                    return None;
                };
                let resource = i32::from(*resource);
                let operation = i32::from(*operation);
                AccessKey::Grant(Grant {
                    user: name_of(user)?,
                    operation,
                    resource,
                    name: text(name)?,
                    is_prefix: *is_prefix == 1,
                })
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests;
