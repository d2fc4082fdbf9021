//! [`ChangeAccess`]: the one command that changes users, tokens and grants.

use super::{
    Access, AccessKey, Digest, EVERY_USER, Grant, Password, PasswordName, Quota, Rights, Secret,
    TokenInfo,
};
use crate::changes::Changes;
use crate::level::past;
use crate::outcome::{Rejection, RejectionCode, shown};
use dlog_core::limits::{
    GRANTS_MAX, REVOKED_CERTIFICATES_MAX, TOKEN_ID_BYTES, TOKEN_NOTE_BYTES_MAX, TOKENS_MAX,
    USER_NAME_BYTES_MAX, USERS_MAX,
};
use dlog_core::text;

/// Changes who may use the cluster. The parts are applied in the order of the fields: all of them,
/// or none. Level 3.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangeAccess {
    /// Users that go, with their tokens and grants.
    #[prost(string, repeated, tag = "1")]
    pub delete_users: Vec<String>,
    /// New users.
    #[prost(string, repeated, tag = "2")]
    pub create_users: Vec<String>,
    /// Users that are created unless they exist. This field and the next three need level 5.
    #[prost(string, repeated, tag = "10")]
    pub ensure_users: Vec<String>,
    /// Each must exist.
    #[prost(message, repeated, tag = "11")]
    pub delete_passwords: Vec<PasswordName>,
    #[prost(message, repeated, tag = "12")]
    pub set_passwords: Vec<Password>,
    /// Becomes [`Access::decoy_key`] if there is none yet.
    #[prost(message, optional, tag = "13")]
    pub decoy_key: Option<Secret>,
    #[prost(message, repeated, tag = "3")]
    pub set_quotas: Vec<SetQuota>,
    /// Grants that go. Each must exist, so that a typing error doesn't leave a right in place.
    #[prost(message, repeated, tag = "4")]
    pub revoke_grants: Vec<Grant>,
    /// New grants. One that exists is no error.
    #[prost(message, repeated, tag = "5")]
    pub create_grants: Vec<Grant>,
    /// Users that leave [`Access::certificate_users`]. This field and the next need level 11.
    #[prost(string, repeated, tag = "14")]
    pub forbid_certificates: Vec<String>,
    /// Users that join them.
    #[prost(string, repeated, tag = "15")]
    pub allow_certificates: Vec<String>,
    #[prost(message, repeated, tag = "6")]
    pub end_tokens: Vec<EndToken>,
    #[prost(message, repeated, tag = "7")]
    pub create_tokens: Vec<TokenInfo>,
    /// Fingerprints of 32 bytes.
    #[prost(bytes = "vec", repeated, tag = "8")]
    pub revoke_certificates: Vec<Vec<u8>>,
    /// Closes or opens the cluster.
    #[prost(bool, optional, tag = "9")]
    pub closed: Option<bool>,
}

/// What a user's name may have from [`past::MAIL_NAMES`] on.
const LATER_SIGNS: [char; 2] = ['.', '@'];
/// The longest name below [`past::FREE_NAMES`].
const EARLIER_NAME_BYTES_MAX: usize = 64;

impl ChangeAccess {
    pub(crate) fn names_certificate_users(&self) -> bool {
        self.forbid_certificates.len() + self.allow_certificates.len() > 0
    }
}

/// Checks the name of a new user. It depends on the level, so that old commands keep their
/// outcomes.
///
/// # Errors
/// What is allowed.
pub fn check_user_name(name: &str, level: u32) -> Result<(), String> {
    if level >= past::FREE_NAMES {
        let is_plain =
            name.trim() == name && !name.contains(|sign: char| sign.is_control() || sign == '*');
        return ((1..=USER_NAME_BYTES_MAX).contains(&name.len()) && is_plain)
            .then_some(())
            .ok_or_else(|| {
                let rule = format!(
                    "use 1 to {USER_NAME_BYTES_MAX} bytes, without *, control characters, or \
                     spaces at the ends"
                );
                format!("{} is no name for a user: {rule}", shown(name))
            });
    }
    let has_later_signs = level >= past::MAIL_NAMES;
    let is_allowed = |sign: char| {
        sign.is_ascii_alphanumeric()
            || "_-".contains(sign)
            || (has_later_signs && LATER_SIGNS.contains(&sign))
    };
    if (1..=EARLIER_NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    let later = if has_later_signs { " . @" } else { "" };
    Err(format!(
        "{} is no name for a user: use 1 to {EARLIER_NAME_BYTES_MAX} of A-Z a-z 0-9 _ -{later}",
        shown(name)
    ))
}

/// Sets limits of a user or of [`EVERY_USER`], as in [`Quota`]. A missing one stays as it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SetQuota {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(uint64, optional, tag = "2")]
    pub produce: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub consume: Option<u64>,
}

/// Revokes a token.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EndToken {
    #[prost(string, tag = "1")]
    pub id: String,
    /// When it ends at the latest, in milliseconds since the epoch. Without this it is deleted.
    #[prost(int64, optional, tag = "2")]
    pub at_ms: Option<i64>,
}

