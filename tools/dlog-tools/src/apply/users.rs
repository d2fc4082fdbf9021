//! The users of `dlog apply`, with their grants, quotas and passwords.

use super::difference::{Difference, setting};
use super::file::{Entry, Fields};
use crate::user::{self, Permissions, Role, password, show};
use anyhow::{Context, anyhow, ensure};
use clap::ValueEnum;
use dlog_client::v1::{ChangeAccessRequest, Quota};
use dlog_client::{Client, Error, Security};
use dlog_core::grant::{EVERY_USER, Grant, Operation, Resource};
use dlog_core::text::escape;
use dlog_format::{out, units};
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

const KEYS: &[&str] = &[
    "read",
    "write",
    "admin",
    "group",
    "group_admin",
    "transactional_id",
    "role",
    "certificate",
    "grants",
    "produce",
    "consume",
    "password_env",
    "password_file",
];

/// The keys that list patterns, with what they grant.
pub const PATTERN_KEYS: [(&str, (Operation, Resource)); 6] = [
    ("read", (Operation::Read, Resource::Topic)),
    ("write", (Operation::Write, Resource::Topic)),
    ("admin", (Operation::All, Resource::Topic)),
    ("group", (Operation::Read, Resource::Group)),
    ("group_admin", (Operation::All, Resource::Group)),
    ("transactional_id", (Operation::Write, Resource::TransactionalId)),
];

#[derive(Debug)]
pub struct User {
    pub name: String,
    pub grants: BTreeSet<Grant>,
    pub produce: Option<u64>,
    pub consume: Option<u64>,
    pub password: Option<PasswordSource>,
    /// Whether a certificate may log in although the user has a role.
    pub certificate: Option<bool>,
    place: String,
}

#[derive(Debug, PartialEq, Eq)]
pub enum PasswordSource {
    Variable(String),
    File(PathBuf),
}

/// All of a user's changes are one request, so it never has only some of them.
pub struct Change {
    request: Box<ChangeAccessRequest>,
    /// Whether it may take away the caller's right to change the others.
    pub affects_caller: bool,
}

impl User {
    /// A password's file is relative to `folder`.
    pub fn parse(entry: &Entry<'_>, folder: &Path) -> anyhow::Result<User> {
        let fields = entry.fields(KEYS)?;
        let mut grants =
            BTreeSet::from_iter(permissions(&fields)?.grants(&entry.key).iter().map(Grant::from));
        grants.extend(fields.list("grants", |text| parse_grant(&entry.key, text))?);
        for grant in &grants {
            grant.check().map_err(|why| entry.error(format!("can't grant \"{grant}\": {why}")))?;
        }
        let password = match (fields.text("password_env")?, fields.text("password_file")?) {
            (None, None) => None,
            _ if entry.key == EVERY_USER => {
                return Err(entry.error("* stands for all users, and has no password"));
            }
            (Some(name), None) => Some(PasswordSource::Variable(name)),
            (None, Some(path)) => Some(PasswordSource::File(folder.join(path))),
            (Some(_), Some(_)) => {
                return Err(entry.error("give password_env or password_file, not both"));
            }
        };
        Ok(User {
            name: entry.key.clone(),
            grants,
            produce: fields.value("produce", user::byte_rate)?,
            consume: fields.value("consume", user::byte_rate)?,
            password,
            certificate: fields.value("certificate", units::switch)?,
            place: entry.place(),
        })
    }

    fn object(&self) -> String {
        format!("user {}", escape(&self.name))
    }

    /// `found` is missing for a new user, and for `*` without grants and quotas.
    async fn difference(
        &self,
        security: &Security,
        found: Option<&show::User>,
        is_dry_run: bool,
    ) -> anyhow::Result<Difference<Change>> {
        let mut details = Vec::new();
        let mut request = ChangeAccessRequest::default();
        if found.is_none() && self.name != EVERY_USER {
            details.push("create".to_owned());
            request.create_users.push(self.name.clone());
        }
        let found = found.cloned().unwrap_or_default();
        let present = BTreeSet::from_iter(found.grants);
        for grant in self.grants.difference(&present) {
            details.push(format!("grant {grant}"));
            request.create_grants.push(grant.clone().into());
        }
        for grant in present.difference(&self.grants) {
            details.push(format!("revoke {grant}"));
            request.revoke_grants.push(grant.clone().into());
        }

        let mut changed_quota = |key, wanted: Option<u64>, before: Option<u64>| {
            let before = before.unwrap_or(0);
            let wanted = wanted.filter(|wanted| *wanted != before)?;
            details.push(setting(key, &show_rate(wanted), Some(&show_rate(before))));
            Some(wanted)
        };
        let produce = changed_quota("produce", self.produce, found.produce);
        let consume = changed_quota("consume", self.consume, found.consume);
        if produce.is_some() || consume.is_some() {
            request.set_quotas.push(Quota { user: self.name.clone(), produce, consume });
        }

        if let Some(allows) = self.certificate.filter(|it| *it != found.allows_certificate) {
            details.push(setting("certificate", &allows.to_string(), Some(&(!allows).to_string())));
            let names = if allows {
                &mut request.allow_certificates
            } else {
                &mut request.forbid_certificates
            };
            names.push(self.name.clone());
        }

        let mut sets_password = false;
        match self.password.as_ref().map(PasswordSource::read) {
            None => {}
            Some(Ok(text)) => {
                request.set_passwords =
                    password::differing(security, &self.name, &text, &found.passwords).await?;
                sets_password = !request.set_passwords.is_empty();
            }
            // A job that only looks for differences shouldn't need the secrets.
            Some(Err(why)) if is_dry_run => {
                out::note(format!(
                    "warning: {}: its password isn't compared: {why:#}",
                    self.object()
                ));
                sets_password = found.passwords.is_empty();
            }
            Some(Err(why)) => return Err(why),
        }
        details.extend(sets_password.then(|| "set password".to_owned()));
        Ok(Difference {
            object: self.object(),
            details,
            needs_yes: false,
            change: Change { request: Box::new(request), affects_caller: false },
        })
    }
}

