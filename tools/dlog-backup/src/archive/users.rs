//! `users.json`: users with their grants and quotas. It has no token, no password, and no hash of
//! one.

use super::{Archive, BadFile, read_json, write_json};
use crate::selection;
use anyhow::Context;
use dlog_client::Client;
use dlog_client::v1::{self, ChangeAccessRequest, DescribeAccessResponse, Quota};
use dlog_core::grant::{EVERY_USER, Grant, Operation, Resource};
use dlog_format::out;
use dlog_format::users::User;
use serde::{Deserialize, Serialize};

pub(super) const FILE: &str = "users.json";
/// Users that one command restores, so that it stays far below a command's size.
const USERS_AT_ONCE: usize = 200;

#[derive(Serialize, Deserialize)]
pub struct UserFile {
    name: String,
    grants: Vec<GrantFile>,
    produce_quota: Option<u64>,
    consume_quota: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    had_password: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    allows_certificate: bool,
}

#[derive(Serialize, Deserialize)]
struct GrantFile {
    operation: String,
    resource: String,
    pattern: String,
}

impl UserFile {
    fn of(user: User) -> UserFile {
        let grant = |grant: &Grant| GrantFile {
            operation: grant.operation().name().to_owned(),
            resource: grant.resource().name().to_owned(),
            pattern: grant.pattern(),
        };
        UserFile {
            grants: user.grants.iter().map(grant).collect(),
            had_password: !user.passwords.is_empty(),
            allows_certificate: user.allows_certificate,
            name: user.name,
            produce_quota: user.produce,
            consume_quota: user.consume,
        }
    }

    /// The cluster refuses a grant with words that this version doesn't know.
    fn add_to(&self, change: &mut ChangeAccessRequest) {
        change.create_users.extend((self.name != EVERY_USER).then(|| self.name.clone()));
        change.allow_certificates.extend(self.allows_certificate.then(|| self.name.clone()));
        change.set_quotas.push(Quota {
            user: self.name.clone(),
            produce: self.produce_quota,
            consume: self.consume_quota,
        });
        for grant in &self.grants {
            let operation =
                Operation::all().find(|known| known.name() == grant.operation).unwrap_or_default();
            let resource = Resource::ALL
                .into_iter()
                .find(|known| known.name() == grant.resource)
                .unwrap_or_default();
            change.create_grants.push(v1::Grant::from(Grant::new(
                &self.name,
                operation,
                resource,
                &grant.pattern,
            )));
        }
    }
}

/// What the current login may see of a cluster's users.
enum UserVisibility {
    All(DescribeAccessResponse),
    /// It has a login, but not an admin's.
    NoAdmin,
    NoLogin,
}

/// The users as any node knows them.
pub async fn of_cluster(client: &Client) -> anyhow::Result<DescribeAccessResponse> {
    client.security().describe().await.context("can't list the users")
}

/// Awaits `listing` only if the login is an admin's.
async fn visible_users(
    client: &Client,
    listing: impl Future<Output = anyhow::Result<DescribeAccessResponse>>,
) -> anyhow::Result<UserVisibility> {
    match client.security().who_am_i().await {
        Ok(own) if own.user.is_empty() => Ok(UserVisibility::NoLogin),
        Ok(own) if own.role != "admin" => Ok(UserVisibility::NoAdmin),
        _ => Ok(UserVisibility::All(listing.await?)),
    }
}

impl Archive {
    /// Saves the users of `listing`, if the caller is an admin.
    pub async fn back_up_users(
        &self,
        client: &Client,
        listing: impl Future<Output = anyhow::Result<DescribeAccessResponse>>,
    ) -> anyhow::Result<()> {
        match visible_users(client, listing).await? {
            UserVisibility::All(all) => write_json(
                &self.dir.join(FILE),
                &Vec::from_iter(User::all(&all).into_iter().map(UserFile::of)),
            )?,
            UserVisibility::NoAdmin => out::note(
                "left out, because this is not an admin login: users and their permissions",
            ),
            UserVisibility::NoLogin => {}
        }
        Ok(())
    }

    /// The saved users; none if no admin has made a backup.
    ///
    /// # Errors
    /// [`BadFile`]; that it can't be read.
    pub fn users(&self) -> anyhow::Result<Vec<UserFile>> {
        let path = self.dir.join(FILE);
        match read_json(&path)? {
            None if self.contents().as_ref().is_some_and(|contents| contents.users) => {
                Err(BadFile::new(&path, "the file is missing").into())
            }
            users => Ok(users.unwrap_or_default()),
        }
    }
}

/// Creates the users that the cluster lacks. Existing users are not changed, so that no revoked
/// permission comes back. Grants for all users (`*`) are restored only if the cluster has no users.
pub async fn restore(
    client: &Client,
    mut users: Vec<UserFile>,
    dry_run: bool,
) -> anyhow::Result<()> {
    if users.is_empty() {
        return Ok(());
    }
    let names = |users: &[UserFile]| Vec::from_iter(users.iter().map(|user| user.name.clone()));
    let UserVisibility::All(there) = visible_users(client, of_cluster(client)).await? else {
        selection::print_left_out(
            &names(&users),
            "because restoring users requires an admin login",
        );
        return Ok(());
    };
    let exists = |user: &mut UserFile| {
        there.users.binary_search(&user.name).is_ok()
            || (user.name == EVERY_USER && !there.users.is_empty())
    };
    selection::print_left_out(
        &names(&Vec::from_iter(users.extract_if(.., exists))),
        "because these users already exist",
    );
    for some in users.chunks(USERS_AT_ONCE) {
        let mut change = ChangeAccessRequest { dry_run, ..ChangeAccessRequest::default() };
        some.iter().for_each(|user| user.add_to(&mut change));
        client.security().change(change).await.context("can't restore the users")?;
    }
    if !users.is_empty() {
        let tense = if dry_run { "would be" } else { "are" };
        let list = selection::list(&names(&users));
        out::note(format!(
            "users that {tense} restored: {list}; each needs a new login: dlog token create USER"
        ));
    }
    users.retain(|user| user.had_password);
    if !users.is_empty() {
        out::note(format!(
            "set these users' passwords again, with dlog user password USER: {}",
            names(&users).join(", ")
        ));
    }
    Ok(())
}