fn invalid(message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionCode::InvalidArgument, message)
}

fn unknown_user(name: &str) -> Rejection {
    invalid(format!("there is no user {}; `dlog user list` shows the users", shown(name)))
}

impl Access {
    /// The state after a command. It adds to `changes` only if it succeeds.
    pub(crate) fn changed(
        &self,
        change: &ChangeAccess,
        level: u32,
        changes: &mut Changes,
    ) -> Result<Access, Rejection> {
        let mut draft = Draft { access: self.clone(), changes: Changes::default(), level };
        change.delete_users.iter().try_for_each(|name| draft.delete_user(name))?;
        change.create_users.iter().try_for_each(|name| draft.create_user(name))?;
        change.ensure_users.iter().try_for_each(|name| draft.ensure_user(name))?;
        change.delete_passwords.iter().try_for_each(|name| draft.delete_password(name))?;
        change.set_passwords.iter().try_for_each(|password| draft.set_password(password))?;
        if let Some(key) =
            change.decoy_key.as_ref().filter(|key| self.decoy_key.0.is_empty() && !key.0.is_empty())
        {
            draft.access.decoy_key = key.clone();
            draft.changes.put(AccessKey::DecoyKey, key);
        }
        change.set_quotas.iter().try_for_each(|quota| draft.set_quota(quota))?;
        change.revoke_grants.iter().try_for_each(|grant| draft.revoke_grant(grant))?;
        change.create_grants.iter().try_for_each(|grant| draft.create_grant(grant))?;
        change.forbid_certificates.iter().try_for_each(|name| draft.forbid_certificates(name))?;
        change.allow_certificates.iter().try_for_each(|name| draft.allow_certificates(name))?;
        change.end_tokens.iter().try_for_each(|end| draft.end_token(end))?;
        change.create_tokens.iter().try_for_each(|token| draft.create_token(token))?;
        change
            .revoke_certificates
            .iter()
            .try_for_each(|fingerprint| draft.revoke_certificate(fingerprint))?;
        let Draft { mut access, changes: drafted, .. } = draft;
        access.check_limits()?;
        access.head.closed = change.closed.unwrap_or(self.head.closed);
        if access.head != self.head || !drafted.is_empty() {
            access.head.version = access.head.version.saturating_add(1);
            changes.append(drafted);
            changes.put(AccessKey::Head, &access.head);
        }
        Ok(access)
    }

    fn check_limits(&self) -> Result<(), Rejection> {
        let counts = [
            ("users", self.users.len(), USERS_MAX),
            ("tokens", self.tokens.len(), TOKENS_MAX),
            ("grants", self.rights.values().map(Rights::len).sum(), GRANTS_MAX),
            ("revoked certificates", self.revoked.len(), REVOKED_CERTIFICATES_MAX),
        ];
        match counts.into_iter().find(|(_, count, max)| count > max) {
            Some((what, _, max)) => Err(Rejection::new(
                RejectionCode::LimitReached,
                format!("a cluster has at most {max} {what}"),
            )),
            None => Ok(()),
        }
    }
}

/// A copy that a command changes. A rejection drops it.
struct Draft {
    access: Access,
    changes: Changes,
    level: u32,
}

impl Draft {
    fn delete_user(&mut self, name: &str) -> Result<(), Rejection> {
        self.forbid_certificates(name)?;
        self.access.users.remove(name);
        self.changes.delete(AccessKey::User(name.to_owned()));
        for id in self.access.tokens.remove_all(|_, token| token.user == name) {
            self.changes.delete(AccessKey::Token(id));
        }
        for password in self.access.passwords.remove_all(|password, _| password.user == name) {
            self.changes.delete(AccessKey::Password(password));
        }
        for grant in self.access.rights.remove(name).unwrap_or_default().grants(name) {
            self.changes.delete(AccessKey::Grant(grant));
        }
        Ok(())
    }

    fn create_user(&mut self, name: &str) -> Result<(), Rejection> {
        check_user_name(name, self.level).map_err(invalid)?;
        if self.access.users.insert(name.to_owned(), Quota::default()).is_some() {
            let create = text::command("dlog token create", &[name], "");
            return Err(invalid(format!(
                "user {name} exists; `{create}` makes another login for it"
            )));
        }
        self.changes.put(AccessKey::User(name.to_owned()), &Quota::default());
        Ok(())
    }

    fn ensure_user(&mut self, name: &str) -> Result<(), Rejection> {
        if self.access.has_user(name) { Ok(()) } else { self.create_user(name) }
    }

    fn delete_password(&mut self, name: &PasswordName) -> Result<(), Rejection> {
        let unknown = || {
            invalid(format!("{} has no password for {}", shown(&name.user), shown(&name.mechanism)))
        };
        self.access.passwords.remove(name).ok_or_else(unknown)?;
        self.changes.delete(AccessKey::Password(name.clone()));
        Ok(())
    }