fn permissions(fields: &Fields<'_>) -> anyhow::Result<Permissions> {
    let patterns = |key| fields.list(key, |text| Ok::<_, Infallible>(text.to_owned()));
    let role =
        |text: &str| Role::from_str(text, false).map_err(|_| "write viewer, operator or admin");
    Ok(Permissions {
        read: patterns("read")?,
        write: patterns("write")?,
        admin: patterns("admin")?,
        group: patterns("group")?,
        group_admin: patterns("group_admin")?,
        transactional_id: patterns("transactional_id")?,
        role: fields.value("role", role)?,
        certificate: false,
    })
}

/// Reads a grant as `dlog user describe` prints it.
fn parse_grant(user: &str, text: &str) -> Result<Grant, &'static str> {
    let pattern = text.splitn(3, ' ').nth(2).unwrap_or_default();
    let mut all = Operation::all().flat_map(|operation| {
        Resource::ALL.map(|resource| Grant::new(user, operation, resource, pattern))
    });
    all.find(|grant| grant.to_string() == text)
        .ok_or("write an operation, a kind of resource and a pattern, like \"describe topic a*\"")
}

fn show_rate(bytes: u64) -> String {
    if bytes == 0 { "unset".to_owned() } else { format!("{bytes} B/s") }
}

impl PasswordSource {
    fn read(&self) -> anyhow::Result<String> {
        let (place, bytes) = match self {
            PasswordSource::Variable(name) => (
                format!("the variable {}", escape(name)),
                std::env::var_os(name).unwrap_or_default().into_vec(),
            ),
            PasswordSource::File(path) => {
                let place = format!("the file {}", path.display());
                let bytes = dlog_protocol::files::read(path)
                    .with_context(|| format!("can't read the password in {place}"))?;
                (place, bytes)
            }
        };
        ensure!(!bytes.trim_ascii().is_empty(), "the password is missing: {place} has no value");
        let text = password::check(&bytes).map_err(|why| anyhow!("{place}: {why}"))?;
        ensure!(!text.contains(['\n', '\r']), "{place} has several lines, and a password has one");
        Ok(text)
    }
}

/// Compares all users. The caller's own comes last, because it may lose the right to change the
/// others.
pub async fn compare(
    client: &Client,
    declared: &[User],
    is_dry_run: bool,
) -> anyhow::Result<Vec<anyhow::Result<Difference<Change>>>> {
    let security = client.security();
    let access = security.describe().await.context("nothing was changed: can't list the users")?;
    if !access.closed {
        out::note(
            "warning: authentication is off, so no grant is enforced: see `dlog cluster close \
             --dry-run`",
        );
    }
    let all = show::User::all(&access);
    let by_name = BTreeMap::from_iter(all.iter().map(|found| (&found.name, found)));
    let own = security.who_am_i().await?.user;
    let affects_caller = |user: &User| user.name == own || user.name == EVERY_USER;
    let mut declared = Vec::from_iter(declared);
    declared.sort_by_key(|user| affects_caller(user));
    let check = async |user: &User| {
        let found = by_name.get(&user.name).copied();
        let mut difference = user.difference(&security, found, is_dry_run).await?;
        difference.change.affects_caller = affects_caller(user);
        let request = &*difference.change.request;
        let mut revoked = request.revoke_grants.iter().map(Grant::from);
        if user.name == own && revoked.any(|grant| grant.role() == Some("admin")) {
            out::note("warning: this login loses the role admin, and can't declare users again");
        }
        if !difference.is_empty() {
            security.change(ChangeAccessRequest { dry_run: true, ..request.clone() }).await?;
        }
        anyhow::Ok(difference)
    };
    let compare_one = async |user: &User| {
        check(user).await.with_context(|| format!("{}: can't apply {}", user.place, user.object()))
    };
    Ok(stream::iter(declared).map(compare_one).buffered(super::COMPARED_AT_ONCE).collect().await)
}

impl Change {
    /// Returns the nodes that haven't confirmed a revocation.
    pub async fn apply(&self, client: &Client) -> Result<Vec<String>, Error> {
        Ok(client.security().change(*self.request.clone()).await?.nodes_behind)
    }
}
