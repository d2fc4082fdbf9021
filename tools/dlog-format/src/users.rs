//! What a cluster says of its users, and of the caller.

use anyhow::Context;
use dlog_client::Client;
use dlog_client::v1::{DescribeAccessResponse, Password, TokenDescription};
use dlog_core::grant::Grant;
use std::collections::BTreeMap;

/// All that the cluster says of one user, or of every user.
#[derive(Clone, Debug, Default)]
pub struct User {
    pub name: String,
    pub grants: Vec<Grant>,
    pub tokens: Vec<TokenDescription>,
    pub passwords: Vec<Password>,
    /// Whether a certificate of the users' CA may log in although it has a role.
    pub allows_certificate: bool,
    /// Its own quotas, in bytes a second.
    pub produce: Option<u64>,
    pub consume: Option<u64>,
}

impl User {
    pub fn named(name: &str) -> User {
        User { name: name.to_owned(), ..User::default() }
    }

    /// The users by name. `*` is among them if it has a grant or a quota.
    pub fn all(access: &DescribeAccessResponse) -> Vec<User> {
        let mut users: BTreeMap<&String, User> =
            access.users.iter().map(|name| (name, User::default())).collect();
        access.grants.iter().for_each(|grant| {
            users.entry(&grant.user).or_default().grants.push(Grant::from(grant))
        });
        access
            .tokens
            .iter()
            .for_each(|token| users.entry(&token.user).or_default().tokens.push(token.clone()));
        access
            .passwords
            .iter()
            .for_each(|one| users.entry(&one.user).or_default().passwords.push(one.clone()));
        for name in &access.certificate_users {
            users.entry(name).or_default().allows_certificate = true;
        }
        for quota in &access.quotas {
            let user = users.entry(&quota.user).or_default();
            (user.produce, user.consume) = (quota.produce, quota.consume);
        }
        users.into_iter().map(|(name, user)| User { name: name.clone(), ..user }).collect()
    }
}

/// Whether the cluster's lists of topics and groups are complete for this login.
pub async fn sees_all(client: &Client) -> anyhow::Result<bool> {
    let own = client.security().who_am_i().await.context("can't check the login")?;
    Ok(!own.closed || !own.role.is_empty())
}
