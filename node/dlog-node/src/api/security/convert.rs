//! Converts between the messages of `security.proto` and the catalogue's types.

use dlog_core::AgreedTime;
use dlog_core::LogIndex;
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::{scram, v1};
use dlog_replication::access::{
    ChangeAccess, EndToken, Grant, Password, PasswordName, Quota, Secret, SetQuota, TokenInfo,
};
use dlog_replication::catalogue::AuditEntry;
use std::time::Duration;

/// `None` if neither limit is set.
pub(super) fn quota_message(user: &str, quota: Quota) -> Option<v1::Quota> {
    let [produce, consume] = [quota.produce, quota.consume].map(|rate| (rate > 0).then_some(rate));
    produce.or(consume).map(|_| v1::Quota { user: user.to_owned(), produce, consume })
}

pub(super) fn password_message(Password { name, iterations, salt, .. }: &Password) -> v1::Password {
    v1::Password {
        user: name.user.clone(),
        mechanism: name.mechanism.clone(),
        iterations: *iterations,
        salt: salt.0.clone().into(),
    }
}

fn password(new: v1::NewPassword) -> Password {
    let [salt, stored_key, server_key] =
        [new.salt, new.stored_key, new.server_key].map(|bytes| Secret(bytes.into()));
    let name = PasswordName { user: new.user, mechanism: new.mechanism };
    Password { name, iterations: new.iterations, salt, stored_key, server_key, since: 0 }
}

pub(super) fn audit_message(
    index: LogIndex,
    AuditEntry { user, login, at_ms, node, what }: AuditEntry,
) -> v1::AuditEntry {
    v1::AuditEntry { index: index.0, at_ms, user, login, node, what }
}

/// Whether a request lets a token expire later. A revocation without a delay needs no clock.
pub(super) fn has_durations(request: &v1::ChangeAccessRequest) -> bool {
    request.create_tokens.iter().any(|new| new.life_ms.is_some())
        || request.revoke_tokens.iter().any(|revocation| revocation.after_ms > 0)
}

/// The command for a request. If that [has durations](has_durations), they count from `agreed`.
pub(super) fn command(
    request: v1::ChangeAccessRequest,
    agreed: Option<AgreedTime>,
) -> ChangeAccess {
    let now_ms = agreed.map_or_else(wall_clock, AgreedTime::time).0;
    let after = |ms| agreed.expect("durations have a time").plus(Duration::from_millis(ms)).0;
    let token = |new: v1::NewToken| TokenInfo {
        id: new.id,
        user: new.user,
        hash: new.hash.into(),
        made_ms: now_ms,
        expires_ms: new.life_ms.map(after),
        note: new.note,
        is_revoked: false,
    };
    let end = |v1::TokenRevocation { id, after_ms }| EndToken {
        id,
        at_ms: (after_ms > 0).then(|| after(after_ms)),
    };
    let quota = |v1::Quota { user, produce, consume }| SetQuota { user, produce, consume };
    let name = |v1::Password { user, mechanism, .. }| PasswordName { user, mechanism };
    ChangeAccess {
        delete_users: request.delete_users,
        create_users: request.create_users,
        ensure_users: request.ensure_users,
        delete_passwords: request.delete_passwords.into_iter().map(name).collect(),
        decoy_key: (!request.set_passwords.is_empty())
            .then(|| Secret(scram::random::<32>().into())),
        set_passwords: request.set_passwords.into_iter().map(password).collect(),
        set_quotas: request.set_quotas.into_iter().map(quota).collect(),
        revoke_grants: request.revoke_grants.iter().map(Grant::from).collect(),
        create_grants: request.create_grants.iter().map(Grant::from).collect(),
        forbid_certificates: request.forbid_certificates,
        allow_certificates: request.allow_certificates,
        end_tokens: request.revoke_tokens.into_iter().map(end).collect(),
        create_tokens: request.create_tokens.into_iter().map(token).collect(),
        revoke_certificates: request.revoke_certificates.into_iter().map(Vec::from).collect(),
        closed: request.closed,
    }
}