    fn set_password(&mut self, new: &Password) -> Result<(), Rejection> {
        if !self.access.has_user(&new.name.user) {
            return Err(unknown_user(&new.name.user));
        }
        let since =
            self.access.passwords.get(&new.name).map_or(self.access.version(), |old| old.since);
        let password = Password { since, ..new.clone() };
        self.changes.put(AccessKey::Password(new.name.clone()), &password);
        self.access.passwords.insert(new.name.clone(), password);
        Ok(())
    }

    fn set_quota(&mut self, set: &SetQuota) -> Result<(), Rejection> {
        let quota = match set.user.as_str() {
            EVERY_USER => &mut self.access.head.quota,
            name => self.access.users.get_mut(name).ok_or_else(|| unknown_user(name))?,
        };
        *quota = Quota {
            produce: set.produce.unwrap_or(quota.produce),
            consume: set.consume.unwrap_or(quota.consume),
        };
        if set.user != EVERY_USER {
            self.changes.put(AccessKey::User(set.user.clone()), quota);
        }
        Ok(())
    }

    /// The rights that a valid grant belongs to.
    fn rights_for(&mut self, grant: &Grant) -> Result<&mut Rights, Rejection> {
        grant.check().map_err(invalid)?;
        if grant.user != EVERY_USER && !self.access.users.contains_key(&grant.user) {
            return Err(unknown_user(&grant.user));
        }
        Ok(self.access.rights.get_or_default(grant.user.clone()))
    }

    fn revoke_grant(&mut self, grant: &Grant) -> Result<(), Rejection> {
        let user = &grant.user;
        let rights = self.rights_for(grant)?;
        if !rights.remove(grant) {
            let describe = text::command("dlog user describe", &[user], "");
            return Err(invalid(format!(
                "{user} has no grant \"{grant}\"; `{describe}` shows its grants"
            )));
        }
        if rights.is_empty() {
            self.access.rights.remove(user);
        }
        self.changes.delete(AccessKey::Grant(grant.clone()));
        Ok(())
    }

    fn create_grant(&mut self, grant: &Grant) -> Result<(), Rejection> {
        if self.rights_for(grant)?.insert(grant) {
            self.changes.put(AccessKey::Grant(grant.clone()), &());
        }
        Ok(())
    }

    fn forbid_certificates(&mut self, name: &str) -> Result<(), Rejection> {
        if !self.access.has_user(name) {
            return Err(unknown_user(name));
        }
        if self.access.certificate_users.remove(name) {
            self.changes.delete(AccessKey::CertificateUser(name.to_owned()));
        }
        Ok(())
    }

    fn allow_certificates(&mut self, name: &str) -> Result<(), Rejection> {
        if !self.access.has_user(name) {
            return Err(unknown_user(name));
        }
        if self.access.certificate_users.insert(name.to_owned()) {
            self.changes.put(AccessKey::CertificateUser(name.to_owned()), &());
        }
        Ok(())
    }

    fn end_token(&mut self, end: &EndToken) -> Result<(), Rejection> {
        let unknown = || {
            invalid(format!(
                "there is no token {}; `dlog token list` shows the tokens",
                shown(&end.id)
            ))
        };
        let mut token = self.access.tokens.remove(&end.id).ok_or_else(unknown)?;
        let key = AccessKey::Token(end.id.clone());
        match end.at_ms {
            None => self.changes.delete(key),
            Some(at_ms) => {
                token.expires_ms = Some(token.expires_ms.map_or(at_ms, |before| before.min(at_ms)));
                token.is_revoked = true;
                self.changes.put(key, &token);
                self.access.tokens.insert(end.id.clone(), token);
            }
        }
        Ok(())
    }

    fn create_token(&mut self, token: &TokenInfo) -> Result<(), Rejection> {
        let is_id = token.id.len() == TOKEN_ID_BYTES
            && token.id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_id || token.hash.len() != size_of::<Digest>() {
            return Err(invalid(format!(
                "a token has an id of {TOKEN_ID_BYTES} letters and digits, and a hash of 32 bytes"
            )));
        }
        if token.note.len() > TOKEN_NOTE_BYTES_MAX || token.note.contains(char::is_control) {
            return Err(invalid(format!(
                "a token's note is one line of at most {TOKEN_NOTE_BYTES_MAX} bytes"
            )));
        }
        if !self.access.users.contains_key(&token.user) {
            return Err(unknown_user(&token.user));
        }
        if self.access.tokens.insert(token.id.clone(), token.clone()).is_some() {
            return Err(invalid(format!("token {} exists; draw a new one", token.id)));
        }
        self.changes.put(AccessKey::Token(token.id.clone()), token);
        Ok(())
    }

    fn revoke_certificate(&mut self, fingerprint: &[u8]) -> Result<(), Rejection> {
        let fingerprint =
            Digest::try_from(fingerprint).map_err(|_| invalid("a fingerprint has 32 bytes"))?;
        if self.access.revoked.insert(fingerprint) {
            self.changes.put(AccessKey::Revoked(fingerprint), &());
        }
        Ok(())
    }
}
